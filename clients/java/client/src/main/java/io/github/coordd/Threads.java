package io.github.coordd;

import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Creates threads, and uses the virtual threads of Java 21 from code for Java 17. */
final class Threads {
  /** The time after which an idle thread ends. */
  static final long IDLE = 15_000;

  private static final MethodHandle IS_VIRTUAL = findIsVirtual();

  interface Blocking<T> {
    T get() throws InterruptedException;
  }

  private Threads() {}

  static Thread daemon(String role, Runnable task) {
    Thread thread = new Thread(null, task, "coordd-" + role, 0, false);
    thread.setDaemon(true);
    thread.setPriority(Thread.NORM_PRIORITY);
    return thread;
  }

  static ThreadPoolExecutor pool(String role, int size) {
    ThreadPoolExecutor pool = new ThreadPoolExecutor(
        size, Integer.MAX_VALUE, IDLE, TimeUnit.MILLISECONDS, new LinkedBlockingQueue<>(), task -> daemon(role, task));
    pool.allowCoreThreadTimeOut(true);
    return pool;
  }

  /** Starts a thread for a function of the program. The thread is virtual if the current one is. */
  static Thread startLikeCurrent(Runnable task) {
    if (isVirtual()) {
      try {
        return (Thread) Thread.class.getMethod("startVirtualThread", Runnable.class).invoke(null, task);
      } catch (ReflectiveOperationException e) {
        throw new IllegalStateException("failed to start a virtual thread", e);
      }
    }
    Thread thread = new Thread(task, Thread.currentThread().getName() + "-leader");
    thread.start();
    return thread;
  }

  static boolean isVirtual() {
    try {
      return (boolean) IS_VIRTUAL.invokeExact(Thread.currentThread());
    } catch (Throwable e) {
      throw new IllegalStateException("failed to call Thread.isVirtual", e);
    }
  }

  /** Repeats a wait after each interrupt, and then restores the interrupt flag. */
  static <T> T uninterruptibly(Blocking<T> wait) {
    boolean interrupted = false;
    try {
      while (true) {
        try {
          return wait.get();
        } catch (InterruptedException e) {
          interrupted = true;
        }
      }
    } finally {
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  private static MethodHandle findIsVirtual() {
    try {
      return MethodHandles.publicLookup().findVirtual(Thread.class, "isVirtual", MethodType.methodType(boolean.class));
    } catch (ReflectiveOperationException beforeJava21) {
      return MethodHandles.dropArguments(MethodHandles.constant(boolean.class, false), 0, Thread.class);
    }
  }
}
