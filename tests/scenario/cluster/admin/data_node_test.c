/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a data node and the root's members understand each other (admin/root.h, admin/forward.c),
 * also when a member's answer is malformed. */
#include "cluster/partition/internal.h"
#include "core/sched/internal.h"
#include "replica/edition.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "sim/library_tests.h"
#include "tests/scenario/fixture/admin.h"
#include "skein/node.h"
#include "table/table.h"

#define MEMBERS "1=10.0.0.1:7101,2=10.0.0.1:7102"
#define DATA_NODE 3

static struct skein_node *nodes[DATA_NODE + 1];
static struct skein_admin *admins[DATA_NODE + 1];

static bool
drop(void *machine, const struct skein_partition_range *keep)
{
    return true;
}

static int
listen_at(void *arg, struct skein_node *node, const char *listen, char out_why[512])
{
    return (int)strtol(strchr(listen, ':') + 1, NULL, 10);
}

static void
open_node(uint32_t number)
{
    static const struct skein_machine_ops counter = {"counter",     counter_open, counter_apply,
                                                     counter_query, counter_save, counter_load,
                                                     mem_free};
    static struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    static char flags[DATA_NODE + 1][256], *argv[DATA_NODE + 1][24];
    int argc = 0;
    options.machine = &counter;
    options.drop = drop;
    options.merge = counter_load;
    options.start = listen_at;
    snprintf(flags[number], sizeof flags[0],
             "--allow-plaintext --segment-bytes 64K --partitions 1 --replicas 1 --node %u "
             "--allow-unauthenticated --data /%u --listen 10.0.0.1:700%u --peers " MEMBERS "%s",
             number, number, number, number == DATA_NODE ? ",3=10.0.0.1:7103 --data-node" : "");
    for (char *rest = flags[number]; rest;)
        argv[number][argc++] = strsep(&rest, " ");
    if (skein_node_open(&nodes[number], &options, argc, argv[number], replicas_why) < 0)
        scenario_fail(__FILE__, __LINE__, "node %u: %s", number, replicas_why);
    admins[number] = skein_node_admin(nodes[number]);
}

static bool
says(uint32_t node, const char *line, const char *part)
{
    sleep_ns(100 * MS_NS);
    return strstr(admins_call(admins[node], line), part);
}

static void
start(void)
{
    admins_prepare();
    for (uint32_t i = 1; i <= DATA_NODE; i++)
        open_node(i);
    EXPECT_IS(admins[DATA_NODE]->node, DATA_NODE);
    /* Until it is attached, a data node has no records. */
    struct admin_call call;
    admins_begin(admins[DATA_NODE], &call, "get-access");
    admin_run(&call);
    EXPECT(admin_failed_as(&call, "busy"));
    admin_call_deinit(&call);
    AWAIT(says(1, "attach-node node=3 address=10.0.0.1:7103", "'epoch'"), 20 * SECOND_NS);
    AWAIT(says(DATA_NODE, "get-cluster", "'data_nodes':[{'node':3,'reachable':true"),
          20 * SECOND_NS);
    sleep_ns(2 * SECOND_NS);
}

static void
stop(void)
{
    for (uint32_t i = DATA_NODE; i > 0; i--)
        skein_node_close(nodes[i]);
}

/* What the members answer in place of root_access_serve. */
static struct {
    uint8_t service;
    const char *reply; /* to that service, or NULL */
    size_t count;
} played;

static uint32_t poll_count;

static int
serve(void *arg, const struct peer_request *request, struct wire_writer *reply)
{
    poll_count += request->body.data[0] == ROOT_RECORDS;
    if (!played.reply || request->body.data[0] != played.service)
        return root_access_serve(arg, request, reply);
    sleep_ns(10 * MS_NS);
    wire_put_raw(reply, played.reply, played.count);
    return 0;
}

static void
play(enum root_service service, const char *reply, size_t count)
{
    played = (typeof(played)){service, reply, count};
    for (uint32_t i = 1; i < DATA_NODE; i++)
        peer_serve(admins[i]->peer_node, PEER_REGISTRY, serve, admins[i]->root,
                   &admins[i]->root->scope);
}

#define REPLY(service, text) play(service, text, sizeof(text) - 1)

/* The copy of the records is replaced within half a second of a change, and only then. */
static void
polls(void)
{
    struct root_access *root = admins[DATA_NODE]->root;
    play(0, NULL, 0);
    sleep_ns(2 * SECOND_NS);
    const uint64_t version = root_access_version(root);
    poll_count = 0;
    sleep_ns(10 * SECOND_NS);
    EXPECT(poll_count >= 9 && poll_count <= 10 && root_access_version(root) == version);
    OMITS(admins[1], "set-anonymous role=monitor", "ERR");
    if (root_access_version(root) == version)
        EXPECT_IS(skein_wait(&root->changed, skein_deadline_in(500 * MS_NS)), 0);
    EXPECT(root_access_version(root) != version);
    EXPECT_IS(admin_anonymous_role(admins[DATA_NODE]), SKEIN_ROLE_MONITOR);
}

static int
serve_operation(void *text, const struct peer_request *request, struct wire_writer *reply)
{
    wire_put_raw(reply, text, strlen(text));
    return 0;
}

/* The members answer every operation with @text, or rightly if that is NULL. */
static void
play_operation(const char *text)
{
    for (uint32_t i = 1; i < DATA_NODE; i++)
        peer_serve(admins[i]->peer_node, PEER_OPERATION,
                   text ? serve_operation : admin_serve_data_node, text ? (void *)text : admins[i],
                   &admins[i]->scope);
}

static void
malformed_answers(void)
{
    struct root_access *root = admins[DATA_NODE]->root;
    play_operation("{\"status\":599,\"result\":{\"error\":\"e\"}}");
    SAYS(admins[DATA_NODE], "get-cluster", "ERR 599 e:");
    play_operation("{\"status\":600}");
    SAYS(admins[DATA_NODE], "get-cluster", "504 outcome_unknown");
    play_operation("{\"status\":199}");
    SAYS(admins[DATA_NODE], "get-cluster", "504 outcome_unknown");
    play_operation(NULL);

    /* The copy of the records stays as it is. */
    sleep_ns(2 * SECOND_NS);
    const uint64_t version = root_access_version(root);
    REPLY(ROOT_RECORDS, "");
    EXPECT_IS(root_access_sync(root, skein_deadline_in(SECOND_NS)), -SKEIN_EPROTO);
    REPLY(ROOT_RECORDS, "version.the timex");
    EXPECT_IS(root_access_sync(root, skein_deadline_in(SECOND_NS)), -SKEIN_EPROTO);
    EXPECT_IS(root_access_version(root), version);
    play(0, NULL, 0);
}

/* A data node's backup gets the cluster's id and its journals from a member. */
static void
snapshots(void)
{
    struct root_access *root = admins[DATA_NODE]->root;
    struct replica_status status;
    struct table *registry;
    uint8_t id[CLUSTER_ID_BYTES] = {0};
    EXPECT_IS(skein_admin_publish(admins[DATA_NODE], "a", "", NULL, skein_deadline_in(SECOND_NS)),
              0);
    EXPECT_IS(root_access_snapshot(root, skein_deadline_in(SECOND_NS), &registry, id), 0);
    replica_status(admins[1]->replica, &status);
    EXPECT(memcmp(id, status.cluster_id, sizeof id) == 0);
    EXPECT_IS(registry_positions(registry).journals[ADMIN_JOURNAL_APP].count, 1);
    registry->ops->close(registry);
    for (size_t count = sizeof id - 1; count <= sizeof id + 1; count += 2) {
        play(ROOT_SNAPSHOT, fixture_text(count), count);
        EXPECT_IS(root_access_snapshot(root, skein_deadline_in(SECOND_NS), &registry, id),
                  -SKEIN_EPROTO);
    }
    play(0, NULL, 0);
}

/* **Returns** the status in the reply of member 1, or its error. */
static int64_t
forward(const char *request)
{
    struct wire_writer reply = {0};
    const struct peer_request asked = {PEER_OPERATION, DATA_NODE,
                                       bytes_borrow(request, strlen(request)),
                                       skein_deadline_in(SECOND_NS)};
    int rc = admin_serve_data_node(admins[1], &asked, &reply);
    json_t *value = rc == 0 ? admin_json_parse(reply.data, reply.count, NULL) : NULL;
    int64_t status = rc < 0 ? rc : admin_integer(value, "status");
    json_decref(value);
    wire_writer_deinit(&reply);
    return status;
}

/* A member checks a forwarded call again. */
static void
bad_requests(void)
{
    static const char good[] = "{\"operation\":\"get-cluster\",\"role\":1}";
    EXPECT_IS(forward(good), 200);
    EXPECT_IS(forward("{\"operation\":\"get-cluster\",\"role\":0}"), 403);
    EXPECT_IS(forward("{\"operation\":\"get-cluster\",\"role\":1,\"args\":{\"a\":1}}"), 400);
    EXPECT_IS(forward("{\"operation\":\"get-config\",\"role\":4}"), -SKEIN_EPROTO);
    EXPECT_IS(forward("{\"operation\":\"later\"}"), -SKEIN_EPROTO);
    EXPECT_IS(forward("{\"operation\":\"get-cluster\",\"command\":true}"), -SKEIN_EPROTO);
    EXPECT_IS(forward("{\"operation\":\"list-members\",\"command\":true}"), 200);
    EXPECT_IS(forward("{\"operation\":\"can-stop\",\"command\":true}"), 400);
    EXPECT_IS(forward("[]"), -SKEIN_EPROTO);
}

/* A swap is refused until all members know it. */
static void
swaps(void)
{
    const struct registry_update swap = {REGISTRY_SWAP, bytes_borrow("k", 1)};
    for (uint16_t ahead = 0; ahead <= 1; ahead++) {
        for (uint32_t i = 1; i < DATA_NODE; i++)
            admins[i]->root->swap_edition = replica_edition(admins[i]->replica).machine + ahead;
        int rc = root_access_update(admins[DATA_NODE]->root, &swap, skein_deadline_in(SECOND_NS));
        EXPECT_IS(rc == -SKEIN_EFORMAT, ahead);
    }
}

static void
first_partition(void)
{
    uint32_t holder_count = 0;
    for (uint32_t i = 1; i <= DATA_NODE; i++)
        holder_count += says(i, "list-entries partition=0", "{'entries':[{");
    EXPECT(holder_count > 0);
}

/* The cluster takes long to form, so the parts share it. */
HOST_SCENARIO(with_the_root)
{
    played = (typeof(played)){0};
    start();
    bad_requests();
    snapshots();
    swaps();
    first_partition();
    polls();
    malformed_answers();
    root_access_stop(admins[DATA_NODE]->root); /* it ends the poll in flight, and waits for that */
    EXPECT_IS(admins[DATA_NODE]->root->scope.live_count, 0);
    stop();
}
