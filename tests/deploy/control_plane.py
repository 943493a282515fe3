# SPDX-License-Identifier: Apache-2.0
"""A real Kubernetes control plane, and on request one emulated machine for its pods.

The caller must have a network namespace of its own, because the ports are fixed, and a PID
namespace, whose end stops the processes. All files go into the current folder.

    this namespace                                QEMU's guest, 10.0.2.15
    etcd, API server, controllers, scheduler  <-  kubelet, containerd, kube-proxy
    dnsmasq, in place of CoreDNS              <-  pods; they reach this loopback as 10.0.2.2
"""
import io
import json
import os
import pathlib
import shutil
import signal
import ssl
import subprocess
import sys
import tarfile
import threading
import time
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import ENVIRONMENT, until
from chart import HELM_4, TOP, conda, run

KUBERNETES = [f"kubernetes-{part}=1.34.3" for part in ("server", "node", "client")]
HOST, GUEST, NODE_PORT = "10.0.2.2", "10.0.2.15", 30001
PATIENCE = 1800
STORE_NODES = 1, 2, 3
TOKEN = "only-for-this-namespace"
CONTROLLERS = ("statefulset,job,cronjob,endpointslice,disruption,garbagecollector,serviceaccount,"
               "persistentvolume-binder,pvc-protection,pv-protection")
processes = {}


def start(*argv):
    name = os.path.basename(argv[0])
    with open(f"{name}.log", "w") as log:
        processes[name] = subprocess.Popen(argv, stdout=log, stderr=log)


def patiently(condition, what):
    """An emulated machine is slow, and each look costs it time."""
    def look():
        for name, process in list(processes.items()):  # serve_dns gets here in another thread
            assert process.poll() is None, f"{name} has exited"
        return condition()
    return until(look, what, PATIENCE, pause_max=1)


def get(path):
    request = urllib.request.Request(f"https://127.0.0.1:6443/{path}", headers={"Authorization": f"Bearer {TOKEN}"})
    with urllib.request.urlopen(request, context=ssl.create_default_context(cafile="api.crt")) as response:
        return json.load(response)


def apply(*objects):
    run("kubectl", "apply", "-f-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def write_kubeconfig(path, host):
    pathlib.Path(path).write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": f"https://{host}:6443", "certificate-authority": "api.crt"}}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
    os.chmod(path, 0o600)


def use_here():
    os.environ.update(PATH=f"{conda(HELM_4)}:{conda(*KUBERNETES)}:{os.environ['PATH']}:/usr/sbin:/sbin",
                      KUBECONFIG=os.path.abspath("kubeconfig"), KUBECACHEDIR=os.path.abspath("cache"),
                      no_proxy="*", NO_PROXY="*")


def start_store_node(program, node):
    with open(f"store-{node}.log", "a") as log:
        processes[f"store-{node}"] = subprocess.Popen(
            [program, f"--node={node}", "--peers=" + ",".join(f"{n}=127.0.0.1:{2380 + 10 * n}" for n in STORE_NODES),
             f"--data=store-{node}", f"--listen=127.0.0.1:{2379 + 10 * node}", "--preset=production"], stderr=log,
            env=ENVIRONMENT)
    patiently(lambda: len(processes) < len(STORE_NODES) or ask_store(node, "readyz"), f"node {node} of the store")


def ask_store(node, path):
    with urllib.request.urlopen(f"http://127.0.0.1:{2379 + 10 * node}/{path}") as response:
        return response.read().decode()


def start_control_plane(skein_etcd=None):
    """Kubernetes keeps its objects in etcd, or in three nodes of that program."""
    use_here()
    run("ip", "link", "set", "lo", "up")
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=api", "-keyout", "api.key",
        "-out", "api.crt", "-addext", f"subjectAltName=IP:127.0.0.1,IP:{HOST}")
    pathlib.Path("tokens").write_text(f"{TOKEN},admin,admin,system:masters\n")
    write_kubeconfig("kubeconfig", "127.0.0.1")
    if skein_etcd:
        for node in STORE_NODES:
            start_store_node(skein_etcd, node)
    else:
        start("etcd", "--data-dir=etcd", "--heartbeat-interval=500", "--election-timeout=2500")
    servers = ",".join(f"http://127.0.0.1:{2379 + 10 * node}" for node in (STORE_NODES if skein_etcd else [0]))
    start("kube-apiserver", f"--etcd-servers={servers}", "--bind-address=127.0.0.1",
          f"--advertise-address={HOST}", "--tls-cert-file=api.crt", "--tls-private-key-file=api.key",
          "--token-auth-file=tokens", "--service-account-key-file=api.key", "--service-account-issuer=test",
          "--service-account-signing-key-file=api.key", "--service-cluster-ip-range=10.96.0.0/24",
          "--kubelet-preferred-address-types=InternalIP", "--disable-admission-plugins=TaintNodesByCondition",
          "--enable-priority-and-fairness=false")
    patiently(lambda: get("api/v1/namespaces/default/services/kubernetes"), "the API server")
    client = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
    start("kube-controller-manager", *client, f"--controllers={CONTROLLERS}")
    start("kube-scheduler", *client)
    patiently(lambda: get("api/v1/namespaces/default/serviceaccounts/default"), "the controllers")
    run("kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted",
        "pod-security.kubernetes.io/warn=restricted")


def dns_records():
    headless = set()
    for service in get("api/v1/services")["items"]:
        name, address = service["metadata"]["name"], service["spec"]["clusterIP"]
        if address == "None":
            headless.add(name)
        else:
            yield address, name
    for part in get("apis/discovery.k8s.io/v1/endpointslices")["items"]:
        name = part["metadata"]["labels"]["kubernetes.io/service-name"]
        for endpoint in part["endpoints"] or []:
            if name in headless and endpoint["conditions"]["ready"]:
                yield endpoint["addresses"][0], name
                if "hostname" in endpoint:  # the pod of the job that permits the founding has none
                    yield endpoint["addresses"][0], f"{endpoint['hostname']}.{name}"


def serve_dns():
    known = None
    while True:
        time.sleep(2)
        records = patiently(lambda: sorted(dns_records()), "the Services")
        if records != known:
            known = records
            pathlib.Path("hosts").write_text("".join(f"{ip} {name}.default.svc.cluster.local\n" for ip, name in known))
            processes["dnsmasq"].send_signal(signal.SIGHUP)


def add_sandbox_image(path):
    """Every pod needs an image that only sleeps. It shares the layer of Skein's."""
    with tarfile.open(path) as archive:
        [image] = json.load(archive.extractfile("manifest.json"))
        config = json.load(archive.extractfile(image["Config"]))
    files = {"pause.json": config | {"config": {"Entrypoint": ["/bin/sleep", "infinity"], "User": "65535:65535"}},
             "manifest.json": [image, image | {"Config": "pause.json", "RepoTags": ["localhost/pause:1"]}]}
    with tarfile.open(path, "a") as archive:
        for name, content in files.items():
            data, entry = json.dumps(content).encode(), tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))


def start_machine(image):
    os.mkdir("guest")
    for file in ("api.crt", shutil.which("kubelet"), shutil.which("kube-proxy")):
        shutil.copy(file, "guest")
    add_sandbox_image(shutil.copy(image, "guest/image.tar"))
    write_kubeconfig("guest/kubeconfig", HOST)
    run("ip", "address", "add", GUEST, "dev", "lo")  # QEMU forwards its ports
    # The guest would drop a connection that came from its own address.
    run("ip", "route", "replace", "local", GUEST, "dev", "lo", "src", "127.0.0.1", "table", "local")
    start("dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/",
          "--local-ttl=5", "--listen-address=127.0.0.1", "--bind-interfaces", f"--addn-hosts={os.getcwd()}/hosts")
    start(TOP / "tests/deploy/machine.sh", os.getcwd())
    apply(*({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"disk-{i}"}, "spec": {
        "capacity": {"storage": "50Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": f"/disks/{i}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [
            {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}}} for i in range(24)))
    patiently(lambda: any(one["type"] == "Ready" and one["status"] == "True"
                                     for one in get("api/v1/nodes/guest")["status"]["conditions"]), "the kubelet")
    threading.Thread(target=serve_dns, daemon=True).start()
