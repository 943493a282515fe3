#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Founds the cluster in the first pod's volume, or restores a backup there, once all PODS have said
# that their volumes are empty. Silence is not enough, because a pod that is down may have data.
#
# The nodes have --join, and so found nothing themselves. Without a backup, this script founds a
# cluster only while the installation's job runs, so pods that have lost their volumes wait.
set -euo pipefail

# A node opens its HTTP port only once it belongs to a cluster.
exit_if_cluster_runs() {
    for address in $(getent ahosts "$SERVICE-peers" | awk '$2 == "STREAM" { print $1 }'); do
        if timeout 3 bash -c ": </dev/tcp/$address/7201" 2>/dev/null; then
            echo "nothing is founded or restored here, because the pod at $address belongs to a cluster"
            exit 0
        fi
    done
}

# An empty pod serves a file on the gossip port, which is still free. The file has the pod's name,
# because an outdated DNS record may lead to another pod.
announce_empty() {
    touch "$work/$POD"
    rclone -q --config= serve http --addr :7301 "$work" &
    server=$!
    trap 'rm -rf "$work"; kill $server || true; wait' EXIT
}

others_are_empty() {
    local pod i
    for ((i = 1; i < PODS; i++)); do
        pod=$SERVICE-$i
        timeout 3 bash -c "exec <>/dev/tcp/$pod.$SERVICE-peers/7301 &&
            printf 'HEAD /$pod HTTP/1.0\r\n\r\n' >&0 && grep -q '^HTTP/1.. 200'" 2>/dev/null && continue
        echo "waiting until $pod runs with an empty volume"
        return 1
    done
}

may_found() {
    [ -n "$RESTORE_FROM" ] && return
    getent ahosts "$SERVICE-bootstrap" >/dev/null && return
    echo "waiting, because no cluster runs and the job $SERVICE-bootstrap does not either; if the" \
        "volumes were lost, set restore.from, or bootstrap=true to start an empty cluster"
    return 1
}

if [ -e skein-node ]; then
    echo "nothing is founded or restored, because this volume has data"
    exit 0
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# As the first process of a container, bash would ignore the signal.
trap 'exit 143' TERM
exit_if_cluster_runs
if [ "$POD" != "$SERVICE-0" ]; then
    announce_empty
    echo "waiting until $SERVICE-0 has founded the cluster"
fi
until [ "$POD" = "$SERVICE-0" ] && may_found && others_are_empty; do
    sleep 1
    exit_if_cluster_runs
done

rm -rf restoring
if [ -z "$RESTORE_FROM" ]; then
    skein cluster init --data restoring --cluster "$CLUSTER" --groups "$GROUP_COUNT"
else
    case $RESTORE_FROM in
    latest) name=() ;;
    history) name=(--at "$RESTORE_AT" ${RESTORE_TIMELINE:+--timeline "$RESTORE_TIMELINE"}) ;;
    *) name=("$RESTORE_FROM") ;;
    esac
    skein backup fetch "${name[@]}" >"$work/backup"
    skein snapshot restore "$work/backup" --data restoring --cluster "$CLUSTER"
fi
mv restoring skein-node
sync .
