/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The wire format of a survey, which lists the history that nodes hold:
 *
 *   u8 version | timeline | u32 groups | u8 bytes | machine | u32 count x u32 partition |
 *   u32 count x (u32 node | u16 error | u64 now | u64 window | u64 budget | u64 bytes | u64 held) |
 *   u32 count x (chain | u64 index | u64 time | u32 node) |
 *   u32 count x (chain | u8 kind | u64 index | u64 time | u64 run or kept | u64 bytes |
 *                u64 modified | u32 node)
 *
 *   chain: u32 partition | 16 bytes lineage
 */
#include "cluster/history/catalog.h"

#include <errno.h>
#include <stdlib.h>

#include "base/units.h"
#include "skein/file.h"

#define VERSION 1

static void
add_file(struct history_files *files, const struct history_file *file)
{
    mem_grow(&files->list, &files->capacity, files->count, sizeof *file);
    files->list[files->count++] = *file;
}

int
history_files_list(const char *dir, uint32_t node, struct history_files *out_files)
{
    struct skein_names names = {0};
    int rc = skein_file_list(dir, &names);
    *out_files = (struct history_files){0};
    if (rc < 0)
        return rc == -ENOENT ? 0 : rc;
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        struct history_file file = {.node = node};
        struct skein_stat stat = {0};
        if (!history_name_parse(names.names[i], &file.name))
            continue;
        char *path = history_path(dir, names.names[i]);
        rc = skein_file_stat(path, &stat);
        mem_free(path);
        file.bytes = stat.size_bytes;
        file.modified_ms = stat.modified_ns / MS_NS;
        if (rc == 0)
            add_file(out_files, &file);
        else if (rc == -ENOENT)
            rc = 0;
    }
    skein_names_deinit(&names);
    if (rc < 0)
        history_files_deinit(out_files);
    return rc;
}

void
history_files_deinit(struct history_files *files)
{
    mem_free(files->list);
    *files = (struct history_files){0};
}

int
history_file_read(const char *dir, const struct history_name *name, uint64_t offset, uint64_t index,
                  struct wire_writer *reply)
{
    struct history_block block;
    char *path = history_name_path(dir, name);
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    mem_free(path);
    if (handle < 0)
        return handle == -ENOENT ? -SKEIN_ENOTFOUND : handle;
    while (name->kind == HISTORY_FILE_LOG && index > 0 &&
           history_read_head(handle, offset, &block) == 0 && block.index + block.count <= index)
        offset += HISTORY_HEAD_BYTES + block.body_bytes;
    wire_put_u64(reply, offset);
    ssize_t got = skein_file_pread(handle, wire_put_space(reply, HISTORY_READ_BYTES),
                                   HISTORY_READ_BYTES, offset);
    reply->count -= HISTORY_READ_BYTES - (got > 0 ? (size_t)got : 0);
    skein_close(handle);
    return got < 0 ? (int)got : 0;
}

bool
history_shelf_next(const struct history_files *files, struct history_shelf *shelf)
{
    struct history_file *first = shelf->end ? shelf->end : files->list;
    if (files->count == 0 || first == files->list + files->count)
        return false;
    const struct history_file *last_log = NULL;
    *shelf = (struct history_shelf){first, first};
    for (; shelf->end < files->list + files->count && shelf->end->node == first->node &&
           history_chain_compare(&shelf->end->name.chain, &first->name.chain) == 0;
         shelf->end++) {
        const struct history_file *file = shelf->end;
        shelf->bytes += file->bytes;
        if (file->modified_ms > shelf->modified_ms)
            shelf->modified_ms = file->modified_ms;
        if (file->name.kind != HISTORY_FILE_LOG)
            continue;
        if (!last_log || last_log->name.run != file->name.run)
            shelf->run_index = file->name.index - 1;
        last_log = file;
    }
    for (struct history_file *file = first; file < shelf->end; file++) {
        if (file->name.kind == HISTORY_FILE_LOG || file->name.index < shelf->run_index)
            continue;
        shelf->newest_base = file;
        if (!shelf->oldest_base)
            shelf->oldest_base = file;
    }
    return true;
}

bool
history_log_follows(const struct history_shelf *shelf, const struct history_file *log,
                    uint64_t index)
{
    const struct history_file *next = log + 1;
    while (next < shelf->end && next->name.kind != HISTORY_FILE_LOG)
        next++;
    return next == shelf->end || next->name.index > index + 1;
}

/* ---- surveys ---- */

void
history_survey_add_node(struct history_survey *survey, const struct history_node *node)
{
    mem_grow(&survey->nodes, &survey->node_capacity, survey->node_count, sizeof *node);
    survey->nodes[survey->node_count++] = *node;
}

void
history_survey_add_watermark(struct history_survey *survey,
                             const struct history_watermark *watermark)
{
    mem_grow(&survey->watermarks, &survey->watermark_capacity, survey->watermark_count,
             sizeof *watermark);
    survey->watermarks[survey->watermark_count++] = *watermark;
}

void
history_survey_deinit(struct history_survey *survey)
{
    mem_free(survey->partitions);
    mem_free(survey->nodes);
    mem_free(survey->watermarks);
    history_files_deinit(&survey->files);
    *survey = (struct history_survey){0};
}

static void
put_chain(struct wire_writer *out, const struct history_chain *chain)
{
    wire_put_u32(out, chain->partition);
    wire_put_raw(out, chain->lineage, sizeof chain->lineage);
}

static struct history_chain
get_chain(struct wire_reader *in)
{
    struct history_chain chain = {wire_get_u32(in)};
    const uint8_t *lineage = wire_get_raw(in, sizeof chain.lineage);
    if (lineage)
        memcpy(chain.lineage, lineage, sizeof chain.lineage);
    return chain;
}

void
history_survey_encode(struct wire_writer *out, const struct history_survey *survey)
{
    wire_put_u8(out, VERSION);
    wire_put_raw(out, survey->timeline, sizeof survey->timeline);
    wire_put_u32(out, survey->group_count);
    wire_put_u8(out, (uint8_t)strlen(survey->machine));
    wire_put_raw(out, survey->machine, strlen(survey->machine));
    wire_put_u32(out, (uint32_t)survey->partition_count);
    for (size_t i = 0; i < survey->partition_count; i++)
        wire_put_u32(out, survey->partitions[i]);
    wire_put_u32(out, (uint32_t)survey->node_count);
    for (size_t i = 0; i < survey->node_count; i++) {
        const struct history_node *node = &survey->nodes[i];
        wire_put_u32(out, node->node);
        wire_put_u16(out, (uint16_t)-node->status);
        wire_put_u64(out, node->now_ms);
        wire_put_u64(out, node->window_ms);
        wire_put_u64(out, node->budget_bytes);
        wire_put_u64(out, node->bytes);
        wire_put_u64(out, node->held_until_ms);
    }
    wire_put_u32(out, (uint32_t)survey->watermark_count);
    for (size_t i = 0; i < survey->watermark_count; i++) {
        put_chain(out, &survey->watermarks[i].chain);
        wire_put_u64(out, survey->watermarks[i].index);
        wire_put_u64(out, survey->watermarks[i].time_ms);
        wire_put_u32(out, survey->watermarks[i].node);
    }
    wire_put_u32(out, (uint32_t)survey->files.count);
    for (size_t i = 0; i < survey->files.count; i++) {
        const struct history_file *file = &survey->files.list[i];
        put_chain(out, &file->name.chain);
        wire_put_u8(out, (uint8_t)file->name.kind);
        wire_put_u64(out, file->name.index);
        wire_put_u64(out, file->name.time_ms);
        wire_put_u64(out, file->name.run);
        wire_put_u64(out, file->bytes);
        wire_put_u64(out, file->modified_ms);
        wire_put_u32(out, file->node);
    }
}

static int
compare_numbers(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static int
compare_files(const void *left, const void *right)
{
    const struct history_file *a = left, *b = right;
    int order = history_chain_compare(&a->name.chain, &b->name.chain);
    const uint64_t keys[][2] = {{a->node, b->node},
                                {a->name.index, b->name.index},
                                {a->name.kind, b->name.kind},
                                {a->name.run, b->name.run}};
    for (size_t i = 0; order == 0 && i < BASE_COUNT_OF(keys); i++)
        order = compare_numbers(keys[i][0], keys[i][1]);
    return order;
}

static void
merge_cluster(struct history_survey *survey, struct wire_reader *in)
{
    const uint8_t *timeline = wire_get_raw(in, sizeof survey->timeline);
    uint32_t group_count = wire_get_u32(in);
    size_t name_bytes = wire_get_u8(in);
    const uint8_t *name = wire_get_raw(in, name_bytes);
    size_t count = wire_get_u32(in);
    const uint8_t *partitions = wire_get_raw(in, 4 * count);
    in->failed |= name_bytes >= sizeof survey->machine;
    if (in->failed)
        return;
    if (survey->group_count == 0 && group_count > 0) {
        memcpy(survey->timeline, timeline, sizeof survey->timeline);
        memcpy(survey->machine, name, name_bytes);
        survey->machine[name_bytes] = '\0';
        survey->group_count = group_count;
    }
    /* Partitions are only ever added, so the longest list is the newest. */
    if (count > survey->partition_count) {
        survey->partitions = mem_realloc(survey->partitions, 4 * count);
        memcpy(survey->partitions, partitions, 4 * count);
        survey->partition_count = count;
    }
}

static void
merge_files(struct history_files *files, struct wire_reader *in)
{
    for (uint32_t left = wire_get_u32(in); left > 0 && !in->failed; left--) {
        struct history_file file = {.name.chain = get_chain(in)};
        uint8_t kind = wire_get_u8(in);
        file.name.kind = (enum history_file_kind)(kind % HISTORY_FILE_KIND_COUNT);
        file.name.index = wire_get_u64(in);
        file.name.time_ms = wire_get_u64(in);
        file.name.run = wire_get_u64(in);
        file.bytes = wire_get_u64(in);
        file.modified_ms = wire_get_u64(in);
        file.node = wire_get_u32(in);
        if (!in->failed && kind < HISTORY_FILE_KIND_COUNT)
            add_file(files, &file);
    }
    if (files->count > 1)
        qsort(files->list, files->count, sizeof *files->list, compare_files);
}

bool
history_survey_merge(struct history_survey *survey, struct bytes data)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    if (wire_get_u8(&in) != VERSION)
        return false;
    merge_cluster(survey, &in);
    for (uint32_t left = wire_get_u32(&in); left > 0 && !in.failed; left--) {
        struct history_node node = {wire_get_u32(&in)};
        node.status = -(int)wire_get_u16(&in);
        node.now_ms = wire_get_u64(&in);
        node.window_ms = wire_get_u64(&in);
        node.budget_bytes = wire_get_u64(&in);
        node.bytes = wire_get_u64(&in);
        node.held_until_ms = wire_get_u64(&in);
        if (!in.failed)
            history_survey_add_node(survey, &node);
    }
    for (uint32_t left = wire_get_u32(&in); left > 0 && !in.failed; left--) {
        struct history_watermark watermark = {get_chain(&in)};
        watermark.index = wire_get_u64(&in);
        watermark.time_ms = wire_get_u64(&in);
        watermark.node = wire_get_u32(&in);
        if (!in.failed)
            history_survey_add_watermark(survey, &watermark);
    }
    merge_files(&survey->files, &in);
    return wire_done(&in);
}

/* ---- how far back it reaches ---- */

static bool
is_open(const struct history_survey *survey, const struct history_shelf *shelf)
{
    for (size_t i = 0; i < survey->watermark_count; i++)
        if (survey->watermarks[i].node == shelf->first->node &&
            history_chain_compare(&survey->watermarks[i].chain, &shelf->first->name.chain) == 0)
            return true;
    return false;
}

/*
 * A base (a stored checkpoint) can restore times before it was stored, because its state stays
 * current until the next entry. That holds only as far back as the log files show that the chain
 * was in use.
 */
uint64_t
history_shelf_begin_ms(const struct history_shelf *shelf)
{
    const struct history_file *base = shelf->oldest_base;
    uint64_t from_ms = base->name.kept_ms;
    /*
     * The first base of a split's child sets no limit, because earlier times are restored from the
     * parent's history.
     */
    if (base->name.kind == HISTORY_FILE_FIRST_BASE)
        return 0;
    for (const struct history_file *log = shelf->first; log < shelf->end; log++)
        if (log->name.kind == HISTORY_FILE_LOG && log->name.index <= base->name.index &&
            log->name.time_ms < from_ms)
            from_ms = log->name.time_ms;
    return from_ms > base->name.time_ms ? from_ms : base->name.time_ms;
}

/*
 * Returns the earliest time from which one partition can be restored without a gap. Each shelf
 * holds one node's files. A node that no longer has the partition may have older history, which
 * counts if it lasts until the newer history begins.
 */
static uint64_t
reach_of(const struct history_survey *survey, const struct history_shelf *shelves, size_t count)
{
    uint64_t from_ms = UINT64_MAX, before_ms = 0;
    while (from_ms != before_ms) {
        before_ms = from_ms;
        for (size_t i = 0; i < count; i++) {
            const struct history_shelf *shelf = &shelves[i];
            if (shelf->oldest_base && history_shelf_begin_ms(shelf) < from_ms &&
                (shelf->modified_ms >= from_ms || is_open(survey, shelf)))
                from_ms = history_shelf_begin_ms(shelf);
        }
    }
    return from_ms;
}

bool
history_survey_reach(const struct history_survey *survey, uint64_t *out_from_ms,
                     uint32_t *out_partition)
{
    struct history_shelf shelf = {0}, *shelves = NULL;
    size_t count = 0, capacity = 0;
    while (history_shelf_next(&survey->files, &shelf)) {
        mem_grow(&shelves, &capacity, count, sizeof shelf);
        shelves[count++] = shelf;
    }
    *out_partition = 0;
    *out_from_ms = count > 0 && survey->partition_count > 0 ? 0 : UINT64_MAX;
    for (size_t i = 0; i < survey->partition_count && *out_from_ms != UINT64_MAX; i++) {
        size_t first = 0, end;
        while (first < count && shelves[first].first->name.chain.partition != survey->partitions[i])
            first++;
        for (end = first;
             end < count && shelves[end].first->name.chain.partition == survey->partitions[i];)
            end++;
        uint64_t from_ms = reach_of(survey, shelves + first, end - first);
        if (from_ms > *out_from_ms) {
            *out_from_ms = from_ms;
            *out_partition = survey->partitions[i];
        }
    }
    mem_free(shelves);
    return *out_from_ms != UINT64_MAX;
}
