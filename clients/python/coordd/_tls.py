"""TLS contexts: the CA of the nodes, and a client certificate whose files rotate."""

from __future__ import annotations

import os
import ssl
from typing import NamedTuple, Optional, Union

from ._attempt import reraise_foreign
from ._runtime import log, tls_turn

FilePath = Union[str, "os.PathLike[str]"]
Authority = Union[FilePath, ssl.SSLContext]


class _Loaded(NamedTuple):
    context: ssl.SSLContext
    context_class: type  # changes when gevent or eventlet patches `ssl`
    contents: list[bytes]  # of the certificate and the key


class TLS:
    """Provides the context for each new connection of a client."""

    def __init__(self, ca: Optional[Authority] = None, cert: Optional[FilePath] = None,
                 key: Optional[FilePath] = None) -> None:
        if cert is None and key is not None:
            raise TypeError("invalid credentials: key requires cert")
        self.required_by = "ca" if ca is not None else "cert" if cert is not None else ""
        self._ca = ca
        self._paths: list[str] = []
        if cert is not None:
            if hasattr(ca, "wrap_socket"):  # a reload would modify a context that is in use
                raise TypeError("invalid ca: must be a path or PEM if cert is set")
            self._paths = [_path("cert", cert), _path("key", cert if key is None else key)]
            if ca and not _is_pem(ca):
                self._ca = _path("ca", ca)
        self._loaded: Optional[_Loaded] = None
        self._reported = ""

    def load(self) -> ssl.SSLContext:
        """Reads the certificate and the key, and raises an error if they are unusable."""
        with tls_turn():
            return self._load()

    def _load(self) -> ssl.SSLContext:
        contents = [_read(path) for path in self._paths]
        loaded = self._loaded
        if loaded and loaded.context_class is ssl.SSLContext and loaded.contents == contents:
            return loaded.context  # a new context costs more than a handshake
        context = _context(self._ca)
        if self._paths:
            cert, key = self._paths
            try:
                context.load_cert_chain(cert, key, password="")  # None would prompt on the terminal
            except ssl.SSLError as err:
                raise ValueError(f"invalid cert {cert!r} or key {key!r}: must be a PEM certificate "
                                 f"and its unencrypted key: {err}") from None
        self._loaded = _Loaded(context, ssl.SSLContext, contents)
        return context

    def reload(self) -> tuple[ssl.SSLContext, str]:
        """Like `load`, but unusable files yield the previous context and the reason.

        A rotation replaces one file at a time.
        """
        try:
            context = self.load()
            self._reported = ""
            return context, ""
        except (OSError, ValueError) as err:
            reraise_foreign(err)
            problem = str(err)
        loaded = self._loaded
        if loaded is None or loaded.context_class is not ssl.SSLContext:
            raise OSError(problem)
        if problem != self._reported:
            self._reported = problem
            log.warning("using the previous client certificate: %s", problem)
        return loaded.context, problem


def _is_pem(value: object) -> bool:
    return isinstance(value, str) and "-----BEGIN" in value


def _path(option: str, value: object) -> str:
    """Returns an absolute path, because the program may change its directory."""
    if not isinstance(value, (str, os.PathLike)) or not value or _is_pem(value):
        # The message omits the value, which may be a private key.
        raise TypeError(f"invalid {option}: must be the path of a PEM file")
    return os.path.abspath(value)


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def _context(authority: Optional[Authority]) -> ssl.SSLContext:
    if authority is not None and not isinstance(authority, (str, bytes, os.PathLike)):
        if not hasattr(authority, "wrap_socket"):  # a monkey patch replaces the class
            raise TypeError(f"invalid ca {authority!r}: must be a path, PEM or an ssl.SSLContext")
        return authority
    if isinstance(authority, str) and "-----BEGIN" in authority:
        return ssl.create_default_context(cadata=authority)
    try:
        return ssl.create_default_context(cafile=authority)
    except ssl.SSLError as err:
        raise ValueError(f"invalid ca {authority!r}: no certificate found: {err}") from None
    except OSError as err:
        err.filename = authority  # the ssl module omits the path
        raise
