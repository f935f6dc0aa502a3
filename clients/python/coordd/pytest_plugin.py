"""Fixtures for pytest. Enable them in the top-level conftest.py:

    pytest_plugins = ["coordd.pytest_plugin"]

The package has no entry point for pytest, which would import `ssl` before a conftest.py can apply
gevent's patches.
"""

from __future__ import annotations

from typing import Iterator

import pytest

from ._client import Client
from .testing import Namespace, Node


@pytest.fixture(scope="session")
def coordd_node() -> Iterator[Node]:
    """A throwaway node that all tests of this process share."""
    with Node() as node:
        yield node


@pytest.fixture
def coordd_namespace(coordd_node: Node, monkeypatch: pytest.MonkeyPatch) -> Iterator[Namespace]:
    """The test's own namespace. The variables of its `env` are set during the test.

    The variables for TLS and for NATS logins are unset, because the node supports neither.
    """
    for name in ("TLS_CA", "TLS_CERT", "TLS_KEY", "CREDS", "NKEY"):
        monkeypatch.delenv(f"COORDD_{name}", raising=False)
    with coordd_node.namespace() as namespace:
        for name, value in namespace.env.items():
            monkeypatch.setenv(name, value)
        yield namespace


@pytest.fixture
def coordd_client(coordd_namespace: Namespace) -> Client:
    """A client in the test's namespace."""
    return coordd_namespace.connect()
