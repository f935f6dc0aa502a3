"""What the lanes know about a request of the client."""

from __future__ import annotations

import math
import socket
from typing import Any, Optional, Protocol

from ._attempt import Attempt, Call
from ._node import Message, Node
from ._runtime import Flag
from ._steps import Steps

RENEWALS, URGENT, ORDINARY, PARKED = range(4)


class Backlog(socket.timeout):
    """The operation's time ended before its turn in the client's queue."""


class Operation:
    """A request that can be sent alone, or as a part of POST /operations."""

    call: Call
    path: str
    lane = ORDINARY
    rank = 0.0  # a lane serves the lowest first
    shareable = True
    patience = math.inf  # a wait polls briefly if PARKED has no room for this long
    queued_by = math.inf  # the cluster had queued the wait by this time
    long = False  # a plain request may be silent for a long time
    node: Node  # `begin` sets this and the attempt
    attempt: Attempt

    def begin(self) -> None:
        """Starts an attempt, because the operation has its turn."""
        raise NotImplementedError

    def message(self, parked: bool) -> Message:
        """Returns the attempt's request. Unless it is `parked`, it must not wait in the node."""
        raise NotImplementedError

    def exchange(self) -> Steps[Any]:
        """Makes the attempt as a plain request."""
        raise NotImplementedError

    def interpret(self, status: int, response: Any) -> Any:
        """Returns what `exchange` would return for a response, or raises its error."""
        raise NotImplementedError

    def receive(self, text: str) -> None:
        """Handles the next part of an event stream."""

    def goes_with(self, other: Operation) -> bool:
        return self.node is other.node and self.attempt.cluster is other.attempt.cluster

    def queue_end(self) -> float:
        """Returns the time at which the operation stops waiting for its turn."""
        raise NotImplementedError


class Carrier(Protocol):
    """The HTTP request of one or more tickets."""

    def drop(self, ticket: Ticket) -> None: ...


class Ticket(Flag):
    """One submission of an operation. The flag is set when the submission needs nothing more."""

    __slots__ = ("operation", "since", "carrier", "alone", "status", "value", "failure")

    def __init__(self, operation: Operation) -> None:
        self.is_set = False
        self.waiters = {}
        self.operation = operation
        self.since = 0.0  # in its current queue
        self.carrier: Optional[Carrier] = None  # None in a queue
        self.alone = not operation.shareable
        self.status = 0  # unless it is 0, `value` is a response that is not interpreted yet
        self.value: Any = None
        self.failure: Optional[Exception] = None

    def fail(self, failure: Exception) -> None:
        if not self.is_set:
            self.failure = failure
            self.set()
