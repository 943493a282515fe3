/* SPDX-License-Identifier: Apache-2.0 */
/* skein cluster inspect and set-aside: what a restore or a recovery does on each machine. */
#include <inttypes.h>
#include <stdio.h>
#include <sys/statvfs.h>
#include <time.h>

#include "app/cluster/cluster.h"
#include "app/folder/folder.h"
#include "app/log/check.h"
#include "cluster/partition/owner.h"
#include "replica/membership/cluster_id.h"
#include "replica/membership/identity.h"
#include "replica/membership/witness.h"
#include "replica/recovery/quorum_rescue.h"
#include "skein/file.h"
#include "skein/shard.h"

/* The old files stay inside the directory, which may be a disk of its own. */
#define ASIDE_PREFIX "replaced-"
#define ASIDE_UNFINISHED ASIDE_PREFIX "unfinished"
/* Names the restore for which the directory was emptied. */
#define MARK "restored-from"
#define DIR_BYTES_MAX 400

static struct folder_text
path_of(const char *dir, const char *name)
{
    return folder_format("%s/%s", dir, name);
}

static int
complain(const char *dir, int rc)
{
    fprintf(stderr, "skein cluster: %s: %s\n", dir,
            rc == -EWOULDBLOCK ? "a node runs on it; stop that first" : skein_error_text(rc));
    return 1;
}

/* **Returns** a handle to close; -ENOENT if no node has ever run; -EWOULDBLOCK while one does. */
static int
lock(const char *dir)
{
    if (strlen(dir) > DIR_BYTES_MAX)
        return -ENAMETOOLONG;
    int handle = skein_file_open(path_of(dir, "LOCK").text, SKEIN_FILE_RDWR, 0);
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

/* ---- inspect ---- */

/* A new machine has no directory yet, so the nearest one above counts. */
static json_int_t
free_bytes_at(const char *dir)
{
    struct folder_text path = folder_format("%s%s", dir[0] == '/' ? "/." : "./", dir);
    struct statvfs disk = {0};
    while (statvfs(path.text, &disk) < 0 && strrchr(path.text, '/'))
        *strrchr(path.text, '/') = '\0';
    return (json_int_t)disk.f_bavail * (json_int_t)disk.f_frsize;
}

/* With several Raft groups, these are sums. They are missing if the log cannot be read. */
static void
add_position(json_t *facts, const char *dir)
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
    struct lines mark;
    char why[512];
    int handle = lock(dir);
    if (handle >= 0)
        skein_close(handle);
    else if (handle != -ENOENT && handle != -EWOULDBLOCK)
        return complain(dir, handle);
    json_t *facts = json_pack(
        "{s:b,s:b,s:b,s:I}", "running", handle == -EWOULDBLOCK, "used", is_of_node(dir),
        "recovering", rescue_check(dir, why) == -SKEIN_EIDENTITY, "free_bytes", free_bytes_at(dir));
    json_object_set_new(facts, "partitioned",
                        json_boolean(log_check_exists(dir, PARTITION_FOLDER)));
    if (identity_read(dir, &identity, why) == 0) {
        add_identity(facts, &identity);
        add_position(facts, dir);
    }
    if (lines_load(&mark, path_of(dir, MARK).text) == 0 && mark.count > 0)
        json_object_set_new(facts, "restored_from", json_string(mark.list[0]));
    lines_deinit(&mark);
    json_dumpf(facts, stdout, 0);
    putchar('\n');
    json_decref(facts);
    return 0;
}

/* ---- set-aside ---- */

static bool
stays(const char *name, bool rejoins)
{
    return strncmp(name, ASIDE_PREFIX, strlen(ASIDE_PREFIX)) == 0 || name[0] == '.' ||
           strstr("/LOCK/lost+found/node.key/backups/", folder_format("/%s/", name).text) ||
           (rejoins && (strcmp(name, PARTITION_FOLDER) == 0 || strcmp(name, MARK) == 0));
}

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
    strftime(name, sizeof(name), ASIDE_PREFIX "%Y%m%dT%H%M%SZ",
             gmtime_r(&(time_t){(time_t)(skein_wall_ns() / 1000000000)}, &now));
    rc = move_to_free_name(dir, ASIDE_UNFINISHED, name);
    if (rc == 0)
        printf("the old files are in %s/%s\n", dir, name);
    return rc;
}

int
cluster_set_aside(struct cluster *cluster)
{
    const char *dir = cluster->options.data_dir, *mark = cluster->argument;
    int handle = lock(dir);
    if (handle < 0 && handle != -ENOENT)
        return complain(dir, handle);
    int rc = is_of_node(dir) ? move_all(dir, !mark) : 0;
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
