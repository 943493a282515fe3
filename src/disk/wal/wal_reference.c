/* SPDX-License-Identifier: Apache-2.0 */
#include "disk/wal/wal_reference.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "disk/explain.h"
#include "disk/smallfile.h"
#include "disk/wal/wal_shared.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"

#define VERSION 1
#define REFERENCE_BYTES 40u
/* An import writes this many bytes at a time, so that it does not delay other groups for long. */
#define PIECE_BYTES ((uint64_t)1 << 20)
#define OWN_SEGMENT_BYTES_MAX ((uint64_t)4 << 20)

static const char magic[8] = {'S', 'K', 'E', 'I', 'N', 'R', 'E', 'F'};

int
wal_reference_read(const char *dir, struct wal_reference *out_reference, char out_why[512])
{
    struct bytes data = {0};
    int rc = smallfile_read(dir, WAL_SHARED_NAME, magic, VERSION, REFERENCE_BYTES, &data, out_why);
    if (rc < 0)
        return rc;
    struct wire_reader in = wire_reader_of(data.data, data.count);
    out_reference->number = wire_get_u32(&in);
    out_reference->group = wire_get_u32(&in);
    out_reference->token = wire_get_u64(&in);
    const uint8_t *cluster = wire_get_raw(&in, sizeof out_reference->identity.cluster);
    out_reference->identity.node = wire_get_u64(&in);
    if (wire_done(&in) && out_reference->token != 0) {
        memcpy(out_reference->identity.cluster, cluster, sizeof out_reference->identity.cluster);
    } else {
        snprintf(out_why, 512, "the file %.400s/" WAL_SHARED_NAME " is malformed", dir);
        rc = -SKEIN_ECORRUPT;
    }
    bytes_unref(&data);
    return rc;
}

int
wal_reference_write(const char *dir, const struct wal_reference *reference, char out_why[512])
{
    struct wire_writer out = {0};
    char parent[WAL_LONG_PATH_BYTES];
    wire_put_u32(&out, reference->number);
    wire_put_u32(&out, reference->group);
    wire_put_u64(&out, reference->token);
    wire_put_raw(&out, reference->identity.cluster, sizeof reference->identity.cluster);
    wire_put_u64(&out, reference->identity.node);
    snprintf(parent, sizeof parent, "%.4000s/..", dir);
    int rc = skein_file_mkdir(dir, 0700);
    if (rc == 0 || rc == -EEXIST)
        rc = skein_file_sync_directory(parent);
    if (rc == 0)
        rc = smallfile_write(dir, WAL_SHARED_NAME, magic, VERSION, out.data, out.count);
    wire_writer_deinit(&out);
    return rc < 0 ? disk_explain(rc, "cannot write to", dir, out_why) : 0;
}

int
wal_reference_remove(const char *dir, char out_why[512])
{
    char path[WAL_LONG_PATH_BYTES];
    snprintf(path, sizeof path, "%.4000s/" WAL_SHARED_NAME, dir);
    int rc = skein_file_unlink(path, 0);
    if (rc == 0)
        rc = skein_file_sync_directory(dir);
    return rc < 0 ? disk_explain(rc, "cannot remove", path, out_why) : 0;
}

int
wal_reference_clear(const char *dir, char out_why[512])
{
    struct skein_names names = {0};
    char path[WAL_LONG_PATH_BYTES];
    int rc = skein_file_list(dir, &names);
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        /* Damaged segments stay until peers have repaired the log. */
        if (strcmp(names.names[i], WAL_SHARED_NAME) == 0 || strstr(names.names[i], ".damaged"))
            continue;
        snprintf(path, sizeof path, "%.3700s/%.300s", dir, names.names[i]);
        rc = skein_file_unlink(path, 0);
    }
    if (rc == 0 && names.count > 1)
        rc = skein_file_sync_directory(dir);
    skein_names_deinit(&names);
    return rc < 0 ? disk_explain(rc, "cannot remove old segments from", dir, out_why) : 0;
}

void
wal_shared_path(const char *folder, uint32_t number, const char *suffix,
                char out_path[WAL_LONG_PATH_BYTES])
{
    snprintf(out_path, WAL_LONG_PATH_BYTES, "%.4000s/" WAL_SHARED_PREFIX "%u%s", folder, number,
             suffix);
}

void
wal_orphan_path(const char *folder, uint64_t token, char out_path[WAL_LONG_PATH_BYTES])
{
    snprintf(out_path, WAL_LONG_PATH_BYTES, "%.4000s/" WAL_SHARED_PREFIX "%016" PRIx64 ".orphan",
             folder, token);
}

static void
close_own(struct wal *wal, struct skein_scope *scope)
{
    wal_close(wal);
    skein_scope_join(scope);
    wal_free(wal);
}

int
wal_state_read(const struct wal_options *options, struct wal_group_recovery *out_state,
               char out_why[512])
{
    struct wal_options own = *options;
    struct wal_recovery recovery;
    struct skein_scope scope;
    struct skein_stat stat;
    struct wal *wal;
    *out_state = (struct wal_group_recovery){0};
    if (skein_file_stat(options->dir, &stat) == -ENOENT)
        return 0;
    own.scrub_period_ns = 0;
    own.segment_bytes = WAL_SEGMENT_BYTES_MIN; /* opening adds a segment; keep it small */
    own.metrics = WAL_METRICS_NONE;
    skein_scope_init(&scope);
    int rc = wal_open(&wal, &own, &scope, &recovery, out_why);
    if (rc < 0)
        return rc;
    close_own(wal, &scope);
    *out_state = wal_recovery_take(&recovery, 0);
    wal_recovery_deinit(&recovery);
    return 0;
}

int
wal_state_put(struct wal *wal, uint32_t group, const struct wal_group_recovery *state)
{
    const struct raft_snapshot start = {.index = state->start_index, .term = state->start_term};
    struct wal_write write = {.group = group, .snapshot = start.index ? &start : NULL};
    size_t at = 0;
    while (at < state->entry_count && state->entries[at].index <= state->start_index)
        at++;
    for (;;) {
        size_t first = at;
        for (uint64_t bytes = 0; at < state->entry_count && bytes < PIECE_BYTES; at++)
            bytes += WAL_ENTRY_HEAD_BYTES + state->entries[at].data.count;
        write.entries = at > first ? state->entries + first : NULL;
        write.entry_count = at - first;
        write.hard_state = at == state->entry_count ? &state->hard_state : NULL;
        int rc = wal_write_now(wal, write);
        if (rc < 0 || write.hard_state)
            return rc;
        write.snapshot = NULL;
    }
}

int
wal_state_write(const char *dir, struct wal_identity identity,
                const struct wal_group_recovery *state, char out_why[512])
{
    struct wal_options options = {.dir = dir,
                                  .identity = identity,
                                  .segment_bytes = WAL_SEGMENT_BYTES_MIN,
                                  .queue_bytes_max = PIECE_BYTES,
                                  .metrics = WAL_METRICS_NONE};
    uint64_t bytes = wal_frame_bytes(
        &(struct wal_write){.entries = state->entries, .entry_count = state->entry_count});
    struct wal_recovery recovery;
    struct skein_scope scope;
    struct wal *wal;
    while (options.segment_bytes < bytes / 4 && options.segment_bytes < OWN_SEGMENT_BYTES_MAX)
        options.segment_bytes *= 2;
    skein_scope_init(&scope);
    int rc = wal_open(&wal, &options, &scope, &recovery, out_why);
    if (rc < 0)
        return rc;
    skein_assert(recovery.group_count == 0);
    wal_recovery_deinit(&recovery);
    rc = wal_state_put(wal, 0, state);
    close_own(wal, &scope);
    return rc < 0 ? disk_explain(rc, "cannot write the log in", dir, out_why) : 0;
}
