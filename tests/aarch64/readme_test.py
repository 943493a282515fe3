#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: compiled for aarch64 and run in an emulator, the README's programs and its simulation give
the README's transcripts. tools/aarch64 runs this, and sets the variables that it reads.

    readme_test.py BUILD
"""
import os
import pathlib
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "docs"))
import manual_test

# A script takes the place of each program. The emulator's watcher must see the processes' own ids.
manual_test.UNSHARE.append("--mount-proc")
manual_test.PRELUDE += r"""
emulated() {
    mv "$1" "$1.arm"
    printf '#!/bin/sh\nexec "%s" "%s" "$@"\n' "$TOP/tools/aarch64-run" "$(realpath "$1.arm")" >"$1"
    chmod +x "$1"
}
cc() {
    "${CROSS_COMPILE}gcc" --sysroot="$SYSROOT" -Wall -Werror -Wl,-rpath-link,"$LD_LIBRARY_PATH" "$@" || return
    [ "$1" != -o ] || emulated "$2"
}
emulated "$PREFIX/bin/skein"
"""

readme = (manual_test.TOP / "README.md").read_text()
libraries = readme[readme.index("## The runtime"):readme.index("## The store")]
assert "skein-sim" in libraries and "```console" in libraries
with tempfile.TemporaryDirectory() as name:
    folder = pathlib.Path(name)
    environment = manual_test.install(sys.argv[1], folder / "root")
    environment |= {key: value for key, value in os.environ.items() if key.startswith(("QEMU_", "CROSS_", "SYSROOT"))}
    environment["PKG_CONFIG_LIBDIR"] = f"{os.environ['SYSROOT']}/usr/lib/aarch64-linux-gnu/pkgconfig"
    shell = manual_test.Shell(folder, environment)
    try:
        manual_test.follow(libraries, folder, shell)
    finally:
        shell.process.communicate()
