"""The client under real application servers, task queues and test tools."""

import contextlib
import functools
import json
import os
import pathlib
import shutil
import signal
import socket
import tempfile
import time
import urllib.request

from cluster import HERE, HOST_PYTHON, TIMEOUT, VERSIONS, ClusterTest, end, needs_hosts, until
from faults import Proxy, background

# TLS on green sockets needs a patched `ssl`. gevent warns because the client has imported it.
PATCH_GEVENT = """
import gevent.monkey, warnings
warnings.simplefilter("ignore", gevent.monkey.MonkeyPatchWarning)
gevent.monkey.patch_all(ssl="ca" in login)
"""


def kill_group(pid):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(pid, signal.SIGKILL)


class ServerTest(ClusterTest):
    """A test with a directory and a port for an application server."""

    def setUp(self):
        super().setUp()
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix="coordd-py-"))
        self.addCleanup(shutil.rmtree, self.dir)

    @functools.cached_property
    def port(self) -> int:
        return self.cluster.free_port()

    def serve(self, *command):
        with open(self.dir / "log", "w") as log:
            server = self.start(*command, stdout=log, cwd=self.dir, start_new_session=True)
        self.addCleanup(kill_group, server.pid)  # workers that hang outlive their master
        self.addCleanup(lambda: (end(server), print((self.dir / "log").read_text())))
        return server

    def check_orders(self, orders):
        for field in ("uuid", "number", "fence"):
            self.assertEqual(len({order[field] for order in orders}), len(orders), orders)
        for order in orders:
            self.assertEqual(order["holders"], [order["fence"]])


@needs_hosts
class HostTest(ServerTest):
    def check_server(self, *command, workers):
        server, orders = self.serve(*command), []

        def listening():
            self.assertIsNone(server.poll(), (self.dir / "log").read_text())
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        def get():
            with urllib.request.urlopen(f"http://127.0.0.1:{self.port}", timeout=TIMEOUT) as body:
                return json.load(body)

        def all_workers_served():
            orders.extend(f.result(TIMEOUT) for f in [background(get) for _ in range(8)])
            return len({order["pid"] for order in orders}) >= workers

        until("the server listens", listening)
        until("every worker has served a request", all_workers_served)
        self.check_orders(orders)

    def uwsgi(self, *options):
        self.check_server("uwsgi", "--plugin", "python3", "--master", "--die-on-term",
                          "--processes", "3", "--http-socket", f"127.0.0.1:{self.port}",
                          "--module", "shop", "--need-app", *options, workers=3)

    def gunicorn(self, *options, workers=1):
        self.check_server(HOST_PYTHON, "-m", "gunicorn", "--bind", f"127.0.0.1:{self.port}",
                          "--workers", str(workers), *options, "shop:application", workers=workers)

    def test_uwsgi(self):
        self.uwsgi("--enable-threads")

    def test_uwsgi_with_default_settings(self):
        self.uwsgi()

    def test_gunicorn(self):
        self.gunicorn(workers=2)

    def test_gunicorn_preload_with_threads(self):
        self.gunicorn("--preload", "--threads", "2", workers=2)

    def test_gunicorn_preload_with_gevent(self):
        self.gunicorn("--preload", "--worker-class", "gevent")

    if VERSIONS != "newest":  # current gunicorn has no eventlet worker

        def test_gunicorn_preload_with_eventlet(self):
            self.gunicorn("--preload", "--worker-class", "eventlet")

    def test_celery_prefork(self):
        for folder in ("outbox", "queue", "results"):
            os.mkdir(self.dir / folder)
        self.serve(HOST_PYTHON, "-m", "celery", "--app", "tasks", "worker", "--concurrency", "3",
                   "--without-mingle", "--without-gossip", "--without-heartbeat")
        sender = self.start(HOST_PYTHON, HERE / "apps/tasks.py", cwd=self.dir)
        orders = json.loads(self.output(sender)[-1])
        self.assertGreater(len({order["pid"] for order in orders}), 1)
        self.check_orders(orders)

    def test_monkey_patch_at_any_step(self):
        cases = [(library, step) for library in ("gevent", "eventlet")
                 for step in ("import", "connect", "use")] + [("gevent-without-threads", "use")]
        processes = [self.start(HOST_PYTHON, HERE / "apps/green.py", *case)
                     for case in cases]
        for case, process in zip(cases, processes):
            with self.subTest(case):
                self.output(process)  # the program asserts, and this checks its exit code

    def test_two_native_threads_connect_after_a_patch(self):
        """The main thread connects while an older thread is importing gevent's resolver."""
        self.output(self.program("""
patched, importing, native_sleep = [], [], time.sleep
def audit(event, args):
    if event == "exec" and "gevent/resolver" in getattr(args[0], "co_filename", ""):
        importing.append(True)
        native_sleep(0.5)
def older():
    while not patched:
        native_sleep(0.01)
    c.lock_info(name)
threading.Thread(target=older, daemon=True).start()
""" + PATCH_GEVENT + """
sys.addaudithook(audit)
patched.append(True)
while not importing:
    native_sleep(0.01)
c.lock_info(name)
os._exit(0)
""", python=HOST_PYTHON))

    def test_older_thread_connects_during_a_patch(self):
        """The patch and the thread's lookup both import gevent's queues."""
        self.output(self.program("""
import socket
done, native_sleep = [], time.sleep
def audit(event, args):
    if event == "exec" and getattr(args[0], "co_filename", "").endswith("gevent/queue.py"):
        native_sleep(2)
    elif event == "exec" and getattr(args[0], "co_filename", "").endswith("gevent/builtins.py"):
        native_sleep(1)  # between the patches of sockets and of queues
def older():
    while not socket.socket.__module__.startswith("gevent"):
        native_sleep(0.01)
    done.append(c.lock_info(name))
threading.Thread(target=older, daemon=True).start()
sys.addaudithook(audit)
""" + PATCH_GEVENT + """
while not done:
    native_sleep(0.01)
os._exit(0)
""", python=HOST_PYTHON))

    def test_two_native_threads_set_up_tls_under_eventlet(self) -> None:
        """The main thread connects while eventlet wraps a socket in an older thread."""
        if not self.cluster.secure:
            self.skipTest("the plain profile has no TLS")
        self.output(self.program("""
steps, native_sleep = set(), time.sleep
def await_step(step):
    while step not in steps:
        native_sleep(0.01)
def pause_in_wrap(frame, event, _):
    if (event, frame.f_code.co_name) == ("call", "_create"):
        steps.add("wrapping")
        await_step("connecting")
    elif (event, frame.f_code.co_name) == ("return", "wrap_socket"):
        steps.add("wrapped")
def resume_wrap(frame, event, _):  # when the main thread configures a context, or waits
    if event == "call" and frame.f_code.co_name in ("verify_mode", "sleep"):
        steps.add("connecting")
        await_step("wrapped")
def older():
    await_step("patched")
    sys.setprofile(pause_in_wrap)
    c.lock_info(name)
threading.Thread(target=older, daemon=True).start()
import eventlet; eventlet.monkey_patch()
steps.add("patched")
await_step("wrapping")
sys.setprofile(resume_wrap)
c.lock_info(name)
assert "wrapped" in steps, "the main thread connected without resuming the older one"
os._exit(0)
""", python=HOST_PYTHON))

    def test_slow_response_is_awaited_under_each_patch(self):
        def delayed(request):
            time.sleep(1)  # several times the silence after which an attempt is slow
            return request.forward()

        for patch in (PATCH_GEVENT, "import eventlet; eventlet.monkey_patch()"):
            with self.subTest(patch):
                proxy = Proxy(self, delayed)
                self.output(self.program(patch + """
coordd.connect(sys.argv[1], timeout=90, **login).lock_info(name)
""", proxy.address, python=HOST_PYTHON))
                self.assertEqual(len(proxy.requests), 1, "number of requests")

    def test_lock_from_a_native_thread_pool_is_renewed(self):
        processes = [self.program(patch + """
lock = in_pool(c.lock, name + sys.argv[1], None, 10)
notified = []
lock.on_lost(notified.append)
print(lock.lost.wait(10.5))
in_pool(c.close)
print(len(notified), coordd.connect(timeout=30, **login).lock_info(lock.name).state)
""", str(i), python=HOST_PYTHON) for i, patch in enumerate((
            PATCH_GEVENT + "in_pool = lambda *call: gevent.get_hub().threadpool.spawn(*call).get()",
            "import eventlet.tpool; eventlet.monkey_patch(); in_pool = eventlet.tpool.execute"))]
        self.assertEqual([self.output(p)[-2:] for p in processes], [["False", "1 FREE"]] * 2)

    def test_native_thread_ends_before_the_interpreter(self):
        process = self.start(HOST_PYTHON, "-c", """
import gevent.monkey; gevent.monkey.patch_all()
import atexit, json, os
polls = lambda frame: frame and (frame.f_code.co_name == "serve" or polls(frame.f_back))
atexit.register(lambda: print(any(polls(g.gr_frame) for g in greenlets)))  # after the client's
import coordd, gc, greenlet
c = coordd.connect(timeout=30, **json.loads(os.environ["LOGIN"]))
lock = gevent.get_hub().threadpool.spawn(c.lock, os.environ["LOCK_NAME"]).get()
greenlets = []
while not greenlets:
    gevent.sleep(0.01)
    greenlets = [g for g in gc.get_objects()
                 if isinstance(g, greenlet.greenlet) and polls(g.gr_frame)]
""")
        self.assertEqual(self.output(process)[-1], "False")

    def test_release_in_the_uwsgi_master_leaves_no_thread(self):
        self.assertEqual(self.output(self.program("""
import types
sys.modules["uwsgi"] = types.SimpleNamespace(worker_id=lambda: 0)
threading.setprofile(lambda *_: time.sleep(0.002))  # slows the client's threads, as load does
with c.lock(name):
    pass
print(threading.active_count())
""")), ["1"])

    def test_gevent_timeout_ends_a_wait(self):
        with self.c.lock(self.name):
            self.assertEqual(self.output(self.program(PATCH_GEVENT + """
for error in (None, TimeoutError("too slow")):
    try:
        with gevent.Timeout(0.3, error):
            c.lock(name, ttl=600)
    except BaseException as err:
        print(type(err).__name__)
""", python=HOST_PYTHON)), ["Timeout", "TimeoutError"])
            self.await_waiters(0)

    def test_frozen_time(self):
        self.assertEqual(self.output(self.program("""
import freezegun, logging
logging.getLogger("coordd").addFilter(lambda r: "this caller started" not in r.getMessage())
with c.lock(name + "/before", ttl=4) as before:
    for date in ("2000-01-01", "2100-01-01"):
        with freezegun.freeze_time(date) as frozen, c.lock(name, ttl=4) as lock:
            frozen.tick(3600)
            print(lock.lost.wait(2.5), c.mutex(name).acquire(timeout=0.1),
                  c.once(name + date, id, cron="@daily").ran)
""", python=HOST_PYTHON)), ["False False True"] * 2)
