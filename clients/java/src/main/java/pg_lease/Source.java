package pg_lease;

import java.sql.Connection;
import java.sql.Driver;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.Properties;
import javax.sql.DataSource;

/** Opens connections. */
interface Source {
  /** Connects, if possible within that time. */
  Connection connect(int seconds) throws SQLException;

  /** Returns how many connections may wait, unless the application sets a limit. */
  default int usualWaits() {
    return Integer.MAX_VALUE;
  }

  /** Returns a source with the library's settings of the driver. Those in the URL win. */
  static Source of(String url, String user, String password) {
    Driver driver;
    try {
      driver = DriverManager.getDriver(url);
    } catch (SQLException error) { // The message leaves out the URL, which may have a password.
      throw new IllegalArgumentException("no driver for the URL: it must have the form"
          + " jdbc:postgresql://host/database, and pgjdbc must be on the class path", error);
    }
    return seconds -> {
      Properties settings = new Properties();
      settings.setProperty("ApplicationName", "pg_lease");
      settings.setProperty("assumeMinServerVersion", "9.0"); // sends no SET, for a pooler
      settings.setProperty("connectTimeout", String.valueOf(seconds));
      settings.setProperty("socketTimeout", String.valueOf(seconds)); // until it is connected
      settings.setProperty("tcpKeepAlive", "true");
      if (user != null) {
        settings.setProperty("user", user);
      }
      if (password != null) {
        settings.setProperty("password", password);
      }
      return driver.connect(url, settings);
    };
  }

  /** A data source of the application. */
  record Pool(DataSource source) implements Source {
    @Override
    public Connection connect(int seconds) throws SQLException {
      return source.getConnection();
    }

    /** Waits that fill the pool would keep the holders of their leases from working. */
    @Override
    public int usualWaits() {
      if (get("getMaximumPoolSize") instanceof Integer size && size > 0) { // HikariCP
        return Math.max(size - 2, 1);
      }
      return get("getTargetDataSource") instanceof DataSource target // a proxy of Spring
          ? new Pool(target).usualWaits() : Integer.MAX_VALUE;
    }

    private Object get(String method) {
      try {
        return source.getClass().getMethod(method).invoke(source);
      } catch (ReflectiveOperationException absent) {
        return null;
      }
    }
  }
}
