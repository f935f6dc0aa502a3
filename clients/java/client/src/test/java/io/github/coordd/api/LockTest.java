package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.JsonObject;
import io.github.coordd.CoorddException;
import io.github.coordd.Hold;
import io.github.coordd.LockLostException;
import io.github.coordd.LockOptions;
import io.github.coordd.LockedException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

class LockTest extends NodeFixture {
  @Test
  void waiterGetsLockWithHigherFence() throws Exception {
    Hold first = rival.lock(name);
    Call<Hold> waiter = new Call<>(() -> client.lock(name));
    awaitWaiters(1);
    first.close();
    Hold second = waiter.get();
    assertTrue(second.fence() > first.fence(), "lock returned fence " + second.fence() + ", want a higher one");
    assertHeldBy(second);
  }

  @Test
  void holderHasOwnerAndMetadata() throws Exception {
    client.lock(name, LockOptions.exclusive().metadata(Map.of("task", "a=b, c")));
    JsonObject holder = node.holders(name).get(0);
    assertEquals("client", holder.get("owner").getAsString());
    assertEquals("a=b, c", holder.getAsJsonObject("metadata").get("task").getAsString());
  }

  @Test
  void lockIsNotReentrant() throws Exception {
    client.lock(name);
    assertEquals(Optional.empty(), client.tryLock(name));
  }

  @Test
  void sharedHoldersExcludeWriter() throws Exception {
    Hold first = client.lock(name, LockOptions.shared());
    Hold second = rival.tryLock(name, LockOptions.shared()).orElseThrow();
    first.close();
    assertEquals(Optional.empty(), client.tryLock(name));
    second.close();
    client.tryLock(name).orElseThrow();
    assertEquals(Optional.empty(), rival.tryLock(name, LockOptions.shared()));
  }

  @Test
  void semaphoreCountsPermits() throws Exception {
    Hold two = client.lock(name, LockOptions.semaphore(3, 2));
    assertEquals(Optional.empty(), rival.tryLock(name, LockOptions.semaphore(3, 2)));
    rival.tryLock(name, LockOptions.semaphore(3)).orElseThrow();
    Call<Hold> waiter = new Call<>(() -> rival.lock(name, LockOptions.semaphore(3)));
    awaitWaiters(1);
    two.close();
    waiter.get().check();
  }

  @Test
  void lockThrowsAtWaitLimit() throws Exception {
    rival.lock(name);
    long began = System.nanoTime();
    assertEquals("WAIT_TIMEOUT", assertThrows(LockedException.class, () -> client.lock(name, SHORT_WAIT)).code());
    assertLasted(SHORT_WAIT, began, "lock");
    awaitWaiters(0);
    assertEquals("LOCKED", assertThrows(LockedException.class, () -> client.lock(name, Duration.ZERO)).code());
  }

  @Test
  void tryLockIsEmptyAtWaitLimit() throws Exception {
    rival.lock(name);
    long began = System.nanoTime();
    assertEquals(Optional.empty(), client.tryLock(name, SHORT_WAIT));
    assertLasted(SHORT_WAIT, began, "tryLock");
    awaitWaiters(0);
  }

  @Test
  void tryLockWaitsForRelease() throws Exception {
    Hold first = rival.lock(name);
    Call<Optional<Hold>> waiter = new Call<>(() -> client.tryLock(name, Call.PATIENCE));
    awaitWaiters(1);
    first.close();
    assertHeldBy(waiter.get().orElseThrow());
  }

  @Test
  void clientCloseEndsHoldsAndWaits() throws Exception {
    Hold held = client.lock(name + "-held");
    BlockingQueue<LockLostException> losses = new LinkedBlockingQueue<>();
    held.onLost(losses::add);
    rival.lock(name);
    Call<Hold> waiter = new Call<>(() -> client.lock(name));
    awaitWaiters(1);

    client.close();
    assertEquals(List.of(), node.holders(held.name()), "the holders after close");
    assertEquals(0, node.waiters(name), "the waiters after close");
    Call.take(losses, "onLost");
    assertEquals("CLOSED", waiter.failsWith(CoorddException.class).code());
    assertEquals("CLOSED", assertThrows(CoorddException.class, () -> client.tryLock(name)).code());
  }

  /** Beyond 1,000 waiters for one name, the client queues calls locally. */
  @Test
  void localQueueHonorsDeadlinesAndInterrupts() throws Exception {
    Hold first = rival.lock(name);
    List<Call<Long>> patient = new ArrayList<>();
    for (int i = 0; i < 1100; i++) {
      patient.add(new Call<>(this::passLock));
    }
    Call.await("1,000 waiters", () -> node.waiters(name) >= 1000);

    List<Call<Long>> interrupted = new ArrayList<>();
    List<Call<Hold>> limited = new ArrayList<>();
    for (int i = 0; i < 50; i++) {
      interrupted.add(new Call<>(this::passLock));
      limited.add(new Call<>(() -> client.lock(name, SHORT_WAIT)));
    }
    limited.forEach(call -> assertEquals("WAIT_TIMEOUT", call.failsWith(LockedException.class).code()));
    assertEquals(Optional.empty(), client.tryLock(name));
    interrupted.forEach(Call::interrupt);
    interrupted.forEach(call -> call.failsWith(InterruptedException.class));

    // The remaining calls of the local queue must move to the places that these calls free.
    List<Call<Long>> oldest = patient.subList(0, 900);
    oldest.forEach(Call::interrupt);
    oldest.forEach(call -> call.failsWith(InterruptedException.class));
    oldest.clear();
    awaitWaiters(patient.size());
    first.close();
    for (Call<Long> call : patient) {
      call.get();
    }
    awaitFree(name);
  }

  private long passLock() throws InterruptedException {
    try (Hold hold = client.lock(name)) {
      return hold.fence();
    }
  }
}
