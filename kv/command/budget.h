/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BUDGET_H
#define KV_BUDGET_H

#include <stdint.h>

/*
 * The node's memory budget: the cap of every buffer whose size clients choose, derived from the
 * memory limit of the process (docs/design/storage.md).
 *
 * Nodes may have different limits. So a cap must not decide the outcome of a log entry, unless the
 * entry carries it (kv/command/batch.h).
 */

enum kv_budget_use {
    KV_BUDGET_REPLY,         /* one reply; the default of --reply-bytes-max */
    KV_BUDGET_REPLIES,       /* all replies that wait for their clients */
    KV_BUDGET_QUERIES,       /* all clients' input, transactions, watches and subscriptions */
    KV_BUDGET_OUTBOX,        /* the messages that wait for one subscriber */
    KV_BUDGET_OUTBOXES,      /* the messages that wait for all subscribers */
    KV_BUDGET_TRACKING,      /* the keys that clients cache */
    KV_BUDGET_WORK,          /* the working memory of one command, such as SORT */
    KV_BUDGET_TXN,           /* the values that one transaction across partitions fetches */
    KV_BUDGET_SCRIPT_HEAP,   /* the Lua interpreter */
    KV_BUDGET_SCRIPT_OUTPUT, /* the writes and results of one batch's scripts */
    KV_BUDGET_SCRIPT_CACHE,  /* the cached texts of scripts */
    KV_BUDGET_KEPT_REPLIES,  /* the replies that replicas keep for this node's pops in flight */
    KV_BUDGET_USE_COUNT
};

/* kv_budget_bytes - the cap of @use in a process that may use @process_bytes_max, or any amount if
 * that is 0. */
uint64_t kv_budget_bytes(uint64_t process_bytes_max, enum kv_budget_use use);

#endif
