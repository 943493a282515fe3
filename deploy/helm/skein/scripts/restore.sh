#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Restores a backup into the empty volume of the first pod. The other pods wait for it and join.
set -euo pipefail

[ "$POD" = "$SERVICE-0" ] || exit 0
if [ -e skein-node ]; then
    echo "nothing is restored, because this volume has data"
    exit 0
fi
# If this pod has only lost its volume, the others have newer data than the backup. A node opens
# its HTTP port only once it belongs to a cluster.
for address in $(getent ahosts "$SERVICE-peers" | awk '$2 == "STREAM" { print $1 }'); do
    if timeout 3 bash -c ": </dev/tcp/$address/7201" 2>/dev/null; then
        echo "nothing is restored, because the pod at $address belongs to a cluster"
        exit 0
    fi
done

name=()
[ "$RESTORE_FROM" = latest ] || name=("$RESTORE_FROM")
rm -rf restoring
backup=$(mktemp)
trap 'rm -f "$backup"' EXIT
skein-backup fetch "${name[@]}" >"$backup"
skein snapshot restore "$backup" --data restoring --cluster "$CLUSTER"
mv restoring skein-node
sync .
