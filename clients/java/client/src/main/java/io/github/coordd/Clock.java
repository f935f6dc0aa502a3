package io.github.coordd;

import java.util.concurrent.atomic.AtomicReference;
import java.util.function.LongSupplier;

/** The clocks of leases and timeouts. All times of this package are milliseconds. */
final class Clock {
  /** A time that never comes, and to which a duration can be added. */
  static final long NEVER = Long.MAX_VALUE / 4;
  static final Clock SYSTEM = new Clock(Clock::now, System::currentTimeMillis);

  private static final long ORIGIN = System.nanoTime();
  private static final long NOISE = 10;

  /** Both clocks count, because the monotonic clock may stop while the host is suspended. */
  record Reading(long mono, long wall) {
    long since(Reading earlier) {
      return Math.max(mono - earlier.mono, wall - earlier.wall);
    }
  }

  /** The wall clock's lead at its last step, and the sum of its backward steps. */
  private record Steps(long offset, long backward) {}

  private final AtomicReference<Steps> steps = new AtomicReference<>(new Steps(-NEVER, 0));
  private final LongSupplier monotonic;
  private final LongSupplier wallClock;

  Clock(LongSupplier monotonic, LongSupplier wallClock) {
    this.monotonic = monotonic;
    this.wallClock = wallClock;
  }

  static long now() {
    return (System.nanoTime() - ORIGIN) / 1_000_000;
  }

  /** Removes backward steps from the wall clock, so that a suspend after a step counts in full. */
  Reading read() {
    while (true) {
      Steps known = steps.get();
      long mono = monotonic.getAsLong();
      long wall = wallClock.getAsLong() + known.backward;
      if (monotonic.getAsLong() - mono > NOISE / 2) {
        continue; // a pause between the two clocks would look like a step
      }
      long step = wall - mono - known.offset;
      if (Math.abs(step) <= NOISE) {
        return new Reading(mono, wall);
      }
      steps.compareAndSet(known, new Steps(known.offset + Math.max(step, 0), known.backward - Math.min(step, 0)));
    }
  }
}
