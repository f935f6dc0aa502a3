"""Requests to a cluster: retries, failover and timeouts."""

from __future__ import annotations

import functools
import json
import math
import threading
import urllib.parse
from typing import Any, Callable, Mapping, Optional, TypeVar, Union

from ._attempt import Attempt, Call, reraise_foreign
from ._cluster import Binding, Cluster, OtherCluster, Survey
from ._compat import Compat
from ._errors import CoorddError, wait_timeout
from ._failures import Failures
from ._lanes import Lanes
from ._monitor import Monitor
from ._node import (CONNECT_TIMEOUT, FAILURES, Json, Latency, Message, Node, NoResponse, Queued,
                    interpret, is_definite)
from ._operation import PARKED, RENEWALS, URGENT, Backlog, Operation
from ._policy import Contact, ErrorClass, Retry, backoff_after, classify, throttle_pause
from ._runner import Routine
from ._runtime import Flag, delegate, green_threads, process, scheduler
from ._steps import Steps, Wait
from ._time import Instant, monotonic, now

T = TypeVar("T")
Params = Union[Json, Callable[[], Json]]  # a function is called for each attempt

# These three count from the end of a wait.
_OVERTIME = 0.7  # its response may arrive
_RETRY_OVERTIME = 1.35  # another node may respond
WAIT_GRACE = 1.75  # the call returns

_SHORT_WAIT = 1.0
_QUEUED_AFTER = 1.0  # a running node that keeps a wait for this long has queued it
_MIN_ATTEMPT = 0.25  # a shorter attempt would only leave its outcome unknown
_MIN_SHARE = 0.5  # a healthy node needs less time for a response
_MAX_SILENCE = 20.0  # of one attempt of a wait
_MAX_HEALTH_CHECK = 0.5
_POLL_SHARE = 0.8  # of that silence: the response must arrive before the attempt times out
_POLL_OVERTIME = 0.4  # the cluster usually reports the end of a wait sooner
_MAX_SHARED_PATH = 4096
_SHARED = ("/locks/", "/elections/", "/jobs/", "/sequences/", "/ids")
_encode_json = json.JSONEncoder(check_circular=False).encode
_NAMED = ("/locks/", "/elections/", "/jobs/", "/sequences/")


class Transport:
    """Sends idempotent requests to the node that responded last, and then to the others."""

    def __init__(self, nodes: list[Node], headers: Mapping[str, str], common: Json,
                 timeout: float) -> None:
        self.nodes, self.timeout = nodes, timeout
        self.header_lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        self._common = common
        self.latency = Latency()  # of requests that do not wait
        self._monitors: dict[tuple[object, ...], Monitor] = {}
        self._lanes: dict[tuple[object, ...], Lanes] = {}
        self.checks: dict[tuple[object, ...], _Check] = {}  # the latest of each process and node
        self.responded = 0.0  # when the cluster last decided on a request
        self.spare_until = 0.0  # see MAX_SPARE
        self.current = 0  # modulo the number of nodes
        self.contact = Contact()
        self.compat = Compat()
        self.on_success: Optional[Callable[[], None]] = None
        self.binding = Binding()
        self._named_path = "/locks/default"  # a user may have access to only some names
        for node in nodes:
            node.sender = self

    def message(self, method: str, path: str, params: Params,
                headers: Optional[Mapping[str, str]] = None, throttled: int = 0) -> Message:
        fields = params() if callable(params) else params
        if self._common:
            fields = {**self._common, **fields}
        lines = f"Coordd-Throttled: {throttled}\r\n"  # the node leaves retries to the client
        if headers:
            for name, value in headers.items():
                lines += f"{name}: {value}\r\n"
        if method in ("GET", "HEAD"):
            return Message(method, f"/api/v1{path}?{urllib.parse.urlencode(fields)}", "", lines)
        return Message(method, "/api/v1" + path, _encode_json(fields) if fields else "{}", lines)

    def shared_message(self, body: str) -> Message:
        query = "?" + urllib.parse.urlencode(self._common) if self._common else ""
        return Message("POST", "/api/v1/operations" + query, body, "")

    def lanes(self) -> Lanes:
        """Greenlets run only in their native thread, so each such thread has its own lanes."""
        key = (process(), threading.get_native_id() if green_threads() else None)
        return self._lanes.get(key) or self._lanes.setdefault(key, Lanes(self))

    def all_lanes(self) -> list[Lanes]:
        """Returns the lanes of this process, and forgets inherited ones."""
        for key in self._lanes.copy():
            if key[0] is not process():
                self._lanes.pop(key, None)
        return list(self._lanes.copy().values())

    def start(self, steps: Steps[object]) -> bool:
        """Runs work in the background, and reports whether the interpreter allowed a thread."""
        return delegate(lambda: self.start(steps)) or self.lanes().runner.start(Routine(steps))

    def lookup(self, cluster: Cluster) -> Message:
        """Returns a read that needs no leader. Every release rejects it in another cluster."""
        name = self._named_path.split("/")[2]
        return self.message("GET", f"/stale/locks/{name}", {"cluster": cluster.id or "unknown"})

    def release(self, acquire: Message, token: str) -> Message:
        return self.message("DELETE", "", {}, {"Coordd-Token": token})._replace(path=acquire.path)

    def attempt(self, call: Call, node: Node, connect_timeout: float,
                response_timeout: float) -> Attempt:
        """Returns an attempt that is interrupted if the node freezes. Set `ended` at its end."""
        return Attempt(call, connect_timeout, response_timeout,
                       functools.partial(self._watch, node))

    def _watch(self, node: Node, attempt: Attempt) -> None:
        monitor = Monitor(node, self.nodes, self.latency, self._prefer, self.start)
        self._monitors.setdefault((process(), scheduler(), node), monitor).watch(attempt)

    def _prefer(self, frozen: Node, other: Node) -> None:
        at, count = self.current, len(self.nodes)
        if self.nodes[at % count] is frozen:
            self.current = at + (self.nodes.index(other) - at) % count

    def leave(self, at: int, attempt: Attempt) -> None:
        """Moves on from the node at a position, after an attempt has failed there."""
        self.nodes[at % len(self.nodes)].avoid(attempt)
        self.advance(at)

    def advance(self, at: int) -> None:
        if self.current == at:  # otherwise another request has moved on
            self.current = at + 1

    def send(self, call: Call, method: str, path: str, params: Params, parse: Callable[[Json], T],
             *, headers: Optional[Mapping[str, str]] = None, timeout: Optional[float] = None,
             retry: Optional[Retry] = None, wait: float = 0, ttl: float = 0, lease: bool = False,
             repeatable: bool = True, optional: bool = False,
             urgent: bool = False) -> Steps[tuple[Instant, T]]:
        """Retries until a node responds. Returns when that attempt was sent, and its result.

        The request fails after `timeout`, unless it belongs to a wait or a loop, whose `retry` then
        decides. A request with `wait` queues for a lock of `ttl`, so silence is normal. Once a
        cluster has run during that wait, the call continues only in that cluster.

        With `lease`, a lock is lost when `timeout` ends. A request that is not `repeatable` follows
        a probe, and is not interrupted once it has been sent. A proxy may block an `optional`
        request, so a foreign response always ends that request. An `urgent` one keeps or frees a
        lock, and does not queue behind other calls.
        """
        if path.startswith(_NAMED):
            self._named_path = path
        request = _Request(self, call, method, path, self.timeout if timeout is None else timeout,
                           retry, wait, ttl, lease, repeatable, optional)
        if urgent:
            request.lane = RENEWALS if lease else URGENT
        return request.run(params, headers, parse)


class _Check(Flag):
    """Whether a node reaches the leader. Concurrent waits share one check."""

    serves = False


class _Request(Operation):
    """The attempts of one call of Transport.send."""

    backoff = 0.01
    attempts = interruptions = 0
    polled = False  # a node has reported the wait as queued
    failures: Optional[Failures] = None
    failed_at: frozenset[Node] = frozenset()
    survey: Optional[Survey] = None

    def __init__(self, transport: Transport, call: Call, method: str, path: str, timeout: float,
                 retry: Optional[Retry], wait: float, ttl: float, lease: bool, repeatable: bool,
                 optional: bool) -> None:
        self.transport, self.call, self.retry = transport, call, retry
        self.method, self.path, self.timeout, self.wait = method, path, timeout, wait
        self.lease, self.repeatable, self.optional = lease, repeatable, optional
        start = monotonic()
        self.due = start + wait if wait else math.inf  # the end of the wait
        if retry is None:
            self.retries_end = self.end = min(start + timeout, call.deadline)
        else:
            self.due = min(self.due, retry.end)
            self.retries_end = self.due + _RETRY_OVERTIME
            self.end = self.due + WAIT_GRACE
        self.near_end = self.due if self.due < self.retries_end else self.retries_end
        self.outage_at = start + timeout  # failures until then are an ordinary failover
        # A place in the queue survives its node if the retry arrives within the TTL.
        self.per_attempt = (min(ttl / 2, _MAX_SILENCE) if wait
                            else min(timeout / 3, transport.timeout))
        self.connect_timeout = self._min_connect_timeout()
        self.unresolved = call.unresolved  # before this request
        self.rank = self.end if lease else start
        self.shareable = repeatable and path.startswith(_SHARED) and len(path) <= _MAX_SHARED_PATH
        if wait:
            self.long = True
            self.patience = min(1.0, ttl / 4)

    def run(self, params: Params, headers: Optional[Mapping[str, str]],
            parse: Callable[[Json], T]) -> Steps[tuple[Instant, T]]:
        self.params, self.headers, self.parse = params, headers, parse
        call, transport = self.call, self.transport
        while True:
            self.queued_at = self.credited = monotonic()
            self.begun = False
            kind = ErrorClass.OUTAGE
            failure: Exception
            try:
                result = yield from transport.lanes().attempt(self)
                self._succeed()
                return self.sent, result
            except CoorddError as err:
                reraise_foreign(err)
                if not self.begun or err.code == "CLOSED":
                    raise
                if err._status:
                    transport.contact.record(err._status)
                    if err._status < 500:
                        transport.responded = monotonic()
                kind = classify(err)
                if kind in (ErrorClass.LOST, ErrorClass.FINAL):
                    self._notice_queueing()
                if self.retry is not None and self.retry.rechecks(err):
                    continue
                if not kind.temporary and kind is not ErrorClass.LOGIN:
                    self._settle()
                    raise
                failure = err
            except FAILURES as err:
                reraise_foreign(err)
                failure = err
                if isinstance(err, Backlog):
                    self.begin()
            finally:
                if self.begun:
                    self._end_attempt()
            call.check()
            if isinstance(failure, Queued) and self.wait:
                self._after_poll()
            elif not isinstance(failure, CoorddError):
                if self.cluster.responses > self.responses:
                    self._notice_queueing()
                yield from self._after_outage(failure)
            elif kind is ErrorClass.THROTTLED:
                yield from self._after_throttling(failure)
            elif kind is ErrorClass.LOGIN:
                yield from self._after_rejected_login(failure)
            else:
                yield from self._after_outage(failure, kind is ErrorClass.BUSY)

    def queue_end(self) -> float:
        """Time in the client's queue is no outage while the cluster serves the other requests."""
        credit = self.transport.responded - self.credited
        if credit > 0:
            self.credited += credit
            self.outage_at += credit
            if self.retry is None and not self.lease:
                self.retries_end += credit
                self.end += credit
                self.call.deadline += credit
        overdue = self.outage_at <= self.credited  # a wait that outlasts an outage
        return min(self.retries_end, self.credited + self.timeout if overdue else self.outage_at)

    def begin(self) -> None:
        transport = self.transport
        if transport.responded > self.credited:
            self.queue_end()
        self.begun = False
        self.cluster = transport.binding.current()
        self._enter_cluster()
        if self.survey is None:
            self.at = transport.current
        self.node = transport.nodes[self.at % len(transport.nodes)]
        self.sent = now()
        self.attempt = self._new_attempt()
        self.responses = self.cluster.responses
        self.call.sent = False
        self.begun = True

    def message(self, parked: bool) -> Message:
        headers = self.headers
        if self.wait:
            poll = 0.0
            if parked:
                left = max(0.0, self.due - self.attempt.began) + _POLL_OVERTIME
                poll = min(_POLL_SHARE * self.per_attempt, left)
            headers = {**(headers or {}), "Coordd-Poll": f"{int(poll * 1000)}ms"}
        return self.transport.message(self.method, self.path, self.params, headers,
                                      self.call.throttled)

    def exchange(self) -> Steps[Any]:
        if not self.repeatable and self.attempts == 0:  # a proxy may drop every probe
            return self._exchange_after(self.node.probe(self.attempt))
        if self.wait > _SHORT_WAIT and self.transport.contact.claim_login_check():
            return self._exchange_after(self._check_login())
        return self.node.exchange(self.attempt, self.message(True), self.parse)

    def _exchange_after(self, preparation: Steps[object]) -> Steps[Any]:
        yield from preparation
        return (yield from self.node.exchange(self.attempt, self.message(True), self.parse))

    def interpret(self, status: int, response: Any) -> Any:
        try:
            return interpret(status, response, self.parse)
        except CoorddError as err:
            self.call.unresolved -= is_definite(err)
            raise

    def _end_attempt(self) -> None:
        self.attempt.ended = True
        # Silence alone proves nothing: it may come from a new cluster that is starting.
        if self.wait and (self.attempt.confirmed or self.cluster.responses > self.responses):
            self.call.only_in = self.cluster
            self.transport.contact.reached = True

    def _enter_cluster(self) -> None:
        call, cluster = self.call, self.cluster
        if call.only_in is not None and call.only_in is not cluster:
            raise call.only_in.left_error()
        if call.cluster is not cluster:
            call.cluster = cluster
            self.failures = self.survey = None

    def _new_attempt(self) -> Attempt:
        attempt = self.transport.attempt(self.call, self.node, self.connect_timeout,
                                         self.per_attempt)
        began = attempt.began
        attempt.end = self.end
        attempt.cluster = self.cluster
        if self.lease or self.per_attempt < _MIN_ATTEMPT or attempt.deadline > self.near_end:
            self._limit(attempt)
        attempt.interruptions = self.interruptions
        if self.failed_at:
            attempt.fresh = self.node in self.failed_at
        if not self.repeatable:
            attempt.repeatable = False
        if self.wait:
            # A retry of a short wait could arrive after its end, and begin another wait.
            repeated = self.polled or self.attempts > 0
            attempt.queued = repeated or self.wait <= _SHORT_WAIT
            attempt.idle = repeated and self.due - began > _SHORT_WAIT
        return attempt

    def _limit(self, attempt: Attempt) -> None:
        """Fits an attempt into the time that remains."""
        began = attempt.began
        if self.lease:
            self.per_attempt = min(self.per_attempt, self._share(self.end - began))
        least = min(_MIN_ATTEMPT, self.timeout)
        limit = max(least, min(self.per_attempt, self._response_end(began) - began))
        attempt.response_timeout = limit
        attempt.deadline = began + limit
        attempt.end = max(self.end, began + least)

    def _response_end(self, began: float) -> float:
        """Returns how long silence may last. A wait leaves time for a retry, or for a read."""
        if not self.wait:
            return self.retries_end
        if self.due <= began <= self.retries_end - self.wait:  # even a new wait would end in time
            return self.end
        return min(self.retries_end, max(self.due + _OVERTIME, began + _MIN_SHARE))

    def _share(self, left: float) -> float:
        """Returns how much of the remaining lease one attempt may use.

        The rest must suffice for a minority of silent nodes and then a healthy one. A single
        address may be a load balancer.
        """
        return max(_MIN_SHARE, left / max(3, len(self.transport.nodes) // 2 + 2))

    def _min_connect_timeout(self) -> float:
        """A frozen node completes no TLS handshake, and must leave time for the other nodes."""
        return max(_MIN_ATTEMPT, self.timeout / 3)

    def _check_login(self) -> Steps[None]:
        """A queued request gets no early response that could confirm the address and the login."""
        call = self.call
        unresolved, sends = call.unresolved, call.sends
        try:
            status = yield from self.node.probe(self.attempt, self._lock_read("HEAD", "/stale"))
        finally:  # a read leaves nothing to withdraw
            call.unresolved = unresolved
            call.sends = sends
        if self.attempt.confirmed:
            self.transport.contact.record(status)

    def _succeed(self) -> None:
        transport = self.transport
        transport.contact.reached = transport.contact.accepted = True
        self._settle()
        if self.retry is not None:
            self.retry.succeeded()
        if self.retry is not None or self.lease:  # their Call lasts for any number of requests
            self.call.throttled = 0
        on_success = transport.on_success
        if on_success is not None:
            on_success()

    def _after_poll(self) -> None:
        """The attempt stays unresolved, because its place remains. No duplicate is in flight."""
        self._succeed()
        self.call.sends -= 1
        if monotonic() >= self.due:
            raise self._wait_timeout()
        self.polled = True
        self.queued_by = min(self.queued_by, monotonic())
        self.lane = PARKED
        self.outage_at = monotonic() + self.timeout
        self.backoff = _Request.backoff
        self.interruptions = 0
        self.failures = None
        self.failed_at = frozenset()

    def _wait_timeout(self) -> CoorddError:
        return wait_timeout(urllib.parse.unquote(self.path.split("/")[2]))

    def _settle(self) -> None:
        """Follows a response that ends the request."""
        time = self.transport.responded = monotonic()
        if self.survey is not None:
            self._abandon_survey()
        if not self.wait:
            self.transport.latency.record(time - self.attempt.began)

    def _abandon_survey(self) -> None:
        if self.survey is not None:
            self.survey.abandon()
            self.survey = None

    def _notice_queueing(self) -> None:
        """Counts a place in the queue as a success, so that the next failure is logged again."""
        kept = self.wait and self.call.sent and monotonic() - self.attempt.began >= _QUEUED_AFTER
        if kept and self.retry is not None:
            self.retry.succeeded()
            self.call.throttled = 0
            self.failures = None

    def _record(self, failure: Exception) -> Failures:
        failures = self.failures = self.failures or Failures(self.transport.nodes)
        late = self.wait > 0 and self.attempt.began >= self.due
        truncated = late or monotonic() >= self.retries_end or isinstance(failure, Backlog)
        failures.add(self.node, self.attempt, failure, truncated)
        return failures

    def _maybe_executed(self) -> bool:
        return self.method != "GET" and self.call.unresolved > self.unresolved

    def _after_throttling(self, err: CoorddError) -> Steps[None]:
        """Stays at the node: the limit is the leader's."""
        call = self.call
        call.throttled += 1
        call.cause = err
        failures = self._record(err)
        pause = throttle_pause(call.throttled, err)
        if self.retry is None and monotonic() + pause >= self.end:
            if self._maybe_executed():
                raise failures.error(reached=True, maybe_executed=True)
            raise err
        return self._pause(err, pause)

    def _after_rejected_login(self, err: CoorddError) -> Steps[None]:
        """Keeps the request's key, and with it the place in the queue."""
        if self.retry is None:
            raise err
        self._leave()  # only a new connection presents a renewed certificate
        return self._pause(err, backoff_after(err))

    def _pause(self, err: CoorddError, pause: float) -> Steps[None]:
        """Sleeps after a rejection, and raises it if the wait or loop ends instead."""
        self._abandon_survey()
        if self.retry is not None and not self.retry.continues(err):
            raise err
        left = self.due - monotonic()
        yield Wait(self.call.cancelled, min(pause, left))
        self.call.check()
        if pause > left:
            raise err
        self.outage_at = monotonic() + self.timeout

    def _after_outage(self, failure: Exception, busy: bool = False) -> Steps[None]:
        call, contact, attempt = self.call, self.transport.contact, self.attempt
        self.interruptions = self.interruptions + 1 if attempt.interrupted else 0
        failures = self._record(failure)
        if failures.stopped(self.node):
            contact.reached = True
        silent = self.wait > 0 and isinstance(failure, NoResponse)
        backlog = isinstance(failure, Backlog)
        if monotonic() >= self.due and (silent or backlog):
            yield from self._end_if_served(backlog)
        if busy:  # the connection is healthy, but the limit may be the node's own
            self.transport.advance(self.at)
        elif silent and monotonic() < self.due:
            yield from self._after_silence()
        elif not backlog:
            self._leave()
        if self._surveys(failure):
            self.at += 1
            return
        time = monotonic()
        if self.wait and call.sent and (silent or time - attempt.began > CONNECT_TIMEOUT):
            self.outage_at = time + self.timeout  # a node had the request until now
        reached = contact.reached and not self.optional
        if time >= min(self.retries_end, self.outage_at) or failures.permanent(reached):
            err = call.cause = failures.error(reached, self._maybe_executed())
            if self.retry is None or time >= self.due or not self.retry.continues(err):
                raise err
        yield from self._back_off()

    def _leave(self) -> None:
        self.failed_at |= {self.node}
        self.transport.leave(self.at, self.attempt)

    def _after_silence(self) -> Steps[None]:
        """Selects the node for a wait that is probably queued."""
        if self.attempt.interrupted:  # the monitor has dropped the connections and the address
            self.transport.advance(self.at)
            return
        has_choice = len(self.transport.nodes) > 1 or self.node.has_several_addresses
        if has_choice and not (yield from self._serves()):
            self._leave()

    def _serves(self) -> Steps[bool]:
        """Reports whether a node at which a wait was silent reaches the leader.

        A probe would not suffice, because a partitioned node keeps its waits silent too.
        """
        transport, key = self.transport, (process(), scheduler(), self.node)
        if transport.current != self.at or not transport.binding.current().id:
            return False
        check = transport.checks.get(key)
        if check is not None and not check.is_set and (yield Wait(check, 2 * _MAX_HEALTH_CHECK)):
            return check.serves
        check = transport.checks[key] = _Check()
        try:
            attempt = self._new_check(min(self.attempt.response_timeout / 4, _MAX_HEALTH_CHECK))
            status = yield from self.node.probe(attempt, self._lock_read("HEAD"))
            check.serves = status == 200 and attempt.confirmed
        except (CoorddError, *FAILURES) as err:
            reraise_foreign(err)
        finally:
            check.set()
        return check.serves

    def _end_if_served(self, backlog: bool) -> Steps[None]:
        """Ends a wait whose silence after its end is no outage, but a backlog or another wait."""
        if backlog or self.attempt.shared:
            if self.transport.responded > max(self.queued_at, self.due - self.timeout):
                raise self._wait_timeout()
            return
        if self.attempts == 0 and not self.polled or self.attempt.interrupted:
            return
        check = self._new_check(WAIT_GRACE if len(self.transport.nodes) == 1 else _MAX_HEALTH_CHECK)
        try:
            lock = yield from self.node.exchange(check, self._lock_read("GET"),
                                                 lambda r: dict(r["lock"]))
        except (CoorddError, *FAILURES) as err:
            reraise_foreign(err)
            return
        if lock.get("state") != "FREE":
            raise self._wait_timeout()

    def _new_check(self, timeout: float) -> Attempt:
        check = Attempt(Call(), timeout, timeout)
        check.call.process = self.call.process
        check.end = self.end
        return check

    def _lock_read(self, method: str, prefix: str = "") -> Message:
        name = self.path.split("/")[2]
        return self.transport.message(method, f"{prefix}/locks/{name}", {})

    def _surveys(self, failure: Exception) -> bool:
        """Reports whether the request is visiting all addresses, to detect a new cluster."""
        if self.survey is None and isinstance(failure, OtherCluster):
            self.survey = Survey(self.transport.binding, self.cluster, self.node.url, failure)
        agrees = self.survey is not None and self.survey.add(failure, len(self.transport.nodes))
        if agrees and monotonic() < self.end:
            return True
        self._abandon_survey()
        return False

    def _back_off(self) -> Steps[None]:
        """Sleeps once the request has failed at every node."""
        self.attempts += 1
        if self.attempts % len(self.transport.nodes) == 0:
            left = self.retries_end - monotonic()
            longest = max(0.01, left / 10) if self.lease else left
            yield Wait(self.call.cancelled, min(self.backoff, longest))
            self.backoff = min(2 * self.backoff, 0.5)
            # The network may be slow.
            self.connect_timeout = min(2 * self.connect_timeout, self.timeout)
        if self.call.sent:
            self.connect_timeout = self._min_connect_timeout()
