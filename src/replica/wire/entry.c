/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/wire/entry.h"

#include <string.h>

#include "base/wire.h"
#include "skein/error.h"

#define ENTRY_WORD (UINT32_C(1) << 31)
#define WORD_EDITION 1u
#define EDITION_BYTES (ENTRY_HEADER_BYTES + 4u)

void
entry_begin(struct entry_writer *writer, size_t total_bytes, uint64_t time_ms, uint32_t count)
{
    skein_assert(total_bytes >= ENTRY_HEADER_BYTES);
    writer->buf = bytes_new(total_bytes);
    wire_store(writer->buf->data, time_ms, 8);
    wire_store(writer->buf->data + 8, count, 4);
    writer->count = ENTRY_HEADER_BYTES;
}

void
entry_add(struct entry_writer *writer, struct bytes command, bool in_session)
{
    skein_assert(command.count < ENTRY_IN_SESSION);
    skein_assert(writer->buf->capacity_bytes - writer->count >=
                 command.count + ENTRY_COMMAND_HEADER_BYTES);
    uint8_t *at = writer->buf->data + writer->count;
    wire_store(at, command.count | (in_session ? ENTRY_IN_SESSION : 0), 4);
    if (command.count)
        memcpy(at + ENTRY_COMMAND_HEADER_BYTES, command.data, command.count);
    writer->count += ENTRY_COMMAND_HEADER_BYTES + command.count;
}

void
entry_add_number(struct entry_writer *writer, uint32_t ordinal, const struct order_stamp *stamp)
{
    if (stamp->number == 0)
        return;
    skein_assert(writer->buf->capacity_bytes - writer->count >= ENTRY_NUMBER_BYTES);
    uint8_t *at = writer->buf->data + writer->count;
    wire_store(at, ordinal, 4);
    wire_store(at + 4, stamp->origin, 8);
    wire_store(at + 12, stamp->number, 8);
    writer->count += ENTRY_NUMBER_BYTES;
}

struct bytes
entry_end(struct entry_writer *writer)
{
    return bytes_of(writer->buf, writer->count);
}

int
entry_open(struct entry_reader *reader, struct bytes data)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    uint64_t time_ms = wire_get_u64(&in);
    uint32_t count = wire_get_u32(&in);
    for (uint32_t i = 0; i < count && !in.failed; i++)
        wire_get_raw(&in, wire_get_u32(&in) & ~ENTRY_IN_SESSION);
    size_t number_at = data.count - wire_left(&in);
    for (uint32_t least = 0; wire_left(&in) > 0 && !in.failed;) {
        uint32_t ordinal = wire_get_u32(&in);
        if (ordinal < least || ordinal >= count)
            return -SKEIN_EPROTO;
        least = ordinal + 1;
        wire_get_raw(&in, ENTRY_NUMBER_BYTES - 4);
    }
    if (!wire_done(&in))
        return -SKEIN_EPROTO;
    *reader = (struct entry_reader){.data = data,
                                    .at = ENTRY_HEADER_BYTES,
                                    .left = count,
                                    .time_ms = time_ms,
                                    .number_at = number_at};
    return 0;
}

struct bytes
entry_next(struct entry_reader *reader, bool *out_in_session)
{
    skein_assert(reader->left > 0);
    uint32_t head = (uint32_t)wire_load(reader->data.data + reader->at, 4);
    size_t count = head & ~ENTRY_IN_SESSION;
    *out_in_session = head & ENTRY_IN_SESSION;
    struct bytes command = {.buf = reader->data.buf,
                            .data = reader->data.data + reader->at + ENTRY_COMMAND_HEADER_BYTES,
                            .count = count};
    reader->at += ENTRY_COMMAND_HEADER_BYTES + count;
    reader->left--;
    return command;
}

bool
entry_is_word(struct bytes data)
{
    return data.count >= ENTRY_HEADER_BYTES && wire_load(data.data + 8, 4) & ENTRY_WORD;
}

struct bytes
entry_of_edition(struct replica_edition edition, uint64_t time_ms)
{
    uint8_t data[EDITION_BYTES];
    wire_store(data, time_ms, 8);
    wire_store(data + 8, ENTRY_WORD | WORD_EDITION, 4);
    wire_store(data + 12, edition.log, 2);
    wire_store(data + 14, edition.machine, 2);
    return bytes_copy(data, sizeof data);
}

int
entry_edition(struct bytes data, struct replica_edition *out_edition)
{
    if (data.count != EDITION_BYTES || wire_load(data.data + 8, 4) != (ENTRY_WORD | WORD_EDITION))
        return -SKEIN_EPROTO;
    struct replica_edition edition = {(uint16_t)wire_load(data.data + 12, 2),
                                      (uint16_t)wire_load(data.data + 14, 2)};
    if (edition.log == 0 || edition.machine == 0)
        return -SKEIN_EPROTO;
    *out_edition = edition;
    return 0;
}

uint64_t
entry_time_ms(struct bytes data)
{
    return data.count >= ENTRY_HEADER_BYTES ? wire_load(data.data, 8) : 0;
}
