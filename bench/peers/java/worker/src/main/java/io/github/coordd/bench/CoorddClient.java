package io.github.coordd.bench;

import io.github.coordd.Coordd;
import io.github.coordd.Mutex;
import java.nio.file.Path;
import java.util.OptionalLong;

/** Uses coordd's Mutex with default options. */
final class CoorddClient implements Client {
  private final Coordd coordd;

  CoorddClient(Worker.Setup setup) {
    Coordd.Builder builder = Coordd.builder().addresses(setup.addresses());
    if (setup.ca() != null) {
      builder.ca(Path.of(setup.ca()));
      builder.login(setup.user(), setup.password());
    }
    coordd = builder.build();
  }

  @Override
  public Lock lock(String name) {
    Mutex mutex = coordd.mutex(name);
    return new Lock() {
      @Override
      public OptionalLong acquire() {
        mutex.lock();
        return OptionalLong.of(mutex.hold().fence());
      }

      @Override
      public void release() {
        mutex.unlock();
      }
    };
  }
}
