#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: deploy/Containerfile builds, and three nodes serve from the image as its user, with their data
# in its volume. It needs root, but neither a daemon nor a registry: the base comes from debootstrap.
set -uo pipefail
top=$(realpath "${BASH_SOURCE%/*}/../..")
[ "$(id -u)" -eq 0 ] || { echo "this needs root"; exit 77; }
"$top/tools/install-deps" machine || exit 1
# shellcheck source=tests/harness/nodes.bash
. "$top/tests/harness/nodes.bash"
export BUILDAH_ISOLATION=chroot
buildah=(buildah --root "$dir/storage" --runroot "$dir/run" --storage-driver vfs)

archive=$("$top/tools/debian-root") && container=$("${buildah[@]}" from scratch) &&
    "${buildah[@]}" add --quiet "$container" "$archive" / &&
    "${buildah[@]}" config --env PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container" &&
    "${buildah[@]}" commit --quiet --rm "$container" localhost/base || exit 1
"${buildah[@]}" build --pull-never --format docker --build-arg BASE=localhost/base \
    -f "$top/deploy/Containerfile" -t localhost/skein "$top" >"$dir/log" 2>&1 ||
    { tail -n 30 "$dir/log"; exit 1; }

for name in 1 2 3 client; do
    "${buildah[@]}" from --quiet --pull-never --name "skein-$name" localhost/skein || exit 1
done
read -r entrypoint < <("${buildah[@]}" inspect --format '{{index .OCIv1.Config.Entrypoint 0}}' skein-1)
serve() {
    "${buildah[@]}" run --volume "$dir/$1:/data" "skein-$1" -- "$entrypoint" serve --node "$1" \
        --peers "$(peers_of 1 2 3)" --listen "$(client_of "$1")" --data /data --shards 1 2>>"$dir/$1.log" &
    runners+=($!)
}
client() { "${buildah[@]}" run skein-client -- "$entrypoint" "${@:2}" --connect "$(client_of "$1")"; }
start_all() {
    runners=()
    for node in 1 2 3; do serve "$node"; done
    for node in 1 2 3; do
        within 120 redis-cli -p $((base + node)) ping || fault "node $node: $(tail -n 3 "$dir/$node.log")"
        pid[$node]=$(redis-cli -p $((base + node)) info server | grep -oP '^process_id:\K\d+')
    done
}

for node in 1 2 3; do install -d -o 10001 -g 10001 "$dir/$node"; done
chmod 755 "$dir"
start_all
[ "$(stat -c %u "/proc/${pid[1]}/task")" = 10001 ] || fault "the node does not run as user 10001"
within 120 client 1 set greeting hello || fault "no write: $(tail -n 3 "$dir/1.log")"
kill "${pid[@]}"
wait "${runners[@]}"
start_all
within 120 client 3 get greeting
[ "$(client 3 get greeting)" = hello ] || fault "the volume has not kept the write"
echo "$faults faults"
[ "$faults" = 0 ]
