# SPDX-License-Identifier: Apache-2.0
"""The folder that `skein setup` made in release 0.7.0, with TLS between the peers and the third revision of the backups' settings.
As in 0.5.0/folder.py, the sample has no secret. Of the backups' key, only the public half is left."""
import pathlib
import re
import shutil
import subprocess
import recorded
from common import run, unpack
from nodes import ENV, SKEIN
from samples import pack, wait
from splits import PLACE
from folder import PORTS, files, fill_in, public_keys, start


def setting(folder, name):
    return re.search(rf"^{name}=(.*)", open(f"{folder}/snapshot.env").read(), re.M)[1]


def make(root):
    folder, revisions = f"{root}/skein-admin", []
    run(SKEIN, "setup", "new", "127.0.0.1", "127.0.0.2", "127.0.0.3", "--days", "3650", "--context", folder, *(f"--{k}-port={v}" for k, v in PORTS.items()))
    pathlib.Path(f"{folder}/backup.key").write_text(re.sub("AGE-SECRET.*", "", run("age-keygen")))
    pathlib.Path(f"{folder}/rclone.conf").write_text("[kept]\ntype = local\n")
    for place in ("kept:first", "kept:second", PLACE):
        run(SKEIN, "setup", "backups", "127.0.0.3", place, "--offline", "--context", folder)
        revisions.append(setting(folder, "BACKUP_REVISION"))
    values = public_keys(folder) | {user: open(f"{folder}/{user}.password").read().strip() for user in ("admin", "app")} | PORTS
    for path in files(folder):
        text = "" if path.suffix in (".key", ".pem") and path.name != "backup.key" else path.read_text()
        for name, value in values.items():
            text = re.sub(rf"\b{value}\b", f"{{{name}}}", text)
        assert path.name == "issued" or not re.search("[0-9a-f]{20}|BEGIN|SECRET-KEY", text), f"{path} may hold a secret"
        path.write_text(text)
    with open(f"{recorded.DATA}/setup.txt", "w") as f:  # apart from the files under test
        print(setting(folder, "BACKUP_RECIPIENTS"), *revisions, sep="\n", file=f)
    pack("setup", root, "skein-admin")


def check(name, root):
    def in_folder(*words):
        return run(SKEIN, *words, "--context", folder)

    def is_formed():
        for n, p in enumerate(procs, 1):
            assert p.poll() is None, f"node {n} ended: {open(f'{root}/node-{n}.log').read().strip()[-300:]}"
        return not subprocess.run([SKEIN, "cluster", "can-stop", "1", "--context", folder], env=ENV, capture_output=True).returncode

    folder = f"{root}/skein-admin"
    recipient, *revisions = open(f"{recorded.DATA}/setup.txt").read().split()
    unpack(name, root), fill_in(folder), shutil.copy(f"{folder}/ca.pem", f"{folder}/snapshot.secrets")
    run(SKEIN, "cluster", "init", "--data", f"{root}/node-1", "--node", "1")
    procs = [start(root, n) for n in (1, 2, 3)]
    try:
        wait(is_formed, "the three nodes form a cluster", pause=0.5)
        # The next action is refused unless the folder knows that it has had the revision which the cluster has recorded.
        in_folder("api", "record-backup-files", "place=kept:second", f"revision={revisions[1]}")
        in_folder("setup", "commands", "copy=true", "run=true")  # no shipper runs here
        in_folder("setup", "backups", "127.0.0.3", PLACE), in_folder("setup", "renew"), in_folder("setup", "show")
        assert int(setting(folder, "BACKUP_REVISION").split("-")[0]) > 3, "the backups' revision has not risen"
        assert setting(folder, "BACKUP_RECIPIENTS") == recipient, "the backups have another key"
    finally:
        for p in procs:
            p.kill(), p.wait()
    return "3 nodes start from the folder, which knows the revisions of its backups' settings"
