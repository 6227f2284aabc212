package pg_lease;

import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.condition.DisabledIfEnvironmentVariable;

/** Repeats a class's inherited tests with the hosted script in place of the extension. */
@DisabledIfEnvironmentVariable(named = "HOSTED", matches = ".+",
    disabledReason = "it needs the extension")
interface WithHostedScript {
  @BeforeAll
  static void installScript() throws Exception {
    Fixture.sql("DROP EXTENSION lease CASCADE;"
        + Files.readString(Path.of("../../sql/lease-hosted-plain.sql")));
  }

  @AfterAll
  static void restoreExtension() throws Exception {
    Fixture.output(new ProcessBuilder("psql", "-X", "-d", "jobs",
        "-f", "../../sql/remove-hosted.sql", "-c", "CREATE EXTENSION lease")
        .redirectErrorStream(true).start());
  }
}
