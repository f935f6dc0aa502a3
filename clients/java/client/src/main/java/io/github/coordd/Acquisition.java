package io.github.coordd;

import com.google.gson.JsonObject;
import io.github.coordd.HookEvent.Kind;
import io.github.coordd.HookEvent.Mode;
import io.github.coordd.HookEvent.Outcome;
import java.util.UUID;
import java.util.function.Supplier;

/** Acquires a lock, a leadership or the lock of a job, in the caller's thread. */
final class Acquisition {
  private static final long MAX_REQUEST_WAIT = 3_600_000;

  final String name;
  final String path;
  final long ttl;
  final long minHold;
  /** The request's parameters, to which an election or a job adds its own. */
  final JsonObject parameters;
  Mode mode;
  Policy policy;
  /** The parameters that differ in each attempt. */
  Supplier<String> query = () -> "";
  boolean interruptible = true;
  /** The response with the grant, or with the mark of a completed job. */
  JsonObject response;

  private final Context context;
  private final boolean isJob;

  /** The collection is "locks", "elections" or "jobs". */
  Acquisition(Context context, String collection, String name, LockOptions options, long wait) {
    this.context = context;
    this.name = name;
    path = "/" + collection + "/" + Arguments.segment(name);
    isJob = collection.equals("jobs");
    mode = options.mode;
    minHold = options.minHold;
    ttl = Math.max(options.ttl == LockOptions.DEFAULT ? context.settings.ttl() : options.ttl, minHold);
    policy = wait > 0 ? Policy.ofWait(name, wait) : Policy.ofCall(context.settings.timeout());
    parameters = options.parameters();
    parameters.addProperty("owner", context.settings.owner());
    parameters.addProperty("ttl", Json.seconds(ttl));
    parameters.addProperty("keep_place", true);
  }

  /** Returns the hold, or null if a job's run is complete. */
  Hold run() throws InterruptedException {
    Span span = new Span(context.settings.hook(), Hook.Step.ACQUIRE, name, mode);
    Hold hold;
    context.acquisitions.incrementAndGet();
    try {
      hold = policy.waits() ? acquireInTurn() : acquire();
    } catch (InterruptedException | RuntimeException e) {
      span.end(Kind.ACQUIRE, Span.outcomeOf(e), e);
      throw e;
    } finally {
      context.acquisitions.decrementAndGet();
    }
    span.key = isJob ? Json.text(response, "key") : null;
    if (hold == null) {
      span.end(Kind.ACQUIRE, Outcome.SKIPPED, null);
      return null;
    }
    span.fence = hold.fence();
    span.end(Kind.ACQUIRE, Outcome.ACQUIRED, null);
    Span held = new Span(context.settings.hook(), Hook.Step.HOLD, name, mode);
    held.fence = span.fence;
    held.key = span.key;
    hold.reportTo(held);
    return hold;
  }

  private Hold acquireInTurn() throws InterruptedException {
    LocalQueues.Queue queue = context.localQueues.join(name);
    boolean hasPlace = false;
    try {
      hasPlace = interruptible ? queue.enter(policy.limit) : Threads.uninterruptibly(() -> queue.enter(policy.limit));
      return acquire(); // also at the limit, because only the cluster knows whether the lock is free
    } finally {
      context.localQueues.leave(name, hasPlace);
    }
  }

  private Hold acquire() throws InterruptedException {
    long delay = 0;
    while (true) {
      Call call = request();
      Call.Result result = send(call, delay);
      Failure failure = result.failure();
      if (failure == null) {
        response = result.body();
        if (isJob && Json.text(response, "state").equals("DONE")) {
          return null;
        }
        // After a retry, a duplicate may still be in flight, and must find the grant.
        String spentKey = call.uncertain ? null : call.headers.get("Idempotency-Key");
        Hold hold = new Hold(context, this, result, spentKey);
        failure = start(hold, result);
        if (failure == null) {
          return hold;
        }
      }
      delay = policy.restartAfter(failure);
      if (delay == Clock.NEVER) {
        throw failure.toException();
      }
      Failure cause = failure;
      context.scheduler.locked(() -> policy.reportRetry(cause, context.settings.timeout(), context.scheduler));
    }
  }

  /** Creates a request with a new key. Its retries repeat all parameters, including the wait. */
  private Call request() {
    long wait = policy.waits() ? Math.max(1, Math.min(policy.limit - Clock.now(), MAX_REQUEST_WAIT)) : 0;
    JsonObject body = parameters.deepCopy();
    body.addProperty("wait", Json.seconds(wait));
    String key = UUID.randomUUID().toString();
    Call call = new Call(Lane.ORDINARY, "POST", path, body, isJob ? "state" : "token", policy);
    call.query = query;
    call.pollTtl = policy.waits() ? ttl : 0;
    call.withdraw = () -> {
      Policy untilExpiry = Policy.ofCall(Math.max(ttl, context.settings.timeout()));
      Call withdrawal = new Call(Lane.RELEASE, "DELETE", path, body, "state", untilExpiry);
      withdrawal.query = query;
      context.release(name, withdrawal.header("Idempotency-Key", key));
    };
    return call.header("Idempotency-Key", key);
  }

  /** Starts the renewals, or releases the grant and returns why it cannot be used. */
  private Failure start(Hold hold, Call.Result grant) throws InterruptedException {
    boolean started = false;
    try {
      long lease = Json.millis(response, "expires_in");
      // The lease counts from the request, so a wait has used a part of it. A grant without any time left
      // is never renewed, because its job may have run since.
      boolean due = lease > 0 && Clock.SYSTEM.read().since(grant.sent()) > lease / 3;
      Call.Result first = due ? send(hold.renewal(policy, Clock.now() + lease), 0) : grant;
      started = first.failure() == null && hold.start(first);
      if (started || first.failure() != null) {
        return first.failure();
      }
      return context.isClosing() ? Failure.CLOSED
          : Failure.of(Failure.Kind.LOST, "NOT_HELD", "the lock \"" + name + "\" ended before its first use");
    } finally {
      if (!started) {
        hold.discard(isJob);
      }
    }
  }

  private Call.Result send(Call call, long delay) throws InterruptedException {
    if (interruptible && Thread.interrupted()) {
      throw new InterruptedException();
    }
    context.transport.submit(call, delay);
    return interruptible ? context.transport.await(call) : call.future.join();
  }
}
