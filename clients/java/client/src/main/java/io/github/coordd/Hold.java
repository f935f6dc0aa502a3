package io.github.coordd;

import com.google.gson.JsonObject;
import io.github.coordd.HookEvent.Kind;
import io.github.coordd.HookEvent.Outcome;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/**
 * One grant of a lock, which the client renews until {@link #close}. A hold is not reentrant, and belongs
 * to no thread. A lost hold stays lost.
 */
public final class Hold implements AutoCloseable {
  private static final long MAX_SLEEP = 5000; // timers stop while the host is suspended
  private static final long MIN_RENEWAL_INTERVAL = 20; // the leases shrink before maxHold

  private final Context context;
  private final Scheduler scheduler;
  private final String name;
  private final String path;
  private final long fence;
  private final String token;
  private final String spentKey;
  private final long ttl;
  private final long earliestRelease;
  private final AtomicInteger runningCallbacks = new AtomicInteger();
  private volatile Lease lease;
  private volatile Failure loss;
  private volatile boolean closed;
  private volatile Span span;

  // The scheduler's lock guards the remaining fields.
  private final List<Consumer<LockLostException>> callbacks = new ArrayList<>(0);
  private Clock.Reading renewed;
  private long renewAfter;
  private Call renewal;
  private Scheduler.Timer timer;
  private boolean released;

  Hold(Context context, Acquisition acquisition, Call.Result grant, String spentKey) {
    this.context = context;
    this.spentKey = spentKey;
    scheduler = context.scheduler;
    name = acquisition.name;
    path = acquisition.path;
    ttl = acquisition.ttl;
    earliestRelease = Clock.now() + acquisition.minHold;
    fence = Long.parseUnsignedLong(Json.text(grant.body(), "fence"));
    token = Json.text(grant.body(), "token");
  }

  /** Returns the name of the lock, election or job. */
  public String name() {
    return name;
  }

  /** Returns the fencing token, which rises with each grant. Pass it to the protected resource. */
  public long fence() {
    return fence;
  }

  /** Reports whether the hold is neither lost nor closed. The check reads the clocks, and sends no request. */
  public boolean isValid() {
    return left() > 0;
  }

  /** Throws {@link LockLostException} unless the hold is valid. */
  public void check() {
    if (!isValid()) {
      throw lostException();
    }
  }

  /** Returns how long the hold is valid without another renewal, or zero. */
  public Duration remaining() {
    return Duration.ofMillis(left());
  }

  /** Calls a function once in a thread of the client when the hold is lost, or now if it is already lost. */
  public void onLost(Consumer<LockLostException> callback) {
    Objects.requireNonNull(callback, "callback");
    scheduler.locked(() -> {
      callbacks.add(callback);
      if (loss != null) {
        signal();
      }
    });
  }

  /**
   * Releases the lock. An interrupt does not end the call, and the flag stays set. During an outage, the
   * call returns after the client's timeout, and the release continues in the background.
   *
   * @throws LockLostException if the hold was lost before, so that another holder may have overlapped
   */
  @Override
  public void close() {
    finish(release());
  }

  @Override
  public String toString() {
    return "Hold[name=" + name + ", fence=" + fence + "]";
  }

  Call renewal(Policy policy, long leaseEnd) {
    Call call = new Call(Lane.RENEWAL, "PUT", path, null, "expires_in", policy);
    call.leaseEnd = leaseEnd;
    return call.header("Coordd-Token", token);
  }

  /** Starts the lease and its renewals, and reports whether the hold can be used. */
  boolean start(Call.Result first) {
    lease = new Lease(first.sent(), Json.millis(first.body(), "expires_in"));
    scheduler.locked(() -> {
      closed = context.isClosing() || lease.left(Clock.SYSTEM.read()) == 0;
      if (!closed) {
        context.holds.add(this);
        extend(first);
      }
    });
    return !closed;
  }

  /** Sets the receiver of the hold's event, which may already be due. */
  void reportTo(Span receiver) {
    span = receiver;
    if (loss != null) {
      report();
    }
  }

  /** Releases a grant that the caller never received. */
  void discard(boolean isJob) {
    context.release(name, isJob ? failure("start canceled") : release());
  }

  /** Records the failure of a job, and releases its lock. */
  void fail(String reason) {
    finish(failure(reason));
  }

  /** Marks a job's run and releases its lock, in one request. Returns null, or why the mark is unconfirmed. */
  Failure complete(JsonObject parameters) {
    Call done = request("POST", "/done", parameters, left());
    Runnable send = () -> {
      if (loss == null) {
        context.transport.submit(done, 0);
      } else {
        releaseOnce(failure("LockLost"));
      }
    };
    if (!stop(send) || loss != null) {
      report();
      return Failure.of(Failure.Kind.LOST, "NOT_HELD", lostException().getMessage());
    }
    Failure failure = done.future.join().failure();
    if (failure != null && failure.endsHold()) {
      scheduler.locked(() -> recordLoss(failure));
    } else if (failure != null) {
      boolean rejected = failure.kind() != Failure.Kind.OUTAGE;
      context.release(name, rejected ? failure("mark rejected: " + failure.code()) : release());
    }
    report();
    return failure;
  }

  void loseToClose() {
    left();
    lose(Failure.CLOSED);
  }

  boolean wasSignaled() {
    return runningCallbacks.get() == 0;
  }

  void releaseForClose() {
    scheduler.locked(() -> releaseOnce(release()));
    report();
  }

  private long left() {
    if (closed) {
      return 0;
    }
    long left = lease.left(Clock.SYSTEM.read());
    if (left == 0 && loss == null) {
      scheduler.locked(() -> {
        Failure last = renewal == null || renewal.lastFailure == null ? null : renewal.explain(renewal.lastFailure);
        String cause = last == null ? "" : "; the renewal failed: " + last.message();
        lose(new Failure(Failure.Kind.LOST, "NOT_HELD", "its lease ended" + cause, 0, null));
      });
    }
    return left;
  }

  private void extend(Call.Result result) {
    long length = Json.millis(result.body(), "expires_in");
    lease.renew(result.sent(), Clock.SYSTEM.read(), length);
    renewed = result.sent();
    long offset = Json.millis(result.body(), "renew_offset");
    renewAfter = Math.max(MIN_RENEWAL_INTERVAL, Lease.renewAfter(length / 3, offset));
    watch();
  }

  /** Renews when due, and ends the hold with its lease, even while a renewal is in flight. */
  private void watch() {
    scheduler.cancel(timer);
    long left = left();
    if (left == 0) {
      return;
    }
    long untilRenewal = renewAfter - Clock.SYSTEM.read().since(renewed);
    if (untilRenewal <= 0 && renewal == null) {
      renewal = renewal(Policy.ofRenewal(), Clock.now() + left);
      renewal.future.thenAccept(result -> scheduler.locked(() -> onRenewal(result)));
      context.transport.submit(renewal, 0);
    }
    timer = scheduler.after(Math.min(renewal == null ? untilRenewal : left, Math.min(left, MAX_SLEEP)), this::watch);
  }

  private void onRenewal(Call.Result result) {
    renewal = null;
    if (result.failure() == null) {
      extend(result);
    } else {
      lose(result.failure());
    }
  }

  private void lose(Failure cause) {
    if (closed || loss != null) {
      return;
    }
    recordLoss(cause);
    stopRenewals();
    if (cause != Failure.CLOSED) {
      scheduler.warn(Kind.LOSS, lostException().getMessage());
      scheduler.callback(this::report);
    }
  }

  private void recordLoss(Failure cause) {
    loss = cause;
    lease.end();
    signal();
  }

  private void signal() {
    for (Consumer<LockLostException> callback : callbacks) {
      runningCallbacks.incrementAndGet();
      scheduler.callback(() -> {
        Scheduler.logFailure("an onLost callback", () -> callback.accept(lostException()));
        runningCallbacks.decrementAndGet();
      });
    }
    callbacks.clear();
  }

  private void stopRenewals() {
    context.holds.remove(this);
    scheduler.cancel(timer);
    if (renewal != null) {
      context.transport.abandon(renewal);
    }
  }

  /**
   * Ends the holder's use of the hold, and reports whether this call did so. The last request is submitted
   * in the same step, so that a closing client finds either the hold or the request.
   */
  private boolean stop(Runnable submit) {
    AtomicBoolean first = new AtomicBoolean();
    scheduler.locked(() -> {
      if (!closed) {
        left();
        closed = true;
        stopRenewals();
        submit.run();
        first.set(true);
      }
    });
    return first.get();
  }

  private void finish(Call call) {
    AtomicReference<CompletableFuture<Call.Result>> response = new AtomicReference<>();
    Runnable submit = () -> {
      // After a loss, the cluster may still count the hold, but the caller need not wait for an outage to end.
      if (loss == null && Clock.now() >= earliestRelease) {
        response.set(context.transport.withinTimeout(call));
      }
      releaseOnce(call);
    };
    if (!stop(submit)) {
      return;
    }
    Call.Result result = response.get() == null ? null : response.get().join();
    boolean revoked = result != null && result.failure() != null && result.failure().endsHold();
    // After the lease, the lock may have expired when the work was already complete.
    if (revoked && lease.left(Clock.SYSTEM.read()) > 0) {
      scheduler.locked(() -> recordLoss(result.failure()));
    }
    report();
    if (loss != null) {
      throw lostException();
    }
  }

  private void releaseOnce(Call call) {
    long delay = earliestRelease - Clock.now();
    if (!released && delay > 0) {
      scheduler.unlessStopped(delay, () -> context.release(name, call));
    } else if (!released) {
      context.release(name, call);
    }
    released = true;
  }

  private Call release() {
    return request("DELETE", "", null, ttl);
  }

  private Call failure(String reason) {
    return request("POST", "/fail", Json.of("reason", reason), ttl);
  }

  private Call request(String method, String suffix, JsonObject body, long retryTime) {
    long deferral = Math.max(0, earliestRelease - Clock.now());
    Policy policy = Policy.ofCall(deferral + Math.max(retryTime, context.settings.timeout()));
    Call call = new Call(Lane.RELEASE, method, path + suffix, body, "state", policy);
    return call.header("Coordd-Token", token).header("Idempotency-Release", spentKey);
  }

  /** The holder sees a closed client as a loss, but the hook receives the release that follows. */
  private void report() {
    if (span != null && (loss == null || loss == Failure.CLOSED)) {
      span.end(Kind.RELEASE, Outcome.RELEASED, null);
    } else if (span != null) {
      span.end(Kind.LOSS, Outcome.LOST, lostException());
    }
  }

  /** Returns a new exception each time, because try-with-resources cannot suppress an exception with itself. */
  private LockLostException lostException() {
    Failure cause = loss;
    return cause == null ? new LockLostException("the lock \"" + name + "\" was released", null)
        : new LockLostException("the lock \"" + name + "\" is lost: " + cause.message(), cause.cause());
  }
}
