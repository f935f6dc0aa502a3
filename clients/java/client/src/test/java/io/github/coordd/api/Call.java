package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import io.github.coordd.conformance.Callers;
import java.time.Duration;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** A call in its own thread, which is a virtual thread if the JDK has them. */
final class Call<T> {
  /** Bounds every wait. It detects a hang, and says nothing about latency. */
  static final Duration PATIENCE = Duration.ofMinutes(2);

  private final CompletableFuture<T> result = new CompletableFuture<>();
  private final Thread thread;
  private volatile boolean endedInterrupted;

  Call(Callable<T> task) {
    thread = Callers.start(() -> {
      try {
        T value = task.call();
        endedInterrupted = Thread.currentThread().isInterrupted();
        result.complete(value);
      } catch (Exception | AssertionError e) {
        result.completeExceptionally(e);
      }
    });
  }

  static void await(String what, Callable<Boolean> condition) throws Exception {
    long deadline = System.nanoTime() + PATIENCE.toNanos();
    while (!condition.call()) {
      assertTrue(System.nanoTime() - deadline < 0, "timed out after " + PATIENCE + " waiting for " + what);
      Thread.sleep(50);
    }
  }

  static <T> T take(BlockingQueue<T> queue, String what) throws InterruptedException {
    T value = queue.poll(PATIENCE.toSeconds(), TimeUnit.SECONDS);
    return value != null ? value : fail("timed out after " + PATIENCE + " waiting for " + what);
  }

  void interrupt() {
    thread.interrupt();
  }

  boolean isDone() {
    return result.isDone();
  }

  T get() throws InterruptedException, ExecutionException, TimeoutException {
    return result.get(PATIENCE.toSeconds(), TimeUnit.SECONDS);
  }

  <E extends Throwable> E failsWith(Class<E> type) {
    return assertInstanceOf(type, assertThrows(ExecutionException.class, this::get).getCause());
  }

  /** Reports whether the interrupt flag was set when the call returned. */
  boolean endedInterrupted() throws InterruptedException, ExecutionException, TimeoutException {
    get();
    return endedInterrupted;
  }
}
