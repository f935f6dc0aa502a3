package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.coordd.Coordd;
import io.github.coordd.Hold;
import io.github.coordd.LockOptions;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.SynchronousQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** Gives each test the shared node, its own lock name, and two clients of an ordinary user. */
@ExtendWith(Node.Resolver.class)
@Execution(ExecutionMode.CONCURRENT)
abstract class NodeFixture {
  /** For tests that need a renewal. The others use a TTL so long that no expiry hides a missing release. */
  static final Duration SHORT_TTL = Duration.ofSeconds(8);
  static final LockOptions RENEWED_SOON = LockOptions.exclusive().ttl(SHORT_TTL);
  static final Duration SHORT_WAIT = Duration.ofSeconds(2);

  Node node;
  String name;
  Coordd client;
  Coordd rival;
  private final List<Coordd> clients = new ArrayList<>();

  @BeforeEach
  void openClients(Node sharedNode, TestInfo test) throws InterruptedException {
    node = sharedNode;
    name = getClass().getSimpleName() + "." + test.getTestMethod().orElseThrow().getName();
    client = open(builder().owner("client"));
    rival = open(builder().owner("rival"));
  }

  @AfterEach
  void closeClients() {
    clients.forEach(Coordd::close);
  }

  Coordd.Builder builder() {
    return builder(node.address());
  }

  Coordd.Builder builder(String address) {
    return Coordd.builder().addresses(address).ca(node.ca()).login(node.app().user(), node.app().password())
        .ttl(Duration.ofHours(1)).timeout(Duration.ofSeconds(30));
  }

  /** Returns a client that is closed after the test. It is connected, so that no handshake shortens a wait. */
  Coordd open(Coordd.Builder builder) throws InterruptedException {
    Coordd opened = builder.build();
    clients.add(opened);
    opened.ping();
    return opened;
  }

  void awaitWaiters(int count) throws Exception {
    Call.await(count + " waiters for " + name, () -> node.waiters(name) == count);
  }

  void awaitFree(String lock) throws Exception {
    Call.await(lock + " to have no holder and no waiter", () -> {
      // A waiter can become a holder between the two reads, but not the reverse.
      return node.waiters(lock) == 0 && node.holders(lock).isEmpty();
    });
  }

  void assertFree() throws Exception {
    assertEquals(List.of(), node.holders(name), "the holders of " + name);
  }

  void assertHeldBy(Hold hold) throws Exception {
    List<Long> fences = node.holders(hold.name()).stream().map(holder -> holder.get("fence").getAsLong()).toList();
    assertEquals(List.of(hold.fence()), fences, "the fences of the holders of " + hold.name());
    assertTrue(hold.isValid(), "isValid returned false, want true while the cluster lists the hold");
  }

  /** Checks that renewals keep a hold with the short TTL. */
  void assertOutlastsTtl(Hold hold) throws Exception {
    Thread.sleep(SHORT_TTL.plusSeconds(1).toMillis());
    assertHeldBy(hold);
  }

  static void assertLasted(Duration least, long beganNanos, String what) {
    Duration elapsed = Duration.ofNanos(System.nanoTime() - beganNanos);
    assertTrue(elapsed.compareTo(least) >= 0, what + " ended after " + elapsed + ", want at least " + least);
  }

  /** Blocks until the thread is interrupted. A canceled sleep can stall the timers of JDK 25 before 25.0.3. */
  static <T> T sleepUntilInterrupted() throws InterruptedException {
    return new SynchronousQueue<T>().take();
  }
}
