/* SPDX-License-Identifier: Apache-2.0 */
/*
 * skein cluster restart: a rolling restart with the operator's own command.
 *
 * For each node: reserve its stop, run the command, and wait until it is back.
 * - The command runs only while this run holds the node's only reservation. With two reservations,
 *   another operator's restart would end both, and we would stop the node during their next step.
 * - The command's exit status does not prove a restart. The node must have a new process, be caught
 *   up, and let a client log in.
 * - Nothing is remembered between runs. A node that a failed run has left down goes first, because
 *   no other may stop until it is back.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "app/cluster/restart.h"
#include "app/setup/folder/remote.h"
#include "base/text/host_port.h"
#include "base/units.h"
#include "replica/membership/relays.h"
#include "skein/shard.h"

#define PAUSE_NS (200 * MS_NS)
#define LOOK_NS (5 * SECOND_NS)
/* How long to wait before reserving a node that another run had reserved. That run can see that the
 * node is back only while the node is not reserved. */
#define YIELD_NS (2 * SECOND_NS)
/* How long to keep the reservation after the command has failed. The command may still take effect,
 * as when a reboot cuts off ssh. */
#define LINGER_NS (5 * SECOND_NS)
/* Without a reservation, a node must have been up this long before it is restarted. Otherwise the
 * low uptime in the old process's last report could be mistaken for that of a new process. */
#define UPTIME_S_MIN 10

bool
restart_fail(struct restart *restart, const char *format, ...)
{
    char note[sizeof(restart->cluster->note)];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(note, sizeof(note), format, arguments);
    va_end(arguments);
    memcpy(restart->cluster->note, note, sizeof(note));
    return false;
}

static void
take_signal(struct restart *restart, uint64_t deadline_ns)
{
    struct skein_signal signal;
    restart->is_interrupted |=
        skein_signals_next(restart->cluster->signals, &signal, deadline_ns) == 0;
}

/* --timeout-ms limits only the time without progress, because a large node takes long to load. */
static void
begin_wait(struct restart *restart)
{
    progress_wait_begin(&restart->wait, restart->cluster->options.timeout_ns, false);
    restart->cluster->deadline_ns = restart->wait.deadline_ns;
}

/* Prints what we are waiting for (cluster->note), and pauses. **Returns** false if it is time to
 * give up. */
static bool
may_go_on(struct restart *restart, uint64_t quiet_until_ns)
{
    struct cluster *cluster = restart->cluster;
    /* Before the command runs, any node's catching up counts as progress, because no node may stop
     * until that ends. Afterwards only the restarted node counts. */
    bool is_at_work = progress_wait_follow(&restart->wait, restart->view, PROGRESS_CATCHING_UP,
                                           restart->begun_ns ? restart->node : 0);
    cluster->deadline_ns = restart->wait.deadline_ns;
    if (!is_at_work)
        progress_bar_clear(&restart->wait.bar);
    if (!cluster->options.json && !is_at_work && skein_now_ns() >= quiet_until_ns &&
        tell_is_due(&cluster->tell, cluster->note, skein_now_ns()))
        fprintf(stderr, "skein cluster: waiting: %s\n", cluster->note);
    take_signal(restart, skein_deadline_in(PAUSE_NS));
    if (restart->is_interrupted)
        return restart_fail(restart, "interrupted");
    return !nodes_denied() && skein_now_ns() < cluster->deadline_ns;
}

/* ---- what the cluster says ---- */

/* Whether @view reports the problem @code for @node. A @node of 0 matches any node. */
static bool
has_problem(const json_t *view, const char *code, int64_t node)
{
    cluster_for_each (problem, view, "problems")
        if (cluster_field_is(problem, "code", code) &&
            (node == 0 || admin_integer(problem, "node") == node))
            return true;
    return false;
}

/* Fetches restart->view from a node that knows a leader and has the partition map, because only
 * such a node knows the reservations. */
static bool
look(struct restart *restart)
{
    struct cluster *cluster = restart->cluster;
    struct tour tour = tour_begin(&cluster->options.nodes, restart->informant, SKEIN_NEVER);
    restart_fail(restart, "no node answers at --connect");
    do {
        struct manage_result result;
        json_decref(restart->view);
        restart->view =
            manage_ask_within(tour.at, "get-cluster", NULL, &result, LOOK_NS, SKEIN_NEVER);
        if (admin_integer(restart->view, "leader") &&
            !has_problem(restart->view, "partial_view", 0)) {
            restart->informant = tour.at;
            return true;
        }
        if (restart->view)
            restart_fail(restart, "the cluster has no leader");
        else if (result.status > 0)
            restart_fail(restart, "%s", result.why);
    } while (!tour_ends_round(&tour) && tour_next(&tour));
    json_decref(restart->view);
    restart->view = NULL;
    return false;
}

static const char *const lists[] = {"members", "data_nodes"};

static bool
is_listed(const json_t *numbers, int64_t node)
{
    for (size_t i = 0; i < json_array_size(numbers); i++)
        if (json_integer_value(json_array_get(numbers, i)) == node)
            return true;
    return false;
}

bool
restart_wants(const struct restart *restart, int64_t node)
{
    const json_t *wanted = json_object_get(restart->cluster->args, "nodes");
    return json_array_size(wanted) == 0 || is_listed(wanted, node);
}

/* The nodes that are still to be restarted: those that are down first, and the leader last. */
static json_t *
list_remaining(const struct restart *restart)
{
    enum { DOWN, UNUSABLE, FOLLOWS, LEADS };
    json_t *remaining = json_array();
    for (int turn = DOWN; turn <= LEADS; turn++) {
        for (size_t i = 0; i < BASE_COUNT_OF(lists); i++) {
            cluster_for_each (node, restart->view, lists[i]) {
                int64_t number = admin_integer(node, "node");
                int own = admin_is_true(node, "reachable") ? FOLLOWS : DOWN;
                if (number == admin_integer(restart->view, "leader"))
                    own = LEADS;
                if (own != DOWN && number == restart->checks.unusable)
                    own = UNUSABLE;
                if (own == turn && !is_listed(restart->done, number) &&
                    !is_listed(remaining, number) && restart_wants(restart, number))
                    json_array_append_new(remaining, json_integer(number));
            }
        }
    }
    return remaining;
}

/* Finds the host in the node's peer address, which is empty for a node behind a relay. A data
 * node's address is only in the partition map. **Returns** false if the command cannot run for lack
 * of a host. */
static bool
find_host(struct restart *restart, struct folder_text *out_host)
{
    const char *address = admin_text(served_node(restart->view, restart->node), "address");
    json_t *map = NULL;
    if (!address[0] && cluster_fetch_map(restart->cluster, &map) == 0)
        cluster_for_each (host, map, "nodes")
            if (admin_integer(host, "node") == restart->node)
                address = admin_text(host, "address");
    struct host_port parts = host_port_split(address);
    *out_host = folder_format("%.*s", parts.port_text.data ? (int)parts.written.count : 0, address);
    /* The setup folder's default command needs a host to log in to, but a command that the user
     * gave may need only $NODE. */
    bool needs_no_host =
        strcmp(address, REPLICA_PLACE_RELAY) == 0 && !restart->checks.command.text[0];
    json_decref(map);
    return out_host->text[0] || needs_no_host;
}

/* ---- one node ---- */

/* **Returns** as cluster_ask_can_stop. With 0, restart->node is the node to restart, or 0 if none
 * is left. */
static int
try_to_reserve(struct restart *restart, size_t *out_remaining_count)
{
    struct cluster *cluster = restart->cluster;
    if (!look(restart))
        return -SKEIN_EAGAIN;
    json_t *remaining = list_remaining(restart);
    *out_remaining_count = json_array_size(remaining);
    restart->node = json_integer_value(json_array_get(remaining, 0));
    json_decref(remaining);
    if (restart->node == 0)
        return 0;
    if (!restart_check_folder(restart))
        return -SKEIN_EREFUSED;
    if (has_problem(restart->view, "reserved", restart->node))
        restart->yield_until_ns = skein_deadline_in(patience_ns(YIELD_NS));
    if (skein_now_ns() < restart->yield_until_ns) {
        restart_fail(restart, "node %" PRId64 " is reserved for a stop already", restart->node);
        return -SKEIN_EAGAIN;
    }
    json_object_set_new(cluster->args, "node", json_integer(restart->node));
    cluster->note[0] = '\0';
    int rc = cluster_ask_can_stop(cluster);
    restart->is_reserved = rc == 0 && !cluster->note[0];
    if (rc < 0)
        restart_fail(restart, "node %" PRId64 " cannot stop: %s", restart->node, cluster->note);
    if (rc < 0 || restart->is_reserved)
        return rc;
    if (admin_integer_or(served_node(restart->view, restart->node), "uptime_seconds",
                         UPTIME_S_MIN) < UPTIME_S_MIN) {
        restart_fail(restart, "node %" PRId64 " has only just started", restart->node);
        return -SKEIN_EAGAIN;
    }
    if (!cluster->options.json)
        fprintf(
            stderr,
            "skein cluster: nothing is reserved, so make sure that nobody else stops a node: %s\n",
            cluster->note);
    return 0;
}

static bool
reserve_next(struct restart *restart, size_t *out_remaining_count)
{
    struct cluster *cluster = restart->cluster;
    uint64_t quiet_until_ns = skein_deadline_in(SECOND_NS);
    int rc;
    restart->begun_ns = 0;
    begin_wait(restart);
    while ((rc = try_to_reserve(restart, out_remaining_count)) == -SKEIN_EAGAIN &&
           may_go_on(restart, quiet_until_ns))
        continue;
    progress_bar_clear(&restart->wait.bar);
    if (rc == -SKEIN_EAGAIN && has_problem(restart->view, "reserved", 0))
        restart_fail(restart,
                     "%s; if nobody is working on that node, run skein cluster release-stop",
                     cluster->note);
    return rc == 0;
}

static bool
run_command(struct restart *restart, const char *host)
{
    const struct cluster *cluster = restart->cluster;
    struct shell shell = {restart->checks.command.text, .shows_as_error = cluster->options.json,
                          .signals = cluster->signals};
    const struct folder *folder = cluster->options.nodes.folder;
    if (shell.command[0]) {
        shell.dir = folder->dir;
        remote_export_inside(folder, (uint32_t)restart->node, host);
    } else {
        shell.command = admin_text(cluster->args, "command");
        remote_export(folder, (uint32_t)restart->node, host);
    }
    take_signal(restart, skein_now_ns());
    if (restart->is_interrupted)
        return restart_fail(restart, "interrupted");
    return shell_run(&shell) || restart_fail(restart, "the command for node %" PRId64 " %s",
                                             restart->node, shell.why.text);
}

/* Whether the node has restarted and caught up. The leader ends the reservation at that point. But
 * a reservation can also expire, or be missing in a cluster with older nodes, so the uptime must
 * show a restart too. */
static bool
is_back(struct restart *restart)
{
    if (!look(restart))
        return false;
    const json_t *node = served_node(restart->view, restart->node);
    int64_t elapsed_s = (int64_t)((skein_now_ns() - restart->begun_ns) / SECOND_NS) + 1;
    int64_t uptime_s = admin_integer_or(node, "uptime_seconds", restart->is_reserved ? 0 : -1);
    const char *what = NULL;
    if (cluster_field_is(node, "state", "loading"))
        what = "is loading its data";
    else if (!admin_is_true(node, "reachable"))
        what = "is down";
    else if (uptime_s > elapsed_s)
        what = "has not restarted";
    else if (uptime_s < 0 || has_problem(restart->view, "reserved", restart->node) ||
             cluster_field_is(node, "state", "forming") ||
             cluster_field_is(node, "state", "joining") ||
             cluster_field_is(node, "state", "failed"))
        what = "has not restarted and caught up";
    return !what || restart_fail(restart, "node %" PRId64 " %s", restart->node, what);
}

static bool
await_return(struct restart *restart)
{
    uint64_t quiet_until_ns = skein_deadline_in(3 * SECOND_NS);
    bool ok;
    begin_wait(restart);
    while (!(ok = is_back(restart) && restart_check_login(restart)) &&
           may_go_on(restart, quiet_until_ns))
        continue;
    progress_bar_clear(&restart->wait.bar);
    return ok;
}

/* Releases the reservation after a failure, because it would block a repeated run. That is safe for
 * a node that is down, which counts as unavailable even without a reservation. */
static void
release(struct restart *restart, uint64_t linger_until_ns)
{
    struct manage_result result;
    while (skein_now_ns() < linger_until_ns && look(restart) &&
           has_problem(restart->view, "reserved", restart->node) &&
           admin_is_true(served_node(restart->view, restart->node), "reachable") &&
           skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
        continue;
    json_decref(manage_get("release-stop", json_pack("{s:I}", "node", (json_int_t)restart->node),
                           &result, skein_deadline_in(patience_ns(LOOK_NS))));
}

static bool
restart_node(struct restart *restart, size_t remaining_count)
{
    struct cluster *cluster = restart->cluster;
    struct folder_text host;
    bool can_run = find_host(restart, &host);
    size_t done_count = json_array_size(restart->done);
    bool leads = restart->node == admin_integer(restart->view, "leader");
    if (!cluster->options.json) {
        printf("restarting node %" PRId64 "%s", restart->node, host.text[0] ? " on " : "");
        manage_print_text(host.text, 0);
        printf("%s (%zu of %zu)\n", leads ? ", the leader" : "", done_count + 1,
               done_count + remaining_count);
    }
    fflush(stdout);
    restart_follow_keys(restart);
    restart->begun_ns = skein_now_ns();
    bool has_run = can_run
                       ? run_command(restart, host.text)
                       : restart_fail(restart, "node %" PRId64 " has no address", restart->node);
    uint64_t linger_until_ns = skein_deadline_in(LINGER_NS);
    if (!has_run || !await_return(restart)) {
        struct folder_text why = folder_format("%s", cluster->note);
        if (restart->is_reserved)
            release(restart, linger_until_ns);
        return restart_fail(restart, "%s", why.text);
    }
    json_array_append_new(restart->done, json_integer(restart->node));
    if (!cluster->options.json)
        printf("node %" PRId64 " is back after %.1f s\n", restart->node,
               (double)(skein_now_ns() - restart->begun_ns) / SECOND_NS);
    fflush(stdout);
    return true;
}

/* ---- the whole ---- */

static bool
knows_wanted(struct restart *restart)
{
    const json_t *wanted = json_object_get(restart->cluster->args, "nodes");
    uint64_t quiet_until_ns = skein_deadline_in(SECOND_NS);
    begin_wait(restart);
    while (!look(restart)) {
        if (nodes_denied() && restart->cluster->options.nodes.asks_members)
            return restart_fail(
                restart, "this folder's credentials do not match the nodes'; use a newer copy of "
                         "the folder, or if the certificates have expired, run: skein setup renew");
        if (!may_go_on(restart, quiet_until_ns))
            return false;
    }
    /* Go on if a node refuses our login, because this restart may repair that node's files. */
    nodes_tolerate_denials();
    for (size_t i = 0; i < json_array_size(wanted); i++) {
        int64_t node = json_integer_value(json_array_get(wanted, i));
        if (!served_node(restart->view, node))
            return restart_fail(restart, "the cluster has no node %" PRId64, node);
    }
    return true;
}

static void
print_remaining(const struct restart *restart)
{
    json_t *remaining = list_remaining(restart);
    if (json_array_size(remaining) > 0) {
        fprintf(
            stderr,
            "  repeat the command; to skip the nodes that have restarted, add these arguments:");
        for (size_t i = 0; i < json_array_size(remaining); i++)
            fprintf(stderr, " %d", (int)json_integer_value(json_array_get(remaining, i)));
        fputc('\n', stderr);
    }
    json_decref(remaining);
}

int
cluster_restart(struct cluster *cluster)
{
    struct restart restart = {cluster, .done = json_array()};
    size_t remaining_count = 0;
    cluster->options.reserve = true;
    json_object_set_new(cluster->args, "exclusive", json_true());
    bool ok = knows_wanted(&restart) && restart_check_all(&restart);
    while (ok && (ok = reserve_next(&restart, &remaining_count)) && remaining_count > 0)
        ok = restart_node(&restart, remaining_count);
    if (ok) {
        restart_refresh_shipper(&restart);
        size_t count = json_array_size(restart.done);
        cluster_print_result(
            cluster, "done",
            folder_format("%zu %s restarted", count, count == 1 ? "node has" : "nodes have").text);
    } else {
        cluster_failed(cluster);
        if (json_array_size(restart.done) > 0)
            print_remaining(&restart);
    }
    json_decref(restart.view);
    json_decref(restart.done);
    return !ok;
}
