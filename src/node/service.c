/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service.h"

#include <errno.h>
#include <stdio.h>

#include "base/mem.h"
#include "cluster/admin/admin.h"
#include "cluster/partition/timeouts.h"
#include "config/program.h"
#include "core/process/headroom.h"
#include "net/addr.h"
#include "node/binding/machine.h"
#include "node/feed.h"
#include "node/sim/census.h"
#include "node/sim/cluster.h"
#include "node/token/source.h"
#include "replica/api/activity.h"
#include "replica/api/shortage.h"
#include "replica/control.h"
#include "replica/options.h"
#include "replica/recovery/machine_name.h"
#include "replica/snapshot/backup.h"
#include "skein/call.h"

static struct skein_node *
user_of(void *node)
{
    return BASE_CONTAINER_OF(node, struct skein_node, node);
}

/* ---- the partitions' hooks ---- */

static int
prune(void *owner, struct replica *replica, uint32_t generation,
      const struct skein_partition_range *keep, struct wire_writer *cursor, uint64_t deadline_ns)
{
    const struct skein_node *user = owner;
    return user->machine.can_partition
               ? partition_api_prune(NULL, replica, generation, keep, cursor, deadline_ns)
               : -EOPNOTSUPP;
}

static int
serve(void *owner, uint32_t id, struct replica *replica, struct bytes request,
      struct wire_writer *reply, uint64_t deadline_ns)
{
    struct skein_node *user = owner;
    struct node_shard *here = &user->shards[skein_shard_index()];
    if (request.count == 0 || request.data[0] > FEED_SERVE_SHARED)
        return -SKEIN_EPROTO;
    if (request.data[0] != NODE_SERVE_BACKUP && !node_feed_here(user))
        return -SKEIN_EPROTO;
    if (request.data[0] != NODE_SERVE_BACKUP)
        return feed_shard_serve(here->feed, here->partitions, replica, request, reply, deadline_ns);
    if (!here->partitions)
        return -SKEIN_ENOTLEADER;
    return transfer_serve(&here->sources, here->partitions, id, replica,
                          bytes_borrow(request.data + 1, request.count - 1), reply, deadline_ns);
}

static void
on_close(void *owner, uint32_t id, struct replica *replica)
{
    struct feed_shard *feed = node_feed_here(owner);
    if (feed)
        feed_shard_release(feed, replica);
}

static void
on_map(void *owner, struct partition_shard *shard)
{
    struct skein_node *user = owner;
    struct node_shard *here = &user->shards[skein_shard_index()];
    if (!here->partitions)
        transfer_sources_init(&here->sources, &node_source_ops);
    here->partitions = shard;
    if (here->feed)
        feed_shard_on_map(here->feed);
    /* Wake the fibers that wait for membership changes, because a data node learns of those changes
     * only from the partition map. */
    if (skein_shard_index() == 0)
        skein_wake_all(&user->cluster.view.changed);
}

void
node_record_request(void *node, bool is_write, uint64_t began_ns, int rc)
{
    struct skein_node *user = node;
    if (user->shards)
        node_latency_record(&user->shards[skein_shard_index()].latency, is_write, began_ns, rc);
}

/* ---- opening ---- */

static int
check_directory(struct node *node, char out_why[512])
{
    const struct node_settings *settings = node->settings;
    int rc = machine_name_check(settings->replica.data_dir, user_of(node)->machine.name,
                                &user_of(node)->versions.is_directory_new, out_why);
    return rc < 0 ? rc
                  : node_directory_check(&settings->replica, settings->partitions.is_data_node,
                                         out_why);
}

static int
open_replicas(struct skein_node *user, char out_why[512])
{
    static const struct partition_hooks hooks = {.close = on_close,
                                                 .prune = prune,
                                                 .serves_without_map = true,
                                                 .serve = serve,
                                                 .on_map = on_map,
                                                 .may_partition = node_versions_may_partition,
                                                 .count_bytes = node_machine_count_bytes};
    static const struct partition_hooks without_drop = {
        .prune = prune,
        .serve = serve,
        .serves_without_map = true,
        .on_map = on_map,
        .objection = "this service cannot be partitioned: its program sets neither drop nor merge "
                     "in skein_node_options, nor a routing_key"};
    struct node_settings *settings = user->node.settings;
    int rc =
        node_replicas_open(&user->replicas, &settings->replica, &settings->partitions, out_why);
    if (rc < 0)
        return rc;
    if ((rc = token_source_start(user)) < 0) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "cannot start a fiber: %s", skein_error_text(rc));
        return rc;
    }
    if (user->credentials.password_file)
        user->replicas.access.guard = ROOT_GUARDED;
    else if (settings->allow_open_node)
        user->replicas.access.guard = ROOT_OPEN;
    /* Record the state machine's name here on a data node. On other nodes the root replica records
     * it. */
    if (settings->partitions.is_data_node)
        machine_name_write(settings->replica.data_dir, user->machine.name);
    if (user->options.start || node_serves_http(&user->options))
        node_replicas_advertise(&user->replicas, &settings->advertise, &settings->listen);
    user->shards = mem_zalloc(skein_shard_count() * sizeof *user->shards);
    rc = node_replicas_open_partitions(&user->replicas, &settings->partitions,
                                       user->machine.can_partition ? &hooks : &without_drop, user,
                                       out_why);
    if (rc < 0)
        return rc;
    node_versions_open(user);
    partition_api_attach(user->machine.partitions, user->replicas.root, user->replicas.host);
    partition_api_observe(user->machine.partitions, node_record_request, user);
    node_draw_splits(user);
    node_sim_take_orders(user);
    node_sim_count_messages(user);
    const struct shortage_options shortage = {.account = user->replicas.account,
                                              .is_witness = settings->replica.witness,
                                              .frees = user->options.frees,
                                              .count_bytes = user->options.count_bytes};
    return partition_api_watch_shortage(user->machine.partitions, user->replicas.options->node,
                                        &shortage, out_why);
}

void
node_announce_port(struct skein_node *user, uint16_t port)
{
    const struct node_settings *settings = user->node.settings;
    user->node.addr = settings->listen;
    user->node.addr.port = port;
    node_replicas_advertise(&user->replicas, &settings->advertise, &user->node.addr);
    /* A node that listens on a wildcard address advertises its best guess at its own address. */
    struct replica_peer guess = {0};
    char why[128];
    if (replica_place_parse(user->replicas.client, &guess, why) == 0)
        node_replicas_advertise(&user->replicas, &guess, &user->node.addr);
}

static int
start_port(struct skein_node *user, char out_why[512])
{
    const struct skein_node_options *options = &user->options;
    bool has_port = !node_serves_http(options);
    char listen[NET_ADDR_TEXT_BYTES];
    if (!options->start)
        return 0;
    out_why[0] = '\0';
    net_addr_format(&user->node.settings->listen, listen);
    int port = options->start(options->arg, user, has_port ? listen : NULL, out_why);
    if (port < 0 && !out_why[0])
        snprintf(out_why, 512, "cannot serve at %s: %s", listen, skein_error_text(port));
    if (port > 0 && has_port)
        node_announce_port(user, (uint16_t)port);
    return port < 0 ? port : 0;
}

static int64_t
close_latency(void *latency)
{
    node_latency_deinit(latency);
    return 0;
}

static int
stop_replicas(void *node, uint64_t deadline_ns)
{
    struct skein_node *user = user_of(node);
    node_outbox_stop(user);
    skein_scope_cancel(&user->scope);
    skein_scope_join(&user->scope);
    partition_api_unwatch_shortage(user->machine.partitions);
    node_departure_stop(&user->departure);
    node_cluster_deinit(&user->cluster);
    token_source_stop(user);
    node_credentials_deinit(&user->credentials);
    node_watches_stop(&user->watches);
    node_versions_stop(user);
    node_feed_stop(user);
    node_replicas_stop(&user->replicas, deadline_ns);
    node_feed_deinit(user);
    for (unsigned i = 0; user->shards && i < skein_shard_count(); i++) {
        struct node_latency *latency = &user->shards[i].latency;
        if (latency->reads.durations || latency->writes.durations)
            partition_on_shard(i, close_latency, latency);
    }
    mem_free(user->shards);
    user->shards = NULL;
    return 0;
}

/* Copies the settings that all shards read. */
static void
take_limits(struct skein_node *user)
{
    user->timeout_ns = node_command_timeout_ns(user->node.settings);
    user->outbox_bytes = user->node.settings->outbox_bytes;
    if (user->machine.adapter->activity)
        activity_set_threshold(user->machine.adapter->activity, user->node.settings->slow_ns);
}

static int
open_service(struct node *node, char out_why[512])
{
    struct skein_node *user = user_of(node);
    struct replica_options *replica = &node->settings->replica;
    const char *password_file = node->settings->admin.password_file;
    int rc = 0;
    if (user->options.start && !node_serves_http(&user->options) && !user->options.authenticates)
        rc = skein_node_check_open_port(
            user, "set `authenticates` in skein_node_options if the program does that", out_why);
    if (rc == 0)
        rc = check_directory(node, out_why);
    if (rc == 0)
        rc = node_versions_check(user, out_why);
    if (rc == 0 && password_file)
        rc = node_credentials_use_passwords(&user->credentials, password_file, out_why);
    if (rc < 0) {
        replica->link->ops->stop(replica->link);
        return rc;
    }
    replica_options_fit(replica, headroom_limits().limit_bytes);
    user->machine.adapter->wants_disk = node->settings->is_table_on_disk;
    if (!replica->witness)
        adapter_choose_storage(user->machine.adapter);
    replica->machine_ops = &user->machine.adapter->ops;
    replica->machine_config = user->machine.adapter;
    user->machine.adapter->upgrade.edition_allowed = 1;
    user->shard = skein_shard_current();
    take_limits(user);
    node->replicas = &user->replicas;
    skein_scope_init(&user->scope);
    list_init(&user->transactions);
    node_cluster_init(&user->cluster);
    if ((rc = open_replicas(user, out_why)) < 0 || (rc = start_port(user, out_why)) < 0) {
        skein_shield(true);
        (void)stop_replicas(node, skein_deadline_in(NODE_STOP_NS));
        skein_shield(false);
    }
    return rc;
}

/* ---- management ---- */

static int
read_editions(struct skein_node *user, struct partition_editions *out_editions)
{
    struct partition_host *host = user->replicas.host;
    struct timeouts timeouts =
        node_timeouts(user->replicas.root, host ? partition_host_shard(host) : NULL);
    return partition_api_editions(user->machine.partitions, NULL, out_editions,
                                  timeouts_deadline(timeouts, TIMEOUT_COMMIT));
}

static int
save_partitions(void *arg, struct backup_sink *sink, char out_why[512])
{
    struct skein_node *user = arg;
    struct partition_editions editions;
    /* Refuse a backup during a migration. A migrating partition would also refuse, but could not
     * report why. */
    if (!sink->is_stale && user->machine.adapter->extras.migrate &&
        user->options.machine->edition > 1 && read_editions(user, &editions) == 0 &&
        editions.is_migrating) {
        snprintf(out_why, 512,
                 "the state is being migrated to edition %u; try again when that has ended",
                 editions.highest);
        return -SKEIN_EREFUSED;
    }
    return node_backup_send(&user->replicas.access, user->machine.adapter,
                            node_command_timeout_ns(user->node.settings), sink, out_why);
}

int
skein_node_backup(struct skein_node *node, const char *path, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    struct replica *root = node->replicas.root;
    if (root && control_is_witness(root)) {
        snprintf(out_why, 512, "a witness makes no backup; ask another node");
        return -EOPNOTSUPP;
    }
    int rc = root ? replica_backup_save(root, path, SKEIN_NEVER, out_why) : -SKEIN_EMOVED;
    return rc == -SKEIN_EMOVED ? backup_save(path, save_partitions, node, out_why) : rc;
}

static int
manage(struct node *node, struct skein_admin_options *options, char out_why[512])
{
    struct skein_node *user = user_of(node);
    /* Start exchanging versions with the other nodes only now, after the service's `start`
     * callback, because a language binding sets its version description in that callback. */
    int rc = node_versions_start(user);
    if (rc < 0) {
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
        return rc;
    }
    if (user->credentials.password_file)
        options->anonymous_role = SKEIN_ROLE_NONE;
    if (user->options.manage)
        user->options.manage(user->options.arg, options);
    rc = node_replicas_manage(&user->replicas, options, save_partitions, user, &node->admin,
                              out_why);
    if (rc == 0 && node->admin)
        node_credentials_attach(&user->credentials, user->machine.adapter,
                                user->options.handlers != NULL, node->admin);
    if (rc < 0)
        return rc;
    node_cluster_on_started(&user->cluster);
    rc = node_ports_start(user, out_why);
    if (rc == 0 && !node->is_interrupted)
        node_outbox_start(user);
    return rc;
}

static void
update(struct node *node)
{
    struct skein_node *user = user_of(node);
    const struct skein_node_options *options = &user->options;
    take_limits(user);
    replica_options_fit(&node->settings->replica, headroom_limits().limit_bytes);
    if (user->replicas.root)
        replica_update(user->replicas.root, &node->settings->replica);
    option_copy_live(options->options, options->option_count, 0, options->settings,
                     (char *)node->settings + NODE_OWN_SETTINGS_AT, options->settings_bytes);
    if (options->on_change)
        options->on_change(options->arg);
}

/* ---- stopping ---- */

static void
linger(struct node *node)
{
    node_ports_linger(user_of(node));
}

static int
stop_port(void *node, uint64_t deadline_ns)
{
    const struct skein_node_options *options = &user_of(node)->options;
    user_of(node)->machine.adapter->upgrade.saves_at_stop = !user_of(node)->skips_last_checkpoint;
    node_departure_stop(&user_of(node)->departure);
    node_cluster_end_waits(&user_of(node)->cluster);
    node_feed_drain(user_of(node));
    node_outbox_stop(user_of(node));
    node_ports_stop(user_of(node), deadline_ns);
    if (options->stop)
        options->stop(options->arg, deadline_ns);
    return 0;
}

static int
stop_admin(void *arg, uint64_t deadline_ns)
{
    struct node *node = arg;
    struct skein_admin *admin = node->admin;
    node_cluster_deinit(&user_of(node)->cluster);
    node->admin = NULL;
    skein_admin_close(admin);
    return 0;
}

void
node_service_init(struct skein_node *user, const struct skein_machine_extras *extras)
{
    static const struct node_stop stops[] = {
        {SKEIN_SHUTDOWN_DRAIN, "clients", stop_port},
        {SKEIN_SHUTDOWN_METRICS, "management", stop_admin},
        {SKEIN_SHUTDOWN_SHARDS, "replica", stop_replicas},
    };
    node_machine_init(&user->machine, &user->options, extras);
    node_outbox_init(user);
    binding_tag_state(user);
    user->service = (struct node_service){.name = user->options.machine->name,
                                          .files = &user->machine.adapter->ops,
                                          .check_directory = check_directory,
                                          .open = open_service,
                                          .manage = manage,
                                          .update = update,
                                          .stops = stops,
                                          .stop_count = BASE_COUNT_OF(stops),
                                          .version = user->options.version,
                                          .linger = linger};
    user->node.service = &user->service;
}
