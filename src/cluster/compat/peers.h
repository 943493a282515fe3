/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_COMPAT_PEERS_H
#define CLUSTER_COMPAT_PEERS_H

#include <stdbool.h>
#include <stdint.h>

/* What a node does instead when its peers run release 0.2.0. */

struct admin_call;
struct json_t;
struct partition_call;
struct partition_shard;
struct replica_reports;

/* compat_probe_replicas - find out which replicas on such nodes have caught up. Suspends. */
void compat_probe_replicas(struct partition_shard *shard, bool has_map,
                           struct replica_reports *replica_reports);
/* compat_refer_to_members - such members take no forwarded calls, so fail @call with their
 * addresses, at which skein cluster then asks. */
void compat_refer_to_members(struct admin_call *call);
/* compat_reply_status - @status, or -SKEIN_EFORMAT if it means that the peer knows no such call. */
int compat_reply_status(const struct partition_call *call, int status);
/* compat_call_root - make @call at the first member that can read it. Its status is -SKEIN_EFORMAT
 * if none can. Suspends. */
void compat_call_root(struct partition_shard *shard, struct partition_call *call,
                      uint64_t deadline_ns);

/* compat_report_version - the release of the node that sent @report; "" if there is no report. */
const char *compat_report_version(const struct json_t *report);
/* compat_complete_slow_command - add the fields that such a node does not report. */
void compat_complete_slow_command(struct json_t *entry);

#endif
