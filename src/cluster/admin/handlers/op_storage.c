/* SPDX-License-Identifier: Apache-2.0 */
/* This node's log, checkpoints and backups. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "cluster/admin/internal.h"
#include "cluster/partition/node.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "replica/status.h"
#include "replica/wire/entry.h"
#include "skein/call.h"
#include "skein/file.h"

#define PATH_BYTES 4096
#define BACKUP_SUFFIX ".backup"
#define BACKUP_STREAMS_MAX 4
#define BACKUP_COUNT_MAX 64
/* A list of entries ends early beyond this, because one entry may hold thousands of commands. */
#define METADATA_COUNT_MAX 10000

/* ---- finding Raft groups; partitions are numbered after those of the root ---- */

/* Work on one Raft group. It runs on the group's shard, while the call's fiber waits. */
struct job {
    const struct admin_call *call;
    uint32_t group;
    json_t *result;
    /* For a checkpoint. */
    bool has_begun, compacts;
    struct control_figures before;
    int rc;
};
typedef void job_fn(void *job, struct replica *replica);

/* **Returns** as partition_visit. */
static int
run_job(struct job *job, job_fn *work)
{
    const struct skein_admin *admin = job->call->admin;
    if (job->group < admin->group_count) {
        work(job, replica_group(admin->replica, job->group));
        return 0;
    }
    if (!admin->partitions)
        return -SKEIN_ENOTFOUND;
    return partition_visit(partition_shard_host(admin->partitions), job->group, work, job);
}

/* The lowest group from @from on that this node should have; -1 if there is none. */
static int64_t
next_group(const struct skein_admin *admin, int64_t from)
{
    const struct partition_map *map = partition_shard_map(admin->partitions);
    int64_t next = -1;
    if (from < admin->group_count)
        return from;
    for (uint32_t i = 0; map && i < map->count; i++) {
        struct partition *one = partition_at(map, i);
        if (one->id >= from && (next < 0 || one->id < next) && partition_holder(one, admin->node))
            next = one->id;
    }
    return next;
}

static void
reply_from_group(struct admin_call *call, int64_t group, job_fn *work)
{
    const struct skein_admin *admin = call->admin;
    struct job job = {call, (uint32_t)group};
    bool names_partition = json_object_get(call->args, "partition") != NULL;
    int rc = names_partition && !partition_shard_map(admin->partitions) ? -SKEIN_ENOTFOUND
                                                                        : run_job(&job, work);
    if (rc == 0)
        admin_reply(call, job.result);
    else if (rc != -SKEIN_ENOTFOUND)
        admin_fail_with(call, -SKEIN_EBUSY, "");
    else if (names_partition || (partition_shard_map(admin->partitions) &&
                                 group >= partition_shard_map(admin->partitions)->home_count))
        admin_fail(call, 404, "not_found",
                   "this node has no replica of partition %u; `skein cluster partitions` shows the "
                   "nodes that have one",
                   job.group);
    else if (admin->group_count)
        admin_fail(call, 404, "not_found", "there is no Raft group %u; the last one is %u",
                   job.group, admin->group_count - 1);
    else
        admin_fail(call, 404, "not_found",
                   "a data node has no log of the root Raft group; ask a member");
}

/* ---- the log ---- */

static void
describe_log(void *arg, struct replica *group)
{
    struct job *job = arg;
    struct replica_status status;
    replica_status(group, &status);
    const struct raft_status *raft = &status.raft;
    job->result =
        json_pack("{s:I,s:I,s:I,s:I,s:I,s:I,s:I,s:I,s:o}", "group", (json_int_t)job->group, "term",
                  (json_int_t)raft->hard_state.term, "first_index", (json_int_t)raft->first_index,
                  "last_index", (json_int_t)raft->last_index, "commit_index",
                  (json_int_t)raft->hard_state.commit, "applied_index", (json_int_t)raft->applied,
                  "checkpoint_index", (json_int_t)status.checkpoint_index, "bytes",
                  (json_int_t)raft->log_bytes, "edition",
                  admin_json_format("%u.%u", status.edition.log, status.edition.machine));
}

void
admin_get_log(struct admin_call *call)
{
    reply_from_group(call, admin_integer(call->args, "group"), describe_log);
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

static void
describe_entries(void *arg, struct replica *group)
{
    struct job *job = arg;
    const struct admin_call *call = job->call;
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
    job->result = json_pack("{s:o}", "entries", entries);
}

void
admin_list_entries(struct admin_call *call)
{
    reply_from_group(call,
                     admin_integer_or(call->args, "partition", admin_integer(call->args, "group")),
                     describe_entries);
}

/* ---- checkpoints ---- */

/* A checkpoint that fails is retried without end, so this waits only a second for its outcome. */
static void
await_checkpoint(void *arg, struct replica *group)
{
    struct job *job = arg;
    struct replica_backup_file file;
    if (!job->has_begun)
        job->before = control_figures(group);
    job->has_begun = true;
    job->rc = replica_backup(group, skein_deadline_in(SECOND_NS), &file);
    if (job->rc == 0)
        replica_backup_close(group, &file);
    struct control_figures now = control_figures(group);
    if (now.file_index >= job->before.applied_index)
        job->rc = 0;
    else if (now.checkpoint_failure_count > job->before.checkpoint_failure_count &&
             now.checkpoint_failure < 0)
        job->rc = now.checkpoint_failure;
    if (job->rc == 0 && job->compacts && now.applied_index > 0)
        control_compact(group);
}

/* Of the groups from @first to @last. A replica that has moved away meanwhile needs none. */
static bool
take_checkpoints(struct admin_call *call, int64_t first, int64_t last, bool compacts)
{
    for (int64_t at = first; (at = next_group(call->admin, at)) >= 0 && at <= last; at++) {
        struct job job = {call, (uint32_t)at, .compacts = compacts, .rc = -SKEIN_ETIMEDOUT};
        struct progress_watch watch = progress_watch_begin(call->admin->progress, PROGRESS_SAVING);
        while (job.rc == -SKEIN_ETIMEDOUT && !progress_has_stalled(&watch)) {
            int rc = skein_cancelled() ? -SKEIN_ECANCELED : run_job(&job, await_checkpoint);
            if (rc < 0)
                job.rc = rc == -SKEIN_ENOTFOUND ? 0 : rc;
        }
        if (job.rc < 0) {
            admin_fail(call, 503, "failed", "no checkpoint was written: %s",
                       skein_error_text(job.rc));
            return false;
        }
    }
    return true;
}

void
admin_compact_log(struct admin_call *call)
{
    int64_t lowest = next_group(call->admin, 0);
    int64_t first = admin_integer_or(call->args, "group", lowest < 0 ? 0 : lowest);
    if (take_checkpoints(call, first, admin_integer_or(call->args, "group", INT64_MAX), true))
        reply_from_group(call, first, describe_log);
}

static void
describe_checkpoint(void *arg, struct replica *replica)
{
    struct job *job = arg;
    struct control_figures group = control_figures(replica);
    bool is_partition = job->group >= job->call->admin->group_count;
    char path[PATH_BYTES],
        *dir = replica_group_dir(control_data_dir(replica), is_partition ? 0 : job->group);
    struct skein_stat stat;
    checkpoint_path(dir, group.checkpoint_index, path, sizeof(path));
    mem_free(dir);
    /* A state machine that keeps its state on disk usually has no file. */
    bool has_file = group.checkpoint_index && skein_file_stat(path, &stat) == 0;
    job->result =
        json_pack("{s:i,s:I,s:o,s:o,s:s?}", "group", (int)job->group, "index",
                  (json_int_t)group.checkpoint_index, "bytes",
                  admin_json_count(has_file ? (int64_t)stat.size_bytes : -1), "time_ms",
                  admin_json_count(has_file ? (int64_t)(stat.modified_ns / MS_NS) : -1), "error",
                  group.checkpoint_failure ? skein_error_text(group.checkpoint_failure) : NULL);
}

void
admin_get_snapshot(struct admin_call *call)
{
    json_t *list = json_array();
    for (int64_t at = 0; (at = next_group(call->admin, at)) >= 0; at++) {
        struct job job = {call, (uint32_t)at};
        if (run_job(&job, describe_checkpoint) == 0)
            json_array_append_new(list, job.result);
    }
    admin_reply(call, json_pack("{s:o}", "snapshots", list));
}

void
admin_take_snapshot(struct admin_call *call)
{
    if (take_checkpoints(call, 0, INT64_MAX, false))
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
                     (json_int_t)(stat.modified_ns / MS_NS));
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
admin_set_partitioned_backup(struct skein_admin *admin, backup_make_fn *save, void *arg)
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
        admin_fail(call, 409, "refused", "this node already has %d backups; delete one",
                   BACKUP_COUNT_MAX);
        return;
    }
    if (skein_file_stat(backup_path(call, name, path), &stat) == 0) {
        admin_fail(call, 409, "exists", "the backup %s exists; delete it or choose another name",
                   name);
        return;
    }
    struct replica *root = call->admin->replica;
    rc = root ? replica_backup_save(root, path, SKEIN_NEVER, why) : -SKEIN_EMOVED;
    if (rc == -SKEIN_EMOVED && call->admin->save_partitions)
        rc = backup_save(path, call->admin->save_partitions, call->admin->save_arg, why);
    json_t *backup = rc == 0 ? describe_backup(call, name) : NULL;
    if (backup)
        admin_reply(call, backup);
    else
        admin_fail(call, 503, "failed", "%s", rc < 0 ? why : "the backup was removed meanwhile");
}

void
admin_create_backup(struct admin_call *call)
{
    uint64_t now_ms = skein_wall_ns() / MS_NS;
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

static int
write_unframed(struct backup_sink *sink, const void *data, size_t count)
{
    const struct backup_pieces *out = BASE_CONTAINER_OF(sink, struct backup_pieces, sink);
    return count ? out->put(out->arg, data, count) : 0;
}

static int
produce_backup(struct admin_call *call, admin_put_fn *put, void *arg)
{
    struct skein_admin *admin = call->admin;
    bool is_framed = json_is_true(json_object_get(call->args, "pieces"));
    struct backup_pieces out = {
        .sink = {.write = is_framed ? backup_pieces_write : write_unframed,
                 .is_stale = json_is_true(json_object_get(call->args, "stale"))},
        .put = put,
        .arg = arg};
    char why[512] = "this node makes no backups";
    int rc = -SKEIN_EMOVED;
    if (is_framed && admin_is_true(call->args, "partial"))
        out.sink.leave_out = backup_pieces_leave_out;
    admin->backup_stream_count++;
    if (admin->replica && replica_check_unpartitioned(admin->replica) != -SKEIN_EMOVED)
        rc = replica_backup_send(admin->replica, &out.sink, SKEIN_NEVER, why);
    if (rc == -SKEIN_EMOVED && admin->save_partitions)
        rc = admin->save_partitions(admin->save_arg, &out.sink, why);
    admin->backup_stream_count--;
    return is_framed ? backup_pieces_end(&out, rc, why) : rc;
}

void
admin_stream_backup(struct admin_call *call)
{
    if (admin_is_witness(call->admin)) {
        admin_fail(call, 503, "failed", "a witness makes no backup; ask another node");
    } else if (call->admin->backup_stream_count >= BACKUP_STREAMS_MAX) {
        admin_fail(call, 409, "backup_running", "this node is sending %d backups already",
                   BACKUP_STREAMS_MAX);
    } else {
        call->produce = produce_backup;
        call->content_type = "application/octet-stream";
    }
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
