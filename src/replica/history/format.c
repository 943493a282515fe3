/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/history/format.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash/crc32c.h"
#include "base/text/hex.h"
#include "replica/history/packing.h"
#include "skein/file.h"

#define MAGIC "SKHI"
#define VERSION 1
/* Above the largest entry, so that a reader can bound its memory. */
#define BODY_BYTES_MAX (UINT64_C(256) << 20)

static const char *const suffixes[HISTORY_FILE_KIND_COUNT] = {"log", "base", "first", "lent"};

int
history_chain_compare(const struct history_chain *a, const struct history_chain *b)
{
    if (a->partition != b->partition)
        return a->partition < b->partition ? -1 : 1;
    return memcmp(a->lineage, b->lineage, sizeof a->lineage);
}

const char *
history_lineage_format(const uint8_t lineage[HISTORY_LINEAGE_BYTES],
                       char out[HISTORY_LINEAGE_TEXT_BYTES])
{
    for (size_t i = 0; i < HISTORY_LINEAGE_BYTES; i++) {
        out[2 * i] = "0123456789abcdef"[lineage[i] >> 4];
        out[2 * i + 1] = "0123456789abcdef"[lineage[i] & 15];
    }
    out[HISTORY_LINEAGE_TEXT_BYTES - 1] = '\0';
    return out;
}

bool
history_lineage_parse(const char *text, uint8_t out_lineage[HISTORY_LINEAGE_BYTES])
{
    for (size_t i = 0; i < HISTORY_LINEAGE_BYTES; i++) {
        int high = hex_digit(text[2 * i]), low = high < 0 ? -1 : hex_digit(text[2 * i + 1]);
        if (low < 0)
            return false;
        out_lineage[i] = (uint8_t)(high << 4 | low);
    }
    return true;
}

/* ---- blocks ---- */

void
history_block_encode(uint8_t head[HISTORY_HEAD_BYTES], const struct history_block *block)
{
    memcpy(head + 4, MAGIC, sizeof MAGIC - 1);
    wire_store(head + 8, VERSION, 2);
    head[10] = (uint8_t)block->kind;
    head[11] = block->is_packed;
    wire_store(head + 12, block->chain.partition, 4);
    memcpy(head + 16, block->chain.lineage, HISTORY_LINEAGE_BYTES);
    wire_store(head + 32, block->index, 8);
    wire_store(head + 40, block->time_ms, 8);
    wire_store(head + 48, block->since_ms, 8);
    wire_store(head + 56, block->body_bytes, 8);
    wire_store(head + 64, block->count, 4);
    wire_store(head + 68, block->body_crc, 4);
    wire_store(head, crc32c(0, head + 4, HISTORY_HEAD_BYTES - 4), 4);
}

int
history_block_decode(const uint8_t head[HISTORY_HEAD_BYTES], struct history_block *out_block)
{
    if (memcmp(head + 4, MAGIC, sizeof MAGIC - 1) != 0 ||
        wire_load(head, 4) != crc32c(0, head + 4, HISTORY_HEAD_BYTES - 4))
        return -SKEIN_ECORRUPT;
    uint8_t kind = head[10];
    if (wire_load(head + 8, 2) != VERSION || kind < HISTORY_ENTRIES || kind > HISTORY_PIECE_END ||
        head[11] > (kind == HISTORY_ENTRIES))
        return -SKEIN_EFORMAT;
    struct history_block block = {.kind = (enum history_kind)kind,
                                  .chain.partition = (uint32_t)wire_load(head + 12, 4),
                                  .index = wire_load(head + 32, 8),
                                  .time_ms = wire_load(head + 40, 8),
                                  .since_ms = wire_load(head + 48, 8),
                                  .body_bytes = wire_load(head + 56, 8),
                                  .count = (uint32_t)wire_load(head + 64, 4),
                                  .body_crc = (uint32_t)wire_load(head + 68, 4),
                                  .is_packed = head[11]};
    memcpy(block.chain.lineage, head + 16, HISTORY_LINEAGE_BYTES);
    if (block.body_bytes > (kind == HISTORY_BASE ? INT64_MAX / 2 : BODY_BYTES_MAX) ||
        block.index > INT64_MAX || (kind == HISTORY_BASE && block.count > block.body_bytes) ||
        (kind == HISTORY_ENTRIES && (block.index == 0 || block.count == 0)))
        return -SKEIN_ECORRUPT;
    *out_block = block;
    return 0;
}

struct bytes
history_next_entry(struct wire_reader *body)
{
    size_t count = wire_get_u32(body);
    const uint8_t *data = wire_get_raw(body, count);
    return bytes_borrow(data, data ? count : 0);
}

static bool
has_entries(struct bytes body, uint32_t count)
{
    struct wire_reader in = wire_reader_of(body.data, body.count);
    for (uint32_t i = 0; i < count && !in.failed; i++)
        (void)history_next_entry(&in);
    return wire_done(&in);
}

int
history_open_body(const struct history_block *block, struct bytes stored, struct bytes *out_body)
{
    skein_assert(stored.count == block->body_bytes);
    *out_body = (struct bytes){0};
    if (crc32c(0, stored.data, stored.count) != block->body_crc)
        return -SKEIN_ECORRUPT;
    int rc = 0;
    if (block->is_packed)
        rc = packing_unpack(stored, out_body);
    else
        *out_body = bytes_ref(stored);
    if (rc == 0 && block->kind == HISTORY_ENTRIES && !has_entries(*out_body, block->count)) {
        bytes_unref(out_body);
        rc = -SKEIN_ECORRUPT;
    }
    return rc;
}

static int
read_exactly(int handle, uint8_t *data, size_t count, uint64_t offset)
{
    for (size_t at = 0; at < count;) {
        ssize_t got = skein_file_pread(handle, data + at, count - at, offset + at);
        if (got <= 0)
            return got < 0 ? (int)got : -SKEIN_EEOF;
        at += (size_t)got;
    }
    return 0;
}

int
history_read_head(int handle, uint64_t offset, struct history_block *out_block)
{
    uint8_t head[HISTORY_HEAD_BYTES];
    int rc = read_exactly(handle, head, sizeof head, offset);
    return rc < 0 ? rc : history_block_decode(head, out_block);
}

int
history_read_body(int handle, uint64_t offset, const struct history_block *block,
                  struct bytes *out_body)
{
    skein_assert(block->kind != HISTORY_BASE);
    struct skein_bytes_buf *buf = bytes_try_new(block->body_bytes + 1);
    if (!buf)
        return -SKEIN_ENOMEM;
    struct bytes stored = bytes_of(buf, block->body_bytes);
    int rc = read_exactly(handle, buf->data, block->body_bytes, offset + HISTORY_HEAD_BYTES);
    if (rc == 0)
        rc = history_open_body(block, stored, out_body);
    bytes_unref(&stored);
    return rc;
}

/* ---- names ---- */

const char *
history_name_format(const struct history_name *name, char out[HISTORY_NAME_BYTES])
{
    char lineage[HISTORY_LINEAGE_TEXT_BYTES];
    snprintf(out, HISTORY_NAME_BYTES, "%010" PRIu32 "-%s-%020" PRIu64 "-%" PRIu64 "-%" PRIu64 ".%s",
             name->chain.partition, history_lineage_format(name->chain.lineage, lineage),
             name->index, name->time_ms, name->run, suffixes[name->kind]);
    return out;
}

bool
history_name_parse(const char *text, struct history_name *out_name)
{
    char *at, again[HISTORY_NAME_BYTES];
    struct history_name name = {.chain.partition = (uint32_t)strtoul(text, &at, 10)};
    uint64_t *const numbers[] = {&name.index, &name.time_ms, &name.run};
    if (*at != '-' || !history_lineage_parse(at + 1, name.chain.lineage))
        return false;
    at += HISTORY_LINEAGE_TEXT_BYTES;
    for (size_t i = 0; i < BASE_COUNT_OF(numbers) && *at == '-'; i++)
        *numbers[i] = strtoull(at + 1, &at, 10);
    for (size_t kind = 0; *at == '.' && kind < HISTORY_FILE_KIND_COUNT; kind++)
        if (strcmp(at + 1, suffixes[kind]) == 0)
            name.kind = (enum history_file_kind)kind;
    *out_name = name;
    return strcmp(history_name_format(&name, again), text) == 0;
}

char *
history_path(const char *dir, const char *name)
{
    size_t bytes = strlen(dir) + strlen(name) + 2;
    char *path = mem_alloc(bytes);
    snprintf(path, bytes, "%s/%s", dir, name);
    return path;
}

char *
history_name_path(const char *dir, const struct history_name *name)
{
    char text[HISTORY_NAME_BYTES];
    return history_path(dir, history_name_format(name, text));
}
