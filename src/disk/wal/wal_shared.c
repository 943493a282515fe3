/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The members of a shared log.
 *
 *   FREE --import--> KEPT --join--> BUSY --leave--> LEFT --export--> FREE
 *   FOUND (at opening) --wal_shared_keep--> KEPT, or --wal_shared_sweep--> FREE
 *
 * Invariant: the reference file alone decides which copy of a replica's log is valid. It is written
 * after the shared copy is durable, and removed after the replica's own copy is durable.
 */
#include "disk/wal/wal_shared.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/sometimes.h"
#include "disk/explain.h"
#include "disk/wal/wal_reference.h"
#include "obs/log.h"
#include "obs/log_fields.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"
#include "skein/sync.h"

#define QUEUE_BYTES_MAX (UINT64_C(256) << 20)

/* One replica that uses the shared log. Member n stores its entries as group 2n. Group 2n + 1
 * stores the random token that ties them to the replica's directory (wal_reference.h). */
struct member {
    enum {
        MEMBER_FREE,
        MEMBER_FOUND, /* recovery has found it, and no directory has claimed it yet */
        MEMBER_KEPT,  /* `state` is what the log has */
        MEMBER_BUSY,  /* it has joined, or is being imported */
        MEMBER_LEFT   /* `state` may be ahead of the log, so it must not be continued here */
    } status;
    uint64_t token;
    struct wal_group_recovery state;
    void (*on_rot)(void *owner, uint32_t group);
    void *owner;
};

struct wal_shared {
    struct wal_shared_options options;
    char *folder;
    char dir[WAL_LONG_PATH_BYTES];
    struct wal *wal; /* NULL until there is a log */
    char *damage;    /* why the log is corrupt, until it is quarantined; else NULL */
    struct skein_scope scope;
    struct skein_mutex existence; /* held while the log is created or deleted */
    struct member *members;       /* may move while a fiber is suspended */
    size_t count, capacity;
};

static struct member *
member_of(struct wal_shared *shared, uint32_t group)
{
    while (shared->count <= group / 2) {
        mem_grow(&shared->members, &shared->capacity, shared->count, sizeof *shared->members);
        shared->members[shared->count++] = (struct member){0};
    }
    return &shared->members[group / 2];
}

static bool
has(const struct wal_shared *shared, const struct wal_reference *reference)
{
    return reference->number == shared->options.number && reference->group % 2 == 0 &&
           reference->group / 2 < shared->count &&
           shared->members[reference->group / 2].token == reference->token;
}

static void
on_rot(void *owner, uint32_t group)
{
    const struct member *member = member_of(owner, group);
    if (member->on_rot && group % 2 == 0)
        member->on_rot(member->owner, 0);
}

static void
delete_files(const struct wal_shared *shared)
{
    char gone[WAL_LONG_PATH_BYTES];
    /* Renamed first, because half a log would look corrupt. */
    wal_shared_path(shared->folder, shared->options.number, ".gone", gone);
    (void)!skein_file_remove_tree(gone);
    if (skein_file_rename(shared->dir, gone) == 0 &&
        skein_file_sync_directory(shared->folder) == 0) {
        (void)!skein_file_remove_tree(gone);
        (void)!wal_reached_remove(shared->dir);
    }
}

static int
open_log(struct wal_shared *shared, char out_why[512])
{
    struct wal_options options = {.dir = shared->dir,
                                  .identity = WAL_SHARED_IDENTITY,
                                  .segment_bytes = shared->options.segment_bytes,
                                  .scrub_period_ns = shared->options.scrub_period_ns,
                                  .queue_bytes_max = QUEUE_BYTES_MAX,
                                  .metrics = WAL_METRICS_SHARED,
                                  .progress = shared->options.progress,
                                  .inherits_holds = true,
                                  .on_rot = on_rot,
                                  .owner = shared};
    struct wal_recovery recovery;
    struct skein_stat stat;
    bool is_new = skein_file_stat(shared->dir, &stat) == -ENOENT;
    /* A new log begins at segment 1 again. */
    int rc = is_new ? wal_reached_remove(shared->dir) : 0;
    if (rc < 0)
        return disk_explain(rc, "cannot begin the log", shared->dir, out_why);
    while (wal_groups_max(options.segment_bytes) < 2 * (uint64_t)shared->options.member_count_max)
        options.segment_bytes *= 2;
    rc = wal_open(&shared->wal, &options, &shared->scope, &recovery, out_why);
    /* The node's next start would have to open the unfinished log, and would lack the space too. */
    if (is_new && disk_is_full(rc))
        delete_files(shared);
    if (rc < 0)
        return rc;
    for (size_t i = 0; i < recovery.group_count; i++) {
        uint32_t group = recovery.groups[i].group;
        struct member *member = member_of(shared, group);
        member->status = MEMBER_FOUND;
        if (group % 2)
            member->token = recovery.groups[i].hard_state.vote;
        else
            member->state = wal_recovery_take(&recovery, group);
    }
    wal_recovery_deinit(&recovery);
    return 0;
}

static int
note_damage(struct wal_shared *shared, char why[512])
{
    char renamed[WAL_LONG_PATH_BYTES];
    struct log_text quoted = {0};
    struct skein_stat stat;
    wal_shared_path(shared->folder, shared->options.number, ".damaged", renamed);
    log_put_fields(&quoted, "\"%s\"", why);
    if (skein_file_stat(renamed, &stat) == 0) {
        snprintf(why, 512, "%.300s; it was corrupt before: check the disk, and remove %.130s",
                 quoted.text, renamed);
        return -SKEIN_ECORRUPT;
    }
    obs_log(OBS_ERROR, "wal",
            "the corrupt log is kept until other nodes serve its partitions without it",
            "why=\"%s\"", why);
    shared->damage = mem_strdup(quoted.text);
    return 0;
}

bool
wal_shared_is_damaged(const struct wal_shared *shared)
{
    return shared->damage != NULL;
}

bool
wal_shared_has_failed(const struct wal_shared *shared)
{
    struct wal_stats stats = {0};
    if (shared->wal)
        wal_stats(shared->wal, &stats);
    return stats.latched != 0;
}

bool
wal_shared_may_hold(const struct wal_shared *shared, const char *dir)
{
    struct wal_reference reference = {0};
    int rc = wal_reference_read(dir, &reference, (char[512]){0});
    return rc == 0 ? reference.number == shared->options.number : rc != -ENOENT;
}

int
wal_shared_quarantine(struct wal_shared *shared, char out_why[512])
{
    char renamed[WAL_LONG_PATH_BYTES];
    skein_assert(shared->damage && !shared->wal);
    wal_shared_path(shared->folder, shared->options.number, ".damaged", renamed);
    sometimes("wal.shared_log_quarantined");
    obs_log(OBS_ERROR, "wal", "corrupt log quarantined; other nodes will replace its replicas",
            "why=%s", shared->damage);
    int rc = skein_file_rename(shared->dir, renamed);
    if (rc == 0 || rc == -ENOENT) /* an earlier call may have failed to sync */
        rc = skein_file_sync_directory(shared->folder);
    if (rc < 0)
        return disk_explain(rc, "cannot quarantine", shared->dir, out_why);
    mem_free(shared->damage);
    shared->damage = NULL;
    return 0;
}

int
wal_shared_open(struct wal_shared **out_shared, const struct wal_shared_options *options,
                char out_why[512])
{
    struct wal_shared *shared = mem_zalloc(sizeof *shared);
    struct skein_stat stat;
    skein_assert(2 * (uint64_t)options->member_count_max <= WAL_GROUPS_MAX);
    shared->options = *options;
    shared->options.folder = shared->folder = mem_strdup(options->folder);
    wal_shared_path(shared->folder, options->number, "", shared->dir);
    skein_scope_init(&shared->scope);
    skein_mutex_init(&shared->existence);
    int rc = skein_file_stat(shared->dir, &stat) == -ENOENT ? 0 : open_log(shared, out_why);
    if (rc == -SKEIN_ECORRUPT && options->may_quarantine)
        rc = note_damage(shared, out_why);
    if (rc < 0)
        wal_shared_close(shared);
    else
        *out_shared = shared;
    return rc;
}

static void
lock(struct wal_shared *shared)
{
    int rc = skein_mutex_lock(&shared->existence, SKEIN_NEVER);
    skein_assert(rc == 0); /* the caller is shielded */
}

static void
close_log(struct wal_shared *shared)
{
    wal_close(shared->wal);
    skein_scope_join(&shared->scope);
    skein_scope_init(&shared->scope);
    wal_free(shared->wal);
    shared->wal = NULL;
}

static void
delete_if_unused(struct wal_shared *shared)
{
    lock(shared);
    bool is_unused = shared->wal != NULL;
    for (size_t i = 0; i < shared->count; i++)
        is_unused &= shared->members[i].status == MEMBER_FREE;
    if (is_unused) {
        close_log(shared);
        delete_files(shared);
    }
    skein_mutex_unlock(&shared->existence);
}

void
wal_shared_close(struct wal_shared *shared)
{
    for (size_t i = 0; i < shared->count; i++) {
        skein_assert(shared->members[i].status != MEMBER_BUSY);
        wal_group_recovery_deinit(&shared->members[i].state);
    }
    if (shared->wal)
        close_log(shared);
    mem_free(shared->damage);
    mem_free(shared->members);
    mem_free(shared->folder);
    mem_free(shared);
}

/* Deletes a member. The token is deleted first, so that a crash cannot leave a valid token for a
 * group that has lost its entries. */
static int
forget(struct wal_shared *shared, uint32_t group, char out_why[512])
{
    int rc = wal_write_now(shared->wal, (struct wal_write){.group = group + 1, .forget = true});
    if (rc == 0)
        rc = wal_write_now(shared->wal, (struct wal_write){.group = group, .forget = true});
    if (rc < 0)
        return disk_explain(rc, "cannot write the log in", shared->dir, out_why);
    wal_group_recovery_deinit(&member_of(shared, group)->state);
    *member_of(shared, group) = (struct member){0};
    return 0;
}

/* An earlier process may have made or removed the reference and died before it could sync. */
static int
read_reference(const char *dir, struct wal_reference *out_reference, char out_why[512])
{
    int rc = skein_file_sync_directory(dir);
    if (rc < 0)
        return rc == -ENOENT ? rc : disk_explain(rc, "cannot sync", dir, out_why);
    return wal_reference_read(dir, out_reference, out_why);
}

/* A crash before the reference is removed leaves partial segments, which the next attempt deletes.
 * A crash after it leaves an unclaimed member, which wal_shared_sweep removes. */
static int export(struct wal_shared *shared, const char *dir, const struct wal_reference *reference,
                  char out_why[512])
{
    struct wal_group_recovery state = {0};
    struct skein_stat stat;
    char orphan[WAL_LONG_PATH_BYTES];
    bool is_here = has(shared, reference);
    int rc = 0;
    wal_orphan_path(shared->folder, reference->token, orphan);
    if (is_here) {
        skein_assert(member_of(shared, reference->group)->status != MEMBER_BUSY);
        state = member_of(shared, reference->group)->state;
    } else if (skein_file_stat(orphan, &stat) == -ENOENT) {
        return -SKEIN_ENOTFOUND;
    } else {
        struct wal_options options = {.dir = orphan, .identity = WAL_SHARED_IDENTITY};
        rc = wal_state_read(&options, &state, out_why);
    }
    if (rc == 0)
        rc = wal_reference_clear(dir, out_why);
    if (rc == 0)
        rc = wal_state_write(dir, reference->identity, &state, out_why);
    /* Delete the partial copy, because the shared log may need the space. */
    if (disk_is_full(rc))
        (void)!wal_reference_clear(dir, (char[512]){0});
    if (!is_here)
        wal_group_recovery_deinit(&state);
    if (rc == 0)
        rc = wal_reference_remove(dir, out_why);
    if (rc == 0)
        (void)!skein_file_remove_tree(orphan);
    return rc == 0 && is_here ? forget(shared, reference->group, out_why) : rc;
}

int
wal_shared_export(struct wal_shared *shared, const char *dir, char out_why[512])
{
    struct wal_reference reference = {0};
    skein_shield(true);
    int rc = read_reference(dir, &reference, out_why);
    if (rc == 0)
        rc = export(shared, dir, &reference, out_why);
    if (rc == 0)
        delete_if_unused(shared);
    skein_shield(false);
    return rc == -ENOENT || rc == -SKEIN_ENOTFOUND || rc == -SKEIN_ECORRUPT ? 0 : rc;
}

/* The directory goes first, because one whose log is gone counts as corrupt. A crash in between
 * leaves a member that no directory claims. */
bool
wal_shared_discard(struct wal_shared *shared, const char *dir, void (*remove)(void *arg), void *arg)
{
    struct wal_reference reference = {0};
    struct skein_stat stat;
    char why[512];
    skein_shield(true);
    int rc = read_reference(dir, &reference, why);
    remove(arg);
    bool is_gone = skein_file_stat(dir, &stat) == -ENOENT;
    if (rc == 0 && is_gone && has(shared, &reference) &&
        skein_file_sync_directory(shared->folder) == 0 && forget(shared, reference.group, why) == 0)
        delete_if_unused(shared);
    skein_shield(false);
    return is_gone;
}

int
wal_shared_keep(struct wal_shared *shared, const char *dir, bool stays, char out_why[512])
{
    struct wal_reference reference = {0};
    int rc = shared->count ? read_reference(dir, &reference, out_why) : -ENOENT;
    if (rc < 0 || !has(shared, &reference))
        return rc == -ENOENT || rc == -SKEIN_ECORRUPT ? 0 : rc;
    if (!stays) {
        sometimes("wal.exported_at_start");
        return export(shared, dir, &reference, out_why);
    }
    member_of(shared, reference.group)->status = MEMBER_KEPT;
    /* A crash during a sweep may have left an orphan copy of this member. Delete it, because it
     * becomes stale with the replica's next write. */
    char orphan[WAL_LONG_PATH_BYTES];
    struct skein_stat stat;
    wal_orphan_path(shared->folder, reference.token, orphan);
    if (skein_file_stat(orphan, &stat) == -ENOENT)
        return 0;
    if ((rc = skein_file_remove_tree(orphan)) == 0)
        rc = skein_file_sync_directory(shared->folder);
    return rc < 0 ? disk_explain(rc, "cannot remove", orphan, out_why) : 0;
}

/* The orphan's directory is renamed into place only when it is complete. */
static int
write_orphan(struct wal_shared *shared, const struct member *member, char out_why[512])
{
    char partial[WAL_LONG_PATH_BYTES], orphan[WAL_LONG_PATH_BYTES];
    wal_shared_path(shared->folder, shared->options.number, ".gone", partial);
    wal_orphan_path(shared->folder, member->token, orphan);
    (void)!skein_file_remove_tree(partial);
    (void)!skein_file_remove_tree(orphan);
    int rc = wal_state_write(partial, WAL_SHARED_IDENTITY, &member->state, out_why);
    if (rc < 0)
        return rc;
    if ((rc = skein_file_rename(partial, orphan)) == 0)
        rc = skein_file_sync_directory(shared->folder);
    if (rc < 0)
        return disk_explain(rc, "cannot create", orphan, out_why);
    obs_log(OBS_WARN, "wal", "keeping the log of a replica whose directory is missing",
            "dir=\"%s\" fix=\"delete this log, unless you will put the replica's directory back\"",
            orphan);
    return 0;
}

int
wal_shared_sweep(struct wal_shared *shared, char out_why[512])
{
    int rc = 0;
    skein_shield(true);
    for (uint32_t i = 0; i < shared->count && rc == 0; i++) {
        const struct member *member = &shared->members[i];
        if (member->status != MEMBER_FOUND)
            continue;
        sometimes_if(member->token, "wal.member_orphaned");
        sometimes_if(!member->token, "wal.member_without_token");
        /* A member without a token is left from an interrupted import or deletion. */
        if (member->token)
            rc = write_orphan(shared, member, out_why);
        if (rc == 0)
            rc = forget(shared, 2 * i, out_why);
    }
    if (rc == 0)
        delete_if_unused(shared);
    skein_shield(false);
    return rc;
}

/*
 * Until the reference is written, the replica's own log is valid and a crash leaves a member that
 * no directory claims. After that, a crash leaves segments that the next start clears.
 */
static int
import(struct wal_shared *shared, const struct wal_options *own,
       struct wal_reference *out_reference, char out_why[512])
{
    struct wal_group_recovery state;
    int rc = wal_state_read(own, &state, out_why);
    lock(shared);
    if (rc == 0 && !shared->wal)
        rc = open_log(shared, out_why);
    skein_mutex_unlock(&shared->existence);
    if (rc < 0) {
        wal_group_recovery_deinit(&state);
        return rc;
    }
    uint32_t group = 0;
    while (member_of(shared, group)->status != MEMBER_FREE)
        group += 2;
    *out_reference =
        (struct wal_reference){shared->options.number, group, skein_random() | 1, own->identity};
    struct raft_hard_state token = {.term = 1, .vote = out_reference->token};
    *member_of(shared, group) = (struct member){MEMBER_BUSY, token.vote, state};
    rc = wal_state_put(shared->wal, group, &state);
    if (rc == 0)
        rc = wal_write_now(shared->wal,
                           (struct wal_write){.group = group + 1, .hard_state = &token});
    rc = rc < 0 ? disk_explain(rc, "cannot write the log in", shared->dir, out_why)
                : wal_reference_write(own->dir, out_reference, out_why);
    /* Keep the member even after a failure, because the reference may have been written. */
    member_of(shared, group)->status = MEMBER_KEPT;
    /* On a full disk the import is repeated, and must not take another group each time. */
    char why[512];
    if (disk_is_full(rc) && read_reference(own->dir, &(struct wal_reference){0}, why) == -ENOENT)
        (void)!forget(shared, group, why);
    return rc;
}

static int
find_or_import(struct wal_shared *shared, const struct wal_options *own,
               struct wal_reference *out_reference, char out_why[512])
{
    int rc = read_reference(own->dir, out_reference, out_why);
    if (rc == -ENOENT)
        return import(shared, own, out_reference, out_why);
    if (rc < 0)
        return rc;
    if (out_reference->identity.node != own->identity.node ||
        memcmp(out_reference->identity.cluster, own->identity.cluster, 16) != 0) {
        snprintf(out_why, 512,
                 "the log in %.300s belongs to another replica: put this replica's own log back",
                 own->dir);
        return -SKEIN_EIDENTITY;
    }
    if (has(shared, out_reference) &&
        member_of(shared, out_reference->group)->status == MEMBER_KEPT)
        return 0;
    rc = export(shared, own->dir, out_reference, out_why);
    if (rc != -SKEIN_ENOTFOUND)
        return rc < 0 ? rc : import(shared, own, out_reference, out_why);
    snprintf(out_why, 512, "%.200s: the log is gone from " WAL_SHARED_PREFIX "%u", own->dir,
             out_reference->number);
    return -SKEIN_ECORRUPT;
}

int
wal_shared_join(struct wal_shared *shared, const struct wal_options *own, struct wal **out_wal,
                uint32_t *out_group, struct wal_recovery *out_recovery, char out_why[512])
{
    struct wal_reference reference = {0};
    skein_assert(!shared->damage);
    skein_shield(true);
    int rc = find_or_import(shared, own, &reference, out_why);
    if (rc == 0)
        rc = wal_reference_clear(own->dir, out_why);
    skein_shield(false);
    if (rc < 0)
        return rc;
    struct member *member = member_of(shared, reference.group);
    skein_assert(member->status == MEMBER_KEPT);
    member->status = MEMBER_BUSY;
    member->on_rot = own->on_rot;
    member->owner = own->owner;
    /* A copy, because the member may fail to start. */
    struct wal_group_recovery *copy = mem_alloc(sizeof *copy);
    *copy = member->state;
    copy->group = reference.group;
    copy->entries = mem_alloc(copy->entry_count * sizeof *copy->entries);
    for (size_t i = 0; i < copy->entry_count; i++) {
        copy->entries[i] = member->state.entries[i];
        copy->entries[i].data = bytes_ref(copy->entries[i].data);
    }
    *out_recovery = (struct wal_recovery){.groups = copy, .group_count = 1};
    *out_wal = shared->wal;
    *out_group = reference.group;
    out_why[0] = '\0';
    return 0;
}

void
wal_shared_begin(struct wal_shared *shared, uint32_t group)
{
    skein_assert(member_of(shared, group)->status == MEMBER_BUSY);
    wal_group_recovery_deinit(&member_of(shared, group)->state);
}

void
wal_shared_leave(struct wal_shared *shared, uint32_t group, struct wal_group_recovery *state)
{
    struct member *member = member_of(shared, group);
    skein_assert(member->status == MEMBER_BUSY && (!state || member->state.entries == NULL));
    wal_hold(shared->wal, group, 0);
    member->status = MEMBER_LEFT;
    member->on_rot = NULL;
    if (state)
        member->state = *state;
}
