package pg_lease;

import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Another server, which starts as a copy of a running one. Its files are in the folder of the
 * tests' server, so the harness stops it even if this process dies.
 */
final class Server implements AutoCloseable {
  private static final Path FOLDER = Path.of(System.getenv("LEASE_SOCKET_DIR"));

  final int port;

  private final Path data;

  private Server(String sourcePort, boolean isStandby, String... settings) throws Exception {
    port = Fixture.freePort();
    data = FOLDER.resolve("copy-" + port);
    run("pg_basebackup", "-h", FOLDER.toString(), "-p", sourcePort, "-D", data.toString(),
        "--checkpoint=fast", "--no-sync", "--write-recovery-conf");
    if (!isStandby) {
      Files.delete(data.resolve("standby.signal"));
    }
    start(settings);
  }

  /** Starts a standby of the tests' server, with options for postgres. */
  static Server standby(String... settings) throws Exception {
    return new Server(System.getenv("PGPORT"), true, settings);
  }

  static Server standbyOf(Server primary) throws Exception {
    return new Server(String.valueOf(primary.port), true);
  }

  /** Starts a primary with the data of the tests' server. */
  static Server primary() throws Exception {
    return new Server(System.getenv("PGPORT"), false);
  }

  /** Returns a URL that lists these servers. */
  static String url(Server... servers) {
    return Stream.of(servers).map(server -> "127.0.0.1:" + server.port)
        .collect(Collectors.joining(",", "jdbc:postgresql://", "/jobs?user=postgres"));
  }

  void startAsStandby() throws Exception {
    run("touch", data + "/standby.signal");
    start("-c primary_conninfo=");
  }

  /** Changes a setting, which takes effect shortly afterwards. */
  void configure(String line) throws Exception {
    Files.writeString(data.resolve("postgresql.conf"), line + "\n", StandardOpenOption.APPEND);
    control("reload");
  }

  void start(String... settings) throws Exception {
    control("start", "-l", data + "/log", "-o", "-p " + port + " " + String.join(" ", settings));
  }

  void control(String... arguments) throws Exception {
    ProcessBuilder command = asOwner("pg_ctl", "-s", "-D", data.toString());
    command.command().addAll(List.of(arguments));
    Fixture.output(command.start());
  }

  @Override
  public void close() throws Exception {
    if (Files.exists(data.resolve("postmaster.pid"))) {
      control("stop", "-m", "immediate");
    }
    run("rm", "-r", data.toString());
  }

  private static void run(String... words) throws Exception {
    Fixture.output(asOwner(words).start());
  }

  /** PostgreSQL refuses to run as root. */
  private static ProcessBuilder asOwner(String... words) throws Exception {
    ProcessBuilder command = new ProcessBuilder(words);
    if (System.getProperty("user.name").equals("root")) {
      String asUser = Path.of("../../test/harness/as-user").toAbsolutePath().toString();
      command.command().addAll(0, List.of(asUser, Files.getOwner(FOLDER).getName()));
    }
    return command.directory(FOLDER.toFile()).redirectErrorStream(true);
  }
}
