"""The warning for a COORDD_NAMESPACE that differs from the client's namespace.

`connect` never follows the variable: during a rolling deploy, old and new processes would then
hold the same lock in different namespaces.
"""

from __future__ import annotations

import os
from typing import Optional

from ._attempt import Call
from ._core import Core
from ._errors import CoorddError
from ._runtime import in_uwsgi_master, log
from ._steps import Steps

_REMEDY = ("the client ignores the variable, and namespaces share no locks, jobs or sequences. "
           "Use connect_from_env, pass the same namespace= to connect, or unset the variable")


def check_namespace(core: Core, namespace: Optional[str], has_login: bool) -> None:
    """Warns now, or after the first success if only the cluster knows the user's namespace."""
    variable = os.environ.get("COORDD_NAMESPACE", "")
    if not variable:
        return
    if namespace or not has_login:
        _compare(variable, namespace or "default")
        return
    pending = {"lookup": True}

    def start_lookup() -> None:
        # A thread in uWSGI's master can block the workers that it forks.
        if not in_uwsgi_master() and pending.pop("lookup", False):
            core.transport.on_success = None
            core.state().background(_look_up(core, variable))

    core.transport.on_success = start_lookup


def _look_up(core: Core, variable: str) -> Steps[None]:
    try:
        _, in_use = yield from core.transport.send(Call(), "GET", "/namespaces", {"limit": 1},
                                                   lambda response: str(response["current"]))
    except CoorddError as err:
        log.warning("COORDD_NAMESPACE is %r, but the lookup of the user's namespace failed: %s; %s",
                    variable, err, _REMEDY)
        return
    _compare(variable, in_use)


def _compare(variable: str, in_use: str) -> None:
    if variable != in_use:
        log.warning("COORDD_NAMESPACE is %r, but the namespace in use is %r; %s",
                    variable, in_use, _REMEDY)
