package io.github.coordd;

/** Another holder has the lock. The code is {@code LOCKED}, or {@code WAIT_TIMEOUT} after a wait. */
public final class LockedException extends CoorddException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public LockedException(String code, String message, Throwable cause) {
    super(code, message, cause);
  }
}
