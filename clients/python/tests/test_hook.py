"""The hook of the client for threads."""

import asyncio
import collections
import contextlib
import contextvars
import datetime
import functools
import gc
import itertools
import os
import threading
import time
import warnings
import weakref
from typing import Iterator
from unittest import mock

from cluster import HOST_PYTHON, TIMEOUT, ClusterTest, coordd, needs_hosts, until
from faults import Proxy, Request, background, rejection
from hooks import HELD, LOST, HookedTest, request
from test_process import FORKS, interrupt_block


class LockEventTest(HookedTest):
    def test_each_acquiring_call_is_reported_in_its_thread(self) -> None:
        c = self.hooked
        for mode, acquire in (("exclusive", c.lock), ("exclusive", c.try_lock),
                              ("exclusive", c.mutex), ("shared", c.shared),
                              ("semaphore", lambda name: c.semaphore(name, 2)),
                              ("election", lambda name: c.election(name).campaign())):
            with acquire(self.name) as lock:
                self.assertEqual(len(self.events), 1, "events before the block")
            lock.release()
            self.expect_hold(mode, lock.fence)
        self.expect_hold("election", c.election(self.name).run(lambda lock: lock.fence))
        mutex = c.mutex(self.name)
        self.expect_hold("exclusive", mutex(lambda: mutex.current.fence)())
        mutex.acquire()
        mutex.release()
        c.snowflake().next()
        c.close()
        self.expect(*HELD)
        self.assertEqual(self.threads, {threading.current_thread()})

    def test_events_measure_the_wait_and_the_hold(self) -> None:
        before = datetime.datetime.now(datetime.timezone.utc)
        began = time.monotonic()
        with self.c.lock(self.name):
            waiter = background(self.hooked.lock, self.name)
            self.await_waiters(1)
            time.sleep(0.2)
        with waiter.result(TIMEOUT):
            time.sleep(0.1)
        wait, hold = self.expect(*HELD)
        self.assertGreaterEqual(wait.duration, 0.2)
        self.assertGreaterEqual(hold.duration, 0.1)
        self.assertLess(wait.duration + hold.duration, time.monotonic() - began)
        self.assertLessEqual(before, wait.start)
        self.assertGreaterEqual((hold.start - wait.start).total_seconds(), 0.2)

    def test_failed_acquire_has_one_event(self) -> None:
        stop = threading.Event()
        with self.c.lock(self.name):
            run = background(self.hooked.election(self.name).run, print, stop=stop)
            self.await_waiters(1)
            stop.set()
            run.result(TIMEOUT)
            self.expect("acquire canceled")
            for outcome, code, options in (("locked", "LOCKED", {"wait": 0}),
                                           ("timeout", "WAIT_TIMEOUT", {"wait": 0.1}),
                                           ("canceled", "CANCELED", {"cancel": stop})):
                err = self.assert_code(code, self.hooked.lock, self.name, **options)
                event, = self.expect(f"acquire {outcome}")
                self.assertEqual((event.error, event.fence), (err, None))
                self.assert_code(code, self.hooked.once, self.name, print, "k", **options)
                self.assertEqual(self.expect(f"acquire {outcome}", f"job {outcome}")[1].key, "k")
        outage = Proxy(self, lambda _: rejection(503, "NOT_LEADER", True))
        c = self.connect_hooked(outage.address, timeout=0.3)
        self.assertRaises(coordd.NoLeader, c.try_lock, self.name)
        c.close()
        self.assert_code("CLOSED", c.try_lock, self.name)
        self.expect("acquire error", "acquire canceled")

    def test_end_of_a_hold_has_the_context_of_its_acquire(self) -> None:
        def acquire(name: str, ttl: int = 600) -> coordd.Lock:
            request.set(name)
            lock = self.hooked.lock(self.name + name, ttl=ttl)
            self.assertEqual(request.get(), name, "the caller's variable after the hook")
            request.set("later")
            return lock

        self.react = lambda _: request.set("hook")
        background(acquire, "released").result(TIMEOUT).release()
        self.expect(*HELD)
        lost = background(acquire, "lost", 3).result(TIMEOUT)
        self.force_release(lost)
        self.assertIsInstance(self.expect_eventually(*LOST)[1].error, coordd.LockLost)
        lost.release()
        closed = background(acquire, "closed").result(TIMEOUT)
        self.hooked.close()
        self.assertIsNone(self.expect(*HELD)[1].error)
        closed.release()
        self.assertEqual(self.requests, ["released"] * 2 + ["lost"] * 2 + ["closed"] * 2)

    def test_released_lock_does_not_retain_the_context(self) -> None:
        value = threading.Event()
        reference = weakref.ref(value)
        context = contextvars.Context()
        context.run(contextvars.ContextVar("value").set, value)
        lock = context.run(self.hooked.lock, self.name)
        lock.release()
        del value, context
        gc.collect()
        self.assertIsNone(reference())

    def test_release_or_close_reveals_a_loss(self) -> None:
        signaled = []
        self.react = lambda event: event.kind == "loss" and signaled.append(lock.lost.is_set())
        for end in (coordd.Lock.release, lambda _: self.hooked.close()):
            lock = self.hooked.lock(self.name)
            self.force_release(lock)
            end(lock)
            self.expect(*LOST)
        self.assertEqual(signaled, [True, True])

    def test_rejected_or_unconfirmed_release_has_an_error(self) -> None:
        for status, code in ((403, "DENIED"), (503, "TIMEOUT")):
            proxy = Proxy(self)
            c = self.connect_hooked(proxy.address)
            lock = c.lock(self.name + code)
            proxy.handle = lambda _: rejection(status, code)
            with mock.patch.object(c._core, "timeout", 0.3 if status == 503 else TIMEOUT):
                lock.release()
            self.assertEqual(self.expect(*HELD)[1].error.code, code)
            proxy.handle = Request.forward
            c.close()
            self.expect()

    def test_each_hold_ends_once_if_close_races_with_releases(self) -> None:
        def work(c: coordd.Client, name: str) -> None:
            with contextlib.suppress(coordd.CoorddError):
                while True:
                    with c.lock(name):
                        pass

        for compat in ("", "close-release") * 3:
            with mock.patch.dict(os.environ, COORDD_COMPAT=compat):
                c = self.connect_hooked()
            workers = [background(work, c, f"{self.name}/{i}") for i in range(8)]
            until("the threads work", lambda: len(self.events) > 30)
            c.close()
            for worker in workers:
                worker.result(TIMEOUT)
            c.close()
            kinds = collections.defaultdict(tuple)
            for event in self.events:
                if event.fence:
                    kinds[event.name, event.fence] += (event.kind,)
            self.assertEqual(set(kinds.values()), {("acquire", "release")})
            self.events.clear()

    def test_client_without_a_hook_copies_no_context(self) -> None:
        with mock.patch("coordd._report.Interval.__init__") as interval:
            self.c.lock(self.name).release()
            self.c.once(self.name, id, "k")
            asyncio.run(coordd.AsyncClient(self.c).once(self.name, id, "other"))
        interval.assert_not_called()


class JobEventTest(HookedTest):
    def test_job_fails_then_runs_then_is_skipped(self) -> None:
        self.assertRaises(ZeroDivisionError, self.hooked.once, self.name, lambda _: 1 / 0, "k")
        self.assertIsInstance(self.expect(*HELD, "job failed")[2].error, ZeroDivisionError)
        result = self.hooked.once(self.name, id, per=3600)
        fence = result.mark.fence
        self.assertEqual([(e.fence, e.key, e.error) for e in self.expect(*HELD, "job done")],
                         [(fence, None, None), (fence, None, None), (fence, result.key, None)])
        self.hooked.once(self.name, id, result.key)
        self.assertIsNone(self.expect("job skipped")[0].fence)
        self.assertEqual(self.threads, {threading.current_thread()})

    def test_job_that_is_done_during_the_wait_has_no_acquire_event(self) -> None:
        def work(_: coordd.Job) -> object:
            waiter = background(self.hooked.once, self.name, id, "k")
            self.await_waiters(1)
            return waiter

        self.c.once(self.name, work, "k").value.result(TIMEOUT)
        self.expect("job skipped")

    def test_mark_reveals_a_loss(self) -> None:
        self.assertRaises(coordd.LockLost, self.hooked.once, self.name, self.force_release, "k")
        self.expect(*LOST, "job lost")

    def test_rejected_mark_fails_the_job(self) -> None:
        proxy = Proxy(self, lambda r: rejection(429, "QUOTA") if "/done" in r.path else r.forward())
        self.assert_code("QUOTA", self.connect_hooked(proxy.address).once, self.name, id, "k")
        self.expect(*HELD, "job failed")
        self.await_free()


class FaultyHookTest(HookedTest):
    def test_hook_whose_body_would_not_run_is_rejected(self) -> None:
        class Recorder:
            async def __call__(self, event: object) -> None:
                pass

        def generator(event: object) -> Iterator[object]:
            yield event

        for hook in (asyncio.sleep, functools.partial(asyncio.sleep), Recorder(), generator, "x"):
            for connect in (coordd.connect, coordd.connect_from_env, coordd.AsyncClient):
                with self.assertRaisesRegex(TypeError, "invalid hook"):
                    connect(addresses=self.cluster.addresses, hook=hook)
        self.assertRaises(TypeError, coordd.AsyncClient, self.c, hook=print)

    def test_failure_changes_no_result_and_is_logged_once(self) -> None:
        for key, self.react in {"LockLost": mock.Mock(side_effect=coordd.LockLost("NOT_HELD", "")),
                                "CancelledError": mock.Mock(side_effect=asyncio.CancelledError),
                                "coroutine": lambda _: asyncio.sleep(0)}.items():
            with self.subTest(key), self.assertLogs("coordd") as logs:
                c = self.connect_hooked()
                with c.lock(self.name):
                    self.assertRaises(coordd.Locked, c.try_lock, self.name)
                self.assertEqual(c.once(self.name, lambda _: 7, key).value, 7)
                self.assertEqual(self.fences(), [])
                failures = [line for line in logs.output if "the hook failed" in line]
                self.assertEqual([key in line for line in failures], [True], failures)

    def test_interrupt_in_the_hook_reaches_the_caller_and_frees_the_lock(self) -> None:
        def interrupt(event: coordd.HookEvent) -> None:
            if event.kind == kind:
                raise KeyboardInterrupt

        self.react = interrupt
        c = self.hooked
        for kind in ("acquire", "release"):
            for call in (lambda: c.lock(self.name).release(), c.mutex(self.name)(list),
                         lambda: c.election(self.name).run(id)):
                self.assertRaises(KeyboardInterrupt, call)
                self.expect_eventually(*HELD)
                self.assertEqual(self.fences(), [])
        for kind, outcome in {"acquire": "canceled", "release": "done", "job": "done"}.items():
            self.assertRaises(KeyboardInterrupt, c.once, self.name, id, kind)
            self.expect_eventually(*HELD, f"job {outcome}")
            self.assertEqual(self.fences(), [])

    def test_interrupt_at_any_line_leaks_no_lock_and_repeats_no_event(self) -> None:
        seen, events = set(), []
        # An event's error would keep a dropped lock alive.
        self.hooked = self.connect_hooked(hook=lambda e: events.append((e.name, e.kind)))
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            for i in itertools.count():
                if not interrupt_block(lambda: self.hooked.lock(f"{self.name}/{i}"), seen):
                    break
            gc.collect()
        held = [hold.name for hold in self.hooked._core.state().holds.copy() if not hold.ended]
        dropped = " ".join(str(warning.message) for warning in caught)
        self.assertEqual([name for name in held if repr(name) not in dropped], [])
        self.assertLess(len(held), 12, "locks after an interrupt just outside a `try`")
        self.hooked._core.timeout = 1  # an interrupt can keep an event from completing
        self.hooked.close()
        self.assertEqual(len(set(events)), len(events), "distinct events")

    def test_blocked_hook_delays_no_renewal_and_no_loss_signal(self) -> None:
        locks = [self.hooked.lock(f"{self.name}.{i}", ttl=4) for i in range(12)]
        self.react = lambda _: self.unblock.wait()
        blocked = background(self.hooked.lock, self.name, ttl=4)
        signaled = []
        for lock in locks[1:]:
            lock.on_lost(signaled.append)
            self.force_release(lock)
        until("each holder is signaled", lambda: len(signaled) == 11)
        self.assertFalse(locks[0].lost.wait(4.5), "the lock was not renewed")
        self.unblock.set()
        with blocked.result(TIMEOUT) as lock, locks[0]:
            lock.check()

    def test_loss_during_the_acquire_event_is_reported_after_it(self) -> None:
        def lose(event: coordd.HookEvent) -> None:
            if event.kind == "acquire":
                self.force_release(event)
                until("the client detects the loss", lambda: not self.hooked._core.state().holds)
            returned.append(event.kind)

        returned = []
        self.react = lose
        self.assertFalse(self.hooked.lock(self.name, ttl=3).valid())
        self.hooked.close()
        self.assertEqual(returned, ["acquire", "loss"])

    def test_hook_may_use_and_close_the_client(self) -> None:
        c = self.connect_hooked(timeout=600)
        states = []
        self.react = lambda event: states.append(c.lock_info(event.name).state)
        c.lock(self.name).release()
        self.assertEqual(states, ["HELD", "FREE"])
        self.react = lambda _: c.close()
        self.assertFalse(background(c.lock, self.name).result(TIMEOUT).valid())
        self.expect_eventually(*HELD, *HELD)

    def test_close_abandons_a_blocked_hook(self) -> None:
        lock = self.hooked.lock(self.name)
        self.react = lambda _: self.unblock.wait()
        self.hooked._core.timeout = 0.3
        with self.assertLogs("coordd") as logs:
            self.hooked.close()
        self.assertIn("before its hook", logs.output[-1])
        self.await_free(lock.name)


PRINTING = """
import contextvars
request = contextvars.ContextVar("request", default="main")
def hook(event):
    time.sleep(0.02)
    sys.stdout.write(f"{request.get()} {event.outcome}\\n")
c = coordd.connect(timeout=30, ttl=600, hook=lambda event: hook(event), **login)
"""


class ProcessHookTest(ClusterTest):
    def test_exit_reports_the_release_even_without_new_threads(self) -> None:
        for setup in ("", "coordd._callbacks.spawn = lambda *_, **__: False"):
            source = PRINTING + "locks = [c.shared(name), c.shared(name)]\n" + setup
            self.assertEqual(self.output(self.program(source)),
                             ["main acquired"] * 2 + ["main released"] * 2)

    def test_child_reports_only_its_own_locks(self) -> None:
        for how, fork in FORKS.items():
            self.assertEqual(self.output(self.program(PRINTING + fork + """
def work(job):
    global own
    if fork() == 0:
        request.set("child")
        own = c.lock(name + "/child")
        sys.exit()  # through once and atexit
    os.wait()
c.once(name, work, sys.argv[1])
""", how.split()[0])), ["main acquired", "child acquired", "child released", "main released",
                        "main done"])

    def test_exception_of_a_signal_handler_passes_through_the_hook(self) -> None:
        self.assertEqual(self.output(self.program(PRINTING + """
signal.signal(signal.SIGUSR1, lambda *_: 1 / 0)
hook = lambda event: event.kind == "acquire" and signal.raise_signal(signal.SIGUSR1)
try:
    c.lock(name)
except ZeroDivisionError:
    with coordd.connect(timeout=30, **login).lock(name, wait=60):
        print("interrupted")
""")), ["interrupted"])

    @needs_hosts
    def test_each_greenlet_has_its_own_context(self) -> None:
        for patch in ("import gevent as green, gevent.monkey; green.monkey.patch_all()",
                      "import eventlet as green; green.monkey_patch()"):
            process = self.program("import warnings; warnings.simplefilter('ignore')\n" + patch
                                   + PRINTING + """
locks = []
def acquire(label):
    request.set(label)
    locks.append(c.shared(name))
for label in "ab":
    green.spawn(acquire, label)
while len(locks) < 2:
    time.sleep(0.01)
c.ping()
with green.Timeout(0.2, False):
    c.lock(name)
locks[0].release()
c.close()
""", python=HOST_PYTHON)
            self.assertCountEqual(self.output(process)[-5:], [
                "a acquired", "b acquired", "main timeout", "a released", "b released"])
