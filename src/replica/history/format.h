/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_HISTORY_FORMAT_H
#define REPLICA_HISTORY_FORMAT_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * The blocks that history consists of, on a node and in an exported piece, and the names of a
 * node's files (docs/design/0086-history.md).
 */

#define HISTORY_HEAD_BYTES 72u
#define HISTORY_NAME_BYTES 128u
#define HISTORY_LINEAGE_BYTES 16u
#define HISTORY_LINEAGE_TEXT_BYTES 33u

/* A sequence of log entries: those of one partition, or Raft group of the root, in one Raft
 * cluster. A recovery begins another chain. */
struct history_chain {
    uint32_t partition;
    uint8_t lineage[HISTORY_LINEAGE_BYTES]; /* the id of that Raft cluster */
};

/* These numbers are stored. The design note says what the fields mean for each kind. */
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
    bool is_packed; /* packing.h */
};

/* history_chain_compare - the order of the files' names. */
int history_chain_compare(const struct history_chain *a, const struct history_chain *b);
const char *history_lineage_format(const uint8_t lineage[HISTORY_LINEAGE_BYTES],
                                   char out[HISTORY_LINEAGE_TEXT_BYTES]);
/* history_lineage_parse - the first 32 characters of @text. */
bool history_lineage_parse(const char *text, uint8_t out_lineage[HISTORY_LINEAGE_BYTES]);

void history_block_encode(uint8_t head[HISTORY_HEAD_BYTES], const struct history_block *block);
/* history_block_decode - **Returns** 0; -SKEIN_ECORRUPT; -SKEIN_EFORMAT if a later release wrote
 * it. */
int history_block_decode(const uint8_t head[HISTORY_HEAD_BYTES],
                         struct history_block *out_block) SKEIN_MUST_CHECK;
/* history_open_body - check and unpack what is @stored, for any kind but a base, whose checkpoint
 * has its own checksums. **Returns** as packing_unpack. **Ownership**: bytes_unref. */
int history_open_body(const struct history_block *block, struct bytes stored,
                      struct bytes *out_body) SKEIN_MUST_CHECK;
/* history_next_entry - from an opened body of entries. It is empty unless it has commands or an
 * edition (replica/wire/entry.h). */
struct bytes history_next_entry(struct wire_reader *body);

/* These two suspend. **Returns** 0; -SKEIN_EEOF if the file ends first; as history_block_decode;
 * -errno. */
int history_read_head(int handle, uint64_t offset,
                      struct history_block *out_block) SKEIN_MUST_CHECK;
/* history_read_body - of the block at @offset, opened. **Ownership**: bytes_unref. */
int history_read_body(int handle, uint64_t offset, const struct history_block *block,
                      struct bytes *out_body) SKEIN_MUST_CHECK;

enum history_file_kind {
    HISTORY_FILE_LOG,        /* blocks of entries */
    HISTORY_FILE_BASE,       /* a checkpoint; empty for the state before the first entry */
    HISTORY_FILE_FIRST_BASE, /* the one with which a split has founded the partition */
    HISTORY_FILE_LENT_BASE,  /* one beyond the budget, which is kept only while it is fetched */
    HISTORY_FILE_KIND_COUNT
};

struct history_name {
    struct history_chain chain;
    enum history_file_kind kind;
    uint64_t index, time_ms; /* of a log's first entry, or a base's last */
    union {
        uint64_t run;     /* of a log. Those of one run follow each other without a gap. */
        uint64_t kept_ms; /* of a base: the wall clock when it was stored */
    };
};

/* history_name_format - in byte order, names are sorted by chain and index. */
const char *history_name_format(const struct history_name *name, char out[HISTORY_NAME_BYTES]);
/* history_name_parse - false unless history_name_format gives exactly @text. */
bool history_name_parse(const char *text, struct history_name *out_name);
/* history_path - **Ownership**: mem_free. */
char *history_path(const char *dir, const char *name);
char *history_name_path(const char *dir, const struct history_name *name);

#endif
