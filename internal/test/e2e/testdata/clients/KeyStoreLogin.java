// Logs in with a password over HTTPS and NATS, from a JVM whose key store has a client certificate.
// Usage: java KeyStoreLogin.java HTTP_URL NATS_URL CERT_FILE KEY_FILE

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.net.Authenticator;
import java.net.PasswordAuthentication;
import java.net.Socket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;

public class KeyStoreLogin {
  private static final String USER = System.getenv("COORDD_USER");
  private static final String PASSWORD = System.getenv("COORDD_PASSWORD");

  public static void main(String[] args) throws Exception {
    SSLContext context = context(args[2], args[3]);
    logInOverHttp(context, URI.create(args[0] + "/api/v1/stale/locks"));
    logInOverNats(context, URI.create(args[1]));
  }

  private static Certificate readCertificate(String path) throws Exception {
    try (InputStream in = Files.newInputStream(Path.of(path))) {
      return CertificateFactory.getInstance("X.509").generateCertificate(in);
    }
  }

  private static SSLContext context(String certFile, String keyFile) throws Exception {
    byte[] der = Base64.getMimeDecoder().decode(Files.readString(Path.of(keyFile)).replaceAll("-----.*-----", ""));
    PrivateKey key = KeyFactory.getInstance("EC").generatePrivate(new PKCS8EncodedKeySpec(der));
    char[] storePassword = "changeit".toCharArray();
    KeyStore store = KeyStore.getInstance("PKCS12");
    store.load(null, null);
    store.setKeyEntry("client", key, storePassword, new Certificate[] {readCertificate(certFile)});
    store.setCertificateEntry("ca", readCertificate(System.getenv("COORDD_TLS_CA")));
    KeyManagerFactory keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    keys.init(store, storePassword);
    TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(store);
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
    return context;
  }

  // An Authenticator sends the password only after a 401 response with a challenge.
  private static void logInOverHttp(SSLContext context, URI url) throws Exception {
    Authenticator login = new Authenticator() {
      @Override
      protected PasswordAuthentication getPasswordAuthentication() {
        return new PasswordAuthentication(USER, PASSWORD.toCharArray());
      }
    };
    HttpClient client = HttpClient.newBuilder().sslContext(context).authenticator(login).build();
    HttpResponse<Void> response = client.send(HttpRequest.newBuilder(url).build(), HttpResponse.BodyHandlers.discarding());
    boolean sent = response.sslSession().orElseThrow().getLocalCertificates() != null;
    System.out.println("HTTP " + response.statusCode() + " certificate=" + sent);
  }

  private static BufferedReader reader(Socket socket) throws Exception {
    return new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8));
  }

  private static void logInOverNats(SSLContext context, URI url) throws Exception {
    try (Socket plain = new Socket(url.getHost(), url.getPort())) {
      reader(plain).readLine(); // INFO precedes the handshake
      SSLSocket socket = (SSLSocket) context.getSocketFactory().createSocket(plain, url.getHost(), url.getPort(), true);
      String connect = "CONNECT {\"verbose\":true,\"user\":\"" + USER + "\",\"pass\":\"" + PASSWORD + "\"}\r\n";
      socket.getOutputStream().write(connect.getBytes(UTF_8));
      BufferedReader in = reader(socket);
      String response = in.readLine();
      while ("PING".equals(response)) {
        response = in.readLine();
      }
      System.out.println("NATS " + response + " certificate=" + (socket.getSession().getLocalCertificates() != null));
    }
  }
}
