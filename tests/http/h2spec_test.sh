#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the example server passes every case of h2spec that nghttpd passes. h2spec is built with Go
# into the cache on first use.
#   h2spec_test.sh HTTP_SERVER
set -eu
# shellcheck source=tests/harness/ports.bash
. "$(dirname "$0")/../harness/ports.bash"
export PATH=$PATH:/usr/sbin
cache=${XDG_CACHE_HOME:-$HOME/.cache}/skein/h2spec-2.2.1
command -v nghttpd >/dev/null || { echo "SKIP: nghttpd is missing" && exit 77; }
if [ ! -x "$cache/h2spec" ]; then
    command -v go >/dev/null || { echo "SKIP: go is missing" && exit 77; }
    mkdir -p "$cache"
    (
        cd "$cache"
        [ -e go.mod ] || go mod init peer
        # The release has no go.mod, so its dependencies are pinned here.
        go get github.com/summerwind/h2spec/cmd/h2spec@v2.2.1+incompatible golang.org/x/net@v0.17.0 \
            github.com/fatih/color@v1.15.0 github.com/spf13/cobra@v1.7.0 golang.org/x/sys@v0.13.0
        go build -o h2spec github.com/summerwind/h2spec/cmd/h2spec
    )
fi

dir=$(mktemp -d)
pids=()
trap 'kill "${pids[@]}" 2>/dev/null; wait; rm -rf "$dir"' EXIT
reserve_ports
printf hello >"$dir/index.html"
"$1" "$base" >/dev/null &
pids+=($!)
nghttpd --no-tls --address 127.0.0.1 --htdocs "$dir" $((base + 1)) >/dev/null &
pids+=($!)

# Writes the cases that fail on port $2 to $dir/$1.
run() {
    curl -s -o /dev/null --retry 30 --retry-delay 1 --retry-connrefused --http2-prior-knowledge \
        "http://127.0.0.1:$2/"
    "$cache/h2spec" -h 127.0.0.1 -p "$2" >"$dir/$1.log" || true
    echo "$1: $(grep -E '^[0-9]+ tests' "$dir/$1.log")"
    grep -qE '^145 tests' "$dir/$1.log"
    sed -n '/^Failures/,$ s/.*× //p' "$dir/$1.log" | sort -u | tee "$dir/$1"
}
run skein "$base"
run nghttpd $((base + 1))
if [ -n "$(comm -23 "$dir/skein" "$dir/nghttpd")" ]; then
    sed -n '/^Failures/,$p' "$dir/skein.log"
    exit 1
fi
