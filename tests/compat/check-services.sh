#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: what a user's service stored with any release opens whole. Each program in a folder named
# services is built, and continues in the directories of the archive beside it. Its calls follow
# today's API, but its archive, its machines' rules and its expectations must never change.
# tools/check-rust does the same for the service in Rust.
#   check-services.sh        pkg-config must find Skein; ports: $COMPAT_PORT + 10 to 13
# Exit status: 0 when all open whole, else 1.
set -u
here=$(cd "$(dirname "$0")" && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
read -ra flags < <(pkg-config --cflags --libs skein) || exit 1
status=0
for source in "$here"/*/services/*.{c,cc}; do
    compiler=(cc -std=gnu11)
    [[ $source == *.c ]] || compiler=(c++ -std=c++17)
    if (cd "$(mktemp -d -p "$dir")" && tar -xJf "${source%.*}.tar.xz" &&
        "${compiler[@]}" -Werror -o program "$source" "${flags[@]}" &&
        timeout -s KILL 200 ./program) >"$dir/out" 2>&1; then
        echo "ok    ${source#"$here"/}"
    else
        echo "FAULT ${source#"$here"/}: $(tail -n 10 "$dir/out")"
        status=1
    fi
done
exit $status
