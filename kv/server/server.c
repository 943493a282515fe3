/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/command/budget.h"
#include "kv/server/pubsub/feed/follower.h"
#include "kv/server/server.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/units.h"
#include "core/fiber/fiber.h"
#include "kv/compat/features.h"
#include "replica/replica.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/socket.h"
#include "kv/lua/vm.h"
#include "kv/machine/machine.h"
#include "kv/server/blocking/blocking.h"
#include "kv/server/conn.h"
#include "kv/server/local/settings.h"
#include "kv/server/nodes/census.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/blocking/lag.h"
#include "kv/server/pubsub/pubsub_remote.h"
#include "kv/server/shortage.h"
#include "net/addr.h"
#include "net/listen.h"
#include "obs/log.h"
#include "skein/error.h"

#define BACKLOG 1024
/* How long a stop waits to close the sessions of pops, which otherwise expire. */
#define CLOSING_SESSIONS_NS (500 * MS_NS)
/* Client ids are unique in the cluster, and small enough to be exact as doubles in JavaScript and
 * Lua. */
#define CLIENT_IDS_PER_NODE UINT64_C(100000000000)
#define REFUSE_NS (100 * MS_NS)
#define UNPARK_RETRY_NS (10 * MS_NS)
/* Memory is given back only after at least this many clients were connected. Fewer leave too little
 * to be worth it. */
#define CROWD_COUNT_MIN 256u
/* This many clients are admitted despite any shortage, so that an operator can delete keys. */
#define CLIENT_COUNT_GRANTED 100u
#define TRIMMED_DATA_BYTES_MAX (UINT64_C(128) << 20)

static void
refuse(struct kv_server *server, struct skein_stream *stream, bool tls, const char *text)
{
    server->stats.rejected++;
    /* A TLS client is not told the reason, because that would cost a handshake. */
    int rc = tls ? 0 : skein_stream_write(stream, text, strlen(text), skein_deadline_in(REFUSE_NS));
    if (rc < 0)
        obs_log(OBS_DEBUG, "kv", "client refused unheard", "error=%s", skein_error_name(rc));
    skein_stream_close(stream);
    skein_acceptor_release(kv_server_acceptor(server, tls));
}

uint32_t
kv_server_clients_max(const struct kv_server *server)
{
    const struct kv_server_options *options = &server->options;
    if (options->client_descriptors_max &&
        options->client_descriptors_max < options->client_count_max)
        return options->client_descriptors_max;
    return options->client_count_max;
}

static void
welcome(struct kv_server *server, struct skein_stream *stream, bool tls,
        const struct skein_addr *peer)
{
    uint32_t count = server->clients.count - server->access.leaving_count;
    bool full = count >= kv_server_clients_max(server);
    if (full && !net_guard_evict(&server->access.unauthenticated_clients, net_guard_host(peer))) {
        refuse(server, stream, tls, "-ERR max number of clients reached\r\n");
        return;
    }
    struct kv_room *room = server->options.room;
    if (count >= CLIENT_COUNT_GRANTED && !kv_room_admits(room, MEMORY_FOR_BUFFER, 1)) {
        refuse(server, stream, tls, "-ERR this node has no memory for more clients\r\n");
        return;
    }
    int rc = kv_conn_open(server, stream, tls, peer);
    if (rc < 0) {
        obs_log(OBS_WARN, "kv", "client refused", "error=%s", skein_error_name(rc));
        refuse(server, stream, tls, "-ERR this node cannot serve more clients\r\n");
        return;
    }
    server->stats.connections++;
    if (server->clients.count > server->clients.peak_count)
        server->clients.peak_count = server->clients.count;
}

static void
accept_clients(struct kv_server *server, bool tls)
{
    struct skein_acceptor *acceptor = kv_server_acceptor(server, tls);
    struct skein_addr peer;
    int handle;
    while ((handle = skein_acceptor_accept(acceptor, &peer, SKEIN_NEVER)) >= 0) {
        if (!server->stopping) {
            welcome(server, skein_stream_from_socket(handle), tls, &peer);
            continue;
        }
        /* This client was accepted just before the cancellation. */
        skein_acceptor_release(acceptor);
        skein_close(handle);
    }
    if (handle != -SKEIN_ECANCELED)
        obs_log(OBS_ERROR, "kv", "no more clients are accepted", "error=%s",
                skein_error_name(handle));
}

static void
listener_main(void *server)
{
    accept_clients(server, false);
}

static void
tls_listener_main(void *server)
{
    accept_clients(server, true);
}

/* As in Redis, a client that waits for messages, a blocking command or a pause is not idle. */
static void
close_idle_conns(struct kv_server *server)
{
    uint64_t now_ns = skein_now_ns();
    if (server->pause.held_count > 0)
        return;
    list_for_each (link, &server->clients.open) {
        struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
        bool listens =
            conn->subscriber && (conn->subscriber->monitors || kv_conn_subscriptions(conn));
        if (conn->receiving && !conn->block && !listens && conn->sender.unsent_bytes == 0 &&
            now_ns > conn->active_ns + server->options.idle_ns)
            kv_conn_end(conn);
    }
}

/* TCP keepalive finds clients whose host has vanished. Accepted sockets inherit the options. */
static void
set_keepalive(int listener, uint64_t timeout_ns)
{
    int64_t timeout_s = (int64_t)(timeout_ns / SECOND_NS);
    const struct skein_socket_option options[] = {
        {SKEIN_SOCKET_KEEPALIVE_IDLE_S, timeout_s / 2 > 1 ? timeout_s / 2 : 1},
        {SKEIN_SOCKET_KEEPALIVE_INTERVAL_S, timeout_s / 6 > 1 ? timeout_s / 6 : 1},
        {SKEIN_SOCKET_USER_TIMEOUT_MS, (int64_t)(timeout_ns / MS_NS)},
        {SKEIN_SOCKET_KEEPALIVE, timeout_ns > 0}};
    for (size_t i = 0; i < BASE_COUNT_OF(options) && listener >= 0; i++) {
        int rc = skein_net_set(listener, options[i].name, options[i].value);
        if (rc < 0)
            obs_log(OBS_WARN, "kv", "cannot set TCP keepalive", "error=%s", skein_error_name(rc));
    }
}

/* Returns memory to the system after many clients have left. The heap is trimmed only if there is
 * little data: trimming stalls the shard for a time that grows with the data, and the clients'
 * memory does not matter beside a large data set. */
static void
give_memory_back(struct kv_server *server)
{
    struct kv_clients *clients = &server->clients;
    const struct kv_shortage *shortage = server->options.shortage;
    if (clients->peak_count < CROWD_COUNT_MIN || clients->count > clients->peak_count / 4)
        return;
    clients->peak_count = clients->count;
    fiber_trim_free_stacks();
    if (shortage && shortage->resources.trim_heap &&
        shortage->highest_memory_bytes < TRIMMED_DATA_BYTES_MAX)
        shortage->resources.trim_heap();
}

/* Returns false if the shard cannot start more fibers at the moment. */
static bool
unpark_conns(struct kv_server *server)
{
    for (struct kv_conn *conn; (conn = poll_set_peek(&server->clients.parked));)
        if (kv_conn_unpark(conn) < 0)
            return false;
    return true;
}

/* Frees closed connections and resumes parked ones. It also applies changed options, for which
 * kv_node_update wakes it. */
static void
reaper_main(void *arg)
{
    struct kv_server *server = arg;
    uint64_t sweep_ns = 0, keepalive_ns = server->options.keepalive_ns;
    skein_shield(true);
    for (;;) {
        struct skein_list *link;
        while ((link = list_pop_front(&server->clients.done))) {
            struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
            skein_scope_join(&conn->scope);
            mem_free(conn);
        }
        give_memory_back(server);
        if (list_is_empty(&server->clients.open))
            skein_wake_all(&server->clients.empty_q);
        if (server->clients.reaper_ends)
            return;
        if (keepalive_ns != server->options.keepalive_ns) {
            keepalive_ns = server->options.keepalive_ns;
            set_keepalive(server->ports.acceptor.listener, keepalive_ns);
            set_keepalive(server->ports.tls_acceptor.listener, keepalive_ns);
            continue; /* set_keepalive suspends, so a wake-up may have been missed */
        }
        if (server->options.idle_ns && skein_now_ns() >= sweep_ns) {
            close_idle_conns(server);
            sweep_ns = skein_deadline_in(SECOND_NS);
        }
        uint64_t until_ns = server->options.idle_ns ? sweep_ns : SKEIN_NEVER;
        if (!unpark_conns(server))
            until_ns = skein_deadline_in(UNPARK_RETRY_NS);
        int rc = skein_wait(&server->clients.reaper_q, until_ns);
        skein_assert(rc == 0 || rc == -SKEIN_ETIMEDOUT);
    }
}

static void
draw_run_id(struct kv_server *server)
{
    uint8_t id[20];
    skein_entropy(id, sizeof(id));
    for (size_t i = 0; i < sizeof(id); i++)
        snprintf(server->run_id + 2 * i, 3, "%02x", id[i]);
}

static int
begin_listening(struct kv_server *server, bool tls, char out_why[512])
{
    const struct skein_addr *wanted =
        tls ? &server->options.access.tls_listen : &server->options.listen;
    char text[NET_ADDR_TEXT_BYTES], fix[80];
    net_addr_format(wanted, text);
    int handle = net_listen(wanted, BACKLOG);
    if (handle < 0) {
        snprintf(fix, sizeof(fix), "; stop the program that uses the port, or choose another %s",
                 tls ? "--tls-listen" : "--listen");
        snprintf(out_why, 512, "cannot listen for clients on %s: %s%s", text,
                 skein_error_text(handle), handle == -EADDRINUSE ? fix : "");
        return handle;
    }
    if (server->options.keepalive_ns)
        set_keepalive(handle, server->options.keepalive_ns);
    skein_acceptor_init(kv_server_acceptor(server, tls), handle, UINT32_MAX);
    int rc = skein_socket_local_addr(handle, tls ? &server->ports.tls_addr : &server->ports.addr);
    if (rc < 0)
        snprintf(out_why, 512, "cannot read the address of the socket on %s: %s", text,
                 skein_error_text(rc));
    return rc;
}

static int
start(struct kv_server *server, char out_why[512])
{
    bool plain = !server->options.access.tls_only;
    server->ports.acceptor.listener = server->ports.tls_acceptor.listener = -1;
    int rc = kv_access_open(server, out_why);
    if (rc == 0 && plain)
        rc = begin_listening(server, false, out_why);
    if (rc == 0 && server->access.tls)
        rc = begin_listening(server, true, out_why);
    if (rc < 0)
        return rc;
    if (!plain)
        server->ports.addr = server->ports.tls_addr;
    return server->options.deferred ? 0 : kv_server_accept(server, out_why);
}

int
kv_server_accept(struct kv_server *server, char out_why[512])
{
    int rc = skein_spawn(&server->scope, "reaper", reaper_main, server, SKEIN_STACK_SMALL);
    if (rc == 0 && server->group_count > 0 && !server->options.is_witness)
        rc = skein_spawn(&server->scope, "lag", kv_lag_main, server, SKEIN_STACK_SMALL);
    if (rc == 0 && !server->options.access.tls_only)
        rc = skein_spawn(&server->scope, "listener", listener_main, server, SKEIN_STACK_SMALL);
    if (rc == 0 && server->access.tls)
        rc = skein_spawn(&server->scope, "tls-listener", tls_listener_main, server,
                         SKEIN_STACK_SMALL);
    if (rc < 0)
        snprintf(out_why, 512, "cannot start serving clients: %s", skein_error_text(rc));
    return rc;
}

static void
end_fibers(struct kv_server *server)
{
    server->clients.reaper_ends = true;
    skein_wake_all(&server->clients.reaper_q);
    skein_scope_cancel(&server->scope);
    skein_scope_join(&server->scope);
    if (server->ports.acceptor.listener >= 0)
        skein_close(server->ports.acceptor.listener);
    if (server->ports.tls_acceptor.listener >= 0)
        skein_close(server->ports.tls_acceptor.listener);
    kv_access_close(server);
}

struct kv_server *
kv_server_create(const struct kv_server_options *options)
{
    struct kv_server *server = mem_zalloc(sizeof(*server));
    server->options = *options;
    server->group_count = options->group_count ? options->group_count : 1;
    skein_assert(server->group_count <= KV_GROUPS_MAX);
    server->layout = kv_layout_of_groups(server->group_count);
    if (!options->replica)
        server->group_count = 0;
    for (uint32_t i = 0; i < server->group_count; i++)
        server->layout->parts[i].replica = kv_server_group(server, i);
    server->blocked.node = (uint32_t)skein_random();
    /* A partition map implies at least this edition. */
    server->edition.known = KV_FEATURE_PARTITIONS;
    server->opened_ns = skein_now_ns();
    server->scripts.cache.bytes_max =
        kv_budget_bytes(options->process_bytes_max, KV_BUDGET_SCRIPT_CACHE);
    skein_scope_init(&server->scope);
    skein_waitq_init(&server->clients.reaper_q);
    skein_waitq_init(&server->clients.empty_q);
    skein_waitq_init(&server->pause.ended);
    list_init(&server->clients.open);
    list_init(&server->clients.done);
    server->clients.by_id = HASH_TABLE_OF(struct kv_conn, id_link, id, 0);
    poll_set_init(&server->clients.parked, &server->clients.reaper_q);
    list_init(&server->slowlog.entries);
    draw_run_id(server);
    kv_session_pools_init(&server->blocked.pools);
    kv_tracking_init(server);
    kv_txn_init(server);
    kv_shortcut_gate_init(&server->shortcuts);
    kv_combiner_init(&server->combiner);
    kv_combiner_init(&server->read_combiner);
    kv_combiner_init(&server->mixed_combiner);
    kv_server_metrics_open(server);
    return server;
}

void
kv_server_free(struct kv_server *server)
{
    skein_assert(server->clients.count == 0 && list_is_empty(&server->clients.open) &&
                 list_is_empty(&server->clients.done));
    skein_assert(server->buffers.query_bytes == 0 && server->buffers.reply_bytes == 0 &&
                 server->pubsub.outbox_bytes == 0);
    skein_assert(server->clients.waiting_count == 0 && server->blocked.count == 0 &&
                 server->clients.api_call_count == 0);
    skein_assert(!server->follower && !server->tracking.table);
    skein_assert(server->ports.acceptor.live_count == 0 &&
                 server->ports.tls_acceptor.live_count == 0);
    hash_table_deinit(&server->clients.by_id);
    kv_shortcut_gate_deinit(&server->shortcuts);
    kv_combiner_deinit(&server->combiner);
    kv_combiner_deinit(&server->read_combiner);
    kv_combiner_deinit(&server->mixed_combiner);
    kv_stamps_deinit(&server->stamps);
    if (server->options.on_close)
        server->options.on_close(server->options.owner);
    for (uint32_t i = 0; i < KV_SERVER_BATCHES_MAX; i++)
        wire_writer_deinit(&server->turn.batches[i].data);
    while (server->buffers.spare_count > 0)
        mem_free(server->buffers.spares[--server->buffers.spare_count]);
    mem_free(server->eviction);
    mem_free(server->versioned_parts);
    mem_free(server->log_leads);
    kv_settings_close(server);
    kv_census_unref(server->census);
    kv_pubsub_remote_close(&server->pubsub);
    skein_assert(server->blocked.pools.by_partition.count == 0);
    hash_table_deinit(&server->blocked.pools.by_partition);
    kv_scripts_clear(&server->scripts.cache);
    kv_slowlog_trim(&server->slowlog, 0);
    skein_assert(list_is_empty(&server->slowlog.entries));
    kv_txn_deinit(server);
    kv_layout_unref(server->layout);
    kv_server_metrics_close(server);
    mem_free(server);
}

int
kv_server_open(struct kv_server **out_server, const struct kv_server_options *options,
               char out_why[512])
{
    struct kv_server *server = kv_server_create(options);
    int rc = start(server, out_why);
    if (rc < 0) {
        end_fibers(server);
        kv_server_free(server);
        return rc;
    }
    for (uint32_t i = 0; i < server->group_count; i++) {
        struct replica *group = kv_server_group(server, i);
        server->blocked.groups[i] = kv_blocking_open(kv_machine_keys(replica_machine(group)));
        replica_set_sequencer(group, kv_blocking_sequencer(server->blocked.groups[i]));
    }
    if (kv_fanout_is_on(server))
        server->clients.last_id = (options->node - 1) * CLIENT_IDS_PER_NODE;
    server->pubsub.outbox_bytes_max = kv_budget_bytes(options->process_bytes_max, KV_BUDGET_OUTBOX);
    server->pubsub.event_mask = options->event_mask;
    kv_notify_attach(server);
    *out_server = server;
    return 0;
}

struct skein_acceptor *
kv_server_acceptor(struct kv_server *server, bool tls)
{
    return tls ? &server->ports.tls_acceptor : &server->ports.acceptor;
}

struct replica *
kv_server_group(const struct kv_server *server, uint32_t group)
{
    struct replica *replica = server->options.replica;
    skein_assert(group < server->group_count);
    return server->group_count > 1 ? replica_group(replica, group) : replica;
}

static void
cancel_conns(struct kv_server *server, bool all)
{
    skein_assert(server->stopping); /* otherwise new clients would keep arriving */
    list_for_each (link, &server->clients.open) {
        struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
        if (all)
            kv_conn_kill(conn);
        else if (conn->receiving)
            kv_conn_cancel(conn);
    }
}

static void
wait_empty(struct kv_server *server, uint64_t deadline_ns)
{
    while (!list_is_empty(&server->clients.open) || server->clients.api_call_count > 0)
        if (skein_wait(&server->clients.empty_q, deadline_ns) < 0)
            return;
}

void
kv_server_stop_accepting(struct kv_server *server)
{
    if (server->stopping)
        return;
    server->stopping = true;
    kv_server_recall(server);
    skein_scope_cancel(&server->scope);
    cancel_conns(server, false);
}

void
kv_server_stop(struct kv_server *server, uint64_t deadline_ns)
{
    if (!server)
        return;
    skein_shield(true);
    kv_server_stop_accepting(server);
    wait_empty(server, deadline_ns);
    if (!list_is_empty(&server->clients.open))
        obs_log(OBS_WARN, "kv", "clients cut off", "clients=%u", server->clients.count);
    cancel_conns(server, true);
    wait_empty(server, SKEIN_NEVER);
    skein_assert(list_is_empty(&server->clients.open) && server->clients.api_call_count == 0);
    kv_txn_stop_serving(server);
    deadline_ns = amount_min(deadline_ns, skein_deadline_in(CLOSING_SESSIONS_NS));
    kv_session_pools_close(&server->blocked.pools, deadline_ns);
    end_fibers(server);
    kv_server_close_workers(server, deadline_ns);
    for (uint32_t i = 0; i < server->group_count; i++) {
        replica_set_sequencer(kv_server_group(server, i), NULL);
        kv_blocking_close(server->blocked.groups[i]);
    }
    kv_lua_close(server->scripts.compiler);
    kv_notify_detach(server);
    kv_pubsub_deinit(&server->pubsub);
    kv_sentinel_close(server);
    mem_free(server->info_base);
    kv_server_free(server);
    skein_shield(false);
}

void
kv_server_follow_map(struct kv_server *server, const struct partition_map *map)
{
    struct kv_layout *old = server->layout;
    server->layout = kv_layout_of_map(map);
    list_for_each (link, &server->clients.open)
        kv_conn_follow_layout(LIST_ENTRY(link, struct kv_conn, link), old);
    kv_follower_on_map(server, old);
    kv_layout_unref(old);
    kv_server_follow_editions(server);
}

void
kv_server_count_command(struct kv_server *server, uint64_t now_ns)
{
    uint64_t second = now_ns / SECOND_NS;
    if (second != server->rate.second) {
        server->stats.commands_last_second =
            second == server->rate.second + 1 ? server->rate.commands : 0;
        server->rate.second = second;
        server->rate.commands = 0;
    }
    server->rate.commands++;
    server->stats.commands++;
}

uint64_t
kv_server_commands_per_second(const struct kv_server *server, uint64_t now_ns)
{
    uint64_t second = now_ns / SECOND_NS;
    if (second == server->rate.second)
        return server->stats.commands_last_second;
    return second == server->rate.second + 1 ? server->rate.commands : 0;
}
