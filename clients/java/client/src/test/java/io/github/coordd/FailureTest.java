package io.github.coordd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.gson.JsonObject;
import java.io.IOException;
import java.util.Locale;
import org.junit.jupiter.api.Test;

class FailureTest {
  @Test
  void kindFollowsSharedClasses() throws IOException {
    for (JsonObject row : LeaseTest.cases("errors.json", "classes")) {
      JsonObject error = row.deepCopy();
      error.addProperty("number", 400);
      error.add("details", Json.of("reason", Json.text(row, "reason")));
      JsonObject body = new JsonObject();
      body.add("error", error);
      Failure failure = Failure.ofResponse(row.has("status") ? row.get("status").getAsInt() : 400, body);
      assertEquals(Json.text(row, "class"), failure.kind().name().toLowerCase(Locale.ROOT), "the kind of " + row);
    }
  }

  @Test
  void responseOfAnotherServiceIsNoResult() {
    assertEquals("NOT_COORDD", code(200, "{\"ok\": true}"));
    assertEquals("NOT_COORDD", code(423, "{\"error\": {\"code\": \"LOCKED\"}}"));
    assertEquals("NOT_COORDD", code(404, "<html>"));
    assertEquals("TIMEOUT", code(502, ""));
    assertEquals("NOT_LEADER", code(503, "[]"));
  }

  private static String code(int status, String body) {
    return Failure.ofResponse(status, Json.parse(body)).code();
  }
}
