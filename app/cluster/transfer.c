/* SPDX-License-Identifier: Apache-2.0 */
/* Who leads. With several groups each has a leader of its own, and all of them are handed over. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "skein/error.h"
#include "skein/shard.h"

#define PAUSE_NS (50 * UINT64_C(1000000))
/* An heir that was not ready may be by then. */
#define AGAIN_NS (1000 * UINT64_C(1000000))

/* What was asked for: @node is to lead all groups, or none. */
struct wish {
    uint64_t node;
    bool all;
};

/* What the nodes say of it now. */
struct view {
    uint64_t leader; /* of the first group; 0: none says that it is */
    uint64_t groups;
    bool fulfilled;
    bool denied; /* by the node in question, who knows best */
    bool reached;
    /* Who has to hand over, in options.nodes. */
    uint32_t leading[NODES_MAX], leading_count;
};

/* One node's answer. */
static void
look_at(const json_t *members, uint32_t at, const struct wish *wish, struct view *view)
{
    uint64_t node = (uint64_t)admin_integer(members, "node"), own = 0, led = 0, wished = 0;
    cluster_for_each (member, members, "members") {
        uint64_t number = (uint64_t)admin_integer(member, "node");
        uint64_t leads = (uint64_t)admin_integer(member, "groups_led");
        led += leads;
        own += number == node ? leads : 0;
        wished += number == wish->node ? leads : 0;
    }
    /* A node from before there were groups does not say how many. */
    view->groups = (uint64_t)admin_integer(members, "groups");
    view->groups += view->groups == 0;
    view->reached = true;
    if (node && node == (uint64_t)admin_integer(members, "leader"))
        view->leader = node;
    bool fulfilled = wish->all ? wished == view->groups : wished == 0 && led == view->groups;
    view->fulfilled |= fulfilled;
    view->denied |= node == wish->node && (wish->all ? !fulfilled : own > 0);
    if (own > 0 && (node == wish->node) != wish->all)
        view->leading[view->leading_count++] = at;
}

static struct view
look(struct cluster *cluster, const struct wish *wish)
{
    struct view view = {0};
    for (uint32_t i = 0; i < cluster->options.nodes.count; i++) {
        json_t *members = cluster_members(cluster, i);
        if (!members)
            continue;
        look_at(members, i, wish, &view);
        /* The management API finds the leaders itself, through any one node. */
        if (cluster->options.nodes.path != NODES_RESP) {
            view.leading[0] = i;
            view.leading_count = 1;
        }
        json_decref(members);
    }
    view.fulfilled = view.fulfilled && !view.denied;
    return view;
}

/* Returns how many nodes have begun, or -SKEIN_EREFUSED when one said why not. */
static int
begin(struct cluster *cluster, const struct wish *wish, const struct view *view)
{
    json_t *args = json_pack("{s:I}", "node", (json_int_t)wish->node);
    int begun = 0;
    for (uint32_t i = 0; i < view->leading_count && begun >= 0; i++) {
        struct manage_result result;
        json_t *answer =
            cluster_ask(cluster, view->leading[i], cluster->operation->name, args, &result, 0);
        begun += answer != NULL;
        json_decref(answer);
        if (result.status >= 400 && result.status < 500) {
            cluster_refused(cluster, &result);
            begun = -SKEIN_EREFUSED;
        }
    }
    json_decref(args);
    return begun;
}

static int
done(struct cluster *cluster, const struct wish *wish, const struct view *view)
{
    const char *groups = view->groups > 1 ? " all groups" : "";
    if (wish->all)
        snprintf(cluster->note, sizeof(cluster->note), "node %" PRIu64 " leads%s", wish->node,
                 groups);
    else if (view->groups == 1 && view->leader)
        snprintf(cluster->note, sizeof(cluster->note), "node %" PRIu64 " leads", view->leader);
    else
        snprintf(cluster->note, sizeof(cluster->note), "others lead what node %" PRIu64 " led",
                 wish->node);
    cluster_print_result(cluster, "done", cluster->note);
    return 0;
}

static int
failed(struct cluster *cluster, const struct wish *wish, const struct view *view)
{
    if (!view->reached)
        snprintf(cluster->note, sizeof(cluster->note), "no node answers at --connect");
    else if (wish->node == 0)
        snprintf(cluster->note, sizeof(cluster->note), "nobody at --connect leads");
    else
        snprintf(cluster->note, sizeof(cluster->note),
                 "leadership was not taken over; --connect has to name the nodes that lead");
    fprintf(stderr, "skein cluster: failed: %s\n", cluster->note);
    cluster_print_result(cluster, "failed", cluster->note);
    return 1;
}

int
cluster_transfer(struct cluster *cluster)
{
    struct wish wish = {.all = strcmp(cluster->action, "transfer") == 0};
    struct view view;
    uint64_t again_ns = 0;
    wish.node = (uint64_t)admin_integer(cluster->args, "node");
    do {
        view = look(cluster, &wish);
        if (wish.node == 0) {
            wish.node = view.leader;
            continue;
        }
        if (view.fulfilled)
            return done(cluster, &wish, &view);
        if (skein_now_ns() < again_ns)
            continue;
        int begun = begin(cluster, &wish, &view);
        if (begun < 0)
            return 1;
        if (begun > 0 && !cluster->options.wait) {
            cluster_print_result(cluster, "begun", "leadership is being handed over");
            return 0;
        }
        again_ns = begun > 0 ? skein_deadline_in(AGAIN_NS) : 0;
    } while ((view.reached || !nodes_denied()) && skein_now_ns() < cluster->deadline_ns &&
             skein_sleep(skein_deadline_in(PAUSE_NS)) == 0);
    return failed(cluster, &wish, &view);
}
