#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Runs a program with the URL of a private PostgreSQL server as its argument.
#   tests/cpp/with_postgres.sh PROGRAM
set -u
here=$(cd "${BASH_SOURCE%/*}" && pwd)
# shellcheck source=tests/harness/ports.bash
. "$here/../harness/ports.bash"
"$here/../db/server" postgres >/dev/null || { echo "SKIP: PostgreSQL is not installed"; exit 77; }
reserve_ports
folder=$(mktemp -d)
"$here/../db/server" postgres "$folder" "$base" &
database=$!
trap 'kill -INT $database; wait; rm -rf "$folder"' EXIT
until pg_isready -q -h 127.0.0.1 -p "$base" -U app; do
    kill -0 "$database" || exit 1
    sleep 0.1
done
"$1" "postgresql://app:p%40ss%2Fword@127.0.0.1:$base/app"
