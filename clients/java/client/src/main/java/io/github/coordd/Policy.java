package io.github.coordd;

import io.github.coordd.Failure.Kind;
import java.util.EnumSet;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;

/** How a call, wait or loop reacts to each kind of error. The requests of one wait share a policy. */
final class Policy {
  private enum Form { CALL, WAIT, LOOP, RENEWAL }

  private static final long[] THROTTLED_BACKOFFS = {50, 250, 1250};
  private static final long LOGIN_PATIENCE = 30_000; // a renewed certificate can arrive late
  private static final long WAIT_OVERRUN = 1700; // a wait may exceed its limit by 2 s
  private static final long RESTART_BACKOFF = 500;

  /** The end of the caller's time. */
  volatile long limit;
  /** The number of rejections by a rate limit. */
  int throttled;
  final String subject;

  private final Form form;
  private final Set<Kind> reported = EnumSet.noneOf(Kind.class);
  private long outageBegan = Clock.NEVER;
  private long loginRejected = Clock.NEVER;
  private boolean started;

  private Policy(Form form, String subject, long duration) {
    this.form = form;
    this.subject = subject;
    this.limit = Clock.now() + duration;
  }

  static Policy ofCall(long timeout) {
    return new Policy(Form.CALL, "the call", timeout);
  }

  static Policy ofWait(String name, long wait) {
    return new Policy(Form.WAIT, "the wait for \"" + name + "\"", wait);
  }

  static Policy ofCampaign(String name, long wait, boolean wasElected) {
    Policy policy = new Policy(Form.LOOP, "the campaign for \"" + name + "\"", wait);
    policy.started = wasElected;
    return policy;
  }

  /** A renewal retries until the cluster or the clock ends its hold. */
  static Policy ofRenewal() {
    return new Policy(Form.RENEWAL, "the renewal", Clock.NEVER);
  }

  boolean waits() {
    return form == Form.WAIT || form == Form.LOOP;
  }

  /** Returns when the last request must have ended. */
  long deadline() {
    return waits() ? limit + WAIT_OVERRUN : limit;
  }

  /** Returns the backoff before the same request is sent again, or NEVER if the request fails. */
  long retryAfter(Failure failure, long backoff, boolean loginWasAccepted) {
    long now = Clock.now();
    long delay = switch (failure.kind()) {
      case OUTAGE, BUSY -> backoff;
      case THROTTLED -> untilTurn(failure);
      case LOST, OTHER_CLUSTER -> Clock.NEVER;
      case LOGIN -> {
        loginRejected = Math.min(loginRejected, now);
        boolean retries = waits() && loginWasAccepted && now < loginRejected + LOGIN_PATIENCE;
        yield retries || form == Form.RENEWAL ? backoff : Clock.NEVER;
      }
      default -> form == Form.RENEWAL ? backoff : Clock.NEVER;
    };
    long end = failure.kind() == Kind.OUTAGE ? deadline() : limit;
    return now + delay < Math.min(end, Clock.NEVER) ? delay : Clock.NEVER;
  }

  /** Returns the backoff before an acquisition begins again with a new key, or NEVER if it fails. */
  long restartAfter(Failure failure) {
    long left = limit - Clock.now();
    if (left <= (waits() ? 0 : RESTART_BACKOFF)) {
      return Clock.NEVER;
    }
    if (failure.isLocked()) {
      return waits() ? 0 : Clock.NEVER; // one request waits for at most an hour
    }
    boolean restarts = failure.kind() == Kind.LOST || failure.kind() == Kind.QUOTA && form == Form.LOOP && started;
    return restarts ? Math.min(RESTART_BACKOFF, left) : Clock.NEVER;
  }

  /** Warns once per cause. An outage must first last for a timeout, so that a failover is silent. */
  void reportRetry(Failure failure, long timeout, Scheduler scheduler) {
    if (failure.kind() == Kind.OUTAGE) {
      outageBegan = Math.min(outageBegan, Clock.now());
      if (Clock.now() < outageBegan + timeout) {
        return;
      }
    }
    if (waits() && !failure.isLocked() && reported.add(failure.kind())) {
      scheduler.warn(failure.kind(), subject + " is delayed; retrying: " + failure.message());
    }
  }

  void onSuccess() {
    throttled = 0;
    started = true;
    outageBegan = Clock.NEVER;
    loginRejected = Clock.NEVER;
    reported.clear();
  }

  private long untilTurn(Failure failure) {
    long least = THROTTLED_BACKOFFS[Math.min(throttled, THROTTLED_BACKOFFS.length - 1)];
    throttled++;
    long delay = Math.max(failure.turn(), least) + 1;
    return delay + ThreadLocalRandom.current().nextLong(delay / 10);
  }
}
