/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_SIM_MODEL_H
#define ETCD_SIM_MODEL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * etcd's rules for a handful of keys, with a whole copy of the state for each revision. It shares
 * no code with the server. Keys, values and leases are small numbers, and every put has a value of
 * its own. Answers are text, so that a difference can be read.
 */

#define MODEL_KEY_COUNT 8
#define MODEL_BRANCH_COUNT_MAX 3

/* A key that does not exist has version 0. In the event of a deletion it also has `mod`. */
struct model_pair {
    int64_t key, create, mod, version, value, lease;
};

struct model_revision {
    struct model_pair pairs[MODEL_KEY_COUNT];
    struct model_pair events[MODEL_KEY_COUNT];
    size_t event_count;
};

struct model_op {
    enum { MODEL_GET, MODEL_PUT, MODEL_DELETE } kind;
    int64_t first, last; /* keys, both included */
    int64_t value, lease, limit, revision;
    bool wants_previous, descends;
};

/* The enums have the numbers of the protocol. */
struct model_compare {
    enum { MODEL_VERSION, MODEL_CREATE, MODEL_MOD } target;
    enum { MODEL_EQUAL, MODEL_GREATER, MODEL_LESS, MODEL_NOT_EQUAL } result;
    int64_t key, operand;
};

/* Without a compare it stands for a plain request: the one operation of branch 1. */
struct model_txn {
    bool has_compare;
    struct model_compare compare;
    struct model_op ops[2][MODEL_BRANCH_COUNT_MAX]; /* for failure and for success */
    size_t op_counts[2];
};

struct model_text {
    char text[1024];
    size_t count;
};

void model_say(struct model_text *out, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void model_say_pair(struct model_text *out, struct model_pair pair);

/* model_begin - start the revision after @before. */
void model_begin(struct model_revision *next, const struct model_revision *before);
/* model_change - add an event to @next, which has room for it. */
void model_change(struct model_revision *next, struct model_pair event);
bool model_same_events(const struct model_revision *a, const struct model_revision *b);

/* model_execute - run @txn on @revisions[@base]. @out_next has no events if nothing changes. */
void model_execute(const struct model_revision *revisions, int64_t base,
                   const struct model_txn *txn, struct model_revision *out_next,
                   struct model_text *out_answer);
/* model_end_lease - the same for the end of a lease. */
void model_end_lease(const struct model_revision *revisions, int64_t base, int64_t lease,
                     struct model_revision *out_next);

#endif
