/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_MACHINE_TAP_H
#define KV_MACHINE_TAP_H

#include "kv/machine/keyspace/keyspace.h"
#include "replica/machine.h"

/*
 * Sees everything that a machine does, so that the simulator can repeat it on a machine of its own
 * (kv/sim/commands/reference.h). No callback suspends or changes the keyspace. @tap_word is a word
 * that each machine keeps for its tap. The scratch copies on which scripts are resolved have no
 * tap.
 */
struct kv_machine_tap {
    /* The whole state was replaced: the machine was opened, or has loaded a snapshot. */
    void (*on_load)(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t *tap_word);
    /* The state is about to become a snapshot or a checkpoint. */
    void (*on_save)(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t tap_word);
    /* The machine has applied @command. @reply is NULL if no client waits for it on this node. */
    void (*on_applied)(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t *tap_word,
                       const struct replica_command *command, const struct bytes *reply);
    /* Called before a read runs. Its result is passed to on_answer as @expected. A long read
     * suspends between the two calls. */
    uint64_t (*on_query)(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t tap_word,
                         const struct replica_command *command);
    void (*on_answer)(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t expected,
                      const struct replica_command *command, struct bytes reply);
    /* A transaction's coordinator has executed @batch itself, outside any machine
     * (kv/server/txn/execute.c). */
    void (*on_coordinated)(struct kv_machine_tap *tap, struct bytes batch, struct bytes reply);
};

#endif
