/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_WORKERS_H
#define KV_WORKERS_H

#include <stdatomic.h>

#include "base/list.h"
#include "kv/server/blocking/block.h"
#include "skein/fiber.h"

struct kv_server;

/*
 * The main server, on shard 0, migrates busy connections to a worker server on each other shard
 * (server_workers.c, conn/conn_migrate.c).
 */

/* Takes the pushes of migrated subscribers to one other shard (conn_migrate_push.c). */
struct kv_push_forwarder {
    unsigned shard;
    bool is_running;
    struct skein_list migrations;
    struct skein_waitq wake;
};

struct kv_server_load {
    uint64_t measured_ns, cpu_us; /* of the process */
    uint64_t idle_us;             /* of its cores; 0: unknown */
    bool is_saturated;
};

/* The main server's side. */
struct kv_workers {
    struct kv_server **servers;
    struct kv_push_forwarder *push_forwarders; /* one for each */
    uint32_t count;
    struct kv_server_load load;
    atomic_uint recall_count; /* a change ends every migration */
};

/* A worker's side. It is zero in the main server. */
struct kv_worker {
    struct kv_server *main;        /* only shard 0 may dereference it */
    struct kv_guard *guard;        /* likewise; may be NULL */
    const atomic_uint *recalls;    /* the main server's recall_count */
    uint32_t scripts_recall_count; /* its value when the script cache was last cleared */
};

/* A connection's side. */
struct kv_conn_migration {
    struct kv_migration *current;       /* set in the copy on the other shard */
    struct kv_migration *of_subscriber; /* set on shard 0 while another shard sends its pushes */
    struct kv_block_rest block_rest;
    uint32_t plain_count; /* reads in a row that brought only commands which a worker may run */
    bool is_away;         /* set on shard 0 while the copy has the socket */
    bool was_busy;        /* other clients were waiting during its last migration */
    bool is_parsed;       /* the parser holds a command that the worker has left for shard 0 */
};

/* kv_server_open_workers - give every other shard a worker server, until kv_server_stop. Suspends.
 */
void kv_server_open_workers(struct kv_server *server);
/* kv_server_recall - bring every migrated connection back before its next command. */
void kv_server_recall(struct kv_server *server);
void kv_server_close_workers(struct kv_server *server, uint64_t deadline_ns);
void kv_push_forwarder_start(struct kv_server *server, unsigned shard);

#endif
