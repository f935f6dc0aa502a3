"""Bounds the connections of a client. The JavaScript client follows the same rules.

A few threads send their requests themselves. All other operations queue in lanes, each with its
own connections, so waits delay no call, and calls delay no release or renewal. The operations that
have queued while a lane was busy share its next request.

A request cannot grow once it is sent. If waits occupy all of PARKED, the smallest requests are
closed, and their operations are resent together with the new ones. Their keys keep their places.
"""

from __future__ import annotations

import functools
import heapq
import itertools
import math
import socket
from typing import Any, Optional, Union

from ._errors import CoorddError, closed_error
from ._monitor import is_alive
from ._node import MAX_SPARE, TIMED_OUT, NoResponse
from ._operation import ORDINARY, PARKED, RENEWALS, Backlog, Operation, Ticket
from ._runner import NoThread, Runner, can_join
from ._runtime import Flag
from ._shared import MAX_BODY, Route, SharedRequest, SharingTransport, encode
from ._steps import WHICH_RUNNER, Steps, Wait
from ._time import monotonic

# With the eight connections of the other lanes and the probes, a client has at most 32.
_DIRECT = 16  # connections of threads that send their own requests
_DIRECT_AND_PARKED = 19
_UNSHARED = (22, 18, 16, 16)  # without the route, a lane grows while all together have fewer
_HANDSHAKES = 16  # of spare connections, at a time
_ROUTE_RETRY = 30.0
_STRIKES = 3  # suspect requests in a row that count as a blocked route
_MERGE_AFTER = 0.05
_PACE = 0.05  # without the route, a silent wait leaves its lane's count after this time
_SWEEP_INTERVAL = 0.02


class _PlainRequest:
    """The request of one ticket."""

    def __init__(self, ticket: Ticket) -> None:
        self.tickets = {ticket: None}
        self.attempt = ticket.operation.attempt
        self.evicted = False

    def drop(self, ticket: Ticket) -> None:
        self.attempt.interrupt()


_LaneRequest = Union[_PlainRequest, SharedRequest]


class _Lane:
    def __init__(self, connections: int, batch: int) -> None:
        self.connections, self.batch = connections, batch
        self.queue: list[tuple[float, int, Ticket]] = []  # a heap; set tickets are skipped
        self.requests: set[_LaneRequest] = set()
        self.strikes = 0
        self.struck = 0.0

    def head(self) -> Optional[Ticket]:
        while self.queue and self.queue[0][2].is_set:
            heapq.heappop(self.queue)
        return self.queue[0][2] if self.queue else None


class Lanes:
    """The lanes of one process and scheduler. Only the runner's routines touch the queues."""

    def __init__(self, transport: SharingTransport) -> None:
        self.runner = Runner()
        self._transport = transport
        # A node rejects a login's requests beyond 1,024 in flight, other than renewals.
        self._lanes = (_Lane(3, 512), _Lane(2, 128), _Lane(3, 128), _Lane(10, 1024))
        self._direct: dict[Operation, None] = {}
        self._order = itertools.count()
        self._changed: Optional[Flag] = None  # None unless the dispatcher runs
        self._sweep_at = math.inf
        self._merge_at = self._unshared_until = 0.0

    def attempt(self, operation: Operation) -> Steps[Any]:
        """Makes one attempt, and returns its result."""
        if (yield WHICH_RUNNER) is self.runner:
            return (yield from self.submit(operation))
        try:
            self._direct[operation] = None
            limit = _DIRECT // 2 if operation.lane == PARKED else _DIRECT
            count = len(self._direct)
            if count > limit or count + len(self._lanes[PARKED].requests) > _DIRECT_AND_PARKED:
                try:
                    return (yield from self._hand_over(operation))
                except NoThread:
                    pass
            operation.begin()
            return (yield from operation.exchange())
        finally:
            self._direct.pop(operation, None)

    def _hand_over(self, operation: Operation) -> Steps[Any]:
        if not can_join():
            raise NoThread("the runner cannot serve this thread")
        del self._direct[operation]
        return (yield from self.runner.join(self.submit(operation), operation.call))

    def submit(self, operation: Operation) -> Steps[Any]:
        """Like `attempt`, for a routine of the runner."""
        ticket, call = Ticket(operation), operation.call
        try:
            call.waiting = ticket
            if not call.cancelled.is_set:
                self._enqueue(ticket, operation.lane)
                yield Wait(ticket)
        finally:
            call.waiting = None
            ticket.is_set = True
            if ticket.carrier is not None:
                ticket.carrier.drop(ticket)
        if ticket.status:
            return operation.interpret(ticket.status, ticket.value)
        if ticket.failure is not None:
            raise ticket.failure.with_traceback(None)  # many tickets may have the same failure
        if ticket.value is None:
            raise closed_error()
        return ticket.value[0]

    def _enqueue(self, ticket: Ticket, lane: int) -> None:
        operation = ticket.operation
        ticket.since = monotonic()
        heapq.heappush(self._lanes[lane].queue, (operation.rank, next(self._order), ticket))
        self._sweep_at = min(self._sweep_at, operation.queue_end())
        self._signal()

    def _resend(self, ticket: Ticket) -> None:
        ticket.carrier = None
        if not ticket.is_set:
            self._enqueue(ticket, ticket.operation.lane)

    def _signal(self) -> None:
        if self._changed is None:
            self._changed = Flag()
            self.runner.start_first(self._dispatch())
        elif not self._changed.is_set:
            self._changed.set()

    def _dispatch(self) -> Steps[None]:
        try:
            while any(lane.head() or lane.requests for lane in self._lanes):
                self._changed = Flag()
                if self.runner.polled >= self._sweep_at:
                    self._sweep()
                for lane in self._lanes:
                    self._fill(lane)
                end = self._sweep_at
                if self._lanes[PARKED].head() and monotonic() >= self._unshared_until:
                    self._make_room()
                    end = min(end, self._merge_at)
                yield Wait(self._changed, max(end - monotonic(), 1e-6))
        except (KeyboardInterrupt, SystemExit):  # from a signal handler, in a greenlet
            self._changed = None
            self._signal()
            raise
        self._changed = None

    def _fill(self, lane: _Lane) -> None:
        """Sends requests while the lane has operations and connections."""
        parked = self._lanes[PARKED]
        while (ticket := lane.head()) is not None:
            unshared = monotonic() < self._unshared_until
            limit = self._unshared_limit(lane, ticket) if unshared else self._limit(lane)
            if len(lane.requests) >= limit or any(request.evicted for request in lane.requests):
                return
            # Half of the connections stay free for a burst.
            few = len(lane.queue) == 1 or len(lane.queue) + len(lane.requests) <= (limit + 1) // 2
            target: Optional[_Lane] = lane if unshared or few or ticket.alone else None
            if target is not None and ticket.operation.long and lane is not parked:
                if unshared:
                    heapq.heappush(parked.queue, heapq.heappop(lane.queue))
                    continue
                if not ticket.alone:
                    target = parked if len(parked.requests) < self._limit(parked) // 2 else None
            if target is None:
                self._send_shared(lane)
            elif self._begin(heapq.heappop(lane.queue)[2]):
                request = ticket.carrier = _PlainRequest(ticket)
                target.requests.add(request)
                self.runner.start_first(self._send_plain(target, request, ticket))

    def _limit(self, lane: _Lane) -> int:
        return min(lane.connections, _DIRECT_AND_PARKED - min(len(self._direct), _DIRECT))

    def _unshared_limit(self, lane: _Lane, head: Ticket) -> int:
        """The remaining shared requests do not count, because they may last for a long time."""
        plain = [sum(isinstance(request, _PlainRequest) for request in each.requests)
                 for each in self._lanes]
        index = self._lanes.index(lane)
        room = max(_UNSHARED[index] - sum(plain) - len(self._direct), 2 - plain[index])
        if room <= 0 and index == RENEWALS:
            now = monotonic()
            if now - head.since > (head.operation.queue_end() - head.since) / 4:
                self._transport.spare_until = now + _ROUTE_RETRY
            if now < self._transport.spare_until:
                connecting = sum(not request.attempt.call.sent for request in lane.requests)
                room = min(MAX_SPARE - plain[index], _HANDSHAKES - connecting)
        return len(lane.requests) + room

    @staticmethod
    def _begin(ticket: Ticket) -> bool:
        try:
            ticket.operation.begin()
        except CoorddError as err:
            ticket.fail(err)
        return not ticket.is_set

    def _send_plain(self, lane: _Lane, request: _PlainRequest, ticket: Ticket) -> Steps[None]:
        if lane is self._lanes[PARKED]:
            request.attempt.on_sent = functools.partial(self._pace, request)
        elif lane.queue:
            request.attempt.on_sent = self._signal
        try:
            result = yield from ticket.operation.exchange()
            ticket.carrier = None
            if not ticket.is_set:
                ticket.value = (result,)
        except Exception as err:
            ticket.carrier = None
            if request.evicted and isinstance(err, NoResponse):
                return self._resend(ticket)
            ticket.fail(err)
        finally:
            request.attempt.ended = True
            self._free(lane, request)
            if ticket.carrier is request:  # the routine is being closed
                ticket.set()
        ticket.set()

    def _pace(self, request: _PlainRequest) -> None:
        """Without the route, each wait keeps a connection, but only a few are opened at once."""
        if monotonic() < self._unshared_until and request.attempt.call.sent:
            self.runner.start_first(self._free_later(request))

    def _free_later(self, request: _PlainRequest) -> Steps[None]:
        yield Wait(Flag(), 0 if request.attempt.queued else _PACE)
        self._free(self._lanes[PARKED], request)

    def _free(self, lane: _Lane, request: _LaneRequest) -> None:
        lane.requests.discard(request)
        self._signal()

    def _send_shared(self, lane: _Lane) -> None:
        parked = lane is self._lanes[PARKED]
        tickets: list[Ticket] = []
        elements: list[str] = []
        size = 0
        while len(tickets) < lane.batch and (ticket := lane.head()) and not ticket.alone:
            operation = ticket.operation
            if not self._begin(ticket):
                continue
            element = encode(operation.message(parked))
            size += len(element) + 1
            if tickets and (size > MAX_BODY or not operation.goes_with(tickets[0].operation)):
                break
            heapq.heappop(lane.queue)
            operation.call.unresolved += 1
            if operation.call.cancelled.is_set:  # after the count, which decides on a withdrawal
                operation.call.unresolved -= 1
                ticket.set()
                continue
            tickets.append(ticket)
            elements.append(element)
        if tickets:
            request = SharedRequest(self._transport, tickets, parked)
            for ticket in tickets:
                ticket.carrier = request
            lane.requests.add(request)
            deadline = min(ticket.operation.attempt.deadline for ticket in tickets)
            self._sweep_at = min(self._sweep_at, deadline)
            self.runner.start_first(self._carry(lane, request, elements))

    def _carry(self, lane: _Lane, request: SharedRequest, elements: list[str]) -> Steps[None]:
        began = monotonic()
        resent: list[Ticket] = []
        try:
            route = yield from request.send(elements, resent.append)
            if route is Route.MISSING:
                self._stop_sharing()
            for ticket in resent:
                self._resend(ticket)
            if route is Route.WORKS:
                lane.strikes = 0
            elif route is Route.SUSPECT and began > lane.struck:  # one fault is one strike
                lane.struck = monotonic()
                lane.strikes += yield from is_alive(request.node)
                if lane.strikes >= _STRIKES:
                    lane.strikes = 0
                    self._stop_sharing()
        finally:
            self._free(lane, request)

    def _stop_sharing(self) -> None:
        self._unshared_until = monotonic() + _ROUTE_RETRY
        for request in self._lanes[PARKED].requests:
            if isinstance(request, _PlainRequest):
                self._pace(request)

    def _sweep(self) -> None:
        """Ends the operations whose time is over."""
        now, due = self.runner.polled, math.inf
        for lane in self._lanes:
            for _, _, ticket in lane.queue:
                if not ticket.is_set:
                    end = ticket.operation.queue_end()
                    if end <= now:
                        ticket.fail(Backlog("timed out behind the client's other requests"))
                    else:
                        due = min(due, end)
            for request in lane.requests:
                for ticket in list(request.tickets) if isinstance(request, SharedRequest) else ():
                    end = ticket.operation.attempt.deadline
                    if end <= now:
                        request.drop(ticket)
                        sent = ticket.operation.call.sent
                        ticket.fail(NoResponse(TIMED_OUT) if sent else socket.timeout("timed out"))
                    else:
                        due = min(due, end)
        self._sweep_at = max(due, monotonic() + _SWEEP_INTERVAL)

    def _make_room(self) -> None:
        """Frees a connection of PARKED. Merging by size resends each operation only a few times."""
        lane, now = self._lanes[PARKED], monotonic()
        if now < self._merge_at:
            return
        self._merge_at = now + _MERGE_AFTER
        waiting = [entry[2] for entry in lane.queue if not entry[2].is_set]
        if not _needs_connection(waiting, lane.requests, now):
            return
        count = len(waiting)
        sent = [request for request in lane.requests if request.attempt.call.sent]
        for i, request in enumerate(sorted(sent, key=lambda request: len(request.tickets))):
            size = len(request.tickets)
            room = lane.batch - count
            if size > (min(count, room) if i else max(room, lane.batch // 2)):
                break
            count += size
            request.evicted = True
            request.attempt.interrupt()
        impatient = {ticket for ticket in waiting
                     if now - ticket.since >= ticket.operation.patience}
        if impatient:
            lane.queue = sorted(entry for entry in lane.queue if entry[2] not in impatient)
            for ticket in impatient:
                self._enqueue(ticket, ORDINARY)


def _needs_connection(waiting: list[Ticket], requests: set[_LaneRequest], now: float) -> bool:
    """A wait cannot be granted while an earlier one for its lock is parked, so it has more time."""
    first: dict[str, float] = {}
    for request in requests:
        for ticket in request.tickets:
            operation = ticket.operation
            if operation.queued_by < first.get(operation.path, math.inf):
                first[operation.path] = operation.queued_by
    for ticket in waiting:
        operation = ticket.operation
        behind = first.get(operation.path, math.inf) < operation.rank
        if now - ticket.since >= (operation.patience / 2 if behind else _MERGE_AFTER):
            return True
    return False
