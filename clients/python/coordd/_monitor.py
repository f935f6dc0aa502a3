"""Detects a frozen node. The JavaScript client follows the same rules.

A frozen node and a queued request are both silent, so a timeout cannot separate them. While a node
has slow attempts, the monitor probes it instead. If a probe is late, and another node responds
first, the monitor interrupts the attempts. Their retries keep their keys and queue positions.

A single address may be a load balancer, whose probes and requests reach different nodes. There, a
second connection replaces the other node, and a late attempt is also interrupted if probes succeed.
"""

from __future__ import annotations

from typing import Callable, Optional

from ._attempt import Attempt, Call, reraise_foreign
from ._errors import CoorddError
from ._node import FAILURES, Latency, Node
from ._runtime import Flag, in_uwsgi_master, process
from ._steps import Steps, Wait
from ._time import monotonic

_INTERVAL = 0.4
_BALANCER_INTERVAL = 0.2  # each probe reaches only one of the nodes
_IDLE_INTERVAL = 1.5  # with its resent request, a standby stays below one request per second
_PROBE_LATE = 0.3
_MAX_PROBE_LATE = 1.0  # leaves time for a second probe before the timeout
_PROBE_TIMEOUT = 2.0
_RECHECK = 0.02
# An attempt is interrupted only after this time, which doubles with each interruption of the
# request. That bounds the retries, and lets a slow cluster respond in the end.
_MIN_AGE = 0.25
_BALANCER_MIN_AGE = 0.5  # if no probe was late


class Monitor:
    """Watches the slow attempts of one process and scheduler at one node."""

    def __init__(self, node: Node, nodes: list[Node], latency: Latency,
                 prefer: Callable[[Node, Node], object],
                 start: Callable[[Steps[None]], object]) -> None:
        """`latency` is that of requests. `prefer(frozen, other)` redirects later requests."""
        self._node, self._latency, self._prefer, self._start = node, latency, prefer, start
        self._others = list({n.url: n for n in nodes if n.url != node.url}.values())
        self._process = process()
        self._attempts: set[Attempt] = set()
        self._role: dict[str, object] = {}  # the routine that probes
        self._probed = 0.0

    def watch(self, attempt: Attempt) -> None:
        """Without a thread, the attempt ends at its timeout."""
        if in_uwsgi_master():  # a thread must not outlast the request: see join_before_fork
            return
        self._attempts.add(attempt)
        if not self._role:
            self._start(self._run())

    def _pending(self) -> set[Attempt]:
        if self._process is not process():
            return set()
        for attempt in self._attempts.copy():
            # The deadline covers an attempt whose end an exception has skipped.
            if attempt.ended or monotonic() > attempt.deadline + _PROBE_TIMEOUT:
                self._attempts.discard(attempt)
        return self._attempts.copy()

    def _run(self) -> Steps[None]:
        me = object()
        # The outer loop picks up an attempt that was added while this routine still had the role.
        while self._pending() and self._role.setdefault("routine", me) is me:
            try:
                while pending := self._pending():
                    began = monotonic()
                    if began >= self._next_probe(pending):
                        self._probed = began
                        yield from self._check()
                    interval = _INTERVAL if self._others else _BALANCER_INTERVAL
                    yield Wait(Flag(), began + interval - monotonic())
            finally:
                del self._role["routine"]

    def _next_probe(self, pending: set[Attempt]) -> float:
        """A single address is often a proxy, which logs each probe of an idle standby."""
        if self._others or not all(attempt.idle and attempt.call.sent for attempt in pending):
            return 0.0
        return max(self._probed, min(attempt.began for attempt in pending)) + _IDLE_INTERVAL

    def _check(self) -> Steps[None]:
        done = Flag()
        probe = Attempt(Call(), _PROBE_TIMEOUT, _PROBE_TIMEOUT, lambda p: self._suspect(p, done))
        probe.slow_after = min(self._node.latency.limit(_PROBE_LATE), _MAX_PROBE_LATE)
        try:
            alive = yield from is_alive(self._node, probe)
        finally:
            done.set()
        if alive and not probe.slow and not self._others:
            late = self._latency.limit(self._node.latency.limit(_BALANCER_MIN_AGE))
            self._interrupt(late, spare_queued=True)

    def _suspect(self, probe: Attempt, done: Flag) -> None:
        if not self._others:
            self._node.avoid(probe)  # a new connection may reach another node
        for other in self._others or [self._node]:
            self._start(self._compare(other, probe, done))

    def _compare(self, other: Node, probe: Attempt, done: Flag) -> Steps[None]:
        began = monotonic()
        if not (yield from is_alive(other)):
            return
        yield Wait(done, monotonic() - began)  # the client or the network may have delayed both
        # The late probe continues, so that its response can raise the node's limit.
        while not (yield Wait(done, _RECHECK)) and self._process is process():
            self._prefer(self._node, other)
            self._interrupt(_MIN_AGE, spare_queued=False)
            if other is self._node:
                probe.interrupt()

    def _interrupt(self, min_age: float, spare_queued: bool) -> None:
        late = [attempt for attempt in self._pending()
                if monotonic() - attempt.began >= min_age * 2 ** min(attempt.interruptions, 10)
                and (not attempt.call.sent
                     or attempt.repeatable and not (spare_queued and attempt.queued))]
        if late:
            self._node.drop_idle()  # the idle connections may lead to the frozen node too
        for attempt in late:
            attempt.interrupt()


def is_alive(node: Node, probe: Optional[Attempt] = None) -> Steps[bool]:
    probe = probe or Attempt(Call(), _PROBE_TIMEOUT, _PROBE_TIMEOUT)
    try:
        status = yield from node.probe(probe)
    except (CoorddError, *FAILURES) as err:
        reraise_foreign(err)
        return False
    finally:
        probe.ended = True
    node.latency.record(monotonic() - probe.began)
    return status < 500  # a proxy may not expose the path
