package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.coordd.Hold;
import io.github.coordd.LockLostException;
import io.github.coordd.LockOptions;
import io.github.coordd.Mutex;
import java.util.Optional;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

class MutexTest extends NodeFixture {
  @Test
  void threadReentersThroughAnyMutexOfName() throws Exception {
    Mutex outer = client.mutex(name);
    Mutex inner = client.mutex(name);
    outer.lock();
    inner.lock();
    assertTrue(inner.tryLock(), "tryLock returned false in the holder's thread, want true");
    assertSame(outer.hold(), inner.hold());
    inner.unlock();
    inner.unlock();
    assertHeldBy(outer.hold());
    outer.unlock();
    assertFree();
    assertThrows(IllegalMonitorStateException.class, outer::unlock);
  }

  @Test
  void anotherThreadCanNeitherEnterNorUnlock() throws Exception {
    Mutex mutex = client.mutex(name);
    mutex.lock();
    assertFalse(new Call<>(mutex::tryLock).get(), "tryLock returned true in another thread, want false");
    new Call<>(Executors.callable(mutex::unlock)).failsWith(IllegalMonitorStateException.class);
    assertHeldBy(mutex.hold());
  }

  @Test
  void threadNeverWaitsForItself() throws Exception {
    Mutex writer = client.mutex(name);
    Mutex reader = client.mutex(name, LockOptions.shared());
    writer.lock();
    reader.lock();
    writer.unlock();
    assertHeldBy(reader.hold());
    reader.unlock();

    reader.lock();
    assertThrows(IllegalStateException.class, writer::lock);
    reader.unlock();
    assertFree();
  }

  @Test
  void reentryAfterLossThrows() throws Exception {
    Mutex mutex = client.mutex(name, RENEWED_SOON);
    mutex.lock();
    Hold lost = mutex.hold();
    node.forceRelease(lost);
    Call.await("the loss", () -> !lost.isValid());
    assertThrows(LockLostException.class, mutex::lock);
    assertThrows(LockLostException.class, mutex::tryLock);
    assertThrows(LockLostException.class, mutex::unlock);

    mutex.lock();
    assertNotEquals(lost.fence(), mutex.hold().fence(), "the fence after the last unlock");
    assertHeldBy(mutex.hold());
  }

  @Test
  void interruptEndsLockInterruptibly() throws Exception {
    rival.lock(name);
    Call<Void> waiter = new Call<>(() -> {
      client.mutex(name).lockInterruptibly();
      return null;
    });
    awaitWaiters(1);
    waiter.interrupt();
    waiter.failsWith(InterruptedException.class);
    awaitWaiters(0);
  }

  @Test
  void lockKeepsPlaceAndInterruptFlag() throws Exception {
    Hold first = rival.lock(name);
    Mutex mutex = client.mutex(name);
    Call<Void> waiter = new Call<>(() -> {
      mutex.lock();
      mutex.unlock();
      return null;
    });
    awaitWaiters(1);
    Call<Hold> later = new Call<>(() -> rival.lock(name));
    awaitWaiters(2);
    waiter.interrupt();
    assertEquals(Optional.empty(), rival.tryLock(name, SHORT_WAIT)); // gives the interrupt time to take effect
    assertFalse(waiter.isDone(), "lock ended after an interrupt, want a wait");
    first.close();
    assertTrue(waiter.endedInterrupted(), "lock or unlock cleared the interrupt flag, want it set");
    assertHeldBy(later.get());
  }

  @Test
  void tryLockHonorsTime() throws Exception {
    Hold first = rival.lock(name);
    Mutex mutex = client.mutex(name);
    assertFalse(mutex.tryLock(-1, TimeUnit.SECONDS), "tryLock returned true under a rival's lock, want false");
    long began = System.nanoTime();
    assertFalse(mutex.tryLock(SHORT_WAIT.toMillis(), TimeUnit.MILLISECONDS), "tryLock returned true, want false");
    assertLasted(SHORT_WAIT, began, "tryLock");
    awaitWaiters(0);

    Call<Boolean> waiter = new Call<>(() -> mutex.tryLock(Long.MAX_VALUE, TimeUnit.DAYS));
    awaitWaiters(1);
    first.close();
    assertTrue(waiter.get(), "tryLock returned false after the release, want true");
  }

  @Test
  void conditionsAreUnsupported() {
    assertThrows(UnsupportedOperationException.class, client.mutex(name)::newCondition);
  }
}
