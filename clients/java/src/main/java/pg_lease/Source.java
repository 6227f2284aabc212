package pg_lease;

import java.sql.Connection;
import java.sql.Driver;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.Properties;

/** Opens connections. */
interface Source {
  /** Connects, if possible within that time. */
  Connection connect(int seconds) throws SQLException;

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
}
