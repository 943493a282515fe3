/* SPDX-License-Identifier: Apache-2.0 */
#include "app/snapshot_rdb.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "kv/edition.h"
#include "kv/machine/machine.h"
#include "kv/rdb/import.h"
#include "kv/rdb/rdb.h"
#include "skein/error.h"
#include "skein/shard.h"

bool
snapshot_is_rdb(const char *path)
{
    char head[9];
    int file = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (file < 0)
        return false;
    ssize_t count = pread(file, head, sizeof head, 0);
    close(file);
    return count > 0 && rdb_is_file(head, (size_t)count);
}

static int
read_file(const char *path, uint32_t group_count, uint64_t time_ms, struct kv_import *import,
          char why[256])
{
    struct stat status = {0};
    int file = open(path, O_RDONLY | O_CLOEXEC);
    void *data = file >= 0 && fstat(file, &status) == 0
                     ? mmap(NULL, (size_t)status.st_size, PROT_READ, MAP_PRIVATE, file, 0)
                     : MAP_FAILED;
    int rc = data == MAP_FAILED ? -errno : 0;
    if (file >= 0)
        close(file);
    if (data == MAP_FAILED) {
        snprintf(why, 256, "%s", skein_error_text(rc));
        return rc;
    }
    (void)madvise(data, (size_t)status.st_size, MADV_SEQUENTIAL);
    rc = kv_import_open(import, data, (size_t)status.st_size, group_count, time_ms, why);
    munmap(data, (size_t)status.st_size);
    return rc;
}

static void
report(const struct backup_restore *target, const struct kv_import *import, bool json)
{
    char groups[32] = "";
    printf(json ? "{\"format\":\"rdb\",\"keys\":%" PRIu64 ",\"expired\":%" PRIu64
                  ",\"libraries\":%" PRIu64 "}\n"
                : "RDB file: keys %" PRIu64 ", expired and left out %" PRIu64
                  ", libraries of functions %" PRIu64 "\n",
           import->key_count, import->expired_count, import->library_count);
    if (import->group_count > 1)
        snprintf(groups, sizeof groups, " --groups %" PRIu32, import->group_count);
    if (target->data_dir && !json)
        printf("restored to %s; start it with: skein serve --node %u --cluster %s --data %s%s "
               "--peers ...\n",
               target->data_dir, target->node, target->cluster_name, target->data_dir, groups);
}

int
snapshot_import_rdb(const struct backup_restore *target, uint32_t group_count, bool json)
{
    struct kv_import import = {0};
    const struct backup_state state = {.ops = &kv_machine_ops,
                                       .machines = import.machines,
                                       .group_count = group_count,
                                       .edition = KV_EDITION_TYPES,
                                       .time_ms = skein_wall_ns() / 1000000};
    char why[512] = "";
    int rc = read_file(target->path, group_count, state.time_ms, &import, why);
    if (rc < 0)
        fprintf(stderr, "skein snapshot: %s: %s%s\n", target->path, why,
                target->data_dir ? "; nothing was imported" : "");
    else if (target->data_dir && (rc = backup_create(target, &state, why)) < 0)
        fprintf(stderr, "skein snapshot: %s\n", why);
    else
        report(target, &import, json);
    kv_import_close(&import);
    return rc == 0 ? 0 : rc == -SKEIN_ECORRUPT ? 2 : 1;
}
