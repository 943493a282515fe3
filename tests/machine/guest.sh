#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the package works on Debian 12's kernel under systemd, set up as the operations guide says.
# tools/vm runs this inside its virtual machine, once before a reboot and once after it.
set -uo pipefail
exec 2>&1
cd /root || exit 1
export SKEIN_CONNECT=127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 SKEIN_PASSWORD_FILE=/root/password

say() { echo "guest: $*"; }
fail() {
    say "FAULT: $*"
    journalctl --no-pager -n 80 -u 'skein*'
    exit 1
}
# within WHAT COMMAND...: the command succeeds soon.
within() {
    local until=$((SECONDS + 240))
    until "${@:2}" >/tmp/out 2>&1; do
        [ $SECONDS -lt $until ] || fail "$1: $(tail -n 3 /tmp/out)"
        sleep 1
    done
}
cli() { REDISCLI_AUTH=$(<password) redis-cli -p $((7000 + $1)) "${@:2}"; }
field() { cli "$1" info everything | sed -n "s/^$2:\(.*\)\r/\1/p"; }
says() { [ "$("${@:2}")" = "$1" ]; }
# fill NODE PREFIX COUNT: sets that many keys of 10,000 bytes. Prints the error replies.
fill() {
    awk -v prefix="$2" -v count="$3" 'BEGIN { for (v = "0123456789"; length(v) < 10000;) v = v v v v v v v v v v
        for (i = 0; i < count; i++) printf "SET %s%d %s\r\n", prefix, i, v }' |
        cli "$1" --pipe --pipe-timeout 120 2>&1
}

install_cluster() {
    local node peers=
    dpkg -i skein.deb >/tmp/out 2>&1 || fail "the package does not install: $(tail -n 3 /tmp/out)"
    say "ok $(skein version | head -n 1) is installed on Linux $(uname -r)"
    mkdir -p /etc/skein
    (
        umask 077
        openssl rand -hex 24 >password
        for node in 1 2 3 snapshot; do
            mkdir "/etc/skein/$node.secrets" && cp password "/etc/skein/$node.secrets"
        done
    )
    for node in 1 2 3; do
        peers+=",$node=$(skein key new "/etc/skein/$node.secrets/node.key")@127.0.0.1:710$node"
    done
    [ -z "$(find /etc/skein -type f ! -perm 0600)" ] || fail "a secret has another mode than 0600"
    for node in 1 2 3; do
        cat >"/etc/skein/$node.env" <<ENV
SKEIN_PEERS=${peers#,}
SKEIN_LISTEN=127.0.0.1:700$node
SKEIN_KEY=/run/credentials/skein@$node.service/secret_node.key
SKEIN_REQUIREPASS_FILE=/run/credentials/skein@$node.service/secret_password
SKEIN_SHARDS=1
SKEIN_ELECTION_TICKS=50
SKEIN_COMMAND_TIMEOUT_MS=60s
ENV
        systemctl --quiet enable --now "skein@$node" || fail "skein@$node does not start"
    done
    within "the cluster takes a write" skein set greeting hello
    says hello cli 3 get greeting || fail "node 3 lacks the write"
    redis-cli -p 7001 get greeting | grep -q NOAUTH || fail "no password is needed"
    journalctl -u skein@1 | grep -q io_uring || fail "the node does not use io_uring"
    say "ok three nodes serve from the units, with io_uring and secrets that only root can read"
}

reload_and_crash() {
    local pid
    pid=$(systemctl show -P MainPID skein@2)
    systemctl reload skein@2 || fail "the reload failed"
    within "node 2 serves after a reload" says hello cli 2 get greeting
    says "$pid" systemctl show -P MainPID skein@2 || fail "the reload restarted the node"
    kill -9 "$pid"
    within "systemd restarts a killed node" says 1 systemctl show -P NRestarts skein@2
    within "node 2 serves again" says hello cli 2 get greeting
    say "ok a reload keeps the process, and a killed node is restarted"
}

has_backup() { skein snapshot verify /var/lib/skein-snapshots/*.snap; }
timer_backup() {
    cat >/etc/skein/snapshot.env <<ENV
SKEIN_CONNECT=$SKEIN_CONNECT
SKEIN_PASSWORD_FILE=/run/credentials/skein-snapshot.service/secret_password
ENV
    mkdir /run/systemd/system/skein-snapshot.timer.d
    printf '[Timer]\nOnActiveSec=1\nRandomizedDelaySec=0\nAccuracySec=1\n' \
        >/run/systemd/system/skein-snapshot.timer.d/soon.conf
    systemctl --quiet enable --now skein-snapshot.timer || fail "the timer does not start"
    within "the timer takes a backup" has_backup
    within "the backup's service ends" says inactive systemctl show -P ActiveState skein-snapshot
    say "ok the timer took a backup"
}

after_reboot() {
    local node
    for node in 1 2 3; do
        within "node $node has the data after the reboot" says hello cli "$node" get greeting
    done
    systemctl --quiet is-active skein-snapshot.timer || fail "the timer is not running"
    ! journalctl -b -1 -u 'skein@*' | grep 'timed out' || fail "a node did not stop in time"
    systemctl stop skein@{1,2,3}
    say "ok the nodes and the timer are back after the reboot"
}

# start_alone NODE VARIABLE...: a cluster of one node, from a unit that has no secrets.
start_alone() {
    printf '%s\n' "SKEIN_PEERS=$1=127.0.0.1:710$1" "SKEIN_LISTEN=127.0.0.1:700$1" \
        "SKEIN_REQUIREPASS=$(<password)" SKEIN_COMMAND_TIMEOUT_MS=60s "${@:2}" >"/etc/skein/$1.env"
    systemctl start "skein@$1" || fail "skein@$1 does not start"
}

restore_as_root() {
    skein snapshot restore /var/lib/skein-snapshots/*.snap --node 4 --data /var/lib/skein/4 >/tmp/out 2>&1 ||
        fail "the restore failed: $(cat /tmp/out)"
    start_alone 4
    within "the restored node has the data" says hello cli 4 get greeting
    systemctl stop skein@4
    say "ok a unit serves the backup that root restored"
}

# A node alone, because encryption is very slow on an emulated processor.
memory_limit() {
    local round keys
    systemctl set-property --runtime skein@6 MemoryMax=192M MemorySwapMax=0
    start_alone 6
    within "the node serves under its limit" says OK cli 6 set greeting hello
    for ((round = 0; round < 40; round++)); do
        fill 6 "$round:" 1000 >/tmp/out
        echo "round $round: $(tail -n 1 /tmp/out), $(field 6 used_memory) of $(field 6 maxmemory) bytes"
        ! grep -q OOM /tmp/out || break
    done
    [ "$round" -lt 40 ] || fail "400 MB went into a node with a limit of 192 MiB"
    keys=$(cli 6 dbsize)
    [ "$keys" -gt 1000 ] || fail "only $keys keys fit"
    skein snapshot save full.snap --connect 127.0.0.1:7006 >/tmp/out 2>&1 || fail "no backup: $(cat /tmp/out)"
    says OK cli 6 flushall || fail "deleting is refused"
    within "writes resume" says OK cli 6 set greeting again
    grep -qx 'oom_kill 0' /sys/fs/cgroup/system.slice/system-skein.slice/memory.events ||
        fail "the kernel killed the node"
    systemctl stop skein@6
    say "ok under MemoryMax=192M, writes were refused after $keys keys, and nothing was killed"
}

numa() {
    local pid task
    start_alone 5 SKEIN_PARTITIONS=2
    within "the partitions are made" skein cluster rebalance --connect 127.0.0.1:7005
    says 2 field 5 shards || fail "there is not one shard for each CPU"
    # Several busy connections, so that both shards serve clients.
    for task in a b c d; do fill 5 "$task" 4000 >"/tmp/fill-$task" & done
    wait
    says 16000 cli 5 dbsize || fail "keys are missing: $(tail -n 2 /tmp/fill-a)"
    pid=$(systemctl show -P MainPID skein@5)
    task=$(grep -lP '^Cpus_allowed_list:\t1$' "/proc/$pid"/task/*/status | head -n 1)
    grep -qP '^Cpus_allowed_list:\t0$' "/proc/$pid/status" || fail "shard 0 is not pinned"
    [ -n "$task" ] || fail "shard 1 is not pinned"
    grep anon= "/proc/$pid/numa_maps"
    awk -f numa.awk "/proc/$pid/numa_maps" "${task%/*}/numa_maps" >/tmp/out || fail "$(cat /tmp/out)"
    systemctl stop skein@5
    say "ok $(cat /tmp/out)"
}

if [ ! -e rebooted ]; then
    install_cluster
    reload_and_crash
    timer_backup
    touch rebooted
else
    after_reboot
    restore_as_root
    numa
    memory_limit
    say "all holds"
fi
