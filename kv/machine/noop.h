/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_NOOP_H
#define KV_NOOP_H

#include "kv/machine/exec.h"

/*
 * A write that changes nothing, such as SADD of a present member, has only read. A linearizable
 * query can answer it without a log entry. A query that would change something gets an error, and
 * the server then submits it as a write.
 *
 * A deletion that finds no key is always logged. A mistake may have removed that key, and skein
 * undo must learn from the history that the application no longer wants it.
 */

/* kv_noop_is_known - whether a query may have this write. Its reply 0 means that nothing changed.
 */
bool kv_noop_is_known(const struct kv_command *command);
/* kv_noop_holds - whether the write would certainly reply 0 if it ran now. */
bool kv_noop_holds(const struct kv_exec *exec, const struct kv_command *command,
                   const struct kv_arg *argv, uint32_t argc);
/* What the simulator gets of a write for which kv_noop_holds (base/audit.h). */
struct kv_noop_shortcut {
    const struct kv_exec *exec;
    const struct kv_command *command;
    const struct kv_arg *argv;
    uint32_t argc;
};

/* kv_noop_is_reply - whether all of @replies are 0. */
bool kv_noop_is_reply(struct bytes replies);

#endif
