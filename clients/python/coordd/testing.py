"""A throwaway node for a program's own tests. coordd.pytest_plugin provides it as fixtures.

    with Node() as node, node.namespace() as namespace:
        lock = namespace.connect().lock("orders")
        namespace.lose("orders")
        assert lock.lost.is_set()
"""

from __future__ import annotations

import contextlib
import json
import os
import pathlib
import secrets
import shutil
import subprocess
import tempfile
from typing import Any, Optional, Union

from . import _args
from ._client import AsyncClient, Client
from ._core import Core, _cores
from ._errors import LockLost
from ._node import Json
from ._node import Node as Endpoint
from ._runtime import sleep
from ._steps import run
from ._time import monotonic
from ._tls import TLS
from ._transport import Transport

__all__ = ["Namespace", "Node"]

_TIMEOUT = 60.0  # test machines are often overloaded
_CLIENT_TIMEOUT = 30.0
_ANY_PORT = "127.0.0.1:0"
_REASON = "a test ended the hold"


class Node:
    """Starts a single-node cluster on loopback, without TLS or users, and waits until it serves.

    binary: default: $COORDD_BINARY, or `coordd` in $PATH.

    `url` and `nats_url` are the node's addresses. The node exits when this process does.
    """

    def __init__(self, binary: Union[str, os.PathLike[str], None] = None) -> None:
        name = os.fspath(binary or os.environ.get("COORDD_BINARY") or "coordd")
        program = shutil.which(name)
        if program is None:
            raise FileNotFoundError(f"cannot find the executable {name!r}: "
                                    "add coordd to PATH, or set COORDD_BINARY")
        with contextlib.ExitStack() as cleanup:
            directory = pathlib.Path(tempfile.mkdtemp(prefix="coordd-test-"))
            cleanup.callback(shutil.rmtree, directory)
            process = _start(program, directory, cleanup)
            addresses = _await_addresses(process, directory / "log")
            self.url: str = addresses["http"]
            self.nats_url: str = addresses["nats"]
            headers = {"Content-Type": "application/json"}
            transport = Transport([Endpoint(self.url, TLS())], headers, {}, _TIMEOUT)
            self._core = Core(transport, None, _TIMEOUT)
            cleanup.callback(self._core.close)
            run(self._core.request("GET", "/locks", {}, bool))  # retries until the node leads
            self._cleanup = cleanup.pop_all()
        self._owner_pid = os.getpid()

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def namespace(self) -> Namespace:
        """Returns a new, empty namespace."""
        return self._cleanup.enter_context(Namespace(self))

    def close(self) -> None:
        """Closes all namespaces, stops the node and deletes its data, except in a forked child."""
        if os.getpid() == self._owner_pid:
            self._cleanup.close()


class Namespace:
    """One test's part of a node. Pass `url` and `name` to the code under test.

    `env` holds the variables that direct the command line and connect_from_env to this namespace.
    """

    def __init__(self, node: Node) -> None:
        self.name = "test-" + secrets.token_hex(8)
        self.url = node.url
        self.env = {"COORDD_HTTP_URL": node.url, "COORDD_NATS_URL": node.nats_url,
                    "COORDD_NAMESPACE": self.name}
        self._core = node._core
        self._clients = contextlib.ExitStack()

    def __enter__(self) -> Namespace:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def connect(self, **options: Any) -> Client:
        """Returns a client that closes with the namespace. The options are those of `connect`."""
        options.setdefault("timeout", _CLIENT_TIMEOUT)
        return self._clients.enter_context(Client(self.url, namespace=self.name, **options))

    def connect_async(self, **options: Any) -> AsyncClient:
        """Like `connect`, for asyncio."""
        return AsyncClient(self.connect(**options))

    def lose(self, name: str, *, notify: bool = True) -> None:
        """Ends all holds of a lock, election or job. Raises LookupError if there is none.

        Holders in this process see the loss before a waiter acquires the lock. Other holders,
        and all if `notify` is false, see it at their next renewal or release.
        """
        path = _args.path("locks", name)
        lock = self._request("GET", path)["lock"]
        if not lock["holders"]:
            raise LookupError(f"cannot lose lock {name!r}: "
                              f"the lock has no holder in namespace {self.name!r}")
        left = int(lock["holds"])
        while left and lock["holders"]:  # a response lists only the oldest holders
            for holder in lock["holders"][:left]:
                if notify:
                    self._notify(name, int(holder["fence"]))
                force = {"fence": holder["fence"], "now": True, "reason": _REASON}
                with contextlib.suppress(LockLost):  # the holder has released the lock
                    self._request("POST", path + "/force-release", force)
                left -= 1
            lock = self._request("GET", path)["lock"]

    def close(self) -> None:
        """Closes the clients that `connect` and `connect_async` returned."""
        self._clients.close()

    def _request(self, method: str, path: str, params: Optional[Json] = None) -> Json:
        fields = {"namespace": self.name, **(params or {})}
        return run(self._core.request(method, path, fields, lambda response: response))

    def _notify(self, name: str, fence: int) -> None:
        for reference in _cores.copy():
            core = reference()
            if core is None or all(node.url != self.url for node in core.transport.nodes):
                continue
            for hold in core.state().holds.copy():
                if hold.name == name and hold.fence == fence:
                    hold.lose(_REASON)


def _start(program: str, directory: pathlib.Path,
           cleanup: contextlib.ExitStack) -> subprocess.Popen[bytes]:
    # A variable such as COORDD_JOIN would connect the node to a real cluster.
    env = {name: value for name, value in os.environ.items() if not name.startswith("COORDD_")}
    child_end, parent_end = os.pipe()
    cleanup.callback(os.close, child_end)
    cleanup.callback(os.close, parent_end)
    command = [program, "serve", "--name", "test", "--data-dir", str(directory / "data"),
               "--peer-listen", _ANY_PORT, "--nats-listen", _ANY_PORT, "--http-listen", _ANY_PORT,
               "--log-format", "json", "--parent-fd", str(child_end)]
    with open(directory / "log", "wb") as log:
        # In its own session, the node survives Ctrl-C until the clients have closed.
        process = subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=log,
                                   stderr=log, pass_fds=[child_end], start_new_session=True)
    cleanup.callback(process.wait)
    cleanup.callback(process.kill)
    return process


def _await_addresses(process: subprocess.Popen[bytes], log: pathlib.Path) -> Json:
    """Returns the log record with the ports that the node has bound."""
    deadline = monotonic() + _TIMEOUT
    while True:
        status = process.poll()
        text = log.read_text(encoding="utf-8", errors="replace")
        if status is not None:
            raise RuntimeError(f"coordd exited with status {status} during startup:\n{text}")
        for line in text.split("\n")[:-1]:
            record: Json = json.loads(line) if line.startswith("{") else {}
            if "http" in record and "nats" in record:
                return record
        if monotonic() > deadline:
            raise TimeoutError(f"coordd did not start within {_TIMEOUT:g} s:\n{text}")
        sleep(0.01)
