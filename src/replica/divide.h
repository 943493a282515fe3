/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DIVIDE_H
#define REPLICA_DIVIDE_H

#include "replica/replica.h"

/*
 * Divides the rows of a replica among the children of a split (docs/design/0094-splits.md).
 *
 *   every replica:  divide_open ... the marker is applied ... divide_scan, divide_save
 *   the source:     the same, and then divide_collect until it has passed on the fence
 *
 * A child's *seed* is its part of the rows at the marker, and is the same on every replica. A
 * *delta* has the present values of rows that have changed since. A child executes no command of
 * its parent. After a delta that leaves changed rows behind, its rows may contradict each other.
 */

#define DIVIDE_PARTS_MAX 16u
#define DIVIDE_STAYS DIVIDE_PARTS_MAX /* in place of a child's place: the parent keeps the row */
#define DIVIDE_PREFIX_BYTES_MAX 16u

struct identity;
struct progress_task;
struct table;

/* ---- what a machine supplies whose state is one table; none of it suspends ---- */

enum divide_row {
    DIVIDE_ROUTED, /* by a routing key */
    DIVIDE_OWNED,  /* it goes with the routed row that owns its prefix, and sorts after that */
    DIVIDE_SHARED  /* every child gets it */
};

struct replica_divide_ops {
    struct table *(*table)(void *machine);
    /* locate - @out_by is the routing key or the prefix. */
    enum divide_row (*locate)(void *machine, struct bytes key, struct bytes *out_by);
    /* owned_prefix - returns its length, or 0. Only a routed row has one. It may be NULL. */
    size_t (*owned_prefix)(struct bytes key, struct bytes value,
                           uint8_t out_prefix[DIVIDE_PREFIX_BYTES_MAX]);
    /* put_fields - append the state that is not in the table. It may be NULL. */
    void (*put_fields)(void *machine, struct wire_writer *out);
    /* On a child, for its seed and for each delta. `failure` reports their errors. Without a
     * @value the row is removed, if it exists. */
    void (*begin)(void *machine, struct bytes fields, bool clears);
    void (*set_row)(void *machine, struct bytes key, const struct bytes *value);
    void (*end)(void *machine, struct bytes fields, bool is_consistent);
};

/* ---- the parent (driver/divide.c); everything runs on its shard ---- */

struct divide_options {
    uint32_t tag; /* tells this split's marker from those of others */
    uint32_t part_count;
    uint32_t (*route)(void *arg, struct bytes routing_key); /* a child's place, or DIVIDE_STAYS */
    void *arg;
    bool is_source;
};

struct divide;

/* divide_is_offered - whether the machine and the log's edition allow it. */
bool divide_is_offered(const struct replica *replica);
/* divide_open - watch for the marker. **Returns** as fence_attach_tap. */
int divide_open(struct divide **out_divide, struct replica *replica,
                const struct divide_options *options) SKEIN_MUST_CHECK;
/* divide_close - before the replica closes. @divide may be NULL. */
void divide_close(struct divide *divide);
/* divide_flush - have a table on disk write the changes from before divide_open. Call it until it
 * returns true, before the marker. Under the marker's snapshot, each unwritten removal would need a
 * page of the space that clients have, and the previous split may have left very many. */
bool divide_flush(struct divide *divide);
/* divide_mark - put the marker in the log, at most once. **Returns** as control_submit. */
int divide_mark(struct divide *divide, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* divide_index - of the marker; 0 until it has been applied here. */
uint64_t divide_index(const struct divide *divide);
/* divide_obstacle - why it cannot go on, or NULL. */
const char *divide_obstacle(const struct divide *divide);

/* divide_scan - copy the next rows to @seeds, which are replicas of driver/offline.h, and must
 * be closed before the parent. Suspends. **Returns** 1 if there are more; 0; an error with
 * @out_why. */
int divide_scan(struct divide *divide, struct replica *const *seeds, struct progress_task *task,
                char out_why[512]) SKEIN_MUST_CHECK;
/* divide_save - make the complete @seed durable, as a state of @identity's cluster. Suspends. */
int divide_save(struct divide *divide, struct replica *seed, const struct identity *identity,
                struct progress_task *task) SKEIN_MUST_CHECK;
/* divide_close_seed - offline_close, in steps that let other fibers run. @seed may be NULL. */
void divide_close_seed(struct replica *seed);

/* divide_read_ahead - fetch the rows of the next divide_collect from a cold table. It may suspend,
 * so ask divide_obstacle afterwards. */
void divide_read_ahead(struct divide *divide);
/* divide_collect - make the next delta for each child, once the last ones were taken. If the parent
 * has @generation and no changed row is left, these are the last.
 * **Returns** 0; -SKEIN_ENOMEM; -SKEIN_EMOVED: @generation is not the next; the table's error. */
int divide_collect(struct divide *divide, uint32_t generation) SKEIN_MUST_CHECK;
/* divide_take_entry - the next log entry for a child, or nothing. **Ownership**: bytes_unref. */
struct bytes divide_take_entry(struct divide *divide, uint32_t part);
/* divide_has_caught_up - whether more deltas would not shorten the pause at the fence. */
bool divide_has_caught_up(const struct divide *divide);

#endif
