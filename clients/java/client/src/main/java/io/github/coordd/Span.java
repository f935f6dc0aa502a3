package io.github.coordd;

import io.github.coordd.HookEvent.Outcome;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.atomic.AtomicReference;

/** A step that the client reports to the hook, at most once. */
final class Span {
  long fence;
  String key;

  private final AtomicReference<Hook> receiver = new AtomicReference<>();
  private final String name;
  private final HookEvent.Mode mode;
  private final Instant start = Instant.now();
  private final long startNanos = System.nanoTime();

  Span(Hook hook, Hook.Step step, String name, HookEvent.Mode mode) {
    this.name = name;
    this.mode = mode;
    if (hook != null) {
      receiver.set(hook);
      Scheduler.logFailure("the hook", () -> receiver.set(hook.begin(step, name, mode)));
    }
  }

  void end(HookEvent.Kind kind, Outcome outcome, Throwable error) {
    Hook hook = receiver.getAndSet(null);
    if (hook != null) {
      Duration duration = Duration.ofNanos(System.nanoTime() - startNanos);
      HookEvent event = new HookEvent(kind, name, mode, fence, key, start, duration, outcome, error);
      Scheduler.logFailure("the hook", () -> hook.onEvent(event));
    }
  }

  /** Returns the outcome of an acquisition that failed. */
  static Outcome outcomeOf(Throwable error) {
    if (error instanceof LockedException locked) {
      return locked.code().equals("LOCKED") ? Outcome.LOCKED : Outcome.TIMEOUT;
    }
    boolean closed = error instanceof CoorddException failed && failed.code().equals("CLOSED");
    return closed || error instanceof InterruptedException ? Outcome.CANCELED : Outcome.ERROR;
  }
}
