#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Runs a compatibility check of a build, on free ports. Each release has a folder beside this file.
#   tests/compat/run.sh BUILD data|services
#   tests/compat/run.sh BUILD abi RELEASE
#   tests/compat/run.sh BUILD stopped whole|one-lost [RELEASE/SAMPLE...]
#   tests/compat/run.sh BUILD upgrade RELEASE [--keys] [SERVE-FLAG...]
#   tests/compat/run.sh BUILD upgrade-connections RELEASE [--relay]
#   tests/compat/run.sh BUILD upgrade-calls RELEASE [SERVE-FLAG...]
#   tests/compat/run.sh BUILD upgrade-etcd RELEASE [FLAG...]
#   tests/compat/run.sh BUILD upgrade-setup RELEASE
#   tests/compat/run.sh BUILD upgrade-counters RELEASE [FLAG...]
#   tests/compat/run.sh BUILD refusal RELEASE [--keys] [SERVE-FLAG...]
#   tests/compat/run.sh BUILD with RELEASE COMMAND...      the release's program is $RELEASED_SKEIN
set -uo pipefail
here=${BASH_SOURCE%/*}
# shellcheck source=tests/packaging/consumer.bash
. "$here/../packaging/consumer.bash"
SKEIN=$(realpath "$1/skein")
export COMPAT_PORT=$base SKEIN
case $2 in
services) install_from "$1" && bash "$here/check-services.sh" ;;
abi)
    released=$("$here/../../tools/build-release" "$3") || exit
    install_from "$1"
    PREFIX=$prefix bash "$here/check-abi.sh" "$released"
    ;;
data) bash "$here/check-data.sh" ;;
stopped) python3 -B "$here/check-stopped.py" "${@:3}" ;;
upgrade | upgrade-calls | upgrade-connections | upgrade-etcd | upgrade-setup | upgrade-counters | refusal | with)
    released=$("$here/../../tools/build-release" "$3")/bin/skein || exit
    if [ "$2" != with ]; then
        python3 -B "$here/check-$2.py" "$released" "${@:4}"
    else
        RELEASED_SKEIN=$released "${@:4}"
    fi
    ;;
*) echo "run.sh: '$2' is not data, services, stopped, abi, upgrade, upgrade-calls, upgrade-connections, upgrade-etcd, upgrade-setup, upgrade-counters, refusal or with" >&2 && exit 64 ;;
esac
