/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DIGEST_H
#define REPLICA_DIGEST_H

#include "replica/replica.h"

/*
 * Digests of a Raft group's state, and what a verifier may do about a replica whose digest differs
 * (docs/design/0081-digests.md). Everything runs on the replica's shard.
 *
 *   digest_begin on any member -> an entry -> every replica reads its state of that index
 *                                             -> digest_result on each
 */

/* The values are sent between nodes. */
enum digest_state {
    DIGEST_MISSED,  /* there will be no result: a snapshot or a restart came between */
    DIGEST_WAITING, /* the entry is not applied yet */
    DIGEST_RUNNING,
    DIGEST_DONE,
    DIGEST_DAMAGED, /* the state cannot be read */
    DIGEST_QUARANTINED,
    DIGEST_PARTIAL, /* a range is done, and there are more rows */
    DIGEST_STATE_END
};

struct digest_result {
    enum digest_state state;
    uint64_t hash;    /* with DIGEST_DONE */
    uint16_t edition; /* the newest that this node's state machine knows */
    uint32_t range;   /* the number of the last range that has begun */
};

/* In `edition`: the other bits are the digest_tag of a user's machine. */
#define DIGEST_TAGGED 0x8000u

/* The flag of digest_flag_odd lasts this long. */
#define DIGEST_ODD_NS UINT64_C(60000000000)

/* digest_is_offered - whether this node's state machine has digests. */
bool digest_is_offered(const struct replica *replica);

/* digest_may_block - whether a node may be silent while its machine takes a digest. */
bool digest_may_block(const struct replica *replica);

/* digest_begin - have every replica take a digest, reading at most @bytes_per_second unless that is
 * 0. Suspends. **Returns** 0, with the index of the state; -SKEIN_EFORMAT if some member has not
 * shown that it knows digests; as replica_submit. */
int digest_begin(struct replica *replica, uint64_t bytes_per_second, uint64_t deadline_ns,
                 uint64_t *out_index) SKEIN_MUST_CHECK;

/* digest_begin_range - the same for about half a second's rows of a table, so that no old version
 * is kept for long. Range 0 sets *@index, and the others continue that digest once every replica's
 * result is DIGEST_PARTIAL. A call for those may be repeated. Before every member knows ranges,
 * range 0 is the whole state. */
int digest_begin_range(struct replica *replica, uint64_t bytes_per_second, uint32_t range,
                       uint64_t deadline_ns, uint64_t *index) SKEIN_MUST_CHECK;

/* digest_result - of the digest at @index. A digest that nobody asks about is given up. */
struct digest_result digest_result(struct replica *replica, uint64_t index);

/* digest_flag_odd - keep the replica from leading and from being copied, or end that. */
void digest_flag_odd(struct replica *replica, bool is_odd);

/* digest_replace - quarantine the state whose digest at @index was odd, and copy that of a member
 * which is not among the @distrusted nodes. It does nothing if the state has been replaced since.
 */
void digest_replace(struct replica *replica, uint64_t index, const uint16_t *distrusted,
                    uint32_t distrusted_count);

#endif
