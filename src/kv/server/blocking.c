/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/blocking.h"

#include "base/units.h"
#include "kv/machine/exec.h"
#include "kv/machine/types/stream.h"

#define BUCKET_COUNT 1024u
/* A dispatch looks at so many released entries. Clients that claim also try again by themselves. */
#define RELEASED_LOOKS_MAX 256u
/* Places kept for waiters that are not adopted. Beyond that, the oldest are forgotten. */
#define OTHER_PLACES_MAX 100000u

/* Those who wait for the same thing: a list, a sorted set, or a stream through one group. */
struct queue {
    struct queue *next; /* in its hash chain, which depends only on the key */
    struct skein_list places, adopted_places;
    uint8_t db;
    enum kv_type type;
    struct kv_arg key, group; /* in data */
    uint8_t data[];
};

struct kv_place {
    struct skein_list link, adopted_link;
    struct kv_waiter *waiter;
    struct queue *queue;
};

struct kv_blocking {
    struct keyspace_observer observer;
    struct keyspace *keys;
    uint32_t refs;            /* its opener's, and one for each request */
    struct skein_list others; /* the waiters that are not adopted */
    uint64_t other_place_count;
    struct queue **queues; /* by their keys' hashes; one command can name a million keys */
    size_t chain_count, queue_count;
    struct kv_waiter *waiters[BUCKET_COUNT];
};

static struct queue **
chain_of(struct kv_blocking *blocking, struct kv_arg key)
{
    return &blocking->queues[kv_keyspace_hash(key) & (blocking->chain_count - 1)];
}

/* The queues of one key stay in their order. */
static void
double_chains(struct kv_blocking *blocking)
{
    struct queue **old = blocking->queues;
    size_t old_count = blocking->chain_count;
    blocking->chain_count *= 2;
    blocking->queues = mem_zalloc(blocking->chain_count * sizeof(struct queue *));
    for (size_t i = 0; i < old_count; i++) {
        for (struct queue *queue = old[i], *next; queue; queue = next) {
            struct queue **end = chain_of(blocking, queue->key);
            while (*end)
                end = &(*end)->next;
            next = queue->next;
            queue->next = NULL;
            *end = queue;
        }
    }
    mem_free(old);
}

/* The link that points to the waiter, or to NULL. */
static struct kv_waiter **
find_waiter(struct kv_blocking *blocking, uint64_t id)
{
    struct kv_waiter **link = &blocking->waiters[kv_keyspace_mix(id) % BUCKET_COUNT];
    while (*link && (*link)->id != id)
        link = &(*link)->next;
    return link;
}

static struct queue *
queue_for(struct kv_blocking *blocking, const struct keyspace_waiter *wanted, struct kv_arg key)
{
    if (blocking->queue_count > 2 * blocking->chain_count)
        double_chains(blocking);
    struct queue **chain = chain_of(blocking, key), *queue;
    struct kv_arg group = wanted->group;
    for (queue = *chain; queue; queue = queue->next)
        if (queue->db == wanted->db && queue->type == wanted->type &&
            kv_exec_same(queue->key, key) && kv_exec_same(queue->group, group))
            return queue;
    queue = mem_alloc(sizeof(*queue) + key.count + group.count);
    *queue = (struct queue){.next = *chain,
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
    blocking->queue_count++;
    return *chain = queue;
}

/* The keyspace cannot be read while a command is being applied, so the first adopted waiter looks
 * at it afterwards on behalf of the queue. */
static void
poke(struct queue *queue)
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
dequeue(struct kv_waiter *waiter)
{
    struct kv_blocking *blocking = waiter->blocking;
    for (uint32_t i = 0; i < waiter->place_count; i++) {
        struct kv_place *place = &waiter->places[i];
        struct queue *queue = place->queue, **link = chain_of(blocking, queue->key);
        list_remove(&place->link);
        if (waiter->request_count > 0)
            list_remove(&place->adopted_link);
        if (!list_is_empty(&queue->places)) {
            if (queue->type != KV_NONE)
                poke(queue);
            continue;
        }
        skein_assert(list_is_empty(&queue->adopted_places));
        while (*link != queue)
            link = &(*link)->next;
        *link = queue->next;
        blocking->queue_count--;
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
    waiter->places = mem_alloc(wanted->key_count * sizeof(*waiter->places));
    for (uint32_t i = 0; i < wanted->key_count; i++) {
        struct queue *queue = queue_for(waiter->blocking, wanted, wanted->keys[i]);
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
    struct kv_waiter **link = find_waiter(blocking, wanted->id), *waiter = *link;
    if (!waiter) {
        waiter = *link = mem_alloc(sizeof(*waiter));
        *waiter = (struct kv_waiter){wanted->id, .blocking = blocking, .deadline_ms = UINT64_MAX};
        if (wanted->timeout_ms)
            waiter->deadline_ms = blocking->keys->time_ms + wanted->timeout_ms;
        skein_waitq_init(&waiter->wake);
        list_push_back(&blocking->others, &waiter->link);
    }
    waiter->has_turn = false;
    waiter->turn_ns = 0;
    waiter->claims |= wanted->claims;
    if (!waiter->places)
        add_places(waiter, wanted);
    return waiter;
}

static void
poke_all(const struct kv_waiter *waiter)
{
    for (uint32_t i = 0; i < waiter->place_count; i++)
        poke(waiter->places[i].queue);
}

static void
forget(struct kv_waiter *waiter)
{
    skein_assert(waiter->request_count == 0);
    dequeue(waiter);
    *find_waiter(waiter->blocking, waiter->id) = waiter->next;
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
            forget(oldest);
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
    poke_all(enqueue(blocking, wanted));
}

static void
on_unblocked(struct keyspace_observer *observer, uint64_t id)
{
    struct kv_waiter *waiter =
        *find_waiter(BASE_CONTAINER_OF(observer, struct kv_blocking, observer), id);
    if (waiter)
        (waiter->request_count > 0 ? dequeue : forget)(waiter);
}

static void
on_changed(struct keyspace_observer *observer, uint8_t db, const struct kv_arg *key)
{
    struct kv_blocking *blocking = BASE_CONTAINER_OF(observer, struct kv_blocking, observer);
    if (blocking->refs == 1) /* no waiter is adopted */
        return;
    for (struct queue *queue = key ? *chain_of(blocking, *key) : NULL; queue; queue = queue->next)
        if (queue->db == db && kv_exec_same(queue->key, *key))
            poke(queue);
    for (size_t i = 0; i < blocking->chain_count && !key; i++)
        for (struct queue *queue = blocking->queues[i]; queue; queue = queue->next)
            poke(queue);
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
count_available(struct keyspace *keys, const struct queue *queue, uint64_t *out_released)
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

/* A node that let one turn pass is taken for dead, so its other waiters cause no further delay. */
static void
forget_node(struct kv_blocking *blocking, uint64_t node)
{
    list_for_each_safe (link, &blocking->others) {
        struct kv_waiter *waiter = LIST_ENTRY(link, struct kv_waiter, link);
        if (waiter->id >> 32 == node)
            forget(waiter);
    }
}

/* When the others stop waiting for a waiter that is not adopted. Its client's timeout ends a moment
 * before the log shows that, and a turn in that moment must not cost them the whole grace. */
static uint64_t
patience_ns(const struct kv_waiter *waiter)
{
    uint64_t time_ms = waiter->blocking->keys->time_ms;
    uint64_t left_ms = waiter->deadline_ms > time_ms ? waiter->deadline_ms - time_ms : 0;
    return left_ms < KV_BLOCKING_GRACE_NS / MS_NS ? left_ms * MS_NS : KV_BLOCKING_GRACE_NS;
}

/* The queue has an adopted waiter, so it outlives the removal of others. */
static uint64_t
dispatch(struct kv_blocking *blocking, struct queue *queue, uint64_t now_ns)
{
    uint64_t released = 0;
    uint64_t available =
        blocking->keys->loading ? 0 : count_available(blocking->keys, queue, &released);
    uint64_t again_ns = SKEIN_NEVER;
    const struct kv_waiter *ahead = NULL;
    skein_assert(!list_is_empty(&queue->adopted_places));
    list_for_each_safe (link, &queue->places) {
        struct kv_waiter *waiter = LIST_ENTRY(link, struct kv_place, link)->waiter;
        uint64_t *supply = waiter->claims && released > 0 ? &released : &available;
        if (*supply == 0) {
            waiter->turn_ns = waiter->place_count > 1 ? waiter->turn_ns : 0;
            if (released > 0)
                continue;
            break;
        }
        if (waiter->request_count > 0) {
            /* The attempts of two nodes would race for the first element. The queue is poked when
             * the one ahead leaves. */
            if (ahead && ahead->id >> 32 != waiter->id >> 32)
                break;
            waiter->has_turn = true;
            skein_wake_all(&waiter->wake);
        } else {
            waiter->turn_ns = waiter->turn_ns ? waiter->turn_ns : now_ns;
            uint64_t until_ns = waiter->turn_ns + patience_ns(waiter);
            if (now_ns >= until_ns && patience_ns(waiter) < KV_BLOCKING_GRACE_NS) {
                forget(waiter);
                continue;
            }
            if (now_ns >= until_ns) {
                forget_node(blocking, waiter->id >> 32); /* this pokes the queue */
                break;
            }
            again_ns = until_ns < again_ns ? until_ns : again_ns;
            /* Only a turn that was given here is known to be in use. */
            if (!waiter->has_turn)
                break;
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
    const struct kv_waiter *waiter = *find_waiter(blocking, id);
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
        forget(LIST_ENTRY(link, struct kv_waiter, link));
    skein_assert(blocking->other_place_count == 0);
    for (size_t i = 0; i < BUCKET_COUNT; i++)
        skein_assert(!blocking->waiters[i]);
    skein_assert(blocking->queue_count == 0);
    mem_free(blocking->queues);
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
        forget(waiter);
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
    blocking->chain_count = BUCKET_COUNT;
    blocking->queues = mem_zalloc(BUCKET_COUNT * sizeof(struct queue *));
    blocking->refs = 1;
    list_init(&blocking->others);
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
