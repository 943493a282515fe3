#!/bin/bash
# Goal: the systemd units that are installed are ones systemd takes, and what they run works: a
# backup is made and checked, an old one is removed, and a failed one removes nothing.
#   tests/packaging/units_test.sh SKEIN UNIT_DIR
# UNIT_DIR: where the build put the units. systemd itself is asked only where it is installed.
# Exit status: 0 when all holds, else 1.
set -uo pipefail
skein=$(realpath "$1")
units=$2
packaging=$(cd "$(dirname "$0")/../../packaging" && pwd)
# shellcheck source=tests/harness/nodes.bash
. "${BASH_SOURCE%/*}/../harness/nodes.bash"

fail() {
    echo "FAULT: $*"
    exit 1
}

# The units as they would be installed, with this program.
mkdir "$dir/units" "$dir/state"
for unit in 'skein@.service' 'skein-prepare@.service' skein-snapshot.service skein-ship.service; do
    [ -s "$units/$unit" ] || fail "$units/$unit is not there"
    sed -E "s|^(ExecStart=)/[^ ]*/skein |\1$skein |; t; s|^(ExecStart=)/[^ ]*/|\1$packaging/|" \
        "$units/$unit" >"$dir/units/$unit"
done
grep -qx 'StartLimitIntervalSec=0' "$dir/units/skein@.service" || fail "a node on a full disk is given up after five starts"
cp "$dir/units/skein@.service" "$dir/units/skein@1.service"
cp "$packaging/skein-snapshot.timer" "$dir/units"
if [ -e "$units/skein-etcd@.service" ]; then
    sed -E "s|^(ExecStart=)/[^ ]*/skein-etcd |\1$skein |" "$units/skein-etcd@.service" \
        >"$dir/units/skein-etcd@1.service"
fi
if command -v systemd-analyze >/dev/null; then
    # Manual pages that are not installed here are no fault of the unit's.
    found=$(cd "$dir/units" && systemd-analyze verify --man=no ./skein*@1.service \
        ./skein-snapshot.service ./skein-snapshot.timer ./skein-ship.service 2>&1)
    [ -z "$found" ] || fail "systemd-analyze verify: $found"
fi

address=$(client_of 1)
"$skein" serve --node 1 --peers "$(peers_of 1)" --listen "$address" --tick-ms 10 --segment-bytes 1M \
    --data "$dir/data" 2>"$dir/log" </dev/null &
pid[1]=$!
within 120 "$skein" set --connect "$address" k v || fail "no write: $(tail -n 3 "$dir/log")"

run_service() {
    PATH=${skein%/*}:$PATH STATE_DIRECTORY=$dir/state KEEP_COUNT=1 SKEIN_CONNECT=$1 \
        sh -c "$(sed -n 's/^ExecStart=//p' "$dir/units/skein-snapshot.service")" >>"$dir/out" 2>&1
}

# The first backup makes the folder this cluster's.
run_service "$address" || fail "no backup: $(cat "$dir/out")"
old=$dir/state/2020-01-01T000000Z.snap
mv "$dir"/state/*.snap "$old"
run_service 127.0.0.1:1 && fail "a backup of nothing"
[ -e "$old" ] || fail "a failed backup removed an old one"
run_service "$address" || fail "no backup: $(cat "$dir/out")"
[ -e "$old" ] && fail "the old backup is still there"
[ "$(find "$dir/state" -name '*.snap*' | wc -l)" = 1 ] || fail "not one backup: $(ls "$dir/state")"
"$skein" snapshot verify "$(find "$dir/state" -name '*.snap')" >/dev/null || fail "not a backup"
echo "0 faults"
