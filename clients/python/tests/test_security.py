"""Users, passwords and authorities, at a node that has them."""

import os
import pathlib
import ssl
import subprocess
import tempfile
import unittest

from cluster import BINARY, coordd, end, free_ports, until

USERS = "users: [{user: ann, password: päss:word, namespaces: [jobs]}, {user: dashboard, password: other, namespaces: [jobs], read_only: true}]"


class SecurityTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        directory = tempfile.TemporaryDirectory(prefix="coordd-py-")
        cls.addClassCleanup(directory.cleanup)
        cls.dir = pathlib.Path(directory.name)
        run = {"cwd": cls.dir, "stdout": subprocess.DEVNULL, "check": True}
        subprocess.run([BINARY, "pki", "init", "--cluster", "test"], **run)
        subprocess.run([BINARY, "pki", "issue", "--name", "n1"], **run)
        subprocess.run([BINARY, "pki", "init", "--cluster", "another", "--dir", "another"], **run)
        with open(os.open(cls.dir / "users.yaml", os.O_CREAT | os.O_WRONLY, 0o600), "w", encoding="utf-8") as users:
            users.write(USERS)
        first = free_ports(4)
        ports = ["127.0.0.1:%d" % (first + i) for i in range(4)]
        listen = [word for pair in zip(["--http-listen", "--nats-listen", "--peer-listen", "--nats-cluster-listen"], ports) for word in pair]
        tls = ["--node-tls-cert", "pki/n1.crt", "--node-tls-key", "pki/n1.key", "--node-tls-ca", "pki/ca.crt"]
        with open(cls.dir / "log", "w") as log:
            node = subprocess.Popen([BINARY, "serve", "--name", "n1", "--cluster", "test", "--nats-users", "users.yaml", *listen, *tls],
                                    cwd=cls.dir, stdout=log, stderr=subprocess.STDOUT, text=True)
        cls.addClassCleanup(end, node)
        cls.address, cls.ca = "https://" + ports[0], cls.dir / "pki/ca.crt"

        def serves() -> bool:
            if node.poll() is not None:
                raise AssertionError((cls.dir / "log").read_text())
            try:
                with cls.connect("ann", "päss:word") as c:
                    return c.lock_info("x").state == "FREE"
            except coordd.NoLeader:
                return False

        until("the node serves", serves)

    @classmethod
    def connect(cls, user=None, password=None, **options) -> coordd.Client:
        return coordd.connect(cls.address, user=user, password=password, **{"ca": cls.ca, "timeout": 30, **options})

    def test_who_may(self) -> None:
        context = ssl.create_default_context(cafile=self.ca)
        for ca in (self.ca, str(self.ca), self.ca.read_text(), context):
            with self.connect("ann", "päss:word", ca=ca) as c, c.lock("x") as lock:
                lock.check()
        with self.connect("ann", "päss:word", namespace="jobs") as c:
            self.assertEqual(c.sequence("x").next(), 1)

    def test_who_may_not(self) -> None:
        for options in ({"user": "ann", "password": "wrong"}, {"user": "bob", "password": "päss:word"}, {}, {"user": "dashboard", "password": "other"},
                        {"user": "ann", "password": "päss:word", "namespace": "others"}):
            with self.subTest(options), self.connect(**options) as c:
                self.assertRaises(coordd.Denied, c.lock, "x", wait=1)

    def test_authorities_that_are_not_the_nodes(self) -> None:
        for ca in (None, self.dir / "another/ca.crt"):
            with self.subTest(ca), self.connect("ann", "päss:word", ca=ca) as c, self.assertRaisesRegex(coordd.CoorddError, "certificate") as told:
                c.lock("x")  # at once: no repeat would help
            self.assertEqual(told.exception.code, "NOT_COORDD")


if __name__ == "__main__":
    unittest.main()
