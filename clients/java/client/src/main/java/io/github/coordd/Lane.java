package io.github.coordd;

/** A kind of request with its own connections. Each connection has a thread; together there are 25. */
enum Lane {
  /** No backlog may cost a lock. */
  RENEWAL(3),
  /** Releases, results of jobs, withdrawals and pings. A node delays renewals, but not these. */
  RELEASE(3),
  /** Requests that end quickly, including waits that return as soon as they are queued. */
  ORDINARY(3),
  /** The first half second of a wait. Most waits end here, and idle standbys cannot delay them. */
  SHORT_POLL(6),
  /** The later polls of a wait, which occupy a connection for seconds. */
  LONG_POLL(7),
  PROBE(3);

  final int connections;

  Lane(int connections) {
    this.connections = connections;
  }

  boolean polls() {
    return this == SHORT_POLL || this == LONG_POLL;
  }

  boolean isUrgent() {
    return this == RENEWAL || this == RELEASE;
  }
}
