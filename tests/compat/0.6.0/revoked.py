# SPDX-License-Identifier: Apache-2.0
"""The folder that `skein setup` made for skein-etcd in release 0.6.0, with revisions, a command, the client alice and the revoked
client bob. As in 0.5.0/folder.py, the sample has no secret. The check makes keys, and certificates with the recorded serials."""
import json
import os
import pathlib
import re
import secrets
import ssl
import subprocess
import urllib.request
from samples import DATA, pack, wait
from common import run, unpack
from nodes import ENV, SKEIN
import etcd
from folder import PORTS, files

COPY = "cp -r $FILES /srv/$HOST"


def public_keys(folder):
    return {f"key{n}": run(SKEIN, "key", "show", f"{folder}/etcd-{n}.secrets/node.key") for n in (1, 2, 3)}


def make(root):
    folder = f"{root}/skein-admin"
    run(SKEIN, "setup", "new", "127.0.0.1", "127.0.0.2", "127.0.0.3", "--program", "skein-etcd", "--days", "3650", "--context", folder,
        *(f"--{k}-port={v}" for k, v in PORTS.items()))
    for action in (["client", "alice", "--days", "3650"], ["client", "bob", "--days", "3650"], ["revoke", "bob"], ["commands", f"COPY={COPY}"]):
        run(SKEIN, "setup", *action, "--offline", "--context", folder)
    values = public_keys(folder) | {"admin": open(f"{folder}/admin.password").read().strip()} | PORTS
    for path in files(folder):
        text = "" if path.suffix in (".key", ".pem") else path.read_text()
        for name, value in values.items():
            text = re.sub(rf"\b{value}\b", f"{{{name}}}", text)
        assert path.name == "issued" or not re.search("[0-9a-f]{20}|BEGIN", text), f"{path} may hold a secret"
        path.write_text(text)
    with open(f"{DATA}/setup.txt", "w") as f:  # the serials, apart from the file under test
        f.writelines(f"{words[3]} {words[1]}\n" for words in map(str.split, open(f"{folder}/issued")))
    pack("setup", root, "skein-admin")


def fill_in(root, folder, serials):
    def certify(stem, subject, extensions, *more):
        run("openssl", "req", "-x509", "-config", os.devnull, "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "3650",
            "-keyout", f"{stem}.key", "-out", f"{stem}.pem", "-subj", f"/CN={subject}", *(word for e in extensions for word in ("-addext", e)), *more)

    def issue(stem, subject, *extensions):
        certify(stem, subject, extensions, "-CA", f"{folder}/ca.pem", "-CAkey", f"{folder}/ca.key", "-set_serial", f"0x{serials[subject]}")

    certify(f"{folder}/ca", "Skein CA", ["basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign,cRLSign"])
    for client, there in (("root", folder), ("alice", folder), ("bob", root)):
        issue(f"{there}/client-{client}", client, "extendedKeyUsage=clientAuth")
    pathlib.Path(f"{root}/index").write_text(f"R\t491231000000Z\t260101000000Z\t{serials['bob'].upper()}\tunknown\t/CN=bob\n")
    pathlib.Path(f"{root}/ca.cnf").write_text(f"[ca]\ndefault_ca=own\n[own]\ndatabase={root}/index\ndefault_md=sha256\n")
    run("openssl", "ca", "-gencrl", "-config", f"{root}/ca.cnf", "-cert", f"{folder}/ca.pem", "-keyfile", f"{folder}/ca.key", "-crldays", "3650",
        "-out", f"{folder}/crl.pem")
    for n in (1, 2, 3):
        run("openssl", "genpkey", "-algorithm", "ed25519", "-out", f"{folder}/etcd-{n}.secrets/node.key")
        issue(f"{folder}/etcd-{n}.secrets/tls", f"127.0.0.{n}", f"subjectAltName=IP:127.0.0.{n},DNS:localhost", "extendedKeyUsage=serverAuth")
        for file in ("ca.pem", "crl.pem"):
            pathlib.Path(f"{folder}/etcd-{n}.secrets/{file}").write_text(open(f"{folder}/{file}").read())
    values = public_keys(folder) | {"admin": secrets.token_hex(24)} | PORTS
    for path in files(folder):
        path.write_text(path.read_text().format(**values))


def variables(folder, n):
    """As the unit skein-etcd@N would give them."""
    text = open(f"{folder}/etcd-{n}.env").read().replace(f"/run/credentials/skein-etcd@{n}.service/secret_", f"{folder}/etcd-{n}.secrets/")
    return dict(re.findall(r"^(\w+)=(.*)", text, re.M))


def is_served(folder, stem):
    tls = ssl.create_default_context(cafile=f"{folder}/ca.pem")
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    tls.load_cert_chain(f"{stem}.pem", f"{stem}.key")
    web = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    try:
        return "header" in json.load(web.open(f"https://127.0.0.1:{PORTS['client']}/v3/kv/put", b'{"key": "YQ=="}', timeout=20))
    except OSError:
        return False


def check(name, root):
    def setup(*words):
        return run(SKEIN, "setup", *words, "--context", folder)

    def revision():
        return int(variables(folder, 1)["SKEIN_ETCD_FILES_REVISION"].split("-")[0])

    folder, serials = f"{root}/skein-admin", dict(map(str.split, open(f"{DATA}/setup.txt")))
    unpack(name, root), fill_in(root, folder, serials)
    run(SKEIN, "cluster", "init", "--data", f"{root}/node-1", "--node", "1")
    procs = [subprocess.Popen([etcd.PROGRAM, "--node", str(n), "--data", f"{root}/node-{n}", "--segment-bytes", "1M"], env=ENV | variables(folder, n),
                              stdout=subprocess.DEVNULL, stderr=open(f"{root}/node-{n}.log", "w")) for n in (1, 2, 3)]

    def is_formed():
        for n, p in enumerate(procs, 1):
            assert p.poll() is None, f"node {n} ended: {open(f'{root}/node-{n}.log').read().strip()[-300:]}"
        return not subprocess.run([SKEIN, "cluster", "can-stop", "1", "--context", folder], env=ENV, capture_output=True).returncode

    try:
        wait(is_formed, "the three nodes form a cluster", pause=0.5)
        assert is_served(folder, f"{folder}/client-alice"), "alice is refused"
        assert not is_served(folder, f"{root}/client-bob"), "bob is served"
        assert re.search(r"\bbob\b.*revoked", setup("show")), "skein setup show does not list bob as revoked"
        assert COPY in setup("commands"), "the command is forgotten"
        # The second action is refused unless the folder knows that it has had the revision which the nodes run.
        before = revision()
        setup("renew"), setup("revoke", "alice")
        assert revision() > before, "the revision has not risen"
        revoked = run("openssl", "crl", "-in", f"{folder}/etcd-1.secrets/crl.pem", "-noout", "-text").lower()
        assert serials["alice"] in revoked and serials["bob"] in revoked and serials["root"] not in revoked, "the new list has other serials"
    finally:
        for p in procs:
            p.kill(), p.wait()
    return "3 nodes start from the folder, and the revoked client stays revoked"
