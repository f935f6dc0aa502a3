package io.github.coordd;

import java.util.List;

/**
 * Selects the node of all new requests. A route is a number: each next one uses a new connection, the
 * next URL, and after all URLs the next IP address of each name. The scheduler's lock guards the state.
 *
 * <p>A frozen node and a queued wait are both silent, so a timeout cannot separate them. The client
 * therefore probes a silent route. While that probe is late, probes of the next routes race it.
 */
final class Router {
  static final long NONE = -1;

  private static final long MIN_PROBE_DELAY = 300;
  private static final long MAX_PROBE_DELAY = 1000;
  private static final long MAX_BACKOFF = 250;

  final List<Endpoint> endpoints;
  long current;
  /** The ID of the first cluster that responded. */
  String cluster;
  boolean hasReachedCoordd;
  boolean loginWasAccepted;
  /** The last time at which the node of the current route responded to anything. */
  long aliveAt;
  /** The last time at which the cluster served a request, or rejected it for a reason of its own. */
  long servedAt;
  /** The latest failure of a route since that time. */
  Failure failure;
  /** New requests wait until this time, because all routes have failed. */
  long retryAt;
  /** The average response time of the requests that do not wait. */
  long latency;

  private int failedRoutes;
  private long probed = NONE; // the latest route in the race
  private long nextProbeAt;

  Router(List<Endpoint> endpoints) {
    this.endpoints = endpoints;
  }

  Endpoint endpoint() {
    return endpoint(current);
  }

  Endpoint endpoint(long route) {
    return endpoints.get((int) (route % endpoints.size()));
  }

  /** Returns the number of routes after which all IP addresses have been tried. */
  int routes() {
    return endpoints.size() * endpoints.stream().mapToInt(Endpoint::addressCount).max().orElseThrow();
  }

  /** Records the result of a request, whose failure is null after a success. */
  void record(long route, Failure result) {
    if (result == null || !result.blamesRoute()) {
      servedAt = Clock.now();
      hasReachedCoordd = true;
      loginWasAccepted = true;
      failure = null;
      failedRoutes = 0;
      retryAt = 0;
    } else if (route == current) {
      failure = result;
      failedRoutes++;
      retryAt = Clock.now() + Math.min(MAX_BACKOFF, 25L * Math.max(0, failedRoutes - routes()));
      moveTo(route + 1);
    }
  }

  void onAlive(long route) {
    if (route == current) {
      aliveAt = Clock.now();
      probed = NONE;
    }
  }

  /** Returns the route to probe while the current one is silent, or NONE. */
  long nextProbe() {
    if (probed != NONE && Clock.now() < nextProbeAt) {
      return NONE;
    }
    probed = probed == NONE ? current : probed + 1;
    nextProbeAt = Clock.now() + Math.min(MIN_PROBE_DELAY + 3 * latency, MAX_PROBE_DELAY);
    return probed;
  }

  /** Moves to a route whose probe has overtaken the current route, and reports whether it did. */
  boolean onProbeSuccess(long route, long began) {
    boolean won = route > current && route <= probed && began > aliveAt;
    if (won) {
      moveTo(route);
    }
    onAlive(route);
    return won;
  }

  private void moveTo(long route) {
    current = route;
    probed = NONE;
  }
}
