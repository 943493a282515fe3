/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMPAT_COMMANDS_H
#define KV_COMPAT_COMMANDS_H

#include "kv/command/edition.h"

/*
 * The commands as releases 0.1.0 to 0.3.0 executed them. A log entry must have the same effect on
 * every node, so a batch of an earlier edition gets the earlier behaviour. The functions in
 * kv/machine/exec implement only the present one. To change a released command:
 *
 * - For a new option, set `has_new_options` in its row, and add it to `options` in
 *   compat/machine/commands.c. Earlier editions then see an unknown word in its place.
 * - For another result, set `revised` in its row, and add a function to compat/machine/revisions.c,
 *   which handles the calls whose result has changed. If only one step deep in the command differs,
 *   make that step a parameter (kv/machine/exec/steps.h).
 */

struct kv_command;
struct kv_exec;

/* kv_compat_exec - execute exec->command by the rules of its batch's edition. */
void kv_compat_exec(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc);

/* kv_compat_raise - raise @batch, to which @command is about to be added, to the newest behaviour
 * of that command which the edition @in_force allows. */
void kv_compat_raise(struct wire_writer *batch, const struct kv_command *command,
                     uint32_t in_force);

/* kv_compat_scan_bits - the bits of a hash that a cursor drops. Those of 0.2.0 drop none. */
unsigned kv_compat_scan_bits(uint8_t edition);

#endif
