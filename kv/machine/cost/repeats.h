/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_REPEATS_H
#define KV_REPEATS_H

#include "kv/machine/keyspace/keyspace.h"

/*
 * A short command can name one large key thousands of times. It reads that key once if the result
 * is the same. Otherwise kv_command_repeats_too_much (long_work.h) bounds it.
 */

/* kv_find_repeats - for each of @names, whether an earlier one equals it. NULL if none does, or if
 * the keyspace has failed. **Ownership**: mem_free. */
bool *kv_find_repeats(struct keyspace *keys, const struct kv_arg *names, uint32_t count);

struct kv_command;
/* kv_command_skips_repeats - whether this call, which can read whole keys, reads each only once. */
bool kv_command_skips_repeats(const struct kv_command *command, const struct kv_arg *argv);

#endif
