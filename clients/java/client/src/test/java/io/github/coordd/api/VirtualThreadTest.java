package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import io.github.coordd.Hold;
import io.github.coordd.conformance.Callers;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Isolated;

@Isolated("occupies the carriers that the other tests' callers need")
class VirtualThreadTest extends NodeFixture {
  private volatile boolean stopped;

  @Test
  void renewalsContinueWhileAllCarriersAreBusy() throws Exception {
    assumeTrue(Callers.areVirtual(), "the JDK has no virtual threads");
    Hold hold = new Call<>(() -> client.lock(name, RENEWED_SOON)).get();
    int carriers = Runtime.getRuntime().availableProcessors();
    AtomicInteger running = new AtomicInteger();
    try {
      for (int i = 0; i < 2 * carriers; i++) {
        Callers.start(() -> {
          running.incrementAndGet();
          while (!stopped) {
            Thread.onSpinWait();
          }
        });
      }
      Call.await("all carriers to be busy", () -> running.get() >= carriers);
      assertOutlastsTtl(hold);
      assertTrue(running.get() < 2 * carriers, "all " + running + " virtual threads ran, want some without a carrier");
    } finally {
      stopped = true;
    }
  }
}
