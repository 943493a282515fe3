/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: INFO, CLUSTER and SENTINEL report rare states of the cluster as clients expect them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "cluster/partition/map/map.h"
#include "kv/server/local.h"
#include "tests/support/server_fake.h"
#include "tests/support/fence.h"

#define EXPECT(condition) CHECK(&fake->check, condition)
#define GROUP_COUNT 4
#define ID_HEAD "$40\r\n000000000000000000000000000000000000000"
#define PLACE(node) "*4\r\n$1\r\nh\r\n:700" #node "\r\n" ID_HEAD #node "\r\n*0\r\n"

static void
visit_two_part_replicas(void *owner, kv_visit_part_replica_fn *visit, void *arg)
{
    visit(arg, 4, NULL);
    visit(arg, 5, NULL);
}

static void
sums_of_groups(struct fake *fake)
{
    int handle = fake_connect(fake);
    fake->event_count = 2;
    EXPECT(fake_answers(handle, "info skein\r\n", "log_repairing:1\r\nlog_repairs:8\r\n"));
    EXPECT(fake_answers(handle, "info skein\r\n", "dropped_senseless:8\r\n"));
    EXPECT(fake_answers(handle, "info transactions\r\n", "transactions_recovered:8\r\n"));

    /* The root's groups share one log, and so do the partitions of a shard. */
    fake->server->options.visit_part_replicas = visit_two_part_replicas;
    fake->server->layout->epoch = 1;
    EXPECT(fake_answers(handle, "info skein\r\n", "log_writes:4\r\n"));
    fake->server->layout->epoch = 0;
    skein_close(handle);
}

/* A sentinel names the host that the client has reached, unless the node has a name. */
static void
hosts(struct fake *fake)
{
    static const char request[] = "sentinel get-master-addr-by-name m\r\n";
    int handle = fake_connect(fake);
    memset(fake->server->ports.addr.ip, 0, sizeof(fake->server->ports.addr.ip));
    EXPECT(fake_answers(handle, request, "*2\r\n$9\r\n127.0.0.1\r\n"));
    fake->client_host = "db.example";
    EXPECT(fake_answers(handle, request, "*2\r\n$10\r\ndb.example\r\n"));
    skein_close(handle);
}

/* The nodes 1 and 2 each lead a partition, and all three have replicas of both. */
static void
slots(struct fake *fake)
{
    static const struct partition_summary two[] = {
        {0, 0, 99, 1, "stable", 3, {{1}, {2}, {3}}},
        {1, 100, 16383, 2, "stable", 3, {{1}, {2}, {3}}}};
    static struct fence fences[2];
    struct partition_summary *partitions = fence_copy(&fences[0], two, sizeof(two));
    struct partition_node_summary *nodes =
        fence_copy(&fences[1], (struct partition_node_summary[3]){0}, 3 * sizeof(*nodes));
    for (uint16_t i = 0; i < 3; i++)
        nodes[i] = (struct partition_node_summary){.node = i + 1u,
                                                   .is_up = true,
                                                   .client_host = "h",
                                                   .client_port = 7001 + i,
                                                   .leader_count = i < 2};
    fake->server->layout->epoch = 1;
    fake->map_status =
        (struct partition_map_status){.epoch = 1, .partitions = partitions + 2, .nodes = nodes};
    fake_exchange(fake, "skein slot foo\r\n", "*1\r\n*3\r\n:12182\r\n:0\r\n:0\r\n");
    fake->map_status.partitions = partitions;
    fake->map_status.count = 2;
    fake->map_status.node_count = 3;
    fake_exchange(fake, "cluster slots\r\n",
                  "*2\r\n*4\r\n:0\r\n:99\r\n" PLACE(1) PLACE(3) "*4\r\n:100\r\n:16383\r\n" PLACE(2)
                      PLACE(3));

    static struct partition three_voters = {.holder_count = 3, .holders = {{1}, {2}, {3}}};
    static struct partition_map map = {.count = 1, .partitions = &three_voters};
    fake->map = &map;
    fake_exchange(fake, "wait 0 0\r\n", ":1\r\n"); /* of a majority, without the leader */
    fake->map = NULL;

    /* Until a node has reported where its clients connect, no range has a master. */
    for (size_t i = 0; i < 3; i++)
        nodes[i].client_port = 0;
    fake_exchange(fake, "cluster slots\r\ncluster nodes\r\n", "*0\r\n$0\r\n\r\n");
    fake->server->layout->epoch = 0;
    fake->map_status = (struct partition_map_status){0};
}

static void
reports(void **state)
{
    static void (*const bodies[])(struct fake * fake) = {sums_of_groups, hosts, slots};
    for (size_t i = 0; i < BASE_COUNT_OF(bodies); i++)
        assert_int_equal(fake_run_groups(bodies[i], GROUP_COUNT), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(reports)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
