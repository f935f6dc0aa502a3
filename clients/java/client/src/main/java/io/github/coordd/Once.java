package io.github.coordd;

import com.google.gson.JsonObject;
import io.github.coordd.HookEvent.Outcome;
import java.lang.System.Logger.Level;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Optional;

/** One call of {@link Coordd#once}. */
final class Once {
  private static final String MARKED_AFTER_INTERRUPT = "the function returned after an interrupt, so the run is "
      + "marked as done but may be incomplete: throw InterruptedException to stop without a mark";

  private final Clock.Reading began = Clock.SYSTEM.read();
  private final JobOptions options;
  private final Acquisition acquisition;
  private final Span span;
  private Hold hold;
  private Optional<String> warning = Optional.empty();

  // The monitor guards these two fields, so that no interrupt arrives after the function.
  private Thread running;
  private boolean interrupted;

  Once(Context context, String name, JobOptions options) {
    this.options = options;
    acquisition = new Acquisition(context, "jobs", name, options.lock, options.lock.waitOr(Clock.NEVER));
    options.parameters.entrySet().forEach(entry -> acquisition.parameters.add(entry.getKey(), entry.getValue()));
    acquisition.query = this::query;
    span = new Span(context.settings.hook(), Hook.Step.JOB, name, HookEvent.Mode.EXCLUSIVE);
    span.key = options.parameters.has("key") ? Json.text(options.parameters, "key") : null;
  }

  <T, E extends Exception> JobResult<T> run(Work<Job, T, E> work) throws E, InterruptedException {
    try {
      hold = acquisition.run();
      JsonObject start = acquisition.response;
      span.key = Json.text(start, Json.text(start, "first_key").isEmpty() ? "key" : "first_key");
      span.fence = hold == null ? 0 : hold.fence();
      warn(Json.text(start, "warning"));
      T value = hold == null ? null : runAndMark(work, start);
      span.end(HookEvent.Kind.JOB, hold == null ? Outcome.SKIPPED : Outcome.DONE, null);
      return new JobResult<>(hold != null, span.key, value, warning);
    } catch (Throwable e) {
      Outcome failed = e instanceof LockLostException ? Outcome.LOST : Outcome.FAILED;
      span.end(HookEvent.Kind.JOB, hold == null ? Span.outcomeOf(e) : failed, e);
      throw e;
    }
  }

  /** Each attempt has the current time. Together with the elapsed time, it selects the run of the start. */
  private String query() {
    String time = "time=" + Instant.now().truncatedTo(ChronoUnit.MILLIS);
    String elapsed = "elapsed=" + Json.seconds(Clock.SYSTEM.read().since(began));
    return options.parameters.has("per") ? time : options.parameters.has("key") ? elapsed : time + "&" + elapsed;
  }

  private <T, E extends Exception> T runAndMark(Work<Job, T, E> work, JsonObject start) throws E, InterruptedException {
    T value;
    try {
      value = runInterruptibly(work, start);
    } catch (Throwable e) {
      try {
        hold.fail(e.getClass().getName().replaceFirst(".*\\.", "")); // a message could contain secrets
      } catch (LockLostException loss) {
        loss.addSuppressed(e);
        if (e instanceof InterruptedException && !interrupted) {
          Thread.currentThread().interrupt(); // the loss must not hide the caller's stop
        }
        if (!(e instanceof Error)) {
          throw loss;
        }
      }
      throw e;
    }
    JsonObject parameters = Json.of("key", Json.text(start, "key"));
    if (options.parameters.has("keep")) {
      parameters.add("keep", options.parameters.get("keep"));
    }
    Failure failure = hold.complete(parameters);
    if (failure != null) {
      throw unmarked(failure);
    }
    warn(Thread.currentThread().isInterrupted() ? MARKED_AFTER_INTERRUPT : "");
    return value;
  }

  private <T, E extends Exception> T runInterruptibly(Work<Job, T, E> work, JsonObject start)
      throws E, InterruptedException {
    running = Thread.currentThread();
    hold.onLost(loss -> interrupt());
    boolean consumed = false;
    try {
      hold.check(); // a slow hook or logger may have outlasted the lease
      String scheduled = Json.text(start, "scheduled_at");
      return work.run(new Job(span.key, Optional.of(scheduled).filter(t -> !t.isEmpty()).map(Instant::parse), hold));
    } catch (InterruptedException e) {
      consumed = true;
      throw e;
    } finally {
      endInterrupts(consumed);
    }
  }

  private synchronized void interrupt() {
    if (running != null && !running.isInterrupted()) {
      interrupted = true;
      running.interrupt();
    }
  }

  /** Clears the interrupt of a loss, which LockLostException reports. If the function consumed it, a flag is new. */
  private synchronized void endInterrupts(boolean consumed) {
    running = null;
    if (interrupted && !consumed) {
      Thread.interrupted();
    }
  }

  private CoorddException unmarked(Failure failure) {
    boolean unknown = failure.kind() == Failure.Kind.OUTAGE || failure == Failure.CLOSED;
    String message = "the run \"" + span.key + "\" of \"" + acquisition.name + "\" ran, but "
        + (unknown ? "its mark is unconfirmed" : "was not marked") + ", so it may run again: " + failure.message();
    if (failure.endsHold()) {
      return new LockLostException(message, failure.cause());
    }
    return unknown ? new UnavailableException("OUTCOME_UNKNOWN", message, failure.cause())
        : new CoorddException(failure.code(), message, failure.cause());
  }

  private void warn(String text) {
    if (!text.isEmpty()) {
      warning = Optional.of(warning.map(earlier -> earlier + "; " + text).orElse(text));
      Scheduler.LOG.log(Level.WARNING, "job \"" + acquisition.name + "\": " + text);
    }
  }
}
