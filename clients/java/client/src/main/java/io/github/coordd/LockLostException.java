package io.github.coordd;

/** A hold is not valid, so another client may have the lock. The code is {@code NOT_HELD}. */
public final class LockLostException extends CoorddException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public LockLostException(String message, Throwable cause) {
    super("NOT_HELD", message, cause);
  }
}
