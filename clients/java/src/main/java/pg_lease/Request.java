package pg_lease;

import java.util.concurrent.CompletableFuture;
import pg_lease.Connections.Purpose;
import pg_lease.Errors.ConnectionError;

/** A request for a session. The lock of its Connections object protects it. */
final class Request {
  final CompletableFuture<Session> result = new CompletableFuture<>();
  final Purpose purpose;
  final int seconds; // The driver gets this timeout for a new connection.
  ConnectionError refusal; // The server has refused the connection for this request.

  Request(Purpose purpose, int seconds) {
    this.purpose = purpose;
    this.seconds = seconds;
  }
}
