#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Makes the cluster match PODS, VOTERS, PARTITIONS and COPIES. Helm runs it around each upgrade:
#
#   STEP=prepare   before the StatefulSet changes: takes replicas and votes from the pods that go
#   STEP=finish    afterwards: removes their members. A node that was removed while its pod still
#                  ran would be restarted, and would join again.
#
# Each attempt starts from what the cluster reports, so the script can be interrupted anywhere. No
# change is forced.
set -uo pipefail
shopt -s inherit_errexit
readonly PERMANENT=78

host_of() { echo "$SERVICE-$1.$SERVICE-peers"; }
addresses_of() { getent ahosts "$1" | awk '$2 == "STREAM" { print $1 }' || true; }
export SKEIN_CONNECT
SKEIN_CONNECT=$SCHEME://$(host_of 0):7201

fail() {
    echo "$1" >&2
    exit "${2:-1}"
}

# DNS lists every pod that has an address, whether or not it is ready.
leaving_pods() {
    local all staying
    getent ahosts kubernetes.default >/dev/null || fail "waiting for DNS"
    all=$(addresses_of "$SERVICE-peers")
    staying=$(for ((pod = 0; pod < PODS; pod++)); do addresses_of "$(host_of $pod)"; done)
    grep -vxFe "$staying" <<<"$all" || true
}

# The node numbers of the pods that stay, as JSON. They are unrelated to the pods' ordinals.
staying_nodes() {
    local members node nodes=
    # On the volume of a removed member, a pod may still take itself for one.
    members=$(skein api list-members) || fail "waiting until $SERVICE-0 runs as a member"
    for ((pod = 0; pod < PODS; pod++)); do
        node=$(skein api get-cluster --connect "$SCHEME://$(host_of $pod):7201" |
            jq --argjson known "$members" \
                '.node as $own | .members[].node | select(. == $own and IN($known.members[].node))') || true
        # An outdated DNS record may lead to another pod.
        [[ -n $node && $nodes, != *,$node,* ]] || fail "waiting until $SERVICE-$pod runs as a member"
        nodes+=,$node
    done
    echo "[${nodes#,}]"
}

# select_nodes FILTER: the numbers of the members that a jq filter selects by .stays and .votes.
select_nodes() {
    skein api list-members | jq --argjson staying "$staying" \
        ".members | map({node, stays: IN(.node; \$staying[]), votes: (.role != \"learner\")})
         | $1 | .node"
}

# change ACTION FILTER
change() {
    local nodes
    nodes=$(select_nodes "$2")
    for node in $nodes; do skein cluster "$1" "$node" --wait; done
}

# A rollback may return to values from before the cluster had partitions. Only voters share the
# keys, so all pods must go on voting.
read_map() {
    map=$(skein api list-partitions) || return
    is_partitioned=$(jq .partitioned <<<"$map")
    [ "$is_partitioned" = false ] || VOTERS=$PODS
}

place_replicas() {
    local drained leaving
    # An abandoned upgrade may have drained a pod that now stays.
    drained=$(jq --argjson staying "$staying" \
        '.nodes[] | select(IN(.node; $staying[]) and (.state | test("^drain"))).node' <<<"$map")
    leaving=$(select_nodes '.[] | select(.stays | not)')
    for node in $drained; do skein cluster undrain "$node" --no-wait; done
    if ((PARTITIONS > 0)); then
        skein cluster rebalance --partitions "$PARTITIONS" --replicas "$COPIES" --no-wait
    fi
    for node in $leaving; do skein cluster drain "$node" --no-wait; done
    for node in $leaving; do skein cluster drain "$node"; done
}

converge() {
    # The present voters come first, so that no vote moves without need.
    local ranked='sort_by([(.stays | not), (.votes | not)])'
    staying=$(staying_nodes)
    read_map
    skein cluster set voters "$VOTERS"
    change promote "$ranked | .[:$VOTERS][] | select(.votes | not)"
    if [ "$is_partitioned" = true ] || ((PARTITIONS > 0)); then place_replicas; fi
    change demote "$ranked | .[$VOTERS:][] | select(.votes)"
}

prepare() {
    local leaving count
    leaving=$(leaving_pods)
    if [ -n "$leaving" ]; then
        converge
        return
    fi
    # No pod goes, and the upgrade may be what repairs a cluster that does not answer.
    count=$(skein api list-members | jq '.members | length') || return 0
    if ((count == 1 && PODS > 3)); then
        fail "grow from 1 pod to 3 first: 3 new pods could found a second cluster" $PERMANENT
    fi
    # Otherwise the new pods would begin as learners, which copy every partition.
    if ((count < PODS)) && read_map; then skein cluster set voters "$VOTERS" || true; fi
}

finish() {
    local leaving
    leaving=$(leaving_pods)
    [ -z "$leaving" ] || fail "waiting for the pods at ${leaving//$'\n'/ } to stop"
    converge
    change remove '.[] | select(.stays | not)'
    skein cluster members
}

while true; do
    # Within a condition, bash would ignore -e.
    (
        set -e
        if [ "$STEP" = prepare ]; then prepare; else finish; fi
    )
    status=$?
    if ((status == 0 || status == PERMANENT)); then exit $status; fi
    sleep 3
done
