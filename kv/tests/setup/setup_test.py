#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: skein setup refuses bad input and loses no secret, its folder follows the cluster, and a
rolling restart stops at the first failure and can be repeated.

    setup_test.py SKEIN files|incomplete|cluster
    setup_test.py SKEIN interrupted FAILING-DISK.so

guide_test.py runs the ordinary course of events. Here the machines are loopback addresses.
"""
import concurrent.futures
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import ssl
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import ENVIRONMENT, Sandbox, enter_namespaces, free_port, until

SKEIN = os.path.abspath(sys.argv[1])
PRELOAD = os.path.abspath(sys.argv[-1])
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
# node.sh FOLDER NODE: what systemd would do for a restart.
NODE = """set -e
cd "$(dirname "$0")"
[ ! -e $2.pid ] || flock --nonblock data$2/LOCK true || { kill $(cat $2.pid); flock data$2/LOCK true; }
rm -rf etc$2 && cp -r $1/$2.secrets etc$2
sed "s|/run/credentials/[^/]*/secret_|etc$2/|" $1/$2.env >etc$2/env
set -a && . etc$2/env
$SKEIN serve --node $2 --data data$2 --shards 1 --segment-bytes 1M --disk-reserve-bytes 0 \\
    >>$2.log 2>&1 </dev/null &
echo $! >$2.pid
echo $2 >>order
"""


def skein(*words, status=0, cwd=".", **variables):
    done = subprocess.run([SKEIN, *map(str, words)], cwd=cwd, env={**ENVIRONMENT, "SKEIN": SKEIN, **variables},
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False)
    assert status is None or done.returncode == status, (words, done.returncode, done.stdout, done.stderr)
    return done.stdout + done.stderr


def openssl(words):
    return subprocess.run(["openssl", *words.split()], capture_output=True, text=True, check=True).stdout


def read(path):
    return pathlib.Path(path).read_text()


def contents(folder):
    return {path: path.read_bytes() for path in pathlib.Path(folder).rglob("*") if path.is_file()}


# ---- without a cluster ----

def bad_input():
    for words, cause in ((["root@db1"], "without a user"), (["db1:7001"], "or a port"), (["db1,db2"], "valid machine"),
                         (["--", "-oProxyCommand"], "valid machine"), (["db1", "DB1"], "node 1 already"),
                         (["2=a", "2=b"], "node 2 exists"), (["a", "--names", "b;c"], "not a host name"),
                         (["a", "--http-port", "7001"], "must all differ"), (["a", "--ca-key", "k"], "need --ca-cert")):
        assert cause in skein("setup", "new", *words, status=1), words
    for words, cause in ((["--set", "stor=lmdb"], "no such option"), (["--set", "store=disk"], "lmdb"),
                         (["--set", "peers=1=a:1"], "is set by skein setup"), (["--set", "zone=a\nb"], "control"),
                         (["--program", "Skein"], "not a valid program"), (["--finish"], "only passwords")):
        assert cause in skein("setup", "new", "a", *words, status=64), words
    assert not os.listdir()
    assert "not a folder of skein setup" in skein("setup", "renew", status=1)
    assert "not a folder of skein setup" in skein("status", "--context", "missing", status=64)


def own_authority():
    skein("setup", "new", "db1", "10.0.0.2", "fd00::3", "--names", "db.example.org", "--context", "own")
    before = contents("own")
    assert all(path.stat().st_mode & 0o077 == 0 for path in [pathlib.Path("own"), *before])
    assert "never overwritten" in skein("setup", "new", "db1", "--context", "own", status=1)
    assert "folder already" in skein("setup", "new", "db1", cwd="own", status=1)
    assert "already" in skein("setup", "add", "db4", "db1", "--offline", cwd="own", status=1)
    assert contents("own") == before
    for node, check in ((1, "-verify_hostname db1"), (2, "-verify_ip 10.0.0.2"), (3, "-verify_ip fd00::3"),
                        (3, "-verify_hostname db.example.org")):
        openssl(f"verify -x509_strict -purpose sslserver -CAfile own/ca.pem {check} own/{node}.secrets/tls.pem")

    # A repetition keeps both secrets of a change.
    for action in ("passwords", "keys"):
        skein("setup", action, "--offline", cwd="own")
        begun = contents("own")
        skein("setup", action, "--offline", cwd="own")
        assert contents("own") == begun
    assert set(before.values()) >= {begun[pathlib.Path("own", name)] for name in (
        "admin-old.password", "app-old.password", "1.secrets/previous.key")}

    # A new machine gets what all others have, and nothing that is one machine's own.
    for node in (1, 2, 3):
        with open(f"own/{node}.env", "a") as env, open(f"own/{node}.secrets/users", "a") as users:
            print(f'# mine\r\nSKEIN_STORE = "lmdb"\r\nSKEIN_ZONE=rack{node}', file=env)
            print("reports read-only theirs", file=users)
    assert "SKEIN_ZONE is left out" in skein("setup", "add", "db4", "--offline", cwd="own")
    env = read("own/4.env")
    assert "SKEIN_STORE=lmdb" in env and "ZONE" not in env and "PREVIOUS" not in env and "skein@1" not in env
    assert read("own/4.secrets/users").count("\n") == 4 and "theirs" in read("own/4.secrets/users")
    assert "# mine" in read("own/1.env") and "db4:" in env and "db4:" not in read("own/1.env")
    skein("setup", "remove", "db4", "--offline", cwd="own")
    assert "5.*" in skein("setup", "add", "db4", "--offline", cwd="own")


def edited_values():
    """systemd has no comments after a value, so they are reported, and never reach a new machine."""
    skein("setup", "new", "db1", "db2", "--context", "edited")
    files = {path: path.read_text() for path in pathlib.Path("edited").glob("*.env")}
    place = f"1.env:{len(read('edited/1.env').splitlines()) + 1}: "

    def append(lines):
        for path, text in files.items():
            path.write_text(text + lines.replace("NODE", path.stem) + "\n")

    for value, cause in (("a # why", "comment"), ('"a"\t#why', "comment"), ("'a'# 'why'", "comment"),
                         ("a ; why", "comment"), (" # why", "comment"), ("it's\\\n # why", "comment"),
                         ('"a\nb"', "close its quote"), ("a\\", "backslash")):
        append("NOTE=" + value)
        issued = read("edited/issued")
        output = skein("setup", "add", "db3", "--offline", cwd="edited", status=1)
        assert place + "NOTE: " in output and cause in output, (value, output)
        assert read("edited/issued") == issued and not list(pathlib.Path("edited").glob("3.*"))
    append("skein_store=lmdb\nSTORE=lmdb\nhttps_proxy=a\nTZ=UTC")
    output = skein("setup", "show", "--offline", cwd="edited")
    assert set(re.findall(r"ignores (\w+); did you mean SKEIN_STORE", output)) == {"skein_store", "STORE"}, output
    assert "https_proxy" not in output and "TZ" not in output, output
    kept = ["A='a # b'", r"B=a\ \#b", r'C="a\" # b"', "D='a' 'b'"]
    append("\n".join(["NOTE=NODE # why", *kept, "E=a#b", "F=1\\\nG=2"]))
    assert place + "warning: NOTE: " in skein("setup", "show", "--offline", cwd="edited")
    assert place + "warning: NOTE: " in skein("setup", "add", "db3", "--offline", cwd="edited")
    copied = [line for line in read("edited/3.env").splitlines() if not line.startswith(("#", "SKEIN_"))]
    assert copied == [*kept, "E='a#b'", "F=1G=2"], copied


def other_authority():
    openssl(f"req -x509 {NEW_KEY} -subj /CN=root -keyout root.key -out root.pem -addext keyUsage=keyCertSign")
    for name, more in (("issuer", "-newkey rsa:2048 -nodes -addext nameConstraints=permitted;DNS:example.org"),
                       ("leaf", f"{NEW_KEY} -addext basicConstraints=CA:FALSE")):
        openssl(f"req -x509 {more} -subj /CN={name} -CA root.pem -CAkey root.key -days 20 -keyout {name}.key "
                f"-out {name}.pem -addext keyUsage=keyCertSign")
    pathlib.Path("bundle.pem").write_text(read("own/ca.pem") + read("root.pem") + read("issuer.pem"))
    pathlib.Path("password").write_text("secret \r\n")
    openssl("pkey -in issuer.key -aes256 -passout pass:secret -out locked.key")

    def new(certificate, key, *more, host="a.example.org", status=1):
        return skein("setup", "new", host, "--ca-cert", certificate, "--ca-key", key, *more, "--program",
                     "skein-etcd", status=status)
    assert "belongs to no certificate" in new("root.pem", "issuer.key")
    assert "not the certificate of a certificate authority" in new("leaf.pem", "leaf.key")
    assert "cannot read a private key" in new("root.pem", "root.pem")
    assert "give --ca-password-file" in new("bundle.pem", "locked.key")
    assert "does not open it" in new("bundle.pem", "locked.key", "--ca-password-file", "root.pem")
    assert "would refuse" in new("bundle.pem", "issuer.key", host="a.example.com")
    assert not os.path.exists("skein-admin")
    assert "expires with its authority" in new("bundle.pem", "locked.key", "--ca-password-file", "password", status=0)
    skein("setup", "renew", "--offline", "--ca-password-file", "../password", cwd="skein-admin")
    for purpose, file in (("sslserver", "etcd-1.secrets/tls.pem"), ("sslclient", "client-root.pem")):
        openssl(f"verify -purpose {purpose} -CAfile root.pem -untrusted skein-admin/{file} skein-admin/{file}")
    assert read("skein-admin/ca.pem") == read("issuer.pem") + read("root.pem")
    assert read("skein-admin/etcd-1.secrets/ca.pem") == read("issuer.pem")
    assert not os.path.exists("skein-admin/ca.key")

    # The nodes trust a renewed authority instead of the old one, and another beside it.
    openssl("req -x509 -key issuer.key -subj /CN=issuer -CA root.pem -CAkey root.key -days 25 -out renewed.pem")
    for certificate, key, trusted in ("renewed", "issuer", ["renewed"]), ("root", "root", ["root", "renewed"]):
        pathlib.Path("skein-admin/ca.pem").write_text(read(f"{certificate}.pem") + read("root.pem"))
        skein("setup", "renew", "--offline", "--ca-key", f"../{key}.key", cwd="skein-admin")
        assert read("skein-admin/etcd-1.secrets/ca.pem") == "".join(read(f"{name}.pem") for name in trusted)


def printed_commands():
    assert '"root@[$HOST]:/etc/skein/"' in skein("setup", "commands", cwd="own")
    # A rolling restart would fail on one machine, or once the certificates have expired.
    skein("setup", "new", "localhost", "--context", "one", "--client-port", free_port())
    assert "@127.0.0.1:" in read("one/peers")
    for check in "-verify_hostname localhost", "-verify_ip 127.0.0.1":
        openssl(f"verify -CAfile one/ca.pem {check} one/1.secrets/tls.pem")
    pathlib.Path("one/backup.key").write_text("# public key: age1x\n")
    skein("setup", "backups", "vault", "/backups", "--offline", cwd="one")
    # Offline, the shipper's steps are printed. Otherwise they are run.
    skein("setup", "commands", 'copy=echo "copied $FILES to $HOST"', 'run=echo "ran $COMMAND"', cwd="one")
    for words, *texts in ((["passwords", "--offline"], "three machines", "snapshot.* root@vault:"),
                          (["renew"], "valid certificates", "snapshot.secrets to vault", "ran systemctl try-restart")):
        output = skein("setup", *words, cwd="one")
        assert all(text in output for text in (*texts, "systemctl restart skein@1")), output


def service():
    skein("setup", "new", "db1", "--program", "/opt/my-jobs", "--set", "cert=secret:tls.pem", "--context", "jobs")
    unit = read("jobs/my-jobs-1.service")
    assert "ExecStart=/opt/my-jobs --node 1 --data /var/lib/skein/my-jobs-1\n" in unit and "%" not in unit
    assert "EnvironmentFile=/etc/skein/my-jobs-1.env\n" in unit and "StateDirectory=skein/my-jobs-1\n" in unit
    skein("setup", "add", "db2", "--offline", cwd="jobs")
    assert "MY_JOBS_CERT=/run/credentials/my-jobs-2.service/secret_tls.pem\n" in read("jobs/my-jobs-2.env")


def data_node():
    skein("setup", "new", "db1", "db2", "--context", "data")
    assert "cannot replace" in skein("setup", "replace", "db1", "db3", "--set", "data-node=yes", "--offline", cwd="data",
                                     status=1)
    skein("setup", "add", "100=db3", "db4", "--set", "data_node=on", "--offline", cwd="data")
    output = skein("setup", "show", "--offline", cwd="data")
    assert output.endswith("  skein cluster attach db3\n  skein cluster attach db4\n"), output
    assert "JOIN" not in read("data/100.env")
    assert skein("setup", "show", "--offline", cwd="data").count("data node") == 2
    assert "cluster add" not in skein("setup", "add", "3=db5", "--offline", cwd="data")
    assert "cluster add db5 --wait" in skein("setup", "show", "--offline", cwd="data")
    assert "SKEIN_JOIN=yes" in read("data/3.env")


def transports():
    def chosen(path):
        return [line.split("=")[1] for line in read(path).splitlines() if "_PEER_TRANSPORT=" in line]

    relay = skein("key", "new", "relay.key").split()[0] + "@relay.example.com:7400"
    for folder, words, expected in [("usual", [], ["tls"]), ("asked", ["--set", "peer_transport=quic"], ["quic"]),
                                    ("relayed", ["--set", f"relay={relay}"], [])]:
        skein("setup", "new", "db1", "--context", folder, *words)
        skein("setup", "add", "db2", "--offline", cwd=folder)
        assert chosen(f"{folder}/1.env") == chosen(f"{folder}/2.env") == expected, folder
    # A folder of release 0.6.0 has no such line.
    for path in pathlib.Path("usual").glob("?.env"):
        path.write_text(read(path).replace("SKEIN_PEER_TRANSPORT=tls\n", ""))
    skein("setup", "add", "db3", "--offline", cwd="usual")
    assert chosen("usual/1.env") == chosen("usual/3.env") == []


def test_files():
    bad_input()
    own_authority()
    edited_values()
    other_authority()
    printed_commands()
    service()
    data_node()
    transports()


def test_incomplete():
    skein("setup", "new", "127.0.0.2", "--context", "admin")
    for name in "peers", "ca.pem", "admin.password":
        os.rename(f"admin/{name}", "aside")
        for words in ["status"], ["set", "a", "b"]:
            output = skein(*words, cwd="admin", status=64)
            assert f"lacks {name}," in output and "127.0.0.1" not in output, output
        assert f"admin lacks {name}," in skein("status", "--context", "admin", status=64)
        assert f"lacks {name}," in skein("setup", "renew", cwd="admin", status=1)
        os.rename("aside", f"admin/{name}")

    os.remove("admin/admin.password")
    output = skein("status", "--connect", "127.0.0.3:7001", cwd="admin", status=None)
    assert "lacks" not in output and "127.0.0.3" in output, output
    # A folder that was made by hand gets a warning, and a single file means nothing.
    os.remove("admin/setup.conf")
    output = skein("status", cwd="admin", status=None)
    assert "lacks admin.password," in output and "127.0.0.1" in output, output
    os.remove("admin/peers")
    output = skein("status", cwd="admin", status=None)
    assert "lacks" not in output and "127.0.0.1" in output, output


# ---- on a disk that fails ----

def outline(folder):
    """The files, with each random value replaced by the number of its first appearance. What an
    interrupted run had issued stays on record, so the records and the revisions are left out."""
    numbers = {}
    return {str(path): re.sub(r"(?s)-----BEGIN.*-----|\w{40,}", lambda m: f"<{numbers.setdefault(m[0], len(numbers))}>",
                              re.sub("REVISION=.+", "", data.decode()))
            for path, data in sorted(contents(folder).items()) if path.name not in ("issued", "revisions")}


def lasting_secrets(files):
    return {data for path, data in files.items() if re.search(r"\.password$|^(ca|node|previous)\.key$", path.name)}


def check_keys():
    certificates = [*pathlib.Path("f").glob("*/tls.pem"), *pathlib.Path("f").glob("client-*.pem")]
    for path in certificates:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(path, path.with_suffix(".key"))
    openssl("verify -CAfile f/ca.pem " + " ".join(map(str, certificates)))


def interrupt(command):
    """At each of its writes. A repetition must then give what an undisturbed run gives."""
    words = ["setup", *command.split(), "--offline", "--context", "f"]

    def run(**fault):
        return subprocess.run([SKEIN, *words], env={**ENVIRONMENT, "LD_PRELOAD": PRELOAD, **fault}, capture_output=True,
                              text=True, timeout=300, check=False)

    def attempt(**fault):
        shutil.rmtree("f", ignore_errors=True)
        if os.path.exists("base"):
            shutil.copytree("base", "f")
        return run(**fault)
    advice, expected = attempt().stdout.split("\n  ")[1:], outline("f")
    kept = lasting_secrets(contents("base")) & lasting_secrets(contents("f"))
    for fault, status in ("KILL_AT", -signal.SIGKILL), ("FULL_AT", 1):
        for at in itertools.count(1):
            done, where = attempt(**{fault: str(at)}), (command, fault, at)
            if done.returncode == 0:
                break
            assert done.returncode == status and (status < 0 or "space" in done.stderr), (where, done)
            secrets = kept if "--finish" in words else kept | lasting_secrets(contents("f"))
            done = run()
            assert (done.returncode, done.stdout.split("\n  ")[1:]) == (0, advice), (where, done)
            assert outline("f") == expected, (where, outline("f").items() ^ expected.items())
            assert secrets <= lasting_secrets(contents("f")), where
            check_keys()
        assert at > 3, "the faults have no effect"
    shutil.rmtree("base", ignore_errors=True)
    os.rename("f", "base")


def test_interrupted():
    interrupt("new db1 --program skein-etcd")
    shutil.rmtree("base")
    interrupt("new db1")
    pathlib.Path("base/backup.key").write_text("# public key: age1x\n")
    skein("setup", "backups", "db1", "/backups", "--offline", cwd="base")
    for command in "renew", "passwords", "passwords --finish", "keys", "replace db1 db2", "add db3 9=db4":
        interrupt(command)

    # Another command neither continues an interrupted one nor takes its files.
    for words, folder in (["new", "a"], "g"), (["add", "a", "--offline"], "base"):
        skein("setup", *words, "--context", folder, status=-signal.SIGKILL, LD_PRELOAD=PRELOAD, KILL_AT="14")
    left = contents("g")
    assert "interrupted" in skein("setup", "new", "a", "--set", "store=lmdb", "--context", "g", status=1)
    assert contents("g") == left
    assert "11.*" in skein("setup", "add", "b", "--offline", cwd="base")


# ---- with one ----

RESTART = "sh ../node.sh admin $NODE"


def start(node, program=SKEIN):
    subprocess.run(["sh", "node.sh", "admin", str(node)], env={**ENVIRONMENT, "SKEIN": program}, check=True)


def restart(command, *more, status=0):
    """Its output, and the nodes that it has restarted."""
    pathlib.Path("order").write_text("")
    output = skein("cluster", "restart", command, *more, cwd="admin", status=status)
    return output, [int(node) for node in read("order").split()]


def failures():
    assert "single quotes" in skein("cluster", "restart", 2, status=64)
    assert "no node 9" in restart(RESTART, 9, status=1)[0]
    assert "has not restarted" in restart("true", "--timeout-ms", 3000, status=1)[0]

    # The second node is left down. The repetition begins with it.
    output, order = restart(f"if [ -s ../order ]; then kill $(cat ../$NODE.pid); echo $NODE >../down; exit 3; fi; "
                            f"{RESTART}", status=1)
    assert "exited with 3" in output and len(order) == 1, output
    output, order = restart(f"echo $UNIT $HOST $FILES; {RESTART}")
    assert order[0] == int(read("down")) and sorted(order) == [1, 2, 3], output
    # After an election, the leader may be a node that has restarted already.
    assert "(3 of 3)" in output and "the leader (2 of 3)" not in output, output
    assert "skein@2 127.0.0.2 2.env 2.secrets" in output, output

    # Another operator's reservation is neither used nor ended.
    skein("cluster", "reserve-stop", 2, "--wait", cwd="admin")
    output, order = restart(RESTART, 2, "--timeout-ms", 1500, status=1)
    assert "release-stop" in output and not order, output
    skein("cluster", "release-stop", 2, cwd="admin")

    # Of two operators who begin at once, only one at a time gets the node.
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda _: restart(f"mkdir ../busy && sleep 1 && rmdir ../busy && {RESTART}", 2), range(2)))

    # An interrupted run ends its command, and leaves no reservation.
    run = subprocess.Popen([SKEIN, "cluster", "restart", "kill $(cat ../$NODE.pid); touch ../begun; exec sleep 200", "3"],
                           cwd="admin", env=ENVIRONMENT)
    until(lambda: os.path.exists("begun"), "the command runs")
    run.send_signal(signal.SIGINT)
    assert run.wait(100) == 1
    output, order = restart(RESTART, "127.0.0.3", "--json")
    assert order == [3] and json.loads(output)["result"] == "done", output


def outdated_copy():
    shutil.copytree("admin", "copy")
    skein("setup", "replace", "127.0.0.2", "127.0.0.4", cwd="admin")
    start(4)
    assert "waits for skein cluster add" in skein("setup", "show", cwd="admin")
    skein("cluster", "replace", "127.0.0.2", "127.0.0.4", "--wait", cwd="admin")
    skein("cluster", "transfer", "127.0.0.4", "--wait", cwd="admin")
    assert "127.0.0.2" not in read("admin/peers") + read("admin/1.env")
    assert "127.0.0.4" in skein("status", "--context", "copy")
    assert "lacks the present key of node 4" in skein("cluster", "restart", "echo $FILES", 4, cwd="copy", status=1)
    assert "is a member" in skein("setup", "remove", "127.0.0.3", cwd="copy", status=1)
    assert "5.*" in skein("setup", "add", "127.0.0.5", cwd="copy", SKEIN_CONNECT="127.0.0.1:1")
    assert read("copy/peers").startswith(read("admin/peers"))


def attach():
    skein("cluster", "rebalance", "--partitions", 1, cwd="admin")
    advice = skein("setup", "add", "100=127.0.0.100", "--set", "data-node=yes", cwd="admin")
    start(100)
    skein(*advice.splitlines()[-1].split()[1:], cwd="admin")
    until(lambda: "hello" in skein("get", "greeting", "--connect", re.search(
        "ADVERTISE=(.*)", read("admin/100.env"))[1], cwd="admin", status=None), "it serves")


def found(program):
    """Returns the ports for clients, peers and management."""
    pathlib.Path("node.sh").write_text(NODE)
    ports = [free_port() for _ in range(3)]
    skein("setup", "new", "127.0.0.1", "127.0.0.2", "127.0.0.3", "--context", "admin", "--client-port", ports[0],
          "--peer-port", ports[1], "--http-port", ports[2])
    assert "--offline" in skein("setup", "add", "127.0.0.4", cwd="admin", status=1)
    subprocess.run([program, "cluster", "init", "--data", "data1"], env=ENVIRONMENT, check=True)
    for node in (1, 2, 3):
        start(node, program)
    until(lambda: "tolerated: 1" in skein("status", cwd="admin", status=None), "all have joined")
    return ports


def test_cluster():
    ports = found(SKEIN)
    skein("set", "greeting", "hello", SKEIN_CONTEXT="admin")
    # The folder's password goes only to the folder's machines.
    assert "hello" in skein("get", "greeting", "--connect", f"127.0.0.2:{ports[0]}", cwd="admin")
    assert "TLS" in skein("get", "greeting", "--connect", f"localhost:{ports[0]}", cwd="admin", status=1)
    failures()
    outdated_copy()
    assert "hello" in skein("get", "greeting", cwd="copy")
    attach()


def main():
    if not shutil.which("openssl") or not shutil.which("flock"):
        return 77
    if sys.argv[2] == "incomplete":  # it tries the default ports
        enter_namespaces()
    with Sandbox() as sandbox:
        os.chdir(sandbox.dir)
        try:
            globals()["test_" + sys.argv[2]]()
        finally:
            # A node holds its directory's lock for as long as it runs.
            for file in pathlib.Path().glob("*.pid"):
                lock = f"data{file.stem}/LOCK"
                if subprocess.run(["flock", "--nonblock", lock, "true"], check=False).returncode:
                    os.kill(int(file.read_text()), signal.SIGKILL)
                    subprocess.run(["flock", lock, "true"], check=False)
    return 0


sys.exit(main())
