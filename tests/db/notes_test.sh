#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the example service works for curl, and reports an outage of its database as such.
#   tests/db/notes_test.sh NOTES
set -u
here=$(cd "${BASH_SOURCE%/*}" && pwd)
# shellcheck source=tests/harness/ports.bash
. "$here/../harness/ports.bash"
"$here/server" postgres >/dev/null || { echo "SKIP: PostgreSQL is not installed"; exit 77; }
reserve_ports
folder=$(mktemp -d) service=
"$here/server" postgres "$folder" "$base" &
database=$!
trap 'kill -INT $database $service 2>/dev/null; wait; rm -rf "$folder"' EXIT
export DATABASE_URL="postgresql://app:p%40ss%2Fword@127.0.0.1:$base/app"
site=127.0.0.1:$((base + 1))

# answers PATTERN PATH CURL-OPTION...: the status and the body match.
answers() {
    reply=$(curl -s --noproxy '*' -m 60 -w ' %{http_code}' "${@:3}" "http://$site$2")
    # shellcheck disable=SC2053
    [[ $reply == $1 ]]
}
expect() { answers "$@" || { echo "FAULT: $2 gave '$reply', not '$1'"; exit 1; }; }
await() {
    local end=$((SECONDS + 200))
    until "$@"; do
        [ "$SECONDS" -lt "$end" ] || { echo "FAULT: never true: $*"; exit 1; }
        sleep 0.1
    done
}

await pg_isready -q -h 127.0.0.1 -p "$base" -U app
"$1" "$site" "$here/../../examples/notes/migrations" &
service=$!
await answers '\[\]* 200' /notes
expect '{"id":1,"title":"it'"'"'s","body":null}* 201' /notes --json '{"title": "it'"'"'s"}'
expect '*title exists* 409' /notes --json '{"title": "it'"'"'s", "body": "again"}'
for bad in '{"title": 7}' '{}' '["title", "a"]' '{"title": "a", "body": 7}' '{"title": "a\u0000"}'; do
    expect '* 400' /notes --json "$bad"
done
expect '*"body":"Grüße"}* 201' /notes --json '{"title": "second", "body": "Grüße"}'
expect '\[{"id":3,*\]* 200' '/notes?after=1'
expect '{"id":1,* 200' /notes/1 -X DELETE
expect '* 404' /notes/1
expect '{"error":* 40[04]' /notes/one
expect '*skein_db_statements_total{*pool="db"* 200' /metrics
kill -INT "$database" && wait "$database"
await answers '* 503' /notes
kill -TERM "$service" && wait "$service" || exit 1
database='' service=''
