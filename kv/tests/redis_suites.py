#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: each test that ships with a client library and passes on Redis 8.8 also passes through a
follower of three nodes, unless it is listed below. Installs the library and that Redis.

    kv/tests/redis_suites.py SKEIN redis-py|go-redis [--partitions N] [ARGUMENT of the suite's runner ...]

Tests of modules and of replication do not count, and those that need several servers (Redis Cluster,
Sentinel, rings) or a TLS port do not run. The suites dial fixed ports and other hosts, so each
run has a network namespace of its own with only loopback.
"""
import collections
import fcntl
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from xml.etree import ElementTree

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import Servers, need, skip, until

ROOT = pathlib.Path(__file__).resolve().parents[2]
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache"), "skein")
REDIS = "8.8.0"
REDIS_PY, GO_REDIS = "8.2.1", "github.com/redis/go-redis/v9@v9.24.1"
PYTEST = ("pytest==8.4.2", "pytest-asyncio==1.2.0", "pytest-timeout==2.4.0", "packaging==25.0", "PyJWT==2.10.1")
PY_FILES = ("cache", "commands", "connection", "connection_pool", "encoding", "function", "hash", "lock",
            "monitor", "pipeline", "pubsub", "scripting")
PORT = 6379  # both suites have it built in
# Why a test may fail, by a pattern for its name and reason. The manual has each of these.
EXPECTED = {
    "arrays": r"^Array Commands|unknown command '(?i:ar[a-z]+)'",
    "other commands that are left out": r"unknown command '(?i:hotkeys|migrate|debug|lolwut|shutdown|bgrewriteaof)'",
    "subcommands that are left out": r"unknown subcommand 'NO-TOUCH'|test_memory_malloc_stats",
    "fewer commands than Redis has": r"test_command_list\b",
    "BGSAVE": r"writes no dump\.rdb",
    "the last digits of a stored distance": r"test_geo\w+store_dist failure: AssertionError",
    "error codes that a script invents": r"errorstat_",
    "READONLY sets the read level": r"test_readonly_invalid_cluster_state",
    "SLOWLOG names the cause": r"test_slowlog_get .*\(cause=",
    "MONITOR needs the right to all keys": r"'monitor' command: it needs access to all keys",
    "OBJECT keeps no record of use": r"OBJECT knows ENCODING",
    "CONFIG SET of a fixed setting": r"can't set immutable config",
    "SAVE with partitions": r"should Save\b|test_save\b",
    "events about hash fields": r"subkey.*Invalid event class",
}
# A test is of modules or replication if its name has a word for them, or names one of their commands.
NOT_COUNTED = re.compile(r"(?<![a-z])(?i:module|replica|slave|failover)|test_p?sync$|should Wait(AOF)?\b")
UNSHARE = ["unshare", "--net", *(["--map-root-user"] if os.getuid() else [])]


def output(*words, **options):
    done = subprocess.run(words, stdout=subprocess.PIPE, text=True, check=False, **options)
    if done.returncode:
        sys.exit(done.returncode)
    return done.stdout.strip()


def fetch_redis_py():
    """Returns the folder of the suite and the commands that run it, to which a report's path is appended."""
    python = output(ROOT / "tools/python-env", *PYTEST) + "/python"
    folder = CACHE / f"redis-py-{REDIS_PY}"
    with open(f"{folder}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
                output(python, "-m", "pip", "download", "--quiet", "--disable-pip-version-check", "--no-deps",
                       "--no-binary", "redis", f"redis=={REDIS_PY}", cwd=scratch)
                with tarfile.open(f"{scratch}/redis-{REDIS_PY}.tar.gz") as archive:
                    archive.extractall(scratch)
                os.rename(f"{scratch}/redis-{REDIS_PY}", folder)
    pytest = [python, "-m", "pytest", "-q", "--tb=native", "-p", "no:cacheprovider", "--timeout=120",
              "-o", "filterwarnings=", "-k", "not SentinelCache"]
    wanted = "not onlycluster and not redismod and not replica and not ssl"
    # A test with a timeout of its own ends the whole process if it hangs, as some do on a busy machine.
    return str(folder), [
        [*pytest, "-m", f"{wanted} and not timeout", *(f"tests/test_{name}.py" for name in PY_FILES), "--junit-xml"],
        [*pytest, "-m", f"{wanted} and timeout", "tests/test_pubsub.py", "--junit-xml"]]


def await_subscriptions(path):
    """Makes five specs read the confirmation of their subscription before they rely on it.

    As shipped, they wait 10 ms or not at all. With partitions, SUBSCRIBE first asks the other nodes.
    """
    confirm = "Expect(pubsub.Receive(ctx)).To(BeAssignableToTypeOf(&redis.Subscription{}))\n"
    places = r"time\.Sleep\(10 \* time\.Millisecond\)|(?=ch := pubsub\.Channel\(\)\s+bigVal)"
    text, count = re.subn(places, confirm, path.read_text())
    assert count == 5, f"{path.name} has changed"
    path.write_text(text)


def fetch_go_redis():
    """Only the Ginkgo specs run: the package's other tests are mostly of the client alone."""
    need("go")
    folder = json.loads(output("go", "mod", "download", "-json", GO_REDIS, cwd="/"))["Dir"]
    program = CACHE / f"go-redis-{GO_REDIS.split('@')[1]}-confirmed.test"
    if not program.exists():
        with tempfile.TemporaryDirectory() as scratch:
            source = shutil.copytree(folder, pathlib.Path(scratch, "source"), copy_function=shutil.copyfile)
            await_subscriptions(source / "pubsub_test.go")
            output("go", "test", "-c", "-vet=off", "-gcflags=-N -l", "-o", f"{program}.{os.getpid()}", cwd=source)
        os.rename(f"{program}.{os.getpid()}", program)
    # -test.short gives the specs of races fewer rounds.
    # With RE_CLUSTER the suite expects one address, and does not set up replicas and Sentinels.
    # The skipped specs of expiry allow 100 ms for several commands; redis-py checks those by outcome.
    return folder, [["env", "RE_CLUSTER=true", f"REDIS_VERSION={REDIS.rpartition('.')[0]}", str(program),
                     "-test.run=^TestGinkgoSuite$", "-test.short", "-ginkgo.seed=1", "-ginkgo.no-color",
                     "-ginkgo.skip-file=/(osscluster|sentinel|ring|tls|tls_cluster)_test.go",
                     "-ginkgo.skip-file=/(json|search|timeseries|probabilistic|vectorset)[a-z_]*_test.go",
                     "-ginkgo.skip=cluster races", "-ginkgo.skip=keys should (PExpire|PExpireAt|PTTL)$",
                     "-ginkgo.junit-report"]]


class Nodes(Servers):
    """Node 1 has the suites' port."""

    def __init__(self, skein, count, flags):
        super().__init__(skein, count, "--redis-mode", "standalone", "--redis-version", REDIS, *flags)
        self.base = PORT - 1

    def node_1_follows(self):
        if self.leading() != 1:
            return True
        self.client(1)("SKEIN", "TRANSFER", 2)
        return False


def run_in_namespace(server, program, flags, folder, commands, reports, *arguments):
    links = json.loads(output("ip", "-json", "link"))
    assert not any("UP" in link["flags"] for link in links), "this is not a new network namespace"
    output("ip", "link", "set", "lo", "up")
    with Nodes(program, 3 if server == "skein" else 0, json.loads(flags)) as servers:
        if server == "skein":
            until(servers.node_1_follows, "node 1 follows")
            until(lambda: "--partitions" not in flags or re.search(
                rb"settled:1\s+policy_partitions:[1-9]", servers.client()("SKEIN", "PARTITIONS")), "the map has settled")
        else:
            servers.base = PORT - 200
            servers.start_redis(program)
        for number, command in enumerate(json.loads(commands)):
            subprocess.run([*command, f"{reports}/{server}-{number}.xml", *arguments], cwd=folder, check=False)
        ended = [name for name, process in servers.processes.items() if process.poll() is not None]
        for name in ended:
            print(pathlib.Path(servers.dir, f"{name}.log").read_text()[-4000:])
        assert not ended, f"{server} has ended: {ended}"


def read_reports(folder, server):
    """Maps (group, name) to None for a test that passed, and otherwise to the reason."""
    results = {}
    reports = [ElementTree.parse(path) for path in sorted(pathlib.Path(folder).glob(f"{server}-*.xml"))]
    for case in (case for report in reports for case in report.iter("testcase")):
        name, group = case.get("name"), case.get("classname")
        if group == "go-redis":
            if not name.startswith("[It] "):
                continue
            name = name.removeprefix("[It] ")
            group = name.split()[0]
        else:
            _, group, *classes = group.split(".")
            name = ".".join([*classes, name])
        bad = next((child for child in case if child.tag in ("failure", "error", "skipped")), None)
        while (group, name) in results:
            name += "'"
        results[group, name] = None if bad is None else f"{bad.tag}: {bad.get('message') or bad.text}"
    return results


def compare(library, baseline, results):
    passing = [test for test, reason in baseline.items() if reason is None]
    counted = [test for test in passing if not NOT_COUNTED.search(test[1])]
    failed = [test for test in counted if results.get(test, "did not run")]
    causes = collections.Counter()
    for test in sorted(failed):
        reason = " ".join(results.get(test, "did not run").split())
        cause = next((cause for cause, pattern in EXPECTED.items() if re.search(pattern, f"{test[1]} {reason}")), None)
        causes[cause] += 1
        if not cause:
            print("failed:", *test, "\n   ", reason[:900])
    for cause, count in causes.items():
        print(f"{count} failed: {cause or 'NOT EXPECTED'}")
    totals, losses = (collections.Counter(group for group, _ in tests) for tests in (counted, failed))
    for group, total in sorted(totals.items()):
        print(f"{group}: {total - losses[group]} of {total}")
    assert counted, "no test passed on Redis"
    share = 1 - len(failed) / len(counted)
    print(f"{library}: {len(counted) - len(failed)} of the {len(counted)} tests that pass on Redis {REDIS} "
          f"pass ({share:.2%}); {len(passing) - len(counted)} more are of modules or replication")
    return not causes[None]


def main(skein, library, *arguments):
    flags = arguments[:2] if arguments[:1] == ("--partitions",) else ()
    arguments = arguments[len(flags):]
    need("ip", "unshare")
    if subprocess.run([*UNSHARE, "true"], check=False).returncode:
        skip("this user may not create namespaces")
    redis = output(ROOT / "tools/conda-env", f"redis-server={REDIS}") + "/redis-server"
    folder, commands = {"redis-py": fetch_redis_py, "go-redis": fetch_go_redis}[library]()
    settings = ("SKEIN_", "OTEL_", "REDIS_", "RE_", "PYTHONDONTWRITEBYTECODE")
    environment = {k: v for k, v in os.environ.items() if not k.startswith(settings)}
    with tempfile.TemporaryDirectory() as scratch:
        runs = {}
        for server, program in (("redis", redis), ("skein", os.path.abspath(skein))):
            with open(f"{scratch}/{server}.log", "w") as log:
                runs[server] = subprocess.Popen(
                    [*UNSHARE, sys.executable, __file__, "--inside", server, program, json.dumps(flags), folder,
                     json.dumps(commands), scratch, *arguments], env=environment, stdout=log, stderr=log)
        for server, status in [(server, run.wait()) for server, run in runs.items()]:
            if status or not os.path.exists(f"{scratch}/{server}-0.xml"):
                sys.exit(pathlib.Path(scratch, f"{server}.log").read_text()[-8000:])
        if not compare(library, read_reports(scratch, "redis"), read_reports(scratch, "skein")):
            sys.exit("FAULT: a test fails that is not listed")


if __name__ == "__main__":
    if sys.argv[1] == "--inside":
        run_in_namespace(*sys.argv[2:])
    else:
        main(*sys.argv[1:])
