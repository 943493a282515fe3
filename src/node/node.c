/* SPDX-License-Identifier: Apache-2.0 */
#include "node/node.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cluster/admin/insight.h"
#include "cluster/admin/settings.h"
#include "config/origin.h"
#include "config/program.h"
#include "core/backend.h"
#include "core/process/shutdown.h"
#include "disk/progress.h"
#include "net/addr.h"
#include "net/local_addr.h"
#include "node/monitoring/scrape.h"
#include "node/sim/cluster.h"
#include "obs/log.h"
#include "skein/shard.h"
#include "skein/tls.h"

/* The polling intervals for host names that do not resolve yet, and for a node assignment. */
#define NAMES_NS UINT64_C(1000000000)
#define ASSIGNMENT_NS UINT64_C(100000000)
/* How long to wait for the network. This is below systemd's start timeout of 90 s. */
#define NETWORK_NS UINT64_C(60000000000)
/* How long to wait for a new IPv6 address, which is unusable during duplicate address detection
 * (RFC 4862). */
#define TENTATIVE_NS UINT64_C(5000000000)

void
node_init(struct node *node)
{
    skein_scope_init(&node->watch);
    skein_waitq_init(&node->ended);
}

void
node_interrupt(struct node *node)
{
    node->is_interrupted = true;
    skein_wake_all(&node->ended);
}

/* ---- finding the node's identity and cluster ---- */

static int
pause_for(struct node *node, uint64_t ns, char out_why[512])
{
    if (node->is_interrupted || skein_wait(&node->ended, skein_deadline_in(ns)) != -SKEIN_ECANCELED)
        return 0;
    snprintf(out_why, 512, "cancelled before the node had found its cluster");
    return -SKEIN_ECANCELED;
}

/*
 * Changes listeners from 0.0.0.0 to [::] if the peers' names have only IPv6 addresses. The author
 * of the configuration, such as skein setup, could not know how the names would resolve. This
 * affects only a node that no peer could otherwise reach.
 */
static void
listen_on_ipv6_too(struct node_settings *settings)
{
    static const char *const listeners[] = {"peer-listen", "listen", "tls-listen", "http",
                                            "metrics"};
    static const char wildcard[] = "0.0.0.0:";
    if (!net_addr_is_unspecified(&settings->peer_listen) ||
        !net_addr_is_ipv4(&settings->peer_listen) ||
        !node_names_need_ipv6(&settings->peers, settings->replica.node))
        return;
    for (size_t i = 0; i < BASE_COUNT_OF(listeners); i++) {
        struct skein_config_entry entry;
        char text[32], why[SKEIN_WHY_BYTES_MAX];
        if (config_get_builtin(settings->config, listeners[i], &entry) < 0 || !entry.value ||
            strncmp(entry.value, wildcard, strlen(wildcard)) != 0 ||
            entry.option->field_bytes < sizeof(struct skein_addr)) /* a service's text option */
            continue;
        snprintf(text, sizeof(text), "[::]:%.8s", entry.value + strlen(wildcard));
        if (entry.option->parse(entry.option, text, (char *)settings + entry.option->field_offset,
                                why) == 0)
            obs_log(OBS_INFO, "serve", "the names in --peers have only IPv6 addresses",
                    "option=%s addr=%s", listeners[i], text);
    }
}

/* Retries the names in --peers until this node knows the address to listen on. */
static int
await_names(struct node *node, char out_why[512])
{
    struct node_settings *settings = node->settings;
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct skein_dns *dns;
    char why[SKEIN_WHY_BYTES_MAX] = "", before[256] = "";
    uint32_t own_node = settings->peer_listen.port ? 0 : settings->replica.node;
    options.negative_ns_max = NAMES_NS;
    int rc = skein_dns_open_why(&dns, &options, NULL);
    if (rc < 0)
        return rc;
    while (!node->is_interrupted &&
           (rc = node_names_lookup(dns, &settings->names, own_node, &settings->peers, why)) < 0 &&
           rc != -SKEIN_EINVALID) {
        if (strcmp(why, before) != 0)
            obs_log(OBS_WARN, "serve", "waits for a name in --peers to resolve", "why=\"%s\"", why);
        memcpy(before, why, sizeof(before));
        if ((rc = pause_for(node, NAMES_NS, out_why)) < 0)
            break;
    }
    skein_dns_close(dns);
    if (node->is_interrupted)
        return 0;
    if (rc == 0) {
        listen_on_ipv6_too(settings);
        rc = node_settings_check(settings, why);
    }
    if (rc < 0)
        snprintf(out_why, 512, "%s", why);
    return rc;
}

/*
 * Waits until a network interface has @addr, because at boot the node may start before DHCP has
 * finished. If the host already has a route to @addr, the address is probably misconfigured
 * instead. The function then waits only briefly for IPv6 and not at all for IPv4, and the later
 * attempt to listen reports the error.
 */
static int
await_address(struct node *node, const struct skein_addr *addr, uint64_t deadline_ns,
              char out_why[512])
{
    char text[NET_ADDR_TEXT_BYTES];
    int rc = 0;
    if (addr->port == 0 || net_addr_is_unspecified(addr) || net_addr_is_loopback(addr) ||
        skein_now_ns() >= deadline_ns || !net_host_lacks_addr(*addr))
        return 0;
    if (!net_host_lacks_route(*addr)) {
        if (net_addr_is_ipv4(addr))
            return 0;
        deadline_ns = skein_deadline_in(TENTATIVE_NS);
    }
    obs_log(OBS_WARN, "serve", "waits for the network",
            "addr=%s why=\"no interface has this address yet\"", net_addr_format(addr, text));
    while (rc == 0 && !node->is_interrupted && skein_now_ns() < deadline_ns &&
           net_host_lacks_addr(*addr))
        rc = pause_for(node, ASSIGNMENT_NS, out_why);
    return rc;
}

static int
await_network(struct node *node, char out_why[512])
{
    const struct node_settings *settings = node->settings;
    const struct skein_addr *own[] = {&settings->peer_listen, &settings->discovery.gossip,
                                      &settings->listen, &settings->admin.http,
                                      &settings->metrics.addr};
    int rc = 0;
    /* A simulated host has its address from the start. */
    if (skein_shard_backend()->ops->virtual_time)
        return 0;
    uint64_t deadline_ns = skein_deadline_in(NETWORK_NS);
    for (uint32_t i = 0; i < settings->peers.count && !settings->peer_listen.port; i++)
        if (settings->peers.list[i].node == settings->replica.node)
            own[0] = &settings->peers.list[i].addr;
    for (size_t i = 0; i < BASE_COUNT_OF(own) && rc == 0; i++)
        rc = await_address(node, own[i], deadline_ns, out_why);
    return rc;
}

/* Waits until discovery assigns this node a number, either as a founder of a new cluster or by an
 * invitation to an existing cluster. A standby (a spare node) waits here until it is needed. */
static int
await_assignment(struct node *node, void (*on_standby)(void), char out_why[512])
{
    int rc = node_discovery_open(node, out_why);
    for (bool said = false; rc == 0 && !node->is_interrupted; said = true) {
        if ((rc = node_discovery_take_assignment(node->settings, out_why)) != -SKEIN_EAGAIN)
            return rc;
        if (!said && on_standby)
            on_standby();
        rc = pause_for(node, ASSIGNMENT_NS, out_why);
    }
    return rc;
}

int
node_find_place(struct node *node, void (*on_standby)(void), char out_why[512])
{
    node->on_standby = on_standby;
    int rc = node_sim_restore(node->settings, out_why);
    if (rc == 0)
        rc = node_keys_load(node, out_why);
    if (rc == 0 && node->settings->names.count > 0)
        rc = await_names(node, out_why);
    if (rc == 0)
        rc = await_network(node, out_why);
    if (rc == 0 && node->settings->discovery.discover && !node->is_interrupted)
        rc = await_assignment(node, on_standby, out_why);
    return rc;
}

/* ---- starting ---- */

static int
open_link(struct node_settings *settings, char out_why[512])
{
    struct replica_options *replica = &settings->replica;
    struct link_tcp_options link = {.cluster_name = replica->cluster_name,
                                    .node = replica->node,
                                    .peers = replica->peers,
                                    .peer_count = replica->peer_count,
                                    .queue_bytes_max = replica->pending_bytes_max};
    link.listen = settings->peer_listen.port ? &settings->peer_listen : NULL;
    /* With discovery, the link need not wait for existing members, because gossip has already
     * looked for them. */
    link.awaits_members = !settings->discovery.discover;
    link.loopback_only = !settings->allow_plaintext;
    link.tick_ns = replica->tick_ns;
    link.election_ns = replica->tick_ns * replica->election_ticks;
    node_keys_apply(settings, &link);
    node_discovery_apply(&settings->discovery, &link);
    for (uint32_t i = 0; settings->partitions.is_data_node && i < link.peer_count; i++) {
        /* Reduce a data node's peer list to its own entry, because it needs the link only to listen
         * on its peer port. */
        if (link.peers[i].node == link.node) {
            link.peers += i;
            link.peer_count = 1;
        }
    }
    settings->partitions.enabled = true;
    settings->partitions.promotes_learners = settings->discovery.discover != NULL;
    settings->partitions.key = link.key;
    int rc = link_tcp_open(&replica->link, &link);
    if (rc < 0)
        snprintf(out_why, 512, "the list of peers cannot be used: %s", skein_error_text(rc));
    return rc;
}

static int
open_service(struct node *node, char out_why[512])
{
    node->settings->replica.progress = progress_board_open();
    node->settings->partitions.loading = &node->loading;
    node_loading_begin(&node->loading, node->settings);
    int rc = node->service->open(node, out_why);
    node_loading_end(&node->loading);
    return rc;
}

static void
apply_change(void *owner, const void *changed)
{
    struct node *node = owner;
    struct skein_config_entry entry;
    struct skein_log_levels before;
    memcpy(&before, &node->settings->log_levels, sizeof before);
    for (size_t i = 0; skein_config_at(node->settings->config, i, &entry); i++)
        option_copy_live(entry.option, 1, 0, node->settings, changed, SIZE_MAX);
    /* Set the log levels only if they have changed, so that a program that embeds the node keeps
     * its own levels until then. */
    if (memcmp(&before, &node->settings->log_levels, sizeof before) != 0)
        (void)!skein_log_set_levels(&node->settings->log_levels);
    if (!node->is_open || node->is_stopping)
        return;
    history_keeper_update(node->replicas->history, &node->settings->partitions.history);
    node->service->update(node);
}

static void
refresh_health(void *arg)
{
    struct node *node = arg;
    if (node->admin && !node->is_stopping)
        admin_refresh_health(node->admin);
}

static int
open_metrics(struct node *node, char out_why[512])
{
    const struct node_settings *settings = node->settings;
    const struct skein_addr *http = &settings->admin.http, *addr = &settings->metrics.addr;
    bool http_serves_them = settings->admin.has_http && http->port != 0 &&
                            http->port == addr->port &&
                            memcmp(http->ip, addr->ip, sizeof(http->ip)) == 0;
    if (!settings->metrics.on || http_serves_them)
        return 0;
    int rc = node_scrape_open(&node->scrape, addr, out_why);
    if (rc == 0)
        node_scrape_prepare_with(node->scrape, refresh_health, node);
    return rc;
}

static int
open_admin(struct node *node, char out_why[512])
{
    const struct node_settings *settings = node->settings;
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    struct skein_tls_options tls = {
        .certificate = {.chain_file = settings->admin.tls_certificate_file,
                        .key_file = settings->admin.tls_key_file},
        .allow_tls12 = settings->allow_tls12};
    char listen[NET_ADDR_TEXT_BYTES];
    if (settings->admin.has_http && !tls.certificate.chain_file)
        tls.certificate = (struct skein_tls_certificate){
            .chain_file = settings->ports.certificate_file, .key_file = settings->ports.key_file};
    if (settings->admin.has_http)
        options.http_listen = net_addr_format(&settings->admin.http, listen);
    options.http_tls = tls.certificate.chain_file ? &tls : NULL;
    options.trust_network = settings->allow_anonymous_admin || settings->allow_unauthenticated;
    if (options.http_listen && !net_addr_is_loopback(&settings->admin.http) &&
        !settings->allow_anonymous_admin)
        options.anonymous_role = SKEIN_ROLE_MONITOR;
    options.loopback_peers_only = !settings->allow_plaintext;
    options.backup_dir = settings->admin.backup_dir;
    options.timeout_ns = node_command_timeout_ns(settings);
    options.config = settings->config;
    int rc = node->service->manage(node, &options, out_why);
    if (rc == 0 && node->admin && node->files[0])
        admin_use_files(node->admin, node->files);
    if (rc == 0 && node->admin &&
        (rc = admin_start_verifier(node->admin, &settings->admin.verification)) < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    if (rc == 0 && options.http_listen)
        obs_log(OBS_INFO, "serve", "dashboard", "url=%s", skein_admin_url(node->admin));
    return rc;
}

/* Records the node's failure and wakes node_wait. Only the first failure is kept. */
static void
end_with(struct node *node, int rc, const char why[512])
{
    if (rc == 0 || rc == -SKEIN_ECANCELED || node->failure)
        return;
    node->failure = rc;
    memcpy(node->why, why, sizeof node->why);
    skein_wake_all(&node->ended);
}

static void
watch_replicas(void *arg)
{
    struct node *node = arg;
    char why[512] = "";
    end_with(node, node_replicas_wait(node->replicas, why), why);
}

static void
watch_cluster(void *arg)
{
    char why[512] = "";
    end_with(arg, node_discovery_run(arg, why), why);
}

/* Returns whether a node with a damaged data directory should keep waiting for its peers. It waits
 * however long they take to start, unless it is interrupted. */
static bool
keeps_waiting(void *arg)
{
    struct node *node = arg;
    if (node->on_standby)
        node->on_standby();
    node->on_standby = NULL;
    return !node->is_interrupted;
}

int
node_start(struct node *node, char out_why[512])
{
    node->settings->replica.keeps_waiting = keeps_waiting;
    node->settings->replica.waiting_arg = node;
    node_files_describe(node->settings->config, node->settings->files_revision, node->files);
    skein_config_on_change(node->settings->config, apply_change, node);
    cluster_settings_load(node->settings->config, node->settings->replica.data_dir);
    int rc = open_link(node->settings, out_why);
    if (rc < 0 || (rc = open_service(node, out_why)) < 0)
        return rc;
    node->is_open = true;
    if ((rc = open_metrics(node, out_why)) < 0 || (rc = open_admin(node, out_why)) < 0)
        return rc;
    rc = skein_spawn(&node->watch, "node", watch_replicas, node, SKEIN_STACK_SMALL);
    if (rc == 0 && node->settings->discovery.discover)
        rc = skein_spawn(&node->watch, "cluster", watch_cluster, node, SKEIN_STACK_LARGE);
    if (rc < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    return rc;
}

/* ---- stopping ---- */

static void
stop_watching(struct node *node)
{
    skein_scope_cancel(&node->watch);
    skein_scope_join(&node->watch);
}

int
node_wait(struct node *node, char out_why[512])
{
    int rc = 0;
    while (rc == 0 && !node->is_interrupted && !node->failure)
        rc = skein_wait(&node->ended, SKEIN_NEVER);
    if (!node->failure)
        return rc;
    if (!node->has_ended) {
        node->has_ended = true;
        stop_watching(node);
        node->failure =
            node_discovery_on_end(node->settings, node->replicas->root, node->failure, node->why);
    }
    memcpy(out_why, node->why, sizeof node->why);
    return node->failure;
}

static int
stop_metrics(void *arg, uint64_t deadline_ns)
{
    struct node *node = arg;
    struct node_scrape *scrape = node->scrape;
    node->scrape = NULL;
    node_scrape_stop(scrape);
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

static uint64_t
timeout_of(const struct node *node, enum skein_shutdown_phase phase)
{
    uint64_t timeout_ns = node->settings->shutdown_timeout_ns;
    if (phase == SKEIN_SHUTDOWN_DRAIN ||
        (phase == SKEIN_SHUTDOWN_SHARDS && timeout_ns > NODE_STOP_NS))
        return timeout_ns;
    /* The metrics phase gets twice the time, because the management API drains both its requests
     * and its audit records. */
    return phase == SKEIN_SHUTDOWN_METRICS ? 2 * NODE_STOP_NS : NODE_STOP_NS;
}

struct planned_step {
    const struct skein_shutdown *shutdown;
    const struct node_stop *step;
    struct node *node;
    bool *has_skipped; /* shared by all steps */
};

/*
 * Runs one of the service's shutdown steps. If an earlier step is stuck, the last phases are
 * skipped, because they free resources that the stuck step may use when it wakes up. No
 * acknowledged write depends on those phases. The service's steps are the first entries of the
 * shutdown plan.
 */
static int
run_step(void *arg, uint64_t deadline_ns)
{
    const struct planned_step *planned = arg;
    bool frees = planned->step->phase >= SKEIN_SHUTDOWN_SHARDS;
    struct skein_shutdown_entry entry;
    for (size_t i = 0; frees && i < planned->node->service->stop_count; i++)
        if (skein_shutdown_entry(planned->shutdown, i, &entry) &&
            entry.outcome == SKEIN_SHUTDOWN_STUCK)
            *planned->has_skipped = true;
    /* Keep skipping even if the stuck step has returned since, because each step relies on the
     * steps before it. */
    if (frees && *planned->has_skipped)
        return -SKEIN_EBUSY;
    return planned->step->stop(planned->node, deadline_ns);
}

static void
add_step(struct skein_shutdown *shutdown, const struct node_stop *step, uint64_t timeout_ns,
         void *arg)
{
    int rc = skein_shutdown_add(shutdown, step->phase, step->name, timeout_ns, step->stop, arg);
    skein_assert(rc == 0);
}

static int
stop_service(struct node *node, const struct node_stop *extra, void *extra_arg)
{
    static const struct node_stop metrics = {SKEIN_SHUTDOWN_METRICS, "metrics", stop_metrics};
    struct skein_shutdown *shutdown = skein_shutdown_open();
    struct planned_step planned[SKEIN_SHUTDOWN_PHASES];
    bool has_skipped = false;
    skein_assert(node->service->stop_count <= SKEIN_SHUTDOWN_PHASES);
    for (size_t i = 0; i < node->service->stop_count; i++) {
        const struct node_stop *step = &node->service->stops[i];
        planned[i] = (struct planned_step){shutdown, step, node, &has_skipped};
        add_step(shutdown, &(struct node_stop){step->phase, step->name, run_step},
                 timeout_of(node, step->phase), &planned[i]);
    }
    add_step(shutdown, &metrics, timeout_of(node, metrics.phase), node);
    if (extra)
        add_step(shutdown, extra, NODE_STOP_NS, extra_arg);
    shutdown_extend_grace(shutdown, node->extra_grace_ns);
    int rc = skein_shutdown_run(shutdown);
    log_shutdown(shutdown);
    if (rc == -SKEIN_EBUSY)
        return rc;
    skein_shutdown_close(shutdown);
    return has_skipped ? -SKEIN_EBUSY : 0;
}

int
node_stop(struct node *node, const struct node_stop *extra, void *extra_arg)
{
    node->is_stopping = true;
    stop_watching(node);
    if (node->is_open && stop_service(node, extra, extra_arg) < 0)
        return -SKEIN_EBUSY;
    node->is_open = false;
    progress_board_close(node->settings->replica.progress);
    node->settings->replica.progress = NULL;
    node_discovery_close(&node->settings->discovery);
    node_keys_deinit(&node->settings->keys);
    return 0;
}
