/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/texts.h"

#include <string.h>

#include "base/hash/crc32c.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "replica/machine.h"

#define TEXT_BYTES_MAX (TEXTS_BYTES_MAX / 4)
/* Packing adds up to an eighth to a command whose texts are all new, and that must fit a message.
 */
#define COMMAND_BYTES_MAX ((size_t)32 << 20)

enum piece { PIECE_PLAIN, PIECE_TEXT, PIECE_DIGEST };

struct text {
    uint8_t digest[SHA1_BYTES];
    uint32_t checksum; /* finds a text by its contents, at a fraction of the cost of its digest */
    uint64_t used;     /* texts.use_count at its last use */
    struct bytes contents;
};

/* ---- the cache ---- */

void
texts_deinit(struct texts *texts)
{
    for (size_t i = 0; i < texts->count; i++)
        bytes_unref(&texts->list[i].contents);
    mem_free(texts->list);
    *texts = (struct texts){0};
}

static struct text *
find_digest(struct texts *texts, const uint8_t digest[SHA1_BYTES])
{
    for (size_t i = 0; i < texts->count; i++)
        if (memcmp(texts->list[i].digest, digest, SHA1_BYTES) == 0)
            return &texts->list[i];
    return NULL;
}

static struct text *
find_contents(struct texts *texts, struct bytes contents)
{
    uint32_t checksum = crc32c(0, contents.data, contents.count);
    for (size_t i = 0; i < texts->count; i++) {
        struct text *text = &texts->list[i];
        if (text->checksum == checksum && text->contents.count == contents.count &&
            memcmp(text->contents.data, contents.data, contents.count) == 0)
            return text;
    }
    return NULL;
}

static void
drop(struct texts *texts, struct text *text)
{
    skein_assert(texts->count > 0 && texts->bytes >= text->contents.count);
    texts->bytes -= text->contents.count;
    bytes_unref(&text->contents);
    *text = texts->list[--texts->count];
}

static struct text *
least_recent(struct texts *texts)
{
    struct text *oldest = texts->list;
    for (size_t i = 1; i < texts->count; i++)
        if (texts->list[i].used < oldest->used)
            oldest = &texts->list[i];
    return oldest;
}

static bool
is_worth_keeping(struct bytes text)
{
    return text.count >= TEXT_BYTES_MIN && text.count <= TEXT_BYTES_MAX;
}

void
texts_keep(struct texts *texts, const uint8_t digest[SHA1_BYTES], struct bytes text)
{
    struct text *kept = find_digest(texts, digest);
    if (kept)
        drop(texts, kept);
    if (!is_worth_keeping(text))
        return;
    while (texts->count == TEXTS_COUNT_MAX || texts->bytes + text.count > TEXTS_BYTES_MAX)
        drop(texts, least_recent(texts));
    mem_grow(&texts->list, &texts->capacity, texts->count, sizeof(*texts->list));
    kept = &texts->list[texts->count++];
    *kept = (struct text){.checksum = crc32c(0, text.data, text.count),
                          .used = ++texts->use_count,
                          .contents = bytes_copy(text.data, text.count)};
    memcpy(kept->digest, digest, SHA1_BYTES);
    texts->bytes += text.count;
}

struct bytes
texts_find(struct texts *texts, const uint8_t digest[SHA1_BYTES])
{
    struct text *text = find_digest(texts, digest);
    if (text && buggify("forward.text_evicted")) {
        drop(texts, text);
        text = NULL;
    }
    if (!text && texts->count > 0 && mutation_on(MUTATION_TEXT_MISTAKEN))
        text = texts->list;
    if (!text)
        return (struct bytes){0};
    text->used = ++texts->use_count;
    return text->contents;
}

/* ---- packing ---- */

static void
add_length(void *sum, struct bytes text)
{
    if (is_worth_keeping(text))
        *(size_t *)sum += text.count;
}

size_t
texts_measure(const struct replica_machine_ops *ops, struct bytes command)
{
    size_t bytes = 0;
    if (ops->visit_texts && command.count >= TEXT_BYTES_MIN)
        ops->visit_texts(command, add_length, &bytes);
    skein_assert(bytes <= command.count);
    return bytes;
}

struct packing {
    struct texts *texts;
    struct bytes command;
    size_t done_bytes;
    uint64_t known_from; /* the receiver is presumed to have the texts that were used since then */
    struct wire_writer *out;
};

static void
put_counted(struct wire_writer *out, const uint8_t *data, size_t count)
{
    wire_put_u32(out, (uint32_t)count);
    wire_put_raw(out, data, count);
}

static void
put_plain_until(struct packing *packing, size_t end)
{
    skein_assert(packing->done_bytes <= end && end <= packing->command.count);
    if (packing->out->count == 0)
        wire_put_u32(packing->out, (uint32_t)packing->command.count);
    wire_put_u8(packing->out, PIECE_PLAIN);
    put_counted(packing->out, packing->command.data + packing->done_bytes,
                end - packing->done_bytes);
    packing->done_bytes = end;
}

static void
put_text(void *arg, struct bytes contents)
{
    struct packing *packing = arg;
    uint8_t digest[SHA1_BYTES];
    if (!is_worth_keeping(contents))
        return;
    struct text *text = find_contents(packing->texts, contents);
    bool is_known = text && text->used >= packing->known_from;
    if (text) {
        memcpy(digest, text->digest, SHA1_BYTES);
        text->used = ++packing->texts->use_count;
    } else {
        sha1(contents.data, contents.count, digest);
        texts_keep(packing->texts, digest, contents);
    }
    put_plain_until(packing, (size_t)(contents.data - packing->command.data));
    wire_put_u8(packing->out, is_known ? PIECE_DIGEST : PIECE_TEXT);
    wire_put_raw(packing->out, digest, SHA1_BYTES);
    if (!is_known)
        put_counted(packing->out, contents.data, contents.count);
    packing->done_bytes += contents.count;
}

bool
texts_pack(struct texts *texts, const struct replica_machine_ops *ops, struct bytes command,
           size_t body_at, enum texts_form form, struct wire_writer *out)
{
    skein_assert(out->count == 0);
    /* A growing buffer may take twice the size of its contents. */
    if (command.count < body_at + TEXT_BYTES_MIN || command.count > COMMAND_BYTES_MAX ||
        !ops->visit_texts || form >= TEXTS_UNPACKED || !spare_allows(2 * command.count))
        return false;
    struct packing packing = {texts, command, .out = out};
    if (form == TEXTS_ONCE)
        packing.known_from = texts->use_count + 1;
    ops->visit_texts(bytes_borrow(command.data + body_at, command.count - body_at), put_text,
                     &packing);
    if (out->count == 0)
        return false;
    put_plain_until(&packing, command.count);
    return true;
}

/* ---- unpacking ---- */

/* A missing text fails @in, as malformed bytes do. */
static struct bytes
take_piece(struct texts *texts, struct wire_reader *in)
{
    struct bytes piece = {0};
    uint8_t kind = wire_get_u8(in);
    const uint8_t *digest = kind == PIECE_PLAIN ? NULL : wire_get_raw(in, SHA1_BYTES);
    in->failed |= kind > PIECE_DIGEST;
    if (in->failed)
        return piece;
    if (kind == PIECE_DIGEST) {
        piece = texts_find(texts, digest);
        in->failed = piece.count == 0;
        return piece;
    }
    piece.count = wire_get_u32(in);
    piece.data = wire_get_raw(in, piece.count);
    if (kind == PIECE_TEXT && !in->failed)
        texts_keep(texts, digest, piece);
    return piece;
}

bool
texts_unpack(struct texts *texts, struct bytes packed, struct bytes *out_command)
{
    struct wire_reader in = wire_reader_of(packed.data, packed.count);
    size_t total = wire_get_u32(&in), at = 0;
    if (total == 0 || total > COMMAND_BYTES_MAX || !spare_allows(total))
        return false;
    struct skein_bytes_buf *buf = bytes_try_new(total);
    while (buf && !in.failed && wire_left(&in) > 0) {
        struct bytes piece = take_piece(texts, &in);
        in.failed |= piece.count > total - at;
        if (!in.failed && piece.count > 0)
            memcpy(buf->data + at, piece.data, piece.count);
        at += piece.count;
    }
    if (in.failed || at != total) {
        mem_free(buf);
        return false;
    }
    *out_command = bytes_of(buf, total);
    return true;
}
