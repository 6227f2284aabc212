import java.time.Duration
import pg_lease.Leases

fun main(arguments: Array<String>) {
    val leases = Leases(arguments[0], "app", "secret")
    // Kotlin has no checked exceptions, and so cannot infer the type of the work's exception.
    val ran = leases.run<Exception>("report", Duration.ofSeconds(30)) { lease ->
        for (page in 1..3) {
            lease.check()
            println("page $page")
        }
    }
    if (!ran) {
        println("another process does the job")
    }
}
