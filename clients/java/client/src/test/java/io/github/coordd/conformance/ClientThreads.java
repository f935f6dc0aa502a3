package io.github.coordd.conformance;

import java.util.Arrays;
import java.util.List;

/** Lists the threads that the client has started. */
final class ClientThreads {
  static final int LIMIT = 32;

  private ClientThreads() {}

  /** Unlike Thread.getAllStackTraces, this method does not pause the JVM. */
  static List<String> names() {
    ThreadGroup root = Thread.currentThread().getThreadGroup();
    while (root.getParent() != null) {
      root = root.getParent();
    }
    Thread[] threads = new Thread[root.activeCount() + 1000];
    int count = root.enumerate(threads);
    return Arrays.stream(threads, 0, count).map(Thread::getName).filter(name -> name.startsWith("coordd-")).toList();
  }

  /** Ends the process if the client exceeds its limit. The suite's own limit includes the callers' threads. */
  static void enforceLimit() {
    Thread watchdog = new Thread(ClientThreads::watch, "thread-limit");
    watchdog.setDaemon(true);
    watchdog.start();
  }

  private static void watch() {
    try {
      while (true) {
        List<String> names = names();
        if (names.size() > LIMIT) {
          System.out.println("error the client has " + names.size() + " threads, want at most " + LIMIT + ": " + names);
          Runtime.getRuntime().halt(1);
        }
        Thread.sleep(100);
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }
}
