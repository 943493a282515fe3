#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the mistakes of a cluster's later days do no harm. Outdated copies of the folder and bad files
reach no node, and a restore or a recovery that is repeated keeps what was written since.

    stale_folder_test.py SKEIN copies|restore|recover|overtaken|revoked|guards|files|certificates|bucket|race
    stale_folder_test.py SKEIN emptied|damaged|unrelated|copy|access|lost_passwords|partitions
    stale_folder_test.py SKEIN former_access|repartition
    stale_folder_test.py SKEIN etcd SKEIN_ETCD

The machines are loopback addresses, and procedures_test.py has the ordinary course of events.
"""
import base64
import http.client
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import ENVIRONMENT, Client, Cluster, Sandbox, free_port, until

SKEIN = os.path.abspath(sys.argv[1])
SAMPLE = pathlib.Path(__file__).resolve().with_name("record_sample.txt")
ACCESS_SAMPLE = SAMPLE.with_name("former_access_sample.txt")
# unit.sh start|stop|copy|run: what systemd, rsync and ssh would do. A file fail-ACTION-NODE breaks it.
UNIT = """set -e
[ ! -e "$TOP/fail-$1-$NODE" ]
[ $1 != copy ] || exec cp -r $FILES "$TOP/etc"
cd "$TOP"
[ $1 != run ] || exec sh -c "systemctl() { echo $HOST \\$* >>systemctl.log; }
    $(echo "$COMMAND" | sed 's|/etc/skein|etc|')"
if [ $1 = stop ]; then
    flock --nonblock $NODE.lock true || { kill ${2:-} $(cat $NODE.pid); flock $NODE.lock true; }
    exit
fi
rm -rf run$NODE && cp -r etc/$NODE.secrets run$NODE
sed "s|/run/credentials/[^/]*/secret_|run$NODE/|" etc/$NODE.env >run$NODE/env
set -a && . run$NODE/env
exec 9>$NODE.lock && flock --nonblock 9
skein serve --node $NODE --data data$NODE --shards 1 --segment-bytes 1M --disk-reserve-bytes 0 \\
    >>$NODE.log 2>&1 </dev/null &
echo $! >$NODE.pid
"""


def sh(commands, status=0, cwd="admin"):
    path = f"{os.path.dirname(SKEIN)}:{os.environ['PATH']}"
    done = subprocess.run(["sh", "-ec", commands], cwd=cwd, env={**ENVIRONMENT, "PATH": path, "TOP": os.getcwd()},
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=400, check=False)
    assert status is None or done.returncode == status, f"{commands}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def unit(action, *nodes):
    for node in nodes:
        sh(f'NODE={node} FILES="{node}.env {node}.secrets" sh ../unit.sh {action}')


def contents(folder):
    return {path: path.read_bytes() for path in pathlib.Path(folder).rglob("*") if path.is_file()}


def refused(commands, *causes, cwd="admin"):
    """No file reaches a machine."""
    before, output = contents("etc"), sh(commands, 1, cwd)
    assert all(cause in output for cause in causes) and contents("etc") == before, output
    return output


def found(count=3, edit=":"):
    nodes = range(1, count + 1)
    pathlib.Path("unit.sh").write_text(UNIT)
    sh(f"mkdir etc; skein cluster init --data data1; skein setup new {' '.join(f'127.0.0.{n}' for n in nodes)} "
       f"--context admin --client-port {free_port()} --peer-port {free_port()} --http-port {free_port()}", cwd=".")
    sh("skein setup commands data=$TOP/data'$NODE' " +
       " ".join(f"{name}='sh ../unit.sh {name}'" for name in ("copy", "stop", "start", "run")))
    sh(edit)
    unit("copy", *nodes)
    unit("start", *nodes)
    until(lambda: f"tolerated: {count // 2}" in sh("skein status", None), "all have joined")


def test_copies():
    found(edit="for n in 1 2 3; do echo 'leaver admin a-long-password' >>$n.secrets/users; done")
    shutil.copytree("admin", "copy")
    for edit, cause in (("echo SKEIN_STORE=disk >>3.env", "SKEIN_STORE"), ("rm 3.secrets/users", "put that file"),
                        ("echo nonsense >>3.secrets/users", "3.secrets/users"),
                        ("cp 2.secrets/tls.key 3.secrets", "tls.key"), ("cp 2.secrets/tls.* 3.secrets", "would refuse"),
                        ("echo HALT=x >>commands", "commands:")):
        refused(f"rm -rf ../bad; cp -r . ../bad; cd ../bad; {edit}; skein cluster restart", cause, "failed")

    # An edit by hand is shown and applied, and outdates the other copy.
    sh("sed -i /^leaver/d 2.secrets/users; printf 'SKEIN_MAX_MEMORY=1G\\nSKEIN_CLIENTS_MAX=3\\\\\\n21\\n' >>2.env")
    before = contents("admin")
    shown = sh("skein setup show")
    assert contents("admin") == before and shown.count("runs this folder's files") == 2, shown
    for output in shown, sh("skein cluster restart 127.0.0.2"):
        assert all(text in output for text in ("2.secrets/users differs", "-> 321", "mean SKEIN_MAXMEMORY")), output
    assert "SKEIN_MAX_MEMORY" in pathlib.Path("2.log").read_text()
    assert "THIS FOLDER LACKS" in sh("skein setup show", cwd="copy")
    for command in "cluster restart 1", "cluster restart 'sh ../unit.sh copy'", "setup add 127.0.0.4":
        refused(f"skein {command}", "out of date", cwd="copy")

    # The machine's files bring it up to date, and a restart that changes nothing outdates nobody.
    sh("cp -r ../etc/2.* .; skein cluster restart 2", cwd="copy")
    # An edit counts even if it leads back to the files that the node's revision stands for.
    sh("sed -i /^leaver/d 3.secrets/users; skein cluster restart 3")
    refused("skein cluster restart 3", "out of date", cwd="copy")

    # Files that lock the applications out stop at the first node, however often that is repeated.
    sh("sed -i /^app/d ?.secrets/users")
    for _ in range(2):
        until(lambda: "applications cannot log in" in sh("skein cluster restart --timeout-ms 5s", 1), "it stops")
    assert sh("grep -l ^app ../etc/?.secrets/users").count("\n") == 2
    assert "app-2026.password" in sh("echo stray-password >app-2026.password; skein setup passwords --force", cwd="copy")
    sh("! grep stray ?.secrets/users && skein cluster restart", cwd="copy")


def test_restore():
    found()
    token = sh("skein api create-token name=leaked role=admin --field id").strip()
    sh("skein set greeting hello; skein backup save ../backup; skein set greeting mistake")
    sh(f"skein api revoke-token id={token}; skein cluster set clients-max 321")
    sh("skein setup keys; cp -r . ../copy")  # a rotation that no restart has finished
    restore = "skein cluster restore ../backup"
    refused("head -c 100 ../backup >../torn; skein cluster restore ../torn --yes", "nothing was changed")
    refused(f"echo no | {restore}", "REPLACES ALL DATA", "not confirmed", "its last write was at",
            f"leaked ({token}) stays deleted", "clients-max is not in the backup")
    refused(f"{restore} --revert-access", f"leaked ({token}) RETURNS")
    refused(f"touch ../fail-run-3; {restore} --yes", "--lost 127.0.0.3")
    refused(f"rm ../fail-run-3; {restore} --yes --lost 127.0.0.3", "its node answers")
    refused(f"cp -r . ../bad; cd ../bad; skein setup commands stop=true; {restore} --yes", "still runs")
    assert sh("skein get greeting") == "mistake\n"

    assert "repeat the same command" in sh(f"touch ../fail-start-3; echo yes | {restore}", 1)
    until(lambda: sh("skein set later 1", None) == "OK\n", "the restored nodes serve")
    sh(f"rm ../fail-start-3; {restore} --yes", cwd="copy")
    assert "--attempt 2" in sh(f"{restore} --yes", 1)
    assert sh("skein get greeting; skein get later") == "hello\n1\n"
    assert len(list(pathlib.Path().glob("data?/replaced-*/identity"))) == 3
    until(lambda: "skein cluster remove-replaced" in sh("skein status", None), "status names the old files")
    refused("skein cluster remove-replaced", "not confirmed")
    sh("skein cluster remove-replaced --yes")
    assert not list(pathlib.Path().glob("data?/replaced-*"))

    unit("stop", 1)
    sh(f"touch ../fail-run-1; skein setup add --offline 127.0.0.4; {restore} --yes --attempt 2 --lost 127.0.0.1")
    assert sh("skein get greeting; skein get later", 2) == "hello\n(nil)\n"
    assert sh("skein cluster members").count(" voter ") == 3 and "127.0.0.1:" not in sh("cat peers")


def test_recover():
    found(5)
    refused("skein cluster recover --yes", "has its majority")
    sh("skein setup keys")
    unit("stop", 1)
    sh("skein set greeting hello --timeout-ms 2m")
    until(lambda: "hello" in sh("skein get greeting --read-level follower --connect $(sed -n s/.*ADVERTISE=//p 2.env)",
                                None), "node 2 has the write")
    unit("stop -9", 3, 4, 5)
    refused("skein cluster recover --yes", "starting their nodes")
    recover = "skein cluster recover --yes --lost 127.0.0.4,127.0.0.5"
    sh("rm -r ../data3")
    for step in "copy-3", "start-2", "start-3":
        assert "repeat the same" in sh(f"rm -f ../fail-*; touch ../fail-{step}; {recover}", 1)
    until(lambda: sh("skein set later 1", None) == "OK\n", "the recovered node serves")
    sh(f"rm ../fail-*; {recover}")
    assert sh("skein get greeting; skein get later") == "hello\n1\n"
    assert sh("skein cluster members").count(" voter ") == 3


def await_value(key, value):
    until(lambda: sh(f"skein get {key}", None) == f"{value}\n", f"{key} is {value}")


def await_admission(node):
    until(lambda: '"admitted": true' in sh(f"skein cluster inspect --data ../data{node}"), f"node {node} is admitted")


def recovery_is_overtaken():
    """It is interrupted on node 1, and the machines that were thought lost go on without that."""
    unit("stop", 1)
    sh("mkdir ../data1/recovery")
    until(lambda: sh("skein set later 1", None) == "OK\n", "the others serve")
    for step in ":", "skein cluster recover --data ../data1 --accept-loss":
        refused(f"{step}; skein cluster recover --yes --force", "may have newer writes")
        unit("stop", 2, 3)
        refused("skein cluster recover --yes", "may have newer writes")
        unit("start", 2, 3)
        await_value("later", 1)


def test_overtaken():
    found()
    sh("skein set greeting hello; skein snapshot save ../backup; skein set greeting mistake")
    recovery_is_overtaken()

    # A restore has emptied one node when the machines reboot, so that one joins the old cluster.
    restore = "skein cluster restore backup --yes --context"
    sh("""cp -r . ../bad; cp -r . "../Ann's copy"; cd ../bad
          skein setup commands run='case $NODE$COMMAND in 2*set-aside*) exit 1; esac; sh ../unit.sh run'""")
    assert "repeat the same" in sh(f"{restore} bad", 1, ".")
    unit("start", 1, 2, 3)
    until(lambda: "tolerated: 1" in sh("skein status", None), "node 1 is back")
    await_admission(1)
    assert "REPLACES ALL DATA" in sh(f"touch fail-start-1; {restore} admin", 1, ".")
    sh(f"""rm fail-start-1; {restore} "Ann's copy" """, cwd=".")
    assert sh("skein get greeting; skein set later 2") == "hello\nOK\n"

    # The others know of the restore even when its founder has lost its disk.
    unit("stop", 1)
    assert "has finished before" in sh(f"rm -r data1; {restore} admin", 1, ".")
    unit("start", 1)
    await_value("later", 2)

    unit("stop", 1, 2, 3)
    assert "check DATA" in sh(f"skein setup commands --context admin data=$TOP/wrong'$NODE'; {restore} admin", 1, ".")


def test_revoked():
    """A copy that is brought up to date from the machines' files ends no revocation."""
    sh("skein setup new 127.0.0.1 --program skein-etcd --context admin", cwd=".")
    sh("for name in ann bob eve; do skein setup client $name; done; cp -r . ../copy; skein setup client late")
    sh("skein setup revoke eve --offline; skein setup revoke late --offline; cp -r etcd-1.* ../copy")
    sh("skein setup revoke bob --offline", cwd="copy")
    assert "client-eve.pem is revoked" in sh("skein setup renew --offline", cwd="copy")
    served = base64.b64decode(sh("grep -v ^- etcd-1.secrets/crl.pem", cwd="copy"))
    serials = {line.split()[3]: bytes.fromhex(line.split()[1]) for line in sh("cat issued").splitlines()}
    assert {name for name, serial in serials.items() if serial in served} == {"bob", "eve", "late"}
    assert "move it away" in sh("cat crl.pem >>etcd-1.secrets/crl.pem; skein setup revoke ann --offline", 1)


def set_up_backups():
    if not shutil.which("age"):
        sys.exit(77)
    return sh("mkdir -p ../bucket; [ -e backup.key ] || age-keygen -o backup.key; skein setup backups 127.0.0.1 $TOP/bucket")


def job(folder="admin", status=0):
    """The nightly job, with the files of that folder."""
    return sh(f"""sed 's|/run/credentials/[^/]*/secret_|{folder}/snapshot.secrets/|; s|/etc/skein|{folder}|' \\
                  {folder}/snapshot.env >job.env; set -a; . ./job.env; skein backup save""", status, ".")


def test_files():
    """The backups' files have the guards of the nodes' files."""
    found(1)
    sh("cp -r . ../early")
    set_up_backups()
    former = sh("cp -r . ../copy; age-keygen -y backup.key; rm backup.key; echo KEEP_DAYS=9000 >>snapshot.env").strip()
    output = set_up_backups()
    assert f"{former} CAN NO LONGER READ" in output and "KEEP_DAYS: 14 -> 9000" in output, output
    assert "THIS FOLDER LACKS" in sh("skein setup show", cwd="copy") and "LACKS" not in sh("skein setup show")
    refused("skein cluster restart", "out of date", cwd="copy")
    for folder in "early", "copy":
        refused("skein setup backups 127.0.0.1 /elsewhere", "out of date", cwd=folder)
    job()  # which makes the bucket this cluster's
    sh("for day in 1 2 3 4; do echo planted >../bucket/2020-01-0${day}T000000Z.snap; done")
    output = job("copy", 3)
    assert "KEEP_DAYS=9000" in output and "BACKUP_RECIPIENTS" in output, output

    # An edit that was copied by hand counts once the job has run with it.
    sh("rm -r ../copy; cp -r . ../copy; echo KEEP_COUNT=30 >>snapshot.env")
    job()
    assert "out of date, and undo KEEP_COUNT: 30" in job("copy")
    sh("cp -r ../copy ../cut; sed -i /^KEEP_/d ../cut/snapshot.env")
    assert "KEEP_COUNT=30" in job("cut", 3)
    sh("printf 'KEEP_DAYS=7\\nKEEP_COUNT=1\\n' >>../cut/snapshot.env")
    for _ in range(2):
        assert "KEEP_DAYS=9000" in job("cut", 3)
    assert len(list(pathlib.Path("bucket").glob("2020*"))) == 4
    refused("skein cluster restart", "out of date", cwd="copy")
    refused("echo 'KEEP_COUNT=40 # more' >>snapshot.env; skein cluster restart", "KEEP_COUNT must be")
    assert "export KEEP_DAYS: systemd ignores" in sh("sed -i '$s/.*/export KEEP_DAYS=1/' snapshot.env; skein setup show")
    sh("sed -i /KEEP_/d snapshot.env; echo KEEP_COUNT=1 >>snapshot.env")
    set_up_backups()  # a new revision may keep less
    assert "removed 2020" in job()
    assert "removed 2021" in sh("echo planted >../bucket/2021-01-01T000000Z.snap; KEEP_DAYS=1 skein backup save")
    key = "age1pq1" + "q" * 1952
    sh(f"echo '# public key: {key}' >backup.key; skein setup backups 127.0.0.1 /far; grep {key} snapshot.env")

    # A restore that needs space keeps the last state.
    sh("skein set greeting hello; skein api take-snapshot")
    unit("stop", 1)
    *_, newest = sorted(pathlib.Path("data1").glob("checkpoint-*.skc"))
    shutil.copy(newest, newest.with_name(f"checkpoint-{1:020}.skc"))
    sh("skein cluster set-aside mark --data ../data1 --free-bytes 1000T")
    assert [file.name for file in pathlib.Path("data1").glob("replaced-*/checkpoint-*")] == [newest.name]
    assert not list(pathlib.Path("data1").glob("replaced-*/history/*"))
    sh("mv ../data1/replaced-*/* ../data1")
    unit("start", 1)
    await_value("greeting", "hello")


def empty(node):
    unit("stop -9", node)
    shutil.rmtree(f"data{node}")


def await_health():
    until(lambda: "tolerated: 1" in sh("skein status", None), "all nodes are current")


def test_emptied():
    """The first node of the list loses its disk during a rotation of keys, and so cannot reach its peers.
    It must neither speak for the cluster nor keep itself from being repaired."""
    found()
    sh("skein set greeting hello")
    set_up_backups()
    sh("cp -r . ../cut; printf 'KEEP_DAYS=1\\nKEEP_COUNT=1\\n' >>../cut/snapshot.env")
    # The rotation is made in a copy, so this folder still lists the old keys, as after an interruption.
    sh("skein backup ship once; skein setup keys; cp -r . ../copy")
    sh("skein cluster restart 2 3", cwd="copy")
    sh("for day in 1 2 3 4; do echo planted >../bucket/2020-01-0${day}T000000Z.snap; done")
    empty(1)
    unit("copy", 1)
    unit("start", 1)
    until(lambda: "forming" in sh("skein status", None), "node 1 waits for its peers")

    [timeline] = pathlib.Path("bucket/history").iterdir()
    assert "removed only while" in sh(f"skein backup remove --timeline {timeline.name} --yes", 1)
    assert "KEEP_DAYS=14" in job("cut", 3)
    assert len(list(pathlib.Path("bucket").glob("2020*"))) == 4 and timeline.exists()
    assert "has restored" in sh("skein backup rehearse")
    shown = sh("skein setup show")
    assert shown.count("runs this folder's files") == 2, shown
    sh("skein cluster can-stop 1")
    sh("skein cluster can-stop 2", 1)
    sh("skein cluster restart 1")
    await_health()


def damage_checkpoint(node):
    sh(f"skein api take-snapshot --connect $(sed -n 's|^SKEIN_HTTP=|https://|p' {node}.env)")
    until(lambda: list(pathlib.Path(f"data{node}").glob("checkpoint-*.skc")), "there is a checkpoint")
    unit("stop -9", node)
    for path in pathlib.Path(f"data{node}").glob("checkpoint-*.skc"):
        os.truncate(path, 100)


def test_damaged():
    found()
    # The identity of the node that has founded the cluster lists no other member.
    sh("skein set greeting hello")
    damage_checkpoint(1)
    unit("start", 1)
    until(lambda: list(pathlib.Path("data1").glob("*.damaged")), "node 1 quarantines its files")
    await_health()

    # The most advanced survivor is corrupt, so starting the nodes is not enough.
    sh("skein cluster transfer 1")
    until(lambda: "hello" in sh("skein get greeting --read-level follower --connect $(sed -n s/.*ADVERTISE=//p 2.env)",
                                None), "node 2 has the write")
    unit("stop", 2)
    sh("skein set later 1")
    damage_checkpoint(1)
    empty(3)
    plan = refused("""cp -r . ../old; cd ../old
        skein setup commands run='sh ../unit.sh run | sed "$([ $NODE != 3 ] || echo s/log_edition/other/)"'
        skein cluster recover""", "127.0.0.1 has a DAMAGED checkpoint", "127.0.0.3 has an older skein", "not confirmed")
    assert plan.count("warning:") == 2, plan
    sh("skein cluster recover --yes")
    assert sh("skein get greeting; skein get later", 2) == "hello\n(nil)\n"


def test_certificates():
    """The folder and the backups keep working when the store requires client certificates."""
    found()
    set_up_backups()
    sh("""skein setup client ann; skein setup client bob; echo 'local admin a-long-password' >>1.secrets/users
          for n in 1 2 3; do
              cp ca.pem $n.secrets; printf "reports%${n}sread-only a-long-password\\n" '' >>$n.secrets/users
              echo "SKEIN_TLS_CLIENT_CA=/run/credentials/skein@$n.service/secret_ca.pem" >>$n.env
          done
          skein setup revoke bob; cp client-ann.* ca.pem ..; skein setup renew --authority; skein setup revoke ann
          skein cluster restart""")
    sh("skein set greeting hello --tls-ca ../ca.pem; ! cmp ca.pem ../ca.pem && cmp ca.pem 1.secrets/ca.pem")
    sh("skein get greeting --password-file admin.password --tls-cert ../client-ann.pem --tls-key ../client-ann.key", 1)
    job()
    assert "user local is left out" in sh("skein setup add 127.0.0.4; grep ^reports 4.secrets/users; ls 4.secrets/ca.pem")
    if shutil.which("openssl"):
        text = sh("openssl verify -CAfile ca.pem ../client-ann.pem; openssl crl -in crl.pem -CAfile ca.pem -text")
        assert all(part in text for part in ("CRL Number", "Authority Key Identifier", "verify OK")), text


def test_bucket():
    """A lost cluster returns onto new machines with two commands, and a repetition keeps its choice."""
    found(1)
    set_up_backups()
    sh("skein set greeting nightly; skein backup save; skein set greeting hello; skein backup ship once")
    sh("cp -r ../bucket ../earlier; skein set greeting late; skein backup ship once; mv ../bucket ../later; mv ../earlier ../bucket")
    assert "as shipped up to" in sh("skein backup restore --yes", 2)
    assert "as shipped up to" in sh("mv ../bucket/history ..; skein backup restore --yes", 2)
    assert sh("mv ../history ../bucket; skein get greeting") == "late\n"
    unit("stop -9", 1)
    assert "cluster add" not in sh("skein setup add --offline 127.0.0.2 127.0.0.3 127.0.0.4")
    restore = "skein backup restore --lost 127.0.0.1 --yes"
    sh("""cp -r . ../bad; cd ../bad
          skein setup commands run='case $COMMAND in *"snapshot restore"*) exit 1; esac; sh ../unit.sh run'""")
    assert "repeat the same" in sh(restore, 1, "bad")
    assert "an earlier run has chosen" in sh(f"rm -r ../bucket; mv ../later ../bucket; {restore}")
    assert sh("skein get greeting; cat ../systemctl.log") == "hello\n127.0.0.4 enable --now skein-ship\n"
    assert "--attempt 2" in sh(f"skein set greeting shipped; skein backup ship once; skein set greeting kept; {restore}", 1)
    assert sh("skein get greeting") == "kept\n"

    # On a later day, the same command is a new restore.
    assert "OLD DATA IS DELETED" in sh(f"touch -d yesterday ../data?/restore-done; {restore} --remove-replaced")
    assert sh("skein get greeting") == "shipped\n" and not list(pathlib.Path().glob("data?/replaced-*"))


def test_race():
    """A second restore runs in the middle of the first, which then must not claim to be done."""
    found(1)
    sh("for who in a b; do skein set who $who; skein backup save ../$who.snap; done; cp -r . ../copy")
    other = "(cd ../copy; skein backup restore ../b.snap --yes)"
    for before_start, before_backup in ((":", f"touch ../fail-start-1; {other}; rm ../fail-start-1"), (other, ":")):
        sh(f"""skein setup commands start='{before_start}; sh ../unit.sh start || :' \\
               run='case $COMMAND in *"snapshot restore"*) {before_backup}; esac; sh ../unit.sh run'""")
        assert "ANOTHER RESTORE" in sh("skein backup restore ../a.snap --yes", 1)
        sh(other, None)  # it fails if it has finished already
        await_value("who", "b")


def recorded(folder="admin"):
    return sh("sed -n s/^CLUSTER=//p cluster", cwd=folder).strip()


def second_folder(name, *machines):
    """A new folder whose machines have the first one's ports, and are reached in the same way."""
    ports = " ".join(f"--{kind}-port $(sed -n s/{kind.upper()}_PORT=//p admin/setup.conf)" for kind in ("client", "peer", "http"))
    sh(f"skein setup new {' '.join(machines)} --context {name} {ports}; cp admin/commands {name}", cwd=".")


def test_unrelated():
    """The folder acts only on its own cluster, and on nodes that it knows."""
    found(1)
    own = recorded()
    sh("skein set greeting hello; skein backup save ../backup")
    refused(f"cp {SAMPLE} cluster; skein setup keys", "this folder's (5c1e07a2b94d30f1536bfeffffffff07)")
    sh("rm cluster; skein setup show")
    assert recorded() == own
    second_folder("other", "127.0.0.1")
    refused("skein backup restore ../backup --yes", own, "another folder", cwd="other")
    second_folder("renumbered", "2=127.0.0.1")
    refused("skein backup restore ../backup --yes --force", "has node 1 (skein@1)", "1=127.0.0.1", cwd="renumbered")
    refused("mv ../etc/1.env ..; skein backup restore ../backup --yes --force || { mv ../1.env ../etc; exit 1; }",
            "another node or program", cwd="renumbered")

    # Somebody founds a new cluster with the folder's files.
    empty(1)
    sh("skein cluster init --data ../data1")
    unit("start", 1)
    until(lambda: "holds another cluster" in sh("skein status", None), "the difference is named")
    for command in "cluster restart", "setup passwords", "backup load ../backup", "backup restore ../backup --yes":
        refused(f"skein {command}", "holds another cluster", own)
    assert recorded() == own and not pathlib.Path("admin/admin-old.password").exists()

    # A descendant is no disagreement, also for a copy of the folder that has not seen it yet.
    assert f"replaces {own}" in sh("cp -r . ../copy; skein backup restore ../backup --yes --force")
    assert sh("skein get greeting", cwd="copy") == "hello\n" and recorded("copy") == recorded() != own


def test_copy():
    """A test copy never takes the original's bucket, and a replacement does."""
    found(1)
    set_up_backups()
    sh("skein set who original; skein backup ship once; skein backup save ../early.snap")
    second_folder("staging", "2=127.0.0.2")
    sh("cp ../admin/backup.key .; skein setup backups 127.0.0.2 $TOP/bucket --offline", cwd="staging")
    refused("skein backup restore --yes", "--replaces original", "--copy", cwd="staging")
    assert "is a COPY" in sh("skein backup restore --yes --copy; skein set who copy", cwd="staging")
    assert "belongs to another cluster" in sh("skein backup ship once", 1, "staging")
    sh("skein backup ship once")
    assert "is a COPY" in sh("skein backup restore --yes --attempt 2", cwd="staging")
    assert sh("skein get who", cwd="staging") == "original\n" and not pathlib.Path("systemctl.log").exists()

    # A copy that was made as a replacement does not supply the restore of a cluster that still serves.
    sh("skein backup restore --yes --attempt 3 --replaces original; skein set who rival; skein backup ship once", cwd="staging")
    refused("skein backup restore --yes", recorded("staging"), "--timeline")
    unit("stop", 2)
    sh(f"skein backup restore --yes --timeline {recorded()}; skein backup ship once")
    assert sh("skein get who") == "original\n"

    # A file from before that restore goes onto an empty machine, and the bucket accepts the new cluster.
    empty(1)
    sh("skein backup restore ../early.snap --yes; skein backup ship once")


def ask(*commands, login=None):
    address = sh("sed -n s/.*ADVERTISE=//p 1.env").strip()
    with Client(int(address.split(":")[1]), seconds=60, tls=ssl.create_default_context(cafile="admin/ca.pem"),
                tls_name="127.0.0.1") as client:
        reply = client("AUTH", *(login or [sh("cat admin.password").strip()]))
        return client.pipeline(commands) if reply == "OK" else reply.split()[0]


def expect_present_access():
    assert sh("skein get greeting") == "hello\n" and "WRONGPASS" in sh("skein get greeting --token-file ../leaked", 1)
    for login in ("leaver", "old"), ("shop", "old"), ("intruder", "new"):
        assert ask(login=login) == "WRONGPASS", login
    read, written = ask("GET greeting", "SET greeting changed", login=("shop", "new"))
    assert read == "hello" and written.startswith("NOPERM")


def test_access():
    """A restore keeps the revocations that the running cluster, a stopped node or the bucket knows."""
    found(1)
    set_up_backups()
    sh("skein api create-token name=leaked role=admin --field token >../leaked; skein set greeting hello")
    assert ask(*(f"ACL SETUSER {user} on >old ~* +@all" for user in ("leaver", "shop"))) == ["OK", "OK"]
    sh("skein backup save ../backup; skein backup save; skein api revoke-token id=$(cut -d. -f2 ../leaked)")
    [name] = (file.name for file in pathlib.Path("bucket").glob("*.snap.age"))
    assert ask("ACL DELUSER leaver", "ACL SETUSER shop resetpass >new -@write", "ACL SETUSER intruder on >new") == [1, "OK", "OK"]
    sh("skein api create-token name=operator role=admin --field token >../own; skein backup ship once")

    # The first run fails after the old files are gone, and the operator's token is younger than the backup.
    restore = "skein backup restore ../backup --yes --remove-replaced --token-file ../own"
    sh("""cp -r . ../bad; cd ../bad
          skein setup commands run='case $COMMAND in *"snapshot restore"*) exit 1; esac; sh ../unit.sh run'""")
    assert "the user leaver stays deleted" in sh(restore, 1, "bad")
    sh(f"{restore}; skein get greeting --token-file ../own")
    expect_present_access()

    empty(1)
    sh(f"skein backup restore {name} --yes")
    expect_present_access()

    sh("skein backup restore ../backup --yes --revert-access; skein get greeting --token-file ../leaked")
    assert ask("GET greeting", login=("leaver", "old")) == ["hello"]


def interrupt(restore):
    """The restore fails after the old files are gone."""
    return sh(f"""cp commands ../commands
        skein setup commands run='case $COMMAND in *"snapshot restore"*) exit 1; esac; sh ../unit.sh run'
        {restore} || {{ cp ../commands .; exit 1; }}""", 1)


def test_former_access():
    """A restore is finished with the records that release 0.11.0 has kept in test_access."""
    found(1)
    assert ask(*(f"ACL SETUSER {user} on >old ~* +@all" for user in ("leaver", "shop")), "SET greeting hello") == ["OK"] * 3
    sh("skein backup save ../backup")
    interrupt("skein backup restore ../backup --yes")
    word, _, records = ACCESS_SAMPLE.read_text().split(" ")
    pathlib.Path("data1/.former-access").write_text(f"{word} {recorded()} {records}")
    sh("skein backup restore ../backup --yes")
    assert ask(login=("leaver", "old")) == ask(login=("shop", "old")) == "WRONGPASS"
    assert ask("GET greeting", login=("shop", "new")) == ["hello"]


def test_etcd():
    """The users of skein-etcd are rows of its table, and a restore keeps their changes too."""
    script = UNIT.replace("skein serve", os.path.abspath(sys.argv[3])).replace("etc/$NODE", "etc/etcd-$NODE")
    pathlib.Path("unit.sh").write_text(script.replace(" --segment-bytes 1M --disk-reserve-bytes 0", ""))
    port = free_port()
    sh("mkdir etc; skein cluster init --data data1; skein setup new 127.0.0.1 --program skein-etcd "
       f"--context admin --client-port {port} --peer-port {free_port()} --http-port {free_port()}", cwd=".")
    sh("skein setup commands data=$TOP/data'$NODE' " +
       " ".join(f"{name}='sh ../unit.sh {name}'" for name in ("copy", "stop", "start", "run")))
    sh("cp -r etcd-1.* ../etc")
    unit("start", 1)
    context = ssl.create_default_context(cafile="admin/ca.pem")
    context.load_cert_chain(*(sh(f"ls $PWD/client-root.{kind}").strip() for kind in ("pem", "key")))

    def call(path, token=None, **fields):
        connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=60)
        try:
            connection.request("POST", f"/v3/{path}", json.dumps(fields), {"Authorization": token} if token else {})
            response = connection.getresponse()
            return response.status == 200 and json.loads(response.read())
        except OSError:
            return False
        finally:
            connection.close()

    def log_in(name, password):
        return (call("auth/authenticate", name=name, password=password) or {}).get("token")

    until(lambda: call("kv/put", key="YQ==", value="b2xk"), "the node serves")
    assert call("auth/role/add", name="all") and call("auth/role/grant", name="all", perm={"permType": "READWRITE", "key": "YQ=="})
    for name, role in ("root", "root"), ("leaver", "all"), ("shop", "all"):
        assert call("auth/user/add", name=name, password="old") and call("auth/user/grant", user=name, role=role)
    sh("skein backup save ../backup")
    assert call("auth/enable")
    root, ended = log_in("root", "old"), log_in("shop", "old")
    assert call("auth/user/delete", root, name="leaver") and call("auth/user/changepw", root, name="shop", password="new")
    assert call("auth/role/grant", root, name="all", perm={"permType": "READ", "key": "YQ=="})
    assert call("auth/user/add", root, name="intruder", password="new") and call("kv/put", root, key="YQ==", value="bmV3")

    assert "the user leaver stays deleted" in interrupt("skein backup restore ../backup --yes --remove-replaced")
    sh("skein backup restore ../backup --yes; test ! -e etcd-users.snap")
    shop = until(lambda: log_in("shop", "new"), "the new password works")
    assert not any(log_in(*login) for login in (("leaver", "old"), ("shop", "old"), ("intruder", "new")))
    assert call("kv/range", shop, key="YQ==")["kvs"][0]["value"] == "b2xk" and log_in("root", "old")
    assert not call("kv/put", shop, key="YQ==") and not call("kv/range", ended, key="YQ==")

    sh("skein backup restore ../backup --yes --revert-access --attempt 2")
    assert "leaver" in until(lambda: call("auth/user/list"), "the node serves")["users"]


def test_repartition():
    """A restore partitions the cluster as it was, and starts its data node."""
    def layout():
        now = json.loads(sh("skein cluster partitions --json"))
        return [len(one["voters"]) for one in now["partitions"]], {node for one in now["partitions"] for node in one["voters"]}

    found(1)
    sh("skein set greeting hello; skein cluster rebalance --partitions 10 --replicas 1; skein setup add 127.0.0.2 --set data-node=yes")
    unit("copy", 2)
    unit("start", 2)
    sh("skein cluster attach 127.0.0.2; skein cluster rebalance; skein backup save ../backup")
    before = layout()
    sh("skein backup restore ../backup --yes")
    assert layout() == before == ([1] * 10, {1, 2}), (before, layout())
    assert sh("skein get greeting") == "hello\n"

    # The backup alone knows the number of partitions.
    empty(1)
    empty(2)
    sh("skein backup restore ../backup --yes")
    assert len(layout()[0]) == 10 and layout()[1] == {1, 2} and sh("skein get greeting") == "hello\n"


def test_lost_passwords():
    """A file that the folder has lost locks nobody out, and the shipper gets the new password."""
    found()
    set_up_backups()
    former = sh("cat app.password; rm app.password").strip()
    assert "app.password was missing" in sh("skein setup passwords")
    sh("rm app-old.password; : >app.password; skein setup add 127.0.0.4; cmp 1.secrets/users 4.secrets/users")
    refused("mv 2.secrets/users ..; skein setup passwords", "2.secrets/users is missing")
    sh("mv ../users 2.secrets; skein cluster restart")
    latest = sh("cat app.password").strip()
    assert former != latest and all(ask("PING", login=("app", word)) == ["PONG"] for word in (former, latest))
    assert sh("cat ../systemctl.log") == "127.0.0.1 try-restart skein-ship\n"

    empty(3)
    sh("skein cluster init --data ../data3 --node 3")
    until(lambda: "tolerated: 0" in sh("skein status", None), "node 3 is missed")
    refused("skein cluster restart", "127.0.0.3 holds another cluster")

    # Without a rolling restart, as when the certificates have expired, the renewal looks after the shipper.
    unit("stop", 1, 2, 3)
    sh("skein setup client ann; skein setup renew; diff -r snapshot.secrets ../etc/snapshot.secrets")
    set_up_backups()
    assert sh("cat ../systemctl.log").count("try-restart") == 3


def test_partitions():
    """Three of five partitioned nodes are lost, and among them all replicas of a partition."""
    found(5)
    keys = [f"key-{i}" for i in range(20)]
    assert ask(["MSET", *(word for key in keys for word in (key, key))]) == ["OK"]
    sh("skein cluster rebalance --partitions 4 --replicas 3")
    voters = [one["voters"] for one in json.loads(sh("skein cluster partitions --json"))["partitions"]]
    lost = voters[0]
    for node in lost:
        empty(node)
    assert "--partial" in sh("skein backup save ../rescue --stale", 1)
    assert sh("skein backup save ../rescue --stale --partial").count("the backup LACKS partition") == voters.count(lost)
    assert "it is PARTIAL" in sh("skein backup verify ../rescue")
    sh("skein setup add --offline 127.0.0.6 127.0.0.7 127.0.0.8")
    output = sh(f"skein cluster recover --yes --lost {','.join(f'127.0.0.{node}' for node in lost)}", None)
    assert "refused" not in output and f"{voters.count(lost)} of " in output, output
    assert sh("skein cluster members").count(" voter ") == 5


def full_member_returns_as_witness():
    with Cluster(SKEIN, 3, node_flags={3: ["--witness"]}) as c:
        c.ctl("transfer", 1, "--wait")
        c.kill(2)
        shutil.rmtree(c.data(2))
        c.start(2, "--witness")
        until(lambda: "cannot return as a witness" in c.log(1), "the leader refuses")
        assert [member["role"] for member in c.api(1, "GET", "members")["members"]] == ["voter", "voter", "witness"]


def restore_misses_a_node():
    with Cluster(SKEIN, 3) as c:
        c.run("set", "greeting", "hello", "--connect", c.address())
        c.run("snapshot", "save", c.dir / "backup", "--connect", c.address())
        c.stop_all()
        for node in 1, 2:
            shutil.rmtree(c.data(node))
        for node in 2, 3:
            c.start(node)
        until(lambda: c.api(2, "GET", "cluster")["phase"] == "joining", "node 2 has heard of the old cluster")
        c.kill(3)
        shutil.rmtree(c.data(3))
        c.run("snapshot", "restore", c.dir / "backup", "--data", c.data(1))
        for node in 3, 1:
            c.start(node)
        c.await_exit(2, 1)
        c.start(2)
        c.await_serving(1, 2, 3)
        assert c.ask(2, "GET", "greeting") == "hello"


def reserved_node_gets_its_share():
    with Cluster(SKEIN, 3, "--shards", 1) as c:
        c.ctl("reserve-stop", 3, "--wait")
        c.ctl("rebalance", "--partitions", 3, "--replicas", 2, "--no-wait")
        until(lambda: c.api(1, "GET", "partitions")["partitioned"], "there is a map")
        c.run("cluster", "rebalance", "--connect", c.address(), "--timeout-ms", 8000, check=False)
        c.ctl("release-stop", 3)
        until(lambda: (now := c.api(1, "GET", "partitions"))["settled"] and
              any(3 in one["voters"] for one in now["partitions"]), "node 3 has a share")


def test_guards():
    full_member_returns_as_witness()
    restore_misses_a_node()
    reserved_node_gets_its_share()


with Sandbox() as sandbox:
    os.chdir(sandbox.dir)
    try:
        globals()["test_" + sys.argv[2]]()
    finally:
        unit("stop -9", *(file.stem for file in pathlib.Path().glob("*.pid")))
