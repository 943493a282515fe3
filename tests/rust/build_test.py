#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the raw crate refuses, and says why, to build a program that could not run.

    build_test.py        tools/check-rust runs it
"""
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Sandbox, run

RUST = pathlib.Path(__file__).resolve().parents[2] / "bindings/rust"
MAJOR, MINOR = map(int, re.search(r'\nversion = "(\d+)\.(\d+)', (RUST / "Cargo.toml").read_text()).groups())
HOST = re.search("host: (.*)", run("rustc", "-vV").stdout)[1]


def build(name, refusal, version=f"{MAJOR}.{MINOR}.0", soname=2, **variables):
    folder = box.dir / name
    folder.mkdir()
    (folder / f"libskein-cluster.so.{soname}").touch()
    (folder / "libskein-cluster.so").symlink_to(f"libskein-cluster.so.{soname}")
    (folder / "skein-cluster.pc").write_text(
        f"libdir={folder}\nName: skein\nDescription: none\nVersion: {version}\nLibs: -L${{libdir}} -lskein-cluster\n")
    done = run("cargo", "check", "--locked", "-v", "-p", "skein-sys", "--target", HOST, cwd=RUST,
               status=101 if refusal else 0,
               env={"PKG_CONFIG_PATH": folder, "CARGO_TARGET_DIR": box.dir / "target", **variables})
    assert refusal in done.stderr, done.stderr
    assert refusal or f"native={folder}" in done.stderr, done.stderr


with Sandbox() as box:
    build("earlier", "version 0.5.0", version="0.5.0")
    build("major", f"version {MAJOR + 1}.{MINOR}.0", version=f"{MAJOR + 1}.{MINOR}.0")
    build("layout", "libskein-cluster.so.3", version=f"{MAJOR}.{MINOR + 1}.0", soname=3)
    build("archive", "has no static libraries", SKEIN_STATIC=1)
    build("später&co", "", version=f"{MAJOR}.{MINOR + 10}.1")
    build("static", "would crash", RUSTFLAGS="-C target-feature=+crt-static")
