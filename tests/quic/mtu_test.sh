#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Goal: on a link whose MTU is below the packet size, packets shrink and GSO keeps working.
#
#   tests/quic/mtu_test.sh QUIC_TEST
set -u
PATH=$PATH:/usr/sbin:/sbin
# shellcheck source=tests/quic/common.bash
. "$(dirname "$0")/common.bash"
enter_namespace "$0" "$@"
ip link set lo mtu 1300 || exit 1
"$1" kernel wildcard_replies_from_the_dialed_address && "$1" kernel stream_contract
