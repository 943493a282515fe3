/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/outbox/format.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/hash/hash_slot.h"

#define MESSAGE_VERSION 1u
#define MESSAGE_FIXED_BYTES (3u + 2 * OUTBOX_ID_BYTES + 3 * 2 + 2 * 8 + 5 * 2)
#define CRC16_POLYNOMIAL 0x11021u

/* ---- keys ---- */

enum outbox_area
outbox_area_of(struct bytes key)
{
    bool has_area = outbox_is_row(key) && key.count > OUTBOX_PREFIX_BYTES;
    return has_area ? key.data[OUTBOX_PREFIX_BYTES] : 0;
}

bool
outbox_area_has_messages(enum outbox_area area)
{
    return area == OUTBOX_TO_KEY || area == OUTBOX_OWN || area == OUTBOX_OUTSIDE ||
           area == OUTBOX_LATER || area == OUTBOX_FAILED;
}

size_t
outbox_routing_key(const void *key, size_t count, const void **out_key)
{
    skein_assert(outbox_is_row(bytes_borrow(key, count)));
    *out_key = (const uint8_t *)key + count - OUTBOX_TOKEN_BYTES;
    return outbox_area_of(bytes_borrow(key, count)) == OUTBOX_CLOCK ? 0 : OUTBOX_TOKEN_BYTES;
}

void
outbox_put_area(struct wire_writer *out, enum outbox_area area)
{
    wire_put_raw(out, OUTBOX_PREFIX, OUTBOX_PREFIX_BYTES);
    wire_put_u8(out, (uint8_t)area);
}

void
outbox_put_number(struct wire_writer *out, uint64_t number, size_t bytes)
{
    wire_store(wire_put_space(out, bytes), __builtin_bswap64(number) >> (64 - 8 * bytes), bytes);
}

void
outbox_put_id(struct wire_writer *out, struct outbox_id id)
{
    outbox_put_number(out, id.number, 8);
    outbox_put_number(out, id.lineage, 8);
}

/* The CRC-16 of two bytes is their product with x^16, so dividing by x sixteen times inverts it.
 * Two bytes cannot hold a {tag}. */
void
outbox_put_token(struct wire_writer *out, uint16_t slot)
{
    uint32_t token = slot;
    for (unsigned i = 0; i < 16; i++)
        token = (token ^ ((token & 1) * CRC16_POLYNOMIAL)) >> 1;
    outbox_put_number(out, token, OUTBOX_TOKEN_BYTES);
}

void
outbox_put_handler(struct wire_writer *out, struct bytes handler)
{
    outbox_put_area(out, OUTBOX_OUTSIDE);
    wire_put_u8(out, (uint8_t)handler.count);
    wire_put_raw(out, handler.data, handler.count);
}

void
outbox_put_key(struct wire_writer *out, const struct outbox_message *message)
{
    skein_assert(outbox_area_has_messages(message->area));
    if (message->area == OUTBOX_OUTSIDE) {
        outbox_put_handler(out, message->handler);
        outbox_put_number(out, message->from.count, 2);
        wire_put_raw(out, message->from.data, message->from.count);
    } else {
        outbox_put_area(out, message->area);
    }
    if (message->area == OUTBOX_TO_KEY || message->area == OUTBOX_OWN)
        outbox_put_number(out, message->to_slot, 2);
    if (message->area == OUTBOX_LATER)
        outbox_put_number(out, message->due_ms, 8);
    outbox_put_id(out, message->area == OUTBOX_FAILED ? message->id : message->position);
    outbox_put_token(out, message->slot);
}

void
outbox_put_next_queue(struct wire_writer *out, struct bytes key)
{
    skein_assert(key.count > OUTBOX_ID_BYTES + OUTBOX_TOKEN_BYTES);
    wire_put_raw(out, key.data, key.count - OUTBOX_ID_BYTES - OUTBOX_TOKEN_BYTES);
    outbox_put_id(out, (struct outbox_id){UINT64_MAX, UINT64_MAX});
}

uint16_t
outbox_to_slot_of(struct bytes key)
{
    skein_assert(key.count >= OUTBOX_PREFIX_BYTES + 3);
    return __builtin_bswap16((uint16_t)wire_load(key.data + OUTBOX_PREFIX_BYTES + 1, 2));
}

/* ---- messages ---- */

static void
put_text(struct wire_writer *out, struct bytes text)
{
    skein_assert(text.count <= UINT16_MAX);
    wire_put_u16(out, (uint16_t)text.count);
    wire_put_raw(out, text.data, text.count);
}

static struct bytes
get_text(struct wire_reader *in)
{
    size_t count = wire_get_u16(in);
    const uint8_t *data = wire_get_raw(in, count);
    return bytes_borrow(data, data ? count : 0);
}

static struct outbox_id
get_id(struct wire_reader *in)
{
    struct outbox_id id = {.number = __builtin_bswap64(wire_get_u64(in))};
    id.lineage = __builtin_bswap64(wire_get_u64(in));
    return id;
}

size_t
outbox_encoded_bytes(const struct outbox_message *message)
{
    return MESSAGE_FIXED_BYTES + message->from.count + message->handler.count +
           message->name.count + message->idempotency_key.count + message->reason.count +
           message->data.count;
}

void
outbox_encode(struct wire_writer *out, const struct outbox_message *message)
{
    wire_put_raw(out, (uint8_t[]){MESSAGE_VERSION, (uint8_t)message->area, message->holds}, 3);
    outbox_put_id(out, message->id);
    outbox_put_id(out, message->position);
    wire_put_u16(out, message->edition);
    wire_put_u16(out, message->slot);
    wire_put_u16(out, message->to_slot);
    wire_put_u64(out, message->sent_ms);
    wire_put_u64(out, message->due_ms);
    put_text(out, message->from);
    put_text(out, message->handler);
    put_text(out, message->name);
    put_text(out, message->idempotency_key);
    put_text(out, message->reason);
    wire_put_raw(out, message->data.data, message->data.count);
}

bool
outbox_decode(struct bytes value, struct outbox_message *out_message)
{
    struct wire_reader in = wire_reader_of(value.data, value.count);
    uint8_t version = wire_get_u8(&in);
    out_message->area = wire_get_u8(&in);
    out_message->holds = wire_get_u8(&in) != 0;
    out_message->id = get_id(&in);
    out_message->position = get_id(&in);
    out_message->edition = wire_get_u16(&in);
    out_message->slot = wire_get_u16(&in);
    out_message->to_slot = wire_get_u16(&in);
    out_message->sent_ms = wire_get_u64(&in);
    out_message->due_ms = wire_get_u64(&in);
    out_message->from = get_text(&in);
    out_message->handler = get_text(&in);
    out_message->name = get_text(&in);
    out_message->idempotency_key = get_text(&in);
    out_message->reason = get_text(&in);
    out_message->data = bytes_borrow(in.at, wire_left(&in));
    return !in.failed && version == MESSAGE_VERSION &&
           outbox_area_has_messages(out_message->area) && out_message->slot < HASH_SLOT_COUNT &&
           out_message->to_slot < HASH_SLOT_COUNT && out_message->handler.count <= UINT8_MAX;
}

/* ---- ids ---- */

const char *
outbox_id_format(struct outbox_id id, char out[OUTBOX_ID_TEXT_BYTES])
{
    snprintf(out, OUTBOX_ID_TEXT_BYTES, "%016" PRIx64 "%016" PRIx64, id.lineage, id.number);
    return out;
}

bool
outbox_id_parse(const char *text, struct outbox_id *out_id)
{
    static const char digits[] = "0123456789abcdef";
    uint64_t halves[2] = {0};
    if (strlen(text) != OUTBOX_ID_TEXT_BYTES - 1 || text[strspn(text, digits)] != '\0')
        return false;
    for (size_t i = 0; text[i]; i++)
        halves[i / 16] = halves[i / 16] << 4 | (uint64_t)(strchr(digits, text[i]) - digits);
    *out_id = (struct outbox_id){.lineage = halves[0], .number = halves[1]};
    return true;
}
