#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: a binary that is linked to a released shared library keeps running. No function is ever
# removed or given another type, and if abidiff finds a changed public type, the soname differs.
#   PREFIX=where/make/install/put/it check-abi.sh [RELEASE]
set -uo pipefail
here=${BASH_SOURCE%/*}
command -v abidiff >/dev/null || { echo "abidiff is not installed"; exit 77; }
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
{
    printf '[suppress_function]\nsymbol_name_regexp = ^skein__\n[suppress_variable]\nsymbol_name_regexp = ^skein__\n'
    # abidiff knows a public header only by its base name, which private ones such as msg/socket.h share.
    printf '[suppress_type]\nsource_location_not_regexp = include/skein/\n'
    # struct backend is opaque to programs, but the rule above misses the enum behind it.
    printf '[suppress_type]\nname_regexp = ^backend(_op|_ops|_op_kind)?$\ndrop = yes\n'
    # These structs begin with their size, so that they can grow at their end.
    cat "$PREFIX"/include/skein/*.h | grep -B 1 '^    size_t struct_bytes;' | grep -oP '^struct \K\w+' |
        xargs printf '[suppress_type]\nname = %s\nhas_data_member_inserted_at = end\n'
} >"$dir/internal"
soname() { objdump -p "$1" | awk '$1 == "SONAME" { print $2 }'; }
# functions LIBRARY: those that it exports. libskein.so.N stands for the parts that it loads.
functions() {
    {
        echo "$1"
        [[ ${1##*/} != libskein.so.* ]] || LD_LIBRARY_PATH=${1%/*} ldd "$1" | awk '/libskein/ { print $3 }'
    } | xargs -d '\n' nm -D --defined-only | grep -oP ' \Kskein_[a-z]\w*' | sort -u
}
includes() { find "$1/include" -name '*.h' -printf '#include <%P>\n' | sort; }
# same_prototypes RELEASED: the compiler reads the release's prototypes after today's. That works
# whichever library has a function now, and needs no debug information.
same_prototypes() {
    includes "$1" | gcc -I"$1/include" -fsyntax-only -aux-info "$dir/all" -x c - || return
    grep -oP '/skein/\S+ \*/ \Kextern .*' "$dir/all" >"$dir/prototypes" || return
    includes "$PREFIX" | cat - "$dir/prototypes" | gcc -I"$PREFIX/include" -fsyntax-only -x c -
}
faults=0 compared=0
fault() { echo "FAULT: $*"; faults=$((faults + 1)); }

for commit in $(printf "%s\n" "$here"/${1:-*}/commit | sort -V | tail -n 1); do
    release=$(basename "${commit%/*}")
    released=$("$here/../../tools/build-release" "$release") || exit
    if same_prototypes "$released" 2>"$dir/report"; then
        echo "$release: $(wc -l <"$dir/prototypes") functions have kept their types"
    else
        fault "types differ from those of $release: $(grep -m 5 error "$dir/report")"
    fi
    # 0.1.0 has only static libraries.
    while read -r old; do
        name=$(soname "$old") compared=$((compared + 1))
        new=$(find "$PREFIX" -name "${name%.*}.*" ! -name '*.so.*.*')
        [ -n "$new" ] || { fault "${name%.*} is not installed"; continue; }
        removed=$(comm -23 <(functions "$old") <(functions "$new"))
        [ -z "$removed" ] || fault "removed since $release: $(head -n 5 <<<"$removed")"
        # libskein.so.N has no code, so abidiff finds no types in it.
        [[ $name != libskein.so.* ]] || continue
        abidiff --no-added-syms --ignore-soname --leaf-changes-only --drop-private-types \
            --suppressions "$dir/internal" --headers-dir1 "$released/include" \
            --headers-dir2 "$PREFIX/include" "$old" "$new" >"$dir/report" 2>&1
        status=$?
        ((status & 3)) && fault "abidiff failed: $(head -n 3 "$dir/report")"
        if ((status & 4)) && [ "$(soname "$old")" = "$(soname "$new")" ]; then
            fault "$(soname "$new") differs from that of $release; keep the released types as they are:"
            head -n 40 "$dir/report"
        fi
        echo "$release has $(soname "$old"), this build $(soname "$new"):" \
            "$(grep -m 1 'Changed leaf types' "$dir/report" || echo 'no change')"
    done < <(find "$released" -name 'libskein*.so.*' ! -name '*.so.*.*')
done
[ "$compared" -gt 0 ] || fault "no release has a shared library"
[ "$faults" = 0 ]
