package io.github.coordd;

import com.google.gson.JsonObject;
import java.nio.charset.StandardCharsets;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.StringJoiner;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/** One request to the cluster, with the state of its attempts. The scheduler's lock guards that state. */
final class Call {
  /** A response with the time before its request was sent, or a failure. */
  record Result(JsonObject body, Clock.Reading sent, Failure failure) {
    JsonObject orThrow() {
      if (failure != null) {
        throw failure.toException();
      }
      return body;
    }
  }

  private static final long SHORT_POLL = 500;
  private static final long MAX_POLL = 10_000;
  private static final long POLL_OVERRUN = 100; // lets the node end the wait, which needs no withdrawal
  private static final long PATIENCE = 1000;
  private static final long MIN_RENEWAL_PATIENCE = 500;
  private static final long MAX_RENEWAL_PATIENCE = 5000;
  private static final int ENVELOPE_BYTES = 240; // the method, the headers and a job's query

  final String method;
  final String path;
  final String body;
  final Policy policy;
  /** A field that distinguishes the response from that of another service. */
  final String field;
  final Map<String, String> headers = new LinkedHashMap<>();
  final CompletableFuture<Result> future = new CompletableFuture<>();
  final int bytes;

  Lane lane;
  /** The parameters that differ in each attempt. */
  Supplier<String> query = () -> "";
  /** The TTL of a wait that polls, or 0. */
  long pollTtl;
  /** The end of a renewal's lease, or 0. */
  long leaseEnd;
  /** Submits the request that ends whatever this one may hold or wait for. */
  Runnable withdraw = () -> {};
  /** The call cannot share a request. */
  boolean alone;

  long rank;
  long queuedAt = Clock.NEVER; // in a lane
  Result result;
  Scheduler.Timer timer;
  Scheduler.Timer callerTimer;
  Failure lastFailure; // since the last response
  /** The latest failure at each address, since the last response. */
  final Map<Endpoint, Failure> failures = new LinkedHashMap<>();
  int retries;
  int timeouts;
  /** The consecutive responses of another cluster or service. */
  int misdirected;
  boolean needsNewConnection;
  boolean inFlight;
  /** An attempt without a result may still be executed. */
  boolean uncertain;
  /** The request may have a place in the lock's queue. */
  boolean hasPlace;
  boolean hasPolled;

  Call(Lane lane, String method, String path, JsonObject body, String field, Policy policy) {
    this.lane = lane;
    this.method = method;
    this.path = path;
    this.body = body == null ? null : body.toString();
    this.field = field;
    this.policy = policy;
    bytes = ENVELOPE_BYTES + path.length() + (body == null ? 0 : this.body.getBytes(StandardCharsets.UTF_8).length);
  }

  Call header(String name, String value) {
    if (value != null) {
      headers.put(name, value);
    }
    return this;
  }

  boolean isDone() {
    return result != null;
  }

  /** Returns how long the node may keep an attempt in this lane open. */
  long poll() {
    long longest = Math.min(pollTtl * 2 / 5, lane == Lane.LONG_POLL ? MAX_POLL : SHORT_POLL);
    return lane.polls() ? Math.max(0, Math.min(longest, policy.limit + POLL_OVERRUN - Clock.now())) : 0;
  }

  /** Returns how long an attempt may be silent. Each timeout doubles that time, for a slow cluster. */
  long patience(long latency) {
    int doublings = Math.min(timeouts, 3);
    if (leaseEnd == 0) {
      return poll() + (Math.max(PATIENCE, 3 * latency) << doublings);
    }
    long third = (leaseEnd - Clock.now()) / 3; // leaves time for another node
    return Math.max(MIN_RENEWAL_PATIENCE, Math.min(third, MAX_RENEWAL_PATIENCE << doublings));
  }

  /** Returns a failure that also names the causes at the other addresses. */
  Failure explain(Failure last) {
    StringJoiner causes = new StringJoiner("; ");
    failures.forEach((endpoint, failure) -> causes.add(endpoint + ": " + failure.message()));
    String message = last.blamesRoute() && !failures.isEmpty() ? causes.toString() : last.message();
    String code = last.code().equals("NOT_LEADER") && (uncertain || inFlight) ? "TIMEOUT" : last.code();
    return new Failure(last.kind(), code, message, last.turn(), last.cause());
  }
}
