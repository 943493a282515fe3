/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMPAT_COMMANDS_H
#define KV_COMPAT_COMMANDS_H

#include "kv/command/command.h"
#include "kv/command/edition.h"

/*
 * The commands as releases 0.1.0 to 0.3.0 executed them. A log entry must have the same effect on
 * every node, so a batch of an earlier edition gets the earlier behaviour. The functions in
 * kv/machine/exec implement only the present one. To change a released command:
 *
 * - For a new option, set `has_new_options` in its row, and add it to `options` in
 *   compat/machine/commands.c. Earlier editions then see an unknown word in its place.
 * - For another result, set `revised` in its row, and add a function to `revisions` in that file,
 *   which handles the calls whose result has changed.
 * - If the difference lies too deep in the command for that, set `revised` and add a quirk below.
 */

/* kv_compat_exec - execute exec->command by the rules of its batch's edition. */
void kv_compat_exec(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc);

/* kv_compat_raise - raise @batch, to which @command is about to be added, to the newest behaviour
 * of that command which the edition @in_force allows. */
void kv_compat_raise(struct wire_writer *batch, const struct kv_command *command,
                     uint32_t in_force);

/* The value of a quirk is the first edition without it. */
enum kv_quirk {
    /* 0.1.0 has database 0 alone. */
    KV_QUIRK_ONE_DATABASE = KV_EDITION_TYPES,
    /* 0.2.0 refuses a decimal sum of more than 21 digits, and reports the first wrong operand. */
    KV_QUIRK_FIXED_POINT_ONLY = KV_EDITION_FIELDS,
    /* 0.2.0 finds a range by name only among the members with the lowest score. */
    KV_QUIRK_NAMES_OF_ONE_SCORE = KV_EDITION_FIELDS,
    /* 0.2.0 refuses the payloads of Redis 7.4 and later. */
    KV_QUIRK_EARLY_PAYLOADS = KV_EDITION_FIELDS,
    /* 0.3.0 gives a string a new version even if SETBIT or BITFIELD changes no bit. */
    KV_QUIRK_REWRITES_SAME_BITS = KV_EDITION_REDIS_8,
    /* 0.3.0 reads a whole collection for SORT BY nosort, and so refuses one above 1 GiB. */
    KV_QUIRK_SORT_READS_ALL = KV_EDITION_REDIS_8,
};

bool kv_quirk(const struct kv_exec *exec, enum kv_quirk quirk);

#endif
