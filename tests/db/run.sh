#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Gives db_test a temporary folder, free ports and, if the build has TLS, certificates.
#   tests/db/run.sh DB_TEST MAKE_CERTIFICATES|- SUBJECT [ARGUMENT...]
set -u
here=$(cd "${BASH_SOURCE%/*}" && pwd)
# shellcheck source=tests/harness/ports.bash
. "$here/../harness/ports.bash"
program=$1 certify=$2 subject=$3
shift 3
case $subject in
postgres | mysql) "$here/server" "$subject" >/dev/null || missing=$subject ;;
pgbouncer) { "$here/server" postgres && "$here/server" pgbouncer; } >/dev/null || missing=$subject ;;
redis*) REDIS_SERVER=$(command -v redis-server) || missing=redis-server ;;
esac
[ -z "${missing:-}" ] || { echo "SKIP: no server for $missing is installed"; exit 77; }

reserve_ports
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
[ "$certify" = - ] || "$certify" "$folder" || exit 1
REDIS_SERVER=${REDIS_SERVER:-} DB_SERVER=$here/server "$program" "$subject" "$folder" "$base" "$@" &&
    exit
tail -n 15 "$folder"/*.log 2>/dev/null
exit 1
