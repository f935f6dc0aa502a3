package io.github.coordd;

import java.util.concurrent.atomic.AtomicReference;

/** The rules of docs/protocol.md, "How long a hold may be relied on". An ended lease stays ended. */
final class Lease {
  private record Term(Clock.Reading sent, long length) {
    long end() {
      return sent.mono() + length;
    }
  }

  private final AtomicReference<Term> term; // null once the lease has ended

  Lease(Clock.Reading sent, long length) {
    term = new AtomicReference<>(new Term(sent, length));
  }

  /** Returns 0 if another client may have the lock. */
  long left(Clock.Reading now) {
    Term valid = term.updateAndGet(t -> t != null && now.since(t.sent) < t.length ? t : null);
    return valid == null ? 0 : valid.length - now.since(valid.sent);
  }

  void renew(Clock.Reading sent, Clock.Reading received, long length) {
    left(received); // a late response must not revive the lease
    Term renewed = new Term(sent, length);
    term.updateAndGet(t -> t != null && renewed.end() > t.end() ? renewed : t);
  }

  void end() {
    term.set(null);
  }

  /** Moves a renewal up by less than a second, to the leader's beat. A negative offset is absent. */
  static long renewAfter(long interval, long offset) {
    return interval < 1000 || offset < 0 ? interval : interval - Math.floorMod(interval - offset, 1000);
  }
}
