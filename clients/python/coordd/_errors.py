"""The exceptions of the client."""

from __future__ import annotations

from typing import Any, Mapping, Optional


class CoorddError(Exception):
    """An error from the cluster. Test `code`, never the message.

    Invalid arguments raise TypeError or ValueError instead.
    """

    __module__ = "coordd"  # pickles and tracebacks use the public name

    def __init__(self, code: str, message: str, retryable: bool = False,
                 details: Optional[Mapping[str, Any]] = None) -> None:
        super().__init__(code, message, retryable, details)
        self.code = code  # as listed by `coordd errors`
        self.message = message
        self.retryable = retryable  # the same call may succeed later
        self.details: Mapping[str, Any] = details or {}

    def __str__(self) -> str:
        return f"{self.message} ({self.code})"


class Locked(CoorddError):
    """Another holder has the lock."""

    __module__ = "coordd"

    @property
    def holder(self) -> str:
        return str(self.details.get("holder", ""))


class WaitTimeout(CoorddError):
    """The wait timed out, and the lock is not held."""

    __module__ = "coordd"


class LockLost(CoorddError):
    """The lock is not held: it was lost (code NOT_HELD) or released (code RELEASED)."""

    __module__ = "coordd"


class Denied(CoorddError):
    """The credentials are wrong, or the user lacks the permission."""

    __module__ = "coordd"


class NoLeader(CoorddError):
    """No node responds, or the cluster has no leader."""

    __module__ = "coordd"


_CLASSES: dict[str, type[CoorddError]] = {
    "LOCKED": Locked,
    "WAIT_TIMEOUT": WaitTimeout,
    "NOT_HELD": LockLost,
    "RELEASED": LockLost,
    "DENIED": Denied,
    "NOT_LEADER": NoLeader,
    "TIMEOUT": NoLeader,
}

# The codes of a cluster that is unavailable for the moment.
OUTAGE = ("NOT_LEADER", "TIMEOUT", "OUTCOME_UNKNOWN", "BUSY")


def error(code: str, message: str, retryable: bool = False,
          details: Optional[Mapping[str, Any]] = None) -> CoorddError:
    """Builds the exception of the class that belongs to a code."""
    return _CLASSES.get(code, CoorddError)(code, message, retryable, details)


def closed_error() -> CoorddError:
    return error("CLOSED", "the client is closed")
