#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: Helm installs the chart into real Kubernetes, and its pods go through a cluster's life there
without losing an acknowledged write.

    kubernetes_test.py api                 only the control plane
    kubernetes_test.py pods [IMAGE.tar]    also a kubelet under QEMU; it needs root, and by default
                                           builds the package and the image

With the path of skein-etcd in SKEIN_ETCD, that is Kubernetes' own store. The test then only kills its
nodes in turn, and pods must go on being scheduled.
"""
import base64
import contextlib
import json
import os
import pathlib
import re
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time

import control_plane
import yaml
from chart import CHART, EVERYTHING, HELM_3, HELM_4, TOP, commands, conda, run
from control_plane import GUEST, HOST, NODE_PORT, PATIENCE, apply, get, patiently
from harness import need, skip

# One slow machine runs all pods.
SLOW = {"tick-ms": 500, "shards": 1, "log-level": "info,stall=off", "segment-bytes": "1M", "command-timeout-ms": "60s",
        "shutdown-timeout-ms": "20s"}
SMALL = {"requests": {"cpu": "150m", "memory": "128Mi"}, "limits": {"memory": "1Gi"}}
BASE = {"image": {"repository": "localhost/skein"}, "antiAffinity": "preferred", "config": SLOW, "resources": SMALL}
TLS = {"tls": {"existingSecret": "skein-tls"}}
STORE = os.environ.get("SKEIN_ETCD")
if STORE:  # the test goes on in another folder
    STORE = os.environ["SKEIN_ETCD"] = os.path.abspath(STORE)
VALUES, WRITES = pathlib.Path("values.yaml"), pathlib.Path("acknowledged")


def kubectl(*words):
    return run("kubectl", *words, timeout=PATIENCE)


def shell(text):
    return run("sh", "-ec", text.replace("deploy/helm/skein", str(CHART)), timeout=2 * PATIENCE)


def upgrade(*flags, helm="helm", **changes):
    VALUES.write_text(json.dumps(json.loads(VALUES.read_text()) | changes))
    run(helm, "upgrade", "--install", "skein", CHART, "--values", VALUES, "--timeout=30m", *flags, timeout=2 * PATIENCE)


def pods():
    found = get("api/v1/namespaces/default/pods?labelSelector=app.kubernetes.io/name=skein")["items"]
    return {pod["metadata"]["name"]: pod for pod in found}


def identities(kind):
    return {one["metadata"]["uid"] for one in get(f"api/v1/namespaces/default/{kind}")["items"]
            if re.search(r"skein(-\d+)?$", one["metadata"]["name"])}


def secret():
    return get("api/v1/namespaces/default/secrets/skein")["data"]


def uninstall(helm="helm"):
    run(helm, "uninstall", "skein")
    patiently(lambda: not pods(), "the pods' end")
    assert identities("persistentvolumeclaims") and secret()
    kubectl("delete", "persistentvolumeclaims,jobs", "--all")


def apply_released(name):
    """A manifest of release 0.3.0, with this tree's image, and fitted to one machine."""
    commit = (TOP / "tests/compat/0.3.0/commit").read_text().strip()
    objects = list(yaml.safe_load_all(run("git", "-C", TOP, "show", f"{commit}:deploy/{name}")))
    spec = objects[-1]["spec"]
    spec["replicas"] = 3
    del spec["template"]["spec"]["affinity"]
    [container] = spec["template"]["spec"]["containers"]
    version = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
    container.update(image=f"localhost/skein:{version}", resources=SMALL)
    container["args"] += [f"--{option}={value}" for option, value in SLOW.items()]
    container["startupProbe"]["timeoutSeconds"] = 5
    apply(*objects)
    patiently(lambda: len(pods()) == 3, "the manifest's pods")


def move_to_chart(values):
    VALUES.write_text(json.dumps(BASE | {"auth": {"existingSecret": "skein"}} | values))
    before = identities("persistentvolumeclaims"), identities("services"), secret()
    shell(commands("From the Kubernetes manifests", TOP / "docs/store/older-releases.md"))
    patiently(lambda: all("ownerReferences" in pod["metadata"] for pod in pods().values()), "their adoption")
    assert before == (identities("persistentvolumeclaims"), identities("services"), secret())


# ---- without a kubelet ----

def every_object():
    """The Prometheus Operator's kinds are defined without their schemas."""
    apply(*({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
             "metadata": {"name": f"{kind.lower()}s.monitoring.coreos.com"},
             "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced",
                      "names": {"kind": kind, "plural": f"{kind.lower()}s"},
                      "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {
                          "type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}}
            for kind in ("ServiceMonitor", "PrometheusRule")))
    kubectl("wait", "--for=condition=Established", "crd", "--all")
    text = run("helm", "template", "x" * 53, CHART, "--dry-run=server", "--values=-",
               input=json.dumps(BASE | EVERYTHING))
    run("kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "-f-", input=text)


def both_helms():
    for helm in (conda(HELM_3) / "helm", "helm"):
        VALUES.write_text(json.dumps({"image": BASE["image"]}))
        upgrade(helm=helm)
        patiently(lambda: len(pods()) == 3, "three pods")
        first = secret()
        upgrade("--no-hooks", helm=helm, **EVERYTHING)
        patiently(lambda: len(pods()) == 5, "five pods")
        run(helm, "rollback", "skein", "--no-hooks")
        kubectl("delete", "statefulset", "skein", "--cascade=orphan")
        upgrade("--no-hooks", helm=helm, persistence={"size": "20Gi"})
        assert secret() == first
        uninstall(helm)


def adoption():
    apply_released("kubernetes-tls.yaml")
    move_to_chart(TLS | {"backup": {"enabled": True, "existingClaim": "skein-backups"}})
    upgrade("--no-hooks", replicas=4)
    uninstall()


# ---- with a kubelet ----

@contextlib.contextmanager
def client():
    """Through kube-proxy, to any ready pod."""
    connection = socket.create_connection((GUEST, NODE_PORT), 90)
    if "tls" in json.loads(VALUES.read_text()):
        connection = ssl.create_default_context(cafile="ca.crt").wrap_socket(connection, server_hostname="skein")
    with connection, connection.makefile("rb") as replies:
        def call(line):
            connection.sendall(f"{line}\r\n".encode())
            reply = replies.readline()
            if reply[:1] in (b"", b"-"):
                raise ConnectionError(reply)
            return (replies.read(int(reply[1:]) + 2) if reply[:1] == b"$" else reply[1:]).decode().strip()
        call("AUTH " + base64.b64decode(secret()["password"]).decode())
        yield call


def ask(line):
    def attempt():
        with client() as call:
            return call(line)
    return patiently(attempt, line[:40])


def written():
    return WRITES.read_text().split()


@contextlib.contextmanager
def writing():
    def write():
        while not done.wait(1):
            with contextlib.suppress(OSError), client() as call, WRITES.open("a") as file:
                while not done.wait(2):
                    key = time.monotonic_ns()
                    call(f"SET {key} 1")
                    print(key, file=file, flush=True)
    done = threading.Event()
    thread = threading.Thread(target=write)
    thread.start()
    try:
        await_writes(1)
        yield
    finally:
        done.set()
        thread.join()


def await_writes(count):
    goal = len(written()) + count
    patiently(lambda: len(written()) >= goal, "writes")


def expect_voters(count):
    def is_so():
        cluster = json.loads(ask("SKEIN API get-cluster"))
        return cluster["health"] == "ok" and [one["role"] for one in cluster["members"]] == ["voter"] * count
    kubectl("rollout", "status", "statefulset/skein")
    patiently(is_so, f"{count} healthy voters")
    keys = written()
    assert ask("EXISTS " + " ".join(keys)) == str(len(keys)), "an acknowledged write is lost"
    print(f"{count} voters have all {len(keys)} acknowledged writes", flush=True)


def expose(port):
    apply({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "outside"}, "spec": {
        "type": "NodePort", "selector": {"app.kubernetes.io/name": "skein"},
        "ports": [{"port": port, "nodePort": NODE_PORT}]}})


def ask_etcd(method, request):
    def attempt():
        return subprocess.run(
            ["curl", "--silent", "--fail", "--max-time", "90", "--cacert", "ca.crt", "--cert", "tls.crt", "--key", "tls.key",
             "--resolve", f"skein:{NODE_PORT}:{GUEST}", "--data", json.dumps(request),
             f"https://skein:{NODE_PORT}/v3/kv/{method}"], stdout=subprocess.PIPE, check=False).stdout
    return json.loads(patiently(attempt, method))


def etcd_release():
    expose(2379)
    VALUES.write_text(json.dumps(BASE | TLS | {"program": "skein-etcd"}))
    assert shell(commands("Install")).count(" voter ") == 3
    ask_etcd("put", {"key": "a2V5", "value": "b25l"})
    kubectl("delete", "pod", "skein-0")
    kubectl("rollout", "status", "statefulset/skein")
    assert ask_etcd("range", {"key": "a2V5"})["kvs"][0]["value"] == "b25l"
    uninstall()
    kubectl("delete", "service", "outside")


def install():
    expose(7001)
    run("age-keygen", "-o", "identity")
    kubectl("create", "secret", "generic", "store", "--from-literal=RCLONE_CONFIG_STORE_TYPE=webdav",
            f"--from-literal=RCLONE_CONFIG_STORE_URL=http://{HOST}:8080")
    WRITES.write_text("")
    VALUES.write_text(json.dumps(BASE | TLS | {"monitoring": {"enabled": True}, "backup": {
        "enabled": True, "to": "store:skein", "envSecret": "store",
        "recipients": run("age-keygen", "-y", "identity").split()}}))
    assert shell(commands("Install")).count(" voter ") == 3
    with writing():
        expect_voters(3)


def restart_with_a_pod_down():
    with writing():
        kubectl("cordon", "guest")
        kubectl("delete", "pod", "skein-0")
        upgrade("--no-hooks", podAnnotations={"restarted": "once"})
        patiently(lambda: "deletionTimestamp" in pods()["skein-2"]["metadata"], "the rolling update")
        await_writes(15)  # each needs the vote of skein-2
        assert "deletionTimestamp" in pods()["skein-2"]["metadata"]
        kubectl("uncordon", "guest")
        expect_voters(3)


def scale():
    before = identities("pods")
    with writing():
        upgrade(replicas=4, partitions={"count": 2})
        patiently(lambda: sum(
            node["replicas"] > 0 for node in json.loads(ask("SKEIN API list-partitions"))["nodes"]) == 4, "the new pod's share")
        expect_voters(4)
        upgrade(replicas=3)
        expect_voters(3)
    assert identities("pods") == before, "scaling has restarted a pod"


def backup_and_restore():
    os.makedirs("bucket", exist_ok=True)
    control_plane.start("rclone", "serve", "webdav", "--config=", "--addr=127.0.0.1:8080", "bucket")
    kubectl("create", "job", "now", "--from=cronjob/skein-backup")
    kubectl("wait", "--for=condition=Complete", "job/now", "--timeout=30m")
    assert max(pathlib.Path("bucket/skein").iterdir()).read_bytes().startswith(b"age-encryption")
    uninstall()
    kubectl("create", "secret", "generic", "age", "--from-file=identity")
    upgrade(restore={"from": "latest", "identitySecret": "age"}, partitions={})
    expect_voters(3)
    uninstall()


def from_the_manifest():
    WRITES.write_text("")
    VALUES.write_text("{}")
    apply_released("kubernetes.yaml")
    kubectl("rollout", "status", "statefulset/skein")
    with writing():
        move_to_chart({})
        expect_voters(3)
    assert all("lifecycle" in pod["spec"]["containers"][0] for pod in pods().values())


# ---- with skein-etcd as the store ----

def run_pod(name, has_kubelet):
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {
        "automountServiceAccountToken": False,
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{"name": "pause", "image": "localhost/pause:1", "securityContext": {
            "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}]}}
    # A write that was on its way to the killed node fails, as with etcd.
    patiently(lambda: not subprocess.run(
        ["kubectl", "apply", "--validate=false", "-f-"], input=json.dumps(pod), text=True, check=False).returncode, f"{name} is stored")
    patiently(lambda: get(f"api/v1/namespaces/default/pods/{name}")["spec"].get("nodeName"), f"{name} is scheduled")
    if has_kubelet:
        patiently(lambda: get(f"api/v1/namespaces/default/pods/{name}")["status"]["phase"] == "Running", f"{name} runs")


def store_leader():
    return next((node for node in control_plane.STORE_NODES
                 if "\netcd_server_is_leader 1" in control_plane.ask_store(node, "metrics")), None)


def killed_store():
    has_kubelet = bool(get("api/v1/nodes")["items"])
    if not has_kubelet:
        apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "guest"},
               "status": {"capacity": {"cpu": "1", "memory": "1Gi", "pods": "10"}}})
    remaining = list(control_plane.STORE_NODES)
    while remaining:
        # The leader goes first. In a fixed order, elections on a busy machine could spare it each time.
        leader = patiently(store_leader, "the store's leader")
        node = leader if leader in remaining else remaining[0]
        remaining.remove(node)
        process = control_plane.processes.pop(f"store-{node}")
        process.kill()
        process.wait()
        start = time.monotonic()
        run_pod(f"without-{node}", has_kubelet)
        print(f"node {node} ({'the leader' if node == leader else 'a follower'}) was killed, and a new pod "
              f"{'ran' if has_kubelet else 'was scheduled'} {time.monotonic() - start:.1f} s later", flush=True)
        control_plane.start_store_node(STORE, node)
    found = get("api/v1/namespaces/default/pods")["items"]
    assert len(found) == len(control_plane.STORE_NODES)
    if has_kubelet:
        for pod in found:
            [container] = pod["status"]["containerStatuses"]
            assert "running" in container["state"] and container["restartCount"] == 0, container


STEPS = {"api": [every_object, both_helms, adoption],
         "pods": [etcd_release, install, restart_with_a_pod_down, scale, backup_and_restore, from_the_manifest]}


def inside(scenario, image=None):
    try:
        control_plane.start_control_plane(STORE)
        if image:
            shell(commands("TLS"))  # first, because the guest's clock falls behind
            control_plane.start_machine(image)
        for step in [killed_store] if STORE else STEPS[scenario]:
            step()
            print(f"ok: {step.__name__}", flush=True)
    except Exception:
        subprocess.run("tail -n 20 *.log; kubectl get pods,events; kubectl logs --prefix --tail 30 "
                       "--all-containers --selector app.kubernetes.io/name", shell=True, check=False)
        raise


def outside(scenario, image=None):
    """Does all that needs the network, and then enters the namespaces."""
    unshare = ["unshare", *["--map-root-user"] * (os.getuid() != 0), "--net", "--pid", "--fork", "--kill-child",
               "--mount-proc"]
    if not STORE:
        need("etcd")
    if subprocess.run([*unshare, "true"], check=False).returncode:
        skip("this user may not create namespaces")
    for packages in [[HELM_3]] * (not STORE) + [[HELM_4], control_plane.KUBERNETES]:
        conda(*packages)
    if scenario == "pods" and (status := subprocess.run([TOP / "tests/deploy/machine.sh"], check=False).returncode):
        return status
    with tempfile.TemporaryDirectory() as scratch:
        if scenario == "pods" and not image:
            image = f"{scratch}/image.tar"
            run("make", "deb", f"BUILD={scratch}/build", cwd=TOP, timeout=PATIENCE)
            run(TOP / "packaging/make-image", *pathlib.Path(scratch).glob("build/deb/skein_*.deb"), image)
        arguments = [scenario, os.path.abspath(image)] if image else [scenario]
        return subprocess.run([*unshare, sys.executable, os.path.abspath(__file__), *arguments], cwd=scratch,
                              check=False).returncode


if __name__ == "__main__":
    sys.exit((inside if os.getpid() == 1 else outside)(*sys.argv[1:]))
