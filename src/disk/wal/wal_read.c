/* SPDX-License-Identifier: Apache-2.0 */
/* Entries that the log still has, for whoever does not keep them in memory. */
#include "base/mem.h"
#include "disk/wal/wal_int.h"
#include "skein/error.h"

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
    skein_wake_all(&wal->keeper_q);
}

/* The segment in which the frame with @index begins: what was overwritten is above its index_max.
 */
static const struct wal_pin *
pin_of(const struct wal *wal, uint32_t group_id, uint64_t index)
{
    const struct wal_group *group = wal_groups_find(&wal->groups, group_id);
    for (size_t i = 0; group && group->held_index && i < group->pin_count; i++)
        if (group->pins[i].index_max >= index)
            return &group->pins[i];
    return NULL;
}

/* From @from on, as far as they follow each other. */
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
    int rc = wal_segment_feed(wal, &scan, home, chunk);
    for (uint32_t number = home + 1;
         rc == 0 && wal_frame_unfinished(&scan, home) && number <= wal->end.segment; number++)
        rc = wal_segment_feed(wal, &scan, number, chunk);
    mem_free(chunk);
    /* Let go meanwhile, its file may have been another segment's. */
    pin = pin_of(wal, group_id, from);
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
