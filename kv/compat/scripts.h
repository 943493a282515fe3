/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMPAT_SCRIPTS_H
#define KV_COMPAT_SCRIPTS_H

#include "kv/command/command.h"

/* Scripts in logs and clusters of earlier releases. 0.1.0 ran each script on every member, in its
 * own interpreter. 0.2.0 has no transactions, so a script must keep to one Raft group there. */

/* kv_script_edition - by whose rules the commands of a script run, given the edition of its batch
 * and that of its Raft group. */
uint8_t kv_script_edition(uint8_t batch_edition, uint16_t group_edition);
/* kv_compat_resolves - whether the leader replaces the scripts of a batch by their effects. */
bool kv_compat_resolves(uint8_t batch_edition, uint16_t group_edition);
/* kv_compat_may_hold_effects - whether a batch can be the result of such a replacement. */
bool kv_compat_may_hold_effects(uint8_t batch_edition);
/* kv_compat_eval - run EVAL in the frozen interpreter if it belongs there; false if it does not. */
bool kv_compat_eval(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc);
/* kv_compat_script_may_call - whether all members know this call. */
bool kv_compat_script_may_call(const struct kv_exec *exec, const struct kv_command *command,
                               const struct kv_arg *argv, uint32_t argc);
/* kv_compat_script_may_span - whether the running script may become a transaction. */
bool kv_compat_script_may_span(const struct kv_exec *exec);
/* kv_compat_flags_multi - whether such a batch tells a MULTI from a pipeline. 0.3.0's do not. */
bool kv_compat_flags_multi(uint8_t batch_edition);

#endif
