/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TRIAL_H
#define KV_TRIAL_H

#include "kv/command/room.h"
#include "kv/machine/keyspace/keyspace.h"
#include "skein/error.h"

/*
 * Trials: what is committed can be applied (docs/design/storage.md).
 *
 * Under a memory limit, a batch that may need much memory first runs on an overlay of the leader's
 * keyspace, which fails with -SKEIN_ENOMEM at the room of the voter that has the least. A command
 * that fails so stays out of the log. The verdict is thus in the entry's bytes, and applying the
 * entry has no limit.
 *
 * With or without that limit, a batch that may take long (long_work.h) is tried too, and stays out
 * of the log as a whole if it passes the time limit of a script.
 *
 * The overlay counts what any command writes. A command reports only its working memory, with the
 * two functions below, and stops once the keyspace has failed. Reads are limited in the same way,
 * by their own node's room.
 */

/* kv_keyspace_reserve - the running command is about to allocate @bytes more of working memory.
 * False: the keyspace has failed. */
bool kv_keyspace_reserve(struct keyspace *keys, uint64_t bytes) SKEIN_MUST_CHECK;
/* kv_keyspace_extend - the same, and make room for @bytes more in @buffer. */
bool kv_keyspace_extend(struct keyspace *keys, struct wire_writer *buffer,
                        size_t bytes) SKEIN_MUST_CHECK;

/* kv_keyspace_limit_work - limit each command's working memory to the node's budget, and to
 * @bytes_max, until work_bytes_max is cleared. keys->room is limited. */
void kv_keyspace_limit_work(struct keyspace *keys, uint64_t bytes_max);

/* How a command may need much more memory than its arguments have, from the least to the most. */
enum kv_amplifies { KV_AMPLIFIES_NOTHING, KV_AMPLIFIES_BY_COPY, KV_AMPLIFIES_FREELY };
enum kv_amplifies kv_command_amplifies(const struct kv_command *command);
/* kv_trial_may_be_needed - false if kv_trial_is_needed is, for the batch that @reader has opened.
 * @most is the highest answer for its commands. This reads neither the batch nor a key. */
bool kv_trial_may_be_needed(struct keyspace *keys, const struct kv_batch_reader *reader,
                            enum kv_amplifies most);
/* kv_command_may_amplify - whether it may need much more memory than its arguments have. */
bool kv_command_may_amplify(const struct kv_command *command);
/* kv_trial_is_large - whether the rest of a batch needs a trial for its size alone. */
bool kv_trial_is_large(struct kv_room *room, const struct kv_batch_reader *reader);
/* kv_trial_is_needed - whether @batch, which may be any bytes, needs one in the present state. */
bool kv_trial_is_needed(struct keyspace *keys, struct bytes batch);
/* kv_trial_bound - at most the memory that @batch needs if it is applied to exactly this state. It
 * knows a few copies, unions and intersections among small writes, and measures their sources.
 * KV_ROOM_UNLIMITED: only a trial can tell. */
uint64_t kv_trial_bound(struct keyspace *keys, struct bytes batch);

#endif
