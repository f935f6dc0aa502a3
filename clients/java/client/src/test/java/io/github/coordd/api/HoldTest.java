package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.coordd.Hold;
import io.github.coordd.LockLostException;
import io.github.coordd.LockOptions;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

class HoldTest extends NodeFixture {
  private final BlockingQueue<LockLostException> losses = new LinkedBlockingQueue<>();

  @Test
  void anotherThreadClosesHold() throws Exception {
    Hold hold = client.lock(name);
    assertTrue(hold.remaining().toMinutes() > 30, "remaining returned " + hold.remaining() + ", want most of 1 h");
    new Call<>(Executors.callable(hold::close)).get();
    assertFree();
    assertFalse(hold.isValid(), "isValid returned true after close, want false");
    hold.close();
  }

  @Test
  void closePreservesInterruptFlag() throws Exception {
    Hold hold = client.lock(name);
    Call<Void> call = new Call<>(() -> {
      Thread.currentThread().interrupt();
      hold.close();
      return null;
    });
    assertTrue(call.endedInterrupted(), "close cleared the interrupt flag, want it set");
    assertFree();
  }

  @Test
  void closeRevealsLossOnce() throws Exception {
    Hold hold = client.lock(name);
    node.forceRelease(hold);
    assertThrows(LockLostException.class, hold::close);
    hold.close();
  }

  @Test
  void lossRunsEarlierAndLaterCallbacks() throws Exception {
    Hold hold = client.lock(name, RENEWED_SOON);
    hold.onLost(loss -> {
      throw new IllegalStateException("a failing callback must not affect the others");
    });
    hold.onLost(losses::add);
    node.forceRelease(hold);
    Call.take(losses, "the earlier callback");
    assertFalse(hold.isValid(), "isValid returned true after the loss, want false");
    assertEquals(Duration.ZERO, hold.remaining());
    assertThrows(LockLostException.class, hold::check);

    BlockingQueue<String> threads = new LinkedBlockingQueue<>();
    hold.onLost(loss -> threads.add(Thread.currentThread().getName()));
    String thread = Call.take(threads, "the later callback");
    assertTrue(thread.startsWith("coordd-"), "the callback ran in " + thread + ", want a thread of the client");
    assertThrows(LockLostException.class, hold::close);
    assertEquals(0, losses.size(), "further runs of the earlier callback");
  }

  @Test
  void blockedCallbackDelaysNeitherRenewalsNorCallbacks() throws Exception {
    Hold kept = client.lock(name, RENEWED_SOON);
    Hold blocking = client.lock(name + "-blocking", RENEWED_SOON);
    Hold later = client.lock(name + "-later", RENEWED_SOON);
    CompletableFuture<Void> unblock = new CompletableFuture<>();
    try {
      blocking.onLost(loss -> {
        losses.add(loss);
        unblock.join();
      });
      node.forceRelease(blocking);
      Call.take(losses, "the blocking callback");
      later.onLost(losses::add);
      node.forceRelease(later);
      assertOutlastsTtl(kept);
      Call.take(losses, "the callback of another hold");
    } finally {
      unblock.complete(null);
    }
  }

  @Test
  void maxHoldEndsHoldBeforeRivalsGrant() throws Exception {
    Hold hold = client.lock(name, LockOptions.exclusive().maxHold(Duration.ofSeconds(5)));
    hold.onLost(losses::add);
    rival.lock(name, Call.PATIENCE);
    assertFalse(hold.isValid(), "isValid returned true under a rival's lock, want false");
    Call.take(losses, "onLost");
  }

  @Test
  void minHoldDefersRelease() throws Exception {
    long began = System.nanoTime();
    Hold hold = client.lock(name, LockOptions.exclusive().minHold(SHORT_TTL));
    hold.close();
    assertEquals(Optional.empty(), rival.tryLock(name), "the rival's tryLock after an early close");
    rival.lock(name, Call.PATIENCE); // only a release ends the hold before its TTL of 1 h
    assertLasted(SHORT_TTL, began, "the hold");
  }

  @Test
  void minHoldOutlastsClientAndShorterTtl() throws Exception {
    Duration minHold = Duration.ofSeconds(10);
    long began = System.nanoTime();
    client.lock(name, LockOptions.exclusive().ttl(Duration.ofSeconds(2)).minHold(minHold));
    client.close();
    assertEquals(Optional.empty(), rival.tryLock(name), "the rival's tryLock after the client was closed");
    rival.lock(name, Call.PATIENCE);
    assertLasted(minHold, began, "the hold");
  }
}
