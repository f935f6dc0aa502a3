"""One POST /operations. See docs/reference/http.md, "Share a request"."""

from __future__ import annotations

import enum
import json
import math
from typing import Any, Callable, Optional, Protocol

from ._attempt import Attempt, Call
from ._errors import CoorddError
from ._http import Connection
from ._node import FAILURES, BadResponse, Message, Node, Reader, decode
from ._operation import RENEWALS, URGENT, Ticket
from ._steps import Steps
from ._time import monotonic

MAX_BODY = 250 << 10  # proxies must pass 256 KiB
_LATE_HEAD = 1.0  # a node sends the head within 0.1 s
_AT_ONCE = 0.1


class SharingTransport(Protocol):
    """What the lanes need from their client."""

    spare_until: float

    def attempt(self, call: Call, node: Node, connect_timeout: float,
                response_timeout: float) -> Attempt: ...

    def shared_message(self, body: str) -> Message: ...


class Route(enum.Enum):
    """What a shared request has shown about the path to the node."""

    UNKNOWN = "unknown"
    WORKS = "works"
    MISSING = "missing"
    SUSPECT = "suspect"  # either an outage, or a proxy that drops or buffers the route


def encode(message: Message) -> str:
    """Paths are percent-encoded, and header values need no escaping."""
    method, path, body, lines = message
    headers = lines[:-2].replace(": ", '":"').replace("\r\n", '","')
    return (f'{{"method":"{method}","path":"{path[7:]}","headers":{{"{headers}"}},'
            f'"body":{body or "null"}}}')


class SharedRequest:
    """Sends the operations of tickets, whose attempts have begun at the same node."""

    def __init__(self, transport: SharingTransport, tickets: list[Ticket], parked: bool) -> None:
        self.tickets = dict.fromkeys(tickets)  # that still want a result
        self.evicted = False
        self._transport, self._all, self._parked = transport, tickets, parked
        self._abandoned = False
        self._head_at = math.inf
        attempts = [ticket.operation.attempt for ticket in tickets]
        self.node = tickets[0].operation.node
        # Each ticket has its own deadline, and the last one to leave closes the request.
        self.attempt = transport.attempt(Call(), self.node,
                                         min(attempt.connect_timeout for attempt in attempts),
                                         max(attempt.response_timeout for attempt in attempts))
        self.attempt.cluster = attempts[0].cluster
        self.attempt.fresh = any(attempt.fresh for attempt in attempts)
        self.attempt.interruptions = max(attempt.interruptions for attempt in attempts)
        self.attempt.queued = self.attempt.idle = parked

    def drop(self, ticket: Ticket) -> None:
        """Ends a ticket's part before its result."""
        if ticket in self.tickets:
            self._account(ticket)
            if not self.tickets:
                self._abandoned = True
                self.attempt.interrupt()

    def _account(self, ticket: Ticket) -> None:
        """Gives the ticket's attempt and call the history of this request."""
        del self.tickets[ticket]
        ticket.carrier = None
        own, shared = ticket.operation.attempt, self.attempt
        own.shared = True
        own.address = shared.address
        own.generation = shared.generation
        own.unreachable = shared.unreachable
        own.confirmed = shared.confirmed
        own.interrupted = shared.interrupted
        call = own.call
        call.sends += shared.call.sends
        if shared.ended or shared.call.unresolved:  # otherwise the operation may still be sent
            call.unresolved += shared.call.unresolved - 1
        call.sent = shared.call.sent

    def send(self, elements: list[str], resend: Callable[[Ticket], object]) -> Steps[Route]:
        """Returns once every ticket is set, or passed to `resend`."""
        began, attempt = monotonic(), self.attempt
        message = self._transport.shared_message('{"operations":[' + ",".join(elements) + "]}")
        failure: Optional[Exception] = None
        try:
            try:
                response = yield from self.node.fetch(attempt, message,
                                                      Reader(b"application/x-ndjson", self._read))
            finally:
                attempt.ended = True
            if response is not None:
                return self._handle_rejection(*response, resend)
            if self.tickets:
                raise BadResponse("the response lacks the results of some operations")
        except (CoorddError, *FAILURES) as err:
            failure = err
        finally:
            if failure is None and self.tickets:  # the routine is being closed
                failure = ConnectionAbortedError("the request was interrupted")
            for ticket in list(self.tickets):
                self._account(ticket)
                if self.evicted:
                    resend(ticket)
                elif failure is not None:
                    ticket.fail(failure)
        late = min(self._head_at, monotonic()) - began > _LATE_HEAD
        if self._head_at < math.inf:
            buffered = self._parked and late and monotonic() - self._head_at < _AT_ONCE
            return Route.SUSPECT if buffered else Route.WORKS
        unanswered = late if self._abandoned or self.evicted else not attempt.interrupted
        return Route.SUSPECT if attempt.call.sent and unanswered else Route.UNKNOWN

    def _handle_rejection(self, status: int, data: bytes,
                          resend: Callable[[Ticket], object]) -> Route:
        try:
            decode(status, data, bool)
            failure: Exception = BadResponse("the response has no results")
        except (CoorddError, *FAILURES) as err:
            failure = err
        from_coordd = isinstance(failure, CoorddError)
        missing = status < 500 and status not in (401, 408, 409, 429)
        if missing:
            self.attempt.call.unresolved -= 1
            self.attempt.call.sends -= 1
        for ticket in list(self.tickets):
            self._account(ticket)
            operation = ticket.operation
            if missing:
                resend(ticket)
            elif status == 429 and operation.lane in (RENEWALS, URGENT):  # plain ones never wait
                operation.call.unresolved -= 1
                ticket.alone = True
                resend(ticket)
            elif from_coordd and not ticket.is_set:
                ticket.status = status
                ticket.value = json.loads(data)
                ticket.set()
            else:
                ticket.fail(failure)
        return Route.MISSING if missing else Route.UNKNOWN if from_coordd else Route.SUSPECT

    def _read(self, conn: Connection) -> Steps[None]:
        attempt, cluster = self.attempt, self.attempt.cluster
        self._head_at = monotonic()
        while (lines := (yield from conn.read_lines(attempt))) is not None:
            try:
                for line in json.loads(b"[%b]" % b",".join(filter(None, lines))):
                    self._receive(line)
            except (ValueError, LookupError, TypeError, AttributeError):
                raise BadResponse(f"unexpected results: {lines[0][:100]!r}") from None
            if cluster is not None:
                cluster.responses += 1
            attempt.began = monotonic()  # the monitor measures the silence
            attempt.allow(attempt.response_timeout if self.tickets else _LATE_HEAD)

    def _receive(self, line: dict[str, Any]) -> None:
        if "index" not in line or (ticket := self._all[line["index"]]) not in self.tickets:
            return
        if "status" in line:
            status, body = int(line["status"]), line["body"]
            self._account(ticket)
            if not ticket.is_set:
                ticket.status = status
                ticket.value = body
                ticket.set()
        elif "events" in line:
            try:
                ticket.operation.receive(line["events"])
            except (CoorddError, BadResponse) as err:
                self.drop(ticket)
                ticket.fail(err)
