#!/bin/bash
# Goal: a backup of a serving cluster is whole, is checked, and begins a new cluster that has all of it; what is damaged or in the
# way is refused.
#   tests/replica/snapshot_test.sh SKEIN [STORE [GROUPS]]        memory or lmdb: of every node
set -uo pipefail
skein=$1
store=${2:-memory}
groups=${3:-1}
# shellcheck source=tests/harness/nodes.bash
. "${BASH_SOURCE%/*}/../harness/nodes.bash"
command -v redis-cli >/dev/null || { echo "skipped: no redis-cli"; exit 77; }

# serve NODE DIR OFFSET: one of three nodes.
serve() {
    "$skein" serve --node "$1" --data "$2" --listen "127.0.0.1:$((base + $3 + $1))" --tick-ms 20 --store "$store" --groups "$groups" \
        --peers "1=127.0.0.1:$((base + $3 + 11)),2=127.0.0.1:$((base + $3 + 12)),3=127.0.0.1:$((base + $3 + 13))" \
        >>"$dir/log" 2>&1 &
    pid[$(($3 + $1))]=$!
}
# until_is WANTED COMMAND...: the command's output, asked for again for 20 s.
until_is() {
    local wanted=$1 got
    shift
    for _ in $(seq 100); do
        got=$("$@" 2>/dev/null)
        [ "$got" = "$wanted" ] && return 0
        sleep 0.2
    done
    fault "$*: $got, not $wanted"
}

nodes=127.0.0.1:$((base + 1)),127.0.0.1:$((base + 2)),127.0.0.1:$((base + 3))
"$skein" snapshot save "$dir/none" --connect "$nodes" 2>"$dir/err" && fault "saved from nobody"
grep -q "no node answers.*refused" "$dir/err" || fault "no reason: $(cat "$dir/err")"
for n in 1 2 3; do serve $n "$dir/a$n" 0; done
# an election is waited for: the node answers, and nobody leads yet
until_is PONG redis-cli -p $((base + 1)) ping
"$skein" snapshot save "$dir/early" --connect "$nodes" >"$dir/out" 2>&1 || fault "save in an election: $(cat "$dir/out")"
until_is OK redis-cli -p $((base + 1)) set greeting hello
for n in $(seq 500); do echo "SET key:$n $n-$(printf '%0300d' "$n")"; done | redis-cli -p $((base + 2)) >/dev/null
"$skein" snapshot save "$dir/backup" --connect "$nodes" >"$dir/out" 2>&1 || fault "save: $(cat "$dir/out")"
ls "$dir"/backup.*.part 2>/dev/null && fault "a part is left"
# A node that ends in the middle of it, then one that says no more.
python3 - "$dir/port" <<'END' &
import os, socket, sys
server = socket.create_server(("127.0.0.1", 0))
with open(sys.argv[1] + ".new", "w") as file:
    print(server.getsockname()[1], file=file)
os.rename(sys.argv[1] + ".new", sys.argv[1])
leader, half = b"$13\r\nrole:leader\r\n\r\n", b"$1000000\r\nSKEIN"
for reply, ends in (leader, True), (half, True), (leader, True), (half, False):
    client, _ = server.accept()
    client.recv(4096)
    client.sendall(reply)
    if not ends:
        client.recv(4096)
    client.close()
END
for _ in $(seq 100); do [ -e "$dir/port" ] && break; sleep 0.1; done
"$skein" snapshot save "$dir/cut" --connect "127.0.0.1:$(cat "$dir/port")" 2>"$dir/err" && fault "saved from a node that ended"
grep -q "the node at 127.0.0.1:.* stopped sending.*save again" "$dir/err" || fault "a node that ended: $(cat "$dir/err")"
ls "$dir"/cut* 2>/dev/null && fault "a part of a backup is left"
"$skein" snapshot save "$dir/cut" --connect "127.0.0.1:$(cat "$dir/port")" 2>"$dir/err" &
save=$!
for _ in $(seq 100); do [ -n "$(find "$dir" -name 'cut.*.part' -size +0)" ] && break; sleep 0.1; done
kill -TERM $save
wait $save
[ $? -eq 143 ] || fault "a save that was ended: exit status"
grep -q "interrupted: nothing was saved" "$dir/err" || fault "a save that was ended: $(cat "$dir/err")"
ls "$dir"/cut* 2>/dev/null && fault "a part of a backup is left by a signal"
mkfifo "$dir/pipe"
for place in "$dir/pipe" "$dir"; do
    "$skein" snapshot save "$place" --connect "$nodes" 2>"$dir/err"
    [ $? -eq 1 ] || fault "saved to $place"
    grep -q "$place is .*: name a file to write" "$dir/err" || fault "saved to $place: $(cat "$dir/err")"
done
[ -p "$dir/pipe" ] || fault "a pipe was replaced by a backup"
redis-cli -p $((base + 1)) set greeting later >/dev/null
"$skein" snapshot verify "$dir/backup" --json | grep "\"groups\":$groups}" >/dev/null || fault "verify"

cp "$dir/backup" "$dir/bad"
printf '\377' | dd of="$dir/bad" bs=1 seek=9000 conv=notrunc status=none
"$skein" snapshot verify "$dir/bad" 2>"$dir/err"
[ $? -eq 2 ] || fault "a damaged backup: exit status"
grep -q "damaged at byte.*use another one" "$dir/err" || fault "a damaged backup: $(cat "$dir/err")"
grep -q "directory" "$dir/err" && fault "a node's remedy for a damaged backup: $(cat "$dir/err")"
if [ "$groups" -gt 1 ]; then
    head -c -4096 "$dir/backup" >"$dir/short"
    "$skein" snapshot verify "$dir/short" 2>"$dir/err"
    [ $? -eq 2 ] || fault "a backup that lacks its end: $(cat "$dir/err")"
fi
"$skein" snapshot restore "$dir/bad" --data "$dir/b0" 2>/dev/null && fault "restored a damaged backup"
[ -e "$dir/b0/identity" ] && fault "a damaged backup left an identity"
"$skein" snapshot restore "$dir/backup" 2>/dev/null
[ $? -eq 64 ] || fault "restore without a directory"
"$skein" snapshot restore "$dir/backup" --data "$dir/b1" >"$dir/out" 2>&1 || fault "restore: $(cat "$dir/out")"
"$skein" snapshot restore "$dir/backup" --data "$dir/b1" 2>"$dir/err" && fault "restored over a directory"
grep -q "not empty" "$dir/err" || fault "no reason: $(cat "$dir/err")"
for n in 1 2 3; do serve $n "$dir/b$n" 20; done
for n in 1 2 3; do
    until_is hello redis-cli -p $((base + 20 + n)) get greeting
    until_is 501 redis-cli -p $((base + 20 + n)) dbsize
done
until_is later redis-cli -p $((base + 3)) get greeting
# the new cluster is one of three: it goes on without the node that was restored
until_is 3 sh -c "redis-cli -p $((base + 22)) skein members | grep -c voter"
[ "$groups" -gt 1 ] && until_is "$groups" sh -c "redis-cli -p $((base + 22)) info skein | grep -c voters=3"
kill_node 21
until_is OK redis-cli -p $((base + 22)) set greeting again
until_is again redis-cli -p $((base + 23)) get greeting
# Alone, a node cannot know what it has missed: it gives no backup.
kill_node 22
kill_node 23
SKEIN_COMMAND_TIMEOUT_MS=200 serve 1 "$dir/b1" 20
until_is PONG redis-cli -p $((base + 21)) ping
redis-cli -p $((base + 21)) skein snapshot >"$dir/out"
grep -aq "^ERR no majority" "$dir/out" || fault "a backup of a node that has missed a write"

echo "$faults faults"
[ "$faults" -eq 0 ]
