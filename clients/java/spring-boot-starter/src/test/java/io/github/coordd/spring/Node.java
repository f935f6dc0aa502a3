package io.github.coordd.spring;

import static org.assertj.core.api.Assertions.assertThat;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import io.github.coordd.Coordd;
import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.ssl.SslBundle;
import org.springframework.boot.ssl.pem.PemSslStoreBundle;
import org.springframework.boot.ssl.pem.PemSslStoreDetails;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.util.FileSystemUtils;

/** One real node with TLS and users, which all tests share until the JVM exits. */
final class Node {
  /** Detects a hang, and says nothing about latency. */
  static final Duration PATIENCE = Duration.ofSeconds(60);

  private static final JsonObject DESCRIPTION = start();
  private static final JsonObject PROFILE = DESCRIPTION.getAsJsonObject("profile");

  static final String URL = DESCRIPTION.getAsJsonArray("nodes").get(0).getAsJsonObject().get("http_url").getAsString();
  /** A reserved port on which nothing listens. */
  static final String DOWN_URL = "https://localhost:" + DESCRIPTION.getAsJsonArray("ports").get(0).getAsInt();
  static final String CA = PROFILE.get("ca").getAsString();
  static final String CERTIFICATE = DESCRIPTION.getAsJsonObject("proxy").get("cert").getAsString();
  static final String KEY = DESCRIPTION.getAsJsonObject("proxy").get("key").getAsString();
  static final String USER = PROFILE.getAsJsonObject("app").get("user").getAsString();
  static final String PASSWORD = PROFILE.getAsJsonObject("app").get("password").getAsString();

  private Node() {}

  private static JsonObject start() {
    try {
      Path dir = Files.createTempDirectory("coordd-spring-");
      Path root = Path.of(System.getProperty("repository.root"));
      Process launcher = new ProcessBuilder("go", "run", "./internal/test/testenv/testcluster", "-profile",
          "production", "-coordd", System.getenv().getOrDefault("COORDD", "bin/coordd"), "-dir", dir.toString(),
          "-nodes", "1", "-ports", "1").directory(root.toFile()).redirectErrorStream(true).start();
      Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(launcher, dir)));
      StringBuilder output = new StringBuilder();
      for (String line : (Iterable<String>) launcher.inputReader().lines()::iterator) {
        if (line.startsWith("{")) {
          return JsonParser.parseString(line).getAsJsonObject();
        }
        output.append(line).append('\n');
      }
      throw new IllegalStateException("testcluster exited before the node was ready:\n" + output);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  private static void stop(Process launcher, Path dir) {
    try {
      launcher.getOutputStream().close();
      launcher.onExit().join();
      FileSystemUtils.deleteRecursively(dir);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  static Coordd.Builder builder() {
    return Coordd.builder().addresses(URL).ca(Path.of(CA)).login(USER, PASSWORD).timeout(PATIENCE);
  }

  /** Returns an application that sees only the given environment variables. */
  static ApplicationContextRunner application(Map<String, String> variables) {
    String name = StandardEnvironment.SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME;
    return new ApplicationContextRunner()
        .withInitializer(context -> context.getEnvironment().getPropertySources()
            .replace(name, new SystemEnvironmentPropertySource(name, new HashMap<>(variables))))
        .withConfiguration(AutoConfigurations.of(CoorddAutoConfiguration.class));
  }

  /** Returns an application whose properties select this node. */
  static ApplicationContextRunner application() {
    return application(Map.of()).withPropertyValues("coordd.addresses=" + URL, "coordd.ca=" + CA,
        "coordd.user=" + USER, "coordd.password=" + PASSWORD, "coordd.timeout=" + PATIENCE);
  }

  /** Runs a program without the JARs whose names contain one of the given parts, and returns its output. */
  static List<String> runJava(Class<?> program, Map<String, String> variables, String... without) throws Exception {
    String classPath = Stream.of(System.getProperty("java.class.path").split(File.pathSeparator))
        .filter(entry -> Stream.of(without).noneMatch(new File(entry).getName()::contains))
        .collect(Collectors.joining(File.pathSeparator));
    ProcessBuilder command =
        new ProcessBuilder(System.getProperty("java.home") + "/bin/java", "-cp", classPath, program.getName());
    command.environment().keySet().removeIf(name -> name.startsWith("COORDD_"));
    command.environment().putAll(variables);
    Process process = command.redirectErrorStream(true).start();
    List<String> output = process.inputReader().lines().toList();
    assertThat(process.waitFor()).as("exit code of %s after %s", program.getSimpleName(), output).isZero();
    return output;
  }

  /** Returns the first holder of a lock. */
  static JsonObject holder(String name) throws Exception {
    return operate("GET", "/locks/" + name).getAsJsonObject("lock").getAsJsonArray("holders").get(0).getAsJsonObject();
  }

  /** Ends a hold at once, without notifying its holder. */
  static void forceRelease(String name, long fence) throws Exception {
    operate("POST", "/locks/" + name + "/force-release?now=true&reason=test&fence=" + fence);
  }

  private static JsonObject operate(String method, String path) throws Exception {
    JsonObject operator = PROFILE.getAsJsonObject("operator");
    String login = operator.get("user").getAsString() + ":" + operator.get("password").getAsString();
    SslBundle trust = SslBundle.of(new PemSslStoreBundle(null, PemSslStoreDetails.forCertificate("file:" + CA)));
    HttpRequest request = HttpRequest.newBuilder(URI.create(URL + "/api/v1" + path))
        .method(method, HttpRequest.BodyPublishers.noBody()).timeout(PATIENCE)
        .header("Authorization", "Basic " + Base64.getEncoder().encodeToString(login.getBytes(StandardCharsets.UTF_8)))
        .build();
    HttpResponse<String> response = HttpClient.newBuilder().sslContext(trust.createSslContext()).build()
        .send(request, HttpResponse.BodyHandlers.ofString());
    assertThat(response.statusCode()).as("status of %s %s: %s", method, path, response.body()).isEqualTo(200);
    return JsonParser.parseString(response.body()).getAsJsonObject();
  }

  static void await(String what, Callable<Boolean> condition) throws Exception {
    long start = System.nanoTime();
    while (!condition.call()) {
      assertThat(since(start)).as("wait until %s", what).isLessThan(PATIENCE);
      Thread.sleep(10);
    }
  }

  static Duration since(long nanoTime) {
    return Duration.ofNanos(System.nanoTime() - nanoTime);
  }
}
