#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The first process of the guest of machine.sh, which it makes a Kubernetes node.
set -euo pipefail
[ "$0" = /root/guest.sh ] || { echo "this runs only in the guest of machine.sh" >&2; exit 64; }
trap 'echo "guest: FAULT in line $LINENO"' ERR
cd /root
export GOGC=400 PATH=/usr/sbin:/usr/bin HOME=/root

mount --make-rshared /
mount -t cgroup2 none /sys/fs/cgroup
modprobe -a virtio_net overlay nf_conntrack
ip link set lo up
device=$(basename /sys/class/net/e*)
ip link set "$device" up
ip address add 10.0.2.15/24 dev "$device"
ip route add default via 10.0.2.2
echo 1 >/proc/sys/net/ipv4/ip_forward
echo '127.0.0.1 localhost' >/etc/hosts
nft 'add table pods; add chain pods out { type nat hook postrouting priority 100; }
     add rule pods out ip daddr 10.0.2.2 masquerade'
mkdir -p /etc/cni/net.d /disks/{0..23}

cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp",
  "ipam": {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
disable_apparmor = true
stats_collect_period = 3600
cni.bin_dir = "/usr/lib/cni"
END
# Whatever the kubelet does periodically is expensive on an emulated processor.
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.0.2.2]
clusterDomain: cluster.local
cgroupDriver: cgroupfs
resolvConf: ""
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
runtimeRequestTimeout: 15m
nodeStatusUpdateFrequency: 1m
containerLogMonitorInterval: 1h
END

containerd --log-level warn &
until [ -S /run/containerd/containerd.sock ]; do sleep 2; done
echo "guest: importing the image"
ctr --timeout 0 --connect-timeout 5m --namespace k8s.io images import image.tar
./kube-proxy --kubeconfig kubeconfig --hostname-override guest --proxy-mode nftables \
    --cluster-cidr 10.244.0.0/24 --nodeport-addresses 10.0.2.0/24 --iptables-sync-period 10m &
./kubelet --config kubelet.yaml --kubeconfig kubeconfig --hostname-override guest \
    --node-ip 10.0.2.15 --housekeeping-interval 1m
