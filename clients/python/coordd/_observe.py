"""Reading and following the leader of an election."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import json
import socket
from typing import Generator, Iterator, Optional

from ._attempt import Attempt, Call, reraise_foreign
from ._core import Core
from ._errors import CoorddError
from ._http import Connection
from ._node import FAILURES, BadResponse, Json, Node, NoResponse, error_of
from ._policy import ErrorClass, Retry, backoff_after, classify, throttle_pause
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
                retry: Optional[Retry] = None) -> tuple[int, Optional[Leader]]:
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


def observe(core: Core, name: str, path: str,
            call: Call) -> Generator[Optional[Leader], None, None]:
    """Yields the leader, and then each change in the cluster of the first read."""
    last: object = call  # differs from every leader, and from None
    with core.cancellable(call), contextlib.closing(_states(core, name, path, call)) as states:
        for leader in states:
            call.only_in = call.cluster  # the fences of two clusters are not comparable
            if leader != last:
                last = leader
                yield leader
                call.check()


def _states(core: Core, name: str, path: str,
            call: Call) -> Generator[Optional[Leader], None, None]:
    """Yields states in log order, with duplicates, across any number of connections."""
    transport = core.transport
    retry = Retry(transport.contact, f"observation of election {name!r}", loop=True)
    while True:
        at = transport.current
        node = transport.nodes[at % len(transport.nodes)]
        attempt = transport.attempt(call, node, _QUIET, _QUIET)
        try:
            yield from _follow(core, path, retry, node, attempt)
            continue
        except CoorddError as err:
            reraise_foreign(err)
            kind = classify(err)
            if not (kind.temporary or retry.rechecks(err) or retry.continues(err)):
                raise
            if kind is ErrorClass.THROTTLED:
                call.throttled += 1
                retry.warn(err)
                call.cancelled.wait(throttle_pause(call.throttled, err))
            else:
                transport.leave(at, attempt)
                call.cancelled.wait(backoff_after(err))
        except FAILURES as err:
            reraise_foreign(err)
            if not isinstance(err, socket.timeout):  # the read below detects a stalled node
                transport.leave(at, attempt)
        call.check()
        # This read also classifies the failure: an outage, a wrong address or a denial.
        yield read_leader(core, path, call, retry)[1]
        call.cancelled.wait(attempt.began + _RECONNECT_INTERVAL - monotonic())


def _follow(core: Core, path: str, retry: Retry, node: Node,
            attempt: Attempt) -> Iterator[Optional[Leader]]:
    """Follows one event stream until it is quiet. The first read closes the gap before it."""
    transport, call = core.transport, attempt.call
    message = transport.message("GET", path + "/events", {}, {"Accept": "text/event-stream"})
    try:
        stream = node.stream(attempt, message)
    finally:
        attempt.ended = True
    with contextlib.closing(stream):
        index, leader = read_leader(core, path, call, retry)
        yield leader
        while True:
            attempt = transport.attempt(call, node, _QUIET, _QUIET)
            attempt.queued = attempt.idle = True
            try:
                attempt.use(stream.sock)
                kind, event = _next_event(stream, attempt)
            except socket.timeout as err:
                reraise_foreign(err)
                return
            finally:
                attempt.ended = True
            if kind == "ERROR":
                raise error_of(event, 0)
            # An event only triggers a read: the stream does not always carry the leader's value.
            if kind == "GAP" or kind not in _QUEUE_EVENTS and int(event["index"]) > index:
                index, leader = read_leader(core, path, call, retry)
                yield leader


def _next_event(stream: Connection, attempt: Attempt) -> tuple[str, Json]:
    kind = ""
    while True:
        line = stream.read_line(attempt)
        if line is None:
            raise NoResponse("the event stream ended")
        field, _, value = line.partition(b":")
        if field == b"event":
            kind = value.strip().decode(errors="replace")
        elif field == b"data":
            try:
                return kind, json.loads(value)
            except json.JSONDecodeError:
                raise BadResponse(f"invalid event {value[:100]!r}") from None
