package example;

import java.time.Duration;
import java.util.concurrent.locks.Lock;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockProvider;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.integration.support.locks.LockRegistry;
import pg_lease.LeaseLockProvider;
import pg_lease.Leases;

/** Leases in a Spring application: for ShedLock, and for Spring Integration. */
@Configuration
public class LeaseBeans {
  @Bean
  public Leases leases(DataSource pool) {
    return new Leases(pool);
  }

  @Bean
  public LockProvider lockProvider(Leases leases) {
    return new LeaseLockProvider(leases);
  }

  @Bean
  public LockRegistry<Lock> lockRegistry(Leases leases) {
    return key -> leases.lock(key.toString(), Duration.ofSeconds(30));
  }
}
