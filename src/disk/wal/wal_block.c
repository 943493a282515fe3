/* SPDX-License-Identifier: Apache-2.0 */
#include "disk/wal/wal_block.h"

#include <string.h>

#include "base/hash/crc32c.h"
#include "base/wire.h"
#include "skein/error.h"

#define LAYOUT 3 /* byte 5 of every block */
/* The offset of wal_summary.alone, which is stored in the block's head, apart from the rest of the
 * summary. */
#define ALONE_AT 44

static const char header_magic[8] = {'S', 'K', 'E', 'I', 'N', 'W', 'A', 'L'};

static bool
is_zero(const uint8_t *data, size_t count)
{
    return count == 0 || (data[0] == 0 && memcmp(data, data + 1, count - 1) == 0);
}

void
wal_state_encode(uint8_t to[WAL_STATE_BYTES], const struct wal_state *state)
{
    wire_store(to, state->hard_state.term, 8);
    wire_store(to + 8, state->hard_state.vote, 8);
    wire_store(to + 16, state->hard_state.commit, 8);
    wire_store(to + 24, state->start_index, 8);
    wire_store(to + 32, state->start_term, 8);
}

struct wal_state
wal_state_decode(const uint8_t from[WAL_STATE_BYTES])
{
    return (struct wal_state){
        .hard_state = {wire_load(from, 8), wire_load(from + 8, 8), wire_load(from + 16, 8)},
        .start_index = wire_load(from + 24, 8),
        .start_term = wire_load(from + 32, 8),
    };
}

static void
summary_encode(uint8_t to[WAL_SUMMARY_BYTES], const struct wal_summary *summary)
{
    wal_state_encode(to, &summary->state);
    wire_store(to + 40, summary->last_index, 8);
    wire_store(to + 48, summary->last_term, 8);
    wire_store(to + 56, summary->term_max, 8);
    wire_store(to + 64, summary->index_max, 8);
    wire_store(to + 72, summary->group, 4);
    wire_store(to + 76, summary->group_count, 4);
}

static struct wal_summary
summary_decode(const uint8_t from[WAL_SUMMARY_BYTES])
{
    struct wal_summary summary = {.state = wal_state_decode(from),
                                  .last_index = wire_load(from + 40, 8),
                                  .last_term = wire_load(from + 48, 8)};
    summary.term_max = wire_load(from + 56, 8);
    summary.index_max = wire_load(from + 64, 8);
    summary.group = (uint32_t)wire_load(from + 72, 4);
    summary.group_count = (uint32_t)wire_load(from + 76, 4);
    return summary;
}

static uint8_t *
saved_at(uint8_t *raw)
{
    return raw + WAL_BLOCK_BYTES - WAL_SUMMARY_BYTES - WAL_SAVED_BYTES;
}

/* The position seeds the checksum, so that a misplaced sector fails it. */
static uint32_t
sector_sum(const uint8_t *raw, uint32_t block, uint32_t sector)
{
    return crc32c(block * WAL_SECTORS + sector, raw + (size_t)sector * WAL_SECTOR_BYTES + 4,
                  WAL_SECTOR_BYTES - 4);
}

/* Writes the tag and the checksum of each sector. The checksums come in a second pass, because
 * placing a tag also changes the last sector, where the payload bytes under the tag are saved. */
static void
sectors_seal(uint8_t *raw, const struct wal_block *block)
{
    uint8_t *saved = saved_at(raw);
    for (uint32_t i = 1; i < WAL_SECTORS; i++) {
        uint8_t *tag = raw + (size_t)i * WAL_SECTOR_BYTES;
        memcpy(saved + (size_t)(i - 1) * WAL_TAG_BYTES, tag, WAL_TAG_BYTES);
        wire_store(tag + 4, block->generation, 8);
    }
    for (uint32_t i = 0; i < WAL_SECTORS; i++)
        wire_store(raw + (size_t)i * WAL_SECTOR_BYTES, sector_sum(raw, block->at.block, i), 4);
}

static void
head_encode(uint8_t raw[WAL_BLOCK_BYTES], const struct wal_block *block)
{
    skein_assert(block->number < block->count);
    raw[4] = (uint8_t)block->kind;
    raw[5] = LAYOUT;
    wire_store(raw + 6, block->payload_bytes, 2);
    wire_store(raw + 8, block->generation, 8);
    wire_store(raw + 16, block->at.segment, 4);
    wire_store(raw + 20, block->at.block, 4);
    wire_store(raw + 24, block->batch, 8);
    wire_store(raw + 32, block->synced.segment, 4);
    wire_store(raw + 36, block->synced.block, 4);
    wire_store(raw + 40, block->number, 2);
    wire_store(raw + 42, block->count, 2);
    wire_store(raw + 44, 0, 4);
    size_t used = WAL_BLOCK_HEAD_BYTES + block->payload_bytes;
    memset(raw + used, 0, WAL_BLOCK_BYTES - used);
}

void
wal_block_seal(uint8_t raw[WAL_BLOCK_BYTES], const struct wal_block *block)
{
    skein_assert(block->payload_bytes <= WAL_PAYLOAD_BYTES);
    head_encode(raw, block);
    summary_encode(raw + WAL_BLOCK_BYTES - WAL_SUMMARY_BYTES, &block->summary);
    raw[ALONE_AT] = block->summary.alone;
    sectors_seal(raw, block);
}

static void
head_decode(const uint8_t *raw, struct wal_block *block)
{
    *block = (struct wal_block){
        .kind = raw[4],
        .payload_bytes = (uint16_t)wire_load(raw + 6, 2),
        .generation = wire_load(raw + 8, 8),
        .at = {(uint32_t)wire_load(raw + 16, 4), (uint32_t)wire_load(raw + 20, 4)},
        .batch = wire_load(raw + 24, 8),
        .synced = {(uint32_t)wire_load(raw + 32, 4), (uint32_t)wire_load(raw + 36, 4)},
        .number = (uint16_t)wire_load(raw + 40, 2),
        .count = (uint16_t)wire_load(raw + 42, 2),
    };
}

/* Checks the fields of one block against each other. **Returns** the fault, or NULL. */
static const char *
field_fault(const uint8_t *raw, const struct wal_block *block)
{
    if (raw[4] != WAL_BLOCK_CARRY && raw[4] != WAL_BLOCK_DATA)
        return "a block has an unknown type";
    if (raw[5] != LAYOUT || raw[ALONE_AT] > 1 || !is_zero(raw + 45, 3) ||
        block->payload_bytes > WAL_PAYLOAD_BYTES)
        return "invalid block head";
    if (block->summary.group >= WAL_GROUPS_MAX || block->summary.group_count > WAL_GROUPS_MAX)
        return "a block names an invalid Raft group";
    if (block->count == 0 || block->count > WAL_BATCH_BLOCKS_MAX || block->number >= block->count)
        return "invalid batch length";
    if (block->batch == 0 || block->at.block < 1u + block->number)
        return "invalid batch number";
    if (block->at.block == 1 && block->kind != WAL_BLOCK_CARRY)
        return "the segment does not begin with its opening state";
    return NULL;
}

/* **Returns** why the block makes no sense at @at, or NULL. */
static const char *
block_fault(const uint8_t *raw, const struct wal_block *block, struct wal_position at)
{
    if (block->at.segment != at.segment || block->at.block != at.block)
        return "a block's header names a different position in the log";
    return field_fault(raw, block);
}

enum sector_verdict { SECTOR_FRESH, SECTOR_BLANK, SECTOR_BAD };

static enum sector_verdict
sector_judge(const uint8_t *raw, uint32_t block, uint32_t sector, uint64_t generation)
{
    const uint8_t *data = raw + (size_t)sector * WAL_SECTOR_BYTES;
    if (is_zero(data, WAL_SECTOR_BYTES))
        return SECTOR_BLANK;
    if (wire_load(data, 4) != sector_sum(raw, block, sector))
        return SECTOR_BAD;
    uint64_t own = wire_load(data + (sector == 0 ? 8 : 4), 8);
    if (own == generation)
        return SECTOR_FRESH;
    return own < generation ? SECTOR_BLANK : SECTOR_BAD;
}

static void
judge_sectors(struct wal_judged *judged, const uint8_t *raw, struct wal_position at,
              uint64_t generation)
{
    uint32_t blank = 0, bad = 0;
    for (uint32_t i = 0; i < WAL_SECTORS; i++) {
        enum sector_verdict verdict = sector_judge(raw, at.block, i, generation);
        blank += verdict == SECTOR_BLANK;
        bad += verdict == SECTOR_BAD;
        judged->fresh = judged->fresh || verdict == SECTOR_FRESH;
        if (i == 0 && verdict == SECTOR_FRESH)
            judged->head = true;
    }
    if (judged->head) {
        head_decode(raw, &judged->block);
        if (blank + bad == 0) {
            judged->block.summary = summary_decode(raw + WAL_BLOCK_BYTES - WAL_SUMMARY_BYTES);
            judged->block.summary.alone = raw[ALONE_AT];
        }
        judged->reason = block_fault(raw, &judged->block, at);
        judged->head = judged->reason == NULL;
    }
    if (!judged->reason && bad > 0)
        judged->reason = "checksum does not match";
    if (blank == WAL_SECTORS)
        judged->verdict = WAL_VERDICT_BLANK;
    else if (blank > 0)
        judged->verdict = WAL_VERDICT_TORN;
    else
        judged->verdict = judged->reason ? WAL_VERDICT_BAD : WAL_VERDICT_GOOD;
}

struct wal_judged
wal_block_judge(const uint8_t raw[WAL_BLOCK_BYTES], struct wal_position at, uint64_t generation)
{
    struct wal_judged judged = {.verdict = WAL_VERDICT_BLANK};
    if (!is_zero(raw, WAL_BLOCK_BYTES))
        judge_sectors(&judged, raw, at, generation);
    return judged;
}

uint64_t
wal_block_generation(const uint8_t raw[WAL_BLOCK_BYTES], uint32_t number)
{
    return wire_load(raw, 4) == sector_sum(raw, number, 0) ? wire_load(raw + 8, 8) : 0;
}

size_t
wal_block_payload(const uint8_t raw[WAL_BLOCK_BYTES], const struct wal_block *block,
                  uint8_t to[WAL_BLOCK_BYTES])
{
    size_t count = block->payload_bytes;
    memcpy(to, raw + WAL_BLOCK_HEAD_BYTES, count);
    const uint8_t *saved = raw + WAL_BLOCK_BYTES - WAL_SUMMARY_BYTES - WAL_SAVED_BYTES;
    for (size_t i = 1; i < WAL_SECTORS; i++, saved += WAL_TAG_BYTES) {
        size_t at = i * WAL_SECTOR_BYTES - WAL_BLOCK_HEAD_BYTES;
        size_t left = at < count ? count - at : 0;
        memcpy(to + at, saved, left < WAL_TAG_BYTES ? left : WAL_TAG_BYTES);
    }
    return count;
}

void
wal_header_encode(uint8_t raw[WAL_BLOCK_BYTES], const struct wal_header *header)
{
    memset(raw, 0, WAL_SECTOR_BYTES);
    memset(raw + WAL_SECTOR_BYTES, 0xff, WAL_BLOCK_BYTES - WAL_SECTOR_BYTES);
    memcpy(raw + 4, header_magic, 8);
    wire_store(raw + 12, WAL_FORMAT_VERSION, 4);
    memcpy(raw + 16, header->identity.cluster, 16);
    wire_store(raw + 32, header->identity.node, 8);
    wire_store(raw + 40, header->segment, 4);
    wire_store(raw + 48, header->generation, 8);
    wire_store(raw + 56, header->segment_bytes, 8);
    wire_store(raw, crc32c(0, raw + 4, WAL_BLOCK_BYTES - 4), 4);
}

int
wal_header_decode(const uint8_t raw[WAL_BLOCK_BYTES], struct wal_header *out_header,
                  uint32_t *out_version)
{
    if (wire_load(raw, 4) != crc32c(0, raw + 4, WAL_BLOCK_BYTES - 4) ||
        memcmp(raw + 4, header_magic, 8) != 0)
        return -SKEIN_ECORRUPT;
    *out_version = (uint32_t)wire_load(raw + 12, 4);
    if (*out_version != WAL_FORMAT_VERSION)
        return -SKEIN_EFORMAT;
    struct wal_header header = {
        .identity.node = wire_load(raw + 32, 8),
        .segment = (uint32_t)wire_load(raw + 40, 4),
        .generation = wire_load(raw + 48, 8),
        .segment_bytes = wire_load(raw + 56, 8),
    };
    memcpy(header.identity.cluster, raw + 16, 16);
    if (header.segment_bytes < WAL_SEGMENT_BYTES_MIN ||
        header.segment_bytes > WAL_SEGMENT_BYTES_MAX || header.segment_bytes % WAL_BLOCK_BYTES != 0)
        return -SKEIN_ECORRUPT;
    *out_header = header;
    return 0;
}

bool
wal_state_equal(const struct wal_state *a, const struct wal_state *b)
{
    return a->hard_state.term == b->hard_state.term && a->hard_state.vote == b->hard_state.vote &&
           a->hard_state.commit == b->hard_state.commit && a->start_index == b->start_index &&
           a->start_term == b->start_term;
}
