package io.github.coordd.spring;

import io.github.coordd.Coordd;
import io.github.coordd.Hook;
import io.micrometer.observation.ObservationRegistry;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import net.javacrumbs.shedlock.core.LockProvider;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.annotation.Order;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.StandardEnvironment;

/** Provides a {@link Coordd} client, a health indicator and a lock provider, unless the application has its own. */
@AutoConfiguration
@Import({HealthIndicators.Boot4.class, HealthIndicators.Boot3.class})
public final class CoorddAutoConfiguration {
  CoorddAutoConfiguration() {}

  @Bean
  ClientShutdown coorddShutdown(ConfigurableListableBeanFactory beans) {
    return new ClientShutdown(beans);
  }

  @Order(0) // before the conditions that require the client
  @ConditionalOnMissingBean(Coordd.class)
  @EnableConfigurationProperties(CoorddProperties.class)
  static final class Client {
    @Bean(destroyMethod = "") // ClientShutdown closes the client
    Coordd coordd(CoorddProperties properties, ConfigurableEnvironment environment, ClientShutdown shutdown,
        ObjectProvider<SslBundles> bundles, ObjectProvider<ObservationRegistry> registry, ObjectProvider<Hook> own) {
      Coordd.Builder builder = properties.builder(variables(environment), bundles::getObject);
      List<Hook> hooks = new ArrayList<>(own.orderedStream().toList());
      registry.ifUnique(observations -> hooks.add(0, new ObservationHook(observations)));
      if (!hooks.isEmpty()) {
        builder.hook(new CompositeHook(hooks));
      }
      Coordd client = builder.build();
      shutdown.closeLast(client);
      return client;
    }

    /** Returns the variables that Spring sees, which an application or a test may have replaced. */
    private static Map<String, String> variables(ConfigurableEnvironment environment) {
      Map<String, String> variables = new HashMap<>();
      var source = environment.getPropertySources().get(StandardEnvironment.SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME);
      if (source instanceof MapPropertySource map) {
        map.getSource().forEach((name, value) -> variables.put(name, String.valueOf(value)));
      }
      return variables;
    }
  }

  @ConditionalOnClass(LockProvider.class)
  @ConditionalOnSingleCandidate(Coordd.class)
  static final class ShedLock {
    @Bean(ClientShutdown.LOCK_PROVIDER)
    @ConditionalOnMissingBean(LockProvider.class)
    CoorddLockProvider coorddLockProvider(Coordd client, ClientShutdown shutdown) {
      CoorddLockProvider provider = new CoorddLockProvider(client);
      shutdown.keepOpenIf(provider::hasTasks);
      return provider;
    }
  }
}
