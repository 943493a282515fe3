#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: a binary that is linked to a released shared library keeps running. No function is ever
# removed, and if abidiff finds a changed function or public type, the soname differs.
#   PREFIX=where/make/install/put/it check-abi.sh
set -uo pipefail
here=${BASH_SOURCE%/*}
command -v abidiff >/dev/null || { echo "abidiff is not installed"; exit 77; }
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
printf '[suppress_function]\nsymbol_name_regexp = ^skein__\n[suppress_variable]\nsymbol_name_regexp = ^skein__\n' \
    >"$dir/internal"
soname() { objdump -p "$1" | awk '$1 == "SONAME" { print $2 }'; }
faults=0 compared=0
fault() { echo "FAULT: $*"; faults=$((faults + 1)); }

for commit in "$here"/*/commit; do
    release=$(basename "${commit%/*}")
    released=$("$here/../../tools/build-release" "$release") || exit
    # 0.1.0 has only static libraries.
    while read -r old; do
        new=$(find "$PREFIX" -name "${old##*/}") compared=$((compared + 1))
        [ -n "$new" ] || { fault "${old##*/} is not installed"; continue; }
        abidiff --no-added-syms --ignore-soname --leaf-changes-only --drop-private-types \
            --suppressions "$dir/internal" --headers-dir1 "$released/include" \
            --headers-dir2 "$PREFIX/include" "$old" "$new" >"$dir/report" 2>&1
        status=$?
        ((status & 3)) && fault "abidiff failed: $(head -n 3 "$dir/report")"
        removed=$(grep '^ *\[D\]' "$dir/report")
        [ -z "$removed" ] || fault "removed since $release: $(head -n 5 <<<"$removed")"
        if ((status & 4)) && [ "$(soname "$old")" = "$(soname "$new")" ]; then
            fault "$(soname "$new") differs from that of $release; raise soversion in meson.build:"
            head -n 40 "$dir/report"
        fi
        echo "$release has $(soname "$old"), this build $(soname "$new"):" \
            "$(grep -m 1 'Changed leaf types' "$dir/report" || echo 'no change')"
    done < <(find "$released" -name 'libskein*.so')
done
[ "$compared" -gt 0 ] || fault "no release has a shared library"
[ "$faults" = 0 ]
