/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_MIGRATE_H
#define KV_CONN_MIGRATE_H

#include "kv/server/conn.h"

/* A connection's stay on another shard (conn_migrate.c). */
struct kv_migration {
    /* These do not change during the migration. */
    struct kv_conn *conn;
    unsigned shard;
    bool listens; /* it is a subscriber, and the migration lasts until it sends something */
    struct skein_identity identity; /* of a subscriber, whose login shard 0 still reviews */
    uint64_t until_ns;
    uint32_t recall_count; /* of the main server, when the migration began */

    /* Only the worker's shard uses these. */
    struct kv_conn copy;
    uint64_t allowance_bytes; /* its share of kv_shortage's */
    bool has_begun, is_over;
    int status;

    /* Only shard 0 uses these. */
    bool is_back;
    struct skein_waitq wake;

    struct {
        struct skein_list link;        /* at the push forwarder */
        bool is_queued, is_in_transit; /* shard 0's */
        struct kv_outgoing in_transit; /* the push forwarder's */
        bool is_taking;                /* the rest is the other shard's */
        struct kv_outgoing arrived, unsent;
    } push; /* conn_migrate_push.c */
};

/* An idle or blocked connection returns to shard 0 after this long, which also bounds a recall. */
#define KV_MIGRATION_IDLE_NS UINT64_C(100000000)
/* A move to another shard costs about as much as this many reads would save. */
#define KV_MIGRATION_READS_MIN 16u
/* This many commands of a pipeline cost as much as a read, and count as one. */
#define KV_MIGRATION_COMMANDS_PER_READ 16u

/* kv_conn_migrate - let another shard serve the connection for a while.
 * Suspends. Negative: the connection is broken; 1: it never left. */
bool kv_conn_may_migrate(const struct kv_conn *conn);
int kv_conn_migrate(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* kv_load_wants_shards - whether migrating pays, judged by the time between two measurements. */
bool kv_load_wants_shards(const struct kv_server_load *before, const struct kv_server_load *now);
/* kv_conn_serve_migration - the other shard's part (conn.c). */
int kv_conn_serve_migration(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* kv_conn_serve_listener - the same for a subscriber (conn_migrate_push.c). */
int kv_conn_serve_listener(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* kv_migration_forward - the subscriber's outbox has something for the other shard. */
void kv_migration_forward(struct kv_migration *migration);
/* kv_migration_take_back_pushes - put what was not sent at the front of the outbox. Suspends. */
void kv_migration_take_back_pushes(struct kv_migration *migration);

#endif
