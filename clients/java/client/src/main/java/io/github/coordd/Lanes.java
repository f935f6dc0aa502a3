package io.github.coordd;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.Deque;
import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import java.util.PriorityQueue;
import java.util.Queue;
import java.util.function.Predicate;

/**
 * Gives queued calls a connection, and watches the requests in flight. A lone call is a plain request,
 * and a backlog shares one. All methods require the scheduler's lock.
 */
final class Lanes {
  private static final int MAX_OPERATIONS = 1024;
  private static final int MAX_BYTES = 256 * 1024;
  private static final int MAX_EXTRA_RENEWALS = 256;
  private static final long ADMISSION = 10;
  private static final long TICK = 50;
  private static final long STALL = 200;
  private static final long PROBE_AFTER = 300;
  private static final long PROBE_STANDBY_AFTER = 1500; // keeps a standby below one request per second
  private static final long MERGE_AFTER = 250;
  private static final long OVERFLOW_AFTER = 600;

  final Settings settings;
  final Transport transport;
  final Scheduler scheduler;
  /** The timeouts of handshakes since the last successful one. */
  int slowHandshakes;

  private final Router router;
  private final Map<Lane, Queue<Call>> queues = new EnumMap<>(Lane.class);
  private final int[] active = new int[Lane.values().length];
  private final List<Exchange> exchanges = new ArrayList<>();
  private final Deque<Worker> idle = new ArrayDeque<>(); // a stack, so that surplus workers end
  private long route; // of the idle connections and the polls
  private int extraRenewals;
  private long pollEndedAt = -ADMISSION;
  private Scheduler.Timer admission;
  private Scheduler.Timer tick;
  private boolean closed;

  Lanes(Settings settings, Transport transport, Scheduler scheduler) {
    this.settings = settings;
    this.transport = transport;
    this.scheduler = scheduler;
    router = transport.router;
    for (Lane lane : Lane.values()) {
      queues.put(lane, new PriorityQueue<>(Comparator.comparingLong(call -> call.rank)));
    }
  }

  void add(Call call) {
    call.queuedAt = Clock.now();
    // If a connection is free now or soon, a wait needs no separate request to enter the lock's queue.
    boolean soon = call.queuedAt < pollEndedAt + ADMISSION;
    if (call.pollTtl > 0 && !call.hasPlace && call.lane == Lane.ORDINARY && (soon || isFree(Lane.SHORT_POLL))) {
      call.lane = Lane.SHORT_POLL;
    }
    queues.get(call.lane).add(call);
  }

  void dispatch() {
    if (route != router.current) {
      route = router.current;
      idle.forEach(worker -> worker.disconnectUnless(route));
      List.copyOf(exchanges).stream().filter(e -> e.lane.polls() && e.route < route).forEach(Exchange::resend);
    }
    if (tick == null && !closed) {
      tick = scheduler.after(TICK, this::watch);
    }
    if (Clock.now() < router.retryAt) {
      return;
    }
    queues.forEach((lane, queue) -> {
      while (first(lane) != null && isFree(lane)) {
        start(new Exchange(this, lane, route, takeBatch(lane, queue)));
      }
    });
    if (admission == null && first(Lane.SHORT_POLL) != null) {
      admission = scheduler.after(ADMISSION, this::admitWaits);
    }
  }

  void onEnd(Exchange exchange, Worker worker) {
    exchanges.remove(exchange);
    pollEndedAt = exchange.lane == Lane.SHORT_POLL ? Clock.now() : pollEndedAt;
    active[exchange.lane.ordinal()]--;
    worker.disconnectUnless(router.current);
    if (closed) {
      worker.stop();
    } else {
      idle.push(worker);
      dispatch();
    }
  }

  /** Resends the calls of the routes that a probe has found frozen. */
  void leaveFrozenRoutes() {
    List.copyOf(exchanges).stream().filter(e -> e.route < router.current).forEach(Exchange::resend);
  }

  /** Stops a worker that is still idle. The last one stays longer, for the renewals of long leases. */
  void retire(Worker worker, long idleTime) {
    if ((idle.peek() != worker || idleTime >= 3 * Threads.IDLE) && idle.remove(worker)) {
      worker.stop();
    }
  }

  void close() {
    closed = true;
    List.copyOf(exchanges).forEach(Exchange::resend);
    idle.forEach(Worker::stop);
    idle.clear();
  }

  private boolean isFree(Lane lane) {
    return active[lane.ordinal()] < lane.connections + (lane == Lane.RENEWAL ? extraRenewals : 0);
  }

  private Call first(Lane lane) {
    Queue<Call> queue = queues.get(lane);
    while (!queue.isEmpty() && queue.peek().isDone()) {
      queue.remove();
    }
    return queue.peek();
  }

  private boolean shares(Call call) {
    return !call.alone && router.endpoint().sharesRequests(router.aliveAt);
  }

  private List<Call> takeBatch(Lane lane, Queue<Call> queue) {
    List<Call> batch = new ArrayList<>();
    int bytes = 0;
    for (Call next = first(lane); next != null && batch.size() < MAX_OPERATIONS; next = first(lane)) {
      bytes += next.bytes;
      if (!batch.isEmpty() && (bytes > MAX_BYTES || !shares(batch.get(0)) || next.alone)) {
        break;
      }
      transport.onDequeued(queue.remove());
      batch.add(next);
    }
    return batch;
  }

  private void start(Exchange exchange) {
    Worker worker = idle.poll();
    try {
      worker = worker == null ? new Worker(this) : worker;
    } catch (OutOfMemoryError noThread) {
      exchange.fail(Failure.of(Failure.Kind.BUSY, "BUSY", "failed to start a thread: " + noThread.getMessage()));
      return;
    }
    exchanges.add(exchange);
    active[exchange.lane.ordinal()]++;
    worker.assign(exchange);
  }

  private void watch() {
    long now = Clock.now();
    long late = now - tick.at();
    tick = null;
    boolean silent = false;
    for (Exchange exchange : List.copyOf(exchanges)) {
      // After a stall of the process, the responses may be waiting in their sockets.
      exchange.progressAt = Math.min(now, exchange.progressAt + (late > STALL ? late + TICK : 0));
      long silence = now - Math.max(exchange.progressAt, router.aliveAt);
      silent |= exchange.route == route && exchange.lane != Lane.PROBE
          && silence > (exchange.lane == Lane.LONG_POLL ? PROBE_STANDBY_AFTER : PROBE_AFTER);
      exchange.checkTimeout(now);
    }
    long probed = silent && isFree(Lane.PROBE) ? router.nextProbe() : Router.NONE;
    if (probed != Router.NONE) {
      start(new Exchange(this, Lane.PROBE, probed, List.of()));
    }
    relievePolls(Lane.SHORT_POLL, now);
    relievePolls(Lane.LONG_POLL, now);
    // A plain connection renews only ten holds per second. More connections are better than lost locks.
    Call renewal = first(Lane.RENEWAL);
    boolean starves = renewal != null && !shares(renewal) && router.servedAt > renewal.queuedAt + STALL;
    extraRenewals = renewal == null ? 0 : Math.min(extraRenewals + (starves ? 4 : 0), MAX_EXTRA_RENEWALS);
    if (!exchanges.isEmpty() || !transport.isIdle()) {
      dispatch();
    }
  }

  /**
   * Moves the waits that found no short poll. A new one enters the lock's queue without a poll, so that it
   * keeps its order of arrival. A queued one may have the grant that all polling waits are behind.
   */
  private void admitWaits() {
    admission = null;
    long due = Clock.now() - ADMISSION;
    move(Lane.SHORT_POLL, Lane.ORDINARY, call -> call.queuedAt <= due && !call.hasPlace);
    move(Lane.SHORT_POLL, Lane.LONG_POLL, call -> call.queuedAt <= due && isFree(Lane.LONG_POLL));
    dispatch();
  }

  private void move(Lane from, Lane to, Predicate<Call> selected) {
    for (Call call : queues.get(from)) {
      if (selected.test(call)) {
        call.lane = to;
        call.hasPolled |= call.hasPlace;
        queues.get(to).add(call);
      }
    }
    queues.get(from).removeIf(call -> call.lane != from);
  }

  /** Makes room in a full lane. If nothing fits, a wait renews its place without a poll. */
  private void relievePolls(Lane lane, long now) {
    Call waiting = first(lane);
    if (waiting == null || isFree(lane) || now < waiting.queuedAt + MERGE_AFTER) {
      return;
    }
    Exchange smallest = exchanges.stream().filter(e -> e.lane == lane)
        .min(Comparator.comparingInt(Exchange::pendingBytes)).orElseThrow();
    if (lane == Lane.LONG_POLL && shares(waiting) && smallest.pendingBytes() <= MAX_BYTES / 2) {
      smallest.resend();
    } else if (now >= waiting.queuedAt + OVERFLOW_AFTER) {
      move(lane, Lane.ORDINARY, call -> true);
    }
  }
}
