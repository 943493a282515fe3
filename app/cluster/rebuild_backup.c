/* SPDX-License-Identifier: Apache-2.0 */
/* What a restore knows about its backup: which it is, whether it fits, and what it changes. */
#include <inttypes.h>
#include <stdlib.h>
#include <strings.h>

#include "app/cluster/rebuild.h"
#include "app/setup/folder/revision.h"
#include "app/backup/snapshot/origin.h"
#include "app/backup/snapshot/rdb.h"
#include "app/backup/snapshot/snapshot.h"
#include "base/mem.h"
#include "cluster/admin/fingerprints.h"
#include "cluster/history/moment.h"
#include "skein/file.h"
#include "skein/partition.h"

#define PIECE_BYTES ((size_t)1 << 20)
/* The disk space that loading needs beyond the backup's size. The backup's temporary copy is freed
 * only in steps while it is restored (app/backup/snapshot/pipe.c). */
#define LOAD_SLACK_BYTES (UINT64_C(8) << 20)
/* A running node needs this many times the size of its data: for its last checkpoint, the
 * checkpoint that is being written, a log that may be as large, and the reserve below which it
 * refuses writes. */
#define RUNNING_FACTOR 4u
/* Within this time after a restore has ended, the same command counts as a retry of that restore,
 * and not as a new restore. */
#define REPETITION_SECONDS 3600

/* ---- a restore's marker: BACKUP_ID-ATTEMPT, then the ids of the clusters it replaces ---- */

static const char *
marker_of(const struct site *site)
{
    return admin_text(site->facts, "restored_from");
}

unsigned long
rebuild_attempt_of(const struct rebuild *rebuild, const struct site *site)
{
    size_t bytes = strlen(rebuild->backup_id);
    if (strncmp(marker_of(site), rebuild->backup_id, bytes) != 0 || !marker_of(site)[bytes])
        return 0;
    return strtoul(marker_of(site) + bytes + 1, NULL, 10);
}

static bool
has_marker(const struct rebuild *rebuild, const struct site *site)
{
    return rebuild_attempt_of(rebuild, site) >= rebuild->cluster->options.attempt;
}

/* Whether the node has joined the wrong cluster. An emptied node joins whichever cluster it meets,
 * which may be the old cluster or that of another restore. */
static bool
has_strayed(struct rebuild *rebuild, const struct site *site)
{
    const char *cluster = admin_text(site->facts, "cluster");
    if (!admin_is_true(site->facts, "admitted"))
        return false;
    rebuild_for_each (other, rebuild)
        if (admin_is_true(other->facts, "restored_here") && !has_marker(rebuild, other) &&
            cluster_field_is(other->facts, "cluster", cluster))
            return true;
    return strstr(marker_of(site), cluster) != NULL;
}

struct site *
rebuild_find_restored(struct rebuild *rebuild)
{
    rebuild_for_each (site, rebuild)
        if (has_marker(rebuild, site) && admin_is_true(site->facts, "admitted") &&
            !has_strayed(rebuild, site))
            return site;
    return NULL;
}

/* Whether an earlier restore is finished and must not be resumed. Its markers stay on the nodes for
 * months, and resuming it then would bring back an outdated state. */
static bool
is_over(struct rebuild *rebuild)
{
    rebuild_for_each (site, rebuild) {
        const json_t *age_s = json_object_get(site->facts, "restored_seconds_ago");
        if (!has_marker(rebuild, site))
            continue;
        if (has_strayed(rebuild, site) ||
            (age_s && (!rebuild->has_majority || json_integer_value(age_s) > REPETITION_SECONDS)))
            return true;
    }
    return false;
}

/* Sets the backup's id if this run repeats an earlier one. */
static bool
recall_choice(struct rebuild *rebuild)
{
    const char *request = rebuild->source->request;
    rebuild_for_each (site, rebuild) {
        snprintf(rebuild->backup_id, sizeof rebuild->backup_id, "%s", marker_of(site));
        if (strncmp(rebuild->backup_id, request, strlen(request)) == 0 &&
            has_marker(rebuild, site) && !is_over(rebuild))
            return true;
    }
    rebuild->backup_id[0] = '\0';
    return false;
}

/* ---- the file ---- */

/* Derives the backup's id from a chain of digests over its contents, because a file name does not
 * identify a backup. */
static bool
identify_backup(struct rebuild *rebuild)
{
    FILE *file = fopen(rebuild->backup, "re");
    if (!file)
        return folder_say(&rebuild->folder, "%s: %s", rebuild->backup, strerror(errno));
    uint8_t *piece = mem_zalloc(DIGEST_BYTES + PIECE_BYTES), digest[DIGEST_BYTES] = {0};
    for (size_t count; (count = fread(piece + DIGEST_BYTES, 1, PIECE_BYTES, file)) > 0;) {
        digest_sha256(piece, DIGEST_BYTES + count, digest);
        memcpy(piece, digest, DIGEST_BYTES);
        rebuild->backup_bytes += count;
    }
    bool has_id = rebuild->backup_id[0];
    for (size_t i = 0; !has_id && i < sizeof(rebuild->backup_id) / 2; i++)
        snprintf(rebuild->backup_id + 2 * i, 3, "%02x", digest[i]);
    bool ok = !ferror(file) && fseek(file, 0, SEEK_SET) == 0;
    fclose(file);
    mem_free(piece);
    return ok || folder_say(&rebuild->folder, "%s must be a file that can be read more than once",
                            rebuild->backup);
}

static bool
check_file(struct rebuild *rebuild)
{
    const struct folder *folder = &rebuild->folder;
    const struct snapshot_options options = snapshot_defaults(rebuild->backup);
    if (!identify_backup(rebuild) || snapshot_verify(&options) != 0)
        return false;
    struct snapshot_origin origin = snapshot_origin(rebuild->backup);
    enum folder_kind kind = FOLDER_SERVICE;
    rebuild->is_rdb = snapshot_is_rdb(rebuild->backup);
    if (origin.kind == SNAPSHOT_STORE || rebuild->is_rdb)
        kind = FOLDER_STORE;
    else if (strcmp(origin.machine, NODE_MACHINE_PREFIX "etcd") == 0)
        kind = FOLDER_ETCD;
    return kind == folder->kind ||
           folder_say(folder, "%s is not a backup of %s", rebuild->backup, folder->program);
}

bool
rebuild_check_backup(struct rebuild *rebuild)
{
    struct rebuild_source *source = rebuild->source;
    if (source && recall_choice(rebuild) && rebuild_find_restored(rebuild))
        return true; /* the founding node already has the backup */
    if (!rebuild_check_intent(rebuild) || !rebuild_read_access(rebuild) ||
        (source && !source->provide(source, rebuild)) || !check_file(rebuild))
        return false;
    rebuild->contents = rebuild_read_contents(rebuild->backup);
    if (!rebuild->contents.records.table)
        return folder_say(&rebuild->folder, "cannot read the users and tokens in %s",
                          rebuild->backup);
    return rebuild_check_origin(rebuild);
}

/* ---- disk space ---- */

static uint64_t
fact_bytes(const struct site *site, const char *fact)
{
    return (uint64_t)admin_integer(site->facts, fact);
}

static uint64_t
available_bytes(const struct rebuild *rebuild, const struct site *site)
{
    bool removes = rebuild->cluster->options.removes_replaced;
    return fact_bytes(site, "free_bytes") + fact_bytes(site, removes ? "old_bytes" : "spare_bytes");
}

/* The disk space that loading the backup needs. A restored checkpoint grows only as fast as the
 * backup's temporary copy shrinks. An RDB file or an LMDB store needs space for both the copy and
 * the result. */
static uint64_t
loading_bytes(const struct rebuild *rebuild, const struct site *site)
{
    struct folder_text store = folder_setting(&rebuild->folder, site->machine.node, "store");
    if (rebuild->is_rdb || strcasecmp(store.text, "lmdb") == 0 ||
        rebuild->backup_bytes < LOAD_SLACK_BYTES)
        return 2 * rebuild->backup_bytes;
    return rebuild->backup_bytes + LOAD_SLACK_BYTES;
}

uint64_t
rebuild_wanted_bytes(const struct rebuild *rebuild, const struct site *site)
{
    if (site->is_data_node || folder_is_on(&rebuild->folder, site->machine.node, "witness"))
        return 0;
    return RUNNING_FACTOR * rebuild->backup_bytes;
}

bool
rebuild_check_space(const struct rebuild *rebuild, const struct site *site)
{
    uint64_t needed_bytes = loading_bytes(rebuild, site);
    if (available_bytes(rebuild, site) >= needed_bytes || rebuild->cluster->options.force)
        return true;
    bool removal_helps =
        fact_bytes(site, "free_bytes") + fact_bytes(site, "old_bytes") >= needed_bytes;
    return folder_say(&rebuild->folder,
                      "%s can free %" PRIu64 " MiB at %s, but needs %" PRIu64
                      " MiB to load the backup; enlarge the disk, or give %s",
                      site->machine.host, available_bytes(rebuild, site) >> 20, site->dir.text,
                      (needed_bytes >> 20) + 1,
                      removal_helps ? "--remove-replaced to delete the old data"
                                    : "--force to try anyway");
}

static void
print_space(struct rebuild *rebuild)
{
    bool removes = rebuild->cluster->options.removes_replaced, has_old_files = false;
    rebuild_for_each (site, rebuild)
        has_old_files |= admin_is_true(site->facts, "used");
    if (removes)
        printf("THE OLD DATA IS DELETED on every machine, before the backup is loaded.\n");
    else if (has_old_files)
        printf("The old files stay in the data directories. If a disk lacks space, their spare\n"
               "checkpoints and their history are deleted, but never their last state.\n");
    rebuild_for_each (site, rebuild) {
        uint64_t wanted_bytes = rebuild_wanted_bytes(rebuild, site);
        if (!removes && fact_bytes(site, "free_bytes") < wanted_bytes &&
            fact_bytes(site, "spare_bytes") > 0)
            printf("%s will delete up to %" PRIu64 " MiB of those files.\n", site->machine.host,
                   (fact_bytes(site, "spare_bytes") >> 20) + 1);
        if (available_bytes(rebuild, site) < wanted_bytes)
            printf(
                "warning: %s has %" PRIu64
                " MiB for the restored node, which may refuse writes unless it has %" PRIu64
                " MiB; %s\n",
                site->machine.host, available_bytes(rebuild, site) >> 20, (wanted_bytes >> 20) + 1,
                removes || !has_old_files
                    ? "enlarge the disk"
                    : "skein cluster remove-replaced frees the space of the old files afterwards");
    }
}

/* ---- what will differ ---- */

static void
take_registry(void *arg, const struct checkpoint_info *info, struct table *registry)
{
    struct rebuild_contents *contents = arg;
    contents->records.table = rebuild_copy_records(registry);
    contents->last_write_ms = info->time_ms;
}

struct rebuild_contents
rebuild_read_contents(const char *path)
{
    struct rebuild_contents contents = {0};
    struct kv_import import = {0};
    struct kv_import_visitor visitor = {.yield = snapshot_yield};
    char why[512];
    (void)snapshot_cluster_id(path, contents.records.cluster);
    if (!snapshot_is_rdb(path)) {
        (void)!backup_read_registry(path, take_registry, &contents, why);
        const struct snapshot_origin origin = snapshot_origin(path);
        contents.partition_count = origin.partition_count;
        contents.missing_slot_count = origin.missing_slot_count;
    } else if (snapshot_read_rdb(path, 1, &visitor, &import, why) == 0) {
        contents.records.table = rebuild_copy_records(import.registry);
        contents.partition_count = import.partition_count;
        contents.missing_slot_count = import.missing_slot_count;
    }
    kv_import_close(&import);
    return contents;
}

static void
print_date(const struct rebuild *rebuild, const struct rebuild_contents *contents)
{
    char text[MOMENT_TEXT_BYTES];
    struct skein_stat file = {0};
    printf("The backup has %.1f MiB (%" PRIu64 " bytes), and ",
           (double)rebuild->backup_bytes / (1 << 20), rebuild->backup_bytes);
    (void)!skein_file_stat(rebuild->backup, &file);
    if (rebuild->backup_ms > 0)
        printf("is the state as of %s.\n", moment_format_time(rebuild->backup_ms, text));
    else if (contents->last_write_ms > 0)
        printf("its last write was at %s.\n", moment_format_time(contents->last_write_ms, text));
    else
        printf("its file is dated %s.\n", moment_format_time(file.modified_ns / MS_NS, text));
}

/* Lists how the backup's records differ from the cluster's. @present is NULL if the cluster has not
 * reported its records. */
static void
compare_records(json_t *restored, json_t *present, struct lines *differences)
{
    for (void *at = json_object_iter(restored); at; at = json_object_iter_next(restored, at)) {
        const char *label = json_object_iter_key(at);
        if (!present)
            lines_add(differences, "%s is as in the backup", label);
        else if (!json_object_get(present, label))
            lines_add(differences, "%s RETURNS, although it was deleted after the backup", label);
        else if (!json_equal(json_object_get(present, label), json_object_iter_value(at)))
            lines_add(differences, "%s has changed since, and GOES BACK to how it was", label);
    }
    for (void *at = json_object_iter(present); at; at = json_object_iter_next(present, at))
        if (!json_object_get(restored, json_object_iter_key(at)))
            lines_add(differences, "%s is not in the backup, and is lost",
                      json_object_iter_key(at));
    lines_sort(differences);
}

bool
rebuild_was_partitioned(const struct rebuild *rebuild)
{
    return rebuild->contents.partition_count > 0 || admin_is_true(rebuild->map, "partitioned");
}

static void
compare_topology(struct rebuild *rebuild, const struct rebuild_contents *contents,
                 struct lines *differences)
{
    if (contents->missing_slot_count > 0)
        lines_add(differences,
                  "the backup is PARTIAL, so the keys of %" PRIu32 " of the %u slots ARE MISSING",
                  contents->missing_slot_count, (unsigned)SKEIN_PARTITION_SLOT_COUNT);
    bool has_partitions = false;
    rebuild_for_each (site, rebuild) {
        has_partitions |= admin_is_true(site->facts, "partitioned");
        if (cluster_field_is(served_node(rebuild->view, site->machine.node), "role", "learner"))
            lines_add(differences, "the learner on %s becomes a voter", site->machine.host);
    }
    if (rebuild_was_partitioned(rebuild))
        lines_add(
            differences,
            "every member has all keys, until this command has partitioned the cluster again");
    else if (has_partitions)
        lines_add(differences, "the cluster has no partitions, as at the time of the backup");
}

/* Lists the records that the restore does not take as the backup has them. */
static void
list_kept(json_t *stored, json_t *amended, struct lines *differences)
{
    for (void *at = json_object_iter(stored); at; at = json_object_iter_next(stored, at))
        if (!json_object_get(amended, json_object_iter_key(at)))
            lines_add(differences, "%s stays deleted", json_object_iter_key(at));
    for (void *at = json_object_iter(amended); at; at = json_object_iter_next(amended, at))
        if (!json_equal(json_object_get(stored, json_object_iter_key(at)),
                        json_object_iter_value(at)))
            lines_add(differences, "%s has changed since the backup, and stays as it is now",
                      json_object_iter_key(at));
}

static void
compare_access(struct rebuild *rebuild, struct lines *differences)
{
    json_t *present = json_incref(json_object_get(rebuild->fingerprints, "records"));
    json_t *stored = admin_fingerprints(rebuild->contents.records.table);
    json_t *amended = rebuild_amended_fingerprints(rebuild);
    if (!present && rebuild->present.table)
        present = admin_fingerprints(rebuild->present.table);
    list_kept(stored, amended, differences);
    if (differences->count > 0 && !rebuild->cluster->options.reverts_access)
        printf("Revocations and other changes of access stay in force, unless you give "
               "--revert-access.\n");
    compare_records(amended, present, differences);
    if (!present)
        printf("No machine knows the present users, tokens and settings. Any that you have\n"
               "deleted or changed since the backup come back as they were.\n");
    else if (differences->count == 0)
        printf("Its access rights and settings are the same as the cluster's.\n");
    if (rebuild->folder.kind == FOLDER_ETCD)
        printf("The users and roles of etcd's API %s.\n",
               rebuild->cluster->options.reverts_access
                   ? "come back as in the backup"
                   : "keep their changes since the backup, if a node\nthat answers or the bucket "
                     "knows them; otherwise they come back as in the backup");
    json_decref(amended);
    json_decref(stored);
    json_decref(present);
}

void
rebuild_print_backup(struct rebuild *rebuild)
{
    struct lines differences = {0};
    print_date(rebuild, &rebuild->contents);
    rebuild_print_replaced(rebuild);
    printf("All nodes stop, and THE BACKUP REPLACES ALL DATA%s.\n",
           rebuild->folder.kind == FOLDER_STORE ? ", functions included" : "");
    compare_access(rebuild, &differences);
    compare_topology(rebuild, &rebuild->contents, &differences);
    for (size_t i = 0; i < differences.count; i++) {
        printf("%s  - ", i == 0 ? "After the restore:\n" : "");
        manage_print_text(differences.list[i], 0);
        putchar('\n');
    }
    print_space(rebuild);
    lines_deinit(&differences);
}
