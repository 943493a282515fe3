#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the documented ways to install work in a fresh tree, where no test has ever been built. The
# tree comes from `make dist` and git is hidden. A cluster then serves from what `make install` and
# `make deb` made, after the tree is gone.
set -uo pipefail
top=$(realpath "${BASH_SOURCE%/*}/../..")
# shellcheck source=tests/harness/nodes.bash
. "$top/tests/harness/nodes.bash"
run() { "$@" >"$dir/out" 2>&1 || { echo "FAULT: $*"; tail -n 20 "$dir/out"; exit 1; }; }

run make -C "$top" dist BUILD="$dir"
mkdir "$dir/tree" "$dir/bin"
tar -C "$dir/tree" --strip-components=1 -xf "$dir"/dist/skein-*.tar.xz
ln -s /usr/bin/* "$dir/bin"
rm "$dir/bin/git"
# The profile changes only the optimisation, which would take four times as long.
in_tree() { run env -u MAKEFLAGS -u MAKELEVEL PATH="$dir/bin" make -C "$dir/tree" PROFILE=dev "$@"; }
in_tree build
in_tree install PREFIX="$dir/installed"
in_tree deb
in_tree dist
diff <(tar -tf "$dir"/dist/*.xz | sort) <(tar -tf "$dir"/tree/build-dev/dist/*.xz | sort) ||
    fault "without git, make dist packs other files"
for package in "$dir"/tree/build-dev/deb/*.deb; do run dpkg-deb --extract "$package" "$dir/packaged"; done
rm -rf "$dir/tree"
cd "$dir" || exit 1

for prefix in "$dir/installed" "$dir/packaged/usr"; do
    for node in 1 2 3; do
        "$prefix/bin/skein" serve --node "$node" --peers "$(peers_of 1 2 3)" --data "data-$node" \
            --listen "$(client_of "$node")" --shards 1 2>>log &
        pid[$node]=$!
    done
    within 90 "$prefix/bin/skein" set --connect "$(client_of 1)" greeting hello || fault "$prefix: $(tail -n 3 log)"
    within 90 "$prefix/bin/skein" get --connect "$(client_of 3)" greeting
    [ "$("$prefix/bin/skein" get --connect "$(client_of 3)" greeting)" = hello ] || fault "$prefix: no read"
    for node in 1 2 3; do kill_node "$node"; done
    rm -rf data-?
    for file in bin/skein-etcd bin/protoc-gen-skein include/skein/core.h lib/systemd/system/skein@.service \
        lib/systemd/system/skein-etcd@.service share/doc/skein/README.md; do
        [ -e "$prefix/$file" ] || fault "$prefix lacks $file"
    done
done
echo "$faults faults"
[ "$faults" = 0 ]
