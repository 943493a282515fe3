/* SPDX-License-Identifier: Apache-2.0 */
/* The service Maintenance. */
#include "etcd/api/handlers.h"
#include "etcd/proto/maintenance.pb-c.h"
#include "etcd/state/history.h"

#define TRANSFER_TIMEOUTS 5u
#define TRANSFER_CHECK_NS (10 * MS_NS)

static bool
is_voter(struct skein_replica *replica, uint64_t id)
{
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    uint32_t count = skein_members_list(replica, members);
    for (uint32_t i = 0; i < count; i++)
        if (members[i].node == id)
            return members[i].votes;
    return false;
}

enum etcd_error
etcd_handle_status(struct etcd_call *call, void *message)
{
    struct skein_replica *replica = skein_node_replica(call->server->node);
    struct etcd_store *store;
    struct skein_node_status node;
    struct skein_replica_status log;
    struct skein_table_stats table;
    skein_node_status(call->server->node, &node);
    enum etcd_error error =
        etcd_call_as_user(call, node.leader_node ? ETCD_OWN_WRITES : ETCD_ANY_AGE, &store);
    if (error)
        return error;
    skein_replica_status(replica, &log);
    skein_table_stats(store->table, &table);

    Etcdserverpb__StatusResponse response = ETCDSERVERPB__STATUS_RESPONSE__INIT;
    Etcdserverpb__DowngradeInfo downgrade = ETCDSERVERPB__DOWNGRADE_INFO__INIT;
    const char *errors[3];
    enum etcd_error alarm = etcd_server_alarm(call->server);
    if (log.leader_node == 0)
        errors[response.n_errors++] = etcd_error_text(ETCD_NO_LEADER);
    if (alarm)
        errors[response.n_errors++] = alarm == ETCD_CORRUPT ? "alarm:CORRUPT" : "alarm:NOSPACE";
    if (store->meta.is_importing)
        errors[response.n_errors++] = etcd_error_text(ETCD_IMPORTING);
    response.errors = (char **)errors;
    response.version = response.storageversion = (char *)ETCD_VERSION;
    /* The reported size must never be 0, because etcdctl divides by it. */
    response.dbsizeinuse =
        (int64_t)sizeof(store->meta) + store->meta.live_bytes + store->meta.history_bytes;
    response.dbsize = response.dbsizeinuse;
    if (response.dbsize < (int64_t)table.file_bytes)
        response.dbsize = (int64_t)table.file_bytes;
    response.dbsizequota = etcd_memory_quota(&call->server->memory, store->meta.quota_bytes);
    response.leader = log.leader_node;
    response.raftindex = log.commit_index;
    response.raftterm = log.term;
    response.raftappliedindex = log.applied_index;
    response.islearner = !is_voter(replica, node.node);
    response.downgradeinfo = &downgrade;
    return etcd_call_respond(call, store->meta.revision, &response.base);
}

enum etcd_error
etcd_handle_alarm(struct etcd_call *call, void *message)
{
    const Etcdserverpb__AlarmRequest *request = message;
    if (request->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE ||
        request->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE) {
        enum etcd_error error = etcd_call_write_and_respond(call, NULL);
        if (!error && request->alarm == ETCDSERVERPB__ALARM_TYPE__NOSPACE)
            call->server->memory.refused_bytes = 0;
        return error;
    }
    struct etcd_store *store;
    struct etcd_rows rows;
    struct skein_node_status status;
    enum etcd_error error = etcd_call_as_user(call, ETCD_LINEARIZABLE, &store);
    if (error)
        return error;
    struct etcd_buffer *out = etcd_call_begin(call, store->meta.revision);
    bool wants_all = request->alarm == ETCDSERVERPB__ALARM_TYPE__NONE;
    /* A full quota concerns the whole cluster, and is reported under the leader's id. */
    skein_node_status(call->server->node, &status);
    if ((store->meta.wanted_bytes > 0 || call->server->memory.is_full) &&
        (wants_all || request->alarm == ETCDSERVERPB__ALARM_TYPE__NOSPACE))
        etcd_put_alarm(out, status.leader_node, ETCDSERVERPB__ALARM_TYPE__NOSPACE);
    etcd_rows_open(&rows, store, etcd_row(ETCD_ROW_ALARM));
    while (etcd_rows_next(&rows)) {
        int64_t type = etcd_row_take_number(store, &rows.key);
        if (wants_all || type == request->alarm)
            etcd_put_alarm(out, etcd_row_take_number(store, &rows.key), type);
    }
    etcd_rows_close(&rows);
    error = etcd_store_error(store, ETCD_OK);
    return error ? error : etcd_call_send(call, 0);
}

/* There is nothing to defragment. The call only waits until the compacted history has been deleted,
 * so that a script that then reads the database size sees the effect of its compaction. */
enum etcd_error
etcd_handle_defragment(struct etcd_call *call, void *message)
{
    struct etcd_store *store;
    enum etcd_error error = etcd_call_as_admin(call, ETCD_LINEARIZABLE, &store);
    if (!error)
        error = etcd_call_await_sweep(call);
    return error ? error : etcd_call_respond(call, call->server->meta->revision, NULL);
}

static enum etcd_error
hash_all(struct etcd_context *context, const void *message)
{
    Etcdserverpb__HashResponse response = ETCDSERVERPB__HASH_RESPONSE__INIT;
    if (!context->is_admin)
        return ETCD_PERMISSION_DENIED;
    response.hash = etcd_history_hash(context->store, context->store->meta.revision);
    etcd_encode(context->out, &response.base);
    return ETCD_OK;
}

enum etcd_error
etcd_handle_hash(struct etcd_call *call, void *message)
{
    return etcd_call_query(call, ETCD_LINEARIZABLE, hash_all, message);
}

static enum etcd_error
hash_at_revision(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__HashKVRequest *request = message;
    Etcdserverpb__HashKVResponse response = ETCDSERVERPB__HASH_KVRESPONSE__INIT;
    struct etcd_store *store = context->store;
    enum etcd_error error =
        context->is_admin ? etcd_check_revision(store, request->revision) : ETCD_PERMISSION_DENIED;
    if (error)
        return error;
    response.hash_revision = request->revision > 0 ? request->revision : store->meta.revision;
    response.compact_revision = store->meta.compacted;
    response.hash = etcd_history_hash(store, response.hash_revision);
    etcd_encode(context->out, &response.base);
    return ETCD_OK;
}

enum etcd_error
etcd_handle_hash_kv(struct etcd_call *call, void *message)
{
    return etcd_call_query(call, ETCD_LINEARIZABLE, hash_at_revision, message);
}

enum etcd_error
etcd_handle_move_leader(struct etcd_call *call, void *message)
{
    const Etcdserverpb__MoveLeaderRequest *request = message;
    struct skein_replica *replica = skein_node_replica(call->server->node);
    struct etcd_store *store;
    struct skein_node_status status;
    char why[SKEIN_WHY_BYTES_MAX];
    enum etcd_error error = etcd_call_as_admin(call, ETCD_LINEARIZABLE, &store);
    if (error)
        return error;
    skein_node_status(call->server->node, &status);
    if (!status.leads)
        return ETCD_NOT_LEADER;
    if (!is_voter(replica, request->targetid) ||
        (request->targetid != status.node &&
         skein_members_transfer(replica, (uint32_t)request->targetid, why) < 0))
        return ETCD_BAD_TRANSFEREE;
    uint64_t deadline_ns =
        skein_deadline_in(TRANSFER_TIMEOUTS * skein_node_peer_timeout_ns(call->server->node));
    while (status.leader_node != request->targetid) {
        if (skein_now_ns() >= deadline_ns)
            return ETCD_TIMED_OUT;
        if ((error = etcd_call_wait(call, NULL, skein_deadline_in(TRANSFER_CHECK_NS))))
            return error;
        skein_node_status(call->server->node, &status);
    }
    return etcd_call_respond(call, call->server->meta->revision, NULL);
}
