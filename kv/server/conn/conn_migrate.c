/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Migrating a busy connection to another shard (docs/design/partitions.md).
 *
 * A connection always belongs to shard 0, which has the users, subscriptions, scripts and the list
 * of clients. While it sends only data commands, transactions and scripts, a copy of it on another
 * shard takes over its socket, buffers and parser, and its own fiber waits for them to come back.
 * The copy of a subscriber only sends its messages (conn_migrate_push.c).
 */
#include "base/sometimes.h"
#include "cluster/partition/node.h"
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/server/conn.h"
#include "kv/server/conn/migrate.h"
#include "kv/server/conn/watch.h"
#include "kv/server/local.h"
#include "kv/server/shortage.h"
#include "net/tls/transport.h"
#include "skein/call.h"
#include "skein/shard.h"
#include "skein/socket.h"
#include "skein/timer.h"

/* With fewer clients waiting, shard 0 has time, and a hop would only add latency. */
#define WAITING_COUNT_MIN 2u
/* With fewer subscribers, sending a message to all costs little. */
#define SUBSCRIBER_COUNT_MIN 16u
/* A migration for commands is short, so that CLIENT LIST and the room for writes stay current. */
#define MIGRATION_NS UINT64_C(1000000000)
#define LOAD_SPAN_NS UINT64_C(200000000)
/* Of one core: what the process uses, and what it could get with the idle time of its cores. */
#define SATURATED_PERCENT 85u
#define AVAILABLE_PERCENT_MIN 150u
#define ALLOWANCE_BYTES_MIN (UINT64_C(1) << 20)
#define AHEAD_BYTES ((size_t)64 << 10)

static unsigned
shard_for(const struct kv_conn *conn)
{
    unsigned count = conn->server->workers.count;
    /* Without a map, shard 0 has all the Raft groups to run. */
    return conn->server->layout->epoch ? (unsigned)(conn->id % (count + 1))
                                       : 1 + (unsigned)(conn->id % count);
}

/* The migrations together take at most half of the room that the last measurement granted. */
static uint64_t
allowance_for(const struct kv_server *server)
{
    const struct kv_shortage *shortage = server->options.shortage;
    return shortage ? shortage->allowance_bytes / 2 / server->clients.count : UINT64_MAX;
}

/* In RESP3 a subscriber may send any command, and one that does stays here. */
static bool
only_waits_for_messages(const struct kv_conn *conn)
{
    const struct kv_server *server = conn->server;
    return server->pubsub.client_count >= SUBSCRIBER_COUNT_MIN && kv_conn_subscriptions(conn) &&
           (conn->info.last_command->local == kv_local_subscribe ||
            conn->info.last_command->local == kv_local_ping ||
            conn->info.last_command->local == kv_local_unsubscribe) &&
           !conn->multi.open && !conn->watch && conn->input.begin == conn->input.end &&
           conn->input.capacity <= KV_CONN_GRANTED_BYTES &&
           server->workers.push_forwarders[shard_for(conn) - 1].is_running;
}

/* A process that uses less than a core waits for its disk, its peers or its share of the machine,
 * and a hop between shards would only add work. So would it where other processes keep the other
 * cores busy. The sum of used and idle time does not change when migrating begins. */
bool
kv_load_wants_shards(const struct kv_server_load *before, const struct kv_server_load *now)
{
    uint64_t span_us = (now->measured_ns - before->measured_ns) / 1000;
    uint64_t used_us = now->cpu_us - before->cpu_us;
    if (used_us * 100 < span_us * SATURATED_PERCENT)
        return false;
    if (before->idle_us == 0 || now->idle_us == 0)
        return true;
    /* The kernel's count of the time that waited for I/O can go back. */
    uint64_t idle_us = now->idle_us > before->idle_us ? now->idle_us - before->idle_us : 0;
    return (used_us + idle_us) * 100 >= span_us * AVAILABLE_PERCENT_MIN;
}

static bool
is_saturated(struct kv_server *server)
{
    const struct kv_shortage *shortage = server->options.shortage;
    if (!server->options.migrates_when_saturated || !shortage ||
        !shortage->resources.measure_process)
        return true;
    struct kv_server_load *load = &server->workers.load;
    uint64_t now_ns = skein_coarse_now_ns(), span_ns = now_ns - load->measured_ns;
    if (span_ns < LOAD_SPAN_NS)
        return load->is_saturated;
    struct kv_process process;
    shortage->resources.measure_process(&process);
    struct kv_server_load now = {now_ns, process.user_us + process.system_us};
    if (shortage->resources.measure_idle_us)
        now.idle_us = shortage->resources.measure_idle_us();
    now.is_saturated = kv_load_wants_shards(load, &now);
    *load = now;
    return load->is_saturated;
}

static bool
is_busy_with_data(const struct kv_conn *conn)
{
    const struct kv_server *server = conn->server;
    bool is_busy = conn->migration.plain_count >= KV_MIGRATION_READS_MIN &&
                   (conn->migration.was_busy || server->clients.waiting_count >= WAITING_COUNT_MIN);
    return (is_busy || (conn->migration.plain_count > 1 && buggify("load.clients_migrate"))) &&
           (conn->user.proof == KV_BY_FILE ? kv_access_may_deliver(server)
                                           : kv_access_is_fresh(server)) &&
           !conn->user.token_id && !conn->redirect.asking && !server->pubsub.monitors &&
           !server->pause.until_ns && !server->options.is_following &&
           allowance_for(server) >= ALLOWANCE_BYTES_MIN && !kv_server_awaits_txn(server) &&
           !kv_server_awaits_rules(conn->server) && is_saturated(conn->server);
}

bool
kv_conn_may_migrate(const struct kv_conn *conn)
{
    const struct kv_server *server = conn->server;
    return server->workers.count > 0 && shard_for(conn) != 0 && !conn->unauthenticated.until_ns &&
           conn->output.mode == KV_REPLIES_ON && !conn->closing && !conn->is_internal &&
           !server->stopping &&
           (conn->subscriber ? only_waits_for_messages(conn) : is_busy_with_data(conn));
}

/* Detaches the socket from this shard, and keeps what the shard has received ahead. */
static int
release_stream(struct kv_conn *conn)
{
    struct wire_writer cipher = {0}, *to = conn->tls ? &cipher : &conn->input.ahead;
    ssize_t n = -SKEIN_ETOOBIG;
    int handle = skein_stream_socket(conn->stream);
    size_t ahead_bytes = conn->input.ahead.count;
    skein_assert(conn->sender.unsent_bytes == 0 && !conn->input.reader);
    for (size_t room = 1; n == -SKEIN_ETOOBIG; room = room == 1 ? AHEAD_BYTES : 4 * room) {
        size_t count = to->count;
        n = skein_socket_release(handle, wire_put_space(to, room), room);
        to->count = count + (n > 0 ? (size_t)n : 0);
    }
    conn->server->buffers.query_bytes += conn->input.ahead.count - ahead_bytes;
    if (cipher.count > 0)
        n = tls_stream_take_input(conn->stream, cipher.data, cipher.count);
    wire_writer_deinit(&cipher);
    return n < 0 ? (int)n : 0;
}

static void
adopt_stream(struct kv_conn *conn)
{
    conn->stream->shard = skein_shard_current();
    if (conn->tls)
        tls_stream_transport(conn->stream)->shard = skein_shard_current();
}

#define MOVE(field) (to->field = from->field, from->field = (__typeof__(from->field)){0})

/* What owns memory is moved. The rest is copied, because CLIENT LIST still shows it. */
static void
move_input(struct kv_conn *to, struct kv_conn *from)
{
    skein_assert(!to->input.data && !to->watch && !to->multi.open && !to->input.ahead.data &&
                 !to->output.joined.data);
    to->stream = from->stream;
    to->parser = from->parser;
    to->migration.is_parsed = from->migration.is_parsed;
    to->migration.plain_count = from->migration.plain_count;
    to->migration.was_busy = from->migration.was_busy;
    to->info.command_count = from->info.command_count;
    to->info.last_command = from->info.last_command;
    to->active_ns = from->active_ns;
    MOVE(input);
    MOVE(output.joined);
    MOVE(multi);
    MOVE(watch);
    MOVE(migration.block_rest);
}

static size_t
query_bytes_of(const struct kv_conn *conn)
{
    return conn->input.capacity + conn->input.ahead.count + kv_conn_multi_bytes(conn) +
           kv_conn_watch_bytes(conn);
}

/* ---- the other shard ---- */

/* The migration, and the settings that the worker takes over from the main server. */
struct handover {
    struct kv_migration migration;
    struct kv_server_options options;
    struct kv_server_edition edition;
};

static int64_t
report_back(void *arg)
{
    struct kv_migration *migration = arg;
    migration->is_back = true;
    skein_wake_one(&migration->wake);
    return 0;
}

static void
migrated_main(void *arg)
{
    struct kv_migration *migration = arg;
    struct kv_conn *conn = &migration->copy;
    struct kv_server *server = conn->server;
    skein_assert(skein_shard_index() == migration->shard && server->worker.main);
    server->buffers.query_bytes += query_bytes_of(conn);
    list_push_back(&server->clients.open, &conn->link);
    adopt_stream(conn);
    struct crash_activity activity = kv_conn_activity(conn);
    (void)crash_set_activity(&activity);
    migration->status =
        migration->listens ? kv_conn_serve_listener(conn) : kv_conn_serve_migration(conn);
    (void)crash_set_activity(NULL);
    skein_assert(!conn->subscriber && !migration->push.is_taking);
    list_remove(&conn->link);
    bytes_unref(&conn->output.single);
    bytes_unref(&conn->script);
    int rc = release_stream(conn);
    server->buffers.query_bytes -= query_bytes_of(conn);
    if (rc < 0) {
        migration->status = rc;
        skein_stream_close(conn->stream);
        conn->stream = NULL;
    }
    partition_on_shard(0, report_back, migration);
}

/* The migration gets a fiber of its own, because only so many calls between two shards can be open.
 */
static int64_t
begin(void *arg)
{
    struct handover *handover = arg;
    struct kv_migration *migration = &handover->migration;
    struct kv_server *server = migration->copy.server;
    server->options.limits = handover->options.limits;
    server->options.command_timeout_ns = handover->options.command_timeout_ns;
    server->options.reorders_pipelines = handover->options.reorders_pipelines;
    server->options.slowlog = handover->options.slowlog;
    server->edition = handover->edition;
    if (server->worker.scripts_recall_count != migration->recall_count)
        kv_scripts_clear(&server->scripts.cache);
    server->worker.scripts_recall_count = migration->recall_count;
    skein_scope_init(&migration->copy.scope);
    migration->has_begun = skein_spawn(&migration->copy.scope, "client", migrated_main, migration,
                                       SKEIN_STACK_SMALL) == 0;
    return 0;
}

static int64_t
cancel(void *migration)
{
    skein_scope_cancel(&((struct kv_migration *)migration)->copy.scope);
    return 0;
}

static int64_t
join(void *migration)
{
    skein_scope_join(&((struct kv_migration *)migration)->copy.scope);
    return 0;
}

/* ---- shard 0 ---- */

static struct handover *
prepare(struct kv_conn *conn, bool listens)
{
    struct kv_server *server = conn->server;
    unsigned shard = shard_for(conn);
    struct handover *handover = mem_alloc(sizeof(*handover));
    *handover = (struct handover){
        .migration = {conn, shard, listens, .until_ns = skein_deadline_in(MIGRATION_NS),
                      .recall_count = atomic_load(&server->workers.recall_count),
                      .copy = {.server = server->workers.servers[shard - 1],
                               .id = conn->id,
                               .peer = conn->peer}},
        .options = server->options,
        .edition = server->edition};
    struct kv_migration *migration = &handover->migration;
    struct kv_conn *copy = &migration->copy;
    handover->edition.known = kv_server_edition(server);
    skein_waitq_init(&migration->wake);
    copy->migration.current = migration;
    copy->tls = conn->tls;
    if (listens && conn->tls)
        skein_stream_identity(conn->stream, &migration->identity);
    if (listens)
        return handover;
    copy->user = conn->user;
    copy->reads = conn->reads;
    copy->db = conn->db;
    copy->resp3 = conn->resp3;
    copy->redirect.is_wanted = conn->redirect.is_wanted;
    memcpy(copy->info.name, conn->info.name, sizeof(copy->info.name));
    migration->allowance_bytes = allowance_for(server);
    if (server->options.shortage)
        server->options.shortage->allowance_bytes -= migration->allowance_bytes;
    return handover;
}

static void
await_return(struct handover *handover)
{
    struct kv_migration *migration = &handover->migration;
    partition_on_shard(migration->shard, begin, handover);
    kv_conn_push_wake(migration->conn);
    while (migration->has_begun && !migration->is_back &&
           skein_wait(&migration->wake, SKEIN_NEVER) == 0)
        continue;
    skein_shield(true);
    if (migration->has_begun && !migration->is_back)
        partition_on_shard(migration->shard, cancel, migration);
    partition_on_shard(migration->shard, join, migration);
    migration->conn->migration.of_subscriber = NULL;
    if (migration->listens)
        kv_migration_take_back_pushes(migration);
    skein_shield(false);
}

int
kv_conn_migrate(struct kv_conn *conn)
{
    struct kv_server *server = conn->server;
    if (!conn_output_is_done_soon(conn)) {
        conn->migration.plain_count = 0;
        return 1;
    }
    /* A push that is being sent ends first, and no other begins. */
    int rc = kv_conn_push_pause(conn);
    if (rc == 0)
        rc = release_stream(conn);
    /* Those calls have suspended, so the conditions for a migration are checked again. */
    conn->migration.was_busy = true;
    bool leaves = rc == 0 && kv_conn_may_migrate(conn), listens = conn->subscriber != NULL;
    conn->migration.was_busy = false;
    conn->migration.plain_count = leaves && !listens ? KV_MIGRATION_READS_MIN : 0;
    if (!leaves) {
        kv_conn_push_resume(conn);
        return rc < 0 ? rc : 1;
    }
    struct handover *handover = prepare(conn, listens);
    struct kv_migration *migration = &handover->migration;
    server->buffers.query_bytes -= query_bytes_of(conn);
    move_input(&migration->copy, conn);
    skein_assert(query_bytes_of(conn) == 0 && !conn->output.joined.data && !conn->input.ahead.data);
    conn->migration.is_away = true;
    conn->receiving = listens;
    conn->migration.of_subscriber = listens ? migration : NULL;
    server->stats.migrations++;
    await_return(handover);
    conn->migration.is_away = conn->receiving = false;
    move_input(conn, &migration->copy);
    server->buffers.query_bytes += query_bytes_of(conn);
    conn->closing |= migration->copy.closing;
    conn->killed |= migration->copy.killed || migration->status < 0;
    if (conn->stream)
        adopt_stream(conn);
    kv_conn_push_resume(conn);
    /* If the worker could not start a fiber, the connection stays on shard 0 for now. */
    rc = migration->has_begun ? migration->status : 1;
    conn->migration.plain_count = migration->has_begun ? conn->migration.plain_count : 0;
    explicit_bzero(&migration->copy.user, sizeof(migration->copy.user));
    mem_free(handover);
    return rc;
}
