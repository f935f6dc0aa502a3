package io.github.coordd;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import io.github.coordd.Failure.Kind;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.StringJoiner;
import java.util.function.Consumer;
import java.util.stream.LongStream;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.HttpException;

/**
 * One HTTP request: an attempt of one call, the attempts of several, or a probe without a call. A worker
 * runs {@link #perform}; the other methods require the scheduler's lock.
 */
final class Exchange {
  private static final long HANDSHAKE_PATIENCE = 2000;
  private static final long HEAD_PATIENCE = 1500;

  final Lane lane;
  final long route;
  final Endpoint endpoint;
  Connection connection;
  /** The clocks before the request was sent, or null. */
  Clock.Reading sent;
  long progressAt = Clock.now();

  private final Lanes lanes;
  private final Transport transport;
  private final Router router;
  private final long began = progressAt;
  private final List<Map<String, String>> headers = new ArrayList<>(); // by index
  private List<Call> calls;
  private Call[] pending; // by index; null once the attempt has ended
  private long patience;
  private String cluster;
  private boolean ended;
  private boolean hasHead;
  private boolean hasResult;

  Exchange(Lanes lanes, Lane lane, long route, List<Call> calls) {
    this.lanes = lanes;
    this.lane = lane;
    this.route = route;
    this.calls = calls;
    transport = lanes.transport;
    router = transport.router;
    endpoint = router.endpoint(route);
    pending = calls.toArray(new Call[0]);
    // A cold JVM can need seconds for a handshake. The probes detect a frozen node sooner.
    patience = HANDSHAKE_PATIENCE << Math.min(lanes.slowHandshakes, 3);
    if (lane == Lane.RENEWAL) {
      patience = Math.min(patience, calls.get(0).patience(0));
    }
  }

  /** Sends the request and reads the response. Returns the last step, which requires the lock. */
  Runnable perform() {
    boolean reusable = false;
    try {
      connection.open(route / router.endpoints.size());
      lanes.scheduler.locked(this::begin);
      if (sent == null || calls.isEmpty() && lane != Lane.PROBE) {
        reusable = true;
        return () -> ended = true; // all calls were canceled or resent
      }
      ClassicHttpResponse response = send();
      Runnable conclusion = read(response);
      reusable = connection.isReusable(response);
      return conclusion;
    } catch (Throwable e) {
      Failure failure = Connection.explain(e, sent != null);
      return () -> failRoute(failure);
    } finally {
      if (!reusable) {
        connection.close();
      }
    }
  }

  boolean needsNewConnection() {
    return calls.stream().anyMatch(call -> call.needsNewConnection);
  }

  int pendingBytes() {
    return Arrays.stream(pending).filter(call -> call != null && !call.isDone()).mapToInt(call -> call.bytes).sum();
  }

  void checkTimeout(long now) {
    // A node sends the head of a shared response at once, but a buffering proxy only with the last result.
    boolean awaitsHead = lane == Lane.LONG_POLL && isShared() && sent != null && !hasHead;
    long limit = awaitsHead ? Math.min(patience, HEAD_PATIENCE + 3 * router.latency) : patience;
    if (ended || now < progressAt + limit) {
      return;
    }
    lanes.slowHandshakes += sent == null ? 1 : 0;
    for (Call call : pending) {
      if (call != null && sent != null) {
        call.timeouts++;
        call.needsNewConnection = true; // behind a balancer, the idle connections may lead to the same node
      }
    }
    String step = sent == null ? "the connection" : "the request";
    Failure failure = Failure.outage(sent != null, step + " timed out after " + Json.seconds(limit), null);
    connection.close();
    if (router.servedAt > now - limit / 2) {
      fail(failure); // the route serves other requests
    } else {
      failRoute(failure);
    }
  }

  /** Ends the request, and queues its calls again. Their keys keep their grants and places. */
  void resend() {
    if (!ended) {
      connection.close();
      end(transport::resend);
    }
  }

  void fail(Failure failure) {
    if (!ended && isShared() && sent != null && !hasHead) {
      endpoint.onSharedFailure(lane, router.aliveAt);
    }
    end(call -> transport.onFailure(this, call, failure));
  }

  private void failRoute(Failure failure) {
    boolean counts = !ended && lane != Lane.PROBE;
    fail(failure);
    if (counts) {
      router.record(route, failure);
    }
  }

  private void end(Consumer<Call> action) {
    ended = true;
    for (int i = 0; i < pending.length; i++) {
      Call call = take(i);
      if (call != null) {
        action.accept(call);
      }
    }
  }

  private Call take(int index) {
    Call call = pending[index];
    pending[index] = null;
    return call;
  }

  private boolean isShared() {
    return calls.size() > 1;
  }

  /** Begins the attempts at their turn: only now do their timers and leases start. */
  private void begin() {
    if (ended) {
      return;
    }
    lanes.slowHandshakes = 0;
    calls = calls.stream().filter(call -> !call.isDone()).toList();
    pending = calls.toArray(new Call[0]);
    LongStream limits = calls.stream().mapToLong(call -> call.patience(router.latency));
    patience = (lane.polls() ? limits.max() : limits.min()).orElse(patience);
    for (Call call : calls) {
      call.inFlight = true;
      call.needsNewConnection = false;
      Map<String, String> own = new LinkedHashMap<>(call.headers);
      own.put("Coordd-Throttled", Integer.toString(call.policy.throttled));
      if (call.pollTtl > 0) {
        own.put("Coordd-Poll", Json.seconds(call.poll()));
      }
      headers.add(own);
    }
    cluster = router.cluster;
    progressAt = Clock.now();
    sent = Clock.SYSTEM.read();
  }

  private ClassicHttpResponse send() throws IOException, HttpException {
    if (lane == Lane.PROBE) {
      return connection.send("HEAD", "/livez", Map.of(), null);
    }
    Map<String, String> common = new LinkedHashMap<>();
    common.put("User-Agent", "coordd-java"); // not in a probe, which a node without NATS must be able to delay
    common.put("Authorization", endpoint.authorization);
    common.put("Coordd-Cluster", cluster);
    String namespace = lanes.settings.namespace() == null ? "" : "namespace=" + lanes.settings.namespace();
    if (!isShared()) {
      Call call = calls.get(0);
      common.putAll(headers.get(0));
      String target = target("/api/v1" + call.path, namespace, call.query.get());
      return connection.send(call.method, target, common, call.body);
    }
    StringJoiner operations = new StringJoiner(",", "{\"operations\":[", "]}");
    for (int i = 0; i < calls.size(); i++) {
      operations.add(operation(i));
    }
    return connection.send("POST", target("/api/v1/operations", namespace, ""), common, operations.toString());
  }

  private String operation(int index) {
    Call call = calls.get(index);
    JsonObject own = new JsonObject();
    headers.get(index).forEach(own::addProperty);
    return "{\"method\":\"" + call.method + "\",\"path\":\"" + target(call.path, "", call.query.get())
        + "\",\"headers\":" + own + (call.body == null ? "" : ",\"body\":" + call.body) + "}";
  }

  private static String target(String path, String first, String second) {
    String query = first.isEmpty() || second.isEmpty() ? first + second : first + "&" + second;
    return query.isEmpty() ? path : path + "?" + query;
  }

  private Runnable read(ClassicHttpResponse response) throws IOException {
    int status = response.getCode();
    if (lane == Lane.PROBE) {
      return () -> onProbeResponse(status);
    }
    String id = Connection.header(response, "Coordd-Cluster");
    if (!isShared() || status != 200 || !Connection.header(response, "Content-Type").contains("x-ndjson")) {
      JsonObject body = Json.parse(Connection.body(response));
      return () -> onWholeResponse(id, status, body);
    }
    lanes.scheduler.locked(() -> {
      hasHead = true;
      endpoint.onSharedResponse(lane);
      onHead(id, status);
    });
    BufferedReader lines = new BufferedReader(new InputStreamReader(response.getEntity().getContent(), UTF_8));
    for (String text = lines.readLine(); text != null; text = lines.readLine()) {
      JsonObject line = Json.parse(text);
      if (line.get("index") instanceof JsonPrimitive index && line.get("status") instanceof JsonPrimitive code) {
        lanes.scheduler.locked(() -> {
          deliver(index.getAsInt(), code.getAsInt(), Json.object(line, "body"));
          lanes.dispatch();
        });
      }
    }
    return () -> fail(Failure.outage(true, "the response ended before the result", null));
  }

  private void onProbeResponse(int status) {
    // A proxy may not expose the path, so any response below 500 counts.
    if (!ended && status < 500 && router.onProbeSuccess(route, began)) {
      lanes.leaveFrozenRoutes();
    }
  }

  private void onHead(String id, int status) {
    progressAt = Clock.now();
    if (status < 500) {
      router.onAlive(route);
    }
    if (id.isEmpty()) {
      return;
    }
    router.hasReachedCoordd = true;
    router.cluster = Objects.requireNonNullElse(router.cluster, id);
    if (!router.cluster.equals(id)) {
      hasHead = true;
      String message = "the node belongs to the cluster " + id + ", not to " + router.cluster
          + "; correct the address, or create a new client after a restore";
      lanes.scheduler.warn(endpoint, "the client skips " + endpoint + ": " + message);
      failRoute(Failure.of(Kind.OTHER_CLUSTER, "WRONG_CLUSTER", message));
    }
  }

  private void onWholeResponse(String id, int status, JsonObject body) {
    onHead(id, status);
    boolean fromCoordd = Failure.isError(body);
    hasHead |= fromCoordd;
    if (!isShared()) {
      deliver(0, status, body);
    } else if (status >= 500 || fromCoordd && (status == 401 || status == 409)) {
      failRoute(Failure.ofResponse(status, body));
    } else {
      // The node has run nothing. A full node still serves plain renewals and releases.
      boolean busy = fromCoordd && status == 429;
      if (!busy) {
        endpoint.stopSharing();
      }
      end(call -> {
        call.inFlight = false;
        if (busy && !lane.isUrgent()) {
          transport.onFailure(this, call, Failure.ofResponse(status, body));
        } else {
          call.alone |= busy;
          transport.resend(call);
        }
      });
    }
  }

  private void deliver(int index, int status, JsonObject body) {
    progressAt = Clock.now();
    if (!hasResult && !lane.polls() && status == 200) {
      router.latency += (progressAt - sent.mono() - router.latency) / 4;
    }
    hasResult = true;
    if (status < 500) {
      router.onAlive(route);
    }
    Call call = take(index);
    if (call != null) {
      transport.onResponse(this, call, status, body);
    }
  }
}
