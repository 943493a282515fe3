#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the files in deploy/ do what they say.

    recipes_test.py SKEIN SCENARIO

The machines are the network namespaces of serve_test.py. A small stand-in takes the place of
kubectl, and runs what the real manifests name.
"""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

import serve_test
from serve_test import SKIP, SMALL, TOP, Node, name_server, skein, until

KUBECTL = """case $1 in
get) cat "$SCRATCH/replicas" ;;
scale) echo "$5" >"$SCRATCH/replicas" && kill "$(cat "$SCRATCH/skein-$5.pid")" ;;
wait) flock "$SCRATCH/n$((${4#pod/skein-} + 1))/skein-node/LOCK" true ;;
exec) pod=$((${2#skein-} + 1)) && shift 3 && exec nsenter --net="/run/netns/n$pod" "$@" ;;
*) exit 64 ;;
esac
"""


def need(*programs):
    if not all(map(shutil.which, programs)):
        sys.exit(SKIP)


def install(**scripts):
    folder = pathlib.Path("bin").absolute()
    folder.mkdir()
    (folder / "skein").symlink_to(skein)
    for name, text in scripts.items():
        (folder / name).write_text(f"#!/bin/sh -e\nTOP='{TOP}' SCRATCH='{os.getcwd()}' "
                                   f"SMALL='{' '.join(SMALL)}'\n{text}")
        (folder / name).chmod(0o755)
    os.environ["PATH"] = f"{folder}:{os.environ['PATH']}"


def run(*argv, **options):
    done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=400, check=False, **options)
    assert done.returncode == 0, done.stdout
    return done.stdout


def manifest(name):
    try:
        import yaml
    except ImportError:
        sys.exit(SKIP)
    return list(yaml.safe_load_all((TOP / "deploy" / name).read_text()))


def of_kind(documents, kind):
    return next(one for one in documents if one["kind"] == kind)


def test_manifests():
    for service in manifest("compose.yaml")[0]["services"].values():
        assert service["restart"] in ("always", "unless-stopped")
    plain, secure = manifest("kubernetes.yaml"), manifest("kubernetes-tls.yaml")
    template = of_kind(plain, "StatefulSet")["spec"]["template"]
    [rule] = template["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert rule == {"topologyKey": "kubernetes.io/hostname",
                    "labelSelector": {"matchLabels": template["metadata"]["labels"]}}

    def without_tls(value):
        """The two manifests must not drift apart in anything else."""
        if isinstance(value, dict):
            return {key: without_tls(inner) for key, inner in value.items() if key != "scheme"}
        if isinstance(value, list):
            return [without_tls(inner) for inner in value
                    if not re.search("^--(listen|allow-plaintext|.*tls)|^(SKEIN_TLS_|tls$)",
                                     inner.get("name", "") if isinstance(inner, dict) else str(inner))]
        return value
    assert without_tls(plain) == without_tls(
        [one for one in secure if one["kind"] not in ("CronJob", "PersistentVolumeClaim")])


def variables(container):
    return {one["name"]: one["value"] for one in container["env"]}


def test_kubernetes_tls():
    """Five pods form a cluster, are backed up, and are scaled down to three."""
    need("openssl", "curl", "flock")
    documents = manifest("kubernetes-tls.yaml")
    [container] = of_kind(documents, "StatefulSet")["spec"]["template"]["spec"]["containers"]
    [job] = of_kind(documents, "CronJob")["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
    name_server("--host-record=skein.test,10.9.0.12",
                *(f"--host-record=skein-{i}.skein-peers.test,10.9.0.{11 + i}" for i in range(5)))
    install(kubectl=KUBECTL)
    os.makedirs("/run/secrets/skein")
    os.mkdir("/run/secrets/skein-tls")
    pathlib.Path("/run/secrets/skein/cluster").write_text(serve_test.SECRET)
    pathlib.Path("/run/secrets/skein/password").write_text("sesame")
    page = (TOP / "docs/store/deployment.md").read_text()
    run("sh", "-ec", "".join(re.findall(r"^    openssl req (?:.*\\\n)*.*\n", page, re.M)),
        cwd="/run/secrets/skein-tls")
    os.environ.update(variables(container))
    nodes = [Node(i, [*container["args"], *SMALL, "--shards=1"], program=[skein]) for i in range(1, 6)]
    for i, node in enumerate(nodes):
        pathlib.Path(f"skein-{i}.pid").write_text(str(node.process.pid))
        for probe in (container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")):
            url = f"{probe['scheme'].lower()}://{node.ip}:7201{probe['path']}"
            until(url, lambda url=url: serve_test.succeeds(nodes[0], "curl", "-fk", "--noproxy", "*", url))
    assert "requires TLS" in nodes[0].call("PING")

    def in_pod(*words):
        return run("kubectl", "exec", "skein-0", "--", "skein", *words)

    def roles():
        return [member["role"] for member in json.loads(in_pod("cluster", "members", "--json"))["members"]]

    in_pod("set", "greeting", "hello")
    os.mkdir("backups")
    pathlib.Path("backups/old.snap").touch()
    os.utime("backups/old.snap", (0, 0))
    run(*job["command"], cwd="backups", env={"PATH": os.environ["PATH"], **variables(job)})
    [backup] = pathlib.Path("backups").iterdir()
    assert b"greeting" in backup.read_bytes()

    until("five members", lambda: len(roles()) == 5)
    in_pod("cluster", "rebalance", "--partitions", "2", "--replicas", "3")
    pathlib.Path("replicas").write_text("5")
    assert subprocess.run([TOP / "deploy/scale-down", "2"], capture_output=True, check=False).returncode == 64
    run(TOP / "deploy/scale-down", "3")
    until("three voters", lambda: roles() == ["voter"] * 3)
    assert [node.process.poll() for node in nodes] == [None, None, None, 0, 0]
    assert in_pod("get", "greeting").strip() == "hello"


sys.exit(serve_test.main(globals()))
