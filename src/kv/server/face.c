/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/face.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/socket.h"
#include "kv/command/edition.h"
#include "kv/lua/vm.h"
#include "kv/machine/machine.h"
#include "kv/server/blocking.h"
#include "kv/server/conn.h"
#include "net/addr.h"
#include "net/listen.h"
#include "obs/log.h"
#include "skein/error.h"

#define BACKLOG 1024
#define MS_NS UINT64_C(1000000)
#define SECOND_NS UINT64_C(1000000000)
#define REFUSE_NS (100 * MS_NS)

static void
refuse(struct kv_face *face, struct skein_stream *stream, bool tls, const char *text)
{
    face->stats.rejected++;
    /* Telling a TLS client why would cost a handshake. */
    int rc = tls ? 0 : skein_stream_write(stream, text, strlen(text), skein_deadline_in(REFUSE_NS));
    if (rc < 0)
        obs_log(OBS_DEBUG, "kv", "client refused unheard", "error=%s", skein_error_name(rc));
    skein_stream_close(stream);
    skein_acceptor_release(kv_face_acceptor(face, tls));
}

static void
welcome(struct kv_face *face, struct skein_stream *stream, bool tls, const struct skein_addr *peer)
{
    uint32_t count = face->conn_count - face->access.leaving_count;
    bool full =
        count >= face->options.client_count_max ||
        (face->options.client_descriptors_max && count >= face->options.client_descriptors_max);
    if (full && !kv_access_drop_guest(face)) {
        refuse(face, stream, tls, "-ERR max number of clients reached\r\n");
        return;
    }
    int rc = kv_conn_open(face, stream, tls, peer);
    if (rc < 0) {
        obs_log(OBS_WARN, "kv", "client refused", "error=%s", skein_error_name(rc));
        refuse(face, stream, tls, "-ERR this node cannot serve more clients\r\n");
        return;
    }
    face->stats.connections++;
}

static void
accept_clients(struct kv_face *face, bool tls)
{
    struct skein_acceptor *acceptor = kv_face_acceptor(face, tls);
    struct skein_addr peer;
    int handle;
    while ((handle = skein_acceptor_accept(acceptor, &peer, SKEIN_NEVER)) >= 0) {
        if (!face->stopping) {
            welcome(face, skein_stream_from_socket(handle), tls, &peer);
            continue;
        }
        /* It came before the cancellation did. */
        skein_acceptor_release(acceptor);
        skein_close(handle);
    }
    if (handle != -SKEIN_ECANCELED)
        obs_log(OBS_ERROR, "kv", "no more clients are accepted", "error=%s",
                skein_error_name(handle));
}

static void
listener_main(void *face)
{
    accept_clients(face, false);
}

static void
tls_listener_main(void *face)
{
    accept_clients(face, true);
}

/* As in Redis, a client that waits for messages, a blocking command or a pause is not idle. */
static void
close_idle_conns(struct kv_face *face)
{
    uint64_t now_ns = skein_now_ns();
    if (face->pause.held_count > 0)
        return;
    list_for_each (link, &face->conns) {
        struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
        bool listens =
            conn->subscriber && (conn->subscriber->monitors || kv_conn_subscriptions(conn));
        if (conn->receiving && !conn->block && !listens &&
            now_ns > conn->active_ns + face->options.idle_ns)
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

/* It also applies the options that have changed, for which kv_node_update wakes it. */
static void
reaper_main(void *arg)
{
    struct kv_face *face = arg;
    uint64_t sweep_ns = 0, keepalive_ns = face->options.keepalive_ns;
    skein_shield(true);
    for (;;) {
        struct skein_list *link;
        while ((link = list_pop_front(&face->done))) {
            struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
            skein_scope_join(&conn->scope);
            mem_free(conn);
        }
        if (list_is_empty(&face->conns))
            skein_wake_all(&face->empty_q);
        if (face->reaper_ends)
            return;
        if (keepalive_ns != face->options.keepalive_ns) {
            keepalive_ns = face->options.keepalive_ns;
            set_keepalive(face->acceptor.listener, keepalive_ns);
            set_keepalive(face->tls_acceptor.listener, keepalive_ns);
            continue; /* that has suspended, and may have missed a wake-up */
        }
        if (face->options.idle_ns && skein_now_ns() >= sweep_ns) {
            close_idle_conns(face);
            sweep_ns = skein_deadline_in(SECOND_NS);
        }
        int rc = skein_wait(&face->reaper_q, face->options.idle_ns ? sweep_ns : SKEIN_NEVER);
        skein_assert(rc == 0 || rc == -SKEIN_ETIMEDOUT);
    }
}

static void
draw_run_id(struct kv_face *face)
{
    uint8_t id[20];
    skein_entropy(id, sizeof(id));
    for (size_t i = 0; i < sizeof(id); i++)
        snprintf(face->run_id + 2 * i, 3, "%02x", id[i]);
}

static int
begin_listening(struct kv_face *face, bool tls, char out_why[512])
{
    const struct skein_addr *wanted =
        tls ? &face->options.access.tls_listen : &face->options.listen;
    char text[NET_ADDR_TEXT_BYTES], fix[80];
    net_addr_format(wanted, text);
    int handle = net_listen(wanted, BACKLOG);
    if (handle < 0) {
        snprintf(fix, sizeof(fix), "; stop the program that has it, or choose another %s",
                 tls ? "--tls-listen" : "--listen");
        snprintf(out_why, 512, "cannot listen for clients on %s: %s%s", text,
                 skein_error_text(handle), handle == -EADDRINUSE ? fix : "");
        return handle;
    }
    if (face->options.keepalive_ns)
        set_keepalive(handle, face->options.keepalive_ns);
    skein_acceptor_init(kv_face_acceptor(face, tls), handle, UINT32_MAX);
    int rc = skein_socket_local_addr(handle, tls ? &face->tls_addr : &face->addr);
    if (rc < 0)
        snprintf(out_why, 512, "cannot read the address of the socket on %s: %s", text,
                 skein_error_text(rc));
    return rc;
}

static int
start(struct kv_face *face, char out_why[512])
{
    bool plain = !face->options.access.tls_only;
    face->acceptor.listener = face->tls_acceptor.listener = -1;
    int rc = kv_access_open(face, out_why);
    if (rc == 0 && plain)
        rc = begin_listening(face, false, out_why);
    if (rc == 0 && face->access.tls)
        rc = begin_listening(face, true, out_why);
    if (rc < 0)
        return rc;
    if (!plain)
        face->addr = face->tls_addr;
    return face->options.deferred ? 0 : kv_face_accept(face, out_why);
}

int
kv_face_accept(struct kv_face *face, char out_why[512])
{
    int rc = skein_spawn(&face->scope, "reaper", reaper_main, face, SKEIN_STACK_SMALL);
    if (rc == 0 && !face->options.access.tls_only)
        rc = skein_spawn(&face->scope, "listener", listener_main, face, SKEIN_STACK_SMALL);
    if (rc == 0 && face->access.tls)
        rc = skein_spawn(&face->scope, "tls-listener", tls_listener_main, face, SKEIN_STACK_SMALL);
    if (rc < 0)
        snprintf(out_why, 512, "cannot start serving clients: %s", skein_error_text(rc));
    return rc;
}

static void
end_fibers(struct kv_face *face)
{
    face->reaper_ends = true;
    skein_wake_all(&face->reaper_q);
    skein_scope_cancel(&face->scope);
    skein_scope_join(&face->scope);
    if (face->acceptor.listener >= 0)
        skein_close(face->acceptor.listener);
    if (face->tls_acceptor.listener >= 0)
        skein_close(face->tls_acceptor.listener);
    kv_access_close(face);
}

struct kv_face *
kv_face_create(const struct kv_face_options *options)
{
    struct kv_face *face = mem_zalloc(sizeof(*face));
    face->options = *options;
    face->group_count = options->group_count ? options->group_count : 1;
    skein_assert(face->group_count <= KV_GROUPS_MAX);
    face->layout = kv_layout_of_groups(face->group_count);
    if (!options->replica)
        face->group_count = 0;
    face->edition.known = KV_EDITION_TYPES; /* a map needs it */
    face->opened_ns = skein_now_ns();
    skein_scope_init(&face->scope);
    skein_waitq_init(&face->reaper_q);
    skein_waitq_init(&face->empty_q);
    skein_waitq_init(&face->evicted_q);
    skein_waitq_init(&face->pause.ended);
    skein_waitq_init(&face->follower.wanted);
    skein_waitq_init(&face->follower.ended);
    skein_scope_init(&face->follower.polls);
    list_init(&face->conns);
    list_init(&face->done);
    list_init(&face->slowlog.entries);
    draw_run_id(face);
    kv_tracking_init(face);
    kv_txn_init(face);
    kv_combiner_init(&face->combiner);
    kv_face_metrics_open(face);
    return face;
}

void
kv_face_free(struct kv_face *face)
{
    skein_assert(face->conn_count == 0 && list_is_empty(&face->conns) &&
                 list_is_empty(&face->done));
    skein_assert(face->query_bytes == 0 && face->reply_bytes == 0 &&
                 face->pubsub.outbox_bytes == 0);
    skein_assert(face->waiting_count == 0 && face->blocked_count == 0 && face->caller_count == 0);
    skein_assert(!face->follower.is_running && !face->follower.streams && !face->tracking.table);
    skein_assert(face->acceptor.live_count == 0 && face->tls_acceptor.live_count == 0);
    /* The keyspaces outlive the server, and must not call it any more. */
    for (uint32_t i = 0; !face->layout->epoch && i < face->group_count; i++)
        skein_assert(kv_machine_keys(replica_machine(kv_face_group(face, i)))->listener.owner !=
                     face);
    kv_combiner_deinit(&face->combiner);
    if (face->options.on_close)
        face->options.on_close(face->options.owner);
    for (uint32_t i = 0; i < KV_FACE_BATCHES_MAX; i++)
        wire_writer_deinit(&face->batches[i].data);
    while (face->spare_count > 0)
        mem_free(face->spares[--face->spare_count]);
    mem_free(face->far.sessions);
    kv_scripts_clear(&face->scripts);
    kv_slowlog_trim(&face->slowlog, 0);
    skein_assert(list_is_empty(&face->slowlog.entries));
    kv_txn_deinit(face);
    kv_layout_unref(face->layout);
    kv_face_metrics_close(face);
    mem_free(face);
}

int
kv_face_open(struct kv_face **out_face, const struct kv_face_options *options, char out_why[512])
{
    struct kv_face *face = kv_face_create(options);
    int rc = start(face, out_why);
    if (rc < 0) {
        end_fibers(face);
        kv_face_free(face);
        return rc;
    }
    uint32_t node = (uint32_t)kv_keyspace_hash((struct kv_arg){(const uint8_t *)face->run_id, 40});
    for (uint32_t i = 0; i < face->group_count; i++)
        face->blocking[i] =
            kv_blocking_open(kv_machine_keys(replica_machine(kv_face_group(face, i))), node);
    face->far.node = ~node;
    face->pubsub.outbox_bytes_max = KV_PUBSUB_OUTBOX_BYTES;
    face->pubsub.event_mask = options->event_mask;
    kv_notify_attach(face);
    *out_face = face;
    return 0;
}

struct skein_acceptor *
kv_face_acceptor(struct kv_face *face, bool tls)
{
    return tls ? &face->tls_acceptor : &face->acceptor;
}

struct replica *
kv_face_group(const struct kv_face *face, uint32_t group)
{
    struct replica *replica = face->options.replica;
    skein_assert(group < face->group_count);
    return face->group_count > 1 ? replica_group(replica, group) : replica;
}

static void
cancel_conns(struct kv_face *face, bool all)
{
    skein_assert(face->stopping); /* or new clients would follow */
    list_for_each (link, &face->conns) {
        struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
        if (all || conn->receiving)
            skein_scope_cancel(&conn->scope);
    }
}

static void
wait_empty(struct kv_face *face, uint64_t deadline_ns)
{
    while (!list_is_empty(&face->conns) || face->caller_count > 0)
        if (skein_wait(&face->empty_q, deadline_ns) < 0)
            return;
}

void
kv_face_stop_accepting(struct kv_face *face)
{
    if (face->stopping)
        return;
    face->stopping = true;
    kv_face_recall(face);
    skein_scope_cancel(&face->scope);
    cancel_conns(face, false);
}

void
kv_face_stop(struct kv_face *face, uint64_t deadline_ns)
{
    if (!face)
        return;
    skein_shield(true);
    kv_face_stop_accepting(face);
    wait_empty(face, deadline_ns);
    if (!list_is_empty(&face->conns))
        obs_log(OBS_WARN, "kv", "clients cut off", "clients=%u", face->conn_count);
    cancel_conns(face, true);
    wait_empty(face, SKEIN_NEVER);
    skein_assert(list_is_empty(&face->conns) && face->caller_count == 0);
    end_fibers(face);
    kv_face_close_workers(face);
    for (uint32_t i = 0; i < face->group_count; i++)
        kv_blocking_close(face->blocking[i]);
    kv_lua_close(face->compiler);
    kv_notify_detach(face);
    kv_pubsub_deinit(&face->pubsub);
    kv_sentinel_deinit(&face->sentinel);
    mem_free(face->info_base);
    kv_face_free(face);
    skein_shield(false);
}

void
kv_face_follow_map(struct kv_face *face, const struct partition_map *map)
{
    struct kv_layout *old = face->layout;
    face->layout = kv_layout_of_map(map);
    list_for_each (link, &face->conns)
        kv_conn_follow_layout(LIST_ENTRY(link, struct kv_conn, link), old);
    kv_follower_on_map(face, old->epoch);
    kv_layout_unref(old);
    kv_face_follow_editions(face);
}

void
kv_face_count_command(struct kv_face *face, uint64_t now_ns)
{
    uint64_t second = now_ns / SECOND_NS;
    if (second != face->second) {
        face->stats.commands_last_second = second == face->second + 1 ? face->second_commands : 0;
        face->second = second;
        face->second_commands = 0;
    }
    face->second_commands++;
    face->stats.commands++;
}

uint64_t
kv_face_commands_per_second(const struct kv_face *face, uint64_t now_ns)
{
    uint64_t second = now_ns / SECOND_NS;
    if (second == face->second)
        return face->stats.commands_last_second;
    return second == face->second + 1 ? face->second_commands : 0;
}
