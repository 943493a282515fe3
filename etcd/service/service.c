/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/service/service.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/resource.h>

#include "etcd/api/server.h"
#include "etcd/port/port.h"
#include "skein/log.h"
#include "skein/memory.h"

/* A node that is to be removed serves on for this long after it has left the member list, and then
 * has this long to finish its calls. */
#define LEAVE_NOTICE_NS (1000 * MS_NS)
#define LEAVE_DRAIN_NS (2500 * MS_NS)

struct settings {
    struct etcd_limits limits;
    struct etcd_machine_config machine;
    const char *cert_file, *key_file, *client_ca_file, *crl_file;
};

struct etcd_service {
    struct settings settings;
    struct skein_node_options options;
    struct etcd_server server;
    struct etcd_port *port; /* NULL while the node is leaving */
    char listen[SKEIN_NODE_ADDRESS_BYTES];
    uint64_t memory_bytes_max; /* of the process; 0: none */
    bool has_ulimit;
};

static int
parse_store(const struct skein_option *option, const char *text, void *field,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    bool *is_on_disk = field;
    *is_on_disk = strcmp(text, "lmdb") == 0;
    if (*is_on_disk || strcmp(text, "memory") == 0)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "memory or lmdb");
    return -SKEIN_EINVALID;
}

static int
parse_lifetime(const struct skein_option *option, const char *text, void *field,
               char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (strcmp(text, "never") == 0) {
        *(uint64_t *)field = SKEIN_NEVER;
        return 0;
    }
    int rc = skein_option_number(option, text, field, out_why);
    if (rc < 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "a time from 1s to 366 days, such as 24h, or never");
    return rc;
}

#define FIELD(member) SKEIN_OPTION_FIELD(struct settings, member)
#define PEBIBYTE (UINT64_C(1) << 50)

static const struct skein_option rows[] = {
    {.name = "listen", .fallback = "127.0.0.1:2379"},
    {.name = "shards", .fallback = "1"},
    {"store", "NAME", "memory",
     "Where the keys are kept: memory (with checkpoints on disk), or lmdb for data larger than "
     "memory. It is fixed when the data directory is created.",
     parse_store, FIELD(machine.is_on_disk)},
    {"store-buffer-bytes", "BYTES", "64M",
     "With --store lmdb, how many bytes of changes are collected in memory before they are "
     "written.",
     skein_option_bytes, FIELD(machine.buffer_bytes), 4096, PEBIBYTE},
    {"quota-bytes", "BYTES", "2G",
     "The size limit for the current keys, values and leases. The leader's setting applies to the "
     "whole cluster.",
     skein_option_bytes, FIELD(limits.quota_bytes), 1024, PEBIBYTE, .live = true},
    {"history-bytes", "BYTES", "1G",
     "The oldest revisions are compacted while replaced and deleted values take more than this. "
     "The leader's setting applies to the whole cluster.",
     skein_option_bytes, FIELD(limits.history_bytes), 1024, PEBIBYTE, .live = true},
    {"max-request-bytes", "BYTES", "1536K", "The largest request.", skein_option_bytes,
     FIELD(limits.request_bytes), 1024, 15 << 20},
    {"max-txn-ops", "N", "128",
     "The maximum number of comparisons in a transaction, and of operations in each of its "
     "branches.",
     skein_option_number, FIELD(limits.txn_op_count), 1, 8192, .live = true},
    {"watch-progress-ms", "MS", "600000",
     "How often an idle watch with progress_notify is told the revision.", skein_option_number,
     FIELD(limits.progress_ns), 10, 86400000, MS_NS, .live = true},
    {"auth-token-ms", "MS", "86400000",
     "How long the token of a login is valid, or never for clients that log in only once. A new "
     "password invalidates the token in either case.",
     parse_lifetime, FIELD(limits.token_ns), 1000, UINT64_C(366) * 86400000, MS_NS, .live = true},
    {"tls-cert", "FILE", NULL,
     "Serve clients with TLS, with this certificate and its intermediates as PEM. Changes to the "
     "TLS files apply without a restart.",
     skein_option_text, FIELD(cert_file), .protects = true},
    {"tls-key", "FILE", NULL, "The unencrypted private key of --tls-cert.", skein_option_text,
     FIELD(key_file), .protects = true},
    {"tls-client-ca", "FILE", NULL,
     "Clients must present a certificate from one of these authorities.", skein_option_text,
     FIELD(client_ca_file), .protects = true},
    {"tls-crl", "FILE", NULL, "Revocation lists of the authorities in --tls-client-ca.",
     skein_option_text, FIELD(crl_file), .protects = true},
};

static int
check_access(const struct settings *settings, struct skein_node *node,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    const char *problem = NULL;
    if (!settings->cert_file != !settings->key_file)
        problem = "--tls-cert and --tls-key must be given together";
    else if (settings->client_ca_file && !settings->cert_file)
        problem = "--tls-client-ca needs --tls-cert and --tls-key";
    else if (settings->crl_file && !settings->client_ca_file)
        problem = "--tls-crl needs --tls-client-ca";
    if (problem) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", problem);
        return -SKEIN_EINVALID;
    }
    return settings->client_ca_file
               ? 0
               : skein_node_check_open_port(node, "give --tls-cert, --tls-key and --tls-client-ca",
                                            out_why);
}

/* Returns the port's number. */
static int
open_port(struct etcd_service *service, const char *listen, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct settings *settings = &service->settings;
    const struct skein_tls_options tls = {
        .certificate = {.chain_file = settings->cert_file, .key_file = settings->key_file},
        .ca_file = settings->client_ca_file,
        .crl_file = settings->crl_file,
        .allow_tls12 = true, /* as etcd does */
    };
    return etcd_port_open(&service->port, &service->server, listen,
                          settings->cert_file ? &tls : NULL, out_why);
}

static void
close_port(struct etcd_service *service, uint64_t deadline_ns)
{
    service->server.is_stopping = true;
    etcd_port_close(service->port, deadline_ns);
    service->port = NULL;
}

static int
on_leave(void *arg, bool is_leaving)
{
    struct etcd_service *service = arg;
    char why[SKEIN_WHY_BYTES_MAX] = "";
    if (is_leaving) {
        service->server.is_leaving = true;
        if (skein_sleep(skein_deadline_in(LEAVE_NOTICE_NS)) == 0)
            close_port(service, skein_deadline_in(LEAVE_DRAIN_NS));
        return 0;
    }
    int rc = open_port(service, service->listen, why);
    if (rc < 0)
        skein_log(SKEIN_LOG_ERROR, "etcd", "cannot open the client port again", "why=\"%s\"", why);
    else
        service->server.is_leaving = service->server.is_stopping = false;
    return rc;
}

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct etcd_service *service = arg;
    const struct settings *settings = &service->settings;
    int rc = check_access(settings, node, out_why);
    if (rc == 0)
        rc = etcd_server_start(&service->server, node, &settings->limits, service->memory_bytes_max,
                               settings->cert_file != NULL);
    if (rc < 0)
        return rc;
    service->server.memory.pool.counts_untouched = service->has_ulimit;
    int port = open_port(service, listen, out_why);
    if (port < 0 || (rc = skein_node_on_leave(node, on_leave, service)) < 0) {
        close_port(service, 0);
        etcd_server_stop(&service->server);
        return port < 0 ? port : rc;
    }
    /* This program uses only public headers, and those have no splitter of addresses. */
    snprintf(service->listen, sizeof(service->listen), "%.*s:%d",
             (int)(strrchr(listen, ':') - listen), listen, port);
    return port;
}

static void
stop(void *arg, uint64_t deadline_ns)
{
    struct etcd_service *service = arg;
    close_port(service, deadline_ns);
    etcd_server_stop(&service->server);
}

/* etcd/api/memory.c has already judged each write, by what it will add to the table. */
static bool
is_admitted(const void *command, size_t count)
{
    return true;
}

static void
report_usage(void *arg, struct skein_admin_usage *usage)
{
    const struct etcd_server *server = arg;
    enum etcd_error alarm = etcd_server_alarm(server);
    usage->request_count = server->call_count;
    usage->latencies[0] = server->metrics.durations;
    usage->key_count = server->meta->key_count;
    if (alarm == ETCD_NO_SPACE && !server->memory.is_full)
        usage->warning = "the alarm NOSPACE is raised; delete keys, or raise --quota-bytes";
    else if (alarm == ETCD_CORRUPT)
        usage->warning = "an operator has raised the alarm CORRUPT; see etcdctl alarm disarm";
    else if (server->meta->is_importing)
        usage->warning = "clients are refused until the import has finished";
    else
        usage->warning = etcd_memory_warning(&server->memory);
}

/* A node that has not read its state yet cannot tell that authentication is off. */
static bool
requires_login(void *arg)
{
    struct etcd_server *server = arg;
    void *machine;
    return skein_node_local(server->node, false, &machine, 0) < 0 ||
           etcd_server_may_require_login(server, machine);
}

static void
manage(void *arg, struct skein_admin_options *options)
{
    options->arg = etcd_service_server(arg);
    options->usage = report_usage;
    options->requires_login = requires_login;
}

static void
fill_options(struct etcd_service *service)
{
    service->options = (struct skein_node_options){
        .machine = &etcd_machine_ops,
        .machine_config = &service->settings.machine,
        .arg = service,
        .start = start,
        .stop = stop,
        .manage = manage,
        .authenticates = true, /* if the flags say so, which `start` checks */
        .frees = is_admitted,
        .options = rows,
        .option_count = ETCD_COUNT_OF(rows),
        .settings = &service->settings,
        .settings_bytes = sizeof(service->settings),
    };
}

/* These options say how much memory a node spends, so their defaults follow its limit. */
static const struct {
    const char *name;
    unsigned divisor;
    uint64_t mebibytes_max;
} shares[] = {{"store-buffer-bytes", 16, 64},
              {"checkpoint-log-bytes", 16, 64},
              {"catchup-log-bytes", 8, 256},
              {"keep-log-bytes", 32, 16}};

struct fitted_rows {
    struct skein_option rows[ETCD_COUNT_OF(rows) + ETCD_COUNT_OF(shares)];
    char defaults[ETCD_COUNT_OF(shares)][24];
};

static void
fit_defaults(struct etcd_service *service, struct fitted_rows *out_fitted)
{
    size_t count = ETCD_COUNT_OF(rows);
    memcpy(out_fitted->rows, rows, sizeof(rows));
    for (size_t i = 0; i < ETCD_COUNT_OF(shares); i++) {
        size_t at = 0;
        while (at < count && strcmp(out_fitted->rows[at].name, shares[i].name) != 0)
            at++;
        if (at == count)
            out_fitted->rows[count++] = (struct skein_option){.name = shares[i].name};
        snprintf(out_fitted->defaults[i], sizeof(out_fitted->defaults[i]), "%" PRIu64 "M",
                 etcd_memory_share(skein_memory_current_limit_bytes() >> 20, shares[i].divisor, 1,
                                   shares[i].mebibytes_max));
        out_fitted->rows[at].fallback = out_fitted->defaults[i];
    }
    service->options.options = out_fitted->rows;
    service->options.option_count = count;
}

static bool
is_limited(int resource)
{
    struct rlimit limit;
    return getrlimit(resource, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY;
}

int
etcd_service_main(int argc, char **argv)
{
    struct etcd_service service = {.memory_bytes_max = skein_memory_limit_bytes(),
                                   .has_ulimit = is_limited(RLIMIT_DATA) || is_limited(RLIMIT_AS)};
    struct fitted_rows fitted;
    fill_options(&service);
    fit_defaults(&service, &fitted);
    service.options.env_prefix = "SKEIN_ETCD_";
    return skein_node_main_with(&service.options, &etcd_machine_extras, argc, argv);
}

int
etcd_service_open(struct etcd_service **out_service, int argc, char **argv,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct etcd_service *service = skein_zalloc(sizeof(*service));
    if (!service) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "out of memory");
        return -SKEIN_ENOMEM;
    }
    service->memory_bytes_max = skein_memory_current_limit_bytes();
    fill_options(service);
    int rc = skein_node_open_with(&service->server.node, &service->options, &etcd_machine_extras,
                                  argc, argv, out_why);
    if (rc < 0)
        skein_free(service);
    else
        *out_service = service;
    return rc;
}

void
etcd_service_close(struct etcd_service *service)
{
    if (service)
        skein_node_close(service->server.node);
    skein_free(service);
}

struct skein_node *
etcd_service_node(struct etcd_service *service)
{
    return service->server.node;
}

struct etcd_server *
etcd_service_server(struct etcd_service *service)
{
    return &service->server;
}
