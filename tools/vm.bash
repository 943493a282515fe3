# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Debian 12's own kernel and systemd under QEMU, without a network. The processor is emulated, so it
# needs no KVM. Source this file at the top of the tree, with "set -euo pipefail":
#
#   vm_require
#   vm_unpack PACKAGE...             then put the guest's files below $vm_root
#   vm_pack /root/guest.sh 8G
#   vm_run build/vm.log BOOTS SECONDS QEMU-FLAG...
#
# The guest's script runs at each boot, and the guest reboots if it succeeds. Of its output, the
# lines that begin with "guest: " are shown. It ends with "guest: all holds" or "guest: FAULT".

vm_require() {
    if [ "$(id -u)" -ne 0 ] || [ "$(uname -m)" != x86_64 ] || ! grep -q '^12\.' /etc/debian_version; then
        echo "vm: this needs root on Debian 12 for x86-64, where the program must be built" >&2
        exit 77
    fi
    tools/install-deps machine
}

# The guest cannot download, so it gets all packages here. $vm_work is removed at exit.
vm_unpack() {
    local base
    vm_work=$(mktemp -d)
    trap 'rm -rf --one-file-system "$vm_work"' EXIT
    vm_root=$vm_work/root
    mkdir "$vm_root"
    base=$(tools/debian-root linux-image-amd64 systemd-sysv udev dbus e2fsprogs "$@")
    tar -C "$vm_root" -xf "$base"
    echo '/dev/vda / ext4 defaults 0 0' >"$vm_root/etc/fstab"
}

# vm_install PROGRAM...: copies programs of this machine, and the libraries that the guest lacks.
vm_install() {
    local library
    cp "$@" "$vm_root/usr/bin"
    for library in $(ldd "$@" | awk '$2 == "=>" { print $3 }' | sort -u); do
        [ -e "$vm_root$library" ] || cp "$library" "$vm_root/usr/lib/x86_64-linux-gnu"
    done
}

# vm_pack SCRIPT SIZE: makes the root disk.
vm_pack() {
    cat >"$vm_root/etc/systemd/system/guest.service" <<UNIT
[Unit]
After=multi-user.target
SuccessAction=reboot
FailureAction=poweroff
[Service]
Type=oneshot
ExecStart=$1
StandardOutput=tty
TTYPath=/dev/ttyS0
[Install]
WantedBy=graphical.target
UNIT
    chroot "$vm_root" systemctl --quiet enable guest.service
    chroot "$vm_root" systemctl --quiet mask serial-getty@ttyS0.service getty.target e2scrub_reap.service
    rm -f "$vm_root"/etc/systemd/system/timers.target.wants/*
    mke2fs -q -t ext4 -d "$vm_root" "$vm_work/disk" "$2" >/dev/null
}

# Each boot is a run of QEMU of at most SECONDS, so that none can loop. The kernel also gets
# $vm_kernel_flags.
vm_run() {
    local console=$1 boot
    mkdir -p "$(dirname "$console")"
    : >"$console"
    for ((boot = 0; boot < $2; boot++)); do
        timeout "$3" qemu-system-x86_64 -accel tcg -cpu max \
            -drive "file=$vm_work/disk,format=raw,if=virtio,cache=unsafe" -nic none -device virtio-rng-pci \
            -display none -monitor none -serial stdio -no-reboot \
            -kernel "$vm_root"/boot/vmlinuz-* -initrd "$vm_root"/boot/initrd.img-* \
            -append "root=/dev/vda rw console=ttyS0 quiet panic=-1 systemd.show_status=0 ${vm_kernel_flags:-}" \
            "${@:4}" </dev/null | tee -a "$console" | sed -un 's/\r//; s/.*guest: //p'
        ! grep -q 'guest: FAULT' "$console" || break
    done
    grep -q 'guest: all holds' "$console" || { echo "vm: failed; see $console" >&2; return 1; }
}
