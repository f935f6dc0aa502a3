package io.github.coordd;

import com.google.gson.JsonObject;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;

/** What the calls and holds of one client share. */
final class Context {
  private static final long CALLBACK_PATIENCE = 1000;
  private static final long CLOSE_POLL = 5;

  final Settings settings;
  final Scheduler scheduler = new Scheduler();
  final Transport transport;
  final LocalQueues localQueues = new LocalQueues();
  /** The acquisitions in progress, each of which may still have to release a grant. */
  final AtomicInteger acquisitions = new AtomicInteger();
  /** Guarded by the scheduler's lock. */
  final Set<Hold> holds = new HashSet<>();

  private final AtomicBoolean closing = new AtomicBoolean();
  private final CompletableFuture<Void> closed = new CompletableFuture<>();

  Context(Settings settings) {
    this.settings = settings;
    transport = new Transport(settings, scheduler);
  }

  /** Makes an ordinary call, whose response has the given field. */
  JsonObject call(String method, String path, JsonObject body, String field) throws InterruptedException {
    Policy policy = Policy.ofCall(settings.timeout());
    return transport.run(new Call(Lane.ORDINARY, method, path, body, field, policy)).orThrow();
  }

  /** Submits a release or a withdrawal, whose failure no caller receives. */
  void release(String name, Call call) {
    call.future.thenAccept(result -> {
      Failure failure = result.failure();
      if (failure != null && !failure.endsHold()) {
        String message = "failed to release \"" + name + "\"; a hold or wait expires after its TTL: ";
        scheduler.locked(() -> scheduler.warn(Lane.RELEASE, message + failure.message()));
      }
    });
    transport.submit(call, 0);
  }

  boolean isClosing() {
    return closing.get();
  }

  void close() {
    if (closing.getAndSet(true)) {
      closed.join();
      return;
    }
    try {
      endHolds();
      long began = Clock.now();
      // A backlog of releases may take longer than the timeout, as long as the cluster serves it.
      await(() -> acquisitions.get() == 0 && transport.isIdle()
          || Clock.now() > Math.max(began, transport.router.servedAt) + settings.timeout());
    } finally {
      scheduler.locked(() -> {
        transport.close();
        scheduler.stop();
      });
      settings.resolver().shutdownNow();
      closed.complete(null);
    }
  }

  /** Signals all holders before it releases their locks. */
  private void endHolds() {
    Set<Hold> ended = new HashSet<>();
    scheduler.locked(() -> {
      ended.addAll(holds);
      ended.forEach(Hold::loseToClose);
      transport.beginClose();
    });
    long deadline = Clock.now() + CALLBACK_PATIENCE;
    await(() -> ended.stream().allMatch(Hold::wasSignaled) || Clock.now() > deadline);
    ended.forEach(Hold::releaseForClose);
  }

  /** Waits for a condition, which runs under the scheduler's lock. */
  private void await(BooleanSupplier condition) {
    AtomicBoolean met = new AtomicBoolean();
    Threads.uninterruptibly(() -> {
      while (true) {
        scheduler.locked(() -> met.set(condition.getAsBoolean()));
        if (met.get()) {
          return null;
        }
        Thread.sleep(CLOSE_POLL);
      }
    });
  }
}
