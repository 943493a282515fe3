#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the machine of examples/sqlite passes the conformance suite, and has each row once after a
# kill, a stop and a recovery. The offline tools read its directory.
#   sqlite_test.sh JOURNAL CHECK SKEIN
set -euo pipefail
journal=$1 check=$2 skein=$3
dir=$(mktemp -d)
pid=
trap '[ -z "$pid" ] || kill -9 "$pid"; rm -rf "$dir"' EXIT
trap 'echo "FAULT in line $LINENO"; tail "$dir/log"' ERR
# shellcheck source=tests/harness/ports.bash
. "${BASH_SOURCE%/*}/../harness/ports.bash"
reserve_ports
url=http://127.0.0.1:$base

start() {
    "$journal" --node 1 --peers "1=127.0.0.1:$((base + 1))" --listen "127.0.0.1:$base" --shards 1 \
        --data "$dir/data" --segment-bytes 65536 --checkpoint-entries 300 2>>"$dir/log" &
    pid=$!
    until rows=$(curl -fs "$url"); do
        kill -0 "$pid"
        sleep 0.1
    done
}
stop() {
    kill "-$1" "$pid"
    wait "$pid" || [ "$1" = KILL ]
    pid=
}

"$check" "$dir/check"
start
curl -fs -d hello "$url/?[1-1000]" >/dev/null
for signal in KILL TERM; do
    stop $signal
    start
    [ "$rows" = 1000 ]
done
grep -q 'directory read.*checkpoint=[1-9]' "$dir/log"
stop TERM
"$skein" log verify "$dir/data"
"$skein" cluster recover --data "$dir/data" | grep -E '^0 +[0-9]+ +10[0-9][0-9] '
"$journal" recover "$dir/data" --accept-loss
start
[ "$rows" = 1000 ]
[ "$(curl -fs "$url/1000")" = hello ]
stop TERM
