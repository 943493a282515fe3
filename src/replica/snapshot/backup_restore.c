/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Verifies backups, and creates the data directory of a new cluster from a backup or imported data.
 *
 *   verify the backup -> check that the directory is unused -> write checkpoints -> write identity
 *
 * Invariants:
 * - An existing node's state is never overwritten.
 * - The new cluster has a new id, so nodes of the old cluster cannot join it by accident.
 * - The identity file is written last. A crash before that leaves checkpoints that belong to no
 *   node. The operator must empty the directory and restore again.
 */
#include "replica/snapshot/backup.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hash/crc32c.h"
#include "base/mem.h"
#include "disk/explain.h"
#include "replica/registry.h"
#include "replica/membership/cluster_id.h"
#include "replica/session/sessions_internal.h"
#include "replica/snapshot/transfer.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/snapshot/persist.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/group.h"

#define PIECE_BYTES ((size_t)256 << 10)

/* The state of one pass over a whole backup. */
struct walk {
    const char *path, *what;
    const struct backup_progress *progress;
    uint64_t done_bytes, all_bytes;
};

/* Tells the same Raft group's checkpoints in two backups apart. */
static uint32_t
fingerprint_of(const struct checkpoint_info *info)
{
    const uint64_t position[] = {info->snapshot.index, info->snapshot.term, info->time_ms};
    return crc32c(crc32c(0, info->cluster, sizeof info->cluster), position, sizeof position);
}

/* Reads and checks all of a checkpoint's content, and gives it to @writer, if any. */
static int
walk_content(struct walk *walk, struct checkpoint_reader *reader, struct checkpoint_writer *writer)
{
    uint8_t *piece = mem_alloc(PIECE_BYTES);
    size_t count;
    int rc = 0;
    checkpoint_read_ahead(reader);
    while (rc == 0) {
        rc = checkpoint_read_some(reader, piece, PIECE_BYTES, &count);
        if (rc == 0 && writer)
            rc = checkpoint_write(writer, piece, count);
        if (rc == 0)
            walk->done_bytes += count;
        if (rc == 0 && walk->progress)
            walk->progress->report(walk->progress->owner, walk->what, walk->done_bytes,
                                   walk->all_bytes);
    }
    mem_free(piece);
    return rc == -SKEIN_EEOF ? checkpoint_finish(reader) : rc;
}

static int
walk_begin(struct walk *walk, struct checkpoint_set *out_set, char out_why[512])
{
    struct skein_stat stat = {0};
    int rc = checkpoint_set_open(walk->path, out_set, out_why);
    if (rc == 0 && (rc = skein_file_stat(walk->path, &stat)) < 0)
        disk_explain(rc, "cannot read the backup", walk->path, out_why);
    walk->all_bytes = stat.size_bytes;
    return rc;
}

static int
verify(const char *path, const struct backup_progress *progress, struct checkpoint_info *out_info,
       uint32_t *out_group_count, uint32_t out_fingerprints[CHECKPOINT_SET_MAX], char out_why[512])
{
    struct walk walk = {.path = path, .what = "verified", .progress = progress};
    struct checkpoint_set *set = mem_alloc(sizeof *set);
    int rc = walk_begin(&walk, set, out_why);
    for (uint32_t i = 0; rc == 0 && i < set->count; i++) {
        struct checkpoint_reader *reader;
        struct checkpoint_info info;
        rc = checkpoint_open_part(&reader, path, set->parts[i], i ? out_info->cluster : NULL, &info,
                                  out_why);
        if (rc < 0)
            break;
        if (i == 0)
            *out_info = info;
        out_fingerprints[i] = fingerprint_of(&info);
        rc = walk_content(&walk, reader, NULL);
        if (rc < 0)
            snprintf(out_why, 512, "%s", checkpoint_reader_why(reader));
        checkpoint_close(reader);
    }
    *out_group_count = rc == 0 ? set->count : 0;
    mem_free(set);
    return rc;
}

int
backup_verify(const char *path, const struct backup_progress *progress,
              struct checkpoint_info *out_info, uint32_t *out_group_count, char out_why[512])
{
    uint32_t fingerprints[CHECKPOINT_SET_MAX];
    return verify(path, progress, out_info, out_group_count, fingerprints, out_why);
}

/* Whether the file @name belongs to a node. Other files, such as lost+found or a key, may stay. */
static bool
is_state(const char *name)
{
    static const char *const prefixes[] = {"identity",   "wal",      "groups",  "checkpoint-",
                                           "repair",     "recovery", "machine", "table",
                                           "partitions", "history"};
    for (size_t i = 0; i < BASE_COUNT_OF(prefixes); i++) {
        size_t length = strlen(prefixes[i]);
        if (strncmp(name, prefixes[i], length) == 0 &&
            (!name[length] || name[length] == '.' || name[length - 1] == '-'))
            return true;
    }
    return false;
}

int
backup_make_target(const char *dir, char out_why[512])
{
    struct skein_names names = {0};
    int rc = skein_file_mkdir(dir, 0700);
    /* Sync the parent directory. Otherwise a power loss could remove the new directory, and the
     * node would start empty. */
    if (rc == 0) {
        char parent[4100];
        snprintf(parent, sizeof parent, "%.4000s/..", dir);
        rc = skein_file_sync_directory(parent);
    }
    if (rc < 0 && rc != -EEXIST)
        return disk_explain(rc, "cannot create the data directory", dir, out_why);
    rc = skein_file_list(dir, &names);
    if (rc < 0)
        return disk_explain(rc, "cannot list the data directory", dir, out_why);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        if (!is_state(names.names[i]))
            continue;
        snprintf(out_why, 512,
                 "%.300s is not empty: it has a node's \"%.40s\"; give the new cluster a directory "
                 "of its own",
                 dir, names.names[i]);
        rc = -SKEIN_EEXIST;
    }
    skein_names_deinit(&names);
    return rc;
}

/* Copies the start of a checkpoint's content while it is parsed. */
struct rewind {
    struct replica_source base;
    struct checkpoint_reader *reader;
    struct checkpoint_writer *writer;
    const struct backup_restore *restore;
    uint64_t time_ms;
    struct replica_sink sink;
};

static int
copy_through(struct replica_source *source, void *data, size_t count)
{
    struct rewind *rewind = BASE_CONTAINER_OF(source, struct rewind, base);
    int rc = checkpoint_read(rewind->reader, data, count);
    return rc < 0 ? rc : checkpoint_write(rewind->writer, data, count);
}

static int
rewind_machine(void *arg, struct replica_source *source)
{
    struct rewind *rewind = arg;
    uint8_t head[BACKUP_HEAD_BYTES];
    int rc = checkpoint_read(rewind->reader, head, sizeof head);
    if (rc == 0)
        rewind->restore->set_time(head, rewind->time_ms);
    return rc < 0 ? rc : checkpoint_write(rewind->writer, head, sizeof head);
}

/* Sets the state machine's clock back. In a checkpoint, the machine's state follows the sessions,
 * so the sessions must be parsed to find where it begins. */
static int
rewind_time(struct rewind *rewind)
{
    static const struct replica_machine_ops ops = {.snapshot_load = rewind_machine};
    struct sessions *sessions = NULL;
    int rc = sessions_open(&sessions);
    if (rc == 0)
        rc = sessions_load(sessions, &ops, rewind, &rewind->base);
    sessions_close(sessions);
    return rc;
}

static int
read_only(struct replica_source *source, void *data, size_t count)
{
    return checkpoint_read(BASE_CONTAINER_OF(source, struct rewind, base)->reader, data, count);
}

static int
write_only(struct replica_sink *sink, const void *data, size_t count)
{
    return checkpoint_write(BASE_CONTAINER_OF(sink, struct rewind, sink)->writer, data, count);
}

static int
load_nothing(void *machine, struct replica_source *source)
{
    return 0;
}

static int
save_nothing(void *machine, struct replica_sink *sink)
{
    return 0;
}

/* How a Raft group's sessions differ from the backup's. */
struct edits {
    /* The records of transactions are not needed: the backup held a lock on every Raft group while
     * it captured them, so no other transaction was partly applied. */
    bool drops_locks;
    struct bytes amendments;
};

static int
edit_sessions(struct sessions *sessions, struct edits edits)
{
    if (edits.drops_locks)
        txn_locks_clear(&sessions->locks);
    return registry_amend(sessions->table, edits.amendments);
}

static int
copy_edited(struct rewind *copy, struct edits edits)
{
    static const struct replica_machine_ops ops = {.snapshot_save = save_nothing,
                                                   .snapshot_load = load_nothing};
    struct sessions *sessions = NULL;
    int rc = sessions_open(&sessions);
    if (rc == 0)
        rc = sessions_load(sessions, &ops, NULL, &copy->base);
    if (rc == 0)
        rc = edit_sessions(sessions, edits);
    if (rc == 0)
        rc = sessions_save(sessions, &ops, NULL, &copy->sink);
    sessions_close(sessions);
    return rc;
}

/* Gives a checkpoint's content to a machine with a table on disk. */
struct filling {
    struct replica_source base;
    const struct backup_restore *restore;
    struct walk *walk;
    struct checkpoint_reader *reader;
    void *machine;
    uint64_t rewound_ms; /* 0: the machine's clock stays */
    struct replica_source head_source, *rest;
};

static int
read_for_table(struct replica_source *source, void *data, size_t count)
{
    struct filling *filling = BASE_CONTAINER_OF(source, struct filling, base);
    struct walk *walk = filling->walk;
    int rc = checkpoint_read(filling->reader, data, count);
    walk->done_bytes += count;
    if (rc == 0 && walk->progress)
        walk->progress->report(walk->progress->owner, walk->what, walk->done_bytes,
                               walk->all_bytes);
    return rc;
}

static int
read_rewound(struct replica_source *source, void *data, size_t count)
{
    struct filling *filling = BASE_CONTAINER_OF(source, struct filling, head_source);
    int rc = filling->rest->read(filling->rest, data, count);
    if (rc == 0 && filling->rewound_ms && filling->restore->set_time) {
        skein_assert(count >= BACKUP_HEAD_BYTES);
        filling->restore->set_time(data, filling->rewound_ms);
    }
    filling->rewound_ms = 0;
    return rc;
}

static int
load_table(void *arg, struct replica_source *source)
{
    struct filling *filling = arg;
    filling->rest = source;
    filling->head_source.read = read_rewound;
    return filling->restore->table_ops->snapshot_load(filling->machine, &filling->head_source);
}

static int
fill_table(struct filling *filling, struct edits edits, const struct checkpoint_info *info,
           const char *dir)
{
    static const struct replica_machine_ops loader = {.snapshot_load = load_table};
    const struct replica_machine_ops *ops = filling->restore->table_ops;
    struct sessions *sessions = NULL;
    int rc = ops->open(&filling->machine, dir, NULL);
    if (rc < 0)
        return rc;
    checkpoint_read_ahead(filling->reader);
    rc = sessions_open(&sessions);
    if (rc == 0)
        rc = sessions_load(sessions, &loader, filling, &filling->base);
    if (rc == 0)
        rc = checkpoint_finish(filling->reader);
    if (rc == 0)
        rc = edit_sessions(sessions, edits);
    if (rc == 0)
        rc = persist_write(ops, filling->machine, sessions, info);
    sessions_close(sessions);
    ops->close(filling->machine);
    if (rc < 0) { /* clean up, so that the restore can be tried again */
        char path[4200];
        snprintf(path, sizeof path, "%.4000s/%s", dir, ops->directory);
        (void)!skein_file_remove_tree(path);
    }
    return rc;
}

static int
write_group(const struct backup_restore *restore, struct walk *walk, struct edits edits,
            struct checkpoint_reader *reader, struct checkpoint_info info, const char *dir,
            const struct identity *identity)
{
    uint64_t id = bootstrap_raft_id(identity->node, identity->incarnation);
    struct checkpoint_writer *writer;
    info.snapshot.config = raft_config_of(&id, 1);
    info.note_bytes = 0; /* omit the old cluster's roster */
    memcpy(info.cluster, identity->map.cluster, 16);
    uint64_t now_ms = skein_wall_ns() / 1000000;
    bool rewinds = restore->resets_clock && info.time_ms > now_ms;
    if (rewinds)
        info.time_ms = now_ms;
    if (restore->table_ops) {
        struct filling filling = {
            {read_for_table}, restore, walk, reader, .rewound_ms = rewinds ? now_ms : 0};
        return fill_table(&filling, edits, &info, dir);
    }
    int rc = checkpoint_create(&writer, dir, &info);
    if (rc < 0)
        return rc;
    bool is_edited = edits.drops_locks || edits.amendments.count > 0;
    struct rewind copy = {
        {is_edited ? read_only : copy_through}, reader, writer, restore, now_ms, {write_only}};
    if (is_edited)
        rc = copy_edited(&copy, edits);
    if (rc == 0 && rewinds && restore->set_time)
        rc = is_edited ? rewind_machine(&copy, NULL) : rewind_time(&copy);
    if (rc == 0)
        rc = walk_content(walk, reader, writer);
    if (rc < 0) {
        checkpoint_abort(writer);
        return rc;
    }
    return checkpoint_commit(writer);
}

/* Creates a Raft group's directory where recovery/startup.c expects it. */
static int
make_group_dir(const char *data_dir, uint32_t group, char out_dir[4096])
{
    int count = group == 0 ? snprintf(out_dir, 4096, "%s", data_dir)
                           : snprintf(out_dir, 4096, "%s/groups/%" PRIu32, data_dir, group);
    if (count >= 4096)
        return -ENAMETOOLONG;
    return group == 0 ? 0 : skein_file_mkdir(out_dir, 0700);
}

/* The path is opened again for each Raft group, so a job that replaces the file meanwhile could
 * otherwise mix two backups. */
static int
refuse_replaced(const char *path, char out_why[512])
{
    snprintf(out_why, 512,
             "%.300s was replaced during the restore; empty the data directory and restore again",
             path);
    return -SKEIN_ESTALE;
}

static int
write_all(const struct backup_restore *restore, const struct identity *identity,
          const struct checkpoint_set *set, const uint32_t *fingerprints, struct walk *walk,
          char out_why[512])
{
    char dir[4096], groups[4096];
    int rc = 0;
    if (set->count != identity->group_count)
        return refuse_replaced(restore->path, out_why);
    snprintf(groups, sizeof groups, "%.4000s/groups", restore->data_dir);
    if (set->count > 1)
        rc = skein_file_mkdir(groups, 0700);
    for (uint32_t i = 0; rc == 0 && i < set->count; i++) {
        struct checkpoint_reader *reader;
        struct checkpoint_info info;
        rc = make_group_dir(restore->data_dir, i, dir);
        if (rc < 0)
            break;
        rc = checkpoint_open_part(&reader, restore->path, set->parts[i], NULL, &info, out_why);
        if (rc < 0)
            break;
        if (set->count > 1 && fingerprint_of(&info) != fingerprints[i]) {
            checkpoint_close(reader);
            return refuse_replaced(restore->path, out_why);
        }
        struct edits edits = {.drops_locks = set->count > 1};
        if (i == 0)
            edits.amendments = restore->amendments;
        rc = write_group(restore, walk, edits, reader, info, dir, identity);
        if (rc == -SKEIN_ECORRUPT)
            snprintf(out_why, 512, "%s", checkpoint_reader_why(reader));
        checkpoint_close(reader);
    }
    if (rc == 0 && set->count > 1)
        rc = skein_file_sync_directory(groups);
    if (rc == 0)
        rc = skein_file_sync_directory(restore->data_dir);
    if (rc < 0 && rc != -SKEIN_ECORRUPT)
        disk_explain(rc, "cannot write the restored state to", restore->data_dir, out_why);
    return rc;
}

/* @stored is the cluster id in the backup, which is all zero if the backup has none. It is NULL for
 * a cluster that begins without any state. */
static void
draw_identity(const struct backup_restore *restore, const uint8_t *stored, uint32_t group_count,
              struct identity *out_identity)
{
    identity_draw(out_identity, restore->cluster_name, restore->node);
    out_identity->state = BOOTSTRAP_MEMBER;
    out_identity->group_count = group_count;
    if (!stored) {
        cluster_id_draw(out_identity->map.cluster);
    } else if (restore->replaces) {
        cluster_id_draw_successor(out_identity->map.cluster, restore->replaces, 0);
    } else {
        uint8_t original[CLUSTER_ID_BYTES];
        cluster_id_of_backup(original, stored);
        cluster_id_draw_copy(out_identity->map.cluster, original);
    }
    out_identity->map.ids[0] = bootstrap_raft_id(out_identity->node, out_identity->incarnation);
    out_identity->map.count = 1;
}

int
backup_restore(const struct backup_restore *restore, struct checkpoint_info *out_info,
               uint32_t *out_group_count, char out_why[512])
{
    struct walk walk = {.path = restore->path, .what = "restored", .progress = restore->progress};
    struct identity identity;
    uint32_t fingerprints[CHECKPOINT_SET_MAX] = {0};
    int rc =
        verify(restore->path, restore->progress, out_info, out_group_count, fingerprints, out_why);
    if (rc == 0)
        rc = backup_make_target(restore->data_dir, out_why);
    if (rc < 0)
        return rc;
    struct checkpoint_set *set = mem_alloc(sizeof *set);
    draw_identity(restore, out_info->cluster, *out_group_count, &identity);
    rc = walk_begin(&walk, set, out_why);
    if (rc == 0)
        rc = write_all(restore, &identity, set, fingerprints, &walk, out_why);
    mem_free(set);
    if (rc < 0)
        return rc;
    /* Writing the identity commits the restore. */
    rc = identity_write(restore->data_dir, &identity);
    return rc < 0 ? disk_explain(rc, "cannot write the identity in", restore->data_dir, out_why)
                  : 0;
}

int
backup_found_empty(const struct backup_restore *restore, uint32_t group_count, char out_why[512])
{
    struct identity identity;
    int rc = backup_make_target(restore->data_dir, out_why);
    if (rc < 0)
        return rc;
    draw_identity(restore, NULL, group_count, &identity);
    rc = identity_write(restore->data_dir, &identity);
    return rc < 0 ? disk_explain(rc, "cannot write the identity in", restore->data_dir, out_why)
                  : 0;
}

struct file_sink {
    struct replica_sink base;
    struct checkpoint_writer *writer;
};

static int
write_to_file(struct replica_sink *sink, const void *data, size_t count)
{
    return checkpoint_write(BASE_CONTAINER_OF(sink, struct file_sink, base)->writer, data, count);
}

static int
copy_rows(struct table *from, struct table *to)
{
    struct table_cursor *cursor = from->ops->cursor_open(from, NULL, "", 0);
    struct bytes key, value;
    int rc;
    while ((rc = from->ops->cursor_next(cursor, &key, &value)) == 0)
        if (registry_owns(key, value) && (rc = to->ops->put(to, key.data, key.count, value)) < 0)
            break;
    from->ops->cursor_close(cursor);
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

static void
describe_group(const struct backup_state *state, uint32_t group, const struct identity *identity,
               struct checkpoint_info *out_info)
{
    bool has_registry = group == 0 && state->registry;
    struct replica_edition edition = {has_registry ? REPLICA_EDITION_CONTROL : 1, state->edition};
    if (state->log_edition > edition.log)
        edition.log = state->log_edition;
    *out_info = (struct checkpoint_info){
        .snapshot = {.index = 1, .term = 1, .config = raft_config_of(identity->map.ids, 1)},
        .time_ms = state->time_ms,
        .edition = edition_pack(edition)};
    memcpy(out_info->cluster, identity->map.cluster, sizeof out_info->cluster);
}

/* Writes one Raft group's state to @writer, and frees @writer. */
static int
write_state(const struct backup_state *state, uint32_t group, struct checkpoint_writer *writer)
{
    struct file_sink sink = {{write_to_file}, writer};
    struct sessions *sessions = NULL;
    int rc = sessions_open(&sessions);
    if (rc == 0 && group == 0 && state->registry)
        rc = copy_rows(state->registry, sessions->table);
    if (rc == 0)
        rc = sessions_save(sessions, state->ops, state->machines[group], &sink.base);
    sessions_close(sessions);
    if (rc == 0)
        return checkpoint_commit(sink.writer);
    checkpoint_abort(sink.writer);
    return rc;
}

static int
move_table(const struct backup_state *state, uint32_t group, const char *dir,
           const struct checkpoint_info *info)
{
    struct sessions *sessions = NULL;
    char from[4200], to[4200];
    snprintf(from, sizeof from, "%.4000s/%" PRIu32 "/%s", state->tables_dir, group,
             state->ops->directory);
    snprintf(to, sizeof to, "%.4000s/%s", dir, state->ops->directory);
    int rc = sessions_open(&sessions);
    if (rc == 0 && group == 0 && state->registry)
        rc = copy_rows(state->registry, sessions->table);
    if (rc == 0)
        rc = persist_write(state->ops, state->machines[group], sessions, info);
    sessions_close(sessions);
    return rc < 0 ? rc : skein_file_rename_durable(from, to);
}

static int
create_group(const struct backup_state *state, uint32_t group, const char *dir,
             const struct identity *identity)
{
    struct checkpoint_info info;
    struct checkpoint_writer *writer;
    describe_group(state, group, identity, &info);
    if (state->tables_dir)
        return move_table(state, group, dir, &info);
    int rc = checkpoint_create(&writer, dir, &info);
    return rc < 0 ? rc : write_state(state, group, writer);
}

int
backup_create(const struct backup_restore *restore, const struct backup_state *state,
              char out_why[512])
{
    struct identity identity;
    char dir[4096], groups[4096];
    int rc = backup_make_target(restore->data_dir, out_why);
    if (rc < 0)
        return rc;
    static const uint8_t unknown[CLUSTER_ID_BYTES];
    draw_identity(restore, state->original ? state->original : unknown, state->group_count,
                  &identity);
    snprintf(groups, sizeof groups, "%.4000s/groups", restore->data_dir);
    if (state->group_count > 1)
        rc = skein_file_mkdir(groups, 0700);
    for (uint32_t i = 0; rc == 0 && i < state->group_count; i++) {
        rc = make_group_dir(restore->data_dir, i, dir);
        if (rc == 0)
            rc = create_group(state, i, dir, &identity);
    }
    if (rc == 0 && state->group_count > 1)
        rc = skein_file_sync_directory(groups);
    if (rc == 0)
        rc = skein_file_sync_directory(restore->data_dir);
    if (rc == 0)
        rc = identity_write(restore->data_dir, &identity);
    return rc < 0 ? disk_explain(rc, "cannot write the state to", restore->data_dir, out_why) : 0;
}

static int
put_to_sink(void *arg, const void *data, size_t count)
{
    struct backup_sink *sink = arg;
    return sink->write(sink, data, count);
}

int
backup_send(struct backup_sink *sink, const struct backup_state *state, const uint8_t cluster[16])
{
    struct identity identity = {.map = {.ids = {bootstrap_raft_id(1, 1)}, .count = 1}};
    struct checkpoint_info info;
    skein_assert(state->group_count == 1);
    memcpy(identity.map.cluster, cluster, sizeof identity.map.cluster);
    describe_group(state, 0, &identity, &info);
    return write_state(state, 0, checkpoint_create_stream(&info, put_to_sink, sink));
}

struct writing {
    const char *path;
    const struct backup_state *state;
    const uint8_t *cluster;
};

static int
make_written(void *arg, struct backup_sink *sink, char out_why[512])
{
    const struct writing *writing = arg;
    int rc = backup_send(sink, writing->state, writing->cluster);
    return rc < 0 ? disk_explain(rc, "cannot write the backup", writing->path, out_why) : 0;
}

int
backup_write(const char *path, const struct backup_state *state, const uint8_t cluster[16],
             char out_why[512])
{
    return backup_save(path, make_written, &(struct writing){path, state, cluster}, out_why);
}
