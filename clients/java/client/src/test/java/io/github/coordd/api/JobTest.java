package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.JsonObject;
import io.github.coordd.Job;
import io.github.coordd.JobOptions;
import io.github.coordd.JobResult;
import io.github.coordd.LockLostException;
import io.github.coordd.LockOptions;
import io.github.coordd.LockedException;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalTime;
import java.time.ZoneId;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

class JobTest extends NodeFixture {
  private static final JobOptions KEY = JobOptions.key("2026-12-22");

  @Test
  void keyRunsOnce() throws Exception {
    Thread caller = Thread.currentThread();
    JobResult<String> first = client.once(name, KEY, job -> {
      assertSame(caller, Thread.currentThread());
      assertEquals(Optional.empty(), job.scheduledAt());
      assertHeldBy(job.hold());
      return "ran " + job.key();
    });
    assertEquals(new JobResult<>(true, "2026-12-22", "ran 2026-12-22", Optional.empty()), first);
    assertFree();
    assertEquals(new JobResult<>(false, "2026-12-22", null, Optional.empty()), rival.once(name, KEY, Job::key));
    assertTrue(rival.once(name, JobOptions.key("2026-12-23"), Job::key).ran(), "once skipped a new key, want a run");
  }

  @Test
  void waiterSkipsRunThatHolderCompletes() throws Exception {
    JobResult<Call<JobResult<String>>> first = client.once(name, KEY, job -> {
      JobOptions noWait = KEY.lock(LockOptions.exclusive().waitUpTo(Duration.ZERO));
      assertEquals("LOCKED", assertThrows(LockedException.class, () -> rival.once(name, noWait, Job::key)).code());
      Call<JobResult<String>> waiter = new Call<>(() -> rival.once(name, KEY, Job::key));
      awaitWaiters(1);
      return waiter;
    });
    assertFalse(first.value().get().ran(), "the waiter ran the completed job, want a skip");
    awaitFree(name);
  }

  @Test
  void periodRunsOnce() throws Exception {
    JobOptions daily = JobOptions.per(Duration.ofDays(1));
    JobResult<Instant> first = client.once(name, daily, job -> job.scheduledAt().orElseThrow());
    assertEquals(LocalTime.MIDNIGHT, LocalTime.ofInstant(first.value(), ZoneId.of("UTC")));
    JobResult<String> second = rival.once(name, daily, Job::key);
    boolean nextPeriod = !second.key().equals(first.key());
    assertEquals(nextPeriod, second.ran(), "whether " + second.key() + " ran after " + first.key());
  }

  @Test
  void cronUsesZone() throws Exception {
    ZoneId zone = ZoneId.of("Asia/Kolkata");
    JobResult<Instant> result =
        client.once(name, JobOptions.cron("30 2 * * *", zone), job -> job.scheduledAt().orElseThrow());
    assertEquals(LocalTime.of(2, 30), LocalTime.ofInstant(result.value(), zone));
    assertEquals(result.value() + "/cron/24h", result.key());
    Duration age = Duration.between(result.value(), Instant.now());
    assertTrue(age.toSeconds() > -10 && age.toHours() <= 24, "the run was due " + age + " ago, want the latest run");
  }

  @Test
  void failureIsRecordedWithoutItsMessage() throws Exception {
    IOException failure = new IOException("a secret");
    assertSame(failure, assertThrows(IOException.class, () -> client.once(name, KEY, job -> {
      throw failure;
    })));
    JsonObject attempt = node.attempts(name).get(0);
    String reason = attempt.get("reason").getAsString();
    assertEquals("FAILED", attempt.get("outcome").getAsString());
    assertTrue(reason.endsWith("IOException"), "the attempt has the reason " + reason + ", want the exception's type");
    assertTrue(rival.once(name, KEY, Job::key).ran(), "once skipped a failed run, want a retry");
  }

  @Test
  void lossInterruptsFunction() throws Exception {
    BlockingQueue<Job> jobs = new LinkedBlockingQueue<>();
    Call<Boolean> call = new Call<>(() -> {
      assertThrows(LockLostException.class, () -> client.once(name, KEY.lock(RENEWED_SOON), job -> {
        jobs.add(job);
        return sleepUntilInterrupted();
      }));
      return true;
    });
    node.forceRelease(Call.take(jobs, "the start").hold());
    assertFalse(call.endedInterrupted(), "the loss left the caller's interrupt flag set, want it cleared");
    assertTrue(rival.once(name, KEY, Job::key).ran(), "once skipped a lost run, want a retry");
  }

  @Test
  void lossDoesNotHideCallersInterrupt() throws Exception {
    Call<Boolean> call = new Call<>(() -> {
      assertThrows(LockLostException.class, () -> client.once(name, KEY, job -> {
        node.forceRelease(job.hold());
        Thread.currentThread().interrupt();
        return sleepUntilInterrupted();
      }));
      return true;
    });
    assertTrue(call.endedInterrupted(), "once cleared the caller's interrupt flag, want it set");
  }

  @Test
  void interruptAfterLossIsKept() throws Exception {
    Call<Boolean> call = new Call<>(() -> {
      assertThrows(LockLostException.class, () -> client.once(name, KEY.lock(RENEWED_SOON), job -> {
        try {
          node.forceRelease(job.hold());
          return sleepUntilInterrupted();
        } finally {
          Thread.currentThread().interrupt(); // the caller's stop, during the function's cleanup
        }
      }));
      return true;
    });
    assertTrue(call.endedInterrupted(), "once cleared the caller's interrupt flag, want it set");
  }

  @Test
  void unnoticedLossIsNotReportedAsDone() throws Exception {
    assertThrows(LockLostException.class, () -> client.once(name, KEY, job -> {
      node.forceRelease(job.hold());
      return null;
    }));
    assertTrue(rival.once(name, KEY, Job::key).ran(), "once skipped a lost run, want a retry");
  }

  @Test
  void resultHasWarning() throws Exception {
    JobResult<String> result = client.once(name, JobOptions.key("$(date +%F)"), Job::key);
    assertTrue(result.ran(), "once skipped a new key, want a run");
    assertTrue(result.warning().isPresent(), "once returned no warning, want one about the unexpanded key");
  }
}
