#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: on every port and kind of node, what is expired or unusable never replaces what is valid,
and failed logins and changes are counted and audited alike."""
import http.client
import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, basic, bearer, replace_file, until

from harness.store import Store

SKEIN = os.path.abspath(sys.argv[1])
HTTP_SERVER = os.path.abspath(sys.argv[2])
DAY = 86400
CA_CONFIG = """[ca]
default_ca=x
[x]
database=index
certificate=ca.pem
private_key=ca.pem
default_md=sha256
new_certs_dir=.
rand_serial=yes
unique_subject=no
policy=p
copy_extensions=copy
[p]
commonName=supplied
"""


def openssl(*words):
    subprocess.run(["openssl", *map(str, words)], check=True, capture_output=True)


def stamp(seconds):
    return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))


def issue(name, begin, end, authority=False):
    """The certificate and its key as PEM, valid between these seconds from now."""
    extension = "basicConstraints=critical,CA:TRUE" if authority else "subjectAltName=IP:127.0.0.1"
    openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
            "-addext", extension, "-keyout", "new.key", "-out", "new.csr")
    openssl("ca", "-batch", "-notext", "-config", "ca.cnf", "-in", "new.csr", "-out", "new.crt",
            "-startdate", stamp(begin), "-enddate", stamp(end),
            *["-selfsign", "-keyfile", "new.key"] * authority)
    text = pathlib.Path("new.crt").read_text() + pathlib.Path("new.key").read_text()
    replace_file(f"{name}.pem", text)
    return text


def revocation_list(end):
    openssl("ca", "-config", "ca.cnf", "-gencrl", "-crl_lastupdate", stamp(-DAY),
            "-crl_nextupdate", stamp(end), "-out", "new.crl")
    return pathlib.Path("new.crl").read_text()


def metric(port, name, headers=None):
    request = urllib.request.Request(f"http://127.0.0.1:{port}/metrics", headers=headers or {})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=PATIENCE) as reply:
        return float(re.search(f"^{name} (.*)", reply.read().decode(), re.M)[1])


def context():
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    made.load_verify_locations("ca.pem")
    made.load_cert_chain("client.pem")
    return made


def presented(port):
    with context().wrap_socket(socket.create_connection(("127.0.0.1", port), PATIENCE),
                               server_hostname="127.0.0.1") as secure:
        return secure.getpeercert()["subject"][0][0][1]


class Secure(Cluster):
    """One node whose client port and HTTP port have TLS."""

    def __init__(self):
        super().__init__(SKEIN, 1)
        self.tls_port, self.metrics_port, self.http_port = self.base + 50, self.base + 51, self.base + 201
        self.flags = ["--tls-listen", f"127.0.0.1:{self.tls_port}", "--metrics", f"127.0.0.1:{self.metrics_port}",
                      *(f"--{flag}=live.pem" for flag in ("tls-cert", "tls-key", "http-tls-cert", "http-tls-key")),
                      "--tls-client-ca=trusted.pem", "--tls-crl=crl.pem", "--requirepass=right"]

    def http(self, node, method, path, body=None, headers=None):
        raise AssertionError("the port has TLS")

    def is_ready(self, node):
        return presented(self.http_port)

    def problems(self):
        connection = http.client.HTTPSConnection("127.0.0.1", self.http_port, timeout=PATIENCE, context=context())
        connection.request("GET", "/api/v1/cluster", headers=basic("default", "right"))
        return connection.getresponse().read().decode()

    def await_presented(self, name):
        for port in (self.tls_port, self.http_port):
            until(lambda port=port: presented(port) == name, f"the node presents {name}")

    def client_is_admitted(self):
        try:
            with context().wrap_socket(socket.create_connection(("127.0.0.1", self.tls_port), PATIENCE),
                                       server_hostname="127.0.0.1") as secure:
                secure.sendall(b"AUTH right\r\n")
                return secure.recv(64) == b"+OK\r\n"
        except OSError:
            return False


def speaks_tls12(port):
    old = context()
    old.maximum_version = ssl.TLSVersion.TLSv1_2
    try:
        with old.wrap_socket(socket.create_connection(("127.0.0.1", port), PATIENCE), server_hostname="127.0.0.1"):
            return True
    except OSError:
        return False


def http_servers():
    """The HTTP port takes --allow-tls12, and skein_http_main follows the rules of the store's ports."""
    replace_file("ca.cnf", CA_CONFIG)
    replace_file("index", "")
    replace_file("trusted.pem", issue("ca", -DAY, 90 * DAY, authority=True))
    issue("client", -DAY, 90 * DAY)
    replace_file("live.pem", issue("good", -DAY, 90 * DAY))
    for flags in [], ["--allow-tls12"]:
        node = Secure()
        node.flags = ["--http-tls-cert=live.pem", "--http-tls-key=live.pem", *flags]
        with node:
            assert speaks_tls12(node.http_port) == bool(flags)
    with open("server.log", "w", encoding="utf-8") as log, subprocess.Popen(
            [HTTP_SERVER, "0", "live.pem", "live.pem"], stdout=subprocess.PIPE, stderr=log, text=True) as server:
        try:
            port = int(server.stdout.readline().split(":")[-1])
            replace_file("live.pem", issue("expired", -2 * DAY, -DAY))
            until(lambda: "live.pem has expired" in pathlib.Path("server.log").read_text(), "it is refused")
            assert presented(port) == "good"
        finally:
            server.terminate()


def certificates():
    replace_file("ca.cnf", CA_CONFIG)
    replace_file("index", "")
    replace_file("trusted.pem", issue("ca", -DAY, 90 * DAY, authority=True))
    issue("client", -DAY, 90 * DAY)
    good, expired = issue("good", -DAY, 90 * DAY), issue("expired", -2 * DAY, -DAY)
    old_authority = issue("old", -2 * DAY, -DAY, authority=True)
    replace_file("live.pem", good)
    replace_file("crl.pem", revocation_list(60 * DAY))
    with Secure() as node:
        assert "expire" not in node.log(1)
        assert abs(metric(node.metrics_port, "skein_kv_tls_crl_expiry_seconds") - time.time() - 60 * DAY) < 3600
        assert metric(node.metrics_port, "skein_kv_tls_authority_expiry_seconds") > time.time() + 89 * DAY
        rows = [(expired, "live.pem has expired"), (issue("early", DAY, 9 * DAY), "is not valid yet"),
                (good + old_authority.split("-----BEGIN PRIVATE")[0], "an intermediate certificate")]
        for count, (text, why) in enumerate(rows, 1):
            replace_file("live.pem", text)
            for port in ("client", "HTTP"):
                node.logged(1, f"cannot reload.* port={port} .*{why}")
            node.await_presented("good")
            assert metric(node.metrics_port, "skein_kv_access_reload_failures_total") == 2 * count
        until(lambda: all(f"{port} port keeps its old" in node.problems() for port in ("client", "HTTP")),
              "the cluster's status has both ports")

        # Neither half of the files holds up the other.
        replace_file("crl.pem", revocation_list(-60))
        replace_file("live.pem", issue("renewed", -80 * DAY, 3 * DAY))
        node.await_presented("renewed")
        node.logged(1, "cannot reload.*revocation list")
        for port in ("client", "HTTP"):
            node.logged(1, f'credentials expire soon.* port={port} what="certificate"')
            until(lambda port=port: f"certificate of the {port} port expires" in node.problems(), "a warning")
        assert node.client_is_admitted()
        replace_file("live.pem", expired)
        openssl("ca", "-config", "ca.cnf", "-revoke", "client.pem")
        replace_file("crl.pem", revocation_list(DAY))
        until(lambda: not node.client_is_admitted(), "the revocation applies")
        node.logged(1, 'credentials expire soon.* what="revocation list"')
        node.await_presented("renewed")

    issue("client", -DAY, 90 * DAY)
    replace_file("live.pem", good)
    node = Secure()
    node.flags.remove("--tls-crl=crl.pem")
    with node:
        replace_file("trusted.pem", old_authority)
        node.logged(1, "cannot reload.*every authority")
        assert node.client_is_admitted()
        if shutil.which("curl"):  # HTTP/2 has no Connection header with which to end the guessing
            url = f"https://127.0.0.1:{node.http_port}/api/v1/cluster"
            done = subprocess.run(["curl", "-s", "--noproxy", "*", "--cacert", "ca.pem", "-u", "default:wrong",
                                   "-w", "%{num_connects}", *["-o", os.devnull, url] * 50],
                                  capture_output=True, text=True, check=False, timeout=PATIENCE)
            assert done.stdout.count("1") == 2, done


def log_in(cluster, *words):
    with cluster.resp(1) as resp:
        return resp("AUTH", *words) == "+OK"


def users():
    replace_file("users", "guest read-write pass\n")
    replace_file("password", "first\n")
    with Cluster(SKEIN, 1, "--users-file=users", "--requirepass-file=password") as cluster:
        replace_file("users", "guest pass\n")
        replace_file("password", "second\n")
        until(lambda: log_in(cluster, "second"), "a bad file does not hold up the other")
        assert log_in(cluster, "guest", "pass") and not log_in(cluster, "first")
        until(lambda: "--users-file is unusable" in str(
            cluster.api(1, "GET", "cluster", headers=basic("default", "second"))), "the status says so")
        os.unlink("password")
        replace_file("users", "# guest read-write pass\n")
        until(lambda: not log_in(cluster, "guest", "pass"), "the last user is removed")
        assert log_in(cluster, "second")

    replace_file("users", "token:ci admin pass\nkey:ops admin pass\ncert:web admin pass\n")
    with Cluster(SKEIN, 1, "--users-file=users") as cluster:
        for name in ("token:ci", "key:ops", "cert:web"):
            assert not log_in(cluster, name, "pass") and re.search(f"ignoring a user.*{name}", cluster.log(1))
        assert not log_in(cluster, "default", "anything")

    replace_file("users", "root admin pass\n")
    with Cluster(SKEIN, 1, "--users-file=users") as cluster, cluster.resp(1) as session:
        assert session("AUTH", "root", "pass") == "+OK"
        replace_file("users", "# nobody\n")
        assert session.is_closed()
        with cluster.resp(1) as resp:  # a node without users must not become an open one
            assert resp("GET", "k").startswith("-NOAUTH") and resp("AUTH", "default", "x").startswith("-WRONGPASS")
        for headers in ({}, basic("root", "pass")):
            assert cluster.http(1, "GET", "/api/v1/cluster", headers=headers).status == 401
        replace_file("users", "root admin again\n")
        until(lambda: log_in(cluster, "root", "again"), "a user is added again")


def logins():
    right = basic("default", "right")
    with Cluster(SKEIN, 1, "--requirepass=right", keyed=True) as cluster:
        def failures():
            return metric(cluster.base + 201, "skein_kv_auth_failures_total", right)

        for headers in (basic("default", "wrong"), bearer("wrong"), {"Authorization": "wrong"}):
            before = failures()
            connection = http.client.HTTPConnection("127.0.0.1", cluster.base + 201, PATIENCE)
            for attempt in range(1, 33):
                connection.request("GET", "/api/v1/cluster", headers=headers)
                response = connection.getresponse()
                response.read()
                assert response.status == 401 and response.will_close == (attempt == 32), attempt
            assert failures() == before + 32
        before = failures()
        assert cluster.http(1, "GET", "/api/v1/cluster").status == 401 and failures() == before
        until(lambda: log_in(cluster, "wrong") or "path=resp" in cluster.log(1), "the log has room")
        before = failures()
        cluster.key("stranger")
        cluster.run("api", "get-cluster", "--connect", cluster.quic(1), "--client-key", cluster.key_file("stranger"),
                    check=False)
        assert failures() > before
        for path in ("resp", "http", "quic"):
            assert re.search(rf"audit.*authentication failed.* client=127\.0\.0\.1:\d+ path={path}", cluster.log(1))

        token = cluster.api(1, "POST", "access/tokens", {"name": "brief", "role": "admin", "valid_seconds": 28}, right)
        cluster.api(1, "PUT", "access/anonymous", {"role": "observer"}, right)
        until(lambda: metric(cluster.base + 201, "skein_admin_token_expiry_seconds", right) == token["expires"],
              "the gauge has the token")
        until(lambda: f"id={token['id']}" in "".join(re.findall("token expires soon.*", cluster.log(1))),
              "the token is announced")
        until(lambda: "the last admin token" in str(cluster.api(1, "GET", "cluster", headers=right)),
              "the status warns of the lockout")


def audits():
    with Store(SKEIN, 3, "--shards", "1", "--partitions", "2", node_flags={3: ["--witness"]}, keyed=True) as store:
        store.settled()
        store.start(4, "--data-node")
        store.ctl("attach", f"4={store.peer(4)}")
        until(lambda: store.info(4).get("partition_epoch", "0") != "0", "node 4 has the map")
        for node in (1, 3, 4):
            with store.resp(node) as resp:
                until(lambda resp=resp: resp("CONFIG", "SET", "slowlog-max-len", 77) == "+OK", "it is allowed")
            assert re.search("audit.*change.*CONFIG arguments=SET slowlog-max-len", store.log(node))
            until(lambda node=node: any(
                event["node"] == node and "CONFIG" in event["message"]
                for event in store.api(2, "GET", "audit")["events"]), f"the change on node {node} is replicated")


if not shutil.which("openssl"):
    sys.exit(77)
with tempfile.TemporaryDirectory() as folder:
    os.chdir(folder)
    for case in sys.argv[3:]:
        globals()[case]()
        print("ok", case)
