/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Broadcast to a group of connections.
 *
 * A burst may fill a member's queue beyond its limit, which costs little because members share the
 * frames. Such a member is dropped once it has stalled. Senders wait only when a queue is far
 * beyond its limit, so at ordinary rates a stalled member is dropped before it holds anybody up.
 */
#include <errno.h>

#include "base/mem.h"
#include "base/usage.h"
#include "base/units.h"
#include "core/sched/internal.h"
#include "http/ws/conn.h"

/* A member with a full queue has stalled if no write ends for this long. */
#define STALL_NS (3 * SECOND_NS)
/* At this multiple of its limit, a queue makes senders wait. */
#define WAIT_FACTOR 4
/* This bounds a queue against senders that cannot wait, and against very many senders. */
#define DROP_FACTOR 64

struct skein_ws_group {
    uint64_t magic; /* base/usage.h */
    struct skein_shard *shard;
    struct skein_list members;
    uint64_t dropped_count;
    /* Broadcasts that wait keep a closed group's memory. They are woken when a member leaves. */
    unsigned waiting_count;
    bool is_closed;
};

struct membership {
    struct skein_list group_link, ws_link;
    struct skein_ws_group *group;
    struct skein_ws *ws;
    uint64_t key;
};

static void
end_membership(struct membership *membership)
{
    if (membership->group->waiting_count > 0)
        skein_wake_all(&membership->ws->drained);
    hash_table_remove(&membership->ws->memberships, membership);
    list_remove(&membership->group_link);
    mem_free(membership);
}

static struct membership *
find(const struct skein_ws_group *group, struct skein_ws *ws)
{
    return hash_table_find(&ws->memberships, (uintptr_t)group, NULL);
}

struct skein_ws_group *
skein_ws_group_open(void)
{
    struct skein_ws_group *group = mem_zalloc(sizeof(*group));
    OBJECT_OPEN(group);
    group->shard = skein_shard_current();
    list_init(&group->members);
    return group;
}

void
skein_ws_group_close(struct skein_ws_group *group)
{
    OBJECT_CHECK_OR_NULL(group);
    if (!group)
        return;
    OWNER_CHECK(group->shard);
    list_for_each_safe (link, &group->members)
        end_membership(LIST_ENTRY(link, struct membership, group_link));
    OBJECT_CLOSE(group);
    group->is_closed = true;
    if (group->waiting_count == 0)
        mem_free(group);
}

void
skein_ws_group_join(struct skein_ws_group *group, struct skein_ws *ws)
{
    OBJECT_CHECK(group);
    OBJECT_CHECK(ws);
    OWNER_CHECK(group->shard);
    OWNER_CHECK(ws->shard);
    if (find(group, ws))
        return;
    if (!ws->memberships.buckets)
        ws->memberships = HASH_TABLE_OF(struct membership, ws_link, key, 0);
    struct membership *membership = mem_alloc(sizeof(*membership));
    *membership = (struct membership){.group = group, .ws = ws, .key = (uintptr_t)group};
    list_push_back(&group->members, &membership->group_link);
    hash_table_add(&ws->memberships, membership);
}

void
skein_ws_group_leave(struct skein_ws_group *group, struct skein_ws *ws)
{
    OBJECT_CHECK(group);
    OBJECT_CHECK(ws);
    OWNER_CHECK(group->shard);
    struct membership *membership = find(group, ws);
    if (membership)
        end_membership(membership);
}

void
ws_leave_groups(struct skein_ws *ws)
{
    hash_table_for_each (struct membership, membership, &ws->memberships)
        end_membership(membership);
    hash_table_deinit(&ws->memberships);
}

/* The first message does not count, because an empty queue takes one of any size. */
static bool
exceeds(const struct skein_ws *ws, size_t factor)
{
    return (ws_bytes_behind_first(ws) + ws->held.bytes) / factor > ws->options.queue_bytes_max;
}

/* Call it for a member whose queue is full. Returns whether the member has been dropped. */
static bool
drop_if_stalled(struct skein_ws_group *group, struct skein_ws *ws)
{
    uint64_t now_ns = skein_now_ns();
    if (ws->stalled_since_ns == 0)
        ws->stalled_since_ns = now_ns;
    if (now_ns - ws->stalled_since_ns < STALL_NS && !exceeds(ws, DROP_FACTOR))
        return false;
    group->dropped_count++;
    ws_fail(ws, -ENOBUFS);
    skein_scope_cancel(&ws->writer);
    return true;
}

static struct skein_ws *
find_congested(struct skein_ws_group *group)
{
    list_for_each (link, &group->members) {
        struct skein_ws *ws = LIST_ENTRY(link, struct membership, group_link)->ws;
        if (ws->failure == 0 && !ws->close_queued && exceeds(ws, WAIT_FACTOR) &&
            !drop_if_stalled(group, ws))
            return ws;
    }
    return NULL;
}

/* Waits until each member has caught up or been dropped, or until the fiber may wait no longer. */
static void
await_members(struct skein_ws_group *group)
{
    if (!group->shard->running || group->shard->suspend_forbidden)
        return;
    group->waiting_count++;
    for (struct skein_ws *ws; (ws = find_congested(group));) {
        uint64_t until_ns = ws->stalled_since_ns + STALL_NS;
        if (skein_wait(&ws->drained, until_ns) < 0 && skein_now_ns() < until_ns)
            break;
    }
    if (--group->waiting_count == 0 && group->is_closed)
        mem_free(group);
}

ssize_t
skein_ws_broadcast(struct skein_ws_group *group, enum skein_ws_type type, const void *data,
                   size_t count)
{
    OBJECT_CHECK(group);
    OWNER_CHECK(group->shard);
    if (!ws_message_valid(type, data, count))
        return -SKEIN_EINVALID;
    struct bytes shared[16] = {0}; /* by the window that a member allows */
    ssize_t reached_count = 0;
    bool is_congested = false;
    list_for_each (link, &group->members) {
        struct skein_ws *ws = LIST_ENTRY(link, struct membership, group_link)->ws;
        if (ws->failure < 0 || ws->close_queued)
            continue;
        bool is_full = !ws_has_room(ws, count);
        if (is_full && drop_if_stalled(group, ws))
            continue;
        /* A client masks each frame with a key of its own. */
        struct bytes *cached = ws->is_client ? NULL : &shared[ws->window_bits];
        struct bytes frame = cached && cached->buf
                                 ? bytes_ref(*cached)
                                 : ws_encode(ws, WS_FINAL | type, data, count, ws->window_bits);
        if (cached && !cached->buf)
            *cached = bytes_ref(frame);
        reached_count += ws_queue_message(ws, frame) == 0;
        is_congested |= is_full && exceeds(ws, WAIT_FACTOR);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(shared); i++)
        bytes_unref(&shared[i]);
    if (is_congested)
        await_members(group);
    return reached_count;
}

uint64_t
skein_ws_group_dropped_count(const struct skein_ws_group *group)
{
    OBJECT_CHECK(group);
    return group->dropped_count;
}
