/* SPDX-License-Identifier: Apache-2.0 */
/* Restores a service's table in two steps, so that no node needs room for all of it: a cluster
 * without entries, and then a stream of batches (docs/design/services.md). */
#include <stdio.h>
#include <stdlib.h>

#include "app/backup/snapshot/internal.h"
#include "app/backup/snapshot/rdb.h"
#include "app/manage/call.h"
#include "base/mem.h"
#include "base/text/escape.h"
#include "core/process/headroom.h"
#include "node/machine.h"
#include "replica/edition.h"
#include "replica/locks/locks.h"
#include "replica/locks/protocol.h"
#include "replica/session/outbox_records.h"
#include "skein/file.h"
#include "skein/shard.h"
#include "table/table_stream.h"

#define BATCH_BYTES ((size_t)1 << 20)
#define DEPTH_MAX 4u /* of parts within parts, as in node/machine.c */

/* Looks for a key that several partitions have. Only hashes fit in memory, and of a huge file only
 * those of one share at a time. */
struct repeat_search {
    uint64_t share, share_count;
    uint64_t *hashes;
    size_t count, capacity;
    bool has_suspect; /* this pass compares the keys that have the hash `suspect` */
    uint64_t suspect;
    struct bytes first_key;
    bool is_found;
};

/* The passes over one file. */
struct reading {
    struct replica_source source;
    struct checkpoint_reader *reader;
    const char *path;
    const struct backup_progress *progress;
    char *why;
    struct checkpoint_info info;
    char name[NODE_NAME_BYTES_MAX + 1];
    bool is_midway, is_stale, has_messages;
    uint64_t done_bytes, file_bytes, entry_count;

    struct repeat_search *search; /* NULL except in that pass */
    uint32_t table_count;
    const struct snapshot_load *load; /* NULL while the file is only checked */
    struct wire_writer batch;
    struct wire_writer *key_names; /* gets those of all partitions; may be NULL */
    struct manage_result result;
};

/* Every step is safe to repeat, so an unknown outcome is tried again. */
static int
send_step(struct reading *reading, const char *step)
{
    const struct admin_request request = {admin_operation_find("load-entries"),
                                          json_pack("{s:s,s:s,s:i}", "step", step, "service",
                                                    reading->name, "edition",
                                                    edition_unpack(reading->info.edition).machine),
                                          txn_view(&reading->batch)};
    struct manage_result *result = &reading->result;
    uint64_t deadline_ns = skein_deadline_in(reading->load->timeout_ns);
    bool is_done;
    if (reading->is_stale)
        json_object_set_new(request.args, "stale", json_true());
    if (reading->has_messages) {
        uint8_t cluster[CLUSTER_ID_BYTES];
        char text[CLUSTER_ID_TEXT_BYTES];
        cluster_id_of_backup(cluster, reading->info.cluster);
        json_object_set_new(request.args, "cluster", json_string(cluster_id_format(cluster, text)));
    }
    do {
        is_done = manage_send(&request, result, deadline_ns);
        manage_result_deinit(result);
    } while (!is_done && (result->status == 504 || result->status == -SKEIN_EUNKNOWN) &&
             skein_now_ns() < deadline_ns);
    json_decref(request.args);
    reading->batch.count = 0;
    return is_done ? 0 : -SKEIN_EREFUSED;
}

/* ---- reading the file ---- */

static int
read_bytes(void *arg, void *data, size_t count)
{
    struct reading *reading = arg;
    reading->done_bytes += count;
    reading->progress->report(reading->progress->owner, reading->load ? "loaded" : "checked",
                              reading->done_bytes, reading->file_bytes);
    return checkpoint_read(reading->reader, data, count);
}

static int
read_source(struct replica_source *source, void *data, size_t count)
{
    return read_bytes(BASE_CONTAINER_OF(source, struct reading, source), data, count);
}

static void
search_key(struct repeat_search *search, struct bytes key)
{
    uint64_t hash = txn_key_hash(key.data, key.count);
    if (!search->has_suspect && hash % search->share_count == search->share) {
        mem_grow(&search->hashes, &search->capacity, search->count, sizeof hash);
        search->hashes[search->count++] = hash;
    } else if (search->has_suspect && hash == search->suspect && !search->first_key.data) {
        search->first_key = bytes_copy(key.data, key.count);
    } else if (search->has_suspect && hash == search->suspect) {
        search->is_found |=
            skein_bytes_equal(bytes_to_public(key), bytes_to_public(search->first_key));
    }
}

static int
take_entry(void *arg, struct bytes key, struct bytes value)
{
    struct reading *reading = arg;
    int rc = 0;
    reading->entry_count++;
    reading->has_messages |= outbox_is_row(key);
    if (reading->search && !outbox_is_row(key))
        search_key(reading->search, key);
    if (!reading->load)
        return 0;
    if (reading->batch.count + key.count + value.count > BATCH_BYTES)
        rc = send_step(reading, "entries");
    txn_put_list(&reading->batch, key.data, key.count);
    txn_put_list(&reading->batch, value.data, value.count);
    return rc;
}

static int
read_snapshot(struct reading *reading, unsigned depth)
{
    const struct table_stream_limits limits = {TABLE_KEY_BYTES_MAX, TABLE_VALUE_BYTES_MAX};
    uint32_t part_count = 0;
    int rc = depth < DEPTH_MAX ? node_snapshot_get_head(&reading->source, reading->name,
                                                        &part_count, NULL, reading->key_names)
                               : -SKEIN_EFORMAT;
    reading->table_count += part_count == 0;
    if (rc == 0 && part_count == 0)
        return table_stream_load(NULL, &limits, read_bytes, take_entry, reading);
    for (uint32_t i = 0; rc == 0 && i < part_count; i++) {
        uint8_t length[8];
        if ((rc = read_bytes(reading, length, sizeof length)) == 0)
            rc = read_snapshot(reading, depth + 1);
    }
    return rc;
}

static int
read_entries(void *arg, const struct checkpoint_info *info, struct checkpoint_reader *reader)
{
    struct reading *reading = arg;
    reading->source.read = read_source;
    reading->reader = reader;
    reading->done_bytes = reading->entry_count = reading->table_count = 0;
    int rc = read_snapshot(reading, 0);
    return rc < 0 ? rc : checkpoint_finish(reader);
}

static void
look_at_registry(void *arg, const struct checkpoint_info *info, struct table *registry)
{
    struct reading *reading = arg;
    const struct outbox_doubt doubt = outbox_get_doubt(registry);
    reading->is_midway = backup_is_midway(registry);
    reading->is_stale = doubt.cause == OUTBOX_DOUBT_STALE_BACKUP && doubt.since_ms == 0;
}

static int
compare_hashes(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static int
search_share(struct reading *reading, struct repeat_search *search)
{
    char name[128];
    search->count = search->has_suspect = 0;
    int rc = backup_read_state(reading->path, read_entries, reading, reading->why);
    if (search->count > 1)
        qsort(search->hashes, search->count, sizeof *search->hashes, compare_hashes);
    for (size_t i = 1; i < search->count && rc == 0; i++) {
        if (search->hashes[i] != search->hashes[i - 1])
            continue;
        search->has_suspect = true;
        search->suspect = search->hashes[i];
        rc = backup_read_state(reading->path, read_entries, reading, reading->why);
        if (rc == 0 && search->is_found) {
            (void)escape_name(search->first_key.data, search->first_key.count, name, sizeof name);
            snprintf(
                reading->why, 512,
                "several partitions in %.200s have the entry \"%s\", and a load would keep only "
                "one value; use skein snapshot restore without --without-keys, and a program "
                "that sets merge_value",
                reading->path, name);
            rc = -SKEIN_EREFUSED;
        }
        bytes_unref(&search->first_key);
        search->first_key = (struct bytes){0};
    }
    return rc;
}

/* Only the service's own program can merge two values of one entry, as a whole restore has it do.
 */
static int
refuse_repeated_keys(struct reading *reading)
{
    struct repeat_search search = {.share_count = 1 + reading->entry_count * sizeof *search.hashes /
                                                          headroom_tool_bytes()};
    int rc = 0;
    reading->search = &search;
    for (; search.share < search.share_count && rc == 0; search.share++)
        rc = search_share(reading, &search);
    reading->search = NULL;
    mem_free(search.hashes);
    return rc;
}

static int
check_file(struct reading *reading)
{
    const char *path = reading->path;
    struct skein_stat stat = {0};
    (void)!skein_file_stat(path, &stat);
    reading->file_bytes = stat.size_bytes;
    int rc = backup_verify(path, reading->progress, &reading->info, &(uint32_t){0}, reading->why);
    if (rc < 0 || (rc = backup_check_unpartitioned(path, reading->why)) < 0 ||
        (rc = backup_read_registry(path, look_at_registry, reading, reading->why)) < 0)
        return rc;
    /* The checksums are right, so a malformed table is a state of another kind. */
    rc = backup_read_state(path, read_entries, reading, reading->why);
    if (rc == 0 && !reading->is_midway && reading->table_count > 1)
        return refuse_repeated_keys(reading);
    if (!reading->is_midway && rc != -SKEIN_ECORRUPT && rc != -SKEIN_EEOF && rc != -SKEIN_EFORMAT)
        return rc;
    snprintf(reading->why, 512, "%.300s %s; use skein snapshot restore without --without-keys",
             path,
             rc == 0 ? "was saved during a migration or a load"
                     : "is the backup of another state machine than the store or a table");
    return -SKEIN_EREFUSED;
}

/* ---- the cluster without entries ---- */

struct founding {
    struct reading reading;
    const struct backup_restore *target;
    int rc;
};

static int
save_empty_table(void *name, struct replica_sink *sink)
{
    static const uint8_t end[12]; /* no chunk, and no key */
    int rc = node_snapshot_put_head(sink, name, 0, 0);
    return rc < 0 ? rc : sink->write(sink, end, sizeof end);
}

static void
found_cluster(void *arg, const struct checkpoint_info *info, struct table *registry)
{
    static const struct replica_machine_ops ops = {.snapshot_save = save_empty_table};
    struct founding *founding = arg;
    struct backup_state state = {.ops = &ops,
                                 .machines = (void *[]){founding->reading.name},
                                 .group_count = 1,
                                 .edition = edition_unpack(info->edition).machine,
                                 .time_ms = info->time_ms,
                                 .registry = registry,
                                 .original = info->cluster,
                                 .log_edition = edition_unpack(info->edition).log};
    uint64_t now_ms = skein_wall_ns() / 1000000;
    if (founding->target->resets_clock && state.time_ms > now_ms)
        state.time_ms = now_ms;
    founding->rc = registry_amend(registry, founding->target->amendments);
    if (founding->rc == 0)
        founding->rc = backup_create(founding->target, &state, founding->reading.why);
}

int
snapshot_restore_without_entries(const struct backup_restore *target,
                                 struct checkpoint_info *out_info, char out_why[512])
{
    struct founding founding = {
        {.path = target->path, .progress = target->progress, .why = out_why}, target};
    int rc = check_file(&founding.reading);
    if (rc == 0)
        rc = backup_read_registry(target->path, found_cluster, &founding, out_why);
    *out_info = founding.reading.info;
    return rc < 0 ? rc : founding.rc;
}

/* ---- the load ---- */

static int
send_all(struct reading *reading)
{
    char cause[300];
    int rc = send_step(reading, "begin");
    if (rc == 0)
        rc = backup_read_state(reading->path, read_entries, reading, reading->why);
    if (rc == 0 && (rc = send_step(reading, "entries")) == 0)
        rc = send_step(reading, "end");
    if (rc == 0)
        return 0;
    snprintf(cause, sizeof cause, "%.299s",
             rc == -SKEIN_EREFUSED ? reading->result.why : reading->why);
    snprintf(reading->why, 512,
             "%s; a part of the file may be loaded, and the service's timers wait until you have "
             "repeated the load with --replace",
             cause);
    return -SKEIN_EREFUSED;
}

/* The first step has the names of the keys' parts as its body, for the service to check. */
static int
check_load(struct reading *reading, const struct snapshot_load *load)
{
    struct snapshot_load real = *load;
    real.is_dry_run = false;
    reading->key_names = &reading->batch;
    int rc = check_file(reading);
    reading->key_names = NULL;
    if (rc < 0)
        return rc;
    if (manage_uses_resp() || snapshot_looks_up(&real)) {
        snprintf(reading->why, 512,
                 "this is the backup of the service \"%s\", and not of the store; %s",
                 reading->name,
                 manage_uses_resp()
                     ? "give that service's --http address as --connect http://HOST:PORT"
                     : "its entries may depend on each other, so load it whole, without --keep, "
                       "--match, --db, --to-db and --prefix");
        return -SKEIN_EREFUSED;
    }
    reading->load = load;
    if ((rc = send_step(reading, load->existing == SNAPSHOT_REPLACE ? "check" : "check-empty")) < 0)
        snprintf(reading->why, 512, "%.480s; nothing was loaded", reading->result.why);
    return rc;
}

int
snapshot_load_entries(const struct snapshot_load *load, uint64_t *out_count, char out_why[512])
{
    struct reading reading = {.path = load->path, .progress = load->progress, .why = out_why};
    int rc = check_load(&reading, load);
    *out_count = reading.entry_count;
    if (rc == 0 && !load->is_dry_run)
        rc = send_all(&reading);
    wire_writer_deinit(&reading.batch);
    return rc;
}
