package io.github.coordd;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;

/**
 * The one lock of a client's state, its timers, and the threads of the program's callbacks. No code
 * blocks or calls the program under the lock. All methods except {@link #locked} require the lock.
 */
final class Scheduler {
  static final System.Logger LOG = System.getLogger("io.github.coordd");

  private static final int CALLBACK_THREADS = 2;
  private static final long CALLBACK_PATIENCE = 50;
  private static final long WARNING_INTERVAL = 1000;

  record Timer(long at, long number, Runnable task) {}

  private final ReentrantLock lock = new ReentrantLock();
  private final TreeSet<Timer> timers =
      new TreeSet<>(Comparator.comparingLong(Timer::at).thenComparingLong(Timer::number));
  private final ThreadPoolExecutor callbacks = Threads.pool("callback", CALLBACK_THREADS);
  private final Map<Object, Long> nextWarning = new HashMap<>();
  private List<Runnable> deferred = new ArrayList<>();
  private Thread thread;
  private long wakeAt;
  private long ranAt;
  private long numbers;
  private long idleTime = Threads.IDLE;
  private boolean watchesCallbacks;

  void locked(Runnable task) {
    // A virtual thread in the lock's queue would block the renewals behind it until it got a carrier.
    if (Threads.isVirtual()) {
      while (!lock.tryLock()) {
        Thread.yield();
      }
    } else {
      lock.lock();
    }
    try {
      task.run();
    } finally {
      List<Runnable> due = List.of();
      if (lock.getHoldCount() == 1 && !deferred.isEmpty()) {
        due = deferred;
        deferred = new ArrayList<>();
      }
      lock.unlock();
      due.forEach(Runnable::run);
    }
  }

  /** Runs a short task in this thread, once it has released the lock. */
  void defer(Runnable task) {
    deferred.add(task);
  }

  /** Runs a task under the lock, after a delay. */
  Timer after(long delay, Runnable task) {
    Timer timer = new Timer(Clock.now() + delay, numbers++, task);
    timers.add(timer);
    if (thread == null) {
      Thread started = Threads.daemon("timer", this::run);
      started.start();
      thread = started;
    } else if (timer.at < wakeAt) {
      LockSupport.unpark(thread);
    }
    return timer;
  }

  /** Like {@link #after}, for a timer that must not keep the thread of a closed client alive. */
  void unlessStopped(long delay, Runnable task) {
    if (idleTime > 0) {
      after(delay, task);
    }
  }

  void cancel(Timer timer) {
    if (timer != null) {
      timers.remove(timer);
    }
  }

  /** Runs code of the program in a callback thread. */
  void callback(Runnable task) {
    // The timer submits the task, so that no thread of the program uses the pool's locks.
    after(0, () -> {
      callbacks.execute(() -> logFailure("a callback", task));
      if (!watchesCallbacks) {
        watchCallbacks(-1);
      }
    });
  }

  /** Logs one warning per second and topic, because thousands of calls can share a cause. */
  void warn(Object topic, String message) {
    if (Clock.now() >= nextWarning.getOrDefault(topic, 0L)) {
      nextWarning.put(topic, Clock.now() + WARNING_INTERVAL);
      callback(() -> LOG.log(Level.WARNING, message));
    }
  }

  /** Drops the later timers, and lets the threads end as soon as they are idle. A late callback still runs. */
  void stop() {
    idleTime = 0;
    timers.removeIf(timer -> timer.at > Clock.now() + CALLBACK_PATIENCE);
    after(0, () -> callbacks.setKeepAliveTime(1, TimeUnit.MILLISECONDS));
  }

  static void logFailure(String subject, Runnable task) {
    try {
      task.run();
    } catch (Throwable e) {
      LOG.log(Level.WARNING, subject + " failed", e);
    }
  }

  /** Adds a thread while all are blocked, so that one callback cannot hide the loss of another lock. */
  private void watchCallbacks(long completedBefore) {
    long completed = callbacks.getCompletedTaskCount();
    watchesCallbacks = !callbacks.getQueue().isEmpty();
    if (!watchesCallbacks) {
      callbacks.setCorePoolSize(CALLBACK_THREADS);
      return;
    }
    if (completed == completedBefore) {
      callbacks.setCorePoolSize(callbacks.getPoolSize() + 1);
    }
    after(CALLBACK_PATIENCE, () -> watchCallbacks(completed));
  }

  private void run() {
    long[] sleep = {0}; // negative once the thread must end
    while (sleep[0] >= 0) {
      Thread.interrupted(); // an interrupt would end every sleep
      LockSupport.parkNanos(sleep[0] * 1_000_000);
      sleep[0] = 0;
      logFailure("a timer", () -> locked(() -> sleep[0] = runDueTimer()));
    }
  }

  private long runDueTimer() {
    long now = Clock.now();
    wakeAt = timers.isEmpty() ? ranAt + idleTime : timers.first().at;
    if (wakeAt > now) {
      return Math.min(wakeAt - now, Threads.IDLE);
    }
    if (timers.isEmpty()) {
      thread = null;
      return -1;
    }
    ranAt = now;
    timers.pollFirst().task.run();
    return 0;
  }
}
