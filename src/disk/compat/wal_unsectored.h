/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_COMPAT_WAL_UNSECTORED_H
#define DISK_COMPAT_WAL_UNSECTORED_H

#include "disk/wal/wal_block.h"

/*
 * The log's formats 1 to 3, which have one checksum for an entire block. Only builds before 0.1.0
 * wrote them, but every release has read them. The functions of wal_block.h call these functions
 * for such blocks. Only tests still write these formats.
 */

/* The size of a carry in formats 1 and 2, which has one Raft group and omits its last entry. */
#define WAL_CARRY_OLD_BYTES 88u

void wal_unsectored_seal(uint8_t raw[WAL_BLOCK_BYTES], const struct wal_block *block);
struct wal_judged wal_unsectored_judge(const uint8_t raw[WAL_BLOCK_BYTES], struct wal_position at,
                                       uint64_t generation);
/* wal_unsectored_payload - like wal_block_payload. It converts a carry to the current format. */
size_t wal_unsectored_payload(const uint8_t raw[WAL_BLOCK_BYTES], const struct wal_block *block,
                              uint8_t to[WAL_BLOCK_BYTES]);

/* ---- what all formats share (wal_block.c) ---- */

/* The offset of wal_summary.alone, which is stored in the block's head, apart from the rest of the
 * summary. */
#define WAL_ALONE_AT 44

/* wal_head_encode - write the head of @block to @raw, and zero all bytes after the payload. */
void wal_head_encode(uint8_t raw[WAL_BLOCK_BYTES], const struct wal_block *block);
void wal_head_decode(const uint8_t *raw, struct wal_block *block);
void wal_summary_encode(uint8_t to[WAL_SUMMARY_BYTES], const struct wal_summary *summary);
struct wal_summary wal_summary_decode(const uint8_t from[WAL_SUMMARY_BYTES]);
/* wal_block_fault - why the block makes no sense at @at in this generation, or NULL. */
const char *wal_block_fault(const uint8_t *raw, const struct wal_block *block,
                            struct wal_position at, uint64_t generation, size_t payload_bytes_max);

#endif
