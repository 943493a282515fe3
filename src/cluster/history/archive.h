/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_ARCHIVE_H
#define HISTORY_ARCHIVE_H

#include "cluster/history/fetch.h"
#include "disk/checkpoint/checkpoint.h"

/*
 * One piece, or a folder of them, for reading. Only the heads of the blocks are read when it opens,
 * and it keeps a few words for each chain of each piece. Everything that can fail suspends, and
 * names the file in @out_why.
 */

struct archive_piece {
    char *path;
    uint64_t from_ms, until_ms;
    uint64_t ahead_ms;   /* of log time over the node's clock, when it was fetched; 0 if little */
    uint64_t end_offset; /* of its last block */
};

/* Consecutive blocks of entries, a base or a watermark. */
struct archive_item {
    struct history_block block; /* for entries, `count` is unused and the times span them all */
    uint64_t end_index;         /* after the last of the entries */
    size_t piece;
    uint64_t offset, end_offset;
};

/* The items of one chain, in the order of their indexes. */
struct archive_chain {
    const struct archive_item *first, *end;
};

struct archive {
    uint8_t timeline[HISTORY_LINEAGE_BYTES];
    uint32_t group_count;
    char machine[HISTORY_MACHINE_BYTES];
    uint64_t from_ms, until_ms; /* as the pieces say; from_ms is 0 if none has a base */
    struct archive_piece *pieces;
    size_t piece_count;
    struct archive_item *items;
    size_t item_count, item_capacity;
    int handle; /* of the piece that was read last, or -1 */
    size_t open_piece;
};

/* archive_open - **Returns** 0; -SKEIN_ECORRUPT if a file is damaged, truncated or no piece;
 * -SKEIN_EIDENTITY if it is of another timeline than the others; -SKEIN_EFORMAT; -errno. Close it
 * in either case. */
int archive_open(struct archive *archive, const char *path, char out_why[512]) SKEIN_MUST_CHECK;
void archive_close(struct archive *archive);

/* archive_next_chain - move @chain, which begins zeroed, to the next one. False at the end. */
bool archive_next_chain(const struct archive *archive, struct archive_chain *chain);
/* archive_base_part - where the checkpoint of a base lies in its piece. */
struct checkpoint_part archive_base_part(const struct archive_item *base);
/* archive_ahead_ms - that of the first piece that reaches @time_ms, or else of the last. */
uint64_t archive_ahead_ms(const struct archive *archive, uint64_t time_ms);
/* archive_cursor - where its last piece ends. Call history_cursor_deinit in either case. */
int archive_cursor(struct archive *archive, struct history_cursor *out_cursor,
                   char out_why[512]) SKEIN_MUST_CHECK;
/* archive_visit - as history_fetch_entries. */
int archive_visit(struct archive *archive, uint64_t from_ms, uint64_t until_ms,
                  history_visit_fn *visit, void *arg, char out_why[512]) SKEIN_MUST_CHECK;

/* Reads the entries of a chain in order. Set `chain` and `next_index`, and zero the rest. */
struct archive_reader {
    struct archive_chain chain;
    uint64_t next_index;
    const struct archive_item *item;
    uint64_t offset; /* of the item's next block */
    struct bytes body;
    struct wire_reader rest; /* of the body, from next_index on */
};

/* archive_read - the next entry, which is valid until the next call. **Returns** 0; -SKEIN_EEOF if
 * no piece has it; as archive_open. */
int archive_read(struct archive *archive, struct archive_reader *reader, struct bytes *out_entry,
                 char out_why[512]) SKEIN_MUST_CHECK;
void archive_reader_deinit(struct archive_reader *reader);

#endif
