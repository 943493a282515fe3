#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the commands on the manual's pages for emergencies get a cluster out of each emergency.

    emergency_test.py SKEIN recovery|undo|crashes|full|disks|lost_majority|lost_cluster|partitions

Each scenario sets up the cluster of secure-cluster.md on the machines of guide_test.py, causes the
failure, and runs the page's blocks unchanged.
"""
import contextlib
import os
import pathlib
import re
import shutil
import signal
import ssl
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import Client, until
from harness.disk import flip, library
import guide_test
import serve_test
from serve_test import SMALL, TOP, sh

ADMIN = pathlib.Path("skein-admin")
KEYS = {f"user:{i}": f"value-{i}" for i in range(200)}
# What systemd does for a node that fails.
SUPERVISE = """#!/bin/sh
trap 'kill $child; wait; exit' TERM
while :; do "$@" & child=$!; echo $child >/run/child-of-$$; wait $child && exit; sleep 0.1; done
"""
CA_SETTINGS = f"""[ca]
certificate = {ADMIN}/ca.pem
private_key = {ADMIN}/ca.key
database = issued
new_certs_dir = .
rand_serial = yes
unique_subject = no
default_md = default
copy_extensions = copy
policy = names
[names]
commonName = supplied
"""


def shell(commands, check=True):
    """A new shell on the workstation, whose operator confirms every plan."""
    enter = "cd skein-admin\n" * ADMIN.exists()
    done = subprocess.run(["sh", "-ec", enter + commands], input="yes\n", stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, env={"PATH": os.environ["PATH"]},
                          timeout=300, check=False)
    assert done.returncode == 0 or not check, f"{commands}\n{done.stdout}"
    return done.stdout


def blocks(page):
    return re.findall(r"^```sh\n(.*?)^```", (TOP / "docs/store" / page).read_text(), re.M | re.S)


def printed(output, *patterns):
    assert all(re.search(pattern, output) for pattern in patterns), f"{patterns} are not all in:\n{output}"


def await_status(pattern):
    until(lambda: re.search(pattern, shell("sleep 0.3; skein status", check=False)), f'the status has "{pattern}"')


def await_health():
    await_status("health: ok; failures tolerated: 1")


@contextlib.contextmanager
def connect(node, *login):
    tls = ssl.create_default_context(cafile=ADMIN / "ca.pem")
    with Client(7001, host=f"10.9.0.{10 + node}", seconds=60, tls=tls, tls_name=f"db{node}") as client:
        reply = client("AUTH", *(login or [(ADMIN / "admin.password").read_text().strip()]))
        if reply != "OK":
            raise ConnectionRefusedError(reply)
        yield client


def ask(node, *words):
    with connect(node) as client:
        return client(*words)


def write(keys):
    with connect(1) as client:
        assert set(client.pipeline([("SET", *pair) for pair in keys.items()])) == {"OK"}


def expect(node, keys=KEYS):
    """Where the node has a replica, that is what answers."""
    def has_them():
        with connect(node) as client:
            client("SKEIN", "READ", "FOLLOWER")
            return client("MGET", *keys) == list(keys.values())
    until(has_them, f"db{node} has the keys")


def data(node):
    return pathlib.Path(f"/var/lib/skein/{node}")


def systemctl(action, *nodes):
    shell("\n".join(f"ssh root@db{node} systemctl {action} skein@{node}" for node in nodes))


def process_of(node):
    """The node itself, which may run under a supervisor."""
    pid = pathlib.Path(f"/run/skein@{node}.pid").read_text().strip()
    child = pathlib.Path(f"/run/child-of-{pid}")
    return int(child.read_text() if child.exists() else pid)


def kill(*nodes):
    for node in nodes:
        file = pathlib.Path(f"/run/skein@{node}.pid")
        for pid in dict.fromkeys([int(file.read_text()), process_of(node)]):
            os.kill(pid, signal.SIGKILL)
        file.unlink()
        sh(f"flock {data(node)}/LOCK true")


def lose(*nodes):
    kill(*nodes)
    for node in nodes:
        shutil.rmtree(data(node))
        sh(f"ip -n n{node} link set eth down")


def run_under(command):
    """From their next start on, the nodes run under this command."""
    for node in (1, 2, 3):
        pathlib.Path(f"n{node}/limits").write_text(command)


def prepare(count=3, flags=SMALL):
    guide_test.prepare_machines(count, flags=flags)
    scripts = {"supervise": SUPERVISE, "journalctl": f'#!/bin/sh\ntail -n "$4" "{os.getcwd()}/n${{2#*@}}/log"\n'}
    for name, text in scripts.items():
        pathlib.Path("bin", name).write_text(text)
        pathlib.Path("bin", name).chmod(0o755)


def start():
    for block in blocks("secure-cluster.md")[:2]:
        shell(block)
    await_health()
    write(KEYS)


def expire_certificates():
    """Gives the running nodes certificates that last a few seconds, because they load no expired one."""
    pathlib.Path("ca.conf").write_text(CA_SETTINGS)
    pathlib.Path("issued").touch()
    for node in (1, 2, 3):
        secrets, served = ADMIN / f"{node}.secrets", f"/run/credentials/skein@{node}.service/secret_tls.pem"
        sh(f"openssl req -new -key {secrets}/tls.key -subj /CN=db{node} -addext subjectAltName=DNS:db{node} -out csr")

        def has_expired(node=node, secrets=secrets, served=served):
            end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + 3))
            sh(f"openssl ca -batch -notext -config ca.conf -name ca -in csr -enddate {end} -out {secrets}/tls.pem")
            shutil.copy(secrets / "tls.pem", served)
            time.sleep(4)
            try:
                ask(node, "PING")
            except ssl.SSLCertVerificationError as error:
                return "expired" in str(error)
            return False
        until(has_expired, f"the certificate of db{node} has expired")


def test_recovery():
    look, start_node, raise_rate, renew, fetch_password, move_data = blocks("recovery.md")
    prepare()
    start()
    kill(2)
    await_status("warning: node 2")
    printed(shell(look), "health: degraded", "dashboard")
    write({"missed": "yes"})
    shell(start_node)
    expect(2, {"missed": "yes"})

    # At this rate the snapshot would take an hour.
    write({"large": os.urandom(2 << 20).hex()})
    shell("skein cluster set snapshot-bytes-per-second 1K")
    for node in (1, 3):
        shell(f"skein api compact-log --connect db{node}:7201")
    kill(2)
    shutil.rmtree(data(2))
    shell(start_node)
    await_status("send to node 2")
    shell(raise_rate)
    await_health()
    expect(2)

    expire_certificates()
    shell(renew)
    await_health()
    expect(1)

    shutil.copy(ADMIN / "ca.pem", "ca.pem")
    shutil.rmtree(ADMIN)
    shell(fetch_password)
    shell(move_data)
    assert (ADMIN / "ca.pem").read_text() != pathlib.Path("ca.pem").read_text()
    expect(3)


def test_undo():
    undo, = blocks("undo.md")
    prepare()
    start()
    assert ask(1, "DEL", *KEYS) == len(KEYS)
    later = {"user:7": "written since"}
    write(later)
    shell(undo)
    expect(2, KEYS | later)


def halt_all(name):
    """Commits a transaction, and restarts the nodes with too little memory to apply it again."""
    with connect(1) as client:
        commands = [("SETRANGE", f"big-{i}", 15_000_000, "x") for i in range(14)]
        reply = client.pipeline(["MULTI", *commands, ("SET", name, "yes"), "EXEC"])[-1]
        assert reply[-1] == "OK", reply
    for node in (1, 2, 3):
        expect(node, {name: "yes"})
    kill(1, 2, 3)
    run_under("supervise prlimit --core=0 --data=200000000:")
    systemctl("start", 1, 2, 3)
    await_status("(?s)" + "".join(f"(?=.*node {node} has halted)" for node in (1, 2, 3)))
    run_under("")


def test_crashes():
    shut_out, retry, recover = blocks("crashes.md")
    prepare(flags=[*SMALL, "--checkpoint-log-bytes", "1G", "--history-ms", "0", "--command-timeout-ms", "60000"])
    run_under(f"supervise prlimit --core=0 env LD_PRELOAD={library('fatal_sinh')}")
    start()
    assert ask(1, "ACL", "SETUSER", "shop", "on", ">secret", "~*", "+@all") == "OK"
    shell("skein cluster transfer 2")
    with contextlib.suppress(ConnectionError, ssl.SSLError), connect(2, "shop", "secret") as client:
        raise AssertionError(client("EVAL", "return math.sinh(1)", 0))
    await_status("node 2 crashed")
    printed(shell(shut_out), "eval.* user shop", "OK")
    assert ask(1, "AUTH", "shop", "secret").startswith("WRONGPASS")

    await_health()
    halt_all("left out")
    printed(shell(recover), 'setrange "big-13"')
    expect(2, KEYS | {"left out": None})

    await_health()
    halt_all("retried")
    for node in (1, 2, 3):
        sh(f"prlimit --pid {process_of(node)} --data=unlimited:")
    printed(shell(retry), "tries entry")
    expect(2, KEYS | {"retried": "yes"})


def test_full():
    raise_limit, slow_log = blocks("full.md")
    prepare(flags=["--segment-bytes", "1M"])
    data(2).mkdir(parents=True)
    sh(f"mount -t tmpfs -o size=100M none {data(2)}")
    start()
    shell("skein cluster set maxmemory 2M")
    until(lambda: ask(1, "APPEND", "large", "x" * 1_000_000) and str(ask(1, "SET", "a", "b")).startswith("OOM"),
          "memory is short")
    await_status("memory")
    printed(shell(raise_limit), r"node \d.*memory")
    until(lambda: ask(1, "SET", "a", "b") == "OK", "writes resume")

    filler = data(2) / "another-program"
    sh(f"fallocate -l {shutil.disk_usage(data(2)).free - (8 << 20)} {filler}")
    until(lambda: ask(1, "SET", "a", "b").startswith("NOSPACE"), "disk space is short")
    await_status("node 2.*disk")
    assert ask(1, "DEL", "large") == 1
    filler.unlink()
    until(lambda: ask(1, "SET", "a", "b") == "OK", "writes resume")

    assert ask(1, "EVAL", "while os.clock() < 0.05 do end return 1", 0) == 1
    printed(shell(slow_log), "os.clock", "cause=")
    expect(2)


def change_memory(node, old, new):
    pid = process_of(node)
    with open(f"/proc/{pid}/mem", "r+b", buffering=0) as memory:
        for span in re.findall(r"^(\w+)-(\w+) rw-p", pathlib.Path(f"/proc/{pid}/maps").read_text(), re.M):
            begin, end = (int(address, 16) for address in span)
            for offset in range(begin, end, 1 << 20):
                try:
                    piece = os.pread(memory.fileno(), min(1 << 20, end - offset), offset)
                except OSError:
                    continue  # a stack's guard page, or a mapping that has just gone
                for found in re.finditer(old, piece):
                    os.pwrite(memory.fileno(), new, offset + found.start())


def test_disks():
    stop, empty, compare = blocks("disks.md")
    prepare()
    start()
    expect(2)
    assert ask(2, "SAVE") == "OK"
    for checkpoint in data(2).glob("checkpoint-*.skc"):
        flip(checkpoint, 5000)
    printed(shell(stop, check=False), "checkpoint.*(corrupt|damaged)")

    # With a second node away, the block must leave the directory alone.
    systemctl("stop", 3)
    shell(empty, check=False)
    assert (data(2) / "identity").exists()
    systemctl("start", 3)
    shell("skein cluster can-stop 2 --wait")
    shell(empty)
    await_health()
    expect(2)

    # The value is made by the replicas, so no log entry or buffer has it.
    shell("skein cluster transfer 1")
    assert ask(1, "SET", "rot", "sound-") == "OK" and ask(1, "APPEND", "rot", "memory") == 12
    expect(3, {"rot": "sound-memory"})
    change_memory(3, b"sound-memory", b"wrong-memory")
    printed(shell(compare, check=False), "node 3")
    expect(3, KEYS | {"rot": "sound-memory"})


def test_lost_majority():
    recover, _ = blocks("lost-cluster.md")
    prepare(5)
    start()
    expect(1)
    lose(2, 3)
    shell(recover)
    await_health()
    expect(5)


def test_lost_cluster():
    _, restore = blocks("lost-cluster.md")
    prepare(6)
    start()
    shutil.copy("rclone.conf", ADMIN)
    shell(next(block for block in blocks("secure-cluster.md") if "skein setup backups" in block))
    lose(1, 2, 3)
    shell(restore)
    await_health()
    expect(6)


def test_partitions():
    recover, restore_in_steps, delete_damaged = blocks("partitions-recovery.md")
    prepare()
    start()
    shell("skein cluster rebalance --partitions 4 --replicas 3; skein backup save today.snap")
    systemctl("stop", 2)
    segments = sorted(data(2).glob("partitions/log.0/*.wal"))
    flip(segments[0], 5000)
    systemctl("start", 2)
    until(lambda: list(data(2).rglob("*.damaged")), "the log is quarantined")
    await_health()
    shell(delete_damaged)
    assert not list(data(2).rglob("*.damaged"))
    expect(2)

    write({"later": "yes"})
    shell(restore_in_steps)
    expect(3, KEYS | {"later": None})

    # With two replicas of each partition, one lost node costs some of them their majority.
    lose(3)
    await_status("health: unavailable")
    shell(recover)
    expect(1)
    write({key: "recovered" for key in KEYS})


if __name__ == "__main__":
    sys.exit(serve_test.main(globals()))
