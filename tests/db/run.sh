#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Gives db_test a temporary folder, free ports and, if the build has TLS, certificates.
#   tests/db/run.sh DB_TEST MAKE_CERTIFICATES|- SUBJECT [ARGUMENT...]
# DB_VARIANTS may have these words, which together span the matrix of servers:
#   conda     PostgreSQL 18 with its libpq, Oracle's MySQL or Valkey, instead of Debian's server
#   tls       every connection uses TLS
#   foreign   the server speaks Italian, and its time zone is nine hours ahead of UTC
#   quick     only the cases that depend most on these variants
set -u
here=$(cd "${BASH_SOURCE%/*}" && pwd)
# shellcheck source=tests/harness/ports.bash
. "$here/../harness/ports.bash"
program=$1 certify=$2 subject=$3
shift 3
skip() { echo "SKIP: $*"; exit 77; }
has() { [[ ${DB_VARIANTS:-} = *$1* ]]; }

redis="redis-server"
if has conda; then
    case $subject in
    postgres | pgbouncer) package=postgresql=18 ;;
    mysql) package=mysql-server=9.6 ;;
    *) package=valkey-server ;;
    esac
    # For root, the servers run as another user, who cannot enter root's home.
    [ "$(id -u)" != 0 ] || export XDG_CACHE_HOME=/var/cache
    DB_BIN=$("$here/../../tools/conda-env" "$package") || exit
    export DB_BIN
    redis=$DB_BIN/valkey-server
fi
case $subject in
postgres | mysql) "$here/server" "$subject" >/dev/null || missing=$subject ;;
pgbouncer) { "$here/server" postgres && "$here/server" pgbouncer; } >/dev/null || missing=$subject ;;
redis*) REDIS_SERVER=$(command -v "$redis") || missing=$redis ;;
esac
[ -z "${missing:-}" ] || skip "no server for $missing is installed"
! has tls || [ "$certify" != - ] || skip "this build has no TLS"

reserve_ports
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
[ "$certify" = - ] || "$certify" "$folder" || exit 1
# Connector/C reads all of the system's authorities for each connection, so it gets a short list.
[ "$certify" = - ] || export SSL_CERT_FILE=$folder/client.pem
client=("$program")
if [ "${package:-}" = postgresql=18 ]; then
    # The client gets only libpq from there, and the libraries that it needs.
    mkdir "$folder/client"
    { echo "$DB_BIN/../lib/libpq.so.5"; ldd "$DB_BIN/../lib/libpq.so.5"; } | grep -o "$DB_BIN/[^ ]*" |
        xargs cp -s -t "$folder/client"
    client=(env "LD_LIBRARY_PATH=$folder/client" "$program")
fi
REDIS_SERVER=${REDIS_SERVER:-} DB_SERVER=$here/server "${client[@]}" "$subject" "$folder" "$base" "$@" &&
    exit
tail -n 15 "$folder"/*.log 2>/dev/null
exit 1
