/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMPAT_REVISIONS_H
#define KV_COMPAT_REVISIONS_H

#include "kv/machine/exec.h"
#include "kv/rdb/rdb.h"

/* The results that commands had in releases 0.2.0 to 0.4.0. */

typedef void kv_compat_exec_fn(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc);

/* kv_compat_exec_revised - execute a command that has changed since the edition of its batch. */
void kv_compat_exec_revised(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc);
/* kv_compat_exec_masked - execute the present command with @word in place of argument @at. */
void kv_compat_exec_masked(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
                           uint32_t at, const char *word);

/* kv_compat_payload_is_recent - whether a DUMP payload has a version that 0.2.0 refuses. */
bool kv_compat_payload_is_recent(struct kv_arg payload);
/* kv_compat_read_value - rdb_read_value, for the types that 0.2.0 knows. */
bool kv_compat_read_value(struct rdb_reader *reader, uint8_t type, struct keyspace *keys,
                          struct kv_arg key, uint64_t expiry_ms, bool last);
/* kv_compat_payload_has_new_stream - whether it may hold what 0.4.0 refuses or drops. */
bool kv_compat_payload_has_new_stream(struct kv_arg payload);
/* kv_compat_read_plain_stream - rdb_read_value, without those parts of a stream. */
bool kv_compat_read_plain_stream(struct rdb_reader *reader, uint8_t type, struct keyspace *keys,
                                 struct kv_arg key, uint64_t expiry_ms, bool last);

#endif
