/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Invariants:
 * - Only the segments of earlier processes are read. Nothing writes to those (wal.c).
 * - The reader pins its segment, and segments are removed oldest first. So a checkpoint or a
 *   snapshot cannot recycle a file that is still to be read.
 * - Every block is checked again. The scan accepts no batch after a corrupt one, so the entries
 * that are returned have no gap.
 */
#include "disk/wal/wal_reload.h"

#include <stdio.h>

#include "base/amount.h"
#include "base/mem.h"
#include "disk/explain.h"
#include "disk/read_ahead.h"
#include "disk/wal/wal_int.h"
#include "skein/error.h"
#include "skein/file.h"

#define CHUNK_BYTES (256u << 10)

struct wal_reload {
    struct wal *wal;
    uint32_t group;
    uint64_t index;  /* the first entry that is wanted */
    uint32_t number; /* the segment that is pinned, and is read next */
    int handle;      /* of that segment; negative until it is open */
    struct read_ahead *ahead;
    uint64_t offset, file_bytes;
    struct wal_scan scan;
    uint8_t *chunk;
};

static bool
is_wanted(void *owner, uint32_t group, uint64_t index)
{
    const struct wal_reload *reload = owner;
    return group == reload->group && index >= reload->index;
}

static struct wal_segment *
pinned_segment(const struct wal_reload *reload)
{
    const struct wal_segments *segments = &reload->wal->segments;
    size_t place = reload->number - segments->items[0].number;
    skein_assert(place < segments->count);
    return &segments->items[place];
}

struct wal_reload *
wal_reload_open(struct wal *wal, uint32_t group_id, uint64_t index)
{
    const struct wal_group *group = wal_groups_find(&wal->groups, group_id);
    size_t at = 0;
    skein_assert(group);
    while (at < group->pin_count && group->pins[at].index_max < index)
        at++;
    skein_assert(at < group->pin_count);
    struct wal_reload *reload = mem_alloc(sizeof *reload);
    *reload = (struct wal_reload){.wal = wal,
                                  .group = group_id,
                                  .index = index,
                                  .number = group->pins[at].segment,
                                  .handle = -1,
                                  .chunk = mem_alloc_aligned(WAL_BLOCK_BYTES, CHUNK_BYTES)};
    wal_scan_init(&reload->scan, &wal->options.identity);
    reload->scan.frames.keep = is_wanted;
    reload->scan.frames.keep_owner = reload;
    pinned_segment(reload)->pin_count++;
    return reload;
}

static int
enter_segment(struct wal_reload *reload)
{
    char path[WAL_PATH_BYTES];
    struct skein_stat stat;
    wal_path(reload->wal, reload->number, "", path);
    int rc = skein_file_stat(path, &stat);
    if (rc == 0)
        rc = skein_file_open(path, SKEIN_FILE_RDONLY | SKEIN_FILE_DIRECT, 0);
    if (rc < 0)
        return rc;
    reload->handle = rc;
    reload->ahead = read_ahead_open(rc, 0);
    reload->offset = 0;
    reload->file_bytes = stat.size_bytes;
    return 0;
}

static void
leave_segment(struct wal_reload *reload)
{
    read_ahead_close(reload->ahead);
    reload->ahead = NULL;
    wal_handle_close(&reload->handle);
    pinned_segment(reload)->pin_count--;
    skein_wake_all(&reload->wal->keeper.wake);
}

static int
next_segment(struct wal_reload *reload)
{
    /* An entry is still missing if this segment did not continue the log, or was its last. */
    if (reload->scan.end.segment != reload->number ||
        reload->number + 1 >= reload->wal->active.first_number)
        return -SKEIN_ECORRUPT;
    leave_segment(reload);
    reload->number++;
    pinned_segment(reload)->pin_count++;
    return 0;
}

static int
scan_chunk(struct wal_reload *reload, size_t bytes)
{
    const uint8_t *data;
    ssize_t got = read_ahead_view(reload->ahead, reload->chunk, bytes, &data);
    if (got < 0)
        return (int)got;
    int rc = got == 0 || got % WAL_BLOCK_BYTES != 0 ? -SKEIN_ECORRUPT : 0;
    for (ssize_t at = 0; at < got && rc == 0; at += WAL_BLOCK_BYTES) {
        if (reload->offset == 0)
            rc = wal_scan_segment(&reload->scan, reload->number, reload->file_bytes, data,
                                  &(uint32_t){0});
        else
            rc = wal_scan_block(&reload->scan, data + at);
        reload->offset += WAL_BLOCK_BYTES;
    }
    return rc;
}

static int
explain(struct wal_reload *reload, int code, char out_why[512])
{
    char path[WAL_PATH_BYTES];
    struct wal_scan *scan = &reload->scan;
    wal_path(reload->wal, reload->number, "", path);
    if (code != -SKEIN_ECORRUPT && code != -SKEIN_EFORMAT && code != -SKEIN_EIDENTITY)
        return disk_explain(code, "cannot read the log segment", path, out_why);
    /* Damage at the end of a segment may have been taken for a torn write until now. */
    wal_scan_settle(scan);
    if (scan->suspect == WAL_SUSPECT_BLOCK)
        wal_path(reload->wal, scan->suspect_at.segment, "", path);
    snprintf(out_why, 512,
             "the log segment %.300s was intact at the start, but is now damaged; check the disk, "
             "and start the node again",
             path);
    return -SKEIN_ECORRUPT;
}

int
wal_reload_next(struct wal_reload *reload, uint64_t bytes, struct wal_group_recovery *out_run,
                char out_why[512])
{
    int rc = 0;
    if (reload->handle >= 0 && reload->offset >= reload->file_bytes)
        rc = next_segment(reload);
    if (rc == 0 && reload->handle < 0)
        rc = enter_segment(reload);
    size_t block_count = amount_max(amount_min(bytes, CHUNK_BYTES) / WAL_BLOCK_BYTES, 1);
    if (rc == 0)
        rc = scan_chunk(reload, block_count * WAL_BLOCK_BYTES);
    if (rc < 0)
        return explain(reload, rc, out_why);
    *out_run = (struct wal_group_recovery){.group = reload->group};
    struct wal_group *found = wal_groups_find(&reload->scan.groups, reload->group);
    if (!found)
        return 0;
    out_run->entries = found->entries;
    out_run->entry_count = found->entry_count;
    found->entries = NULL;
    found->entry_count = found->entry_capacity = 0;
    return 0;
}

void
wal_reload_close(struct wal_reload *reload)
{
    leave_segment(reload);
    wal_scan_deinit(&reload->scan);
    mem_free(reload->chunk);
    mem_free(reload);
}
