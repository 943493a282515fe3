/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_MACHINE_LOANS_H
#define KV_MACHINE_LOANS_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * A query can *lend* long strings to its caller instead of copying them into the reply
 * (docs/design/store.md). A table copies a row before it changes one that has a reader, so a lent
 * value stays as it was read.
 *
 * The caller asks for this by submitting its batch in the buffer of a struct kv_loans. That buffer
 * reaches only the machines of the caller's own shard, so any other shard or node replies as usual.
 * A reply with loans lacks the bytes of those strings, and ends with KV_LENT, as no other does.
 */

#define KV_LENT '&'

struct kv_exec;
struct keyspace_entry;

struct kv_loan {
    size_t at; /* the offset in the reply at which the value belongs */
    struct bytes value;
};

struct kv_lending_terms {
    size_t value_bytes_min;
    /* Counts so many more bytes as the caller's, or returns false to have them copied. */
    bool (*charge)(void *owner, size_t bytes);
    void *owner;
};

struct kv_loans {
    struct bytes batch;
    struct skein_shard *shard;
    struct kv_lending_terms terms; /* zeroed once the caller has its reply */
    size_t charged_bytes;
    const struct wire_writer *reply; /* of the running query, as opposed to a script's */
    /* The loans of the latest query. A batch may be executed again, and then starts afresh. */
    struct kv_loan *items;
    size_t count, capacity;
    struct bytes_owned owned;
};

/* ---- the caller ---- */

/* kv_loans_open - replace *@batch, which stays the caller's, by a view that asks for loans. */
struct kv_loans *kv_loans_open(struct bytes *batch, struct kv_lending_terms terms);
/* kv_loans_are_in - whether @reply is one that lacks the values of @loans. */
bool kv_loans_are_in(const struct kv_loans *loans, struct bytes reply);
/* kv_loans_text - the part of such a @reply before loan @index, or after the last. It is borrowed.
 */
struct bytes kv_loans_text(const struct kv_loans *loans, struct bytes reply, size_t index);
/* kv_loans_fill - append the whole of such a @reply to @out. */
void kv_loans_fill(const struct kv_loans *loans, struct bytes reply, struct wire_writer *out);
/* kv_loans_close - release the values, and restore *@batch. */
void kv_loans_close(struct kv_loans *loans, struct bytes *batch);

/* ---- the machine ---- */

/* kv_loans_begin - the loans that @batch asks for, which are empty, or NULL. @reply is the query's.
 */
struct kv_loans *kv_loans_begin(struct bytes batch, const struct wire_writer *reply);
/* kv_exec_lend - reply the string of @entry as a loan. Returns false if it must be copied. */
bool kv_exec_lend(struct kv_exec *exec, const struct keyspace_entry *entry);
/* kv_exec_rewind - cut the reply back to the offset @at, together with its loans. */
void kv_exec_rewind(struct kv_exec *exec, size_t at);

#endif
