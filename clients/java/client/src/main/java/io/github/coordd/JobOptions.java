package io.github.coordd;

import com.google.gson.JsonObject;
import java.time.Duration;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.regex.Pattern;

/** Selects the run of a job. Options are immutable: each method returns a copy. */
public final class JobOptions {
  private static final Pattern QUARTZ_ONLY = Pattern.compile("#|\\b(\\d*L|LW|\\d+W)\\b");

  final LockOptions lock;
  final JsonObject parameters;

  private JobOptions(LockOptions lock, JsonObject parameters) {
    this.lock = lock;
    this.parameters = parameters;
  }

  /** Runs the job once for a key, such as a date or a scheduled time. */
  public static JobOptions key(String key) {
    return new JobOptions(LockOptions.exclusive(), Json.of("key", Arguments.name("key", key)));
  }

  /** Runs the job once in each period, by the leader's clock. Use this with a fixed delay or rate. */
  public static JobOptions per(Duration period) {
    long millis = Arguments.millis("period", period, 1000, 366 * Arguments.DAY);
    return new JobOptions(LockOptions.exclusive(), Json.of("per", Json.seconds(millis)));
  }

  /**
   * Runs the job once for the latest scheduled time, in UTC. Write weekdays as names, and restrict only one
   * of the two day fields, because Quartz and Spring differ from cron there.
   */
  public static JobOptions cron(String expression) {
    int fields = Arguments.text("cron", expression).strip().split("\\s+").length;
    Arguments.require(expression.strip().startsWith("@") || fields == 5 || fields == 6, "cron", expression,
        "must have five fields, or six with the seconds first");
    Arguments.require(!QUARTZ_ONLY.matcher(expression).find(), "cron", expression,
        "L, W and # are not supported: use the scheduled time as the key");
    return new JobOptions(LockOptions.exclusive(), Json.of("cron", expression));
  }

  /** Runs the job once for the latest scheduled time in the scheduler's zone. */
  public static JobOptions cron(String expression, ZoneId zone) {
    return cron(expression).with("timezone", ianaName(zone));
  }

  /** Sets how long the cluster remembers a completed run. */
  public JobOptions keep(Duration keep) {
    return with("keep", Json.seconds(Arguments.millis("keep", keep, 1000, 3660 * Arguments.DAY)));
  }

  /** Makes all keys with the same scheduled time one run, so that an edited schedule repeats no run. */
  public JobOptions byTime(boolean byTime) {
    Arguments.require(!parameters.has("per"), "byTime", byTime, "does not apply to a period");
    JsonObject changed = parameters.deepCopy();
    changed.addProperty("by_time", byTime);
    return new JobOptions(lock, changed);
  }

  /** Sets the options of the job's lock. By default, a start waits for the result of a running attempt. */
  public JobOptions lock(LockOptions lock) {
    Arguments.require(lock.minHold == 0, "minHold", Duration.ofMillis(lock.minHold), "does not apply to a job");
    return new JobOptions(lock.requireExclusive("a job"), parameters);
  }

  private JobOptions with(String parameter, String value) {
    JsonObject changed = parameters.deepCopy();
    changed.addProperty(parameter, value);
    return new JobOptions(lock, changed);
  }

  /** The cluster knows only IANA names. Those of fixed offsets have the opposite sign. */
  private static String ianaName(ZoneId zone) {
    if (!(zone.normalized() instanceof ZoneOffset offset)) {
      return zone.getId();
    }
    int hours = offset.getTotalSeconds() / 3600;
    boolean named = offset.getTotalSeconds() % 3600 == 0 && hours >= -12 && hours <= 14;
    Arguments.require(named, "zone", zone, "use the name of a region, such as Asia/Kolkata");
    return hours == 0 ? "UTC" : "Etc/GMT" + (hours > 0 ? "-" : "+") + Math.abs(hours);
  }
}
