package io.github.coordd.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.coordd.Coordd;
import io.github.coordd.Hold;
import io.github.coordd.HookEvent;
import io.github.coordd.UnavailableException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.locks.LockSupport;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class LockProviderTest {
  private static final Duration HOUR = Duration.ofHours(1);

  private final List<HookEvent> events = new CopyOnWriteArrayList<>();
  private final Coordd client = Node.builder().ttl(Duration.ofSeconds(3)).hook(events::add).build();
  private final Coordd rival = Node.builder().build();
  private final CoorddLockProvider provider = new CoorddLockProvider(client);

  @BeforeEach
  void connect() throws InterruptedException {
    client.ping(); // a cold handshake would use up the short limits
  }

  @AfterEach
  void close() {
    client.close();
    rival.close();
  }

  static LockConfiguration configuration(String name, Duration atMost, Duration atLeast) {
    return new LockConfiguration(Instant.now(), name, atMost, atLeast);
  }

  private SimpleLock lock(String name, Duration atMost) {
    return provider.lock(configuration(name, atMost, Duration.ZERO)).orElseThrow();
  }

  /** Waits for an interrupt, and leaves the flag set. */
  private static void awaitInterrupt() {
    long start = System.nanoTime();
    while (!Thread.currentThread().isInterrupted()) {
      assertThat(Node.since(start)).as("wait for an interrupt").isLessThan(Node.PATIENCE);
      LockSupport.parkNanos(10_000_000);
    }
  }

  @Test
  void taskExcludesOthersUntilItUnlocks() throws Exception {
    SimpleLock lock = lock("plain", HOUR);
    assertThat(rival.tryLock("plain")).as("try during the task").isEmpty();
    assertThat(provider.lock(configuration("plain", HOUR, Duration.ZERO))).as("second task").isEmpty();
    long fence = provider.currentHold().fence();
    lock.unlock();
    assertThat(rival.tryLock("plain").orElseThrow().fence()).as("next fence").isGreaterThan(fence);
    assertThat(provider.hasTasks()).as("tasks after the unlock").isFalse();
  }

  @Test
  void currentHoldIsTheInnermostOfTheThread() {
    SimpleLock outer = lock("outer", HOUR);
    SimpleLock inner = lock("inner", HOUR);
    assertThat(provider.currentHold().name()).isEqualTo("inner");
    assertThatThrownBy(CompletableFuture.supplyAsync(provider::currentHold)::join, "currentHold of another thread")
        .hasCauseInstanceOf(IllegalStateException.class);
    inner.unlock();
    assertThat(provider.currentHold().name()).isEqualTo("outer");
    outer.unlock();
    assertThatThrownBy(provider::currentHold, "currentHold after the unlock").isInstanceOf(IllegalStateException.class);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void lockAtLeastForOutlastsTheTask(boolean shutDown) throws Exception {
    String name = "at-least-" + shutDown;
    Duration atLeast = Duration.ofSeconds(4); // above the client's TTL
    long start = System.nanoTime();
    provider.lock(configuration(name, HOUR, atLeast)).orElseThrow().unlock();
    assertThat(Node.since(start)).as("time until unlock returns").isLessThan(atLeast);
    if (shutDown) {
      provider.close();
      client.close();
    }
    rival.lock(name, Node.PATIENCE);
    assertThat(Node.since(start)).as("time until the rival's grant").isGreaterThanOrEqualTo(atLeast);
  }

  /** Prints the time of its request for a lock, and halts during the task. */
  static final class Crash {
    public static void main(String[] args) throws InterruptedException {
      Coordd client = Coordd.fromEnvironment();
      client.ping();
      System.out.println(Instant.now());
      new CoorddLockProvider(client).lock(configuration("crash", HOUR, Duration.ofSeconds(4))).orElseThrow();
      Runtime.getRuntime().halt(0);
    }
  }

  @Test
  void lockAtLeastForOutlastsACrash() throws Exception {
    List<String> output = Node.runJava(Crash.class, ConfigurationTest.variables("COORDD_TTL", "1s"));
    Instant requested = Instant.parse(output.stream().filter(line -> line.matches("\\d.*Z")).findFirst().orElseThrow());
    rival.lock("crash", Node.PATIENCE);
    assertThat(Instant.now()).as("time of the rival's grant").isAfter(requested.plusSeconds(4));
  }

  @Test
  void equalLimitsCauseNoLoss() throws Exception {
    Duration both = Duration.ofSeconds(3);
    long start = System.nanoTime();
    provider.lock(configuration("equal", both, both)).orElseThrow().unlock();
    rival.lock("equal", Node.PATIENCE);
    assertThat(Node.since(start)).as("time until the rival's grant").isGreaterThanOrEqualTo(both);
    Node.await("the hold ends", () -> events.size() == 2);
    assertThat(events.get(1).outcome()).as("outcome of the hold").isEqualTo(HookEvent.Outcome.RELEASED);
  }

  @Test
  void interruptPrecedesLockAtMostFor() throws Exception {
    long start = System.nanoTime();
    SimpleLock lock = lock("at-most", Duration.ofSeconds(8));
    awaitInterrupt();
    assertThat(provider.currentHold().isValid()).as("the hold is valid at the interrupt").isTrue();
    assertThat(Node.since(start)).as("time until the interrupt").isGreaterThanOrEqualTo(Duration.ofMillis(7200));
    lock.unlock();
    assertThat(Thread.interrupted()).as("interrupt flag after the unlock").isFalse();
  }

  @ParameterizedTest
  @ValueSource(longs = {0, 500, 2000})
  void hungTaskLosesItsLockAtTheLimit(long millis) throws Exception {
    String name = "hung-" + millis;
    SimpleLock[] lock = new SimpleLock[1];
    Node.await("an acquisition leaves time for the task", () -> {
      try {
        lock[0] = provider.lock(configuration(name, Duration.ofMillis(millis), Duration.ZERO)).orElse(null);
      } catch (LockException slowMachine) {
        return false;
      }
      return lock[0] != null;
    });
    awaitInterrupt();
    Thread.interrupted();
    rival.lock(name, Node.PATIENCE);
    assertThat(Thread.interrupted()).as("second interrupt, at the loss").isFalse();
    lock[0].unlock();
  }

  @ParameterizedTest
  @ValueSource(longs = {30, 1_000_000})
  void longLimitsWork(long days) throws Exception {
    SimpleLock lock = lock("long-" + days, Duration.ofDays(days));
    assertThat(rival.tryLock("long-" + days)).as("try during the task").isEmpty();
    lock.unlock();
  }

  @Test
  void lossInterruptsTheTask() throws Exception {
    SimpleLock lock = lock("lost", HOUR);
    Hold hold = provider.currentHold();
    CompletableFuture<Void> release = forceRelease(hold);
    awaitInterrupt();
    release.join();
    assertThat(hold.isValid()).as("the hold is valid").isFalse();
    lock.unlock();
    assertThat(Thread.interrupted()).as("interrupt flag after the unlock").isFalse();
  }

  @Test
  void innerUnlockKeepsTheInterruptOfTheOuterTask() {
    SimpleLock outer = lock("lost-outer", HOUR);
    Hold outerHold = provider.currentHold();
    SimpleLock inner = lock("lost-inner", HOUR);
    for (Hold hold : List.of(provider.currentHold(), outerHold)) {
      Thread.interrupted();
      CompletableFuture<Void> release = forceRelease(hold);
      awaitInterrupt();
      release.join();
    }
    inner.unlock();
    assertThat(Thread.currentThread().isInterrupted()).as("interrupt flag in the outer task").isTrue();
    outer.unlock();
    assertThat(Thread.interrupted()).as("interrupt flag after both tasks").isFalse();
  }

  /** Uses another thread, because the loss can interrupt this one before the response arrives. */
  private static CompletableFuture<Void> forceRelease(Hold hold) {
    return CompletableFuture.runAsync(() -> {
      try {
        Node.forceRelease(hold.name(), hold.fence());
      } catch (Exception e) {
        throw new IllegalStateException(e);
      }
    });
  }

  @Test
  void noInterruptFollowsTheUnlock() throws Exception {
    Duration limit = Duration.ofSeconds(3);
    SimpleLock lock = provider.lock(configuration("ended", limit, limit)).orElseThrow();
    Hold hold = provider.currentHold();
    lock.unlock();
    Node.forceRelease(hold.name(), hold.fence());
    Thread.sleep(limit.toMillis()); // throws if the loss or the limit interrupts this thread
  }

  @Test
  void foreignInterruptSurvivesTheUnlock() throws Exception {
    SimpleLock lock = lock("foreign", HOUR);
    Thread.currentThread().interrupt();
    lock.unlock();
    assertThat(Thread.interrupted()).as("interrupt flag after the unlock").isTrue();
    assertThat(rival.tryLock("foreign")).as("try after the unlock").isPresent();
  }

  @Test
  void outageIsAnError() {
    try (Coordd cutOff = Node.builder().addresses(Node.DOWN_URL).timeout(Duration.ofMillis(200)).build()) {
      CoorddLockProvider down = new CoorddLockProvider(cutOff);
      assertThatThrownBy(() -> down.lock(configuration("outage", HOUR, Duration.ZERO)), "lock during an outage")
          .isInstanceOf(LockException.class).hasCauseInstanceOf(UnavailableException.class);
      assertThat(down.hasTasks()).as("tasks after the failure").isFalse();
    }
  }

  @Test
  void invalidNamesAreHashed() {
    List<SimpleLock> locks = new ArrayList<>();
    for (String name : List.of("line\nbreak", "x".repeat(513), "x".repeat(514), "é".repeat(257), "half\ud83d")) {
      locks.add(lock(name, HOUR));
      assertThat(provider.currentHold().name()).startsWith("shedlock/");
      assertThat(new CoorddLockProvider(rival).lock(configuration(name, HOUR, Duration.ZERO))).as("rival").isEmpty();
    }
    for (String name : List.of("com.example.Jobs.run", "a b+c/😀", "x".repeat(512))) {
      locks.add(lock(name, HOUR));
      assertThat(provider.currentHold().name()).isEqualTo(name);
    }
    locks.forEach(SimpleLock::unlock);
  }

  @Test
  void unsupportedUsesNameTheRemedy() {
    assertThatThrownBy(() -> provider.lock(configuration("weekly", Duration.ofDays(3), Duration.ofDays(2))))
        .isInstanceOf(IllegalArgumentException.class).hasMessageContaining("Coordd.once");
    SimpleLock lock = lock("extended", HOUR);
    assertThatThrownBy(() -> lock.extend(HOUR, Duration.ZERO))
        .isInstanceOf(UnsupportedOperationException.class).hasMessageContaining("lockAtMostFor");
    provider.currentHold().check();
    lock.unlock();
  }
}
