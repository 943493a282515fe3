/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the server over several groups: each command goes to its keys' group and nowhere else,
 * replies come in the order of the commands, and under an edition without transactions a read of
 * several groups is made of their parts, while such a write is refused.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "kv/server/conn.h"
#include "tests/support/server_fake.h"
#include "skein/error.h"

/* With 4 groups: hello is in group 0, bar in 1, foo in 2, {a} in 3. */
#define GROUPS 4
#define CROSSSLOT "-" KV_REPLY_NO_TRANSACTIONS "\r\n"
#define NOTYET "-" KV_REPLY_NOTYET "\r\n"

static uint32_t
seen(const struct fake *fake, uint32_t from)
{
    uint32_t groups = 0;
    for (uint32_t i = from; i < fake->batch_count; i++)
        groups |= UINT32_C(1) << fake->batches[i].group;
    return groups;
}

static void
turns_body(struct fake *fake)
{
    fake_exchange(fake, "set foo 1\r\nget foo\r\n", "+OK\r\n$3\r\nfoo\r\n");
    CHECK(&fake->check, fake->batch_count == 1 && seen(fake, 0) == 1 << 2);
    /* A batch a group; a group without a write reads. */
    fake_exchange(fake,
                  "get bar\r\nset foo 1\r\nget hello\r\nget foo\r\nset bar 2\r\nget hello\r\n",
                  "$3\r\nbar\r\n+OK\r\n$5\r\nhello\r\n$3\r\nfoo\r\n+OK\r\n$5\r\nhello\r\n");
    CHECK(&fake->check, fake->batch_count == 4 && seen(fake, 1) == 7);
    for (uint32_t i = 1; i < 4; i++) {
        CHECK(&fake->check, fake->batches[i].count == 2);
        CHECK(&fake->check, fake->batches[i].kind ==
                                (fake->batches[i].group == 0 ? REPLICA_READ : REPLICA_WRITE));
    }
    /* Local commands and wrong ones keep their place. */
    fake_exchange(fake, "get foo\r\nping\r\nget\r\nget bar\r\n",
                  "$3\r\nfoo\r\n+PONG\r\n-ERR wrong number of arguments for 'get' command\r\n"
                  "$3\r\nbar\r\n");
    fake->rc_of[2] = -SKEIN_EBUSY;
    fake_exchange(fake, "get hello\r\nset foo 1\r\nget foo\r\nset bar 1\r\n",
                  "$5\r\nhello\r\n"
                  "-BUSY too many commands are waiting on this node; the command was not applied, "
                  "try again\r\n"
                  "-BUSY too many commands are waiting on this node; the command was not applied, "
                  "try again\r\n"
                  "+OK\r\n");
}

static void
turns(void **state)
{
    (void)state;
    assert_int_equal(fake_run_groups(turns_body, GROUPS), 0);
}

static void
long_pipeline_body(struct fake *fake)
{
    struct kv_client *client = fake_client(fake);
    const uint32_t count = 3000;
    uint32_t groups = 0;
    for (uint32_t i = 0; i < count; i++) {
        char key[16];
        size_t bytes = (size_t)snprintf(key, sizeof(key), "k%u", i);
        struct kv_arg argv[] = {{(const uint8_t *)"get", 3}, {(const uint8_t *)key, bytes}};
        groups |= UINT32_C(1) << kv_slot_group(kv_slot(argv[1]), KV_GROUPS_MAX);
        kv_client_send(client, argv, 2);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct kv_reply reply = {0};
        char key[16];
        size_t bytes = (size_t)snprintf(key, sizeof(key), "k%u", i);
        if (!CHECK(&fake->check, kv_client_receive(client, &reply, fake_soon()) == 0))
            break;
        CHECK(&fake->check, reply.text.count == bytes && memcmp(reply.text.data, key, bytes) == 0);
        kv_reply_deinit(&reply);
    }
    kv_client_close(client);
    uint32_t commands = 0;
    for (uint32_t i = 0; i < fake->batch_count; i++)
        commands += fake->batches[i].count;
    CHECK(&fake->check, commands == count);
    CHECK(&fake->check, seen(fake, 0) == groups);
}

static void
long_pipeline(void **state)
{
    (void)state;
    assert_int_equal(fake_run_groups(long_pipeline_body, KV_GROUPS_MAX), 0);
}

static void
scatter_body(struct fake *fake)
{
    fake_exchange(fake, "msetnx foo 1 bar 2\r\nmset foo 1 {foo}x 2\r\n", CROSSSLOT ":5\r\n");
    CHECK(&fake->check, fake->batch_count == 1);
    fake_exchange(fake, "get foo\r\nmget foo bar foo hello {foo}2\r\nget bar\r\n",
                  "$3\r\nfoo\r\n*5\r\n$3\r\nfoo\r\n$3\r\nbar\r\n$3\r\nfoo\r\n$5\r\nhello\r\n"
                  "$6\r\n{foo}2\r\n$3\r\nbar\r\n");
    CHECK(&fake->check, fake->batch_count == 6);
    fake_exchange(fake, "del foo bar foo\r\nmset foo 1 bar 2\r\nflushall\r\n",
                  NOTYET NOTYET NOTYET);
    CHECK(&fake->check, fake->batch_count == 6);
    fake_exchange(fake, "keys x\r\n", "*1\r\n$1\r\nx\r\n"); /* only its owner's counts */
    CHECK(&fake->check, seen(fake, 6) == 15);
    fake_exchange(fake, "keys 12345678901234567890\r\n",
                  "-ERR reply is larger than 100 bytes (--reply-bytes-max)\r\n");
}

static void
scatter(void **state)
{
    (void)state;
    assert_int_equal(fake_run_groups(scatter_body, GROUPS), 0);
}

static void
walk_to(struct fake *fake, const char *line, const char *cursor, uint32_t groups)
{
    char reply[64];
    uint32_t asked = 0;
    snprintf(reply, sizeof(reply), "*2\r\n$%zu\r\n%s\r\n*0\r\n", strlen(cursor), cursor);
    fake->batch_count = 0;
    fake_exchange(fake, line, reply);
    for (uint32_t i = 0; i < fake->batch_count; i++)
        asked |= (fake->batches[i].count > 0) << fake->batches[i].group;
    CHECK(&fake->check, asked == groups);
}

/* Group 0 stops at the hash 7, and the others have no more keys. 2^48 is 281474976710656. */
static void
walk_body(struct fake *fake)
{
    for (uint32_t i = 0; i < GROUPS; i++)
        fake->reply_of[i] = i ? "*2\r\n$1\r\n0\r\n*0\r\n" : "*2\r\n$1\r\n7\r\n*0\r\n";
    /* All groups are visited in step. A cursor of release 0.4.0, which names one, begins anew. */
    walk_to(fake, "scan 0\r\n", "844424930131975", 15);
    walk_to(fake, "scan 281474976710659\r\n", "844424930131975", 15);
    fake->reply_of[0] = fake->reply_of[1];
    walk_to(fake, "scan 844424930131975\r\n", "0", 15);
}

static void
walk(void **state)
{
    (void)state;
    assert_int_equal(fake_run_groups(walk_body, GROUPS), 0);
}

#define NOLEADER "-NOLEADER no leader within 5000 ms; the command was not applied, try again\r\n"

static void
outcomes_body(struct fake *fake)
{
    fake->rc_of[1] = -SKEIN_ENOLEADER;
    fake_exchange(fake, "mget foo bar\r\n", NOLEADER);
    fake->rc_of[2] = -SKEIN_EUNKNOWN;
    fake_exchange(fake, "mget foo hello\r\n",
                  "-NOLEADER no answer from a leader within 5000 ms; try again\r\n");
    fake->rc_of[1] = fake->rc_of[2] = 0;
    fake_exchange(fake, "skein once 000000000000feed 2 del foo bar\r\n", NOTYET);
    fake_exchange(fake, "skein once 000000000000feed 3 msetnx foo 1 bar 2\r\n", CROSSSLOT);
    fake_exchange(fake, "skein once 000000000000feed 4 set bar 2\r\n", "+OK\r\n");
    CHECK(&fake->check, fake->batches[fake->batch_count - 1].group == 1);
}

static void
outcomes(void **state)
{
    (void)state;
    assert_int_equal(fake_run_groups(outcomes_body, GROUPS), 0);
}

static void
transactions_body(struct fake *fake)
{
    fake_exchange(fake, "multi\r\nset foo 1\r\nget {foo}2\r\nexec\r\n",
                  "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n$6\r\n{foo}2\r\n");
    CHECK(&fake->check, fake->batch_count == 1 && seen(fake, 0) == 1 << 2);
    fake_exchange(fake, "multi\r\nset foo 1\r\nset bar 1\r\nexec\r\nset bar 1\r\n",
                  "+OK\r\n+QUEUED\r\n" CROSSSLOT
                  "-EXECABORT Transaction discarded because of previous errors.\r\n+OK\r\n");
    fake_exchange(fake, "multi\r\nmget foo bar\r\nexec\r\n",
                  "+OK\r\n" CROSSSLOT
                  "-EXECABORT Transaction discarded because of previous errors.\r\n");
    CHECK(&fake->check, fake->batch_count == 2);
}

static void
watch_body(struct fake *fake)
{
    fake_exchange(fake, "watch foo bar\r\n", CROSSSLOT);
    fake_exchange(fake,
                  "watch foo\r\nwatch bar\r\nget foo\r\nget bar\r\nget foo\r\nmget foo bar\r\n"
                  "multi\r\nset bar 1\r\nexec\r\n",
                  "+OK\r\n" CROSSSLOT "$3\r\nfoo\r\n"
                  "$3\r\nbar\r\n$3\r\nfoo\r\n" CROSSSLOT "+OK\r\n" CROSSSLOT
                  "-EXECABORT Transaction discarded because of previous errors.\r\n");
}

static void
watch(void **state)
{
    (void)state;
    assert_int_equal(fake_run_groups(watch_body, GROUPS), 0);
}

static void
transactions(void **state)
{
    (void)state;
    assert_int_equal(fake_run_groups(transactions_body, GROUPS), 0);
}

/* Nobody has said where its clients connect, so this node, 3, is listed as the master. */
static void
cluster_body(struct fake *fake)
{
    char wanted[256];
    snprintf(wanted, sizeof(wanted),
             "*1\r\n*3\r\n:0\r\n:16383\r\n*4\r\n$9\r\n127.0.0.1\r\n:%u\r\n$40\r\n%040u\r\n*0\r\n",
             fake->server->ports.addr.port, 3);
    fake_exchange(fake, "cluster slots\r\n", wanted);
    fake_exchange(fake, "cluster keyslot foo\r\ncluster slots x\r\ncluster x\r\n",
                  ":12182\r\n-ERR wrong number of arguments for 'cluster|slots' command\r\n"
                  "-ERR unknown subcommand 'x'. Try CLUSTER HELP.\r\n");
    fake_exchange(fake, "readonly\r\nget foo\r\nreadwrite\r\nwait 1 0\r\n",
                  "+OK\r\n$3\r\nfoo\r\n+OK\r\n:0\r\n");
    fake_exchange(fake, "eval x 2 foo {foo}2\r\neval x 2 foo bar\r\neval x 0\r\n",
                  ":5\r\n" CROSSSLOT ":3\r\n");
    CHECK(&fake->check, fake->batches[fake->batch_count - 1].group == 0);
    CHECK(&fake->check, fake->batches[fake->batch_count - 2].group == 2);
}

static void
cluster(void **state)
{
    (void)state;
    assert_int_equal(fake_run_groups(cluster_body, GROUPS), 0);
}

static void
refused_body(struct fake *fake)
{
    /* Each group is asked what it has before it is saved. */
    uint32_t before = fake->batch_count;
    fake_exchange(fake, "skein snapshot\r\n", "-ERR this node has applied nothing yet\r\n");
    CHECK(&fake->check, fake->batch_count == before + GROUPS);
    fake_exchange(fake, "skein slot foo {foo}2\r\nskein slot\r\n",
                  "*2\r\n*3\r\n:12182\r\n:2\r\n:2\r\n*3\r\n:12182\r\n:2\r\n:2\r\n"
                  "-ERR wrong number of arguments for 'skein|slot' command\r\n");
}

static void
refused(void **state)
{
    (void)state;
    assert_int_equal(fake_run_groups(refused_body, GROUPS), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(turns),   cmocka_unit_test(long_pipeline), cmocka_unit_test(scatter),
        cmocka_unit_test(walk),    cmocka_unit_test(outcomes),      cmocka_unit_test(refused),
        cmocka_unit_test(cluster), cmocka_unit_test(transactions),  cmocka_unit_test(watch),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
