package io.github.coordd.conformance;

import com.google.gson.Gson;
import com.google.gson.annotations.SerializedName;
import io.github.coordd.Coordd;
import io.github.coordd.CoorddException;
import io.github.coordd.Election;
import io.github.coordd.Hold;
import io.github.coordd.Job;
import io.github.coordd.JobOptions;
import io.github.coordd.JobResult;
import io.github.coordd.LockOptions;
import io.github.coordd.UnavailableException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.ZoneId;
import java.util.Optional;

/**
 * The Java versions of the programs in internal/test/e2e/testdata/clients, whose Python versions describe the input
 * and output. On Linux, System.nanoTime reads the same clock as those programs.
 *
 * <pre>
 * Programs turns ADDRESSES LOCK LEDGER OWNER
 * Programs candidate ADDRESSES ELECTION OWNER DIRECTORY
 * Programs jobs ADDRESSES OWNER
 * Programs names ADDRESSES
 * </pre>
 */
public final class Programs {
  private static final BufferedReader INPUT =
      new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));

  private record JobCall(String name, Schedule options, String outcome) {}

  /** Durations are in seconds. */
  private record Schedule(String key, long per, String cron, String timezone, long keep,
      @SerializedName("by_time") boolean byTime) {}

  private Programs() {}

  public static void main(String[] args) throws IOException, InterruptedException {
    Coordd.Builder builder = Coordd.builder().addresses(args[1]).ttl(Duration.ofSeconds(2)).environment();
    switch (args[0]) {
      case "turns" -> takeTurns(builder.owner(args[4]).build(), args[2], args[3]);
      case "candidate" -> campaign(builder.owner(args[3]).build().election(args[2]), Path.of(args[4]));
      case "jobs" -> runJobs(builder.owner(args[2]).build());
      case "names" -> tryNames(builder.timeout(Duration.ofMinutes(1)).build());
      default -> throw new IllegalArgumentException("unknown program " + args[0]);
    }
  }

  private static void takeTurns(Coordd client, String name, String ledger) throws IOException, InterruptedException {
    while (INPUT.readLine() != null) {
      Hold hold = client.lock(name);
      String number = update(ledger, "number = number", hold.fence());
      System.out.println("inside " + hold.fence());
      long first = 0;
      long last = 0;
      for (int i = 0; i < 5; i++) {
        long now = System.nanoTime();
        if (hold.isValid()) {
          first = first == 0 ? now : first;
          last = now;
        }
        Thread.sleep(5);
      }
      boolean written = !number.isEmpty() && !update(ledger, "number = " + number + " + 1", hold.fence()).isEmpty();
      System.out.println(hold.fence() + " " + first + " " + last + (written ? " written" : " refused"));
      try {
        hold.close();
      } catch (CoorddException e) {
        System.err.println(e); // the test pauses holders and kills nodes
      }
    }
    client.close();
  }

  /** Returns the ledger's new number, or an empty string if a newer holder has written. */
  private static String update(String ledger, String assignment, long fence) throws IOException, InterruptedException {
    String statement =
        "UPDATE ledger SET " + assignment + ", fence = " + fence + " WHERE fence <= " + fence + " RETURNING number";
    return execute("sqlite3", "-cmd", ".timeout 60000", ledger, statement);
  }

  private static String execute(String... command) throws IOException, InterruptedException {
    Process process = new ProcessBuilder(command).redirectErrorStream(true).start();
    String output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8).strip();
    if (process.waitFor() != 0) {
      throw new IOException(command[0] + " exited with " + process.exitValue() + ": " + output);
    }
    return output;
  }

  /** The client cannot proclaim a value, so it campaigns with the value that the other candidates proclaim. */
  private static void campaign(Election election, Path directory) throws InterruptedException {
    Callers.start(() -> {
      try {
        pollLeader(election);
      } catch (InterruptedException | RuntimeException e) {
        e.printStackTrace();
        System.exit(1);
      }
    });
    while (true) {
      election.run("proclaimed", hold -> lead(hold, directory.resolve(Long.toString(hold.fence()))));
    }
  }

  private static Void lead(Hold hold, Path resignation) throws InterruptedException {
    try {
      for (long now = System.nanoTime(); hold.isValid(); now = System.nanoTime()) {
        System.out.println("leading " + hold.fence() + " " + now);
        if (Files.exists(resignation)) {
          break;
        }
        Thread.sleep(10);
      }
      return null;
    } finally {
      System.out.println("ended " + hold.fence());
    }
  }

  private static void pollLeader(Election election) throws InterruptedException {
    Election.Leader reported = null;
    while (true) {
      try {
        Election.Leader leader = election.leader().orElse(null);
        if (leader != null && !leader.equals(reported)) {
          System.out.println("observed " + leader.fence() + " " + leader.owner() + " " + leader.value());
          reported = leader;
        }
      } catch (UnavailableException e) {
        System.err.println(e); // the test restarts all nodes
      }
      Thread.sleep(50);
    }
  }

  /** A result has no mark, so the program prints "skipped KEY" in place of "found KEY FENCE". */
  private static void runJobs(Coordd client) throws IOException, InterruptedException {
    Gson gson = new Gson();
    for (String line = INPUT.readLine(); line != null; line = INPUT.readLine()) {
      JobCall call = gson.fromJson(line, JobCall.class);
      try {
        JobResult<Void> result = client.once(call.name(), optionsOf(call.options()), job -> work(job, call.outcome()));
        System.out.println((result.ran() ? "ran " : "skipped ") + result.key());
      } catch (IOException | CoorddException e) {
        System.out.println("error " + gson.toJson(e.toString()));
      }
    }
  }

  private static JobOptions optionsOf(Schedule schedule) {
    JobOptions options;
    if (schedule.per() > 0) {
      options = JobOptions.per(Duration.ofSeconds(schedule.per()));
    } else if (schedule.cron() != null) {
      options = JobOptions.cron(schedule.cron(), ZoneId.of(schedule.timezone()));
    } else {
      options = JobOptions.key(schedule.key());
    }
    if (schedule.keep() > 0) {
      options = options.keep(Duration.ofSeconds(schedule.keep()));
    }
    return schedule.byTime() ? options.byTime(true) : options;
  }

  private static Void work(Job job, String outcome) throws IOException, InterruptedException {
    System.out.println("started " + job.key() + " " + job.hold().fence());
    Thread.sleep(10);
    if (outcome.equals("crash")) {
      execute("sh", "-c", "kill -KILL " + ProcessHandle.current().pid()); // a JVM cannot signal itself
    }
    if (!outcome.equals("succeed")) {
      throw new IOException("the job failed");
    }
    System.out.println("succeeded " + job.key() + " " + job.hold().fence());
    return null;
  }

  /** Tries the lock that each line names, and prints "locked" or "acquired". The next line releases the lock. */
  private static void tryNames(Coordd client) throws IOException, InterruptedException {
    for (String name = INPUT.readLine(); name != null; name = INPUT.readLine()) {
      Optional<Hold> hold = client.tryLock(name, LockOptions.exclusive().ttl(Duration.ofHours(1)));
      System.out.println(hold.isPresent() ? "acquired" : "locked");
      if (hold.isPresent()) {
        INPUT.readLine();
        hold.get().close();
        System.out.println("released");
      }
    }
  }
}
