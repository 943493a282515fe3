/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DIVIDE_H
#define REPLICA_DIVIDE_H

#include "base/bytes.h"

/*
 * Divides the rows of a replica among the children of a split (docs/design/partitions.md).
 *
 *   every replica:  divide_open ... the marker is applied ... divide_scan, divide_save
 *   the source:     the same, and then divide_collect until it has passed on the fence
 *
 * The *marker* is the log entry at which the split begins, and the *source* is the replica that
 * sends deltas. A child's *seed* is its part of the rows at the marker, and is the same on every
 * replica. A *delta* has the present values of rows that have changed since. A child executes no
 * command of its parent. If a delta omits some changed rows, the child's rows may be inconsistent
 * until a later delta.
 */

#define DIVIDE_PARTS_MAX 16u
/* Used instead of a child's index if the parent keeps the row. */
#define DIVIDE_STAYS DIVIDE_PARTS_MAX
#define DIVIDE_PREFIX_BYTES_MAX 16u

struct identity;
struct progress_task;
struct replica;
struct table;
struct wire_writer;

/* ---- callbacks of a state machine whose state is one table; none of them suspends ---- */

enum divide_row {
    DIVIDE_ROUTED, /* a routing key selects the row's child */
    /* The row follows the routed row that owns its key prefix, and sorts after that row. */
    DIVIDE_OWNED,
    DIVIDE_SHARED /* every child gets a copy of the row */
};

struct replica_divide_ops {
    struct table *(*table)(void *machine);
    /* locate - classify the row with @key. @out_by receives its routing key, or its prefix if it is
     * an owned row. */
    enum divide_row (*locate)(void *machine, struct bytes key, struct bytes *out_by);
    /* owned_prefix - write the key prefix that this row owns, and return its length, or 0 if it
     * owns none. Only a routed row can own a prefix. This callback may be NULL. */
    size_t (*owned_prefix)(struct bytes key, struct bytes value,
                           uint8_t out_prefix[DIVIDE_PREFIX_BYTES_MAX]);
    /* put_fields - append the state that is not in the table. This callback may be NULL. */
    void (*put_fields)(void *machine, struct wire_writer *out);
    /* These three callbacks load the seed and each delta into a child. The machine's `failure`
     * callback reports their errors. If @value is NULL, set_row removes the row, if it exists. */
    void (*begin)(void *machine, struct bytes fields, bool clears);
    void (*set_row)(void *machine, struct bytes key, const struct bytes *value);
    void (*end)(void *machine, struct bytes fields, bool is_consistent);
};

/* ---- the parent (driver/divide.c); everything runs on its shard ---- */

struct divide_options {
    uint32_t tag; /* distinguishes this split's marker entry from those of other splits */
    uint32_t part_count;
    /* Returns the index of the child that gets the key, or DIVIDE_STAYS. */
    uint32_t (*route)(void *arg, struct bytes routing_key);
    void *arg;
    bool is_source;
};

struct divide;

/* divide_is_offered - whether the state machine and the log edition support dividing rows. */
bool divide_is_offered(const struct replica *replica);
/* divide_open - start watching the log for the split's marker entry. **Returns** as
 * fence_attach_tap. */
int divide_open(struct divide **out_divide, struct replica *replica,
                const struct divide_options *options) SKEIN_MUST_CHECK;
/* divide_close - free @divide, which may be NULL. Call it before the replica closes. */
void divide_close(struct divide *divide);
/* divide_flush - make a table on disk write out the changes that it buffered before divide_open.
 * Call it until it returns true, and only then log the marker. The marker opens a snapshot of the
 * table, and each removal that is written while it is open takes a new disk page. An earlier split
 * may have left enough buffered removals to use up the space that clients need. */
bool divide_flush(struct divide *divide);
/* divide_put_marker - put the marker in the log, at most once. **Returns** as control_submit. */
int divide_put_marker(struct divide *divide, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* divide_index - return the marker's log index, or 0 until this replica has applied the marker. */
uint64_t divide_index(const struct divide *divide);
/* divide_obstacle - return why the split cannot continue, or NULL. */
const char *divide_obstacle(const struct divide *divide);

/* divide_scan - copy the next rows to @seeds, which are replicas of driver/offline.h, and must
 * be closed before the parent. Suspends. **Returns** 1 if there are more; 0; an error with
 * @out_why. */
int divide_scan(struct divide *divide, struct replica *const *seeds, struct progress_task *task,
                char out_why[512]) SKEIN_MUST_CHECK;
/* divide_save - make the complete @seed durable, as a state of the cluster that @identity names.
 * Suspends. */
int divide_save(struct divide *divide, struct replica *seed, const struct identity *identity,
                struct progress_task *task) SKEIN_MUST_CHECK;
/* divide_close_seed - like offline_close, but in steps that let other fibers run. @seed may be
 * NULL. */
void divide_close_seed(struct replica *seed);

/* divide_read_ahead - fetch the rows of the next divide_collect from a cold table. It may suspend,
 * so check divide_obstacle afterwards. */
void divide_read_ahead(struct divide *divide);
/* divide_collect - build the next delta for each child, once divide_take_entry has taken the
 * previous deltas. If the parent has reached @generation and no changed row is left, these deltas
 * are the last.
 * **Returns** 0; -SKEIN_ENOMEM; -SKEIN_EMOVED if @generation is not the parent's next generation;
 * the table's error. */
int divide_collect(struct divide *divide, uint32_t generation) SKEIN_MUST_CHECK;
/* divide_take_entry - take the next log entry for child @part. The result is empty if there is
 * none. **Ownership**: bytes_unref the result. */
struct bytes divide_take_entry(struct divide *divide, uint32_t part);
/* divide_has_caught_up - whether it is time to raise the fence that ends the split. Requests wait
 * at the fence until the children have the remaining changes, and more deltas beforehand would no
 * longer shorten that wait. */
bool divide_has_caught_up(const struct divide *divide);

#endif
