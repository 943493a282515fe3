/* SPDX-License-Identifier: Apache-2.0 */
#include "disk/wal/wal_inspect.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "disk/explain.h"
#include "disk/wal/wal_reference.h"
#include "skein/error.h"
#include "skein/file.h"

/* Takes the log's identity from the first segment header that is readable. */
static int
identity_find(const struct wal *wal, struct wal_inspect *inspect)
{
    char path[WAL_PATH_BYTES];
    uint8_t *raw = mem_alloc_aligned(WAL_BLOCK_BYTES, WAL_BLOCK_BYTES);
    int rc = -SKEIN_ECORRUPT;
    for (size_t i = 0; i < inspect->segment_count && rc == -SKEIN_ECORRUPT; i++) {
        struct wal_header header;
        uint32_t version;
        wal_path(wal, inspect->segments[i].number, "", path);
        int handle = skein_file_open(path, SKEIN_FILE_RDONLY | SKEIN_FILE_DIRECT, 0);
        ssize_t got = handle < 0 ? handle : skein_file_pread(handle, raw, WAL_BLOCK_BYTES, 0);
        if (handle >= 0)
            (void)skein_close(handle);
        if (got < 0)
            rc = (int)got;
        else if (got == WAL_BLOCK_BYTES)
            rc = wal_header_decode(raw, &header, &version);
        if (rc == 0)
            inspect->identity = header.identity;
    }
    mem_free(raw);
    return rc;
}

static int
survey_segments(const struct wal *wal, struct wal_inspect *inspect, struct wal_survey *survey)
{
    for (size_t i = 0; i < inspect->segment_count; i++) {
        struct wal_inspect_segment *segment = &inspect->segments[i];
        struct wal_survey before = *survey;
        struct wal_header header = {0};
        int rc = wal_survey_segment(wal, segment->number, survey, &segment->version, &header,
                                    &segment->file_bytes);
        if (rc < 0)
            return rc;
        segment->generation = header.generation;
        segment->good_blocks = survey->good_blocks - before.good_blocks;
        segment->bad_blocks = survey->bad_blocks - before.bad_blocks;
        segment->group = survey->summary.group;
        segment->last_index = survey->summary.last_index;
        segment->last_term = survey->summary.last_term;
    }
    return 0;
}

static void
judge(struct wal_inspect *inspect, struct wal_scan *scan, const struct wal_survey *survey, int rc)
{
    wal_frames_end(&scan->frames);
    inspect->log = wal_scan_take(scan, &scan->groups);
    if (rc == 0) {
        inspect->verdict = inspect->log.torn_bytes ? WAL_INSPECT_TORN : WAL_INSPECT_INTACT;
    } else if (wal_scan_damaged(scan) && wal_survey_certain(survey)) {
        inspect->verdict = WAL_INSPECT_REPAIRABLE;
        inspect->summary = survey->summary;
    } else {
        inspect->verdict = WAL_INSPECT_DAMAGED;
    }
}

static int
inspect_all(struct wal *wal, struct wal_inspect *inspect, char out_why[512])
{
    struct wal_found found = {0};
    struct wal_survey survey = {0};
    struct wal_scan scan;
    int rc = wal_segments_list(wal, &found, inspect->why);
    if (rc == -SKEIN_ECORRUPT) { /* a file is missing */
        inspect->verdict = WAL_INSPECT_DAMAGED;
        return 0;
    }
    if (rc < 0) {
        memcpy(out_why, inspect->why, sizeof inspect->why);
        return rc;
    }
    if (found.first_number == 0) {
        snprintf(out_why, 512, "%.300s: there is no log here; give a node's data directory",
                 wal->dir);
        return -SKEIN_ENOTFOUND;
    }
    inspect->segment_count = found.last_number - found.first_number + 1;
    inspect->segments = mem_zalloc(inspect->segment_count * sizeof *inspect->segments);
    for (size_t i = 0; i < inspect->segment_count; i++)
        inspect->segments[i].number = found.first_number + (uint32_t)i;
    rc = identity_find(wal, inspect);
    if (rc == 0)
        rc = survey_segments(wal, inspect, &survey);
    if (rc < 0) {
        snprintf(out_why, 512, "%.300s: no segment can be read (%s)", wal->dir,
                 skein_error_name(rc));
        return rc;
    }
    wal_scan_init(&scan, &inspect->identity);
    rc = wal_recover(wal, &scan, &found, inspect->why);
    bool readable = rc == 0 || rc == -SKEIN_ECORRUPT;
    if (readable)
        judge(inspect, &scan, &survey, rc);
    else
        memcpy(out_why, inspect->why, sizeof inspect->why);
    wal_scan_deinit(&scan);
    return readable ? 0 : rc;
}

static int
inspect_own(const char *dir, struct wal_inspect *out_inspect, char out_why[512])
{
    *out_inspect = (struct wal_inspect){0};
    if (strlen(dir) > WAL_PATH_BYTES - 32)
        return disk_explain(-ENAMETOOLONG, "cannot use the log's directory", dir, out_why);
    struct wal wal = {.dir = mem_strdup(dir), .reads_only = true};
    int rc = inspect_all(&wal, out_inspect, out_why);
    mem_free(wal.dir);
    if (rc < 0)
        wal_inspect_deinit(out_inspect);
    return rc;
}

struct wal_inspect_cached {
    char *path;
    struct wal_inspect shared;
};

/* Inspects the shared log at @path, unless @cache already has the result. *@out_shared points into
 * the cache, and is valid until the next call. */
static int
inspect_once(struct wal_inspect_cache *cache, const char *path, struct wal_inspect **out_shared,
             char out_why[512])
{
    size_t at = 0;
    while (at < cache->count && strcmp(cache->logs[at].path, path) != 0)
        at++;
    if (at == cache->count) {
        struct wal_inspect shared;
        int rc = inspect_own(path, &shared, out_why);
        if (rc < 0)
            return rc;
        mem_grow(&cache->logs, &cache->capacity, cache->count, sizeof *cache->logs);
        cache->logs[cache->count++] = (struct wal_inspect_cached){mem_strdup(path), shared};
    }
    *out_shared = &cache->logs[at].shared;
    return 0;
}

/* Moves the Raft group that @reference names from the shared log's result to @out_part, where it
 * becomes group 0. **Returns** -ENOENT if the shared log certainly does not hold that group. */
static int
take_part(struct wal_inspect *shared, const struct wal_reference *reference,
          struct wal_inspect *out_part)
{
    struct wal_group_recovery token = wal_recovery_take(&shared->log, reference->group + 1);
    bool is_own = token.hard_state.vote == reference->token;
    wal_group_recovery_deinit(&token);
    if (!is_own && shared->verdict != WAL_INSPECT_DAMAGED)
        return -ENOENT;
    *out_part = *shared;
    out_part->segments = mem_alloc(shared->segment_count * sizeof *shared->segments);
    for (size_t i = 0; i < shared->segment_count; i++)
        out_part->segments[i] = shared->segments[i];
    out_part->log = (struct wal_recovery){0};
    if (is_own) {
        struct wal_group_recovery *own = mem_alloc(sizeof *own);
        *own = wal_recovery_take(&shared->log, reference->group);
        own->group = 0;
        out_part->log = (struct wal_recovery){own, 1, shared->log.torn_bytes};
    }
    return 0;
}

/* The folder two levels above @dir. Removing two path components is preferred to "/../..", which is
 * wrong if the replica's directory is a symbolic link, and clutters messages. */
static void
folder_of(const char *dir, char out_folder[WAL_LONG_PATH_BYTES])
{
    snprintf(out_folder, WAL_LONG_PATH_BYTES, "%.4000s", dir);
    for (int i = 0; i < 2; i++) {
        char *slash = strrchr(out_folder, '/');
        if (!slash || slash == out_folder || slash[1] == '\0' || slash[1] == '.') {
            snprintf(out_folder, WAL_LONG_PATH_BYTES, "%.4000s/../..", dir);
            return;
        }
        *slash = '\0';
    }
}

static int
inspect_shared(struct wal_inspect_cache *cache, const char *dir,
               const struct wal_reference *reference, struct wal_inspect *out_inspect,
               char out_why[512])
{
    static const char *const suffixes[] = {"", ".damaged"};
    char folder[WAL_LONG_PATH_BYTES], path[WAL_LONG_PATH_BYTES];
    folder_of(dir, folder);
    wal_orphan_path(folder, reference->token, path);
    int rc = inspect_own(path, out_inspect, out_why);
    for (size_t i = 0; i < BASE_COUNT_OF(suffixes) && rc == -ENOENT; i++) {
        struct wal_inspect *shared = NULL;
        wal_shared_path(folder, reference->number, suffixes[i], path);
        rc = inspect_once(cache, path, &shared, out_why);
        if (rc == 0)
            rc = take_part(shared, reference, out_inspect);
    }
    if (rc == 0)
        out_inspect->identity = reference->identity;
    if (rc != -ENOENT)
        return rc;
    snprintf(out_why, 512, "%.300s: the shared log that it refers to is gone", dir);
    return -SKEIN_ENOTFOUND;
}

int
wal_inspect_with(struct wal_inspect_cache *cache, const char *dir, struct wal_inspect *out_inspect,
                 char out_why[512])
{
    struct wal_reference reference;
    *out_inspect = (struct wal_inspect){0};
    int rc = wal_reference_read(dir, &reference, out_why);
    if (rc == 0)
        return inspect_shared(cache, dir, &reference, out_inspect, out_why);
    if (rc != -SKEIN_ECORRUPT)
        return rc == -SKEIN_EFORMAT ? rc : inspect_own(dir, out_inspect, out_why);
    out_inspect->verdict = WAL_INSPECT_DAMAGED;
    memcpy(out_inspect->why, out_why, sizeof out_inspect->why);
    return 0;
}

int
wal_inspect(const char *dir, struct wal_inspect *out_inspect, char out_why[512])
{
    struct wal_inspect_cache cache = {0};
    int rc = wal_inspect_with(&cache, dir, out_inspect, out_why);
    wal_inspect_cache_deinit(&cache);
    if (rc == 0)
        out_why[0] = '\0'; /* discard the error from a location that was tried first */
    return rc;
}

void
wal_inspect_cache_deinit(struct wal_inspect_cache *cache)
{
    for (size_t i = 0; i < cache->count; i++) {
        mem_free(cache->logs[i].path);
        wal_inspect_deinit(&cache->logs[i].shared);
    }
    mem_free(cache->logs);
    *cache = (struct wal_inspect_cache){0};
}

void
wal_inspect_deinit(struct wal_inspect *inspect)
{
    wal_recovery_deinit(&inspect->log);
    mem_free(inspect->segments);
    *inspect = (struct wal_inspect){0};
}
