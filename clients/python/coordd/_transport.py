"""Requests to a cluster: retries, failover and timeouts."""

from __future__ import annotations

import functools
import http.client
import json
import math
import socket
import ssl
import urllib.parse
from typing import Callable, Mapping, Optional, TypeVar, Union

from ._attempt import Attempt, Call, reraise_foreign
from ._cluster import Binding, Cluster, OtherCluster, Survey
from ._compat import WAIT_TIMEOUT, Compat
from ._errors import OUTAGE, CoorddError, error
from ._monitor import Monitor
from ._node import (CONNECT_TIMEOUT, FAILURES, BadResponse, Json, Latency, Message, Mismatch, Node,
                    NoResponse)
from ._runtime import log, process, scheduler
from ._time import Instant, monotonic, now

T = TypeVar("T")
Params = Union[Json, Callable[[], Json]]  # a function is called for each attempt

_OVERTIME = 1.0  # how long after the end of a wait its response may arrive
_RETRY_OVERTIME = 1.5  # how long after the end of a wait a failed attempt is retried
_MIN_ATTEMPT = 0.25  # a shorter attempt would only leave its outcome unknown
_MIN_SHARE = 0.5  # a healthy node needs less time for a renewal
_MAX_SILENCE = 20.0  # of one attempt of a wait
_MAX_MISMATCHES = 3
_MAX_HEALTH_CHECK = 0.5
_NAMED = ("/locks/", "/elections/", "/jobs/", "/sequences/")


class Overdue(Exception):
    """A wait has ended, and its node has not responded. A retry may have begun another wait."""


class Transport:
    """Sends idempotent requests to the node that responded last, and then to the others."""

    def __init__(self, nodes: list[Node], headers: Mapping[str, str], common: Json,
                 timeout: float) -> None:
        self.nodes, self.timeout = nodes, timeout
        self._headers, self._common = _header_lines(headers), common
        self._latency = Latency()  # of requests that do not wait
        self._monitors: dict[tuple[object, ...], Monitor] = {}
        self.current = 0  # modulo the number of nodes
        # Waits outlast an outage only once a node was reached: a wrong address must fail.
        self.reached = False
        self.compat = Compat()
        self.on_success: Optional[Callable[[], None]] = None
        self.binding = Binding()
        self._named_path = "/locks/default"  # a user may have access to only some names
        for node in nodes:
            node.sender = self

    def message(self, method: str, path: str, params: Params,
                headers: Optional[Mapping[str, str]] = None) -> Message:
        fields = {**self._common, **(params() if callable(params) else params)}
        lines = self._headers + _header_lines(headers) if headers else self._headers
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
        monitor = Monitor(node, self.nodes, self._latency, self._prefer)
        self._monitors.setdefault((process(), scheduler(), node), monitor).watch(attempt)

    def _prefer(self, frozen: Node, other: Node) -> None:
        at, count = self.current, len(self.nodes)
        if self.nodes[at % count] is frozen:
            self.current = at + (self.nodes.index(other) - at) % count

    def send(self, call: Call, method: str, path: str, params: Params, parse: Callable[[Json], T],
             *, headers: Optional[Mapping[str, str]] = None, timeout: Optional[float] = None,
             wait: float = 0, ttl: float = 0, lease: bool = False,
             repeatable: bool = True, wait_end: float = math.inf) -> tuple[Instant, T]:
        """Retries until a node responds. Returns when that attempt was sent, and its result.

        A request with `wait` queues for a lock of `ttl`. Silence is normal during the wait, and
        raises Overdue after it. With `lease`, a lock is lost when `timeout` ends. A request
        that is not `repeatable` follows a probe, and is not interrupted once it has been sent.
        `wait_end` is the end of a wait that this request precedes. Once a cluster has run during
        a wait, the call continues only in that cluster.
        """
        if path.startswith(_NAMED):
            self._named_path = path
        timeout = self.timeout if timeout is None else timeout
        # A place in the queue survives its node if the retry arrives within the TTL.
        per_attempt = min(ttl / 2, _MAX_SILENCE) if wait else min(timeout / 3, self.timeout)
        # A frozen node completes no TLS handshake, and must leave time for the other nodes.
        connect_timeout = min_connect_timeout = max(_MIN_ATTEMPT, timeout / 3)
        start = monotonic()
        due = start + wait if wait else math.inf
        end, retry_until = start + wait + timeout, start + timeout
        failures: Optional[_Failures] = None
        unresolved, backoff, warned = call.unresolved, 0.01, False
        attempts = interruptions = 0
        survey: Optional[Survey] = None
        at = self.current
        while True:
            cluster = self.binding.current()
            if call.only_in is not None and call.only_in is not cluster:
                raise call.only_in.left_error()
            if call.cluster is not cluster:
                call.cluster = cluster
                failures = survey = None
            at = self.current if survey is None else at + 1
            node = self.nodes[at % len(self.nodes)]
            message = self.message(method, path, params, headers)
            sent, began = now(), monotonic()
            if lease:
                per_attempt = min(per_attempt, self._share(end - began))
            limit = max(min(_MIN_ATTEMPT, timeout),
                        min(per_attempt, end - began, max(0, due - began) + _OVERTIME))
            attempt = self.attempt(call, node, connect_timeout, limit)
            attempt.interruptions, attempt.repeatable = interruptions, repeatable
            attempt.cluster = cluster
            responses = cluster.responses
            # A retry of a short wait could arrive after its end, and begin another wait.
            attempt.queued = wait > 0 and (attempts > 0 or wait <= _OVERTIME)
            failure: Exception
            try:
                if not repeatable and attempts == 0:  # a proxy may drop every probe
                    node.probe(attempt)
                result = node.exchange(attempt, message, parse)
                self.reached = True
                if survey is not None:
                    survey.abandon()
                if not wait:
                    self._latency.record(monotonic() - began)
                on_success = self.on_success
                if on_success is not None:
                    on_success()
                return sent, result
            except CoorddError as err:
                reraise_foreign(err)
                self.reached = self.reached or call.sent
                if not err.retryable and err.code != "OUTCOME_UNKNOWN":
                    if not wait:
                        self._latency.record(monotonic() - began)
                    if survey is not None:
                        survey.abandon()
                    raise
                failure = err
            except FAILURES as err:
                reraise_foreign(err)
                failure = err
            finally:
                attempt.ended = True
                # Silence alone proves nothing: it may come from a new cluster that is starting.
                if wait and (attempt.confirmed or cluster.responses > responses):
                    call.only_in = cluster
            call.check()
            interruptions = interruptions + 1 if attempt.interrupted else 0
            failures = failures or _Failures(len({node.url for node in self.nodes}))
            if failures.add(node.url, failure, call.sent):
                self.reached = True
            time, silent = monotonic(), isinstance(failure, NoResponse)
            may_stay = wait > 0 and silent and time < due and not attempt.interrupted
            if self.current == at and not (may_stay and self._serves(call, node, path, limit)):
                self.current = at + 1
            if survey is None and isinstance(failure, OtherCluster):
                survey = Survey(self.binding, cluster, node.url, failure)
            if survey is not None:
                if survey.add(failure, len(self.nodes)):
                    continue
                survey.abandon()
                survey = None
            if silent and time >= due:
                raise Overdue
            if wait and call.sent and (silent or time - began > CONNECT_TIMEOUT):
                retry_until = time + timeout  # a node had the request until now
            tried_all = attempts + 1 >= len(self.nodes)
            wait_over = tried_all and time >= min(due, wait_end) + _RETRY_OVERTIME
            if wait_over or time >= min(end, retry_until) or failures.permanent():
                final = failures.error(method != "GET" and call.unresolved > unresolved)
                if not wait or time >= due or not self.outlasts(final, path):
                    raise final
                if not warned:
                    log.warning("wait for %s interrupted; retrying: %s%s", path, final,
                                self.compat.hint(WAIT_TIMEOUT, path))
                    warned = True
            attempts += 1
            if attempts % len(self.nodes) == 0:
                left = end - monotonic()
                call.cancelled.wait(min(backoff, max(0.01, left / 10) if lease else left))
                backoff = min(2 * backoff, 0.5)
                connect_timeout = min(2 * connect_timeout, timeout)  # the network may be slow
            if call.sent:
                connect_timeout = min_connect_timeout

    def _serves(self, call: Call, node: Node, path: str, limit: float) -> bool:
        """Reports whether a node at which a wait was silent reaches the leader.

        A probe would not suffice, because a partitioned node keeps its waits silent too.
        """
        if len(self.nodes) == 1 or not self.binding.current().id:
            return False
        timeout = min(limit / 4, _MAX_HEALTH_CHECK)
        check = Attempt(Call(), timeout, timeout)
        check.call.process = call.process
        try:
            status = node.probe(check, self.message("HEAD", "/locks/" + path.split("/")[2], {}))
        except FAILURES as err:
            reraise_foreign(err)
            return False
        return status == 200 and check.confirmed

    def _share(self, left: float) -> float:
        """Returns how much of the remaining lease one attempt may use.

        The rest must suffice for a minority of silent nodes and then a healthy one. A single
        address may be a load balancer.
        """
        return max(_MIN_SHARE, left / max(3, len(self.nodes) // 2 + 2))

    def outlasts(self, err: CoorddError, path: str = "") -> bool:
        """Reports whether a wait continues after this error."""
        if self.compat.applies(WAIT_TIMEOUT, path):
            return False
        return self.reached and err.code in OUTAGE


def _header_lines(headers: Mapping[str, str]) -> str:
    return "".join([f"{name}: {value}\r\n" for name, value in headers.items()])


class _Failures:
    """The latest failure of a request at each node."""

    def __init__(self, nodes: int) -> None:
        self._nodes = nodes
        self._latest: dict[str, Exception] = {}
        self._accepted: set[str] = set()
        self._mismatches = 0

    def add(self, url: str, err: Exception, sent: bool) -> bool:
        """Records a failure, and reports whether the node stopped after accepting the request."""
        self._latest[url] = err
        self._mismatches += isinstance(err, Mismatch)
        if sent:
            self._accepted.add(url)
        # A dead node rejects the connection, and a frozen node completes no TLS handshake.
        return isinstance(err, (ConnectionRefusedError, socket.timeout)) and url in self._accepted

    def permanent(self) -> bool:
        """Reports whether retries are pointless."""
        if self._scattered():
            return True
        return (len(self._latest) == self._nodes and all(map(_not_coordd, self._latest.values()))
                and not 0 < self._mismatches < _MAX_MISMATCHES)

    def _scattered(self) -> bool:
        """Reports whether all addresses belong to other clusters, and not to the same one."""
        others = [err.reported for err in self._latest.values() if isinstance(err, OtherCluster)]
        return len(others) == self._nodes and len(set(others)) > 1

    def error(self, maybe_executed: bool) -> CoorddError:
        reasons = "; ".join(f"{url}: {err}" for url, err in self._latest.items())
        for err in reversed(self._latest.values()):
            if not isinstance(err, CoorddError):
                continue
            if maybe_executed and err.code not in ("TIMEOUT", "OUTCOME_UNKNOWN"):
                return error("TIMEOUT", f"the request may have been executed: {reasons}", True)
            return err
        if self._scattered():
            return error("WRONG_CLUSTER", f"the addresses belong to several clusters: {reasons}")
        if all(map(_not_coordd, self._latest.values())):
            return error("NOT_COORDD", f"no trusted coordd node responded: {reasons}")
        return error("TIMEOUT", f"no node responded: {reasons}", True)


def _not_coordd(err: Exception) -> bool:
    if isinstance(err, http.client.BadStatusLine):
        return not isinstance(err, http.client.RemoteDisconnected)
    if isinstance(err, (ssl.SSLCertVerificationError, BadResponse)):
        return True
    return isinstance(err, ssl.SSLError) and getattr(err, "reason", "") == "WRONG_VERSION_NUMBER"
