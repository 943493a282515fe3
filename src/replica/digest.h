/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DIGEST_H
#define REPLICA_DIGEST_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/error.h"

/*
 * Digests (hashes) of a Raft group's state, and the actions that a verifier can take against a
 * replica whose digest differs from the others', which is called *odd*
 * (docs/design/recovery.md). Everything runs on the replica's shard.
 *
 * digest_begin, on any member, puts an entry in the log. Every replica hashes its state as of that
 * entry's index, and the verifier then collects digest_result from each.
 */

struct replica;

/* These numbers are sent between nodes, so they must not change. */
enum digest_state {
    DIGEST_MISSED,  /* no result will come, as after a snapshot or a restart */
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
    uint64_t hash;    /* valid only in the state DIGEST_DONE */
    uint16_t edition; /* the newest edition that this node's state machine knows */
    uint32_t range;   /* the number of the last range that has begun */
    bool
        is_hashing; /* bytes of that range have arrived, so its capture blocks the thread no more */
    bool is_captured; /* entries do not wait for that range any more */
    bool has_held;    /* they have waited for so long that a leader's clients would notice */
    bool is_behind;   /* committed entries are waiting to be applied */
    bool leads;       /* the replica is its Raft group's leader */
};

/* If this bit is set in digest_result.edition, the other bits are not an edition, but the
 * digest_tag of a user's state machine. */
#define DIGEST_TAGGED 0x8000u

/* How long the effect of a call of digest_flag_odd lasts. */
#define DIGEST_ODD_NS UINT64_C(60000000000)

/* digest_is_offered - whether this node's state machine has digests. */
bool digest_is_offered(const struct replica *replica);

/* digest_may_block - whether taking a digest may block the thread, so that the node does not answer
 * its peers meanwhile. */
bool digest_may_block(const struct replica *replica);

/* digest_needs_rounds - whether a digest may keep entries waiting for long, and the members know
 * how to take turns. */
bool digest_needs_rounds(const struct replica *replica);

/* digest_bars_leading - whether entries wait for this replica's turn in a round, or its digest. */
bool digest_bars_leading(const struct replica *replica);

/* digest_begin - have every replica take a digest, reading at most @bytes_per_second unless that is
 * 0. Suspends. **Returns** 0, with the index of the state; -SKEIN_EFORMAT if some member has not
 * shown that it knows digests; as replica_submit. */
int digest_begin(struct replica *replica, uint64_t bytes_per_second, uint64_t deadline_ns,
                 uint64_t *out_index) SKEIN_MUST_CHECK;

/* digest_begin_range - like digest_begin, but hash only the next range of a table's rows, about
 * half a second's worth, so that the table need not keep old row versions for long. The call for
 * @range 0 starts a digest and sets *@index. Request each further range with that *@index, once
 * every replica reports DIGEST_PARTIAL; those calls may be repeated. Until all members support
 * ranges, range 0 covers the whole state.
 *
 * Unless @spared_node is 0, the digest is a *round*. That node takes no part, so that it can serve,
 * and each other replica waits for digest_give_turn. One that becomes the leader gives up. */
int digest_begin_range(struct replica *replica, uint64_t bytes_per_second, uint32_t range,
                       uint16_t spared_node, uint64_t deadline_ns,
                       uint64_t *index) SKEIN_MUST_CHECK;

/* digest_give_turn - let this replica capture its state for the round at @index. */
void digest_give_turn(struct replica *replica, uint64_t index);

/* digest_lend - note whether this replica is to lead for a round, after which the former leader
 * takes over again. The note lapses unless it is renewed every few seconds. */
void digest_lend(struct replica *replica, bool is_lent);
/* digest_is_lent - whether that holds, so that this node must keep the leadership, and must not act
 * as the verifier. */
bool digest_is_lent(const struct replica *replica);

/* digest_sample - take a digest of the applied state, and report it to the simulator. It does
 * nothing while another digest is in use. */
void digest_sample(struct replica *replica);

/* digest_result - return this replica's progress or result for the digest at log index @index. A
 * digest in progress is abandoned if this function is not called for 30 seconds. */
struct digest_result digest_result(struct replica *replica, uint64_t index);

/* digest_flag_odd - if @is_odd, keep the replica from leading and from giving its state to peers,
 * because its digest differs from theirs. Otherwise lift that restriction. */
void digest_flag_odd(struct replica *replica, bool is_odd);

/* digest_replace - quarantine this replica's state, whose digest at @index differed from the
 * others', and replace it with a copy from a member that is not in @distrusted. It does nothing if
 * the state has already been replaced since that digest. */
void digest_replace(struct replica *replica, uint64_t index, const uint16_t *distrusted,
                    uint32_t distrusted_count);

#endif
