package io.github.coordd;

import java.nio.file.Path;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import javax.net.ssl.SSLContext;

/**
 * A client of a coordd cluster of version 0.6.0 or later. Share one client among all threads of a process.
 *
 * <pre>{@code
 * try (Coordd coordd = Coordd.fromEnvironment();
 *     Hold hold = coordd.lock("orders/42", Duration.ofSeconds(10))) {
 *   store.write(order, hold.fence());
 * }
 * }</pre>
 *
 * <p>A call retries an outage for one timeout, and a wait until its own limit. Both then throw
 * {@link UnavailableException}. An interrupt cancels a call, and withdraws its request.
 */
public final class Coordd implements AutoCloseable {
  private final Context context;
  private final Map<Mutex.Owner, Mutex.Entry> mutexes = new ConcurrentHashMap<>();
  private volatile boolean pingsWithRenewal; // remembered, because a node logs each denial of the totals

  private Coordd(Settings settings) {
    context = new Context(settings);
  }

  /** Returns a builder, which reads no variable by default. */
  public static Builder builder() {
    return new Builder();
  }

  /** Returns a client with the settings of the {@code COORDD_*} variables. Without any, it reaches coordd dev. */
  public static Coordd fromEnvironment() {
    return builder().environment().build();
  }

  /** Waits for an exclusive lock without a limit. */
  public Hold lock(String name) throws InterruptedException {
    return lock(name, LockOptions.exclusive());
  }

  /** Waits for an exclusive lock, and throws {@link LockedException} at the limit. */
  public Hold lock(String name, Duration wait) throws InterruptedException {
    return lock(name, LockOptions.exclusive().waitUpTo(wait));
  }

  /** Waits for a lock, and throws {@link LockedException} at the limit of the options. */
  public Hold lock(String name, LockOptions options) throws InterruptedException {
    return new Acquisition(context, "locks", name, options, options.waitOr(Clock.NEVER)).run();
  }

  /** Acquires an exclusive lock if it is free. The result is empty only if another holder has the lock. */
  public Optional<Hold> tryLock(String name) throws InterruptedException {
    return tryLock(name, LockOptions.exclusive());
  }

  /** Waits for an exclusive lock. The result is empty if the cluster responds but grants no lock in time. */
  public Optional<Hold> tryLock(String name, Duration wait) throws InterruptedException {
    return tryLock(name, LockOptions.exclusive().waitUpTo(wait));
  }

  /** Acquires a lock, and waits only if the options have a limit. */
  public Optional<Hold> tryLock(String name, LockOptions options) throws InterruptedException {
    try {
      return Optional.of(new Acquisition(context, "locks", name, options, options.waitOr(0)).run());
    } catch (LockedException e) {
      return Optional.empty();
    }
  }

  /** Returns an exclusive lock as a {@link java.util.concurrent.locks.Lock}. */
  public Mutex mutex(String name) {
    return mutex(name, LockOptions.exclusive());
  }

  /** Returns a lock as a {@link java.util.concurrent.locks.Lock}. */
  public Mutex mutex(String name, LockOptions options) {
    return new Mutex(context, mutexes, name, options);
  }

  /** Returns an election. */
  public Election election(String name) {
    return election(name, LockOptions.exclusive());
  }

  /** Returns an election. A wait limit applies to each campaign. */
  public Election election(String name, LockOptions options) {
    return new Election(context, name, options);
  }

  /**
   * Runs a function in this thread, unless its run is complete. A function that returns completes the run.
   * After an exception or a crash, the next caller runs it again. A loss interrupts the function.
   *
   * @throws LockLostException after a loss; the run is not marked
   * @throws LockedException at the limit of the wait; the holder may have another run
   */
  public <T, E extends Exception> JobResult<T> once(String name, JobOptions options, Work<Job, T, E> work)
      throws E, InterruptedException {
    Objects.requireNonNull(work, "work");
    return new Once(context, name, options).run(work);
  }

  /** Returns the source of unique IDs. */
  public Ids ids() {
    return new Ids(context);
  }

  /** Checks the login, the namespace and the quorum, within the client's timeout. */
  public void ping() throws InterruptedException {
    ping(Duration.ofMillis(context.settings.timeout()));
  }

  /** Checks the login, the namespace and the quorum. Use this for readiness, never for liveness. */
  public void ping(Duration timeout) throws InterruptedException {
    Policy policy = Policy.ofCall(Arguments.millis("timeout", timeout, 1, Arguments.DAY));
    if (!pingsWithRenewal) {
      Call.Result totals = ping("GET", "/totals", policy);
      if (totals.failure() == null || !totals.failure().lacksPermission()) {
        totals.orThrow();
        return;
      }
    }
    // A user with `names` cannot read the totals. Only a leader reports that this session does not exist.
    Call.Result renewal = ping("PUT", "/sessions/" + Long.MAX_VALUE, policy);
    pingsWithRenewal = renewal.failure() == null || !renewal.failure().lacksPermission();
    if (renewal.failure() != null && renewal.failure().kind() != Failure.Kind.LOST) {
      renewal.orThrow();
    }
  }

  /**
   * Cancels all calls, signals a loss to all holders, and releases their locks. A concurrent call also waits
   * for the releases. Stop the work first: the client does not wait for it.
   */
  @Override
  public void close() {
    context.close();
  }

  private Call.Result ping(String method, String path, Policy policy) throws InterruptedException {
    if (context.isClosing()) {
      throw Failure.CLOSED.toException();
    }
    // A backlog of ordinary calls must not make the program seem unready.
    Call call = new Call(Lane.RELEASE, method, path, null, "locks", policy);
    call.alone = true;
    return context.transport.run(call);
  }

  /** The options of a client. An invalid option throws {@link IllegalArgumentException}. */
  public static final class Builder {
    String addresses;
    Path ca;
    Path certificate;
    Path key;
    SSLContext sslContext;
    String user;
    String password;
    String namespace;
    String owner;
    long timeout;
    long ttl;
    Hook hook;

    private Map<String, String> environment = Map.of();

    private Builder() {}

    /** Sets the URLs of all nodes, or of a load balancer. The default is {@code http://127.0.0.1:8411}. */
    public Builder addresses(String... urls) {
      return addresses(List.of(urls));
    }

    /** Sets the URLs of all nodes. Each element may be a list with commas. */
    public Builder addresses(Collection<String> urls) {
      addresses = String.join(",", List.copyOf(urls));
      return this;
    }

    /** Sets the PEM file with the nodes' CA. The default is the JVM's trust store. */
    public Builder ca(Path ca) {
      this.ca = Objects.requireNonNull(ca, "ca");
      return this;
    }

    /** Logs in with a certificate, whose PEM files may rotate. The key is null if one file has both. */
    public Builder certificate(Path certificate, Path key) {
      this.certificate = Objects.requireNonNull(certificate, "certificate");
      this.key = key;
      return this;
    }

    /** Replaces {@link #ca} and {@link #certificate}. The client still verifies host names. */
    public Builder sslContext(SSLContext sslContext) {
      this.sslContext = Objects.requireNonNull(sslContext, "sslContext");
      return this;
    }

    /** Logs in with a password. */
    public Builder login(String user, String password) {
      boolean valid = !Arguments.text("user", user).isEmpty() && !user.contains(":");
      Arguments.require(valid, "user", user, "must not be empty or contain a colon");
      this.user = user;
      this.password = Objects.requireNonNull(password, "password");
      return this;
    }

    /** Sets the namespace. The default is the user's namespace. */
    public Builder namespace(String namespace) {
      this.namespace = Settings.namespace("namespace", Objects.requireNonNull(namespace, "namespace"));
      return this;
    }

    /** Sets the holder's name that other clients see. The default is the host and the process ID. */
    public Builder owner(String owner) {
      this.owner = Settings.owner("owner", owner);
      return this;
    }

    /** Sets how long a call retries an outage. The default is 5 s. */
    public Builder timeout(Duration timeout) {
      this.timeout = Arguments.millis("timeout", timeout, 1, Arguments.DAY);
      return this;
    }

    /** Sets how long a lock outlives a crash of this process, from 1 s to 24 h. The default is 15 s. */
    public Builder ttl(Duration ttl) {
      this.ttl = Arguments.millis("ttl", ttl, 1000, Arguments.DAY);
      return this;
    }

    /** Sets the receiver of events for traces and metrics. */
    public Builder hook(Hook hook) {
      this.hook = Objects.requireNonNull(hook, "hook");
      return this;
    }

    /** Reads the {@code COORDD_*} variables of the process. An option takes precedence over its variable. */
    public Builder environment() {
      return environment(System.getenv());
    }

    /** Reads the {@code COORDD_*} variables from a map. */
    public Builder environment(Map<String, String> variables) {
      environment = Map.copyOf(variables);
      return this;
    }

    /** Reads the files and returns a client, which connects with its first call. */
    public Coordd build() {
      return new Coordd(Settings.of(this));
    }

    String variable(String name) {
      String value = environment.get(name);
      return value == null || value.isEmpty() ? null : value;
    }
  }
}
