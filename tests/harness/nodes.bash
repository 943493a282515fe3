# shellcheck shell=bash
# The harness for tests of packaging, whose subject is shell commands; sourced. It gives a folder on a disk with room,
# and ports. The processes pid[NODE], and those in the list `others`, are killed at the end.
TMPDIR=$(python3 "${BASH_SOURCE%/*}/disk.py") && export TMPDIR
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
