# SPDX-License-Identifier: Apache-2.0
replica_lib = static_library('skein_replica',
  'api/api.c', 'api/api_files.c', 'api/api_members.c', 'api/api_remote.c', 'recovery/machine_name.c', 'apply.c', 'recovery/aside.c', 'backlog.c', 'snapshot/backup.c', 'snapshot/backup_save.c', 'snapshot/backup_partition.c', 'peer/balance.c', 'peer/beat.c', 'peer/busy.c', 'peer/pause.c', 'peer/card.c', 'snapshot/checkpoint.c', 'snapshot/checkpoint_policy.c', 'driver.c', 'round.c', 'edition.c', 'wire/entry.c', 'wire/envelope.c', 'peer/former.c', 'request/forward.c', 'request/forward_serve.c',
  'request/gather.c', 'membership/cluster_id.c', 'membership/genesis.c', 'membership/genesis_codec.c', 'peer/hint.c', 'peer/rival.c', 'peer/trusted_time.c', 'host.c', 'membership/identity.c', 'peer/inbox.c', 'link/link_frame.c', 'link/link_tcp.c',
  'link/link_tcp_conn.c', 'link/link_tcp_in.c', 'link/link_tcp_out.c', 'link/link_tcp_write.c', 'snapshot/load.c', 'log_clock.c', 'recovery/lost_quorum.c', 'membership/member_change.c',
  'membership/member_change_begin.c', 'membership/member_change_groups.c', 'membership/member_change_peers.c', 'membership/genesis_driver.c', 'metrics.c', 'membership/peers.c', 'snapshot/persist.c', 'request/propose.c', 'request/read_round.c',
  'request/reads.c', 'request/resolve.c',
  'ready.c', 'recovery/startup.c', 'request/relay.c', 'recovery/log_repair.c', 'replica.c', 'request/request.c', 'recovery/quorum_rescue.c', 'recovery/quorum_rescue_switch.c', 'membership/roster.c', 'session/sessions.c', 'session/sessions_record.c', 'recovery/scrub.c',
  'session/sessions_stream.c', 'snapshot/snapshot_receive.c', 'snapshot/snapshot_send.c', 'snapshot/snapshot_tail.c', 'stall.c', 'status.c', 'peer/thrift.c', 'snapshot/throttle.c', 'peer/twin.c', 'request/wave.c', 'request/window.c', 'membership/wish.c', 'membership/witness.c',
  'keys/admission.c', 'keys/join.c', 'keys/keys.c', 'keys/ticket.c', 'link/link_secure.c',
  'membership/steer.c', 'options.c', 'request/timing.c',
  'txn/coordinator.c', 'txn/locks.c', 'txn/locks_stream.c', 'txn/parking.c', 'txn/participant.c', 'txn/protocol.c', 'txn/recovery.c',
  'control/command.c', 'control/control.c', 'control/fence.c', 'control/inspect.c', 'control/registry.c', 'control/side.c',
  include_directories: inc)
replica = declare_dependency(link_with: replica_lib, include_directories: inc,
  dependencies: [quic, tls, config, net, store, disk, core, obs, raft, base])

if build_tests
  foreach t : ['wire/envelope', 'request/gather', 'membership/genesis', 'link/link_tcp', 'log_clock', 'request/read_round', 'membership/roster', 'session/sessions', 'peer/thrift', 'snapshot/throttle', 'peer/trusted_time', 'peer/twin']
    test('replica/' + fs.name(t),
      executable('replica_' + fs.name(t) + '_test', t + '_test.c', dependencies: [replica, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  foreach t : ['api/api', 'api/api_members', 'backlog', 'peer/card', 'snapshot/checkpoint', 'edition', 'groups', 'membership/member_change', 'membership/member_change_groups', 'recovery/log_repair', 'replica', 'request/replica_reads', 'session/replica_session', 'recovery/quorum_rescue', 'recovery/scrub', 'snapshot/snapshot']
    test('replica/' + fs.name(t), executable('replica_' + fs.name(t) + '_test', t + '_test.c',
        replica_cluster, dependencies: [replica, cmocka]),
      suite: ['unit', 'long', 'sanitized'], protocol: 'exitcode', timeout: 300)
  endforeach
  foreach t : ['stall', 'recovery/startup']
    test('replica/' + fs.name(t), executable('replica_' + fs.name(t) + '_test', t + '_test.c',
        replica_cluster, disk_fixture, dependencies: [replica, cmocka]),
      suite: ['unit', 'long', 'sanitized'], protocol: 'exitcode', timeout: 300)
  endforeach
  if have_tls
    test('replica/ticket', executable('replica_ticket_test', 'keys/ticket_test.c',
      dependencies: [replica, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 120)
  endif
endif
