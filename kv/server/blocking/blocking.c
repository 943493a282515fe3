/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/blocking/blocking.h"

#include "base/units.h"
#include "kv/machine/exec.h"
#include "kv/machine/types/stream.h"
#include "kv/server/blocking/blocking_internal.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* A dispatch looks at so many released entries. Clients that claim also try again by themselves. */
#define RELEASED_LOOKS_MAX 256u
/* Places kept for waiters that are not adopted. Beyond that, the oldest are forgotten. */
#define OTHER_PLACES_MAX 100000u

struct kv_waiter *
kv_blocking_find(struct kv_blocking *blocking, uint64_t id)
{
    return hash_table_find(&blocking->waiters, id, NULL);
}

static uint64_t
group_hash_of(struct kv_arg key, struct kv_arg group)
{
    uint64_t hash = kv_keyspace_hash(key);
    return group.count ? kv_keyspace_mix(hash) ^ kv_keyspace_hash(group) : hash;
}

static struct kv_queue *
find_queue(struct kv_blocking *blocking, uint8_t db, enum kv_type type, struct kv_arg key,
           struct kv_arg group)
{
    uint64_t hash = group_hash_of(key, group);
    struct kv_queue *queue = NULL;
    while ((queue = hash_table_find(&blocking->groups, hash, queue)))
        if (queue->db == db && queue->type == type && kv_exec_same(queue->key, key) &&
            kv_exec_same(queue->group, group))
            break;
    return queue;
}

static struct kv_queue *
queue_for(struct kv_blocking *blocking, const struct keyspace_waiter *wanted, struct kv_arg key)
{
    struct kv_arg group = wanted->group;
    struct kv_queue *queue = find_queue(blocking, wanted->db, wanted->type, key, group);
    if (queue)
        return queue;
    queue = mem_alloc(sizeof(*queue) + key.count + group.count);
    *queue = (struct kv_queue){.hash = kv_keyspace_hash(key),
                               .group_hash = group_hash_of(key, group),
                               .db = wanted->db,
                               .type = wanted->type,
                               .key = {queue->data, key.count},
                               .group = {queue->data + key.count, group.count}};
    if (key.count)
        memcpy(queue->data, key.data, key.count);
    if (group.count)
        memcpy(queue->data + key.count, group.data, group.count);
    list_init(&queue->places);
    list_init(&queue->adopted_places);
    hash_table_add(&blocking->queues, queue);
    hash_table_add(&blocking->groups, queue);
    return queue;
}

/* The keyspace cannot be read while a command is being applied, so the first adopted waiter looks
 * at it afterwards on behalf of the queue. */
static void
poke(struct kv_queue *queue)
{
    list_for_each (link, &queue->adopted_places) {
        struct kv_waiter *waiter = LIST_ENTRY(link, struct kv_place, adopted_link)->waiter;
        *(queue->type == KV_NONE ? &waiter->has_turn : &waiter->must_dispatch) = true;
        skein_wake_all(&waiter->wake);
        if (queue->type != KV_NONE)
            return;
    }
}

static void
note_change(struct kv_blocking *blocking, struct kv_queue *queue)
{
    poke(queue);
    if (queue->type == KV_NONE)
        return;
    queue->has_known_supply = false;
    queue->changed_ns = skein_now_ns();
    if (!list_is_linked(&queue->changed_link))
        list_push_back(&blocking->changed, &queue->changed_link);
}

static void
dequeue(struct kv_waiter *waiter)
{
    struct kv_blocking *blocking = waiter->blocking;
    for (uint32_t i = 0; i < waiter->place_count; i++) {
        struct kv_place *place = &waiter->places[i];
        struct kv_queue *queue = place->queue;
        list_remove(&place->link);
        if (waiter->request_count > 0)
            list_remove(&place->adopted_link);
        if (!list_is_empty(&queue->places)) {
            if (queue->type != KV_NONE)
                note_change(blocking, queue);
            continue;
        }
        skein_assert(list_is_empty(&queue->adopted_places));
        hash_table_remove(&blocking->queues, queue);
        hash_table_remove(&blocking->groups, queue);
        list_remove(&queue->changed_link);
        mem_free(queue);
    }
    if (waiter->request_count == 0)
        blocking->other_place_count -= waiter->place_count;
    mem_free(waiter->places);
    waiter->places = NULL;
    waiter->place_count = 0;
}

static void
add_places(struct kv_waiter *waiter, const struct keyspace_waiter *wanted)
{
    waiter->number = ++waiter->blocking->entered_count;
    waiter->entered_ns = skein_now_ns();
    waiter->places = mem_alloc(wanted->key_count * sizeof(*waiter->places));
    for (uint32_t i = 0; i < wanted->key_count; i++) {
        struct kv_queue *queue = queue_for(waiter->blocking, wanted, wanted->keys[i]);
        /* A key that is named twice gets one place. */
        if (!list_is_empty(&queue->places) &&
            LIST_ENTRY(queue->places.prev, struct kv_place, link)->waiter == waiter)
            continue;
        struct kv_place *place = &waiter->places[waiter->place_count++];
        *place = (struct kv_place){.waiter = waiter, .queue = queue};
        list_push_back(&queue->places, &place->link);
        if (waiter->request_count > 0)
            list_push_back(&queue->adopted_places, &place->adopted_link);
    }
    if (waiter->request_count == 0)
        waiter->blocking->other_place_count += waiter->place_count;
}

/* The client has found nothing. If it has waited before, it keeps its places. */
static struct kv_waiter *
enqueue(struct kv_blocking *blocking, const struct keyspace_waiter *wanted)
{
    struct kv_waiter *waiter = kv_blocking_find(blocking, wanted->id);
    if (!waiter) {
        waiter = mem_alloc(sizeof(*waiter));
        *waiter = (struct kv_waiter){wanted->id, .blocking = blocking, .deadline_ms = UINT64_MAX};
        if (wanted->timeout_ms)
            waiter->deadline_ms = blocking->keys->time_ms + wanted->timeout_ms;
        skein_waitq_init(&waiter->wake);
        hash_table_add(&blocking->waiters, waiter);
        list_push_back(&blocking->others, &waiter->link);
    }
    waiter->has_turn = false;
    waiter->turn_ns = 0;
    waiter->claims |= wanted->claims;
    if (!waiter->places)
        add_places(waiter, wanted);
    for (uint32_t i = 0; waiter->claims && i < waiter->place_count; i++) {
        struct kv_queue *queue = waiter->places[i].queue;
        if (!queue->has_claimer) {
            queue->has_claimer = true;
            note_change(blocking, queue);
        }
    }
    return waiter;
}

static void
poke_all(const struct kv_waiter *waiter)
{
    for (uint32_t i = 0; i < waiter->place_count; i++)
        poke(waiter->places[i].queue);
}

void
kv_waiter_forget(struct kv_waiter *waiter)
{
    skein_assert(waiter->request_count == 0);
    dequeue(waiter);
    hash_table_remove(&waiter->blocking->waiters, waiter);
    list_remove(&waiter->link);
    mem_free(waiter);
}

/* Clients that time out do not say so. Each new waiter checks two old ones, in rotation. */
static void
forget_some(struct kv_blocking *blocking)
{
    for (int i = 0; !list_is_empty(&blocking->others); i++) {
        struct kv_waiter *oldest = LIST_ENTRY(blocking->others.next, struct kv_waiter, link);
        bool crowded = blocking->other_place_count > OTHER_PLACES_MAX;
        if (i >= 2 && !crowded)
            return;
        if (crowded || oldest->deadline_ms <= blocking->keys->time_ms) {
            kv_waiter_forget(oldest);
        } else {
            list_remove(&oldest->link);
            list_push_back(&blocking->others, &oldest->link);
        }
    }
}

static void
on_blocked(struct keyspace_observer *observer, const struct keyspace_waiter *wanted)
{
    struct kv_blocking *blocking = BASE_CONTAINER_OF(observer, struct kv_blocking, observer);
    forget_some(blocking);
    struct kv_waiter *waiter = enqueue(blocking, wanted);
    waiter->is_logged = true;
    for (uint32_t i = 0; i < waiter->place_count; i++) {
        waiter->places[i].due_ns = 0;
        note_change(blocking, waiter->places[i].queue);
    }
}

/* A node that let one turn pass is taken for dead, so its other waiters cause no further delay. */
static void
forget_node(struct kv_blocking *blocking, uint64_t node)
{
    list_for_each_safe (link, &blocking->others) {
        struct kv_waiter *waiter = LIST_ENTRY(link, struct kv_waiter, link);
        if (kv_waiter_node(waiter) == node)
            kv_waiter_forget(waiter);
    }
}

/* The first waiter of a queue, if @served has passed it after the leader's grace period; or NULL.
 * This node has begun to count later than the leader, and so is content with half of that time. */
static const struct kv_waiter *
find_passed(const struct kv_waiter *served)
{
    if (!served->has_turn || served->place_count != 1)
        return NULL;
    const struct kv_waiter *first =
        LIST_ENTRY(served->places->queue->places.next, struct kv_place, link)->waiter;
    bool is_overdue = first->turn_ns && skein_now_ns() >= first->turn_ns + KV_BLOCKING_GRACE_NS / 2;
    return is_overdue && kv_waiter_node(first) != kv_waiter_node(served) ? first : NULL;
}

static void
on_unblocked(struct keyspace_observer *observer, uint64_t id)
{
    struct kv_blocking *blocking = BASE_CONTAINER_OF(observer, struct kv_blocking, observer);
    struct kv_waiter *waiter = kv_blocking_find(blocking, id);
    if (!waiter)
        return;
    /* Otherwise a dead node would delay this node's next client again. */
    const struct kv_waiter *passed = find_passed(waiter);
    if (passed && kv_waiter_patience_ns(passed) == KV_BLOCKING_GRACE_NS)
        forget_node(blocking, kv_waiter_node(passed));
    (waiter->request_count > 0 ? dequeue : kv_waiter_forget)(waiter);
}

static void
on_changed(struct keyspace_observer *observer, uint8_t db, const struct kv_arg *key)
{
    struct kv_blocking *blocking = BASE_CONTAINER_OF(observer, struct kv_blocking, observer);
    if (blocking->queues.count == 0)
        return;
    if (!key) {
        hash_table_for_each (struct kv_queue, queue, &blocking->queues)
            note_change(blocking, queue);
        return;
    }
    /* Otherwise each read of a group would make all the stream's other groups look at it. */
    if (observer->only_group) {
        struct kv_queue *own = find_queue(blocking, db, KV_STREAM, *key, *observer->only_group);
        if (own)
            note_change(blocking, own);
        return;
    }
    uint64_t hash = kv_keyspace_hash(*key);
    for (struct kv_queue *queue = NULL; (queue = hash_table_find(&blocking->queues, hash, queue));)
        if (queue->db == db && kv_exec_same(queue->key, *key))
            note_change(blocking, queue);
}

/* No client can claim a released entry that has been deleted from the stream. */
static uint64_t
count_released(struct kv_stream *stream, const struct stream_group *group)
{
    struct stream_range rows = kv_stream_released(stream, group);
    uint64_t count = 0;
    /* Trimming deletes the first ones. */
    for (uint64_t i = 1; i <= rows.count && i <= RELEASED_LOOKS_MAX; i++) {
        struct stream_id id = kv_stream_pending_id(stream, rows.first + rows.count - i);
        count += kv_stream_entries(stream, id, id).count;
    }
    return count;
}

/* How many of the queue's waiters would get a reply now, by this node's state. Of those that claim,
 * *@out_released more would. */
static uint64_t
count_available(struct keyspace *keys, const struct kv_queue *queue, uint64_t *out_released)
{
    struct kv_stream stream;
    struct stream_group group;
    uint64_t count = 0;
    keys->db = queue->db;
    if (queue->type != KV_STREAM) {
        if (kv_object_open(&stream.object, keys, queue->key, queue->type)) {
            count = kv_object_size(&stream.object);
            kv_object_close(&stream.object);
        }
    } else if (kv_stream_open(&stream, keys, queue->key)) {
        /* Without the group, or the stream, every waiter gets an error. */
        if (!kv_stream_find_group(&stream, queue->group, &group)) {
            count = UINT64_MAX;
        } else {
            if (queue->has_claimer)
                *out_released = count_released(&stream, &group);
            if (kv_stream_id_step(&group.last_id, true))
                count = kv_stream_entries(&stream, group.last_id, STREAM_ID_MAX).count;
        }
        kv_stream_close(&stream, NULL);
    } else {
        count = UINT64_MAX;
    }
    keys->db = 0;
    return count;
}

/* The leader and the queue's first waiter both ask after each change, and share one reading. A key
 * expires without a change, but it is then removed, which is one. */
struct kv_supply
kv_blocking_supply(struct kv_blocking *blocking, struct kv_queue *queue)
{
    struct kv_supply supply = {0};
    if (blocking->keys->loading)
        return supply;
    if (!queue->has_known_supply) {
        supply.available = count_available(blocking->keys, queue, &supply.released);
        queue->known_supply = supply;
        queue->has_known_supply = true;
    }
    return queue->known_supply;
}

/* When the others stop waiting for a waiter that is not adopted. Its client's timeout ends a moment
 * before the log shows that, and a turn in that moment must not cost them the whole grace. */
uint64_t
kv_waiter_patience_ns(const struct kv_waiter *waiter)
{
    uint64_t time_ms = waiter->blocking->keys->time_ms;
    uint64_t left_ms = waiter->deadline_ms > time_ms ? waiter->deadline_ms - time_ms : 0;
    return left_ms < KV_BLOCKING_GRACE_NS / MS_NS ? left_ms * MS_NS : KV_BLOCKING_GRACE_NS;
}

/* The queue has an adopted waiter, so it outlives the removal of others. */
static uint64_t
dispatch(struct kv_blocking *blocking, struct kv_queue *queue, uint64_t now_ns)
{
    struct kv_supply left = kv_blocking_supply(blocking, queue);
    uint64_t again_ns = SKEIN_NEVER;
    const struct kv_waiter *ahead = NULL;
    bool is_sequenced = blocking->sequencer.is_in_force; /* the leader orders all so far */
    bool is_one_node = true; /* all so far are of one node, and have got their turns here */
    skein_assert(!list_is_empty(&queue->adopted_places));
    list_for_each_safe (link, &queue->places) {
        struct kv_waiter *waiter = LIST_ENTRY(link, struct kv_place, link)->waiter;
        uint64_t *supply = kv_supply_for(&left, waiter);
        if (*supply == 0) {
            waiter->turn_ns = waiter->place_count > 1 ? waiter->turn_ns : 0;
            if (left.released > 0)
                continue;
            break;
        }
        is_sequenced &=
            waiter->is_logged && waiter->entered_ns >= blocking->sequencer.leader_met_ns;
        uint64_t patience_ns = kv_waiter_patience_ns(waiter);
        /* A waiter behind the first may be held up through no fault of its node. */
        if (waiter->request_count == 0 && (!ahead || patience_ns < KV_BLOCKING_GRACE_NS)) {
            waiter->turn_ns = waiter->turn_ns ? waiter->turn_ns : now_ns;
            uint64_t until_ns = waiter->turn_ns + patience_ns;
            if (now_ns >= until_ns && patience_ns < KV_BLOCKING_GRACE_NS) {
                kv_waiter_forget(waiter);
                continue;
            }
            if (now_ns >= until_ns) {
                forget_node(blocking, kv_waiter_node(waiter)); /* this pokes the queue */
                break;
            }
            again_ns = until_ns < again_ns ? until_ns : again_ns;
        }
        if (ahead)
            is_one_node &= ahead->has_turn && kv_waiter_node(ahead) == kv_waiter_node(waiter);
        /* The attempts of two nodes would race for the first element. The queue is poked when the
         * waiter ahead leaves. */
        if (!is_sequenced && !is_one_node)
            break;
        if (waiter->request_count > 0) {
            waiter->has_turn = true;
            skein_wake_all(&waiter->wake);
        }
        ahead = waiter;
        --*supply;
    }
    return again_ns;
}

uint64_t
kv_blocking_dispatch(struct kv_waiter *waiter, uint64_t now_ns)
{
    uint64_t again_ns = SKEIN_NEVER;
    waiter->must_dispatch = false;
    for (uint32_t i = 0; i < waiter->place_count; i++) {
        uint64_t next_ns = dispatch(waiter->blocking, waiter->places[i].queue, now_ns);
        again_ns = next_ns < again_ns ? next_ns : again_ns;
    }
    return again_ns;
}

bool
kv_blocking_is_queued(struct kv_blocking *blocking, uint64_t id)
{
    const struct kv_waiter *waiter = kv_blocking_find(blocking, id);
    return waiter && !waiter->has_turn;
}

struct kv_waiter *
kv_blocking_adopt(struct kv_blocking *blocking, const struct keyspace_waiter *wanted)
{
    struct kv_waiter *waiter = enqueue(blocking, wanted);
    blocking->refs++;
    if (waiter->request_count++ == 0) {
        list_remove(&waiter->link);
        blocking->other_place_count -= waiter->place_count;
        for (uint32_t i = 0; i < waiter->place_count; i++)
            list_push_back(&waiter->places[i].queue->adopted_places,
                           &waiter->places[i].adopted_link);
    }
    /* A new request reads the keys afresh, so no client depends on an earlier reading. */
    for (uint32_t i = 0; i < waiter->place_count; i++)
        waiter->places[i].queue->has_known_supply = false;
    if (wanted->type != KV_NONE)
        poke_all(waiter);
    return waiter;
}

static void
release(struct kv_blocking *blocking)
{
    if (--blocking->refs > 0)
        return;
    list_for_each_safe (link, &blocking->others)
        kv_waiter_forget(LIST_ENTRY(link, struct kv_waiter, link));
    skein_assert(blocking->other_place_count == 0);
    skein_assert(blocking->waiters.count == 0 && blocking->queues.count == 0);
    hash_table_deinit(&blocking->waiters);
    hash_table_deinit(&blocking->queues);
    hash_table_deinit(&blocking->groups);
    mem_free(blocking);
}

void
kv_blocking_disown(struct kv_waiter *waiter)
{
    struct kv_blocking *blocking = waiter->blocking;
    bool reads = waiter->place_count > 0 && waiter->places->queue->type == KV_NONE;
    skein_assert(waiter->request_count > 0);
    if (--waiter->request_count == 0) {
        list_push_back(&blocking->others, &waiter->link);
        blocking->other_place_count += waiter->place_count;
        for (uint32_t i = 0; i < waiter->place_count; i++)
            list_remove(&waiter->places[i].adopted_link);
    }
    /* This request may have been the one to look at the queues for the others. */
    if (!reads)
        poke_all(waiter);
    if (waiter->request_count == 0 && (reads || waiter->place_count == 0))
        kv_waiter_forget(waiter);
    release(blocking);
}

struct kv_blocking *
kv_blocking_of(struct keyspace *keys)
{
    return keys->observer ? BASE_CONTAINER_OF(keys->observer, struct kv_blocking, observer) : NULL;
}

struct kv_blocking *
kv_blocking_open(struct keyspace *keys)
{
    struct kv_blocking *blocking = mem_zalloc(sizeof(*blocking));
    blocking->observer = (struct keyspace_observer){on_changed, on_blocked, on_unblocked};
    blocking->keys = keys;
    blocking->queues = HASH_TABLE_OF(struct kv_queue, link, hash, 0);
    blocking->groups = HASH_TABLE_OF(struct kv_queue, group_link, group_hash, 0);
    blocking->waiters = HASH_TABLE_OF(struct kv_waiter, id_link, id, 0);
    blocking->refs = 1;
    list_init(&blocking->others);
    list_init(&blocking->changed);
    keys->observer = &blocking->observer;
    return blocking;
}

void
kv_blocking_close(struct kv_blocking *blocking)
{
    if (!blocking)
        return;
    blocking->keys->observer = NULL;
    release(blocking);
}
