#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the Rust README is true. Its service builds in a new project, from the packaged crates and
from a git URL; keeps every acknowledged write through kills, a wiped disk, a backup and a restore;
and passes its simulated test.

    readme_test.py SKEIN FOLDER_OF_CARGOS_PROGRAMS        tools/check-rust runs it
"""
import http.client
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, until

TOP = pathlib.Path(__file__).resolve().parents[2]

SKEIN, PROGRAMS = (pathlib.Path(path).resolve() for path in sys.argv[1:3])
RUST = TOP / "bindings/rust"
README = (RUST / "README.md").read_text()
SERVICE, TEST = re.findall(r"```rust\n(.*?)```", README, re.S)
FROM_GIT, FOR_TESTS, FROM_CRATES = re.findall(r"```toml\n(.*?)```", README, re.S)


def run(*words, cwd=None, **variables):
    subprocess.run(list(map(str, words)), cwd=cwd, env={**os.environ, **variables}, check=True)


def new_project(folder, dependencies):
    """The lock file keeps a new release of axum from changing this test."""
    (folder / "src").mkdir(parents=True)
    (folder / "src/main.rs").write_text(SERVICE + "\n" + TEST)
    (folder / "Cargo.toml").write_text('[package]\nname = "counters"\nedition = "2024"\n\n' + dependencies)
    shutil.copy(RUST / "examples/Cargo.lock", folder)


def build_from_crates(folder):
    others = FROM_GIT.splitlines()[2:]
    new_project(folder, FROM_CRATES.replace("\n\n", "\n".join(["", *others, "", ""]), 1))
    run(TOP / "packaging/make-crates", folder)
    for crate in folder.glob("*.crate"):
        run("tar", "xf", crate, cwd=folder)
    run("cargo", "build", "--quiet", cwd=folder, SKEIN_STATIC="1")
    return ["env", "-u", "LD_LIBRARY_PATH", shutil.copy(PROGRAMS / "counters", folder)]


def build_from_git(folder):
    # Cargo keeps a clone for each URL, so this one does not change.
    repository = SKEIN.parent / "rust/repository"
    shutil.rmtree(repository, ignore_errors=True)
    shutil.copytree(RUST, repository / "bindings/rust", ignore=shutil.ignore_patterns("target"))
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    for words in (["init", "-q", "-b", "main"], ["add", "."], ["commit", "-q", "-m", "the crates"]):
        run(*git, *words, cwd=repository)
    new_project(folder, (FROM_GIT + FOR_TESTS).replace("file:///path/to/skein", repository.as_uri()))
    run("cargo", "build", "--quiet", cwd=folder)
    program = shutil.copy(PROGRAMS / "counters", folder)
    run("cargo", "test", "--quiet", cwd=folder, SKEIN_SEEDS="2")
    return [program]


class Counters(Cluster):
    def __init__(self, program, count, node_flags=None):
        super().__init__(SKEIN, count, "--shards", "1", node_flags=node_flags)
        self.program = program

    def server(self):
        return self.program

    def send(self, node, method, name):
        connection = http.client.HTTPConnection("127.0.0.1", self.base + node, PATIENCE)
        try:
            connection.request(method, f"/{name}")
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def count_of(self, node, name):
        return int(until(lambda: (answer := self.send(node, "GET", name))[0] == 200 and answer[1], "a read"))


class Writer(threading.Thread):
    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster, self.sure, self.unknown, self.stopping = cluster, 0, 0, threading.Event()

    def run(self):
        node = 0
        while not self.stopping.wait(0.005):
            node = node % 3 + 1
            try:
                status = self.cluster.send(node, "POST", "apples")[0]
            except ConnectionRefusedError:
                continue
            except (OSError, http.client.HTTPException):
                status = 504
            self.sure += status == 200
            self.unknown += status == 504

    def progress(self):
        goal = self.sure + 20
        until(lambda: self.sure >= goal, "writes succeed")


def survive(program, other_program, folder):
    with Counters(program, 3, {2: ["--store", "lmdb"]}) as cluster:
        def restart(node):
            cluster.start(node, *cluster.node_flags.get(node, []))
            cluster.await_ready(node)

        writer = Writer(cluster)
        writer.start()
        writer.progress()
        leader = cluster.leader()
        cluster.kill(leader)
        writer.progress()
        restart(leader)

        for node in (1, 2, 3):
            cluster.kill(node)
        for node in (1, 2, 3):
            cluster.start(node, *cluster.node_flags.get(node, []))
        writer.progress()

        cluster.kill(3)
        shutil.rmtree(cluster.dir / "3")
        restart(3)
        until(lambda: [member["role"] for member in cluster.api(1, "GET", "cluster")["members"]] == ["voter"] * 3,
              "the wiped node votes again")
        until(lambda: cluster.run("cluster", "can-stop", "1", "--connect", cluster.url(2), check=False).returncode == 0,
              "the others can go on without node 1")
        cluster.kill(1)
        writer.progress()
        writer.stopping.set()
        writer.join()
        restart(1)

        count = cluster.count_of(3, "apples")
        assert writer.sure <= count <= writer.sure + writer.unknown, (writer.sure, count, writer.unknown)
        cluster.run("snapshot", "save", folder / "backup", "--connect", cluster.url(2))
        until(lambda: cluster.send(1, "POST", "pears")[0] == 200, "a write after the backup")

    with Counters(other_program, 0) as cluster:
        cluster.count = 3
        cluster.run("snapshot", "restore", folder / "backup", "--data", cluster.dir / "1")
        for node in (1, 2, 3):
            cluster.start(node)
        assert count <= cluster.count_of(3, "apples") <= writer.sure + writer.unknown
        assert cluster.count_of(2, "pears") == 0
        until(lambda: cluster.send(2, "POST", "pears")[0] == 200, "the restored cluster takes writes")


assert len(SERVICE.splitlines()) <= 60 and "unsafe" not in SERVICE
assert SERVICE == (RUST / "examples/src/bin/counters.rs").read_text(), "the example differs from the README"
with tempfile.TemporaryDirectory(prefix="skein-rust-") as name:
    work = pathlib.Path(name)
    survive(build_from_crates(work / "crates"), build_from_git(work / "git"), work)
