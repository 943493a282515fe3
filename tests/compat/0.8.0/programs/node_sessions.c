/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A service's sessions with two nodes in one runtime. A write is applied once, whichever node gets
 * it and also after a restart. The restarted leader does not give the number of an open ticket away
 * again. The port is $COMPAT_PORT + 11.
 */
#define SKEIN_NO_OLD_FORMS
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <skein/core.h>
#include <skein/machine.h>
#include <skein/members.h>
#include <skein/node_cluster.h>
#include <skein/table.h>

#define SOON skein_deadline_in(30 * SKEIN_SECOND)
#define CHECK(condition)   \
    ((condition) ? (void)0 \
                 : (fprintf(stderr, "line %d: %s: %s\n", __LINE__, #condition, why), _exit(1)))
#define AWAIT(condition)               \
    for (int i = 0; !(condition); i++) \
    CHECK(i < 1500 && skein_sleep(skein_deadline_in(20 * SKEIN_MS)) == 0)

static char why[SKEIN_WHY_BYTES_MAX];
static int replies_built; /* by the machines of both nodes */

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    uint8_t sum = 0;
    skein_table_read(table, "sum", 3, &sum, 1);
    skein_reply_put(reply, &sum, 1);
}

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    uint8_t sum = 0;
    skein_table_read(table, "sum", 3, &sum, 1);
    sum += *(const uint8_t *)command->data;
    skein_table_write(table, "sum", 3, &sum, 1);
    replies_built += reply && *(const uint8_t *)command->data == 100;
    query(table, command, reply);
}

/* Adds @amount, or only reads if that is 0. Returns the sum or an error. A session makes it safe to
 * repeat what has timed out. */
static int
add(struct skein_node *node, uint8_t amount, uint64_t session, uint64_t sequence)
{
    const struct skein_partition_request request = {.command = &amount,
                                                    .command_bytes = 1,
                                                    .write = amount > 0,
                                                    .session = session,
                                                    .sequence = sequence};
    struct skein_bytes reply;
    int rc;
    AWAIT((rc = skein_node_request(node, &request, &reply, SOON)) != -SKEIN_ENOLEADER &&
          (rc != -SKEIN_EUNKNOWN || session == 0));
    if (rc < 0)
        return rc;
    rc = reply.data[0];
    skein_bytes_unref(&reply);
    return rc;
}

static struct skein_node *
open_node(int count, char **flags)
{
    static const struct skein_machine_ops machine = {.name = "sum", .apply = apply, .query = query};
    static const struct skein_node_options options = {.machine = &machine};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    struct skein_node *node;
    extras.replies_on_all_nodes = true;
    CHECK(skein_node_open_with(&node, &options, &extras, count, flags, why) == 0);
    return node;
}

static int
run(void *arg)
{
    static char tickets[2][SKEIN_TICKET_TEXT_BYTES];
    int port = (getenv("COMPAT_PORT") ? atoi(getenv("COMPAT_PORT")) : 7560) + 11;
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES], peers[120];
    struct skein_node_view view = SKEIN_ZEROED;
    struct skein_key key;
    uint64_t session;
    CHECK(skein_key_generate(&key) == 0 && skein_key_store(&key, "1.key") == 0);
    snprintf(peers, sizeof peers, "1=%s@127.0.0.1:%d",
             skein_public_key_format(&key.public_key, text), port);
    char *first_flags[] = {"--node=1",
                           "--data=1",
                           "--key=1.key",
                           "--peers",
                           peers,
                           "--relay",
                           peers + 2,
                           "--segment-bytes=1M",
                           "--command-timeout-ms=20000"};

    struct skein_node *first = open_node(9, first_flags);
    CHECK(add(first, 0, 0, 0) == 0 && skein_node_peer_timeout_ns(first) >= SKEIN_SECOND);
    CHECK(skein_node_session_open(first, 999, &session, SOON) == -SKEIN_EINVALID &&
          skein_node_session_open(first, 600000, &session, SOON) == 0);
    CHECK(add(first, 5, session, 1) == 5 && add(first, 5, session, 1) == 5 &&
          add(first, 6, session, 1) == -SKEIN_EINVALID);
    CHECK(skein_members_invite_durably(skein_node_replica(first), NULL, true, 600, tickets[0], why,
                                       SOON) == 0);
    skein_node_close(first);

    first = open_node(9, first_flags);
    CHECK(add(first, 5, session, 1) == 5 && add(first, 2, session, 2) == 7);
    CHECK(skein_members_invite_durably(skein_node_replica(first), NULL, true, 600, tickets[1], why,
                                       SOON) == 0);
    char *second_flags[] = {"--data=2", "--ticket", tickets[1], "--segment-bytes=1M",
                            "--command-timeout-ms=20000"};
    struct skein_node *second = open_node(5, second_flags);
    while (view.member_count < 2 || view.leader_node != 1)
        CHECK(skein_node_wait_view(second, &view, SOON) == 0);
    CHECK(view.node == 3); /* the first ticket has the number 2 */
    AWAIT(skein_node_link(first, 3) != SKEIN_NODE_LINK_DOWN);
    CHECK(skein_node_link(first, 1) == SKEIN_NODE_LINK_DOWN &&
          skein_node_link(first, 2) == SKEIN_NODE_LINK_DOWN);

    CHECK(add(second, 2, session, 2) == 7 && add(second, 1, session, 3) == 8 &&
          add(first, 1, session, 3) == 8);
    CHECK(add(second, 100, 0, 0) == 108);
    AWAIT(replies_built == 2);
    CHECK(skein_node_session_close(second, session, SOON) == 0 &&
          add(first, 1, session, 4) == -SKEIN_ESESSION && add(second, 0, 0, 0) == 108);
    skein_node_close(second);
    skein_node_close(first);
    return 0;
}

int
main(void)
{
    int result;
    CHECK(skein_runtime_run(&(struct skein_runtime_options){.shard_count = 1}, run, NULL, &result,
                            why) == 0 &&
          result == 0);
    puts("passed");
    return 0;
}
