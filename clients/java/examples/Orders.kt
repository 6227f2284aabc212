import java.time.Duration
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.delay
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import pg_lease.Lease
import pg_lease.Leases

// Waiters block their threads. In Dispatchers.IO itself, 64 of them would leave none for the holder.
val leaseThreads = Dispatchers.IO.limitedParallelism(Int.MAX_VALUE)

suspend fun <T> Leases.lockOrder(id: Long, work: suspend (Lease) -> T): T = withContext(leaseThreads) {
    acquire("order-$id", Duration.ofSeconds(30), Duration.ofSeconds(10)).use { work(it) }
}

fun main(arguments: Array<String>) = Leases(arguments[0], "app", "secret").use { leases ->
    var printed = 0
    runBlocking {
        repeat(3) {
            launch {
                leases.lockOrder(42) {
                    val page = printed + 1
                    delay(100)
                    println("page $page")
                    printed = page
                }
            }
        }
    }
}
