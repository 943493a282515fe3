/* SPDX-License-Identifier: Apache-2.0 */
/* skein serve: the store as the service of a node (node/node.h). */
#include "app/commands.h"
#include "app/serve/resources.h"
#include "app/serve/serve.h"
#include "kv/admin/admin.h"
#include "kv/directory.h"
#include "node/process.h"

struct serve {
    struct node node;
    struct kv_settings settings;
    struct kv_node *store;
    struct kv_admin admin;
};

static struct serve *
serve_of(void *node)
{
    return BASE_CONTAINER_OF(node, struct serve, node);
}

static int
check_directory(struct node *node, char out_why[512])
{
    struct kv_node_options options;
    kv_settings_options(&serve_of(node)->settings, &options);
    return kv_directory_check(&options, out_why);
}

static int
open_store(struct node *node, char out_why[512])
{
    struct serve *serve = serve_of(node);
    struct kv_node_options options;
    kv_settings_options(&serve->settings, &options);
    serve_resources_find(&options);
    kv_admin_init(&serve->admin, &options);
    int rc = kv_node_open(&serve->store, &options, out_why);
    if (rc < 0)
        return rc;
    node->replicas = kv_node_replicas(serve->store);
    node->addr = kv_node_addr(serve->store);
    node->tls_addr = kv_node_tls_addr(serve->store);
    return 0;
}

static int
manage(struct node *node, struct skein_admin_options *options, char out_why[512])
{
    struct serve *serve = serve_of(node);
    int rc = kv_admin_open(&serve->admin, serve->store, *options, out_why);
    node->admin = serve->admin.admin;
    return rc;
}

static void
update(struct node *node)
{
    struct kv_node_options options;
    kv_settings_options(&serve_of(node)->settings, &options);
    kv_node_update(serve_of(node)->store, &options);
}

static int
stop_accepting(void *node, uint64_t deadline_ns)
{
    kv_node_stop_accepting(serve_of(node)->store);
    return 0;
}

static int
drain(void *node, uint64_t deadline_ns)
{
    return kv_node_drain(serve_of(node)->store, deadline_ns);
}

static int
stop_timers(void *node, uint64_t deadline_ns)
{
    kv_node_stop_timers(serve_of(node)->store);
    return 0;
}

static int
stop_admin(void *node, uint64_t deadline_ns)
{
    kv_admin_close(&serve_of(node)->admin);
    return 0;
}

static int
stop_replica(void *node, uint64_t deadline_ns)
{
    kv_node_stop_replica(serve_of(node)->store, deadline_ns);
    return 0;
}

static int
clean_up(void *node, uint64_t deadline_ns)
{
    kv_node_close(serve_of(node)->store);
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

int
cmd_serve(int argc, char **argv)
{
    struct serve serve = {.node = {.service = &store, .settings = &serve.settings.node}};
    int status = FLAGS_EXIT_USAGE;
    if (flags_wants_help(argc - 1, argv + 1)) {
        flags_print_help(serve_command());
        return 0;
    }
    if (serve_load(&serve.settings, argc - 1, argv + 1) == 0) {
        mem_prefer_huge_pages();
        status = node_process_run(&serve.node, "skein serve");
    } else {
        flags_print_problems("serve", serve.settings.node.config);
    }
    skein_config_close(serve.settings.node.config);
    return status;
}
