/* SPDX-License-Identifier: Apache-2.0 */
/* The checkpoints of several groups in one file (docs/design/recovery.md). */
#include <stdio.h>
#include <string.h>

#include "base/hash/crc32c.h"
#include "base/mem.h"
#include "base/wire.h"
#include "disk/checkpoint/checkpoint_block.h"
#include "disk/explain.h"
#include "skein/error.h"
#include "disk/foreign.h"
#include "skein/file.h"

/* etcd's clients store a backup with a SHA-256 behind it. The blocks have checksums of their own.
 */
#define DIGEST_TRAILER_BYTES 32
#define SET_VERSION 1u
#define SET_SIZES_AT 32u
_Static_assert(SET_SIZES_AT + 8u * CHECKPOINT_SET_MAX <= CHECKPOINT_SET_HEAD_BYTES, "all fit");
_Static_assert(CHECKPOINT_SET_HEAD_BYTES == CHECKPOINT_UNIT_BYTES, "parts are aligned");

static const char set_magic[8] = {'S', 'K', 'E', 'I', 'N', 'S', 'E', 'T'};

void
checkpoint_set_head(uint8_t head[CHECKPOINT_SET_HEAD_BYTES], const uint64_t *sizes, uint32_t count)
{
    skein_assert(count >= 1 && count <= CHECKPOINT_SET_MAX);
    memset(head, 0, CHECKPOINT_SET_HEAD_BYTES);
    memcpy(head + 4, set_magic, sizeof set_magic);
    wire_store(head + 12, SET_VERSION, 4);
    wire_store(head + 16, count, 4);
    for (uint32_t i = 0; i < count; i++)
        wire_store(head + SET_SIZES_AT + 8 * i, sizes[i], 8);
    wire_store(head, crc32c(0, head + 4, CHECKPOINT_SET_HEAD_BYTES - 4), 4);
}

/* Checks that the parts' sizes add up to a file of exactly @file_bytes. */
static bool
lay_out(const uint8_t *head, uint64_t file_bytes, struct checkpoint_set *set)
{
    uint64_t at = CHECKPOINT_SET_HEAD_BYTES;
    for (uint32_t i = 0; i < set->count; i++) {
        uint64_t bytes = wire_load(head + SET_SIZES_AT + 8 * i, 8);
        if (bytes == 0 || bytes % CHECKPOINT_UNIT_BYTES != 0 || at > file_bytes ||
            bytes > file_bytes - at)
            return false;
        set->parts[i] = (struct checkpoint_part){at, at + bytes};
        at += bytes;
    }
    return at == file_bytes;
}

static int
decode(const uint8_t *head, uint64_t file_bytes, const char *path, struct checkpoint_set *set,
       char out_why[512])
{
    uint32_t version = (uint32_t)wire_load(head + 12, 4);
    bool intact = wire_load(head, 4) == crc32c(0, head + 4, CHECKPOINT_SET_HEAD_BYTES - 4);
    set->count = (uint32_t)wire_load(head + 16, 4);
    if (intact && version != SET_VERSION) {
        snprintf(out_why, 512,
                 "%.300s has format version %u, this program reads %u: use a newer one", path,
                 version, SET_VERSION);
        return -SKEIN_EFORMAT;
    }
    if (intact && set->count >= 1 && set->count <= CHECKPOINT_SET_MAX &&
        lay_out(head, file_bytes, set))
        return 0;
    snprintf(out_why, 512, "%.300s is damaged at byte 0: %s", path,
             intact ? "the sizes of the parts do not add up to the size of the file"
                    : "the head's checksum does not match");
    return -SKEIN_ECORRUPT;
}

int
checkpoint_set_open(const char *path, struct checkpoint_set *out_set, char out_why[512])
{
    struct checkpoint_set set = {.count = 1};
    uint64_t file_bytes = 0;
    const char *kind;
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    if (handle < 0)
        return disk_explain(handle, "cannot open the checkpoint", path, out_why);
    uint8_t *head = mem_zalloc(CHECKPOINT_SET_HEAD_BYTES);
    int rc = skein_file_size(handle, &file_bytes);
    ssize_t got = rc < 0 ? rc : skein_file_pread(handle, head, CHECKPOINT_SET_HEAD_BYTES, 0);
    if (got < 0)
        rc = disk_explain((int)got, "cannot read the checkpoint", path, out_why);
    else if (memcmp(head + 4, set_magic, sizeof set_magic) == 0)
        rc = decode(head, file_bytes, path, &set, out_why);
    else if ((kind = foreign_file_kind(head, (size_t)got))) {
        snprintf(out_why, 512, "%.300s: is not a Skein backup: it is %s", path, kind);
        rc = -SKEIN_EFORMAT;
    } else if (file_bytes % CHECKPOINT_UNIT_BYTES == DIGEST_TRAILER_BYTES) {
        set.parts[0].end = file_bytes - DIGEST_TRAILER_BYTES;
    }
    mem_free(head);
    (void)skein_close(handle);
    if (rc == 0)
        *out_set = set;
    return rc;
}
