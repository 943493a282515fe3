/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TAKES_H
#define KV_TAKES_H

#include <stdbool.h>
#include <stdint.h>

#include "resp/arg.h"

struct keyspace;
struct kv_command;

/*
 * The commands of a batch that take elements from a known place: pops, and XREADGROUP with
 * COUNT. A worker pipelines the same one many times. A generous estimate for each of their replies
 * would cause a trial (shared.h), which costs far more than measuring the elements.
 */

#define KV_TAKES_COUNT_MAX 16u
#define KV_TAKE_ARGC_MAX 12u
#define KV_TAKES_BUCKET_COUNT 1024u

struct kv_takes {
    uint32_t count;
    /* By the hash of a key: how many commands may have moved its elements, without repeats. It
     * stops at 2. */
    uint8_t mover_counts[KV_TAKES_BUCKET_COUNT];
    struct kv_take {
        const struct kv_command *command;
        struct kv_arg argv[KV_TAKE_ARGC_MAX]; /* borrowed from the batch */
        uint32_t argc, call_count, bucket;
        uint64_t element_count; /* of each call */
        uint8_t db;
    } takes[KV_TAKES_COUNT_MAX];
};

void kv_takes_init(struct kv_takes *takes);
/* kv_take_count - at most how many elements such a command takes from each key; 0 for any other. */
uint64_t kv_take_count(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc);
/* kv_takes_add - note each command, in order. True: it repeats an earlier one, no other has changed
 * which elements it takes, and so kv_takes_bytes covers it. */
bool kv_takes_add(struct kv_takes *takes, uint8_t db, const struct kv_command *command,
                  const struct kv_arg *argv, uint32_t argc);
/* kv_takes_bytes - about the length of the repeated commands' replies in the present state. It
 * stops measuring beyond @bytes_max. */
uint64_t kv_takes_bytes(const struct kv_takes *takes, struct keyspace *keys, uint64_t bytes_max);

#endif
