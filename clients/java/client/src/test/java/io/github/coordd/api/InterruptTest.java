package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.coordd.Hold;
import io.github.coordd.JobOptions;
import io.github.coordd.LockOptions;
import io.github.coordd.Mutex;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class InterruptTest extends NodeFixture {
  private static final int INTERRUPTS = 1000;
  private static final int CALLERS_PER_FORM = 4;

  private interface Form {
    void call(String lock) throws InterruptedException;
  }

  private final AtomicInteger grants = new AtomicInteger();
  private final AtomicInteger canceled = new AtomicInteger();
  private final AtomicInteger keys = new AtomicInteger();
  private volatile boolean stopped;

  /** Each interrupt hits a random caller in whatever phase it is: a send, a wait, the work or the release. */
  @Test
  void randomInterruptsLeaveNoHolderOrWaiter() throws Exception {
    Map<String, Form> forms = Map.of(
        name + "-lock", lock -> workUnder(client.lock(lock)),
        name + "-free", lock -> workUnder(client.lock(lock, LockOptions.shared())),
        name + "-semaphore", lock -> workUnder(client.lock(lock, LockOptions.semaphore(2))),
        name + "-mutex", lock -> workUnder(client.mutex(lock)),
        name + "-election", lock -> client.election(lock).run("", hold -> work()),
        name + "-job", lock -> client.once(lock, JobOptions.key("key-" + keys.incrementAndGet()), job -> work()));
    List<Call<Void>> callers = new ArrayList<>();
    forms.forEach((lock, form) -> {
      for (int i = 0; i < CALLERS_PER_FORM; i++) {
        callers.add(new Call<>(() -> repeat(form, lock)));
      }
    });

    Random random = new Random();
    try {
      for (int i = 0; i < INTERRUPTS; i++) {
        callers.get(random.nextInt(callers.size())).interrupt();
        Thread.sleep(random.nextInt(15));
      }
    } finally {
      stopped = true;
    }
    for (Call<Void> caller : callers) {
      caller.get(); // a leaked hold blocks the other callers of its name
    }
    for (String lock : forms.keySet()) {
      awaitFree(lock); // before the client's close, which would release a leaked hold
    }
    assertTrue(grants.get() > 0 && canceled.get() > 0,
        "the callers had " + grants + " grants and " + canceled + " canceled calls, want some of each");
  }

  private Void repeat(Form form, String lock) {
    while (!stopped) {
      try {
        form.call(lock);
      } catch (InterruptedException e) {
        canceled.incrementAndGet();
      }
    }
    return null;
  }

  private void workUnder(Hold hold) throws InterruptedException {
    try (hold) {
      work();
    }
  }

  private void workUnder(Mutex mutex) throws InterruptedException {
    mutex.lockInterruptibly();
    try {
      work();
    } finally {
      mutex.unlock();
    }
  }

  private Void work() throws InterruptedException {
    grants.incrementAndGet();
    Thread.sleep(5);
    return null;
  }
}
