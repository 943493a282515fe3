# SPDX-License-Identifier: Apache-2.0
"""The disks that processes see. Preloaded libraries make them, so no test needs root.

A node on a nearly full disk rightly warns, drops its history and refuses writes, and the machine's
disk may be one. So the file system of the temporary folders always looks half empty to a test's
processes (roomy_disk.c), unless the test gives a node a Disk (limited_disk.c).
"""
import functools
import hashlib
import os
import pathlib
import struct
import subprocess
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
CACHE = HERE.parents[1] / ".cache/harness"
# The tree may be read-only, and LD_PRELOAD cannot name a path that has a space or a colon.
if set(str(CACHE)) & set(" :") or not os.access(HERE, os.W_OK):
    CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache", "skein/harness")
# What the tests that run at one time may really write.
ROOM_BYTES = 4 << 30


@functools.cache
def library(name):
    """Builds NAME.c here and not with the tree, so that a test needs nothing but the program to test."""
    source = HERE / f"{name}.c"
    built = CACHE / f"{name}-{hashlib.sha256(source.read_bytes()).hexdigest()[:16]}.so"
    if not built.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        draft = built.with_suffix(f".{os.urandom(8).hex()}")
        subprocess.run(["cc", "-D_GNU_SOURCE", "-O1", "-shared", "-fPIC", "-pipe", "-I", HERE.parents[1] / "src",
                        "-o", draft, source], check=True, env=os.environ | {"TMPDIR": str(CACHE)})
        draft.rename(built)
    return str(built)


def usable_bytes(folder):
    if not os.access(folder, os.W_OK):
        return 0
    disk = os.statvfs(folder)
    # Tests also put programs into their folders.
    return 0 if disk.f_flag & os.ST_NOEXEC else min(disk.f_bavail * disk.f_frsize, ROOM_BYTES)


def use_roomy_disk():
    """Moves temporary folders away from a disk that cannot hold them. Returns the variables for processes."""
    tempfile.tempdir = max((tempfile.gettempdir(), "/var/tmp", "/dev/shm"), key=usable_bytes)
    return {"TMPDIR": tempfile.tempdir, "ROOMY_DISK": tempfile.tempdir, "LD_PRELOAD": library("roomy_disk"),
            "ASAN_OPTIONS": "verify_asan_link_order=0:" + os.environ.get("ASAN_OPTIONS", "")}


def flip(path, offset, mask=0xff):
    """Inverts these bits of one byte of a file."""
    with open(path, "r+b") as file:
        byte, = os.pread(file.fileno(), 1, offset)
        os.pwrite(file.fileno(), bytes([byte ^ mask]), offset)


class Disk:
    """A disk for one node's data folder. A limit of 0 is none.

    Every file in the folder takes space, except one that is deleted but still open. A write that
    does not fit fails with ENOSPC. The node runs without io_uring, which would bypass the library.
    `checkpoint_bytes_per_second` slows only the writing and reading of checkpoints.
    """

    def __init__(self, size_bytes=0, sync_ms=0, bytes_per_second=0, checkpoint_bytes_per_second=0):
        self.limits = {"size_bytes": size_bytes, "sync_ms": sync_ms, "bytes_per_second": bytes_per_second,
                       "checkpoint_bytes_per_second": checkpoint_bytes_per_second}
        self.file = None

    def change(self, **limits):
        """Takes effect in the running node, also on a sync that is waiting."""
        assert limits.keys() <= self.limits.keys(), limits
        self.limits |= limits
        with open(self.file, "r+b") as file:
            file.write(struct.pack("4Q", *self.limits.values()))

    def attach(self, folder):
        """Returns the variables for the process that uses the folder."""
        self.file = pathlib.Path(f"{folder}.limits")
        self.file.touch()
        self.change()
        return {"LD_PRELOAD": library("limited_disk"), "LIMITED_DISK": os.path.realpath(folder),
                "LIMITED_DISK_LIMITS": str(self.file)}


if __name__ == "__main__":  # for nodes.bash
    print(use_roomy_disk()["TMPDIR"])
