/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The queue of submitted writes, and the writer fiber that makes them durable. A write passes
 * through these states:
 *
 *   queue.waiting --wal_write_put--> queue.encoded --wal_batch_flush--> on_durable
 *
 * Invariants:
 * - Every accepted write completes exactly once, and in the order of submission.
 * - A write succeeds only after the batch with its last byte is durable.
 * - After the first failure no write succeeds.
 *
 * A crash loses the waiting writes. It may or may not lose an encoded write, and either is safe
 * because the write was not acknowledged.
 */
#include "base/assert.h"
#include "base/list.h"
#include "base/sometimes.h"
#include "disk/wal/wal_int.h"
#include "obs/log.h"

#define ROOM_RETRY_NS UINT64_C(1000000)

/* Only an idle writer's time counts. On a slow disk, lazy writes would otherwise get a sync of
 * their own just before the next urgent write arrives. */
static void
on_lazy_timer(void *queue)
{
    struct wal *wal = BASE_CONTAINER_OF(queue, struct wal, queue);
    if (list_is_empty(&wal->writer.wake.waiters))
        return;
    wal->queue.lazy_due = true;
    skein_wake_one(&wal->writer.wake);
}

void
wal_queue_init(struct wal_queue *queue, uint64_t segment_bytes)
{
    *queue = (struct wal_queue){.group_count_max = wal_groups_max(segment_bytes)};
    list_init(&queue->waiting);
    skein_timer_init(&queue->lazy_timer, on_lazy_timer, queue);
    list_init(&queue->encoded);
    list_init(&queue->compacts);
}

/* ---- submitting ---- */

int
wal_submit(struct wal *wal, struct wal_write *write)
{
    skein_assert(wal->magic == WAL_MAGIC);
    skein_assert(write->group < WAL_GROUPS_MAX);
    if (wal->latched)
        return -SKEIN_ELATCHED;
    if (wal->closing)
        return -SKEIN_ECLOSED;
    uint64_t bytes = wal_frame_bytes(write);
    if (wal->queue.bytes > 0 &&
        (wal->queue.bytes + bytes > wal->options.queue_bytes_max || buggify("wal.short_queue"))) {
        sometimes("wal.queue_full");
        /* Lazy writes must not keep the room: a leader that waits for it loses its followers. */
        wal->queue.lazy_due = wal->queue.lazy_count > 0;
        skein_wake_one(&wal->writer.wake);
        return -SKEIN_EAGAIN;
    }
    struct wal_group *group = wal_groups_find(&wal->groups, write->group);
    if (!group && wal->groups.count >= wal->queue.group_count_max)
        return -SKEIN_ETOOBIG;
    if (!group)
        group = wal_groups_get(&wal->groups, write->group);
    group->queued_count++;
    wal->queue.bytes += bytes;
    wal->stats.submits++;
    write->link = (struct skein_list){0};
    list_push_back(&wal->queue.waiting, &write->link);
    if (write->sync)
        wal->queue.urgent_count++;
    else if (wal->queue.lazy_count++ == 0)
        skein_timer_arm(&wal->queue.lazy_timer, skein_coarse_now_ns() + WAL_LAZY_NS_MAX);
    if (write->linger_ns) {
        uint64_t end_ns = skein_deadline_in(write->linger_ns);
        if (wal->queue.lingering_count++ == 0 || end_ns < wal->queue.linger_end_ns)
            wal->queue.linger_end_ns = end_ns;
    }
    if (write->sync || write->linger_ns || wal->queue.lazy_count > WAL_LAZY_COUNT_MAX)
        skein_wake_one(&wal->writer.wake);
    return 0;
}

struct outcome {
    struct skein_waitq known;
    bool is_known;
    int status;
};

static void
on_outcome(struct wal_write *write, int status)
{
    struct outcome *outcome = write->owner;
    outcome->status = status;
    outcome->is_known = true;
    skein_wake_all(&outcome->known);
}

int
wal_write_now(struct wal *wal, struct wal_write write)
{
    struct outcome outcome = {0};
    int rc;
    skein_waitq_init(&outcome.known);
    write.sync = true;
    write.on_durable = on_outcome;
    write.owner = &outcome;
    skein_shield(true);
    while ((rc = wal_submit(wal, &write)) == -SKEIN_EAGAIN)
        (void)!skein_sleep(skein_deadline_in(ROOM_RETRY_NS));
    while (rc == 0 && !outcome.is_known)
        (void)!skein_wait(&outcome.known, SKEIN_NEVER);
    skein_shield(false);
    return rc < 0 ? rc : outcome.status;
}

void
wal_compact(struct wal *wal, uint32_t group_id, uint64_t index, uint64_t term)
{
    struct wal_group *group = wal_groups_find(&wal->groups, group_id);
    if (wal->latched || wal->closing || !group)
        return;
    if (index <= group->state.start_index ||
        (list_is_linked(&group->compact_link) && index <= group->compact_index))
        return;
    wal_compact_queue(wal, group, index, term);
    skein_wake_one(&wal->writer.wake);
}

void
wal_compact_queue(struct wal *wal, struct wal_group *group, uint64_t index, uint64_t term)
{
    group->compact_index = index;
    group->compact_term = term;
    if (!list_is_linked(&group->compact_link))
        list_push_back(&wal->queue.compacts, &group->compact_link);
}

/* ---- the writer fiber ---- */

static void
complete(struct wal *wal, struct skein_list *writes, int status)
{
    struct skein_list *link;
    while ((link = list_pop_front(writes)) != NULL) {
        struct wal_write *write = LIST_ENTRY(link, struct wal_write, link);
        wal->queue.bytes -= wal_frame_bytes(write);
        struct wal_group *group = wal_groups_find(&wal->groups, write->group);
        skein_assert(group && group->queued_count > 0);
        group->queued_count--;
        if (!group->known && group->queued_count == 0 && wal->latched == 0)
            wal_group_drop(wal, group);
        write->on_durable(write, status);
    }
}

void
wal_queue_on_durable(struct wal *wal)
{
    skein_assert(wal->latched == 0);
    complete(wal, &wal->queue.encoded, 0);
}

/* Fails the log permanently. After a failed write or sync the contents of the page cache and the
 * device are unknown, and a retry could report success for data that is lost. */
static void
latch(struct wal *wal, int code)
{
    skein_assert(code < 0 && wal->latched == 0);
    sometimes("wal.failed_permanently");
    wal->latched = code;
    obs_log(OBS_ERROR, "wal", "the disk failed; this log is closed permanently",
            "segment=%u cause=%s", wal->active.number, skein_error_name(code));
    complete(wal, &wal->queue.encoded, code);
    complete(wal, &wal->queue.waiting, code);
    wal->queue.urgent_count = wal->queue.lingering_count = 0;
    wal->queue.lazy_count = 0;
    wal->queue.lazy_due = false;
    skein_timer_cancel(&wal->queue.lazy_timer);
    while (list_pop_front(&wal->queue.compacts))
        ;
}

/* Writes everything in the queue, including writes that arrive while a full batch is flushed. */
static int
round_write(struct wal *wal)
{
    int rc = wal->active.rotate_due ? wal_batch_begin(wal) : 0;
    if (rc == 0 && wal_move_is_writing(&wal->mover))
        rc = wal_move_put(wal);
    if (rc == 0)
        rc = wal_starts_put(wal);
    while (rc == 0 && !list_is_empty(&wal->queue.waiting)) {
        struct wal_write *write = LIST_ENTRY(wal->queue.waiting.next, struct wal_write, link);
        rc = wal_write_put(wal, write);
        if (rc < 0)
            break;
        list_remove(&write->link);
        list_push_back(&wal->queue.encoded, &write->link);
        if (write->sync)
            wal->queue.urgent_count--;
        else
            wal->queue.lazy_count--;
        wal->queue.lingering_count -= write->linger_ns > 0;
    }
    wal->queue.lazy_due = false;
    skein_timer_cancel(&wal->queue.lazy_timer);
    return rc < 0 ? rc : wal_batch_flush(wal);
}

static bool
round_due(const struct wal *wal)
{
    if (wal->queue.lingering_count > 0 &&
        (wal->closing || skein_now_ns() >= wal->queue.linger_end_ns))
        return true;
    return wal->queue.urgent_count > wal->queue.lingering_count ||
           wal_move_is_writing(&wal->mover) || wal->active.rotate_due ||
           !list_is_empty(&wal->queue.compacts) || wal->queue.lazy_count > WAL_LAZY_COUNT_MAX ||
           (wal->queue.lazy_count > 0 && (wal->queue.lazy_due || wal->closing));
}

void
wal_writer(void *arg)
{
    struct wal *wal = arg;
    skein_shield(true);
    while (wal->latched == 0) {
        if (round_due(wal)) {
            int rc = round_write(wal);
            if (rc < 0)
                latch(wal, rc);
            continue;
        }
        skein_assert(wal_write_is_idle(wal));
        skein_assert(list_is_empty(&wal->queue.encoded) && !wal->queue.lazy_due);
        skein_assert(list_is_empty(&wal->queue.waiting) ==
                     (wal->queue.urgent_count + wal->queue.lazy_count == 0));
        skein_assert(wal->queue.lingering_count <= wal->queue.urgent_count + wal->queue.lazy_count);
        if (wal->closing)
            break;
        if (wal->queue.lazy_count > 0)
            skein_timer_arm(&wal->queue.lazy_timer, skein_deadline_in(WAL_LAZY_NS_MAX));
        bool lingers = wal->queue.lingering_count > 0;
        (void)!skein_wait(&wal->writer.wake, lingers ? wal->queue.linger_end_ns : SKEIN_NEVER);
    }
    while (!wal->closing) {
        int rc = skein_wait(&wal->writer.wake, SKEIN_NEVER);
        skein_assert(rc == 0);
    }
    wal_handle_close(&wal->active.handle);
    wal_handle_close(&wal->newest_handle);
    wal->writer.done = true;
    skein_wake_all(&wal->reached.grown);
    skein_wake_all(&wal->reached.ended);
    skein_wake_all(&wal->keeper.wake);
    skein_shield(false);
}
