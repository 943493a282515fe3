/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A split, as its seed carries it out (docs/design/0045-partitions.md):
 *
 *   1. Copy a checkpoint of the parent into a new cell of one member, which then adds the others.
 *   2. Feed the child every entry that the parent applies after that checkpoint.
 *   3. Fence the parent, and feed the child up to and including the fence.
 *   4. Commit the split in the map.
 *
 * Until step 4 the child is a disposable copy, so any trouble aborts the split.
 */
#include <stdio.h>
#include <string.h>

#include "base/mutation.h"
#include "cluster/partition/internal.h"
#include "obs/log.h"
#include "replica/control/control.h"
#include "replica/inspect.h"
#include "replica/snapshot/backup.h"
#include "replica/wire/entry.h"
#include "skein/file.h"

#define STEP_NS (3 * PARTITION_SECOND)
#define CHECKPOINT_NS (3600 * PARTITION_SECOND)
#define PAUSE_NS (10 * PARTITION_MS)
#define PIECE_BYTES ((size_t)256 << 10)
#define FEED_BYTES ((size_t)4 << 20)
/* The parent is fenced only when so little remains to be fed that the pause is short. */
#define CAUGHT_UP_BYTES ((size_t)1 << 20)

struct split {
    struct fence_tap tap;
    struct cell *parent;
    struct partition_shard *shard;
    struct replica *replica;
    struct partition child;
    struct raft_entry *tail; /* applied by the parent, and not yet fed */
    size_t tail_count, tail_capacity, tail_bytes;
    uint64_t tap_begin_index, tapped_index, copied_index, child_term;
    uint32_t child_generation;
    struct skein_waitq grown;
    bool broken;
    char why[512];
};

static int
give_up(struct split *split, int code, const char *why)
{
    if (!split->why[0])
        snprintf(split->why, sizeof split->why, "%s (%s)", why, skein_error_name(code));
    return code;
}

static void
on_entry(struct fence_tap *tap, const struct raft_entry *entry)
{
    struct split *split = BASE_CONTAINER_OF(tap, struct split, tap);
    if (entry->index != ++split->tapped_index)
        split->broken = give_up(split, -SKEIN_EAGAIN, "the seed has installed a snapshot");
    if (split->tail_bytes > split->shard->cell_options.catchup_log_bytes)
        split->broken = give_up(split, -SKEIN_ETOOBIG, "more is written than --catchup-log-bytes");
    /* The child's members may not be able to read it. */
    if (entry->type == RAFT_ENTRY_NORMAL && entry_is_word(entry->data))
        split->broken = give_up(split, -SKEIN_EAGAIN, "the parent has raised its edition");
    if (split->broken || entry->type != RAFT_ENTRY_NORMAL || entry->data.count == 0)
        return;
    skein_assert(split->tail_count == 0 || split->tail[split->tail_count - 1].index < entry->index);
    mem_grow(&split->tail, &split->tail_capacity, split->tail_count, sizeof *split->tail);
    split->tail[split->tail_count] = *entry;
    split->tail[split->tail_count++].data = bytes_ref(entry->data);
    split->tail_bytes += entry->data.count;
    skein_wake_all(&split->grown);
}

static void
drop_tail(struct split *split, size_t count)
{
    skein_assert(count <= split->tail_count);
    for (size_t i = 0; i < count; i++) {
        split->tail_bytes -= split->tail[i].data.count;
        bytes_unref(&split->tail[i].data);
    }
    split->tail_count -= count;
    skein_assert((split->tail_count == 0) == (split->tail_bytes == 0));
    if (split->tail_count)
        memmove(split->tail, split->tail + count, split->tail_count * sizeof *split->tail);
}

static bool
is_pending(const struct partition_map *map, uint32_t child)
{
    return map->split.pending && map->split.child.id == child;
}

static bool
goes_on(const struct split *split)
{
    /* The indexes differ after a snapshot, whose entries the tap has not seen. */
    return !split->broken && split->parent->replica &&
           control_figures(split->replica).applied_index == split->tapped_index &&
           is_pending(split->shard->map, split->child.id);
}

static int
copy_checkpoint(struct split *split, const char *path)
{
    struct replica_backup_file file;
    int rc = replica_backup(split->replica, skein_deadline_in(CHECKPOINT_NS), &file);
    if (rc < 0)
        return rc;
    /* Otherwise the entries between the two would be neither copied nor fed. */
    skein_assert(file.index >= split->tap_begin_index);
    uint8_t *piece = mem_alloc(PIECE_BYTES);
    int handle =
        skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    rc = handle < 0 ? handle : 0;
    for (uint64_t at = 0; at < file.bytes && rc == 0; at += PIECE_BYTES) {
        size_t count = file.bytes - at < PIECE_BYTES ? (size_t)(file.bytes - at) : PIECE_BYTES;
        ssize_t n = skein_file_pread(file.handle, piece, count, at);
        rc = n < 0 ? (int)n : (size_t)n < count ? -SKEIN_EEOF : 0;
        if (rc == 0)
            rc = goes_on(split) ? skein_file_pwrite(handle, piece, count, at, 0) : -SKEIN_ECANCELED;
    }
    if (handle >= 0)
        skein_close(handle);
    split->copied_index = file.index;
    replica_backup_close(split->replica, &file);
    mem_free(piece);
    return rc;
}

static int
found_child(struct split *split, const char *dir)
{
    struct checkpoint_info info;
    char path[4096], name[32];
    uint32_t group_count;
    snprintf(path, sizeof path, "%.4000s.copy", dir);
    snprintf(name, sizeof name, "partition-%u", split->child.id);
    struct backup_restore restore = {
        .path = path, .data_dir = dir, .cluster_name = name, .node = split->shard->node};
    int rc = partition_make_dir(split->shard->host);
    if (rc == 0)
        rc = copy_checkpoint(split, path);
    if (rc == 0)
        rc = backup_restore(&restore, &info, &group_count, split->why);
    skein_shield(true);
    (void)!skein_file_unlink(path, 0);
    skein_shield(false);
    if (rc == 0)
        split->why[0] = '\0';
    return rc < 0 ? give_up(split, rc, "cannot copy the parent") : 0;
}

/* A request is u64 term (0: any), then u32 bytes and an entry for each. The reply is u64 term, then
 * u32 generation. The term ties all feeds to one leadership, in which no entry can be lost. */
int
split_serve_feed(struct replica *replica, struct bytes request, struct wire_writer *reply,
                 uint64_t deadline_ns)
{
    struct wire_reader in = wire_reader_of(request.data, request.count);
    uint64_t term = wire_get_u64(&in), index = 0;
    if (!replica_is_leader(replica) || (term && term != control_figures(replica).term))
        return -SKEIN_EREFUSED;
    if (!replica_leads(replica))
        return -SKEIN_ENOLEADER;
    term = control_figures(replica).term;
    int rc = 0;
    while (rc == 0 && wire_left(&in) > 0) {
        uint32_t count = wire_get_u32(&in);
        const uint8_t *data = wire_get_raw(&in, count);
        if (!data)
            return -SKEIN_EPROTO;
        struct bytes entry = bytes_copy(data, count);
        while ((rc = fence_feed(replica, term, entry, &index)) == -SKEIN_EAGAIN &&
               skein_now_ns() < deadline_ns && skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
            continue;
        bytes_unref(&entry);
    }
    while (rc == 0 && control_figures(replica).applied_index < index)
        rc = skein_now_ns() < deadline_ns ? skein_sleep(skein_deadline_in(PARTITION_MS))
                                          : -SKEIN_ETIMEDOUT;
    if (rc < 0 || replica_leading_term(replica) != term)
        return -SKEIN_EUNKNOWN;
    skein_assert(control_figures(replica).applied_index >= index);
    wire_put_u64(reply, term);
    wire_put_u32(reply, fence_generation(replica));
    return 0;
}

/* The first feed carries no entries, so it can be repeated until the child has elected its seed. */
static int
feed(struct split *split)
{
    struct wire_writer out = {0};
    size_t count = 0;
    wire_put_u64(&out, split->child_term);
    for (; split->child_term && count < split->tail_count; count++) {
        const struct raft_entry *entry = &split->tail[count];
        if (count > 0 && out.count + entry->data.count > FEED_BYTES)
            break;
        if (entry->index <= split->copied_index)
            continue;
        wire_put_u32(&out, (uint32_t)entry->data.count);
        wire_put_raw(&out, entry->data.data, entry->data.count);
    }
    drop_tail(split, count);
    struct partition_call call = {
        PARTITION_FEED,
        split->child.id,
        split->shard->node,
        {.kind = REPLICA_WRITE, .command = bytes_borrow(out.data, out.count)}};
    int rc = call_one(split->shard, &call, skein_deadline_in(STEP_NS));
    wire_writer_deinit(&out);
    if (rc < 0)
        return split->child_term || rc == -SKEIN_EREFUSED
                   ? give_up(split, rc, "cannot feed the new partition")
                   : 0;
    struct wire_reader in = wire_reader_of(call.call.reply.data, call.call.reply.count);
    split->child_term = wire_get_u64(&in);
    split->child_generation = wire_get_u32(&in);
    bytes_unref(&call.call.reply);
    return 0;
}

static int
feed_until_fenced(struct split *split)
{
    uint32_t next = split->child.generation + 1;
    uint64_t fenced_until_ns = SKEIN_NEVER;
    bool is_current = false;
    while (split->child_generation < next) {
        if (!goes_on(split))
            return give_up(split, -SKEIN_ECANCELED, "it was called off");
        /* A seed that is cut off from the parent's leader would keep the keys unavailable. */
        if (skein_now_ns() >= fenced_until_ns)
            return give_up(split, -SKEIN_ETIMEDOUT, "the fence has not reached the seed");
        int rc = 0;
        bool is_ready = fenced_until_ns == SKEIN_NEVER && split->child_term &&
                        !split->shard->map->split.child.moving &&
                        split->tail_bytes < CAUGHT_UP_BYTES;
        if (is_ready && !is_current) {
            /* What the seed itself lags behind would add to the pause. */
            rc = control_catch_up(split->replica, skein_deadline_in(STEP_NS));
            is_current = true;
        } else if (is_ready) {
            fenced_until_ns = skein_deadline_in(STEP_NS);
            rc = fence_raise(split->replica, next, fenced_until_ns);
            if (mutation_on(MUTATION_LOST_TAIL) && split->tail_count > 1)
                drop_tail(split, 1);
        } else if (split->tail_count == 0 || !split->child_term) {
            rc = split->child_term ? skein_wait(&split->grown, skein_deadline_in(PAUSE_NS))
                                   : skein_sleep(skein_deadline_in(PAUSE_NS));
            rc = rc == -SKEIN_ETIMEDOUT ? 0 : rc;
        }
        if (rc < 0)
            return give_up(split, rc, "cannot fence the parent");
        if ((rc = feed(split)) < 0)
            return rc;
    }
    return 0;
}

/* A second copy would be another cluster under the child's number, so only one attempt is made,
 * even if the seed has lost its disk since the first. */
static int
edit_begin(struct partition_map *map, void *arg)
{
    const struct split *split = arg;
    if (!is_pending(map, split->child.id) || map->split.begun)
        return -SKEIN_EEXIST;
    map->split.begun = true;
    return 1;
}

static int
edit_commit(struct partition_map *map, void *arg)
{
    const struct split *split = arg;
    if (!is_pending(map, split->child.id))
        return partition_map_find(map, split->child.id) ? 0 : -SKEIN_ECANCELED;
    /* The child has all up to the fence, and the parent takes no more writes of the old map. */
    skein_assert(split->child_generation > split->child.generation);
    partition_map_commit_split(map);
    return 1;
}

static int
edit_abort(struct partition_map *map, void *arg)
{
    const struct split *split = arg;
    if (!is_pending(map, split->child.id))
        return 0;
    partition_map_abort_split(map);
    return 1;
}

static int
carry_out(struct split *split, const char *dir)
{
    struct replica *replica = split->replica;
    int rc = partition_update(split->shard, edit_begin, split, skein_deadline_in(STEP_NS));
    if (rc < 0)
        return give_up(split, rc, rc == -SKEIN_EEXIST ? "its seed has restarted" : "cannot begin");
    /* This changes nothing, but it brings the parent's log to the edition that knows fences. */
    rc = fence_raise(replica, split->child.generation, skein_deadline_in(STEP_NS));
    if (rc < 0 || (rc = fence_attach_tap(replica, &split->tap, &split->tapped_index)) < 0)
        return give_up(split, rc, "the parent is not ready");
    split->tap_begin_index = split->tapped_index;
    rc = found_child(split, dir);
    if (rc == 0)
        rc = feed_until_fenced(split);
    fence_detach_tap(replica, &split->tap);
    drop_tail(split, split->tail_count);
    if (rc == 0)
        rc = partition_update(split->shard, edit_commit, split, skein_deadline_in(STEP_NS));
    return rc < 0 ? give_up(split, rc, "cannot commit it") : 0;
}

static void
split_main(void *arg)
{
    struct split *split = arg;
    struct partition_shard *shard = split->shard;
    char *dir = partition_cell_dir(shard->host->options.replica.data_dir, split->child.id,
                                   split->child.holders[0].since);
    char quoted[600];
    int rc = carry_out(split, dir);
    obs_log(rc == 0 ? OBS_INFO : OBS_WARN, "partition", rc == 0 ? "split" : "split aborted",
            "node=%u parent=%u child=%u why=%s", shard->node, split->parent->id, split->child.id,
            obs_quote(quoted, sizeof quoted, split->why, strlen(split->why)));
    while (rc < 0 && is_pending(shard->map, split->child.id) &&
           partition_update(shard, edit_abort, split, skein_deadline_in(STEP_NS)) < 0 &&
           skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
        continue;
    /* The child's cell may have ended before the copy did. */
    if (!partition_map_find(shard->map, split->child.id) && !cell_find(shard, split->child.id) &&
        split->child_term == 0)
        cell_dir_remove(dir);
    /* If this fiber was cancelled before it could abort, the next one does. */
    if (is_pending(shard->map, split->child.id))
        split->parent->split_id = 0;
    skein_assert(split->tail_count == 0);
    mem_free(dir);
    mem_free(split->tail);
    mem_free(split);
}

void
split_follow_map(struct cell *cell)
{
    const struct partition_split *pending = &cell->shard->map->split;
    if (!pending->pending || pending->parent != cell->id || cell->split_id == pending->child.id ||
        pending->child.holders[0].node != cell->shard->node)
        return;
    struct split *split = mem_alloc(sizeof *split);
    *split = (struct split){.tap = {on_entry},
                            .parent = cell,
                            .shard = cell->shard,
                            .replica = cell->replica,
                            .child = pending->child};
    skein_waitq_init(&split->grown);
    if (skein_spawn(&cell->users, "split", split_main, split, SKEIN_STACK_LARGE) == 0)
        cell->split_id = pending->child.id;
    else
        mem_free(split);
}
