"""Requests to a cluster: retries, failover and timeouts."""

from __future__ import annotations

import functools
import json
import math
import urllib.parse
from typing import Callable, Mapping, Optional, TypeVar, Union

from ._attempt import Attempt, Call, reraise_foreign
from ._cluster import Binding, Cluster, OtherCluster, Survey
from ._compat import Compat
from ._errors import CoorddError, error
from ._failures import Failures
from ._monitor import Monitor
from ._node import CONNECT_TIMEOUT, FAILURES, Json, Latency, Message, Node, NoResponse
from ._policy import Contact, ErrorClass, Retry, backoff_after, classify, throttle_pause
from ._runtime import process, scheduler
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
_NAMED = ("/locks/", "/elections/", "/jobs/", "/sequences/")


class Transport:
    """Sends idempotent requests to the node that responded last, and then to the others."""

    def __init__(self, nodes: list[Node], headers: Mapping[str, str], common: Json,
                 timeout: float) -> None:
        self.nodes, self.timeout = nodes, timeout
        self._headers, self._common = _header_lines(headers), common
        self.latency = Latency()  # of requests that do not wait
        self._monitors: dict[tuple[object, ...], Monitor] = {}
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
        fields = {**self._common, **(params() if callable(params) else params)}
        lines = self._headers + _header_lines(headers) if headers else self._headers
        lines += f"Coordd-Throttled: {throttled}\r\n"  # the node leaves retries to the client
        if method in ("GET", "HEAD"):
            return Message(method, f"/api/v1{path}?{urllib.parse.urlencode(fields)}", "", lines)
        return Message(method, "/api/v1" + path, json.dumps(fields) if fields else "{}", lines)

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
        monitor = Monitor(node, self.nodes, self.latency, self._prefer)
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
             repeatable: bool = True, optional: bool = False) -> tuple[Instant, T]:
        """Retries until a node responds. Returns when that attempt was sent, and its result.

        The request fails after `timeout`, unless it belongs to a wait or a loop, whose `retry` then
        decides. A request with `wait` queues for a lock of `ttl`, so silence is normal. Once a
        cluster has run during that wait, the call continues only in that cluster.

        With `lease`, a lock is lost when `timeout` ends. A request that is not `repeatable` follows
        a probe, and is not interrupted once it has been sent. A proxy may block an `optional`
        request, so a foreign response always ends that request.
        """
        if path.startswith(_NAMED):
            self._named_path = path
        request = _Request(self, call, method, path, self.timeout if timeout is None else timeout,
                           retry, wait, ttl, lease, repeatable, optional)
        return request.run(lambda: self.message(method, path, params, headers, call.throttled),
                           parse)


def _header_lines(headers: Mapping[str, str]) -> str:
    return "".join([f"{name}: {value}\r\n" for name, value in headers.items()])


class _Request:
    """The attempts of one call of Transport.send."""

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
        self.outage_at = start + timeout  # failures until then are an ordinary failover
        # A place in the queue survives its node if the retry arrives within the TTL.
        self.per_attempt = (min(ttl / 2, _MAX_SILENCE) if wait
                            else min(timeout / 3, transport.timeout))
        self.connect_timeout = self._min_connect_timeout()
        self.backoff = 0.01
        self.at = transport.current
        self.attempts = self.interruptions = 0
        self.unresolved = call.unresolved  # before this request
        self.failures: Optional[Failures] = None
        self.failed_at: set[Node] = set()
        self.survey: Optional[Survey] = None

    def run(self, message: Callable[[], Message], parse: Callable[[Json], T]) -> tuple[Instant, T]:
        call, contact = self.call, self.transport.contact
        while True:
            cluster = self._select_cluster()
            node = self._select_node()
            sent = now()
            attempt = self._new_attempt(node, cluster)
            responses = cluster.responses
            kind = ErrorClass.OUTAGE
            failure: Exception
            try:
                self._prepare(node, attempt)
                result = node.exchange(attempt, message(), parse)
                self._succeed(attempt)
                return sent, result
            except CoorddError as err:
                reraise_foreign(err)
                if err._status:
                    contact.record(err._status)
                kind = classify(err)
                if kind in (ErrorClass.LOST, ErrorClass.FINAL):
                    self._notice_queueing(attempt)
                if self.retry is not None and self.retry.rechecks(err):
                    continue
                if not kind.temporary and kind is not ErrorClass.LOGIN:
                    self._settle(attempt)
                    raise
                failure = err
            except FAILURES as err:
                reraise_foreign(err)
                failure = err
            finally:
                attempt.ended = True
                # Silence alone proves nothing: it may come from a new cluster that is starting.
                if self.wait and (attempt.confirmed or cluster.responses > responses):
                    call.only_in = cluster
                    contact.reached = True
            call.check()
            if not isinstance(failure, CoorddError):
                if cluster.responses > responses:
                    self._notice_queueing(attempt)
                self._after_outage(node, attempt, cluster, failure)
            elif kind is ErrorClass.THROTTLED:
                self._after_throttling(node, attempt, failure)
            elif kind is ErrorClass.LOGIN:
                self._after_rejected_login(node, attempt, failure)
            else:
                self._after_outage(node, attempt, cluster, failure, kind is ErrorClass.BUSY)

    def _select_cluster(self) -> Cluster:
        call, cluster = self.call, self.transport.binding.current()
        if call.only_in is not None and call.only_in is not cluster:
            raise call.only_in.left_error()
        if call.cluster is not cluster:
            call.cluster = cluster
            self.failures = self.survey = None
        return cluster

    def _select_node(self) -> Node:
        nodes = self.transport.nodes
        self.at = self.transport.current if self.survey is None else self.at + 1
        return nodes[self.at % len(nodes)]

    def _new_attempt(self, node: Node, cluster: Cluster) -> Attempt:
        began = monotonic()
        if self.lease:
            self.per_attempt = min(self.per_attempt, self._share(self.end - began))
        least = min(_MIN_ATTEMPT, self.timeout)
        limit = max(least, min(self.per_attempt, self._response_end(began) - began))
        attempt = self.transport.attempt(self.call, node, self.connect_timeout, limit)
        attempt.end = max(self.end, began + least)
        attempt.cluster = cluster
        attempt.interruptions = self.interruptions
        attempt.repeatable = self.repeatable
        attempt.fresh = node in self.failed_at
        if self.wait:
            # A retry of a short wait could arrive after its end, and begin another wait.
            attempt.queued = self.attempts > 0 or self.wait <= _SHORT_WAIT
            attempt.idle = self.attempts > 0 and self.due - began > _SHORT_WAIT
        return attempt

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

    def _prepare(self, node: Node, attempt: Attempt) -> None:
        if not self.repeatable and self.attempts == 0:  # a proxy may drop every probe
            node.probe(attempt)
        elif self.wait > _SHORT_WAIT and self.transport.contact.claim_login_check():
            self._check_login(node, attempt)

    def _check_login(self, node: Node, attempt: Attempt) -> None:
        """A queued request gets no response that could confirm the address and the login."""
        call = self.call
        unresolved, sends = call.unresolved, call.sends
        try:
            status = node.probe(attempt, self._lock_read("HEAD", "/stale"))
        finally:  # a read leaves nothing to withdraw
            call.unresolved = unresolved
            call.sends = sends
        if attempt.confirmed:
            self.transport.contact.record(status)

    def _succeed(self, attempt: Attempt) -> None:
        self.transport.contact.record(200)
        self._settle(attempt)
        if self.retry is not None:
            self.retry.succeeded()
        if self.retry is not None or self.lease:  # their Call lasts for any number of requests
            self.call.throttled = 0
        on_success = self.transport.on_success
        if on_success is not None:
            on_success()

    def _settle(self, attempt: Attempt) -> None:
        """Follows a response that ends the request."""
        self._abandon_survey()
        if not self.wait:
            self.transport.latency.record(monotonic() - attempt.began)

    def _abandon_survey(self) -> None:
        if self.survey is not None:
            self.survey.abandon()
            self.survey = None

    def _notice_queueing(self, attempt: Attempt) -> None:
        """Counts a place in the queue as a success, so that the next failure is logged again."""
        kept = self.wait and self.call.sent and monotonic() - attempt.began >= _QUEUED_AFTER
        if kept and self.retry is not None:
            self.retry.succeeded()
            self.call.throttled = 0
            self.failures = None

    def _record(self, node: Node, attempt: Attempt, failure: Exception) -> Failures:
        failures = self.failures = self.failures or Failures(self.transport.nodes)
        truncated = monotonic() >= self.retries_end or self.wait > 0 and attempt.began >= self.due
        failures.add(node, attempt, failure, truncated)
        return failures

    def _maybe_executed(self) -> bool:
        return self.method != "GET" and self.call.unresolved > self.unresolved

    def _after_throttling(self, node: Node, attempt: Attempt, err: CoorddError) -> None:
        """Stays at the node: the limit is the leader's."""
        call = self.call
        call.throttled += 1
        call.cause = err
        failures = self._record(node, attempt, err)
        pause = throttle_pause(call.throttled, err)
        if self.retry is None and monotonic() + pause >= self.end:
            if self._maybe_executed():
                raise failures.error(reached=True, maybe_executed=True)
            raise err
        self._pause(err, pause)

    def _after_rejected_login(self, node: Node, attempt: Attempt, err: CoorddError) -> None:
        """Keeps the request's key, and with it the place in the queue."""
        if self.retry is None:
            raise err
        self._leave(node, attempt)  # only a new connection presents a renewed certificate
        self._pause(err, backoff_after(err))

    def _pause(self, err: CoorddError, pause: float) -> None:
        """Sleeps after a rejection, and raises it if the wait or loop ends instead."""
        self._abandon_survey()
        if self.retry is not None and not self.retry.continues(err):
            raise err
        left = self.due - monotonic()
        self.call.cancelled.wait(min(pause, left))
        self.call.check()
        if pause > left:
            raise err
        self.outage_at = monotonic() + self.timeout

    def _after_outage(self, node: Node, attempt: Attempt, cluster: Cluster, failure: Exception,
                      busy: bool = False) -> None:
        call, contact = self.call, self.transport.contact
        self.interruptions = self.interruptions + 1 if attempt.interrupted else 0
        failures = self._record(node, attempt, failure)
        if failures.stopped(node):
            contact.reached = True
        silent = self.wait > 0 and isinstance(failure, NoResponse)
        if silent and monotonic() >= self.due:
            self._end_if_queued_again(node, attempt)
        if busy:  # the connection is healthy, but the limit may be the node's own
            self.transport.advance(self.at)
        elif silent and monotonic() < self.due:
            self._after_silence(node, attempt)
        else:
            self._leave(node, attempt)
        if self._surveys(node, cluster, failure):
            return
        time = monotonic()
        if self.wait and call.sent and (silent or time - attempt.began > CONNECT_TIMEOUT):
            self.outage_at = time + self.timeout  # a node had the request until now
        reached = contact.reached and not self.optional
        if time >= min(self.retries_end, self.outage_at) or failures.permanent(reached):
            err = call.cause = failures.error(reached, self._maybe_executed())
            if self.retry is None or time >= self.due or not self.retry.continues(err):
                raise err
        self._back_off()

    def _leave(self, node: Node, attempt: Attempt) -> None:
        self.failed_at.add(node)
        self.transport.leave(self.at, attempt)

    def _after_silence(self, node: Node, attempt: Attempt) -> None:
        """Selects the node for a wait that is probably queued."""
        if attempt.interrupted:  # the monitor has dropped the connections, and a frozen address
            self.transport.advance(self.at)
            return
        has_choice = len(self.transport.nodes) > 1 or node.has_several_addresses
        if has_choice and not self._serves(node, attempt):
            self._leave(node, attempt)

    def _serves(self, node: Node, silent: Attempt) -> bool:
        """Reports whether a node at which a wait was silent reaches the leader.

        A probe would not suffice, because a partitioned node keeps its waits silent too.
        """
        if self.transport.current != self.at or not self.transport.binding.current().id:
            return False
        check = self._new_check(min(silent.response_timeout / 4, _MAX_HEALTH_CHECK))
        try:
            status = node.probe(check, self._lock_read("HEAD"))
        except (CoorddError, *FAILURES) as err:
            reraise_foreign(err)
            return False
        return status == 200 and check.confirmed

    def _end_if_queued_again(self, node: Node, silent: Attempt) -> None:
        """A retry can begin another wait, so silence after the end need not be an outage."""
        if self.attempts == 0 or silent.interrupted:
            return
        check = self._new_check(WAIT_GRACE if len(self.transport.nodes) == 1 else _MAX_HEALTH_CHECK)
        try:
            lock = node.exchange(check, self._lock_read("GET"), lambda r: dict(r["lock"]))
        except (CoorddError, *FAILURES) as err:
            reraise_foreign(err)
            return
        if lock.get("state") != "FREE":
            raise error("WAIT_TIMEOUT", f"timed out waiting for lock {lock.get('name')!r}")

    def _new_check(self, timeout: float) -> Attempt:
        check = Attempt(Call(), timeout, timeout)
        check.call.process = self.call.process
        check.end = self.end
        return check

    def _lock_read(self, method: str, prefix: str = "") -> Message:
        name = self.path.split("/")[2]
        return self.transport.message(method, f"{prefix}/locks/{name}", {})

    def _surveys(self, node: Node, cluster: Cluster, failure: Exception) -> bool:
        """Reports whether the request is visiting all addresses, to detect a new cluster."""
        if self.survey is None and isinstance(failure, OtherCluster):
            self.survey = Survey(self.transport.binding, cluster, node.url, failure)
        agrees = self.survey is not None and self.survey.add(failure, len(self.transport.nodes))
        if agrees and monotonic() < self.end:
            return True
        self._abandon_survey()
        return False

    def _back_off(self) -> None:
        """Sleeps once the request has failed at every node."""
        self.attempts += 1
        if self.attempts % len(self.transport.nodes) == 0:
            left = self.retries_end - monotonic()
            longest = max(0.01, left / 10) if self.lease else left
            self.call.cancelled.wait(min(self.backoff, longest))
            self.backoff = min(2 * self.backoff, 0.5)
            # The network may be slow.
            self.connect_timeout = min(2 * self.connect_timeout, self.timeout)
        if self.call.sent:
            self.connect_timeout = self._min_connect_timeout()
