/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SNAPSHOT_LOG_HOLD_H
#define REPLICA_SNAPSHOT_LOG_HOLD_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Keeps entries on disk that a checkpoint covers, for members that are absent or catching up
 * (docs/design/replication.md). Followers do so too, because any of them may lead next.
 */

struct replica;

/* log_hold_begin - at a start, hold what the log still has. */
void log_hold_begin(struct replica *replica);
/* log_hold_update - call it before the log is compacted, and when a transfer's needs change. */
void log_hold_update(struct replica *replica);
void log_hold_tick(struct replica *replica);
/* log_hold_give_up - hold nothing up to @index, which is applied, for absent members. */
void log_hold_give_up(struct replica *replica, uint64_t index);
/* log_hold_bytes_after - about the size of the entries on disk above @index. */
uint64_t log_hold_bytes_after(const struct replica *replica, uint64_t index);
/* log_hold_has_lost - whether entries above @index are neither in memory nor on disk. */
bool log_hold_has_lost(const struct replica *replica, uint64_t index);

#endif
