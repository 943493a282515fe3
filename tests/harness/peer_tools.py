# SPDX-License-Identifier: Apache-2.0
"""Finds or installs the tools that Debian does not package, for tests beyond the quick tier."""
import importlib.util
import os
import pathlib
import shutil
import subprocess
import sys

TOOLS = pathlib.Path(__file__).resolve().parents[2] / "tools"
PLAYWRIGHT = "playwright==1.66.1"
# The soak tests of the management API and its dashboard share one environment.
ADMIN_PACKAGES = ["schemathesis==4.32.5", PLAYWRIGHT]


def program(name, *conda_packages):
    """The path of the program, from the PATH or else from conda-forge. Skips without micromamba."""
    if path := shutil.which(name):
        return path
    made = subprocess.run([TOOLS / "conda-env", *conda_packages], stdout=subprocess.PIPE, text=True)
    if made.returncode != 0:
        sys.exit(made.returncode)
    return f"{made.stdout.strip()}/{name}"


def require_module(name, *pip_packages):
    """Runs the test again in an environment that has the module, unless this Python has it."""
    if importlib.util.find_spec(name) is None:
        python = subprocess.check_output([TOOLS / "python-env", *pip_packages], text=True).strip()
        os.execv(f"{python}/python", [f"{python}/python", *sys.argv])
