"""A hook that records its events."""

import contextvars
import threading
from typing import Any, Callable

from cluster import ClusterTest, coordd, until

request: contextvars.ContextVar[str] = contextvars.ContextVar("request", default="")

HELD = ["acquire acquired", "release released"]
LOST = ["acquire acquired", "loss lost"]


class HookedTest(ClusterTest):
    """The client `hooked` records each event, and then passes it to `react`."""

    def setUp(self) -> None:
        super().setUp()
        self.events: list[coordd.HookEvent] = []
        self.requests: list[str] = []
        self.threads: set[threading.Thread] = set()
        self.react: Callable[[coordd.HookEvent], object] = lambda _: None
        self.hooked = self.connect_hooked()
        self.unblock = threading.Event()

    def tearDown(self) -> None:
        self.unblock.set()

    def connect_hooked(self, *args: Any, **options: Any) -> coordd.Client:
        return self.connect(*args, **{"hook": self.record, "ttl": 600, **options})

    def record(self, event: coordd.HookEvent) -> object:
        self.requests.append(request.get())
        self.threads.add(threading.current_thread())
        self.events.append(event)
        return self.react(event)

    def expect(self, *want: str) -> list[coordd.HookEvent]:
        """Checks and returns the events since the last check."""
        events = self.events[:]
        del self.events[:len(events)]
        self.assertEqual([f"{e.kind} {e.outcome}" for e in events], list(want), events)
        return events

    def expect_eventually(self, *want: str) -> list[coordd.HookEvent]:
        """A job's event may overtake an event that the client delivers in the background."""
        until(f"the hook has received {want}", lambda: len(self.events) >= len(want))
        self.events.sort(key=lambda event: event.kind == "job")
        return self.expect(*want)

    def expect_hold(self, mode: str, fence: int) -> None:
        for event in self.expect(*HELD):
            self.assertEqual((event.name, event.mode, event.fence, event.key, event.error),
                             (self.name, mode, fence, None, None))
