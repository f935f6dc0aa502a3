package io.github.coordd.bench;

import com.google.gson.Gson;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.OptionalLong;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;

/** Acquires and releases locks for peerbench. script.go describes the input and the output. */
public final class Worker {
  record Setup(String system, String user, String password, String ca, List<Caller> callers) {
    List<String> addresses() {
      return callers.get(0).addresses();
    }
  }

  record Caller(List<String> addresses) {}

  record Run(String prefix, double seconds, List<String> locks) {}

  record Result(List<Double> latencies, List<String> errors, long violations) {}

  private Worker() {}

  public static void main(String[] args) throws Exception {
    Gson gson = new Gson();
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    Setup setup = gson.fromJson(input.readLine(), Setup.class);
    Client client = setup.system().equals("coordd") ? new CoorddClient(setup) : new CuratorClient(setup);
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      System.out.println(gson.toJson(run(client, gson.fromJson(line, Run.class))));
    }
  }

  private static Result run(Client client, Run run) throws InterruptedException {
    long end = System.nanoTime() + (long) (run.seconds() * 1e9);
    Map<String, Checker> checkers = new HashMap<>();
    List<Loop> loops = new ArrayList<>();
    for (String name : run.locks()) {
      Checker checker = checkers.computeIfAbsent(name, unused -> new Checker());
      loops.add(new Loop(client.lock(run.prefix() + name), checker, end));
    }
    loops.forEach(Thread::start);
    List<Double> latencies = new ArrayList<>();
    List<String> errors = new ArrayList<>();
    for (Loop loop : loops) {
      loop.join();
      latencies.addAll(loop.latencies);
      if (loop.error != null) {
        errors.add(loop.error.toString());
      }
    }
    long violations = checkers.values().stream().mapToLong(checker -> checker.violations.get()).sum();
    return new Result(latencies, errors, violations);
  }

  /** Counts the overlapping holds of one lock, and the fencing tokens that did not increase. */
  private static final class Checker {
    private final AtomicInteger holders = new AtomicInteger();
    private final AtomicLong lastFence = new AtomicLong();
    private final AtomicLong violations = new AtomicLong();

    void acquired(OptionalLong fence) {
      if (holders.incrementAndGet() > 1) {
        violations.incrementAndGet();
      }
      if (fence.isPresent() && lastFence.getAndSet(fence.getAsLong()) >= fence.getAsLong()) {
        violations.incrementAndGet();
      }
    }

    void releasing() {
      holders.decrementAndGet();
    }
  }

  /** Acquires and releases a lock at least once, and then until the end or the first error. */
  private static final class Loop extends Thread {
    private final Client.Lock lock;
    private final Checker checker;
    private final long end;
    private final List<Double> latencies = new ArrayList<>();
    private Throwable error;

    Loop(Client.Lock lock, Checker checker, long end) {
      this.lock = lock;
      this.checker = checker;
      this.end = end;
    }

    @Override
    public void run() {
      try {
        long now = System.nanoTime();
        do {
          long began = now;
          checker.acquired(lock.acquire());
          checker.releasing();
          lock.release();
          now = System.nanoTime();
          latencies.add((now - began) / 1e9);
        } while (now - end < 0);
      } catch (Exception | Error e) {
        error = e;
      }
    }
  }
}
