# SPDX-License-Identifier: Apache-2.0
"""Loads the optional extension module (speedups.c), which lies beside the library."""

import ctypes
import importlib.machinery
import importlib.util
import os
import sysconfig
from pathlib import Path
from typing import Any

from ._abi import lib
from ._message import Message

# The enum form of speedups.c.
ANSWERABLE, ROUTED, FRAMES, VIEWS = 1, 2, 4, 8

_FUNCTIONS = (
    "send", "reply", "send_lent", "reply_lent", "recv", "release",
    "request_start", "request_wait", "request_end",
)  # fmt: skip


def _load() -> Any:
    path = Path(os.environ.get("SKEIN_LIBRARY") or __file__).parent / "_speedups.abi3.so"
    if (
        os.environ.get("SKEIN_PYTHON_SPEEDUPS") == "no"
        or ".abi3.so" not in importlib.machinery.EXTENSION_SUFFIXES
        or sysconfig.get_config_var("Py_GIL_DISABLED")
        or path.parent == Path()  # a bare name is for the dynamic loader to find
        or not path.exists()
    ):
        return None
    spec = importlib.util.spec_from_file_location("skein._speedups", path)
    assert spec
    module = importlib.util.module_from_spec(spec)
    functions = (getattr(lib, f"skein_msgt_{name}") for name in _FUNCTIONS)
    module.bind(Message, tuple(ctypes.cast(f, ctypes.c_void_p).value for f in functions))
    return module


speedups = _load()
