package io.github.coordd;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketException;
import java.security.GeneralSecurityException;
import java.security.cert.CertificateException;
import java.util.Map;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.Header;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.config.Http1Config;
import org.apache.hc.core5.http.impl.DefaultConnectionReuseStrategy;
import org.apache.hc.core5.http.impl.io.DefaultBHttpClientConnection;
import org.apache.hc.core5.http.io.entity.ByteArrayEntity;
import org.apache.hc.core5.http.io.entity.EntityUtils;
import org.apache.hc.core5.http.message.BasicClassicHttpRequest;
import org.apache.hc.core5.http.message.MessageSupport;
import org.apache.hc.core5.http.protocol.HttpCoreContext;

/** An HTTP connection of one worker. It has no timeouts: another thread ends a late request with {@link #close}. */
final class Connection {
  private static final int MAX_BODY = 1 << 20;
  // The hint puts the head and a small body into one TLS record.
  private static final Http1Config CONFIG =
      Http1Config.custom().setChunkSizeHint(8192).setMaxLineLength(65_536).setMaxHeaderCount(256).build();

  final long route;

  private final Endpoint endpoint;
  private final Settings settings;
  private DefaultBHttpClientConnection http;
  private volatile Socket socket;
  private volatile boolean closed;

  Connection(Endpoint endpoint, long route, Settings settings) {
    this.endpoint = endpoint;
    this.route = route;
    this.settings = settings;
  }

  /** Connects unless the connection is open. The turn selects the first IP address to try. */
  void open(long turn) throws IOException, GeneralSecurityException {
    if (http != null) {
      return;
    }
    connect(turn);
    Socket stream = socket;
    if (endpoint.secure) {
      SSLSocketFactory factory = settings.tls().context().getSocketFactory();
      SSLSocket tls = (SSLSocket) factory.createSocket(socket, endpoint.name, endpoint.port, true);
      SSLParameters parameters = tls.getSSLParameters();
      parameters.setEndpointIdentificationAlgorithm("HTTPS");
      tls.setSSLParameters(parameters);
      tls.startHandshake();
      stream = tls;
    }
    http = new DefaultBHttpClientConnection(CONFIG);
    http.bind(stream);
  }

  ClassicHttpResponse send(String method, String target, Map<String, String> headers, String body)
      throws IOException, HttpException {
    // This constructor leaves the path unchanged, because "." and ".." are names.
    ClassicHttpRequest request = new BasicClassicHttpRequest(method, null, null, endpoint.prefix + target);
    request.addHeader("Host", endpoint.authority);
    headers.forEach((name, value) -> {
      if (value != null) {
        request.addHeader(name, value);
      }
    });
    byte[] bytes = body == null ? new byte[0] : body.getBytes(UTF_8);
    request.addHeader("Content-Length", bytes.length);
    if (body != null) {
      request.addHeader("Content-Type", "application/json");
      request.setEntity(new ByteArrayEntity(bytes, null));
    }
    http.sendRequestHeader(request);
    if (body != null) {
      http.sendRequestEntity(request);
    }
    http.flush();
    ClassicHttpResponse response;
    do {
      response = http.receiveResponseHeader();
    } while (response != null && response.getCode() < 200);
    if (response == null) {
      throw new SocketException("the node closed the connection");
    }
    if (MessageSupport.canResponseHaveBody(method, response)) {
      http.receiveResponseEntity(response);
    }
    return response;
  }

  boolean isReusable(ClassicHttpResponse response) {
    return DefaultConnectionReuseStrategy.INSTANCE.keepAlive(null, response, HttpCoreContext.create());
  }

  boolean isClosed() {
    return closed;
  }

  /** Closes the TCP socket, because closing the TLS socket can block. */
  void close() {
    closed = true;
    try {
      if (socket != null) {
        socket.close();
      }
    } catch (IOException e) {
      Scheduler.LOG.log(System.Logger.Level.DEBUG, "failed to close a connection", e);
    }
  }

  static String header(ClassicHttpResponse response, String name) {
    Header header = response.getFirstHeader(name);
    return header == null || header.getValue() == null ? "" : header.getValue();
  }

  static String body(ClassicHttpResponse response) throws IOException {
    byte[] bytes = response.getEntity() == null ? new byte[0] : EntityUtils.toByteArray(response.getEntity(), MAX_BODY);
    return new String(bytes, UTF_8);
  }

  static Failure explain(Throwable error, boolean sent) {
    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
      if (cause instanceof CertificateException) {
        return Failure.foreign("the node's certificate is not trusted: " + cause.getMessage(), error);
      }
    }
    if (error instanceof HttpException) {
      boolean nats = String.valueOf(error.getMessage()).contains("INFO {");
      return Failure.foreign(nats ? "the port serves NATS: use the node's HTTP port"
          : "the response is not HTTP: " + error.getMessage(), error);
    }
    // A closed or reset handshake has a subclass or a cause.
    if (!sent && error.getClass() == SSLException.class && error.getCause() == null) {
      return Failure.foreign("the port does not serve HTTPS: check the scheme, and use the node's HTTP port", error);
    }
    return Failure.outage(sent, error.toString(), error);
  }

  /** Skips the addresses that refuse the connection, such as an IPv6 address without a listener. */
  private void connect(long turn) throws IOException {
    IOException failure = new SocketException("the connection was closed");
    for (InetAddress address : endpoint.addresses(turn, settings.resolver(), this::isClosed)) {
      socket = new Socket(Proxy.NO_PROXY);
      if (closed) {
        break;
      }
      try {
        socket.setTcpNoDelay(true);
        socket.connect(new InetSocketAddress(address, endpoint.port));
        return;
      } catch (IOException e) {
        socket.close();
        failure = e;
      }
    }
    throw failure;
  }
}
