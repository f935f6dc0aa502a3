package io.github.coordd.conformance;

import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ThreadFactory;

/** Starts the threads that call the client: virtual threads if the JDK has them, and platform threads otherwise. */
public final class Callers {
  private static final Optional<ThreadFactory> VIRTUAL = virtualThreadFactory();

  private Callers() {}

  public static boolean areVirtual() {
    return VIRTUAL.isPresent();
  }

  public static Thread start(Runnable task) {
    Thread thread = VIRTUAL.orElse(Thread::new).newThread(task);
    thread.setDaemon(true);
    thread.start();
    return thread;
  }

  public static <T> FutureTask<T> submit(Callable<T> task) {
    FutureTask<T> future = new FutureTask<>(task);
    start(future);
    return future;
  }

  // The tests compile for Java 17, which has no Thread.ofVirtual.
  private static Optional<ThreadFactory> virtualThreadFactory() {
    if (Runtime.version().feature() < 21) {
      return Optional.empty();
    }
    try {
      Object builder = Thread.class.getMethod("ofVirtual").invoke(null);
      Object factory = Class.forName("java.lang.Thread$Builder").getMethod("factory").invoke(builder);
      return Optional.of((ThreadFactory) factory);
    } catch (ReflectiveOperationException e) {
      throw new IllegalStateException("failed to create a factory for virtual threads", e);
    }
  }
}
