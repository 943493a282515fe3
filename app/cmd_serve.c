/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "app/commands.h"
#include "app/notify.h"
#include "app/serve_config.h"
#include "app/serve_resources.h"
#include "app/world.h"
#include "kv/admin.h"
#include "net/addr.h"
#include "replica/link/link_tcp.h"
#include "skein/call.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/io.h"
#include "skein/metrics.h"
#include "skein/process.h"
#include "skein/telemetry.h"
#include "skein/version.h"

/* Between two looks for names that do not resolve yet. */
#define NAMES_NS UINT64_C(1000000000)
#define SEAT_NS UINT64_C(100000000)

/* What ends a node: a signal, or its replica's failure. */
struct serve {
    struct serve_config *config;
    struct skein_backend_choice backend;
    struct kv_node *node;
    struct kv_admin admin;
    struct skein_waitq ended, reload;
    bool reload_wanted;
    struct skein_signals *signals;
    struct obs_sink *sink;
    struct skein_host_metrics *host_metrics;
    struct skein_telemetry *telemetry;
    int signal;  /* the one that came first; 0: none */
    int failure; /* of the replica */
    char why[512];
};

static void
watch_signals(void *arg)
{
    struct serve *serve = arg;
    struct skein_signal signal;
    while (skein_signals_next(serve->signals, &signal, SKEIN_NEVER) == 0) {
        if (signal.number == SIGHUP) {
            serve->reload_wanted = true;
            skein_wake_all(&serve->reload);
            continue;
        }
        if (serve->signal) {
            /* Crash-safe: what is acknowledged is on disk. */
            obs_log(OBS_WARN, "serve", "second signal, ending at once", "signal=%d", signal.number);
            _exit(1);
        }
        serve->signal = signal.number;
        obs_log(OBS_INFO, "serve", "stopping", "signal=%d from=%d", signal.number,
                (int)signal.sender);
        skein_wake_all(&serve->ended);
    }
}

static void
watch_node(void *arg)
{
    struct serve *serve = arg;
    int rc = kv_node_wait(serve->node, serve->why);
    if (rc == -SKEIN_ECANCELED)
        return;
    serve->failure = rc;
    skein_wake_all(&serve->ended);
}

static void
apply_change(void *owner, const void *settings)
{
    struct serve *serve = owner;
    const struct serve_config *changed = settings;
    serve->sink->levels = changed->log_levels;
    serve->config->node.shutdown_timeout_ns = changed->node.shutdown_timeout_ns;
    kv_node_update(serve->node, &changed->node);
}

static void
reload(struct skein_config *config)
{
    char quoted[1100];
    int rc = skein_config_reload(config);
    for (size_t i = 0; rc == -SKEIN_EINVALID && skein_config_problem(config, i); i++) {
        const char *why = skein_config_problem(config, i);
        obs_log(OBS_ERROR, "config", "not reloaded", "why=%s",
                obs_quote(quoted, sizeof(quoted), why, strlen(why)));
    }
    if (rc == -SKEIN_ENOTFOUND)
        obs_log(OBS_INFO, "serve", "ignoring SIGHUP", "why=\"there is no --config file\"");
    else if (rc >= 0)
        obs_log(OBS_INFO, "config", "reloaded", "changed=%d", rc);
}

/* A SIGHUP that came during startup or during a reload is served afterwards. */
static void
watch_reloads(void *arg)
{
    struct serve *serve = arg;
    while (serve->reload_wanted || skein_wait(&serve->reload, SKEIN_NEVER) == 0) {
        serve->reload_wanted = false;
        reload(serve->config->node.config);
    }
}

static void
log_backend(const struct skein_backend_choice *choice)
{
    obs_log(choice->refusal ? OBS_WARN : OBS_INFO, "serve", "backend",
            "name=%s why=\"%s\" shards=%u", skein_backend_kind_name(choice->kind), choice->why,
            skein_shard_count());
}

static int
fail(struct serve *serve, int rc)
{
    char quoted[600];
    if (serve->why[0] == '\0')
        snprintf(serve->why, sizeof(serve->why), "%s", skein_error_text(rc));
    obs_log(OBS_ERROR, "serve", "failed", "code=%s why=%s", skein_error_name(rc),
            obs_quote(quoted, sizeof(quoted), serve->why, strlen(serve->why)));
    fprintf(stderr, "skein serve: %s\n", serve->why);
    /* Who was removed is done: nothing should start it again. */
    return rc == -SKEIN_EREMOVED ? 0 : 1;
}

static void
count_log_lines(struct obs_sink *sink)
{
    static const struct skein_metric lines = {"skein_log_lines_total", "Lines logged, by level.",
                                              SKEIN_COUNTER, 0, sizeof(uint64_t)};
    static const struct skein_metric suppressed = {
        "skein_log_suppressed_total", "Lines not logged: too many of one event in a second.",
        SKEIN_COUNTER, 0, sizeof(uint64_t)};
    struct skein_metrics *metrics = skein_shard_metrics();
    /* A registry that is full has counted it. */
    for (int level = 0; level < SKEIN_LOG_OFF; level++) {
        struct skein_label label = {"level", skein_log_level_name((enum skein_log_level)level)};
        (void)!skein_metrics_add(metrics, &sink->counts.lines[level], &lines, 1, &label, 1);
    }
    (void)!skein_metrics_add(metrics, &sink->counts.suppressed, &suppressed, 1, NULL, 0);
}

/* Before the node is opened: its first reads count, too. */
static int
limit_disk(struct serve *serve)
{
    const char *path = serve->config->io_properties;
    char text[SKEIN_IO_TEXT_BYTES_MAX + 1], why[256];
    struct skein_io_properties properties;
    if (!path)
        return 0;
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    ssize_t n = handle < 0 ? handle : skein_file_pread(handle, text, sizeof(text), 0);
    if (handle >= 0)
        skein_close(handle);
    if (n < 0) {
        snprintf(serve->why, sizeof(serve->why), "--io-properties %.300s: %s", path,
                 skein_error_text((int)n));
        return (int)n;
    }
    int rc = skein_io_properties_parse(text, (size_t)n, &properties, why);
    if (rc < 0) {
        snprintf(serve->why, sizeof(serve->why), "--io-properties %.200s: %s", path, why);
        return rc;
    }
    obs_log(OBS_INFO, "serve", "disk limited",
            "read_iops=%" PRIu64 " write_iops=%" PRIu64 " read_bytes_per_second=%" PRIu64
            " write_bytes_per_second=%" PRIu64,
            properties.read_iops, properties.write_iops, properties.read_bytes_per_second,
            properties.write_bytes_per_second);
    return skein_io_limit(&properties);
}

/* Until this node knows the address to listen on, or a signal comes. */
static int
await_names(struct serve *serve)
{
    struct serve_config *config = serve->config;
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct skein_dns *dns;
    char why[256] = "", before[256] = "", quoted[600];
    uint32_t own_node = config->peer_listen.port ? 0 : config->node.replica.node;
    options.negative_ns_max = NAMES_NS;
    int rc = skein_dns_open(&dns, &options);
    if (rc < 0)
        return rc;
    while (!serve->signal &&
           (rc = serve_names_lookup(dns, &config->names, own_node, &config->peers, why)) < 0 &&
           rc != -SKEIN_EINVALID) {
        if (strcmp(why, before) != 0)
            obs_log(OBS_WARN, "serve", "waits for a name in --peers", "why=%s",
                    obs_quote(quoted, sizeof(quoted), why, strlen(why)));
        memcpy(before, why, sizeof(before));
        (void)!skein_wait(&serve->ended, skein_deadline_in(NAMES_NS));
    }
    skein_dns_close(dns);
    if (rc == 0 && !serve->signal)
        rc = serve_config_check(config, why);
    if (rc < 0)
        snprintf(serve->why, sizeof(serve->why), "%s", why);
    return serve->signal ? 0 : rc;
}

/* Until this node is a founder or is invited, or a signal comes. A standby stays here. */
static int
await_seat(struct serve *serve)
{
    int rc = serve_cluster_open(serve->config, serve->why);
    if (rc < 0)
        return rc;
    for (bool said = false; !serve->signal; said = true) {
        if ((rc = serve_cluster_take_seat(serve->config, serve->why)) != -SKEIN_EAGAIN)
            return rc;
        if (!said)
            notify_manager("READY=1");
        (void)!skein_wait(&serve->ended, skein_deadline_in(SEAT_NS));
    }
    return 0;
}

static void
watch_cluster(void *arg)
{
    struct serve *serve = arg;
    int rc = serve_cluster_run(serve->config, serve->node, serve->why);
    if (rc == 0)
        return;
    serve->failure = rc;
    skein_wake_all(&serve->ended);
}

static int
open_node(struct serve *serve)
{
    struct kv_node_options *options = &serve->config->node;
    struct link_tcp_options link = {.cluster_name = options->replica.cluster_name,
                                    .node = options->replica.node,
                                    .peers = options->replica.peers,
                                    .peer_count = options->replica.peer_count,
                                    .queue_bytes_max = options->replica.pending_bytes_max};
    link.listen = serve->config->peer_listen.port ? &serve->config->peer_listen : NULL;
    link.awaits_members = !serve->config->cluster.discover; /* gossip has looked already */
    link.loopback_only = !serve->config->allow_plaintext;
    serve_keys_apply(serve->config, &link);
    serve_cluster_apply(&serve->config->cluster, &link);
    for (uint32_t i = 0; options->partitions.is_data_node && i < link.peer_count; i++) {
        if (link.peers[i].node == link.node) { /* its link is there only for the port */
            link.peers += i;
            link.peer_count = 1;
        }
    }
    options->partitions.enabled = true;
    options->partitions.key = link.key;
    options->partitions.zone = serve->config->cluster.zone;
    int rc = link_tcp_open(&options->replica.link, &link);
    if (rc < 0)
        return rc;
    serve_resources_find(options);
    kv_admin_init(&serve->admin, options);
    rc = kv_node_open(&serve->node, options, serve->why);
    if (rc < 0)
        return rc;
    skein_config_on_change(options->config, apply_change, serve);
    rc = serve_admin_open(&serve->admin, serve->node, serve->config, serve->why);
    if (rc < 0)
        kv_node_stop(serve->node);
    return rc;
}

/* OTEL_* variables are often set for a whole machine, so bad ones do not stop the node. */
static void
open_telemetry(struct serve *serve)
{
    const struct replica_options *replica = &serve->config->node.replica;
    char instance[96], why[512], quoted[600];
    snprintf(instance, sizeof(instance), "%s-%" PRIu32, replica->cluster_name, replica->node);
    const struct skein_label resource[] = {{"service.version", SKEIN_VERSION_STRING},
                                           {"service.instance.id", instance},
                                           {"skein.cluster", replica->cluster_name}};
    if (skein_telemetry_open_otlp(&serve->telemetry, "skein", resource, BASE_COUNT_OF(resource),
                                  why) < 0)
        obs_log(OBS_ERROR, "telemetry", "nothing is exported", "why=%s",
                obs_quote(quoted, sizeof(quoted), why, strlen(why)));
    else if (serve->telemetry)
        obs_log(OBS_INFO, "telemetry", "exporting by OTLP", NULL);
}

/* ---- the end ---- */

/* Stopping to accept, the timers and the metrics wait for nobody; the replica at least this long.
 */
#define STOP_NS UINT64_C(2000000000)

static int
stop_accepting(void *arg, uint64_t deadline_ns)
{
    kv_node_stop_accepting(arg);
    return 0;
}

static int
drain(void *arg, uint64_t deadline_ns)
{
    return kv_node_drain(arg, deadline_ns);
}

static int
stop_timers(void *arg, uint64_t deadline_ns)
{
    kv_node_stop_timers(arg);
    return 0;
}

static int
stop_admin(void *arg, uint64_t deadline_ns)
{
    kv_admin_close(arg);
    return 0;
}

static int
stop_metrics(void *arg, uint64_t deadline_ns)
{
    kv_node_stop_metrics(arg);
    return 0;
}

/* While the replica's metrics still exist. A dead collector delays this by half of the time. */
static int
stop_telemetry(void *arg, uint64_t deadline_ns)
{
    struct serve *serve = arg;
    skein_telemetry_close(serve->telemetry, deadline_ns - STOP_NS / 2);
    serve->telemetry = NULL;
    return 0;
}

static int
stop_replica(void *arg, uint64_t deadline_ns)
{
    kv_node_stop_replica(arg, deadline_ns);
    return 0;
}

static int
clean_up(void *arg, uint64_t deadline_ns)
{
    kv_node_close(arg);
    return 0;
}

static void
log_shutdown(const struct skein_shutdown *shutdown)
{
    struct skein_shutdown_entry entry;
    for (size_t i = 0; skein_shutdown_entry(shutdown, i, &entry); i++) {
        bool done = entry.outcome == SKEIN_SHUTDOWN_DONE;
        obs_log(done ? OBS_DEBUG : OBS_WARN, "serve", "shutdown",
                "phase=\"%s\" what=\"%s\" outcome=\"%s\" result=%s ms=%" PRIu64,
                skein_shutdown_phase_name(entry.phase), entry.name,
                skein_shutdown_outcome_name(entry.outcome),
                entry.result < 0 ? skein_error_name(entry.result) : "0", entry.took_ns / 1000000);
    }
}

/* In order, each within its time; what did not finish is said. */
static void
stop_node(struct serve *serve)
{
    struct skein_shutdown *shutdown = skein_shutdown_open();
    uint64_t timeout_ns = serve->config->node.shutdown_timeout_ns;
    const struct {
        enum skein_shutdown_phase phase;
        const char *name;
        uint64_t timeout_ns;
        int (*stop)(void *arg, uint64_t deadline_ns);
    } steps[] = {
        {SKEIN_SHUTDOWN_ACCEPTING, "port", STOP_NS, stop_accepting},
        {SKEIN_SHUTDOWN_DRAIN, "clients", timeout_ns, drain},
        {SKEIN_SHUTDOWN_TIMERS, "expirer", STOP_NS, stop_timers},
        {SKEIN_SHUTDOWN_METRICS, "metrics", STOP_NS, stop_metrics},
        {SKEIN_SHUTDOWN_SHARDS, "replica", timeout_ns > STOP_NS ? timeout_ns : STOP_NS,
         stop_replica},
        {SKEIN_SHUTDOWN_CLEAN_UP, "node", STOP_NS, clean_up},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(steps); i++) {
        int added = skein_shutdown_add(shutdown, steps[i].phase, steps[i].name, steps[i].timeout_ns,
                                       steps[i].stop, serve->node);
        skein_assert(added == 0);
    }
    int rc = skein_shutdown_add(shutdown, SKEIN_SHUTDOWN_METRICS, "management", 2 * STOP_NS,
                                stop_admin, &serve->admin);
    skein_assert(rc == 0);
    rc = skein_shutdown_add(shutdown, SKEIN_SHUTDOWN_METRICS, "telemetry", STOP_NS, stop_telemetry,
                            serve);
    skein_assert(rc == 0);
    rc = skein_shutdown_run(shutdown);
    log_shutdown(shutdown);
    if (rc == -SKEIN_EBUSY) {
        obs_log(OBS_ERROR, "serve", "something does not end, ending at once", NULL);
        _exit(1);
    }
    skein_shutdown_close(shutdown);
}

static int
serve_main(void *arg)
{
    struct serve *serve = arg;
    struct skein_scope scope, watch;
    char text[NET_ADDR_TEXT_BYTES];
    int status = 0;
    skein_scope_init(&scope);
    skein_scope_init(&watch);
    skein_waitq_init(&serve->ended);
    skein_waitq_init(&serve->reload);
    log_backend(&serve->backend);
    count_log_lines(serve->sink);
    int rc = skein_spawn(&scope, "signals", watch_signals, serve, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = limit_disk(serve);
    if (rc == 0)
        rc = serve_keys_load(serve->config, serve->why);
    if (rc == 0 && serve->config->names.count > 0)
        rc = await_names(serve);
    if (rc == 0 && serve->config->cluster.discover)
        rc = await_seat(serve);
    if (rc == 0 && !serve->signal)
        open_telemetry(serve);
    if (rc == 0 && !serve->signal)
        rc = open_node(serve);
    if (rc < 0 || !serve->node)
        goto end;
    struct skein_addr addr = kv_node_addr(serve->node);
    obs_log(OBS_INFO, "serve", "listening", "node=%" PRIu32 " addr=%s pid=%d",
            serve->config->node.replica.node, net_addr_format(&addr, text), (int)getpid());
    if (serve->config->has_tls_port) {
        addr = kv_node_tls_addr(serve->node);
        obs_log(OBS_INFO, "serve", "TLS port", "addr=%s", net_addr_format(&addr, text));
    }
    if (serve->config->node.metrics) {
        addr = kv_node_metrics_addr(serve->node);
        obs_log(OBS_INFO, "serve", "metrics", "addr=%s", net_addr_format(&addr, text));
    }
    /* Not only once there is a leader: a cluster's first node must be able to start alone. */
    notify_manager("READY=1");
    rc = skein_spawn(&watch, "node", watch_node, serve, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = skein_host_metrics_open(&serve->host_metrics, serve->config->node.replica.data_dir);
    if (rc == 0)
        rc = skein_spawn(&watch, "reload", watch_reloads, serve, SKEIN_STACK_LARGE);
    if (rc == 0 && serve->config->cluster.discover)
        rc = skein_spawn(&watch, "cluster", watch_cluster, serve, SKEIN_STACK_LARGE);
    while (rc == 0 && !serve->signal && !serve->failure)
        rc = skein_wait(&serve->ended, SKEIN_NEVER);
    if (rc == 0)
        rc = serve->failure;
    skein_scope_cancel(&watch);
    skein_scope_join(&watch);
    rc = serve_cluster_on_end(serve->config, kv_node_replica(serve->node), rc, serve->why);
    notify_manager("STOPPING=1");
    stop_node(serve);
end:
    skein_telemetry_close(serve->telemetry, 0);
    skein_host_metrics_close(serve->host_metrics);
    serve_cluster_close(&serve->config->cluster);
    serve_keys_deinit(&serve->config->keys);
    if (rc < 0)
        status = fail(serve, rc);
    else
        obs_log(OBS_INFO, "serve", "stopped", NULL);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return status;
}

static int
run(struct serve_config *config)
{
    static const int signals[] = {SIGTERM, SIGINT, SIGHUP};
    struct serve serve = {.config = config};
    /* Before any thread is started, so that none of them takes the signals. */
    int rc = skein_signals_open(&serve.signals, signals, BASE_COUNT_OF(signals));
    if (rc < 0) {
        fprintf(stderr, "skein serve: signals: %s\n", skein_error_text(rc));
        return 1;
    }
    mem_prefer_huge_pages();
    struct obs_sink sink = world_sink(&config->log_levels);
    serve.sink = &sink;
    obs_set_sink(&sink);
    int status = world_run_shards("serve", config->shard_count, config->backend, &serve.backend,
                                  serve_main, &serve);
    obs_set_sink(NULL);
    skein_signals_close(serve.signals);
    return status;
}

int
cmd_serve(int argc, char **argv)
{
    struct serve_config config;
    int status = FLAGS_EXIT_USAGE;
    if (flags_wants_help(argc - 1, argv + 1)) {
        flags_print_help(&serve_command);
        return 0;
    }
    if (serve_config_load(&config, argc - 1, argv + 1) == 0)
        status = run(&config);
    else
        flags_print_problems("serve", config.node.config);
    skein_config_close(config.node.config);
    return status;
}
