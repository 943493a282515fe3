/* SPDX-License-Identifier: Apache-2.0 */
/* What `skein snapshot`, `skein log` and `skein cluster recover` do with files, without their text.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "disk/wal/wal_inspect.h"
#include "kv/backup/checkpoint_scan.h"
#include "kv/backup/commands.h"
#include "kv/machine/machine.h"
#include "replica/recovery/machine_name.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/snapshot/backup.h"
#include "sim/dialogue/dialogue.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/memory.h"

#define SHOWN_BYTES 40
#define FILE_BYTES_MAX (1 << 20)

static int
rescue(const char *dir, bool confirmed, char text[512])
{
    struct kv_machine_config machine = {.data_dir = dir, .out_why = text};
    const struct rescue_options options = {dir, &kv_machine_ops, &machine, confirmed};
    struct rescue_report report;
    int rc = rescue_run(&options, &report, text);
    if (rc == 0 && report.group_count > 0)
        snprintf(text, 512,
                 "cluster=%s node=%u members=%u term=%" PRIu64 " last=%" PRIu64 " commit=%" PRIu64
                 " checkpoint=%" PRIu64 " promised=%" PRIu64 " damage=%.200s",
                 report.cluster_name, report.node, report.config.count, report.groups[0].term,
                 report.groups[0].last_index, report.groups[0].commit_index,
                 report.groups[0].checkpoint_index, report.groups[0].promised_index, report.damage);
    rescue_report_deinit(&report);
    return rc;
}

static int
read_head(void *out_is_store, const struct checkpoint_info *info, struct checkpoint_reader *reader)
{
    uint8_t head[1024];
    size_t have = 0, count;
    int rc = 0;
    while (have < sizeof head &&
           (rc = checkpoint_read_some(reader, head + have, sizeof head - have, &count)) == 0)
        have += count;
    *(bool *)out_is_store = kv_machine_is_snapshot(head, have, rc == -SKEIN_EEOF);
    return rc == -SKEIN_EEOF ? 0 : rc;
}

static int
verify(const char *path, char text[512])
{
    struct kv_import_visitor visitor = {0};
    struct kv_import counts;
    struct checkpoint_info info;
    uint32_t group_count;
    bool is_store;
    int rc = backup_verify(path, NULL, &info, &group_count, text);
    if (rc == 0)
        rc = backup_check_unpartitioned(path, text);
    if (rc == 0)
        rc = backup_read_state(path, read_head, &is_store, text);
    if (rc == 0)
        rc = kv_checkpoint_scan(&counts, path, skein_wall_ns() / SIM_MS, &visitor, text);
    if (rc == 0)
        snprintf(
            text, 512, "store=%d groups=%u keys=%" PRIu64 " expired=%" PRIu64 " libraries=%" PRIu64,
            is_store, group_count, counts.key_count, counts.expired_count, counts.library_count);
    return rc;
}

static int
restore(const char *path, const char *dir, char text[512])
{
    const struct backup_restore target = {
        path, dir, "skein", 1, .resets_clock = true, .set_time = kv_machine_set_snapshot_time};
    struct checkpoint_info info;
    uint32_t group_count;
    return backup_restore(&target, &info, &group_count, text);
}

static int
inspect(const char *dir, char text[512])
{
    static const char *const verdicts[] = {"intact", "torn", "repairable", "damaged"};
    char path[256], name[MACHINE_NAME_BYTES] = "";
    struct wal_inspect log;
    uint64_t bad_count = 0;
    snprintf(path, sizeof path, "%s/wal", dir);
    int rc = checkpoint_verify_newest(dir, text);
    if (rc < 0 || (rc = wal_inspect(path, &log, text)) < 0)
        return rc;
    for (size_t i = 0; i < log.segment_count; i++)
        bad_count += log.segments[i].bad_blocks;
    (void)machine_name_read(dir, name);
    snprintf(text, 512, "%s machine=%s segments=%zu bad=%" PRIu64 " entries=%zu why=%.300s",
             verdicts[log.verdict], name, log.segment_count, bad_count,
             log.log.group_count ? log.log.groups[0].entry_count : 0, log.why);
    wal_inspect_deinit(&log);
    return 0;
}

struct listing {
    struct kv_import_visitor visitor;
    struct kv_command_sink sink;
    char text[512];
};

static bool
list_command(struct kv_command_sink *sink, const struct kv_arg *argv, uint32_t argc)
{
    char *text = BASE_CONTAINER_OF(sink, struct listing, sink)->text;
    for (uint32_t i = 0; i < argc; i++)
        snprintf(text + strlen(text), 512 - strlen(text), "%.*s%c",
                 argv[i].count < SHOWN_BYTES ? (int)argv[i].count : SHOWN_BYTES,
                 (const char *)argv[i].data, i + 1 < argc ? ' ' : ';');
    return true;
}

static bool
list_key(struct kv_import_visitor *visitor, struct keyspace *keys, struct kv_arg key, size_t offset)
{
    kv_commands_of_large(keys, key, &BASE_CONTAINER_OF(visitor, struct listing, visitor)->sink);
    return true;
}

static bool
list_library(struct kv_import_visitor *visitor, struct kv_arg code)
{
    return list_command(&BASE_CONTAINER_OF(visitor, struct listing, visitor)->sink, &code, 1);
}

/* The commands that would load a backup or an RDB file. The latter must also do for a restore. */
static int
list_commands(const char *path, char text[512])
{
    struct listing listing = {{list_key, list_library}, {list_command}, ""};
    uint64_t now_ms = skein_wall_ns() / SIM_MS;
    struct kv_import import = {0};
    void *data = NULL;
    size_t count;
    int rc = strstr(path, ".rdb")
                 ? skein_file_load(path, FILE_BYTES_MAX, &data, &count)
                 : kv_checkpoint_scan(&import, path, now_ms, &listing.visitor, text);
    if (data) {
        rc = kv_import_open(&import, data, count, 2, now_ms, text);
        kv_import_close(&import);
    }
    if (data && rc == 0) {
        rc = kv_import_scan(&import, data, count, 1, now_ms, &listing.visitor, text);
        kv_import_close(&import);
    }
    skein_free(data);
    if (rc == 0)
        memcpy(text, listing.text, sizeof listing.text);
    return rc;
}

int
dialogue_offline(int argc, char **argv, char out_text[512])
{
    if (argc == 2 && (strcmp(argv[0], "report") == 0 || strcmp(argv[0], "recover") == 0))
        return rescue(argv[1], strcmp(argv[0], "recover") == 0, out_text);
    if (argc == 2 && strcmp(argv[0], "verify") == 0)
        return verify(argv[1], out_text);
    if (argc == 2 && strcmp(argv[0], "inspect") == 0)
        return inspect(argv[1], out_text);
    if (argc == 2 && strcmp(argv[0], "commands") == 0)
        return list_commands(argv[1], out_text);
    if (argc == 3 && strcmp(argv[0], "restore") == 0)
        return restore(argv[1], argv[2], out_text);
    snprintf(out_text, 512, "there is no such tool");
    return -SKEIN_EINVALID;
}
