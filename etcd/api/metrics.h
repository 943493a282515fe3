/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_METRICS_H
#define ETCD_API_METRICS_H

#include "etcd/api/call.h"

/* The metrics of a server: its own, and those of etcd's that have the same meaning here. */

struct etcd_metrics {
    struct skein_histogram *durations; /* of all calls on keys, for the dashboard */
    uint64_t no_space_count, failed_login_count;
    uint64_t received_bytes, sent_bytes;
    uint64_t pending_write_count, failed_write_count;
    uint64_t term, leader_count; /* each term with an applied entry has had a leader */
};

int etcd_metrics_open(struct etcd_server *server);
/* etcd_metrics_close - also after a failed etcd_metrics_open. */
void etcd_metrics_close(struct etcd_server *server);
/* etcd_metrics_add_state - once server->meta is that of the store. */
void etcd_metrics_add_state(struct etcd_server *server);

/* etcd_metrics_begin, etcd_metrics_end - count a call. */
void etcd_metrics_begin(const struct etcd_call *call);
void etcd_metrics_end(const struct etcd_call *call, enum etcd_error error, uint64_t began_ns);

#endif
