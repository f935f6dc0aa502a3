package io.github.coordd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;

/** Runs the cases of clients/testdata, which all clients share. */
class LeaseTest {
  static List<JsonObject> cases(String file, String field) throws IOException {
    Path path = Path.of(System.getProperty("coordd.root", "../../.."), "clients/testdata", file);
    List<JsonObject> cases = objects(Json.parse(Files.readString(path)), field);
    assertFalse(cases.isEmpty(), file + " has no " + field + ", want some");
    return cases;
  }

  private static List<JsonObject> objects(JsonObject parent, String field) {
    return parent.getAsJsonArray(field).asList().stream().map(JsonElement::getAsJsonObject).toList();
  }

  @TestFactory
  Stream<DynamicTest> leaseFollowsSharedCases() throws IOException {
    return cases("lease.json", "cases").stream()
        .map(c -> dynamicTest(Json.text(c, "what"), () -> run(objects(c, "steps"))));
  }

  @TestFactory
  Stream<DynamicTest> renewalFollowsBeat() throws IOException {
    return cases("renew_offset.json", "cases").stream().map(c -> dynamicTest(Json.text(c, "what"), () ->
        assertEquals(c.get("after").getAsLong(),
            Lease.renewAfter(c.get("interval").getAsLong(), c.get("offset").getAsLong()), "renewAfter")));
  }

  private static void run(List<JsonObject> steps) {
    AtomicReference<JsonObject> current = new AtomicReference<>();
    Clock clock = new Clock(() -> current.get().get("mono").getAsLong(), () -> current.get().get("wall").getAsLong());
    Map<String, Clock.Reading> sent = new HashMap<>();
    Lease lease = null;
    for (JsonObject step : steps) {
      current.set(step);
      Clock.Reading now = clock.read();
      if (step.has("send")) {
        sent.put(Json.text(step, "send"), now);
      } else if (step.has("left")) {
        assertEquals(step.get("left").getAsLong(), lease.left(now), "the time left at " + step);
      } else if (step.has("code")) {
        lease.end();
      } else if (lease == null) {
        lease = new Lease(sent.get(Json.text(step, "answer")), Json.millis(step, "expires_in"));
      } else {
        lease.renew(sent.get(Json.text(step, "answer")), now, Json.millis(step, "expires_in"));
      }
    }
  }
}
