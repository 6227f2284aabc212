package pg_lease;

import java.io.IOException;
import java.net.Socket;
import java.sql.Array;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.concurrent.CompletableFuture;
import org.postgresql.PGStatement;
import org.postgresql.core.BaseConnection;
import org.postgresql.core.TransactionState;

/**
 * One connection to the server, for one thread at a time.
 *
 * <p>Invariant: no call of the driver outlasts its time limit, because an alarm cuts the
 * connection. A connection that was cut or got a cancel request is not used again.
 */
final class Session implements AutoCloseable {
  private static final int BUSY = 50; // after so many statements, it pays to prepare them
  private static final long FRESH = 100 * Times.MILLISECOND; // after the last use

  final boolean isBorrowed; // from a pool of the application
  long idleSince = Clock.now();
  Statements statements; // of the last call

  private final Sessions home;
  private final Connection db;
  private final BaseConnection driver; // null if a wrapper hides it
  private final int networkTimeout; // of the pool
  private final boolean isAutoCommit;
  private volatile boolean isSpoiled;
  private Socket socket; // null: unknown
  private long asked;
  private boolean isDirect; // known to have no pooler before the server
  private Alarm limit; // while a statement runs

  Session(Sessions home, Connection db, boolean mayBePooled) throws SQLException {
    this.home = home;
    this.db = db;
    isBorrowed = mayBePooled && !(db instanceof BaseConnection);
    driver = driverOf(db);
    isAutoCommit = db.getAutoCommit();
    networkTimeout = db.getNetworkTimeout();
    db.setAutoCommit(true);
    db.setNetworkTimeout(Runnable::run, 0); // a statement may wait for the lease
  }

  private static BaseConnection driverOf(Connection db) throws SQLException {
    return db.isWrapperFor(BaseConnection.class) ? db.unwrap(BaseConnection.class) : null;
  }

  static boolean isInTransaction(Connection db) throws SQLException {
    BaseConnection driver = driverOf(db);
    return driver != null && driver.getTransactionState() != TransactionState.IDLE;
  }

  /** Sends one of the Statements. Throws Unanswered if there is no answer by that time. */
  Object ask(long until, String statement, Object... values) throws SQLException {
    long sent = Clock.now();
    setLimit(until);
    try {
      statements = home.statements;
      if (statements == null) {
        statements = Statements.of((Object[]) firstValue(db, Statements.FIND));
        home.statements = statements;
      }
      if (++asked == BUSY && driver != null) {
        // A pooler that shares sessions announces a process ID of its own, for cancel requests.
        isDirect = firstValue(db, Statements.BACKEND).equals(driver.getBackendPID());
      }
      return query(db, isDirect, statements.text(statement), values);
    } catch (SQLException | RuntimeException error) {
      if (statements != null && Errors.has(error, "42", "3F")) {
        home.statements = statements.without(statement);
      }
      throw explain(error, sent);
    } finally {
      endLimit();
    }
  }

  private SQLException explain(Exception error, long sent) throws SQLException {
    boolean isLate = !endLimit();
    boolean isOver = isLate || error instanceof RuntimeException || Errors.has(error, "08", "57P")
        || db.isClosed();
    if (isOver || Errors.has(error, "25006")) { // 25006: a standby
      isSpoiled = true;
      home.closeIdle();
    }
    if (!isOver) {
      return (SQLException) error;
    }
    cancel(); // the server may still run the statement
    return isLate
        ? new Unanswered("no answer for " + (Clock.now() - sent) / Times.MILLISECOND + " ms")
        : new Unanswered(error);
  }

  private synchronized void setLimit(long until) {
    limit = Alarm.at(until, () -> Background.run(this::abort));
  }

  /** Returns false if the time has run out. */
  private synchronized boolean endLimit() {
    boolean isInTime = limit == null || Alarm.cancel(limit);
    if (!isInTime) {
      isSpoiled = true;
    }
    limit = null;
    return isInTime;
  }

  /** Shortens the time limit of a running statement. Any thread may call this. */
  synchronized void hurry(long until) {
    if (limit != null && until < limit.time && Alarm.cancel(limit)) {
      setLimit(until);
    }
  }

  /** Returns the first value of the first row, or null without a row. */
  static Object firstValue(Connection db, String sql, Object... values) throws SQLException {
    return query(db, false, sql, values);
  }

  private static Object query(Connection db, boolean mayPrepare, String sql, Object[] values)
      throws SQLException {
    try (PreparedStatement statement = db.prepareStatement(sql)) {
      if (!mayPrepare && statement.isWrapperFor(PGStatement.class)) {
        // A pooler may pass the next statement to another session.
        statement.unwrap(PGStatement.class).setPrepareThreshold(0);
      }
      for (int i = 0; i < values.length; i++) {
        statement.setObject(i + 1, values[i]);
      }
      try (ResultSet rows = statement.executeQuery()) {
        Object value = rows.next() ? rows.getObject(1) : null;
        return value instanceof Array ? ((Array) value).getArray() : value;
      }
    }
  }

  /** Asks the server to end the current statement. The result comes after the request. */
  CompletableFuture<Void> cancel() {
    isSpoiled = true;
    return Background.start(() -> {
      if (driver != null) {
        driver.getQueryExecutor().sendQueryCancel(); // also works after the connection has ended
      }
      return null;
    });
  }

  void keepAlive() {
    if (driver != null) {
      socket = Keepalive.enable(driver);
    }
  }

  boolean isSpoiled() {
    return isSpoiled;
  }

  /** Returns whether the server or the program has ended this idle connection. Sends nothing. */
  boolean hasEnded() {
    try {
      boolean hasInput = socket != null && socket.getInputStream().available() > 0;
      if (driver != null && (hasInput || Clock.now() - idleSince > FRESH)) {
        // Reads the last message of the server. Without one, this waits for a millisecond.
        driver.getNotifications();
      }
      isSpoiled = db.isClosed();
    } catch (IOException | SQLException error) {
      isSpoiled = true;
    }
    return isSpoiled;
  }

  /** Ends this use of the session. */
  @Override
  public void close() {
    idleSince = Clock.now();
    home.giveBack(this);
  }

  /** Ends the connection, or returns it to its pool. A pool also needs close() after abort(). */
  void disconnect() {
    try (db) {
      if (isSpoiled) {
        abort();
      }
      if (isBorrowed) {
        db.setAutoCommit(isAutoCommit); // after abort(), the error makes the pool evict it
        db.setNetworkTimeout(Runnable::run, networkTimeout);
      }
    } catch (SQLException expected) {
      // The connection is broken.
    }
  }

  private void abort() {
    try {
      (driver == null ? db : driver).abort(Runnable::run);
    } catch (SQLException error) {
      Log.warn("could not end a connection", error);
    }
  }

  /** There is no connection, so the server was not asked. */
  static class Unconnected extends SQLException {
    private static final long serialVersionUID = 1L;

    Unconnected(String message) {
      super(message);
    }

    Unconnected(Throwable error) {
      super(error.getMessage(), error);
    }
  }

  /** The connection was lost before the answer. The server may have done what it was asked. */
  static final class Unanswered extends Unconnected {
    private static final long serialVersionUID = 1L;

    Unanswered(String message) {
      super(message);
    }

    Unanswered(Throwable error) {
      super(error);
    }
  }
}
