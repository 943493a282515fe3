#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs a test program in an empty folder, and gives it the first of its ports as the argument.

    sandboxed.py PROGRAM
"""
import os
import subprocess
import sys

from harness import Sandbox

with Sandbox() as box:
    status = subprocess.call([os.path.abspath(sys.argv[1]), str(box.base)], cwd=box.dir)
sys.exit(status)
