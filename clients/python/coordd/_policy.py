"""The class of each error, and how waits and loops react to it.

clients/testdata/errors.json holds the policy that all clients share.
"""

from __future__ import annotations

import enum
import math
import re
import secrets
from typing import Optional

from ._errors import CoorddError
from ._runtime import log
from ._time import monotonic

LEAST_PAUSES = (0.05, 0.25, 1.25)  # after each rejection by the rate limit
LOGIN_RETRY = 30.0  # a renewed certificate can arrive late

_SHORT_BACKOFF = 0.05
_LONG_BACKOFF = 1.0  # while only an operator or another program can remove the cause
_LOGIN_CHECK_INTERVAL = 1.0
_RECHECK_INTERVAL = 60.0
_SECONDS = re.compile(r"\d+(\.\d+)?s", re.ASCII)


class ErrorClass(enum.Enum):
    OUTAGE = "outage"  # no leader responded
    BUSY = "busy"  # the cluster is overloaded
    THROTTLED = "throttled"  # the namespace has exceeded its rate
    QUOTA = "quota"  # the namespace is full
    LOGIN = "login"  # a node rejected the credentials
    LOST = "lost"  # the lock or session has ended
    OTHER_CLUSTER = "other_cluster"
    FINAL = "final"  # a retry has the same result

    @property
    def temporary(self) -> bool:
        """The same request may succeed without a change by the program or an operator."""
        return self in (ErrorClass.OUTAGE, ErrorClass.BUSY, ErrorClass.THROTTLED)


def classify(err: CoorddError) -> ErrorClass:
    code = err.code
    if code in ("BUSY", "WINDOW_FULL", "CHANGE_IN_PROGRESS"):
        throttled = err.details.get("reason") == "rate_limit"
        return ErrorClass.THROTTLED if throttled else ErrorClass.BUSY
    if code == "QUOTA":
        return ErrorClass.QUOTA
    if code == "DENIED" and err._status == 401:
        return ErrorClass.LOGIN
    if code in ("NOT_HELD", "SESSION_EXPIRED", "SESSION_UNKNOWN", "LEASE_LOST"):
        return ErrorClass.LOST
    if code == "WRONG_CLUSTER":
        return ErrorClass.OTHER_CLUSTER
    if code in ("NOT_LEADER", "TIMEOUT", "OUTCOME_UNKNOWN") or err.retryable:
        return ErrorClass.OUTAGE
    return ErrorClass.FINAL


def undecided(err: CoorddError) -> bool:
    """Reports whether a request ended before the cluster had accepted or rejected it for good."""
    return classify(err).temporary or err.code in ("CLOSED", "NOT_COORDD")


def throttle_pause(rejections: int, err: CoorddError) -> float:
    """Returns the time until a throttled request's turn. An earlier retry would be rejected."""
    text = str(err.details.get("expires_in"))
    turn = float(text[:-1]) if _SECONDS.fullmatch(text) else 0.0
    least = LEAST_PAUSES[min(rejections, len(LEAST_PAUSES)) - 1]
    # `random` would consume numbers of the program's seeded generator.
    return max(turn, least) * (1 + secrets.randbelow(100) / 1000)


def backoff_after(err: CoorddError) -> float:
    """Returns how long a wait or a loop sleeps before it starts again."""
    slow = classify(err) in (ErrorClass.QUOTA, ErrorClass.LOGIN)
    return _LONG_BACKOFF if slow else _SHORT_BACKOFF


class Contact:
    """What a client knows about its addresses and credentials. Wrong ones must fail early."""

    def __init__(self) -> None:
        self.reached = False  # an address has led to coordd
        self.accepted = False  # a node has accepted the login
        self._check_at = -math.inf

    def record(self, status: int) -> None:
        """Applies the HTTP status of a node's response."""
        self.reached = True
        if status < 500 and status not in (401, 429):  # the others can precede the login
            self.accepted = True

    def claim_login_check(self) -> bool:
        """Reports whether the caller should check the login. One check serves all waits."""
        time = monotonic()
        if self.accepted or time < self._check_at:
            return False
        self._check_at = time + _LOGIN_CHECK_INTERVAL
        return True


class Retry:
    """Decides whether one wait or loop continues after an error, and logs each cause once."""

    def __init__(self, contact: Contact, activity: str, end: float = math.inf, *,
                 loop: bool = False, outages: Optional[bool] = None, hint: str = "") -> None:
        """`outages` selects whether to outlast an outage. Default: once a node was reached."""
        self.end = end
        self.started = False  # the cluster has admitted a request, or may have queued one
        self._contact, self._activity = contact, activity
        self._loop, self._outages, self._hint = loop, outages, hint
        self._logged: set[ErrorClass] = set()
        self._login_end = math.inf  # counts from the first rejection since a success
        self._recheck_at = -math.inf

    def succeeded(self) -> None:
        self.started = True
        self._login_end = math.inf
        self._logged.clear()

    def continues(self, err: CoorddError) -> bool:
        if monotonic() >= self.end or not self._tolerates(classify(err)):
            return False
        self.warn(err)
        return True

    def rechecks(self, err: CoorddError) -> bool:
        """Reports whether to repeat a denied request once, to learn the class of the denial.

        When a login is revoked, a node ends its waits and streams as if a permission were missing.
        """
        ambiguous = err.code == "DENIED" and classify(err) is ErrorClass.FINAL
        if not ambiguous or monotonic() < self._recheck_at:
            return False
        self._recheck_at = monotonic() + _RECHECK_INTERVAL
        return True

    def warn(self, err: CoorddError) -> None:
        kind = classify(err)
        if kind not in self._logged:
            self._logged.add(kind)
            hint = self._hint if kind is ErrorClass.OUTAGE else ""
            log.warning("%s interrupted; retrying: %s%s", self._activity, err, hint)

    def _tolerates(self, kind: ErrorClass) -> bool:
        if kind in (ErrorClass.OUTAGE, ErrorClass.BUSY):
            return self._contact.reached if self._outages is None else self._outages
        if kind is ErrorClass.QUOTA:
            return self._loop and self.started
        if kind is ErrorClass.LOGIN:
            return self._login_may_recover()
        if kind is ErrorClass.LOST:
            self.started = True
        return kind in (ErrorClass.THROTTLED, ErrorClass.LOST)

    def _login_may_recover(self) -> bool:
        """The retries must end, because programs exit on DENIED to restart with new credentials."""
        self._recheck_at = -math.inf
        self._login_end = min(self._login_end, monotonic() + LOGIN_RETRY)
        return self._contact.accepted and monotonic() < self._login_end
