"""Reading and following the leader of an election."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import json
from typing import Any, Iterator, Optional

from ._attempt import Call, reraise_foreign
from ._core import Core
from ._errors import CoorddError
from ._http import Connection
from ._node import (FAILURES, BadResponse, Json, Message, NoResponse, Reader, decode, error_of,
                    interpret)
from ._operation import PARKED, Operation
from ._policy import ErrorClass, Retry, backoff_after, classify, throttle_pause
from ._runtime import POLL, Flag, in_uwsgi_master
from ._steps import Steps, Wait
from ._time import monotonic

# After this much silence, an observer reconnects and reads the leader again. That bounds the delay
# behind a node that has stalled.
_QUIET = 5.0
_RECONNECT_INTERVAL = 0.5
_QUEUE_EVENTS = ("QUEUED", "LEFT", "REENTERED")


@dataclasses.dataclass(frozen=True)
class Leader:
    """The leader of an election."""

    owner: str
    fence: int
    value: bytes

    @property
    def text(self) -> Optional[str]:
        """The value as a string, or None if it is not UTF-8."""
        return as_text(self.value)


def as_text(value: bytes) -> Optional[str]:
    try:
        return value.decode()
    except UnicodeDecodeError:
        return None


def read_leader(core: Core, path: str, call: Call,
                retry: Optional[Retry] = None) -> Steps[tuple[int, Optional[Leader]]]:
    """Returns the log index of a linearizable read, and the leader at that index."""

    def parse(response: Json) -> tuple[int, Optional[Leader]]:
        if "campaigning" not in response:
            raise BadResponse("the response does not describe an election")
        index, fields = int(response["index"]), response.get("leader")
        if not fields:
            return index, None
        value = base64.b64decode(fields["value"])
        return index, Leader(fields["owner"], int(fields["fence"]), value)

    return core.request("GET", path, {}, parse, call=call, retry=retry)


class Observer:
    """Follows the leader in the cluster of the first read, across any number of event streams.

    An event only triggers a read: a stream does not always carry the leader's value.
    """

    def __init__(self, core: Core, name: str, path: str) -> None:
        self.call = Call()
        self._core, self._path = core, path
        self._retry = Retry(core.transport.contact, f"observation of election {name!r}", loop=True)
        self._stream: Optional[_Stream] = None
        self._reconnect_at = 0.0
        self._index = 0  # of the latest read
        self._leader: object = self  # differs from every leader, and from None

    @contextlib.contextmanager
    def open(self) -> Iterator[Observer]:
        try:
            with self._core.cancellable(self.call):
                yield self
        finally:
            self.call.cancel()
            stream = self._stream
            if stream is not None:
                stream.call.cancel()

    def next(self) -> Steps[Optional[Leader]]:
        """Returns the current leader, and then each change."""
        while True:
            yield from self._await_change()
            # After a failed stream, this read also classifies the failure.
            self._index, leader = yield from read_leader(self._core, self._path, self.call,
                                                         self._retry)
            self.call.only_in = self.call.cluster  # the fences of two clusters are not comparable
            if leader != self._leader:
                self._leader = leader
                return leader

    def _await_change(self) -> Steps[None]:
        call = self.call
        while True:
            stream = self._stream
            if stream is None:
                yield Wait(call.cancelled, self._reconnect_at - monotonic())
                self._reconnect_at = monotonic() + _RECONNECT_INTERVAL
                stream = self._stream = _Stream(self._core, self._path)
                call.check()  # after the registration, so that `open` cannot miss the stream
                if in_uwsgi_master() or not self._core.transport.start(stream.follow()):
                    self._stream = None
                    return
            changed = stream.changed = Flag()
            call.check()
            if stream.gap or stream.index > self._index:
                stream.gap = False
                stream.index = 0
                return
            if not stream.ended:
                yield from call.wait(changed, _QUIET + POLL)
                continue
            self._stream = None
            if stream.failure is not None:
                return (yield from self._after_failure(stream, stream.failure))

    def _after_failure(self, stream: _Stream, failure: Exception) -> Steps[None]:
        call, retry, transport = self.call, self._retry, self._core.transport
        if not isinstance(failure, CoorddError):
            if stream.begun and not stream.timed_out(failure):  # the read detects a stalled node
                transport.leave(stream.at, stream.attempt)
            return
        kind = classify(failure)
        if not (kind.temporary or retry.rechecks(failure) or retry.continues(failure)):
            raise failure
        if kind is ErrorClass.THROTTLED:
            call.throttled += 1
            retry.warn(failure)
            yield Wait(call.cancelled, throttle_pause(call.throttled, failure))
        else:
            transport.leave(stream.at, stream.attempt)
            yield Wait(call.cancelled, backoff_after(failure))
        call.check()


class _Stream(Operation):
    """Follows an event stream until it is quiet, and keeps only what the observer must know."""

    lane = PARKED
    long = True

    def __init__(self, core: Core, path: str) -> None:
        self.call = Call()
        self.rank = monotonic()
        self.changed = Flag()
        self.gap = False  # events may be missing, as before each subscription
        self.index = 0  # of the latest change
        self.begun = self.ended = False
        self.failure: Optional[Exception] = None  # None if the stream was quiet
        self._core, self.path = core, path + "/events"
        self._subscribed = False
        self._kind = self._text = ""

    def follow(self) -> Steps[None]:
        try:
            with self._core.cancellable(self.call):
                yield from self._core.transport.lanes().attempt(self)
        except (CoorddError, *FAILURES) as err:
            reraise_foreign(err)
            if not (self._subscribed and self.timed_out(err)):
                self.failure = err
        finally:
            self.ended = True
            self.changed.set()

    def timed_out(self, failure: Exception) -> bool:
        return not isinstance(failure, CoorddError) and monotonic() >= self.attempt.deadline

    def queue_end(self) -> float:
        return self.attempt.deadline if self.begun else self.rank + _QUIET

    def begin(self) -> None:
        transport = self._core.transport
        self.at = transport.current
        self.node = transport.nodes[self.at % len(transport.nodes)]
        self.attempt = transport.attempt(self.call, self.node, _QUIET, _QUIET)
        self.attempt.cluster = transport.binding.current()
        self.begun = True
        self._subscribed = False
        self._kind = self._text = ""

    def message(self, parked: bool) -> Message:
        return self._core.transport.message("GET", self.path, {}, {"Accept": "text/event-stream"})

    def exchange(self) -> Steps[None]:
        rejection = yield from self.node.fetch(self.attempt, self.message(True),
                                               Reader(b"", self._read))
        if rejection is not None:
            decode(*rejection, bool)
        raise NoResponse("the event stream ended")

    def interpret(self, status: int, response: Any) -> None:
        interpret(status, response, bool)
        raise NoResponse("the event stream ended")

    def _read(self, conn: Connection) -> Steps[None]:
        self.receive("")
        while (lines := (yield from conn.read_lines(self.attempt))) is not None:
            self.receive(b"\n".join([*lines, b""]).decode(errors="replace"))

    def receive(self, text: str) -> None:
        if not self._subscribed:
            self._subscribed = self.gap = True
            self.attempt.queued = self.attempt.idle = True
            self.attempt.allow(_QUIET)
        *lines, self._text = (self._text + text).split("\n")
        for line in lines:
            field, _, value = line.partition(":")
            if field == "event":
                self._kind = value.strip()
            elif field == "data":
                self._handle(value)
        self.changed.set()

    def _handle(self, data: str) -> None:
        kind, self._kind = self._kind, ""
        try:
            event = json.loads(data)
            if kind == "ERROR":
                raise error_of(event, 0)
            if kind == "GAP":
                self.gap = True
            elif kind not in _QUEUE_EVENTS:
                self.index = max(self.index, int(event["index"]))
        except (ValueError, LookupError, TypeError):
            raise BadResponse(f"invalid event {data[:100]!r}") from None
        self.attempt.allow(_QUIET)
