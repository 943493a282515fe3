/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encodes frames into batches of blocks, and writes each batch with one durable write.
 *
 * Invariants:
 * - A batch is written only after the previous batch is durable, and it begins in a new block. So a
 *   crash can tear only the last batch, and a later batch proves that all earlier ones were
 *   durable.
 * - Every segment begins with a carry, so recovery can start from any segment.
 * - A frame pins its segment when it is encoded, but releases older pins only when it is durable.
 *   So the keeper never removes entries that recovery would need.
 *
 * A crash during a batch leaves a torn tail. A crash between two batches of a long frame leaves an
 * incomplete frame. Recovery drops both, and neither was acknowledged.
 */
#include <string.h>

#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "disk/wal/wal_int.h"
#include "skein/error.h"
#include "skein/shard.h"

/* How a frame changes its group's pins once it is durable. */
struct wal_effect {
    struct wal_group *group;
    uint32_t home;        /* the segment in which the frame begins */
    uint64_t first;       /* it overwrites the entries from this index on; 0: it has no entries */
    uint64_t start_index; /* the new log start; 0: unchanged */
    uint32_t emptied;     /* the segment out of which the group's entries were moved; 0: none */
    bool restart;         /* a snapshot replaces all entries in earlier segments */
    bool forget;
};

static int put(struct wal *wal, const void *data, size_t count);
static int room(struct wal *wal);

void
wal_batch_init(struct wal_batch *batch, uint64_t segment_bytes)
{
    *batch = (struct wal_batch){.buffer_blocks = (uint32_t)(segment_bytes / WAL_BLOCK_BYTES)};
    if (batch->buffer_blocks > WAL_BATCH_BLOCKS_MAX)
        batch->buffer_blocks = WAL_BATCH_BLOCKS_MAX;
    batch->buffer = mem_alloc_contiguous((size_t)batch->buffer_blocks * WAL_BLOCK_BYTES);
}

void
wal_batch_deinit(struct wal_batch *batch)
{
    mem_free(batch->effects);
    mem_free(batch->buffer);
}

bool
wal_write_is_idle(const struct wal *wal)
{
    const struct wal_group *group = wal->frame.group;
    skein_assert(!group || wal_groups_find(&wal->groups, group->id) == group);
    return wal->batch.block_count == 0 && wal->frame.left_bytes == 0 && !wal->batch.carry_ends &&
           wal->batch.effect_count == 0;
}

bool
wal_write_has_left(const struct wal *wal, uint32_t segment)
{
    return wal->carried > segment && (wal->frame.left_bytes == 0 || wal->frame.home > segment);
}

void
wal_group_drop(struct wal *wal, struct wal_group *group)
{
    if (wal->frame.group == group)
        wal->frame.group = NULL;
    list_remove(&group->compact_link);
    wal_groups_remove(&wal->groups, group);
}

static int
frame_begin(struct wal *wal, struct wal_group *group, uint64_t bytes)
{
    skein_assert(wal->frame.left_bytes == 0);
    int rc = room(wal);
    if (rc < 0)
        return rc;
    /* The first byte goes into this batch, so the frame's home is the active segment. */
    skein_assert(wal->batch.block_count > 0 && wal->batch.payload_bytes < WAL_PAYLOAD_BYTES);
    wal->frame.group = group;
    wal->frame.after = wal_group_summary(group);
    wal->frame.left_bytes = bytes;
    wal->frame.home = wal->active.number;
    if (wal->totals.writer_count == 0 || wal->totals.last_group != group->id)
        wal->totals.writer_count += wal->totals.writer_count < 2;
    wal->totals.last_group = group->id;
    return 0;
}

void
wal_raise_bounds(struct wal *wal, const struct wal_summary *summary)
{
    if (wal->totals.term_max < summary->state.hard_state.term)
        wal->totals.term_max = summary->state.hard_state.term;
    if (wal->totals.term_max < summary->last_term)
        wal->totals.term_max = summary->last_term;
    if (wal->totals.index_max < summary->last_index)
        wal->totals.index_max = summary->last_index;
}

static void
effect_add(struct wal *wal, const struct wal_effect *effect)
{
    mem_grow(&wal->batch.effects, &wal->batch.effect_capacity, wal->batch.effect_count,
             sizeof(*wal->batch.effects));
    wal->batch.effects[wal->batch.effect_count++] = *effect;
}

/* Updates the group once the frame's last byte is encoded, and queues the frame's @effect. */
static void
frame_end(struct wal *wal, struct wal_effect effect)
{
    struct wal_group *group = wal->frame.group;
    skein_assert(wal->frame.left_bytes == 0);
    wal->totals.known_count += !effect.forget;
    wal->totals.known_count -= group->known;
    group->known = !effect.forget;
    group->state = wal->frame.after.state;
    group->last_index = wal->frame.after.last_index;
    group->last_term = wal->frame.after.last_term;
    group->forgetting = effect.forget;
    effect.group = group;
    effect.home = wal->frame.home;
    effect_add(wal, &effect);
}

static void
after_write(struct wal *wal, const struct wal_write *write)
{
    struct wal_summary *after = &wal->frame.after;
    if (write->forget)
        *after = (struct wal_summary){.group = write->group};
    if (write->hard_state)
        after->state.hard_state = *write->hard_state;
    if (write->snapshot) {
        after->state.start_index = after->last_index = write->snapshot->index;
        after->state.start_term = after->last_term = write->snapshot->term;
    }
    if (write->entry_count > 0) {
        after->last_index = write->entries[write->entry_count - 1].index;
        after->last_term = write->entries[write->entry_count - 1].term;
    }
    wal_raise_bounds(wal, after);
}

static int
frame_put(struct wal *wal, const uint8_t frame_head[WAL_FRAME_HEAD_BYTES],
          const struct wal_write *write, uint64_t bytes)
{
    uint8_t head[WAL_ENTRY_HEAD_BYTES];
    if (write->entry_count > 0)
        wal_group_pin(wal->frame.group, &wal->segments, wal->frame.home, write->entries[0].index,
                      write->entries[write->entry_count - 1].index, bytes);
    int rc = put(wal, frame_head, WAL_FRAME_HEAD_BYTES);
    for (size_t i = 0; i < write->entry_count && rc == 0; i++) {
        wal_entry_head(head, &write->entries[i]);
        rc = put(wal, head, WAL_ENTRY_HEAD_BYTES);
        if (rc == 0)
            rc = put(wal, write->entries[i].data.data, write->entries[i].data.count);
    }
    return rc;
}

int
wal_moved_put(struct wal *wal, struct wal_group *group, const struct raft_entry *entries,
              size_t count, uint64_t *out_bytes)
{
    uint8_t head[WAL_FRAME_HEAD_BYTES];
    struct wal_write moved = {.group = group->id, .entries = entries, .entry_count = count};
    *out_bytes = wal_frame_bytes(&moved);
    int rc = frame_begin(wal, group, *out_bytes);
    if (rc < 0)
        return rc;
    wal_frame_moved_head(head, &moved);
    rc = frame_put(wal, head, &moved, *out_bytes);
    if (rc == 0)
        frame_end(wal, (struct wal_effect){0});
    return rc;
}

void
wal_unpin_put(struct wal *wal, struct wal_group *group, uint32_t segment)
{
    effect_add(wal, &(struct wal_effect){.group = group, .emptied = segment});
}

int
wal_write_put(struct wal *wal, struct wal_write *write)
{
    uint8_t head[WAL_FRAME_HEAD_BYTES];
    struct wal_group *group = wal_groups_find(&wal->groups, write->group);
    uint64_t bytes = wal_frame_bytes(write);
    /* If an earlier frame of this batch deletes the group, flush the batch first. The deletion
     * releases all the group's pins once it is durable, and would otherwise release this write's
     * pin too. */
    int rc = group->forgetting ? wal_batch_flush(wal) : 0;
    skein_assert(rc < 0 || !group->forgetting);
    if (rc == 0)
        rc = frame_begin(wal, group, bytes);
    if (rc < 0)
        return rc;
    after_write(wal, write);
    wal_frame_head(head, write);
    rc = frame_put(wal, head, write, bytes);
    if (rc < 0)
        return rc;
    frame_end(wal, (struct wal_effect){.first = write->entry_count ? write->entries[0].index : 0,
                                       .start_index = write->snapshot ? write->snapshot->index : 0,
                                       .restart = write->snapshot != NULL,
                                       .forget = write->forget});
    return 0;
}

int
wal_starts_put(struct wal *wal)
{
    uint8_t head[WAL_FRAME_HEAD_BYTES];
    struct skein_list *link;
    int rc = 0;
    while (rc == 0 && (link = list_pop_front(&wal->queue.compacts)) != NULL) {
        struct wal_group *group = LIST_ENTRY(link, struct wal_group, compact_link);
        if (group->compact_index <= group->state.start_index || group->forgetting)
            continue;
        rc = frame_begin(wal, group, sizeof(head));
        if (rc < 0)
            return rc;
        wal->frame.after.state.start_index = group->compact_index;
        wal->frame.after.state.start_term = group->compact_term;
        /* A log start may lie past the last entry, and then counts as the group's last index. */
        wal_raise_bounds(wal, &(struct wal_summary){.last_index = group->compact_index,
                                                    .last_term = group->compact_term});
        wal_frame_start_head(head, group->id, group->compact_index, group->compact_term);
        rc = put(wal, head, sizeof(head));
        if (rc == 0)
            frame_end(wal, (struct wal_effect){.start_index = wal->frame.after.state.start_index});
    }
    return rc;
}

static uint8_t *
block_at(struct wal *wal, uint32_t number)
{
    return wal->batch.buffer + (size_t)number * WAL_BLOCK_BYTES;
}

static void
batch_start(struct wal *wal)
{
    uint32_t left = wal->active.block_count - wal->active.next_block;
    skein_assert(!wal->batch.carry_ends);
    wal->batch.block_count_max = left < wal->batch.buffer_blocks ? left : wal->batch.buffer_blocks;
    wal->batch.block_count = 1;
    wal->batch.payload_bytes = 0;
    wal->batch.carry_blocks = 0;
}

/* Encodes the carry at the start of a segment, in as many batches as it needs. Frames continue in
 * the next block. A crash before the carry is complete is safe, because no older segment is removed
 * until `carried` advances. */
static int
carry_put(struct wal *wal)
{
    struct wal_carry carry = {.continuing_bytes = wal->frame.left_bytes};
    if (wal->frame.left_bytes > 0) {
        sometimes("wal.frame_spans_segments");
        carry.after = wal->frame.after;
    }
    size_t bytes = wal_carry_bytes(&wal->groups);
    uint8_t *encoded = mem_alloc(bytes);
    wal_carry_encode(encoded, &carry, &wal->groups);
    int rc = 0;
    for (size_t at = 0; at < bytes && rc == 0;) {
        size_t left = bytes - at;
        size_t take = left < WAL_PAYLOAD_BYTES ? left : WAL_PAYLOAD_BYTES;
        memcpy(block_at(wal, wal->batch.block_count - 1) + WAL_BLOCK_HEAD_BYTES, encoded + at,
               take);
        at += take;
        wal->batch.carry_blocks = wal->batch.block_count;
        wal->batch.carry_last_bytes = (uint32_t)take;
        wal->batch.carry_ends = at == bytes;
        if (at < bytes && wal->batch.block_count == wal->batch.block_count_max) {
            rc = wal_batch_flush(wal);
            batch_start(wal);
        } else if (at < bytes) {
            wal->batch.block_count++;
        }
    }
    wal->batch.payload_bytes = WAL_PAYLOAD_BYTES;
    mem_free(encoded);
    return rc;
}

int
wal_batch_begin(struct wal *wal)
{
    skein_assert(wal->batch.block_count == 0);
    if (wal->active.number == 0 || wal->active.next_block == wal->active.block_count ||
        wal->active.rotate_due) {
        int rc = wal_segment_advance(wal);
        if (rc < 0)
            return rc;
    }
    batch_start(wal);
    if (wal->active.next_block > 1)
        return 0;
    wal->totals.writer_count = wal->frame.left_bytes > 0;
    return carry_put(wal);
}

/* Ensures that the last block of the batch has room for at least one byte. */
static int
room(struct wal *wal)
{
    while (wal->batch.block_count == 0 || wal->batch.payload_bytes == WAL_PAYLOAD_BYTES) {
        int rc = 0;
        if (wal->batch.block_count == 0) {
            rc = wal_batch_begin(wal);
        } else if (wal->batch.block_count == wal->batch.block_count_max) {
            rc = wal_batch_flush(wal);
        } else {
            wal->batch.block_count++;
            wal->batch.payload_bytes = 0;
        }
        if (rc < 0)
            return rc;
    }
    return 0;
}

static int
put(struct wal *wal, const void *data, size_t count)
{
    const uint8_t *from = data;
    while (count > 0) {
        int rc = room(wal);
        if (rc < 0)
            return rc;
        size_t free_bytes = WAL_PAYLOAD_BYTES - wal->batch.payload_bytes;
        size_t take = count < free_bytes ? count : free_bytes;
        memcpy(block_at(wal, wal->batch.block_count - 1) + WAL_BLOCK_HEAD_BYTES +
                   wal->batch.payload_bytes,
               from, take);
        wal->batch.payload_bytes += (uint32_t)take;
        wal->frame.left_bytes -= take;
        from += take;
        count -= take;
    }
    return 0;
}

static struct wal_summary
batch_summary(const struct wal *wal)
{
    struct wal_summary summary = {0};
    if (wal->frame.left_bytes > 0)
        summary = wal->frame.after;
    else if (wal->frame.group)
        summary = wal_group_summary(wal->frame.group);
    else if (wal->groups.count > 0)
        summary = wal_group_summary(wal->groups.items[0]);
    bool is_new_group = wal->frame.left_bytes > 0 && !wal->frame.group->known;
    summary.group_count = (uint32_t)wal->totals.known_count + is_new_group;
    summary.alone = wal->totals.writer_count < 2;
    summary.term_max = wal->totals.term_max;
    summary.index_max = wal->totals.index_max;
    return summary;
}

static void
batch_seal(struct wal *wal)
{
    struct wal_summary summary = batch_summary(wal);
    for (uint32_t i = 0; i < wal->batch.block_count; i++) {
        bool carry = i < wal->batch.carry_blocks;
        uint32_t bytes = WAL_PAYLOAD_BYTES;
        if (i + 1 == wal->batch.carry_blocks)
            bytes = wal->batch.carry_last_bytes;
        else if (i + 1 == wal->batch.block_count)
            bytes = wal->batch.payload_bytes;
        struct wal_block block = {
            .kind = carry ? WAL_BLOCK_CARRY : WAL_BLOCK_DATA,
            .payload_bytes = (uint16_t)bytes,
            .generation = wal->active.generation,
            .at = {wal->active.number, wal->active.next_block + i},
            .synced = wal->end,
            .batch = wal->batch.number,
            .number = (uint16_t)i,
            .count = (uint16_t)wal->batch.block_count,
            .summary = summary,
        };
        wal_block_seal(block_at(wal, i), &block);
    }
}

/* Releases the pins that the now durable frames have made obsolete, and wakes the keeper. */
static void
effects_apply(struct wal *wal)
{
    bool freed = wal->batch.carry_ends;
    for (size_t i = 0; i < wal->batch.effect_count; i++) {
        const struct wal_effect *effect = &wal->batch.effects[i];
        struct wal_group *group = effect->group;
        if (effect->forget) {
            wal_group_unpin_before(group, &wal->segments, UINT32_MAX);
            group->forgetting = false;
            group->doubtful_index = group->held_index = 0;
        }
        if (effect->emptied > 0)
            wal_group_unpin_segment(group, &wal->segments, effect->emptied);
        if (effect->restart)
            wal_group_unpin_before(group, &wal->segments, effect->home);
        if (effect->first > 0)
            wal_group_overwrite(group, effect->home, effect->first);
        if (effect->start_index > 0)
            wal_group_unpin_start(group, &wal->segments, effect->start_index);
        freed = freed || effect->forget || effect->restart || effect->start_index > 0 ||
                effect->emptied > 0;
    }
    wal->batch.effect_count = 0;
    if (wal->batch.carry_ends)
        wal->carried = wal->active.number;
    wal->batch.carry_ends = false;
    if (freed)
        skein_wake_all(&wal->keeper.wake);
}

int
wal_batch_flush(struct wal *wal)
{
    if (wal->batch.block_count == 0) {
        effects_apply(wal); /* moving entries may release a pin without writing a frame */
        return 0;
    }
    skein_assert(wal->active.next_block + wal->batch.block_count <= wal->active.block_count);
    skein_assert(wal->end.segment < wal->active.number || wal->end.block == wal->active.next_block);
    batch_seal(wal);
    uint64_t bytes = (uint64_t)wal->batch.block_count * WAL_BLOCK_BYTES;
    uint64_t offset = (uint64_t)wal->active.next_block * WAL_BLOCK_BYTES;
    uint32_t flags = mutation_on(MUTATION_SKIP_SYNC) ? 0 : SKEIN_FILE_DSYNC;
    uint64_t begun_ns = skein_now_ns();
    int rc = skein_file_pwrite(wal->active.handle, wal->batch.buffer, bytes, offset, flags);
    if (rc < 0 && !mutation_on(MUTATION_SYNC_FAILURE_HIDDEN))
        return rc;
    wal->active.next_block += wal->batch.block_count;
    wal->batch.block_count = 0;
    wal->end = (struct wal_position){wal->active.number, wal->active.next_block};
    wal->batch.number++;
    wal->stats.writes++;
    wal->stats.write_bytes += bytes;
    uint64_t now_ns = skein_now_ns();
    sync_meter_record(&wal->sync_meter, bytes, now_ns - begun_ns, now_ns);
    if (wal->sync_latency)
        skein_histogram_record(wal->sync_latency, now_ns - begun_ns);
    effects_apply(wal);
    wal_queue_on_durable(wal);
    skein_wake_all(&wal->reached.grown);
    return 0;
}

struct sync_speed
wal_sync_speed(const struct wal *wal)
{
    return sync_meter_read(&wal->sync_meter, skein_now_ns());
}
