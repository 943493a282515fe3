/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_ARCHIVE_H
#define HISTORY_ARCHIVE_H

#include "cluster/history/fetch.h"
#include "disk/checkpoint/checkpoint.h"

/*
 * Reads an archive, which is one file of exported history (a "piece") or a folder of such files.
 * Opening it reads only the block headers, and keeps a small index of each chain (one partition's
 * history) in each piece. Every function that can fail suspends, and names the file in @out_why.
 */

struct archive_piece {
    char *path;
    uint64_t from_ms, until_ms;
    /* How far log time was ahead of the node's clock at the fetch; 0 if only slightly. */
    uint64_t ahead_ms;
    uint64_t end_offset; /* the file offset of the piece's last block */
};

/*
 * One element of the archive's index: a run of consecutive blocks of entries, a base (a stored
 * checkpoint), or a watermark.
 */
struct archive_item {
    struct history_block block; /* for entries, `count` is unused and the times span them all */
    uint64_t end_index;         /* the index after the item's last entry */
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
    /* The span of time that the pieces cover; from_ms is 0 if no piece has a base. */
    uint64_t from_ms, until_ms;
    struct archive_piece *pieces;
    size_t piece_count;
    struct archive_item *items;
    size_t item_count, item_capacity;
    int handle; /* the open file of the piece that was read last, or -1 */
    size_t open_piece;
};

/*
 * archive_open - open the piece or the folder at @path. **Returns** 0; -SKEIN_ECORRUPT if a file is
 * damaged, truncated or not a piece; -SKEIN_EIDENTITY if a piece belongs to a different timeline
 * than the others; -SKEIN_EFORMAT; -errno. Call archive_close even after a failure.
 */
int archive_open(struct archive *archive, const char *path, char out_why[512]) SKEIN_MUST_CHECK;
void archive_close(struct archive *archive);

/*
 * archive_next_chain - advance @chain to the next chain, and return false if there is none. Zero
 * @chain before the first call.
 */
bool archive_next_chain(const struct archive *archive, struct archive_chain *chain);
/* archive_base_part - where the checkpoint of a base lies in its piece. */
struct checkpoint_part archive_base_part(const struct archive_item *base);
/*
 * archive_ahead_ms - return the ahead_ms of the first piece that reaches @time_ms, or of the last
 * piece if none does.
 */
uint64_t archive_ahead_ms(const struct archive *archive, uint64_t time_ms);
/*
 * archive_cursor - read the cursor at which the archive's last piece ends. Call
 * history_cursor_deinit even after a failure.
 */
int archive_cursor(struct archive *archive, struct history_cursor *out_cursor,
                   char out_why[512]) SKEIN_MUST_CHECK;
/* archive_visit - like history_fetch_entries, but read the entries from @archive. */
int archive_visit(struct archive *archive, uint64_t from_ms, uint64_t until_ms,
                  history_visit_fn *visit, void *arg, char out_why[512]) SKEIN_MUST_CHECK;

/* Reads the entries of a chain in order. Set `chain` and `next_index`, and zero the rest. */
struct archive_reader {
    struct archive_chain chain;
    uint64_t next_index;
    const struct archive_item *item;
    uint64_t offset; /* the file offset of the item's next block */
    struct bytes body;
    struct wire_reader rest; /* the unread part of `body`, from next_index on */
};

/*
 * archive_read - read the next entry, which is valid until the next call. **Returns** 0;
 * -SKEIN_EEOF if no piece has that entry; an error of archive_open.
 */
int archive_read(struct archive *archive, struct archive_reader *reader, struct bytes *out_entry,
                 char out_why[512]) SKEIN_MUST_CHECK;
void archive_reader_deinit(struct archive_reader *reader);

#endif
