# SPDX-License-Identifier: Apache-2.0
# Fakes and fixtures that tests share. They are sources, not a library: a fake replaces the real
# functions of the same names.
disk_fixture = files('disk_fixture.c')
server_fake = files('server_fake.c', 'server_fake_client.c')
kv_machine_fixture = files('kv_machine_fixture.c')
raft_testnet = files('raft_testnet.c')
replica_cluster_common = files('replica_cluster.c')
replica_cluster = replica_cluster_common + files('replica_cluster_kernel.c')
wal_disk_model = files('wal_disk_model.c')
wal_fixture = files('wal_fixture.c')
# Strict readers of the metrics formats.
metric_check = files('metric_check.c', 'metric_check_data.c')
# Cases that run on the kernel (src/net) and in the simulator (tests/net).
net_case_sources = files('dial_cases.c', 'dns_cases.c', 'dns_fake.c', 'pool_cases.c',
  'socket_stream_cases.c')
# The cases that every implementation of skein/stream.h passes.
stream_suite = files('../conformance/stream_suite.c')
# A certificate authority and certificates; needs the dependency `tls` and have_tls.
tls_fixture = files('tls_fixture.c')
tls_pair = files('tls_pair.c')
# QUIC endpoints and a lossy UDP proxy; needs the dependency `quic` and have_quic.
quic_fixture = files('quic_fixture.c')
# The cases that every implementation of skein/msg_transport.h passes.
msg_transport_suite = files('../conformance/msg_transport_suite.c') + stream_suite
# Many gossip machines on a simulated network; needs the dependency `gossip`.
gossip_net = files('gossip_net.c')
