package io.github.coordd;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;

/**
 * Limits the waits of a client in the cluster's queue of one name. The limit is high, because a local queue
 * breaks the order of arrival across processes.
 */
final class LocalQueues {
  private static final int PLACES = 1000;

  static final class Queue {
    private final Semaphore places = new Semaphore(PLACES, true);
    private int members;

    /** Waits for a place until a time. */
    boolean enter(long limit) throws InterruptedException {
      if (limit < Clock.NEVER) {
        return places.tryAcquire(limit - Clock.now(), TimeUnit.MILLISECONDS);
      }
      places.acquire();
      return true;
    }
  }

  private final Map<String, Queue> queues = new ConcurrentHashMap<>();

  Queue join(String name) {
    return queues.compute(name, (key, existing) -> {
      Queue queue = existing == null ? new Queue() : existing;
      queue.members++;
      return queue;
    });
  }

  void leave(String name, boolean hadPlace) {
    queues.compute(name, (key, queue) -> {
      queue.places.release(hadPlace ? 1 : 0);
      queue.members--;
      return queue.members == 0 ? null : queue;
    });
  }
}
