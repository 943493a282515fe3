/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_CHECKPOINT_BLOCK_H
#define DISK_CHECKPOINT_BLOCK_H

#include <stdbool.h>

#include "disk/checkpoint/checkpoint.h"

/*
 * The pieces of a checkpoint file, pure (docs/design/formats.md).
 *
 *   header 4 KiB | block | block | ... | footer 4 KiB
 *
 * Every block but the last fills 64 KiB; the last is padded with zeros to 4 KiB. Each block is
 * numbered, and the header's checksum seeds its own, so a misplaced block is detected.
 */

#define CHECKPOINT_UNIT_BYTES 4096u
#define CHECKPOINT_BLOCK_BYTES 65536u
/* What a receiver may have taken and not yet written. */
#define CHECKPOINT_UNWRITTEN_BYTES_MAX (32u * CHECKPOINT_BLOCK_BYTES)
#define CHECKPOINT_BLOCK_HEAD_BYTES 16u
#define CHECKPOINT_CONTENT_BYTES (CHECKPOINT_BLOCK_BYTES - CHECKPOINT_BLOCK_HEAD_BYTES)
/* A file is written in the oldest format that can express it, so that older releases can read
 * it. */
#define CHECKPOINT_FORMAT_VERSION 4u /* only for a note of more than 1,024 bytes */
#define CHECKPOINT_FORMAT_VERSION_EDITION 3u
#define CHECKPOINT_FORMAT_VERSION_ROLES 2u
#define CHECKPOINT_FORMAT_VERSION_PLAIN 1u

void checkpoint_header_encode(uint8_t unit[CHECKPOINT_UNIT_BYTES],
                              const struct checkpoint_info *info);
/* checkpoint_header_decode - @out_seed: what the blocks' checksums begin with; @out_version: set
 * unless ECORRUPT.
 * **Returns** 0, -SKEIN_ECORRUPT, -SKEIN_EFORMAT. */
int checkpoint_header_decode(const uint8_t unit[CHECKPOINT_UNIT_BYTES],
                             struct checkpoint_info *out_info, uint32_t *out_seed,
                             uint32_t *out_version) SKEIN_MUST_CHECK;
uint32_t checkpoint_header_seed(const uint8_t unit[CHECKPOINT_UNIT_BYTES]);

/* checkpoint_block_seal - complete a block with @count bytes of content. **Returns** its size. */
size_t checkpoint_block_seal(uint8_t raw[CHECKPOINT_BLOCK_BYTES], uint32_t seed, uint64_t number,
                             size_t count);

/* The running state of reading or writing blocks. Initially only `seed` is set. */
struct checkpoint_scan {
    uint32_t seed;
    uint64_t next_number;
    uint64_t content_bytes;
    uint32_t chain;  /* a running checksum over the blocks' checksums */
    bool last_block; /* a short block was seen, so only the footer may follow */
    bool ended;      /* a valid footer has been read */
};

/* checkpoint_scan_block - verify the block or footer at @raw, where @left bytes of the file remain.
 * @out_bytes is its size on disk, and @out_count that of its content (0 for the footer).
 * **Returns** 0; -SKEIN_ECORRUPT with @out_reason. */
int checkpoint_scan_block(struct checkpoint_scan *scan, const uint8_t *raw, size_t left,
                          size_t *out_bytes, size_t *out_count,
                          const char **out_reason) SKEIN_MUST_CHECK;

void checkpoint_footer_encode(uint8_t unit[CHECKPOINT_UNIT_BYTES],
                              const struct checkpoint_scan *scan);
/* checkpoint_footer_decode - read the checksum chain from the footer. **Returns** 0,
 * -SKEIN_ECORRUPT. */
int checkpoint_footer_decode(const uint8_t unit[CHECKPOINT_UNIT_BYTES], uint32_t seed,
                             uint32_t *out_chain) SKEIN_MUST_CHECK;
/* checkpoint_block_bytes - a block's size on disk, from its first 8 bytes; 0 if they are
 * invalid. */
size_t checkpoint_block_bytes(const uint8_t *raw);
/* checkpoint_chain - the chain with one more block's checksum. */
uint32_t checkpoint_chain(uint32_t chain, const uint8_t *raw);

/* ---- checkpoint_dir.c ---- */
#define CHECKPOINT_PATH_BYTES 512u
/* checkpoint_part_path - the path of @identity's partial file. **Returns** 0 or -ENAMETOOLONG. */
int checkpoint_part_path(const char *dir, const struct checkpoint_identity *identity,
                         char out_path[CHECKPOINT_PATH_BYTES]) SKEIN_MUST_CHECK;
/* checkpoint_remove_parts - delete all partial files except @kept_path. */
int checkpoint_remove_parts(const char *dir, const char *kept_path) SKEIN_MUST_CHECK;
/* checkpoint_spare_path - where an outdated file waits to be overwritten by the next one. */
void checkpoint_spare_path(const char *dir, char out_path[CHECKPOINT_PATH_BYTES]);

#endif
