#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the libraries export every function of the headers and nothing without the skein_ prefix,
# each function has a manual page, and the shared library loads at run time.
#   tests/packaging/symbols_test.sh BUILD VERSION
set -uo pipefail
export LC_ALL=C
build=$1 version=$2
include=${BASH_SOURCE%/*}/../../include
faults=0
expect_none() {
    [ -z "$2" ] && return
    echo "FAULT: $1: $(head -n 10 <<<"$2" | paste -sd ' ')"
    faults=$((faults + 1))
}
defined() { nm --quiet -P -g --defined-only "$@" | awk 'NF > 1 && $2 != "A" { print $1 }' | sed 's/@.*//' | sort -u; }

static=$(defined "$build"/libskein*.a)
shared=$(defined -D "$build"/libskein-*.so)
expect_none "global in a static library" "$(grep -v '^skein_\|\.' <<<"$static")"
expect_none "exported by a shared library" "$(grep -v '^skein_' <<<"$shared")"
expect_none "exported without the symbol version of a release" "$(nm --quiet -P -D --defined-only \
    "$build"/libskein-*.so | grep '^skein_[a-z]' | grep -vE '@@SKEIN_[0-9]+\.[0-9]+ ')"

headers=$(cat "$include"/skein/{,test/,unstable/}*.h | grep -v '#include' | cc -fpreprocessed -dD -E -P - 2>/dev/null)
declared=$(grep -oP '\bskein_\w+(?=\s*\((?!\*))' <<<"$headers" | sort -u)
[ "$(wc -l <<<"$declared")" -ge 480 ] || expect_none "the headers were not read" "$declared."
expect_none "exported but in no header" \
    "$(grep -v '^skein__' <<<"$shared" | comm -23 - <(grep -oP '\bskein_\w+' <<<"$headers" | sort -u))"
expect_none "no manual page" "$(comm -23 <(comm -12 <(echo "$declared") <(echo "$shared")) \
    <(basename -s .3 "$build"/packaging/man3/*.3 | sort))"
# A build without a feature may lack that layer's functions.
if ! meson introspect "$build" --buildoptions | grep '"value": "disabled"' >/dev/null; then
    # These look like declarations of functions, but have no symbol.
    others=$(grep -Pzo '(static inline|typedef|#define)[^(;#]*\K\bskein_\w+(?=\()' <<<"$headers" |
        tr '\0' '\n' | sort -u)
    expect_none "declared but not exported" \
        "$(comm -23 <(echo "$declared") <(echo "$shared") | comm -23 - <(echo "$others"))"
fi

loaded=$(python3 - "$build/libskein.so.2" <<'PYTHON'
import ctypes, sys
library = ctypes.CDLL(sys.argv[1])
library.skein_version.restype = ctypes.c_char_p
library.skein_replica_open  # of another part
number = library.skein_version_number()
print(library.skein_version().decode(), f"{number // 10000}.{number // 100 % 100}.{number % 100}")
PYTHON
)
[ "$loaded" = "$version $version" ] || expect_none "skein/version.h and meson.build ($version) differ" "'$loaded'"

echo "$(wc -l <<<"$declared") functions, $faults faults"
[ "$faults" = 0 ]
