/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_OUTBOX_FORMAT_H
#define REPLICA_OUTBOX_FORMAT_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * The rows in which a service's table keeps its messages (docs/design/outbox.md). Each key is
 * OUTBOX_PREFIX, an area, the parts below, and a token. The token is two bytes whose hash slot is
 * the row's, and serves as its routing key. Numbers in keys are big-endian.
 *
 *   area     parts of the key                                   value
 *   TO_KEY   u16 to_slot | position                             a message
 *   OWN      u16 to_slot | position                             a message
 *   OUTSIDE  u8 count | handler | u16 count | from | position   a message
 *   LATER    u64 due_ms | position                              a message
 *   FAILED   id                                                 a message
 *   NAME     u16 count | from | name                            the key of a message's row
 *   SLOT                                                        struct outbox_slot, as five u64
 *   MARK     u64 the sender's lineage                           (u16 first | u16 end | u64 number)*
 *   CLOCK    u64 lineage, and no token                          u64 number | u8 pressure
 *
 * An id and a position are u64 number | u64 lineage. A message is:
 *
 *   u8 1 | u8 area | u8 holds | id | position | u16 edition | u16 slot | u16 to_slot |
 *   u64 sent_ms | u64 due_ms | from | handler | name | idempotency key | reason | data
 *
 * The five texts have their length as a u16 before them, and the data runs to the end.
 */

#define OUTBOX_PREFIX "\xff\xfeoutbox"
#define OUTBOX_PREFIX_BYTES 8u
#define OUTBOX_TOKEN_BYTES 2u
#define OUTBOX_ID_BYTES 16u
#define OUTBOX_ID_TEXT_BYTES (2 * OUTBOX_ID_BYTES + 1)
#define OUTBOX_REASON_BYTES_MAX 256u

/* These numbers are stored. */
enum outbox_area {
    OUTBOX_CLOCK = 'c',
    OUTBOX_FAILED = 'f',
    OUTBOX_OUTSIDE = 'h',
    OUTBOX_TO_KEY = 'k', /* commands for another hash slot */
    OUTBOX_MARK = 'm',
    OUTBOX_NAME = 'n',
    OUTBOX_OWN = 'o', /* commands for the slot that they belong to */
    OUTBOX_SLOT = 's',
    OUTBOX_LATER = 't'
};

/* A number that a Raft group has given out. The lineage is that group's skein_command_cluster_id.
 */
struct outbox_id {
    uint64_t number, lineage;
};

/* The views point into the value that the message was decoded from. */
struct outbox_message {
    enum outbox_area area;
    /* In FAILED: the message holds up its key's export. In OUTSIDE: the row only keeps the place of
     * such a message, and has no data. */
    bool holds;
    struct outbox_id id;       /* it never changes, and a handler's result inherits it */
    struct outbox_id position; /* the place in its queue */
    uint16_t edition;          /* that its receiver needs */
    uint16_t slot;             /* that it belongs to: that of `from`, or of a refusing receiver */
    uint16_t to_slot;          /* of a command */
    uint64_t sent_ms, due_ms;
    struct bytes from, handler, name, idempotency_key, reason, data;
};

/* What one hash slot has. The row exists only while the slot has messages. */
struct outbox_slot {
    uint64_t last_number;
    uint64_t waiting_count, later_count, failed_count;
    uint64_t bytes;
};

/* outbox_is_row - whether @key, of a machine that sends messages, is one of these rows. */
static inline bool
outbox_is_row(struct bytes key)
{
    return key.count >= OUTBOX_PREFIX_BYTES && key.data[0] == 0xff &&
           memcmp(key.data, OUTBOX_PREFIX, OUTBOX_PREFIX_BYTES) == 0;
}

/* outbox_area_of - the area of any @key, or 0 if it is no row of the outbox. */
enum outbox_area outbox_area_of(struct bytes key);
/* outbox_area_has_messages - whether the values of @area are messages. */
bool outbox_area_has_messages(enum outbox_area area);
/* outbox_routing_key - the routing_key of such a row. It is empty for a CLOCK. */
size_t outbox_routing_key(const void *key, size_t count, const void **out_key);

/* The parts of a key. */
void outbox_put_area(struct wire_writer *out, enum outbox_area area);
void outbox_put_number(struct wire_writer *out, uint64_t number, size_t bytes);
void outbox_put_id(struct wire_writer *out, struct outbox_id id);
void outbox_put_token(struct wire_writer *out, uint16_t slot);
/* outbox_put_handler - append what all keys of @handler's waiting messages begin with. */
void outbox_put_handler(struct wire_writer *out, struct bytes handler);

/* outbox_put_key - append the key of the row that stores @message in its area. */
void outbox_put_key(struct wire_writer *out, const struct outbox_message *message);
/* outbox_put_next_queue - append a key that follows all rows of the queue that has the row @key,
 * which is in TO_KEY, OWN or OUTSIDE, and precedes the next queue. */
void outbox_put_next_queue(struct wire_writer *out, struct bytes key);

/* outbox_to_slot_of - the destination in the @key of a row in TO_KEY or OWN. */
uint16_t outbox_to_slot_of(struct bytes key);

size_t outbox_encoded_bytes(const struct outbox_message *message);
void outbox_encode(struct wire_writer *out, const struct outbox_message *message);
/* outbox_decode - **Returns** false if @value, which may be any bytes, is no message. */
bool outbox_decode(struct bytes value, struct outbox_message *out_message);

/* outbox_id_format, outbox_id_parse - an id as 32 hexadecimal digits. */
const char *outbox_id_format(struct outbox_id id, char out[OUTBOX_ID_TEXT_BYTES]);
bool outbox_id_parse(const char *text, struct outbox_id *out_id);

#endif
