package pg_lease;

/**
 * What takes, renews and releases the leases of one database user. A lease belongs to the role
 * that has taken it. So it stays with its Login when the application gets a new user.
 */
final class Login {
  final Connections connections;
  final Calls calls;
  final Records records;
  final Batches batches;
  final Renewer renewer;
  final Releases releases;

  Login(Source source, int count) {
    connections = new Connections(source, count);
    calls = new Calls(connections, count);
    records = new Records(calls);
    batches = new Batches(connections, calls, count);
    renewer = new Renewer(connections);
    releases = new Releases(batches);
  }
}
