/* SPDX-License-Identifier: Apache-2.0 */
/* A process that runs one node: signals, logs, telemetry, the service manager and the exit status.
 */
#include "node/process.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cluster/partition/node.h"
#include "config/origin.h"
#include "config/program.h"
#include "core/housekeeping.h"
#include "net/addr.h"
#include "core/process/limits.h"
#include "core/sched/watchdog.h"
#include "net/notify.h"
#include "node/monitoring/scrape.h"
#include "node/monitoring/telemetry.h"
#include "obs/log.h"
#include "skein/call.h"
#include "skein/file.h"
#include "skein/io.h"
#include "skein/metrics.h"
#include "skein/shard.h"
#include "skein/telemetry.h"
#include "skein/version.h"

#define LEVELS_NS UINT64_C(1000000000)

struct process {
    const char *program;
    struct node *node;
    struct skein_backend_choice backend;
    struct skein_waitq reload;
    bool reload_wanted;
    struct skein_signals *signals;
    struct obs_sink sink;
    struct node_log_output log_output;
    struct skein_host_metrics *host_metrics;
    struct node_telemetry telemetry;
    int signal; /* the one that came first; 0: none */
    bool has_failed;
    char why[512];
};

static void
limit_shutdown(const struct node_settings *settings)
{
    watchdog_limit_shutdown(settings->ports.stop_delay_ns + settings->shutdown_timeout_ns);
}

static void
watch_signals(void *arg)
{
    struct process *process = arg;
    struct skein_signal signal;
    while (skein_signals_next(process->signals, &signal, SKEIN_NEVER) == 0) {
        if (signal.number == SIGHUP) {
            process->reload_wanted = true;
            skein_wake_all(&process->reload);
            continue;
        }
        if (process->signal) {
            /* Crash-safe: what is acknowledged is on disk. */
            obs_log(OBS_WARN, "serve", "second signal, ending at once", "signal=%d", signal.number);
            _exit(1);
        }
        process->signal = signal.number;
        /* The setting may have changed since the start. */
        limit_shutdown(process->node->settings);
        obs_log(OBS_INFO, "serve", "stopping", "signal=%d from=%d", signal.number,
                (int)signal.sender);
        node_interrupt(process->node);
    }
}

static void
reload(struct skein_config *config)
{
    int rc = skein_config_reload(config);
    for (size_t i = 0; rc == -SKEIN_EINVALID && skein_config_problem(config, i); i++) {
        const char *why = skein_config_problem(config, i);
        obs_log(OBS_ERROR, "config", "not reloaded", "why=\"%s\"", why);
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
    struct process *process = arg;
    while (process->reload_wanted || skein_wait(&process->reload, SKEIN_NEVER) == 0) {
        process->reload_wanted = false;
        reload(process->node->settings->config);
    }
}

static int64_t
set_levels(void *levels)
{
    (void)!skein_log_set_levels(levels); /* a shard without a sink logs nothing */
    return 0;
}

/* Every shard has its own copy of the levels, and changes are made on this one. */
static void
spread_levels(void *arg)
{
    struct skein_log_levels levels, known = {0};
    do {
        if (!skein_log_get_levels(&levels) || memcmp(&levels, &known, sizeof(levels)) == 0)
            continue;
        memcpy(&known, &levels, sizeof(levels));
        for (unsigned i = 1; i < skein_shard_count(); i++)
            partition_on_shard(i, set_levels, &known);
    } while (skein_sleep(housekeeping_deadline(LEVELS_NS)) == 0);
}

static void
log_backend(const struct skein_backend_choice *choice)
{
    obs_log(choice->refusal ? OBS_WARN : OBS_INFO, "serve", "backend",
            "name=%s why=\"%s\" shards=%u", skein_backend_kind_name(choice->kind), choice->why,
            skein_shard_count());
}

static void
log_unknown_variable(void *arg, const char *text)
{
    obs_log(OBS_WARN, "config", "unknown variable", "why=\"%s\"", text);
}

/* A file's mode is a fact about the host, which the backend does not tell. */
static void
warn_of_readable_secrets(const struct node_settings *settings)
{
    static const char *const options[] = {
        "key",        "previous-key",       "secret-file", "ticket-file",  "requirepass-file",
        "users-file", "http-password-file", "tls-key",     "http-tls-key", "config"};
    struct skein_config_entry entry;
    bool file_has_secret = false;
    for (size_t i = 0; skein_config_at(settings->config, i, &entry); i++)
        file_has_secret |= entry.option->secret && entry.source == SKEIN_CONFIG_FILE;
    for (size_t i = 0; i < BASE_COUNT_OF(options); i++) {
        struct stat status;
        if (config_get_builtin(settings->config, options[i], &entry) < 0 || !entry.value ||
            (entry.option->parse == skein_option_file && !file_has_secret))
            continue;
        if (stat(entry.value, &status) == 0 && S_ISREG(status.st_mode) && status.st_mode & S_IROTH)
            obs_log(OBS_WARN, "config",
                    "everybody can read a password or a key; run chmod o-r on its file",
                    "option=%s file=\"%s\"", options[i], entry.value);
    }
}

static int
fail(struct process *process, int rc)
{
    if (process->why[0] == '\0')
        snprintf(process->why, sizeof(process->why), "%s", skein_error_text(rc));
    obs_log(OBS_ERROR, "serve", "failed", "code=%s why=\"%s\"", skein_error_name(rc), process->why);
    process->has_failed = true;
    /* A node that was removed is done: nothing should start it again. */
    return rc == -SKEIN_EREMOVED ? 0 : 1;
}

static void
count_log_lines(struct obs_sink *sink)
{
    static const struct skein_metric lines = {"skein_log_lines_total", "Lines logged, by level.",
                                              SKEIN_COUNTER, 0, sizeof(uint64_t)};
    static const struct skein_metric suppressed = {"skein_log_suppressed_total",
                                                   "Lines dropped by the rate limit.",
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
limit_disk(struct process *process)
{
    const char *path = process->node->settings->io_properties;
    char text[SKEIN_IO_TEXT_BYTES_MAX + 1], why[SKEIN_WHY_BYTES_MAX];
    struct skein_io_properties properties;
    if (!path)
        return 0;
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    ssize_t n = handle < 0 ? handle : skein_file_pread(handle, text, sizeof(text), 0);
    if (handle >= 0)
        skein_close(handle);
    if (n < 0) {
        snprintf(process->why, sizeof(process->why), "--io-properties %.300s: %s", path,
                 skein_error_text((int)n));
        return (int)n;
    }
    int rc = skein_io_properties_parse(text, (size_t)n, &properties, why);
    if (rc < 0) {
        snprintf(process->why, sizeof(process->why), "--io-properties %.200s: %.280s", path, why);
        return rc;
    }
    obs_log(OBS_INFO, "serve", "disk limited",
            "read_iops=%" PRIu64 " write_iops=%" PRIu64 " read_bytes_per_second=%" PRIu64
            " write_bytes_per_second=%" PRIu64,
            properties.read_iops, properties.write_iops, properties.read_bytes_per_second,
            properties.write_bytes_per_second);
    return skein_io_limit(&properties);
}

/* Every shard reads the same variables, so only the first warns about them. */
static int
open_exporter(void *arg, struct skein_telemetry **out_telemetry, char out_why[512])
{
    const struct node *node = arg;
    const struct replica_options *replica = &node->settings->replica;
    char instance[96];
    snprintf(instance, sizeof(instance), "%s-%" PRIu32, replica->cluster_name, replica->node);
    const char *version = node->service->version ? node->service->version : SKEIN_VERSION_STRING;
    const struct skein_label resource[] = {{"service.version", version},
                                           {"service.instance.id", instance},
                                           {"skein.cluster", replica->cluster_name}};
    struct skein_log_sink *sink = skein_shard_index() > 0 ? skein_log_set_sink(NULL) : NULL;
    int rc = skein_telemetry_open_otlp(out_telemetry, node->service->name, resource,
                                       BASE_COUNT_OF(resource), out_why);
    if (sink)
        skein_log_set_sink(sink);
    return rc;
}

/* OTEL_* variables are often set for a whole machine, so bad ones do not stop the node. */
static void
open_telemetry(struct process *process)
{
    char why[512];
    if (node_telemetry_open(&process->telemetry, open_exporter, process->node, why) < 0)
        obs_log(OBS_ERROR, "telemetry", "nothing is exported", "why=\"%s\"", why);
    else if (process->telemetry.of_shard)
        obs_log(OBS_INFO, "telemetry", "exporting by OTLP", NULL);
}

/* While the replica's metrics still exist. A dead collector delays this by half of the time. */
static int
stop_telemetry(void *arg, uint64_t deadline_ns)
{
    struct process *process = arg;
    node_telemetry_close(&process->telemetry, deadline_ns - NODE_STOP_NS / 2);
    return 0;
}

static void
log_ports(const struct node *node)
{
    char text[NET_ADDR_TEXT_BYTES];
    obs_log(OBS_INFO, "serve", "listening", "node=%" PRIu32 " addr=%s pid=%d",
            node->settings->replica.node, net_addr_format(&node->addr, text), (int)getpid());
    if (node->tls_addr.port)
        obs_log(OBS_INFO, "serve", "TLS port", "addr=%s", net_addr_format(&node->tls_addr, text));
    if (node->scrape) {
        struct skein_addr addr = node_scrape_addr(node->scrape);
        obs_log(OBS_INFO, "serve", "metrics", "addr=%s", net_addr_format(&addr, text));
    }
}

/* Not only once there is a leader: a cluster's first node must be able to start alone. */
static void
report_ready(void)
{
    notify_manager("READY=1");
}

/* From the start of the node until a signal or a failure. */
static int
run_node(struct process *process)
{
    struct node *node = process->node;
    struct skein_scope watch;
    open_telemetry(process);
    int rc = node_start(node, process->why);
    if (rc < 0)
        return rc;
    log_ports(node);
    report_ready();
    skein_scope_init(&watch);
    rc = skein_host_metrics_open(&process->host_metrics, node->settings->replica.data_dir);
    if (rc == 0)
        rc = skein_spawn(&watch, "reload", watch_reloads, process, SKEIN_STACK_LARGE);
    if (rc == 0 && skein_shard_count() > 1)
        rc = skein_spawn(&watch, "settings", spread_levels, NULL, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = node_wait(node, process->why);
    skein_scope_cancel(&watch);
    skein_scope_join(&watch);
    notify_manager("STOPPING=1");
    /* The delay is for load balancers, and a person who presses Ctrl-C does not want it. */
    if (rc == 0 && process->signal == SIGTERM && node->service->linger)
        node->service->linger(node);
    return rc;
}

static int
process_main(void *arg)
{
    struct process *process = arg;
    struct node *node = process->node;
    struct skein_scope scope;
    int status = 0;
    skein_scope_init(&scope);
    skein_waitq_init(&process->reload);
    node_init(node);
    log_backend(&process->backend);
    config_find_unknown_variables(node->settings->config, log_unknown_variable, NULL);
    warn_of_readable_secrets(node->settings);
    count_log_lines(&process->sink);
    int rc = skein_spawn(&scope, "signals", watch_signals, process, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = limit_disk(process);
    if (rc == 0)
        rc = node_find_place(node, report_ready, process->why);
    if (rc == 0 && !process->signal)
        rc = run_node(process);
    const struct node_stop telemetry = {SKEIN_SHUTDOWN_METRICS, "telemetry", stop_telemetry};
    if (node_stop(node, &telemetry, process) == -SKEIN_EBUSY) {
        obs_log(OBS_ERROR, "serve", "the shutdown is stuck; exiting at once", NULL);
        _exit(1);
    }
    node_telemetry_close(&process->telemetry, 0);
    skein_host_metrics_close(process->host_metrics);
    if (rc < 0)
        status = fail(process, rc);
    else
        obs_log(OBS_INFO, "serve", "stopped", NULL);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return status;
}

int
node_process_run(struct node *node, const char *program)
{
    static const int signals[] = {SIGTERM, SIGINT, SIGHUP};
    const struct node_settings *settings = node->settings;
    struct process process = {.program = program, .node = node};
    /* Before any thread is started, so that none of them takes the signals. */
    int rc = skein_signals_open(&process.signals, signals, BASE_COUNT_OF(signals));
    if (rc < 0) {
        fprintf(stderr, "%s: signals: %s\n", program, skein_error_text(rc));
        return 1;
    }
    limits_raise_descriptors(); /* each partition on disk keeps files open */
    process.sink = node_log_output_init(&process.log_output, settings->logs_json);
    process.sink.levels = settings->log_levels;
    obs_set_sink(&process.sink);
    limit_shutdown(settings);
    int status = node_run_shards(program, settings->shard_count, settings->backend,
                                 &process.backend, process_main, &process);
    watchdog_limit_shutdown(0);
    obs_set_sink(NULL);
    /* The reason is the last line. While shards run, a warning of theirs could follow it. A log in
     * JSON has it as the event "failed". */
    if (process.has_failed && !settings->logs_json)
        fprintf(stderr, "%s: %s\n", program, process.why);
    skein_signals_close(process.signals);
    return status;
}

int
node_print_check(const char *lead, const struct skein_config *config)
{
    config_print_unknown_variables(lead, config);
    for (size_t i = 0; skein_config_problem(config, i); i++)
        fprintf(stderr, "%s: %s\n", lead, skein_config_problem(config, i));
    return skein_config_problem(config, 0) ? EX_DATAERR : 0;
}
