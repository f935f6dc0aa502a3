package io.github.coordd.spring;

import io.github.coordd.Coordd;
import java.lang.System.Logger.Level;
import java.util.function.BooleanSupplier;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.task.TaskExecutor;
import org.springframework.scheduling.TaskScheduler;

/**
 * Makes Spring destroy the schedulers and executors first, then the lock provider, and then the
 * client. Closing the client releases its locks, so no task may still be running.
 */
final class ClientShutdown implements SmartInitializingSingleton, DisposableBean {
  static final String LOCK_PROVIDER = "coorddLockProvider";
  private static final System.Logger LOG = System.getLogger("io.github.coordd");

  private final ConfigurableListableBeanFactory beans;
  private volatile Coordd client; // null if the application has its own
  private volatile BooleanSupplier tasksRunning = () -> false;

  ClientShutdown(ConfigurableListableBeanFactory beans) {
    this.beans = beans;
  }

  void closeLast(Coordd client) {
    this.client = client;
  }

  void keepOpenIf(BooleanSupplier tasksRunning) {
    this.tasksRunning = tasksRunning;
  }

  @Override
  public void afterSingletonsInstantiated() {
    for (Class<?> type : new Class<?>[] {TaskScheduler.class, TaskExecutor.class}) {
      for (String executor : beans.getBeanNamesForType(type, false, false)) {
        beans.registerDependentBean(LOCK_PROVIDER, executor);
        for (String coordd : beans.getBeanNamesForType(Coordd.class, false, false)) {
          beans.registerDependentBean(coordd, executor);
        }
      }
    }
  }

  @Override
  public void destroy() {
    if (client == null) {
      return;
    }
    if (tasksRunning.getAsBoolean()) {
      // The client's threads are daemons, so the JVM can still exit. The locks then expire.
      LOG.log(Level.WARNING, "a task ignored its interrupt: the client stays open to keep its lock");
    } else {
      client.close();
    }
  }
}
