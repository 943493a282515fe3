/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_BLOCK_H
#define DISK_WAL_BLOCK_H

#include <stdbool.h>
#include <stdint.h>

#include "disk/wal/wal.h"

/*
 * The blocks of a log segment: pure encoding and checking of 4 KiB pieces of memory
 * (docs/design/formats.md).
 *
 *   segment:  | header | batch: carry, data ... | batch: data ... | ... | zeros |
 *
 * Each block records its own position, its batch, and the end of the previous durable batch. The
 * first blocks of a segment hold the carry (wal_carry.h). The concatenated payloads of the data
 * blocks form the stream of frames (wal_frame.h).
 */

#define WAL_BLOCK_BYTES 4096u
#define WAL_BLOCK_HEAD_BYTES 48u
#define WAL_SUMMARY_BYTES 80u
/* A disk writes a sector atomically. Every sector of a block except the first begins with a tag: a
 * checksum and the generation. The payload bytes that the tags displace are saved near the end of
 * the block. */
#define WAL_SECTOR_BYTES 512u
#define WAL_SECTORS (WAL_BLOCK_BYTES / WAL_SECTOR_BYTES)
#define WAL_TAG_BYTES 12u
#define WAL_SAVED_BYTES ((WAL_SECTORS - 1) * WAL_TAG_BYTES)
#define WAL_PAYLOAD_BYTES \
    (WAL_BLOCK_BYTES - WAL_BLOCK_HEAD_BYTES - WAL_SAVED_BYTES - WAL_SUMMARY_BYTES)
#define WAL_BATCH_BLOCKS_MAX 256u
#define WAL_FORMAT_VERSION 4u
#define WAL_SEGMENT_BYTES_MIN (64u << 10)
#define WAL_SEGMENT_BYTES_MAX (1u << 30)

/* A place in the log; block 0 is a segment's header. {0, 0}: before everything. */
struct wal_position {
    uint32_t segment;
    uint32_t block;
};

/* A group's persistent state other than its entries. */
struct wal_state {
    struct raft_hard_state hard_state;
    uint64_t start_index;
    uint64_t start_term;
};

/* A summary of the log as of the end of a batch. Every block of the batch repeats it, so any one
 * intact block shows how far the log had come. It has the exact state of the group that wrote the
 * batch's last frame, and upper bounds for all other groups. */
struct wal_summary {
    uint32_t group;
    uint32_t group_count; /* groups in the log */
    bool alone;           /* no other group wrote since this segment's carry */
    struct wal_state state;
    uint64_t last_index; /* 0 if the group has neither an entry nor a log start */
    uint64_t last_term;
    uint64_t term_max;  /* no group has a higher term */
    uint64_t index_max; /* no group has a higher index */
};

enum wal_block_kind { WAL_BLOCK_CARRY = 2, WAL_BLOCK_DATA = 3 };

struct wal_block {
    enum wal_block_kind kind;
    uint16_t payload_bytes;
    uint64_t generation;
    struct wal_position at;     /* this block */
    struct wal_position synced; /* the end of the previous durable batch */
    uint64_t batch;             /* 1, 2, 3 ... over all segments */
    uint16_t number;            /* this block's position in the batch, from 0 */
    uint16_t count;             /* blocks in the batch */
    struct wal_summary summary;
};

/* wal_block_seal - complete a block whose payload is already in @raw: write the head, the padding,
 * the sector tags and the checksums. */
void wal_block_seal(uint8_t raw[WAL_BLOCK_BYTES], const struct wal_block *block);

enum wal_block_verdict {
    WAL_VERDICT_GOOD,
    WAL_VERDICT_BLANK, /* not written yet: zeros, or left from an older generation */
    WAL_VERDICT_TORN,  /* only some sectors were written */
    WAL_VERDICT_BAD    /* corrupt in a way that a torn write cannot explain */
};

/* The result of checking one block. */
struct wal_judged {
    enum wal_block_verdict verdict;
    bool head;              /* the first sector is valid, so the head fields of `block` are set */
    bool fresh;             /* some sector is of this generation */
    struct wal_block block; /* its summary is set only if the verdict is GOOD */
    const char *reason;     /* a static explanation of the verdict BAD */
};

/* wal_block_judge - check the block @raw, read from @at in a segment of @generation. A corrupt
 * sector never counts as blank. */
struct wal_judged wal_block_judge(const uint8_t raw[WAL_BLOCK_BYTES], struct wal_position at,
                                  uint64_t generation);

/* wal_block_generation - the generation that @raw, block @number of its file, names itself. It is 0
 * unless the first sector is intact. */
uint64_t wal_block_generation(const uint8_t raw[WAL_BLOCK_BYTES], uint32_t number);

/* wal_block_payload - copy the payload of a GOOD block to @to. **Returns** its length. */
size_t wal_block_payload(const uint8_t raw[WAL_BLOCK_BYTES], const struct wal_block *block,
                         uint8_t to[WAL_BLOCK_BYTES]);

/* A segment's first block. */
struct wal_header {
    struct wal_identity identity;
    uint32_t segment;
    uint64_t generation; /* larger than that of any file written before */
    uint64_t segment_bytes;
};

void wal_header_encode(uint8_t raw[WAL_BLOCK_BYTES], const struct wal_header *header);
/* wal_header_decode - **Returns** 0, -SKEIN_ECORRUPT, -SKEIN_EFORMAT (an intact header of another
 * version, in *@out_version). */
int wal_header_decode(const uint8_t raw[WAL_BLOCK_BYTES], struct wal_header *out_header,
                      uint32_t *out_version) SKEIN_MUST_CHECK;

#define WAL_STATE_BYTES 40u
void wal_state_encode(uint8_t to[WAL_STATE_BYTES], const struct wal_state *state);
struct wal_state wal_state_decode(const uint8_t from[WAL_STATE_BYTES]);
bool wal_state_equal(const struct wal_state *a, const struct wal_state *b);

#endif
