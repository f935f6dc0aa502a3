package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.coordd.Election;
import io.github.coordd.Hold;
import io.github.coordd.LockLostException;
import java.io.IOException;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

class ElectionTest extends NodeFixture {
  private final BlockingQueue<Hold> terms = new LinkedBlockingQueue<>();

  @Test
  void leaderIsVisibleWhileFunctionRuns() throws Exception {
    Election seenByRival = rival.election(name);
    assertEquals(Optional.empty(), seenByRival.leader());
    String value = "größe 1+1 & 100%";
    String result = client.election(name).run(value, hold -> {
      assertEquals(Optional.of(new Election.Leader("client", value, hold.fence())), seenByRival.leader());
      return "result";
    });
    assertEquals("result", result);
    assertEquals(Optional.empty(), seenByRival.leader());
  }

  @Test
  void failureEndsLeadership() throws Exception {
    IOException failure = new IOException("the function failed");
    assertSame(failure, assertThrows(IOException.class, () -> client.election(name).run("", hold -> {
      throw failure;
    })));
    assertFree();
  }

  @Test
  void lossInterruptsFunctionAndCampaignsAgain() throws Exception {
    Call<Void> leader = new Call<>(() -> client.election(name, RENEWED_SOON).run("", hold -> {
      terms.add(hold);
      return sleepUntilInterrupted();
    }));
    node.forceRelease(Call.take(terms, "the first term"));
    assertHeldBy(Call.take(terms, "the second term"));
    leader.interrupt();
    leader.failsWith(InterruptedException.class);
    assertFree();
  }

  @Test
  void plannedStopRenewsUntilFunctionReturns() throws Exception {
    Call<String> leader = new Call<>(() -> client.election(name, RENEWED_SOON).run("", hold -> {
      terms.add(hold);
      assertThrows(InterruptedException.class, NodeFixture::sleepUntilInterrupted);
      assertOutlastsTtl(hold);
      return "stopped";
    }));
    Call.take(terms, "the term");
    leader.interrupt();
    assertEquals("stopped", leader.get());
    assertTrue(leader.endedInterrupted(), "run cleared the interrupt flag, want it set");
    assertFree();
  }

  @Test
  void lossDuringPlannedStopThrows() throws Exception {
    Call<Void> leader = new Call<>(() -> client.election(name).run("", hold -> {
      terms.add(hold);
      assertThrows(InterruptedException.class, NodeFixture::sleepUntilInterrupted);
      node.forceRelease(hold);
      return null;
    }));
    Call.take(terms, "the term");
    leader.interrupt();
    leader.failsWith(LockLostException.class);
  }

  @Test
  void interruptEndsCampaign() throws Exception {
    rival.lock(name);
    Call<Boolean> standby = new Call<>(() -> client.election(name).run("", terms::add));
    awaitWaiters(1);
    standby.interrupt();
    standby.failsWith(InterruptedException.class);
    awaitWaiters(0);
    assertEquals(0, terms.size(), "the terms of the standby");
  }
}
