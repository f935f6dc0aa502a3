"""Keeps a client with one cluster. The JavaScript client follows the same rules.

A client belongs to the first cluster that responds, and skips the nodes of any other. It moves only
if every address refuses connections or reports the same new cluster. Holds, waits and cached
numbers refer to their Cluster, and end when the client leaves it.
"""

from __future__ import annotations

import base64
import json
import re
from typing import Optional

from ._errors import CoorddError, error
from ._runtime import log, reraise_interrupt

# An address may be a load balancer, so one report says little about the other nodes behind it.
_MIN_REPORTS = 12

# The formats of releases before 0.5.0, which cannot change.
_REJECTION = re.compile(r"this is (?:cluster )?([0-9a-f]{32})")
_TOKEN = re.compile(r"A[g-v][\w-]{64}", re.ASCII)  # format 2, which ends with the ID


class OtherCluster(Exception):
    """The node belongs to another cluster than the client."""

    def __init__(self, reported: str, expected: str) -> None:
        super().__init__(f"the node belongs to cluster {reported}, not to {expected}")
        self.reported = reported


class Cluster:
    """A cluster, for as long as a client uses it. In each dict, the first writer wins."""

    def __init__(self) -> None:
        self.id = ""  # empty until a node has reported it
        self._identity: dict[str, str] = {}
        self.successor: dict[str, Cluster] = {}  # empty until the client leaves
        self.responses = 0

    def confirm(self, reported: str) -> None:
        """Raises OtherCluster unless a node has reported this cluster, or is the first one."""
        self.id = self._identity.setdefault("id", reported)
        if self.id != reported:
            raise OtherCluster(reported, self.id)
        self.responses += 1

    def replacement(self) -> str:
        return f"cluster {self.id} was replaced by cluster {self.successor['next'].id}"

    def left_error(self) -> CoorddError:
        return error("WRONG_CLUSTER", f"the call cannot continue: {self.replacement()}")


class Binding:
    """The cluster of a client. A child process inherits it."""

    def __init__(self) -> None:
        self._latest = Cluster()
        self._skipped: dict[tuple[str, str], object] = {}

    def current(self) -> Cluster:
        cluster = self._latest
        while cluster.successor:
            cluster = self._latest = cluster.successor["next"]
        return cluster

    @staticmethod
    def move(old: Cluster, new_id: str) -> None:
        new = Cluster()
        new.confirm(new_id)
        if old.successor.setdefault("next", new) is new:
            log.warning("%s at every reachable address; the client continues there, without its "
                        "locks, waits and cached numbers", old.replacement())

    def report_skipped(self, url: str, err: OtherCluster) -> None:
        if self._skipped.setdefault((url, err.reported), err) is err:
            log.warning("skipping %s: %s; correct the address or the node", url, err)


class Survey:
    """Consecutive attempts of one request, from the first report of a new cluster.

    The request visits the addresses in turn, without a backoff, while the results agree.
    """

    def __init__(self, binding: Binding, cluster: Cluster, url: str, first: OtherCluster) -> None:
        self._binding, self._cluster, self._url, self._first = binding, cluster, url, first
        self._responses = cluster.responses
        self._attempts = self._reports = 0

    def add(self, failure: Exception, addresses: int) -> bool:
        """Reports whether the failure agrees, and moves the client once the survey is complete."""
        reported = isinstance(failure, OtherCluster) and failure.reported == self._first.reported
        responded = self._cluster.responses != self._responses  # also to another request
        if responded or not (reported or isinstance(failure, ConnectionRefusedError)):
            return False
        self._attempts += 1
        self._reports += reported
        if self._attempts >= addresses and self._reports >= _MIN_REPORTS:
            self._binding.move(self._cluster, self._first.reported)
        return True

    def abandon(self) -> None:
        self._binding.report_skipped(self._url, self._first)


def read_body(data: bytes) -> tuple[str, Optional[str]]:
    """Returns the cluster ID and the token in a response. Nodes before 0.5.0 send no header."""
    try:
        response = json.loads(data)
        token = response.get("token")
        if token is not None and _TOKEN.fullmatch(token):
            return base64.urlsafe_b64decode(token + "==")[-16:].hex(), token
        if "error" in response and response["error"]["code"] == "WRONG_CLUSTER":
            match = _REJECTION.search(response["error"]["message"])
            return match[1] if match else "", None
        return str(response.get("cluster", "")), token
    except (ValueError, LookupError, TypeError, AttributeError) as err:  # `decode` reports it
        reraise_interrupt(err)
        return "", None
