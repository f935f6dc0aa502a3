package io.github.coordd.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.coordd.Coordd;
import io.github.coordd.CoorddException;
import io.github.coordd.Hold;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.autoconfigure.ssl.SslAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.io.ClassPathResource;

class ConfigurationTest {
  static Map<String, String> variables(String... more) {
    Map<String, String> variables = new HashMap<>(Map.of("COORDD_HTTP_URL", Node.URL, "COORDD_TLS_CA", Node.CA,
        "COORDD_USER", Node.USER, "COORDD_PASSWORD", Node.PASSWORD, "COORDD_TIMEOUT", "1m0.5s"));
    for (int i = 0; i < more.length; i += 2) {
      variables.put(more[i], more[i + 1]);
    }
    return variables;
  }

  private static void assertOwnerAndTtl(ApplicationContextRunner application, String owner) {
    application.run(context -> {
      try (Hold hold = context.getBean(Coordd.class).lock(owner)) {
        assertThat(Node.holder(owner).get("owner").getAsString()).as("owner").isEqualTo(owner);
        assertThat(hold.remaining()).as("lease of a TTL of 10 minutes").isGreaterThan(Duration.ofMinutes(5));
      }
    });
  }

  @Test
  void propertiesConfigureTheClient() {
    assertOwnerAndTtl(Node.application().withPropertyValues("coordd.owner=properties", "coordd.ttl=10m"), "properties");
  }

  @Test
  void variablesConfigureTheClient() {
    assertOwnerAndTtl(Node.application(variables("COORDD_OWNER", "variables", "COORDD_TTL", "9m60s",
        "COORDD_NAMESPACE", "", "COORDD_PORT", "set by Kubernetes", "COORDD", "bin/coordd")), "variables");
  }

  @Test
  void addressListOverridesItsVariable() {
    Node.application(variables("COORDD_HTTP_URL", Node.DOWN_URL))
        .withPropertyValues("coordd.addresses[0]=" + Node.DOWN_URL, "coordd.addresses[1]=" + Node.URL)
        .run(context -> context.getBean(Coordd.class).ping());
  }

  @Test
  void namespaceReachesTheNode() {
    Node.application().withPropertyValues("coordd.namespace=foreign").run(context ->
        assertThatThrownBy(() -> context.getBean(Coordd.class).tryLock("a"), "lock in a foreign namespace")
            .isInstanceOf(CoorddException.class).hasMessageContaining("foreign"));
  }

  @Test
  void sslBundleReplacesTheFiles() {
    Node.application().withConfiguration(AutoConfigurations.of(SslAutoConfiguration.class))
        .withPropertyValues("coordd.ca=", "coordd.ssl-bundle=nodes",
            "spring.ssl.bundle.pem.nodes.truststore.certificate=file:" + Node.CA)
        .run(context -> context.getBean(Coordd.class).ping());
  }

  @ParameterizedTest
  @CsvSource(delimiter = '|', textBlock = """
      coordd.addresses=ftp://localhost                   | ftp
      coordd.address=https://localhost                   | coordd.address
      coordd.ca=missing-ca.pem                           | missing-ca.pem
      coordd.certificate=missing-cert.pem                | missing-cert.pem
      coordd.key=key.pem                                 | coordd.key requires coordd.certificate
      coordd.ssl-bundle=nodes                            | coordd.ssl-bundle excludes coordd.ca
      coordd.ssl-bundle=missing,coordd.ca=               | invalid coordd.ssl-bundle
      coordd.password=                                   | coordd.user and coordd.password
      coordd.password=${APP_PASSWORD}                    | refers to ${APP_PASSWORD}
      coordd.namespace=a/b                               | a/b
      coordd.timeout=soon                                | invalid coordd.timeout
      coordd.timeout=30                                  | 30 needs a unit
      coordd.ttl=10ms                                    | invalid coordd.ttl
      """)
  void invalidPropertyFailsTheStartup(String properties, String cause) {
    Node.application().withConfiguration(AutoConfigurations.of(SslAutoConfiguration.class))
        .withPropertyValues(properties.split(","))
        .run(context -> assertThat(context).getFailure().hasStackTraceContaining(cause));
  }

  @Test
  void certificateReadsItsKey() {
    ApplicationContextRunner application =
        Node.application(variables("COORDD_PASSWORD", "", "COORDD_TLS_KEY", Node.KEY))
            .withPropertyValues("coordd.certificate=" + Node.CERTIFICATE);
    application.run(context -> assertThat(context).hasNotFailed());
    application.withPropertyValues("coordd.key=missing-key.pem")
        .run(context -> assertThat(context).getFailure().hasStackTraceContaining("missing-key.pem"));
  }

  @Test
  void invalidVariableFailsTheStartup() {
    Node.application(variables("COORDD_TTL", "15"))
        .run(context -> assertThat(context).getFailure().hasStackTraceContaining("COORDD_TTL"));
  }

  @Test
  void ownClientReplacesTheConfiguredOne() {
    Node.application().withPropertyValues("coordd.unknown=1")
        .withBean("own", Coordd.class, () -> Node.builder().build())
        .run(context -> assertThat(context).hasSingleBean(Coordd.class).hasBean("own")
            .hasSingleBean(CoorddLockProvider.class).hasBean("coorddHealthIndicator"));
  }

  @Test
  void ownProviderReplacesTheConfiguredOne() {
    Node.application().withBean(LockProvider.class, () -> configuration -> Optional.empty())
        .run(context -> assertThat(context).hasSingleBean(Coordd.class).doesNotHaveBean(CoorddLockProvider.class));
  }

  @EnableAutoConfiguration
  static final class Minimal {
    public static void main(String[] args) throws InterruptedException {
      try (ConfigurableApplicationContext context = SpringApplication.run(Minimal.class)) {
        context.getBean(Coordd.class).ping();
      }
    }
  }

  @Test
  void shedLockAndActuatorAreOptional() throws Exception {
    Node.runJava(Minimal.class, variables(), "shedlock-", "spring-boot-health-", "spring-boot-actuator-");
  }

  @Test
  void metadataDescribesTheProperties() throws Exception {
    assertThat(new ClassPathResource("META-INF/spring-configuration-metadata.json")
        .getContentAsString(StandardCharsets.UTF_8))
        .contains("coordd.ssl-bundle", "Name of an SSL bundle", "management.health.coordd.enabled");
  }
}
