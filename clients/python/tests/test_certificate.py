"""Client certificates against a scripted node. TestClientsCertificateLogin uses a real cluster."""

import asyncio
import http.server
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import tempfile
import threading
import unittest
from unittest import mock

from cluster import HERE, HOST_PYTHON, TIMEOUT, coordd, needs_hosts, until
from faults import Server, background

GREEN = """
import coordd, sys
c = coordd.connect(sys.argv[1], ca=sys.argv[2], cert=sys.argv[3], key=sys.argv[4], timeout=60)
{patch}
print(c.election("e").leader().owner)
"""


class Handler(http.server.BaseHTTPRequestHandler):
    """Reports the name in the client's certificate as the leader of each election."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        name = self.connection.getpeercert()["subject"][0][0][1]
        status = self.server.status_for(name)
        body = json.dumps({
            "index": 1, "campaigning": 0, "current": "billing",
            "leader": {"owner": name, "fence": 1, "value": ""},
            "error": {"code": "DENIED" if status == 401 else "NOT_LEADER", "message": "expired",
                      "retryable": status != 401, "details": {}},
        }).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        if status != 200 or not self.server.keep_alive:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def presented(client):
    return client.election("e").leader().owner


class CertificateTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = tempfile.TemporaryDirectory(prefix="coordd-py-")
        cls.addClassCleanup(directory.cleanup)
        cls.dir = pathlib.Path(directory.name)
        cls.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        cls.tls.verify_mode = ssl.CERT_REQUIRED
        for name in ("node", "old", "new"):
            cls.openssl("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
                        f"-subj /CN={name} -addext subjectAltName=IP:127.0.0.1 "
                        f"-keyout {name}.key -out {name}.crt")
            cls.tls.load_verify_locations(cls.dir / f"{name}.crt")
        cls.tls.load_cert_chain(cls.dir / "node.crt", cls.dir / "node.key")
        cls.files = {"ca": cls.dir / "node.crt", "cert": cls.dir / "tls.crt",
                     "key": cls.dir / "tls.key"}

    @classmethod
    def openssl(cls, args):
        subprocess.run(["openssl", *args.split()], cwd=cls.dir, capture_output=True, check=True)

    def setUp(self):
        self.install("old.crt", "old.key")
        self.node = Server(Handler, self.tls)
        self.node.status_for = lambda _: 200
        self.node.keep_alive = False
        background(self.node.serve_forever, 0.02)
        self.addCleanup(self.node.server_close)
        self.addCleanup(self.node.shutdown)
        self.address = f"https://127.0.0.1:{self.node.server_port}"

    def install(self, *names):
        for name in names:
            shutil.copy(self.dir / name, (self.dir / name).with_stem("tls"))

    def connect(self, **options):
        defaults = {"addresses": self.address, "timeout": TIMEOUT, **self.files}
        client = coordd.connect(**{**defaults, **options})
        self.addCleanup(client.close)
        return client

    def test_new_connection_uses_the_latest_complete_pair(self):
        c = self.connect()
        self.install("new.key")
        with self.assertLogs("coordd") as logs:
            self.assertEqual([presented(c), presented(c)], ["old", "old"])
            self.files["cert"].unlink()
            self.assertEqual(presented(c), "old")
        self.assertEqual(len(logs.output), 2, "expected one warning for each problem")
        self.install("new.crt")
        self.assertEqual(presented(c), "new")

    def test_denial_during_a_rotation_is_retried(self):
        def complete_rotation(name):
            self.install("new.crt")
            return 200 if name == "new" else 401

        c = self.connect()
        self.install("new.key")
        self.node.status_for = complete_rotation
        with self.assertLogs("coordd"):
            self.assertEqual(presented(c), "new")
        self.node.status_for = lambda _: 401
        self.assertRaises(coordd.Denied, presented, c)

    def test_expiry_closes_all_idle_connections(self):
        arrived = threading.Barrier(4, timeout=TIMEOUT)
        names = []

        def respond_together(_):
            arrived.wait()
            return 200

        def expire(name):
            names.append(name)
            return 200 if name == "new" else 503

        c = self.connect()
        self.node.keep_alive = True
        self.node.status_for = respond_together
        with mock.patch("coordd._attempt.Attempt.slow_after", TIMEOUT):  # no probe, no early retry
            for call in [background(presented, c) for _ in range(arrived.parties)]:
                call.result(TIMEOUT)
            self.install("new.crt", "new.key")
            self.node.status_for = expire
            presented(c)
        self.assertEqual(names, ["old", "new"])

    def test_relative_paths_survive_a_change_of_directory(self):
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.dir)
        c = self.connect(ca="node.crt", cert="tls.crt", key="tls.key")
        os.chdir("/")
        self.install("new.crt", "new.key")
        self.assertEqual(presented(c), "new")

    def test_key_defaults_to_the_certificate_file(self):
        with self.files["cert"].open("a") as file:
            file.write(self.files["key"].read_text())
        self.assertEqual(presented(self.connect(key=None)), "old")

    def test_async_client_presents_the_certificate(self):
        async def main():
            async with coordd.AsyncClient(self.address, timeout=TIMEOUT, **self.files) as c:
                return (await c.election("e").leader()).owner

        self.assertEqual(asyncio.run(main()), "old")
        self.assertRaises(TypeError, coordd.AsyncClient, self.connect(), cert="tls.crt")

    def test_variables_of_the_command_line_select_a_certificate_login(self):
        variables = {f"COORDD_TLS_{name.upper()}": str(path) for name, path in self.files.items()}
        variables.update(COORDD_HTTP_URL=self.address, COORDD_USER="old", COORDD_TIMEOUT="1m")
        with mock.patch.dict(os.environ, variables, clear=True):
            with coordd.connect_from_env() as c:
                self.assertEqual(presented(c), "old")
                self.assertNotIn("Authorization", c._core.transport.header_lines)
            with coordd.connect_from_env(password="secret") as c:
                self.assertIn("Authorization", c._core.transport.header_lines)
            self.install("new.key")
            self.assertRaisesRegex(ValueError, "COORDD_TLS_KEY", coordd.connect_from_env)

    def test_variables_for_tls_require_https(self):
        for names in (["ca"], ["cert", "key"]):
            variables = {f"COORDD_TLS_{name.upper()}": str(self.files[name]) for name in names}
            with self.subTest(names), mock.patch.dict(os.environ, variables, clear=True):
                with coordd.connect_from_env() as c:  # sends nothing
                    self.assertEqual(c._core.transport.nodes[0].url, "https://127.0.0.1:8411")
                os.environ["COORDD_HTTP_URL"] = self.address.replace("https", "http")
                message = f"COORDD_HTTP_URL.*https:// if COORDD_TLS_{names[0].upper()} is set"
                self.assertRaisesRegex(ValueError, message, coordd.connect_from_env)

    def test_namespace_warning_names_the_namespace_of_the_certificate(self):
        with mock.patch.dict(os.environ, COORDD_NAMESPACE="x"), self.assertLogs("coordd") as logs:
            presented(self.connect())
            until("the client warns", lambda: logs.output)
        self.assertIn("in use is 'billing'", logs.output[0])

    def test_invalid_options_are_rejected(self):
        self.openssl("pkey -in old.key -aes128 -passout pass:secret -out encrypted.key")
        for options, kind, message in (
                ({"cert": None}, TypeError, "key requires cert"),
                ({"cert": ""}, TypeError, "invalid cert"),
                ({"key": self.files["key"].read_text()}, TypeError, "^invalid key: [^-]*$"),
                ({"key": self.dir / "none"}, FileNotFoundError, "none"),
                ({"key": self.dir / "new.key"}, ValueError, "new.key"),
                ({"key": self.dir / "encrypted.key"}, ValueError, "unencrypted"),
                ({"user": "billing"}, TypeError, "omit user"),
                ({"ca": self.tls}, TypeError, "invalid ca"),
                ({"addresses": "http://127.0.0.1:1", "ca": None}, ValueError, "if cert is set")):
            with self.subTest(message):
                self.assertRaisesRegex(kind, message, self.connect, **options)

    @needs_hosts
    def test_certificate_survives_a_monkey_patch(self):
        for patch in ("from gevent import monkey; monkey.patch_all()",
                      "import eventlet; eventlet.monkey_patch()"):
            with self.subTest(patch):
                program = GREEN.format(patch=patch)
                done = subprocess.run(
                    [HOST_PYTHON, "-B", "-c", program, self.address, *self.files.values()],
                    cwd=HERE.parent, capture_output=True, text=True, timeout=120)
                self.assertEqual(done.stdout, "old\n", done.stderr)
