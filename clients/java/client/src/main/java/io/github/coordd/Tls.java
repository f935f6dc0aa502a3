package io.github.coordd;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/** The TLS settings. Each new connection rereads the PEM files, so that locks survive a rotation. */
final class Tls {
  /** A PEM file, and the option or variable that names it. */
  record Source(String option, Path path) {
    String read() {
      // The message of a missing file would quote the value, which may be a private key.
      if (path.toString().contains("-----BEGIN")) {
        throw new IllegalArgumentException("invalid " + option + ": must be the path of a PEM file, not its content");
      }
      try {
        return Files.readString(path, ISO_8859_1);
      } catch (IOException e) {
        throw invalid(e.toString(), e);
      }
    }

    IllegalArgumentException invalid(String reason, Throwable cause) {
      return new IllegalArgumentException("invalid " + option + " \"" + path + "\": " + reason, cause);
    }
  }

  private static final Pattern BLOCK = Pattern.compile("-----BEGIN ([A-Z ]+)-----([\\w+/=\\s]+)-----END");
  private static final char[] NO_PASSWORD = {};

  private final Source ca;
  private final Source certificate;
  private final Source key;
  private SSLContext context; // null for the JVM's default
  private List<String> contents = List.of("", "", "");
  private String warned = "";

  /** Each argument may be null. */
  Tls(SSLContext context, Source ca, Source certificate, Source key) {
    this.context = context;
    this.ca = ca;
    this.certificate = certificate;
    this.key = key == null ? certificate : key;
    reload();
  }

  /** Keeps the previous context while the files are invalid, as in the middle of a rotation. */
  synchronized SSLContext context() throws GeneralSecurityException {
    try {
      reload();
      warned = "";
    } catch (IllegalArgumentException e) {
      if (!warned.equals(e.getMessage())) {
        warned = e.getMessage();
        Scheduler.LOG.log(System.Logger.Level.WARNING, "the client keeps its previous certificates: " + warned);
      }
    }
    return context == null ? SSLContext.getDefault() : context;
  }

  private void reload() {
    List<String> current = List.of(read(ca), read(certificate), read(key));
    if (ca == null && certificate == null || context != null && current.equals(contents)) {
      return;
    }
    try {
      SSLContext loaded = SSLContext.getInstance("TLS");
      loaded.init(certificate == null ? null : keyManagers(current.get(1), current.get(2)),
          ca == null ? null : trustManagers(current.get(0)), null);
      context = loaded;
      contents = current;
    } catch (GeneralSecurityException | IOException e) {
      throw new IllegalArgumentException("failed to set up TLS: " + e, e);
    }
  }

  private static String read(Source source) {
    return source == null ? "" : source.read();
  }

  private TrustManager[] trustManagers(String pem) throws GeneralSecurityException, IOException {
    KeyStore store = emptyStore();
    for (Certificate root : certificates(ca, pem)) {
      store.setCertificateEntry("ca" + store.size(), root);
    }
    TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    factory.init(store);
    return factory.getTrustManagers();
  }

  private KeyManager[] keyManagers(String chainPem, String keyPem) throws GeneralSecurityException, IOException {
    Certificate[] chain = certificates(certificate, chainPem).toArray(new Certificate[0]);
    KeyStore store = emptyStore();
    store.setKeyEntry("client", privateKey(keyPem, chain[0].getPublicKey()), NO_PASSWORD, chain);
    KeyManagerFactory factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    factory.init(store, NO_PASSWORD);
    return factory.getKeyManagers();
  }

  private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
    KeyStore store = KeyStore.getInstance("JKS"); // PKCS12 would spend 0.1 s on the empty password
    store.load(null, null);
    return store;
  }

  private static List<Certificate> certificates(Source source, String pem) {
    List<Certificate> certificates = new ArrayList<>();
    try {
      for (byte[] der : blocks(pem, "CERTIFICATE")) {
        certificates.add(CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(der)));
      }
    } catch (GeneralSecurityException | IllegalArgumentException e) {
      throw source.invalid(e.getMessage(), e);
    }
    if (certificates.isEmpty()) {
      throw source.invalid("the file contains no PEM certificate", null);
    }
    return certificates;
  }

  private PrivateKey privateKey(String pem, PublicKey certified) {
    List<byte[]> keys = blocks(pem, "PRIVATE KEY");
    blocks(pem, certified.getAlgorithm() + " PRIVATE KEY").forEach(der -> keys.add(toPkcs8(der, certified)));
    if (keys.isEmpty()) {
      throw key.invalid("the file contains no unencrypted PEM private key for the certificate", null);
    }
    String algorithm = certified.getAlgorithm();
    try {
      PrivateKey loaded = KeyFactory.getInstance(algorithm).generatePrivate(new PKCS8EncodedKeySpec(keys.get(0)));
      Signature signature = Signature.getInstance(
          algorithm.equals("EC") ? "SHA256withECDSA" : algorithm.equals("RSA") ? "SHA256withRSA" : algorithm);
      signature.initSign(loaded);
      signature.update((byte) 0);
      byte[] signed = signature.sign();
      signature.initVerify(certified);
      signature.update((byte) 0);
      if (signature.verify(signed)) {
        return loaded;
      }
    } catch (GeneralSecurityException e) {
      throw key.invalid("the key does not match the certificate", e);
    }
    throw key.invalid("the key does not match the certificate", null);
  }

  private static List<byte[]> blocks(String pem, String label) {
    List<byte[]> blocks = new ArrayList<>();
    for (Matcher block = BLOCK.matcher(pem); block.find(); ) {
      if (block.group(1).equals(label)) {
        blocks.add(Base64.getMimeDecoder().decode(block.group(2)));
      }
    }
    return blocks;
  }

  /** Wraps a PKCS #1 or SEC 1 key, as cert-manager writes them, with the algorithm of its public key. */
  private static byte[] toPkcs8(byte[] key, PublicKey certified) {
    byte[] info = certified.getEncoded();
    int start = 2 + (info[1] < 0 ? info[1] & 0x7f : 0);
    byte[] algorithm = Arrays.copyOfRange(info, start, start + 2 + info[start + 1]);
    return der(0x30, new byte[] {2, 1, 0}, algorithm, der(4, key));
  }

  private static byte[] der(int tag, byte[]... parts) {
    int length = Arrays.stream(parts).mapToInt(part -> part.length).sum();
    ByteArrayOutputStream out = new ByteArrayOutputStream();
    out.write(tag);
    if (length > 0xff) {
      out.writeBytes(new byte[] {(byte) 0x82, (byte) (length >> 8)});
    } else if (length > 0x7f) {
      out.write(0x81);
    }
    out.write(length);
    Arrays.stream(parts).forEach(out::writeBytes);
    return out.toByteArray();
  }
}
