"""Acquires and releases locks on peerbench's request. script.go describes the protocol."""

from __future__ import annotations

import asyncio
import base64
import functools
import http.client
import json
import ssl
import sys
import threading
import time
import urllib.parse
from typing import Any, Awaitable, Callable, Optional, TypedDict

import coordd

RETRY_LIMIT = 30.0
RETRY_BACKOFF = 0.01
LEASE_SECONDS = 3600


class Caller(TypedDict):
    lock: str
    addresses: list[str]


class Setup(TypedDict):
    system: str
    user: Optional[str]
    password: Optional[str]
    ca: Optional[str]
    attempt_seconds: float
    callers: list[Caller]


class Tally:
    """The result of one run."""

    def __init__(self) -> None:
        self.latencies: list[float] = []
        self.errors: list[str] = []
        self._violations = 0
        self._fences: dict[str, int] = {}
        self._mutex = threading.Lock()

    def granted(self, lock: str, fence: int) -> None:
        """Checks a grant. The caller must still hold the lock."""
        with self._mutex:
            if fence <= self._fences.get(lock, 0):
                self._violations += 1
            self._fences[lock] = fence

    def report(self) -> None:
        print(json.dumps({"latencies": self.latencies, "errors": self.errors,
                          "violations": self._violations}), flush=True)


class Gateway:
    """A minimal client of etcd's JSON gateway, with one lease that needs no renewal."""

    def __init__(self, setup: Setup, addresses: list[str], tls: Optional[ssl.SSLContext]) -> None:
        self._hosts = [urllib.parse.urlsplit(address).netloc for address in addresses]
        self._tls = tls
        self._attempt_seconds = setup["attempt_seconds"]
        self._headers: dict[str, str] = {}
        self._conn = self._connect()
        if setup["user"] is not None:
            login = {"name": setup["user"], "password": setup["password"]}
            self._headers["Authorization"] = self._post("auth/authenticate", login)["token"]
        self._lease = self._post("lease/grant", {"TTL": LEASE_SECONDS})["ID"]

    def pair(self, name: str, tally: Tally) -> None:
        key = base64.b64encode(f"/lock/{name}".encode()).decode()
        grant = self._post("lock/lock", {"name": key, "lease": self._lease})
        tally.granted(name, int(grant["header"]["revision"]))
        self._post("lock/unlock", {"key": grant["key"]})

    def _connect(self) -> http.client.HTTPConnection:
        timeout = self._attempt_seconds or None
        if self._tls is None:
            return http.client.HTTPConnection(self._hosts[0], timeout=timeout)
        return http.client.HTTPSConnection(self._hosts[0], timeout=timeout, context=self._tls)

    def _post(self, path: str, body: object) -> Any:
        """Sends a request. With a timeout per attempt, retries at the next node."""
        end = time.monotonic() + RETRY_LIMIT
        while True:
            try:
                self._conn.request("POST", f"/v3/{path}", json.dumps(body).encode(), self._headers)
                response = self._conn.getresponse()
                data = response.read()
                if response.status != 200:
                    raise OSError(f"{path} returned {response.status}: {data!r}")
                return json.loads(data)
            except (OSError, http.client.HTTPException):
                self._conn.close()
                if not self._attempt_seconds or time.monotonic() > end:
                    raise
            self._hosts.append(self._hosts.pop(0))
            self._conn = self._connect()
            time.sleep(RETRY_BACKOFF)


class AsyncGateway:
    """Like Gateway, for one task and without retries."""

    async def connect(self, setup: Setup, address: str, tls: Optional[ssl.SSLContext]) -> AsyncPair:
        url = urllib.parse.urlsplit(address)
        self._reader, self._writer = await asyncio.open_connection(url.hostname, url.port, ssl=tls)
        self._headers = f"Host: {url.netloc}\r\n"
        if setup["user"] is not None:
            login = {"name": setup["user"], "password": setup["password"]}
            token = (await self._post("auth/authenticate", login))["token"]
            self._headers += f"Authorization: {token}\r\n"
        self._lease = (await self._post("lease/grant", {"TTL": LEASE_SECONDS}))["ID"]
        return self._pair

    async def _pair(self, name: str, tally: Tally) -> None:
        key = base64.b64encode(f"/lock/{name}".encode()).decode()
        grant = await self._post("lock/lock", {"name": key, "lease": self._lease})
        tally.granted(name, int(grant["header"]["revision"]))
        await self._post("lock/unlock", {"key": grant["key"]})

    async def _post(self, path: str, body: object) -> Any:
        text = json.dumps(body)
        self._writer.write(f"POST /v3/{path} HTTP/1.1\r\n{self._headers}"
                           f"Content-Length: {len(text)}\r\n\r\n{text}".encode())
        head = await self._reader.readuntil(b"\r\n\r\n")
        length = head.partition(b"\nContent-Length:")[2].partition(b"\r")[0]
        data = await self._reader.readexactly(int(length))
        if not head.startswith(b"HTTP/1.1 200"):
            raise OSError(f"{path} returned {head[9:12]!r}: {data!r}")
        return json.loads(data)


Pair = Callable[[str, Tally], None]
AsyncPair = Callable[[str, Tally], Awaitable[None]]


def coordd_pair(client: coordd.Client, name: str, tally: Tally) -> None:
    with client.lock(name) as lock:
        tally.granted(name, lock.fence)


def run_thread(pair: Pair, name: str, end: float, tally: Tally) -> None:
    while True:
        began = time.monotonic()
        try:
            pair(name, tally)
        except Exception as err:
            tally.errors.append(repr(err))
            return
        now = time.monotonic()
        tally.latencies.append(now - began)
        if now >= end:
            return


async def coordd_async_pair(client: coordd.AsyncClient, name: str, tally: Tally) -> None:
    async with client.lock(name) as lock:
        tally.granted(name, lock.fence)


async def run_task(pair: AsyncPair, name: str, end: float, tally: Tally) -> None:
    while True:
        began = time.monotonic()
        try:
            await pair(name, tally)
        except Exception as err:
            tally.errors.append(repr(err))
            return
        now = time.monotonic()
        tally.latencies.append(now - began)
        if now >= end:
            return


def coordd_clients(setup: Setup) -> list[coordd.Client]:
    """Returns each caller's client. Callers with the same addresses share one."""
    @functools.cache
    def connect(addresses: tuple[str, ...]) -> coordd.Client:
        return coordd.connect(addresses, setup["user"], setup["password"], setup["ca"])

    return [connect(tuple(caller["addresses"])) for caller in setup["callers"]]


def serve_threads(setup: Setup) -> None:
    pairs: list[Pair]
    if setup["system"] == "etcd":
        tls = None if setup["ca"] is None else ssl.create_default_context(cafile=setup["ca"])
        pairs = [Gateway(setup, caller["addresses"], tls).pair for caller in setup["callers"]]
    else:
        pairs = [functools.partial(coordd_pair, client) for client in coordd_clients(setup)]
    for line in sys.stdin:
        run = json.loads(line)
        tally = Tally()
        end = time.monotonic() + run["seconds"]
        threads = [
            threading.Thread(target=run_thread,
                             args=(pair, run["prefix"] + caller["lock"], end, tally))
            for pair, caller in zip(pairs, setup["callers"])]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        tally.report()


async def serve_tasks(setup: Setup) -> None:
    pairs: list[AsyncPair]
    if setup["system"] == "etcd":
        tls = None if setup["ca"] is None else ssl.create_default_context(cafile=setup["ca"])
        pairs = [await AsyncGateway().connect(setup, caller["addresses"][0], tls)
                 for caller in setup["callers"]]
    else:
        pairs = [functools.partial(coordd_async_pair, coordd.AsyncClient(client))
                 for client in coordd_clients(setup)]
    for line in sys.stdin:  # blocks the event loop only while no task runs
        run = json.loads(line)
        tally = Tally()
        end = time.monotonic() + run["seconds"]
        await asyncio.gather(*(run_task(pair, run["prefix"] + caller["lock"], end, tally)
                               for pair, caller in zip(pairs, setup["callers"])))
        tally.report()


def main() -> None:
    setup: Setup = json.loads(sys.stdin.readline())
    if sys.argv[1:] == ["asyncio"]:
        asyncio.run(serve_tasks(setup))
    else:
        serve_threads(setup)


if __name__ == "__main__":
    main()
