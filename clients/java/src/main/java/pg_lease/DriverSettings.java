package pg_lease;

import java.io.IOException;
import java.sql.SQLException;
import java.util.Map;
import java.util.Properties;
import javax.sql.DataSource;
import org.postgresql.Driver;
import org.postgresql.ds.PGSimpleDataSource;

/**
 * Reads the application's settings for the driver, and adds the library's defaults.
 *
 * <p>Invariant: a value that the application has chosen always applies.
 */
final class DriverSettings {
  private static final String TARGET = "targetServerType";
  private static final String RECHECK = "hostRecheckSeconds";

  private DriverSettings() {
  }

  /** Returns the setting connectTimeout, or 0. The driver itself reports an invalid value. */
  static int connectTimeout(String url, Properties given) {
    String value = String.valueOf(parse(url, given).get("connectTimeout"));
    return value.matches("\\d{1,6}") ? Integer.parseInt(value) : 0;
  }

  static int hosts(String url, Properties given) {
    return parse(url, given).getProperty("PGHOST", "").split(",", -1).length;
  }

  /** Returns the settings to connect to the URL with. */
  static Properties of(String url, Properties given, String user, String password, int seconds) {
    Properties settings = new Properties();
    settings.setProperty("ApplicationName", "pg_lease");
    // The driver then sends no SET, which suits a pooler.
    settings.setProperty("assumeMinServerVersion", "9.0");
    settings.setProperty("cancelSignalTimeout",
        String.valueOf(Timeouts.CANCEL_SIGNAL_TIMEOUT_SECONDS));
    settings.setProperty("connectTimeout", String.valueOf(seconds));
    // This applies only while connecting.
    settings.setProperty("socketTimeout", String.valueOf(seconds));
    settings.setProperty("sslResponseTimeout", String.valueOf(1000 * seconds));
    settings.setProperty("tcpKeepAlive", "true");
    settings.putAll(choiceOfHost(url, given));
    settings.putAll(given);
    if (user != null) {
      settings.setProperty("user", user);
    }
    if (password != null) {
      settings.setProperty("password", password);
    }
    return settings;
  }

  /** Returns the source, or a copy that has the hosts of that URL, and prefers the primary. */
  static DataSource withHosts(PGSimpleDataSource simple, String url) throws SQLException {
    Map<String, String> choice = choiceOfHost(simple.getUrl(), new Properties());
    if (choice.isEmpty() && url.equals(simple.getUrl())) {
      return simple;
    }
    PGSimpleDataSource copy = new PGSimpleDataSource();
    try {
      copy.initializeFrom(simple);
    } catch (IOException | ClassNotFoundException error) {
      throw new SQLException("could not copy the data source", "08001", error);
    }
    Properties hosts = parse(url, new Properties());
    copy.setProperty("PGHOST", hosts.getProperty("PGHOST"));
    copy.setProperty("PGPORT", hosts.getProperty("PGPORT"));
    for (Map.Entry<String, String> setting : choice.entrySet()) {
      copy.setProperty(setting.getKey(), setting.getValue());
    }
    return copy;
  }

  /**
   * Returns the settings that make the driver prefer the primary among several hosts. It must not
   * insist on one, because Pgpool may send the driver's question to a standby, and a role may be
   * read-only until the pool's hook has run.
   */
  private static Map<String, String> choiceOfHost(String url, Properties given) {
    Properties chosen = parse(url, given);
    if (hosts(url, given) == 1 || chosen.containsKey(TARGET)) {
      return Map.of();
    }
    // The driver would remember a promoted host as a standby for 10 s, and take another standby.
    return Map.of(TARGET, "preferPrimary", RECHECK, chosen.getProperty(RECHECK, "0"));
  }

  /** Returns what the application has chosen in the URL, the properties or a service file. */
  private static Properties parse(String url, Properties given) {
    // A wrapper passes the rest of a URL such as jdbc:otel:postgresql://host on to the driver.
    String plain = url.replaceFirst("^jdbc:[\\w-]+:postgresql:", "jdbc:postgresql:");
    Properties parsed = Driver.parseURL(plain, given);
    Properties chosen = new Properties();
    chosen.putAll(given); // Some versions of the driver omit values that are not strings.
    if (parsed != null) {
      chosen.putAll(parsed);
    }
    return chosen;
  }
}
