package io.github.coordd.spring;

import io.github.coordd.Coordd;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.util.Assert;
import org.springframework.util.StringUtils;

/**
 * The client's options. An empty value counts as unset. An unknown property is an error, because a
 * misspelled address or namespace would select other locks.
 *
 * @param addresses HTTP URLs of the nodes. The default is COORDD_HTTP_URL, or http://127.0.0.1:8411.
 * @param ca PEM file with the CA of the nodes. The default is COORDD_TLS_CA.
 * @param certificate PEM file with a workload certificate. The default is COORDD_TLS_CERT.
 * @param key PEM file with the key of the certificate. The default is COORDD_TLS_KEY.
 * @param sslBundle Name of an SSL bundle to use instead of the PEM files.
 * @param user User of the login.
 * @param password Password of the login.
 * @param namespace Namespace of all locks, jobs and IDs.
 * @param owner Holder name that other clients see.
 * @param timeout Time for which a call retries an outage, with a unit. The default is 5s.
 * @param ttl Time for which a lock outlives a crashed holder, with a unit. The default is 15s.
 */
@ConfigurationProperties(prefix = "coordd", ignoreUnknownFields = false)
record CoorddProperties(List<String> addresses, String ca, String certificate, String key, String sslBundle,
    String user, String password, String namespace, String owner, String timeout, String ttl) {

  /** Returns a builder with these options. The variables fill the remaining ones. */
  Coordd.Builder builder(Map<String, String> variables, Supplier<SslBundles> bundles) {
    Assert.isTrue(isSet(certificate) || !isSet(key), "coordd.key requires coordd.certificate");
    Assert.isTrue(!isSet(sslBundle) || !isSet(ca) && !isSet(certificate),
        "coordd.ssl-bundle excludes coordd.ca and coordd.certificate");
    // Spring binds a placeholder as text if its variable is unset.
    for (String value : new String[] {user, password, owner}) {
      Assert.isTrue(value == null || !value.matches("\\$\\{[\\w.-]+}"), () -> "a coordd property refers to " + value
          + ", which is not set");
    }
    Coordd.Builder builder = Coordd.builder().environment(variables);
    String keyFile = isSet(key) ? key : variables.get("COORDD_TLS_KEY");
    apply("addresses", addresses == null ? null : String.join(",", addresses), builder::addresses);
    apply("ca", ca, file -> builder.ca(Path.of(file)));
    apply("certificate", certificate,
        file -> builder.certificate(Path.of(file), isSet(keyFile) ? Path.of(keyFile) : null));
    apply("ssl-bundle", sslBundle, name -> builder.sslContext(bundles.get().getBundle(name).createSslContext()));
    apply("namespace", namespace, builder::namespace);
    apply("owner", owner, builder::owner);
    // Spring also binds the following variables. The client has its own rules for them, such as
    // the syntax 1m30s, and the precedence of a login in a URL.
    if (overrides(user, variables.get("COORDD_USER")) || overrides(password, variables.get("COORDD_PASSWORD"))) {
      Assert.isTrue(isSet(user) && isSet(password), "coordd.user and coordd.password must be set together");
      apply("user", user, name -> builder.login(name, password));
    }
    if (overrides(timeout, variables.get("COORDD_TIMEOUT"))) {
      apply("timeout", timeout, text -> builder.timeout(duration(text)));
    }
    if (overrides(ttl, variables.get("COORDD_TTL"))) {
      apply("ttl", ttl, text -> builder.ttl(duration(text)));
    }
    return builder;
  }

  private static void apply(String property, String value, Consumer<String> option) {
    try {
      if (isSet(value)) {
        option.accept(value);
      }
    } catch (RuntimeException e) {
      throw new IllegalArgumentException("invalid coordd." + property + ": " + e.getMessage(), e);
    }
  }

  /** Rejects a bare number, which Spring reads as milliseconds and other clients as seconds. */
  private static Duration duration(String text) {
    Assert.isTrue(!text.matches("[+-]?\\d+"), () -> text + " needs a unit, as in " + text + "s");
    return DurationStyle.detectAndParse(text);
  }

  private static boolean overrides(String property, String variable) {
    return isSet(property) && !property.equals(variable);
  }

  private static boolean isSet(String value) {
    return StringUtils.hasLength(value);
  }

  /** Omits the values, because the password and the addresses contain secrets. */
  @Override
  public String toString() {
    return "CoorddProperties";
  }
}
