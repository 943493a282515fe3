# SPDX-License-Identifier: Apache-2.0
"""Choosing, running and skipping the cases of a test script."""
import contextlib
import os
import shutil
import subprocess
import sys
import time


def skip(why):
    print(f"SKIP: {why}")
    sys.exit(77)


def need(*programs):
    for program in programs:
        if not shutil.which(program):
            skip(f"{program} is not installed")


def enter_namespaces(processes=False):
    """Starts the script again with a network and mounts of its own, or skips it where that is not allowed.

    With `processes` it also has its own users and process ids, and its end stops all that it started.
    """
    if "IN_NAMESPACES" not in os.environ:
        os.environ["PATH"] += ":/usr/sbin:/sbin"
        need("ip", "unshare")
        unshare = ["unshare", "--net", "--mount"]
        if processes or os.getuid():
            unshare += ["--map-root-user"]
        if processes:
            unshare += ["--pid", "--fork", "--kill-child"]
        if subprocess.run([*unshare, "true"], check=False).returncode:
            skip("this user may not create namespaces")
        os.execvpe(unshare[0], [*unshare, sys.executable, *sys.argv], os.environ | {"IN_NAMESPACES": "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    if processes:
        # Tests and LeakSanitizer look up process ids there. Some containers forbid this mount.
        subprocess.run(["mount", "-t", "proc", "proc", "/proc"], check=False)


def run_cases(cases, names=(), fixture=None):
    """Calls the functions that `names` chooses, or all of them.

    With a `fixture`, which makes a Sandbox or a Cluster, each gets a new one and runs in its folder.
    """
    known = {case.__name__: case for case in cases}
    if unknown := [name for name in names if name not in known]:
        sys.exit(f"no case is named {unknown[0]}; the cases are {', '.join(known)}")
    for name in names or known:
        begun = time.monotonic()
        if fixture:
            with fixture() as sandbox, contextlib.chdir(sandbox.dir):
                known[name](sandbox)
        else:
            known[name]()
        print(f"ok {name} {time.monotonic() - begun:.1f} s", flush=True)
