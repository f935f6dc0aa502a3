"""The failed attempts of a request, and the error that reports them."""

from __future__ import annotations

import http.client
import socket
import ssl

from ._attempt import Attempt
from ._cluster import OtherCluster
from ._errors import CoorddError, error
from ._node import BadResponse, Mismatch, Node, NoResponse
from ._policy import ErrorClass, classify

_MAX_MISMATCHES = 3


class Failures:
    """The latest failure of a request at each node."""

    def __init__(self, nodes: list[Node]) -> None:
        self._nodes = len({node.url for node in nodes})
        self._latest: dict[str, Exception] = {}
        self._causes: dict[str, Exception] = {}  # also for each address of a name
        self._accepted: set[str] = set()
        self._mismatches = 0

    def add(self, node: Node, attempt: Attempt, err: Exception, truncated: bool = False) -> None:
        """The timeout of an attempt that the call's limit has `truncated` replaces no cause."""
        if truncated and isinstance(err, (NoResponse, socket.timeout)) and node.url in self._latest:
            return
        self._latest[node.url] = err
        for address, cause in {attempt.address: err, **attempt.unreachable}.items():
            self._causes[node.label(address)] = cause
        self._mismatches += isinstance(err, Mismatch)
        if attempt.call.sent:
            self._accepted.add(node.url)

    def stopped(self, node: Node) -> bool:
        """Reports whether the node stopped after it had accepted the request."""
        # A dead node rejects the connection, and a frozen node completes no TLS handshake.
        down = isinstance(self._latest[node.url], (ConnectionRefusedError, socket.timeout))
        return down and node.url in self._accepted

    def permanent(self, reached: bool) -> bool:
        """Reports whether retries are pointless."""
        if self._scattered():
            return True
        return (len(self._latest) == self._nodes and self._not_coordd(reached)
                and not 0 < self._mismatches < _MAX_MISMATCHES)

    def error(self, reached: bool, maybe_executed: bool) -> CoorddError:
        causes = "; ".join(f"{label}: {err}" for label, err in self._causes.items())
        rejections = [err for err in self._latest.values() if isinstance(err, CoorddError)]
        # An overloaded cluster explains the timeouts at other nodes.
        busy = [err for err in rejections if classify(err) is not ErrorClass.OUTAGE]
        if rejections:
            err = (busy or rejections)[-1]
            if maybe_executed and err.code not in ("TIMEOUT", "OUTCOME_UNKNOWN"):
                message = f"the request may have been executed: {causes}"
                if not busy:
                    return error("TIMEOUT", message, True)
                return error(err.code, message, err.retryable, err.details)
            if len(self._causes) == 1:
                return err
            return error(err.code, f"no node served the request: {causes}", err.retryable,
                         err.details)
        if self._scattered():
            return error("WRONG_CLUSTER", f"the addresses belong to several clusters: {causes}")
        if self._not_coordd(reached):
            return error("NOT_COORDD", f"no trusted coordd node responded: {causes}")
        return error("TIMEOUT", f"no node responded: {causes}", True)

    def _scattered(self) -> bool:
        """Reports whether all addresses belong to other clusters, and not to the same one."""
        others = [err.reported for err in self._latest.values() if isinstance(err, OtherCluster)]
        return len(others) == self._nodes and len(set(others)) > 1

    def _not_coordd(self, reached: bool) -> bool:
        """Once the client has reached coordd, a foreign response is a proxy's view of an outage."""
        if reached:
            return all(isinstance(err, Mismatch) for err in self._latest.values())
        return all(map(_is_foreign, self._latest.values()))


def _is_foreign(err: Exception) -> bool:
    if isinstance(err, http.client.BadStatusLine):
        return not isinstance(err, http.client.RemoteDisconnected)
    if isinstance(err, (ssl.SSLCertVerificationError, BadResponse)):
        return True
    return isinstance(err, ssl.SSLError) and getattr(err, "reason", "") == "WRONG_VERSION_NUMBER"
