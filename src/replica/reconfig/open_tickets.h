/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_OPEN_TICKETS_H
#define REPLICA_OPEN_TICKETS_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * Tracks the node numbers of unexpired tickets, so that a later leader chooses other numbers. They
 * are stored in one record of the first Raft group's registry. The record never decides whether a
 * ticket is valid.
 *
 *   "tickets" -> u8 version 1 | u64 highest id | u8 count x (u16 first | u16 last | u64 expiry)
 *
 * A range normally holds one number. Once the record has the maximum number of ranges, a new number
 * extends the nearest range instead. Everything runs on the replica's shard.
 */

#define OPEN_TICKETS_RANGE_COUNT_MAX 64u

struct replica;

struct open_ticket {
    uint32_t node;
    uint64_t id, expiry_s;
    bool may_share; /* the operator chose the number, perhaps to replace a lost ticket */
};

struct open_tickets {
    uint64_t last_id;
    uint32_t count;
    struct open_range {
        uint32_t first, last;
        uint64_t expiry_s;
    } ranges[OPEN_TICKETS_RANGE_COUNT_MAX];
};

/* open_tickets_decode - parse an untrusted record, and omit the ranges that have expired at @now_s.
 * A malformed record yields no tickets. */
struct open_tickets open_tickets_decode(struct bytes record, uint64_t now_s);
void open_tickets_encode(struct wire_writer *out, const struct open_tickets *tickets);
bool open_tickets_hold(const struct open_tickets *tickets, uint32_t node);
void open_tickets_add(struct open_tickets *tickets, const struct open_ticket *ticket);

/* open_tickets_read - the open tickets as of the last applied entry. A witness knows none. */
struct open_tickets open_tickets_read(const struct replica *replica);
/* open_tickets_record - add @ticket to the record. Suspends.
 * **Returns** -SKEIN_EEXIST if another ticket has its number; else as control_update. */
int open_tickets_record(struct replica *replica, const struct open_ticket *ticket,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
