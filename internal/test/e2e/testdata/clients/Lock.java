import java.io.DataInputStream;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.Socket;
import java.net.URI;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.ByteBuffer;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;

/**
 * Acquires and releases locks over a raw socket, and survives errors that contain their names.
 *
 * <p>java Lock.java URL TOKEN... : each token is a lock name, encoded as in a subject.
 */
public final class Lock {
  /** The user to log in as over TLS, or null in the plain profile. */
  private static final String USER = System.getenv("COORDD_USER");
  private static final String INBOX = USER == null ? "_INBOX.java" : "_INBOX." + USER + ".java";

  private static DataInputStream in;
  private static OutputStream out;

  /** A response: its headers ("" if there are none) and its body. */
  private record Answer(String headers, String body) {
    String field(String name) {
      Matcher m = Pattern.compile("\"" + name + "\":\"([^\"]*)\"").matcher(body);
      if (!m.find()) {
        throw new IllegalStateException("no " + name + " in " + body);
      }
      return m.group(1);
    }
  }

  /** The NATS Java clients parse headers as ASCII and stop receiving on any other byte. */
  private static String ascii(byte[] bytes) throws CharacterCodingException {
    return StandardCharsets.US_ASCII.newDecoder().decode(ByteBuffer.wrap(bytes)).toString();
  }

  private static String line() throws IOException {
    StringBuilder text = new StringBuilder();
    for (int c = in.read(); c != '\n'; c = in.read()) {
      if (c < 0) {
        throw new IOException("connection closed by the server");
      }
      text.append((char) c);
    }
    return text.toString().trim();
  }

  private static Answer ask(String verb, String token, String body, String code) throws IOException {
    String subject = "coord.v1.default." + verb + (token.isEmpty() ? "" : "." + token);
    byte[] data = body.getBytes(StandardCharsets.UTF_8);
    out.write(("PUB " + subject + " " + INBOX + " " + data.length + "\r\n").getBytes(StandardCharsets.UTF_8));
    out.write(data);
    out.write("\r\n".getBytes(StandardCharsets.UTF_8));
    while (true) {
      String[] words = line().split(" ");
      if (words[0].equals("PING")) {
        out.write("PONG\r\n".getBytes(StandardCharsets.UTF_8));
      } else if (words[0].equals("-ERR")) {
        throw new IOException(String.join(" ", words));
      } else if (words[0].equals("MSG") || words[0].equals("HMSG")) {
        int all = Integer.parseInt(words[words.length - 1]);
        int head = words[0].equals("HMSG") ? Integer.parseInt(words[words.length - 2]) : 0;
        String headers = ascii(in.readNBytes(head));
        Answer answer = new Answer(headers, new String(in.readNBytes(all - head), StandardCharsets.UTF_8));
        in.readNBytes(2);
        if (code.isEmpty() != !headers.contains("Nats-Service-Error-Code") || !answer.body.contains(code)) {
          throw new IllegalStateException(subject + ": " + headers + answer.body);
        }
        return answer;
      }
    }
  }

  /** Continues the connection over TLS, and verifies the server's host name. */
  private static void startTls(Socket socket, URI url) throws IOException, GeneralSecurityException {
    KeyStore roots = KeyStore.getInstance(KeyStore.getDefaultType());
    roots.load(null, null);
    try (InputStream ca = new FileInputStream(System.getenv("COORDD_TLS_CA"))) {
      roots.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(ca));
    }
    TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(roots);
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(null, trust.getTrustManagers(), null);
    SSLSocket secure = (SSLSocket) context.getSocketFactory().createSocket(socket, url.getHost(), url.getPort(), true);
    SSLParameters parameters = secure.getSSLParameters();
    parameters.setEndpointIdentificationAlgorithm("HTTPS");
    secure.setSSLParameters(parameters);
    in = new DataInputStream(secure.getInputStream());
    out = secure.getOutputStream();
  }

  public static void main(String[] args) throws IOException, GeneralSecurityException {
    URI url = URI.create(args[0]);
    try (Socket socket = new Socket(url.getHost(), url.getPort())) {
      in = new DataInputStream(socket.getInputStream());
      out = socket.getOutputStream();
      line(); // INFO
      String login = "";
      if (USER != null) {
        startTls(socket, url);
        login = ",\"user\":\"" + USER + "\",\"pass\":\"" + System.getenv("COORDD_PASSWORD") + "\"";
      }
      String connect = "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true" + login + "}\r\n";
      out.write((connect + "SUB " + INBOX + " 1\r\n").getBytes(StandardCharsets.UTF_8));
      Answer session = ask("session.open", "", "{\"ttl\":\"15s\",\"owner\":\"Java\"}", "");
      int seq = 0;
      for (int i = 1; i < args.length; i++) {
        String self = "{\"session\":\"" + session.field("session") + "\",\"secret\":\"" + session.field("secret") + "\",\"seq\":";
        Answer held = ask("lock.acquire", args[i], self + ++seq + "}", "");
        ask("lock.acquire", args[i], self + ++seq + ",\"mode\":\"SEMAPHORE\",\"limit\":2}", "LIMIT_MISMATCH"); // the error names the lock
        ask("lock.release", args[i], self + ++seq + ",\"fence\":" + held.field("fence") + "}", "");
      }
      System.out.println(args.length - 1 + " locks");
    }
  }
}
