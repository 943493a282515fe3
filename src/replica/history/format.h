/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_HISTORY_FORMAT_H
#define REPLICA_HISTORY_FORMAT_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * The format of the history's blocks, which is the same in a node's files and in exported files
 * (pieces), and the names of a node's history files (docs/design/formats.md).
 */

#define HISTORY_HEAD_BYTES 72u
#define HISTORY_NAME_BYTES 128u
#define HISTORY_LINEAGE_BYTES 16u
#define HISTORY_LINEAGE_TEXT_BYTES 33u

/* A chain is the log of one partition, or of one Raft group of the root cluster, under one Raft
 * cluster id. A recovery changes that id, and so begins a new chain. */
struct history_chain {
    uint32_t partition;
    uint8_t lineage[HISTORY_LINEAGE_BYTES]; /* the id of that Raft cluster */
};

/* The kinds of blocks. These numbers are stored, so they must not change.
 * docs/design/formats.md says which blocks a piece has. */
enum history_kind {
    HISTORY_ENTRIES = 1,
    HISTORY_BASE,
    HISTORY_WATERMARK,
    HISTORY_PIECE_BEGIN,
    HISTORY_PIECE_END
};

struct history_block {
    enum history_kind kind;
    struct history_chain chain;
    uint64_t index, time_ms, since_ms;
    uint64_t body_bytes;
    uint32_t count, body_crc;
    bool is_packed; /* the body is stored in the packed form of packing.h */
};

/* history_chain_compare - compare two chains, in the order in which their file names sort. */
int history_chain_compare(const struct history_chain *a, const struct history_chain *b);
const char *history_lineage_format(const uint8_t lineage[HISTORY_LINEAGE_BYTES],
                                   char out[HISTORY_LINEAGE_TEXT_BYTES]);
/* history_lineage_parse - parse the first 32 characters of @text as a lineage in hexadecimal.
 * **Returns** false if they are not valid digits. */
bool history_lineage_parse(const char *text, uint8_t out_lineage[HISTORY_LINEAGE_BYTES]);

void history_block_encode(uint8_t head[HISTORY_HEAD_BYTES], const struct history_block *block);
/* history_block_decode - **Returns** 0; -SKEIN_ECORRUPT; -SKEIN_EFORMAT if a later release wrote
 * it. */
int history_block_decode(const uint8_t head[HISTORY_HEAD_BYTES],
                         struct history_block *out_block) SKEIN_MUST_CHECK;
/* history_open_body - verify the @stored body of @block, and unpack it if it is packed. Do not use
 * it for a base, whose checkpoint has its own checksums. **Returns** as packing_unpack.
 * **Ownership**: bytes_unref @out_body. */
int history_open_body(const struct history_block *block, struct bytes stored,
                      struct bytes *out_body) SKEIN_MUST_CHECK;
/* history_next_entry - return the next log entry from the opened @body of a HISTORY_ENTRIES block.
 * The result is empty unless the entry has commands or sets an edition (replica/wire/entry.h). */
struct bytes history_next_entry(struct wire_reader *body);

/* history_read_head - read and decode the head of the block at @offset. This function and the next
 * suspend. Both return 0; -SKEIN_EEOF if the file ends too early; the errors of
 * history_block_decode; -errno. */
int history_read_head(int handle, uint64_t offset,
                      struct history_block *out_block) SKEIN_MUST_CHECK;
/* history_read_body - read the body of the block at @offset, and open it as history_open_body does.
 * **Ownership**: bytes_unref @out_body. */
int history_read_body(int handle, uint64_t offset, const struct history_block *block,
                      struct bytes *out_body) SKEIN_MUST_CHECK;

enum history_file_kind {
    HISTORY_FILE_LOG,        /* blocks of entries */
    HISTORY_FILE_BASE,       /* a checkpoint; empty for the state before the first entry */
    HISTORY_FILE_FIRST_BASE, /* the base from which a split created the partition */
    HISTORY_FILE_LENT_BASE,  /* a base outside the disk budget, kept only while it is fetched */
    HISTORY_FILE_KIND_COUNT
};

struct history_name {
    struct history_chain chain;
    enum history_file_kind kind;
    /* The index and time of a log file's first entry, or of the last entry that a base includes. */
    uint64_t index, time_ms;
    union {
        /* For a log file. Files with the same run number follow each other without a gap. */
        uint64_t run;
        /* For a base: the wall-clock time at which it was stored. */
        uint64_t kept_ms;
    };
};

/* history_name_format - write the file name for @name. Sorting such names bytewise orders them by
 * chain and index. */
const char *history_name_format(const struct history_name *name, char out[HISTORY_NAME_BYTES]);
/* history_name_parse - parse a file name. **Returns** false unless @text is exactly what
 * history_name_format would write. */
bool history_name_parse(const char *text, struct history_name *out_name);
/* history_path - return the path of the file @name in @dir. **Ownership**: mem_free the result. */
char *history_path(const char *dir, const char *name);
char *history_name_path(const char *dir, const struct history_name *name);

#endif
