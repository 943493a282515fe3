/* SPDX-License-Identifier: Apache-2.0 */
/* Reads entries back from the segments of an open log. */
#include "base/mem.h"
#include "base/sometimes.h"
#include "disk/wal/wal_int.h"
#include "skein/file.h"
#include "skein/error.h"

/* The reader yields to other fibers after checking this many bytes. */
#define TURN_BYTES (256u << 10)
/* A group that has not started after this many new segments may never do so. */
#define INHERITED_SEGMENTS 4u

bool
wal_frame_unfinished(const struct wal_scan *scan, uint32_t home)
{
    const struct wal_frames *frames = &scan->frames;
    return frames->home == home && (frames->in_frame || frames->scratch_count > 0);
}

int
wal_segment_feed(struct wal *wal, struct wal_scan *scan, uint32_t number, uint8_t *chunk)
{
    char path[WAL_PATH_BYTES];
    struct skein_stat stat;
    uint32_t version;
    wal_path(wal, number, "", path);
    int rc = skein_file_stat(path, &stat);
    if (rc < 0)
        return rc;
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY | SKEIN_FILE_DIRECT, 0);
    if (handle < 0)
        return handle;
    uint64_t offset = 0;
    bool over = false;
    bool is_last = number == wal->end.segment;
    uint64_t end = is_last ? (uint64_t)wal->end.block * WAL_BLOCK_BYTES : stat.size_bytes;
    while (rc == 0 && !over && offset < end) {
        ssize_t got = skein_file_pread(handle, chunk, WAL_READ_BYTES, offset);
        size_t count = got < 0 ? 0 : (size_t)got - (size_t)got % WAL_BLOCK_BYTES;
        if (count > end - offset)
            count = (size_t)(end - offset);
        if (got < 0)
            rc = (int)got;
        else if (wal->writer.done)
            rc = -SKEIN_ECLOSED;
        over = count == 0;
        for (size_t at = 0; at < count && rc == 0 && !over; at += WAL_BLOCK_BYTES) {
            if (at > 0 && at % TURN_BYTES == 0)
                skein_yield();
            if (offset + at == 0)
                rc = wal_scan_segment(scan, number, stat.size_bytes, chunk, &version);
            else
                rc = wal_scan_block(scan, chunk + at);
            /* A later segment is read only to complete the first segment's last frame. */
            over = scan->frames.carry_complete && scan->lowest != number && scan->batch_have == 0 &&
                   !wal_frame_unfinished(scan, scan->lowest);
        }
        offset += count;
        skein_yield();
    }
    (void)skein_close(handle);
    wal_scan_settle(scan);
    if (rc == 0 && (scan->suspect == WAL_SUSPECT_BLOCK || scan->proof))
        rc = -SKEIN_ECORRUPT;
    return rc;
}

struct wanted {
    uint32_t group;
    uint64_t from, to;
};

static bool
is_wanted(void *owner, uint32_t group, uint64_t index)
{
    const struct wanted *wanted = owner;
    return group == wanted->group && index >= wanted->from && index <= wanted->to;
}

void
wal_hold(struct wal *wal, uint32_t group_id, uint64_t index)
{
    struct wal_group *group = wal_groups_find(&wal->groups, group_id);
    if (!group || (group->held_index == index && !group->is_hold_inherited))
        return;
    wal_group_hold(group, &wal->segments, index);
    skein_wake_all(&wal->keeper.wake);
}

void
wal_holds_expire(struct wal *wal)
{
    if (wal->active.number != wal->active.first_number + INHERITED_SEGMENTS)
        return;
    for (size_t i = 0; i < wal->groups.count; i++)
        if (wal->groups.items[i]->is_hold_inherited)
            wal_group_hold(wal->groups.items[i], &wal->segments, 0);
}

/* The bytes of @pin's entries above @index, if all have the same size. */
static uint64_t
bytes_above(const struct wal_pin *pin, uint64_t index)
{
    if (index < pin->index_min)
        return pin->bytes;
    return pin->bytes / (pin->index_max - pin->index_min + 1) * (pin->index_max - index);
}

struct wal_extent
wal_extent(const struct wal *wal, uint32_t group_id, uint64_t index, uint64_t start_index)
{
    const struct wal_group *group = wal_groups_find(&wal->groups, group_id);
    struct wal_extent extent = {0};
    uint32_t held_from = wal->active.number, needed_from = wal->active.number;
    for (size_t i = group ? group->pin_count : 0; i > 0; i--) {
        const struct wal_pin *pin = &group->pins[i - 1];
        if (extent.first_index == 0 || pin->index_min < extent.first_index)
            extent.first_index = pin->index_min;
        if (pin->index_max > start_index)
            needed_from = pin->segment;
        if (pin->index_max > index) {
            held_from = pin->segment;
            extent.after_bytes += bytes_above(pin, index);
        }
    }
    if (held_from < needed_from)
        extent.pinned_bytes = (needed_from - held_from) * wal->options.segment_bytes;
    return extent;
}

/* The first pin from @segment on that may have entry @index, or NULL. Only a group with a hold can
 * be read. */
static const struct wal_pin *
pin_of(const struct wal *wal, uint32_t group_id, uint64_t index, uint32_t segment)
{
    const struct wal_group *group = wal_groups_find(&wal->groups, group_id);
    if (!group || !group->held_index || index <= group->doubtful_index)
        return NULL;
    for (const struct wal_pin *pin = group->pins; pin && pin < group->pins + group->pin_count;
         pin++)
        if (pin->segment >= segment && pin->index_min <= index && index <= pin->index_max)
            return pin;
    return NULL;
}

/* Takes the consecutive entries that begin at @from, and frees the rest. */
static void
take(struct wal_group *found, uint64_t from, struct wal_group_recovery *out_run)
{
    size_t count = 0;
    while (count < found->entry_count && found->entries[count].index == from + count)
        count++;
    for (size_t i = count; i < found->entry_count; i++)
        bytes_unref(&found->entries[i].data);
    *out_run = (struct wal_group_recovery){
        .group = found->id, .entries = found->entries, .entry_count = count};
    found->entries = NULL;
    found->entry_count = found->entry_capacity = 0;
}

static int
read_pinned(struct wal *wal, uint32_t group_id, const struct wal_pin *pin, uint64_t from,
            struct wal_group_recovery *out_run)
{
    struct wanted wanted = {group_id, from, pin->index_max};
    uint32_t home = pin->segment;
    struct wal_scan scan;
    wal_scan_init(&scan, &wal->options.identity);
    scan.frames.keep = is_wanted;
    scan.frames.keep_owner = &wanted;
    uint8_t *chunk = mem_alloc_aligned(WAL_BLOCK_BYTES, WAL_READ_BYTES);
    buggify_pause("snapshot.before_tail_read");
    int rc = wal_segment_feed(wal, &scan, home, chunk);
    for (uint32_t number = home + 1;
         rc == 0 && wal_frame_unfinished(&scan, home) && number <= wal->end.segment; number++)
        rc = wal_segment_feed(wal, &scan, number, chunk);
    mem_free(chunk);
    /* If the pin was released during the read, the file may have been recycled. */
    pin = pin_of(wal, group_id, from, home);
    sometimes_if(!pin, "wal.unpinned_while_read");
    struct wal_group *found = wal_groups_find(&scan.groups, group_id);
    if (rc == 0 && (!pin || pin->segment != home || !found))
        rc = -SKEIN_ENOTFOUND;
    if (rc == 0)
        take(found, from, out_run);
    if (rc == 0 && out_run->entry_count == 0) {
        wal_group_recovery_deinit(out_run);
        rc = -SKEIN_ENOTFOUND;
    }
    wal_scan_deinit(&scan);
    return rc;
}

/* Moves leave gaps in a segment's range of entries, so a later segment may have the entry. */
int
wal_read(struct wal *wal, uint32_t group_id, uint64_t from, struct wal_group_recovery *out_run)
{
    int rc = -SKEIN_ENOTFOUND;
    for (uint32_t segment = 0; rc == -SKEIN_ENOTFOUND;) {
        const struct wal_pin *pin = pin_of(wal, group_id, from, segment);
        if (!pin)
            break;
        segment = pin->segment + 1;
        rc = read_pinned(wal, group_id, pin, from, out_run);
    }
    return rc;
}
