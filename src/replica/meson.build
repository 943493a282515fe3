# SPDX-License-Identifier: Apache-2.0
lz4 = libs['liblz4']
libskein_deps += lz4
replica_lib = static_library('skein_replica',
  'membership/cluster_id.c', 'membership/descent.c', 'membership/bootstrap.c', 'membership/bootstrap_codec.c',
  'membership/identity.c', 'membership/peers.c', 'membership/quorum.c', 'membership/roster.c', 'membership/witness.c',
  'membership/relays.c', 'reconfig/relay_users.c',
  'reconfig/open_tickets.c', 'reconfig/refusals.c',
  'keys/join.c', 'keys/ticket.c',
  'wire/bulk.c', 'wire/edition.c', 'wire/entry.c', 'wire/envelope.c',
  'feed/log.c', 'feed/ring.c', 'state/feed.c', 'api/adapter_feed.c',
  'outbox/format.c', 'outbox/rows.c', 'api/adapter_options.c', 'api/adapter_outbox.c',
  'locks/locks.c', 'locks/locks_stream.c', 'locks/protocol.c',
  'session/control_command.c', 'session/fence_record.c', 'session/forecast.c',
  'session/outbox_records.c', 'session/registry.c', 'session/sessions.c', 'session/last_replies.c',
  'session/sessions_record.c', 'session/sessions_stream.c',
  'state/cause.c', 'state/pin.c', 'state/pruning.c', 'state/room.c', 'propose/write_limit.c',
  'state/host.c', 'state/log_clock.c', 'state/quarantine.c', 'state/replica.c', 'state/signal.c', 'state/throttle.c',
  'history/format.c', 'history/packing.c', 'history/recorder.c', 'snapshot/history_base.c', 'driver/offline.c',
  'state/trusted_time.c', 'state/audit.c', 'state/audit_raft.c', 'request/request_audit.c',
  'send/beat.c', 'send/busy.c', 'send/commit_notice.c',
  'send/outbox.c', 'send/pause.c', 'send/deferred_append.c',
  'txn/coordinator.c', 'txn/txn_snapshot.c', 'txn/participant.c', 'txn/parts.c', 'txn/liveness.c',
  'txn/contention.c', 'txn/patience.c', 'txn/queueing.c',
  'request/answer.c', 'request/forward.c', 'request/forward_long.c', 'request/forward_serve.c', 'request/group_commit.c',
  'state/order.c', 'state/outcomes.c', 'request/delivery.c', 'request/forward_watch.c',
  'request/follower_reads.c', 'request/read_report.c',
  'request/lock_queue.c',
  'request/parking.c', 'request/prepare.c', 'request/read_round.c', 'request/read_time.c', 'request/reads.c',
  'request/detour.c', 'request/request.c', 'request/timing.c', 'request/wave.c', 'request/window.c',
  'upgrade/migration.c', 'upgrade/refusal.c', 'api/adapter_upgrade.c',
  'digest/digest.c', 'recovery/state_copy.c',
  'control/delta.c', 'driver/divide.c',
  'control/control.c', 'upgrade/edition_raise.c', 'control/fence.c', 'control/inspect.c',
  'control/txn_recovery.c',
  'reconfig/admission.c', 'reconfig/hint.c', 'reconfig/keys.c', 'reconfig/member_change.c',
  'reconfig/join_wait.c', 'reconfig/promotion.c', 'driver/view.c',
  'reconfig/guard.c', 'reconfig/reservations.c', 'state/reach.c',
  'reconfig/member_change_begin.c', 'reconfig/member_change_groups.c',
  'reconfig/member_change_peers.c', 'reconfig/steer.c', 'reconfig/roles.c', 'reconfig/pending_change.c',
  'peer/loading.c', 'peer/sickness.c', 'peer/silence.c',
  'peer/balance.c', 'peer/status_msg.c', 'peer/former.c', 'peer/contest.c', 'peer/foreign_cluster.c', 'peer/twin.c',
  'propose/lone_disk.c', 'propose/propose.c', 'propose/resolve.c', 'propose/sequence.c', 'wire/texts.c',
  'snapshot/backup_size.c', 'snapshot/waste.c',
  'snapshot/backup.c', 'snapshot/backup_groups.c', 'snapshot/backup_partition.c', 'snapshot/backup_restore.c', 'snapshot/backup_save.c',
  'snapshot/checkpoint.c', 'snapshot/checkpoint_policy.c', 'snapshot/persist.c',
  'snapshot/backup_pieces.c', 'snapshot/backup_send.c', 'snapshot/log_hold.c', 'snapshot/snapshot_chunks.c', 'snapshot/snapshot_source.c', 'snapshot/state_stream.c',
  'snapshot/snapshot_send.c', 'snapshot/snapshot_tail.c', 'snapshot/witness_snapshot.c',
  'apply/apply.c', 'apply/backlog.c', 'apply/fatal.c', 'apply/left_out.c', 'apply/running.c',
  'recovery/aside_barrier.c', 'recovery/put_back.c',
  'apply/early_load.c', 'apply/load.c', 'apply/snapshot_receive.c',
  'recovery/aside.c', 'recovery/log_repair.c', 'recovery/lost_quorum.c', 'recovery/machine_name.c',
  'recovery/log_reload.c', 'recovery/quorum_rescue_switch.c', 'recovery/scrub.c', 'recovery/startup.c',
  'driver/driver.c', 'driver/bootstrap_driver.c', 'driver/host.c', 'driver/inbox.c', 'driver/log_timer.c',
  'driver/metrics.c', 'driver/options.c', 'driver/quorum_rescue.c',
  'driver/ready.c', 'driver/replica.c', 'driver/round.c', 'driver/round_audit.c',
  'driver/stall.c', 'driver/status.c',
  'api/adapter.c', 'api/api.c', 'api/api_files.c', 'api/api_members.c', 'api/api_remote.c',
  'api/adapter_adoption.c', 'api/adapter_audit.c', 'api/adapter_story.c', 'api/adapter_timer.c',
  'api/adapter_save.c', 'api/adapter_trial.c', 'api/adapter_undo.c',
  'api/outbox_audit.c', 'api/activity.c', 'api/shortage.c', 'api/typed_text.c', 'api/table_machine.c',
  c_args: lz4.found() ? ['-DHAVE_LZ4'] : [], include_directories: inc, dependencies: lz4)
replica = declare_dependency(link_with: replica_lib, include_directories: inc,
  dependencies: [peer, quic, tls, config, net, table, disk, core, obs, raft, base, lz4])

if build_tests
  foreach t : ['apply/fatal', 'control/exhaustion', 'history/packing', 'locks/locks', 'wire/envelope', 'wire/formats', 'wire/texts', 'request/group_commit', 'membership/bootstrap', 'state/log_clock', 'request/read_round', 'request/detour', 'request/timing', 'membership/roster', 'reconfig/roles', 'reconfig/open_tickets', 'session/registry', 'session/sessions', 'send/deferred_append', 'state/throttle', 'state/trusted_time', 'peer/twin']
    test('replica/' + fs.name(t),
      executable('replica_' + fs.name(t) + '_test', t + '_test.c', dependencies: [replica, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  replica_cluster_tests = {} # tests/scenario links the same objects with the simulator
  foreach t : ['api/api', 'api/api_members', 'apply/backlog', 'peer/status_msg', 'snapshot/checkpoint', 'upgrade/edition', 'groups', 'reconfig/member_change', 'reconfig/member_change_groups', 'recovery/log_repair', 'replica', 'request/replica_reads', 'session/replica_session', 'recovery/quorum_rescue', 'recovery/scrub', 'snapshot/snapshot']
    objects = static_library(fs.name(t) + '_test', t + '_test.c', dependencies: replica)
    replica_cluster_tests += {'src/replica' / t + '_test.c': objects}
    test('replica/' + fs.name(t), executable('replica_' + fs.name(t) + '_test',
        link_whole: objects, dependencies: [replica_cluster, replica]),
      suite: ['unit', 'long', 'sanitized'], protocol: 'exitcode', timeout: 300)
  endforeach
  foreach t : ['driver/stall', 'recovery/startup']
    test('replica/' + fs.name(t), executable('replica_' + fs.name(t) + '_test', t + '_test.c',
        dependencies: [replica_cluster, disk_fixture, replica, cmocka]),
      suite: ['unit', 'long', 'sanitized'], protocol: 'exitcode', timeout: 300)
  endforeach
  if have_tls
    test('replica/ticket', executable('replica_ticket_test', 'keys/ticket_test.c',
      dependencies: [replica, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 120)
  endif
endif
