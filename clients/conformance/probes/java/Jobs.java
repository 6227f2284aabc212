package pg_lease;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.ZoneId;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** The mode "many" of the probe: jobs that share one Leases object, and obey orders. */
final class Jobs {
  private final Map<String, LinkedBlockingQueue<String>> orders = new ConcurrentHashMap<>();
  private final Duration ttl;
  private final Leases leases;

  Jobs(Duration ttl) {
    this.ttl = ttl;
    LeaseSettings settings = new LeaseSettings();
    if (System.getenv("PROBE_CONNECTIONS") != null) {
      settings = settings.connections(Integer.parseInt(System.getenv("PROBE_CONNECTIONS")));
    }
    if (System.getenv("PROBE_WAITS") != null) {
      settings = settings.waits(Integer.parseInt(System.getenv("PROBE_WAITS")));
    }
    leases = new Leases(Probe.url(), null, null, settings);
  }

  void serve() {
    Probe.tell("ready");
    new BufferedReader(new InputStreamReader(System.in)).lines()
        .forEach(line -> dispatch(line.split(" ")));
  }

  private void dispatch(String[] words) {
    if (words[0].equals("close")) {
      Background.thread(() -> {
        leases.close();
        Probe.tell("closed");
      }).start();
    } else if (words[0].equals("run")) {
      List<String> names = List.of(words[2].split(","));
      orders.put(words[1], new LinkedBlockingQueue<>());
      Background.thread(() -> Probe.tell("end " + words[1] + " " + Probe.outcome(
          () -> leases.run(names, options(words), lease -> work(words[1], lease))))).start();
    } else {
      orders.get(words[1]).add(words[0]);
    }
  }

  private Leases.Options options(String[] words) {
    Map<String, String> given = Stream.of(words).skip(3).map(word -> word.split("=", 2))
        .collect(Collectors.toMap(pair -> pair[0], pair -> pair[1]));
    Leases.Options options =
        new Leases.Options(given.containsKey("ttl") ? Probe.seconds(given.remove("ttl")) : ttl);
    for (Map.Entry<String, String> option : given.entrySet()) {
      options = with(options, option.getKey(), option.getValue());
    }
    return options;
  }

  private static Leases.Options with(Leases.Options options, String name, String value) {
    return switch (name) {
      case "wait" -> options.waitFor(
          value.equals("forever") ? Leases.Options.FOREVER : Probe.seconds(value));
      case "keep" -> options.keep(Probe.seconds(value));
      case "once_per" -> options.oncePer(Probe.seconds(value));
      case "start" -> options.start(Probe.seconds(value));
      case "zone" -> options.zone(ZoneId.of(value));
      case "once" -> options.once(value);
      case "attempts" -> options.attempts(Integer.parseInt(value));
      default -> throw new IllegalArgumentException(name);
    };
  }

  private void work(String id, Lease lease) throws Exception {
    lease.onLost(() -> Probe.tell("told " + id));
    Probe.tell("held " + id + " " + Probe.tokens(lease)
        + (lease.runKey() == null ? "" : " " + lease.runKey() + " " + lease.runAttempt()));
    for (String order; !(order = Interruption.defer(orders.get(id)::take)).equals("return");) {
      obey(order, lease);
      Probe.tell("did " + id);
    }
  }

  private void obey(String order, Lease lease) throws Exception {
    switch (order) {
      case "fail" -> throw new Probe.OwnException();
      case "release" -> lease.release();
      case "finish" -> finish(lease);
      case "hand_over" -> handOver(lease);
      case "nest" -> leases.run(lease.name(),
          new Leases.Options(ttl).waitFor(Duration.ofSeconds(1)), Lease::check);
      default -> throw new IllegalArgumentException(order);
    }
  }

  private static void finish(Lease lease) throws SQLException {
    try (Connection db = Probe.connect()) {
      db.setAutoCommit(false);
      Probe.writeTokens(lease, db);
      lease.finish(db);
      db.commit();
    }
  }

  private static void handOver(Lease lease) throws SQLException {
    try (Connection db = Probe.connect()) {
      lease.handOver(db);
    }
  }
}
