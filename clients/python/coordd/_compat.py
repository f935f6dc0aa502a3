"""COORDD_COMPAT, which selects the behavior of release 0.2.0 where later releases contradict it."""

from __future__ import annotations

import os

from ._runtime import log

WAIT_TIMEOUT = "wait-timeout"
CLOSE_RELEASE = "close-release"

_EFFECTS = {WAIT_TIMEOUT: "fail during an outage", CLOSE_RELEASE: "treat close as a release"}
_KNOWN = {"", "job-orphans", "full-window", *_EFFECTS}


class Compat:
    """The settings of one client. They apply only to locks: 0.2.0 had no elections or jobs."""

    def __init__(self) -> None:
        self._listed = {name.strip() for name in os.environ.get("COORDD_COMPAT", "").split(",")}
        for name in sorted(self._listed - _KNOWN):
            log.warning("ignoring the unknown setting %r in COORDD_COMPAT", name)

    def applies(self, setting: str, path: str) -> bool:
        return setting in self._listed and path.startswith("/locks/")

    @staticmethod
    def hint(setting: str, path: str) -> str:
        """Returns the end of a message, which names the setting if that setting would apply."""
        if not path.startswith("/locks/"):
            return ""
        return f" (set COORDD_COMPAT={setting} to {_EFFECTS[setting]}, as in 0.2.0)"
