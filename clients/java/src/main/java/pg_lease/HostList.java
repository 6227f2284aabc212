package pg_lease;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.Properties;
import javax.sql.DataSource;
import org.postgresql.ds.PGSimpleDataSource;

/**
 * Gets a new connection past an unresponsive host in a list. pgjdbc shares its connectTimeout among
 * all hosts, and once that has passed, gives each remaining host only a millisecond.
 *
 * <p>Invariant: a failure that comes before that timeout is final.
 */
final class HostList {
  private HostList() {
  }

  /** If the driver has run out of time, this connects again without the first host. */
  static Connection connect(String url, Properties settings, Opener<String> opener)
      throws SQLException {
    long began = Clock.now();
    try {
      return opener.open(url);
    } catch (SQLException error) {
      String rest = url.replaceFirst("^([^/?]*//)[^/?,]*,", "$1");
      long timeout = DriverSettings.connectTimeout(url, settings) * Timeouts.SECOND;
      if (rest.equals(url) || timeout == 0 || Clock.now() - began < timeout) {
        throw error;
      }
      return connect(rest, settings, opener);
    }
  }

  /** Does the same for a data source, and prefers the primary, if it is the driver's own. */
  static Connection connect(DataSource source, Opener<DataSource> opener) throws SQLException {
    // A subclass might choose the database or the password.
    if (source.getClass() != PGSimpleDataSource.class) {
      return opener.open(source);
    }
    PGSimpleDataSource simple = (PGSimpleDataSource) source;
    Properties settings = new Properties();
    settings.setProperty("connectTimeout", String.valueOf(simple.getConnectTimeout()));
    return connect(simple.getUrl(), settings,
        url -> opener.open(DriverSettings.withHosts(simple, url)));
  }

  interface Opener<T> {
    Connection open(T target) throws SQLException;
  }
}
