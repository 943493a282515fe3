#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Runs a program with the URL of a private database server as its argument.
#   tests/cpp/with_server.sh postgres|mysql PROGRAM
set -u
kind=$1 program=$2
here=$(cd "${BASH_SOURCE%/*}" && pwd)
# shellcheck source=tests/harness/ports.bash
. "$here/../harness/ports.bash"
"$here/../db/server" "$kind" >/dev/null || { echo "SKIP: no server for $kind is installed"; exit 77; }
reserve_ports
folder=$(mktemp -d)
"$here/../db/server" "$kind" "$folder" "$base" &
database=$!
if [ "$kind" = postgres ]; then
    signal=INT is_ready=(pg_isready -q -h 127.0.0.1 -p "$base" -U app)
else
    signal=KILL is_ready=(grep -qs "ready for connections" "$folder/mysql.log")
fi
trap 'kill -$signal $database; wait; rm -rf "$folder"' EXIT
until "${is_ready[@]}"; do
    kill -0 "$database" || exit 1
    sleep 0.1
done
"$program" "$kind://app:p%40ss%2Fword@127.0.0.1:$base/app"
