/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SMALL_REPLAY_H
#define SIM_SMALL_REPLAY_H

#include "cluster/history/replay.h"
#include "replica/machine.h"
#include "sim/small/small.h"

/* What the files of the world `replay` share. Steps number the model's actions in their true
 * order, which the partitions' clocks may contradict. */

#define PAST_KEY_COUNT 16u
#define PAST_WRITE_COUNT_MAX 255u
#define PAST_STEP_COUNT_MAX 256u
#define PAST_CHAIN_COUNT_MAX 8u
#define PAST_PIECE_COUNT 3u
#define PAST_FOLDER "/history"

/* The state machine. A command is a key and the number of a write, or 0, which deletes the key. */
struct past_state {
    struct past_value {
        uint64_t count, hash; /* of the writes, in their order */
    } values[PAST_KEY_COUNT];
};
extern const struct replica_machine_ops past_machine_ops;

static inline void
past_value_add(struct past_value *value, uint32_t number)
{
    value->count++;
    value->hash = value->hash * 257 + number;
}

struct past_entry {
    struct wire_writer data;
    struct wire_writer base; /* a checkpoint after this entry; may be empty */
    uint64_t time_ms;
};

/* One partition's log. Its replica exists only to write the bases. */
struct past_chain {
    struct history_chain id;
    struct replica *replica;
    struct past_entry *entries; /* the first has index 1 */
    size_t count, capacity;
    uint64_t time_ms, since_ms; /* its log time, and its clock when it began */
    uint64_t record_count;      /* of transactions */
    uint32_t generation;
    bool is_replaced; /* by a recovery */
};

struct past_write {
    uint32_t key, step;
    uint32_t transaction; /* counted from 1; or 0 */
    uint64_t time_ms, begun_ms;
    struct history_write_id place;
    struct past_value value; /* of its key afterwards; zero if it was never applied */
};

/* All that a model of a cluster has done. */
struct past {
    struct past_chain chains[PAST_CHAIN_COUNT_MAX];
    uint32_t chain_count, home_count;
    struct past_write writes[PAST_WRITE_COUNT_MAX];
    uint32_t write_count, step_count;
    struct past_step {
        uint64_t time_ms; /* the earliest log time of its commands; 0 if it had none */
        bool is_fenced;   /* it has left a split between its fence and its end */
    } steps[PAST_STEP_COUNT_MAX];
    uint64_t from_ms, until_ms; /* the times that the history covers */
    uint64_t recovered_ms;      /* when `recovered_partition` began anew; or 0 */
    uint32_t recovered_partition;
};

/* ---- replay_cluster.c ---- */

/* past_draw - fill the zeroed @past with random writes, transactions, splits and a recovery. */
void past_draw(struct past *past);
struct partition_bound past_position(uint32_t key);

/* ---- replay_chain.c ---- */

/* past_chain_open - @chain has its id and times. It begins as a copy of @source, or else empty. */
void past_chain_open(struct past_chain *chain, const struct past_chain *source);
void past_chain_close(struct past_chain *chain);
/* past_chain_append - at chain->time_ms. **Returns** where the command is. */
struct history_write_id past_chain_append(struct past_chain *chain, struct bytes command,
                                          bool in_session);
void past_chain_add_base(struct past_chain *chain);
/* past_store - write each chain from its first base on, as pieces in PAST_FOLDER. With
 * @is_damaged, one of them is missing, cut short or has a wrong bit. */
void past_store(const struct past *past, bool is_damaged);

#endif
