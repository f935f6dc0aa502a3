"""Which code releases a hold: blocks, reusable lock objects, misuse and close."""

import asyncio
import contextlib
import functools
import gc
import sys
import threading
import time

from cluster import TIMEOUT, ClusterTest, coordd
from faults import Proxy, background


class MutexTest(ClusterTest):
    def test_acquire_release_and_locked(self):
        mutex, other = self.c.mutex(self.name), self.connect().mutex(self.name)
        for _ in range(2):
            self.assertEqual((mutex.locked(), mutex.owned(), mutex.current), (False, False, None))
            self.assertTrue(mutex.acquire())
            self.assertEqual((other.locked(), other.owned(), mutex.owned()), (True, False, True))
            self.assertEqual(self.fences(), [mutex.current.fence])
            self.assertFalse(other.acquire(blocking=False))
            self.assertFalse(other.acquire(timeout=0.05))
            mutex.release()
        self.assertRaisesRegex(RuntimeError, "has not acquired", mutex.release)
        self.assertRaises(ValueError, mutex.acquire, False, 1)

    def test_thread_cannot_release_another_threads_hold(self):
        mutex = self.c.mutex(self.name)
        with mutex as lock:
            self.assertFalse(background(mutex.acquire, False).result(TIMEOUT))
            self.assertRaises(RuntimeError, background(mutex.release).result, TIMEOUT)
            self.assertEqual(self.fences(), [lock.fence])

    def test_block_that_lost_its_hold_leaves_the_successor_alone(self):
        mutex = self.c.mutex(self.name, ttl=3)

        def holder():
            with mutex as lock:
                yield lock

        first, second = holder(), holder()  # interleaved in one thread
        lost = next(first)
        self.force_release(lost)
        self.assertTrue(lost.lost.wait(TIMEOUT))
        successor = next(second)
        self.assertRaises(coordd.LockLost, next, first)
        self.assertEqual(self.fences(), [successor.fence])
        second.close()
        self.assertEqual(self.fences(), [])

    def test_release_reports_a_loss(self):
        mutex = self.c.mutex(self.name, ttl=3)
        mutex.acquire()
        self.force_release(mutex.current)
        self.assertTrue(mutex.current.lost.wait(TIMEOUT))
        self.assertFalse(mutex.owned())
        self.assertRaises(coordd.LockLost, mutex.release)

    def test_reentry_fails_instead_of_hanging(self):
        mutex = self.c.mutex(self.name)
        with contextlib.ExitStack() as stack:
            stack.enter_context(mutex)
            self.assertRaisesRegex(RuntimeError, "not reentrant", mutex.acquire)
            self.assertFalse(mutex.acquire(blocking=False))
        self.assertFalse(mutex.locked())

    def test_wait_that_would_block_the_holders_event_loop_fails(self):
        process = self.program("""
import asyncio
mutex = c.mutex(name)
async def work():
    with mutex:
        await asyncio.sleep(0)
async def main():
    print(*await asyncio.gather(work(), work(), return_exceptions=True))
signal.alarm(30)
asyncio.run(main())
""")
        self.assertRegex(self.output(process)[0], "^None .*another task.*AsyncClient")

    def test_reentry_through_another_task_fails(self):
        mutex = coordd.AsyncClient(self.c).mutex(self.name)

        async def reenter():
            async with mutex:
                await asyncio.wait_for(asyncio.shield(mutex.acquire()), TIMEOUT)

        self.assertRaisesRegex(RuntimeError, "not reentrant", asyncio.run, reenter())

    def test_decorator_locks_each_call(self):
        mutex = self.c.mutex(self.name)

        @mutex
        def plain(divisor):
            return self.fences() == [mutex.current.fence / divisor]

        @mutex
        async def coroutine():
            await asyncio.sleep(0)
            return self.fences() == [mutex.current.fence]

        self.assertEqual((plain.__name__, mutex.locked()), ("plain", False))
        futures = [background(plain, 1) for _ in range(4)] + [background(asyncio.run, coroutine())]
        self.assertEqual([future.result(TIMEOUT) for future in futures], [True] * 5)
        self.assertRaises(ZeroDivisionError, plain, 0)
        self.assertFalse(mutex.locked())

    def test_decorator_rejects_work_that_would_run_after_the_release(self):
        def generator():
            yield

        async def async_generator():
            yield

        mutex = self.c.mutex(self.name)
        for function in (generator, async_generator, 7):
            self.assertRaises(TypeError, mutex, function)
        self.assertRaisesRegex(TypeError, "coroutine", mutex(lambda: asyncio.sleep(0)))
        for function in (lambda: generator(), lambda: async_generator(),
                         contextlib.contextmanager(generator),
                         contextlib.asynccontextmanager(async_generator)):
            self.assertRaisesRegex(TypeError, "generator", mutex(function))
        self.assertEqual(mutex(functools.wraps(generator)(lambda: list(generator())))(), [None])
        self.assertEqual(list(mutex(lambda: (n for n in [1]))()), [1])
        self.assertFalse(mutex.locked())

    def test_job_whose_work_has_not_started_is_not_marked(self):
        def generator():
            yield

        async def missing_await(_):
            return asyncio.sleep(0)

        self.assertRaises(TypeError, self.c.once, self.name, lambda _: generator(), "k")
        self.assertRaisesRegex(TypeError, "coroutine", asyncio.run,
                               coordd.AsyncClient(self.c).once(self.name, missing_await, "k"))
        self.assertTrue(self.c.once(self.name, id, "k").ran)


class MisuseTest(ClusterTest):
    def test_misuse_names_the_remedy_and_holds_nothing(self):
        aio, name = coordd.AsyncClient(self.c), self.name

        async def async_with(make):
            async with make(name):
                self.fail("the block ran")

        async def plain_with(make):
            with make(name):
                self.fail("the block ran")

        async def awaited(make):
            await make(name)

        async def with_awaited(make):
            with await make(name):
                self.fail("the block ran")

        async def decorator(make):
            make(name)(print)

        for misuse, make, remedy in (
                (async_with, self.c.lock, "AsyncClient"), (async_with, self.c.mutex, "AsyncClient"),
                (async_with, self.c.election(name).campaign, "AsyncClient"),
                (awaited, self.c.lock, "AsyncClient"), (decorator, self.c.lock, "mutex"),
                (decorator, aio.lock, "mutex"), (plain_with, aio.lock, "async with"),
                (plain_with, aio.mutex, "async with"), (with_awaited, aio.lock, "async with")):
            with self.subTest(misuse=misuse.__name__, make=make):
                self.assertRaisesRegex(TypeError, remedy, asyncio.run, misuse(make))
                self.assertEqual(self.fences(), [])

    def test_second_block_on_a_lock_does_not_release_the_first(self):
        with self.c.semaphore(self.name, 3) as lock:
            with lock:
                self.assertRaises(RuntimeError, background(lock.__enter__).result, TIMEOUT)
            self.assertRaises(TypeError, lock, print)
            self.assertEqual(self.fences(), [lock.fence])
        self.assertEqual(self.fences(), [])

    def test_rejected_block_does_not_prevent_the_release(self):
        lock, entering, ended = self.c.lock(self.name), threading.Event(), threading.Event()

        def pause_in_check(frame, *_):
            if frame.f_code.co_name == "check":
                entering.set()
                ended.wait(TIMEOUT)

        def enter():
            sys.settrace(pause_in_check)
            lock.__enter__()

        with lock:
            second = background(enter)
            self.assertTrue(entering.wait(TIMEOUT))
        ended.set()
        error = second.exception(TIMEOUT)
        self.assertEqual(self.fences(), [])
        self.assertIsInstance(error, coordd.LockLost)

    def test_unreferenced_lock_warns_and_stays_held(self):
        with self.assertWarnsRegex(ResourceWarning, self.name):
            fence = self.c.lock(self.name, ttl=3).fence
            gc.collect()
        self.assertRaises(coordd.WaitTimeout, self.connect().lock, self.name, wait=4)
        self.assertEqual(self.fences(), [fence])


class CloseTest(ClusterTest):
    def test_close_ends_waits_and_later_calls(self):
        c = self.connect()
        held = c.lock(self.name)
        waiter = background(c.lock, self.name)
        self.await_waiters(1)
        c.close()
        self.assert_code("CLOSED", waiter.result, TIMEOUT)
        self.assertTrue(held.lost.is_set())
        self.assertEqual(self.c.lock_info(self.name).state, "FREE")
        for call in (lambda: c.lock(self.name), c.new_uuid, lambda: c.lock_info(self.name),
                     c.snowflake().next, lambda: c.once(self.name, id, "k"),
                     lambda: c.election(self.name).run(id),
                     lambda: next(c.election(self.name).observe())):
            self.assert_code("CLOSED", call)

    def test_close_notifies_a_working_thread_before_the_release(self):
        events, working = [], threading.Event()
        proxy = Proxy(self, lambda request: events.append(request.method) or request.forward())
        c = self.connect(proxy.address, ttl=600)

        def slow_callback(_):
            time.sleep(0.1)  # close must wait for it
            events.append("callback")
            notified.set()

        def work():
            with c.lock(self.name) as lock:
                lock.on_lost(slow_callback)
                working.set()
                self.assertTrue(lock.lost.wait(TIMEOUT) and notified.wait(TIMEOUT))

        notified, worker = threading.Event(), background(work)
        self.assertTrue(working.wait(TIMEOUT))
        c.close()
        self.assertLess(events.index("callback"), events.index("DELETE"))
        self.assertRaisesRegex(coordd.LockLost, "client was closed", worker.result, TIMEOUT)
        self.assertEqual(self.fences(), [])

    def test_callback_may_close_the_client(self):
        c, closed = self.connect(timeout=600), threading.Event()
        with self.assertRaises(coordd.LockLost), c.lock(self.name) as lock:
            lock.on_lost(lambda _: (c.close(), closed.set()))
            c.close()
            self.assertTrue(closed.is_set())
