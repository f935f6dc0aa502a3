"""Jobs that run once."""

from __future__ import annotations

import dataclasses
import datetime
import math
from typing import Awaitable, Callable, Generic, Optional, TypeVar, Union

from . import _args
from ._acquire import JobDone, Spec, acquire
from ._aio import AsyncLock, discard_hold, finish_in_thread, in_thread, unwrapped
from ._args import Duration, format_duration
from ._attempt import Call
from ._core import Core
from ._errors import OUTAGE, CoorddError, error
from ._hold import Hold
from ._lock import Lock
from ._node import Json, expect
from ._runtime import log, reraise_interrupt
from ._time import SECOND, monotonic, wall_ns

T = TypeVar("T")

_EPOCH = datetime.datetime.fromisoformat("1970-01-01T00:00:00+00:00")
_RETRY_PAUSE = 0.1


@dataclasses.dataclass(frozen=True)
class Mark:
    """The completion record of a job."""

    name: str
    key: str
    owner: str
    fence: int
    done_at: datetime.datetime
    expires_in: float  # seconds until the key can run again


@dataclasses.dataclass(frozen=True)
class JobResult(Generic[T]):
    """The result of `once`. The key is marked, by this call or an earlier one."""

    ran: bool  # this call ran the function
    key: str
    value: Optional[T]  # the function's result, if it ran
    mark: Optional[Mark]  # None only if the record could not be read back after the marking
    warning: Optional[str] = None  # set near the boundary of a period


class Job(Lock):
    """The lock of a running job, with the job's `key`."""

    def __init__(self, hold: Hold, key: str) -> None:
        super().__init__(hold)
        self.key = key


class AsyncJob(AsyncLock):
    """A Job for asyncio."""

    def __init__(self, hold: Hold, key: str, cancel_on_loss: bool) -> None:
        super().__init__(hold, cancel_on_loss)
        self.key = key


def _mark(fields: Optional[Json]) -> Optional[Mark]:
    if not fields:
        return None
    # Before Python 3.11, fromisoformat accepts neither nanoseconds nor "Z".
    whole, _, fraction = fields["done_at"].rstrip("Z").partition(".")
    done_at = datetime.datetime.fromisoformat(f"{whole}.{fraction[:6]:0<6}+00:00")
    return Mark(fields["name"], fields["key"], fields["owner"], int(fields["fence"]), done_at,
                _args.parse_duration(fields["expires_in"]) / SECOND)


def selector(key: Optional[str], per: Optional[Duration], cron: Optional[str],
             timezone: Optional[str]) -> Json:
    """Returns the parameters that select a job's key."""
    if [key, per, cron].count(None) != 2:
        raise TypeError("once takes exactly one of key, per and cron")
    if timezone is not None and cron is None:
        raise TypeError("timezone applies only to cron")
    if per is not None:
        return {"per": format_duration(_args.seconds("per", per, 1))}
    given = {"key": key, "cron": cron, "timezone": timezone}
    return {name: _args.text(name, value) for name, value in given.items() if value is not None}


class Once:
    """One call of `once`."""

    def __init__(self, core: Core, spec: Spec, select: Json, keep: Optional[Duration]) -> None:
        self._core, self._spec, self._select = core, spec, select
        self._keep = {} if keep is None else {
            "keep": format_duration(_args.seconds("keep", keep, 1))}
        self._start = monotonic()
        self._send_time = "key" not in select
        self._key, self._warning = "", ""

    def run(self, fn: Callable[[Job], T]) -> JobResult[T]:
        job = self._begin(Call(), lambda hold: Job(hold, self._key))
        if not isinstance(job, Job):
            return self._result(False, None, job)
        with job:
            value = fn(job)
            _args.finished("once", value)
            return self._finish(job._hold, value)

    async def run_async(self, fn: Callable[[AsyncJob], Awaitable[T]],
                        cancel_on_loss: bool) -> JobResult[T]:
        hold = await in_thread(lambda call: self._begin(call, unwrapped), discard_hold)
        if not isinstance(hold, Hold):
            return self._result(False, None, hold)
        job = await AsyncJob(hold, self._key, cancel_on_loss).__aenter__()
        try:
            value = await _args.awaited("once", fn(job))
        except BaseException as err:
            await job.__aexit__(type(err))
            raise
        # The work is done: from here on the thread owns the hold, and no cancellation stops it.
        job._stop_canceller()
        job._close_block()
        with hold.state.busy():
            return await finish_in_thread(lambda: self._finish(job._hold, value))

    def _result(self, ran: bool, value: Optional[T], mark: Optional[Mark]) -> JobResult[T]:
        return JobResult(ran, self._key, value, mark, self._warning or None)

    def _begin(self, call: Call, wrap: Callable[[Hold], T]) -> Union[T, Mark, None]:
        """Returns the job's lock, or its record if the job is done."""
        spec = self._spec
        end = math.inf if spec.wait is None else self._start + spec.wait
        with self._core.cancellable(call):
            mark = self._resolve(call, end)
        if self._warning:
            log.warning("job %r of %r: %s", self._key, spec.name, self._warning)
        if mark is not None:
            return mark
        wait = max(0.001, end - monotonic()) if spec.wait else spec.wait
        try:
            return acquire(self._core, spec._replace(
                wait=wait, params={**spec.params, "key": self._key}), call, wrap)
        except JobDone as done:
            return _mark(done.mark)

    def _resolve(self, call: Call, end: float) -> Optional[Mark]:
        """Fixes the key, so that a long wait cannot move the call to a later period or run.

        The cluster also validates `keep` here, before the work.
        """
        warned = False
        while True:
            try:
                self._key, self._warning, mark = self._core.request(
                    "GET", self._spec.path, self._query, self._parse_state, call=call)
                return mark
            except CoorddError as err:
                reraise_interrupt(err)
                if err.code == "BAD_REQUEST" and self._send_time and "per" in self._select:
                    self._send_time = False  # release 0.2.0 rejects `time`
                    continue
                if monotonic() >= end or not self._core.transport.outlasts(err):
                    raise
                if not warned:
                    log.warning("wait for job %r interrupted; retrying: %s", self._spec.name, err)
            warned = True
            call.cancelled.wait(_RETRY_PAUSE)

    def _query(self) -> Json:
        query = {**self._select, **self._keep}
        if self._send_time:
            now = _EPOCH + datetime.timedelta(microseconds=wall_ns() // 1000)
            query["time"] = now.isoformat()
        if "cron" in query:  # the run is the one that was due when the call began
            query["elapsed"] = f"{int((monotonic() - self._start) * 1000)}ms"
        return query

    def _parse_state(self, response: Json) -> tuple[str, str, Optional[Mark]]:
        key, mark = response["key"], _mark(response.get("mark"))
        expect("job key", key, self._select.get("key", key))
        if mark is not None:
            expect("job", (mark.name, mark.key), (self._spec.name, key))
        return key, response.get("warning", ""), mark

    def _finish(self, hold: Hold, value: T) -> JobResult[T]:
        """Marks the key and releases the lock, in one log entry."""
        core = self._core
        with hold.state.busy():
            try:
                hold.remaining()
                if not hold.end_by_release():
                    hold.check()
                _, mark = core.transport.send(
                    Call(), "POST", hold.path + "/done", {"key": self._key, **self._keep},
                    self._parse_done, headers=hold.release_headers,
                    timeout=max(hold.ttl, core.timeout))
                hold.freed = True
            except CoorddError as err:
                reraise_interrupt(err)
                raise self._unmarked(err) from None
            finally:
                hold.free(0)
        return self._result(True, value, mark)

    def _parse_done(self, response: Json) -> Optional[Mark]:
        expect("job", (response["name"], response["key"], response["state"]),
               (self._spec.name, self._key, "DONE"))
        return _mark(response.get("mark"))

    def _unmarked(self, err: CoorddError) -> CoorddError:
        unknown = err.code in OUTAGE or err.code in ("NOT_COORDD", "CLOSED")
        state = "may not be marked" if unknown else "is not marked"
        message = (f"job {self._key!r} of {self._spec.name!r} ran, but {state} as done "
                   f"and may run again: {err.message}")
        code = "NOT_HELD" if err.code == "WRONG_CLUSTER" else err.code
        return error("OUTCOME_UNKNOWN" if unknown else code, message, False,
                     {**err.details, "ran": True, "key": self._key})
