package io.github.coordd.spring;

import static org.assertj.core.api.Assertions.assertThat;

import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringBootVersion;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.ApplicationContext;

class HealthTest {
  /** Returns the status and the details. */
  private static String health(ApplicationContext context) {
    if (SpringBootVersion.getVersion().startsWith("3.")) {
      return context.getBean(org.springframework.boot.actuate.health.HealthIndicator.class).health().toString();
    }
    return context.getBean(HealthIndicator.class).health().toString();
  }

  @Test
  void healthyClusterIsUp() {
    Node.application().run(context -> assertThat(health(context)).isEqualTo("UP {}"));
  }

  @Test
  void applicationStartsDuringAnOutage() {
    Node.application().withPropertyValues("coordd.addresses=" + Node.DOWN_URL, "coordd.timeout=200ms")
        .run(context -> assertThat(health(context)).startsWith("DOWN").contains("code="));
  }

  @Test
  void rejectedLoginIsDown() {
    Node.application().withPropertyValues("coordd.password=wrong-secret")
        .run(context -> assertThat(health(context)).startsWith("DOWN").doesNotContain("wrong-secret"));
  }

  @Test
  void propertiesDisableTheIndicator() {
    Node.application().withPropertyValues("management.health.coordd.enabled=false")
        .run(context -> assertThat(context).doesNotHaveBean("coorddHealthIndicator"));
    Node.application().withPropertyValues("management.health.defaults.enabled=false")
        .run(context -> assertThat(context).doesNotHaveBean("coorddHealthIndicator"));
    Node.application()
        .withPropertyValues("management.health.defaults.enabled=false", "management.health.coordd.enabled=true")
        .run(context -> assertThat(context).hasBean("coorddHealthIndicator"));
  }
}
