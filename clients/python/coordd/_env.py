"""The options of a client, from the environment variables of the command line."""

from __future__ import annotations

import contextlib
import os
import re
from fractions import Fraction
from typing import Any, Iterator, Mapping, Optional

from ._node import Node, split_addresses
from ._runtime import reraise_interrupt
from ._time import SECOND
from ._tls import TLS

DEFAULT_HOST = "127.0.0.1:8411"

_VARIABLES = {
    "addresses": "COORDD_HTTP_URL", "user": "COORDD_USER", "password": "COORDD_PASSWORD",
    "ca": "COORDD_TLS_CA", "cert": "COORDD_TLS_CERT", "key": "COORDD_TLS_KEY",
    "namespace": "COORDD_NAMESPACE", "owner": "COORDD_OWNER", "ttl": "COORDD_TTL",
    "timeout": "COORDD_TIMEOUT",
}
_LIMITS = {"ttl": ("1s", "24h"), "timeout": ("1ms", "2562047h")}  # Go's longest duration
_UNITS = {"ns": 1, "us": 1000, "\u00b5s": 1000, "\u03bcs": 1000, "ms": 1_000_000, "s": SECOND,
          "m": 60 * SECOND, "h": 3600 * SECOND}
_TERM = rf"([0-9]+(?:\.[0-9]*)?|\.[0-9]+)({'|'.join(_UNITS)})"
_NAMESPACE = r"[A-Za-z0-9_-]{1,64}"


def options_from_env(**explicit: object) -> dict[str, Any]:
    """Completes the options that are None. Returns only those that have a value."""
    found = {option: os.environ[variable] for option, variable in _VARIABLES.items()
             if explicit.get(option) is None and os.environ.get(variable)}
    options: dict[str, Any] = {name: value for name, value in explicit.items() if value is not None}
    options.update(found)
    for option, text in found.items():
        with _naming(found, option):
            options[option] = _parse_variable(option, text)
    tls = _check_tls(options, found)
    _complete_addresses(options, found, tls)
    _complete_login(options, found)
    return options


@contextlib.contextmanager
def _naming(found: Mapping[str, str], *options: str) -> Iterator[None]:
    """Adds the variables that have provided these options to an error."""
    try:
        yield
    except (OSError, TypeError, ValueError) as err:
        reraise_interrupt(err)
        variables = [_VARIABLES[option] for option in options if option in found]
        if not variables:
            raise
        raise ValueError(f"{', '.join(variables)}: {err}") from None


def _parse_variable(option: str, text: str) -> object:
    if option in _LIMITS:
        least, most = _LIMITS[option]
        duration = _go_duration(text)
        if not _go_duration(least) <= duration <= _go_duration(most):
            raise ValueError(f"invalid duration {text!r}: must be from {least} to {most}")
        return duration
    if option == "namespace" and not re.fullmatch(_NAMESPACE, text):
        raise ValueError(f"invalid namespace {text!r}: must be 1 to 64 letters, digits, - or _")
    if option in ("ca", "cert", "key"):
        if "-----BEGIN" in text:  # the error of `open` would quote a private key
            raise ValueError("invalid value: must be the path of a PEM file, not its contents")
        open(text, "rb").close()
    elif re.search("[\ud800-\udfff]", text):  # a later UnicodeError would contain the password
        raise ValueError("invalid value: must be UTF-8")
    return text


def _go_duration(text: str) -> float:
    """Converts the syntax of Go's time.ParseDuration to seconds."""
    if not re.fullmatch(rf"\+?(?:{_TERM})+", text) or len(text) > 100:
        raise ValueError(f"invalid duration {text!r}: must be positive and have a unit, "
                         "such as 500ms or 1m30s")
    terms = re.findall(_TERM, text)
    return sum(int(Fraction(number) * _UNITS[unit]) for number, unit in terms) / SECOND


def _check_tls(options: dict[str, Any], found: Mapping[str, str]) -> TLS:
    if "key" in found and "cert" not in options:
        raise ValueError("COORDD_TLS_KEY is set without a certificate: set COORDD_TLS_CERT")
    tls = TLS(options.get("ca"))
    if "ca" in options:
        with _naming(found, "ca"):
            tls.load()
    if "cert" in options:
        with _naming(found, "cert", "key"):
            tls = TLS(options.get("ca"), options["cert"], options.get("key"))
            tls.load()
    if tls.required_by in found:
        tls.required_by = _VARIABLES[tls.required_by]
    return tls


def _first_set(*variables: str) -> Optional[str]:
    return next((name for name in variables if os.environ.get(name)), None)


def _complete_addresses(options: dict[str, Any], found: Mapping[str, str], tls: TLS) -> None:
    addresses = options.get("addresses")
    if addresses is None:
        other = _first_set("COORDD_NATS_URL", "COORDD_CONFIG")
        if other:
            raise ValueError(f"{other} is set, but this client does not read it: "
                             "set COORDD_HTTP_URL to the HTTP addresses of the cluster")
        addresses = f"{'https' if tls.required_by else 'http'}://{DEFAULT_HOST}"
    urls = split_addresses(addresses) if isinstance(addresses, str) else list(addresses)
    with _naming(found, "addresses"):
        if not [Node(url, tls) for url in urls]:
            raise ValueError("the list of addresses is empty")
    options["addresses"] = urls


def _complete_login(options: dict[str, Any], found: Mapping[str, str]) -> None:
    if "password" in options:
        if "user" not in options:
            source = "COORDD_PASSWORD" if "password" in found else "password"
            raise ValueError(f"{source} is set without a user: set COORDD_USER")
    elif "cert" in options:
        options.pop("user", None)  # only NATS needs the name beside the certificate
    elif nats_login := _first_set("COORDD_CREDS", "COORDD_NKEY"):
        raise ValueError(f"{nats_login} is a login for NATS, but this client uses HTTP: set "
                         "COORDD_USER and COORDD_PASSWORD, or COORDD_TLS_CERT and COORDD_TLS_KEY")
    elif "user" in options:
        options["password"] = ""  # as on the command line
