import io.github.coordd.Coordd;

public class Leader {
  public static void main(String[] args) {
    Thread main = Thread.currentThread();
    Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(main)));

    try (Coordd coordd = Coordd.fromEnvironment()) {
      coordd.election("scheduler").run("10.0.0.1:8080", hold -> {
        while (true) {
          hold.check();
          System.out.println("leading with fence " + hold.fence());
          Thread.sleep(1000); // a loss or a stop interrupts this thread
        }
      });
    } catch (InterruptedException e) {
      System.out.println("stopped");
    }
  }

  // Delays the JVM's exit until the leader has resigned, so that a successor starts at once.
  static void stop(Thread main) {
    main.interrupt();
    try {
      main.join(10_000);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }
}
