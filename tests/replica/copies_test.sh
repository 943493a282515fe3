#!/bin/bash
# Goal: an older copy of a data directory in its place is noticed: the leader it had repairs it, and where a majority
# has forgotten what it acknowledged, whoever still has it ends, keeps it, and says how to go on with it. A copy that
# runs beside the directory it was copied from ends; so does a disk that was replaced. When a majority of the disks is
# lost, that is said.
#   tests/replica/copies_test.sh SKEIN
set -uo pipefail
skein=$1
# shellcheck source=tests/harness/nodes.bash
. "${BASH_SOURCE%/*}/../harness/nodes.bash"
all=$(clients_of 1 2 3)
start() {
    "$skein" serve --node "$1" --peers "$(peers_of 1 2 3)" --data "$dir/$1" --tick-ms 30 --segment-bytes 1M \
        --listen "$(client_of "$1")" >>"$dir/$1.log" 2>&1 </dev/null &
    pid[$1]=$!
}
set_key() { "$skein" set "$1" "$2" --connect "$all"; }
is_told() { grep -q "$2" "$dir/$1.log"; }

for node in 1 2 3; do start $node; done
within 30 set_key before 1 || fault "no cluster"
within 30 "$skein" cluster transfer 2 --wait --connect "$all" || fault "node 2 does not lead"
# Node 2 keeps its quorum meanwhile. In a new term it would write entries that 1 and 3 later write with the same term.
kill_node 1
cp -a "$dir/1" "$dir/older"
start 1
within 30 "$skein" cluster can-stop 3 --connect "$(client_of 2)" || fault "node 1 does not return"
kill_node 3

# Only a leader that has kept its term knows what node 1 had. On a busy machine node 2 may lose it while node 1 restarts.
noticed=false
for _ in 1 2 3 4 5 6; do
    for i in 1 2 3 4 5; do within 30 set_key "acked$i" "$i" || fault "no write $i"; done
    kill_node 1
    rm -rf "$dir/1"
    cp -a "$dir/older" "$dir/1"
    start 1
    within 5 is_told 1 'this disk has forgotten what it had acknowledged' && noticed=true && break
done
$noticed || fault "an older copy is not noticed"
within 30 set_key repaired 1 || fault "an older copy is not repaired"

# Nobody who knows is there: 1 and 3 elect one of them, who lacks acknowledged writes.
kill_node 1
kill_node 2
rm -rf "$dir/1"
cp -a "$dir/older" "$dir/1"
start 1
start 3
within 30 set_key after 1 || fault "no majority of 1 and 3"
start 2
timeout 30 tail --pid="${pid[2]}" -f /dev/null || fault "node 2 follows who lacks what it has"
wait "${pid[2]}" && fault "node 2 ends in order"
unset "pid[2]"
tail -n 1 "$dir/2.log" | grep -q 'a majority of the disks has forgotten them' || fault "no reason: $(tail -n 1 "$dir/2.log")"

# As it says: the others are stopped, and its directory begins anew.
kill_node 1
kill_node 3
"$skein" cluster recover --data "$dir/2" --accept-loss >"$dir/out" 2>&1 || fault "no recovery: $(cat "$dir/out")"
start 2
for i in 1 2 3 4 5; do
    within 30 "$skein" get "acked$i" --connect "$(client_of 2)" || fault "write $i is lost"
done

# A copy is started elsewhere while the one it was copied from runs: it ends, the other one goes on.
kill_node 2
rm -rf "$dir"/[123]
for node in 1 2 3; do start $node; done
within 30 set_key before 2 || fault "no second cluster"
cp -a "$dir/1" "$dir/copy"
first=${pid[1]}
"$skein" serve --node 1 --peers "1=$(peer_of 4),$(peers_of 2 3)" \
    --data "$dir/copy" --tick-ms 30 --segment-bytes 1M --listen "$(client_of 4)" >"$dir/copy.log" 2>&1 </dev/null &
pid[4]=$!
timeout 30 tail --pid="${pid[4]}" -f /dev/null || fault "two processes run as node 1"
wait "${pid[4]}" && fault "the copy ends in order"
unset "pid[4]"
tail -n 1 "$dir/copy.log" | grep -q 'another process runs as node 1' || fault "no reason: $(tail -n 1 "$dir/copy.log")"
kill -0 "$first" || fault "the one that was there ended, too"
within 30 "$skein" set after 2 --connect "$(client_of 1)" || fault "node 1 serves no more"

# A machine hangs, an empty one takes its place, and it is back: the new one stays, for it is the member now.
"$skein" cluster transfer 2 --wait --connect "$all" >/dev/null || fault "node 2 does not lead"
kill -STOP "${pid[1]}"
within 30 set_key alone 1 || fault "no majority of 2 and 3"
"$skein" serve --node 1 --peers "1=$(peer_of 4),$(peers_of 2 3)" \
    --data "$dir/new" --tick-ms 30 --segment-bytes 1M --listen "$(client_of 4)" >"$dir/new.log" 2>&1 </dev/null &
pid[4]=$!
within 30 grep -q 'replica "was admitted"' "$dir/new.log" || fault "the new disk is not admitted"
kill -CONT "${pid[1]}"
timeout 30 tail --pid="${pid[1]}" -f /dev/null || fault "who was replaced does not end"
wait "${pid[1]}" || fault "who was replaced is started again, by whoever looks after it"
tail -n 1 "$dir/1.log" | grep -q 'goes on with another disk' || fault "no reason: $(tail -n 1 "$dir/1.log")"
sleep 2
kill -0 "${pid[4]}" || fault "the new disk's process ended, too"
kill_node 4
rm -rf "$dir/1"
mv "$dir/new" "$dir/1"
start 1

# Two of three disks are lost: whoever is left says what is the matter, and does not just have no leader.
kill_node 1
kill_node 2
rm -rf "$dir"/[12]
start 1
start 2
within 30 is_told 3 'a majority of the voters has lost its disks' || fault "a lost quorum is not told"
says_it_waits() { [[ $("$skein" status --connect "$all") == *'node 3 waits for the former disks of nodes 1 2'* ]]; }
within 30 says_it_waits || fault "status does not say it: $("$skein" status --connect "$all")"
echo "$faults faults"
exit $((faults > 0))
