package io.github.coordd;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.InetAddress;
import java.net.URLDecoder;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BooleanSupplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** One URL of the cluster, with the IP addresses of its name. */
final class Endpoint {
  // java.net.URI rejects host names with an underscore, which containers have.
  private static final Pattern URL = Pattern.compile("(?<scheme>(?i)https?)://"
      + "(?:(?<user>(?:[^:/@%]|%\\p{XDigit}{2})*+)(?::(?<password>(?:[^/@%]|%\\p{XDigit}{2})*+))?@)?"
      + "(?<host>[\\w.-]+|\\[[\\w:.%]+])(?::(?<port>\\d{1,5}))?(?<path>(?:/[\\w.~%-]+)*?)(?:/api/v1)?/?");
  private static final long LOOKUP_PATIENCE = 100;
  private static final long PLAIN_TIME = 30_000;
  private static final int MAX_SHARED_FAILURES = 3;

  final boolean secure;
  /** The host without the final dot of an absolute name, which no certificate has. */
  final String name;
  final int port;
  final String authority;
  final String prefix;
  /** The value of the Authorization header, or null. */
  String authorization;

  private final String host;
  private final int firstAddress = ThreadLocalRandom.current().nextInt(1 << 16); // spreads clients over nodes
  private volatile List<InetAddress> known = List.of();
  private Future<?> lookup;
  private long plainUntil;
  private int sharedFailures;
  private long sharedFailedAt;
  private Lane failedLane;

  /** An error quotes {@code shown} instead of the URL. */
  Endpoint(String what, String url, String shown) {
    Matcher parts = URL.matcher(url);
    Arguments.require(parts.matches(), what, shown,
        "must be a URL such as https://coordd.example.org:8411, with any login percent-encoded");
    secure = parts.group("scheme").equalsIgnoreCase("https");
    host = parts.group("host");
    port = parts.group("port") == null ? (secure ? 443 : 80) : Integer.parseInt(parts.group("port"));
    Arguments.require(port > 0 && port < 65_536, what, shown, "the port must be between 1 and 65535");
    String relative = host.replaceFirst("\\.$", "");
    name = relative.replaceAll("[\\[\\]]", "");
    authority = parts.group("port") == null ? relative : relative + ":" + port;
    prefix = parts.group("path");
    if (parts.group("user") != null) {
      logIn(decode(parts.group("user")), decode(Objects.requireNonNullElse(parts.group("password"), "")));
    }
  }

  void logIn(String user, String password) {
    authorization = "Basic " + Base64.getEncoder().encodeToString((user + ":" + password).getBytes(UTF_8));
  }

  int addressCount() {
    return Math.max(1, known.size());
  }

  /** Returns the addresses in the order of a turn. While lookups fail or are slow, the last result counts. */
  List<InetAddress> addresses(long turn, ExecutorService resolver, BooleanSupplier canceled) throws IOException {
    Future<?> pending = lookUp(resolver);
    do {
      try {
        pending.get(LOOKUP_PATIENCE, TimeUnit.MILLISECONDS);
      } catch (ExecutionException e) {
        if (known.isEmpty()) {
          throw new UnknownHostException(e.getCause().getMessage());
        }
      } catch (TimeoutException | InterruptedException e) {
        if (canceled.getAsBoolean()) {
          throw new UnknownHostException("the lookup of " + host + " timed out");
        }
      }
    } while (known.isEmpty());
    List<InetAddress> ordered = new ArrayList<>(known);
    Collections.rotate(ordered, -(int) ((firstAddress + turn) % ordered.size()));
    return ordered;
  }

  /** After shared requests have failed, plain ones show whether the node or only the route is down. */
  boolean sharesRequests(long aliveAt) {
    return Clock.now() >= plainUntil && (sharedFailures < MAX_SHARED_FAILURES - 1 || aliveAt > sharedFailedAt);
  }

  void onSharedResponse(Lane lane) {
    // Quick requests succeed behind a buffering proxy too.
    if (lane == Lane.LONG_POLL || failedLane != Lane.LONG_POLL) {
      sharedFailures = 0;
    }
  }

  /** Counts a shared request without a response. A proxy may block or buffer the route. */
  void onSharedFailure(Lane lane, long aliveAt) {
    failedLane = lane;
    boolean nodeResponds = aliveAt > sharedFailedAt;
    sharedFailures = Math.min(sharedFailures + 1, nodeResponds ? MAX_SHARED_FAILURES : MAX_SHARED_FAILURES - 1);
    sharedFailedAt = Clock.now();
    if (sharedFailures == MAX_SHARED_FAILURES) {
      stopSharing();
    }
  }

  void stopSharing() {
    plainUntil = Clock.now() + PLAIN_TIME;
    sharedFailures = 0;
  }

  @Override
  public String toString() {
    return (secure ? "https://" : "http://") + authority + prefix;
  }

  /** A lookup cannot be interrupted, so it must not occupy the thread of a connection. */
  private synchronized Future<?> lookUp(ExecutorService resolver) {
    if (lookup == null || lookup.isDone()) {
      lookup = resolver.submit(() -> {
        // A DNS server may rotate its records, which would change the meaning of a turn.
        known = Arrays.stream(InetAddress.getAllByName(host))
            .sorted(Comparator.comparing(InetAddress::getHostAddress)).toList();
        return null;
      });
    }
    return lookup;
  }

  private static String decode(String text) {
    return URLDecoder.decode(text.replace("+", "%2B"), UTF_8);
  }
}
