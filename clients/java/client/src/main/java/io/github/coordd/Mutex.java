package io.github.coordd;

import java.util.Map;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/**
 * A lock that is reentrant per thread. All mutexes of a client with the same name are the same lock. An
 * exclusive holder can also enter as a reader, but an upgrade throws {@link IllegalStateException}. An
 * outage throws {@link UnavailableException}, also from {@code tryLock}.
 */
public final class Mutex implements Lock {
  record Owner(Thread thread, String name) {}

  static final class Entry {
    private final Hold hold;
    private final LockOptions options;
    private long depth = 1;

    Entry(Hold hold, LockOptions options) {
      this.hold = hold;
      this.options = options;
    }
  }

  private final Context context;
  private final Map<Owner, Entry> entries;
  private final String name;
  private final LockOptions options;

  Mutex(Context context, Map<Owner, Entry> entries, String name, LockOptions options) {
    this.context = context;
    this.entries = entries;
    this.name = Arguments.name("name", name);
    this.options = Objects.requireNonNull(options, "options");
  }

  /** Waits for the lock, and keeps its place after an interrupt. Reentry after a loss throws. */
  @Override
  public void lock() {
    Threads.uninterruptibly(() -> enter(options.waitOr(Clock.NEVER), false));
  }

  @Override
  public void lockInterruptibly() throws InterruptedException {
    enter(options.waitOr(Clock.NEVER), true);
  }

  @Override
  public boolean tryLock() {
    return Threads.uninterruptibly(() -> tryEnter(0, false));
  }

  @Override
  public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
    return tryEnter(Math.max(0, Math.min(unit.toMillis(time), Clock.NEVER)), true);
  }

  /** Leaves the lock. The outermost call releases it, and throws {@link LockLostException} after a loss. */
  @Override
  public void unlock() {
    Entry entry = requireEntry();
    entry.depth--;
    if (entry.depth == 0) {
      entries.remove(owner());
      entry.hold.close();
    }
  }

  /** Returns the hold of the current thread, which has the fencing token. */
  public Hold hold() {
    return requireEntry().hold;
  }

  /** Throws {@link UnsupportedOperationException}. */
  @Override
  public Condition newCondition() {
    throw new UnsupportedOperationException("a distributed lock has no conditions");
  }

  private boolean tryEnter(long wait, boolean interruptible) throws InterruptedException {
    try {
      return enter(wait, interruptible);
    } catch (LockedException e) {
      return false;
    }
  }

  private boolean enter(long wait, boolean interruptible) throws InterruptedException {
    if (interruptible && Thread.interrupted()) {
      throw new InterruptedException();
    }
    Entry entry = entries.get(owner());
    if (entry != null) {
      entry.hold.check();
      if (!entry.options.covers(options)) {
        throw new IllegalStateException("the thread would wait for itself: it holds \"" + name + "\" as "
            + entry.options.mode + ", and must unlock before it requests another mode or more permits");
      }
      entry.depth++;
      return true;
    }
    Acquisition acquisition = new Acquisition(context, "locks", name, options, wait);
    acquisition.interruptible = interruptible;
    entries.put(owner(), new Entry(acquisition.run(), options));
    return true;
  }

  private Entry requireEntry() {
    Entry entry = entries.get(owner());
    if (entry == null) {
      throw new IllegalMonitorStateException("the current thread does not hold the lock \"" + name + "\"");
    }
    return entry;
  }

  private Owner owner() {
    return new Owner(Thread.currentThread(), name);
  }
}
