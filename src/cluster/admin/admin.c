/* SPDX-License-Identifier: Apache-2.0 */
/* Opening and closing. */
#include <stdio.h>

#include "base/options.h"
#include "base/usage.h"
#include "cluster/admin/internal.h"
#include "peer/conn/link_relay.h"
#include "cluster/admin/relays.h"
#include "cluster/partition/node.h"
#include "peer/node.h"
#include "replica/api/api.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "peer/transport/link_tcp.h"
#include "skein/http.h"
#include "skein/metrics.h"

/* How long a node that stops waits for requests in flight, and then for their audit records. */
#define DRAIN_NS (250 * MS_NS)

static const struct skein_metric metrics[] = {
    {"skein_admin_denied_total",
     "HTTP and QUIC requests refused for their credentials, role or origin.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_admin, audit.denied_count)},
    {"skein_admin_audit_dropped_total", "Audit records that were logged but not replicated.",
     SKEIN_COUNTER, SKEIN_FIELD(struct skein_admin, audit.dropped_count)},
    {"skein_admin_event_followers", "Clients that follow this node's events.", SKEIN_GAUGE,
     SKEIN_FIELD(struct skein_admin, events.follower_count)},
    {"skein_admin_auth_failures_total", "Management requests with wrong credentials.",
     SKEIN_COUNTER, SKEIN_FIELD(struct skein_admin, credentials.login_failure_count)},
    {"skein_admin_token_expiry_seconds",
     "The earliest expiry among access tokens, except short-lived application tokens, in Unix "
     "time; 0 if none expires.",
     SKEIN_GAUGE, SKEIN_FIELD(struct skein_admin, credentials.token_expiry_s)},
};

static const struct skein_metric tls_metrics[] = {
    {"skein_admin_tls_reload_failures_total",
     "Times that the changed TLS files of the HTTP port could not be used.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_admin, credentials.reload_failure_count)},
    {"skein_admin_tls_certificate_expiry_seconds",
     "When the certificate of the HTTP port expires, in Unix time.", SKEIN_GAUGE,
     SKEIN_FIELD(struct skein_admin, credentials.tls.certificate_expiry_s)},
};

static void
describe_node(struct skein_admin *admin)
{
    struct replica_status status;
    if (admin->replica) {
        replica_status(admin->replica, &status);
        admin->node = status.node;
        admin->group_count = replica_group_count(admin->replica);
        admin->data_dir = control_data_dir(admin->replica);
        admin->progress = replica_progress(admin->replica);
        admin->peer_node = replica_link_of(admin->replica)->node;
        return;
    }
    const struct partition_options *options = partition_shard_options(admin->partitions);
    admin->node = options->replica.node;
    admin->data_dir = options->replica.data_dir;
    admin->progress = options->replica.progress;
    admin->peer_node = options->link->node;
}

static struct skein_admin *
create(struct root_access *root, const struct skein_admin_options *options)
{
    struct skein_admin *admin = mem_zalloc(sizeof(*admin));
    OBJECT_OPEN(admin);
    admin->root = root;
    admin->replica = root->replica;
    admin->partitions = root->partitions;
    describe_node(admin);
    admin->quic = link_secure_quic(admin->peer_node->link);
    admin->reports = admin->peer_node->reports;
    admin->shard = skein_shard_current();
    admin->options = *options;
    /* A witness of a closed cluster must not obey strangers until the leader has told it so. */
    admin->anonymous_role = admin_is_witness(admin) ? SKEIN_ROLE_MONITOR : SKEIN_ROLE_ADMIN;
    const char *dir = options->backup_dir ? options->backup_dir : admin->data_dir;
    size_t bytes = strlen(dir) + sizeof("/backups");
    admin->backup_dir = mem_alloc(bytes);
    snprintf(admin->backup_dir, bytes, "%s%s", dir, options->backup_dir ? "" : "/backups");
    admin->events.process = skein_random() >> 32;
    admin->audit.queue = json_array();
    skein_scope_init(&admin->scope);
    skein_scope_init(&admin->reload_scope);
    skein_waitq_init(&admin->events.changed);
    skein_waitq_init(&admin->audit.changed);
    skein_waitq_init(&admin->gauges.refreshed);
    return admin;
}

static void
close_root(struct root_access *root)
{
    root_access_stop(root);
    root_access_deinit(root);
    mem_free(root);
}

static void
destroy(struct skein_admin *admin)
{
    /* Every call and every fiber has ended, and has undone what it had registered. */
    skein_assert(admin->command_count == 0 && admin->events.follower_count == 0);
    skein_assert(!admin->watch && !admin->backup_running && admin->quic_conn_count == 0);
    for (size_t i = 0; i < ADMIN_LOCAL_EVENT_COUNT; i++)
        json_decref(admin->events.local[i]);
    json_decref(admin->audit.queue);
    mem_free(admin->backup_dir);
    if (admin->owns_root)
        close_root(admin->root);
    OBJECT_CLOSE(admin);
    mem_free(admin);
}

static int
start(struct skein_admin *admin, char out_why[512])
{
    int rc = admin->options.http_listen ? admin_http_start(admin, out_why) : 0;
    if (rc < 0)
        return rc;
    rc = skein_spawn(&admin->scope, "admin-watch", admin_watch_main, admin, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_spawn(&admin->scope, "admin-audit", admin_audit_main, admin, SKEIN_STACK_SMALL);
    admin->settings =
        (struct cluster_settings){admin->root, admin->options.config, admin->data_dir};
    if (rc == 0 && admin->options.config && !admin_is_witness(admin))
        rc = skein_spawn(&admin->scope, "admin-settings", cluster_settings_main, &admin->settings,
                         SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = admin_quic_start(admin);
    if (rc < 0)
        snprintf(out_why, 512, "cannot start the management API: %s", skein_error_text(rc));
    return rc;
}

int
admin_open(struct skein_admin **out_admin, struct root_access *root,
           const struct skein_admin_options *options, char out_why[512])
{
    if (options->timeout_ns == 0 || (unsigned)options->anonymous_role > SKEIN_ROLE_ADMIN) {
        snprintf(out_why, 512,
                 "timeout_ns is 0 or anonymous_role is not a valid role; begin with "
                 "SKEIN_ADMIN_OPTIONS_INIT");
        return -SKEIN_EINVALID;
    }
    struct skein_admin *admin = create(root, options);
    admin->opened_ns = skein_now_ns();
    if (peer_is_serving(admin->peer_node, PEER_NEWS)) {
        snprintf(out_why, 512, "the management API of this node is open already");
        destroy(admin);
        return -SKEIN_EEXIST;
    }
    peer_serve(admin->peer_node, PEER_NEWS, admin_on_peer_message, admin, &admin->scope);
    int rc = start(admin, out_why);
    if (rc < 0) {
        skein_admin_close(admin);
        return rc;
    }
    peer_serve(admin->peer_node, PEER_OPERATION_STEP, admin_serve_step, admin, &admin->scope);
    if (admin->replica && !admin_is_witness(admin))
        peer_serve(admin->peer_node, PEER_OPERATION, admin_serve_data_node, admin, &admin->scope);
    admin_open_relay(admin, true);
    (void)!skein_metrics_add(skein_shard_metrics(), admin, metrics, BASE_COUNT_OF(metrics), NULL,
                             0);
    if (admin->credentials.tls.tls)
        (void)!skein_metrics_add(skein_shard_metrics(), admin, tls_metrics,
                                 BASE_COUNT_OF(tls_metrics), NULL, 0);
    health_gauges_init(admin);
    *out_admin = admin;
    return 0;
}

int
skein_admin_open(struct skein_admin **out_admin, struct skein_replica *replica,
                 const struct skein_admin_options *options, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(replica);
    OPTIONS_CHECK(admin_options, options, out_why);
    struct root_access *root = mem_alloc(sizeof(*root));
    root_access_init(root, replica_group(api_replica(replica), 0));
    int rc = admin_open(out_admin, root, options, out_why);
    if (rc < 0) {
        close_root(root);
        return rc;
    }
    (*out_admin)->owns_root = true;
    if ((rc = root_access_start(root, control_data_dir(root->replica))) < 0) {
        snprintf(out_why, 512, "cannot start the management API: %s", skein_error_text(rc));
        skein_admin_close(*out_admin);
        *out_admin = NULL;
    }
    return rc;
}

void
skein_admin_close(struct skein_admin *admin)
{
    OBJECT_CHECK_OR_NULL(admin);
    if (!admin)
        return;
    OWNER_CHECK(admin->shard);
    skein_shield(true);
    admin->closing = true;
    skein_wake_all(&admin->events.changed);
    skein_scope_cancel(&admin->reload_scope);
    skein_scope_join(&admin->reload_scope);
    skein_http_server_stop(admin->http, skein_deadline_in(DRAIN_NS));
    while (admin->command_count > 0)
        (void)!skein_wait(&admin->audit.changed, SKEIN_NEVER);
    uint64_t deadline_ns = skein_deadline_in(DRAIN_NS);
    while (json_array_size(admin->audit.queue) > 0 &&
           skein_wait(&admin->audit.changed, deadline_ns) == 0)
        continue;
    skein_scope_cancel(&admin->scope);
    skein_scope_join(&admin->scope);
    skein_shield(false);
    admin_open_relay(admin, false);
    peer_withdraw(admin->peer_node, PEER_OPERATION);
    peer_withdraw(admin->peer_node, PEER_OPERATION_STEP);
    peer_withdraw(admin->peer_node, PEER_NEWS);
    skein_metrics_remove(skein_shard_metrics(), admin);
    skein_metrics_remove(skein_shard_metrics(), &admin->gauges);
    skein_metrics_remove(skein_shard_metrics(), &admin->gauges.figures);
    skein_metrics_remove(skein_shard_metrics(), &admin->gauges.backup);
    skein_metrics_remove(skein_shard_metrics(), &admin->gauges.shipping);
    skein_metrics_remove(skein_shard_metrics(), &admin->gauges.rehearsals);
    skein_metrics_remove(skein_shard_metrics(), &admin->gauges.history);
    skein_metrics_remove(skein_shard_metrics(), &admin->verify_gauges);
    destroy(admin);
}

const char *
skein_admin_url(const struct skein_admin *admin)
{
    OBJECT_CHECK(admin);
    return admin->url;
}
