/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMPAT_SCRIPTS_H
#define KV_COMPAT_SCRIPTS_H

#include <stdbool.h>
#include <stdint.h>

/* Scripts in logs and clusters of earlier releases. 0.1.0 ran each script on every member, in its
 * own interpreter. 0.2.0 has no transactions, so a script must keep to one Raft group there. */

struct kv_arg;
struct kv_command;
struct kv_exec;

/* kv_script_edition - the edition under which a script's commands run, given the editions of the
 * script's batch and of its Raft group. */
uint8_t kv_script_edition(uint8_t batch_edition, uint16_t group_edition);
/* kv_compat_resolves - whether the leader replaces the scripts of a batch by their effects. */
bool kv_compat_resolves(uint8_t batch_edition, uint16_t group_edition);
/* kv_compat_may_hold_effects - whether a batch of this edition may contain a script's effects. */
bool kv_compat_may_hold_effects(uint8_t batch_edition);
/* kv_compat_eval - if this EVAL needs the interpreter of release 0.1.0, run it there and return
 * true. Otherwise do nothing and return false. */
bool kv_compat_eval(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc);
/* kv_compat_script_may_call - whether a script may call this command, which requires that all
 * members understand it. */
bool kv_compat_script_may_call(const struct kv_exec *exec, const struct kv_command *command,
                               const struct kv_arg *argv, uint32_t argc);
/* kv_compat_script_may_span - whether the running script may become a transaction. */
bool kv_compat_script_may_span(const struct kv_exec *exec);
/* kv_compat_flags_multi - whether batches of this edition have a flag that distinguishes a MULTI
 * from a pipeline. Those of release 0.3.0 do not. */
bool kv_compat_flags_multi(uint8_t batch_edition);

#endif
