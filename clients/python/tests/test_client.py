"""What the client does at nodes that run well, and what it says to bad input."""

import copy
import http.server
import pickle
import threading
import time
import unittest
import uuid

from cluster import Cluster, coordd, until

cluster: Cluster


def setUpModule() -> None:
    global cluster
    cluster = Cluster()


def tearDownModule() -> None:
    cluster.close()


class LockTest(unittest.TestCase):
    def setUp(self) -> None:
        self.c = cluster.connect(self)
        self.name = self.id()

    def test_one_at_a_time(self) -> None:
        other = cluster.connect(self, owner="ann")
        with other.lock(self.name, metadata={"job": "a=b,c"}) as first:
            with self.assertRaises(coordd.Locked) as told:
                self.c.try_lock(self.name)
            self.assertEqual(told.exception.holder, "ann")
            with self.assertRaises(coordd.WaitTimeout):
                self.c.lock(self.name, wait=0.3)
            with self.assertRaises(coordd.Locked):
                self.c.lock(self.name, wait=0)
            info = self.c.lock_info(self.name)
            self.assertEqual((info.state, info.waiting), ("HELD", 0))
            self.assertEqual([(h.owner, h.fence, h.mode, h.metadata) for h in info.holders], [("ann", first.fence, "EXCLUSIVE", {"job": "a=b,c"})])
            self.assertTrue(first.valid())
            self.assertTrue(0 < first.remaining() < 15)
            first.check()
        with self.c.try_lock(self.name) as second:
            self.assertGreater(second.fence, first.fence)

    def test_threads_take_turns(self) -> None:
        count, fences = 0, []

        def work() -> None:
            nonlocal count
            for _ in range(5):
                with self.c.lock(self.name) as lock:
                    seen = count
                    time.sleep(0.001)
                    count = seen + 1
                    fences.append(lock.fence)

        threads = [threading.Thread(target=work) for _ in range(6)]
        for t in threads:
            t.start()
        for t in threads:
            t.join()
        self.assertEqual(count, 30)
        self.assertEqual(fences, sorted(set(fences)))

    def test_shared_locks_and_semaphores(self) -> None:
        with self.c.shared(self.name), self.c.shared(self.name):
            self.assertEqual(len(self.c.lock_info(self.name).holders), 2)
            self.assertRaises(coordd.Locked, self.c.try_lock, self.name)
        pool = self.name + "/pool"
        with self.c.semaphore(pool, 3, count=2), self.c.semaphore(pool, 3):
            self.assertRaises(coordd.WaitTimeout, self.c.semaphore, pool, 3, wait=0.1)
            with self.assertRaises(coordd.CoorddError) as told:
                self.c.semaphore(pool, 4)
            self.assertEqual(told.exception.code, "LIMIT_MISMATCH")

    def test_a_lock_is_renewed(self) -> None:
        with self.c.lock(self.name, ttl=2) as lock:
            begun = time.monotonic()
            until("its TTL is over twice", lambda: not lock.valid() or time.monotonic() - begun > 4)
            self.assertTrue(lock.valid())
            self.assertEqual([h.fence for h in self.c.lock_info(self.name).holders], [lock.fence])

    def test_after_a_wait_the_lock_has_its_whole_time(self) -> None:
        first = self.c.lock(self.name)
        timer = threading.Timer(7, first.release)  # longer than a third of the TTL
        timer.start()
        with self.c.lock(self.name, wait=60, ttl=15) as lock:
            self.assertGreater(lock.remaining(), 15 * 0.84 * 2 / 3 - 0.1)
        timer.join()

    def test_after_its_end(self) -> None:
        first = self.c.lock(self.name)
        first.release()
        with self.c.lock(self.name) as second:
            first.release()  # is nobody else's end
            with self.assertRaises(coordd.LockLost) as told:
                first.check()
            self.assertEqual(told.exception.code, "RELEASED")
            with self.assertRaises(coordd.LockLost), first:
                self.fail("a lock that was released is held again")
            self.assertEqual((first.valid(), first.remaining(), first.lost.is_set()), (False, 0, False))
            self.assertEqual([h.fence for h in self.c.lock_info(self.name).holders], [second.fence])

    def test_whoever_loses_the_lock_is_told(self) -> None:
        told = []
        with self.assertRaises(coordd.LockLost):
            with self.c.lock(self.name, ttl=3) as lock:
                lock.on_lost(told.append)
                cluster.api("/locks/" + self.name, "DELETE", lock._headers)  # as an operator would
                self.assertTrue(lock.lost.wait(60))
                self.assertFalse(lock.valid())
                self.assertRaises(coordd.LockLost, lock.check)
                lock.on_lost(told.append)
                until("both are called", lambda: len(told) == 2)
        self.assertEqual([why.code for why in told], ["NOT_HELD"] * 2)

    def test_the_error_of_the_work_comes_first(self) -> None:
        with self.assertRaises(ZeroDivisionError):
            with self.c.lock(self.name, max_hold=1) as lock:
                lock.lost.wait(60)
                1 / 0

    def test_max_hold_ends_in_time(self) -> None:
        other = cluster.connect(self)
        lock = self.c.lock(self.name, max_hold=2)
        lost = []
        lock.on_lost(lambda _: lost.append(time.monotonic()))
        self.assertLess(lock.remaining(), 2)
        with other.lock(self.name):
            begun = time.monotonic()
            self.assertFalse(lock.valid())
            until("it is told", lambda: lost)
            self.assertLess(lost[0], begun)

    def test_a_machine_that_slept(self) -> None:
        lock = self.c.lock(self.name)
        told = []
        lock.on_lost(told.append)
        clock, real = coordd._clock, coordd._clock.read
        clock.read = lambda: coordd._Instant(real().mono, real().wall + 13_000_000_000)
        try:
            self.assertTrue(lock.lost.is_set())  # at once, whatever the threads do
            self.assertFalse(lock.valid())
        finally:
            clock.read = real
        self.assertRaises(coordd.LockLost, lock.check)  # for good
        until("it is told", lambda: told)
        lock.release()

    def test_the_end_of_a_client(self) -> None:
        held = self.c.lock(self.name)
        errors = []

        def wait() -> None:
            try:
                self.c.lock(self.name)
            except coordd.CoorddError as err:
                errors.append(err.code)

        waiting = threading.Thread(target=wait)
        waiting.start()
        until("it waits", lambda: self.c.lock_info(self.name).waiting)
        self.c.close()
        waiting.join()
        self.assertEqual(errors, ["CLOSED"])
        self.assertFalse(held.valid())
        other = cluster.connect(self).lock(self.name, wait=60)
        for use in (lambda: self.c.lock(self.name), lambda: self.c.new_uuid(), lambda: self.c.lock_info(self.name)):
            with self.assertRaises(coordd.CoorddError) as told:
                use()
            self.assertEqual(told.exception.code, "CLOSED")
        other.check()


class NumberTest(unittest.TestCase):
    def setUp(self) -> None:
        self.c = cluster.connect(self)
        self.name = self.id()

    def test_uuids(self) -> None:
        other = cluster.connect(self)
        drawn = [c.new_uuid() for _ in range(250) for c in (self.c, other)]
        self.assertEqual(len(set(drawn)), 500)
        for u in (drawn[0], drawn[-1]):
            parts = cluster.api(f"/ids/{u}")["parts"]  # its check value is right
            self.assertEqual((parts["layout"], parts["own_domain"]), ("uuid8", True))

    def test_uuids_of_version_7(self) -> None:
        before = time.time()
        drawn = [self.c.new_uuid7() for _ in range(250)]
        self.assertEqual(drawn, sorted(set(drawn)))
        self.assertIsInstance(drawn[0], uuid.UUID)
        self.assertAlmostEqual((drawn[0].int >> 80) / 1000, before, delta=60)
        parts = cluster.api(f"/ids/{drawn[-1]}")["parts"]
        self.assertEqual((parts["layout"], parts["own_domain"]), ("uuid7", True))

    def test_a_sequence(self) -> None:
        mine, others = self.c.sequence(self.name), cluster.connect(self).sequence(self.name)
        self.assertEqual(mine.next(), 1)
        drawn = [s.next() for _ in range(300) for s in (mine, others)]
        self.assertEqual(len(set(drawn)), 600)
        self.assertEqual(drawn[::2], sorted(drawn[::2]))

    def test_threads_draw_different_numbers(self) -> None:
        drawn, sequence = [], self.c.sequence(self.name)
        threads = [threading.Thread(target=lambda: drawn.extend([sequence.next() for _ in range(500)])) for _ in range(8)]
        for t in threads:
            t.start()
        for t in threads:
            t.join()
        self.assertEqual(len(set(drawn)), 4000)

    def test_sequences_of_other_kinds(self) -> None:
        cluster.api(f"/sequences/{self.name}?order=strict&min=5&max=7", "POST")
        mine, others = self.c.sequence(self.name), cluster.connect(self).sequence(self.name)
        self.assertEqual([mine.next(), others.next(), mine.next()], [5, 6, 7])
        with self.assertRaises(coordd.CoorddError) as told:
            mine.next()
        self.assertEqual(told.exception.code, "SEQ_EXHAUSTED")
        cluster.api(f"/sequences/{self.name}", "DELETE")
        self.assertEqual(mine.next(), 1)  # made again
        down = self.name + "-down"
        cluster.api(f"/sequences/{down}?step=-2&max=9&min=1", "POST")
        self.assertEqual([self.c.sequence(down).next() for _ in range(5)], [9, 7, 5, 3, 1])


class InputTest(unittest.TestCase):
    def setUp(self) -> None:
        self.c = cluster.connect(self)

    def test_names_of_all_kinds(self) -> None:
        fences = set()
        for name in ("a b", "orders/42", "..", ".", "../x", "%2F", "a?b=c#d", "a+b&c", "ü✓\U0001f600", "x" * 512, " ", "a.b", "~"):
            with self.subTest(name), self.c.try_lock(name) as lock:
                self.assertEqual(self.c.lock_info(name).name, name)
                fences.add(lock.fence)
        self.assertEqual(len(fences), 13)
        for name in ("", "x" * 513, "a\nb", "\0", "\ud800"):
            with self.subTest(name), self.assertRaises(coordd.CoorddError) as told:
                self.c.try_lock(name)
            self.assertEqual(told.exception.code, "BAD_NAME")

    def test_arguments_that_are_none(self) -> None:
        c = self.c
        for wrong in (lambda: c.lock(42), lambda: c.lock(b"x"), lambda: c.lock(None), lambda: c.lock("x", wait="10"), lambda: c.lock("x", wait=True),
                      lambda: c.lock("x", ttl="15s"), lambda: c.lock("x", metadata={"a": 1}), lambda: c.lock("x", metadata="a"), lambda: c.semaphore("x", "3"), lambda: c.semaphore("x", 1.5),
                      lambda: c.sequence(7), lambda: c.lock_info(7), lambda: coordd.connect(8411), lambda: coordd.connect([8411]),
                      lambda: coordd.connect("http://x", user="a"), lambda: coordd.connect("http://x", timeout="5"), lambda: coordd.connect("http://x", namespace=1)):
            self.assertRaises(TypeError, wrong)
        for wrong in (lambda: c.lock("x", wait=-1), lambda: c.lock("x", wait=float("nan")), lambda: c.lock("x", ttl=0), lambda: c.semaphore("x", 0),
                      lambda: coordd.connect(""), lambda: coordd.connect([]), lambda: coordd.connect("127.0.0.1:8411"), lambda: coordd.connect("nats://127.0.0.1:4222"),
                      lambda: coordd.connect("http://ann:secret@127.0.0.1"), lambda: coordd.connect("http://127.0.0.1:http"), lambda: coordd.connect("http://x", ca="ca.crt")):
            self.assertRaises(ValueError, wrong)
        self.assertRaises(FileNotFoundError, coordd.connect, "https://x", ca="/none/ca.crt")
        self.assertRaises(ValueError, coordd.connect, "https://x", ca=__file__)
        with self.assertRaises(coordd.CoorddError) as told:
            c.lock("x", ttl=100_000)
        self.assertEqual(told.exception.code, "BAD_REQUEST")

    def test_addresses_of_something_else(self) -> None:
        nats = cluster.nats.split("//")[1]
        quiet = type("Quiet", (http.server.BaseHTTPRequestHandler,), {"log_message": lambda *_: None})
        with http.server.HTTPServer(("127.0.0.1", 0), quiet) as server:
            threading.Thread(target=server.serve_forever).start()
            try:
                for address in ("http://" + nats, "http://127.0.0.1:%d" % server.server_port):
                    with self.subTest(address), coordd.connect(address, timeout=600) as c, self.assertRaises(coordd.CoorddError) as told:
                        c.lock("x")  # at once: no repeat would help
                    self.assertEqual(told.exception.code, "NOT_COORDD")
            finally:
                server.shutdown()

    def test_a_server_that_says_yes_to_everything(self) -> None:
        class Yes(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                self.wfile.write(b'HTTP/1.0 200 OK\r\n\r\n{"ok":true}')

            do_POST = do_DELETE = do_GET

        with http.server.HTTPServer(("127.0.0.1", 0), Yes) as server:
            threading.Thread(target=server.serve_forever).start()
            address = "http://127.0.0.1:%d" % server.server_port
            try:
                for ask in (lambda c: c.lock(self.id()).release(), lambda c: c.lock_info("x"), lambda c: c.new_uuid7(), lambda c: c.sequence("x").next()):
                    with coordd.connect(address, timeout=600) as c, self.assertRaisesRegex(coordd.CoorddError, address + ".*NOT_COORDD"):
                        ask(c)
                    with coordd.connect([address] + cluster.addresses, timeout=30) as c:
                        ask(c)
            finally:
                server.shutdown()

    def test_what_stays_in_its_process(self) -> None:
        with self.c.lock(self.id()) as lock:
            for mine in (self.c, lock):
                self.assertRaisesRegex(TypeError, "stays in its process", pickle.dumps, mine)
                self.assertRaises(TypeError, copy.copy, mine)
        err = coordd.Locked("LOCKED", "it is held", False, {"holder": "ann"})
        again = pickle.loads(pickle.dumps(err))  # as multiprocessing passes it on
        self.assertEqual((type(again), again.code, again.holder, str(again)), (coordd.Locked, "LOCKED", "ann", str(err)))


if __name__ == "__main__":
    unittest.main()
