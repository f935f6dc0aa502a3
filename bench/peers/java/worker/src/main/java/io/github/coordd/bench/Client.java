package io.github.coordd.bench;

import java.util.OptionalLong;

/** The one client that all threads of the worker share. */
interface Client {
  /** Returns a lock object for one thread. */
  Lock lock(String name);

  interface Lock {
    /** Waits for the lock, and returns the fencing token if the system has one. */
    OptionalLong acquire() throws Exception;

    void release() throws Exception;
  }
}
