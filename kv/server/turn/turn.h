/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_TURN_H
#define KV_CONN_TURN_H

#include "base/bytes.h"
#include "base/wire.h"
#include "kv/group/layout.h"
#include "kv/server/turn/turn_order.h"
#include "kv/server/turn/turn_plan.h"
#include "skein/partition.h"

struct kv_conn;
struct kv_conn_multi;

/*
 * A turn: what a connection submits together (docs/design/replication.md). conn_turn.c collects it,
 * turn_plan.h chooses how it is carried out, and turn_end.h describes the rest. What only a cluster
 * with several partitions needs is in turn_partitions.h.
 *
 * Each entry is a command of the state machine or a whole MULTI. The replies of local commands
 * between them are pending in the connection already, and an entry notes where its own reply
 * belongs.
 *
 * Invariants:
 * 1. Connections share the batches under construction, so a turn that has entries is ended before
 *    its fiber suspends. Nothing is sent before that.
 * 2. Sharing only saves commits. If a batch is refused for a reason that may not concern all of its
 *    entries, nothing was applied, and the entries are repeated in smaller turns.
 * 3. A turn is a transaction only after the pipeline has needed several partitions.
 */

#define KV_CONN_BATCH_BYTES ((size_t)1 << 20)
#define KV_CONN_BATCH_COMMANDS 1024u
/* The most batches in one turn. Each is for a different partition or phase. */
#define KV_SERVER_BATCHES_MAX 64u

/* The value of entries_max for a turn that is not repeating refused entries. */
#define KV_TURN_FIRST_TRY UINT32_MAX

struct kv_open_batch {
    struct wire_writer data;
    struct kv_slots slots;
    uint16_t part;       /* the index of its partition in the layout */
    uint32_t long_count; /* commands whose replies may be long */
    bool writes, is_guarded;
};

/* The batches of the turn under construction, one set for each server. */
struct kv_turn_batches {
    struct kv_open_batch batches[KV_SERVER_BATCHES_MAX];
    bool is_open; /* a turn has entries in these batches (invariant 1) */
    /* The remaining fields are used only with several partitions. batch_of_part has 1 + the index
     * of each partition's batch, or 0. */
    uint8_t batch_of_part[KV_PHASE_COUNT][SKEIN_PARTITION_COUNT_MAX + KV_GROUPS_MAX];
    struct kv_turn_order order;
};

struct kv_turn_entry {
    uint32_t reply_at;         /* the bytes of replies that were pending when the entry was added */
    uint16_t multi_count : 15; /* the commands of a MULTI; 0 for a single command */
    uint16_t writes : 1;
    uint8_t batch;
    uint8_t row; /* for a single command, its index in kv_data_commands */
};

/* How a turn is spread over partitions. It is zeroed in a plain turn. */
struct kv_turn_spread {
    uint64_t late_batches; /* a bit for each batch of KV_PHASE_LATE */
    /* How many of a bulk turn's latest entries did not need a bulk turn. */
    uint32_t unordered_count;
    uint32_t spanning_count; /* the entries of a bulk turn that are for several partitions */
    bool has_costly_multi, has_spanning_multi;
    bool has_more_than_reads; /* some entry is not a plain read of keys */
};

struct kv_turn {
    uint32_t entries_max;
    uint32_t count, batch_count;
    uint32_t edition; /* the edition in force at the first entry; 0 without entries */
    /* The remaining fields are valid only if the turn has entries. */
    enum kv_turn_kind kind;
    uint32_t commands_left;
    size_t bytes_max; /* the size limit of one batch */
    uint32_t traits;  /* enum kv_trait */
    struct kv_turn_spread spread;
    uint32_t capacity;
    struct kv_turn_entry *entries, first_entries[64];
};

/* What a connection remembers of its earlier turns. */
struct kv_turn_history {
    uint8_t noop_count; /* turns in a row that have changed nothing (kv/machine/noop.h) */
    uint8_t slow_count; /* slow turns in a row among those that could have been combined */
    /* Whether the current window of input, and the previous one, had a bulk turn of some length. */
    bool had_bulk, follows_bulk;
    uint32_t cut_count;  /* turns that were ended early to keep the order among partitions */
    size_t parsed_bytes; /* the bytes parsed in this window since cut_count was last 0 */
    /* No bulk turn starts before this time. It is set after a bulk turn had to be repeated, or
     * after a command on a long string. */
    uint64_t bulk_paused_until_ns;
    /* Until this time, bulk turns are used only for long pipelines, because a short bulk turn has
     * met a conflict. */
    uint64_t contended_until_ns;
    /* Until this time, no turn is combined with those of other clients, which it could make fail.
     */
    uint64_t alone_until_ns;
    /* The entry limit of the next turn, if the last turn has read long values. Otherwise 0. */
    uint16_t entries_max;
    /* Until this time, pipelines of reads run as transactions, because their keys keep changing. */
    uint64_t stamps_paused_until_ns;
};

static inline void
kv_turn_begin(struct kv_turn *turn, uint32_t entries_max)
{
    turn->entries_max = entries_max;
    turn->count = turn->batch_count = turn->edition = 0;
}

#define KV_TURN_ALONE 1
/* kv_turn_add - add a data command, first ending the turn if the command does not fit in it.
 * **Returns** 0; KV_TURN_ALONE, with an empty turn, if the command must run by itself; or an
 * error of kv_turn_end. */
int kv_turn_add(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command,
                const struct kv_arg *argv, uint32_t argc) SKEIN_MUST_CHECK;
/* kv_turn_add_multi - like kv_turn_add, for the commands that @multi has queued. */
int kv_turn_add_multi(struct kv_conn *conn, struct kv_turn *turn,
                      const struct kv_conn_multi *multi) SKEIN_MUST_CHECK;
/* kv_turn_end - submit the batches, put the replies into the buffer in the commands' order, and
 * begin the next turn. Suspends. A negative result means that the connection is broken. */
int kv_turn_end(struct kv_conn *conn, struct kv_turn *turn) SKEIN_MUST_CHECK;
/* kv_turn_send_if_long - if many reply bytes are pending, end the turn and send them. Between
 * turns, also send replies that have waited for a command timeout. Returns as kv_turn_end. */
int kv_turn_send_if_long(struct kv_conn *conn, struct kv_turn *turn) SKEIN_MUST_CHECK;
/* kv_turn_end_window - call this after executing a window, which is the input that arrived
 * together. */
void kv_turn_end_window(struct kv_turn_history *history);

/* kv_turn_suits_bulk - whether a transaction's coordinator can run @command cheaply. */
bool kv_turn_suits_bulk(const struct kv_command *command);

#endif
