/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_EXPIRY_H
#define KV_EXPIRY_H

#include "kv/command/command.h"

/*
 * Log time never goes back, so it stays ahead for a long time after a clock was wrong once. A key
 * that a client gives a moment to expire at, as with EXPIREAT, could then vanish at once. Such a
 * write is refused before it enters the log (docs/store/recovery.md).
 */

/* Log time may be ahead of a correct clock by this much, because the nodes' clocks differ. */
#define KV_LOG_LEAD_MS_USUAL 1000u

/* kv_command_expiry_ms - the moment that a command of a valid arity names for an expiry, or 0. */
uint64_t kv_command_expiry_ms(const struct kv_command *command, const struct kv_arg *argv,
                              uint32_t argc);

/* kv_command_deletes_keys - whether a command of a valid arity would delete its keys at @now_ms,
 * whatever they hold. Besides DEL and its like, an expiry that has passed does that. */
bool kv_command_deletes_keys(const struct kv_command *command, const struct kv_arg *argv,
                             uint32_t argc, uint64_t now_ms);

/* kv_expiry_is_early - whether @expiry_ms is past by log time, but not by the wall clock. */
static inline bool
kv_expiry_is_early(uint64_t expiry_ms, uint64_t log_ms, uint64_t wall_ms)
{
    return expiry_ms > wall_ms && expiry_ms <= log_ms && log_ms > wall_ms + KV_LOG_LEAD_MS_USUAL;
}

/* kv_reply_early_expiry - the error for such a write. */
void kv_reply_early_expiry(struct wire_writer *out, uint64_t log_ms, uint64_t wall_ms);

#endif
