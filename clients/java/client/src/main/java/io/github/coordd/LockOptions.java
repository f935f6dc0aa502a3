package io.github.coordd;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonObject;
import io.github.coordd.HookEvent.Mode;
import java.time.Duration;
import java.util.Map;

/** The mode and the limits of a lock. Options are immutable: each method returns a copy. */
public final class LockOptions {
  static final long DEFAULT = -1;

  final Mode mode;
  final long waitLimit;
  final long ttl;
  final long minHold;

  private final JsonObject parameters;

  private LockOptions(Mode mode, long waitLimit, long ttl, long minHold, JsonObject parameters) {
    this.mode = mode;
    this.waitLimit = waitLimit;
    this.ttl = ttl;
    this.minHold = minHold;
    this.parameters = parameters;
    long maxHold = Json.millis(parameters, "max_hold");
    Arguments.require(maxHold < 0 || minHold <= maxHold, "minHold", Duration.ofMillis(minHold), "exceeds maxHold");
  }

  /** Returns the options of a lock with one holder. */
  public static LockOptions exclusive() {
    return new LockOptions(Mode.EXCLUSIVE, DEFAULT, DEFAULT, 0, new JsonObject());
  }

  /** Returns the options of a read lock, which excludes only exclusive holders. */
  public static LockOptions shared() {
    JsonObject parameters = new JsonObject();
    parameters.addProperty("shared", true);
    return new LockOptions(Mode.SHARED, DEFAULT, DEFAULT, 0, parameters);
  }

  /** Returns the options for one permit of a semaphore. All holders must pass the same limit. */
  public static LockOptions semaphore(int limit) {
    return semaphore(limit, 1);
  }

  /** Returns the options for several permits of a semaphore, which the cluster grants together. */
  public static LockOptions semaphore(int limit, int count) {
    Arguments.require(limit > 0, "limit", limit, "must be positive");
    Arguments.require(count > 0 && count <= limit, "count", count, "must be between 1 and the limit " + limit);
    JsonObject parameters = new JsonObject();
    parameters.addProperty("limit", limit);
    parameters.addProperty("count", count);
    return new LockOptions(Mode.SEMAPHORE, DEFAULT, DEFAULT, 0, parameters);
  }

  /** Limits the wait. Zero tries once. By default, only {@code tryLock} does not wait. */
  public LockOptions waitUpTo(Duration wait) {
    return new LockOptions(mode, Arguments.millis("wait", wait, 0, Clock.NEVER), ttl, minHold, parameters);
  }

  /** Sets how long the lock outlives a crash of its holder, from 1 s to 24 h. The client renews the lock. */
  public LockOptions ttl(Duration ttl) {
    return new LockOptions(mode, waitLimit, Arguments.millis("ttl", ttl, 1000, Arguments.DAY), minHold, parameters);
  }

  /**
   * Keeps the lock for at least this time, up to 24 h, and raises the TTL to it. An earlier
   * {@link Hold#close} returns at once and releases later. A closed client leaves the lock to expire.
   */
  public LockOptions minHold(Duration minHold) {
    return new LockOptions(mode, waitLimit, ttl, Arguments.millis("minHold", minHold, 0, Arguments.DAY), parameters);
  }

  /** Ends the hold after this time, at least 1 s, despite renewals, for work that may hang. */
  public LockOptions maxHold(Duration maxHold) {
    return with("max_hold", Arguments.millis("maxHold", maxHold, 1000, Clock.NEVER - 1));
  }

  /** Keeps the lock unavailable for this time, up to 24 h, after an expiry or a forced release. */
  public LockOptions delay(Duration delay) {
    return with("delay", Arguments.millis("delay", delay, 0, Arguments.DAY));
  }

  /** Attaches keys and values that other clients see, up to 4 KiB. */
  public LockOptions metadata(Map<String, String> metadata) {
    JsonObject entries = new JsonObject();
    metadata.forEach((key, value) ->
        entries.addProperty(Arguments.text("metadata key", key), Arguments.text("metadata value", value)));
    int bytes = metadata.entrySet().stream().mapToInt(e -> (e.getKey() + e.getValue()).getBytes(UTF_8).length).sum();
    Arguments.require(bytes <= 4096, "size of the metadata", bytes, "must be at most 4096 bytes");
    JsonObject changed = parameters();
    changed.add("metadata", entries);
    return new LockOptions(mode, waitLimit, ttl, minHold, changed);
  }

  /** Returns a copy of the request's parameters. */
  JsonObject parameters() {
    return parameters.deepCopy();
  }

  /** Reports whether a hold with these options has all rights of one with the other options. */
  boolean covers(LockOptions other) {
    if (mode == Mode.SEMAPHORE && other.mode == mode) {
      return parameters.get("count").getAsInt() >= other.parameters.get("count").getAsInt();
    }
    return mode == other.mode || mode == Mode.EXCLUSIVE;
  }

  long waitOr(long fallback) {
    return waitLimit == DEFAULT ? fallback : waitLimit;
  }

  LockOptions requireExclusive(String what) {
    Arguments.require(mode == Mode.EXCLUSIVE, "mode", mode, what + " needs an exclusive lock");
    return this;
  }

  private LockOptions with(String parameter, long millis) {
    JsonObject changed = parameters();
    changed.addProperty(parameter, Json.seconds(millis));
    return new LockOptions(mode, waitLimit, ttl, minHold, changed);
  }
}
