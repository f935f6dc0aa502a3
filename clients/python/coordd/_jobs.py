"""Jobs that run once."""

from __future__ import annotations

import asyncio
import dataclasses
import datetime
import math
import re
from typing import Awaitable, Callable, Generic, Optional, TypeVar, Union

from . import _args
from ._acquire import JobDone, Spec, acquire, run_acquire
from ._aio import AsyncLock, await_acquire, finish_in_background, unwrapped
from ._args import Duration, format_duration
from ._attempt import Call
from ._cancel import cancel_on
from ._core import Core
from ._errors import CoorddError, LockLost, error, type_name
from ._hold import Hold, JobNotes
from ._lock import Lock
from ._node import Json, expect
from ._policy import ErrorClass, Retry, classify, undecided
from ._runtime import cancellations, log, reraise_interrupt
from ._steps import Steps, run
from ._time import EPOCH, SECOND, monotonic, wall_ns

T = TypeVar("T")

_MAX_METADATA_BYTES = 4096
_TIMED_KEY = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)Z/(cron/)?(\d+[hms])+")

_BY_TIME_IGNORED = ("a node does not support by_time, so an edited schedule may repeat this run: "
                    "upgrade all nodes")
_MARKED_AFTER_CANCEL = ("the function returned after its task was cancelled, so the job is marked "
                        "as done but may be incomplete: let CancelledError propagate")


@dataclasses.dataclass(frozen=True)
class Mark:
    """States that a job's run is done."""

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
    mark: Optional[Mark]  # None only if the mark could not be read back
    warning: Optional[str] = None  # the warnings that the call logged


class Job(Lock):
    """The lock of a running job.

    key: identifies the run. With `by_time`, every attempt gets the key of the first attempt.
    scheduled_at: the time of the scheduled run or period, in UTC. None for other keys.
    """

    def __init__(self, hold: Hold, key: str) -> None:
        super().__init__(hold)
        self.key = key
        self.scheduled_at = _scheduled_at(key)


class AsyncJob(AsyncLock):
    """A Job for asyncio."""

    def __init__(self, hold: Hold, key: str, cancel_on_loss: bool) -> None:
        super().__init__(hold, cancel_on_loss)
        self.key = key
        self.scheduled_at = _scheduled_at(key)


def _scheduled_at(key: str) -> Optional[datetime.datetime]:
    match = _TIMED_KEY.fullmatch(key)
    if match is None:
        return None
    try:
        return datetime.datetime.fromisoformat(match[1] + "+00:00")
    except ValueError as err:  # an explicit key may only resemble a time
        reraise_interrupt(err)
        return None


def _unmarked_reason(hold: Hold, err: CoorddError) -> Optional[str]:
    """Returns why a function's success left no mark, or None if there is nothing to report."""
    if hold.lost():
        return None if hold.core.closed else "lock was about to expire"
    if undecided(err) or isinstance(err, LockLost):
        return None
    return f"mark rejected: {err.code}"


def _mark(fields: Optional[Json]) -> Optional[Mark]:
    if not fields:
        return None
    # Before Python 3.11, fromisoformat accepts neither nanoseconds nor "Z".
    whole, _, fraction = fields["done_at"].rstrip("Z").partition(".")
    done_at = datetime.datetime.fromisoformat(f"{whole}.{fraction[:6]:0<6}+00:00")
    return Mark(fields["name"], fields["key"], fields["owner"], int(fields["fence"]), done_at,
                _args.parse_duration(fields["expires_in"]) / SECOND)


def selector(key: Optional[str], per: Optional[Duration], cron: Optional[str],
             timezone: Optional[str], by_time: Optional[bool]) -> Json:
    """Returns the parameters that select a job's key."""
    if [key, per, cron].count(None) != 2:
        raise TypeError("once takes exactly one of key, per and cron")
    if timezone is not None and cron is None:
        raise TypeError("timezone applies only to cron")
    if by_time is not None and not isinstance(by_time, bool):
        raise TypeError(f"invalid by_time {by_time!r}: must be True, False or None")
    if by_time is not None and per is not None:
        raise TypeError("by_time does not apply to per")
    if per is not None:
        return {"per": format_duration(_args.seconds("per", per, 1))}
    given = {"key": key, "cron": cron, "timezone": timezone}
    select: Json = {name: _args.text(name, text) for name, text in given.items()
                    if text is not None}
    if by_time is not None:
        select["by_time"] = by_time
    return select


class Once:
    """One call of `once`."""

    def __init__(self, core: Core, spec: Spec, select: Json, keep: Optional[Duration]) -> None:
        self._core, self._spec, self._select = core, spec, select
        self._keep = {} if keep is None else {
            "keep": format_duration(_args.seconds("keep", keep, 1))}
        self._start = monotonic()
        self._send_time = "key" not in select
        self._retry: Optional[Retry] = None
        if spec.wait != 0:
            end = math.inf if spec.wait is None else self._start + spec.wait
            # A process that cron has just started has never reached a node. Without a limit, a
            # wrong address would block it forever.
            self._retry = Retry(core.transport.contact, f"wait for job {spec.name!r}", end,
                                outages=None if spec.wait is None else True)
        self._by_time: Optional[bool] = select.get("by_time")  # None once a node has rejected it
        self._key = ""  # that the call acquires and marks
        self._stable_key = ""  # that the caller sees
        self._hold: Optional[Hold] = None  # once the caller has the lock
        self._warnings: list[str] = []

    def run(self, fn: Callable[[Job], T]) -> JobResult[T]:
        steps = self._begin(Call(), lambda hold: Job(hold, self._stable_key))
        job = run_acquire(self._core, self._spec, steps)
        if not isinstance(job, Job):
            return self._result(False, None, job)
        self._hold = job._hold
        with job:
            try:
                job._hold.failure = None
                value = fn(job)
                _args.finished("once", value)
            except BaseException as err:
                job._hold.failure = type_name(err)
                raise
            return self._finish_now(job._hold, value)

    async def run_async(self, fn: Callable[[AsyncJob], Awaitable[T]],
                        cancel_on_loss: bool) -> JobResult[T]:
        task = asyncio.current_task()
        earlier_cancellations = cancellations(task)
        call = Call()
        hold = await await_acquire(self._core, self._spec, self._begin(call, unwrapped), call)
        if not isinstance(hold, Hold):
            return self._result(False, None, hold)
        self._hold = hold
        job = await AsyncJob(hold, self._stable_key, cancel_on_loss).__aenter__()
        try:
            hold.failure = None
            value = await _args.awaited("once", fn(job))
        except BaseException as err:
            hold.failure = type_name(err)
            await job.__aexit__(type(err))
            raise
        # The work is done: from here on the runner owns the hold, and no cancellation stops it.
        job._stop_canceller()
        job._close_block()
        hold.allow_drop()
        cancelled = cancellations(task) > earlier_cancellations
        with hold.state.busy():
            return await finish_in_background(self._core, self._finish(hold, value, cancelled))

    def _result(self, ran: bool, value: Optional[T], mark: Optional[Mark]) -> JobResult[T]:
        return JobResult(ran, self._stable_key, value, mark, "; ".join(self._warnings) or None)

    def _warn(self, warning: str) -> None:
        # The lookup and the acquire can return the same warning.
        if warning and not any(warning in earlier for earlier in self._warnings):
            self._warnings.append(warning)
            log.warning("job %r of %r: %s", self._stable_key, self._spec.name, warning)

    def _apply(self, notes: JobNotes) -> None:
        self._stable_key = notes.first_key or self._key
        self._warn(notes.warning)
        if self._select.get("by_time") and self._by_time is None:
            self._warn(_BY_TIME_IGNORED)

    def _begin(self, call: Call, wrap: Callable[[Hold], T]) -> Steps[Union[T, Mark, None]]:
        """Returns the job's lock, or its mark if the job is done."""
        if self._retry is None:
            call.deadline = self._start + self._core.timeout
        core, spec = self._core, self._spec
        with core.cancellable(call), cancel_on(core, spec.cancel, call, spec.name):
            mark = yield from self._with_fallback(lambda: self._resolve(call))
        if mark is not None:
            return mark

        def granted(hold: Hold) -> T:
            self._apply(hold.notes)
            return wrap(hold)

        def start() -> Steps[T]:
            try:
                return (yield from acquire(core, self._lock_spec(self._age), call, granted,
                                           self._retry))
            except CoorddError as err:
                reraise_interrupt(err)
                if err.code != "BAD_REQUEST":
                    raise
            # Nodes before 0.5.0 reject the age.
            return (yield from acquire(core, self._lock_spec(None), call, granted, self._retry))

        try:
            return (yield from self._with_fallback(start))
        except JobDone as done:
            self._apply(done.notes)
            return _mark(done.mark)

    def _with_fallback(self, step: Callable[[], Steps[T]]) -> Steps[T]:
        """Retries a rejected step without `by_time`, which nodes before 0.4.0 do not support."""
        try:
            return (yield from step())
        except CoorddError as err:
            reraise_interrupt(err)
            if err.code != "BAD_REQUEST" or self._by_time is None:
                raise
        self._by_time = None
        return (yield from step())

    def _elapsed(self) -> str:
        return f"{int((monotonic() - self._start) * 1000)}ms"

    def _age(self) -> Json:
        """Lets the leader detect that the job's mark may have expired during the wait."""
        return {"elapsed": self._elapsed(), **self._keep}

    def _lock_spec(self, attempt_params: Optional[Callable[[], Json]]) -> Spec:
        spec = self._spec
        params: Json = {**spec.params, "key": self._key}
        if self._by_time is not None:
            params["by_time"] = self._by_time
        if "cron" in self._select:
            params["metadata"] = self._with_schedule(params.get("metadata", {}))
        return spec._replace(params=params, attempt_params=attempt_params)

    def _with_schedule(self, metadata: Json) -> Json:
        """Adds the schedule for the job's record, unless the metadata would exceed its limit."""
        extended = {"once.cron": self._select["cron"], **metadata}
        if self._select.get("timezone"):
            extended.setdefault("once.zone", self._select["timezone"])
        stored = {**extended, "once": self._key}  # with the entries that the node adds
        if self._by_time:
            stored["once.by_time"] = "true"
        text = "".join(name + value for name, value in stored.items())
        size = len(text.encode(errors="surrogatepass"))
        return extended if size <= _MAX_METADATA_BYTES else metadata

    def _resolve(self, call: Call) -> Steps[Optional[Mark]]:
        """Fixes the key, so that a long wait cannot move the call to a later period or run.

        The cluster also validates `keep` here, before the work.
        """
        try:
            self._key, notes, mark = yield from self._core.request(
                "GET", self._spec.path, self._query, self._parse_state, call=call,
                retry=self._retry)
        except CoorddError as err:
            reraise_interrupt(err)
            if err.code != "BAD_REQUEST" or not self._send_time or "per" not in self._select:
                raise
        else:
            self._apply(notes)
            return mark
        self._send_time = False  # release 0.2.0 rejects `time`
        return (yield from self._resolve(call))

    def _query(self) -> Json:
        query = {**self._select, **self._keep}
        query.pop("by_time", None)
        if self._by_time is not None:
            query["by_time"] = "true" if self._by_time else "false"
        if self._send_time:
            now = EPOCH + datetime.timedelta(microseconds=wall_ns() // 1000)
            query["time"] = now.isoformat()
        if "cron" in query:  # the run is the one that was due when the call began
            query["elapsed"] = self._elapsed()
        return query

    def _parse_state(self, response: Json) -> tuple[str, JobNotes, Optional[Mark]]:
        key, mark = response["key"], _mark(response.get("mark"))
        expect("job key", key, self._select.get("key", key))
        if mark is not None:
            expect("job", (mark.name, mark.key), (self._spec.name, key))
        return key, JobNotes.of(response), mark

    def _finish_now(self, hold: Hold, value: T) -> JobResult[T]:
        return run(self._finish(hold, value))

    def _finish(self, hold: Hold, value: T, cancelled: bool = False) -> Steps[JobResult[T]]:
        """Marks the key and releases the lock, in one log entry."""
        core, call = self._core, Call(hold.cluster)
        with hold.state.busy():
            try:
                hold.remaining()
                if not hold.end_by_release():
                    hold.check()
                _, mark = yield from core.transport.send(
                    call, "POST", hold.path + "/done", {"key": self._key, **self._keep},
                    self._parse_done, headers=hold.release_headers,
                    timeout=max(hold.ttl, core.timeout), urgent=True)
                hold.freed = True
                if cancelled:
                    self._warn(_MARKED_AFTER_CANCEL)
            except CoorddError as err:
                reraise_interrupt(err)
                hold.failure = _unmarked_reason(hold, err)
                if not hold.lost():
                    hold.release_error = err
                raise self._unmarked(err, call) from None
            finally:
                hold.free_in_background()
        return self._result(True, value, mark)

    def _parse_done(self, response: Json) -> Optional[Mark]:
        expect("job", (response["name"], response["key"], response["state"]),
               (self._spec.name, self._key, "DONE"))
        return _mark(response.get("mark"))

    def _unmarked(self, err: CoorddError, call: Call) -> CoorddError:
        moved = classify(err) is ErrorClass.OTHER_CLUSTER
        unknown = undecided(err) or moved and call.unresolved > 0
        state = "may not be marked" if unknown else "is not marked"
        message = (f"job {self._stable_key!r} of {self._spec.name!r} ran, but {state} as done "
                   f"and may run again: {err.message}")
        code = "NOT_HELD" if moved else err.code
        return error("OUTCOME_UNKNOWN" if unknown else code, message, False,
                     {**err.details, "ran": True, "key": self._stable_key})
