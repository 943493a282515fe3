# SPDX-License-Identifier: Apache-2.0
"""What the tests of the Helm chart share."""
import pathlib
import re
import subprocess
import sys

TOP = pathlib.Path(__file__).resolve().parents[2]
CHART = TOP / "deploy/helm/skein"
PAGE = TOP / "docs/store/kubernetes.md"
HELM_4, HELM_3 = "kubernetes-helm=4.2.0", "kubernetes-helm=3.15.1"
EVERYTHING = {
    "replicas": 5, "partitions": {"count": 4}, "auth": {"usersSecret": "users"},
    "tls": {"existingSecret": "skein-tls", "clientSecret": "client"}, "imagePullSecrets": [{"name": "registry"}],
    "backup": {"enabled": True, "existingClaim": "backups", "envSecret": "store", "ship": True},
    "restore": {"from": "latest", "identitySecret": "age"},
    "monitoring": {"enabled": True, "serviceMonitor": True, "rules": True, "dashboard": True,
                   "labels": {"release": "prometheus"}, "disabledAlerts": ["SkeinMemoryFilling"]},
    "podLabels": {"team": "1"}, "podAnnotations": {"note": 'a: "b"'}, "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"operator": "Exists"}], "extraEnv": [{"name": "TZ", "value": "UTC"}],
    "extraVolumes": [{"name": "more", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
}


def run(*argv, timeout=900, **options):
    done = subprocess.run(argv, capture_output=True, text=True, timeout=timeout, check=False, **options)
    assert done.returncode == 0, f"{str(argv)[:200]}: {done.stdout}{done.stderr}"
    return done.stdout


def conda(*packages):
    """The folder of these programs. Without micromamba, the test is skipped."""
    done = subprocess.run([TOP / "tools/conda-env", *packages], stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        sys.exit(done.returncode)
    return pathlib.Path(done.stdout.strip())


def etcd_beside(skein):
    """skein-etcd, in a build or an installation."""
    folder = pathlib.Path(skein).parent
    return str(next(filter(pathlib.Path.exists, [folder / "etcd/skein-etcd", folder / "skein-etcd"])))


def commands(heading, page=PAGE):
    """The first shell block below a heading of the manual's page."""
    return re.search(rf"^#+ {heading}\n.*?^```sh\n(.*?)^```", page.read_text(), re.M | re.S)[1]
