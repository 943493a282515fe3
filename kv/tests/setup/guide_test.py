#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the commands of docs/store/secure-cluster.md do what they say.

    guide_test.py SKEIN life|older|ipv6
    guide_test.py SKEIN etcd SKEIN-ETCD

The machines are the network namespaces of serve_test.py. Small stand-ins take the place of ssh and
systemctl, and run what the real units name. tools/vm runs the same steps under systemd.
"""
import os
import pathlib
import shutil
import subprocess
import sys

import serve_test
from serve_test import SKIP, SMALL, TOP, Node, name_server, sh, skein

ETCD = os.path.abspath(sys.argv[-1])
SSH = """[ "$1" != -l ] || shift 2
host=${1#root@}; shift
[ ! -e "$SCRATCH/names" ] || host=$(grep -nx "$host" "$SCRATCH/names" | cut -d: -f1)
cd / && exec env -i PATH="$PATH" nsenter --net="/run/netns/n${host#db}" sh -c "$*"
"""
# Runs the ExecStart lines of a unit, with its EnvironmentFile and its credentials.
SYSTEMCTL = """eval "unit=\\${$#}"
case $unit in *.timer) exec test -f "$TOP/packaging/$unit" ;; esac
[ "$1" != stop ] && [ "$1" != try-restart ] || [ -e "/run/$unit.pid" ] || exit 0
instance=${unit#*@}
text=$(sed -e "s/%i/$instance/g; s|@BINDIR@/||" \\
    "$TOP/packaging/$(echo "$unit" | sed 's/@.*/@/').service.in")
field() { echo "$text" | sed -n "s/^$1=-\\?//p"; }
mkdir -p "/run/credentials/$unit.service" "/var/lib/$(field StateDirectory)"
for file in "$(field LoadCredential | sed -n s/^secret://p)"/*; do
    cp "$file" "/run/credentials/$unit.service/secret_${file##*/}"
done
for file in $(field LoadCredential | sed -n s/^settings://p); do cp "$file" "/run/credentials/$unit.service/settings"; done
set -a
. "$(field EnvironmentFile)"
STATE_DIRECTORY=/var/lib/$(field StateDirectory) CREDENTIALS_DIRECTORY=/run/credentials/$unit.service
# One round proves the shipper's settings and credentials.
[ "$unit" = skein-ship ] && exec sh -ec "BACKUP_MAX_LOSS_SECONDS=3600 $(field ExecStart) once"
[ "$(field Type)" = oneshot ] && exec sh -ec "$(field ExecStart)"
if [ -e "/run/$unit.pid" ]; then
    case $1 in enable | start) exit ;; esac
    kill "$(cat "/run/$unit.pid")"
    flock "$STATE_DIRECTORY/LOCK" true
    rm "/run/$unit.pid"
fi
case $1 in stop | disable) exit ;; esac
log=$SCRATCH/n$instance/log
: >"$log"
case $unit in skein-etcd@*) SMALL="--segment-bytes 1M" ;; esac
# A test may give each node its own limits, as the words of a command that runs it.
limits=$(cat "$SCRATCH/n$instance/limits" 2>/dev/null || true)
$limits $(field ExecStart) $SMALL --shards 1 >>"$log" 2>&1 </dev/null &
echo $! >"/run/$unit.pid"
until grep -q dashboard "$log"; do
    if grep -E "^skein( serve|-etcd):" "$log"; then exit 1; fi
    sleep 0.1
done
"""
STEPS = """guide=$1/docs/store/secure-cluster.md
. "$1/tests/machine/guide.bash"
say() { echo "$*"; }
fail() { echo "FAULT: $*" && exit 1; }
"""


def install(flags=SMALL, **scripts):
    folder = pathlib.Path("bin").absolute()
    folder.mkdir()
    (folder / "skein").symlink_to(skein)
    for name, text in scripts.items():
        (folder / name).write_text(f"#!/bin/sh -e\nTOP='{TOP}' SCRATCH='{os.getcwd()}' "
                                   f"SMALL='{' '.join(flags)}'\n{text}")
        (folder / name).chmod(0o755)
    os.environ["PATH"] = f"{folder}:{os.environ['PATH']}"


def furnish(flags=SMALL):
    """Every node of the store gets `flags`."""
    if not all(map(shutil.which, ("openssl", "curl", "flock", "redis-cli", "tar", "age", "rclone",
                                  "rsync"))):
        sys.exit(SKIP)
    # The machines share these folders, which are the test's own. Their files have different names.
    subprocess.run(["cp", "-a", "/etc", "etc"], stderr=subprocess.DEVNULL, check=False)
    shutil.rmtree("etc/skein", ignore_errors=True)
    pathlib.Path("etc/resolv.conf").unlink(missing_ok=True)
    shutil.copy("resolv.conf", "etc")
    sh("mount --bind etc /etc")
    install(flags, ssh=SSH, systemctl=SYSTEMCTL)
    sh("mount -t tmpfs none /var/lib")


def prepare_machines(count=4, network="10.9.0.", flags=SMALL):
    numbers = range(1, count + 1)
    name_server(*(f"--host-record=db{i}.test,{network}{10 + i}" for i in numbers))
    for i in numbers:
        Node(i, [], program=["true"])
        if ":" in network:
            sh(f"ip -n n{i} address add {network}{10 + i}/64 dev eth nodad")
    furnish(flags)
    pathlib.Path("rclone.conf").write_text(f"[offsite]\ntype = alias\nremote = {os.getcwd()}\n")


def follow(steps, network="10.9.0."):
    prepare_machines(network=network)
    if len(sys.argv) > 3:
        pathlib.Path("bin/skein-etcd").symlink_to(ETCD)
    subprocess.run(["bash", "-c", STEPS + steps, "-", TOP], check=True, timeout=550)


def test_life():
    follow("guide_set_up; guide_new_secrets; guide_machines; guide_disasters")


def test_etcd():
    follow("guide_etcd; guide_etcd_disasters")


def test_ipv6():
    """The machines' names have no other addresses."""
    if not os.path.exists("/proc/net/if_inet6"):
        sys.exit(SKIP)
    sh("ip address add fd09::1/64 dev lan nodad")
    follow("guide_set_up; step Restart", "fd09::")


def test_older():
    follow('guide_by_hand "$1/kv/tests/setup/folder_by_hand.txt"')


if __name__ == "__main__":
    sys.exit(serve_test.main(globals()))
