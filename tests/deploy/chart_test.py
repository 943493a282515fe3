#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the chart refuses bad values, and its command lines and scripts do what the manual says.

    chart_test.py SKEIN SCENARIO

Pods are plain processes in the network namespaces of serve_test.py, and this file plays
Kubernetes' part. kubernetes_test.py has the real one.
"""
import json
import os
import pathlib
import shlex
import shutil
import signal
import subprocess
import sys
import time

import yaml
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import ROOMY_DISK, replace_file, until
from chart import CHART, EVERYTHING, HELM_4, TOP, commands, conda, etcd_beside, run

sys.path.insert(0, str(TOP / "kv/tests/setup"))
import serve_test
from serve_test import SMALL, Node, name_server, skein

HELM = conda(HELM_4) / "helm"
SECRETS = pathlib.Path("/run/secrets/skein")


def render(values, release="skein", verb="install", chart=CHART):
    text = run(HELM, "template", release, chart, "--values=-", *["--is-upgrade"] * (verb != "install"),
               input=json.dumps({"image": {"repository": "skein"}} | ({"bootstrap": True} if verb == "install" else {}) | values |
                                {"auth": {"existingSecret": "skein"} | values.get("auth", {})}))
    return {f"{one['kind']}/{one['metadata']['name']}": one for one in yaml.safe_load_all(text) if one}


def pod_of(workload):
    return workload["spec"].get("jobTemplate", workload)["spec"]["template"]["spec"]


def test_values():
    for values, why in [
            ({"image": {}}, "image.repository is missing"), ({"replicaCount": 5}, "replicaCount"),
            ({"bootstrap": None}, "bootstrap is missing"),
            ({"replicas": 2}, "two pods"), ({"replicas": 0}, "replicas"), ({"voters": 4}, "voters"),
            ({"partitions": {"count": 2, "copies": 5}}, "each copy needs a pod"),
            ({"backup": {"enabled": True}}, "one place"), ({"backup": {"to": "/tmp"}}, "rclone path"),
            ({"backup": {"ship": True}}, "one place"), ({"backup": {"maxLossSeconds": 4}}, "maxLossSeconds"),
            ({"backup": {"to": "a:b"}, "restore": {"from": "latest", "at": "14:03"}}, "restore.from: history"),
            ({"backup": {"enabled": True, "to": "a:b"}}, "backup.recipients is missing"),
            ({"backup": {"ship": True, "to": "a:b"}}, "backup.recipients is missing"),
            ({"auth": {"existingSecret": ""}}, "auth.existingSecret is missing"),
            ({"monitoring": {"rules": True}}, "need monitoring.enabled"),
            ({"config": {"tls-client-ca": "ca.crt"}}, "tls.clientSecret"),
            ({"program": "skein-etcd"}, "let anybody in"), ({"program": "etcd"}, "program"),
            ({"program": "skein-etcd", "partitions": {"count": 2}}, "no partitions"),
            ({"config": {"expect": 1}}, "config.expect"), ({"fullnameOverride": "a.b"}, "cannot name")]:
        try:
            refusal = f"accepted: {len(render(values))} objects"
        except AssertionError as error:
            refusal = str(error)
        assert why in refusal, (values, refusal)
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] in run(skein, "version")
    run(HELM, "lint", "--strict", CHART, "--values=-", "--set=image.repository=skein,auth.existingSecret=skein",
        input=json.dumps(EVERYTHING))

    pod = pod_of(render({})["StatefulSet/skein"])
    [rule] = pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert rule["topologyKey"] == "kubernetes.io/hostname"
    assert {"name": "TMPDIR", "value": "/tmp"} in pod["containers"][0]["env"], "/var/tmp is read-only"
    assert pod == pod_of(render({"replicas": 9, "partitions": {"count": 8}})["StatefulSet/skein"]), \
        "scaling restarts the pods"
    assert "--join" in pod["containers"][0]["args"] and "Job/skein-bootstrap" in render({})
    assert "Job/skein-bootstrap" not in render({"bootstrap": False})
    upgraded = render({}, verb="upgrade")
    assert "Job/skein-bootstrap" not in upgraded and pod == pod_of(upgraded["StatefulSet/skein"])
    assert "Job/skein-bootstrap" in render({"bootstrap": True}, verb="upgrade")

    config = {"maxmemory": 4000000000, "redirect": True, "join": False, "redis-mode": None,
              "sentinel-names": ["a", "b"], "scrub-hours": 0}
    objects = render(EVERYTHING | {"config": config, "ipv6": True}, "x" * 53)
    assert all(len(one["metadata"]["name"]) <= 52 for one in objects.values())
    kinds = {one["kind"]: one for one in objects.values()}
    args = pod_of(kinds["StatefulSet"])["containers"][0]["args"]
    assert {"--maxmemory=4000000000", "--redirect", "--sentinel-names=a,b", "--scrub-hours=0"} < set(args), args
    run(skein, "config", "show", *args[1:])
    rules = json.dumps(kinds["PrometheusRule"]["spec"])
    assert "SkeinDown" in rules and "SkeinMemoryFilling" not in rules and "skein.*" not in rules
    pathlib.Path("rules").write_text(rules)
    run("promtool", "check", "rules", "rules")
    assert json.loads(kinds["ConfigMap"]["data"]["skein.json"])["panels"]


class Release:
    def __init__(self, chart=CHART, image=skein, **values):
        self.use(chart, image)
        self.values, self.pods, self.machines, self.terminating = values, {}, {}, set()
        self.bootstraps = False
        self.dns = name_server(f"--addn-hosts={os.getcwd()}/hosts")
        until(lambda: ":0035 " in pathlib.Path("/proc/net/udp").read_text(), "DNS")
        SECRETS.mkdir(parents=True)
        (SECRETS / "cluster").write_text(serve_test.SECRET)
        (SECRETS / "password").write_text("sesame")
        if "tls" in values:
            run("sh", "-ec", "kubectl() { :; }\n" + commands("TLS"), cwd=SECRETS)
            for kind in ("crt", "key"):
                shutil.copy(SECRETS / f"tls.{kind}", SECRETS / f"client.{kind}")
        self.apply("install")

    def use(self, chart, image):
        self.chart, self.path = chart, f"{os.path.dirname(image)}:{os.environ['PATH']}"

    def publish(self):
        replace_file("hosts", "10.9.0.1 kubernetes.default.test\n" + "10.9.0.2 skein-bootstrap.test\n" * self.bootstraps + "".join(
            f"{pod.ip} skein-{i}.skein-peers.test skein-peers.test {'skein.test skein-management.test' * (i not in self.terminating)}\n"
            for i, pod in self.pods.items()))
        self.dns.send_signal(signal.SIGHUP)

    def env(self, container):
        return ["env", "-i", f"PATH={self.path}", *map("=".join, ROOMY_DISK.items()), *(
            f"{one['name']}={one.get('value', '')}" for one in container["env"]), f"HOME={os.getcwd()}"]

    def start(self, i):
        if i not in self.machines:
            self.machines[i] = Node(i, [], program=["true"])
            self.machines[i].process.wait()
        pod = self.pods[i] = self.machines[i]
        self.terminating.discard(i)
        self.publish()
        pod.program = [*self.env(self.container), etcd_beside(skein) if "command" in self.container else "skein"]
        for init in self.spec.get("initContainers", []):
            first = shlex.join([*self.env(init), f"POD=skein-{i}", *init["command"]])
            pod.program = ["sh", "-c", f'{first} && exec "$@"', "sh", *pod.program]
        pod.program = ["setsid", *pod.program]
        pod.arguments = [*(word.replace("$(POD)", f"skein-{i}") for word in self.container["args"]),
                         *(["--segment-bytes=1M"] if "command" in self.container else SMALL), "--shards=1"]
        pod.start()

    def inside(self, i):
        return ["nsenter", f"--net=/run/netns/{self.pods[i].name}", *self.env(self.container)]

    def skein(self, *words, pod=0):
        return run(*self.inside(pod), "skein", *words).strip()

    def pre_stop(self, i):
        self.terminating.add(i)
        self.publish()
        command = self.container["lifecycle"]["preStop"]["exec"]["command"] if "lifecycle" in self.container else ["true"]
        return subprocess.Popen([*self.inside(i), *command], stderr=subprocess.PIPE, text=True)

    def delete(self, *ordinals):
        for i, hook in [(i, self.pre_stop(i)) for i in ordinals]:
            assert hook.wait(120) == 0
            self.pods[i].process.terminate()
            assert self.pods.pop(i).process.wait(120) == 0
            self.publish()

    def lose(self, i):
        pod = self.pods.pop(i)
        # An init container's processes end with their pod.
        os.killpg(pod.process.pid, signal.SIGKILL)
        pod.kill()
        self.publish()

    def supervise(self):
        for pod in self.pods.values():
            if pod.process.poll() is not None:
                assert "no longer a member" in pod.log().splitlines()[-1]
                pod.start()
        return True

    def await_ready(self):
        for pod in self.pods.values():
            for probe in (self.container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")):
                url = f"{probe['scheme']}://{pod.ip}:7201{probe['path']}"
                until(lambda url=url, pod=pod: self.supervise() and serve_test.succeeds(
                    pod, "curl", "-fk", "--noproxy", "*", url), url)

    def job(self, workload, **options):
        [container] = pod_of(workload)["containers"]
        return subprocess.Popen([*self.env(container), *container["command"]], text=True, **options)

    def hooks(self, event):
        for one in self.objects.values():
            if event in one["metadata"].get("annotations", {}).get("helm.sh/hook", ""):
                job = self.job(one)
                until(lambda job=job: self.supervise() and job.poll() is not None, event)
                assert job.returncode == 0

    def apply(self, verb="upgrade", restarts=False, **values):
        print(f"-- {verb} {values}", flush=True)
        self.values |= values
        self.objects = render(self.values, verb=verb, chart=self.chart)
        self.bootstraps = "Job/skein-bootstrap" in self.objects
        self.hooks(f"pre-{verb}")
        wanted = set(range(self.objects["StatefulSet/skein"]["spec"]["replicas"]))
        self.spec = pod_of(self.objects["StatefulSet/skein"])
        [self.container] = self.spec["containers"]
        # All at once and without their hook, which is the worst that Kubernetes may do.
        for i in self.pods.keys() - wanted:
            self.lose(i)
        for i in sorted(wanted - self.pods.keys()):
            self.start(i)
        for i in sorted(wanted, reverse=True) * restarts:
            self.delete(i)
            self.start(i)
            self.await_ready()
        if self.bootstraps:
            assert self.job(self.objects["Job/skein-bootstrap"]).wait(120) == 0
            self.bootstraps = False
            self.publish()
        self.hooks(f"post-{verb}")
        self.await_ready()

    def fill(self):
        for i in range(8):
            self.skein("set", f"key{i}", str(i))

    def expect(self, voters, learners=0):
        def is_so():
            cluster = json.loads(self.skein("api", "get-cluster"))
            roles = sorted(one["role"] for one in cluster["members"])
            return cluster["health"] == "ok" and roles == ["learner"] * learners + ["voter"] * voters
        until(is_so, f"{voters} voters and {learners} learners")
        assert [self.skein("get", f"key{i}") for i in range(8)] == list("01234567")


def await_line(process, text):
    assert any(text in line for line in process.stderr), f"it ended without saying {text}"


def test_life():
    run("age-keygen", "-o", "identity")
    os.mkdir("bucket")
    release = Release(
        replicas=5, partitions={"count": 2}, monitoring={"enabled": True},
        tls={"existingSecret": "tls", "clientSecret": "client"}, config={"tls-client-ca": f"{SECRETS}/ca.crt"},
        backup={"enabled": True, "to": f":local:{os.getcwd()}/bucket",
                "recipients": run("age-keygen", "-y", "identity").split()})
    assert "requires TLS" in release.pods[0].call("PING")
    curl = ["curl", "-sk", "--noproxy", "*"]
    assert "skein_version" in run(*curl, f"http://{release.pods[0].ip}:7401/metrics")
    assert "unauthenticated" in run(*curl, f"https://{release.pods[0].ip}:7201/api/v1/cluster")
    release.fill()
    release.skein("cluster", "rebalance")
    release.expect(5)
    release.apply(replicas=3)
    release.expect(3)

    # A pod waits for as long as another is down, and for longer than the script's own patience.
    release.lose(0)
    # At first it cannot even ask, as while a certificate is being replaced.
    (SECRETS / "client.crt").rename(SECRETS / "away")
    hook = release.pre_stop(2)
    await_line(hook, "client.crt")
    (SECRETS / "away").rename(SECRETS / "client.crt")
    for _ in range(12):
        await_line(hook, "no:")
    release.start(0)
    assert hook.wait(120) == 0
    # The hook has reserved the stop, which ends when the pod is back.
    assert "reserved" in [one["code"] for one in json.loads(release.skein("api", "get-cluster"))["problems"]]
    release.lose(2)
    release.start(2)
    release.expect(3)
    assert release.job(release.objects["CronJob/skein-backup"]).wait(120) == 0

    # An uninstallation does not wait for a yes that cannot come.
    release.lose(0)
    release.delete(1, 2)
    for pod in release.machines.values():
        shutil.rmtree(pod.dir / "skein-node")
    os.mkdir("/run/secrets/age")
    shutil.copy("identity", "/run/secrets/age")
    release.apply("install", restore={"from": "latest", "identitySecret": "age"})
    release.skein("cluster", "rebalance")
    release.expect(3)

    # A forgotten restore.from does not bring the backup back when the first pod loses its volume.
    release.skein("set", "newer", "yes")
    release.lose(0)
    shutil.rmtree(release.machines[0].dir / "skein-node")
    release.start(0)
    release.await_ready()
    assert release.skein("get", "newer") == "yes"


def test_lost_volumes():
    release = Release(backup={"to": f":local:{os.getcwd()}"})
    release.fill()

    def lose_volume(i):
        release.lose(i)
        shutil.rmtree(release.machines[i].dir / "skein-node")

    until(lambda: "keys=8," in run(
        "redis-cli", "-h", release.pods[2].ip, "-p", "7001", "-a", "sesame", input="SKEIN READ FOLLOWER\nGET key7\nINFO\n"), "the survivor has every key")
    lose_volume(0)
    lose_volume(1)
    run(*release.inside(2), "sh", "-ec", 'kubectl() { shift 3; "$@"; }\n' + commands("After the loss of most volumes"))
    lose_volume(2)
    # New pods on new volumes wait, instead of founding an empty cluster.
    for i in range(3):
        release.start(i)
    until(lambda: release.pods[0].log().count("no cluster runs and the job") > 3, "they wait")
    for i in range(3):
        assert not (release.machines[i].dir / "skein-node").exists()
        release.lose(i)
    release.apply("install", restore={"from": "rescue.snap"})
    release.expect(3)

    # restore.from is forgotten, and after an outage the first pod returns alone and empty.
    release.skein("set", "newer", "yes")
    release.lose(1)
    release.lose(2)
    lose_volume(0)
    (release.machines[0].dir / "log").unlink()
    release.start(0)
    until(lambda: release.pods[0].log().count("waiting until skein-1") > 1, "it waits")
    release.start(1)
    release.start(2)
    release.await_ready()
    assert release.skein("get", "newer") == "yes"


def test_history():
    """The volumes are lost after a wrong command, and the shipped history has the moment before it."""
    release = Release(replicas=1, backup={"ship": True, "maxLossSeconds": 5, "unencrypted": True,
                                          "to": f":local:{os.getcwd()}/bucket"})
    shipper = release.job(release.objects["Deployment/skein-ship"], stderr=subprocess.PIPE)
    await_line(shipper, "shipping timeline")
    release.fill()
    moment = f"@{time.time() + 0.01:.3f}"
    until(lambda: time.time() > float(moment[1:]) + 0.01, "the moment has passed")
    release.skein("del", "key3")
    [container] = pod_of(release.objects["Deployment/skein-ship"])["containers"]
    until(lambda: subprocess.run([*release.env(container), "skein", "backup", "fetch", "--at", moment],
                                                  capture_output=True, check=False).returncode == 0, "it is shipped")
    shipper.terminate()
    assert shipper.wait(120) == 143
    release.lose(0)
    shutil.rmtree(release.machines[0].dir / "skein-node")
    release.apply("install", restore={"from": "history", "at": moment})
    assert [release.skein("get", f"key{i}") for i in range(8)] == list("01234567")


def test_released():
    """The values of a release of chart 0.10.0 upgrade it, and its bucket goes on working."""
    commit = (TOP / "tests/compat/0.10.0/commit").read_text().strip()
    run("sh", "-c", 'git -C "$0" archive "$1" deploy/helm/skein | tar -xf -', TOP, commit)
    old_chart = pathlib.Path("deploy/helm/skein").resolve()
    # helm upgrade --reuse-values keeps the old defaults too.
    defaults = yaml.safe_load((old_chart / "values.yaml").read_text())
    assert render(defaults | {"image": {"repository": "skein"}, "auth": {}}, verb="upgrade").keys() == \
        render({}, verb="upgrade").keys()
    assert render(EVERYTHING, verb="upgrade").keys() == render(EVERYTHING, verb="upgrade", chart=old_chart).keys()

    os.mkdir("bucket")
    backup = {"enabled": True, "unencrypted": True, "to": f":local:{os.getcwd()}/bucket"}
    release = Release(old_chart, os.environ["RELEASED_SKEIN"], backup=backup, monitoring={"enabled": True})
    release.fill()
    assert release.job(release.objects["CronJob/skein-backup"]).wait(120) == 0
    [saved] = (path.name for path in pathlib.Path("bucket").glob("*.snap*"))

    release.use(CHART, skein)
    release.apply(restarts=True, backup=backup)
    release.expect(3)
    assert "skein_version" in run("curl", "-s", "--noproxy", "*", f"http://{release.pods[0].ip}:7401/metrics")
    release.skein("set", "newer", "yes")
    assert release.job(release.objects["CronJob/skein-backup"]).wait(120) == 0

    for i in range(3):
        release.lose(i)
        shutil.rmtree(release.machines[i].dir / "skein-node")
    release.apply("install", restore={"from": saved})
    release.expect(3)
    assert run("redis-cli", "-h", release.pods[0].ip, "-p", "7001", "-a", "sesame", "EXISTS", "newer").strip() == "0"


def test_etcd():
    values = {"program": "skein-etcd", "tls": {"existingSecret": "tls"}, "monitoring": {"enabled": True},
              "backup": {"enabled": True, "unencrypted": True, "to": f":local:{os.getcwd()}/bucket"}}
    objects = render(values | {"monitoring": {"enabled": True, "rules": True, "dashboard": True}})
    assert "SkeinEtcdQuotaFilling" in json.dumps(objects["PrometheusRule/skein"])
    assert json.loads(objects["ConfigMap/skein-dashboard"]["data"]["skein-etcd.json"])["uid"] == "skein-etcd"
    os.mkdir("bucket")
    release = Release(**values)
    curl = ["curl", "-sf", "--noproxy", "*", "--cacert", SECRETS / "ca.crt"]

    def call(path, **fields):
        return json.loads(run(*curl, "--cert", SECRETS / "client.crt", "--key", SECRETS / "client.key",
                              "--retry", "20", "--retry-all-errors", "-d", json.dumps(fields), f"https://skein:2379/v3/{path}"))

    def await_members(count):
        wanted = [[f"https://skein-{i}.skein-peers.default.svc:2379"] for i in range(count)]
        until(lambda: wanted == sorted(
            member.get("clientURLs", []) for member in call("cluster/member/list")["members"]), "the member list")

    assert subprocess.run([*curl, "https://skein:2379/version"], check=False).returncode != 0
    call("kv/put", key="a2V5")
    await_members(3)
    release.apply(replicas=4)
    await_members(4)
    release.apply(replicas=3)
    await_members(3)
    release.delete(2)
    release.start(2)
    release.await_ready()
    assert release.job(release.objects["CronJob/skein-backup"]).wait(120) == 0
    for i in range(3):
        release.lose(i)
        shutil.rmtree(release.machines[i].dir / "skein-node")
    release.apply("install", restore={"from": "latest"})
    assert call("kv/range", key="a2V5")["count"] == "1"
    await_members(3)


def test_regrowth():
    """Most pods are removed, and return on their old volumes."""
    release = Release()
    release.fill()
    release.apply(replicas=1)
    release.objects = render({})
    [release.container] = pod_of(release.objects["StatefulSet/skein"])["containers"]
    for i in (1, 2):
        release.start(i)
        until(lambda i=i: release.pods[i].call("PING"), "it runs")
    job = release.job(release.objects["Job/skein-finish"], stderr=subprocess.PIPE)
    await_line(job, "waiting until skein-1")
    release.await_ready()
    assert job.wait(120) == 0
    release.expect(3)


def test_scaling():
    release = Release(replicas=1)
    release.fill()
    job = release.job(render({"replicas": 5})["Job/skein-prepare"], stderr=subprocess.PIPE)
    await_line(job, "to 3 first")
    assert job.wait(120) != 0
    release.apply(replicas=3)
    release.apply(replicas=5)
    release.expect(3, 2)

    # The pods that go have the majority of the votes.
    nodes = [release.skein("api", "get-cluster", "--field=node", pod=i) for i in range(5)]
    release.skein("cluster", "promote", *nodes[3:], "--wait")
    release.skein("cluster", "demote", *nodes[:2], "--wait")
    # Nothing shrinks while a pod that should stay is down.
    release.lose(1)
    job = release.job(render({})["Job/skein-prepare"], stderr=subprocess.PIPE)
    await_line(job, "waiting until skein-1")
    release.start(1)
    assert job.wait(120) == 0
    release.apply(replicas=3)
    release.expect(3)

    release.apply(replicas=5, voters=5)  # on the volumes of the removed members
    release.expect(5)
    release.apply(voters=3)
    release.expect(3, 2)
    release.apply(partitions={"count": 2})
    release.skein("cluster", "rebalance")
    release.lose(4)
    release.apply(replicas=4)
    release.expect(4)

    # A shrink is abandoned after its first step.
    assert release.job(render(release.values | {"replicas": 3})["Job/skein-prepare"]).wait(120) == 0
    release.apply("rollback", partitions={})
    release.expect(4)
    assert "drain" not in release.skein("cluster", "partitions")
    release.apply(replicas=5)
    release.expect(5)


sys.exit(serve_test.main(globals()))
