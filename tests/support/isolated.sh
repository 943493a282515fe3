#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Runs a test in a network namespace that has only loopback, or skips it if none can be made.
#   isolated.sh COMMAND...
unshare -rn ip link set lo up || exit 77
exec unshare -rn sh -c 'ip link set lo up && exec "$@"' sh "$@"
