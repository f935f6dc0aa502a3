"""Cancellation of a blocking call through the program's event."""

from __future__ import annotations

import contextlib
import threading
from typing import ContextManager, Iterator, Optional

from ._attempt import Call
from ._core import Core
from ._errors import Canceled, CoorddError
from ._runtime import Flag, reraise_interrupt
from ._steps import Steps, Wait

_POLL = 0.05
_UNWATCHED = contextlib.nullcontext()


def checked_event(event: Optional[threading.Event]) -> Optional[threading.Event]:
    """Also accepts the events of multiprocessing and gevent."""
    if event is not None and not callable(getattr(event, "is_set", None)):
        raise TypeError(f"invalid cancel {event!r}: must be a threading.Event")
    return event


def cancel_on(core: Core, event: Optional[threading.Event], call: Call,
              name: str) -> ContextManager[None]:
    """Cancels the call, and raises Canceled, if the event is set before the block ends."""
    return _UNWATCHED if event is None else _watch(core, event, call, name)


@contextlib.contextmanager
def _watch(core: Core, event: threading.Event, call: Call, name: str) -> Iterator[None]:
    ended = Flag()
    seen = Flag()  # the program may clear its event again

    def check() -> None:
        if seen.is_set or event.is_set():
            raise Canceled("CANCELED", f"the wait for {name!r} was canceled") from None

    def poll() -> Steps[None]:
        while not (yield Wait(ended, _POLL)):
            if event.is_set():
                seen.set()
                call.cancel()
                return

    check()
    try:
        if not core.transport.start(poll()):
            raise RuntimeError("cannot start a thread to watch the cancel event")
        yield
    except CoorddError as err:
        reraise_interrupt(err)
        if err.code == "CLOSED":  # how a canceled call ends
            check()
        raise
    finally:
        ended.set()
    check()
