/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SESSION_FENCE_RECORD_H
#define REPLICA_SESSION_FENCE_RECORD_H

#include "base/bytes.h"

/* The generation and the partition map in the table of the sessions (replica/fence.h). */

#define FENCE_GENERATION_KEY "pg"
#define FENCE_MAP_KEY "pm"
#define FENCE_MIGRATION_KEY "pe" /* replica/compat/migration.h */
#define FENCE_CHILD_KEY "pc"     /* an enum fence_child, until a child has the fence */
#define FENCE_PIECE_KEY "pd"     /* and a u32: a piece of a delta (control/delta.c) */
#define FENCE_PIECE_KEY_BYTES 6u
#define FENCE_KEY_BYTES 2u
#define FENCE_NUMBER_BYTES 4u

struct table;

enum fence_child { FENCE_CHILD_CONSISTENT = 1, FENCE_CHILD_UNFINISHED };
int fence_record_child(struct table *table, enum fence_child state) SKEIN_MUST_CHECK;

/* fence_record_get - the number at the start of a record, and in @out_rest, if given, what follows
 * it. */
uint32_t fence_record_get(struct table *table, const char *key, struct bytes *out_rest);

/* fence_is_in - whether a table of sessions has a map or a generation, or is a child's. */
bool fence_is_in(struct table *table);
/* fence_owns - whether a pair from a checkpoint is one of those above. */
bool fence_owns(struct bytes key, struct bytes value);

#endif
