# shellcheck shell=bash
# What tests with real nodes share; sourced. A directory that goes with the test, ports that no other test running now
# uses, and the processes: pid[NODE], and what is in the list `others`, are killed at the end.
dir=$(mktemp -d)
# shellcheck source=tests/harness/ports.bash
. "${BASH_SOURCE%/*}/ports.bash"
reserve_ports
faults=0
others=''
declare -A pid

cleanup() {
    for node in "${!pid[@]}"; do kill -9 "${pid[$node]}" 2>/dev/null; done
    # shellcheck disable=SC2086
    [ -n "$others" ] && kill -9 $others 2>/dev/null
    wait 2>/dev/null
    rm -rf "$dir"
}
trap cleanup EXIT

fault() {
    echo "FAULT: $*"
    faults=$((faults + 1))
}
peer_of() { echo "127.0.0.1:$((base + 20 + $1))"; }
client_of() { echo "127.0.0.1:$((base + $1))"; }
# peers_of NODE...: for --peers
peers_of() {
    local list=
    for node in "$@"; do list+=",$node=$(peer_of "$node")"; done
    echo "${list#,}"
}
# clients_of NODE...: for --connect
clients_of() {
    local list=
    for node in "$@"; do list+=",$(client_of "$node")"; done
    echo "${list#,}"
}
kill_node() {
    kill -9 "${pid[$1]}"
    wait "${pid[$1]}" 2>/dev/null
    unset "pid[$1]"
}
# within SECONDS COMMAND...: it succeeds
within() {
    local until=$((SECONDS + $1))
    shift
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -ge $until ] && return 1
        sleep 0.1
    done
}
