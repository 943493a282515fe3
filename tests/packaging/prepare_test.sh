#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: skein-prepare brings an old unit's data to its new place, wherever disks are mounted, and
# loses nothing if it fails or was interrupted. It runs on a /var/lib of this test's own.
set -euo pipefail
if [ $# -eq 0 ]; then
    unshare -rm mount -t tmpfs none /var/lib || exit 77
    exec unshare -rm bash "$0" inside
fi
script=$(<"$(dirname "$0")/../../packaging/skein-prepare")
trap 'echo "FAULT: line $LINENO"' ERR
old=/var/lib/private/skein/1 new=/var/lib/skein/1

# With this stand-in for id, no user is created.
prepare() { sh -c "id() { true; }; $script" - 1; }
refuses() { ! prepare && grep -q data $old/log; }
has_moved() { [[ ! -L $new && $(<$new/log) == data && -z $(ls ${old%/*}) ]]; }
# install_old [MOUNT-POINT]
install_old() {
    mount -t tmpfs none /var/lib
    [ $# -eq 0 ] || mount --mkdir -t tmpfs -o size=64k none "$1"
    mkdir -p $old ${new%/*}
    ln -s ../private/skein/1 $new
    echo data >$old/log
}

install_old
flock $old/LOCK sh -c "id() { true; }; $script" - 1
[ -L $new ]
rm $new && mkdir $new && touch $new/other
refuses
rm -r $new
prepare
has_moved

install_old /var/lib/skein
head -c 1M /dev/urandom >$old/too-large
refuses
rm $old/too-large
prepare
has_moved

# A crash after the copy.
install_old /var/lib/skein
cp -a $old $new.moving && mv $old $old.moved
prepare
has_moved

install_old /var/lib/private/skein
prepare
prepare
[[ ! -L $new && $new/log -ef $old/log ]]
umount $new
prepare
[ $new/log -ef $old/log ]
