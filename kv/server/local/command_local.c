/* SPDX-License-Identifier: Apache-2.0 */
/* The server's half of the command table. */
#include "kv/server/local.h"

/* Last, because its names are short. */
#include "kv/command/command.h"
#include "kv/command/row_words.h"

#define ROW(name_, function, arity_, flags_, keys, group_, syntax_, summary_, ...) \
    {name_,                                                                        \
     arity_,                                                                       \
     KV_LOCAL,                                                                     \
     flags_,                                                                       \
     keys,                                                                         \
     .local = kv_local_##function,                                                 \
     .group = KV_GROUP_##group_,                                                   \
     .syntax = syntax_,                                                            \
     .summary = summary_,                                                          \
     __VA_ARGS__},

const struct kv_command kv_local_commands[] = {
#include "kv/command/local_rows.h"
};
const size_t kv_local_command_count = BASE_COUNT_OF(kv_local_commands);
