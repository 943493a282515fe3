#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Runs a compatibility check against a temporary installation of a build, on free ports.
#   tests/compat/run.sh BUILD api|data
set -uo pipefail
# shellcheck source=tests/packaging/consumer.bash
. "${BASH_SOURCE%/*}/../packaging/consumer.bash"
install_from "$1"
COMPAT_PORT=$base PREFIX=$prefix SKEIN=$prefix/bin/skein bash "${BASH_SOURCE%/*}/check-$2.sh"
