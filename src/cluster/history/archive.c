/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/history/archive.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "disk/explain.h"
#include "skein/file.h"

static int
explain(const struct archive_piece *piece, uint64_t offset, int rc, char out_why[512])
{
    if (rc == -SKEIN_EFORMAT)
        snprintf(out_why, 512, "%.300s was written by a later version of Skein", piece->path);
    else if ((rc == -SKEIN_ECORRUPT || rc == -SKEIN_EEOF) && offset == 0)
        snprintf(out_why, 512,
                 "%.300s is not a piece of history, or is damaged; if it is encrypted, decrypt it",
                 piece->path);
    else if (rc == -SKEIN_ECORRUPT || rc == -SKEIN_EEOF)
        snprintf(out_why, 512, "the piece %.300s is %s at byte %" PRIu64, piece->path,
                 rc == -SKEIN_EEOF ? "truncated" : "damaged", offset);
    else
        disk_explain(rc, "cannot read the piece", piece->path, out_why);
    return rc == -SKEIN_EEOF ? -SKEIN_ECORRUPT : rc;
}

/* The head at @offset of a piece, and with @out_body its body. */
static int
read_block(struct archive *archive, size_t piece, uint64_t offset, struct history_block *out_block,
           struct bytes *out_body, char out_why[512])
{
    if (archive->handle >= 0 && archive->open_piece != piece) {
        skein_close(archive->handle);
        archive->handle = -1;
    }
    if (archive->handle < 0)
        archive->handle = skein_file_open(archive->pieces[piece].path, SKEIN_FILE_RDONLY, 0);
    archive->open_piece = piece;
    int rc = archive->handle;
    if (rc >= 0)
        rc = history_read_head(archive->handle, offset, out_block);
    if (rc == 0 && out_body)
        rc = out_block->kind == HISTORY_BASE
                 ? -SKEIN_ECORRUPT
                 : history_read_body(archive->handle, offset, out_block, out_body);
    return rc < 0 ? explain(&archive->pieces[piece], offset, rc, out_why) : 0;
}

/* ---- opening ---- */

static int
read_begin(struct archive *archive, size_t piece, uint64_t *out_offset, char out_why[512])
{
    char own[HISTORY_LINEAGE_TEXT_BYTES], first[HISTORY_LINEAGE_TEXT_BYTES];
    struct history_block block;
    struct bytes name = {0};
    int rc = read_block(archive, piece, 0, &block, &name, out_why);
    if (rc < 0)
        return rc;
    *out_offset = HISTORY_HEAD_BYTES + name.count;
    if (block.kind != HISTORY_PIECE_BEGIN || name.count >= sizeof archive->machine ||
        block.count == 0 || block.count > CHECKPOINT_SET_MAX) {
        rc = explain(&archive->pieces[piece], 0, -SKEIN_ECORRUPT, out_why);
    } else if (piece == 0) {
        memcpy(archive->timeline, block.chain.lineage, sizeof archive->timeline);
        memcpy(archive->machine, name.data, name.count);
        archive->group_count = block.count;
    } else if (memcmp(archive->timeline, block.chain.lineage, sizeof archive->timeline) != 0) {
        snprintf(out_why, 512,
                 "the piece %.160s belongs to timeline %s, and %.160s to timeline %s; keep each in "
                 "a folder of its own",
                 archive->pieces[piece].path, history_lineage_format(block.chain.lineage, own),
                 archive->pieces[0].path, history_lineage_format(archive->timeline, first));
        rc = -SKEIN_EIDENTITY;
    }
    bytes_unref(&name);
    return rc;
}

static void
add_item(struct archive *archive, const struct archive_item *item)
{
    struct archive_item *last =
        archive->item_count ? &archive->items[archive->item_count - 1] : NULL;
    const struct history_block *block = &item->block;
    if (last && last->piece == item->piece && last->block.kind == HISTORY_ENTRIES &&
        block->kind == HISTORY_ENTRIES && block->index <= last->end_index &&
        item->end_index > last->end_index &&
        history_chain_compare(&last->block.chain, &block->chain) == 0) {
        last->end_index = item->end_index;
        last->end_offset = item->end_offset;
        if (block->time_ms > last->block.time_ms)
            last->block.time_ms = block->time_ms;
        if (last->block.since_ms == 0)
            last->block.since_ms = block->since_ms;
        return;
    }
    mem_grow(&archive->items, &archive->item_capacity, archive->item_count, sizeof *item);
    archive->items[archive->item_count++] = *item;
}

static int
read_piece(struct archive *archive, size_t number, char out_why[512])
{
    struct archive_piece *piece = &archive->pieces[number];
    struct archive_item item = {.piece = number};
    bool has_base = false;
    uint64_t file_bytes = 0;
    int rc = read_begin(archive, number, &item.end_offset, out_why);
    while (rc == 0 && item.block.kind != HISTORY_PIECE_END) {
        item.offset = item.end_offset;
        if ((rc = read_block(archive, number, item.offset, &item.block, NULL, out_why)) < 0)
            return rc;
        item.end_offset += HISTORY_HEAD_BYTES + item.block.body_bytes;
        item.end_index = item.block.index + item.block.count;
        has_base |= item.block.kind == HISTORY_BASE && item.block.chain.partition == 0;
        if (item.block.kind < HISTORY_PIECE_BEGIN)
            add_item(archive, &item);
    }
    if (rc < 0)
        return rc;
    if ((rc = skein_file_size(archive->handle, &file_bytes)) == 0 && file_bytes != item.end_offset)
        rc = file_bytes < item.end_offset ? -SKEIN_EEOF : -SKEIN_ECORRUPT;
    if (rc < 0)
        return explain(piece, item.offset, rc, out_why);
    piece->from_ms = item.block.since_ms;
    piece->until_ms = item.block.time_ms;
    piece->ahead_ms = item.block.index;
    piece->end_offset = item.offset;
    if (has_base && piece->from_ms && (archive->from_ms == 0 || piece->from_ms < archive->from_ms))
        archive->from_ms = piece->from_ms;
    if (piece->until_ms > archive->until_ms)
        archive->until_ms = piece->until_ms;
    return 0;
}

static int
list_pieces(struct archive *archive, const char *path, char out_why[512])
{
    struct skein_names names = {0};
    struct skein_stat stat;
    int rc = skein_file_stat(path, &stat);
    if (rc == 0 && stat.is_directory)
        rc = skein_file_list(path, &names);
    if (rc < 0)
        return disk_explain(rc, "cannot read the history", path, out_why);
    archive->piece_count = stat.is_directory ? names.count : 1;
    archive->pieces = mem_zalloc((archive->piece_count + 1) * sizeof *archive->pieces);
    for (size_t i = 0; i < archive->piece_count; i++)
        archive->pieces[i].path =
            stat.is_directory ? history_path(path, names.names[i]) : mem_strdup(path);
    skein_names_deinit(&names);
    if (archive->piece_count > 0)
        return 0;
    snprintf(out_why, 512, "the folder %.300s has no piece of history", path);
    return -SKEIN_ENOTFOUND;
}

static int
compare_items(const void *left, const void *right)
{
    const struct archive_item *a = left, *b = right;
    int order = history_chain_compare(&a->block.chain, &b->block.chain);
    const uint64_t keys[][2] = {
        {a->block.index, b->block.index}, {a->piece, b->piece}, {a->offset, b->offset}};
    for (size_t i = 0; order == 0 && i < BASE_COUNT_OF(keys); i++)
        order = (keys[i][0] > keys[i][1]) - (keys[i][0] < keys[i][1]);
    return order;
}

int
archive_open(struct archive *archive, const char *path, char out_why[512])
{
    *archive = (struct archive){.handle = -1};
    int rc = list_pieces(archive, path, out_why);
    for (size_t i = 0; i < archive->piece_count && rc == 0; i++)
        rc = read_piece(archive, i, out_why);
    if (archive->item_count > 1)
        qsort(archive->items, archive->item_count, sizeof *archive->items, compare_items);
    return rc;
}

void
archive_close(struct archive *archive)
{
    if (archive->handle >= 0)
        skein_close(archive->handle);
    for (size_t i = 0; i < archive->piece_count; i++)
        mem_free(archive->pieces[i].path);
    mem_free(archive->pieces);
    mem_free(archive->items);
    *archive = (struct archive){.handle = -1};
}

/* ---- reading ---- */

bool
archive_next_chain(const struct archive *archive, struct archive_chain *chain)
{
    const struct archive_item *first = chain->end ? chain->end : archive->items;
    if (archive->item_count == 0 || first == archive->items + archive->item_count)
        return false;
    *chain = (struct archive_chain){first, first};
    while (chain->end < archive->items + archive->item_count &&
           history_chain_compare(&chain->end->block.chain, &first->block.chain) == 0)
        chain->end++;
    return true;
}

struct checkpoint_part
archive_base_part(const struct archive_item *base)
{
    return (struct checkpoint_part){base->offset + HISTORY_HEAD_BYTES + base->block.count,
                                    base->end_offset};
}

uint64_t
archive_ahead_ms(const struct archive *archive, uint64_t time_ms)
{
    uint64_t until_ms = UINT64_MAX, ahead_ms = 0;
    time_ms = time_ms < archive->until_ms ? time_ms : archive->until_ms;
    for (size_t i = 0; i < archive->piece_count; i++) {
        const struct archive_piece *piece = &archive->pieces[i];
        if (piece->until_ms >= time_ms && piece->until_ms < until_ms) {
            until_ms = piece->until_ms;
            ahead_ms = piece->ahead_ms;
        }
    }
    return ahead_ms;
}

int
archive_cursor(struct archive *archive, struct history_cursor *out_cursor, char out_why[512])
{
    struct history_block block;
    struct bytes text = {0};
    size_t last = 0;
    *out_cursor = (struct history_cursor){0};
    for (size_t i = 1; i < archive->piece_count; i++)
        if (archive->pieces[i].until_ms >= archive->pieces[last].until_ms)
            last = i;
    const struct archive_piece *piece = &archive->pieces[last];
    int rc = read_block(archive, last, piece->end_offset, &block, &text, out_why);
    if (rc == 0 && !history_cursor_parse(text, out_cursor))
        rc = explain(piece, piece->end_offset, -SKEIN_ECORRUPT, out_why);
    bytes_unref(&text);
    return rc;
}

int
archive_visit(struct archive *archive, uint64_t from_ms, uint64_t until_ms, history_visit_fn *visit,
              void *arg, char out_why[512])
{
    int rc = 0;
    for (size_t i = 0; i < archive->item_count && rc == 0; i++) {
        const struct archive_item *item = &archive->items[i];
        struct history_block block = {0};
        if (item->block.kind != HISTORY_ENTRIES || item->block.time_ms < from_ms ||
            item->block.since_ms > until_ms)
            continue;
        for (uint64_t at = item->offset; at < item->end_offset && rc == 0;
             at += HISTORY_HEAD_BYTES + block.body_bytes) {
            struct bytes body = {0};
            if ((rc = read_block(archive, item->piece, at, &block, &body, out_why)) == 0)
                rc = visit(arg, &block, body);
            bytes_unref(&body);
        }
    }
    return rc;
}

/* The items ascend, so those before the present one have nothing further. */
static bool
find_item(struct archive_reader *reader)
{
    const struct archive_item *item = reader->item ? reader->item : reader->chain.first;
    for (; item < reader->chain.end && item->block.index <= reader->next_index; item++) {
        if (item->block.kind != HISTORY_ENTRIES || item->end_index <= reader->next_index)
            continue;
        if (item != reader->item)
            reader->offset = item->offset;
        reader->item = item;
        return true;
    }
    return false;
}

static int
next_block(struct archive *archive, struct archive_reader *reader, char out_why[512])
{
    struct history_block block = {0};
    bytes_unref(&reader->body);
    if (!find_item(reader))
        return -SKEIN_EEOF;
    size_t piece = reader->item->piece;
    int rc;
    while ((rc = read_block(archive, piece, reader->offset, &block, NULL, out_why)) == 0 &&
           block.index + block.count <= reader->next_index)
        reader->offset += HISTORY_HEAD_BYTES + block.body_bytes;
    if (rc < 0)
        return rc;
    rc = block.kind == HISTORY_ENTRIES && block.index <= reader->next_index
             ? history_read_body(archive->handle, reader->offset, &block, &reader->body)
             : -SKEIN_ECORRUPT;
    if (rc < 0)
        return explain(&archive->pieces[piece], reader->offset, rc, out_why);
    reader->offset += HISTORY_HEAD_BYTES + block.body_bytes;
    reader->rest = wire_reader_of(reader->body.data, reader->body.count);
    for (uint64_t index = block.index; index < reader->next_index; index++)
        (void)history_next_entry(&reader->rest);
    return 0;
}

int
archive_read(struct archive *archive, struct archive_reader *reader, struct bytes *out_entry,
             char out_why[512])
{
    int rc = wire_left(&reader->rest) > 0 ? 0 : next_block(archive, reader, out_why);
    if (rc < 0)
        return rc;
    /* The view has no buffer, so a state machine copies what it keeps, and pins no block. */
    *out_entry = history_next_entry(&reader->rest);
    reader->next_index++;
    return 0;
}

void
archive_reader_deinit(struct archive_reader *reader)
{
    bytes_unref(&reader->body);
}
