/* SPDX-License-Identifier: Apache-2.0 */
/* This node's log, checkpoints and backups. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "cluster/admin/internal.h"
#include "cluster/partition/node.h"
#include "replica/snapshot/backup.h"
#include "replica/wire/entry.h"
#include "skein/call.h"
#include "skein/file.h"

#define CHECKPOINT_NS (600 * ADMIN_SECOND_NS)
#define PATH_BYTES 4096
#define BACKUP_SUFFIX ".backup"
#define BACKUP_COUNT_MAX 64
/* A list of entries ends early beyond this, because one entry may hold thousands of commands. */
#define METADATA_COUNT_MAX 10000

/* ---- the log ---- */

void
admin_get_log(struct admin_call *call)
{
    struct replica *group = admin_group(call);
    struct replica_status status;
    if (!group)
        return;
    replica_status(group, &status);
    const struct raft_status *raft = &status.raft;
    admin_reply(call,
                json_pack("{s:I,s:I,s:I,s:I,s:I,s:I,s:I,s:I,s:o}", "group",
                          (json_int_t)admin_integer(call->args, "group"), "term",
                          (json_int_t)raft->hard_state.term, "first_index",
                          (json_int_t)raft->first_index, "last_index", (json_int_t)raft->last_index,
                          "commit_index", (json_int_t)raft->hard_state.commit, "applied_index",
                          (json_int_t)raft->applied, "checkpoint_index",
                          (json_int_t)status.checkpoint_index, "bytes", (json_int_t)raft->log_bytes,
                          "edition",
                          admin_json_format("%u.%u", status.edition.log, status.edition.machine)));
}

static void
add_metadata(void *list, uint32_t ordinal, const struct control_metadata *metadata)
{
    json_array_append_new(list,
                          json_pack("{s:i,s:o,s:o,s:s}", "command", (int)ordinal, "origin",
                                    admin_json_format("%s", metadata->origin), "correlation_id",
                                    admin_json_format("%s", metadata->correlation_id), "priority",
                                    skein_proposal_priority_name(metadata->priority)));
}

static json_t *
describe_entry(const struct raft_entry *entry, uint64_t commit_index)
{
    json_t *metadata = json_array();
    uint32_t commands = control_each_metadata(entry, add_metadata, metadata);
    bool timed = entry->type == RAFT_ENTRY_NORMAL && entry->data.count > 0;
    const char *type = raft_entry_is_config(entry->type) ? "members"
                       : !timed                          ? "empty"
                       : entry_is_word(entry->data)      ? "edition"
                                                         : "commands";
    return json_pack("{s:I,s:I,s:s,s:b,s:I,s:o,s:i,s:o}", "index", (json_int_t)entry->index, "term",
                     (json_int_t)entry->term, "type", type, "committed",
                     entry->index <= commit_index, "bytes", (json_int_t)entry->data.count,
                     "time_ms", admin_json_count(timed ? (int64_t)entry_time_ms(entry->data) : -1),
                     "commands", (int)commands, "metadata", metadata);
}

struct listing {
    const struct admin_call *call;
    uint32_t partition;
    struct partition_host *host;
    json_t *entries; /* NULL if there is no replica */
};

static json_t *
describe_entries(const struct admin_call *call, struct replica *group)
{
    struct replica_status status;
    replica_status(group, &status);
    int64_t limit = admin_integer_or(call->args, "limit", 100);
    int64_t from =
        admin_integer_or(call->args, "from", (int64_t)status.raft.last_index + 1 - limit);
    if (from < (int64_t)status.raft.first_index)
        from = (int64_t)status.raft.first_index;
    json_t *entries = json_array();
    size_t metadata_count = 0;
    for (int64_t i = 0; i < limit && metadata_count < METADATA_COUNT_MAX; i++) {
        const struct raft_entry *entry = control_entry(group, (uint64_t)(from + i));
        if (!entry)
            break;
        json_t *described = describe_entry(entry, status.raft.hard_state.commit);
        metadata_count += json_array_size(json_object_get(described, "metadata"));
        json_array_append_new(entries, described);
    }
    return entries;
}

static int64_t
list_on_shard(void *arg)
{
    struct listing *listing = arg;
    struct replica *replica =
        partition_local(partition_host_shard(listing->host), listing->partition);
    if (replica)
        listing->entries = describe_entries(listing->call, replica);
    return 0;
}

void
admin_list_entries(struct admin_call *call)
{
    int64_t partition = admin_integer_or(call->args, "partition", -1);
    struct partition_shard *first = call->admin->partitions;
    struct listing listing = {call, (uint32_t)partition,
                              first ? partition_shard_host(first) : NULL};
    struct replica *group = partition < 0 ? admin_group(call) : NULL;
    if (group)
        listing.entries = describe_entries(call, group);
    for (unsigned i = 0; partition >= 0 && first && !listing.entries && i < skein_shard_count();
         i++)
        partition_on_shard(i, list_on_shard, &listing);
    if (listing.entries)
        admin_reply(call, json_pack("{s:o}", "entries", listing.entries));
    else if (partition >= 0)
        admin_fail(call, 404, "not_found",
                   "this node has no replica of partition %u; `skein cluster partitions` shows "
                   "the nodes that have one",
                   listing.partition);
}

/* ---- checkpoints ---- */

/* A checkpoint that fails is retried without end, so the wait looks at its outcome each second. */
static bool
take_checkpoint(struct admin_call *call, struct replica *group)
{
    struct control_figures before = control_figures(group);
    uint64_t deadline_ns = skein_deadline_in(CHECKPOINT_NS);
    struct replica_backup_file file;
    int rc = -SKEIN_ETIMEDOUT;
    while (rc == -SKEIN_ETIMEDOUT && skein_now_ns() < deadline_ns) {
        rc = replica_backup(group, skein_deadline_in(ADMIN_SECOND_NS), &file);
        if (rc == 0)
            replica_backup_close(group, &file);
        struct control_figures now = control_figures(group);
        if (now.file_index >= before.applied_index)
            return true;
        if (now.checkpoint_failure_count > before.checkpoint_failure_count &&
            now.checkpoint_failure < 0)
            rc = now.checkpoint_failure;
    }
    if (rc < 0)
        admin_fail(call, 503, "failed", "no checkpoint was written: %s", skein_error_text(rc));
    return rc == 0;
}

void
admin_compact_log(struct admin_call *call)
{
    struct replica *group = admin_group(call);
    if (!group || !take_checkpoint(call, group))
        return;
    control_compact(group);
    admin_get_log(call);
}

void
admin_get_snapshot(struct admin_call *call)
{
    struct replica *replica = call->admin->replica;
    json_t *list = json_array();
    for (uint32_t i = 0; i < call->admin->group_count; i++) {
        struct control_figures group = control_figures(replica_group(replica, i));
        char path[PATH_BYTES], *dir = replica_group_dir(control_data_dir(replica), i);
        struct skein_stat stat;
        checkpoint_path(dir, group.checkpoint_index, path, sizeof(path));
        mem_free(dir);
        /* A state machine that keeps its state on disk usually has no file. */
        bool has_file = group.checkpoint_index && skein_file_stat(path, &stat) == 0;
        json_array_append_new(
            list,
            json_pack("{s:i,s:I,s:o,s:o,s:s?}", "group", (int)i, "index",
                      (json_int_t)group.checkpoint_index, "bytes",
                      admin_json_count(has_file ? (int64_t)stat.size_bytes : -1), "time_ms",
                      admin_json_count(has_file ? (int64_t)(stat.modified_ns / ADMIN_MS_NS) : -1),
                      "error",
                      group.checkpoint_failure ? skein_error_text(group.checkpoint_failure)
                                               : NULL));
    }
    admin_reply(call, json_pack("{s:o}", "snapshots", list));
}

void
admin_take_snapshot(struct admin_call *call)
{
    for (uint32_t i = 0; i < call->admin->group_count; i++)
        if (!take_checkpoint(call, replica_group(call->admin->replica, i)))
            return;
    admin_get_snapshot(call);
}

/* ---- backups; a name has no slash and does not begin with a dot ---- */

static const char *
backup_path(const struct admin_call *call, const char *name, char out[PATH_BYTES])
{
    snprintf(out, PATH_BYTES, "%.4000s/%s" BACKUP_SUFFIX, call->admin->backup_dir, name);
    return out;
}

static json_t *
describe_backup(const struct admin_call *call, const char *name)
{
    char path[PATH_BYTES];
    struct skein_stat stat;
    if (skein_file_stat(backup_path(call, name, path), &stat) < 0)
        return NULL;
    return json_pack("{s:s,s:I,s:I}", "name", name, "bytes", (json_int_t)stat.size_bytes, "time_ms",
                     (json_int_t)(stat.modified_ns / ADMIN_MS_NS));
}

static void
fail_on_file(struct admin_call *call, int rc)
{
    if (rc == -ENOENT)
        admin_fail(call, 404, "not_found", "node %u has no backup of that name", call->admin->node);
    else
        admin_fail(call, 503, "failed", "%s: %s", call->admin->backup_dir, skein_error_text(rc));
}

void
admin_list_backups(struct admin_call *call)
{
    const size_t suffix_bytes = strlen(BACKUP_SUFFIX);
    struct skein_names names = {0};
    int rc = skein_file_list(call->admin->backup_dir, &names);
    if (rc < 0 && rc != -ENOENT) {
        fail_on_file(call, rc);
        return;
    }
    json_t *list = json_array();
    for (size_t i = 0; i < names.count; i++) {
        char *name = names.names[i];
        size_t count = strlen(name);
        if (count <= suffix_bytes || strcmp(name + count - suffix_bytes, BACKUP_SUFFIX) != 0)
            continue;
        name[count - suffix_bytes] = '\0';
        json_t *backup = admin_is_name(name) ? describe_backup(call, name) : NULL;
        if (backup)
            json_array_append_new(list, backup);
    }
    skein_names_deinit(&names);
    admin_reply(call, json_pack("{s:o}", "backups", list));
}

void
admin_set_partitioned_backup(struct skein_admin *admin, admin_backup_fn *save, void *arg)
{
    admin->save_partitions = save;
    admin->save_arg = arg;
}

static void
write_backup(struct admin_call *call, const char *name)
{
    char path[PATH_BYTES], why[512] = "";
    struct skein_stat stat;
    int rc = skein_file_make_path(call->admin->backup_dir, 0700);
    if (rc < 0) {
        fail_on_file(call, rc);
        return;
    }
    admin_list_backups(call);
    if (call->status >= 400)
        return;
    if (json_array_size(json_object_get(call->json, "backups")) >= BACKUP_COUNT_MAX) {
        admin_fail(call, 409, "refused", "this node has %d backups; delete one", BACKUP_COUNT_MAX);
        return;
    }
    if (skein_file_stat(backup_path(call, name, path), &stat) == 0) {
        admin_fail(call, 409, "exists", "the backup %s exists; delete it or choose another name",
                   name);
        return;
    }
    struct replica *root = call->admin->replica;
    rc = root ? replica_backup_save(root, path, skein_deadline_in(CHECKPOINT_NS), why)
              : -SKEIN_EMOVED;
    if (rc == -SKEIN_EMOVED && call->admin->save_partitions)
        rc = call->admin->save_partitions(call->admin->save_arg, path, why);
    json_t *backup = rc == 0 ? describe_backup(call, name) : NULL;
    if (backup)
        admin_reply(call, backup);
    else
        admin_fail(call, 503, "failed", "%s", rc < 0 ? why : "the backup was removed meanwhile");
}

void
admin_create_backup(struct admin_call *call)
{
    uint64_t now_ms = skein_wall_ns() / ADMIN_MS_NS;
    char name[ADMIN_NAME_MAX + 1];
    struct tm utc;
    size_t count = strftime(name, sizeof(name), "%Y%m%dT%H%M%S",
                            gmtime_r(&(time_t){(time_t)(now_ms / 1000)}, &utc));
    snprintf(name + count, sizeof(name) - count, ".%03uZ", (unsigned)(now_ms % 1000));
    if (admin_text(call->args, "name")[0])
        snprintf(name, sizeof(name), "%s", admin_text(call->args, "name"));
    if (call->admin->backup_running) {
        admin_fail(call, 409, "backup_running", "this node is writing another backup");
        return;
    }
    call->admin->backup_running = true;
    write_backup(call, name);
    call->admin->backup_running = false;
}

void
admin_download_backup(struct admin_call *call)
{
    char path[PATH_BYTES];
    int rc = skein_file_open(backup_path(call, admin_text(call->args, "name"), path),
                             SKEIN_FILE_RDONLY, 0);
    int handle = rc;
    if (rc >= 0 && (rc = skein_file_size(handle, &call->file_bytes)) < 0)
        skein_close(handle);
    if (rc < 0) {
        fail_on_file(call, rc);
        return;
    }
    call->file = handle;
    call->content_type = "application/octet-stream";
}

void
admin_delete_backup(struct admin_call *call)
{
    char path[PATH_BYTES];
    int rc = skein_file_unlink(backup_path(call, admin_text(call->args, "name"), path), 0);
    if (rc < 0)
        fail_on_file(call, rc);
}
