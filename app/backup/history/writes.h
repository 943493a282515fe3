/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HISTORY_WRITES_H
#define APP_HISTORY_WRITES_H

#include "app/backup/history/bursts.h"
#include "cluster/history/fetch.h"
#include "kv/command/command.h"
#include "replica/locks/protocol.h"

/*
 * Finds the clients' writes in blocks of entries, without a state. So it shows what was asked for,
 * and not what that changed. A transaction's writes appear at its commit.
 */

struct write {
    struct row row; /* without its key, its counts and its harm */
    const struct kv_arg *argv;
    struct bytes command; /* of a service */
    struct kv_key_range keys;
    bool deletes_keys, affects_all_keys;
};

struct pending_commands {
    struct txn_id id;
    uint32_t step;
    struct wire_writer commands;
};

/* Set the first three before the first block, and zero the rest. */
struct write_scan {
    char machine[HISTORY_MACHINE_BYTES];
    void (*visit)(void *arg, const struct write *write);
    void *arg;

    struct history_chain chain;
    uint64_t next_index;
    struct pending_commands *pending; /* of the chain's transactions that have not ended */
    size_t pending_count, pending_capacity;
    struct kv_arg *argv;
    size_t argv_capacity;
};

/* write_scan_block - a history_visit_fn, whose argument is a struct write_scan. */
history_visit_fn write_scan_block;
void write_scan_deinit(struct write_scan *scan);

#endif
