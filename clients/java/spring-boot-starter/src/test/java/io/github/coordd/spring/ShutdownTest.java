package io.github.coordd.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.coordd.Coordd;
import io.github.coordd.CoorddException;
import io.github.coordd.Hold;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

class ShutdownTest {
  private final Coordd rival = Node.builder().build();
  private final CountDownLatch running = new CountDownLatch(1);
  private final CompletableFuture<String> result = new CompletableFuture<>();

  interface Body {
    void run() throws Exception;
  }

  @Configuration(proxyBeanMethods = false)
  @EnableSchedulerLock(defaultLockAtMostFor = "1h")
  static class Locking {}

  static class Job {
    @SchedulerLock(name = "shutdown")
    public void run(Body body) throws Exception {
      body.run();
    }
  }

  @AfterEach
  void close() {
    rival.close();
  }

  /** Spring creates the scheduler before the client, and so would destroy it after the client. */
  private static ApplicationContextRunner application(TaskScheduler scheduler) {
    return Node.application().withUserConfiguration(Locking.class).withBean(Job.class)
        .withBean("taskScheduler", TaskScheduler.class, () -> scheduler);
  }

  private static ThreadPoolTaskScheduler patientScheduler() {
    ThreadPoolTaskScheduler scheduler = new ThreadPoolTaskScheduler();
    scheduler.setWaitForTasksToCompleteOnShutdown(true);
    scheduler.setAwaitTerminationMillis(Node.PATIENCE.toMillis());
    return scheduler;
  }

  private void start(ApplicationContext context, Body body) throws InterruptedException {
    context.getBean(TaskScheduler.class).schedule(() -> {
      try {
        body.run();
      } catch (Exception e) {
        result.completeExceptionally(e);
      }
    }, Instant.now());
    assertThat(running.await(Node.PATIENCE.toSeconds(), TimeUnit.SECONDS)).as("the task started: %s", result).isTrue();
  }

  private void startJob(ApplicationContext context, Body body) throws InterruptedException {
    Job job = context.getBean(Job.class);
    start(context, () -> job.run(() -> {
      running.countDown();
      body.run();
    }));
  }

  private String state(String name) throws InterruptedException {
    return rival.tryLock(name).isEmpty() ? "held" : "free";
  }

  @Test
  void schedulerFinishesALockedTask() throws Exception {
    application(patientScheduler()).run(context -> startJob(context, () -> {
      Thread.sleep(3000); // longer than the provider waits before an interrupt
      result.complete(state("shutdown"));
    }));
    assertThat(result).as("lock at the end of the task").isCompletedWithValue("held");
    assertThat(state("shutdown")).as("lock after the shutdown").isEqualTo("free");
  }

  @Test
  void schedulerFinishesATaskThatUsesTheClient() {
    application(patientScheduler()).run(context -> {
      Coordd client = context.getBean(Coordd.class);
      start(context, () -> {
        try (Hold hold = client.lock("direct")) {
          running.countDown();
          Thread.sleep(1000);
          result.complete(state(hold.name()));
        }
      });
    });
    assertThat(result).as("lock at the end of the task").isCompletedWithValue("held");
  }

  @Test
  void providerInterruptsATaskAndAwaitsItsCleanup() throws Exception {
    // This scheduler neither awaits nor interrupts its tasks.
    application(new SimpleAsyncTaskScheduler()).run(context -> startJob(context, () -> {
      try {
        Thread.sleep(Node.PATIENCE.toMillis());
      } catch (InterruptedException e) {
        Thread.sleep(500);
        result.complete(state("shutdown"));
      }
    }));
    assertThat(result).as("lock at the end of the cleanup").isCompletedWithValue("held");
    assertThat(state("shutdown")).as("lock after the shutdown").isEqualTo("free");
  }

  @Test
  void taskThatIgnoresTheInterruptKeepsItsLock() {
    application(new SimpleAsyncTaskScheduler()).run(context -> {
      try (Coordd client = context.getBean(Coordd.class)) {
        startJob(context, result::join);
        context.close();
        assertThat(state("shutdown")).as("lock after the shutdown").isEqualTo("held");
        client.ping();
        result.complete("done");
        rival.lock("shutdown", Node.PATIENCE);
      }
    });
  }

  @Test
  void shutdownClosesTheProviderAndTheClient() {
    Node.application().run(context -> {
      Coordd client = context.getBean(Coordd.class);
      CoorddLockProvider provider = context.getBean(CoorddLockProvider.class);
      context.close();
      assertThatThrownBy(() -> provider.lock(LockProviderTest.configuration("late", Node.PATIENCE, Duration.ZERO)))
          .isInstanceOf(LockException.class).hasMessageContaining("provider is closed");
      assertThatThrownBy(client::ping)
          .isInstanceOfSatisfying(CoorddException.class, e -> assertThat(e.code()).isEqualTo("CLOSED"));
    });
  }
}
