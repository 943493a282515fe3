#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: gossip nodes exchange messages with those of a release, and deliver what is in its outbox.

    releases_test.py PEER RELEASE
"""
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Sandbox, run, skip, until

ROOT = pathlib.Path(__file__).resolve().parents[2]


def build_old_peer(path):
    built = run(ROOT / "tools/build-release", *sys.argv[2:], status=None, seconds=3600)
    if built.returncode == 77:
        skip("this tree lacks the release's history")
    assert built.returncode == 0, built.output
    folder = next(pathlib.Path(built.stdout.strip()).rglob("skein.pc")).parent
    libraries = run("pkg-config", "--cflags", "--libs", "skein", env={"PKG_CONFIG_PATH": str(folder)}).stdout.split()
    run("cc", "-o", path, ROOT / "tests/cluster/peer.c", *libraries, f"-I{ROOT}/src",
        f"-Wl,--disable-new-dtags,-rpath,{folder.parent}")
    return path


def main():
    with Sandbox() as sandbox:
        new, old = pathlib.Path(sys.argv[1]).resolve(), build_old_peer(sandbox.dir / "peer")

        def start(name, program, number, text):
            sandbox.spawn(name, [program, name, f"127.0.0.1:{sandbox.base + number}",
                                 f"seeds:127.0.0.1:{sandbox.base + number // 2 * 2}", text], cwd=sandbox.dir)

        def expect(name, what, words):
            def seen():
                return re.findall(rf"(?m)^{what} (\S+)\n", sandbox.log(name))
            until(lambda: len(seen()) >= len(words), f"{name} prints {what} {len(words)} times")
            assert seen() == list(words), (name, seen())

        start("new", new, 0, "12a!b?c")
        start("old", old, 1, "12a?b")
        expect("old", "received", "12a!b?c")
        expect("new", "outcome", ["accepted"] * 3 + ["failed", "accepted", "refused", "accepted"])
        expect("old", "outcome", ["accepted"] * 3 + ["refused", "accepted"])
        expect("new", "received", "12a?b")

        start("receiver", new, 2, "")
        start("sender", old, 3, "1" * 60 + "2")
        sandbox.logged("sender", "receiver joined")
        for name in "sender", "receiver":
            sandbox.kill(name)
        start("receiver", new, 2, "")
        start("sender", new, 3, "")
        sandbox.logged("receiver", "received 2")
        until(lambda: not list((sandbox.dir / "sender/outbox").iterdir()), "the outbox is empty")
    print("ok")


main()
