/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ENTRY_H
#define REPLICA_ENTRY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "replica/machine.h"
#include "replica/order.h"

/*
 * What a normal log entry of a replica holds: commands that were proposed together.
 *
 *   u64 log time in ms | u32 count | count x ( u32 bytes | command )
 *
 * The highest bit of bytes: the command is one in a session (replica/session/sessions.h).
 * Little-endian; an entry without any byte is a new leader's no-op.
 * docs/design/replication.md.
 *
 * From log edition 7 on, the numbers of its commands that have one follow (replica/outcome.h), in
 * the order of the commands and up to the entry's end:
 *
 *   u32 ordinal | u64 origin | u64 number
 *
 * The highest bit of count: the entry is no commands but a word to the replicas themselves, of the
 * kind that the other bits say. There is one: the edition from here on (replica/edition.h).
 *
 *   u64 log time in ms | u32 2^31 + 1 | u16 log | u16 machine
 */

#define ENTRY_HEADER_BYTES 12u
#define ENTRY_COMMAND_HEADER_BYTES 4u
#define ENTRY_NUMBER_BYTES 20u
#define ENTRY_IN_SESSION (UINT32_C(1) << 31)
/* Commands are put into one entry up to here; a single larger one gets an entry of its own. */
#define ENTRY_BYTES_MAX (1u << 20)

/* An entry under construction: its size is known before, so that its buffer is allocated once. */
struct entry_writer {
    struct skein_bytes_buf *buf;
    size_t count;
};

void entry_begin(struct entry_writer *writer, size_t total_bytes, uint64_t time_ms, uint32_t count);
void entry_add(struct entry_writer *writer, struct bytes command, bool in_session);
/* entry_add_number - after all commands. It adds nothing if @stamp has no number. */
void entry_add_number(struct entry_writer *writer, uint32_t ordinal,
                      const struct order_stamp *stamp);
/* entry_command_bytes - what a command of @bytes with @stamp adds to an entry. */
static inline size_t
entry_command_bytes(size_t bytes, const struct order_stamp *stamp)
{
    return ENTRY_COMMAND_HEADER_BYTES + bytes + (stamp->number ? ENTRY_NUMBER_BYTES : 0);
}
/* entry_end - **Ownership**: the caller's reference. */
struct bytes entry_end(struct entry_writer *writer);

struct entry_reader {
    struct bytes data;
    size_t at;
    uint32_t left;
    uint64_t time_ms;
    size_t number_at;
};

/* entry_open - **Returns** 0; -SKEIN_EPROTO: the bytes are no entry (all of them are checked here,
 * so that an entry is applied atomically, the same on every member). */
int entry_open(struct entry_reader *reader, struct bytes data) SKEIN_MUST_CHECK;
/* entry_next - the next command: a view without a reference of its own, in @data's buffer.
 * @reader->left > 0. */
struct bytes entry_next(struct entry_reader *reader, bool *out_in_session);
/* entry_next_number - the origin and the number of command @ordinal, or zeros. Call it for every
 * command in turn, or for none. */
static inline struct order_stamp
entry_next_number(struct entry_reader *reader, uint32_t ordinal)
{
    const uint8_t *at = reader->data.data + reader->number_at;
    if (reader->number_at == reader->data.count || wire_load(at, 4) != ordinal)
        return (struct order_stamp){0};
    reader->number_at += ENTRY_NUMBER_BYTES;
    return (struct order_stamp){.origin = wire_load(at + 4, 8), .number = wire_load(at + 12, 8)};
}
/* entry_is_word - no commands; what it is, entry_edition says, or nobody here. */
bool entry_is_word(struct bytes data);
/* entry_of_edition - **Ownership**: the caller's reference. */
struct bytes entry_of_edition(struct replica_edition edition, uint64_t time_ms);
/* entry_edition - -SKEIN_EPROTO: @data is another word, or none. */
int entry_edition(struct bytes data, struct replica_edition *out_edition) SKEIN_MUST_CHECK;
/* entry_time_ms - the log time of @data, 0 when it is too short to have one. */
uint64_t entry_time_ms(struct bytes data);

#endif
