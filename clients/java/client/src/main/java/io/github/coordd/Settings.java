package io.github.coordd;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ExecutorService;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The settings of a client. The namespace and the hook may be null. */
record Settings(List<Endpoint> endpoints, Tls tls, ExecutorService resolver, String namespace, String owner,
    long timeout, long ttl, Hook hook) {
  private static final Pattern DURATION_PART = Pattern.compile("\\G(\\d+\\.?\\d*|\\.\\d+)(ms|s|m|h|d)");
  private static final Map<String, Long> UNITS =
      Map.of("ms", 1L, "s", 1000L, "m", 60_000L, "h", 3_600_000L, "d", Arguments.DAY);

  /** Combines the options with the variables. An option takes precedence, and an empty variable is unset. */
  static Settings of(Coordd.Builder options) {
    Tls.Source ca = file(options, "ca", options.ca, "COORDD_TLS_CA");
    Tls.Source certificate = file(options, "certificate", options.certificate, "COORDD_TLS_CERT");
    Tls.Source key = file(options, "key", options.key, options.certificate == null ? "COORDD_TLS_KEY" : "");
    reject(key != null && certificate == null, "COORDD_TLS_KEY requires a certificate: set COORDD_TLS_CERT");
    reject(options.sslContext != null && (ca != null || certificate != null),
        "sslContext cannot be combined with ca or certificate");
    String tlsOption = ca != null ? ca.option() : certificate != null ? certificate.option()
        : options.sslContext != null ? "sslContext" : null;
    List<Endpoint> endpoints = endpoints(options, tlsOption);
    endpoints.forEach(endpoint -> logIn(options, endpoint, certificate != null));
    String namespace = options.namespace != null ? options.namespace : options.variable("COORDD_NAMESPACE");
    String owner = options.owner != null ? options.owner : options.variable("COORDD_OWNER");
    return new Settings(endpoints, new Tls(options.sslContext, ca, certificate, key), Threads.pool("dns", 3),
        namespace == null ? null : namespace("COORDD_NAMESPACE", namespace),
        owner == null ? defaultOwner() : owner("COORDD_OWNER", owner),
        options.timeout != 0 ? options.timeout : duration(options, "COORDD_TIMEOUT", 1, 5000),
        options.ttl != 0 ? options.ttl : duration(options, "COORDD_TTL", 1000, 15_000), options.hook);
  }

  static String namespace(String what, String name) {
    Arguments.require(name.matches("[\\w-]{1,64}"), what, name, "must be 1 to 64 characters from A-Za-z0-9_-");
    return name;
  }

  static String owner(String what, String owner) {
    boolean fits = Arguments.text(what, owner).getBytes(StandardCharsets.UTF_8).length <= 256;
    Arguments.require(fits, what, owner, "must be at most 256 bytes");
    return owner;
  }

  private static void reject(boolean invalid, String message) {
    if (invalid) {
      throw new IllegalArgumentException(message);
    }
  }

  private static Tls.Source file(Coordd.Builder options, String option, Path path, String variable) {
    if (path != null) {
      return new Tls.Source(option, path);
    }
    String value = options.sslContext == null ? options.variable(variable) : null;
    return value == null ? null : new Tls.Source(variable, Path.of(value));
  }

  private static List<Endpoint> endpoints(Coordd.Builder options, String tlsOption) {
    String urls = options.addresses != null ? options.addresses : options.variable("COORDD_HTTP_URL");
    if (urls == null) {
      // The local default could belong to another cluster than the command line uses.
      for (String other : List.of("COORDD_NATS_URL", "COORDD_CONFIG")) {
        reject(options.variable(other) != null,
            other + " is set, but this client does not read it: set COORDD_HTTP_URL to the nodes' HTTP addresses");
      }
      urls = (tlsOption == null ? "http" : "https") + "://127.0.0.1:8411";
    }
    List<Endpoint> endpoints = new ArrayList<>();
    for (String url : urls.split(",", -1)) {
      // A comma in a password splits the URL, so no part of a list with a login may appear in an error.
      String shown = urls.contains("@") ? "number " + (endpoints.size() + 1) : url;
      Endpoint endpoint = new Endpoint(options.addresses != null ? "address" : "COORDD_HTTP_URL", url.strip(), shown);
      reject(tlsOption != null && !endpoint.secure,
          tlsOption + " requires TLS, but an address is " + endpoint + ": use https://");
      endpoints.add(endpoint);
    }
    return List.copyOf(endpoints);
  }

  private static void logIn(Coordd.Builder options, Endpoint endpoint, boolean hasCertificate) {
    String user = options.variable("COORDD_USER");
    String password = options.variable("COORDD_PASSWORD");
    if (options.user != null) {
      endpoint.logIn(options.user, options.password);
    } else if (endpoint.authorization == null && user != null && (password != null || !hasCertificate)) {
      endpoint.logIn(user, Objects.requireNonNullElse(password, "")); // only NATS needs a certificate's user
    }
    for (String natsLogin : List.of("COORDD_CREDS", "COORDD_NKEY")) {
      reject(endpoint.authorization == null && !hasCertificate && options.variable(natsLogin) != null, natsLogin
          + " is a login for NATS, but this client uses HTTP: set COORDD_USER and COORDD_PASSWORD, or COORDD_TLS_CERT");
    }
  }

  private static long duration(Coordd.Builder options, String variable, long least, long fallback) {
    String text = options.variable(variable);
    if (text == null) {
      return fallback;
    }
    double millis = 0;
    int parsed = 0;
    for (Matcher part = DURATION_PART.matcher(text); part.find(); parsed = part.end()) {
      millis += Double.parseDouble(part.group(1)) * UNITS.get(part.group(2));
    }
    Arguments.require(parsed == text.length(), variable, text, "must be a duration with a unit, such as 1m30s");
    return Arguments.millis(variable, Duration.ofMillis(Math.round(millis)), least, Arguments.DAY);
  }

  /** Avoids InetAddress.getLocalHost, which can wait for DNS. */
  private static String defaultOwner() {
    String host;
    try {
      host = Files.readAllLines(Path.of("/proc/sys/kernel/hostname")).get(0);
    } catch (IOException notLinux) {
      host = System.getenv().getOrDefault("HOSTNAME", System.getenv().getOrDefault("COMPUTERNAME", "java"));
    }
    return host + ":" + ProcessHandle.current().pid();
  }
}
