"""Matches each exit from a shared context manager to its own entry."""

from __future__ import annotations

import sys
from types import FrameType
from typing import Generic, Optional, TypeVar

from ._runtime import caller

T = TypeVar("T")


class Site:
    """Where a context manager is entered or left. Create it in __enter__, __exit__ and the like.

    The frame identifies a `with` statement, even in a generator that another task finishes. The
    caller identifies an ExitStack, whose frames differ between entry and exit.
    """

    def __init__(self) -> None:
        self.frame: Optional[FrameType] = sys._getframe(1).f_back
        self.caller = caller()

    @property
    def in_exit_stack(self) -> bool:
        return self.frame is not None and self.frame.f_globals.get("__name__") == "contextlib"


class Blocks(Generic[T]):
    """The open blocks of one context manager."""

    def __init__(self) -> None:
        self._open: dict[Site, T] = {}
        self._latest: dict[Optional[FrameType], Site] = {}  # avoids a search among many blocks

    def add(self, site: Site, value: T) -> None:
        self._open[site] = value
        self._latest[site.frame] = site

    def discard(self, site: Site) -> None:
        if self._latest.get(site.frame) is site:
            del self._latest[site.frame]
        if site in self._open:
            del self._open[site]

    def callers(self) -> list[object]:
        return [site.caller for site in self._open.copy()]

    def of(self, by: object) -> list[T]:
        """Returns the values of a caller's blocks, the innermost last."""
        return [value for site, value in self._open.copy().items() if site.caller is by]

    def pop(self, end: Site) -> T:
        site, value = self.match(end)
        self.discard(site)
        return value

    def match(self, end: Site) -> tuple[Site, T]:
        """Returns the block that ends at a site."""
        latest = self._latest.get(end.frame)
        if latest is not None:
            return latest, self._open[latest]
        sites = list(self._open.copy())
        own = [site for site in sites if site.caller is end.caller]
        for matches in ([site for site in sites if site.frame is end.frame],
                        [site for site in own if site.in_exit_stack and end.in_exit_stack],
                        own, sites if len(sites) == 1 else []):
            if matches:
                return matches[-1], self._open[matches[-1]]
        raise RuntimeError("cannot tell which block is ending: "
                           "leave a block in the thread or task that entered it")
