package io.github.coordd;

/** A call failed. Branch on {@link #code} or on a subclass, never on the message. */
public class CoorddException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** The error code. */
  private final String code;

  /** Creates an exception. The cause may be null. */
  public CoorddException(String code, String message, Throwable cause) {
    super(message, cause);
    this.code = code;
  }

  /** Returns the cluster's error code, {@code NOT_COORDD} for another service's response, or {@code CLOSED}. */
  public String code() {
    return code;
  }
}
