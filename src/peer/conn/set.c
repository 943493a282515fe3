/* SPDX-License-Identifier: Apache-2.0 */
/* Serves the connections of a set, and keeps those that are accepted. */
#include "peer/conn/set.h"

#include "base/mem.h"
#include "core/fiber/fiber.h"
#include "net/socket.h"
#include "peer/transport/link_secure.h"
#include "skein/dns.h"
#include "skein/error.h"

static void
evict(struct net_guard_entry *entry)
{
    peer_conn_end(&BASE_CONTAINER_OF(entry, struct peer_inbound, stranger)->conn);
}

void
peer_conn_set_init(struct peer_conn_set *set, const struct peer_conn_ops *ops,
                   struct peer_table *table, uint32_t stranger_count_max, uint64_t stranger_ns)
{
    *set = (struct peer_conn_set){.ops = ops, .table = table, .stack = SKEIN_STACK_LARGE};
    skein_scope_init(&set->fibers);
    skein_waitq_init(&set->inbound_ended);
    net_guard_init(&set->strangers,
                   (struct net_guard_options){stranger_count_max, stranger_ns, evict});
}

void
peer_conn_set_deinit(struct peer_conn_set *set)
{
    skein_assert(set->inbound_count == 0 && set->strangers.count == 0);
    skein_dns_close(set->dns);
}

/* ---- serving ---- */

void
peer_conn_end(struct peer_conn *conn)
{
    if (conn->fiber)
        fiber_recall(conn->fiber);
}

static void
write_messages(void *arg)
{
    struct peer_conn *conn = arg;
    struct peer_conn_set *set = conn->set;
    struct peer_queue *queue = &conn->queue;
    uint32_t listed_version = peer_table_version(set->table) - 1;
    int rc = 0;
    while (rc == 0 && conn->is_up) {
        if (listed_version != peer_table_version(set->table)) {
            listed_version = peer_table_version(set->table);
            if (!peer_table_listing(set->table, set->ops->scope, conn->node, NULL))
                break;
        }
        if (queue->waiting.message_count == 0) {
            rc = skein_wait(&queue->wake, SKEIN_NEVER);
            continue;
        }
        peer_queue_take(queue);
        rc = peer_conn_write(conn, &queue->writing, set->ops->write_timeout_ns(set));
        if (rc == 0) {
            set->stats.sent += queue->writing.message_count;
            set->stats.sent_bytes += queue->writing.bytes;
        }
        peer_queue_done(queue);
    }
    if (conn->is_up)
        peer_conn_end(conn);
}

/* Nothing arrives at the dialling end of a shard's connection, so it needs no buffer. */
static int
await_end(struct peer_conn *conn)
{
    uint8_t byte;
    ssize_t n = skein_stream_read(conn->stream, &byte, 1, SKEIN_NEVER);
    int rc = n == 0 ? -SKEIN_EEOF : (int)n;
    conn->hung_up |= link_is_hang_up(rc);
    return rc < 0 ? rc : -SKEIN_EPROTO;
}

/* Sets the options of the stream. Suspends. */
static void
tune(const struct peer_conn *conn)
{
    int handle = skein_stream_socket(conn->stream);
    if (conn->channel != LINK_SHARD)
        link_secure_prioritize(conn->stream, conn->channel);
    link_watch(handle);
    /* Between members, limit the socket's unsent bytes, and if that works, enlarge its send buffer.
     * The buffer then holds mostly unacknowledged data, so its size limits the throughput on a link
     * with a long round trip. */
    if (handle >= 0 && conn->channel != LINK_SHARD &&
        skein_net_set(handle, SKEIN_SOCKET_UNSENT_BYTES, PEER_UNSENT_BYTES) == 0)
        (void)!net_enlarge_send_buffer(handle);
}

int
peer_conn_serve(struct peer_conn *conn)
{
    struct peer_conn_set *set = conn->set;
    bool is_one_way = conn->channel == LINK_SHARD;
    struct skein_scope writer;
    int rc = 0;
    skein_assert(conn->fiber == skein_fiber_self() && conn->node != 0 && !conn->is_up);
    skein_scope_init(&writer);
    conn->is_up = true;
    conn->hung_up = false;
    conn->fault = NULL;
    if (conn->is_dialled || !is_one_way)
        rc = skein_spawn(&writer, "peer-write", write_messages, conn, set->stack);
    if (rc == 0)
        tune(conn);
    if (rc == 0 && conn->is_dialled && is_one_way)
        rc = await_end(conn);
    else if (rc == 0)
        rc = peer_conn_receive(conn, set->table, set->ops->message_bytes_max, set->ops->deliver);
    conn->is_up = false;
    skein_scope_cancel(&writer);
    set->ops->on_end(conn);
    set->stats.dropped_unconnected += conn->queue.waiting.message_count;
    skein_scope_join(&writer);
    return rc;
}

/* ---- accepting ---- */

static void
inbound_main(void *arg)
{
    struct peer_inbound *inbound = arg;
    struct peer_conn *conn = &inbound->conn;
    struct peer_conn_set *set = conn->set;
    conn->fiber = skein_fiber_self();
    if (!inbound->stranger.guard) /* it was evicted before this fiber ran */
        peer_conn_end(conn);
    set->ops->accept(inbound);
    net_guard_leave(&inbound->stranger);
    peer_conn_close(conn);
    bytes_unref(&inbound->frame);
    mem_free(inbound);
    set->inbound_count--;
    skein_wake_all(&set->inbound_ended);
}

int
peer_inbound_start(struct peer_conn_set *set, struct peer_inbound *inbound)
{
    inbound->conn.set = set;
    peer_queue_init(&inbound->conn.queue);
    int rc = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &set->fibers, "peer-read", inbound_main,
                            inbound, set->stack);
    set->inbound_count += rc == 0;
    return rc;
}

int
peer_inbound_accept(struct peer_inbound *inbound, struct skein_tls *tls, peer_judge *judge,
                    uint64_t deadline_ns)
{
    const struct peer_end end = peer_end_of(inbound->conn.set->table, tls);
    int rc = 0;
    /* The entry has no guard once it has been evicted, which can happen during each wait. */
    if (inbound->stranger.guard)
        rc = peer_conn_accept(&inbound->conn, &end, &inbound->greeting, judge, deadline_ns);
    return inbound->stranger.guard ? rc : -SKEIN_ECANCELED;
}

void
peer_inbound_serve(struct peer_inbound *inbound)
{
    net_guard_leave(&inbound->stranger);
    (void)peer_conn_serve(&inbound->conn);
}
