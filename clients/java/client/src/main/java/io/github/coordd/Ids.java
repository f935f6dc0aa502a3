package io.github.coordd;

import com.google.gson.JsonObject;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;

/** Unique IDs. Each call is one request for up to 1,000 IDs. A retry can leave IDs unused, but repeats none. */
public final class Ids {
  private static final int MAX_COUNT = 1000;

  private final Context context;

  Ids(Context context) {
    this.context = context;
  }

  /** Returns a UUID that is unique in the cluster. */
  public UUID uuid() throws InterruptedException {
    return uuids(1).get(0);
  }

  /** Returns UUIDs that are unique in the cluster. */
  public List<UUID> uuids(int count) throws InterruptedException {
    return request(new JsonObject(), count).stream().map(UUID::fromString).toList();
  }

  /** Returns the next number of a sequence, which its first use creates. */
  public long next(String sequence) throws InterruptedException {
    return next(sequence, 1)[0];
  }

  /** Returns the next numbers of a sequence. */
  public long[] next(String sequence, int count) throws InterruptedException {
    return numbers("int", "seq", Arguments.name("sequence", sequence), count);
  }

  /** Returns a 63-bit ID that is ordered by time, and unique in its pool. */
  public long snowflake(String pool) throws InterruptedException {
    return snowflakes(pool, 1)[0];
  }

  /** Returns 63-bit IDs that are ordered by time, and unique in their pool. */
  public long[] snowflakes(String pool, int count) throws InterruptedException {
    return numbers("snowflake", "pool", Arguments.name("pool", pool), count);
  }

  /** Returns a snowflake that a JavaScript number can represent. */
  public long int53(String pool) throws InterruptedException {
    return int53s(pool, 1)[0];
  }

  /** Returns snowflakes that JavaScript numbers can represent. */
  public long[] int53s(String pool, int count) throws InterruptedException {
    return numbers("int53", "pool", Arguments.name("pool", pool), count);
  }

  private long[] numbers(String format, String parameter, String name, int count) throws InterruptedException {
    JsonObject body = Json.of("format", format);
    body.addProperty(parameter, name);
    return request(body, count).stream().mapToLong(Long::parseLong).toArray();
  }

  private List<String> request(JsonObject body, int count) throws InterruptedException {
    Arguments.require(count > 0 && count <= MAX_COUNT, "count", count, "must be between 1 and 1000");
    body.addProperty("count", count);
    List<String> ids = new ArrayList<>();
    context.call("POST", "/ids", body, "ids").getAsJsonArray("ids").forEach(id -> ids.add(id.getAsString()));
    return ids;
  }
}
