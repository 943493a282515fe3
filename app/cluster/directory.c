/* SPDX-License-Identifier: Apache-2.0 */
/* skein cluster inspect and set-aside: what a restore or a recovery does on each machine. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "app/cluster/rebuild.h"
#include "app/setup/folder/folder.h"
#include "app/log/check.h"
#include "cluster/admin/health/health.h"
#include "cluster/admin/root.h"
#include "cluster/partition/replica/owner.h"
#include "replica/edition.h"
#include "replica/membership/cluster_id.h"
#include "replica/membership/identity.h"
#include "replica/membership/witness.h"
#include "replica/recovery/quorum_rescue.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"

/* The old files stay inside the directory, which may be a disk of its own. */
#define ASIDE_UNFINISHED REPLACED_PREFIX "unfinished"
/* Names the restore for which the directory was emptied. */
#define MARK "restored-from"
/* Exists in the one directory that has got the backup of that restore. */
#define FOUNDER_MARK "restored-here"
#define DIR_BYTES_MAX 400
#define ACCESS_BYTES_MAX ((size_t)64 << 20)

static struct folder_text
path_of(const char *dir, const char *name)
{
    return folder_format("%s/%s", dir, name);
}

static int
complain(const char *dir, int rc)
{
    fprintf(stderr, "skein cluster: %s: %s\n", dir,
            rc == -EWOULDBLOCK ? "a node or a restore is using it; stop that process first"
                               : skein_error_text(rc));
    return 1;
}

/* **Returns** a handle to close; -ENOENT if no node has ever run; -EWOULDBLOCK while one does. */
static int
lock(const char *dir, unsigned flags)
{
    if (strlen(dir) > DIR_BYTES_MAX)
        return -ENAMETOOLONG;
    int handle = skein_file_open(path_of(dir, "LOCK").text, SKEIN_FILE_RDWR | flags, 0600);
    int rc = handle < 0 ? 0 : skein_file_lock(handle);
    if (rc < 0)
        skein_close(handle);
    return rc < 0 ? rc : handle;
}

/* A directory that was named by mistake, such as /var/lib, has none of these. */
static bool
is_of_node(const char *dir)
{
    static const char *const names[] = {"LOCK",           "identity", "wal",
                                        PARTITION_FOLDER, MARK,       ASIDE_UNFINISHED};
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        if (log_check_exists(dir, names[i]))
            return true;
    return false;
}

static bool
stays(const char *name, bool rejoins)
{
    return strncmp(name, REPLACED_PREFIX, strlen(REPLACED_PREFIX)) == 0 || name[0] == '.' ||
           strstr("/LOCK/lost+found/node.key/backups/", folder_format("/%s/", name).text) ||
           (rejoins && (strcmp(name, PARTITION_FOLDER) == 0 || strcmp(name, MARK) == 0 ||
                        strcmp(name, REBUILD_DONE) == 0));
}

static bool
is_old(const char *name)
{
    return replaced_is_name(name) || !stays(name, false);
}

/* ---- the access records, which a restore keeps (rebuild_access.c) ---- */

/* Appends the line REBUILD_ACCESS_LINE "CLUSTER RECORDS", in hexadecimal, if the node has saved any
 * records. */
static void
describe_own_access(const char *dir, struct wire_writer *line)
{
    struct identity identity;
    struct bytes records = {0};
    char why[512], text[CLUSTER_ID_TEXT_BYTES];
    if (identity_read(dir, &identity, why) < 0 || identity.state == BOOTSTRAP_UNINITIALIZED ||
        root_file_read(dir, &records, why) < 0)
        return;
    const struct folder_text head =
        folder_format(REBUILD_ACCESS_LINE "%s ", cluster_id_format(identity.map.cluster, text));
    wire_put_raw(line, head.text, strlen(head.text));
    for (size_t i = 0; i < records.count; i++) {
        snprintf(text, sizeof text, "%02x", records.data[i]);
        wire_put_raw(line, text, 2);
    }
    wire_put_u8(line, '\n');
    bytes_unref(&records);
}

static void
print_access(const char *dir)
{
    struct wire_writer line = {0};
    void *former = NULL;
    size_t bytes = 0;
    describe_own_access(dir, &line);
    if (line.count > 0)
        fwrite(line.data, 1, line.count, stdout);
    else if (skein_file_load(path_of(dir, REBUILD_FORMER_ACCESS).text, ACCESS_BYTES_MAX, &former,
                             &bytes) == 0)
        fwrite(former, 1, bytes, stdout);
    skein_free(former);
    wire_writer_deinit(&line);
}

/* A restore that is interrupted after set-aside would otherwise forget the revocations. */
static int
keep_access(const char *dir)
{
    struct wire_writer line = {0};
    int rc = 0;
    describe_own_access(dir, &line);
    if (line.count > 0)
        rc =
            skein_file_store(path_of(dir, REBUILD_FORMER_ACCESS).text, line.data, line.count, 0600);
    wire_writer_deinit(&line);
    return rc;
}

/* The tool of an earlier release sends no amendments. */
static int
take_amendments(const char *dir, struct bytes *out_amendments)
{
    const struct folder_text path = path_of(dir, REBUILD_AMENDMENTS);
    void *data;
    size_t bytes;
    int rc = skein_file_load(path.text, ACCESS_BYTES_MAX, &data, &bytes);
    if (rc < 0)
        return rc == -ENOENT ? 0 : rc;
    if ((rc = skein_file_unlink(path.text, 0)) == 0 && bytes > 0)
        *out_amendments = bytes_copy(data, bytes);
    skein_free(data);
    return rc;
}

/* ---- inspect ---- */

static void
add_space(json_t *facts, const char *dir)
{
    json_object_update_new(facts, json_pack("{s:I,s:I,s:I}", "spare_bytes",
                                            (json_int_t)cluster_spare_bytes(dir), "replaced_bytes",
                                            (json_int_t)replaced_bytes(dir), "old_bytes",
                                            (json_int_t)replaced_bytes_of(dir, is_old)));
}

static void
add_restore(json_t *facts, const char *dir)
{
    struct skein_stat done;
    struct lines mark;
    if (lines_load(&mark, path_of(dir, MARK).text) == 0 && mark.count > 0)
        json_object_set_new(facts, "restored_from", json_string(mark.list[0]));
    lines_deinit(&mark);
    json_object_set_new(facts, "restored_here", json_boolean(log_check_exists(dir, FOUNDER_MARK)));
    if (skein_file_stat(path_of(dir, REBUILD_DONE).text, &done) == 0)
        json_object_set_new(
            facts, "restored_seconds_ago",
            json_integer((int64_t)(skein_wall_ns() - done.modified_ns) / (int64_t)SECOND_NS));
}

/* This reads all the data, so it is done only for a recovery that has to choose a survivor. */
static void
add_damage(json_t *facts, const char *dir, const struct identity *identity,
           const struct wal_inspect *log)
{
    char why[512];
    int rc = 0;
    for (uint32_t group = 0; group < identity->group_count && rc == 0; group++)
        rc = log_check_state(dir, group, log, why);
    bool lacks_log = identity->log_begun && log->segment_count == 0;
    json_object_set_new(facts, "state_damaged", json_boolean(rc == -SKEIN_ECORRUPT));
    json_object_set_new(facts, "log_damaged",
                        json_boolean(lacks_log || log->verdict == WAL_INSPECT_DAMAGED));
}

/* With several Raft groups, these are sums. They are missing if the log cannot be read. */
static void
add_position(json_t *facts, const char *dir, const struct identity *identity)
{
    struct wal_inspect_cache cache = {0};
    struct wal_inspect log = {0};
    uint64_t term = 0, index = 0;
    char why[512];
    int rc = wal_inspect_with(&cache, path_of(dir, "wal").text, &log, why);
    for (size_t i = 0; rc == 0 && i < log.log.group_count; i++) {
        const struct wal_group_recovery *group = &log.log.groups[i];
        term +=
            group->entry_count ? group->entries[group->entry_count - 1].term : group->start_term;
        index += group->start_index + group->entry_count;
    }
    if (rc == 0)
        json_object_update_new(facts, json_pack("{s:I,s:I}", "last_term", (json_int_t)term,
                                                "last_index", (json_int_t)index));
    const char *purpose = getenv(CLUSTER_REBUILD_VARIABLE);
    if (purpose && strcmp(purpose, REBUILD_VERIFY) == 0 && (rc == 0 || rc == -SKEIN_ENOTFOUND))
        add_damage(facts, dir, identity, &log);
    wal_inspect_deinit(&log);
    wal_inspect_cache_deinit(&cache);
}

static void
add_identity(json_t *facts, const struct identity *identity)
{
    char id[CLUSTER_ID_TEXT_BYTES], former[CLUSTER_ID_TEXT_BYTES];
    json_object_update_new(
        facts,
        json_pack("{s:i,s:s?,s:s?,s:b,s:b,s:b}", "node", (int)identity->node, "cluster",
                  identity->state == BOOTSTRAP_UNINITIALIZED
                      ? NULL
                      : cluster_id_format(identity->map.cluster, id),
                  "recovered_from",
                  identity->recovered ? cluster_id_format(identity->former, former) : NULL,
                  "admitted", identity->state == BOOTSTRAP_MEMBER || identity->let_in_index > 0,
                  "started", identity->log_begun, "witness", witness_is(identity->incarnation)));
}

int
cluster_inspect(struct cluster *cluster)
{
    const char *dir = cluster->options.data_dir;
    struct identity identity;
    char why[512];
    const char *purpose = getenv(CLUSTER_REBUILD_VARIABLE);
    if (purpose && strcmp(purpose, REBUILD_ACCESS) == 0) {
        print_access(dir);
        return 0;
    }
    int handle = lock(dir, 0);
    if (handle >= 0)
        skein_close(handle);
    else if (handle != -ENOENT && handle != -EWOULDBLOCK)
        return complain(dir, handle);
    json_t *facts =
        json_pack("{s:b,s:b,s:b,s:I}", "running", handle == -EWOULDBLOCK, "used", is_of_node(dir),
                  "recovering", rescue_check(dir, why) == -SKEIN_EIDENTITY, "free_bytes",
                  (json_int_t)cluster_free_bytes(dir));
    json_object_set_new(facts, "log_edition", json_integer(REPLICA_EDITION_LOG));
    json_object_set_new(facts, "keeps_access", json_true());
    json_object_set_new(facts, "partitioned",
                        json_boolean(log_check_exists(dir, PARTITION_FOLDER)));
    if (identity_read(dir, &identity, why) == 0) {
        add_identity(facts, &identity);
        add_position(facts, dir, &identity);
    }
    add_restore(facts, dir);
    if (is_of_node(dir))
        add_space(facts, dir);
    cluster_print_json(facts);
    json_decref(facts);
    return 0;
}

/* ---- set-aside ---- */

/* A rename must never replace what an earlier run has kept. */
static int
move_to_free_name(const char *dir, const char *from, const char *to)
{
    struct folder_text name = folder_format("%s", to);
    for (unsigned i = 2; log_check_exists(dir, name.text); i++)
        name = folder_format("%s.%u", to, i);
    return skein_file_rename_durable(path_of(dir, from).text, path_of(dir, name.text).text);
}

static int
move_in(const char *dir, const char *name)
{
    if (!log_check_exists(dir, name))
        return 0;
    int rc = skein_file_make_path(path_of(dir, ASIDE_UNFINISHED).text, 0700);
    return rc ? rc : move_to_free_name(dir, name, path_of(ASIDE_UNFINISHED, name).text);
}

/* The identity goes first, so that what a crash leaves is no member with half of its files. */
static int
move_all(const char *dir, bool rejoins)
{
    struct skein_names names = {0};
    struct tm now;
    char name[64];
    int rc = move_in(dir, "identity");
    rc = rc ? rc : skein_file_list(dir, &names);
    for (size_t i = 0; rc == 0 && i < names.count; i++)
        if (!stays(names.names[i], rejoins))
            rc = move_in(dir, names.names[i]);
    skein_names_deinit(&names);
    if (rc < 0 || !log_check_exists(dir, ASIDE_UNFINISHED))
        return rc;
    strftime(name, sizeof(name), REPLACED_PREFIX "%Y%m%dT%H%M%SZ",
             gmtime_r(&(time_t){(time_t)(skein_wall_ns() / 1000000000)}, &now));
    rc = move_to_free_name(dir, ASIDE_UNFINISHED, name);
    if (rc == 0)
        printf("the old files are in %s/%s\n", dir, name);
    return rc;
}

static int
remove_replaced(const char *dir)
{
    struct skein_names names = {0};
    uint64_t bytes = replaced_bytes(dir);
    int rc = skein_file_list(dir, &names);
    for (size_t i = 0; rc == 0 && i < names.count; i++)
        if (replaced_is_name(names.names[i]))
            rc = skein_file_remove_tree(path_of(dir, names.names[i]).text);
    skein_names_deinit(&names);
    if (rc == 0)
        printf("deleted %" PRIu64 " MiB of old files in %s\n", bytes >> 20, dir);
    return rc;
}

int
cluster_set_aside(struct cluster *cluster)
{
    const struct cluster_options *options = &cluster->options;
    const char *dir = options->data_dir, *mark = cluster->argument;
    int handle = lock(dir, 0), rc = 0;
    if (handle < 0 && handle != -ENOENT)
        return complain(dir, handle);
    if (mark)
        rc = keep_access(dir);
    if (rc == 0 && is_of_node(dir) && (rc = move_all(dir, !mark)) == 0) {
        if (options->removes_replaced)
            rc = remove_replaced(dir);
        cluster_give_up_spare(dir, options->free_bytes);
    }
    if (rc == 0 && mark) {
        cluster_make_parent(dir);
        rc = skein_file_mkdir(dir, 0700);
        if (rc == 0 || rc == -EEXIST)
            rc = skein_file_store(path_of(dir, MARK).text, mark, strlen(mark), 0644);
    }
    if (handle >= 0)
        skein_close(handle);
    return rc < 0 ? complain(dir, rc) : 0;
}

/* The lock keeps another restore from changing the mark while this one's backup is written. */
int
cluster_claim_directory(const char *dir, const char *mark, struct bytes *out_amendments)
{
    struct lines stored = {0};
    int handle = lock(dir, SKEIN_FILE_CREATE), rc = handle;
    if (rc >= 0)
        rc = lines_load(&stored, path_of(dir, MARK).text);
    if (rc == 0 && (!lines_contain(&stored, mark) || log_check_exists(dir, "identity")))
        rc = -EWOULDBLOCK;
    if (rc == 0)
        rc = skein_file_store(path_of(dir, FOUNDER_MARK).text, mark, strlen(mark), 0644);
    if (rc == 0)
        rc = take_amendments(dir, out_amendments);
    lines_deinit(&stored);
    if (rc == 0)
        return handle;
    if (handle >= 0)
        skein_close(handle);
    fprintf(stderr, "skein snapshot: %s: %s\n", dir,
            rc == -EWOULDBLOCK
                ? "ANOTHER RESTORE or a node has taken this directory meanwhile; find out "
                  "who started it before you repeat yours"
                : skein_error_text(rc));
    return rc;
}

/* ---- remove-replaced ---- */

int
cluster_remove_replaced(struct cluster *cluster)
{
    const char *dir = cluster->options.data_dir;
    char why[512];
    if (!dir && cluster->options.nodes.folder)
        return rebuild_remove_replaced(cluster);
    if (!dir || strlen(dir) > DIR_BYTES_MAX || !is_of_node(dir)) {
        fprintf(stderr,
                "skein cluster: remove-replaced works in a folder of skein setup, or with a "
                "node's directory in --data\n");
        return FLAGS_EXIT_USAGE;
    }
    if (rescue_check(dir, why) == -SKEIN_EIDENTITY) { /* a recovery is still moving files there */
        fprintf(stderr, "skein cluster: %s\n", why);
        return 1;
    }
    int rc = remove_replaced(dir);
    return rc < 0 ? complain(dir, rc) : 0;
}
