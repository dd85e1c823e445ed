"""Keeps the subprocesses of a test's fixtures away from the real cluster while the test's own nodes are not running.

`os.environ` stays as it is, because fixtures read it, save it and restore it at times of their own.
"""

import contextlib
import functools
import os
import subprocess
from collections.abc import Iterator
from typing import Any
from unittest import mock

from . import _sandbox

_VARIABLE = "VIKDB_ENDPOINTS"
# Programs reject this address, and print it. Without any address, they would use the default one.
_BLOCKED = "blocked://add-vikdb_cluster-to-the-arguments-of-this-fixture"
# Tests may replace the module's attribute with a mock.
_POPEN = subprocess.Popen


def _is_blocking() -> bool:
    return _sandbox.current is not None and not _sandbox.current.has_nodes


def update_inherited_environment() -> None:
    """For subprocesses that are given no environment. An assignment to the variable in `os.environ` undoes this."""
    if _is_blocking():
        os.putenv(_VARIABLE, _BLOCKED)
    elif _VARIABLE in os.environ:
        os.putenv(_VARIABLE, os.environ[_VARIABLE])
    else:
        os.unsetenv(_VARIABLE)


@contextlib.contextmanager
def guard_copied_environments() -> Iterator[None]:
    """For subprocesses that are given a copy of `os.environ`. Those with other endpoints keep them."""
    initialize = _POPEN.__init__

    @functools.wraps(initialize)
    def initialize_guarded(*arguments: Any, **options: Any) -> None:
        environment = options.get("env")
        if _is_blocking() and environment is not None and environment.get(_VARIABLE) == os.environ.get(_VARIABLE):
            options["env"] = {**environment, _VARIABLE: _BLOCKED}
        initialize(*arguments, **options)

    with mock.patch.object(_POPEN, "__init__", initialize_guarded):
        yield
