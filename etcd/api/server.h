/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_SERVER_H
#define ETCD_API_SERVER_H

#include "etcd/api/candidates.h"
#include "etcd/api/call.h"
#include "etcd/api/memory.h"
#include "etcd/api/metrics.h"
#include "etcd/api/pages.h"
#include "etcd/api/slices.h"
#include "etcd/state/machine.h"
#include "etcd/wire/units.h"
#include "skein/node.h"
#include "skein/sync.h"

/* The state that the calls of one node share, and their access to the replicated state. */

struct etcd_limits {
    uint64_t quota_bytes, history_bytes; /* only the leader's settings of these two count */
    uint64_t request_bytes, txn_op_count;
    uint64_t progress_ns, token_ns; /* token_ns may be SKEIN_NEVER */
};

/* The calls that wait, and the values for which they were last woken (waits.c). */
struct etcd_waits {
    LIST_HEAD(, etcd_wait) all;
    int64_t auth_epoch;
    uint64_t progress_ns;
};

struct etcd_server {
    struct skein_node *node;
    const struct etcd_limits *limits;
    bool has_tls; /* the client port uses TLS */
    struct skein_scope scope;
    /* The store's counters, for use in responses. They are zero until the store is first read. */
    const struct etcd_meta *meta;
    const struct etcd_store *store; /* only for its sizes; NULL until it is first read */
    int64_t answered_revision;      /* the newest revision in any reply to this node's writes */
    /* The node has known no leader for a while, so it ends the streams that require one. */
    bool is_leaderless;
    bool is_left_behind; /* this node lags, so calls that wait for its state end (lag.c) */
    bool is_ready, is_stopping;
    bool is_leaving; /* this node's removal is planned, so it is not offered to clients */
    struct etcd_memory memory;
    struct etcd_waits waits;
    struct etcd_senders senders;
    uint32_t needy_count; /* writes that wait for what the senders hold */
    uint64_t crowded_ns;  /* when the clients last left no memory for an ordinary call */
    struct etcd_interests interests;
    struct etcd_candidates candidates;
    struct etcd_slices slices;
    struct etcd_pages pages;
    struct etcd_metrics metrics;
    struct skein_mutex hashing, saving; /* allow one password hash and one backup at a time */
    uint64_t call_count, failed_count, watch_count, event_count;
};

/* etcd_server_start - start the server. @memory_bytes_max is the process's limit, or 0. */
int etcd_server_start(struct etcd_server *server, struct skein_node *node,
                      const struct etcd_limits *limits, uint64_t memory_bytes_max, bool has_tls);
/* etcd_server_stop - call this after all calls have ended. Streams end once `is_stopping` is
 * set. */
void etcd_server_stop(struct etcd_server *server);

/* etcd_error_of - translate the result of a call on the node. */
enum etcd_error etcd_error_of(int rc);

/* etcd_server_ready - wait until this node has caught up once since its start, and the state
 * carries this cluster's id. An earlier read could see a half-replayed log, or a restored backup
 * whose revision has not been raised yet. */
enum etcd_error etcd_server_ready(struct etcd_server *server);

/* etcd_server_may_require_login - whether authentication is on in @store, or may be turned on by
 * entries that this node has not applied since its start. */
bool etcd_server_may_require_login(struct etcd_server *server, struct etcd_store *store);

enum etcd_freshness {
    ETCD_ANY_AGE,
    ETCD_OWN_WRITES, /* the state includes every write that this node has answered */
    ETCD_LINEARIZABLE
};

/* etcd_server_store - get this node's store, to read it until the fiber next suspends. */
enum etcd_error etcd_server_store(struct etcd_server *server, enum etcd_freshness freshness,
                                  struct etcd_store **out_store);

struct etcd_reply {
    int64_t revision;
    struct etcd_span fields;  /* the response without its header */
    struct skein_bytes bytes; /* the caller releases these, whatever the result */
};

/* etcd_server_write - replicate @command, from etcd_command_begin, and free it. */
enum etcd_error etcd_server_write(struct etcd_server *server, struct etcd_buffer *command,
                                  struct etcd_reply *out_reply);
/* etcd_server_write_own - replicate a command that the node issues itself, without a user. */
enum etcd_error etcd_server_write_own(struct etcd_server *server, enum etcd_command kind,
                                      const ProtobufCMessage *message);

/* etcd_members_publish - update this node's URL in the member list. The leader also removes the URL
 * of a former member. */
void etcd_members_publish(struct etcd_server *server);

/* etcd_waits_review - wake the waiting calls that have to end, or to look at a change. */
void etcd_waits_review(struct etcd_server *server);

/* etcd_sleep_to_beat - sleep until the next tenth of a second, so that all periodic fibers share
 * one wake-up. Returns as skein_sleep. */
int etcd_sleep_to_beat(void);
/* etcd_ticker_main - the fiber of ticker.c, which runs until it is cancelled. */
void etcd_ticker_main(void *server);
/* etcd_lease_clock_main - the fiber of lease_clock.c, which runs until it is cancelled. */
void etcd_lease_clock_main(void *server);
/* etcd_lag_main - the fiber of lag.c, which runs until it is cancelled. */
void etcd_lag_main(void *server);

#endif
