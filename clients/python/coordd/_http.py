"""HTTP/1.1 on one socket.

http.client cannot resume a read after a timeout, which is how an attempt notices that it is slow.
Its header parser also costs more CPU time than the rest of a request.
"""

from __future__ import annotations

import functools
import os
import re
import select
import socket
import sys
from http.client import BadStatusLine, HTTPException, RemoteDisconnected
from typing import NamedTuple, Optional

from ._attempt import Attempt, SocketAddress
from ._runtime import reraise_interrupt
from ._steps import Steps

MAX_RESPONSE = 4 << 20
_MAX_HEAD = 64 << 10
_MAX_EXTRAS = 100  # interim responses or trailers
_READ_SIZE = 16 << 10  # the size of a TLS record
_ESTABLISHED = b"\x01"  # the first byte of TCP_INFO

_LINE_END = re.compile(rb"\r?\n")
_HEAD_END = re.compile(rb"\n\r?\n")
_STATUS = re.compile(rb"HTTP/1\.([01]) (\d{3})\b")
_FIELDS = re.compile(rb"\n(content-length|content-type|transfer-encoding|connection|coordd-cluster"
                     rb"|x-content-type-options):([^\r\n]*)")
_CHUNK_SIZE = re.compile(rb"([0-9a-fA-F]{1,8})[ \t]*(;|$)")


class Head(NamedTuple):
    """The status line and the relevant headers of a response."""

    status: int = 0
    persistent: bool = False
    chunked: bool = False
    length: Optional[int] = 0  # None if a last chunk or the close ends the body
    media_type: bytes = b""
    cluster_id: str = ""
    from_node: bool = False  # the response is a node's, and not a proxy's own


@functools.lru_cache(maxsize=32)  # most heads within a second are equal
def _parse_head(head: bytes) -> Head:
    start = _STATUS.match(head)
    if start is None:
        raise BadStatusLine(repr(head[:100]))
    fields = dict(_FIELDS.findall(head.lower()))
    chunked = b"chunked" in fields.get(b"transfer-encoding", b"")
    length = b"" if chunked else fields.get(b"content-length", b"").strip()
    if length and not (length.isdigit() and len(length) < 20):
        raise HTTPException(f"invalid Content-Length {length[:100]!r}")
    return Head(status=int(start[2]),
                persistent=start[1] == b"1" and b"close" not in fields.get(b"connection", b""),
                chunked=chunked, length=int(length) if length else None,
                media_type=fields.get(b"content-type", b"").strip(),
                cluster_id=fields.get(b"coordd-cluster", b"").strip().decode("ascii", "ignore"),
                from_node=b"x-content-type-options" in fields)  # every release sends it


class Connection:
    """Sends one request at a time. Raises OSError or HTTPException, and is then unusable."""

    def __init__(self, sock: socket.socket, certificate_problem: str = "") -> None:
        self.certificate_problem = certificate_problem  # why an earlier certificate was presented
        self.sock = sock
        self.address: SocketAddress = ()
        self.generation = 0  # of its Node when the connection was opened
        self.looked_up: object = None  # the Cluster with which a lookup has compared the node
        self.served_by: object = None  # the Cluster of the latest response, if known
        self.head = Head()  # of the latest response
        self._timeout: Optional[float] = None
        self._input = self._output = b""
        self._persistent = False
        self._left: Optional[int] = 0  # of the body; None if a last chunk or the close ends it
        self._chunk_left: Optional[int] = None  # None before a chunk's size
        self._lines = b""  # the part of a streamed body that read_lines has not returned

    @property
    def reusable(self) -> bool:
        return self._persistent and self._left == 0 and not self._input

    def dropped(self) -> bool:
        """Reports whether the node has closed this idle connection."""
        if self._established():
            return False
        if not hasattr(os, "readv"):  # Windows
            return bool(select.select([self.sock], [], [], 0)[0])
        try:
            # A socket with a timeout does not block, and gevent and eventlet do not patch readv.
            os.readv(self.sock.fileno(), [bytearray(1)])
        except BlockingIOError as err:
            reraise_interrupt(err)
            return False
        return True

    def _established(self) -> bool:
        """Returns False if unsure. Unlike a read, this does not pass the GIL to another thread."""
        try:
            return sys.platform == "linux" and self.sock.getsockopt(
                socket.IPPROTO_TCP, socket.TCP_INFO, 1) == _ESTABLISHED
        except OSError as err:
            reraise_interrupt(err)
            return False

    def close(self) -> None:
        self._persistent = False
        self.sock.close()

    def request(self, attempt: Attempt, data: bytes) -> Steps[int]:
        """Sends a request, and returns the status of the response."""
        self._output = data
        while self._output:
            yield from attempt.block(self._send, writes=True)
        for _ in range(_MAX_EXTRAS):
            if not self._input and not (yield from attempt.block(self._receive)):
                raise RemoteDisconnected("the connection was closed without a response")
            if not b"HTTP/".startswith(self._input[:5]):  # another protocol may send no "head"
                raise BadStatusLine(repr(self._input[:100]))
            head = self.head = _parse_head((yield from self._read_until(attempt, _HEAD_END)))
            if head.status >= 200:
                break
        else:
            raise HTTPException("too many interim responses")
        self._persistent = head.persistent
        self._left = 0 if head.status in (204, 304) or data.startswith(b"HEAD ") else head.length
        return head.status

    def read_body(self, attempt: Attempt) -> Steps[bytes]:
        body = b""
        if self._left == len(self._input):  # the usual case
            body, self._input = self._input, body
            self._left = 0
        while self._left != 0:
            body += yield from self._read_part(attempt)
            if len(body) > MAX_RESPONSE:
                raise HTTPException("the response is too large")
        return body

    def read_lines(self, attempt: Attempt) -> Steps[Optional[list[bytes]]]:
        """Returns the next complete lines of the body, or None at its end."""
        while b"\n" not in self._lines:
            if self._left == 0:
                self._lines = b""
                return None
            if len(self._lines) > MAX_RESPONSE:
                raise HTTPException("a line of the response is too large")
            self._lines += yield from self._read_part(attempt)
        lines = self._lines.split(b"\n")
        self._lines = lines.pop()
        return lines

    def _read_part(self, attempt: Attempt) -> Steps[bytes]:
        """Returns the part of the body that has arrived."""
        if self.head.chunked:
            return (yield from self._read_chunk(attempt))
        if self._left is None:
            self._persistent = False
            if not self._input and not (yield from attempt.block(self._receive)):
                self._left = 0
            return self._take(len(self._input))
        if not self._input:
            yield from self._read_more(attempt)
        part = self._take(self._left)
        self._left -= len(part)
        return part

    def _read_chunk(self, attempt: Attempt) -> Steps[bytes]:
        if self._chunk_left == 0:
            while len(self._input) < 2:
                yield from self._read_more(attempt)
            if self._take(2) != b"\r\n":
                raise HTTPException("a chunk of the response exceeds its size")
        if not self._chunk_left:
            line = yield from self._read_until(attempt, _LINE_END)
            match = _CHUNK_SIZE.match(line)
            if match is None:
                raise HTTPException(f"invalid chunk size {line[:100]!r}")
            self._chunk_left = int(match[1], 16)
            if self._chunk_left == 0:
                yield from self._skip_trailers(attempt)
                return b""
        if not self._input:
            yield from self._read_more(attempt)
        part = self._take(self._chunk_left)
        self._chunk_left -= len(part)
        return part

    def _skip_trailers(self, attempt: Attempt) -> Steps[None]:
        for _ in range(_MAX_EXTRAS):
            if not (yield from self._read_until(attempt, _LINE_END)):
                self._chunk_left = None
                self._left = 0
                return
        raise HTTPException("the response has too many trailers")

    def _take(self, size: int) -> bytes:
        data, self._input = self._input[:size], self._input[size:]
        return data

    def _read_until(self, attempt: Attempt, separator: re.Pattern[bytes]) -> Steps[bytes]:
        while (found := separator.search(self._input)) is None:
            if len(self._input) > _MAX_HEAD:
                raise HTTPException("the headers of the response are too large")
            yield from self._read_more(attempt)
        text, self._input = self._input[:found.start()], self._input[found.end():]
        return text

    def _read_more(self, attempt: Attempt) -> Steps[None]:
        if not (yield from attempt.block(self._receive)):
            raise HTTPException("the response is truncated")

    def _send(self, timeout: float) -> None:
        if timeout != self._timeout:
            self._set_timeout(timeout)
        self._output = self._output[self.sock.send(self._output):]

    def _receive(self, timeout: float) -> bool:
        """Reports whether the connection is still open."""
        if timeout != self._timeout:
            self._set_timeout(timeout)
        data = self.sock.recv(_READ_SIZE)
        self._input += data
        return bool(data)

    def _set_timeout(self, timeout: float) -> None:
        self.sock.settimeout(timeout)  # a system call
        self._timeout = timeout
