# SPDX-License-Identifier: Apache-2.0
"""A place for the nodes of a test that expects the verdict "ok".

A node on a nearly full disk rightly makes its cluster "degraded" (docs/store/health.md), and the
machine's own disk may be one.
"""
import os
import sys
import tempfile

# Nodes warn when the free space is below both.
FREE_PERCENT_MIN, FREE_BYTES_PLENTY = 5, 10 << 30
# What this test, and the tests and builds beside it, may still write.
MARGIN_BYTES = 4 << 30


def is_healthy(folder):
    if not os.access(folder, os.W_OK):
        return False
    disk = os.statvfs(folder)
    needed_bytes = min(disk.f_blocks * disk.f_frsize * FREE_PERCENT_MIN // 100, FREE_BYTES_PLENTY)
    # Tests also put programs into their folders.
    return disk.f_bavail * disk.f_frsize >= needed_bytes + MARGIN_BYTES and not disk.f_flag & os.ST_NOEXEC


def use_healthy_disk():
    """Moves this process's temporary folders elsewhere, if their disk is nearly full."""
    usual = tempfile.gettempdir()
    if chosen := next(filter(is_healthy, (usual, "/var/tmp", "/dev/shm")), None):
        tempfile.tempdir = chosen
    else:
        print(f"nodes may warn of the disk of {usual}; if so, set TMPDIR to a folder with more room", file=sys.stderr)
