package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.gson.Gson;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.gson.annotations.SerializedName;
import io.github.coordd.Hold;
import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import java.util.Comparator;
import java.util.List;
import java.util.UUID;
import java.util.stream.Stream;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/** A real node with TLS and users. The variable COORDD overrides the path of the binary, bin/coordd. */
final class Node implements AutoCloseable {
  private static final Path ROOT = Path.of(System.getProperty("coordd.root", "../../..")).toAbsolutePath();

  record User(String user, String password) {}

  record Profile(String ca, @SerializedName("users_file") String usersFile, User app, User operator) {}

  record KeyPair(String cert, String key) {}

  record Description(Profile profile, KeyPair proxy, List<JsonObject> nodes) {}

  /** Starts one node for all tests, and stops it after the last one. */
  static final class Resolver implements ParameterResolver {
    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
      return parameter.getParameter().getType() == Node.class;
    }

    @Override
    public Node resolveParameter(ParameterContext parameter, ExtensionContext context) {
      return context.getRoot().getStore(ExtensionContext.Namespace.GLOBAL)
          .computeIfAbsent(Node.class, type -> start(), Node.class);
    }
  }

  private final Path directory = Files.createTempDirectory("coordd-java-");
  private final Process launcher;
  private final Description description;
  private final HttpClient http;

  private Node() throws IOException, GeneralSecurityException, InterruptedException {
    String binary = System.getenv().getOrDefault("COORDD", ROOT.resolve("bin/coordd").toString());
    Path log = directory.resolve("testcluster.log");
    launcher = new ProcessBuilder("go", "run", "./internal/test/testenv/testcluster",
        "-coordd", binary, "-dir", directory.toString(), "-nodes", "1", "-profile", "production")
        .directory(ROOT.toFile()).redirectError(log.toFile()).start();
    String line = launcher.inputReader(StandardCharsets.UTF_8).readLine();
    if (line == null) {
      String output = Files.readString(log);
      close();
      throw new IOException("testcluster exited, want a running node; run `make build` first: " + output);
    }
    description = new Gson().fromJson(line, Description.class);
    http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).sslContext(sslContext()).build();
    operate("POST", "/sessions?ttl=1h"); // a ping must not select the cluster's first session
  }

  private static Node start() {
    try {
      return new Node();
    } catch (IOException | GeneralSecurityException | InterruptedException e) {
      throw new IllegalStateException("failed to start a node", e);
    }
  }

  @Override
  public void close() throws IOException {
    launcher.getOutputStream().close(); // ends testcluster, to which `go run` passes no signal
    launcher.onExit().join();
    try (Stream<Path> files = Files.walk(directory)) {
      for (Path file : files.sorted(Comparator.reverseOrder()).toList()) {
        Files.delete(file);
      }
    }
  }

  String address() {
    return description.nodes().get(0).get("http_url").getAsString();
  }

  /** Returns the NATS port as an HTTP URL. */
  String natsAddress() {
    return description.nodes().get(0).get("nats_url").getAsString().replaceFirst("^\\w+", "http");
  }

  Path ca() {
    return Path.of(description.profile().ca());
  }

  /** Returns the login of an ordinary user. */
  User app() {
    return description.profile().app();
  }

  /** Returns an HTTP client that trusts the node. */
  HttpClient http() {
    return http;
  }

  /** Returns a context that trusts the node. A server with this context has a certificate from the node's CA. */
  SSLContext sslContext() throws IOException, GeneralSecurityException {
    char[] password = new char[0];
    KeyStore store = KeyStore.getInstance("JKS");
    store.load(null, password);
    store.setCertificateEntry("ca", readCertificate(ca()));
    TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(store);

    String pem = Files.readString(Path.of(description.proxy().key()));
    byte[] der = Base64.getMimeDecoder().decode(pem.replaceAll("-----.*-----", ""));
    PrivateKey key = KeyFactory.getInstance("EC").generatePrivate(new PKCS8EncodedKeySpec(der));
    Certificate[] chain = {readCertificate(Path.of(description.proxy().cert()))};
    store.setKeyEntry("proxy", key, password, chain);
    KeyManagerFactory keys = KeyManagerFactory.getInstance("SunX509");
    keys.init(store, password);

    SSLContext context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
    return context;
  }

  private static Certificate readCertificate(Path file) throws IOException, GeneralSecurityException {
    try (InputStream pem = Files.newInputStream(file)) {
      return CertificateFactory.getInstance("X.509").generateCertificate(pem);
    }
  }

  /** Adds a user that may use only one name, and waits until the node accepts the login. */
  User addUserFor(String name) throws Exception {
    User user = new User("restricted", UUID.randomUUID().toString());
    String entry = "  - {user: %s, password: %s, namespaces: [default], names: [%s]}\n";
    Files.writeString(Path.of(description.profile().usersFile()),
        entry.formatted(user.user(), user.password(), name), StandardOpenOption.APPEND);
    String pid = get("/status").getAsJsonArray("nodes").get(0).getAsJsonObject().get("pid").getAsString();
    assertEquals(0, new ProcessBuilder("sh", "-c", "kill -HUP " + pid).start().waitFor(), "the exit code of kill");
    Call.await("the new user's login", () -> send(user, "GET", "/locks/" + name).statusCode() == 200);
    return user;
  }

  /** Ends a hold without notifying its holder, whose next renewal or release reveals the loss. */
  void forceRelease(Hold hold) throws IOException, InterruptedException {
    operate("POST", "/locks/" + hold.name() + "/force-release?now=true&reason=test&fence=" + hold.fence());
  }

  List<JsonObject> holders(String name) throws IOException, InterruptedException {
    return objects(lock(name), "holders");
  }

  int waiters(String name) throws IOException, InterruptedException {
    return lock(name).get("waiting").getAsInt();
  }

  /** Returns the job's finished attempts, newest first. */
  List<JsonObject> attempts(String name) throws IOException, InterruptedException {
    JsonObject job = get("/jobs/" + name + "/record").getAsJsonObject("job");
    return objects(job.getAsJsonObject("record"), "attempts");
  }

  private JsonObject lock(String name) throws IOException, InterruptedException {
    return get("/locks/" + name).getAsJsonObject("lock");
  }

  private static List<JsonObject> objects(JsonObject parent, String field) {
    return parent.getAsJsonArray(field).asList().stream().map(JsonElement::getAsJsonObject).toList();
  }

  private JsonObject get(String path) throws IOException, InterruptedException {
    return operate("GET", path);
  }

  private JsonObject operate(String method, String path) throws IOException, InterruptedException {
    HttpResponse<String> response = send(description.profile().operator(), method, path);
    assertEquals(200, response.statusCode(), "the status of " + method + " " + path + " with " + response.body());
    return JsonParser.parseString(response.body()).getAsJsonObject();
  }

  private HttpResponse<String> send(User user, String method, String path) throws IOException, InterruptedException {
    byte[] login = (user.user() + ":" + user.password()).getBytes(StandardCharsets.UTF_8);
    HttpRequest request = HttpRequest.newBuilder(URI.create(address() + "/api/v1" + path))
        .method(method, HttpRequest.BodyPublishers.noBody())
        .header("Authorization", "Basic " + Base64.getEncoder().encodeToString(login))
        .timeout(Call.PATIENCE)
        .build();
    return http.send(request, HttpResponse.BodyHandlers.ofString());
  }
}
