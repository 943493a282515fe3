/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_REPLY_BOUND_H
#define KV_REPLY_BOUND_H

#include "base/bytes.h"
#include "resp/arg.h"

struct keyspace;
struct kv_command;

/*
 * An upper bound on the replies of a batch, with which a leader proves that they fit without
 * executing it (docs/design/replication.md). A command that this module does not understand makes
 * the bound infinite, so a new command is safe as long as its row in the command table has the
 * right reach and growth.
 */

/* This is above any limit on replies, and small enough that no sum overflows. */
#define KV_UNBOUNDED_BYTES (UINT64_C(1) << 31)

/* An upper bound on how unapplied writes can change the stored values. If it is zeroed, there are
 * no such writes. */
struct kv_pending_writes {
    uint64_t longest_bytes;  /* the longest string or element that the writes store */
    uint64_t appended_bytes; /* the bytes appended to all strings together */
    /* The bytes added to all keys together, as they would appear in replies. */
    uint64_t added_bytes;
    uint64_t moved_count; /* elements that go from one key to another */
    bool renames;         /* a whole value may get another key */
    bool is_unknown;      /* the writes may do anything */
};

/* An upper bound on what commands return, judged by their arguments. If it is zeroed, they return
 * nothing. */
struct kv_returns {
    uint64_t fixed_bytes;                              /* framing, numbers and errors */
    uint64_t string_count, element_count, entry_count; /* the entries are those of streams */
};

/* kv_bound_add - add one command's share to @writes and @returns. Its arity must be valid, and
 * @bytes is its size in the batch. */
void kv_bound_add(struct kv_pending_writes *writes, struct kv_returns *returns,
                  const struct kv_command *command, const struct kv_arg *argv, uint32_t argc,
                  size_t bytes);
/* kv_bound_add_plain - like kv_bound_add, for GET and SET without options. Returns false for any
 * other command. */
bool kv_bound_add_plain(struct kv_pending_writes *writes, struct kv_returns *returns,
                        struct kv_arg name, uint32_t argc, size_t bytes);
/* kv_bound_by_longest - a bound on the size of the replies, assuming that every value is as long as
 * the longest value in @keys. It reads no key. */
uint64_t kv_bound_by_longest(const struct keyspace *keys, const struct kv_pending_writes *writes,
                             const struct kv_returns *returns);
/* kv_bound_by_keys - a tighter bound, from the keys that @batch names. @writes must include the
 * batch's own writes. */
uint64_t kv_bound_by_keys(struct keyspace *keys, const struct kv_pending_writes *writes,
                          struct bytes batch);

#endif
