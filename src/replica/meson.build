# SPDX-License-Identifier: Apache-2.0
replica_lib = static_library('skein_replica',
  'api.c', 'api_members.c', 'apply.c', 'aside.c', 'backlog.c', 'backup.c', 'backup_save.c', 'balance.c', 'beat.c', 'card.c', 'checkpoint.c', 'checkpoint_policy.c', 'driver.c', 'edition.c', 'entry.c', 'envelope.c', 'former.c', 'forward.c', 'forward_serve.c',
  'gather.c', 'genesis.c', 'genesis_codec.c', 'hint.c', 'host.c', 'identity.c', 'inbox.c', 'link_frame.c', 'link_tcp.c',
  'link_tcp_conn.c', 'link_tcp_in.c', 'link_tcp_out.c', 'link_tcp_write.c', 'load.c', 'log_clock.c', 'lost_quorum.c', 'members.c',
  'members_begin.c', 'members_groups.c', 'members_peers.c', 'membership.c', 'metrics.c', 'peers.c', 'persist.c', 'propose.c', 'read_round.c',
  'reads.c',
  'ready.c', 'recover.c', 'relay.c', 'repair.c', 'replica.c', 'request.c', 'rescue.c', 'rescue_switch.c', 'roster.c', 'sessions.c', 'sessions_record.c', 'scrub.c',
  'sessions_stream.c', 'snapshot_receive.c', 'snapshot_send.c', 'snapshot_tail.c', 'stall.c', 'status.c', 'thrift.c', 'throttle.c', 'twin.c', 'window.c', 'wish.c',
  include_directories: inc)
replica = declare_dependency(link_with: replica_lib, include_directories: inc,
  dependencies: [net, store, disk, core, obs, raft, base])

if get_option('tests')
  foreach t : ['envelope', 'gather', 'genesis', 'link_tcp', 'log_clock', 'read_round', 'roster', 'sessions', 'thrift', 'throttle', 'twin']
    test('replica/' + t,
      executable('replica_' + t + '_test', t + '_test.c', dependencies: [replica, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  foreach t : ['api', 'api_members', 'backlog', 'card', 'checkpoint', 'edition', 'groups', 'members', 'members_groups', 'repair', 'replica', 'replica_reads', 'replica_session', 'rescue', 'scrub', 'snapshot']
    test('replica/' + t, executable('replica_' + t + '_test', t + '_test.c',
        'replica_test_cluster.c', dependencies: [replica, cmocka]),
      suite: ['unit', 'long'], protocol: 'exitcode', timeout: 180)
  endforeach
  foreach t : ['stall', 'startup']
    test('replica/' + t, executable('replica_' + t + '_test', t + '_test.c',
        'replica_test_cluster.c', '../disk/disk_test.c', dependencies: [replica, cmocka]),
      suite: ['unit', 'long'], protocol: 'exitcode', timeout: 180)
  endforeach
endif
