/* SPDX-License-Identifier: Apache-2.0 */
/* A checkpoint of a partitioned cluster is no backup: most of the data is in other Raft groups, and
 * its map names nodes and replicas that a restored cluster does not have. */
#include <stdio.h>

#include "base/mem.h"
#include "replica/fence.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "replica/snapshot/backup.h"
#include "replica/state/replica.h"
#include "skein/error.h"

int
replica_check_unpartitioned(const struct replica *replica)
{
    if (replica->load || replica->quarantine.cause != QUARANTINE_NONE)
        return -SKEIN_EBUSY;
    return fence_generation(replica) > 0 || fence_map(replica, NULL) > 0 ? -SKEIN_EMOVED : 0;
}

struct file_source {
    struct replica_source base;
    struct checkpoint_reader *reader;
};

static int
read_file(struct replica_source *source, void *data, size_t count)
{
    return checkpoint_read(BASE_CONTAINER_OF(source, struct file_source, base)->reader, data,
                           count);
}

static int
skip_machine(void *machine, struct replica_source *source)
{
    return 0;
}

static bool
is_partition(const char *path, struct checkpoint_part part, char why[512])
{
    static const struct replica_machine_ops ops = {.snapshot_load = skip_machine};
    struct file_source source = {.base.read = read_file};
    struct checkpoint_info info;
    struct sessions *sessions = NULL;
    if (checkpoint_open_part(&source.reader, path, part, NULL, &info, why) < 0)
        return false;
    bool found = edition_unpack(info.edition).log >= REPLICA_EDITION_CONTROL &&
                 sessions_open(&sessions) == 0 &&
                 sessions_load(sessions, &ops, NULL, &source.base) == 0 &&
                 fence_is_in(sessions->table);
    sessions_close(sessions);
    checkpoint_close(source.reader);
    return found;
}

/* Either function may be NULL. */
static int
read_first_group(const char *path, backup_registry_fn *read_registry, backup_state_fn *read,
                 void *arg, char out_why[512])
{
    static const struct replica_machine_ops ops = {.snapshot_load = skip_machine};
    struct checkpoint_set *set = mem_alloc(sizeof *set);
    struct file_source source = {.base.read = read_file};
    struct checkpoint_info info;
    struct sessions *sessions = NULL;
    int rc = checkpoint_set_open(path, set, out_why);
    if (rc == 0)
        rc = checkpoint_open_part(&source.reader, path, set->parts[0], NULL, &info, out_why);
    mem_free(set);
    if (rc < 0)
        return rc;
    if ((rc = sessions_open(&sessions)) == 0)
        rc = sessions_load(sessions, &ops, NULL, &source.base);
    if (rc == 0 && read_registry)
        read_registry(arg, &info, sessions->table);
    sessions_close(sessions);
    if (rc == 0 && read)
        rc = read(arg, &info, source.reader);
    if (rc < 0)
        snprintf(out_why, 512, "%.300s: %s", path, skein_error_text(rc));
    checkpoint_close(source.reader);
    return rc;
}

int
backup_read_state(const char *path, backup_state_fn *read, void *arg, char out_why[512])
{
    return read_first_group(path, NULL, read, arg, out_why);
}

int
backup_read_registry(const char *path, backup_registry_fn *read, void *arg, char out_why[512])
{
    return read_first_group(path, read, NULL, arg, out_why);
}

bool
backup_is_midway(struct table *registry)
{
    return fence_record_get(registry, FENCE_MIGRATION_KEY, NULL) != 0 ||
           fence_record_get(registry, FENCE_LOADING_KEY, NULL) != 0;
}

int
replica_backup_read_state(const struct replica *replica, const struct replica_backup_file *file,
                          backup_state_fn *read, void *arg, char out_why[512])
{
    char path[4096];
    checkpoint_path(replica->dir, file->index, path, sizeof path);
    return backup_read_state(path, read, arg, out_why);
}

int
backup_check_unpartitioned(const char *path, char out_why[512])
{
    struct checkpoint_set *set = mem_alloc(sizeof *set);
    char ignored[512];
    bool found = false;
    if (checkpoint_set_open(path, set, ignored) == 0)
        for (uint32_t i = 0; i < set->count && !found; i++)
            found = is_partition(path, set->parts[i], ignored);
    mem_free(set);
    if (found)
        snprintf(out_why, 512,
                 "%.300s is a checkpoint of one part of a partitioned cluster, and lacks the other "
                 "partitions; use a file from skein snapshot save",
                 path);
    return found ? -SKEIN_EREFUSED : 0;
}
