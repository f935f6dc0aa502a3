package io.github.coordd;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import com.google.gson.JsonPrimitive;
import java.math.BigDecimal;

/** Reads and writes the values of the HTTP API. A value of another type counts as absent. */
final class Json {
  private Json() {}

  static JsonObject parse(String text) {
    try {
      JsonElement value = JsonParser.parseString(text);
      return value instanceof JsonObject object ? object : new JsonObject();
    } catch (JsonParseException notJson) {
      return new JsonObject();
    }
  }

  static JsonObject of(String field, String value) {
    JsonObject object = new JsonObject();
    object.addProperty(field, value);
    return object;
  }

  static JsonObject object(JsonObject parent, String field) {
    return parent.get(field) instanceof JsonObject object ? object : new JsonObject();
  }

  static String text(JsonObject parent, String field) {
    return parent.get(field) instanceof JsonPrimitive value ? value.getAsString() : "";
  }

  /** Returns a duration such as "1.5s", rounded down, or -1 if it is absent. */
  static long millis(JsonObject parent, String field) {
    String text = text(parent, field);
    try {
      return text.endsWith("s") ? new BigDecimal(text.substring(0, text.length() - 1)).movePointRight(3).longValue()
          : -1;
    } catch (NumberFormatException notSeconds) {
      return -1;
    }
  }

  static String seconds(long millis) {
    return BigDecimal.valueOf(millis, 3).stripTrailingZeros().toPlainString() + "s";
  }
}
