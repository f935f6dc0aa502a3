package io.github.coordd;

/** No leader responded in time. A write may have been executed, unless the code is {@code NOT_LEADER}. */
public final class UnavailableException extends CoorddException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public UnavailableException(String code, String message, Throwable cause) {
    super(code, message, cause);
  }
}
