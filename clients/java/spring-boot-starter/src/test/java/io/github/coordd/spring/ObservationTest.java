package io.github.coordd.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.coordd.Coordd;
import io.github.coordd.Hold;
import io.github.coordd.Hook;
import io.github.coordd.HookEvent;
import io.github.coordd.JobOptions;
import io.github.coordd.LockLostException;
import io.micrometer.common.KeyValue;
import io.micrometer.observation.Observation;
import io.micrometer.observation.ObservationHandler;
import io.micrometer.observation.ObservationRegistry;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;

class ObservationTest {
  private final List<Observation.Context> stopped = new CopyOnWriteArrayList<>();
  private final ObservationRegistry registry = ObservationRegistry.create();

  private ApplicationContextRunner application() {
    registry.observationConfig().observationHandler(new ObservationHandler<>() {
      @Override
      public boolean supportsContext(Observation.Context context) {
        return true;
      }

      @Override
      public void onStop(Observation.Context context) {
        stopped.add(context);
      }
    });
    return Node.application().withBean(ObservationRegistry.class, () -> registry);
  }

  /** Waits for an observation, and checks its timer and its low-cardinality keys. */
  private Observation.Context observed(String span, String timer, String outcome) throws Exception {
    KeyValue wanted = KeyValue.of("coordd.outcome", outcome);
    Node.await(span + " ends with " + outcome, () -> find(span, wanted) != null);
    Observation.Context found = find(span, wanted);
    assertThat(found.getName()).as("timer of %s", span).isEqualTo(timer);
    assertThat(found.getLowCardinalityKeyValues())
        .containsExactlyInAnyOrder(KeyValue.of("coordd.lock.mode", "exclusive"), wanted);
    return found;
  }

  private Observation.Context find(String span, KeyValue outcome) {
    return stopped.stream().filter(context -> span.equals(context.getContextualName()))
        .filter(context -> outcome.equals(context.getLowCardinalityKeyValue(outcome.getKey())))
        .findFirst().orElse(null);
  }

  @Test
  void stepsAreChildrenOfTheRequest() {
    application().run(context -> {
      Coordd client = context.getBean(Coordd.class);
      Observation request = Observation.createNotStarted("request", registry);
      Hold hold = request.observeChecked(() -> client.lock("observed"));
      assertThat(client.tryLock("observed")).as("second try").isEmpty();
      CompletableFuture.runAsync(hold::close).join();

      Observation.Context acquire = observed("coordd.acquire", "coordd.lock.wait.duration", "acquired");
      Observation.Context held = observed("coordd.hold", "coordd.lock.hold.duration", "released");
      for (Observation.Context step : List.of(acquire, held)) {
        assertThat(step.getParentObservation()).as("parent of %s", step.getName()).isSameAs(request);
        assertThat(step.getHighCardinalityKeyValues()).contains(KeyValue.of("coordd.lock.name", "observed"),
            KeyValue.of("coordd.lock.fence", Long.toString(hold.fence())));
      }
      assertThat(acquire.getHighCardinalityKeyValue("coordd.lock.wait")).as("coordd.lock.wait").isNotNull();
      assertThat(observed("coordd.acquire", "coordd.lock.wait.duration", "locked").getError())
          .as("error of a busy lock").isNull();
    });
  }

  @Test
  void failedJobExportsNoMessage() {
    application().run(context -> {
      assertThatThrownBy(() -> context.getBean(Coordd.class).once("observed-job", JobOptions.key("k"), job -> {
        throw new IllegalStateException("secret");
      })).hasMessage("secret");
      Observation.Context job = observed("coordd.job", "coordd.job.duration", "failed");
      assertThat(job.getHighCardinalityKeyValues())
          .contains(KeyValue.of("coordd.job.key", "k"), KeyValue.of("error.type", "java.lang.IllegalStateException"));
      assertThat(job.getError()).hasMessage("java.lang.IllegalStateException").hasNoCause();
      assertThat(stopped.toString()).doesNotContain("secret");
    });
  }

  @Test
  void lossIsAnError() {
    application().run(context -> {
      Hold hold = context.getBean(Coordd.class).lock("observed-loss");
      Node.forceRelease(hold.name(), hold.fence());
      assertThatThrownBy(hold::close).isInstanceOf(LockLostException.class);
      assertThat(observed("coordd.hold", "coordd.lock.hold.duration", "lost").getError()).as("error").isNotNull();
    });
  }

  @Test
  void ownHooksRunBesideTheObservations() {
    List<HookEvent> events = new CopyOnWriteArrayList<>();
    application()
        .withBean("failing", Hook.class, () -> event -> {
          throw new IllegalStateException("this hook fails on purpose");
        })
        .withBean("recording", Hook.class, () -> events::add)
        .run(context -> {
          context.getBean(Coordd.class).lock("hooked").close();
          observed("coordd.hold", "coordd.lock.hold.duration", "released");
          Node.await("the hook has two events", () -> events.size() == 2);
          assertThat(events).extracting(HookEvent::kind)
              .containsExactly(HookEvent.Kind.ACQUIRE, HookEvent.Kind.RELEASE);
        });
  }
}
