"""COORDD_COMPAT, which selects the behavior of release 0.2.0."""

import asyncio
import os
from unittest import mock

from cluster import TIMEOUT, ClusterTest, coordd, until
from faults import Proxy, Request, background, rejection


def settings(value):
    return mock.patch.dict(os.environ, COORDD_COMPAT=value)


class CompatTest(ClusterTest):
    def leaderless(self):
        proxy = Proxy(self, lambda _: rejection(503, "NOT_LEADER", True))
        return proxy, self.connect(proxy.address, timeout=0.5)

    def test_interrupted_wait_names_the_setting(self):
        proxy, c = self.leaderless()
        with self.assertLogs("coordd") as logs:
            waiter = background(c.lock, self.name)
            until("the waiter reports the outage", lambda: logs.output)
        proxy.handle = Request.forward
        waiter.result(TIMEOUT).release()
        self.assertIn("COORDD_COMPAT=wait-timeout", logs.output[0])

    @settings("job-orphans, wait-timeout")
    def test_wait_timeout_ends_a_wait(self):
        _, c = self.leaderless()
        self.assertRaises(coordd.NoLeader, background(c.lock, self.name).result, TIMEOUT)

    def test_close_names_the_setting(self):
        with self.connect() as c:
            lock = c.lock(self.name)
        self.assertRaisesRegex(coordd.LockLost, "COORDD_COMPAT=close-release", lock.check)

    @settings("close-release")
    def test_close_release_frees_a_lock_without_a_loss(self):
        c = self.connect()
        leadership = c.election(self.name + "-election").campaign("a")
        with c.lock(self.name, ttl=3600) as lock:
            c.close()
            until("the lock is free", lambda: not self.fences())
        self.assertFalse(lock.lost.is_set(), "close reported the lock as lost")
        self.assertTrue(leadership.lost.is_set(), "close did not notify the leader")
        with self.assertRaises(coordd.LockLost) as raised:
            lock.check()
        self.assertEqual(raised.exception.code, "RELEASED")

    @settings("close-release")
    def test_close_release_with_asyncio(self):
        async def close_in_block():
            async with self.connect() as c, c.lock(self.name, ttl=3600):
                await c.close()

        asyncio.run(close_in_block())
        until("the lock is free", lambda: not self.fences())

    @settings("wait_timeout")
    def test_unknown_setting_is_reported(self):
        with self.assertLogs("coordd") as logs:
            self.connect()
        self.assertIn("unknown setting 'wait_timeout'", logs.output[0])
