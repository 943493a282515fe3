#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: whatever is wrong with a command line, a port, a directory or a disk, the program fails with
one line that names the cause and the remedy. The commands work with a single node.

    cli_test.py SKEIN [CASE...]
"""
import contextlib
import os
import pathlib
import re
import shlex
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, Disk, run, run_cases
from harness.disk import flip

SKEIN = os.path.abspath(sys.argv[1])
VALUE = "v" * 100000


def skein(line, **options):
    return run(SKEIN, *shlex.split(line), **options)


def says(pattern, line, **options):
    printed = skein(line, **options).output
    assert re.search(pattern, printed, re.M), (line, pattern, printed)
    return printed


def refused(status, pattern, line, **options):
    """Beside its log, the program prints one line, and that comes last."""
    done = skein(line, status=status, **options)
    lines = done.stderr.splitlines()
    own = [one for one in lines if not re.match(r"\d{4}-\d\d-\d\dT", one)]
    assert not done.stdout and own == lines[-1:] and re.search(pattern, own[0]), (pattern, done)


def serve(cluster, place=1):
    return f"serve --node 1 --peers 1={cluster.peer(place)} --listen 127.0.0.1:0"


def command_lines(cluster):
    for command in ("serve", "dev", "get", "set", "del", "status", "log", "version"):
        refused(64, "--no-such-flag: no such flag", f"{command} --no-such-flag")
        says(f"usage: skein {command}", f"{command} --help")
    says("usage: skein", "--help")
    says(r"^skein \d", "version")
    alone = f"--peers {cluster.peers(1)} --data x"
    for line, pattern in {
        "nonsense": "no such command",
        "serve": "--node N is required",
        "serve --node 0": '--node: "0" is not a whole number from 1 to 65535',
        f"serve --node 2 {alone}": "is not listed in --peers",
        "serve --node 1 --peers 1=node/1:7101 --data x": r"the host must be an IPv4 address, \[an IPv6 address\] or localhost",
        "serve --node 1 --peers 1=127.0.0.1:0 --data x": "the port must be 1 to 65535",
        f"{serve(cluster)} --data x --tick-ms": "--tick-ms: needs a value",
        f"{serve(cluster)} --data x --log-level loud": "module=level",
        f"{serve(cluster)} --data ''": '--data: "" is not a text',
        f"serve --node 1 {alone} --listen here": "--listen: .* is not an address",
        f"serve --node 1 {alone} --listen 0.0.0.0:0": "not loopback.*--allow-unauthenticated",
        "set k": "too few arguments",
        "cluster grow": 'no such action: "grow"',
        "cluster add": "add takes at least one node, not 0",
        "cluster transfer 1 2": "transfer takes one node, not 2",
        "cluster transfer x": "transfer takes a node.s number, from 1 to 65535, not .x.",
        "cluster stepdown 1 2": "stepdown takes at most one node, not 2",
        "cluster members 1": "members takes no node, not 1",
        "get a b": "unexpected argument",
        "dev --nodes 16": '--nodes: "16" is not',
        "get --read-level stale k": "read-level.*stale:MS",
        "get --read-level fresh k": "read-level",
        "metrics --format xml": "one of prometheus",
        "log mend x": "inspect or verify",
        "sim --seed 1 --trace --log": "--trace: needs a value",
        "sim --seed 1 --seeds 5": "seed runs one seed, and --seeds applies to many",
        "sim --seed 1 --start 5": "seed runs one seed, and --start applies to many",
        "sim --hunt 1 --partitions": "a hunt takes only",
        "sim --hunt 1 --kinds dense,nothing": "no such kind; the kinds are: dense",
        "sim --hunt 1 --everything --kinds dense": "add that kind to --kinds",
        "sim --world raft --everything": "a world takes only",
        "sim --world nothing": "no such world; there are: raft",
        "sim --world raft --nodes 3": "a world takes only",
        "sim --hunt 1 --world raft": "name it with --kinds",
        "sim --hunt 1 --kinds raft --set loss=1%": "none of these kinds takes settings",
        "sim --kinds dense": "add --hunt",
    }.items():
        refused(64, pattern, line)
    refused(64, 'SKEIN_TICK_MS: "soon" is not', f"{serve(cluster)} --data x", env={"SKEIN_TICK_MS": "soon"})
    refused(1, "no node answers.*skein dev", f"get --connect {cluster.address(1)} k")


def failures_are_no_verdicts(_):
    """From check-history, status 1 would say that a history is not linearizable."""
    event = "{:process 0, :type :invoke, :f :read, :value nil}\n"
    pathlib.Path("short").write_text(event)
    pathlib.Path("long").write_text(event * 40000)
    skein("check-history absent", status=2)
    skein("check-history long --memory 1M", status=3)
    for line in ("check-history short", "check-history short --json", "version", "--help", "sim --help"):
        run("sh", "-c", f'"$0" {line} >/dev/full', SKEIN, status=73)


def bad_directories(cluster):
    refused(1, "no/where", f"{serve(cluster)} --data no/where")
    pathlib.Path("a-file").write_text("text")
    refused(1, "a-file", f"{serve(cluster)} --data a-file")
    refused(1, "tiny.*disk is full.*free some space", f"{serve(cluster)} --data tiny",
            env=Disk(size_bytes=256 << 10).attach(cluster.dir / "tiny"))
    os.mkdir("locked")
    mounting = "unshare", "--map-root-user", "--mount", "sh", "-c", 'mount -t tmpfs -o ro none locked && exec "$@"', "-"
    if run(*mounting, "true", status=None).returncode:
        print("skipped: a read-only directory, because this user may not mount one")
        return
    said = run(*mounting, SKEIN, *serve(cluster).split(), "--data", "locked/data", status=1).stderr
    assert re.search("locked.*[Rr]ead-only", said), said


def clients(cluster):
    metrics = cluster.address(2)
    cluster.start(1, "--metrics", metrics)
    cluster.await_ready(1)
    at = f"--connect {cluster.address(1)} --timeout-ms {PATIENCE * 1000}"
    for line, printed in (("set k 'v 1'", "OK"), ("get k", "v 1"), ("del absent k", "1"), ("set kept yes", "OK"),
                          ("get --read-level follower kept", "yes"), ("get --read-level stale:500 kept", "yes")):
        assert skein(f"{line} {at}").stdout == printed + "\n", line
    assert "(nil)" in skein(f"get {at} absent", status=2).stderr
    refused(1, "REFUSED", f"get {at} --read-level lease kept")
    # A script can repeat a change that is already made.
    says("done: node 1 leads", f"cluster transfer 1 --wait {at}", env={"SKEIN_DATA": cluster.dir})
    says("leader", f"status {at}")
    says('"role": "leader"', f"status {at} --json")

    for form in ("prometheus", "openmetrics", "json", "csv", "influx"):
        says("skein_wal_syncs", f"metrics --connect {metrics} --format {form}")
    says(r'^skein_kv_commands_total\{command="set"\} 2$', f"metrics --connect {metrics}")
    skein("metrics", env={"SKEIN_CONNECT": cluster.address(8, 9), "SKEIN_METRICS": metrics})
    for line, text in ("api get-cluster --field leader", "^1$"), ("events --no-follow", "leader.elected"), ("top --once", "leader"):
        says(text, line, env={"SKEIN_CONNECT": cluster.address(1)})
    refused(1, "skein serve --metrics", f"metrics --connect {cluster.peer(1)}")

    assert cluster.ask(1, "CONFIG SET loglevel info,kv=debug") == "OK"
    assert cluster.ask(1, "CONFIG GET loglevel")[1] == "info,kv=debug"
    cluster.logged(1, 'kv "log levels changed"')
    assert f"--data\0{cluster.data(1)}" in pathlib.Path(f"/proc/{cluster.processes[1].pid}/cmdline").read_text()


def what_another_node_has(cluster):
    cluster.start(1)
    cluster.await_ready(1)
    data = cluster.data(1)
    refused(1, str(cluster.base + 1), f"serve --node 1 --peers 1={cluster.peer(2)} --listen {cluster.address(1)} --data a")
    refused(1, str(cluster.base + 101), f"{serve(cluster)} --data b")
    refused(1, f"{data}.*(use|process)", f"{serve(cluster, 3)} --data {data}")
    cluster.stop(1)
    refused(1, f"{data}.*(cluster|belongs)", f"{serve(cluster)} --cluster other --data {data}")
    refused(1, f"{data}.*(node|belongs)", f"serve --node 2 --listen 127.0.0.1:0 --peers {cluster.peers(1, 2)} --data {data}")


def a_measured_disk(cluster):
    refused(1, "no/such.*No such file", "iotune --dir no/such")
    os.mkfifo("pipe")
    refused(1, "pipe is a device or a pipe.*name a file", "iotune --dir . --seconds 1 --out pipe")
    assert pathlib.Path("pipe").is_fifo()
    pathlib.Path("wrong").write_text("reads = 1\n")
    refused(1, "io-properties.*line 1", f"{serve(cluster)} --data x --io-properties wrong")
    refused(1, "io-properties.*No such file", f"{serve(cluster)} --data x --io-properties absent")
    skein("iotune --dir . --out disk --file-bytes 16M --seconds 1")
    assert re.search(r"^write_iops = [1-9]\d* ", pathlib.Path("disk").read_text(), re.M)
    assert not os.path.exists("skein-iotune.tmp")
    cluster.start(1, "--io-properties", "disk")
    cluster.logged(1, "disk limited")
    cluster.await_serving(1)


def the_log(cluster):
    for turn in range(2):
        cluster.start(1)
        cluster.set_keys(1, {"turn": turn})
        cluster.stop(1)
    refused(1, "there is no log here", "log verify .")
    says("^whole", "log verify 1")
    says("^ +1 +term 1 +(command|config)", "log inspect 1/wal --entries")
    flip(min(cluster.data(1).glob("wal/*.wal")), 4200)
    advice = says("^damaged; its peers.*byte 4096", "log verify 1", status=2)
    assert "start the node while its peers run" in advice and "move the data directory" not in advice, advice
    says('"verdict":"repairable"', "log verify 1 --json", status=2)


def the_simulator(_):
    refused(73, "--html: nowhere/page: .*can be written", "sim --seed 1 --html nowhere/page")
    refused(73, "--html: /dev/full: .*can be written", "sim --seed 1 --seconds 1 --html /dev/full")
    # Clients that think for 10 s do too little, which fails most seeds.
    idle = "--seconds 1 --clients 1 --set think-ms=10000"
    seed = re.search(r"^seed (\d+): liveness", skein(f"sim --seeds 20 --first --jobs 1 {idle}", status=2).stdout, re.M)[1]
    shrunk = skein(f"sim --seed {seed} {idle} --shrink --json", status=2).stdout
    assert re.fullmatch(rf'\{{"seed":{seed},"verdict":"liveness",.*"replay":"skein sim --seed {seed} [^"]*think-ms=10000"\}}\n',
                        shrunk)
    hunt = skein("sim --hunt 1000 --first --jobs 1 --start 1 --kinds plain --set think-ms=10000", status=2).stdout
    reason, replay = (re.search(f"^{start}(.+)", hunt, re.M)[1] for start in (r"FAILED \([^)]*\)", "  replay: skein "))
    assert reason in skein(replay, status=2).stdout
    hunt = skein("sim --hunt 1000 --first --jobs 1 --start 1 --everything --set think-ms=10000", status=2).stdout
    assert re.search("^  replay: skein sim .*--everything", hunt, re.M), hunt
    # The kernel ends this run after its second of processor time.
    crashed = run("prlimit", "--core=0", "--cpu=1", SKEIN, "sim", "--seed", 1, "--seconds", 3000, status=3).stdout
    assert "seed 1: crashed: ended by signal" in crashed and "replay: skein sim --seed 1 --seconds 3000\n" in crashed


def a_disk_fills_without_a_reserve(cluster):
    cluster.flags += "--checkpoint-log-bytes", "64G", "--disk-reserve-bytes", 0
    cluster.start(1, disk=Disk(size_bytes=6 << 20))
    cluster.await_ready(1)
    stored = {}
    with contextlib.suppress(ConnectionError):
        while cluster.ask(1, "SET", len(stored), VALUE) == "OK":
            stored[len(stored)] = VALUE
            assert len(stored) < 200, "a full disk takes every write"
    assert re.search("disk is full.*free some space", cluster.last_words(1))
    cluster.start(1, disk=Disk(size_bytes=24 << 20))
    cluster.check_keys(1, stored)


def no_space_for_a_checkpoint(cluster):
    """The node serves on and says so once. With space it succeeds by itself."""
    cluster.start(1, "--checkpoint-interval-ms", 200, "--disk-reserve-bytes", 0, "--history-ms", 0,
                  disk=(disk := Disk(size_bytes=8 << 20)))
    cluster.await_ready(1)
    assert cluster.ask(1, "SETRANGE large 10000000 x") == 10000001
    cluster.logged(1, "no checkpoint can be written.*ENOSPC")
    assert cluster.ask(1, "SET more 1") == "OK"
    disk.change(size_bytes=1 << 30)
    cluster.logged(1, "checkpoints succeed again")
    assert cluster.log(1).count("no checkpoint can be written") == 1


run_cases([command_lines, failures_are_no_verdicts, bad_directories, clients, what_another_node_has, a_measured_disk,
           the_log, the_simulator, a_disk_fills_without_a_reserve, no_space_for_a_checkpoint],
          sys.argv[2:], lambda: Cluster(SKEIN, 1, "--tick-ms", 10, started=False))
