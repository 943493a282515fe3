/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_FEED_FORMAT_H
#define REPLICA_FEED_FORMAT_H

#include "base/wire.h"
#include "resp/arg.h"

/*
 * A feed holds what the latest commands of a Raft group have caused, under positions that mean the
 * same on all its replicas (docs/design/services.md). Its *owner* is the store or a service, and
 * gives the records their meaning.
 *
 *   position  u32 generation | u64 index
 *   record    u8 kind | u8 database | u32 bytes of name | u32 bytes of text | name | text
 */

/* The name of such a record is the position of those that follow. The owner has the other kinds. */
#define FEED_ENTRY 0
#define FEED_RECORD_HEAD_BYTES 10u

struct feed_record {
    uint8_t kind, db;
    struct kv_arg name, text;
};

/* Positions are ordered by generation first. The generation distinguishes the entries that the
 * child of a split has copied from its own, and it rises when a recovery truncates the log. */
struct feed_position {
    uint32_t generation;
    uint64_t index;
};
#define FEED_POSITION_BYTES 12u
/* The generation of an unknown position; it sorts after all records. */
#define FEED_UNKNOWN UINT32_MAX

static inline bool
feed_precedes(struct feed_position a, struct feed_position b)
{
    return a.generation != b.generation ? a.generation < b.generation : a.index < b.index;
}

static inline void
feed_store_position(uint8_t *to, struct feed_position position)
{
    wire_store(to, position.generation, 4);
    wire_store(to + 4, position.index, 8);
}

static inline void
feed_put_position(struct wire_writer *out, struct feed_position position)
{
    feed_store_position(wire_put_space(out, FEED_POSITION_BYTES), position);
}

static inline struct feed_position
feed_get_position(struct wire_reader *in)
{
    uint32_t generation = wire_get_u32(in);
    return (struct feed_position){generation, wire_get_u64(in)};
}

/* feed_next_record - read the next record. Returns false at the end of @in, or if the record is
 * malformed. A FEED_ENTRY sets @position. */
static inline bool
feed_next_record(struct wire_reader *in, struct feed_record *out, struct feed_position *position)
{
    if (wire_left(in) == 0)
        return false;
    out->kind = wire_get_u8(in);
    out->db = wire_get_u8(in);
    out->name.count = wire_get_u32(in);
    out->text.count = wire_get_u32(in);
    out->name.data = wire_get_raw(in, out->name.count);
    out->text.data = wire_get_raw(in, out->text.count);
    if (!in->failed && out->kind == FEED_ENTRY) {
        struct wire_reader name = wire_reader_of(out->name.data, out->name.count);
        *position = feed_get_position(&name);
    }
    return !in->failed;
}

#endif
