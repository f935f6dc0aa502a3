package io.github.coordd;

import com.google.gson.JsonObject;
import io.github.coordd.Failure.Kind;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;

/** Retries calls until they have a result. Methods that do not take the scheduler's lock require it. */
final class Transport {
  private static final long MIN_BACKOFF = 10;
  private static final long MAX_BACKOFF = 500;
  private static final long STALL = 250;
  private static final long RECHECK = 200;
  private static final int BALANCER_ATTEMPTS = 5; // one address may lead to several clusters

  final Router router;

  private final Scheduler scheduler;
  private final Lanes lanes;
  private final long timeout;
  private final Set<Call> calls = new HashSet<>();
  private long ranks;
  private boolean closing;
  private boolean closed;

  Transport(Settings settings, Scheduler scheduler) {
    this.scheduler = scheduler;
    timeout = settings.timeout();
    router = new Router(settings.endpoints());
    lanes = new Lanes(settings, this, scheduler);
  }

  /** Makes a call. An interrupt cancels it. */
  Call.Result run(Call call) throws InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
    submit(call, 0);
    return await(call);
  }

  void submit(Call call, long delay) {
    scheduler.locked(() -> {
      if (closed || closing && call.lane != Lane.RELEASE) {
        fail(call, Failure.CLOSED);
        return;
      }
      calls.add(call);
      call.rank = call.lane == Lane.RENEWAL ? call.leaseEnd : ranks++;
      watchDeadline(call);
      enqueue(call, delay);
      lanes.dispatch();
    });
  }

  /**
   * Returns the result of a call. The client's timer enforces the deadline, because canceled timed waits of
   * virtual threads can stall all timers of JDK 25 before 25.0.3.
   */
  Call.Result await(Call call) throws InterruptedException {
    try {
      return call.future.get();
    } catch (ExecutionException e) {
      throw new IllegalStateException(e);
    } catch (InterruptedException e) {
      abandon(call);
      throw e;
    }
  }

  /** Returns the result of a call, or null after the timeout. The call then continues. */
  CompletableFuture<Call.Result> withinTimeout(Call call) {
    CompletableFuture<Call.Result> bounded = call.future.copy();
    call.callerTimer = scheduler.after(timeout, () -> scheduler.defer(() -> bounded.complete(null)));
    return bounded;
  }

  /** Cancels a call whose result no caller will read. */
  void abandon(Call call) {
    scheduler.locked(() -> {
      if (!call.isDone()) {
        fail(call, Failure.CANCELED);
      } else if (call.result.failure() == null) {
        call.withdraw.run();
      }
    });
  }

  /** Fails all calls except releases, which {@link #close} ends. */
  void beginClose() {
    closing = true;
    List.copyOf(calls).stream().filter(call -> call.lane != Lane.RELEASE).forEach(call -> fail(call, Failure.CLOSED));
  }

  boolean isIdle() {
    return calls.isEmpty();
  }

  void close() {
    closed = true;
    List.copyOf(calls).forEach(call -> fail(call, Failure.CLOSED));
    lanes.close();
  }

  /** Ends the time of a call in a lane. A backlog is no outage, so it does not count against the timeout. */
  void onDequeued(Call call) {
    if (!call.policy.waits() && router.servedAt > call.queuedAt) {
      call.policy.limit += router.servedAt - call.queuedAt;
    }
    call.queuedAt = Clock.NEVER;
  }

  void onResponse(Exchange exchange, Call call, int status, JsonObject body) {
    boolean queued = status == 202 && call.pollTtl > 0 && Json.text(body, "state").equals("QUEUED");
    if (!queued && !(status == 200 && body.has(call.field))) {
      Failure failure = Failure.ofResponse(status, body);
      onFailure(exchange, call, failure);
      router.record(exchange.route, failure);
      return;
    }
    router.record(exchange.route, null);
    call.inFlight = false;
    if (call.isDone()) {
      return;
    }
    call.policy.onSuccess();
    if (!queued) {
      finish(call, new Call.Result(body, exchange.sent, null));
      return;
    }
    call.hasPlace = true;
    call.hasPolled |= call.lane.polls();
    call.lane = call.hasPolled ? Lane.LONG_POLL : Lane.SHORT_POLL;
    call.lastFailure = null;
    call.failures.clear();
    call.misdirected = 0;
    call.timeouts = 0;
    call.retries = 0;
    if (Clock.now() >= call.policy.limit) {
      fail(call, Failure.waitTimeout(call.policy.subject));
    } else {
      enqueue(call, 0);
    }
  }

  void onFailure(Exchange exchange, Call call, Failure reported) {
    Failure failure = reported.kind() == Kind.FOREIGN && router.hasReachedCoordd
        ? Failure.outage(call.inFlight, reported.message(), reported.cause()) : reported;
    call.uncertain |= call.inFlight && failure.isUncertain();
    call.inFlight = false;
    if (call.isDone()) {
      return;
    }
    call.hasPlace &= !failure.code().equals("WAIT_TIMEOUT");
    call.lastFailure = failure;
    if (failure.blamesRoute()) {
      call.failures.put(exchange.endpoint, failure);
    }
    long delay = retryDelay(call, failure);
    if (delay == Clock.NEVER) {
      fail(call, call.explain(failure));
      return;
    }
    call.policy.reportRetry(call.explain(failure), timeout, scheduler);
    call.retries++;
    if (call.lane.polls()) {
      call.lane = Lane.ORDINARY; // a quick response shows that the outage has ended
    }
    enqueue(call, delay);
  }

  /** Sends a call again whose attempt the client itself has ended. */
  void resend(Call call) {
    call.uncertain |= call.inFlight;
    call.inFlight = false;
    enqueue(call, 0);
  }

  private long retryDelay(Call call, Failure failure) {
    boolean misdirected = failure.kind() == Kind.OTHER_CLUSTER || failure.kind() == Kind.FOREIGN;
    call.misdirected = misdirected ? call.misdirected + 1 : 0;
    if (misdirected) {
      int attempts = router.routes() + (failure.kind() == Kind.FOREIGN ? 0 : BALANCER_ATTEMPTS);
      boolean everywhere = call.misdirected >= attempts && call.failures.size() == router.endpoints.size();
      return everywhere || Clock.now() >= call.policy.deadline() ? Clock.NEVER : 0;
    }
    long longest = Math.min(MIN_BACKOFF << Math.min(call.retries, 6), MAX_BACKOFF);
    boolean atOnce = failure.kind() == Kind.OUTAGE && call.retries == 0;
    long backoff = atOnce ? 0 : ThreadLocalRandom.current().nextLong(longest / 2, longest);
    return call.policy.retryAfter(failure, backoff, router.loginWasAccepted);
  }

  private void enqueue(Call call, long delay) {
    if (delay > 0) {
      scheduler.after(delay, () -> {
        enqueue(call, 0);
        lanes.dispatch();
      });
    } else if (!call.isDone()) {
      lanes.add(call);
    }
  }

  private void watchDeadline(Call call) {
    if (call.policy.deadline() < Clock.NEVER) {
      call.timer = scheduler.after(Math.max(call.policy.deadline() - Clock.now(), RECHECK), () -> expire(call));
    }
  }

  private void expire(Call call) {
    if (call.queuedAt != Clock.NEVER) {
      onDequeued(call);
      call.queuedAt = Clock.now();
    }
    // After a stall of the process, the response may be waiting in its socket.
    if (Clock.now() < call.policy.deadline() || Clock.now() > call.timer.at() + STALL) {
      watchDeadline(call);
    } else if (call.lastFailure != null) {
      fail(call, call.explain(call.lastFailure));
    } else if (call.policy.waits() && router.servedAt >= call.policy.limit) {
      fail(call, Failure.waitTimeout(call.policy.subject));
    } else {
      String cause = router.failure == null ? "no response from " + router.endpoint() : router.failure.message();
      fail(call, Failure.outage(true, call.policy.subject + " timed out: " + cause, null));
    }
  }

  private void fail(Call call, Failure failure) {
    // The withdrawal comes first, so that a close finds it.
    if (call.inFlight || call.uncertain || call.hasPlace) {
      call.withdraw.run();
    }
    finish(call, new Call.Result(null, null, failure));
  }

  private void finish(Call call, Call.Result result) {
    call.result = result;
    calls.remove(call);
    scheduler.cancel(call.timer);
    scheduler.cancel(call.callerTimer);
    scheduler.defer(() -> call.future.complete(result));
  }
}
