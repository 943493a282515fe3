#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: a meson project gets Skein through a wrap, shared or static, and builds none of its tests.
#   tests/packaging/wrap_test.sh
set -uo pipefail
top=$(realpath "${BASH_SOURCE%/*}/../..")
git -C "$top" rev-parse 2>/dev/null || { echo "skipped: not a git checkout"; exit 77; }
# shellcheck source=tests/packaging/consumer.bash
. "$top/tests/packaging/consumer.bash"
mkdir -p "$dir/consumer/subprojects" && cd "$dir/consumer" || exit 1

# A repository with the working tree's files, committed or not.
git init -q "$dir/skein"
git -C "$dir/skein" --work-tree "$top" add -A
git -C "$dir/skein" -c user.name=test -c user.email=test@example.org commit -qm test
cat >subprojects/skein.wrap <<WRAP
[wrap-git]
url = file://$dir/skein
revision = head

[provide]
dependency_names = skein, skein-sim, skein-core
WRAP
cp "$top"/examples/{01_echo_server,06_simulate,07_counter}.c .
cat >meson.build <<'MESON'
project('consumer', 'c')
executable('counter', '07_counter.c', dependencies: dependency('skein'))
executable('echo', '01_echo_server.c', dependencies: dependency('skein-core'))
executable('simulate', '06_simulate.c', dependencies: dependency('skein-sim'))
MESON

options=(--buildtype=plain --force-fallback-for=skein)
for kind in shared static; do
    { meson setup build "${options[@]}" && meson configure build -Dskein:default_library=$kind &&
        nice -n 19 ninja -C build -j2; } >out 2>&1 || { fault "$kind: $(tail -n 15 out)"; break; }
    options+=(--reconfigure)
    linked=static
    [[ $(readelf -d build/counter) == *libskein-replica.so* ]] && linked=shared
    [ $linked = $kind ] || fault "asked for a $kind library, got a $linked one"
    check_counter build/counter
done
[ "$(meson introspect build --tests)" = '[]' ] || fault "the wrap defines tests"
[ -z "$(find build/subprojects -name '*_test' -o -name '*_test.*')" ] || fault "the wrap builds tests"

echo "$faults faults"
[ "$faults" = 0 ]
