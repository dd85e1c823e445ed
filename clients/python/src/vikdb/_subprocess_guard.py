"""Keeps subprocesses away from the real cluster while a sandbox is open.

`os.environ` stays as it is, because fixtures read it, save it and restore it at times of their own. Instead, the
variable is replaced where it leaves Python: in `Popen`, and in the C library's environment, which `os.system` uses.
"""

import contextlib
import functools
import os
import subprocess
from collections.abc import Iterator
from typing import Any
from unittest import mock

from . import _sandbox
from ._settings import endpoints_in

_VARIABLE = "VIKDB_ENDPOINTS"
_CREDENTIAL_PREFIXES = ("VIKDB_TOKEN", "VIKDB_TLS_")
# Programs reject this address, and print it. Without any address, they would use the default one.
_BLOCKED = "blocked://add-vikdb_cluster-to-the-arguments-of-this-fixture"
# The originals, which both this module and tests replace.
_POPEN = subprocess.Popen
_PUTENV = os.putenv
_UNSETENV = os.unsetenv


def _replacement(value: str | None, *, is_inherited: bool) -> str | None:
    """What a subprocess gets instead of this value of the variable; None if the value is safe."""
    sandbox = _sandbox.current
    endpoints = endpoints_in(value)
    if sandbox is None or _sandbox.are_test_nodes(endpoints):
        return None
    is_safe = bool(value) and sandbox.allows_variable(endpoints)
    if sandbox.endpoints is None:
        return None if is_safe and not is_inherited else _BLOCKED
    return None if is_safe else ",".join(sandbox.endpoints)


def _set_variable(name: str | bytes, value: str | bytes | None = None) -> None:
    if os.fsdecode(name) == _VARIABLE:
        value = _replacement(os.fsdecode(value or ""), is_inherited=True) or value
    if value is None:
        _UNSETENV(name)
    else:
        _PUTENV(name, value)


def update_inherited_environment() -> None:
    """To be called whenever the current sandbox changes."""
    _set_variable(_VARIABLE, os.environ.get(_VARIABLE))


@contextlib.contextmanager
def guard_subprocesses() -> Iterator[None]:
    initialize = _POPEN.__init__

    @functools.wraps(initialize)
    def initialize_guarded(*arguments: Any, **options: Any) -> None:
        given = os.environ if options.get("env") is None else options["env"]
        environment = {os.fsdecode(name): os.fsdecode(value) for name, value in given.items()}
        endpoints = environment.get(_VARIABLE)
        if replacement := _replacement(endpoints, is_inherited=endpoints == os.environ.get(_VARIABLE)):
            if replacement != _BLOCKED and endpoints:
                # These belong to the real cluster, and the test's nodes have no TLS.
                environment = {name: value for name, value in environment.items() if not _is_credential(name)}
            options["env"] = environment | {_VARIABLE: replacement}
        initialize(*arguments, **options)

    # `os.environ` calls these two functions for every change.
    with (
        mock.patch.multiple(os, putenv=_set_variable, unsetenv=_set_variable),
        mock.patch.object(_POPEN, "__init__", initialize_guarded),
    ):
        yield


def _is_credential(name: str) -> bool:
    return name.startswith(_CREDENTIAL_PREFIXES)
