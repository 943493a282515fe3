/* SPDX-License-Identifier: Apache-2.0 */
/* Handles commands that need a later edition than the edition in force. */
#include "kv/compat/features.h"
#include "kv/server/conn.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "skein/timer.h"

#define LOOK_NS UINT64_C(5000000)

static bool
await_edition(const struct kv_server *server, uint32_t edition, uint64_t deadline_ns)
{
    while (kv_server_edition(server) < edition && skein_now_ns() < deadline_ns &&
           kv_server_edition_comes(server, edition))
        if (skein_sleep(skein_deadline_in(LOOK_NS)) < 0)
            break;
    return kv_server_edition(server) >= edition;
}

static bool
refuse_below(struct kv_conn *conn, uint8_t edition)
{
    const struct kv_server *server = conn->server;
    if (edition <= 1 || kv_server_edition(server) >= edition ||
        await_edition(server, edition, skein_deadline_in(server->options.command_timeout_ns)))
        return false;
    kv_reply_error(conn_buffer_out(conn), KV_REPLY_NOTYET);
    return true;
}

bool
kv_conn_too_new(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc)
{
    return refuse_below(conn, kv_edition_of(argv, argc));
}

/* A restored cluster gets no partition map before its edition has risen, so its partitions inherit
 * this release's rules, and a node has only to learn that. A data node cannot tell whether its
 * cluster was restored. */
static bool
awaits_rules(struct kv_server *server)
{
    const struct replica *root = server->options.replica;
    if (server->worker.main)
        return false;
    if (!root)
        return server->partitions && !server->edition.has_answers;
    for (uint32_t i = 0; i < server->group_count; i++)
        if (replica_awaits_edition(kv_server_group(server, i)))
            return true;
    return replica_is_restored(root) && server->layout->epoch && !server->edition.has_answers;
}

bool
kv_server_awaits_rules(struct kv_server *server)
{
    server->edition.is_newest = kv_server_edition(server) >= KV_EDITION;
    return !server->edition.is_newest && awaits_rules(server);
}

bool
kv_conn_refuse_old_rules(struct kv_conn *conn)
{
    struct kv_server *server = conn->server;
    /* The commands that have arrived together share one timeout. */
    uint64_t deadline_ns = conn->active_ns + server->options.command_timeout_ns;
    int rc = 0;
    while (rc == 0 && kv_server_awaits_rules(server)) {
        if (server->stopping)
            rc = -SKEIN_ECLOSED;
        else if (skein_now_ns() >= deadline_ns || skein_sleep(skein_deadline_in(LOOK_NS)) < 0)
            rc = -SKEIN_ENOLEADER;
    }
    if (rc == -SKEIN_ENOLEADER && !server->layout->epoch && server->options.replica &&
        replica_leader(server->options.replica) != 0)
        kv_reply_error(conn_buffer_out(conn),
                       "LOADING the restored data is not yet under this release's rules; the "
                       "command was not applied, try again");
    else if (rc < 0)
        kv_conn_fail(conn, rc, false);
    return rc < 0;
}

bool
kv_conn_refuse_without(struct kv_conn *conn, enum kv_feature feature)
{
    return refuse_below(conn, (uint8_t)feature);
}

bool
kv_server_await(const struct kv_server *server, enum kv_feature feature, uint64_t deadline_ns)
{
    return await_edition(server, feature, deadline_ns);
}

bool
kv_server_has(const struct kv_server *server, enum kv_feature feature)
{
    return kv_server_edition(server) >= feature;
}

bool
kv_replica_has(const struct replica *replica, enum kv_feature feature)
{
    return replica_edition(replica).machine >= feature;
}

bool
kv_compat_session_form(struct kv_conn *conn, struct wire_writer *batch, uint32_t form)
{
    if (form > 1 || !kv_batch_has_rules(bytes_borrow(batch->data, batch->count)))
        return form == 0;
    if (form == 1 && batch->data[0] != KV_EDITION_USERS) {
        kv_batch_set_edition(batch, KV_EDITION_USERS);
        return true;
    }
    /* Wait for the edition, because a node that has just started may not know the edition that the
     * first attempt used. */
    uint64_t deadline_ns = skein_deadline_in(conn->server->options.command_timeout_ns);
    if (form == 0 ? !kv_server_has(conn->server, KV_FEATURE_RETRY_RULES)
                  : !kv_server_await(conn->server, KV_FEATURE_RETRY_RULES, deadline_ns))
        return form == 0;
    kv_batch_require(batch, KV_FEATURE_RETRY_RULES);
    return true;
}
