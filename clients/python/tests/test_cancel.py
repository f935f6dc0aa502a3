"""Cancellation of blocking calls."""

import socket
import threading

from cluster import TIMEOUT, ClusterTest, coordd
from faults import background


class CancelTest(ClusterTest):
    def test_event_ends_each_kind_of_wait(self):
        c = self.c
        name = self.name
        waits = {
            "lock": lambda event: c.lock(name, ttl=600, cancel=event),
            "shared": lambda event: c.shared(name, ttl=600, cancel=event),
            "mutex": lambda event: c.mutex(name, ttl=600, cancel=event).acquire(),
            "acquire": lambda event: c.mutex(name, ttl=600).acquire(cancel=event),
            "campaign": lambda event: c.election(name).campaign(ttl=600, cancel=event),
            "once": lambda event: c.once(name, self.fail, "key", ttl=600, cancel=event),
        }
        with c.lock(name, ttl=600):
            for kind, wait in waits.items():
                with self.subTest(kind):
                    self.assert_cancels(wait)
        with c.semaphore(name, 1, ttl=600):
            self.assert_cancels(lambda event: c.semaphore(name, 1, ttl=600, cancel=event))

    def assert_cancels(self, wait):
        event = threading.Event()
        waiter = background(lambda: wait(event))
        self.await_waiters(1)
        event.set()
        self.assertRaises(coordd.Canceled, waiter.result, TIMEOUT)
        self.await_waiters(0)

    def test_grant_after_the_event_is_released(self):
        event = threading.Event()
        with self.c.lock(self.name, ttl=600):
            waiter = background(lambda: self.c.lock(self.name, ttl=600, cancel=event))
            self.await_waiters(1)
            event.set()
        self.assert_code("CANCELED", waiter.result, TIMEOUT)
        self.await_free()

    def test_event_rejects_new_calls_but_keeps_held_locks(self):
        event = threading.Event()
        with self.c.lock(self.name, ttl=600, cancel=event) as lock:
            event.set()
            self.assert_code("CANCELED", self.c.lock, self.name + "/free", cancel=event)
            self.assertFalse(lock.lost.wait(0.2), "the event ended a held lock, want no effect")

    def test_event_ends_the_lookup_of_a_job_at_a_silent_node(self):
        event = threading.Event()
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.settimeout(TIMEOUT)
            c = self.connect(self.cluster.url(server.getsockname()[1]), timeout=600)
            waiter = background(lambda: c.once(self.name, self.fail, "key", cancel=event))
            with server.accept()[0]:
                event.set()
                self.assert_code("CANCELED", waiter.result, TIMEOUT)

    def test_invalid_event(self):
        self.assertRaisesRegex(TypeError, "invalid cancel", self.c.lock, self.name, cancel=True)
