# SPDX-License-Identifier: Apache-2.0
"""The folder that `skein setup new` made in release 0.5.0. The sample has no secret: its keys and certificates are empty files,
and its passwords, public keys and ports are names in braces. The check fills them in with openssl, in the release's forms."""
import os
import pathlib
import re
import secrets
import subprocess
import time
from common import DATA, run, unpack
from nodes import ENV, PORT, SKEIN

PORTS = {"client": PORT + 1, "peer": PORT + 21, "http": PORT + 6}


def files(folder):
    return [path for path in pathlib.Path(folder).rglob("*") if path.is_file()]


def public_keys(folder):
    return {f"key{n}": run(SKEIN, "key", "show", f"{folder}/{n}.secrets/node.key") for n in (1, 2, 3)}


def make(root):
    folder = f"{root}/skein-admin"
    run(SKEIN, "setup", "new", "127.0.0.1", "127.0.0.2", "127.0.0.3", "--context", folder, *(f"--{k}-port={v}" for k, v in PORTS.items()))
    values = public_keys(folder) | {user: open(f"{folder}/{user}.password").read().strip() for user in ("admin", "app")} | PORTS
    for path in files(folder):
        text = "" if path.suffix in (".key", ".pem") else path.read_text()
        for name, value in values.items():
            text = text.replace(str(value), f"{{{name}}}")
        assert not re.search("[0-9a-f]{20}|BEGIN", text), f"{path} may hold a secret"
        path.write_text(text)
    run("tar", "--owner=0", "--group=0", "-cJf", f"{DATA}/setup.tar.xz", "-C", root, "skein-admin")


def fill_in(folder):
    def certify(stem, subject, days, extensions, *more):
        run("openssl", "req", "-x509", "-config", os.devnull, "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", days,
            "-keyout", f"{folder}/{stem}.key", "-out", f"{folder}/{stem}.pem", "-subj", f"/CN={subject}",
            *(word for e in extensions for word in ("-addext", e)), *more)

    certify("ca", "Skein CA", "3650", ["basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign,cRLSign"])
    for n in (1, 2, 3):
        run("openssl", "genpkey", "-algorithm", "ed25519", "-out", f"{folder}/{n}.secrets/node.key")
        certify(f"{n}.secrets/tls", f"127.0.0.{n}", "365", [f"subjectAltName=IP:127.0.0.{n},DNS:localhost", "extendedKeyUsage=serverAuth"],
                "-CA", f"{folder}/ca.pem", "-CAkey", f"{folder}/ca.key")
    values = public_keys(folder) | {user: secrets.token_hex(24) for user in ("admin", "app")} | PORTS
    for path in files(folder):
        path.write_text(path.read_text().format(**values))


def start(root, n):
    """As the unit skein@N would."""
    text = open(f"{root}/skein-admin/{n}.env").read().replace(f"/run/credentials/skein@{n}.service/secret_", f"{root}/skein-admin/{n}.secrets/")
    return subprocess.Popen([SKEIN, "serve", "--node", str(n), "--data", f"{root}/node-{n}", "--shards", "1", "--segment-bytes", "1M"],
                            env=ENV | dict(re.findall(r"^(\w+)=(.*)", text, re.M)), stdout=subprocess.DEVNULL, stderr=open(f"{root}/node-{n}.log", "w"))


def check(name, root):
    def skein(*words):
        return run(SKEIN, *words, "--context", folder)

    folder = f"{root}/skein-admin"
    unpack(name, root), fill_in(folder)
    run(SKEIN, "cluster", "init", "--data", f"{root}/node-1", "--node", "1")
    procs, until = [start(root, n) for n in (1, 2, 3)], time.time() + 60
    try:
        while subprocess.run([SKEIN, "cluster", "can-stop", "1", "--context", folder], env=ENV, capture_output=True).returncode:
            for n, p in enumerate(procs, 1):
                assert p.poll() is None, f"node {n} ended: {open(f'{root}/node-{n}.log').read().strip()[-300:]}"
            assert time.time() < until, "the three nodes form no cluster"
            time.sleep(0.5)
        skein("set", "greeting", "hello", "--user", "app", "--password-file", f"{folder}/app.password")
        for action in (["show"], ["renew"], ["passwords"], ["keys"], ["add", "127.0.0.4"]):
            skein("setup", *action)
        assert f"127.0.0.4:{PORTS['client']}" in open(f"{folder}/4.env").read(), "a new machine gets another port"
        assert skein("get", "greeting") == "hello"
    finally:
        for p in procs:
            p.kill(), p.wait()
    return "3 nodes start from the folder, and 5 actions of skein setup work in it"
