# SPDX-License-Identifier: Apache-2.0
"""What the scripts of this folder share. They build on those of 0.6.0, with this folder's data."""
import json
import os
import sys

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "0.6.0"))
import samples

DATA = samples.DATA = samples.common.DATA = os.path.join(os.path.dirname(os.path.abspath(__file__)), "data")
from common import run
from nodes import PORT, SKEIN


def api(*words, node=1):
    return json.loads(run(SKEIN, "api", *words, "--connect", f"redis://127.0.0.1:{PORT + node}") or "null")
