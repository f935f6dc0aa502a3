package io.github.coordd.spring;

import io.github.coordd.Coordd;
import io.github.coordd.CoorddException;
import java.util.Map;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;

/** One health indicator for each of the packages that Spring Boot 3 and 4 have for the health API. */
final class HealthIndicators {
  private HealthIndicators() {}

  @Conditional(Enabled.class)
  @ConditionalOnClass(HealthIndicator.class)
  @ConditionalOnSingleCandidate(Coordd.class)
  @ConditionalOnMissingBean(name = "coorddHealthIndicator")
  static final class Boot4 {
    @Bean
    HealthIndicator coorddHealthIndicator(Coordd client) {
      return () -> {
        Map<String, String> failure = ping(client);
        return Health.status(failure.isEmpty() ? "UP" : "DOWN").withDetails(failure).build();
      };
    }
  }

  @Conditional(Enabled.class)
  @ConditionalOnClass(org.springframework.boot.actuate.health.HealthIndicator.class)
  @ConditionalOnSingleCandidate(Coordd.class)
  @ConditionalOnMissingBean(name = "coorddHealthIndicator")
  static final class Boot3 {
    @Bean
    org.springframework.boot.actuate.health.HealthIndicator coorddHealthIndicator(Coordd client) {
      return () -> {
        Map<String, String> failure = ping(client);
        return org.springframework.boot.actuate.health.Health.status(failure.isEmpty() ? "UP" : "DOWN")
            .withDetails(failure).build();
      };
    }
  }

  /** Returns the details of a failure, or an empty map. */
  private static Map<String, String> ping(Coordd client) {
    try {
      client.ping();
      return Map.of();
    } catch (CoorddException e) {
      return Map.of("code", e.code(), "error", e.getMessage());
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      return Map.of("error", "the ping was interrupted");
    }
  }

  /** Replaces {@code ConditionalOnEnabledHealthIndicator}, whose package also differs. */
  static final class Enabled implements Condition {
    @Override
    public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
      Environment properties = context.getEnvironment();
      boolean byDefault = properties.getProperty("management.health.defaults.enabled", Boolean.class, true);
      return properties.getProperty("management.health.coordd.enabled", Boolean.class, byDefault);
    }
  }
}
