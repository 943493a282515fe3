#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Boots the machine of control_plane.py, with the files of FOLDER/guest. Without a folder, it only
# downloads the packages, which it cannot do later in the test's network namespace.
#   tests/deploy/machine.sh [FOLDER]
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=tools/vm.bash
. tools/vm.bash
vm_require
[ $# -eq 0 ] || export TMPDIR=$1
vm_unpack containerd runc containernetworking-plugins iproute2 nftables
[ $# -gt 0 ] || exit 0
mv "$1"/guest/* "$vm_root/root"
cp tests/deploy/guest.sh "$vm_root/root"
vm_pack /root/guest.sh 16G
# On a busy host, several processors would mostly spin for each other. With -icount, the guest's
# clock slows down with its processor, so that probes and elections do not time out. An old model
# without systemd and the kernel's mitigations is the cheapest to emulate.
kernel='root=/dev/vda rw console=ttyS0 quiet panic=-1 init=/root/guest.sh fsck.mode=skip'
kernel+=' mitigations=off init_on_alloc=0 audit=0 apparmor=0 nowatchdog cryptomgr.notests'
vm_run "$1/console.log" 1 7200 -smp 1 -cpu Nehalem -icount shift=1 -m 4G -append "$kernel" \
    -device virtio-net-pci,netdev=host,romfile= \
    -netdev user,id=host,ipv6=off,hostfwd=tcp:10.0.2.15:10250-:10250,hostfwd=tcp:10.0.2.15:30001-:30001
