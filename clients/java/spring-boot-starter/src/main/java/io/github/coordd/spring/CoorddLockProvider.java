package io.github.coordd.spring;

import io.github.coordd.Coordd;
import io.github.coordd.CoorddException;
import io.github.coordd.Hold;
import io.github.coordd.LockOptions;
import java.lang.System.Logger.Level;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;

/**
 * Runs ShedLock's tasks under coordd locks. The provider interrupts the thread that acquired a lock
 * shortly before {@code lockAtMostFor}, at a loss, and at shutdown. A task that ignores the
 * interrupt can overlap with the next one, so pass the {@linkplain #currentHold fencing token} to
 * the resource.
 */
public final class CoorddLockProvider implements LockProvider, AutoCloseable {
  private static final System.Logger LOG = System.getLogger("io.github.coordd");

  // A shorter limit leaves no time between the request and the margin. The node rejects a longer one.
  private static final Duration MIN_LIMIT = Duration.ofSeconds(1);
  private static final Duration MAX_LIMIT = Duration.ofDays(100 * 365);
  private static final Duration MIN_MARGIN = Duration.ofMillis(500);
  private static final Duration MAX_MARGIN = Duration.ofMinutes(1);
  private static final Duration MAX_AT_LEAST = Duration.ofHours(24);
  private static final Duration WAIT_BEFORE_INTERRUPT = Duration.ofSeconds(2);
  private static final Duration WAIT_AFTER_INTERRUPT = Duration.ofSeconds(5);
  private static final int MAX_NAME_BYTES = 512;

  private final Coordd client;
  private final ScheduledThreadPoolExecutor timer;
  // In the order of their requests. The list's monitor guards it, closed, and the tasks' flags.
  private final List<Task> tasks = new ArrayList<>();
  private boolean closed;

  /**
   * Creates a provider.
   *
   * @param client the client, which the caller must close after the provider
   */
  public CoorddLockProvider(Coordd client) {
    this.client = Objects.requireNonNull(client, "client");
    CustomizableThreadFactory threads = new CustomizableThreadFactory("coordd-shedlock-");
    threads.setDaemon(true);
    // The thread ends when it is idle, so the timer needs no shutdown.
    timer = new ScheduledThreadPoolExecutor(1, threads);
    timer.setKeepAliveTime(15, TimeUnit.SECONDS);
    timer.allowCoreThreadTimeOut(true);
    timer.setRemoveOnCancelPolicy(true);
  }

  /**
   * Tries the lock once.
   *
   * @return the lock, or nothing if the cluster reported another holder
   * @throws LockException if the result is unknown, as in an outage, or if the cluster rejects the request
   * @throws IllegalArgumentException if {@code lockAtLeastFor} exceeds 24 hours
   */
  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    String name = lockName(configuration.getName());
    Duration atLeast = configuration.getLockAtLeastFor();
    if (atLeast.compareTo(MAX_AT_LEAST) > 0) {
      throw new IllegalArgumentException(
          "lockAtLeastFor of " + name + " is " + atLeast + ", above the limit of 24 hours: use Coordd.once");
    }
    Duration limit = clamp(configuration.getLockAtMostFor(), MIN_LIMIT, MAX_LIMIT);
    LockOptions options = LockOptions.exclusive().maxHold(limit);
    if (atLeast.compareTo(Duration.ZERO) > 0) {
      options = options.minHold(atLeast);
    }
    Task task = register(name);
    boolean started = false;
    try {
      // The node counts the limit from the grant, which cannot precede the request.
      long requested = System.nanoTime();
      Optional<Hold> hold = client.tryLock(name, options);
      if (hold.isEmpty()) {
        return Optional.empty();
      }
      Duration margin = clamp(limit.dividedBy(10), MIN_MARGIN, MAX_MARGIN);
      task.start(hold.get(), limit.minus(margin).minusNanos(System.nanoTime() - requested));
      started = true;
      return Optional.of(task);
    } catch (CoorddException e) {
      throw new LockException("failed to acquire the lock " + name + ": " + e.getMessage(), e);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new LockException("interrupted while acquiring the lock " + name, e);
    } finally {
      if (!started) {
        task.unlock();
      }
    }
  }

  /**
   * Returns the hold of the current thread's task, for its fencing token and its checks. Do not close it.
   *
   * @return the hold of the innermost lock
   * @throws IllegalStateException if the thread runs no task of this provider
   */
  public Hold currentHold() {
    synchronized (tasks) {
      return tasks.stream().filter(Task::isCurrent).reduce((outer, inner) -> inner).map(task -> task.hold)
          .orElseThrow(() -> new IllegalStateException(
              "this thread holds no lock: call a @SchedulerLock method through its bean, with @EnableSchedulerLock"));
    }
  }

  /** Rejects new tasks, interrupts the running ones, and waits a few seconds for their end. */
  @Override
  public void close() {
    synchronized (tasks) {
      closed = true;
      // The scheduler may just have interrupted a task. A second interrupt would abort its cleanup.
      awaitTasks(WAIT_BEFORE_INTERRUPT);
      tasks.forEach(task -> task.interrupt("the application is shutting down"));
      awaitTasks(WAIT_AFTER_INTERRUPT);
    }
  }

  boolean hasTasks() {
    synchronized (tasks) {
      return tasks.stream().anyMatch(task -> !task.ended);
    }
  }

  private Task register(String name) {
    synchronized (tasks) {
      if (closed) {
        throw new LockException("failed to acquire the lock " + name + ": the provider is closed");
      }
      Task task = new Task(name);
      tasks.add(task);
      return task;
    }
  }

  private void awaitTasks(Duration timeout) {
    long end = System.nanoTime() + timeout.toNanos();
    try {
      while (!tasks.isEmpty() && end - System.nanoTime() > 0) {
        TimeUnit.NANOSECONDS.timedWait(tasks, end - System.nanoTime());
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  /** Replaces a name that coordd would reject by its hash. All instances must agree on this mapping. */
  private static String lockName(String name) {
    byte[] bytes = name.getBytes(StandardCharsets.UTF_8);
    boolean printable = name.codePoints()
        .noneMatch(c -> Character.isISOControl(c) || Character.getType(c) == Character.SURROGATE);
    return printable && bytes.length <= MAX_NAME_BYTES ? name : "shedlock/" + UUID.nameUUIDFromBytes(bytes);
  }

  private static Duration clamp(Duration value, Duration min, Duration max) {
    if (value.compareTo(min) < 0) {
      return min;
    }
    return value.compareTo(max) > 0 ? max : value;
  }

  /** One run of a task, from the request for its lock to the release. */
  private final class Task implements SimpleLock {
    private final String name;
    private final Thread thread = Thread.currentThread();
    private volatile Hold hold;
    private volatile Future<?> deadline;
    private boolean interrupted;
    private boolean ended;

    Task(String name) {
      this.name = name;
    }

    boolean isCurrent() {
      return thread == Thread.currentThread() && hold != null && !ended;
    }

    void start(Hold granted, Duration timeLeft) {
      hold = granted;
      granted.check();
      if (timeLeft.isNegative()) {
        throw new LockException("acquiring the lock " + name + " left no time for its task: raise lockAtMostFor");
      }
      granted.onLost(loss -> interrupt(loss.getMessage()));
      deadline = timer.schedule(() -> interrupt("lockAtMostFor is near"), timeLeft.toNanos(), TimeUnit.NANOSECONDS);
    }

    void interrupt(String reason) {
      synchronized (tasks) {
        if (ended || interrupted) {
          return;
        }
        interrupted = true;
        thread.interrupt();
      }
      LOG.log(Level.WARNING, "interrupted the task of the lock " + name + ": " + reason);
    }

    @Override
    public void unlock() {
      synchronized (tasks) {
        if (ended) {
          return;
        }
        ended = true;
        if (interrupted && thread == Thread.currentThread()) {
          Thread.interrupted();
          // The flag may also be the signal of an enclosing task.
          if (tasks.stream().anyMatch(outer -> outer.isCurrent() && outer.interrupted)) {
            thread.interrupt();
          }
        }
      }
      if (deadline != null) {
        deadline.cancel(false);
      }
      try {
        if (hold != null) {
          hold.close();
        }
      } catch (CoorddException e) {
        // ShedLock unlocks in a finally block, where an exception would replace the task's own.
        LOG.log(Level.WARNING, "the task of the lock " + name + " has ended, but: " + e.getMessage());
      } finally {
        synchronized (tasks) {
          tasks.remove(this);
          tasks.notifyAll();
        }
      }
    }

    @Override
    public Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
      throw new UnsupportedOperationException("the limit of the lock " + name + " cannot be extended: set "
          + "lockAtMostFor above the longest run, because coordd frees the lock of a crashed instance after its TTL");
    }
  }
}
