"""The exceptions of the client."""

from __future__ import annotations

from typing import Any, Mapping, Optional

# Pickles and tracebacks use the public name, which differs in a vendored copy.
_PACKAGE = __name__.rpartition(".")[0]


class CoorddError(Exception):
    """An error from the cluster. Test `code`, never the message.

    Invalid arguments raise TypeError or ValueError instead.
    """

    __module__ = _PACKAGE
    _status = 0  # of the HTTP response, if a node has sent this error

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

    __module__ = _PACKAGE

    @property
    def holder(self) -> str:
        return str(self.details.get("holder", ""))


class WaitTimeout(CoorddError):
    """The wait timed out, and the lock is not held."""

    __module__ = _PACKAGE


class Canceled(CoorddError):
    """The program set the `cancel` event of a wait, and the lock is not held."""

    __module__ = _PACKAGE


class LockLost(CoorddError):
    """The lock is not held: it was lost (code NOT_HELD) or released (code RELEASED)."""

    __module__ = _PACKAGE


class Denied(CoorddError):
    """The credentials are wrong, or the user lacks the permission."""

    __module__ = _PACKAGE


class NoLeader(CoorddError):
    """No node responds, or the cluster has no leader."""

    __module__ = _PACKAGE


_CLASSES: dict[str, type[CoorddError]] = {
    "LOCKED": Locked,
    "WAIT_TIMEOUT": WaitTimeout,
    "NOT_HELD": LockLost,
    "RELEASED": LockLost,
    "DENIED": Denied,
    "NOT_LEADER": NoLeader,
    "TIMEOUT": NoLeader,
}


def error(code: str, message: str, retryable: bool = False,
          details: Optional[Mapping[str, Any]] = None) -> CoorddError:
    """Builds the exception of the class that belongs to a code."""
    return _CLASSES.get(code, CoorddError)(code, message, retryable, details)


def type_name(err: BaseException) -> str:
    """Returns the exception's type, because its message can contain secrets."""
    kind = type(err)
    if kind.__module__ in ("builtins", "__main__"):
        return kind.__name__
    return f"{kind.__module__}.{kind.__name__}"


def closed_error() -> CoorddError:
    return error("CLOSED", "the client is closed")


def wait_timeout(name: str) -> CoorddError:
    return error("WAIT_TIMEOUT", f"timed out waiting for lock {name!r}")
