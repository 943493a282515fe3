#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: each part links and loads alone, shared and static, and brings only its own libraries. A
# plug-in is loaded when a URL names it, and a missing one is reported with the fix.
#   tests/packaging/parts_test.sh BUILD
set -uo pipefail
here=$(realpath "${BASH_SOURCE%/*}")
# shellcheck source=tests/packaging/consumer.bash
. "$here/consumer.bash"
install_from "$1"
lib=$LD_LIBRARY_PATH
cd "$dir" || exit 1

# link PROGRAM SOURCE shared|static PACKAGE...
link() {
    local flags
    if [ "$3" = static ]; then
        read -ra flags < <(pkg-config --cflags --libs --static "${@:4}" | sed -E 's/-l(skein\S*)/-l:lib\1.a/g')
    else
        read -ra flags < <(pkg-config --cflags --libs "${@:4}")
    fi
    cc -o "$1" "$2" -Wl,--no-as-needed "${flags[@]}" >out 2>&1 || fault "$*: $(head -n 3 out)"
}

# What a part must not load. No part but a driver loads a database client.
declare -A foreign=(
    [core]='gnutls|jansson|libdw|libz\.' [tls]='ngtcp2|nghttp2|jansson' [quic]='nghttp2|jansson'
    [config]=gnutls [web]='ngtcp2|sodium|zstd|fyaml' [rpc]='sodium|zstd|fyaml'
    [msg]='nghttp2|jansson|fyaml' [db]=gnutls [redis]='ngtcp2|nghttp2|jansson'
    [replica]='nghttp2|jansson|fyaml|sodium|lmdb|lua' [sim]='ngtcp2|nghttp2|jansson')
declare -A own=([postgres]=libpq [mysql]=libmariadb [sqlite]=libsqlite3)

count=0
for archive in "$lib"/libskein-*.a; do
    part=${archive##*/libskein-} part=${part%.a} count=$((count + 1))
    loaded=$(ldd -r "$lib/libskein-$part.so" 2>&1)
    grep -E 'not found|undefined symbol' <<<"$loaded" && fault "$part does not load alone"
    grep -E "libpq|libmariadb|libsqlite3|${foreign[$part]:-libpq}" <<<"$loaded" |
        grep -v "${own[$part]:-^$}" && fault "$part loads a library that is not its own"
    # Every public function of the part, with only the flags of that part.
    nm -D --defined-only "$lib/libskein-$part.so" | awk '
        $2 == "T" && $3 ~ /^skein_[a-z]/ { sub(/@.*/, "", $3); print "void " $3 "(void);"; all = all $3 "," }
        END { print "void (*all[])(void) = {" all "0}; int main(void) { return 0; }" }' >all.c
    for kind in shared static; do
        link all all.c $kind "skein-$part"
        ./all || fault "$part, $kind, does not start"
    done
done
[ "$count" -ge 6 ] || fault "$count parts"

link fibers "$here/../../examples/03_parallel_hash.c" shared skein
[ "$(ldd fibers | wc -l)" -le 8 ] || fault "a program with only fibers loads $(ldd fibers)"

# A link without pkg-config, as for the single library of 0.2.0.
for mode in --as-needed --no-as-needed; do
    cc -o plain "$here/../../examples/03_parallel_hash.c" -I"$prefix/include" -L"$lib" \
        -Wl,$mode -lskein >out 2>&1 || fault "-lskein with $mode: $(head -n 3 out)"
    ./plain 1 "$here/plugins.c" >out 2>&1 || fault "-lskein with $mode: $(head -n 3 out)"
done

# opens EXPECTED URL: the program prints the outcome and the libraries that it has loaded.
opens() {
    local got
    got=$(./plugins "$2" 2>&1 | paste -sd ' ')
    [[ $got =~ $1 ]] || fault "$2: expected '$1', got '$got'"
}
if [ -e "$lib/libskein-sqlite.a" ] && [ -e "$lib/libskein-msg-ws.a" ]; then
    link plugins "$here/plugins.c" static skein-db skein-msg
    opens 'without the part skein-sqlite' sqlite::memory:
    opens 'without the part skein-msg-ws' ws
    link plugins "$here/plugins.c" static skein-sqlite skein-msg-ws
    opens '^opened' sqlite::memory:
    opens '^opened' ws
    link plugins "$here/plugins.c" shared skein
    opens '^opened$' tcp
    opens '^opened libsqlite3$' sqlite::memory:
    opens '^opened libskein-web$' wss
    [ ! -e "$lib/libskein-postgres.a" ] || opens ' libpq$' "postgresql:///none?host=$dir"
    [ ! -e "$lib/libskein-mysql.a" ] || opens ' libmariadb$' "mysql://127.0.0.1:$base/none"
    rm "$lib"/libskein-sqlite.so*
    opens 'install libskein-sqlite' sqlite::memory:
fi

# A table from outside the tree passes the installed suite, and LMDB is loaded on first use.
printf '#include "%s"\n' "$here"/../conformance/table_{test,array}.c >tables.c
link tables tables.c shared skein-test
for kind in wrapped lmdb; do
    ./tables $kind >out 2>&1 || fault "tables $kind: $(tail -n 3 out)"
done
rm "$lib"/libskein-lmdb.so*
[[ $(./tables lmdb 2>&1) = *'install libskein-lmdb'* ]] || fault "tables without their plug-in"

echo "$count parts, $faults faults"
[ "$faults" = 0 ]
