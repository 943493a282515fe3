# SPDX-License-Identifier: Apache-2.0
raft_lib = static_library('skein_raft',
  'audit.c', 'codec.c', 'codec_config.c', 'inspect.c', 'log.c', 'message.c', 'open.c', 'public.c',
  'public_ready.c', 'public_status.c', 'quiesce.c', 'ready.c', 'role.c', 'status.c', 'step.c',
  'tick.c', 'election/campaign.c', 'election/failover.c', 'election/recv_vote.c',
  'election/transfer.c', 'membership/confchange.c', 'membership/config.c', 'membership/members.c',
  'membership/quorum.c', 'reads/forwarded.c', 'reads/lease.c', 'reads/read_index.c',
  'replication/commit.c', 'replication/progress.c', 'replication/propose.c',
  'replication/recv_append.c', 'replication/recv_append_response.c', 'replication/recv_heartbeat.c',
  'replication/recv_snapshot.c', 'replication/recv_storage.c', 'replication/repair.c',
  'replication/send.c',
  include_directories: inc)
raft = declare_dependency(link_with: raft_lib, dependencies: [base], include_directories: inc)

if build_tests
  foreach t : [
    'codec', 'hostile', 'leader', 'limits', 'log', 'memory', 'open', 'paper', 'public', 'quiesce',
    'scenario', 'witness', 'election/campaign', 'election/failover', 'election/transfer',
    'membership/confchange', 'membership/config', 'membership/quorum', 'reads/lease',
    'reads/read_index', 'replication/progress', 'replication/propose', 'replication/recv_append',
    'replication/recv_snapshot', 'replication/repair', 'replication/send']
    test('raft/' + fs.name(t), executable('raft_' + fs.name(t) + '_test', t + '_test.c',
      dependencies: [raft_testnet, raft, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
  test('raft/trace', executable('raft_trace_test', 'trace_test.c',
    c_args: '-DRAFT_TRACE_DIR="' + meson.project_source_root() / 'tests/trace' + '"',
    dependencies: [raft_testnet, raft, cmocka]), suite: 'unit', protocol: 'exitcode')
endif
