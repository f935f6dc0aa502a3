import io.github.coordd.Coordd;
import io.github.coordd.JobOptions;
import io.github.coordd.JobResult;
import java.time.ZoneId;

public class NightlyJob {
  public static void main(String[] args) throws InterruptedException {
    JobOptions nightly = JobOptions.cron("0 2 * * *", ZoneId.of("Europe/Berlin"));
    try (Coordd coordd = Coordd.fromEnvironment()) {
      JobResult<Void> result = coordd.once("report", nightly, job -> {
        System.out.println("writing the report for " + job.scheduledAt().orElseThrow());
        return null;
      });
      System.out.println(result.ran() ? "done" : "already done");
    }
  }
}
