package io.github.coordd;

import com.google.gson.JsonObject;

/**
 * The error of an attempt or a call. The client acts only on its kind, as clients/testdata/errors.json
 * specifies.
 *
 * @param turn the time until a throttled request may be retried
 */
record Failure(Kind kind, String code, String message, long turn, Throwable cause) {
  enum Kind { OUTAGE, BUSY, THROTTLED, QUOTA, LOGIN, LOST, OTHER_CLUSTER, FOREIGN, FINAL }

  static final Failure CLOSED = of(Kind.FINAL, "CLOSED", "the client is closed");
  static final Failure CANCELED = of(Kind.FINAL, "CANCELED", "the call was canceled");

  static Failure of(Kind kind, String code, String message) {
    return new Failure(kind, code, message, 0, null);
  }

  /** Returns an outage whose code says whether a node may have received the request. */
  static Failure outage(boolean sent, String message, Throwable cause) {
    return new Failure(Kind.OUTAGE, sent ? "TIMEOUT" : "NOT_LEADER", message, 0, cause);
  }

  static Failure foreign(String message, Throwable cause) {
    return new Failure(Kind.FOREIGN, "NOT_COORDD", message, 0, cause);
  }

  static Failure waitTimeout(String subject) {
    return of(Kind.FINAL, "WAIT_TIMEOUT", subject + " reached its limit");
  }

  /** Returns the error in a response that is no success. */
  static Failure ofResponse(int status, JsonObject body) {
    if (!isError(body)) {
      String message = "the response has the status " + status + ", and is not from coordd";
      boolean temporary = status >= 500 || status == 408 || status == 429;
      return temporary ? outage(status != 503, message, null) : foreign(message, null);
    }
    JsonObject error = Json.object(body, "error");
    JsonObject details = Json.object(error, "details");
    String code = Json.text(error, "code");
    Kind kind = switch (code) {
      case "BUSY" -> Json.text(details, "reason").equals("rate_limit") ? Kind.THROTTLED : Kind.BUSY;
      case "WINDOW_FULL", "CHANGE_IN_PROGRESS" -> Kind.BUSY;
      case "QUOTA" -> Kind.QUOTA;
      case "DENIED" -> status == 401 ? Kind.LOGIN : Kind.FINAL;
      case "NOT_HELD", "SESSION_EXPIRED", "SESSION_UNKNOWN", "LEASE_LOST" -> Kind.LOST;
      case "WRONG_CLUSTER" -> Kind.OTHER_CLUSTER;
      case "OUTCOME_UNKNOWN" -> Kind.OUTAGE;
      default -> Json.text(error, "retryable").equals("true") ? Kind.OUTAGE : Kind.FINAL;
    };
    return new Failure(kind, code, Json.text(error, "message"), Json.millis(details, "expires_in"), null);
  }

  static boolean isError(JsonObject body) {
    JsonObject error = Json.object(body, "error");
    return error.has("number") && !Json.text(error, "code").isEmpty();
  }

  /** Reports whether the request may have had an effect. */
  boolean isUncertain() {
    return kind == Kind.OUTAGE && !code.equals("NOT_LEADER") || code.equals("INTERNAL");
  }

  /** Reports whether another node or a new connection may serve the request. */
  boolean blamesRoute() {
    return kind == Kind.OUTAGE || kind == Kind.LOGIN || kind == Kind.OTHER_CLUSTER || kind == Kind.FOREIGN;
  }

  boolean endsHold() {
    return kind == Kind.LOST || kind == Kind.OTHER_CLUSTER;
  }

  boolean lacksPermission() {
    return kind == Kind.FINAL && code.equals("DENIED");
  }

  boolean isLocked() {
    return code.equals("LOCKED") || code.equals("WAIT_TIMEOUT");
  }

  CoorddException toException() {
    if (kind == Kind.OUTAGE) {
      return new UnavailableException(code, message, cause);
    }
    if (code.equals("NOT_HELD")) {
      return new LockLostException(message, cause);
    }
    return isLocked() ? new LockedException(code, message, cause) : new CoorddException(code, message, cause);
  }
}
