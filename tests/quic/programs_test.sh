#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the QUIC examples do what they say, and `skein relay` admits the keys of its list only.
#
#   tests/quic/programs_test.sh SKEIN NAT_PEER QUIC_ECHO QUIC_PROTOCOL
set -u
# shellcheck source=tests/quic/common.bash
. "$(dirname "$0")/common.bash"
# shellcheck source=tests/harness/ports.bash
. "$(dirname "$0")/../harness/ports.bash"
reserve_ports
skein=$(realpath "$1") peer=$(realpath "$2") echo=$(realpath "$3") protocol=$(realpath "$4")
enter_scratch

"$protocol" one 'two words' >protocol.log || fail quic_protocol
[ "$(grep -c '^connection from [0-9a-f]\{64\}$' protocol.log)" = 1 ] || fail "one connection"
[ "$(tail -n 2 protocol.log)" = $'ONE\nTWO WORDS' ] || fail "the replies"

# echo_with STATUS CLIENT_ARGUMENT: the client needs the port after the server's.
echo_with()
{
    local server
    rm -f server.log
    "$echo" server $((base + 2)) echo/1 >server.log &
    server=$!
    await server.log '^self'
    "$echo" client $((base + 2)) echo/1 "${2/KEY/$(sed -n 's/^self //p' server.log)}" >client.log
    [ $? = "$1" ] || fail "the client's status with $2"
    wait $server
    [ $? = "$1" ] || fail "the server's status with $2"
}

echo_with 0 KEY
expect client.log '^received hello$'
expect server.log '^ECHO OK \(ngtcp2 .*, GnuTLS .*\)$'
echo_with 1 "$(printf '%064d' 0)"
expect client.log '^refused: '
echo_with 1 nokey
expect server.log '^NO ECHO'

for name in relay friend stranger; do
    "$skein" key new $name.key >/dev/null || fail "skein key new"
    "$skein" key show $name.key | grep -oE '[0-9a-f]{64}' >$name.id
done

# refuses STATUS PATTERN ARGUMENT...
refuses()
{
    "$skein" relay --listen 127.0.0.1:0 "${@:3}" >refusal.log 2>&1
    [ $? = "$1" ] || fail "the status of skein relay ${*:3}"
    expect refusal.log "$2"
}

refuses 64 'allow-any-key' --key relay.key
refuses 64 'allow-any-key' --key relay.key --allow friend.id --allow-any-key
refuses 1 'missing.key' --key missing.key --allow-any-key
refuses 1 'missing' --key relay.key --allow missing
printf '# nobody\n' >empty
refuses 1 'no key' --key relay.key --allow empty
printf '\n%s0\n' "$(cat friend.id)" >malformed
refuses 1 'malformed:2' --key relay.key --allow malformed

printf '\357\273\277# as Windows writes it\r\n\r\n  %s  # a friend\r\n' "$(tr a-f A-F <friend.id)" >allowed
"$skein" relay --listen 127.0.0.1:0 --key relay.key --allow allowed >relay.log 2>&1 &
relay=$!
await relay.log listening
address=$(grep -oE '127\.0\.0\.1:[0-9]+' relay.log | head -n 1)
"$peer" stranger.key "$(cat relay.id)" "$address" >stranger.log 2>&1 && fail "a stranger was admitted"
"$peer" friend.key "$(cat relay.id)" "$address" >friend.log 2>&1 &
await friend.log registered
kill $relay
wait $relay || fail "the relay's exit status"
expect relay.log 'clients=1 .*refused=1'
