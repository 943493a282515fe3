/* SPDX-License-Identifier: Apache-2.0 */
/* A subscriber's outbox, and the fiber that sends it while the connection's own fiber waits for a
 * command or a reply (kv/server/pubsub/pubsub.h). */
#include <inttypes.h>

#include "base/text/decimal.h"
#include "core/fiber/fiber.h"
#include "kv/command/budget.h"
#include "kv/command/room.h"
#include "kv/server/conn.h"
#include "kv/server/conn/migrate.h"
#include "net/addr.h"
#include "obs/log.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* When all outboxes together are full, a subscriber that is no further behind than this stays,
 * until they hold twice as much. */
#define BEHIND_BYTES_MIN ((size_t)64 << 10)
/* Below this size, copying a message for each subscriber costs less than sharing it. */
#define SHARED_BYTES_MIN ((size_t)4 << 10)

static size_t
queued_bytes(const struct kv_conn *conn)
{
    return kv_outgoing_bytes(&conn->subscriber->outbox);
}

static void
discard_outbox(struct kv_conn *conn)
{
    conn->server->pubsub.outbox_bytes -= queued_bytes(conn);
    kv_outgoing_deinit(&conn->subscriber->outbox);
}

uint64_t
kv_conn_subscriptions(const struct kv_conn *conn)
{
    const struct kv_subscriber *subscriber = conn->subscriber;
    return subscriber ? subscriber->counts[KV_CHANNEL] + subscriber->counts[KV_PATTERN] +
                            subscriber->counts[KV_SHARD_CHANNEL]
                      : 0;
}

void
kv_conn_push_drop(struct kv_conn *conn)
{
    discard_outbox(conn);
    conn->subscriber->dropped = true;
    kv_conn_kill(conn);
}

static int
send_outbox(struct kv_conn *conn)
{
    struct kv_subscriber *subscriber = conn->subscriber;
    struct kv_server *server = conn->server;
    struct kv_outgoing taken = subscriber->outbox;
    size_t bytes = kv_outgoing_bytes(&taken);
    skein_assert(subscriber->sending_bytes == 0 && !subscriber->dropped);
    subscriber->outbox = (struct kv_outgoing){0};
    subscriber->sending_bytes = bytes;
    int rc = conn_output_write_pushes(conn, &taken);
    subscriber->sending_bytes = 0;
    server->pubsub.outbox_bytes -= bytes;
    server->stats.output_bytes += rc == 0 ? bytes : 0;
    kv_outgoing_deinit(&taken);
    if (rc < 0)
        kv_conn_push_drop(conn);
    skein_wake_all(&subscriber->sent);
    return rc;
}

static void
push_main(void *arg)
{
    struct kv_conn *conn = arg;
    struct kv_subscriber *subscriber = conn->subscriber;
    for (int rc = 0; rc == 0;) {
        /* A pending reply may confirm the subscription that a message belongs to, and what a
         * command causes must follow its reply. */
        if (queued_bytes(conn) && !conn->sending && !conn_buffer_pending(conn) &&
            (!conn->executing || conn->block) && !conn->migration.is_away)
            rc = send_outbox(conn);
        else
            rc = skein_wait(&subscriber->wake, SKEIN_NEVER);
    }
}

int
kv_conn_push_open(struct kv_conn *conn)
{
    if (conn->subscriber)
        return 0;
    struct kv_subscriber *subscriber = conn->subscriber = mem_zalloc(sizeof(*subscriber));
    skein_waitq_init(&subscriber->wake);
    skein_waitq_init(&subscriber->sent);
    skein_scope_init(&subscriber->scope);
    int rc = fiber_admit(&subscriber->scope, "push", push_main, conn, SKEIN_STACK_SMALL);
    if (rc < 0) {
        mem_free(subscriber);
        conn->subscriber = NULL;
    }
    return rc;
}

void
kv_conn_push_close(struct kv_conn *conn)
{
    struct kv_subscriber *subscriber = conn->subscriber;
    if (!subscriber)
        return;
    kv_pubsub_remove_all(conn);
    kv_monitor_stop(conn);
    kv_tracking_close(conn);
    skein_scope_cancel(&subscriber->scope);
    skein_scope_join(&subscriber->scope);
    skein_assert(subscriber->sending_bytes == 0 && !subscriber->monitors);
    discard_outbox(conn);
    mem_free(subscriber);
    conn->subscriber = NULL;
}

void
kv_conn_push_head(const struct kv_conn *conn, struct wire_writer *out, size_t count)
{
    size_t at = out->count;
    kv_reply_array(out, count);
    if (conn->resp3)
        out->data[at] = '>';
}

/* One message may be larger than the budget, so that the largest can be delivered at all. */
static bool
are_all_full(const struct kv_server *server, size_t behind, size_t bytes)
{
    uint64_t held_bytes = server->pubsub.outbox_bytes;
    uint64_t bytes_max = kv_budget_bytes(server->options.process_bytes_max, KV_BUDGET_OUTBOXES);
    return held_bytes > (behind + bytes > BEHIND_BYTES_MIN ? bytes_max : 2 * bytes_max);
}

/* A buffer that doubles would waste up to half of the budget on large messages. */
static bool
make_room(struct kv_server *server, struct wire_writer *outbox, size_t bytes)
{
    size_t capacity = outbox->count + outbox->count / 4 + bytes + BEHIND_BYTES_MIN / 16;
    if (outbox->count + bytes <= BEHIND_BYTES_MIN || outbox->capacity - outbox->count >= bytes)
        return true;
    if (!kv_room_admits(server->options.room, MEMORY_FOR_BUFFER, capacity - outbox->capacity))
        return false;
    uint8_t *data = mem_try_realloc(outbox->data, capacity);
    if (data)
        *outbox = (struct wire_writer){data, outbox->count, capacity};
    return data != NULL;
}

static void
drop_for_overflow(struct kv_conn *conn)
{
    char addr[NET_ADDR_TEXT_BYTES];
    obs_log(OBS_WARN, "kv", "closing a subscriber that reads too slowly",
            "client=%s unsent_bytes=%zu", net_addr_format(&conn->peer, addr),
            queued_bytes(conn) + conn->subscriber->sending_bytes);
    conn->server->pubsub.overflow_count++;
    kv_conn_push_drop(conn);
}

/* False if the subscriber is, or has now been, dropped for lack of room for about @bytes, of which
 * @copied_bytes go to the outbox's tail. */
static bool
admit(struct kv_conn *conn, size_t bytes, size_t copied_bytes)
{
    struct kv_subscriber *subscriber = conn->subscriber;
    size_t behind = queued_bytes(conn) + subscriber->sending_bytes;
    if (subscriber->dropped)
        return false;
    if ((behind > 0 && behind + bytes > conn->server->pubsub.outbox_bytes_max) ||
        are_all_full(conn->server, behind, bytes) ||
        !make_room(conn->server, &subscriber->outbox.tail, copied_bytes))
        drop_for_overflow(conn);
    return !subscriber->dropped;
}

/* The outbox had @before bytes. */
static void
note_queued(struct kv_conn *conn, size_t before)
{
    conn->server->pubsub.outbox_bytes += queued_bytes(conn) - before;
    conn->server->pubsub.delivered_count++;
    if (before == 0)
        kv_conn_push_wake(conn);
}

void
kv_conn_push(struct kv_conn *conn, const struct kv_arg *parts, size_t count)
{
    struct wire_writer *tail = &conn->subscriber->outbox.tail;
    size_t before = queued_bytes(conn);
    if (!admit(conn, parts[count - 1].count, parts[count - 1].count))
        return;
    kv_conn_push_head(conn, tail, count);
    for (size_t i = 0; i < count; i++)
        kv_reply_bulk(tail, parts[i].data, parts[i].count);
    note_queued(conn, before);
}

/* Returns @text as a bulk string, or nothing if there is no memory for it. */
static struct bytes
make_bulk(struct kv_server *server, struct kv_arg text)
{
    size_t capacity = text.count + DECIMAL_BYTES_MAX + sizeof("$\r\n\r\n");
    if (text.count > BEHIND_BYTES_MIN &&
        !kv_room_admits(server->options.room, MEMORY_FOR_BUFFER, capacity))
        return (struct bytes){0};
    struct skein_bytes_buf *buf = bytes_try_new(capacity);
    if (!buf)
        return (struct bytes){0};
    struct wire_writer out = {buf->data, 0, capacity};
    kv_reply_bulk(&out, text.data, text.count);
    skein_assert(out.data == buf->data);
    return bytes_of(buf, out.count);
}

void
kv_conn_push_shared(struct kv_conn *conn, const struct kv_arg *parts, size_t count,
                    struct bytes *shared)
{
    struct kv_outgoing *outbox = &conn->subscriber->outbox;
    struct kv_arg message = parts[count - 1];
    if (message.count >= SHARED_BYTES_MIN && !shared->buf)
        *shared = make_bulk(conn->server, message);
    if (!shared->buf) {
        kv_conn_push(conn, parts, count);
        return;
    }
    size_t before = queued_bytes(conn);
    if (!admit(conn, message.count, 0))
        return;
    kv_conn_push_head(conn, &outbox->tail, count);
    for (size_t i = 0; i + 1 < count; i++)
        kv_reply_bulk(&outbox->tail, parts[i].data, parts[i].count);
    kv_outgoing_add(outbox, bytes_ref(*shared));
    note_queued(conn, before);
    if (outbox->has_gap)
        drop_for_overflow(conn);
}

void
kv_conn_push_raw(struct kv_conn *conn, const struct wire_writer *message)
{
    size_t before = queued_bytes(conn);
    if (!admit(conn, message->count, message->count))
        return;
    wire_put_raw(&conn->subscriber->outbox.tail, message->data, message->count);
    note_queued(conn, before);
}

struct kv_outgoing
kv_conn_push_yield(struct kv_conn *conn)
{
    struct kv_outgoing taken = conn->subscriber->outbox;
    conn->subscriber->outbox = (struct kv_outgoing){0};
    conn->server->pubsub.outbox_bytes -= kv_outgoing_bytes(&taken);
    return taken;
}

void
kv_conn_push_take(struct kv_conn *conn, struct kv_outgoing *pushes)
{
    struct kv_outgoing *outbox = &conn->subscriber->outbox;
    size_t before = queued_bytes(conn), bytes = kv_outgoing_bytes(pushes);
    bool is_copied = outbox->tail.count > 0 && pushes->views.bytes == 0;
    if ((bytes > 0 || pushes->has_gap) && admit(conn, bytes, is_copied ? bytes : 0)) {
        kv_outgoing_join(outbox, pushes);
        conn->server->pubsub.outbox_bytes += queued_bytes(conn) - before;
        if (outbox->has_gap)
            drop_for_overflow(conn);
        kv_conn_push_wake(conn);
    }
    kv_outgoing_deinit(pushes);
}

void
kv_conn_push_flush(struct kv_conn *conn)
{
    if (!conn->subscriber || !queued_bytes(conn))
        return;
    size_t begin = conn_buffer_pending(conn);
    struct kv_outgoing pushes = kv_conn_push_yield(conn);
    const struct skein_chain *views = &pushes.views;
    for (size_t i = views->first; i < views->first + views->view_count; i++)
        conn_buffer_put(conn, views->views[i].data, views->views[i].count);
    conn_buffer_put(conn, pushes.tail.data, pushes.tail.count);
    if (conn_buffer_pending(conn) > begin) /* else the connection is being closed */
        conn_buffer_unmute(conn, begin);
    kv_outgoing_deinit(&pushes);
}

int
kv_conn_push_pause(struct kv_conn *conn)
{
    struct kv_subscriber *subscriber = conn->subscriber;
    int rc = 0;
    conn->sending++;
    while (subscriber && subscriber->sending_bytes && rc == 0)
        rc = skein_wait(&subscriber->sent, SKEIN_NEVER);
    return subscriber && subscriber->dropped ? -SKEIN_ECANCELED : rc;
}

void
kv_conn_push_resume(struct kv_conn *conn)
{
    skein_assert(conn->sending > 0);
    conn->sending--;
    kv_conn_push_wake(conn);
}

void
kv_conn_push_wake(struct kv_conn *conn)
{
    if (!conn->subscriber || !queued_bytes(conn))
        return;
    if (conn->migration.of_subscriber)
        kv_migration_forward(conn->migration.of_subscriber);
    else
        skein_wake_one(&conn->subscriber->wake);
}
