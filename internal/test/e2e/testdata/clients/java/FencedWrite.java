import io.github.coordd.Coordd;
import io.github.coordd.Hold;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;

public class FencedWrite {
  static final String WITHDRAW =
      "UPDATE accounts SET balance = balance - 10, fence = ? WHERE id = 7 AND fence <= ?";

  public static void main(String[] args) throws InterruptedException, SQLException {
    try (Coordd coordd = Coordd.fromEnvironment();
        Hold hold = coordd.lock("accounts/7");
        Connection db = DriverManager.getConnection(System.getenv("JDBC_URL"));
        PreparedStatement withdraw = db.prepareStatement(WITHDRAW)) {
      System.out.println("withdrawing 10 with fence " + hold.fence());
      withdraw.setLong(1, hold.fence());
      withdraw.setLong(2, hold.fence());
      if (withdraw.executeUpdate() == 0) {
        throw new IllegalStateException("stale fence " + hold.fence() + ": a newer holder has written");
      }
    }
  }
}
