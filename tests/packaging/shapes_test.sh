#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the manual's services, built against an installation, keep their data through a crash with
# one and with several shards, in memory and on disk, without partitions and with many. They start
# with the usual soft limit of open files.
#   tests/packaging/shapes_test.sh BUILD PARTITIONS
set -uo pipefail
here=$(realpath "${BASH_SOURCE%/*}")
many=$2
# shellcheck source=tests/packaging/consumer.bash
. "$here/consumer.bash"
install_from "$1"
docs=$prefix/share/doc/skein
cd "$dir" || exit 1
read -ra flags < <(pkg-config --cflags --libs skein)
gcc -o jobs -I"$here/../.." "$here/shapes_main.c" "$here"/../node/job_queue/{queue,service}.c "${flags[@]}" || exit 1
gcc -o counters "$docs/examples/counters/counters.c" "${flags[@]}" || exit 1
gcc -o journal "$docs"/examples/sqlite/{main,journal}.c "${flags[@]}" -lsqlite3 || exit 1
ulimit -Sn 512

run() {
    "./$1" --node 1 --peers "$(peers_of 1)" --listen "127.0.0.1:$((base + 1))" --http $((base + 2)) --data data \
        --segment-bytes 1M "${@:2}" 2>>log &
    pid[1]=$!
}
ask() { curl -fs -m 20 "${@:2}" "127.0.0.1:$((base + 1))/$1"; }
add_jobs() { for queue in $(seq 20); do ask "q$queue?job=a" -X PUT -d text || return; done; }
has_jobs() { for queue in $(seq 20); do [ "$(ask "q$queue")" = 1 ] || return; done; }
has_partitions() { [ "$(find data/partitions -mindepth 1 -maxdepth 1 -type d 2>/dev/null | wc -l)" -ge "$1" ]; }
has_count() { [ "$(ask "$1")" -ge 1 ]; }
add_counts() { for name in $(seq 20); do ask "c$name" -X POST || return; done; }
has_counts() { for name in $(seq 20); do has_count "c$name" || return; done; }
add_line() { ask "" -d line >/dev/null; }
has_line() { [ "$(ask 1)" = line ]; }

# shape ADD CHECK PARTITIONS PROGRAM FLAG...
shape() {
    local command=("${@:4}")
    [ "$3" = 0 ] || command+=(--partitions "$3")
    rm -rf data log
    run "${command[@]}"
    if ! { within 120 "$1" && { [ "$3" = 0 ] || within $((120 + $3)) has_partitions "$3"; } &&
        within 120 "$2"; }; then
        fault "${command[*]}: $(tail -n 3 log)"
    fi
    kill_node 1
    run "${command[@]}"
    within $((120 + $3)) "$2" || fault "${command[*]}, after a crash: $(tail -n 3 log)"
    kill_node 1
}

for shards in 1 2; do
    shape add_line has_line 0 journal --shards $shards
    shape add_jobs has_jobs 0 jobs --shards $shards
    shape add_counts has_counts 0 counters --shards $shards --store lmdb
done
shape add_jobs has_jobs 8 jobs --shards 1
shape add_counts has_counts "$many" counters --shards 2 --store lmdb
if [ "$many" -ge 1000 ]; then
    shape add_counts has_counts "$many" counters --shards 1 --store lmdb
    shape add_jobs has_jobs "$many" jobs --shards 2
fi
echo "$faults faults"
[ "$faults" = 0 ]
