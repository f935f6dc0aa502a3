package io.github.coordd;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.HexFormat;
import java.util.Objects;

/** Validates arguments, so that an invalid one fails at once, also during an outage. */
final class Arguments {
  static final long DAY = 86_400_000;

  private static final int MAX_NAME_BYTES = 512;
  private static final HexFormat HEX = HexFormat.of().withUpperCase();

  private Arguments() {}

  static void require(boolean valid, String what, Object value, String rule) {
    if (!valid) {
      throw new IllegalArgumentException("invalid " + what + " \"" + value + "\": " + rule);
    }
  }

  /** Rejects unpaired surrogates, which the encoder would turn into the "?" of another name. */
  static String text(String what, String text) {
    Objects.requireNonNull(text, what);
    require(text.codePoints().noneMatch(c -> Character.getType(c) == Character.SURROGATE), what, text,
        "must be valid Unicode");
    return text;
  }

  static String name(String what, String name) {
    int bytes = text(what, name).getBytes(UTF_8).length;
    boolean valid = bytes > 0 && bytes <= MAX_NAME_BYTES && name.chars().noneMatch(Character::isISOControl);
    require(valid, what, name, "must be 1 to 512 bytes of UTF-8 without control characters");
    return name;
  }

  /** Returns a name as one path segment. URLEncoder would write a space as "+", which is another name. */
  static String segment(String name) {
    StringBuilder segment = new StringBuilder();
    for (byte b : name("name", name).getBytes(UTF_8)) {
      if (b > 0 && (Character.isLetterOrDigit(b) || b == '-' || b == '_' || b == '.')) {
        segment.append((char) b);
      } else {
        segment.append('%').append(HEX.toHexDigits(b));
      }
    }
    return segment.toString();
  }

  /** Returns a duration in milliseconds, rounded up. A duration beyond a century has no end. */
  static long millis(String what, Duration duration, long least, long most) {
    Objects.requireNonNull(duration, what);
    require(!duration.isNegative(), what, duration, "must not be negative");
    long millis = duration.toDays() > 36_500 ? Clock.NEVER : duration.plusNanos(999_999).toMillis();
    require(millis >= least, what, duration, "must be at least " + Json.seconds(least));
    require(millis <= most, what, duration, "must be at most " + most / 3_600_000 + "h");
    return millis;
  }
}
