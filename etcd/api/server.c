/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/server.h"

#include <errno.h>

#include "etcd/proto/maintenance.pb-c.h"
#include "etcd/state/access.h"

/* gRPC reads this far beyond the request limit, so that an oversized request gets etcd's error. */
#define REQUEST_SLACK_BYTES ((size_t)512 << 10)
#define WATCH_BYTES_MAX (UINT64_C(512) << 20)
#define INDEX_BYTES_MAX (UINT64_C(128) << 20)
#define LEADERLESS_TIMEOUTS 3u
#define BEAT_NS (100 * MS_NS)

int
etcd_sleep_to_beat(void)
{
    return skein_sleep((skein_now_ns() / BEAT_NS + 1) * BEAT_NS);
}

/* Looks after all calls. Unlike the ticker, it never waits for the cluster. */
static void
supervisor_main(void *arg)
{
    struct etcd_server *server = arg;
    uint64_t led_ns = skein_now_ns();
    while (etcd_sleep_to_beat() == 0) {
        struct skein_node_status status;
        skein_node_status(server->node, &status);
        if (status.leader_node != 0)
            led_ns = skein_now_ns();
        server->is_leaderless = skein_now_ns() - led_ns >=
                                LEADERLESS_TIMEOUTS * skein_node_peer_timeout_ns(server->node);
        etcd_waits_review(server);
        etcd_stalls_relieve(server);
    }
}

int
etcd_server_start(struct etcd_server *server, struct skein_node *node,
                  const struct etcd_limits *limits, uint64_t memory_bytes_max, bool has_tls)
{
    static const struct etcd_meta unknown;
    *server = (struct etcd_server){.node = node, .limits = limits, .meta = &unknown};
    etcd_memory_init(&server->memory, memory_bytes_max, etcd_server_request_bytes_max(server));
    etcd_interests_init(&server->interests,
                        etcd_memory_share(memory_bytes_max, 32, 0, WATCH_BYTES_MAX));
    etcd_slices_init(&server->slices, &server->memory.pool, &server->interests,
                     etcd_memory_share(memory_bytes_max, 64, 0, INDEX_BYTES_MAX));
    server->has_tls = has_tls;
    TAILQ_INIT(&server->senders);
    skein_scope_init(&server->scope);
    skein_mutex_init(&server->hashing);
    skein_mutex_init(&server->saving);
    int rc = etcd_metrics_open(server);
    if (rc == 0)
        rc =
            skein_spawn(&server->scope, "etcd-ticker", etcd_ticker_main, server, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_spawn(&server->scope, "etcd-lag", etcd_lag_main, server, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_spawn(&server->scope, "etcd-lease-clock", etcd_lease_clock_main, server,
                         SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = skein_spawn(&server->scope, "etcd-supervisor", supervisor_main, server,
                         SKEIN_STACK_SMALL);
    if (rc < 0)
        etcd_server_stop(server);
    return rc;
}

void
etcd_server_stop(struct etcd_server *server)
{
    skein_scope_cancel(&server->scope);
    skein_scope_join(&server->scope);
    etcd_metrics_close(server);
    etcd_slices_clear(&server->slices);
    etcd_index_clear(&server->slices.index);
    etcd_candidates_deinit(&server->candidates);
    etcd_pages_deinit(&server->pages);
    skein_budget_deinit(&server->interests.budget);
}

enum etcd_error
etcd_error_of(int rc)
{
    if (rc >= 0)
        return ETCD_OK;
    if (skein_now_ns() >= skein_deadline_ns())
        return ETCD_DEADLINE;
    switch (-rc) {
    case SKEIN_ENOLEADER:
    case SKEIN_ENOTLEADER:
        return ETCD_NO_LEADER;
    case SKEIN_EBUSY:
    case SKEIN_EAGAIN:
        return ETCD_TOO_MANY_REQUESTS;
    case SKEIN_ETOOBIG:
        return ETCD_TOO_LARGE;
    case SKEIN_ECANCELED:
        return ETCD_CANCELED;
    case SKEIN_ECLOSED:
    case SKEIN_ELATCHED:
    case SKEIN_EREMOVED:
        return ETCD_STOPPED;
    case EOPNOTSUPP:
        return ETCD_WITNESS;
    case SKEIN_EREFUSED:
        return ETCD_AWAITS_PEERS;
    default:
        return ETCD_TIMED_OUT;
    }
}

/* ---- reading ---- */

enum etcd_error
etcd_server_store(struct etcd_server *server, enum etcd_freshness freshness,
                  struct etcd_store **out_store)
{
    /* The leader's reply to a write can arrive before this node has applied the write. To let the
     * client read its own write, the node must then catch up first. */
    bool is_behind =
        freshness == ETCD_OWN_WRITES && server->meta->revision < server->answered_revision;
    void *machine = NULL;
    int rc = skein_node_local(server->node, freshness == ETCD_LINEARIZABLE || is_behind, &machine,
                              SKEIN_NEVER);
    if (rc < 0)
        return etcd_error_of(rc);
    struct etcd_store *store = machine;
    if (server->meta != &store->meta) {
        server->meta = &store->meta;
        server->store = store;
        store->replies.bytes_max = server->memory.pool.bytes_max / 4 * 3;
        store->observer = etcd_interests_observer(&server->interests);
        etcd_metrics_add_state(server);
    }
    *out_store = store;
    return etcd_store_error(store, ETCD_OK);
}

enum etcd_error
etcd_server_ready(struct etcd_server *server)
{
    while (!server->is_ready) {
        struct etcd_store *store;
        struct skein_node_status status;
        enum etcd_error error = etcd_server_store(server, ETCD_LINEARIZABLE, &store);
        if (error)
            return error;
        skein_node_status(server->node, &status);
        Skeinetcd__Adopt adopt = SKEINETCD__ADOPT__INIT;
        adopt.cluster_id = status.cluster_id;
        adopt.quota_bytes = (int64_t)server->limits->quota_bytes;
        if (store->meta.cluster_id == (int64_t)status.cluster_id)
            server->is_ready = true;
        else if ((error = etcd_server_write_own(server, ETCD_COMMAND_ADOPT, &adopt.base)))
            return error;
    }
    return ETCD_OK;
}

/* A node learns from later entries or from its leader which entries are committed. So after a
 * start, the entry that enabled authentication may be on its disk and yet not be applied. Such an
 * entry needs the user root, or an import, which earlier entries have brought. */
bool
etcd_server_may_require_login(struct etcd_server *server, struct etcd_store *store)
{
    struct skein_replica_status log;
    struct etcd_context context;
    if (store->meta.auth_enabled || server->is_ready)
        return store->meta.auth_enabled;
    skein_replica_status(skein_node_replica(server->node), &log);
    if (log.applied_index < log.commit_index)
        return true;
    if (log.applied_index >= log.last_index)
        return false;
    etcd_context_init(&context, store, NULL);
    bool has_root = etcd_user_get(&context, etcd_text(ETCD_ROOT)) != NULL;
    etcd_context_deinit(&context);
    return has_root || store->meta.is_importing;
}

enum etcd_error
etcd_server_await_users(struct etcd_server *server)
{
    struct etcd_store *store;
    struct skein_replica_status log;
    if (server->is_ready)
        return ETCD_OK;
    enum etcd_error error = etcd_server_store(server, ETCD_ANY_AGE, &store);
    if (error)
        return error;
    skein_replica_status(skein_node_replica(server->node), &log);
    /* An empty or half replayed state is no evidence that authentication is off. */
    bool has_replayed = store->meta.cluster_id != 0 && log.applied_index >= log.commit_index;
    if (has_replayed && log.leader_node == 0 &&
        store->meta.auth_enabled == etcd_server_may_require_login(server, store))
        return ETCD_OK;
    return etcd_server_store(server, ETCD_LINEARIZABLE, &store);
}

enum etcd_error
etcd_server_probe(struct etcd_server *server, bool linearizable)
{
    struct etcd_store *store;
    if (!linearizable)
        return etcd_server_store(server, ETCD_ANY_AGE, &store);
    enum etcd_error error = server->is_stopping ? ETCD_STOPPED : etcd_server_ready(server);
    return error ? error : etcd_server_store(server, ETCD_LINEARIZABLE, &store);
}

enum etcd_error
etcd_server_alarm(const struct etcd_server *server)
{
    const struct etcd_meta *meta = server->meta;
    if (meta->alarms & 1 << ETCDSERVERPB__ALARM_TYPE__CORRUPT)
        return ETCD_CORRUPT;
    bool is_full = meta->wanted_bytes > 0 || server->memory.is_full;
    return meta->alarms != 0 || is_full ? ETCD_NO_SPACE : ETCD_OK;
}

size_t
etcd_server_request_bytes_max(const struct etcd_server *server)
{
    return server->limits->request_bytes + REQUEST_SLACK_BYTES;
}

/* ---- writing ---- */

enum etcd_error
etcd_server_write(struct etcd_server *server, struct etcd_buffer *command,
                  struct etcd_reply *out_reply)
{
    const struct skein_partition_request request = {
        .key = "", .command = command->data, .command_bytes = command->count, .write = true};
    enum etcd_error error = command->is_short ? ETCD_TOO_MANY_REQUESTS : ETCD_NO_MEMORY;
    *out_reply = (struct etcd_reply){0};
    if (!command->failed) {
        server->metrics.pending_write_count++;
        error = etcd_error_of(
            skein_node_request(server->node, &request, &out_reply->bytes, SKEIN_NEVER));
        server->metrics.pending_write_count--;
        server->metrics.failed_write_count += error && error != ETCD_CANCELED;
    }
    etcd_buffer_deinit(command);
    if (error)
        return error;
    out_reply->fields = etcd_span_of_bytes(out_reply->bytes);
    error = etcd_reply_take(&out_reply->fields, &out_reply->revision);
    if (server->answered_revision < out_reply->revision)
        server->answered_revision = out_reply->revision;
    return error;
}

enum etcd_error
etcd_server_write_own(struct etcd_server *server, enum etcd_command kind,
                      const ProtobufCMessage *message)
{
    struct etcd_buffer command = {0};
    struct etcd_reply reply;
    etcd_command_begin(&command, kind, (struct etcd_user){0});
    etcd_encode(&command, message);
    enum etcd_error error = etcd_server_write(server, &command, &reply);
    skein_bytes_unref(&reply.bytes);
    return error;
}
