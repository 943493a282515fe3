/* SPDX-License-Identifier: Apache-2.0 */
/* Transfers leadership. If there are several Raft groups, each has its own leader, and all of them
 * are transferred. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "base/units.h"
#include "skein/error.h"
#include "skein/shard.h"

#define PAUSE_NS (50 * MS_NS)
/* Repeat the request after this time, because the successor may not have been ready at first. */
#define AGAIN_NS (1000 * MS_NS)

/* The requested outcome: `node` is to lead all Raft groups if `all` is set, and otherwise none. */
struct goal {
    uint64_t node;
    bool all;
};

/* What the nodes currently report about the goal. */
struct view {
    uint64_t leader;   /* the first Raft group's leader; 0 if no node claims to be it */
    bool knows_leader; /* some node names a leader */
    uint64_t groups;
    bool fulfilled;
    bool denied; /* the goal's node reports that the goal is not met, which overrides the others */
    bool reached;
    bool is_member; /* some node lists the goal's node as a member */
    bool is_witness;
    /* The nodes that must hand over leadership, as indexes into options.nodes. */
    uint32_t leading[NODES_MAX], leading_count;
    uint64_t open_count;   /* the Raft groups whose leader has yet to change */
    uint64_t listed_count; /* those of them that the nodes in `leading` lead */
    uint32_t informant;    /* the last node that has answered */
};

/* Merges @members, which is the answer of node @at, into @view. */
static void
look_at(const json_t *members, uint32_t at, const struct goal *goal, struct view *view)
{
    uint64_t node = (uint64_t)admin_integer(members, "node"), own = 0, led = 0, led_by_node = 0;
    cluster_for_each (member, members, "members") {
        uint64_t number = (uint64_t)admin_integer(member, "node");
        uint64_t leads = (uint64_t)admin_integer(member, "groups_led");
        view->is_member |= number == goal->node;
        view->is_witness |= number == goal->node && cluster_field_is(member, "role", "witness");
        led += leads;
        own += number == node ? leads : 0;
        led_by_node += number == goal->node ? leads : 0;
    }
    /* A release without multiple Raft groups reports no count, which means one group. */
    view->groups = (uint64_t)admin_integer(members, "groups");
    view->groups += view->groups == 0;
    view->reached = true;
    view->informant = at;
    view->knows_leader |= admin_integer(members, "leader") != 0;
    view->open_count = goal->all ? led - led_by_node : led_by_node;
    /* Several data nodes may have passed on the same leader's answer. List that leader only once,
     * because one request is enough. */
    bool is_repeated = node && node == view->leader;
    if (node && node == (uint64_t)admin_integer(members, "leader"))
        view->leader = node;
    bool fulfilled =
        goal->all ? led_by_node == view->groups : led_by_node == 0 && led == view->groups;
    view->fulfilled |= fulfilled;
    view->denied |= node == goal->node && (goal->all ? !fulfilled : own > 0);
    if (own > 0 && !is_repeated && (node == goal->node) != goal->all) {
        view->leading[view->leading_count++] = at;
        view->listed_count += own;
    }
}

static struct view
look(struct cluster *cluster, const struct goal *goal)
{
    struct view view = {0};
    for (uint32_t i = 0; i < cluster->options.nodes.count; i++) {
        json_t *members = cluster_members(cluster, i);
        if (!members)
            continue;
        look_at(members, i, goal, &view);
        /* The management API finds the leaders itself, through any one node. */
        if (cluster_forwards(cluster)) {
            view.leading[0] = i;
            view.leading_count = 1;
        }
        json_decref(members);
    }
    view.fulfilled = view.fulfilled && !view.denied;
    return view;
}

/* Sends the transfer request to node @at. A witness lists the members but forwards no requests, so
 * if @at is a witness or does not answer, the nodes before it in --connect are tried. */
static json_t *
order(struct cluster *cluster, uint32_t at, json_t *args, struct manage_result *out_result)
{
    const char *operation = cluster->operation->name;
    json_t *answer = cluster_ask(cluster, at, operation, args, out_result, 0);
    if (answer || !cluster_forwards(cluster))
        return answer;
    while (!answer && at > 0 &&
           (out_result->status < 0 || strcmp(out_result->code, "witness") == 0))
        answer = cluster_ask(cluster, --at, operation, args, out_result, 0);
    return answer;
}

/* Asks the leading nodes to hand over. Returns how many have begun, or -SKEIN_EREFUSED if a node
 * has refused. */
static int
begin(struct cluster *cluster, const struct goal *goal, const struct view *view)
{
    json_t *args = json_pack("{s:I}", "node", (json_int_t)goal->node);
    int begun = 0;
    for (uint32_t i = 0; i < view->leading_count && begun >= 0; i++) {
        struct manage_result result;
        json_t *answer = order(cluster, view->leading[i], args, &result);
        begun += answer != NULL;
        json_decref(answer);
        if (result.status >= 500)
            snprintf(cluster->note, sizeof(cluster->note), "%.300s", result.why);
        if (result.status >= 400 && result.status < 500) {
            cluster_refused(cluster, &result);
            begun = -SKEIN_EREFUSED;
        }
    }
    json_decref(args);
    return begun;
}

/* ---- partitions ---- */

struct map_view {
    unsigned count, led_count;
    unsigned open_count; /* the partitions whose leader has yet to change */
    unsigned sole_count; /* the partitions in which the goal's node is the only voter */
};

static struct map_view
look_at_map(const json_t *map, const struct goal *goal)
{
    struct map_view now = {0};
    cluster_for_each (partition, map, "partitions") {
        uint64_t leader = (uint64_t)admin_integer(partition, "leader");
        bool votes = cluster_lists_node(partition, "voters", goal->node);
        now.count++;
        now.led_count += leader == goal->node;
        now.sole_count += votes && json_array_size(json_object_get(partition, "voters")) == 1;
        if (goal->all)
            now.open_count += votes && leader != goal->node;
        else
            now.open_count += leader == goal->node || (votes && leader == 0);
    }
    return now;
}

/* Asks the cluster to move the partitions' leaders. It uses the management API, because the plain
 * subcommand cannot name a node that does not lead the root Raft group. **Returns** 0; with
 * cluster->note, -SKEIN_EREFUSED, or -SKEIN_EAGAIN
 * if no node has confirmed the request. */
static int
steer_partitions(struct cluster *cluster, const struct goal *goal)
{
    struct manage_result result;
    /* Limit this attempt, so that time is left to repeat the request if its answer is lost. */
    uint64_t until_ns = skein_deadline_in(patience_ns(CLUSTER_ORDER_NS));
    json_t *answer =
        manage_get(cluster->operation->name, json_pack("{s:I}", "node", (json_int_t)goal->node),
                   &result, until_ns < cluster->deadline_ns ? until_ns : cluster->deadline_ns);
    json_decref(answer);
    snprintf(cluster->note, sizeof(cluster->note), "%.383s", result.why);
    if (result.status < 0 || result.status >= 500)
        return -SKEIN_EAGAIN;
    return result.status >= 400 ? -SKEIN_EREFUSED : 0;
}

/* Moves the partitions' leaders. It is called once the root's Raft groups have the wanted leaders,
 * or at once for a data node. **Returns** the exit status. */
static int
finish_partitions(struct cluster *cluster, const struct goal *goal)
{
    struct map_view now = {0};
    uint64_t again_ns = 0;
    do {
        json_t *map;
        if (cluster_fetch_map(cluster, &map) < 0)
            continue;
        now = look_at_map(map, goal);
        json_decref(map);
        if (now.count > 0 && now.open_count == 0) {
            /* Send the request once even if the leaders are already right. Elections may have
             * chosen them by chance, and the cluster would move them back while the map prefers
             * other nodes. */
            if (again_ns == 0 && steer_partitions(cluster, goal) == -SKEIN_EAGAIN)
                continue;
            snprintf(cluster->note, sizeof(cluster->note),
                     "node %" PRIu64 " leads %s%u of %u partitions", goal->node,
                     goal->all ? "wherever it votes, with " : "", now.led_count, now.count);
            cluster_print_result(cluster, "done", cluster->note);
            return 0;
        }
        if (!goal->all && now.sole_count > 0 && now.open_count == now.sole_count) {
            snprintf(cluster->note, sizeof(cluster->note),
                     "node %" PRIu64
                     " is the only voter of %u partitions, and still leads them; drain it instead",
                     goal->node, now.sole_count);
            return cluster_failed(cluster);
        }
        if (skein_now_ns() < again_ns)
            continue;
        int rc = steer_partitions(cluster, goal);
        if (rc == -SKEIN_EAGAIN)
            continue;
        if (rc == -SKEIN_EREFUSED)
            return cluster_failed(cluster);
        if (!cluster->options.wait) {
            cluster_print_result(cluster, "begun", "leadership is being handed over");
            return 0;
        }
        again_ns = skein_deadline_in(patience_ns(5 * AGAIN_NS));
    } while (skein_now_ns() < cluster->deadline_ns &&
             skein_sleep(skein_deadline_in(2 * PAUSE_NS)) == 0);
    if (now.open_count > 0)
        snprintf(cluster->note, sizeof(cluster->note),
                 "%u partitions have not changed their leader; see skein cluster partitions",
                 now.open_count);
    return cluster_failed(cluster);
}

/* ---- the whole ---- */

static int
done(struct cluster *cluster, const struct goal *goal, const struct view *view)
{
    const char *groups = view->groups > 1 ? " all groups" : "";
    if (goal->all)
        snprintf(cluster->note, sizeof(cluster->note), "node %" PRIu64 " leads%s", goal->node,
                 groups);
    else if (view->groups == 1 && view->leader)
        snprintf(cluster->note, sizeof(cluster->note), "node %" PRIu64 " leads", view->leader);
    else
        snprintf(cluster->note, sizeof(cluster->note),
                 "other nodes now lead everything that node %" PRIu64 " led", goal->node);
    cluster_print_result(cluster, "done", cluster->note);
    return 0;
}

static int
failed(struct cluster *cluster, const struct view *view)
{
    const char *why = NULL; /* cluster->note has the last error of a node */
    if (!view->reached)
        why = "no node answers at --connect";
    else if (!view->knows_leader)
        why = "no node at --connect knows a leader; check that a majority is up";
    else if (cluster->route == CLUSTER_ROUTE_REFERRED)
        why =
            "the node does not forward this request, so --connect has to name the nodes that lead";
    else if (!cluster->note[0])
        why = "leadership was not taken over; skein status shows whether a node lags or is down";
    if (why)
        snprintf(cluster->note, sizeof(cluster->note), "%s", why);
    return cluster_failed(cluster);
}

/* Whether the node that was asked is a witness in a partitioned cluster. A witness has no partition
 * map, but learns from the other nodes that one exists. */
static bool
hides_partitions(struct cluster *cluster)
{
    struct manage_result result;
    bool is_partial = false;
    if (!cluster_is_witness(cluster, cluster->leader_at))
        return false;
    json_t *verdict =
        cluster_ask(cluster, cluster->leader_at, "get-cluster", NULL, &result, CLUSTER_ORDER_NS);
    cluster_for_each (problem, verdict, "problems")
        is_partial |= cluster_field_is(problem, "code", "partial_view");
    json_decref(verdict);
    return is_partial;
}

/* What the partition map says. All fields are false until a node has answered. */
struct layout {
    bool is_answered; /* a node has answered with a map or a refusal */
    bool is_withheld; /* the map was refused, for example because this user may not read it */
    bool is_current, is_partitioned;
    bool is_data_node; /* the goal's node is a data node */
};

static struct layout
fetch_layout(struct cluster *cluster, const struct goal *goal)
{
    json_t *map;
    int rc = cluster_fetch_map(cluster, &map);
    bool is_withheld = rc < 0 && cluster->is_map_denied;
    struct layout layout = {.is_answered = rc == 0 || rc == -SKEIN_EREFUSED || is_withheld,
                            .is_withheld = is_withheld,
                            .is_current = admin_is_true(map, "current"),
                            .is_partitioned = admin_is_true(map, "partitioned")};
    cluster_for_each (host, map, "nodes")
        layout.is_data_node |=
            (uint64_t)admin_integer(host, "node") == goal->node && !admin_is_true(host, "member");
    json_decref(map);
    return layout;
}

/* Finishes the action once the root's Raft groups have the wanted leaders. That alone is not
 * success: a node that does not exist also leads nothing, and there may be partitions that the
 * answering node cannot see. */
static int
finish_root(struct cluster *cluster, const struct goal *goal, const struct view *view,
            struct layout layout)
{
    /* The cluster may have been starting or electing when it was first asked. */
    if (!layout.is_current && !layout.is_partitioned)
        layout = fetch_layout(cluster, goal);
    while (!layout.is_answered && skein_now_ns() < cluster->deadline_ns &&
           skein_sleep(skein_deadline_in(2 * PAUSE_NS)) == 0)
        layout = fetch_layout(cluster, goal);
    if (!layout.is_answered) {
        snprintf(cluster->note, sizeof(cluster->note),
                 "no node at --connect returned the partition map within --timeout-ms, so the "
                 "change is confirmed only for the root Raft group");
        return cluster_failed(cluster);
    }
    /* Only warn if the map is withheld, because a transfer in a cluster without partitions must
     * work without the right to read the map. */
    if (layout.is_withheld)
        fprintf(stderr,
                "skein cluster: any partitions keep their leaders, because this login may not read "
                "the partition map; use a login that may run skein cluster partitions\n");
    if (!layout.is_current && !layout.is_partitioned && !view->is_witness &&
        hides_partitions(cluster)) {
        snprintf(cluster->note, sizeof(cluster->note), CLUSTER_ONLY_A_WITNESS);
        return cluster_failed(cluster);
    }
    if (!view->is_member && !layout.is_data_node) {
        struct manage_result result = {.status = 404};
        snprintf(result.why, sizeof(result.why), "node %" PRIu64 " is not a member", goal->node);
        return cluster_refused(cluster, &result);
    }
    return layout.is_partitioned ? finish_partitions(cluster, goal) : done(cluster, goal, view);
}

static bool
misses_leader(const struct cluster *cluster, const struct goal *goal, const struct view *view)
{
    if (cluster_forwards(cluster))
        return false;
    if (goal->node == 0)
        return view->knows_leader && view->leader == 0;
    return !view->fulfilled && view->listed_count < view->open_count;
}

int
cluster_transfer(struct cluster *cluster)
{
    struct goal goal = {.all = strcmp(cluster->action, "transfer") == 0};
    struct view view, last = {0};
    uint64_t again_ns = 0;
    goal.node = (uint64_t)admin_integer(cluster->args, "node");
    const struct layout layout = fetch_layout(cluster, &goal);
    if (layout.is_data_node)
        return finish_partitions(cluster, &goal);
    cluster->note[0] = '\0';
    do {
        if (cluster->route == CLUSTER_ROUTE_FORWARDED) /* a listed node may lead by now */
            cluster->route = CLUSTER_ROUTE_DIRECT;
        view = look(cluster, &goal);
        if (misses_leader(cluster, &goal, &view)) {
            cluster_miss_leader(cluster, view.informant);
            view = look(cluster, &goal);
        }
        /* Keep the last view in which a node answered, for the error message. The final query may
         * fail only because the deadline has passed. */
        if (view.reached)
            last = view;
        if (goal.node == 0) {
            goal.node = view.leader;
            continue;
        }
        if (view.fulfilled)
            return finish_root(cluster, &goal, &view, layout);
        if (skein_now_ns() < again_ns)
            continue;
        int begun = begin(cluster, &goal, &view);
        if (begun < 0)
            return 1;
        if (begun > 0 && !cluster->options.wait) {
            cluster_print_result(cluster, "begun", "leadership is being handed over");
            return 0;
        }
        again_ns = begun > 0 ? skein_deadline_in(patience_ns(AGAIN_NS)) : 0;
    } while ((view.reached || !nodes_denied()) && skein_now_ns() < cluster->deadline_ns &&
             skein_sleep(skein_deadline_in(PAUSE_NS)) == 0);
    return failed(cluster, &last);
}
