/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_MONITOR_H
#define KV_MONITOR_H

#include <stdbool.h>

/* Watching scripts, wherever they run (kv/machine/script_report.h). */

struct bytes;
struct kv_command;
struct kv_conn;
struct kv_server;
struct wire_writer;

/* kv_monitor_traces - whether @command is to get kv_context.is_traced. The replies to its batch
 * must then pass through kv_monitor_unwrap. */
bool kv_monitor_traces(const struct kv_conn *conn, const struct kv_command *command);
/* kv_monitor_unwrap - show the traces among *@replies to the monitors, and remove them. */
void kv_monitor_unwrap(struct kv_conn *conn, struct bytes *replies);

/* kv_conn_report_running - reply to FUNCTION STATS if a script holds up a Raft group of some node,
 * behind which the command would otherwise wait. False if none does. Suspends. */
bool kv_conn_report_running(struct kv_conn *conn);
/* kv_server_describe_running - this node's answer to KV_FANOUT_RUNNING: as kv_running_describe; one
 * byte if a function of its clients may be about to run long; or nothing. Suspends. */
void kv_server_describe_running(struct kv_server *server, struct wire_writer *out);

#endif
