/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_TURN_H
#define KV_CONN_TURN_H

#include "base/bytes.h"
#include "kv/command/command.h"
#include "kv/group/layout.h"
#include "kv/server/conn/turn_order.h"
#include "skein/partition.h"

struct kv_conn;

#define KV_CONN_BATCH_BYTES ((size_t)1 << 20)
#define KV_CONN_BATCH_COMMANDS 1024u
/* Batches of one turn, each for another partition or phase. */
#define KV_SERVER_BATCHES_MAX 64u

struct kv_open_batch {
    struct wire_writer data;
    struct kv_slots slots;
    uint16_t part; /* its place in the layout */
    enum kv_phase phase;
    bool writes, is_guarded;
};

/* The batches of the turn under construction, one set for each server. */
struct kv_turn_batches {
    struct kv_open_batch batches[KV_SERVER_BATCHES_MAX];
    /* 1 + the index of the batch; 0: none */
    uint8_t batch_of_part[KV_PHASE_COUNT][SKEIN_PARTITION_COUNT_MAX + KV_GROUPS_MAX];
    struct kv_turn_order order;
};

/* Describes the batches under construction in server->turn.batches (conn_turn.c).
 * Connections share those, so a turn that has commands is ended before its fiber suspends. */
struct kv_turn {
    uint32_t count, batch_count;
    bool has_script;
    bool is_transaction;   /* its one batch is for several partitions */
    bool is_bulk;          /* that transaction only keeps a pipeline in order (turn_order.h) */
    uint64_t late_batches; /* bit: this batch is of KV_PHASE_LATE */
    uint32_t brief_count;  /* kv_command_replies_briefly */
    uint32_t fast_read_count;
    uint64_t reads[KV_CONN_BATCH_COMMANDS / 64]; /* bit: this command is a READ */
    uint8_t batch_of[KV_CONN_BATCH_COMMANDS];
    uint8_t row_of[KV_CONN_BATCH_COMMANDS]; /* in kv_data_commands; not while replaying */
};

/* What a connection remembers of its earlier turns. */
struct kv_turn_history {
    uint8_t noop_count; /* turns in a row that have changed nothing (kv/machine/noop.h) */
};

#define KV_TURN_SEVERAL 1
void kv_turn_begin(struct kv_turn *turn);
/* kv_turn_add - add a command of the machine, after ending a turn that is full. **Returns** 0;
 * KV_TURN_SEVERAL, without adding it, if it is for several partitions and must run alone; as
 * kv_turn_end. */
int kv_turn_add(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command,
                const struct kv_arg *argv, uint32_t argc) SKEIN_MUST_CHECK;
/* kv_turn_end - submit the batches, put the replies into the buffer in the commands' order, and
 * begin the next turn. Suspends. Negative: the connection is broken. */
int kv_turn_end(struct kv_conn *conn, struct kv_turn *turn) SKEIN_MUST_CHECK;

#endif
