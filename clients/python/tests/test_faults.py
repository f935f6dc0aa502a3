"""What holds when nodes, the network or programs fail."""

import contextlib
import os
import signal
import socket
import sqlite3
import tempfile
import threading
import time
import unittest
import urllib.parse

from cluster import Cluster, Proxy, coordd, gateway, program, until

cluster: Cluster


def setUpModule() -> None:
    global cluster
    cluster = Cluster()


def tearDownModule() -> None:
    cluster.close()


class NodeTest(unittest.TestCase):
    def setUp(self) -> None:
        cluster.pids()  # that of a test before may have been killed

    def test_a_leader_that_is_killed(self) -> None:
        c, other = cluster.connect(self), cluster.connect(self)
        with c.lock(self.id()) as lock:
            got = []
            waiting = threading.Thread(target=lambda: got.append(other.lock(self.id(), wait=300)))
            waiting.start()
            until("it waits", lambda: c.lock_info(self.id()).waiting)
            cluster.kill_leader()
            lock.check()
            self.assertEqual([h.fence for h in c.lock_info(self.id()).holders], [lock.fence])
            self.assertEqual(got, [])
        waiting.join()
        self.assertGreater(got[0].fence, lock.fence)
        self.assertEqual(len({c.new_uuid() for _ in range(100)}), 100)

    def test_all_nodes_are_stopped_for_longer_than_the_ttl(self) -> None:
        c, other = cluster.connect(self), cluster.connect(self)
        lock, lost = c.lock(self.id(), ttl=3), []
        lock.on_lost(lambda why: lost.append(time.monotonic()))
        go_on = cluster.stop()
        try:
            self.assertTrue(lock.lost.wait(60))
            self.assertFalse(lock.valid())
        finally:
            go_on()
        with other.lock(self.id(), wait=300):
            begun = time.monotonic()
        until("it is told", lambda: lost)
        self.assertLess(lost[0], begun)

    def test_addresses_where_nobody_answers(self) -> None:
        with socket.socket() as closed, socket.create_server(("127.0.0.1", 0)) as silent:
            closed.bind(("127.0.0.1", 0))
            dead = ["http://127.0.0.1:%d" % s.getsockname()[1] for s in (closed, silent)]
            with coordd.connect(dead + cluster.addresses, timeout=6) as c, c.lock(self.id(), wait=60):
                pass
            for address in dead:
                begun = time.monotonic()
                with coordd.connect(address, timeout=0.5) as c, self.assertRaisesRegex(coordd.NoLeader, address):
                    c.lock(self.id(), wait=0.1)
                self.assertLess(time.monotonic() - begun, 30)

    def test_a_wait_at_an_address_that_takes_no_connections(self) -> None:
        with socket.socket() as full, contextlib.ExitStack() as waiting:
            full.bind(("127.0.0.1", 0))
            full.listen(0)
            for _ in range(3):  # more than it has room for
                s = waiting.enter_context(socket.socket())
                s.setblocking(False)
                s.connect_ex(full.getsockname())
            begun = time.monotonic()
            with coordd.connect("http://127.0.0.1:%d" % full.getsockname()[1], timeout=0.5) as c, self.assertRaises(coordd.NoLeader):
                c.lock(self.id(), wait=60)
            self.assertLess(time.monotonic() - begun, 30)

    def test_a_lost_answer_makes_no_second_hold(self) -> None:
        proxy = Proxy(self, cluster.addresses[0])
        with coordd.connect([proxy.address, cluster.addresses[1]], timeout=30) as c:
            proxy.deaf = True
            with c.semaphore(self.id(), 10) as lock:
                self.assertGreater(proxy.dropped, 0)
                self.assertEqual([h.fence for h in c.lock_info(self.id()).holders], [lock.fence])

    def test_a_lost_answer_makes_no_gap(self) -> None:
        name, proxy = self.id(), Proxy(self, cluster.addresses[0])
        cluster.api(f"/sequences/{name}?order=strict", "POST")
        with coordd.connect([proxy.address, cluster.addresses[1]], timeout=30, owner=name) as c:
            numbers = c.sequence(name)
            self.assertEqual([numbers.next(), numbers.next()], [1, 2])
            proxy.deaf = True
            self.assertEqual([numbers.next(), numbers.next()], [3, 4])
            self.assertGreater(proxy.dropped, 0)
            self.assertEqual(len(cluster.api(f"/sessions?owner={name}")["sessions"]), 1)
            session = c._range(name, "NUMBER").session
            self.assertTrue(cluster.api(f"/sessions/{session['session']}?" + urllib.parse.urlencode({"secret": session["secret"]}), "DELETE"))
            self.assertEqual(numbers.next(), 5)  # in another session
            c._range(name, "NUMBER").opened -= 60
            self.assertEqual(numbers.next(), 6)
            self.assertEqual(len(cluster.api(f"/sessions?owner={name}")["sessions"]), 2, "one that may end before a repeat is used")

    def test_a_wait_whose_end_is_not_heard(self) -> None:
        """The request is sent anew, and the cluster takes that for another wait."""
        proxy = Proxy(self, cluster.addresses[0])
        proxy.deaf = True
        with cluster.connect(self).lock(self.id()), coordd.connect([proxy.address, cluster.addresses[1]], timeout=30) as c:
            begun = time.monotonic()
            self.assertRaises(coordd.WaitTimeout, c.lock, self.id(), wait=6)
            self.assertLess(time.monotonic() - begun, 2 * 6)
            until("nobody waits", lambda: cluster.api("/locks/" + self.id())["lock"]["waiting"] == "0")

    def test_a_short_wait_for_a_free_lock_at_a_node_that_is_silent(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            with coordd.connect(["http://127.0.0.1:%d" % silent.getsockname()[1]] + cluster.addresses, timeout=6) as c:
                c.lock(self.id(), wait=0.1).check()

    def test_a_proxy_that_answers_in_place_of_a_grant(self) -> None:
        for status in (408, 429, 500):
            once = [status]
            with gateway(cluster.addresses[0], lambda _: once.pop() if once else None) as address, coordd.connect(address, timeout=30) as c:
                c.try_lock(self.id()).check()
        with gateway(cluster.addresses[0], lambda method: 404 if method == "POST" else None) as address, coordd.connect(address, timeout=30) as c:
            self.assertRaisesRegex(coordd.CoorddError, "NOT_COORDD", c.try_lock, self.id(), ttl=600)
        self.assertEqual(cluster.connect(self).lock_info(self.id()).state, "FREE")

    def test_who_gives_up_gives_back_what_he_may_have(self) -> None:
        proxy = Proxy(self, cluster.addresses[0])
        with coordd.connect(proxy.address, timeout=3) as c:
            proxy.deaf = True
            self.assertRaises(coordd.NoLeader, c.lock, self.id(), ttl=600)
            self.assertGreater(proxy.dropped, 0)
            with cluster.connect(self).lock(self.id(), wait=60):  # much sooner than the TTL
                pass

    def test_a_node_that_falls_silent_or_dies_while_somebody_waits(self) -> None:
        holder = cluster.connect(self)
        for how in (signal.SIGSTOP, signal.SIGKILL):
            with self.subTest(how):
                cluster.pids()
                node = until("there is a follower", lambda: [n for n in cluster.nodes() if n["role"] == "follower"])[0]
                held, got = holder.lock(self.id()), []
                with coordd.connect([node["http_url"]] + cluster.addresses, ttl=6, timeout=6) as c:
                    waiting, begun = threading.Thread(target=lambda: got.append(c.lock(self.id()))), time.monotonic()
                    waiting.start()
                    until("it waits for longer than the time-out", lambda: holder.lock_info(self.id()).waiting and time.monotonic() - begun > 7)
                    os.kill(int(node["pid"]), how)
                    try:
                        held.release()
                        waiting.join()
                    finally:
                        if how == signal.SIGSTOP:
                            os.kill(int(node["pid"]), signal.SIGCONT)
                    self.assertTrue(got[0].valid())


class ProcessTest(unittest.TestCase):
    def test_a_process_that_is_stopped_past_its_lease(self) -> None:
        stopped = program(self, cluster, """
import queue
told = queue.Queue()  # only one thread prints, or their lines would mix
with c.lock(sys.argv[2], ttl=2) as l:
    l.on_lost(told.put)
    print("writes", l.fence)
    os.kill(os.getpid(), signal.SIGSTOP)
    while not l.lost.is_set():
        print("writes", l.fence)
    print("lost", l.valid(), l.remaining())
    print("told", told.get(timeout=60).code)
    l.check()
    print("writes", l.fence)
""", self.id())
        assert stopped.stdout
        first = int(stopped.stdout.readline().split()[1])
        with cluster.connect(self).lock(self.id(), wait=60) as lock:
            self.assertGreater(lock.fence, first)
            stopped.send_signal(signal.SIGCONT)
            said, _ = stopped.communicate()
        self.assertNotIn("writes", said)
        self.assertEqual(said.splitlines()[:2], ["lost False 0.0", "told NOT_HELD"], said)
        self.assertIn("LockLost", said)
        self.assertNotEqual(stopped.returncode, 0)

    def test_a_program_that_ends_releases_its_locks(self) -> None:
        c = cluster.connect(self)
        for how in ("", "sys.exit(3)", "1 / 0", "signal.raise_signal(signal.SIGINT)"):
            with self.subTest(how):
                ends = program(self, cluster, f"l = c.lock(sys.argv[2], ttl=3600); print(l.fence); sys.stdin.read(1); {how}", self.id())
                assert ends.stdout
                ends.stdout.readline()
                self.assertEqual(c.lock_info(self.id()).state, "HELD")
                ends.communicate()
                self.assertEqual(c.lock_info(self.id()).state, "FREE")

    def test_a_program_that_is_interrupted_while_it_waits(self) -> None:
        c = cluster.connect(self)
        with c.lock(self.id()):
            waits = program(self, cluster, "c.lock(sys.argv[2], ttl=3600)", self.id())
            until("it waits", lambda: c.lock_info(self.id()).waiting)
            waits.send_signal(signal.SIGINT)
            said, _ = waits.communicate()
            self.assertIn("KeyboardInterrupt", said)
            self.assertEqual(c.lock_info(self.id()).waiting, 0)
        c.try_lock(self.id()).release()

    def test_processes_that_hammer_one_lock_while_leaders_die(self) -> None:
        with tempfile.TemporaryDirectory(prefix="coordd-py-") as directory:
            path = os.path.join(directory, "store.db")
            store = sqlite3.connect(path)
            store.executescript("CREATE TABLE t (n INTEGER, fence INTEGER); INSERT INTO t VALUES (0, 0)")
            all = [program(self, cluster, """
import sqlite3
name, path = sys.argv[2:]
store = sqlite3.connect(path, timeout=60, isolation_level=None)
for _ in range(100):
    with c.lock(name) as l:
        os.close(os.open(path + ".alone", os.O_CREAT | os.O_EXCL))  # fails beside another holder
        written = store.execute("UPDATE t SET n = n + 1, fence = ? WHERE fence < ?", (l.fence, l.fence)).rowcount
        os.remove(path + ".alone")
        assert written == 1, "a greater fence was there"
""", self.id(), path) for _ in range(5)]
            until("they work", lambda: store.execute("SELECT n FROM t").fetchone()[0] > 50)
            cluster.kill_leader()
            for process in all:
                said, _ = process.communicate()
                self.assertEqual((process.returncode, said), (0, ""))
            self.assertEqual(store.execute("SELECT n FROM t").fetchone(), (500,))
            store.close()

    def test_a_program_that_is_killed_loses_its_locks(self) -> None:
        killed = program(self, cluster, "l = c.lock(sys.argv[2], ttl=2); print(l.fence); time.sleep(600)", self.id())
        assert killed.stdout
        killed.stdout.readline()
        killed.kill()
        with cluster.connect(self).lock(self.id(), wait=60):
            pass

    def test_a_fork_takes_no_lock_along(self) -> None:
        said, _ = program(self, cluster, """
numbers = c.sequence(sys.argv[2])
[numbers.next() for _ in range(20)]
with c.lock(sys.argv[2]) as l:
    pid = os.fork()
    if pid == 0:
        print("child", l.valid(), l.lost.is_set(), l.remaining())
        try:
            l.check()
        except coordd.LockLost as err:
            print(err)
        l.release()
        with c.lock(sys.argv[2] + "/child") as own:
            print("its own", own.valid())
        print("draws", [numbers.next() for _ in range(20)])
        sys.exit()  # through the with statement, and with what runs at the end of a program
    _, status = os.waitpid(pid, 0)
    print("parent", status, l.valid(), [h.fence for h in c.lock_info(sys.argv[2]).holders] == [l.fence])
    print("draws", [numbers.next() for _ in range(20)])
""", self.id()).communicate()
        lines = said.splitlines()
        self.assertEqual(lines[0], "child False True 0.0", said)
        self.assertIn("the process that forked", lines[1])
        self.assertEqual(lines[2], "its own True", said)
        self.assertEqual(lines[4], "parent 0 True True", said)
        drawn = [n for line in (lines[3], lines[5]) for n in line[7:-1].split(", ")]
        self.assertEqual(len(set(drawn)), 40, said)


if __name__ == "__main__":
    unittest.main()
