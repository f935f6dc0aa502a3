package io.github.coordd;

/**
 * Receives an event after each acquisition, release, loss and job. A hook must be thread-safe. It delays
 * only the call that caused the event, and its exceptions are logged.
 */
@FunctionalInterface
public interface Hook {
  /** A step that ends with one event. A hold ends with a release or a loss. */
  enum Step { ACQUIRE, HOLD, JOB }

  /** Receives an event. The event of a loss may arrive in a thread of the client. */
  void onEvent(HookEvent event);

  /**
   * Runs in the thread that requested the lock, when a step begins. Returns the hook that receives the
   * step's event, which can therefore keep the thread's context, such as a span.
   */
  default Hook begin(Step step, String name, HookEvent.Mode mode) {
    return this;
  }
}
