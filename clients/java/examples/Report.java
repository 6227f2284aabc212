// Runs a job on one machine. After `make -C clients/java`, start it with:
//   java -cp clients/java/build/pg-lease.jar:/usr/share/java/postgresql.jar \
//     clients/java/examples/Report.java jdbc:postgresql://localhost/jobs

import java.time.Duration;
import pg_lease.Leases;

class Report {
  void main(String[] arguments) throws Exception {
    Leases leases = new Leases(arguments[0], "app", "secret");
    boolean ran = leases.run("report", Duration.ofSeconds(30), lease -> {
      for (int page = 1; page <= 3; page++) {
        lease.check(); // throws pg_lease.Lost if the lease is lost
        IO.println("page " + page);
      }
    });
    if (!ran) {
      IO.println("another process does the job");
    }
  }
}
