/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/daemon/daemon.h"

#include "kv/directory.h"

static struct kv_daemon *
daemon_of(void *node)
{
    return BASE_CONTAINER_OF(node, struct kv_daemon, node);
}

static int
check_founding(struct node *node, const struct kv_node_options *options, char out_why[512])
{
    if (options->replica.join || options->partitions.is_data_node ||
        node_keys_has_ticket(&node->settings->keys))
        return 0;
    return kv_directory_check_founding(options->replica.data_dir, options->replica.node, out_why);
}

static int
check_directory(struct node *node, char out_why[512])
{
    struct kv_node_options options;
    kv_settings_options(&daemon_of(node)->settings, &options);
    int rc = kv_directory_check(&options, out_why);
    return rc < 0 ? rc : check_founding(node, &options, out_why);
}

static int
open_store(struct node *node, char out_why[512])
{
    struct kv_daemon *self = daemon_of(node);
    struct kv_node_options options;
    kv_settings_options(&self->settings, &options);
    int rc = check_founding(node, &options, out_why);
    if (rc < 0)
        return rc;
    self->find_resources(&options);
    self->process_bytes_max = options.resources.process_bytes_max;
    kv_settings_note_derived(&self->settings, self->process_bytes_max);
    options.server.migrates_when_saturated = self->settings.node.shard_count == 0;
    kv_admin_init(&self->admin, &options);
    kv_directory_note_rdb(options.replica.data_dir);
    node->loading.speaks_resp = !options.server.access.tls_only;
    rc = kv_node_open(&self->store, &options, out_why);
    if (rc < 0)
        return rc;
    node->replicas = kv_node_replicas(self->store);
    node->addr = kv_node_addr(self->store);
    node->tls_addr = kv_node_tls_addr(self->store);
    return 0;
}

static int
manage(struct node *node, struct skein_admin_options *options, char out_why[512])
{
    struct kv_daemon *self = daemon_of(node);
    int rc = kv_admin_open(&self->admin, self->store, *options, out_why);
    node->admin = self->admin.admin;
    return rc;
}

static void
update(struct node *node)
{
    struct kv_node_options options;
    kv_settings_options(&daemon_of(node)->settings, &options);
    kv_node_update(daemon_of(node)->store, &options);
    kv_settings_note_derived(&daemon_of(node)->settings, daemon_of(node)->process_bytes_max);
}

static int
stop_accepting(void *node, uint64_t deadline_ns)
{
    kv_node_stop_accepting(daemon_of(node)->store);
    return 0;
}

static int
drain(void *node, uint64_t deadline_ns)
{
    return kv_node_drain(daemon_of(node)->store, deadline_ns);
}

static int
stop_timers(void *node, uint64_t deadline_ns)
{
    kv_node_stop_timers(daemon_of(node)->store);
    return 0;
}

static int
stop_admin(void *node, uint64_t deadline_ns)
{
    kv_admin_close(&daemon_of(node)->admin);
    return 0;
}

static int
stop_replica(void *node, uint64_t deadline_ns)
{
    kv_node_stop_replica(daemon_of(node)->store, deadline_ns);
    return 0;
}

static int
clean_up(void *node, uint64_t deadline_ns)
{
    kv_node_close(daemon_of(node)->store);
    return 0;
}

static const struct node_stop stops[] = {
    {SKEIN_SHUTDOWN_ACCEPTING, "port", stop_accepting},
    {SKEIN_SHUTDOWN_DRAIN, "clients", drain},
    {SKEIN_SHUTDOWN_TIMERS, "expirer", stop_timers},
    {SKEIN_SHUTDOWN_METRICS, "management", stop_admin},
    {SKEIN_SHUTDOWN_SHARDS, "replica", stop_replica},
    {SKEIN_SHUTDOWN_CLEAN_UP, "node", clean_up},
};

static const struct node_service store = {.name = "skein",
                                          .files = &kv_machine_disk_ops,
                                          .check_directory = check_directory,
                                          .open = open_store,
                                          .manage = manage,
                                          .update = update,
                                          .stops = stops,
                                          .stop_count = BASE_COUNT_OF(stops)};

void
kv_daemon_init(struct kv_daemon *self, void (*find_resources)(struct kv_node_options *options))
{
    *self = (struct kv_daemon){.node = {.service = &store, .settings = &self->settings.node},
                               .find_resources = find_resources};
}
