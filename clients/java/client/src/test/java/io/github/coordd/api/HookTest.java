package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.coordd.Coordd;
import io.github.coordd.Hold;
import io.github.coordd.Hook;
import io.github.coordd.HookEvent;
import io.github.coordd.HookEvent.Kind;
import io.github.coordd.HookEvent.Mode;
import io.github.coordd.HookEvent.Outcome;
import io.github.coordd.Job;
import io.github.coordd.JobOptions;
import io.github.coordd.LockLostException;
import io.github.coordd.LockOptions;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class HookTest extends NodeFixture {
  private final BlockingQueue<HookEvent> events = new LinkedBlockingQueue<>();
  private Coordd hooked;

  @BeforeEach
  void openHookedClient() throws InterruptedException {
    hooked = open(builder().hook(events::add));
  }

  /** Checks all events, in any order, because the hook may receive a loss in another thread. */
  private List<HookEvent> expect(String... kindsAndOutcomes) throws Exception {
    Call.await(kindsAndOutcomes.length + " events", () -> events.size() >= kindsAndOutcomes.length);
    hooked.close();
    List<String> got = events.stream().map(event -> event.kind() + " " + event.outcome()).sorted().toList();
    assertEquals(Stream.of(kindsAndOutcomes).sorted().toList(), got, "the events");
    return List.copyOf(events);
  }

  @Test
  void releaseFollowsGrantOnce() throws Exception {
    Hold hold = hooked.lock(name, LockOptions.shared());
    hold.close();
    hold.close();
    for (HookEvent event : expect("ACQUIRE ACQUIRED", "RELEASE RELEASED")) {
      assertEquals(name, event.name());
      assertEquals(Mode.SHARED, event.mode());
      assertEquals(hold.fence(), event.fence());
      assertNull(event.error());
    }
  }

  @Test
  void lossReplacesRelease() throws Exception {
    Hold foundByRenewal = hooked.lock(name, RENEWED_SOON);
    Hold foundByClose = hooked.lock(name + "-close");
    node.forceRelease(foundByRenewal);
    node.forceRelease(foundByClose);
    Call.await("the loss", () -> !foundByRenewal.isValid());
    assertThrows(LockLostException.class, foundByRenewal::close);
    assertThrows(LockLostException.class, foundByClose::close);
    expect("ACQUIRE ACQUIRED", "ACQUIRE ACQUIRED", "LOSS LOST", "LOSS LOST");
  }

  @Test
  void clientCloseEndsEachHoldOnce() throws Exception {
    hooked.lock(name);
    hooked.lock(name + "-minimum", LockOptions.exclusive().minHold(Duration.ofHours(1))).close();
    hooked.close();
    Call.await("four events", () -> events.size() >= 4);
    List<String> ended = events.stream().filter(event -> event.kind() != Kind.ACQUIRE).map(HookEvent::name).toList();
    assertEquals(List.of(name, name + "-minimum"), ended.stream().sorted().toList(), "the holds that ended");
  }

  @Test
  void failedAcquisitionsHaveOutcomes() throws Exception {
    rival.lock(name);
    Call<Hold> waiter = new Call<>(() -> hooked.lock(name));
    awaitWaiters(1);
    waiter.interrupt();
    waiter.failsWith(InterruptedException.class);
    hooked.tryLock(name);
    hooked.tryLock(name, SHORT_WAIT);
    for (HookEvent event : expect("ACQUIRE CANCELED", "ACQUIRE LOCKED", "ACQUIRE TIMEOUT")) {
      assertEquals(0, event.fence());
    }
  }

  @Test
  void jobsHaveOutcomes() throws Exception {
    JobOptions key = JobOptions.key("key");
    assertThrows(IOException.class, () -> hooked.once(name, key, job -> {
      throw new IOException("the job failed");
    }));
    hooked.once(name, key, Job::key);
    hooked.once(name, key, Job::key);
    List<String> jobs = events.stream().filter(event -> event.kind() == Kind.JOB)
        .map(event -> event.key() + " " + event.outcome()).toList();
    assertEquals(List.of("key FAILED", "key DONE", "key SKIPPED"), jobs);
    assertEquals(2, events.stream().filter(event -> event.outcome() == Outcome.ACQUIRED).count(), "the grants");
    assertEquals(2, events.stream().filter(event -> event.kind() == Kind.RELEASE).count(), "the releases");
  }

  @Test
  void electionHasItsMode() throws Exception {
    hooked.election(name).run("", Hold::fence);
    expect("ACQUIRE ACQUIRED", "RELEASE RELEASED").forEach(event -> assertEquals(Mode.ELECTION, event.mode()));
  }

  @Test
  void beginRunsInCallerAndSelectsReceiver() throws Exception {
    Thread caller = Thread.currentThread();
    List<String> steps = new CopyOnWriteArrayList<>();
    Hook hook = new Hook() {
      @Override
      public void onEvent(HookEvent event) {
        steps.add("unexpected " + event);
      }

      @Override
      public Hook begin(Hook.Step step, String lock, Mode mode) {
        String begun = step + (Thread.currentThread() == caller ? "" : " in another thread");
        return event -> steps.add(begun + " ended with " + event.kind());
      }
    };
    open(builder().hook(hook)).lock(name).close();
    Call.await("two events", () -> steps.size() >= 2);
    assertEquals(List.of("ACQUIRE ended with ACQUIRE", "HOLD ended with RELEASE"), steps);
  }

  @Test
  void failingHookAffectsNoResult() throws Exception {
    Coordd failing = open(builder().hook(event -> {
      throw new IllegalStateException("the hook failed");
    }));
    try (Hold hold = failing.lock(name)) {
      assertHeldBy(hold);
    }
    assertEquals("key", failing.once(name, JobOptions.key("key"), Job::key).value());
    assertFree();
  }
}
