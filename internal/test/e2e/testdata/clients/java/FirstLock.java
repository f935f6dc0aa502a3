import io.github.coordd.Coordd;
import io.github.coordd.Hold;
import java.time.Duration;

public class FirstLock {
  public static void main(String[] args) throws InterruptedException {
    try (Coordd coordd = Coordd.fromEnvironment();
        Hold hold = coordd.lock("orders/42", Duration.ofSeconds(10))) {
      System.out.println("holding " + hold.name() + " with fence " + hold.fence());
    }
  }
}
