/* SPDX-License-Identifier: Apache-2.0 */
/* Two gossiping nodes, a replica with a key and the management API, and a partitioned machine that
 * splits. Links with skein. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/admin.h>
#include <skein/cluster.h>
#include <skein/core.h>
#include <skein/http_client.h>
#include <skein/partition.h>

#define SECOND UINT64_C(1000000000)
#define SOON skein_deadline_in(10 * SECOND)
#define CHECK(condition)                                                    \
    do {                                                                    \
        if (!(condition)) {                                                 \
            fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, #condition); \
            exit(1);                                                        \
        }                                                                   \
    } while (0)

static char folder[256], why[512];

/* A command is one byte: the number of a counter, which is also its key. */
#define STATE_BYTES (256 * sizeof(uint32_t))

static int
counters_open(void **out_machine, void *config)
{
    return (*out_machine = calloc(1, STATE_BYTES)) ? 0 : -SKEIN_ENOMEM;
}

static void
counters_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    if (command->count == 1)
        skein_reply_put(reply, (uint32_t *)machine + *(const uint8_t *)command->data, 4);
}

static void
counters_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    if (command->count == 1)
        ((uint32_t *)machine)[*(const uint8_t *)command->data]++;
    counters_query(machine, command, reply);
}

static int
counters_save(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, machine, STATE_BYTES);
}

static int
counters_load(void *machine, struct skein_source *source)
{
    return skein_source_get(source, machine, STATE_BYTES);
}

static bool
counters_drop(void *machine, const struct skein_partition_range *keep)
{
    for (unsigned i = 0; i < 256; i++)
        if (!skein_partition_contains(keep, &(uint8_t){(uint8_t)i}, 1))
            ((uint32_t *)machine)[i] = 0;
    return true;
}

static const struct skein_machine_ops counters = {
    "counters", counters_open, counters_apply, counters_query, counters_save, counters_load, free};

static unsigned
free_port(void)
{
    struct skein_addr addr = {.ip = {[10] = 255, 255, 127, 0, 0, 1}};
    int listener = skein_socket_listen(&addr, 1);
    CHECK(listener >= 0 && skein_socket_local_addr(listener, &addr) == 0 &&
          skein_close(listener) == 0);
    return addr.port;
}

static int
on_message(void *count, const struct skein_cluster_message *message)
{
    CHECK(message->count == 1 && *(const char *)message->data == '0' + (*(int *)count)++);
    return 0;
}

static void
check_gossip(void)
{
    int count = 0;
    struct skein_cluster *a, *b;
    struct skein_cluster_member members[2];
    struct skein_cluster_event event;
    struct skein_cluster_options options = SKEIN_CLUSTER_OPTIONS_INIT;
    options.secret = "a secret of enough bytes";
    options.listen = "127.0.0.1:0";
    CHECK(skein_cluster_open(&a, &options, why) == 0);
    options.name = "b";
    options.tags = "role=worker";
    options.on_message = on_message;
    options.arg = &count;
    CHECK(skein_cluster_open(&b, &options, why) == 0);
    CHECK(skein_cluster_members(a, members, 2) == 1 &&
          skein_cluster_join(b, &members[0].addr, SOON) == 0);
    CHECK(skein_cluster_event_next(a, &event, SOON) == 0 && event.kind == SKEIN_CLUSTER_ON_JOINED);
    CHECK(strcmp(event.member.name, "b") == 0 && skein_cluster_has_tag(&event.member, "role"));
    struct skein_cluster_send_options ordered = {.guarantee = SKEIN_CLUSTER_ORDERED};
    for (char c = '0'; c < '5'; c++)
        CHECK(skein_cluster_send_tag(a, "role=worker", &c, 1, &ordered, NULL, SOON) == 1);
    CHECK(skein_cluster_flush(a, SOON) == 0 && count == 5);
    skein_cluster_close(b);
    skein_cluster_close(a);
}

static void
expect_page(struct skein_admin *admin, const char *path, const char *text)
{
    char url[256];
    const char *body;
    struct skein_http_client *client;
    struct skein_http_exchange *x;
    snprintf(url, sizeof url, "%s%s", skein_admin_url(admin), path);
    CHECK(skein_http_client_open(&client, NULL) == 0);
    CHECK(skein_http_fetch(client, &(struct skein_http_request){.url = url}, &x, SOON) == 0);
    CHECK(skein_http_status(x) == 200 && skein_http_body(x, &body, NULL, SOON) == 0 &&
          strstr(body, text));
    skein_http_close(x);
    skein_http_client_close(client);
}

static void
check_admin(void)
{
    char peers[160], dir[300], id[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    uint32_t value;
    struct skein_key key;
    struct skein_replica *replica;
    struct skein_admin *admin;
    CHECK(skein_key_generate(&key) == 0);
    snprintf(peers, sizeof peers, "1=%s@127.0.0.1:%u", skein_public_key_format(&key.public_key, id),
             free_port());
    snprintf(dir, sizeof dir, "%s/replica", folder);
    struct skein_replica_options options = {.cluster_name = "demo",
                                            .node = 1,
                                            .peers = peers,
                                            .data_dir = dir,
                                            .machine = &counters,
                                            .segment_bytes = 1 << 20,
                                            .key = &key};
    struct skein_admin_options admin_options = SKEIN_ADMIN_OPTIONS_INIT;
    admin_options.http_listen = "127.0.0.1:0";
    CHECK(skein_replica_open(&replica, &options, why) == 0);
    CHECK(skein_admin_open(&admin, replica, &admin_options, why) == 0);
    CHECK(skein_replica_write(replica, "a", 1, &value, 4, SOON) == 4 && value == 1);
    CHECK(skein_admin_publish(admin, "import.done", "42 rows imported", NULL, SOON) == 0);
    expect_page(admin, "/api/v1/events", "app.import.done");
    expect_page(admin, "/api/v1/members", id);
    expect_page(admin, "/metrics", "skein_");
    skein_admin_close(admin);
    skein_replica_stop(replica, SOON);
}

/* Waits for a settled map of @count partitions, and returns the first one's id. */
static uint32_t
settle(struct skein_partitions *node, uint32_t count)
{
    struct skein_partitions_status status;
    struct skein_partition_info first;
    for (uint64_t end_ns = SOON;;) {
        CHECK(skein_partitions_list(node, &status, &first, 1, end_ns) == 0);
        if (status.settled && status.partition_count == count)
            return first.id;
        CHECK(skein_now_ns() < end_ns && skein_sleep(skein_deadline_in(SECOND / 20)) == 0);
    }
}

static void
check_partitions(void)
{
    char peers[64], dir[300];
    uint32_t value;
    struct skein_partitions *node;
    snprintf(peers, sizeof peers, "1=127.0.0.1:%u", free_port());
    snprintf(dir, sizeof dir, "%s/partitions", folder);
    struct skein_partitions_options options = {.replica = {.cluster_name = "demo",
                                                           .node = 1,
                                                           .peers = peers,
                                                           .data_dir = dir,
                                                           .machine = &counters,
                                                           .segment_bytes = 1 << 20,
                                                           .tick_ns = SECOND / 50},
                                               .scheme = SKEIN_PARTITION_RANGES,
                                               .drop = counters_drop};
    CHECK(skein_partitions_open(&node, &options, why) == 0);
    for (const char *key = "az"; *key; key++)
        CHECK(skein_partitions_write(node, key, 1, key, 1, &value, 4, SOON) == 4 && value == 1);
    CHECK(skein_partitions_split(node, settle(node, 1), "m", 1, SOON, why) == 0);
    settle(node, 2);
    for (const char *key = "az"; *key; key++)
        CHECK(skein_partitions_write(node, key, 1, key, 1, &value, 4, SOON) == 4 && value == 2);
    skein_partitions_stop(node, SOON);
}

static int
run(void *arg)
{
    check_gossip();
    check_admin();
    check_partitions();
    return skein_file_remove_tree(folder);
}

int
main(void)
{
    struct skein_runtime_options options = {.shard_count = 2};
    int result;
    snprintf(folder, sizeof folder, "%s/replicated-XXXXXX",
             getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
    CHECK(mkdtemp(folder) != NULL);
    CHECK(skein_runtime_run(&options, run, NULL, &result, why) == 0 && result == 0);
    puts("ok");
    return 0;
}
