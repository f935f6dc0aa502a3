package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpsConfigurator;
import com.sun.net.httpserver.HttpsServer;
import io.github.coordd.Coordd;
import io.github.coordd.CoorddException;
import io.github.coordd.Hold;
import io.github.coordd.Job;
import io.github.coordd.JobOptions;
import io.github.coordd.JobResult;
import io.github.coordd.UnavailableException;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.BiConsumer;
import org.junit.jupiter.api.Test;

class ConnectionTest extends NodeFixture {
  private static final String PREFIX = "/services/coordd";
  private static final Set<String> HOP_HEADERS = Set.of("connection", "content-length", "host", "transfer-encoding");

  @Test
  void pingChecksLogin() {
    try (Coordd unknown = builder().login(node.app().user() + "-unknown", "password").build()) {
      assertEquals("DENIED", assertThrows(CoorddException.class, unknown::ping).code());
    }
  }

  @Test
  void pingAcceptsUserWithNames() throws Exception {
    Node.User user = node.addUserFor(name);
    Coordd restricted = open(builder().login(user.user(), user.password()));
    restricted.ping();
    assertHeldBy(restricted.lock(name));
    assertEquals("DENIED", assertThrows(CoorddException.class, () -> restricted.lock("another")).code());
  }

  @Test
  void pingReportsSilentAddress() throws Exception {
    try (ServerSocket silent = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
        Coordd unreachable = builder("https://localhost:" + silent.getLocalPort()).build()) {
      assertThrows(UnavailableException.class, () -> unreachable.ping(SHORT_WAIT));
    }
  }

  @Test
  void sslContextReplacesCaFile() throws Exception {
    Coordd.Builder builder = Coordd.builder().addresses(node.address()).timeout(Call.PATIENCE);
    builder.sslContext(node.sslContext()).login(node.app().user(), node.app().password());
    assertHeldBy(open(builder).lock(name));
  }

  @Test
  void addressHasPathPrefix() throws Exception {
    ExecutorService handlers = Executors.newCachedThreadPool();
    HttpsServer proxy = HttpsServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
    List<URI> unprefixed = new CopyOnWriteArrayList<>();
    proxy.setHttpsConfigurator(new HttpsConfigurator(node.sslContext()));
    proxy.setExecutor(handlers);
    proxy.createContext(PREFIX + "/", this::forward);
    proxy.createContext("/", exchange -> {
      unprefixed.add(exchange.getRequestURI());
      exchange.sendResponseHeaders(404, -1);
      exchange.close();
    });
    proxy.start();
    try (Coordd proxied = builder("https://localhost:" + proxy.getAddress().getPort() + PREFIX + "/").build()) {
      proxied.ping();
      Hold first = rival.lock(name);
      List<Call<JobResult<String>>> jobs = new ArrayList<>();
      for (int i = 0; i < 50; i++) { // enough calls to share requests
        JobOptions key = JobOptions.key("key-" + i);
        jobs.add(new Call<>(() -> proxied.once(name, key, Job::key)));
      }
      awaitWaiters(jobs.size());
      first.close();
      for (Call<JobResult<String>> job : jobs) {
        assertTrue(job.get().ran(), "once skipped a new key, want a run");
      }
      assertOutlastsTtl(proxied.lock(name, RENEWED_SOON));
    } finally {
      proxy.stop(0);
      handlers.shutdownNow();
    }
    assertFree();
    assertEquals(List.of(), unprefixed, "the requests without the prefix");
  }

  /** Removes the prefix from a request, and streams the node's response. */
  private void forward(HttpExchange exchange) throws IOException {
    try (exchange) {
      String target = exchange.getRequestURI().toString().substring(PREFIX.length());
      byte[] body = exchange.getRequestBody().readAllBytes();
      HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(node.address() + target))
          .method(exchange.getRequestMethod(), HttpRequest.BodyPublishers.ofByteArray(body));
      copyHeaders(exchange.getRequestHeaders(), request::header);
      HttpResponse<InputStream> response = node.http().send(request.build(), HttpResponse.BodyHandlers.ofInputStream());
      copyHeaders(response.headers().map(), exchange.getResponseHeaders()::add);
      exchange.sendResponseHeaders(response.statusCode(), exchange.getRequestMethod().equals("HEAD") ? -1 : 0);
      try (InputStream from = response.body()) {
        byte[] buffer = new byte[8192];
        for (int count = from.read(buffer); count >= 0; count = from.read(buffer)) {
          exchange.getResponseBody().write(buffer, 0, count);
          exchange.getResponseBody().flush();
        }
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  private static void copyHeaders(Map<String, List<String>> from, BiConsumer<String, String> to) {
    from.forEach((header, values) -> {
      if (!HOP_HEADERS.contains(header.toLowerCase(Locale.ROOT))) {
        values.forEach(value -> to.accept(header, value));
      }
    });
  }
}
