"""connect_from_env. test_certificate covers the variables for TLS."""

import asyncio
import base64
import inspect
import os
import traceback
from typing import Any
from unittest import mock

from cluster import HERE, ClusterTest, coordd
from scripted import ScriptedTest

SECRET = "hunter2"


class VariablesTest(ScriptedTest):
    def from_env(self, variables: dict[str, str], **options: Any) -> coordd.Client:
        prefixed = {f"COORDD_{name}": value for name, value in variables.items()}
        with mock.patch.dict(os.environ, prefixed, clear=True):
            client = coordd.connect_from_env(**options)
        self.addCleanup(client.close)
        return client

    def settings(self, client: coordd.Client) -> list[object]:
        client.try_lock("x").release()
        request = self.node.sent("POST")[-1]
        login = base64.b64decode(request.headers["Authorization"].split()[1]).decode()
        return [login, *map(request.params.get, ("namespace", "owner", "ttl")),
                client._core.timeout]

    def test_options_are_those_of_connect(self) -> None:
        self.assertEqual(list(inspect.signature(coordd.connect_from_env).parameters),
                         list(inspect.signature(coordd.connect).parameters))

    def test_variables_provide_the_options_that_are_none(self) -> None:
        c = self.from_env({"HTTP_URL": self.node.url, "USER": "ann", "PASSWORD": " pä:ss ",
                           "NAMESPACE": "shop", "OWNER": "web", "TTL": "1m30s", "TIMEOUT": "40s",
                           "NATS_URL": "unused", "CONFIG": "unused", "CREDS": "unused"},
                          user=None, ttl=None)
        self.assertEqual(self.settings(c), ["ann: pä:ss ", "shop", "web", "90000ms", 40])
        self.assertEqual(self.warnings, [])

    def test_options_replace_even_invalid_variables(self) -> None:
        names = "HTTP_URL NATS_URL USER PASSWORD NAMESPACE OWNER TTL TIMEOUT".split()
        c = self.from_env(dict.fromkeys(names, "?"), addresses=iter([self.node.url]), user="bob",
                          password="", namespace="jobs", owner="cron", ttl=20, timeout=50)
        self.assertEqual(self.settings(c), ["bob:", "jobs", "cron", "20000ms", 50])
        self.assertEqual(self.warnings, [])

    def test_empty_variables_select_the_defaults(self) -> None:
        names = ("HTTP_URL NATS_URL CONFIG USER PASSWORD CREDS NKEY TLS_CA TLS_CERT TLS_KEY "
                 "NAMESPACE OWNER TTL TIMEOUT").split()
        core = self.from_env(dict.fromkeys(names, ""))._core  # sends nothing
        self.assertEqual(([node.url for node in core.transport.nodes], core.ttl, core.timeout),
                         (["http://127.0.0.1:8411"], 15, 5))
        self.assertNotIn("Authorization", core.transport.header_lines)

    def test_durations_have_the_syntax_of_go(self) -> None:
        for text, want in {"500ms": 0.5, "1h2m3s4ms": 3723.004, "+.5m": 30, "2.s": 2, "1s1s": 2,
                           "2.007s": 2.007, "1000us1000µs1000μs1000000ns": 0.004}.items():
            self.assertEqual(self.from_env({"TIMEOUT": text})._core.timeout, want, text)

    def test_error_names_the_variable_and_no_secret(self) -> None:
        missing = str(HERE / "missing")
        for name, values in {
            "TIMEOUT": ["5", "0", "0s", "-1s", "1d", "1 s", "1s\n", "s", ".s", "1e3s", "٣s", "1m5",
                        "2562048h", "9" * 400 + "h"],
            "TTL": ["15", "999ms", "24h1s"],
            "NAMESPACE": ["a.b", "a b", "a" * 65],
            "HTTP_URL": [",", " ", "localhost", f"http://ann:{SECRET}@localhost",
                         f"nats://ann:{SECRET},x@localhost"],
            "PASSWORD": [SECRET, SECRET + "\udcff"],
            "TLS_CA": [missing, __file__, str(HERE)],
            "TLS_CERT": [missing, __file__],
            "TLS_KEY": [missing, __file__, f"-----BEGIN PRIVATE KEY-----\n{SECRET}"],
        }.items():
            for value in values:
                with self.subTest(name=name, value=value):
                    with self.assertRaisesRegex(ValueError, f"^COORDD_{name}") as caught:
                        self.from_env({name: value})
                    report = traceback.format_exception(ValueError, caught.exception, None)
                    self.assertNotIn(SECRET, "".join(report))

    def test_settings_for_nats_alone_fail_with_the_remedy(self) -> None:
        for name, remedy in {"NATS_URL": "HTTP_URL", "CONFIG": "HTTP_URL", "CREDS": "USER",
                             "NKEY": "USER"}.items():
            self.assertRaisesRegex(ValueError, f"^COORDD_{name} .*set COORDD_{remedy}",
                                   self.from_env, {name: "x"})

    def test_warning_of_connect_names_connect_from_env(self) -> None:
        with mock.patch.dict(os.environ, COORDD_NAMESPACE="shop"):
            self.connect()
        self.assertIn("connect_from_env", "".join(self.warnings))


class LoginTest(ClusterTest):
    def test_each_form_acquires_a_lock(self) -> None:
        async def main() -> None:
            for client in (coordd.connect_from_env(), await coordd.connect_from_env(),
                           coordd.AsyncClient(coordd.connect_from_env())):
                async with client as c, c.lock(self.name) as lock:
                    self.assertEqual(self.fences(), [lock.fence])

        with mock.patch.dict(os.environ, self.variables(), clear=True):
            with coordd.connect_from_env() as c, c.lock(self.name) as lock:
                self.assertEqual(self.fences(), [lock.fence])
            asyncio.run(main())
