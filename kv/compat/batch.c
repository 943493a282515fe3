/* SPDX-License-Identifier: Apache-2.0 */
/* Raises the edition of a new batch as @command needs, but never above the edition in force. */
#include "kv/compat/commands.h"

#include "kv/command/command.h"

void
kv_compat_raise(struct wire_writer *batch, const struct kv_command *command, uint32_t in_force)
{
    /* A script may call any command, so it asks for the newest edition. Until every node has real
     * Lua, scripts run in the frozen interpreter of the earlier releases. */
    uint32_t wanted = command->script ? KV_EDITION : command->revised;
    if (in_force >= KV_EDITION_FIELDS)
        kv_batch_require(batch, (uint8_t)(wanted < in_force ? wanted : in_force));
    else if (command->script && in_force >= KV_EDITION_TYPES)
        kv_batch_require(batch, KV_EDITION_TYPES);
}
