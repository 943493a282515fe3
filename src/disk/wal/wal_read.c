/* SPDX-License-Identifier: Apache-2.0 */
/* Reads entries back from the segments of an open log. */
#include "base/mem.h"
#include "base/sometimes.h"
#include "disk/wal/wal_int.h"
#include "skein/file.h"
#include "skein/error.h"

/* The reader yields to other fibers after checking this many bytes. */
#define TURN_BYTES (256u << 10)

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
    if (!group || group->held_index == index)
        return;
    wal_group_hold(group, &wal->segments, index);
    skein_wake_all(&wal->keeper.wake);
}

/* The pin of the segment that has entry @index, or NULL. Only a group with a hold can be read. */
static const struct wal_pin *
pin_of(const struct wal *wal, uint32_t group_id, uint64_t index)
{
    const struct wal_group *group = wal_groups_find(&wal->groups, group_id);
    for (size_t i = 0; group && group->held_index && i < group->pin_count; i++)
        if (group->pins[i].index_max >= index)
            return &group->pins[i];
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

int
wal_read(struct wal *wal, uint32_t group_id, uint64_t from, struct wal_group_recovery *out_run)
{
    const struct wal_pin *pin = pin_of(wal, group_id, from);
    if (!pin)
        return -SKEIN_ENOTFOUND;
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
    pin = pin_of(wal, group_id, from);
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
