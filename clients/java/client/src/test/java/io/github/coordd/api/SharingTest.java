package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpHandler;
import io.github.coordd.Coordd;
import io.github.coordd.Hold;
import io.github.coordd.LockOptions;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

/** The limits of shared requests. */
class SharingTest extends NodeFixture {
  private static final Duration TTL = Duration.ofSeconds(15);
  private static final LockOptions OPTIONS = LockOptions.exclusive().ttl(TTL);

  @Test
  void holdsOutlastFailingRoute() throws Exception {
    keepsHolds(this, 30, exchange -> Proxy.respond(exchange, 502, "<html>Bad Gateway</html>"));
  }

  @Test
  void holdsOutlastFullNode() throws Exception {
    String busy = "{\"error\": {\"code\": \"BUSY\", \"number\": 429, \"retryable\": true, \"message\": \"full\"}}";
    keepsHolds(this, 30, exchange -> Proxy.respond(exchange, 429, busy));
  }

  @Test
  void waitsKeepOrderBehindBufferingProxy() throws Exception {
    try (Proxy proxy = new Proxy(node); Coordd proxied = builder(proxy.address()).build()) {
      proxy.handle(Proxy.OPERATIONS, proxy::buffer);
      Duration drain = keepsOrder(proxied, 30, OPTIONS);
      // Each buffered grant would arrive with the end of its request's polls, 3 s later on average.
      assertTrue(drain.toSeconds() < 45, "30 waiters were served in " + drain + ", want less than 45 s");
    }
  }

  @Test
  void waitsKeepOrderBeyondCapacityOfPolls() throws Exception {
    // With this metadata, a request has room for about 60 waits.
    keepsOrder(client, 600, OPTIONS.metadata(Map.of("padding", "x".repeat(4000))));
  }

  static void keepsHolds(NodeFixture test, int count, HttpHandler operations) throws Exception {
    AtomicInteger shared = new AtomicInteger();
    try (Proxy proxy = new Proxy(test.node); Coordd proxied = test.builder(proxy.address()).build()) {
      proxy.handle(Proxy.OPERATIONS, exchange -> {
        shared.incrementAndGet();
        operations.handle(exchange);
      });
      List<Call<Hold>> calls = new ArrayList<>();
      for (int i = 0; i < count; i++) {
        String lock = test.name + "-" + i;
        calls.add(new Call<>(() -> proxied.lock(lock, OPTIONS)));
      }
      for (Call<Hold> call : calls) {
        call.get();
      }
      Thread.sleep(TTL.toMillis());
      for (Call<Hold> call : calls) {
        call.get().check();
      }
    }
    assertTrue(shared.get() > 0, "the client sent no shared request, want at least one");
    assertEquals(List.of(), test.node.holders(test.name + "-" + (count - 1)), "the holders after the close");
  }

  /** Returns the time to serve the waiters. A place that expired would move behind the last waiter. */
  private Duration keepsOrder(Coordd waiting, int count, LockOptions options) throws Exception {
    Hold first = rival.lock(name);
    AtomicInteger served = new AtomicInteger();
    List<Call<Integer>> calls = new ArrayList<>();
    for (int i = 0; i < count; i++) {
      calls.add(new Call<>(() -> {
        Hold hold = waiting.lock(name, options);
        int position = served.incrementAndGet();
        hold.close();
        return position;
      }));
    }
    awaitWaiters(count);
    Call<Hold> last = new Call<>(() -> rival.lock(name));
    awaitWaiters(count + 1);
    Thread.sleep(TTL.plusSeconds(1).toMillis());
    long released = System.nanoTime();
    first.close();
    Hold hold = last.get();
    Duration drain = Duration.ofNanos(System.nanoTime() - released);
    assertEquals(count, served.get(), "the waiters that preceded the last one");
    hold.close();
    for (Call<Integer> call : calls) {
      call.get();
    }
    return drain;
  }
}
