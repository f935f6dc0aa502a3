package io.github.coordd.spring;

import io.github.coordd.CoorddException;
import io.github.coordd.Hook;
import io.github.coordd.HookEvent;
import io.github.coordd.HookEvent.Outcome;
import io.micrometer.observation.Observation;
import io.micrometer.observation.ObservationRegistry;
import java.util.Locale;
import java.util.Set;

/** Reports each step as an observation, with the names and attributes of docs/tracing.md. */
record ObservationHook(ObservationRegistry registry) implements Hook {
  private static final Set<Outcome> FAILURES = Set.of(Outcome.TIMEOUT, Outcome.ERROR, Outcome.LOST, Outcome.FAILED);

  @Override
  public Hook begin(Step step, String name, HookEvent.Mode mode) {
    String timer = switch (step) {
      case ACQUIRE -> "coordd.lock.wait.duration";
      case HOLD -> "coordd.lock.hold.duration";
      case JOB -> "coordd.job.duration";
    };
    // The parent is the current observation of this thread, which is the requesting one.
    Observation observation = Observation.createNotStarted(timer, registry)
        .contextualName("coordd." + lowerCase(step))
        .lowCardinalityKeyValue("coordd.lock.mode", lowerCase(mode))
        .highCardinalityKeyValue("coordd.lock.name", name)
        .start();
    return event -> stop(observation, event);
  }

  @Override
  public void onEvent(HookEvent event) {
    // Each event goes to the hook that begin returned.
  }

  private static void stop(Observation observation, HookEvent event) {
    observation.lowCardinalityKeyValue("coordd.outcome", lowerCase(event.outcome()));
    if (event.fence() != 0) {
      observation.highCardinalityKeyValue("coordd.lock.fence", Long.toString(event.fence()));
    }
    if (event.kind() == HookEvent.Kind.ACQUIRE) {
      observation.highCardinalityKeyValue("coordd.lock.wait", Double.toString(event.duration().toNanos() / 1e9));
    }
    if (event.key() != null) {
      observation.highCardinalityKeyValue("coordd.job.key", event.key());
    }
    if (FAILURES.contains(event.outcome())) {
      String type = errorType(event);
      observation.highCardinalityKeyValue("error.type", type);
      observation.error(new CoorddFailure(type));
    }
    observation.stop();
  }

  private static String errorType(HookEvent event) {
    if (event.error() instanceof CoorddException e) {
      return e.code();
    }
    return event.error() == null ? lowerCase(event.outcome()) : event.error().getClass().getName();
  }

  private static String lowerCase(Enum<?> value) {
    return value.name().toLowerCase(Locale.ROOT);
  }

  /** Replaces the real error, because tracers export its message, which can contain secrets. */
  private static final class CoorddFailure extends RuntimeException {
    private static final long serialVersionUID = 1;

    CoorddFailure(String type) {
      super(type, null, false, false);
    }
  }
}
