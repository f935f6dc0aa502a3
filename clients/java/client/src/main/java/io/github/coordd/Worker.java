package io.github.coordd;

import java.util.concurrent.locks.LockSupport;

/** A thread with one connection. The program's threads do no I/O, so an interrupt never breaks a request. */
final class Worker {
  private final Lanes lanes;
  private final Thread thread = Threads.daemon("io", this::run);
  private volatile Exchange assigned;
  private volatile boolean stopped;
  private Connection connection; // guarded by the scheduler's lock

  Worker(Lanes lanes) {
    this.lanes = lanes;
    thread.start();
  }

  void assign(Exchange exchange) {
    disconnectUnless(exchange.needsNewConnection() ? Router.NONE : exchange.route);
    if (connection == null || connection.isClosed()) {
      connection = new Connection(exchange.endpoint, exchange.route, lanes.settings);
    }
    exchange.connection = connection;
    assigned = exchange;
    if (Thread.currentThread() != thread) {
      lanes.scheduler.defer(() -> LockSupport.unpark(thread));
    }
  }

  void disconnectUnless(long route) {
    if (connection != null && connection.route != route) {
      connection.close();
    }
  }

  void stop() {
    disconnectUnless(Router.NONE);
    stopped = true;
    LockSupport.unpark(thread);
  }

  private void run() {
    long idleSince = Clock.now();
    while (!stopped) {
      Exchange exchange = assigned;
      if (exchange != null) {
        assigned = null;
        Runnable conclusion = exchange.perform();
        lanes.scheduler.locked(() -> {
          conclusion.run();
          lanes.onEnd(exchange, this);
        });
        idleSince = Clock.now();
        continue;
      }
      Thread.interrupted(); // an interrupt would end every sleep
      LockSupport.parkNanos(Threads.IDLE * 1_000_000);
      long idleTime = Clock.now() - idleSince;
      if (idleTime >= Threads.IDLE) {
        lanes.scheduler.locked(() -> lanes.retire(this, idleTime));
      }
    }
  }
}
