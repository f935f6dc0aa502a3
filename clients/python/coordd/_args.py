"""Validation of arguments, and their notation in the HTTP API."""

from __future__ import annotations

import base64
import datetime
import functools
import inspect
import math
import re
import urllib.parse
from fractions import Fraction
from typing import Awaitable, TypeVar, Union, cast

from ._errors import error

T = TypeVar("T")
Duration = Union[float, datetime.timedelta]
Value = Union[str, bytes, bytearray, memoryview]

_SIMPLE_NAME = re.compile(r"[\w./~-]+", re.ASCII)


def seconds(what: str, value: object, least: float = 0) -> float:
    number = value.total_seconds() if isinstance(value, datetime.timedelta) else value
    if isinstance(number, bool) or not isinstance(number, (int, float)):
        raise TypeError(f"invalid {what} {value!r}: must be a number of seconds or a timedelta")
    if not math.isfinite(number) or number < least:
        raise ValueError(f"invalid {what} {value!r}: must be finite and at least {least:g} s")
    return float(number)


def text(what: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"invalid {what} {value!r}: must be a string")
    return value


def integer(what: str, value: object, least: int) -> int:
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"invalid {what} {value!r}: must be an integer")
    if value < least:
        raise ValueError(f"invalid {what} {value!r}: must be at least {least}")
    return value


def value_bytes(value: object) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if not isinstance(value, (bytes, bytearray, memoryview)):
        raise TypeError(f"invalid value {value!r}: must be a string or bytes")
    return bytes(value)


def encode(data: bytes) -> str:
    return base64.b64encode(data).decode()


@functools.lru_cache(maxsize=64)
def format_duration(value: float) -> str:
    """Rounds the caller's decimal number up to a millisecond. As floats, 2.007 * 1000 > 2007."""
    return f"{math.ceil(Fraction(repr(value)) * 1000)}ms"


@functools.lru_cache(maxsize=64)
def parse_duration(value: str) -> int:
    """Converts a duration of a response, such as 12.548s, to nanoseconds."""
    if not value.endswith("s"):
        return 0
    whole, _, fraction = value[:-1].partition(".")
    return int(f"{whole}{fraction[:9]:0<9}")


def path(kind: str, name: str) -> str:
    """Returns the path of a named resource. The name is one segment."""
    if _SIMPLE_NAME.fullmatch(text("name", name)):  # several times faster than `quote`
        return f"/{kind}/{name.replace('/', '%2F')}"
    try:
        segment = urllib.parse.quote(name, safe="")
    except UnicodeEncodeError:
        raise error("BAD_NAME", f"invalid name {name!r}: must be valid Unicode") from None
    if not segment:
        raise error("BAD_NAME", "the name is empty")
    return f"/{kind}/{segment}"


def function(what: str, value: object) -> None:
    """Accepts a callable whose call does the work. A generator would run after the release."""
    if not callable(value):
        raise TypeError(f"{what} takes a function, not {value!r}")
    if inspect.isgeneratorfunction(value) or inspect.isasyncgenfunction(value):
        raise TypeError(f"{what} cannot protect the generator function {value!r}: "
                        "acquire the lock in its body")


def plain_function(what: str, value: object, remedy: str) -> None:
    function(what, value)
    if inspect.iscoroutinefunction(value):
        raise TypeError(f"{what} takes a plain function, not {value!r}: {remedy}")


def finished(what: str, result: object) -> None:
    """Rejects a result that shows that the function's work has not run."""
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError(f"the function passed to {what} returned a coroutine: "
                        "await it in an `async def` function, and pass that to an AsyncClient")
    # contextlib's context managers keep their generator in `gen`.
    lazy = getattr(result, "gen", None) if type(result).__module__ == "contextlib" else result
    if inspect.isasyncgen(lazy) or (inspect.isgenerator(lazy) and lazy.__name__ != "<genexpr>"
                                    and inspect.getgeneratorstate(lazy) == inspect.GEN_CREATED):
        raise TypeError(f"the function passed to {what} returned a generator, which would run "
                        "after the release: consume it in the function")


async def awaited(what: str, result: Awaitable[T]) -> T:
    """Awaits the result of a function. A plain function has already done its work."""
    value: object = await result if inspect.isawaitable(result) else result
    finished(what, value)
    return cast(T, value)
