package io.github.coordd.conformance;

import com.google.gson.Gson;
import com.google.gson.annotations.SerializedName;
import io.github.coordd.Coordd;
import io.github.coordd.CoorddException;
import io.github.coordd.Hold;
import io.github.coordd.JobOptions;
import io.github.coordd.LockLostException;
import io.github.coordd.LockOptions;
import io.github.coordd.UnavailableException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.TrustManager;

/** The actor of the conformance suite. docs/reference/writing-a-client.md describes its input and output. */
public final class Actor {
  /** The number of concurrent callers in the suite's size scenarios. */
  private static final int CALLERS = 10_000;
  private static final int JVM_THREADS = 18;
  private static final int JVM_MIB = 60;
  private static final int VIRTUAL_THREAD_KIB = 4;
  private static final int PLATFORM_THREAD_KIB = 100;

  /** Durations are in seconds, and 0 selects the client's default. */
  private record Options(List<String> addresses, String namespace, String form, String name, double ttl,
      @SerializedName("wait") double waitLimit, double timeout, int count, int limit) {}

  private final Options options;
  private final Coordd client;
  private final AtomicInteger names = new AtomicInteger();
  private final Set<Thread> calls = ConcurrentHashMap.newKeySet();

  // These fields belong to the function that started last.
  private volatile List<Hold> holds = List.of();
  private volatile CountDownLatch finish = new CountDownLatch(0);

  private Actor(Options options) {
    this.options = options;
    Coordd.Builder builder = Coordd.builder().addresses(options.addresses());
    if (options.namespace() != null) {
      builder.namespace(options.namespace());
    }
    if (options.ttl() > 0) {
      builder.ttl(seconds(options.ttl()));
    }
    if (options.timeout() > 0) {
      builder.timeout(seconds(options.timeout()));
    }
    client = builder.environment().build();
  }

  public static void main(String[] args) throws IOException, GeneralSecurityException {
    if (args[0].equals("describe")) {
      describe();
      return;
    }
    ClientThreads.enforceLimit();
    Actor actor = new Actor(new Gson().fromJson(args[0], Options.class));
    Runtime.getRuntime().addShutdownHook(new Thread(actor::stopCalls));
    loadTls();
    System.out.println("ready");
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    try {
      for (String line = input.readLine(); line != null; line = input.readLine()) {
        actor.execute(line.split(" "));
      }
    } catch (RuntimeException e) {
      e.printStackTrace();
    } finally {
      Runtime.getRuntime().halt(1); // a normal exit would wait for the shutdown hook
    }
  }

  /** Loads the JVM's TLS code. The suite starts one actor at a time, but times the first calls of many at once. */
  private static void loadTls() throws IOException, GeneralSecurityException {
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(null, new TrustManager[0], null);
    SSLEngine engine = context.createSSLEngine();
    engine.setUseClientMode(true);
    engine.wrap(ByteBuffer.allocate(0), ByteBuffer.allocate(engine.getSession().getPacketBufferSize()));
  }

  private static void describe() {
    int callerThreads = Callers.areVirtual() ? Runtime.getRuntime().availableProcessors() : CALLERS;
    int callerMib = CALLERS * (Callers.areVirtual() ? VIRTUAL_THREAD_KIB : PLATFORM_THREAD_KIB) / 1024;
    System.out.println("{\"lacks\": [\"shards\", \"observer\"], \"runtime\": {\"threads\": "
        + (JVM_THREADS + callerThreads) + ", \"mib\": " + (JVM_MIB + callerMib) + "}}");
  }

  /** Handles SIGTERM. The JVM keeps running until its shutdown hooks return, and this one never does. */
  private void stopCalls() {
    calls.forEach(Thread::interrupt);
    while (true) {
      LockSupport.park();
    }
  }

  private void execute(String[] command) {
    switch (command[0]) {
      case "connect" -> connect();
      case "call" -> Callers.start(this::reportCall);
      case "finish" -> finish.countDown();
      case "check" -> check(seconds(Double.parseDouble(command[1])));
      case "close" -> {
        Callers.start(this::close);
        Callers.start(this::close);
      }
      default -> throw new IllegalArgumentException("unknown command " + command[0]);
    }
  }

  private void connect() {
    String code = "OK";
    try {
      tryNewLock("connect/" + ProcessHandle.current().pid()).close();
    } catch (RuntimeException | InterruptedException e) {
      code = codeOf(e);
    }
    System.out.println("connected " + code);
  }

  private void check(Duration busy) {
    long end = System.nanoTime() + busy.toNanos();
    System.out.println("checking");
    while (System.nanoTime() - end < 0) {
      Thread.onSpinWait(); // the check must be the first action after a suspension
    }
    try {
      holds.forEach(Hold::check);
      System.out.println("checked valid");
    } catch (LockLostException e) {
      System.out.println("checked lost");
    }
  }

  private void close() {
    client.close();
    System.out.println("closed");
  }

  private void reportCall() {
    long began = System.nanoTime();
    String code = "OK";
    String result = "ok";
    calls.add(Thread.currentThread());
    try {
      call();
    } catch (Exception e) {
      Throwable cause = e instanceof ExecutionException ? e.getCause() : e;
      System.out.println("error " + cause);
      code = codeOf(cause);
      result = resultOf(cause);
    }
    calls.remove(Thread.currentThread());
    double elapsed = (System.nanoTime() - began) / 1e9;
    System.out.println(String.format(Locale.ROOT, "ended %s %.3f\nresult %s", code, elapsed, result));
  }

  private static String codeOf(Throwable error) {
    if (error instanceof CoorddException e) {
      return e.code();
    }
    return error instanceof IllegalArgumentException ? "INVALID" : error.getClass().getSimpleName();
  }

  private static String resultOf(Throwable error) {
    if (error instanceof InterruptedException) {
      return "stopped";
    }
    if (error instanceof LockLostException) {
      return "lost";
    }
    if (error instanceof UnavailableException) {
      return "unavailable";
    }
    return codeOf(error).equals("CLOSED") ? "closed" : "error";
  }

  private void call() throws InterruptedException, ExecutionException {
    String name = options.name();
    LockOptions lock = LockOptions.exclusive();
    if (options.waitLimit() > 0) {
      lock = lock.waitUpTo(seconds(options.waitLimit()));
    }
    switch (options.form()) {
      case "try_lock" -> tryNewLock(name);
      case "sequence" -> client.ids().next(name);
      case "many_locks" -> holdManyLocks();
      case "election" -> client.election(name, lock).run("", hold -> work(List.of(hold)));
      case "job" -> client.once(name, JobOptions.key("key").lock(lock), job -> work(List.of(job.hold())));
      case "lock", "semaphore" -> {
        try (Hold hold = client.lock(name, lock)) {
          if (options.form().equals("semaphore")) {
            passSemaphore();
          }
          hold.onLost(loss -> System.out.println("notified"));
          work(List.of(hold));
        }
      }
      default -> throw new UnsupportedOperationException("unknown form " + options.form());
    }
  }

  private Hold tryNewLock(String prefix) throws InterruptedException {
    return client.tryLock(prefix + "/" + names.getAndIncrement()).orElseThrow();
  }

  /** The function. An interrupt signals a stop, and in an election or a job also a loss. */
  private Void work(List<Hold> locks) {
    CountDownLatch finished = new CountDownLatch(1);
    holds = locks;
    finish = finished;
    System.out.println("working " + locks.get(0).fence());
    boolean interrupted = false;
    while (finished.getCount() > 0) {
      try {
        finished.await();
      } catch (InterruptedException e) {
        interrupted = true;
        System.out.println("notified");
      }
    }
    if (locks.stream().allMatch(Hold::isValid)) {
      System.out.println("valid");
    }
    if (interrupted) {
      Thread.currentThread().interrupt();
    }
    return null;
  }

  /** Each lock has its own thread, which acquires, keeps and releases it. */
  private void holdManyLocks() throws InterruptedException, ExecutionException {
    CountDownLatch release = new CountDownLatch(1);
    List<Future<Hold>> grants = new ArrayList<>();
    List<Future<Void>> holders = new ArrayList<>();
    for (int i = 0; i < options.count(); i++) {
      String name = options.name() + "/" + i;
      CompletableFuture<Hold> grant = new CompletableFuture<>();
      grants.add(grant);
      holders.add(Callers.submit(() -> holdUntil(name, grant, release)));
    }
    try {
      work(results(grants));
    } finally {
      release.countDown();
    }
    results(holders);
  }

  private Void holdUntil(String name, CompletableFuture<Hold> grant, CountDownLatch release)
      throws InterruptedException {
    try (Hold hold = client.lock(name)) {
      grant.complete(hold);
      release.await();
      return null;
    } catch (RuntimeException e) {
      grant.completeExceptionally(e);
      throw e;
    }
  }

  private void passSemaphore() throws InterruptedException, ExecutionException {
    AtomicInteger inside = new AtomicInteger();
    AtomicInteger peak = new AtomicInteger();
    Callable<Void> task = () -> {
      try (Hold permit = client.lock(options.name() + "/permits", LockOptions.semaphore(options.limit()))) {
        peak.accumulateAndGet(inside.incrementAndGet(), Math::max);
        Thread.sleep(10);
        inside.decrementAndGet();
        permit.check();
        return null;
      }
    };
    List<Future<Void>> tasks = new ArrayList<>();
    for (int i = 0; i < options.count(); i++) {
      tasks.add(Callers.submit(task));
    }
    results(tasks);
    System.out.println("peak " + peak);
  }

  private static <T> List<T> results(List<Future<T>> futures) throws InterruptedException, ExecutionException {
    List<T> results = new ArrayList<>();
    for (Future<T> future : futures) {
      results.add(future.get());
    }
    return results;
  }

  private static Duration seconds(double seconds) {
    return Duration.ofMillis(Math.round(1000 * seconds));
  }
}
