#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the package works on Debian 12's kernel under systemd, through the whole life that the guide
# to a secure cluster describes. Its machines share one file system and one systemd.
# tools/vm runs this inside its virtual machine, once before a reboot and once after it, or with
# the file "brief", "kernel" or "drill" only once.
set -uo pipefail
exec 2>&1
cd /root || exit 1
export SKEIN_PASSWORD_FILE=/root/password
guide=/root/secure-cluster.md
# shellcheck source=guide.bash
. ./guide.bash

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

# start_alone NODE VARIABLE...: a cluster of one node, from a unit that has no secrets.
start_alone() {
    printf '%s\n' "SKEIN_PEERS=$1=127.0.0.1:710$1" "SKEIN_LISTEN=127.0.0.1:700$1" \
        "SKEIN_REQUIREPASS=$(<password)" SKEIN_COMMAND_TIMEOUT_MS=60s "${@:2}" >"/etc/skein/$1.env"
    systemctl start "skein@$1" || fail "skein@$1 does not start"
}

# unit FILE LINE...: writes a unit or a part of one.
unit() {
    mkdir -p "$(dirname "/etc/systemd/system/$1")"
    printf '%s\n' "${@:2}" >"/etc/systemd/system/$1"
}
lies_on() { [ ! -L "$2" ] && says "$1" findmnt -nf -o LABEL --target "$2"; }

upgrade() {
    local node
    mkdir -p /etc/skein
    (umask 077 && openssl rand -hex 24 >password)
    for node in 8 9; do
        start_alone "$node" SKEIN_SHARDS=1 SKEIN_SEGMENT_BYTES=1M
        within "the old node $node takes a write" says OK cli "$node" set greeting old
    done
    printf '%s\n' SKEIN_CONNECT=127.0.0.1:7008 "SKEIN_PASSWORD=$(<password)" >/etc/skein/snapshot.env
    systemctl start skein-snapshot || fail "the old backup fails"
    dpkg -i skein.deb >/tmp/out 2>&1 || fail "the package does not install: $(tail -n 3 /tmp/out)"
    systemctl start skein@8
    [ -L /var/lib/skein/8 ] || fail "the data of a running node was moved"
    for node in 8 9; do
        systemctl restart "skein@$node" || fail "skein@$node does not start after the upgrade"
        within "node $node has its data after the upgrade" says old cli "$node" get greeting
    done
    lies_on data0 /var/lib/skein/8 || fail "the data has not moved to its disk"
    lies_on data2 /var/lib/skein/9 || fail "the data has left its disk"
    says 9 ls /var/lib/private/skein || fail "an old copy is left"
    systemctl start skein-snapshot || fail "the backup fails after the upgrade"
    [ "$(find /var/lib/skein-snapshots -name '*.snap' | wc -l)" = 2 ] || fail "not two backups"
    systemctl stop skein@8 skein@9
    say "ok the last release was upgraded to $(skein version | head -n 1) on Linux $(uname -r), with its data and backups"
}

make_machines() {
    local node program
    unit machines.service '[Service]' Type=oneshot RemainAfterExit=yes ExecStart=/root/network.sh
    for node in 1 2 3 4; do
        echo "10.9.0.1$node db$node" >>/etc/hosts
        # An emulated processor is slow.
        for program in skein:SKEIN skein-etcd:SKEIN_ETCD; do
            unit "${program%:*}@$node.service.d/machine.conf" '[Unit]' Requires=machines.service \
                After=machines.service '[Service]' "NetworkNamespacePath=/run/netns/db$node" \
                "$(printf "Environment=${program#*:}_%s\n" SHARDS=1 LOG_LEVEL=info,stall=off TICK_MS=250 \
                    ELECTION_TICKS=10 COMMAND_TIMEOUT_MS=60s SEGMENT_BYTES=1M)"
        done
    done
    # shellcheck disable=SC2016
    printf '%s\n' '#!/bin/sh' '[ "$1" != -l ] || shift 2' 'host=${1#root@} && shift && cd / && umask 022' \
        'exec env -i PATH="$PATH" nsenter --net="/run/netns/$host" sh -c "$*"' >/usr/local/bin/ssh
    chmod +x /usr/local/bin/ssh
    # Files are also removed behind the server's back, so it must not cache its listings.
    unit offsite.service '[Service]' \
        'ExecStart=rclone serve webdav /srv --addr 127.0.0.1:8080 --dir-cache-time 0s' \
        '[Install]' WantedBy=multi-user.target
    printf '[offsite]\ntype = webdav\nurl = http://127.0.0.1:8080\n' >rclone.conf
    unit skein-snapshot.timer.d/punctual.conf '[Timer]' RandomizedDelaySec=0 AccuracySec=1
    unit skein-snapshot.service.d/brief.conf '[Service]' \
        'Environment=KEEP_DAYS=1 KEEP_COUNT=2 RCLONE_RETRIES=1 RCLONE_LOW_LEVEL_RETRIES=1'
    systemctl daemon-reload
    systemctl start machines || fail "there is no network"
    systemctl --quiet enable --now offsite
}

has_greeting() { session "skein get greeting --connect db$1:7001" && grep -x hello session.out; }
# logged PRIORITY UNIT PATTERN: since the last mark.
mark() { cursor=$(journalctl -q -n 1 -o cat --show-cursor | sed -n 's/^-- cursor: //p'); }
logged() { journalctl -q --after-cursor "$cursor" -p "$1" -u "$2" | grep -e "$3"; }

# The later steps count the nightly job's files, and move the clock by days.
end_shipping() {
    systemctl --quiet disable --now skein-ship
    must 'skein cluster record-shipping 0'
    rm -r /srv/my-bucket/skein/history
}

quiet_restarts() {
    lies_on data0 /var/lib/skein/2 || fail "the data disk is unused"
    [ -z "$(find /etc/skein/*.secrets -type f ! -perm 0600)" ] || fail "a secret's mode is not 0600"
    journalctl -u skein@1 | grep name=io_uring >/dev/null || fail "the node does not use io_uring"
    mark
    step Restart
    ! logged warning 'skein*' . || fail "a rolling restart logs a warning"
    session 'skein get greeting --password-file app.password'
    within "a warning has its priority" logged warning..warning 'skein@*' 'authentication failed'
    say "ok a rolling restart logs no warning, and a failed login does"
}

reload_and_crash() {
    local pid
    pid=$(systemctl show -P MainPID skein@2)
    systemctl reload skein@2 || fail "the reload failed"
    within "node 2 serves after a reload" has_greeting 2
    says "$pid" systemctl show -P MainPID skein@2 || fail "the reload restarted the node"
    kill -9 "$pid"
    within "systemd restarts a killed node" says 1 systemctl show -P NRestarts skein@2
    within "node 2 serves again" has_greeting 2
    say "ok a reload keeps the process, and a killed node is restarted"
}

after_reboot() {
    local node
    for node in 1 2 3 4; do
        within "node $node has the data after the reboot" has_greeting "$node"
    done
    ! journalctl -b -1 -u 'skein@*' | grep 'stop-sigterm.*timed out' || fail "a node did not stop in time"
    systemctl start skein@9
    within "the upgraded node has its data after the reboot" says old cli 9 get greeting
    systemctl stop skein@9
    say "ok the nodes are back after the reboot"
}

# night STATE: a day and a bit passes, and the timer's run ends in that state.
night() {
    local before
    before=$(systemctl show -P InactiveEnterTimestampMonotonic skein-snapshot)
    has_run() { ! says "$before" systemctl show -P InactiveEnterTimestampMonotonic skein-snapshot; }
    date -s '27 hours' >/dev/null
    within "the timer takes a backup" has_run
    says "$1" systemctl show -P ActiveState skein-snapshot || fail "the backup's service is not $1"
}
is_overdue() { session 'skein status' && grep 'the last backup' session.out; }

nights() {
    local stored
    within "the remote is up" curl -sf 127.0.0.1:8080
    night inactive
    stored=$(ls /srv/my-bucket/skein)
    systemctl stop offsite
    mark
    night failed
    within "the failure has its priority" logged err skein-snapshot 'was not stored'
    within "the cluster misses its backup" is_overdue
    says "$stored" ls /srv/my-bucket/skein || fail "a failed night has changed the backups"
    systemctl start offsite
    within "the remote is back" curl -sf 127.0.0.1:8080
    night inactive
    ! is_overdue || fail "the new backup was not recorded"
    stored=$(find /srv/my-bucket/skein -type f | wc -l)
    [ "$stored" = 2 ] || fail "$stored backups are kept"
    say "ok three nights: old backups were removed, and a failed upload was reported"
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

# What depends on the kernel's version: guard pages, io_uring, and durable writes. One failure does
# not hide the others, because a boot takes long.
kernel() {
    local test failed=
    for test in /usr/bin/{core,disk}_*_test conformance_backend_kernel_test\ {io_uring,epoll} \
        'python3 tree/tests/operations/overload_test.py /usr/bin/long_polls'; do
        if $test >/tmp/out 2>&1; then
            say "ok $test on Linux $(uname -r)"
        else
            tail -n 40 /tmp/out
            failed+=" $test;"
        fi
    done
    [ -z "$failed" ] || fail "these have failed:$failed"
}

# drill STORE:SIZE...: the page cache counts toward the limit, and a node's files exceed it.
drill() {
    local store
    echo +memory >/sys/fs/cgroup/cgroup.subtree_control
    for store; do
        python3 tree/tests/operations/full_size_test.py /usr/bin/skein --store "${store%:*}" \
            --size "${store#*:}" --rate 100 --memory 192M --cgroup /sys/fs/cgroup ||
            fail "the drill has failed with $store"
    done
    say "ok under 192 MiB each, nodes were backed up, restarted, compared, refilled and restored"
}

numa() {
    local pid task
    echo 1 >/sys/devices/system/cpu/cpu1/online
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

etcd() {
    dpkg -i skein-etcd.deb >/tmp/out 2>&1 || fail "skein-etcd does not install: $(tail -n 3 /tmp/out)"
    rm -r skein-admin /srv/my-bucket
    guide_etcd
    systemctl stop skein-ship skein-etcd@{1,2,3}
}

if [ -e kernel ] || [ -e drill ]; then
    [ -e drill ] || kernel
    drill memory:6M lmdb:10M
    say "all holds"
elif [ -e brief ]; then
    dpkg -i skein.deb >/tmp/out 2>&1 || fail "the package does not install: $(tail -n 3 /tmp/out)"
    make_machines
    guide_set_up
    end_shipping
    quiet_restarts
    systemctl stop skein@{1,2,3}
    etcd
    say "all holds"
elif [ ! -e rebooted ]; then
    upgrade
    make_machines
    guide_set_up
    end_shipping
    quiet_restarts
    guide_new_secrets
    reload_and_crash
    guide_machines
    touch rebooted
else
    after_reboot
    nights
    guide_disasters
    systemctl stop skein@{1,2,3,4}
    etcd
    memory_limit
    drill memory:24M lmdb:64M
    numa
    say "all holds"
fi
