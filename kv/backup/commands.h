/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BACKUP_COMMANDS_H
#define KV_BACKUP_COMMANDS_H

#include "kv/machine/keyspace/keyspace.h"

/* The commands that recreate a key on a running server, replacing what it holds there. */

struct kv_command_sink {
    /* The arguments are borrowed. It may suspend, and returns false to stop. */
    bool (*put)(struct kv_command_sink *sink, const struct kv_arg *argv, uint32_t argc);
    bool keeps; /* kv_commands_of_small: the command fails, or replies nil, if the key exists */
    const struct kv_arg *name; /* write this key instead; may be NULL */
};

/* kv_commands_of_small - one command, which is safe to repeat. **Returns** false, without a
 * command, for a value that is too large for that. */
bool kv_commands_of_small(struct keyspace *keys, struct kv_arg key, struct kv_command_sink *sink);
/* kv_commands_of_large - a series of commands of moderate size, for any value. After a failure
 * the whole series must be repeated. */
void kv_commands_of_large(struct keyspace *keys, struct kv_arg key, struct kv_command_sink *sink);

#endif
