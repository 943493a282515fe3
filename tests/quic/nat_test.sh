#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Goal: two nodes behind two NATs connect through `skein relay`, move to a direct path and outlive
# the relay, without losing a message.
#
#   node1 10.0.1.2 -- nat1 198.51.100.1 --+-- 198.51.100.2 nat2 -- 10.0.2.2 node2
#                                         +-- 198.51.100.9 relay
#
#   tests/quic/nat_test.sh SKEIN NAT_PEER
set -u
PATH=$PATH:/usr/sbin:/sbin
# shellcheck source=tests/quic/common.bash
. "$(dirname "$0")/common.bash"
enter_namespace "$0" "$@"
skein=$(realpath "$1") peer=$(realpath "$2")
enter_scratch

# Like a home router, a NAT drops what arrives unasked. At first it also blocks the other NAT.
add_site()
{
    local n=$1 nat=nat$1 node=node$1
    ip netns add "$nat" && ip netns add "$node" &&
        ip link add "wan$n" master internet up type veth peer name wan netns "$nat" &&
        ip -n "$nat" link add lan up type veth peer name eth netns "$node" &&
        ip -n "$nat" address add "198.51.100.$n/24" dev wan && ip -n "$nat" link set wan up &&
        ip -n "$nat" address add "10.0.$n.1/24" dev lan &&
        ip -n "$node" address add "10.0.$n.2/24" dev eth && ip -n "$node" link set eth up &&
        ip -n "$node" route add default via "10.0.$n.1" &&
        ip netns exec "$nat" sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward' &&
        ip netns exec "$nat" nft -f - <<END
table ip router {
    chain source { type nat hook postrouting priority 100; oifname "wan" masquerade; }
    chain input { type filter hook input priority 0; policy drop; }
    chain block { type filter hook forward priority 0; ip daddr 198.51.100.$((3 - n)) drop; }
}
END
}

if ! { mount -t tmpfs none /run && ip link add internet up type bridge &&
    ip address add 198.51.100.9/24 dev internet && add_site 1 && add_site 2; }; then
    echo "SKIP: needs nftables, and a kernel that gives namespaces veth, bridges and NAT"
    exit 77
fi

for name in relay node1 node2; do
    "$skein" key new $name.key >/dev/null || fail "skein key new"
    "$skein" key show $name.key | grep -oE '[0-9a-f]{64}' >$name.id
done
cat node1.id node2.id >allowed
"$skein" relay --listen 198.51.100.9:7400 --key relay.key --allow allowed >relay.log 2>&1 &
relay=$!
await relay.log listening
ip netns exec node2 "$peer" node2.key "$(cat relay.id)" 198.51.100.9:7400 >node2.log 2>&1 &
node2=$!
await node2.log registered
ip netns exec node1 "$peer" node1.key "$(cat relay.id)" 198.51.100.9:7400 "$(cat node2.id)" stop \
    >node1.log 2>&1 &
node1=$!

await node1.log '^relayed 200 messages'
for n in 1 2; do
    ip netns exec nat$n nft flush chain ip router block || fail nft
done
await node1.log '^direct to 198\.51\.100\.2:'
kill $relay
wait $relay || fail "the relay's exit status"
touch stop
wait $node1 || fail "node1's exit status"
wait $node2 || fail "node2's exit status"
expect node1.log '^sent ([0-9]+), received \1 in order'
cat node1.log
grep stopping relay.log
