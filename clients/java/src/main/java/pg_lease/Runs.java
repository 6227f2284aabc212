package pg_lease;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Locale;
import java.util.Objects;

/** The options that name a piece of work, and the record of an attempt at it. */
final class Runs {
  final String key;
  int attempt;
  volatile Connection finishedIn; // by the work itself

  private final Calls calls;
  private final Holding holding;
  private final int attempts;

  private Runs(Calls calls, Holding holding, String key, int attempts) {
    this.calls = calls;
    this.holding = holding;
    this.key = key;
    this.attempts = attempts;
  }

  /** Fixes the key. Returns null if the key has succeeded, or if its attempts are used up. */
  static Runs ifDue(Calls calls, Claim claim, Holding holding, Plan plan)
      throws SQLException, InterruptedException {
    plan.check(holding);
    int attempts = Objects.requireNonNullElse(plan.attempts, 1);
    try {
      String key = plan.key != null ? plan.key : (String) claim.ask(Statements.PERIOD,
          plan.every, plan.zone, Objects.requireNonNullElse(plan.start, "0"));
      boolean isDue = (Boolean) claim.ask(Statements.RUN_DUE, holding.subject(), key, attempts);
      return isDue ? new Runs(calls, holding, key, attempts) : null;
    } catch (SQLException error) {
      throw !Errors.has(error, "42883") ? error : new SQLException("once and oncePer need lease"
          + " 1.2: run ALTER EXTENSION lease UPDATE, or the new hosted script", "42883", error);
    }
  }

  /** Returns false if another process has finished the key, or used its last attempt. */
  boolean start() throws SQLException, InterruptedException {
    Object number = ask(Statements.RUN_START, holding.subject(), holding.owner, key, attempts);
    attempt = number == null ? 0 : (Integer) number;
    return number != null;
  }

  /** Records a success, unless the work has left that to a transaction, which may roll back. */
  void succeed() throws SQLException {
    if (finishedIn == null) {
      finish(true, null);
    }
  }

  /** Records a failure if it can. Otherwise the run counts as lost. */
  void fail(Throwable cause) {
    try {
      finish(false, cause.toString().replace('\0', ' '));
    } catch (SQLException error) {
      if (!Errors.has(error, "LEASE")) {
        Log.warn("could not record the failed run of " + holding.title(), error);
      }
    }
  }

  /** An interrupt stays pending, because it must not cost the record. */
  private void finish(boolean isSuccess, String detail) throws SQLException {
    Connection db = finishedIn;
    if (holding.isStopped || db != null && !db.isClosed() && Session.isInTransaction(db)) {
      return; // The tenure is over, or the commit of the open transaction decides.
    }
    String name = holding.subject();
    try {
      Interruption.defer(
          () -> ask(Statements.RUN_FINISH, name, holding.tokens.get(name), isSuccess, detail));
    } catch (SQLException error) {
      if (!Errors.has(error, "55000")) { // the run is already finished
        throw error;
      }
    }
  }

  private Object ask(String statement, Object... values) throws SQLException, InterruptedException {
    long time = holding.isLost() ? Releases.TIME_AFTER_LOSS : holding.times.answer();
    return calls.insist(Clock.now() + time, holding.times, statement, values);
  }

  /** Returns the server's name of a zone. It would read "+02:00" with the opposite sign. */
  static String zoneName(ZoneId zone) {
    if (!(zone.normalized() instanceof ZoneOffset offset)) {
      return zone.getId();
    }
    if (offset.getTotalSeconds() % 3600 != 0) {
      throw new IllegalArgumentException("zone " + zone + " needs a name, such as Asia/Kolkata");
    }
    int hours = offset.getTotalSeconds() / 3600;
    return hours == 0 ? "UTC" : String.format(Locale.ROOT, "Etc/GMT%+d", -hours);
  }

  /** The options of a run, as the server reads them. Null: not given. */
  record Plan(String every, String zone, String start, String key, Integer attempts) {
    static final Plan NONE = new Plan(null, null, null, null, null);

    private void check(Holding holding) {
      if ((every == null) == (key == null)) {
        throw new IllegalArgumentException("a run needs either oncePer or once");
      }
      if (key != null && (zone != null || start != null)) {
        throw new IllegalArgumentException("zone and start need oncePer");
      }
      if (!holding.isSingle()) {
        throw new IllegalArgumentException("oncePer and once need a single lease");
      }
    }
  }
}
