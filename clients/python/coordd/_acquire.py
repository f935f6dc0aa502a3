"""Acquiring a lock, a leadership or the lock of a job."""

from __future__ import annotations

import contextlib
import math
import os
import re
import threading
from typing import Callable, Mapping, NamedTuple, Optional, TypeVar, Union

from . import _args
from ._args import Duration, format_duration
from ._attempt import Call
from ._cancel import cancel_on, checked_event
from ._compat import WAIT_TIMEOUT
from ._core import Core, State
from ._errors import CoorddError, WaitTimeout, wait_timeout
from ._gate import Gate
from ._hold import NO_NOTES, Grant, Hold, JobNotes
from ._hook import EventMode
from ._node import BadResponse, Json, expect
from ._policy import Retry, backoff_after
from ._report import ReportedHold, ReportedWait
from ._runtime import Flag, caller, process, reraise_interrupt
from ._steps import Steps, Wait, run
from ._time import monotonic
from ._transport import WAIT_GRACE

T = TypeVar("T")

_MAX_WAIT = 3600.0  # of one request
_IN_FLIGHT = 0.1  # a cancelled request may still arrive for this long; its withdrawal must follow
_LATE_START = 0.5  # a later request could not end within the grace of its wait
_MAX_WAITERS = 1000  # of one client in the cluster's queue for one name
_TOKEN = re.compile(r"[\w.~+/=-]+", re.ASCII)  # it becomes a header
_EVENT_MODES: dict[str, EventMode] = {"EXCLUSIVE": "exclusive", "SHARED": "shared",
                                      "SEMAPHORE": "semaphore"}


class Spec(NamedTuple):
    """What to acquire, and on which terms."""

    name: str
    path: str
    wait: Optional[float]  # None: without limit; 0: try once
    ttl: Optional[float]  # None: the client's
    params: Json
    cancel: Optional[threading.Event] = None
    attempt_params: Optional[Callable[[], Json]] = None  # evaluated for each attempt

    @property
    def mode(self) -> str:
        if "limit" in self.params:
            return "SEMAPHORE"
        return "SHARED" if "shared" in self.params else "EXCLUSIVE"

    @property
    def event_mode(self) -> EventMode:
        return "election" if self.path.startswith("/elections/") else _EVENT_MODES[self.mode]


class JobDone(Exception):
    """The job has a mark, so nothing was acquired."""

    def __init__(self, mark: Optional[Json], notes: JobNotes) -> None:
        super().__init__()
        self.mark = mark
        self.notes = notes


def make_spec(kind: str, name: str, wait: Optional[Duration], ttl: Optional[Duration],
              metadata: Optional[Mapping[str, str]], max_hold: Optional[Duration],
              delay: Optional[Duration], cancel: Optional[threading.Event] = None,
              **params: Union[str, int]) -> Spec:
    fields: Json = dict(params)
    if metadata is not None:
        if not isinstance(metadata, Mapping):
            raise TypeError(f"invalid metadata {metadata!r}: must be a mapping of strings")
        fields["metadata"] = {_args.text("metadata key", k): _args.text("metadata value", v)
                              for k, v in metadata.items()}
    for field, value in (("max_hold", max_hold), ("delay", delay)):
        if value is not None:
            fields[field] = format_duration(_args.seconds(field, value))
    return Spec(name, _args.path(kind, name),
                None if wait is None else _args.seconds("wait", wait),
                None if ttl is None else _args.seconds("ttl", ttl, 1), fields,
                checked_event(cancel))


def acquire(core: Core, spec: Spec, call: Call, wrap: Callable[[Hold], T],
            retry: Optional[Retry] = None) -> Steps[T]:
    """Returns a wrapped hold. If this function raises, the caller holds and waits for nothing.

    `retry` is that of a wait or a loop which has begun before this step.
    """
    state = core.state()
    acquirer = _Acquirer(core, state, spec, call)
    try:
        try:
            state.pending[acquirer] = caller()
            state.calls.add(call)
            core.check_open()  # after the registration, so that close cannot miss the call
            if spec.cancel is None:
                hold = yield from acquirer.run(retry)
            else:
                with cancel_on(core, spec.cancel, call, spec.name):
                    hold = yield from acquirer.run(retry)
        finally:
            state.calls.discard(call)
            state.pending.pop(acquirer, None)
        return wrap(hold)
    except BaseException:
        state.pending.pop(acquirer, None)  # an interrupt may have skipped that step
        if acquirer.hold is not None:
            acquirer.hold.discard()
        raise


def run_acquire(core: Core, spec: Spec, steps: Steps[T]) -> T:
    """Performs all steps of one acquiring call in this thread, and reports them to the hook."""
    if core.hook is None:
        return run(steps)
    return ReportedWait(core, spec.name, spec.event_mode).run(steps)


def acquire_later(core: Core, spec: Spec, call: Call, wrap: Callable[[Hold], T]) -> Steps[T]:
    """Like `acquire`, for work that queues before its first step. The wait begins now."""
    retry = _wait_retry(core, spec) if spec.wait else None

    def steps() -> Steps[T]:
        if retry is not None and monotonic() > retry.end + _LATE_START:
            raise wait_timeout(spec.name)
        return (yield from acquire(core, spec, call, wrap, retry))

    return steps() if retry else acquire(core, spec, call, wrap)


def _wait_retry(core: Core, spec: Spec) -> Retry:
    compat = core.transport.compat
    end = math.inf if spec.wait is None else monotonic() + spec.wait
    return Retry(core.transport.contact, f"wait for {spec.path}", end,
                 outages=False if compat.applies(WAIT_TIMEOUT, spec.path) else None,
                 hint=compat.hint(WAIT_TIMEOUT, spec.path))


def _extended(params: Json, extra: Callable[[], Json]) -> Callable[[], Json]:
    return lambda: {**params, **extra()}


class _Acquirer:
    """One call of `acquire`. Each of its requests has an idempotency key of its own."""

    def __init__(self, core: Core, state: State, spec: Spec, call: Call) -> None:
        self.core, self.state, self.spec, self.call = core, state, spec, call
        self.hold: Optional[Hold] = None  # the latest, for cleanup after an interrupt
        call.only_in = None  # an election's run uses one Call for all campaigns
        self.ttl = core.ttl if spec.ttl is None else spec.ttl
        self.params: Json = {"ttl": format_duration(self.ttl), "keep_place": True,
                             "owner": state.owner, **spec.params}

    def run(self, retry: Optional[Retry]) -> Steps[Hold]:
        call, gates, path = self.call, self.state.gates, self.spec.path
        if self.spec.wait == 0:
            call.deadline = min(call.deadline, monotonic() + self.core.timeout)
            return (yield from self._request(0, None))
        retry = retry or _wait_retry(self.core, self.spec)
        call.deadline = retry.end + WAIT_GRACE
        gate = gates.get(path) or gates.setdefault(path, Gate(_MAX_WAITERS))
        try:
            turn = gate.enter(call)
            if turn is not None:
                yield from call.wait(turn, retry.end - monotonic())
                if not turn.is_set:
                    raise wait_timeout(self.spec.name)
            while True:
                try:
                    wait = min(_MAX_WAIT, max(0.001, retry.end - monotonic()))
                    return (yield from self._request(wait, retry))
                except CoorddError as err:
                    reraise_interrupt(err)
                    if not self._continues(err, retry):
                        raise
                    backoff = backoff_after(err)
                yield Wait(call.cancelled, min(backoff, retry.end - monotonic()))
        finally:
            if gate.leave(call) and gates.get(path) is gate:
                gates.pop(path, None)

    def _continues(self, err: CoorddError, retry: Retry) -> bool:
        if isinstance(err, WaitTimeout):
            retry.succeeded()
            return monotonic() + 0.001 < retry.end
        if self.call.unresolved:  # the cluster may have queued an earlier attempt
            retry.started = True
        return retry.continues(err)

    def _request(self, wait: float, retry: Optional[Retry]) -> Steps[Hold]:
        call, transport, path = self.call, self.core.transport, self.spec.path
        params = {**self.params, "wait": format_duration(wait)}
        key = os.urandom(16).hex()
        headers = {"Idempotency-Key": key}
        call.unresolved = call.sends = 0
        extra, hold = self.spec.attempt_params, None
        try:
            sent, grant = yield from transport.send(
                call, "POST", path, params if extra is None else _extended(params, extra),
                self._parse, headers=headers, retry=retry, wait=wait, ttl=self.ttl)
            if not isinstance(grant, Grant):
                call.unresolved -= 1
                raise grant
            assert call.cluster is not None
            kind = Hold if self.core.hook is None else ReportedHold
            hold = self.hold = kind(self.core, self.state, call.cluster, path, self.ttl, grant,
                                    key if call.sends == 1 else None)
            if "key" in params:
                if grant.expires_in == 0:  # the job may have run since
                    hold.lose("its grant had expired on arrival")
                    hold.check()
                hold.failure = "start canceled"  # until the job's function is called
            if not hold.begin(sent, grant.expires_in):
                yield from hold.renew(call, self.core.timeout, {})
            hold.activate()
            return hold
        except BaseException:
            if hold is not None:
                hold.discard()
            elif call.unresolved and self.state.process is process():
                # Also after a rejection: a stalled node may still execute an earlier attempt.
                self.state.background(self._withdraw(params, headers))
            raise

    def _parse(self, response: Json) -> Union[Grant, JobDone]:
        spec, mode = self.spec, self.spec.mode
        expect("lock", response["name"], spec.name)
        notes = NO_NOTES
        if "key" in spec.params:
            notes = JobNotes.of(response)
            expect("job key", response["key"], spec.params["key"])
            if response["state"] == "DONE":
                return JobDone(response.get("mark"), notes)
        else:
            expect("mode", response["mode"], mode)
        token = response["token"]
        if not _TOKEN.fullmatch(token):
            raise BadResponse("the token of the response is invalid")
        return Grant(spec.name, mode, int(response["fence"]), token,
                     _args.parse_duration(response["expires_in"]), notes)

    def _withdraw(self, params: Json, headers: dict[str, str]) -> Steps[None]:
        """Releases what the request with this key holds, or ends its wait."""
        call = Call(self.call.cluster)
        call.process = self.state.process
        params = dict(params)
        params.pop("by_time", None)  # nodes before 0.4.0 would reject the withdrawal
        yield Wait(Flag(), _IN_FLIGHT)
        with contextlib.suppress(CoorddError):  # the TTL frees the lock
            yield from self.core.transport.send(
                call, "DELETE", self.spec.path, params,
                lambda r: expect("lock", r["name"], self.spec.name), headers=headers,
                timeout=self.ttl, urgent=True)
