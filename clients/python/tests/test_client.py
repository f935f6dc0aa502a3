"""Locks and IDs at a healthy cluster, and invalid input."""

import copy
import http.server
import os
import pickle
import re
import threading
import time
import uuid
from datetime import timedelta
from unittest import mock

from cluster import HERE, TIMEOUT, ClusterTest, coordd, until
from faults import Proxy, background


class LockTest(ClusterTest):
    def test_lock_excludes_others(self):
        with self.connect(owner="ann").lock(self.name, metadata={"job": "a=b,c"}) as first:
            self.assertEqual(self.assert_code("LOCKED", self.c.try_lock, self.name).holder, "ann")
            self.assertRaises(coordd.WaitTimeout, self.c.lock, self.name, wait=0.3)
            self.assertRaises(coordd.Locked, self.c.lock, self.name, wait=0)
            info = self.c.lock_info(self.name)
            self.assertEqual((info.state, info.waiting), ("HELD", 0))
            self.assertEqual([(h.owner, h.fence, h.mode, h.metadata) for h in info.holders],
                             [("ann", first.fence, first.mode, {"job": "a=b,c"})])
            self.assertTrue(0 < first.remaining() < 15)
        with self.c.try_lock(self.name) as second:
            self.assertGreater(second.fence, first.fence)

    def test_threads_take_turns(self):
        fences = []

        def work():
            for _ in range(5):
                with self.c.lock(self.name) as lock:
                    before = list(fences)
                    time.sleep(0.001)
                    fences[:] = before + [lock.fence]

        for future in [background(work) for _ in range(6)]:
            future.result(TIMEOUT)
        self.assertEqual(len(fences), 30)
        self.assertEqual(fences, sorted(set(fences)))

    def test_shared_locks_and_semaphores(self):
        with self.c.shared(self.name), self.c.shared(self.name) as lock:
            self.assertEqual((len(self.fences()), lock.mode), (2, "SHARED"))
            self.assertRaises(coordd.Locked, self.c.try_lock, self.name)
        pool = self.name + "/pool"
        with self.c.semaphore(pool, 3, count=2), self.c.semaphore(pool, 3):
            self.assertRaises(coordd.WaitTimeout, self.c.semaphore, pool, 3, wait=0.1)
            self.assert_code("LIMIT_MISMATCH", self.c.semaphore, pool, 4)

    def test_lock_is_renewed(self):
        with self.c.lock(self.name, ttl=4) as lock:
            self.assertFalse(lock.lost.wait(5))
            self.assertEqual(self.fences(), [lock.fence])

    def test_lease_starts_after_a_wait_that_is_longer_than_the_ttl(self):
        with self.c.lock(self.name) as first:
            waiter = background(self.c.lock, self.name, ttl=4)
            self.await_waiters(1)
            self.assertFalse(first.lost.wait(4))
        with waiter.result(TIMEOUT) as lock:
            self.assertEqual(self.fences(), [lock.fence])

    def test_released_lock_stays_released(self):
        first = self.c.lock(self.name)
        first.release()
        with self.c.lock(self.name) as second:
            first.release()
            self.assert_code("RELEASED", first.check)
            self.assert_code("RELEASED", first.__enter__)
            self.assertEqual((first.valid(), first.remaining(), first.lost.is_set()),
                             (False, 0, False))
            self.assertEqual(self.fences(), [second.fence])

    def test_holder_is_notified_of_a_loss(self):
        losses = []
        with self.assertRaises(coordd.LockLost), self.c.lock(self.name, ttl=3) as lock:
            lock.on_lost(losses.append)
            self.cluster.api("/locks/" + self.name, "DELETE", lock._headers)
            self.assertTrue(lock.lost.wait(timedelta(seconds=TIMEOUT)))
            self.assert_code("NOT_HELD", lock.check)
            lock.on_lost(losses.append)
            until("both callbacks have run", lambda: len(losses) == 2)
        self.assertEqual([why.code for why in losses], ["NOT_HELD"] * 2)

    def test_error_of_the_block_takes_precedence_over_a_loss(self):
        with self.assertRaises(ZeroDivisionError), self.c.lock(self.name, ttl=3) as lock:
            self.force_release(lock)
            self.assertTrue(lock.lost.wait(TIMEOUT))
            1 / 0

    def test_holder_is_notified_before_max_hold_ends(self):
        lock, lost = self.c.lock(self.name, max_hold=2), threading.Event()
        lock.on_lost(lambda _: lost.set())
        with self.connect().lock(self.name):
            self.assertTrue(lost.is_set())

    def test_address_lists_accept_the_separators_of_the_command_line(self):
        for separator in (",", " ", "\n", ", ,"):
            with self.subTest(separator):
                client = self.connect(separator.join(self.cluster.addresses) + separator)
                with client.lock(self.name) as lock:
                    self.assertEqual(self.fences(), [lock.fence])
                self.assertRaises(ValueError, coordd.connect, separator)

    def test_address_errors_hide_the_password(self):
        for separator in ["", *"#/?@[], \n\u2100"]:
            for scheme in ("https://", "nats://"):
                address = f"{scheme}ann:Secret{separator}Secret@127.0.0.1:8411"
                with self.subTest(address):
                    with self.assertRaises(ValueError) as caught:
                        coordd.connect(address)
                    self.assertNotIn("Secret", f"{caught.exception} {caught.exception.__context__}")

    def test_suspend_loses_the_lock(self):
        with self.assertRaises(coordd.LockLost), self.c.lock(self.name) as lock:
            real = coordd._time.wall_ns
            with mock.patch("coordd._time.wall_ns", lambda: real() + 13_000_000_000):
                self.assertTrue(lock.lost.is_set())
            self.assertFalse(lock.valid())

    def test_mocked_time_has_no_effect(self):
        clocks = dict.fromkeys(["time", "time_ns", "monotonic", "monotonic_ns", "clock_gettime_ns"],
                               lambda *_: 2 ** 62)
        with self.c.lock(self.name) as lock, mock.patch.multiple(time, sleep=None, **clocks):
            self.assertRaises(coordd.WaitTimeout, self.c.lock, self.name, wait=0.1)
            self.assertTrue(lock.valid())
            millis = self.c.new_uuid7().int >> 80
        self.assertAlmostEqual(millis / 1000, time.time(), delta=600)


class NumberTest(ClusterTest):
    def layout(self, value):
        parts = until("a node responds", lambda: self.cluster.api(f"/ids/{value}"))["parts"]
        return parts["layout"], parts["own_domain"]

    def test_uuids(self):
        other = self.connect()
        ids = [c.new_uuid() for _ in range(250) for c in (self.c, other)]
        self.assertEqual(len(set(ids)), 500)
        self.assertEqual({self.layout(ids[0]), self.layout(ids[-1])}, {("uuid8", True)})

    def test_uuid7s_are_ordered(self):
        ids = [self.c.new_uuid7() for _ in range(250)]
        self.assertEqual(ids, sorted(set(ids)))
        self.assertIsInstance(ids[0], uuid.UUID)
        self.assertEqual(self.layout(ids[-1]), ("uuid7", True))

    def test_sequence_is_unique_across_clients(self):
        mine, other = self.c.sequence(self.name), self.connect().sequence(self.name)
        self.assertEqual(mine.next(), 1)
        numbers = [s.next() for _ in range(300) for s in (mine, other)]
        self.assertEqual(len(set(numbers)), 600)
        self.assertEqual(numbers[::2], sorted(numbers[::2]))

    def test_sequence_is_unique_across_threads(self):
        sequence = self.c.sequence(self.name)
        futures = [background(lambda: [sequence.next() for _ in range(500)]) for _ in range(8)]
        self.assertEqual(sorted(n for f in futures for n in f.result(TIMEOUT)), [*range(1, 4001)])

    def test_strict_and_descending_sequences(self):
        self.cluster.api(f"/sequences/{self.name}?order=strict&min=5&max=7", "POST")
        mine, other = self.c.sequence(self.name), self.connect().sequence(self.name)
        self.assertEqual([mine.next(), other.next(), mine.next()], [5, 6, 7])
        self.assert_code("SEQ_EXHAUSTED", mine.next)
        self.cluster.api(f"/sequences/{self.name}", "DELETE")
        self.assertEqual(mine.next(), 1)
        down = self.name + "-down"
        self.cluster.api(f"/sequences/{down}?step=-2&max=9&min=1", "POST")
        self.assertEqual([self.c.sequence(down).next() for _ in range(5)], [9, 7, 5, 3, 1])

    def test_snowflakes(self):
        source = self.c.snowflake()
        ids = [source.next(), *source.batch(1500), self.connect().snowflake().next()]
        self.assertEqual(len(set(ids)), 1502)
        self.assertTrue(all(0 < n < 2 ** 63 for n in ids))
        self.assertRaises(ValueError, source.batch, 0)
        self.assert_code("BAD_NAME", self.c.snowflake, "")

    def test_int53(self):
        source = self.c.int53()
        ids = [source.next(), *source.batch(1500)]
        self.assertEqual(len(set(ids)), 1501)
        self.assertLess(max(ids), 2 ** 53)
        self.assertEqual(self.cluster.api("/workers/default-int53")["pool"]["workers"], 64)
        self.c.snowflake(self.name).next()
        self.assert_code("LIMIT_MISMATCH", self.c.int53(self.name).next)
        self.assert_code("BAD_NAME", self.c.int53, "")

    def test_single_ids_spread_over_remainders(self):
        for source in (self.c.snowflake(self.name), self.c.int53()):
            self.assertEqual(len({source.next() % 16 for _ in range(400)}), 16)


class InputTest(ClusterTest):
    def test_names(self):
        for name in ("a b", "orders/42", "..", ".", "../x", "%2F", "a?b=c#d", "a+b&c",
                     "ü✓\U0001f600", "x" * 512, " ", "a.b", "~", "e\u0301", "<\u2028>"):
            with self.subTest(name), self.c.try_lock(name) as lock:
                self.assertEqual(self.fences(name), [lock.fence])
        for name in ("", "x" * 513, "a\nb", "\0", "\ud800"):
            with self.subTest(name):
                self.assert_code("BAD_NAME", self.c.try_lock, name)

    def test_invalid_arguments(self):
        c, connect, url = self.c, coordd.connect, self.cluster.addresses[0]
        for call in (lambda: c.lock(42), lambda: c.lock(b"x"), lambda: c.lock("x", wait="10"),
                     lambda: c.lock("x", wait=True), lambda: c.lock("x", ttl="15s"),
                     lambda: c.lock("x", metadata={"a": 1}), lambda: c.lock("x", metadata="a"),
                     lambda: c.semaphore("x", "3"), lambda: c.semaphore("x", 1.5),
                     lambda: c.sequence(7), lambda: c.lock_info(None), lambda: c.election(7),
                     lambda: c.election("x").campaign(7), lambda: connect(8411),
                     lambda: connect([8411]), lambda: connect(url, user="a"),
                     lambda: connect(url, timeout="5"), lambda: connect(url, namespace=1),
                     lambda: coordd.AsyncClient(c, ttl=3)):
            self.assertRaises(TypeError, call)
        for call in (lambda: c.lock("x", wait=-1), lambda: c.lock("x", wait=float("nan")),
                     lambda: c.lock("x", ttl=0), lambda: c.lock("x", wait=timedelta(days=-1)),
                     lambda: c.semaphore("x", 0), lambda: connect(""), lambda: connect([]),
                     lambda: connect("127.0.0.1:8411"), lambda: connect("nats://127.0.0.1:4222"),
                     lambda: connect("http://ann:secret@127.0.0.1"),
                     lambda: connect("http://127.0.0.1:http"),
                     lambda: connect("http://127.0.0.1", ca="ca.crt"),
                     lambda: connect("https://127.0.0.1", ca=__file__)):
            self.assertRaises(ValueError, call)
        with self.assertRaisesRegex(FileNotFoundError, "/none/ca.crt"):
            connect("https://127.0.0.1", ca="/none/ca.crt")
        self.assert_code("BAD_REQUEST", c.lock, "x", ttl=100_000)

    def test_durations_may_be_timedeltas(self):
        proxy, minute = Proxy(self), timedelta(minutes=1)
        c = self.connect(proxy.address, ttl=minute, timeout=minute)
        c.lock(self.name, max_hold=2 * minute, delay=minute / 120, wait=timedelta(0)).release()
        for field in (b'"ttl": "60000ms"', b'"max_hold": "120000ms"', b'"delay": "500ms"'):
            self.assertIn(field, proxy.requests[0].body)

    def test_default_address(self):
        with mock.patch.dict(os.environ, COORDD_HTTP_URL=", ".join(self.cluster.addresses)):
            with coordd.connect(timeout=30, **self.cluster.login) as c, c.lock(self.name) as lock:
                self.assertEqual(self.fences(), [lock.fence])
        with mock.patch.dict(os.environ, COORDD_HTTP_URL=""), coordd.connect() as c:
            self.assertEqual([n.url for n in c._core.transport.nodes], ["http://127.0.0.1:8411"])

    def test_address_of_another_service_fails_without_retries(self):
        nats = self.cluster.url(self.cluster.nats.rpartition(":")[2])
        html = Proxy(self, lambda _: (404, http.server.DEFAULT_ERROR_MESSAGE)).address
        agreeable = Proxy(self, lambda _: (200, {"ok": True})).address
        for call in (lambda c: c.lock(self.name).release(), lambda c: c.lock_info("x"),
                     lambda c: c.new_uuid7(), lambda c: c.sequence("x").next(),
                     lambda c: c.snowflake().next(), lambda c: c.election("x").leader(),
                     lambda c: next(c.election("x").observe()), lambda c: c.once("x", id, "k")):
            for address in (nats, html, agreeable):
                error = self.assert_code("NOT_COORDD", call, self.connect(address, timeout=600))
                self.assertIn(address, error.message)
            call(self.connect([agreeable] + self.cluster.addresses))

    def test_only_errors_can_be_pickled(self):
        with self.c.lock(self.name) as lock:
            for local in (self.c, lock):
                self.assertRaisesRegex(TypeError, "stays in its process", pickle.dumps, local)
                self.assertRaises(TypeError, copy.copy, local)
        err = coordd.Locked("LOCKED", "held", False, {"holder": "ann"})
        self.assertIn(b"ccoordd\nLocked", pickle.dumps(err, 0))
        again = pickle.loads(pickle.dumps(err))
        self.assertEqual((type(again), again.holder, str(again)), (coordd.Locked, "ann", str(err)))


class PackageTest(ClusterTest):
    def test_version_matches_the_metadata(self):
        metadata = (HERE.parent / "pyproject.toml").read_text()
        self.assertIn(f'version = "{coordd.__version__}"', metadata)

    def test_readme_examples_run(self):
        examples = re.findall(r"```python\n(.*?)```", (HERE.parent / "README.md").read_text(), re.S)
        self.assertGreater(len(examples), 4)
        for process in [self.program(example) for example in examples]:
            self.assertTrue(self.output(process))
