#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the build finds its libraries under other systems' names, and names the missing packages
as the system at hand does. Nothing is compiled."""
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Sandbox, run

TOP = pathlib.Path(__file__).resolve().parents[2]


def configure(folder, hidden, lua, status):
    """`lua` maps the only names of Lua that pkg-config knows to their versions."""
    folder.mkdir()
    for path in run("pkg-config", "--variable=pc_path", "pkg-config").stdout.strip().split(":"):
        for file in pathlib.Path(path).glob("*.pc"):
            if file.exists() and file.stem not in hidden and not file.stem.startswith("lua"):
                shutil.copy(file, folder)
    for name, version in lua.items():
        (folder / f"{name}.pc").write_text(f"Name: Lua\nDescription: Lua\nVersion: {version}\nCflags: -DLUA_IS_{name}\n")
    return run("meson", "setup", folder / "build", TOP, "-Dtests=false", "-Detcd=enabled", status=status,
               env={"PKG_CONFIG_LIBDIR": folder, "PKG_CONFIG_PATH": None}, seconds=600).output


def advice(folder, manager, *words):
    """On a system with this package manager, where only gcc is installed."""
    folder.mkdir(exist_ok=True)
    for tool in ("awk", "dirname"):
        shutil.copy(shutil.which(tool), folder)
    for tool in (manager, "rpm"):
        (folder / tool).write_text('#!/bin/sh\ncase "$*" in *" gcc") ;; *) exit 1 ;; esac\n')
        (folder / tool).chmod(0o755)
    return run(TOP / "tools/install-deps", *words, env={"PATH": folder}).output


with Sandbox() as box:
    error = configure(box.dir / "lacking", ["libfyaml"], {"lua": "5.4.6"}, 1).partition("ERROR")[2]
    for text in ("lua >=5.1 <5.2", "-Dyaml=disabled", "apt-get install libfyaml-dev liblua5.1-0-dev"):
        assert text in error, error

    configure(box.dir / "upstream", ["snappy", "lmdb", "libcrypt", "libxcrypt"], {"lua": "5.4.6", "lua-5.1": "5.1.5"}, 0)
    assert "-DLUA_IS_lua-5.1" in (box.dir / "upstream/build/build.ninja").read_text()
    assert {"-lsnappy", "-llmdb"} <= set((box.dir / "upstream/build/meson-private/skein.pc").read_text().split())

    for manager, line in {"dnf": "dnf install compat-lua-devel", "pacman": "pacman -S --needed lua51",
                          "apk": "apk add lua5.1-dev"}.items():
        assert line in advice(box.dir / manager, manager, "--advise", "liblua5.1-0-dev")
        words = advice(box.dir / manager, manager, "build").split()
        assert "meson" in words and not {"gcc", "-", "Debian's"} & set(words), words
    assert "equivalents of Debian's binutils" in advice(box.dir / "other", "zypper", "build")
