/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RESERVATIONS_H
#define REPLICA_RESERVATIONS_H

#include "base/bytes.h"

/*
 * The nodes that operators are about to stop, or have stopped
 * (docs/design/membership.md). Every quorum safety check counts them as down. They
 * are stored in one record of the first Raft group's registry, so that a compare-and-swap
 * serializes concurrent operators. cluster/partition/reserve.c creates and releases the
 * reservations.
 *
 *   "stops" -> u8 version 1 | u8 count x (u16 node | u64 id | u64 process | u32 seconds)
 *
 * Everything runs on the replica's shard.
 */

#define RESERVATION_COUNT_MAX 32u

struct replica;

struct reservations {
    uint32_t count;
    struct reservation {
        uint32_t node;
        uint32_t valid_s;
        uint64_t id;      /* random */
        uint64_t process; /* the process id of the node to be stopped; 0 if it did not answer */
    } list[RESERVATION_COUNT_MAX];
};

/* reservations_decode - parse an untrusted record. A malformed record reserves nothing. */
struct reservations reservations_decode(struct bytes record);
/* reservations_read - the reservations as of the last applied entry. A witness knows none. */
struct reservations reservations_read(const struct replica *replica);
bool reservations_hold(const struct reservations *reservations, uint32_t node);

/* reservations_swap - store @next if the record still is @expected. Suspends.
 * **Returns** as control_update, so
 * -SKEIN_ENOTFOUND if the record has changed. */
int reservations_swap(struct replica *replica, const struct reservations *expected,
                      const struct reservations *next, uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
