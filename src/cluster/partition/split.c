/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A split, as its source replica performs it (docs/design/0045-partitions.md). The source is the
 * replica of the parent on the node that is the first holder of the child.
 *
 *   CLAIMING -> COPYING -> ELECTING -> CATCHING_UP -> FENCING -> DRAINING -> COMMITTING -> DONE
 *
 * A failure in any state aborts the split. The state is not stored, so a source that has crashed
 * never resumes: it finds the split claimed and aborts it, unless the planner already has. Commit
 * and abort are both a compare-and-swap of the map, so exactly one of them happens. The comment on
 * each step says what a crash in it leaves behind.
 */
#include <stdio.h>
#include <string.h>

#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "cluster/partition/internal.h"
#include "core/backoff.h"
#include "obs/log.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/snapshot/backup.h"
#include "replica/wire/entry.h"
#include "skein/file.h"

#define STEP_NS (3 * PARTITION_SECOND)
#define PAUSE_NS (10 * PARTITION_MS)
#define PIECE_BYTES ((size_t)256 << 10)
#define REPLAY_BYTES ((size_t)4 << 20)
/* The parent is fenced only when so little remains to be fed that the pause is short. */
#define CAUGHT_UP_BYTES ((size_t)1 << 20)

enum split_state {
    SPLIT_CLAIMING,    /* the map records that this process does the work */
    SPLIT_COPYING,     /* a checkpoint of the parent becomes a Raft cluster of one member */
    SPLIT_ELECTING,    /* the child is opened, and elects the source */
    SPLIT_CATCHING_UP, /* it is fed what the parent applies, and adds its other members */
    SPLIT_FENCING,     /* the parent stops serving the old map; requests wait from here on */
    SPLIT_DRAINING,    /* the child is fed the rest, up to and including the fence */
    SPLIT_COMMITTING,  /* the map gives the child its keys */
    SPLIT_DONE
};

struct split {
    enum split_state state;
    struct fence_tap tap;
    struct part_replica *parent;
    struct partition_shard *shard;
    struct replica *replica;
    struct partition child;  /* as the map had it when the split began */
    char *dir;               /* the child's data directory */
    struct raft_entry *tail; /* applied by the parent, and not yet fed */
    size_t tail_count, tail_capacity, tail_bytes;
    struct skein_waitq grown;
    bool is_tapped;
    bool broken; /* the tail lacks an entry */
    /* Of the parent's log: the last entries before the tap, seen by it, and in the checkpoint. */
    uint64_t tap_begin_index, tapped_index, copied_index;
    uint64_t child_term;       /* the term in which the source leads the child; set by ELECTING */
    uint32_t child_generation; /* from the child's reply to the last batch */
    uint64_t fenced_until_ns;  /* set by FENCING: by then the child must have the fence */
    char why[512];

    struct progress_task task;
    const char *phase; /* as the restore has last reported it */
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
    sometimes_if(entry->index != split->tapped_index + 1, "split.source_installed_snapshot");
    if (entry->index != ++split->tapped_index)
        split->broken = give_up(split, -SKEIN_EAGAIN, "the source has installed a snapshot");
    if (split->tail_bytes > split->shard->part_replica_options.catchup_log_bytes)
        split->broken = give_up(split, -SKEIN_ETOOBIG, "more is written than --catchup-log-bytes");
    /* The child's members may be too old for the edition that this entry announces. */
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
    skein_assert(split->tail_count == 0 || split->tail[0].data.count > 0);
}

static bool
is_pending(const struct partition_map *map, uint32_t child)
{
    return map->split.pending && map->split.child.id == child;
}

static bool
goes_on(const struct split *split)
{
    /* If the parent has installed a snapshot, its applied index has jumped past entries that were
     * never copied to the tail, so the child cannot catch up. */
    return !split->broken && split->parent->replica &&
           control_figures(split->replica).applied_index == split->tapped_index &&
           is_pending(split->shard->map, split->child.id);
}

static int
await_checkpoint(struct split *split, struct replica_backup_file *out_file)
{
    struct replica *replica = split->replica;
    struct progress_watch watch = progress_watch_begin(replica_progress(replica), PROGRESS_SAVING);
    const struct control_figures before = control_figures(replica);
    int rc;
    progress_phase(&split->task, "waiting for a checkpoint", 0);
    do
        rc = replica_backup_since(replica, before.applied_index, skein_deadline_in(STEP_NS),
                                  out_file);
    while (rc == -SKEIN_ETIMEDOUT && goes_on(split) && !progress_has_stalled(&watch) &&
           control_figures(replica).checkpoint_failure_count <=
               before.checkpoint_failure_count + PROGRESS_RESTART_COUNT_MAX);
    return rc;
}

static void
on_restored(void *arg, const char *what, uint64_t done_bytes, uint64_t all_bytes)
{
    struct split *split = arg;
    if (what != split->phase)
        progress_phase(&split->task, split->phase = what, all_bytes);
    progress_reach(&split->task, done_bytes);
}

static int
copy_checkpoint(struct split *split, const char *path)
{
    struct replica_backup_file file;
    int rc = await_checkpoint(split, &file);
    if (rc < 0)
        return rc;
    /* Otherwise the entries between the two would be neither copied nor fed. */
    skein_assert(file.index >= split->tap_begin_index);
    progress_phase(&split->task, "copying", file.bytes);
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
        progress_add(&split->task, count);
    }
    if (handle >= 0)
        skein_close(handle);
    split->copied_index = file.index;
    replica_backup_close(split->replica, &file);
    mem_free(piece);
    return rc;
}

/* A request is u64 term (0: any), then u32 bytes and an entry for each. The reply is u64 term, then
 * u32 generation. The term ties all batches to one leadership, in which no entry can be lost. */
int
split_serve_replay(struct replica *replica, struct bytes request, struct wire_writer *reply,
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
        struct bytes entry = count < SPARE_LARGE_BYTES
                                 ? bytes_copy(data, count)
                                 : bytes_slice(request, (size_t)(data - request.data), count);
        while ((rc = fence_replay(replica, term, entry, &index)) == -SKEIN_EAGAIN &&
               skein_now_ns() < deadline_ns && skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
            continue;
        bytes_unref(&entry);
    }
    while (rc == 0 && control_figures(replica).applied_index < index)
        rc = skein_now_ns() < deadline_ns ? skein_sleep(skein_deadline_in(PARTITION_MS))
                                          : -SKEIN_ETIMEDOUT;
    if (rc < 0 || replica_leading_term(replica) != term) {
        sometimes("split.child_deposed_during_feed");
        return -SKEIN_EUNKNOWN;
    }
    skein_assert(control_figures(replica).applied_index >= index);
    wire_put_u64(reply, term);
    wire_put_u32(reply, fence_generation(replica));
    return 0;
}

/* The first replay carries no entries, so it can be repeated until the child has elected its
 * source.
 */
static int
replay(struct split *split)
{
    struct wire_writer out = {0};
    size_t count = 0;
    skein_assert(split->is_tapped && (split->child_term == 0) == (split->state == SPLIT_ELECTING));
    wire_put_u64(&out, split->child_term);
    for (; split->state != SPLIT_ELECTING && count < split->tail_count; count++) {
        const struct raft_entry *entry = &split->tail[count];
        if (count > 0 && out.count + entry->data.count > REPLAY_BYTES)
            break;
        if (entry->index <= split->copied_index)
            continue;
        if (!spare_reserve(&out, entry->data.count)) {
            wire_writer_deinit(&out);
            return give_up(split, -SKEIN_ENOMEM, "there is no memory to copy a large entry");
        }
        wire_put_u32(&out, (uint32_t)entry->data.count);
        wire_put_raw(&out, entry->data.data, entry->data.count);
    }
    drop_tail(split, count);
    struct partition_call call = {
        PARTITION_REPLAY,
        split->child.id,
        split->shard->node,
        {.kind = REPLICA_WRITE, .command = bytes_borrow(out.data, out.count)}};
    int rc = call_one(split->shard, &call, skein_deadline_in(STEP_NS));
    wire_writer_deinit(&out);
    if (rc < 0)
        return split->state != SPLIT_ELECTING || rc == -SKEIN_EREFUSED
                   ? give_up(split, rc, "cannot replay entries to the new partition")
                   : 0;
    struct wire_reader in = wire_reader_of(call.call.reply.data, call.call.reply.count);
    split->child_term = wire_get_u64(&in);
    split->child_generation = wire_get_u32(&in);
    bytes_unref(&call.call.reply);
    return 0;
}

static int
replay_until(struct split *split, bool (*is_done)(const struct split *split))
{
    int rc = 0;
    for (uint64_t begun_ns = skein_now_ns(); rc == 0 && !is_done(split);) {
        uint64_t until_ns = skein_deadline_in(backoff_since(begun_ns, PARTITION_MS, PAUSE_NS));
        if (!goes_on(split))
            return give_up(split, -SKEIN_ECANCELED, "it was called off");
        /* A source that is cut off from the parent's leader would keep the keys unavailable. */
        if (split->state == SPLIT_DRAINING && skein_now_ns() >= split->fenced_until_ns) {
            sometimes("split.fence_late");
            return give_up(split, -SKEIN_ETIMEDOUT, "the fence has not reached the source");
        }
        if (split->state == SPLIT_ELECTING)
            rc = skein_sleep(until_ns);
        else if (split->tail_count == 0)
            rc = skein_wait(&split->grown, until_ns);
        if (rc == 0 || rc == -SKEIN_ETIMEDOUT)
            rc = replay(split);
    }
    return rc;
}

static bool
leads_child(const struct split *split)
{
    return split->child_term != 0;
}

static bool
has_caught_up(const struct split *split)
{
    return goes_on(split) && !split->shard->map->split.child.moving &&
           split->tail_bytes < CAUGHT_UP_BYTES;
}

static bool
has_fence(const struct split *split)
{
    return split->child_generation > split->child.generation;
}

static void
stop_tapping(struct split *split)
{
    if (split->is_tapped)
        fence_detach_tap(split->replica, &split->tap);
    split->is_tapped = false;
    drop_tail(split, split->tail_count);
}

/* A second copy would be another cluster under the child's number, so only one attempt is made,
 * even if the source has lost its disk since the first. */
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
    if (!is_pending(map, split->child.id)) {
        sometimes("split.decided_before_commit");
        return partition_map_find(map, split->child.id) ? 0 : -SKEIN_ECANCELED;
    }
    /* The child has all up to the fence, and the parent takes no more writes of the old map. */
    skein_assert(has_fence(split));
    partition_map_commit_split(map);
    return 1;
}

static int
edit_abort(struct partition_map *map, void *arg)
{
    const uint32_t *child = arg;
    if (!is_pending(map, *child))
        return 0;
    partition_map_abort_split(map);
    return 1;
}

/* ---- the steps: each returns 0 to enter the next state, or an error to abort ---- */

/* A crash before the claim is stored has changed nothing, and the restarted source begins anew.
 * After it, the source fails here with -SKEIN_EEXIST, whichever state it had reached. */
static int
claim(struct split *split)
{
    int rc = partition_update(split->shard, edit_begin, split, skein_deadline_in(STEP_NS));
    if (rc == -SKEIN_EEXIST) {
        sometimes("split.source_restarted");
        return give_up(split, rc, "its source has restarted");
    }
    /* This changes nothing, but it brings the parent's log to the edition that knows fences. */
    return rc < 0
               ? rc
               : fence_raise(split->replica, split->child.generation, skein_deadline_in(STEP_NS));
}

/* A crash leaves the file *.copy, which part_replicas_sweep deletes, and perhaps an incomplete
 * directory. The identity file is written last, and the child is not opened without it. */
static int
copy(struct split *split)
{
    struct checkpoint_info info;
    char path[4096], name[32], why[512] = "";
    uint32_t group_count;
    snprintf(path, sizeof path, "%.4000s.copy", split->dir);
    snprintf(name, sizeof name, "partition-%u", split->child.id);
    struct backup_restore restore = {
        .path = path, .data_dir = split->dir, .cluster_name = name, .node = split->shard->node};
    int rc = fence_attach_tap(split->replica, &split->tap, &split->tapped_index);
    if (rc < 0)
        return give_up(split, rc, "the parent is not ready");
    split->is_tapped = true;
    split->tap_begin_index = split->tapped_index;
    const struct backup_progress report = {on_restored, split};
    restore.progress = &report;
    replica_progress_begin(split->replica, &split->task, PROGRESS_SPLIT, 0);
    if ((rc = partition_make_dir(split->shard->host)) == 0 &&
        (rc = copy_checkpoint(split, path)) == 0 &&
        (rc = backup_restore(&restore, &info, &group_count, why)) < 0 && !split->why[0])
        memcpy(split->why, why, sizeof why);
    progress_end(&split->task);
    buggify_pause("split.after_copy");
    skein_shield(true);
    (void)!skein_file_unlink(path, 0);
    skein_shield(false);
    return rc;
}

/* A crash from here on leaves a child that runs again after the restart. No map routes a request to
 * it, it refuses writes without the fence (fence_await), and the abort has it deleted. */
static int
elect(struct split *split)
{
    return replay_until(split, leads_child);
}

/* A crash loses the tail, which was only in memory. Other nodes may have replicas of the child by
 * now, and may elect a leader, but nobody sends it entries. The parent has served throughout. */
static int
catch_up(struct split *split)
{
    int rc = replay_until(split, has_caught_up);
    /* Catch up with the parent's leader now, because any lag would lengthen the pause. */
    if (rc == 0 && (rc = control_catch_up(split->replica, skein_deadline_in(STEP_NS))) == 0)
        rc = replay(split);
    return rc < 0 ? rc : replay_until(split, has_caught_up);
}

/* After a crash or an error nobody knows whether the fence is committed, and it may yet be. So an
 * abort raises the parent's generation in the map by two, which is past the fence either way. The
 * parent's leader then raises its own to match, and the parent serves all its keys again. */
static int
fence(struct split *split)
{
    skein_assert(has_caught_up(split));
    split->fenced_until_ns = skein_deadline_in(STEP_NS);
    int rc = fence_raise(split->replica, split->child.generation + 1, split->fenced_until_ns);
    if (mutation_on(MUTATION_LOST_TAIL) && split->tail_count > 1)
        drop_tail(split, 1);
    return rc;
}

/* A crash leaves the parent fenced, so its keys are unavailable until the abort. If the source
 * stays down, the planner aborts once it is silent. The parent still has every acknowledged write.
 */
static int
drain(struct split *split)
{
    if (buggify("split.short_fence_time"))
        split->fenced_until_ns = skein_now_ns();
    buggify_pause("split.after_fence");
    return replay_until(split, has_fence);
}

/* A crash before the map is stored is as in DRAINING. A store that is still in flight races with
 * the abort, and the loser finds the split no longer pending. After the store nothing depends on
 * the source: a majority of the child has the fence, and the leaders of both halves prune. */
static int
commit(struct split *split)
{
    stop_tapping(split);
    buggify_pause("split.before_commit");
    return partition_update(split->shard, edit_commit, split, skein_deadline_in(STEP_NS));
}

static const struct {
    int (*run)(struct split *split);
    const char *name, *failure;
} steps[SPLIT_DONE] = {
    [SPLIT_CLAIMING] = {claim, "claiming", "cannot begin"},
    [SPLIT_COPYING] = {copy, "copying", "cannot copy the parent"},
    [SPLIT_ELECTING] = {elect, "electing", "cannot open the new partition"},
    [SPLIT_CATCHING_UP] = {catch_up, "catching-up", "cannot catch up with the parent"},
    [SPLIT_FENCING] = {fence, "fencing", "cannot fence the parent"},
    [SPLIT_DRAINING] = {drain, "draining", "cannot replay entries to the new partition"},
    [SPLIT_COMMITTING] = {commit, "committing", "cannot commit it"},
};

/* Runs on the child's shard, and removes the copy if the child's fiber has already ended. A running
 * child removes its directory itself, because it must first leave the shard's log. */
static int64_t
remove_unclaimed_copy(void *arg)
{
    const struct split *split = arg;
    if (!part_replica_find(partition_host_shard(split->shard->host), split->child.id))
        part_replica_dir_remove(split->dir);
    return 0;
}

/* If a crash or a cancellation comes first, the split stays pending, and the source's next fiber
 * gets here from CLAIMING. A child that has the fence is quarantined, not deleted
 * (part_replica_dir.c).
 */
static void
abort_split(struct split *split)
{
    struct partition_shard *shard = split->shard;
    char quoted[600];
    sometimes_if(split->state == SPLIT_COPYING, "split.aborted_copying");
    sometimes_if(split->state == SPLIT_CATCHING_UP, "split.aborted_catching_up");
    sometimes_if(split->state == SPLIT_FENCING, "split.aborted_fencing");
    sometimes_if(split->state == SPLIT_DRAINING, "split.aborted_draining");
    sometimes_if(split->state == SPLIT_COMMITTING, "split.aborted_committing");
    stop_tapping(split);
    obs_log(OBS_WARN, "partition", "split aborted", "node=%u parent=%u child=%u state=%s why=%s",
            shard->node, split->parent->id, split->child.id, steps[split->state].name,
            obs_quote(quoted, sizeof quoted, split->why, strlen(split->why)));
    if (is_pending(shard->map, split->child.id))
        outlook_note_abort(shard->host, split->child.id, split->why);
    while (is_pending(shard->map, split->child.id) &&
           partition_update(shard, edit_abort, &split->child.id, skein_deadline_in(STEP_NS)) < 0 &&
           skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
        continue;
    /* In CLAIMING the directory is that of an earlier process, and may have the fence. */
    bool has_copied = split->state == SPLIT_COPYING || split->state == SPLIT_ELECTING;
    if (has_copied && !partition_map_find(shard->map, split->child.id))
        partition_on_shard(partition_shard_of(shard->host, split->child.lane),
                           remove_unclaimed_copy, split);
    if (is_pending(shard->map, split->child.id))
        split->parent->split_id = 0;
}

static void
split_main(void *arg)
{
    struct split *split = arg;
    int rc = 0;
    split->dir = partition_replica_dir(split->shard->host->options.replica.data_dir,
                                       split->child.id, split->child.holders[0].since);
    while (split->state != SPLIT_DONE && (rc = steps[split->state].run(split)) == 0) {
        split->state++;
        /* No entry of the parent may pass unseen between the checkpoint and the fence. */
        skein_assert(split->is_tapped ==
                     (split->state > SPLIT_COPYING && split->state < SPLIT_DONE));
        skein_assert(leads_child(split) == (split->state > SPLIT_ELECTING));
    }
    if (rc < 0) {
        (void)give_up(split, rc, steps[split->state].failure);
        abort_split(split);
    } else {
        obs_log(OBS_INFO, "partition", "split", "node=%u parent=%u child=%u", split->shard->node,
                split->parent->id, split->child.id);
    }
    skein_assert(!split->is_tapped && split->tail_count == 0);
    mem_free(split->dir);
    mem_free(split->tail);
    mem_free(split);
}

/* The child replays entries that were admitted for the parent alone, and perhaps when there was
 * more room. It would end the node, whereas the parent loses nothing by an abort. */
void
split_tend_copy(struct part_replica *part_replica)
{
    struct partition_shard *shard = part_replica->shard;
    bool is_copy = is_pending(shard->map, part_replica->id);
    fence_set_disposable(part_replica->replica, is_copy);
    if (!is_copy)
        return;
    const char *why;
    if (!spare_allows_copy())
        why = "the copy leaves too little memory";
    else if (measure_disk_room(shard->host) == 0 &&
             measure_bytes(shard->host, part_replica->replica) >= PARTITION_SMALL_BYTES)
        why = "the copy leaves too little disk space";
    else
        return;
    outlook_note_abort(shard->host, shard->map->split.child.id, why);
    if (partition_update(shard, edit_abort, &part_replica->id, skein_deadline_in(STEP_NS)) >= 0 &&
        !partition_map_find(shard->map, part_replica->id))
        obs_log(OBS_WARN, "partition", "split aborted",
                "node=%u child=%u why=\"%s\" "
                "fix=\"delete keys, or raise the limit\"",
                shard->node, part_replica->id, why);
}

void
split_follow_map(struct part_replica *part_replica)
{
    const struct partition_split *pending = &part_replica->shard->map->split;
    if (!pending->pending || pending->parent != part_replica->id ||
        part_replica->split_id == pending->child.id ||
        pending->child.holders[0].node != part_replica->shard->node)
        return;
    struct split *split = mem_alloc(sizeof *split);
    *split = (struct split){.tap = {on_entry},
                            .parent = part_replica,
                            .shard = part_replica->shard,
                            .replica = part_replica->replica,
                            .child = pending->child};
    skein_waitq_init(&split->grown);
    if (skein_spawn(&part_replica->users, "split", split_main, split, SKEIN_STACK_LARGE) == 0)
        part_replica->split_id = pending->child.id;
    else
        mem_free(split);
}
