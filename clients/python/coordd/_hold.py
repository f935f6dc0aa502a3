"""A granted lock: its lease, its renewal and its end."""

from __future__ import annotations

import asyncio
import functools
import threading
import warnings
import weakref
from typing import Callable, Iterable, NamedTuple, Optional

from ._args import parse_duration
from ._attempt import Call
from ._callbacks import call_back
from ._cluster import Cluster
from ._compat import CLOSE_RELEASE
from ._core import Core, Held, State
from ._errors import CoorddError, LockLost
from ._node import Json, expect
from ._policy import ErrorClass, classify, undecided
from ._runtime import (POLL, Flag, caller, can_run, in_uwsgi_master, join_before_fork, log, process,
                       reraise_interrupt, scheduler)
from ._steps import Steps, Wait, run
from ._time import SECOND, Instant, Lease, monotonic, now

_MIN_RENEWAL_INTERVAL = 0.02
_CROWD_PAUSE = 0.02  # between passes over many holds, whose renewals then share requests
_Loop = Optional[asyncio.AbstractEventLoop]


class JobNotes(NamedTuple):
    """The optional fields of a response about a job."""

    first_key: str = ""
    warning: str = ""

    @staticmethod
    def of(response: Json) -> JobNotes:
        return JobNotes(response.get("first_key") or "", response.get("warning") or "")


NO_NOTES = JobNotes()


class Grant(NamedTuple):
    """The response to a successful acquire."""

    name: str
    mode: str
    fence: int
    token: str
    expires_in: int
    notes: JobNotes = NO_NOTES


class Listener:
    """A callback that runs at most once: in its event loop if it has one, or else in a thread."""

    def __init__(self, callback: Callable[[LockLost], object], loop: _Loop = None) -> None:
        self.callback, self.loop, self.process = callback, loop, process()
        self.runner: object = None
        self.done = False
        self._claim: dict[str, object] = {}

    def notify(self, why: LockLost, closing: bool) -> None:
        if self._claim or self.process is not process():
            return
        callback = functools.partial(self._run, why)
        if self.loop is not None and (self.loop.is_running() or not closing):
            try:
                self.loop.call_soon_threadsafe(callback)
                return
            except RuntimeError as err:  # the loop is closed
                reraise_interrupt(err)
        self.loop = None
        if not call_back(callback):
            try:
                callback()
            except Exception as err:
                reraise_interrupt(err)
                log.exception("an on_lost callback failed")

    def _run(self, why: LockLost) -> None:
        attempt = object()
        if self._claim.setdefault("run", attempt) is attempt:
            try:
                self.runner = caller()
                self.callback(why)
            finally:
                self.done = True


class Hold:
    """The state behind a Lock. The client references it, so a dropped Lock stays held."""

    failure: Optional[str] = None  # why the job failed, for the release to report
    released_by_close = False
    freed = False  # the cluster needs no release
    release_error: Optional[CoorddError] = None  # for the hook
    stop: Optional[threading.Event] = None  # of an election's run
    ended_before_stop = False
    next_poll = Instant(0, 0)  # the watcher skips the hold until one clock reaches this
    _renewal_error = ""
    _call: Optional[Call] = None  # of renewals
    _renewing = _retrying_release = False
    _handle: Optional[weakref.ref[object]] = None

    def __init__(self, core: Core, state: State, cluster: Cluster, path: str, ttl: float,
                 grant: Grant, spent_key: Optional[str]) -> None:
        """`spent_key` is the idempotency key of the acquire, if no duplicate can be in flight."""
        self.core, self.state, self.path, self.ttl = core, state, path, ttl
        self.cluster = cluster
        self.name, self.mode, self.fence, token, _, self.notes = grant
        self.headers = self.release_headers = {"Coordd-Token": token}
        if spent_key is not None:  # the cluster need not retain the result for a retry
            self.release_headers = {"Coordd-Token": token, "Idempotency-Release": spent_key}
        self.lease = Lease()
        self.loss = Flag()
        self.listeners: dict[Listener, None] = {}  # an ordered set
        self.blocks: list[tuple[object, _Loop]] = []  # the callers of the open `with` blocks
        self.entered: dict[str, object] = {}  # the first caller to open a block wins
        self._end: dict[str, LockLost] = {}  # the first end wins, unless a release reveals a loss

    def warn_when_dropped(self, handle: object) -> None:
        # Not __del__: it would run for every lock, and swallow exceptions of signal handlers.
        def warn(_: object) -> None:
            if not self._end and not self.inherited:
                warnings.warn(f"lock {self.name!r} is unreferenced and stays held until the client "
                              "closes: release it, or use a `with` block", ResourceWarning, 2)

        if not self._end:
            self._handle = weakref.ref(handle, warn)

    def allow_drop(self) -> None:
        self._handle = None

    @property
    def ended(self) -> Optional[LockLost]:
        return self._end.get("why")

    @property
    def inherited(self) -> bool:
        return self.state.process is not process()

    def remaining(self) -> float:
        """Checks the process, the cluster and the clocks, and ends the hold if one rules it out."""
        if self._end:
            return 0.0
        if self.state.process is not process():
            self.lose("it belongs to the process that forked this one")
            return 0.0
        if self.cluster.successor:
            self.lose(self.cluster.replacement())
            return 0.0
        left = self.lease.left(now())
        if left == 0:
            self.lose("its lease expired before a renewal succeeded" + self._renewal_error)
        return 0.0 if self._end else left / SECOND

    def lost(self) -> bool:
        return self.remaining() == 0 and self._end["why"].code != "RELEASED"

    def check(self) -> None:
        if self.remaining() == 0:
            why = self._end["why"]
            raise LockLost(why.code, why.message, details={"name": self.name})

    def listen(self, listener: Listener) -> None:
        self.listeners[listener] = None
        if self.lost():
            listener.notify(self._end["why"], self.core.closed)

    def lose(self, reason: str) -> None:
        self.end("NOT_HELD", reason)

    def end(self, code: str, reason: str) -> bool:
        """Ends the hold for its holder, and reports whether this call was the first.

        Every step is idempotent, so a later call completes an interrupted one.
        """
        mine = LockLost(code, f"lock {self.name!r} is not held: {reason}")
        if not self._end:
            self.ended_before_stop = not self.stopping()
        why = self._end.setdefault("why", mine)
        if why.code != "RELEASED":
            self.notify(why)
        self._handle = None
        if not self.inherited:
            if self._call is not None:
                self._call.cancel()
            self.state.holds.discard(self)
            # Otherwise the watcher stays until its next poll, and can serve the next hold.
            if not self.state.holds and in_uwsgi_master():
                self.state.wake_watcher.set()
        return why is mine

    def stopping(self) -> bool:
        return self.stop is not None and self.stop.is_set()

    def notify(self, why: LockLost) -> None:
        """Signals the holder to end its work."""
        self.loss.set()
        for listener in self.listeners.copy():
            listener.notify(why, self.core.closed)

    def notifying(self, closer: object, blocked_loop: object) -> bool:
        """Reports whether a callback has yet to finish, and can do so while `closer` waits."""
        return self.lost() and any(
            not item.done and item.runner is not closer and can_run(item.loop, blocked_loop)
            for item in self.listeners.copy())

    def in_use(self, closer: object, blocked_loop: object) -> bool:
        """Reports whether a `with` block is open, and can end while `closer` waits."""
        return any(by is not closer and can_run(loop, blocked_loop)
                   for by, loop in self.blocks.copy())

    def end_by_close(self) -> None:
        compat = self.core.transport.compat
        if not compat.applies(CLOSE_RELEASE, self.path):
            self.lose("the client was closed" + compat.hint(CLOSE_RELEASE, self.path))
        elif self.remaining():
            self.released_by_close = True
            self.end("RELEASED", "the client was closed")

    def end_by_release(self) -> bool:
        self.remaining()  # an expired lease is a loss, not a release
        return self.end("RELEASED", "it was released")

    def release(self) -> None:
        """Ends the hold and frees the lock. Only the first release of a valid hold blocks."""
        try:
            with self.state.busy():
                if self.end_by_release():
                    run(self._delete(self.core.timeout))
                self.free_in_background()
            if not self.state.holds:
                join_before_fork(self.core.timeout)
        except BaseException:  # an interrupt must not leave the lock held
            self.discard()
            raise

    def discard(self) -> None:
        """Like release, but never blocks."""
        try:
            with self.state.busy():
                self.end_by_release()
                self.free_in_background()
        except BaseException:
            self.end_by_release()
            self.free_in_background()
            raise

    def free(self, timeout: float) -> Steps[None]:
        """Tells the cluster that the hold has ended: within `timeout`, then in the background."""
        try:
            with self.state.busy():
                yield from self._delete(timeout)
        finally:
            self.free_in_background()

    def free_in_background(self) -> None:
        if not (self.freed or self.inherited or self._retrying_release):
            self.state.background(self._delete(self.ttl))
            self._retrying_release = True

    def _delete(self, timeout: float) -> Steps[None]:
        call = Call(self.cluster)  # before the check, so that the call notices any later fork
        if self.freed or call.process is not self.state.process:
            return
        reason = self.failure
        if reason is not None:
            deadline = monotonic() + timeout
            yield from self._report_failure(call, reason, timeout)
            timeout = deadline - monotonic()
            if self.freed or timeout <= 0:
                return
        try:
            yield from self.core.transport.send(call, "DELETE", self.path, {}, self._parse_release,
                                                headers=self.release_headers, timeout=timeout,
                                                urgent=True)
        except CoorddError as err:
            reraise_interrupt(err)
            self.release_error = err
            if undecided(err):
                return
            self._release_rejected(err)
        self.freed = True

    def _release_rejected(self, err: CoorddError) -> None:
        if self.lost():
            return
        if not ends_hold(err):
            log.warning("cannot release lock %r, which expires within %g s: %s",
                        self.name, self.ttl, err)
        elif self.lease.left(now()):  # otherwise the lock may have expired after the work ended
            why = LockLost("NOT_HELD", f"lock {self.name!r} is not held: {err.message}")
            self._end["why"] = why
            self.notify(why)

    def _report_failure(self, call: Call, reason: str, timeout: float) -> Steps[None]:
        try:
            yield from self.core.transport.send(
                call, "POST", self.path + "/fail", {"reason": reason}, self._parse_release,
                headers=self.release_headers, timeout=timeout, optional=True, urgent=True)
            self.freed = True
        except CoorddError as err:
            # Nodes before 0.4.0 lack the route. A plain release also counts as a failure.
            reraise_interrupt(err)
            log.debug("cannot report the failure of job %r; releasing its lock: %s", self.name, err)
            self.failure = None

    def _parse_release(self, response: Json) -> None:
        expect("lock", (response["name"], response["state"]), (self.name, "RELEASED"))

    def begin(self, sent: Instant, expires_in: int) -> bool:
        """Starts the lease from the grant, unless a long wait requires a renewal instead."""
        at = now()
        self.lease.extend(sent, at, expires_in)
        if self._schedule(at) > 0:
            return True
        self.lease = Lease()
        return False

    def _schedule(self, at: Instant) -> int:
        """Returns the time until the next renewal. A near one needs the watcher's attention."""
        due = self.lease.due(at)
        far = due > POLL * SECOND and not self.cluster.successor
        self.next_poll = Instant(at.mono + due, at.wall + due) if far else Hold.next_poll
        return due

    def renew(self, call: Call, timeout: float, params: Json, lease: bool = False) -> Steps[None]:
        """Raises LockLost, after ending the hold, if the cluster does not know the hold."""
        call.only_in = self.cluster
        try:
            # A late duplicate of a proclamation would overwrite a newer value.
            sent, (expires_in, renew_offset) = yield from self.core.transport.send(
                call, "PUT", self.path, params, self._parse_renewal, headers=self.headers,
                timeout=timeout, lease=lease, repeatable=not params, urgent=not params)
        except CoorddError as err:
            reraise_interrupt(err)
            if not ends_hold(err):
                raise
            self.lose(err.message)
            if self.lost():  # a concurrent release needs its own response to detect the loss
                self.freed = True
            raise LockLost("NOT_HELD", self._end["why"].message) from None
        self.lease.extend(sent, now(), expires_in, renew_offset)

    def _parse_renewal(self, response: Json) -> tuple[int, Optional[int]]:
        expect("fence", int(response["fence"]), self.fence)
        offset = response.get("renew_offset")
        return parse_duration(response["expires_in"]), parse_duration(offset) if offset else None

    def activate(self) -> None:
        """Hands the hold to the watcher, which renews it. Raises if the hold has ended."""
        state, urgent = self.state, self.next_poll is Hold.next_poll
        if urgent:
            self.check()
        state.holds.add(self)
        self.core.check_open()  # after the registration, so that close cannot miss the hold
        self.core.close_with_worker(state)
        role = scheduler()
        if role in state.watchers:
            if urgent:
                state.wake_watcher.set()
        elif not self.core.transport.start(_watch(self.core, state, role)):
            if threading.main_thread().is_alive():
                raise RuntimeError(f"cannot start a thread to renew lock {self.name!r}")
            log.warning("lock %r is not renewed: the interpreter is exiting", self.name)

    def poll(self) -> None:
        """Starts a renewal if one is due, and sets the time of the next poll."""
        if self.remaining() == 0:
            self.lose("it ended")  # completes an end that an exception interrupted
            return
        at = now()
        delay = self.lease.due(at)
        if delay <= 0:
            delay = self.lease.left(at)
            if not self._renewing:
                self._renewing = True
                self.core.transport.lanes().runner.start_first(self._renew_once())
        self.next_poll = Instant(at.mono + delay, at.wall + delay)

    def _renew_once(self) -> Steps[None]:
        call = self._call = self._call or Call()  # before the check, so that `end` cancels it
        try:
            left = self.remaining()
            if left:
                yield from self.renew(call, left, {}, lease=True)
                self._renewal_error = ""
        except CoorddError as err:  # the hold is valid until its lease expires
            self._renewal_error = f": {err}"
            yield Wait(call.cancelled, min(0.5, self.remaining() / 10))
        else:
            if self.lease.due(now()) <= 0:
                yield Wait(call.cancelled, _MIN_RENEWAL_INTERVAL)
        finally:
            self._renewing = False
            self._schedule(now())
            if self.next_poll is Hold.next_poll:
                self.state.wake_watcher.set()


def ends_hold(err: CoorddError) -> bool:
    return classify(err) in (ErrorClass.LOST, ErrorClass.OTHER_CLUSTER)


def _watch(core: Core, state: State, role: Optional[int]) -> Steps[None]:
    """Renews and expires the holds of a client, and ends when there are none.

    Each renewal is a routine, so a slow node cannot delay the notice of a loss. The watcher
    outlasts the revoked holds, because their releases need the thread at the interpreter's exit.
    """
    me = object()

    def needed() -> bool:
        return bool(state.holds or state.revoked) and state.process is process()

    # The outer loop picks up a hold that was added while this routine still had the role.
    while needed() and state.watchers.setdefault(role, me) is me:
        try:
            while needed():
                wake = state.wake_watcher = Flag()
                yield from _poll_holds(state.holds.copy(), wake)
        except (Exception, KeyboardInterrupt, SystemExit):
            # Under gevent or eventlet, a signal handler can raise in this routine.
            core.transport.start(_watch(core, state, role))
            raise
        finally:
            del state.watchers[role]


def _poll_holds(holds: Iterable[Held], wake: Flag) -> Steps[None]:
    """Serves the holds for POLL. Only the first pass reads all of them."""
    mono, wall = now()
    end = mono + int(POLL * SECOND)
    while True:
        soon, next_at, count = [], end, 0
        for count, hold in enumerate(holds):
            at = hold.next_poll
            if at.mono <= mono or at.wall <= wall or hold.cluster.successor:
                hold.poll()
                at = hold.next_poll
            if mono < at.mono < end:
                soon.append(hold)
                next_at = min(next_at, at.mono)
        if count > 100:
            yield Wait(Flag(), _CROWD_PAUSE)
        if (yield Wait(wake, (next_at - now().mono) / SECOND)) or next_at == end:
            return
        holds = soon
        mono, wall = now()
