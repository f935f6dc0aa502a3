"""The readiness check."""

from __future__ import annotations

from typing import Callable, Optional

from . import _args
from ._aio import in_background
from ._args import Duration
from ._attempt import Attempt, Call
from ._core import Core
from ._errors import CoorddError
from ._node import Json
from ._runner import NoThread, can_join
from ._runtime import reraise_interrupt
from ._steps import Steps, run
from ._time import monotonic
from ._transport import _Request

_NO_SESSION = f"/sessions/{2**63 - 1}"  # session IDs count from 1


class _PingRequest(_Request):
    """A request without an effect. Neither a backlog nor a last attempt extends its timeout."""

    def queue_end(self) -> float:
        return self.end

    def _new_attempt(self) -> Attempt:
        attempt = super()._new_attempt()
        attempt.deadline = min(attempt.deadline, self.end)
        attempt.end = self.end
        return attempt

    def _maybe_executed(self) -> bool:
        return False


class Pinger:
    """Reads the totals, or renews an unknown session. Rate limits exempt both requests."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._renews = False  # the node logs a warning for each denied read

    def ping(self, timeout: Optional[Duration]) -> None:
        call, steps = self._begin(timeout)
        if can_join():  # only the runner can abandon a name lookup
            try:
                return run(self._core.transport.lanes().runner.join(steps, call))
            except NoThread:
                pass
        return run(steps)

    async def ping_async(self, timeout: Optional[Duration]) -> None:
        call, steps = self._begin(timeout)
        await in_background(self._core, steps, call)

    def _begin(self, timeout: Optional[Duration]) -> tuple[Call, Steps[None]]:
        limit = self._core.timeout if timeout is None else _args.seconds("timeout", timeout, 0.001)
        self._core.check_open()
        call = Call(deadline=monotonic() + limit)
        return call, self._check(call, limit)

    def _check(self, call: Call, timeout: float) -> Steps[None]:
        with self._core.cancellable(call):
            requests = [self._renew, self._read] if self._renews else [self._read, self._renew]
            try:
                return (yield from requests[0](call, timeout))
            except CoorddError as err:
                reraise_interrupt(err)
                if not _unavailable(err):
                    raise
            self._renews = False
            yield from requests[1](call, timeout)

    def _read(self, call: Call, timeout: float) -> Steps[None]:
        yield from self._send(call, timeout, "GET", "/totals", lambda response: response["locks"])

    def _renew(self, call: Call, timeout: float) -> Steps[None]:
        try:
            yield from self._send(call, timeout, "PUT", _NO_SESSION,
                                  lambda response: response["ttl"])
        except CoorddError as err:
            reraise_interrupt(err)
            if err.code not in ("SESSION_UNKNOWN", "SESSION_EXPIRED"):
                raise
        self._renews = True

    def _send(self, call: Call, timeout: float, method: str, path: str,
              parse: Callable[[Json], object]) -> Steps[object]:
        request = _PingRequest(self._core.transport, call, method, path, timeout, retry=None,
                               wait=0, ttl=0, lease=False, repeatable=True, optional=False)
        request.rank = 0  # a backlog of calls must not make the program seem unready
        return request.run({}, None, parse)


def _unavailable(err: CoorddError) -> bool:
    """Reports whether the user lacks a permission, or the node or its leader lacks the request."""
    return err._status == 403 or err.code in ("NOT_FOUND", "BAD_REQUEST")
