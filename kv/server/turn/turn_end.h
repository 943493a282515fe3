/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_TURN_END_H
#define KV_CONN_TURN_END_H

#include "kv/server/conn.h"
#include "kv/server/turn/submit.h"

/*
 * Ending a turn (turn.h):
 *
 *   take the batches --> submit them, and judge each --> reply in order
 *   conn_turn_end.c      conn_turn_submit.c              conn_turn_end.c
 *                             |                               ^
 *                             +-- refused: repeat its entries +   conn_turn_repeat.c
 *
 * The entries of a refused batch go into new turns when their place among the replies comes. Those
 * turns can be refused too, but each is smaller, and the refusal of a single entry is its reply.
 * An entry is never divided, and a write whose outcome is unknown is never repeated.
 *
 * In these files, `ending` is the state of the turn that is being ended, `repeat` holds the turn
 * that repeats some of its entries, and a `place` is the index of an entry in its turn.
 */

struct kv_turn_end {
    struct kv_conn *conn;
    const struct kv_turn *turn;
    struct kv_call *calls; /* one for each batch */
    /* The pending replies from the first entry on, which are those of local commands. */
    struct wire_writer local;
    struct kv_turn_plan plan;
    bool is_guarded;       /* its first batch checks watched keys */
    bool is_traced;        /* its submission is part of a trace or of another measurement */
    bool has_lost_replies; /* some are KV_TXN_REPLY_LOST */
    bool has_met_lock;     /* a repeated batch has waited in vain for kv_conn_txn.locked_key */
    uint64_t begun_ns;     /* of the submission */
    uint64_t repeated;     /* bit: the entries of this batch are repeated */
    uint32_t repeated_entries_max; /* of the turns that repeat them */
    struct kv_turn_repeat *repeat; /* from the first repeated entry on */
};

/* The turn that takes the repeated entries, and where it reads their commands. */
struct kv_turn_repeat {
    struct kv_turn turn;
    struct kv_arg *argv;
    size_t argv_capacity;
    uint32_t argc;
    uint32_t read_count; /* the entries that the readers have passed */
    struct kv_batch_reader readers[];
};

/* A batch that is too much for some limit is repeated in about so many turns. */
#define KV_TURN_PIECES 4u

/* kv_turn_command_of - EXEC for a MULTI. */
const struct kv_command *kv_turn_command_of(const struct kv_turn_entry *entry);

/* kv_turn_submit - make the calls. Afterwards each batch has replies or an error, or is to be
 * repeated. Suspends. */
void kv_turn_submit(struct kv_turn_end *ending);
/* kv_turn_refuse - fail all batches with @status, instead of submitting them. */
void kv_turn_refuse(struct kv_turn_end *ending, int status);

/* kv_turn_divide - have the entries of @batch repeated, in turns of a @piece_count-th the size. */
void kv_turn_divide(struct kv_turn_end *ending, uint32_t batch, uint32_t piece_count);
/* kv_turn_divide_reads - have the entries after @place repeated, except in batches that have
 * failed. */
void kv_turn_divide_reads(struct kv_turn_end *ending, uint32_t place);
/* kv_turn_repeat - repeat entry @place; places must ascend. kv_turn_end_repeat - after the last.
 * Both suspend, and return as kv_turn_end. */
int kv_turn_repeat(struct kv_turn_end *ending, uint32_t place) SKEIN_MUST_CHECK;
int kv_turn_end_repeat(struct kv_turn_end *ending) SKEIN_MUST_CHECK;

#endif
