package io.github.coordd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.ZoneId;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

class SettingsTest {
  @TempDir
  Path directory;

  @Test
  void variablesFillWhatNoOptionSets() {
    Map<String, String> variables = Map.of("COORDD_HTTP_URL", "http://a:1, http://b_1.:2/coordd/api/v1/",
        "COORDD_USER", "ann", "COORDD_PASSWORD", "p:w", "COORDD_NAMESPACE", "billing", "COORDD_OWNER", "",
        "COORDD_TIMEOUT", "1m30.5s", "COORDD_TTL", "never");
    Settings settings = Settings.of(Coordd.builder().environment(variables).ttl(Duration.ofSeconds(3)));
    assertEquals("[http://a:1, http://b_1:2/coordd]", settings.endpoints().toString());
    assertEquals("ann:p:w", login(settings));
    assertEquals("billing", settings.namespace());
    assertTrue(settings.owner().endsWith(":" + ProcessHandle.current().pid()), "the owner is " + settings.owner());
    assertEquals(90_500, settings.timeout());
    assertEquals(3000, settings.ttl());
  }

  @Test
  void builderReadsNoVariableByDefault() {
    Settings settings = Settings.of(Coordd.builder());
    assertEquals("[http://127.0.0.1:8411]", settings.endpoints().toString());
    assertNull(settings.endpoints().get(0).authorization);
    assertEquals(List.of(5000L, 15_000L), List.of(settings.timeout(), settings.ttl()));
  }

  @Test
  void loginInUrlPrecedesVariables() {
    Coordd.Builder builder = Coordd.builder().addresses("https://ben:a+b%40c@[::1]:8411");
    assertEquals("ben:a+b@c", login(Settings.of(builder.environment(Map.of("COORDD_USER", "ann")))));
    assertEquals("cy:", login(Settings.of(builder.login("cy", ""))));
  }

  @Test
  void invalidVariableIsNamed() {
    Map.of("COORDD_HTTP_URL", "nats://a:4222", "COORDD_TIMEOUT", "30", "COORDD_TTL", "500ms",
        "COORDD_NAMESPACE", "a b", "COORDD_TLS_CA", directory.resolve("absent").toString(), "COORDD_TLS_KEY", "key",
        "COORDD_NATS_URL", "nats://a", "COORDD_CONFIG", "coordd.yaml", "COORDD_CREDS", "app.creds")
        .forEach((name, value) -> assertRejects(name, () -> Coordd.builder().environment(Map.of(name, value)).build()));
  }

  @Test
  void errorQuotesNoSecret() {
    for (Map<String, String> variables : List.of(Map.of("COORDD_HTTP_URL", "https://ann:se/cret@a"),
        Map.of("COORDD_HTTP_URL", "https://ann:secret@a:99999"), Map.of("COORDD_HTTP_URL", "https://ann:secret,1@a"),
        Map.of("COORDD_HTTP_URL", "https://ann:12secret,x@a"), Map.of("COORDD_HTTP_URL", "https://ann:%secret@a"),
        Map.of("COORDD_TLS_CERT", "-----BEGIN secret"))) {
      String message = assertRejects("COORDD_", () -> Coordd.builder().environment(variables).build());
      assertFalse(message.contains("cret"), "the message is " + message + ", want no secret");
    }
  }

  @Test
  void invalidArgumentFailsWithoutCluster() throws Exception {
    SSLContext context = SSLContext.getDefault();
    assertRejects("requires TLS", () -> Coordd.builder().addresses("http://a").sslContext(context).build());
    assertRejects("address", () -> Coordd.builder().addresses(List.of()).build());
    assertRejects("ttl", () -> LockOptions.exclusive().ttl(Duration.ofMillis(999)));
    assertRejects("wait", () -> LockOptions.exclusive().waitUpTo(Duration.ofSeconds(-1)));
    assertRejects("count", () -> LockOptions.semaphore(2, 3));
    assertRejects("minHold", () -> LockOptions.exclusive().minHold(Duration.ofHours(2)).maxHold(Duration.ofHours(1)));
    assertRejects("metadata", () -> LockOptions.exclusive().metadata(Map.of("key", "v".repeat(4096))));
    assertRejects("maxHold", () -> LockOptions.exclusive().maxHold(Duration.ofMillis(1)));
    assertRejects("five fields", () -> JobOptions.cron("0 0 2 * * * 2027"));
    for (String quartz : List.of("0 0 9 ? * MON#2", "0 0 9 L * ?", "0 0 9 15W * ?", "0 0 9 ? * 6L")) {
      assertRejects("not supported", () -> JobOptions.cron(quartz));
    }
    JobOptions.cron("0 9 * JUL WED");
    assertRejects("zone", () -> JobOptions.cron("0 2 * * *", ZoneId.of("+05:30")));
    assertRejects("byTime", () -> JobOptions.per(Duration.ofHours(1)).byTime(true));
    assertRejects("mode", () -> JobOptions.key("key").lock(LockOptions.shared()));
    Coordd closed = Coordd.builder().build();
    closed.close();
    for (String name : List.of("", "a\nb", "\ud83d", "é".repeat(257))) {
      assertRejects("name", () -> closed.lock(name));
    }
    assertRejects("count", () -> closed.ids().uuids(1001));
  }

  @Test
  void fixedOffsetBecomesIanaZone() {
    Map.of("Z", "UTC", "GMT+08:00", "Etc/GMT-8", "-03:00", "Etc/GMT+3", "Europe/Berlin", "Europe/Berlin")
        .forEach((zone, want) ->
            assertEquals(want, Json.text(JobOptions.cron("@daily", ZoneId.of(zone)).parameters, "timezone"), zone));
  }

  @Test
  void keysLoadInEveryPemFormat() throws Exception {
    for (String algorithm : List.of("rsa:2048", "ec -pkeyopt ec_paramgen_curve:P-256", "ed25519")) {
      Path certificate = issue("client", algorithm);
      Coordd.builder().certificate(certificate, directory.resolve("client.key")).build().close();
      if (!algorithm.equals("ed25519")) {
        openssl("pkey -traditional -in client.key -out traditional.key");
        Files.writeString(certificate, read("traditional.key") + read("client.crt"));
        Coordd.builder().certificate(certificate, null).build().close();
      }
    }
  }

  @Test
  void rotationKeepsPreviousCertificateUntilFilesMatch() throws Exception {
    Path certificate = issue("client", "ed25519");
    Path key = directory.resolve("client.key");
    Tls tls = Settings.of(Coordd.builder().certificate(certificate, key)).tls();
    SSLContext first = tls.context();
    issue("next", "ed25519");
    Files.writeString(certificate, read("next.crt"));
    assertRejects("does not match", () -> Coordd.builder().certificate(certificate, key).build());
    assertSame(first, tls.context(), "the context in the middle of a rotation");
    Files.writeString(key, read("next.key"));
    assertNotSame(first, tls.context(), "the context after the rotation");
  }

  private Path issue(String name, String algorithm) throws IOException, InterruptedException {
    openssl("req -x509 -nodes -subj /CN=app -newkey " + algorithm + " -keyout " + name + ".key -out " + name + ".crt");
    return directory.resolve(name + ".crt");
  }

  private String read(String file) throws IOException {
    return Files.readString(directory.resolve(file));
  }

  private void openssl(String arguments) throws IOException, InterruptedException {
    List<String> command = new ArrayList<>(List.of(("openssl " + arguments).split(" ")));
    Process process = new ProcessBuilder(command).directory(directory.toFile()).redirectErrorStream(true).start();
    String output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
    assertEquals(0, process.waitFor(), "the exit code of " + command + " with " + output);
  }

  private static String login(Settings settings) {
    String encoded = settings.endpoints().get(0).authorization.substring("Basic ".length());
    return new String(Base64.getDecoder().decode(encoded), StandardCharsets.UTF_8);
  }

  private static String assertRejects(String cause, Executable call) {
    String message = assertThrows(IllegalArgumentException.class, call, cause).getMessage();
    assertTrue(message.contains(cause), "the message is " + message + ", want it to contain " + cause);
    return message;
  }
}
