# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Sourced by tests that must know their ports beforehand, or that restart a server on the same one.
#
# reserve_ports sets `base` to the first of 250 unused TCP ports below the kernel's ephemeral range.
# A lock keeps other tests out of that block until this shell and its children have ended.
# testkit/rig/resources.c follows the same protocol.
reserve_ports() {
    local try lock file used port_in_hex
    used=$(awk 'FNR > 1 && $4 == "0A" { sub(/.*:/, "", $2); print $2 }' /proc/net/tcp*)
    for ((try = 0; try < 40; try++)); do
        base=$((10000 + ($$ + try) % 40 * 250))
        for port_in_hex in $used; do
            ((16#$port_in_hex >= base && 16#$port_in_hex < base + 250)) && continue 2
        done
        file=/tmp/skein-test-ports-$base.lock
        [ -e "$file" ] || : >>"$file"
        exec {lock}<"$file"
        flock -n "$lock" && return 0
        exec {lock}<&-
    done
    echo "FAULT: no block of ports between 10000 and 19999 is free"
    exit 1
}
