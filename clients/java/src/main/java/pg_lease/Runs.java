package pg_lease;

import java.sql.SQLException;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Locale;
import java.util.Objects;

/** The options that name a piece of work, and the record of an attempt at it. */
final class Runs {
  final String key;
  int attempt;
  volatile boolean isFinishedByWork;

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
    Object number = calls.insist(answerBy(), holding.times, Statements.RUN_START,
        holding.subject(), holding.owner, key, attempts);
    attempt = number == null ? 0 : (Integer) number;
    return number != null;
  }

  /** Records a success, unless the work has left that to a transaction, which may roll back. */
  void succeed() throws SQLException {
    if (!isFinishedByWork) {
      finish(true, null);
    }
  }

  /** Records a failure if it can. Otherwise the run counts as lost. */
  void fail(Throwable cause) {
    fail(cause.toString().replace('\0', ' '));
  }

  private void fail(String detail) {
    try {
      finish(false, detail);
    } catch (SQLException error) {
      String plain = detail.replaceAll("\\P{ASCII}", "?");
      if (Errors.has(error, "22P05") && !plain.equals(detail)) { // not in the database's encoding
        fail(plain);
      } else if (!Errors.has(error, "LEASE")) {
        Log.warn("could not record the failed run of " + holding.title(), error);
      }
    }
  }

  /** An interrupt stays pending, because it must not cost the record. */
  private void finish(boolean isSuccess, String detail) throws SQLException {
    if (holding.isStopped) {
      return;
    }
    String name = holding.subject();
    Object[] values = {name, holding.tokens.get(name), isSuccess, detail};
    try {
      Interruption.defer(() -> isFinishedByWork
          ? calls.ask(answerBy(), holding.times, Statements.RUN_FINISH + Statements.NO_WAIT, values)
          : calls.insist(answerBy(), holding.times, Statements.RUN_FINISH, values));
    } catch (SQLException error) {
      // The run is already finished, or the open transaction of the work decides.
      if (!Errors.has(error, "55000") && !(isFinishedByWork && Errors.has(error, Errors.LOCKED))) {
        throw error;
      }
    }
  }

  private long answerBy() {
    return Clock.now() + (holding.isLost() ? Releases.TIME_AFTER_LOSS : holding.times.answer());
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
