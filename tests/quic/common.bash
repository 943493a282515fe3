# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# What the QUIC test scripts share.

# enter_namespace SCRIPT ARGUMENT...: run the script again with a network and mounts of its own,
# in which there is nothing but loopback. Skips the test if the system does not allow that.
enter_namespace()
{
    if [ -z "${QUIC_TEST_NAMESPACE:-}" ]; then
        if ! command -v ip >/dev/null || ! unshare -rnm true 2>/dev/null; then
            echo "SKIP: needs iproute2 and user namespaces"
            exit 77
        fi
        QUIC_TEST_NAMESPACE=1 exec unshare -rnm bash "$@"
    fi
    ip link set lo up
}

# Makes a temporary folder the current one. At exit it is removed and background jobs are ended.
enter_scratch()
{
    scratch=$(mktemp -d)
    # shellcheck disable=SC2046
    trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$scratch"' EXIT
    cd "$scratch" || exit 1
}

fail()
{
    echo "FAIL: $*"
    tail -n 20 ./*.log
    exit 1
}

# await FILE PATTERN: wait until a line of the file matches.
await()
{
    local end=$((SECONDS + 90))
    until grep -qsE -- "$2" "$1"; do
        [ "$SECONDS" -lt "$end" ] || fail "no line of $1 matches '$2'"
        sleep 0.02
    done
}

expect()
{
    grep -qE -- "$2" "$1" || fail "no line of $1 matches '$2'"
}
