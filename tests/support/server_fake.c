/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/support/server_fake.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/units.h"
#include "core/backend.h"
#include "cluster/partition/transport/router.h"
#include "kv/server/blocking/wait.h"
#include "kv/server/nodes/functions.h"
#include "kv/server/local.h"
#include "kv/backup/export.h"
#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/machine/machine.h"
#include "replica/replica.h"
#include "replica/session/sessions.h"
#include "replica/status.h"
#include "resp/resp.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/snapshot/backup.h"
#include "replica/snapshot/state_stream.h"
#include "replica/txn/participant.h"
#include "replica/reconfig/invite.h"
#include "net/addr.h"
#include "skein/error.h"
#include "tests/support/checked_heap.h"
#include "tests/support/fence.h"
#include "tests/support/kernel_backend.h"
#include "tests/support/lan_timeouts.h"

/* The one fake of the test program: replica.h has no place for it. */
static struct fake *the_fake;

const struct kv_command kv_data_commands[] = {
    {.name = "big", .arity = 2, .kind = KV_READ, .flags = KV_FLAG_READONLY},
    {"del", -2, KV_WRITE, KV_FLAG_WRITE, 1, -1, 1, KV_SCATTER_SUM, NULL, NULL, .brief = true},
    {.name = "eval", .arity = -3, .kind = KV_WRITE, .caches_script = true, .counts_keys = true},
    {.name = "eval_ro", .arity = -3, .kind = KV_READ, .caches_script = true, .counts_keys = true},
    {"flushall", -1, KV_WRITE, KV_FLAG_WRITE, 0, 0, 0, KV_SCATTER_OK, NULL, NULL},
    {.name = "get",
     .arity = 2,
     .kind = KV_READ,
     .flags = KV_FLAG_READONLY | KV_FLAG_FAST,
     1,
     1,
     1,
     .group = KV_GROUP_STRING,
     .syntax = "key",
     .summary = "Get a string."},
    {"keys", 2, KV_READ, KV_FLAG_READONLY, 0, 0, 0, KV_SCATTER_CONCAT, NULL, NULL},
    {"mget", -2, KV_READ, KV_FLAG_READONLY | KV_FLAG_FAST, 1, -1, 1, KV_SCATTER_GATHER, NULL, NULL},
    {"mset", -3, KV_WRITE, KV_FLAG_WRITE | KV_FLAG_DENYOOM, 1, -1, 2, KV_SCATTER_OK, NULL, NULL},
    {"msetnx", -3, KV_WRITE, KV_FLAG_WRITE | KV_FLAG_DENYOOM, 1, -1, 2, KV_SCATTER_REFUSED, NULL,
     NULL},
    {"scan", -2, KV_READ, KV_FLAG_READONLY, 0, 0, 0, KV_SCATTER_WALK, NULL, NULL},
    {.name = "set",
     .arity = -3,
     .kind = KV_WRITE,
     .flags = KV_FLAG_WRITE | KV_FLAG_DENYOOM,
     1,
     1,
     1,
     .exec = kv_exec_cmd_set, /* it identifies the options of newer editions */
     .brief = true},
};
const size_t kv_data_command_count = BASE_COUNT_OF(kv_data_commands);

const struct kv_command *
kv_data_command_find(struct kv_arg name)
{
    for (size_t i = 0; i < kv_data_command_count; i++)
        if (strlen(kv_data_commands[i].name) == name.count &&
            strncasecmp(kv_data_commands[i].name, (const char *)name.data, name.count) == 0)
            return &kv_data_commands[i];
    return NULL;
}

bool
kv_command_arity_ok(const struct kv_command *command, uint32_t argc)
{
    int arity = command->arity;
    return arity >= 0 ? argc == (uint32_t)arity : argc >= (uint32_t)-arity;
}

static bool
is(const struct kv_arg *arg, const char *text)
{
    return arg->count == strlen(text) &&
           strncasecmp((const char *)arg->data, text, arg->count) == 0;
}

/* Those whose parts are joined. False: it is another one. */
static bool
execute_scatter(const struct kv_arg *argv, uint32_t argc, struct wire_writer *out)
{
    if (is(&argv[0], "del")) {
        kv_reply_integer(out, argc - 1);
    } else if (is(&argv[0], "keys")) {
        kv_reply_array(out, 1);
        kv_reply_bulk(out, argv[1].data, argv[1].count);
    } else if (is(&argv[0], "mget")) {
        kv_reply_array(out, argc - 1);
        for (uint32_t i = 1; i < argc; i++)
            kv_reply_bulk(out, argv[i].data, argv[i].count);
    } else if (is(&argv[0], "flushall")) {
        if (argc > 1 && is(&argv[1], "bad"))
            kv_reply_error(out, "ERR syntax error");
        else
            kv_reply_simple(out, "OK");
    } else if (is(&argv[0], "scan")) {
        kv_reply_array(out, 2);
        kv_reply_bulk(out, is(&argv[1], "0") ? "7" : "0", 1);
        kv_reply_array(out, 1);
        kv_reply_bulk(out, argv[1].data, argv[1].count);
    } else {
        return false;
    }
    return true;
}

/* false: nothing behind it is executed. */
static bool
guard(const struct kv_arg *argv, uint32_t argc, struct wire_writer *out)
{
    static const uint8_t digest[KV_DIGEST_BYTES] = "a digest";
    if (argv[1].data[0] != KV_GUARD_DIGEST) {
        kv_reply_integer(out, !the_fake->changed);
        return !the_fake->changed || argv[1].data[0] != KV_GUARD_STOP;
    }
    kv_reply_array(out, argc - 2);
    for (uint32_t i = 2; i < argc; i++)
        kv_reply_bulk(out, digest, sizeof(digest));
    return true;
}

static void
execute(const struct kv_arg *argv, uint32_t argc, struct wire_writer *out)
{
    int64_t bytes = 0;
    if (execute_scatter(argv, argc, out))
        return;
    switch (argv[0].data[0]) {
    case 'g':
        kv_reply_bulk(out, argv[1].data, argv[1].count);
        return;
    case 's':
        kv_reply_simple(out, "OK");
        return;
    case 'b': {
        skein_assert(kv_resp_integer(argv[1].data, argv[1].count, &bytes));
        char *data = mem_zalloc((size_t)bytes);
        kv_reply_bulk(out, data, (size_t)bytes);
        mem_free(data);
        return;
    }
    default:
        kv_reply_integer(out, argc);
    }
}

static void
execute_batch(struct bytes command, struct bytes *out_reply)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    struct wire_writer out = {0};
    int rc = kv_batch_open(&reader, command);
    skein_assert(rc == 0);
    bool on = true;
    while (on && (rc = kv_batch_next(&reader, &argv, &capacity, &argc)) == 0) {
        on = argv[0].data[0] || guard(argv, argc, &out);
        if (argv[0].data[0] && argv[0].data[0] != KV_INTERNAL_SHARED)
            execute(argv, argc, &out);
    }
    skein_assert(!on || rc == -SKEIN_ENOTFOUND);
    *out_reply = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
    mem_free(argv);
}

int
replica_submit(struct replica *replica, enum replica_kind kind, struct bytes command,
               uint64_t deadline_ns, struct bytes *out_reply)
{
    struct fake *fake = the_fake;
    struct kv_batch_reader reader;
    int rc = kv_batch_open(&reader, command);
    skein_assert(rc == 0);
    skein_assert(fake->batch_count < FAKE_BATCHES_MAX);
    fake->batches[fake->batch_count].kind = kind;
    uint32_t group = replica ? (uint32_t)((char *)replica - fake->tags) : 0;
    fake->batches[fake->batch_count].group = group;
    fake->batches[fake->batch_count].session = 0;
    fake->batches[fake->batch_count].count = reader.left;
    fake->batches[fake->batch_count].edition = reader.edition;
    fake->batches[fake->batch_count].limits = reader.limits;
    fake->batches[fake->batch_count++].bytes = command.count;
    fake->waiting++;
    while (fake->closed) {
        rc = skein_wait(&fake->gate_q, deadline_ns);
        if (rc < 0) {
            fake->waiting--;
            return rc == -SKEIN_ETIMEDOUT ? -SKEIN_EUNKNOWN : rc;
        }
    }
    fake->waiting--;
    if (fake->rc < 0)
        return fake->rc;
    static struct fence fences[KV_GROUPS_MAX];
    const char *forged = fake->reply_of[group];
    if (forged)
        *out_reply =
            bytes_borrow(fence_copy(&fences[group], forged, strlen(forged)), strlen(forged));
    else
        execute_batch(command, out_reply);
    return 0;
}

int
replica_read(struct replica *replica, enum replica_level level, uint64_t stale_ns,
             struct bytes command, uint64_t deadline_ns, struct bytes *out_reply)
{
    the_fake->level = level;
    the_fake->stale_ns = stale_ns;
    return replica_submit(replica, REPLICA_READ, command, deadline_ns, out_reply);
}

void
replica_refuse_long_replies(struct replica *replica, bool refuse)
{
    the_fake->refused_long_replies |= refuse;
}

bool
replica_has_leases(const struct replica *replica)
{
    return the_fake->has_leases;
}

bool
replica_leads(const struct replica *replica)
{
    return true;
}

bool
replica_edition_comes(const struct replica *replica, uint32_t machine)
{
    return false;
}

bool
replica_awaits_edition(const struct replica *replica)
{
    return false;
}

bool
replica_is_restored(const struct replica *replica)
{
    return false;
}

struct replica_edition
replica_edition(const struct replica *replica)
{
    return the_fake->edition;
}

const char *
replica_level_name(enum replica_level level)
{
    static const char *const names[] = {"linearizable", "lease", "follower", "stale"};
    return level < BASE_COUNT_OF(names) ? names[level] : NULL;
}

struct replica *
replica_group(struct replica *any, uint32_t group)
{
    return (struct replica *)&the_fake->tags[group];
}

/* One after the other, which is one of the orders. */
void
replica_submit_all(struct replica_call *calls, uint32_t count, uint64_t deadline_ns)
{
    for (uint32_t i = 0; i < count; i++) {
        int rc = the_fake->rc_of[(char *)calls[i].replica - the_fake->tags];
        calls[i].status = rc < 0 ? rc
                                 : replica_submit(calls[i].replica, calls[i].kind, calls[i].command,
                                                  deadline_ns, &calls[i].reply);
        calls[i].is_doubtful |= the_fake->is_doubtful;
        if (rc == 0)
            the_fake->batches[the_fake->batch_count - 1].session = calls[i].session;
    }
}

int
replica_submit_once(struct replica *replica, uint64_t session, uint64_t sequence,
                    struct bytes command, uint64_t deadline_ns, struct bytes *out_reply)
{
    the_fake->session = session;
    the_fake->sequence = sequence;
    return replica_submit(replica, REPLICA_WRITE, command, deadline_ns, out_reply);
}

int
replica_session_open(struct replica *replica, uint64_t ttl_ms, uint64_t deadline_ns,
                     uint64_t *out_session)
{
    the_fake->ttl_ms = ttl_ms;
    *out_session = 0xfeed;
    return the_fake->rc;
}

int
replica_session_close(struct replica *replica, uint64_t session, uint64_t deadline_ns)
{
    the_fake->session = session;
    return the_fake->rc;
}

int
replica_session_open_all(struct replica *any, uint64_t ttl_ms, uint64_t deadline_ns,
                         uint64_t *out_session)
{
    return replica_session_open(any, ttl_ms, deadline_ns, out_session);
}

int
replica_session_close_all(struct replica *any, uint64_t session, uint64_t deadline_ns)
{
    return replica_session_close(any, session, deadline_ns);
}

int
replica_transfer(struct replica *replica, uint32_t node, char out_why[512])
{
    snprintf(out_why, 512, "because");
    return the_fake->rc;
}

uint32_t
replica_members(const struct replica *replica, struct replica_member out_members[RAFT_MEMBERS_MAX])
{
    out_members[0] = (struct replica_member){
        .node = 4,
        .raft_id = (UINT64_C(4) << 48) + 1,
        .roles = RAFT_LEARNER,
        .addr = {.ip = {[10] = 0xff, [11] = 0xff, 127, 0, 0, 1}, .port = 7104},
        .place = "127.0.0.1:7104",
        .match = 9,
        .state = RAFT_SNAPSHOTTING};
    return 1;
}

void
replica_status(struct replica *replica, struct replica_status *out_status)
{
    *out_status = (struct replica_status){.phase = REPLICA_RUNNING, .node = 3, .leader_node = 2};
    out_status->raft.id = (UINT64_C(3) << 48) + 5;
    out_status->raft.hard_state.term = 7;
    out_status->log_writes = the_fake->event_count;
    out_status->repairs = out_status->raft.dropped = the_fake->event_count;
    out_status->repairing = the_fake->event_count && replica == replica_group(NULL, 1);
    out_status->checkpoint_index = out_status->raft.applied = 11;
}

uint32_t
replica_nodes(struct replica *replica, struct replica_node out_nodes[REPLICA_NODES_MAX + 1])
{
    out_nodes[0] = (struct replica_node){.node = 3, .is_up = true};
    return 1;
}

const char *
replica_client_host(struct replica *replica, uint32_t node)
{
    return the_fake->client_host ? the_fake->client_host : "";
}

const char *
replica_client_format(struct replica *replica, uint32_t node, char out[REPLICA_HOST_BYTES + 8])
{
    struct replica_status status;
    replica_status(replica, &status);
    out[0] = '\0';
    return status.leader_client.port ? net_addr_format(&status.leader_client, out) : out;
}

const char *
replica_phase_name(enum replica_phase phase)
{
    return phase == REPLICA_RUNNING ? "running" : "other";
}

int
replica_backup_send(struct replica *any, struct backup_sink *sink, uint64_t deadline_ns,
                    char out_why[512])
{
    snprintf(out_why, 512, "this node has applied nothing yet");
    return -SKEIN_ENOTFOUND;
}

int
kv_export_backup(struct partition_shard *shard, uint64_t timeout_ns, struct backup_sink *sink,
                 char out_why[512])
{
    skein_unreachable();
}

struct state_pin *
state_pin_open(struct replica *replica, const char *what)
{
    return NULL;
}

int
state_pin_check(struct state_pin *pin, uint64_t done_bytes)
{
    return 0;
}

void
state_pin_close(struct state_pin *pin)
{
}

void
replica_progress_begin(const struct replica *replica, struct progress_task *task,
                       enum progress_kind kind, uint32_t peer)
{
    progress_begin(task, NULL, kind, 0, peer);
}

int
replica_check_unpartitioned(const struct replica *replica)
{
    return 0;
}

int
kv_export_run(struct kv_export *export, char out_why[512])
{
    skein_unreachable();
}

int
replica_backup_pause(struct replica *replica, uint64_t count)
{
    return 0;
}

bool
replica_machine_is_whole(const struct replica *replica)
{
    return true;
}

void
replica_set_sequencer(struct replica *replica, struct replica_sequencer *sequencer)
{
}

void *
replica_machine(struct replica *replica)
{
    return the_fake;
}

struct keyspace *
kv_machine_keys(void *machine)
{
    static struct keyspace keys;
    return &keys;
}

void
kv_machine_stats(void *machine, struct kv_machine_stats *out_stats)
{
    skein_assert(machine == the_fake);
    *out_stats =
        (struct kv_machine_stats){.key_count = 13, .expiring_key_count = 2, .dbs = {{13, 2}}};
}

void
replica_submit_any(struct replica_call *calls, uint32_t count, uint64_t deadline_ns)
{
    replica_submit_all(calls, count, deadline_ns);
}

/* The server asks for the partitions' editions on a timer, which must not count as a batch. */
static bool
asks_for_edition(struct bytes command)
{
    struct kv_batch_reader reader;
    if (kv_batch_open(&reader, command) < 0)
        return false;
    wire_get_u32(&reader.in); /* argc */
    return wire_get_u32(&reader.in) == 1 && wire_get_u8(&reader.in) == KV_INTERNAL_EDITION;
}

static void
tell_edition(struct replica_call *call)
{
    call->status = 0;
    call->reply = bytes_copy(":3\r\n", 4);
}

static void
submit_home(struct replica_call *call, uint64_t deadline_ns)
{
    if (call->kind == REPLICA_READ) {
        the_fake->level = call->level;
        the_fake->stale_ns = call->stale_ns;
    } else if (call->session) {
        the_fake->session = call->session;
        the_fake->sequence = call->sequence;
    }
    replica_submit_all(call, 1, deadline_ns);
}

/* No fence refuses this. */
static void
open_session(struct partition_call *one)
{
    the_fake->opened_mask |= 1u << one->partition;
    one->call.status = 0;
}

/* A partition answers as the group of its number does, if the call has its generation. */
void
partition_call_all(struct partition_shard *shard, struct partition_call *calls, uint32_t count,
                   uint64_t deadline_ns)
{
    for (struct partition_call *one = calls; one < calls + count; one++) {
        one->call.replica = replica_group(NULL, one->partition);
        one->call.status = -SKEIN_EMOVED;
        if (one->call.session && one->call.sequence == SESSIONS_OPEN)
            open_session(one);
        else if (one->call.session && one->call.sequence == SESSIONS_CLOSE)
            one->call.status = 0;
        else if (one->home || !the_fake->map)
            submit_home(&one->call, deadline_ns);
        else if (asks_for_edition(one->call.command))
            tell_edition(&one->call);
        else if (one->call.generation ==
                 partition_map_find(the_fake->map, one->partition)->generation)
            replica_submit_all(&one->call, 1, deadline_ns);
    }
}

int
partition_await_map(struct partition_shard *shard, uint32_t epoch, uint64_t deadline_ns)
{
    if (the_fake->map->epoch <= epoch)
        return -SKEIN_ENOLEADER;
    kv_server_follow_map(the_fake->server, the_fake->map);
    return 0;
}

struct partition_map *
partition_shard_map(struct partition_shard *shard)
{
    return the_fake->map;
}

/* No write stays on its way to these partitions. */
bool
kv_shortcut_gate_is_open(struct kv_server *any)
{
    return true;
}

bool
partition_is_removed(const struct partition_shard *shard)
{
    return false;
}

bool
partition_has_live_leader(struct partition_shard *shard, uint32_t id)
{
    return !partition_lacks_leader(shard, id);
}

uint64_t
partition_known_term(struct partition_shard *shard, uint32_t id)
{
    return 0;
}

bool
replica_has_live_leader(struct replica *replica)
{
    return true;
}

bool
partition_lacks_leader(struct partition_shard *shard, uint32_t id)
{
    return false;
}

uint32_t
partition_leader(struct partition_shard *shard, const struct partition *partition)
{
    return 0;
}

void
partition_on_shard(unsigned shard, int64_t (*fn)(void *arg), void *arg)
{
    the_fake->called_shard = shard;
    if (shard != 0)
        skein_yield();
    (void)fn(arg);
}

int
partition_session_open(struct partition_shard *shard, uint64_t ttl_ms, uint64_t deadline_ns,
                       uint64_t *out_session)
{
    return replica_session_open(NULL, ttl_ms, deadline_ns, out_session);
}

int
partition_session_close(struct partition_shard *shard, uint64_t session, uint64_t deadline_ns)
{
    return replica_session_close(NULL, session, deadline_ns);
}

void
partition_session_used(struct partition_shard *shard, uint64_t session)
{
}

void
partition_map_status(struct partition_shard *shard, unsigned flags,
                     struct partition_map_status *out)
{
    *out = the_fake->map_status;
    out->current = out->settled = true;
}

void
partition_map_status_deinit(struct partition_map_status *map_status)
{
}

/* No loop over the partitions may read past the last. The copy keeps a reference, so it is never
 * freed. */
static void
fence_layout(struct kv_server *server)
{
    static struct fence fence;
    struct kv_layout *layout = server->layout;
    server->layout = kv_layout_ref(
        fence_copy(&fence, layout, sizeof(*layout) + layout->count * sizeof(*layout->parts)));
    kv_layout_unref(layout);
}

static int
fake_main(void *arg)
{
    struct fake *fake = arg;
    char why[512] = "";
    skein_waitq_init(&fake->gate_q);
    int rc = kv_server_open(&fake->server, &fake->options, why);
    if (!CHECK(&fake->check, rc == 0))
        return rc;
    CHECK(&fake->check, why[0] == '\0');
    fake->server->edition.lacks_txn = true;
    fence_layout(fake->server);
    fake->body(fake);
    kv_server_stop(fake->server, fake_soon());
    return 0;
}

static unsigned
run(void (*body)(struct fake *fake), void (*configure)(struct kv_server_options *options),
    uint32_t group_count)
{
    static const uint8_t loopback[16] = {[10] = 255, [11] = 255, [12] = 127, [15] = 1};
    struct fake fake = {.body = body, .edition = {1, group_count > 1 ? 3 : UINT16_MAX}};
    fake.options = (struct kv_server_options){
        .replica = (struct replica *)fake.tags,
        .group_count = group_count,
        .reorders_pipelines = true, /* keeping the order needs transactions */
        .limits = {.key_bytes_max = 3, .value_bytes_max = 5, .reply_bytes_max = 7},
        .command_timeout_ns = 5 * SECOND_NS,
        .send_timeout_ns = 5 * SECOND_NS,
        .client_count_max = 100,
        .query_bytes_max = UINT64_C(4) << 20};
    memcpy(fake.options.listen.ip, loopback, sizeof(loopback));
    if (configure)
        configure(&fake.options);
    the_fake = &fake;
    struct skein_backend *backend;
    struct skein_shard *shard;
    checked_heap_begin();
    int rc = kernel_backend_open(&backend, 1);
    skein_assert(rc == 0);
    struct skein_stack_pool *stacks = skein_stack_pool_open();
    struct skein_shard_options options = {.backend = backend, .stacks = stacks};
    rc = skein_shard_open(&shard, &options);
    skein_assert(rc == 0);
    rc = skein_shard_run(shard, fake_main, &fake);
    CHECK(&fake.check, rc == 0);
    skein_shard_close(shard);
    skein_stack_pool_close(stacks);
    skein_backend_close(backend);
    CHECK(&fake.check, checked_heap_end());
    the_fake = NULL;
    return fake.check.failed_count;
}

static void
room_for_replies(struct kv_server_options *options)
{
    options->limits.reply_bytes_max = 100;
}

unsigned
fake_run(void (*body)(struct fake *fake), void (*configure)(struct kv_server_options *options))
{
    return run(body, configure, 1);
}

unsigned
fake_run_groups(void (*body)(struct fake *fake), uint32_t group_count)
{
    return run(body, room_for_replies, group_count);
}

struct kv_server *
fake_add_worker(struct fake *fake)
{
    struct kv_server *server = fake->server;
    struct kv_server *worker =
        kv_server_create(&(struct kv_server_options){.group_count = server->group_count});
    worker->worker.main = server;
    worker->worker.recalls = &server->workers.recall_count;
    server->workers.servers = mem_alloc(sizeof(struct kv_server *));
    server->workers.push_forwarders = mem_zalloc(sizeof(*server->workers.push_forwarders));
    return server->workers.servers[server->workers.count++] = worker;
}

/* The operations need a real replica, so tests/admin tries them. */
bool
kv_local_manage(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    return false;
}

bool
kv_manage_rule(const struct kv_arg *argv, uint32_t argc, enum skein_role *out_role,
               bool *out_changes)
{
    return false;
}

void
kv_manage_help(struct kv_local *local, size_t other_line_count, const char *heading)
{
    kv_reply_array(local->out, other_line_count);
}

bool
kv_functions_save_spare(struct partition_shard *shard, const struct kv_limits *limits)
{
    return true;
}

struct progress_board *
replica_progress(const struct replica *replica)
{
    return NULL;
}

/* Its status always has a current checkpoint. */
void
replica_want_checkpoint(struct replica *replica)
{
    CHECK(&the_fake->check, !"a checkpoint is needed");
}

bool
replica_interrupt(struct replica *replica)
{
    return the_fake->runs_script;
}

uint32_t
fence_generation(const struct replica *replica)
{
    return 0;
}

struct control_figures
control_figures(const struct replica *replica)
{
    return (struct control_figures){0};
}

/* The fake stands for a cluster that has no transactions yet. */
void
txn_status(const struct replica *replica, struct txn_status *out_status)
{
    *out_status = (struct txn_status){.recovered = the_fake->event_count};
}

void
kv_txn_init(struct kv_server *server)
{
}

void
kv_txn_deinit(struct kv_server *server)
{
}

void
kv_txn_explain(struct kv_conn *conn, struct replica_call *call, uint64_t begun_ns)
{
}

int
kv_txn_submit(struct kv_conn *conn, struct replica_call *call, uint64_t deadline_ns)
{
    return call->status = -SKEIN_EMOVED;
}

int
kv_wait_serve(struct replica *replica, struct wire_reader *in, struct wire_writer *reply,
              uint64_t deadline_ns)
{
    return -SKEIN_ENOTLEADER;
}
