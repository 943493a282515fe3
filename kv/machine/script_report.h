/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SCRIPT_REPORT_H
#define KV_SCRIPT_REPORT_H

#include "kv/machine/scripting.h"

/*
 * What MONITOR and FUNCTION STATS learn of a script, which may run on another node than theirs.
 *
 * A script with kv_context.is_traced brings the commands that it has called back to its client's
 * node. Its reply is wrapped in a push, which no command replies by itself, and the server unwraps
 * it (kv/server/monitor.h):
 *
 *   >2 | a bulk string with a batch of those commands | the script's reply
 *
 * The last calls are left out if there is no room for them.
 */
#define KV_TRACE_HEAD ">2\r\n"
#define KV_TRACE_BYTES_MAX ((size_t)1 << 20) /* of all scripts of a batch */

void kv_trace_add(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc);
/* kv_trace_wrap - reply what precedes host->result, and free the trace. */
void kv_trace_wrap(struct kv_script_host *host);

/* Around the run of EVAL or FCALL: keep a description of it while it holds up its Raft group. */
void kv_running_begin(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc);
void kv_running_end(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc);

/*
 * kv_running_describe - append that description, or return false if @machine has none:
 *
 *   u64 duration in ms | u64 libraries | u64 functions | a batch
 *
 * The batch has the FCALL, with as many arguments as fit, and is empty for an EVAL.
 */
bool kv_running_describe(void *machine, struct wire_writer *out);

#endif
