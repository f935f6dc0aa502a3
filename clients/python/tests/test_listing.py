"""Lists of locks."""

import asyncio
from unittest import mock

from cluster import ClusterTest, coordd


class ListingTest(ClusterTest):
    def test_pages_and_filters(self):
        prefix = self.name + "/"
        locks = [self.c.lock(prefix + name, ttl=600) for name in ("a", "b&ü", "c", "d-XY", "e")]
        locks.append(self.c.lock(self.name + "-other", ttl=600))
        for lock in locks:
            self.addCleanup(lock.release)
        want = [(lock.name, lock.fence) for lock in locks[:-1]]

        async def list_async():
            return [i async for i in coordd.AsyncClient(self.c).list_locks(prefix, page_size=2)]

        for infos in (self.c.list_locks(prefix), self.c.list_locks(prefix, page_size=2),
                      asyncio.run(list_async())):
            self.assertEqual([(info.name, info.holders[0].fence) for info in infos], want)
        found = self.c.list_locks(prefix, contains="-xy")
        self.assertEqual([info.name for info in found], [prefix + "d-XY"])
        self.assertIn(locks[-1].name, [info.name for info in self.c.list_locks()])

    def test_empty_page_does_not_end_the_list(self):
        lock = {"name": "a", "state": "DELAYED", "holders": [], "waiting": "0"}
        pages = {None: {"locks": [], "next_page_token": "2"},
                 "2": {"locks": [lock], "next_page_token": ""}}

        def request(method, path, query, parse, call):
            yield from ()
            return parse(pages[query.get("page")])

        with mock.patch.object(self.c._core, "request", request):
            self.assertEqual([info.name for info in self.c.list_locks()], ["a"])

    def test_invalid_arguments(self):
        self.assertRaises(TypeError, self.c.list_locks, 1)
        self.assertRaises(ValueError, self.c.list_locks, page_size=0)
