/* SPDX-License-Identifier: Apache-2.0 */
/* Which rules a script follows while a cluster has members of 0.1.0, 0.2.0 or 0.3.0. */
#include "kv/compat/scripts.h"

#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/machine/scripting.h"

uint8_t
kv_script_edition(uint8_t batch_edition, uint16_t group_edition)
{
    uint16_t edition = batch_edition > group_edition ? batch_edition : group_edition;
    if (edition < KV_EDITION_FIELDS)
        return KV_EDITION_TYPES;
    return edition < KV_EDITION ? (uint8_t)edition : KV_EDITION;
}

/* Both editions are checked, because the node that built the batch and the leader apply the entry
 * that raises the edition at different times, and either may be first. */
bool
kv_compat_resolves(uint8_t batch_edition, uint16_t group_edition)
{
    return batch_edition >= KV_EDITION_TYPES ||
           (batch_edition >= KV_EDITION_SCRIPT && group_edition >= KV_EDITION_TYPES);
}

/* A call that needs a later edition is refused if its command is too new, or if it uses an option
 * from release 0.4.0 or later. An older option is let through, so that the command gives the same
 * syntax error as in earlier releases. */
bool
kv_compat_script_may_call(const struct kv_exec *exec, const struct kv_command *command,
                          const struct kv_arg *argv, uint32_t argc)
{
    uint8_t edition = kv_script_edition(exec->edition, exec->group_edition);
    uint8_t needed = edition < KV_EDITION ? kv_edition_of(argv, argc) : 1;
    if (needed > edition && needed >= KV_EDITION_REDIS_8)
        return false;
    return command->edition <= edition;
}

bool
kv_compat_script_may_span(const struct kv_exec *exec)
{
    return exec->scripting->command->edition >= KV_EDITION_TXN;
}

bool
kv_compat_flags_multi(uint8_t batch_edition)
{
    return batch_edition >= KV_EDITION_REDIS_8;
}

bool
kv_compat_may_hold_effects(uint8_t batch_edition)
{
    return batch_edition >= KV_EDITION_TYPES;
}
