# SPDX-License-Identifier: Apache-2.0
raft_lib = static_library('skein_raft',
  'audit.c', 'campaign.c', 'codec.c', 'codec_config.c', 'commit.c', 'confchange.c', 'config.c', 'lease.c', 'inspect.c', 'log.c',
  'members.c', 'message.c', 'open.c', 'progress.c', 'propose.c', 'public.c',
  'public_ready.c', 'public_status.c', 'failover.c', 'quiesce.c', 'quorum.c',
  'read_index.c',
  'ready.c', 'repair.c', 'recv_append.c', 'recv_append_response.c',
  'recv_heartbeat.c', 'recv_snapshot.c', 'recv_storage.c', 'recv_vote.c', 'role.c', 'send.c',
  'status.c', 'step.c', 'tick.c', 'transfer.c',
  include_directories: inc)
raft = declare_dependency(link_with: raft_lib, dependencies: [base], include_directories: inc)

if build_tests
  foreach t : ['campaign', 'codec', 'confchange', 'config', 'failover', 'hostile', 'leader', 'lease', 'limits', 'log', 'memory', 'open', 'progress', 'quiesce',
    'quorum',
    'random',
    'paper', 'propose', 'public', 'read_index', 'recv_append', 'recv_snapshot', 'repair', 'send', 'scenario',
    'transfer', 'witness']
    test('raft/' + t, executable('raft_' + t + '_test', t + '_test.c',
      dependencies: [raft_testnet, raft, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
  test('raft/trace', executable('raft_trace_test', 'trace_test.c',
    c_args: '-DRAFT_TRACE_DIR="' + meson.project_source_root() / 'tests/trace' + '"',
    dependencies: [raft_testnet, raft, cmocka]), suite: 'unit', protocol: 'exitcode')
endif
