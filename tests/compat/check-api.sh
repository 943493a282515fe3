#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Goal: what was written against a release (a folder each) goes on working. The programs compile with
# pkg-config's flags and pass; each name of the lists is still there, and each function can be linked.
#   PREFIX=where/make/install/put/it check-api.sh        ports: see nodes.py, and $COMPAT_PORT + 10 to 13
# Exit status: 0 when all holds, else 1. The last line is the result.
set -u
prefix=$(cd "${1:-${PREFIX:?the installation to check}}" && pwd) || exit 1
here=$(cd "$(dirname "$0")" && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
pc=$(find "$prefix" -name skein.pc -print -quit)
[ -n "$pc" ] || { echo "FAILED: no skein.pc in $prefix"; exit 1; }
export LC_ALL=C SKEIN=$prefix/bin/skein PKG_CONFIG_PATH=${pc%/*} LD_LIBRARY_PATH=${pc%/*/*}
faults=0 programs=0 passed=0 names=0 kept=0
fault() { echo "FAULT $*"; faults=$((faults + 1)); }
build() { # SOURCE PROGRAM PACKAGE...
    local flags
    read -ra flags < <(pkg-config --cflags --libs "${@:3}")
    cc -std=gnu11 -Werror=implicit-function-declaration -Werror=incompatible-pointer-types -Werror=int-conversion \
        -o "$2" "$1" "${flags[@]}" >"$dir/out" 2>&1
}
# build_simulation SOURCE PROGRAM PACKAGE...: with a shared object for each file in the source's folder.
build_simulation() {
    local flags part
    read -ra flags < <(pkg-config --cflags --libs skein)
    for part in "${1%.c}"/*.c; do
        cc -std=gnu11 -shared -fPIC -o "$dir/$name/$(basename "$part" .c).so" "$part" "${flags[@]}" >"$dir/out" 2>&1 || return
    done
    build "$@"
}
build_cpp() { # SOURCE PROGRAM PACKAGE...
    local flags
    read -ra flags < <(pkg-config --cflags --libs "${@:3}")
    c++ -std=c++17 -o "$2" "$1" "${flags[@]}" >"$dir/out" 2>&1
}
# build_protobuf SOURCE PROGRAM: with the C and C++ messages of the .proto file beside it.
build_protobuf() {
    local flags proto=${1%.cc}.proto
    read -ra flags < <(pkg-config --cflags --libs skein libprotobuf-c protobuf)
    (cd "$(mktemp -d -p "$dir")" &&
        PATH=$prefix/bin:$PATH protoc -I"${proto%/*}" --skein_out=. --skein_opt=messages --cpp_out=. "$proto" &&
        find . -name '*.c' -exec cc -c -I. "${flags[@]}" {} + &&
        c++ -std=c++17 -I. -o "$2" "$1" ./*.cc ./*.o "${flags[@]}") >"$dir/out" 2>&1
}

for source in "$here"/*/programs/*.{c,cc}; do
    name=${source#"$here"/} name=${name//\//-} packages=(skein) builder=build programs=$((programs + 1))
    [[ $source != *.cc ]] || builder=build_cpp
    [ ! -e "${source%.cc}.proto" ] || builder=build_protobuf
    [ ! -d "${source%.c}" ] || builder=build_simulation
    grep -q skein/sim.h "$source" && packages+=(skein-sim)
    grep -q skein/test/ "$source" && packages+=(skein-test)
    grep -q sqlite3.h "$source" && packages+=(sqlite3)
    port=()
    [[ $name != 0.[15].0-* ]] || port=($((${COMPAT_PORT:-7560} + 10)))
    mkdir "$dir/$name"
    # What the program stored with its release.
    [ ! -e "${source%.c}.tar.xz" ] || tar -xJf "${source%.c}.tar.xz" -C "$dir/$name"
    if ! $builder "$source" "$dir/program" "${packages[@]}"; then
        fault "$name does not build: $(grep -m 2 -E 'error|undefined' "$dir/out")"
    elif (cd "$dir/$name" && timeout -s KILL 120 ../program "${port[@]}") >"$dir/out" 2>&1; then
        passed=$((passed + 1))
    else
        fault "$name: status $?: $(tail -n 2 "$dir/out")"
    fi
done

{
    (cd "$prefix/include" && find skein -name '*.h' -printf '#include <%p>\n' | sort)
    echo 'void (*const all[])(void) = {'
    sort -u "$here"/*/functions.txt | sed 's/.*/(void (*)(void))&,/'
    echo '}; int main(void) { return 0; }'
} >"$dir/all.c"
build "$dir/all.c" "$dir/program" skein-test skein-sim || fault "not every function links: $(grep -m 2 -E 'error|undefined' "$dir/out")"

python3 -B "$here/names.py" "$prefix" "$dir" 2>"$dir/out" || fault "names.py: $(tail -n 1 "$dir/out")"
for list in functions flags commands info-fields metrics routes; do
    sort -u "$here"/*/"$list.txt" >"$dir/released"
    [ -s "$dir/released" ] || { fault "no $list.txt"; continue; }
    touch "$dir/$list.txt"
    gone=$(comm -23 "$dir/released" <(sort "$dir/$list.txt"))
    count=$(wc -l <"$dir/released")
    names=$((names + count)) kept=$((kept + count - $(grep -c . <<<"$gone")))
    [ -z "$gone" ] || fault "$list.txt, gone: $(head -n 10 <<<"$gone" | paste -sd ,)"
done

[ "$faults" = 0 ] && verdict=ok || verdict=FAILED
echo "$verdict: $passed of $programs programs, $kept of $names names"
[ "$faults" = 0 ]
