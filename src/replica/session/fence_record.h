/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SESSION_FENCE_RECORD_H
#define REPLICA_SESSION_FENCE_RECORD_H

#include "base/bytes.h"

/* The records in the session table that hold the generation and the partition map
 * (replica/fence.h). */

#define FENCE_GENERATION_KEY "pg"
#define FENCE_MAP_KEY "pm"
#define FENCE_MIGRATION_KEY "pe" /* replica/upgrade/upgrade.h */
#define FENCE_PRUNING_KEY "ps"   /* replica/pruning.h has this record and the next */
#define FENCE_LOADING_KEY "pl"
/* The record with this key holds an enum fence_child. It exists in the child of a split until that
 * child has applied the fence. */
#define FENCE_CHILD_KEY "pc"
/* Followed by a u32, this is the key of one piece of a delta (control/delta.c). */
#define FENCE_PIECE_KEY "pd"
#define FENCE_PIECE_KEY_BYTES 6u
#define FENCE_CAUSE_KEY "px" /* replica/cause.h */
#define FENCE_CAUSE_KEY_BYTES 6u
#define FENCE_CAUSE_BYTES 16u
#define FENCE_KEY_BYTES 2u
#define FENCE_NUMBER_BYTES 4u

struct table;

enum fence_child { FENCE_CHILD_CONSISTENT = 1, FENCE_CHILD_UNFINISHED };
int fence_record_child(struct table *table, enum fence_child state) SKEIN_MUST_CHECK;

/* fence_record_get - return the number at the start of the record with @key. @out_rest, if given,
 * receives the rest of the record. */
uint32_t fence_record_get(struct table *table, const char *key, struct bytes *out_rest);

/* fence_is_in - whether a session table holds a partition map or a generation, or belongs to the
 * child of a split. */
bool fence_is_in(struct table *table);
bool fence_is_cause(struct bytes key, struct bytes value);
/* fence_owns - whether a key and value from a checkpoint form one of the records defined above. */
bool fence_owns(struct bytes key, struct bytes value);

#endif
