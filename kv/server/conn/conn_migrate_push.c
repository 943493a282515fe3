/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A subscriber on another shard (conn_migrate.c). Its subscriptions and rules stay on shard 0,
 * which fills its outbox as ever. A push forwarder takes all outboxes for one shard there in a
 * single call, and that shard encrypts and sends them. Any input ends the migration, so the copy
 * executes no command.
 *
 *   the connection's outbox --> in_transit --> arrived --> the copy's outbox --> socket
 */
#include "cluster/partition/node.h"
#include "kv/server/conn.h"
#include "kv/server/conn/migrate.h"
#include "skein/shard.h"

struct trip {
    struct skein_list migrations;
    uint64_t outbox_bytes_max;
    struct kv_crossing crossing;
};

/* The way back, for what the other shard has not sent. */
struct return_trip {
    struct kv_migration *migration;
    struct kv_crossing crossing;
};

/* ---- the other shard ---- */

static int64_t
unload(void *arg)
{
    struct trip *trip = arg;
    list_for_each (link, &trip->migrations) {
        struct kv_migration *migration = LIST_ENTRY(link, struct kv_migration, push.link);
        migration->copy.server->pubsub.outbox_bytes_max = trip->outbox_bytes_max;
        kv_crossing_unpack(&trip->crossing, &migration->push.in_transit);
        kv_outgoing_join(&migration->push.arrived, &migration->push.in_transit);
        /* The copy may not have begun yet, or have ended. */
        if (migration->push.is_taking)
            kv_conn_push_take(&migration->copy, &migration->push.arrived);
    }
    kv_crossing_deinit(&trip->crossing);
    return 0;
}

static int64_t
load_unsent(void *arg)
{
    struct return_trip *trip = arg;
    kv_outgoing_join(&trip->migration->push.unsent, &trip->migration->push.arrived);
    kv_crossing_pack(&trip->crossing, &trip->migration->push.unsent);
    return 0;
}

int
kv_conn_serve_listener(struct kv_conn *conn)
{
    struct kv_migration *migration = conn->migration.current;
    int rc = kv_conn_push_open(conn);
    if (rc < 0)
        return rc;
    migration->push.is_taking = true;
    kv_conn_push_take(conn, &migration->push.arrived);
    ssize_t n = conn_input_receive(conn, SKEIN_NEVER);
    migration->push.is_taking = false;
    if (n > 0)
        rc = kv_conn_push_pause(conn);
    migration->push.unsent = kv_conn_push_yield(conn);
    kv_conn_push_close(conn);
    return n > 0 ? rc : n < 0 ? (int)n : -SKEIN_EEOF;
}

/* ---- shard 0 ---- */

static void
make_trip(struct kv_push_forwarder *push_forwarder)
{
    struct trip trip = {0};
    struct skein_list *link;
    list_init(&trip.migrations);
    while ((link = list_pop_front(&push_forwarder->migrations))) {
        struct kv_migration *migration = LIST_ENTRY(link, struct kv_migration, push.link);
        skein_assert(migration->push.is_queued && !migration->push.is_in_transit &&
                     migration->shard == push_forwarder->shard);
        trip.outbox_bytes_max = migration->conn->server->pubsub.outbox_bytes_max;
        migration->push.is_in_transit = true;
        migration->push.in_transit = kv_conn_push_yield(migration->conn);
        kv_crossing_pack(&trip.crossing, &migration->push.in_transit);
        list_push_back(&trip.migrations, link);
    }
    partition_on_shard(push_forwarder->shard, unload, &trip);
    while ((link = list_pop_front(&trip.migrations))) {
        struct kv_migration *migration = LIST_ENTRY(link, struct kv_migration, push.link);
        skein_assert(migration->push.is_in_transit);
        migration->push.is_in_transit = migration->push.is_queued = false;
        skein_wake_one(&migration->wake);
        kv_conn_push_wake(migration->conn);
    }
}

static void
push_forwarder_main(void *arg)
{
    struct kv_push_forwarder *push_forwarder = arg;
    while (!list_is_empty(&push_forwarder->migrations) ||
           skein_wait(&push_forwarder->wake, SKEIN_NEVER) == 0)
        if (!list_is_empty(&push_forwarder->migrations))
            make_trip(push_forwarder);
    push_forwarder->is_running = false;
}

void
kv_push_forwarder_start(struct kv_server *server, unsigned shard)
{
    struct kv_push_forwarder *push_forwarder = &server->workers.push_forwarders[shard - 1];
    *push_forwarder = (struct kv_push_forwarder){.shard = shard};
    list_init(&push_forwarder->migrations);
    skein_waitq_init(&push_forwarder->wake);
    push_forwarder->is_running = skein_spawn(&server->scope, "push-forwarder", push_forwarder_main,
                                             push_forwarder, SKEIN_STACK_SMALL) == 0;
}

void
kv_migration_forward(struct kv_migration *migration)
{
    struct kv_push_forwarder *push_forwarder =
        &migration->conn->server->workers.push_forwarders[migration->shard - 1];
    skein_assert(migration->listens && push_forwarder->shard == migration->shard);
    if (migration->push.is_queued)
        return;
    migration->push.is_queued = true;
    list_push_back(&push_forwarder->migrations, &migration->push.link);
    skein_wake_one(&push_forwarder->wake);
}

void
kv_migration_take_back_pushes(struct kv_migration *migration)
{
    struct kv_conn *conn = migration->conn;
    while (migration->push.is_in_transit)
        (void)!skein_wait(&migration->wake, SKEIN_NEVER);
    if (migration->push.is_queued)
        list_remove(&migration->push.link);
    /* Other subscribers on that shard may share these messages, so only it can count them. */
    if (migration->push.unsent.views.bytes + migration->push.arrived.views.bytes > 0) {
        struct return_trip trip = {migration};
        partition_on_shard(migration->shard, load_unsent, &trip);
        kv_crossing_unpack(&trip.crossing, &migration->push.unsent);
        kv_crossing_deinit(&trip.crossing);
    }
    struct kv_outgoing newest = kv_conn_push_yield(conn);
    kv_outgoing_join(&migration->push.unsent, &migration->push.arrived);
    kv_outgoing_join(&migration->push.unsent, &newest);
    kv_conn_push_take(conn, &migration->push.unsent);
}
