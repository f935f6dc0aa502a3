package io.github.coordd.api;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpHandler;
import com.sun.net.httpserver.HttpsConfigurator;
import com.sun.net.httpserver.HttpsServer;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.BiConsumer;

/** A TLS proxy that serves the node under a path prefix. */
final class Proxy implements AutoCloseable {
  static final String PREFIX = "/services/coordd";
  static final String OPERATIONS = PREFIX + "/api/v1/operations";

  private static final Set<String> HOP_HEADERS = Set.of("connection", "content-length", "host", "transfer-encoding");

  private final Node node;
  private final ExecutorService handlers = Executors.newCachedThreadPool();
  private final HttpsServer server = HttpsServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);

  Proxy(Node node) throws IOException, GeneralSecurityException {
    this.node = node;
    server.setHttpsConfigurator(new HttpsConfigurator(node.sslContext()));
    server.setExecutor(handlers);
    handle(PREFIX + "/", this::forward);
    server.start();
  }

  String address() {
    return "https://localhost:" + server.getAddress().getPort() + PREFIX + "/";
  }

  void handle(String path, HttpHandler handler) {
    server.createContext(path, handler);
  }

  @Override
  public void close() {
    server.stop(0);
    handlers.shutdownNow();
  }

  static void respond(HttpExchange exchange, int status, String body) throws IOException {
    try (exchange) {
      exchange.getRequestBody().readAllBytes();
      exchange.sendResponseHeaders(status, 0);
      exchange.getResponseBody().write(body.getBytes(StandardCharsets.UTF_8));
    }
  }

  /** Sends the head of the node's response only with the end of its body. */
  void buffer(HttpExchange exchange) throws IOException {
    HttpResponse<InputStream> response = send(exchange);
    try (InputStream from = response.body()) {
      respond(exchange, response.statusCode(), new String(from.readAllBytes(), StandardCharsets.UTF_8));
    }
  }

  private void forward(HttpExchange exchange) throws IOException {
    HttpResponse<InputStream> response = send(exchange);
    try (exchange; InputStream from = response.body()) {
      exchange.sendResponseHeaders(response.statusCode(), exchange.getRequestMethod().equals("HEAD") ? -1 : 0);
      exchange.getResponseBody().flush();
      byte[] buffer = new byte[8192];
      for (int count = from.read(buffer); count >= 0; count = from.read(buffer)) {
        exchange.getResponseBody().write(buffer, 0, count);
        exchange.getResponseBody().flush();
      }
    }
  }

  private HttpResponse<InputStream> send(HttpExchange exchange) throws IOException {
    String target = exchange.getRequestURI().toString().substring(PREFIX.length());
    byte[] body = exchange.getRequestBody().readAllBytes();
    HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(node.address() + target))
        .method(exchange.getRequestMethod(), HttpRequest.BodyPublishers.ofByteArray(body));
    copyHeaders(exchange.getRequestHeaders(), request::header);
    try {
      HttpResponse<InputStream> response = node.http().send(request.build(), HttpResponse.BodyHandlers.ofInputStream());
      copyHeaders(response.headers().map(), exchange.getResponseHeaders()::add);
      return response;
    } catch (InterruptedException e) {
      throw new IOException("the proxy is closed", e);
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
