/* SPDX-License-Identifier: Apache-2.0 */
#include "app/backup/snapshot/rdb.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "app/backup/snapshot/clock.h"
#include "app/backup/snapshot/pipe.h"
#include "base/text/escape.h"
#include "base/mem.h"
#include "core/process/headroom.h"
#include "kv/machine/machine.h"
#include "kv/rdb/rdb.h"
#include "replica/registry.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/group.h"
#include "skein/shard.h"
#include "table/table.h"

#define HEAD_BYTES KV_IMPORT_HEAD_BYTES
/* How much larger than an RDB file its data can be, through LZF. */
#define EXPANSION_MAX 100u
/* A long check lets a signal be noticed this often. */
#define YIELD_BYTES ((size_t)4 << 20)

static size_t
read_head(const char *path, char head[HEAD_BYTES])
{
    int file = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (file < 0)
        return 0;
    ssize_t count = pread(file, head, HEAD_BYTES, 0);
    close(file);
    return count > 0 ? (size_t)count : 0;
}

bool
snapshot_is_rdb(const char *path)
{
    char head[HEAD_BYTES];
    return rdb_is_file(head, read_head(path, head));
}

const char *
snapshot_unwrap_command(const char *path)
{
    static const struct {
        const char *magic, *command;
    } wrappers[] = {{"age-encryption.org/", "age -d -i KEY"},
                    {"-----BEGIN AGE", "age -d -i KEY"},
                    {"\x1f\x8b\x08", "gzip -d"},
                    {"\x28\xb5\x2f\xfd", "zstd -d"},
                    {"\3757zXZ", "xz -d"}};
    char head[HEAD_BYTES];
    size_t count = read_head(path, head);
    /* A checkpoint begins with a checksum, which may look like anything. */
    if (memmem(head, count, "SKEIN", 5) == head + 4)
        return NULL;
    for (size_t i = 0; i < BASE_COUNT_OF(wrappers); i++) {
        size_t magic_bytes = strlen(wrappers[i].magic);
        if (count >= magic_bytes && memcmp(head, wrappers[i].magic, magic_bytes) == 0)
            return wrappers[i].command;
    }
    return NULL;
}

static bool
is_backup(const char *path)
{
    char head[HEAD_BYTES];
    return kv_import_is_backup(head, read_head(path, head));
}

bool
snapshot_rdb_cluster_id(const char *path, uint8_t out_id[16])
{
    char head[HEAD_BYTES];
    return kv_import_cluster_id(head, read_head(path, head), out_id);
}

void
snapshot_yield(void)
{
    if (skein_should_yield())
        skein_yield();
}

int
snapshot_read_rdb(const char *path, uint32_t group_count, struct kv_import_visitor *visitor,
                  struct kv_import *import, char out_why[512])
{
    struct stat status = {0};
    char why[SKEIN_WHY_BYTES_MAX];
    int file = open(path, O_RDONLY | O_CLOEXEC);
    void *data = file >= 0 && fstat(file, &status) == 0
                     ? mmap(NULL, (size_t)status.st_size, PROT_READ, MAP_PRIVATE, file, 0)
                     : MAP_FAILED;
    int rc = data == MAP_FAILED ? -errno : 0;
    if (file >= 0)
        close(file);
    if (data == MAP_FAILED) {
        snprintf(out_why, 512, "%.300s: %s", path, skein_error_text(rc));
        return rc;
    }
    (void)madvise(data, (size_t)status.st_size, MADV_SEQUENTIAL);
    rc = kv_import_scan(import, data, (size_t)status.st_size, group_count, snapshot_now_ms(),
                        visitor, why);
    munmap(data, (size_t)status.st_size);
    if (rc < 0)
        snprintf(out_why, 512, "%.250s: %.250s", path, why);
    return rc;
}

struct checking {
    struct kv_import_visitor visitor;
    const struct backup_progress *progress;
    uint64_t file_bytes, yield_offset;
};

static bool
note_key(struct kv_import_visitor *visitor, struct keyspace *keys, struct kv_arg key, size_t offset)
{
    struct checking *checking = BASE_CONTAINER_OF(visitor, struct checking, visitor);
    if (offset < checking->yield_offset)
        return true;
    checking->yield_offset = offset + YIELD_BYTES;
    checking->progress->report(checking->progress->owner, "verified", offset, checking->file_bytes);
    skein_yield();
    return !skein_cancelled();
}

int
snapshot_check_rdb(const char *path, uint32_t group_count, const struct backup_progress *progress,
                   const struct rdb_module_skipper *skipper, struct kv_import *import,
                   char out_why[512])
{
    struct stat status = {0};
    (void)stat(path, &status);
    struct checking checking = {{note_key, .yield = snapshot_yield, .skipper = skipper},
                                progress,
                                (uint64_t)status.st_size};
    return snapshot_read_rdb(path, group_count, &checking.visitor, import, out_why);
}

void
snapshot_list_left_out(void *unused, const struct rdb_module_data *data)
{
    if (!data->key) {
        fprintf(stderr, "left out: auxiliary data of the module type %s\n", data->type);
        return;
    }
    size_t bytes = 4 * data->key->count + 16; /* room for the whole name, with every byte escaped */
    char *name = mem_alloc(bytes);
    fprintf(stderr, "left out: the key \"%s\" in database %u, of the module type %s\n",
            escape_name(data->key->data, data->key->count, name, bytes), data->db, data->type);
    mem_free(name);
}

void
snapshot_print_rdb(const struct kv_import *import, bool json)
{
    if (import->partition_count)
        printf(json ? "{\"format\":\"partitions\",\"partitions\":%" PRIu32 ","
                    : "backup of a partitioned cluster: partitions %" PRIu32 ", ",
               import->partition_count);
    else if (import->is_checkpoint)
        fputs(json ? "{\"format\":\"checkpoint\"," : "backup: ", stdout);
    else
        fputs(json ? "{\"format\":\"rdb\"," : "RDB file: ", stdout);
    printf(json ? "\"keys\":%" PRIu64 ",\"expired\":%" PRIu64 ",\"libraries\":%" PRIu64
                : "keys %" PRIu64 ", expired and left out %" PRIu64
                  ", libraries of functions %" PRIu64,
           import->key_count, import->expired_count, import->library_count);
    if (import->left_out_count)
        printf(json ? ",\"left_out_of_modules\":%" PRIu64 : ", data of modules left out %" PRIu64,
               import->left_out_count);
    if (import->missing_slot_count)
        printf(json ? ",\"missing_slots\":%" PRIu32
                    : "; it is PARTIAL, and lacks the keys of %" PRIu32 " slots",
               import->missing_slot_count);
    puts(json ? "}" : "");
}

static void
print_next_step(const struct backup_restore *target, const struct kv_import *import,
                bool without_keys)
{
    char groups[32] = "";
    if (import->group_count > 1)
        snprintf(groups, sizeof groups, " --groups %" PRIu32, import->group_count);
    printf("restored to %s%s; start it with: skein serve --node %u --cluster %s --data %s%s%s "
           "--peers ...\n" SNAPSHOT_DISCOVER_HINT,
           target->data_dir, without_keys ? " without the keys" : "", target->node,
           target->cluster_name, target->data_dir, groups,
           target->table_ops ? " --store lmdb" : "");
    if (import->partition_count)
        printf("the new cluster is unpartitioned until you give --partitions or run skein cluster "
               "rebalance\n");
}

int
snapshot_open_scratch(struct kv_scratch *scratch, uint32_t count, char out_why[512])
{
    char dir[4096];
    snprintf(dir, sizeof dir, "%.3000s/skein-%016" PRIx64 ".work", snapshot_pipe_dir(),
             skein_random());
    int rc = kv_scratch_open(scratch, dir, count, out_why);
    (void)!skein_file_remove_tree(dir);
    if (rc < 0) {
        size_t used = strlen(out_why);
        snprintf(out_why + used, 512 - used,
                 "; set TMPDIR to a folder with room for twice the backup");
        kv_scratch_close(scratch);
    }
    return rc;
}

/* The tables write nothing until their memory is full. @out_dir is set if they are the node's. */
static int
open_tables(const struct backup_restore *target, uint32_t group_count, struct kv_scratch *scratch,
            char out_dir[4096], char out_why[512])
{
    struct skein_stat stat = {0};
    if (target->table_ops) {
        int rc = backup_make_target(target->data_dir, out_why);
        if (rc < 0)
            return rc;
        snprintf(out_dir, 4096, "%.4000s/" BACKUP_WORK_FOLDER, target->data_dir);
        (void)!skein_file_remove_tree(out_dir); /* of an interrupted restore */
        return kv_scratch_open(scratch, out_dir, group_count, out_why);
    }
    (void)!skein_file_stat(target->path, &stat);
    if (stat.size_bytes > headroom_tool_bytes() / EXPANSION_MAX &&
        snapshot_open_scratch(scratch, group_count, out_why) < 0)
        fprintf(stderr, "skein snapshot: warning: all keys are held in memory: %s\n", out_why);
    return 0;
}

static int
amend(struct kv_import *import, struct bytes amendments, char out_why[512])
{
    int rc = import->registry ? 0 : table_memtable_open(&import->registry);
    if (rc == 0)
        rc = registry_amend(import->registry, amendments);
    if (rc < 0)
        snprintf(out_why, 512, "cannot keep the present access rights: %s", skein_error_text(rc));
    return rc;
}

int
snapshot_import_rdb(const struct backup_restore *target, uint32_t group_count, bool without_keys,
                    const struct rdb_module_skipper *skipper, enum snapshot_output output)
{
    struct kv_import import = {0};
    char why[512] = "";
    /* A file from elsewhere is verified with all its keys, which also finds a key that appears
     * twice. */
    bool keeps_keys = target->data_dir ? !without_keys : !is_backup(target->path);
    struct kv_scratch scratch = {0};
    char tables_dir[4096] = "";
    int rc = keeps_keys ? open_tables(target, group_count, &scratch, tables_dir, why) : 0;
    struct kv_import_visitor keeper = {
        .skipper = skipper, .keeps_keys = true, .scratch = scratch.count ? &scratch : NULL};
    if (rc == 0)
        rc = keeps_keys ? snapshot_read_rdb(target->path, group_count, &keeper, &import, why)
                        : snapshot_check_rdb(target->path, group_count, target->progress, skipper,
                                             &import, why);
    if (rc == 0 && target->amendments.count > 0)
        rc = amend(&import, target->amendments, why);
    uint8_t original[16];
    bool has_original = snapshot_rdb_cluster_id(target->path, original);
    const struct backup_state state = {.ops =
                                           scratch.count ? &kv_machine_disk_ops : &kv_machine_ops,
                                       .machines = import.machines,
                                       .group_count = group_count,
                                       .edition = kv_import_edition(&import),
                                       .time_ms = skein_wall_ns() / 1000000,
                                       .registry = import.registry,
                                       .tables_dir = tables_dir[0] ? tables_dir : NULL,
                                       .original = has_original ? original : NULL};
    if (rc < 0)
        fprintf(stderr, "skein snapshot: %s%s\n", why,
                target->data_dir ? "; nothing was imported" : "");
    else if (target->data_dir && (rc = backup_create(target, &state, why)) < 0)
        fprintf(stderr, "skein snapshot: %s\n", why);
    else if (output != SNAPSHOT_QUIET)
        snapshot_print_rdb(&import, output == SNAPSHOT_JSON);
    if (rc == 0 && target->data_dir && output == SNAPSHOT_TEXT)
        print_next_step(target, &import, without_keys);
    kv_import_close(&import);
    kv_scratch_close(&scratch);
    if (tables_dir[0])
        (void)!skein_file_remove_tree(tables_dir);
    return rc == 0 ? 0 : rc == -SKEIN_ECORRUPT ? 2 : 1;
}
