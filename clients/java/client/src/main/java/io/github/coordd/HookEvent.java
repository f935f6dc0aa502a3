package io.github.coordd;

import java.time.Duration;
import java.time.Instant;

/**
 * The end of a step. Exactly one release or loss follows each grant.
 *
 * @param kind the step that ended
 * @param name the name of the lock, election or job
 * @param mode the mode of the lock
 * @param fence the fencing token, or 0 without a grant
 * @param key the key of a job, or null
 * @param start the start of the step
 * @param duration the duration of the step
 * @param outcome the result of the step
 * @param error the exception that ended the step, or null
 */
public record HookEvent(Kind kind, String name, Mode mode, long fence, String key, Instant start, Duration duration,
    Outcome outcome, Throwable error) {
  /** The step that ended. */
  public enum Kind { ACQUIRE, RELEASE, LOSS, JOB }

  /** The mode of a lock. */
  public enum Mode { EXCLUSIVE, SHARED, SEMAPHORE, ELECTION }

  /** The result of a step. An outage is an {@code ERROR}. */
  public enum Outcome { ACQUIRED, LOCKED, TIMEOUT, CANCELED, ERROR, RELEASED, LOST, DONE, SKIPPED, FAILED }
}
