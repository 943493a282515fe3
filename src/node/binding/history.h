/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_BINDING_HISTORY_H
#define NODE_BINDING_HISTORY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/hash/table.h"

/* What each command of a simulation gave on the replica that applied it first. Zeroed is empty. */
struct history {
    struct hash_table records; /* outside the nodes' arenas */
    unsigned stride_bits;      /* one state in 2^this is read */
    uint64_t query_count;
};

struct history_state {
    uint32_t crc;
    size_t bytes;
};

void history_deinit(struct history *history);

/* history_wants_state, history_wants_query - whether to read the whole state after the command at
 * @index, or for this query. Large states are sampled, so that a run's time stays linear. */
bool history_wants_state(const struct history *history, uint64_t index);
bool history_wants_query(struct history *history);

/* history_compare - record the results of the command that this fiber applies. @state may be NULL.
 * **Returns** NULL, or the name of what an earlier application had differently. */
const char *history_compare(struct history *history, uint32_t reply_crc, uint64_t timer_ms,
                            const struct history_state *state);

/* history_explain - the message for a difference in @what. */
void history_explain(const char *what, uint64_t index, bool is_upgrade, char out_why[512]);

#endif
