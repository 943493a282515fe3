/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: every kind of command that meets a split is applied once, in the right partitions, or is
 * refused as a whole. The server learns of each split only when a call is refused. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "cluster/partition/map/map.h"
#include "kv/command/reply.h"
#include "kv/server/turn/submit.h"
#include "tests/support/server_fake.h"
#include "tests/support/fence.h"

#define CROSSSLOT "-" KV_REPLY_NO_TRANSACTIONS "\r\n"

/* The slots of the keys: hello 866, bar 5061, foo 12182, p 16023. */
static void
split_at(struct fake *fake, uint64_t slot)
{
    if (!fake->map)
        fake->map = partition_map_create(1, SKEIN_PARTITION_SLOTS, 1);
    struct partition_map *map = fake->map;
    struct partition child = {.id = map->next_id++,
                              .start = partition_bound_of_number(slot << PARTITION_SLOT_SHIFT)};
    const struct partition *parent = partition_map_owner(map, &child.start);
    child.generation = parent->generation;
    map->split = (struct partition_split){.pending = true, .parent = parent->id, .child = child};
    partition_map_commit_split(map);
    map->epoch++;
}

/* Partition 0 has the slots below 16,000, and 1 the rest. */
static void
begin(struct fake *fake)
{
    split_at(fake, 16000);
    fake->server->partitions = (struct partition_shard *)fake;
    kv_server_follow_map(fake->server, fake->map);
    fake->server->edition.lacks_txn = true; /* as the fake's partitions will say when asked */
}

static uint32_t
commands_in(const struct fake *fake, uint32_t partition)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < fake->batch_count; i++)
        count += fake->batches[i].group == partition ? fake->batches[i].count : 0;
    return count;
}

static void
pipeline(struct fake *fake)
{
    split_at(fake, 8000);
    fake_exchange(
        fake, "set bar 1\r\nget foo\r\nmget foo hello\r\nmsetnx foo 1 bar 1\r\nget bar\r\n",
        "+OK\r\n$3\r\nfoo\r\n*2\r\n$3\r\nfoo\r\n$5\r\nhello\r\n" CROSSSLOT "$3\r\nbar\r\n");
    CHECK(&fake->check, commands_in(fake, 0) == 3 && commands_in(fake, 2) == 2);
}

static void
error_counts_once(struct fake *fake)
{
    uint64_t count = fake->server->command_stats.error_counts[0];
    split_at(fake, 8000);
    fake->reply_of[2] = "-ERR no\r\n";
    fake_exchange(fake, "get foo\r\n", "-ERR no\r\n");
    CHECK(&fake->check, fake->server->command_stats.error_counts[0] == count + 1);
}

static void
scatter(struct fake *fake)
{
    split_at(fake, 8000);
    split_at(fake, 4000);
    fake_exchange(fake, "mget hello foo bar\r\n",
                  "*3\r\n$5\r\nhello\r\n$3\r\nfoo\r\n$3\r\nbar\r\n");
    CHECK(&fake->check,
          commands_in(fake, 0) == 1 && commands_in(fake, 2) == 1 && commands_in(fake, 3) == 1);
    fake_exchange(fake, "del hello foo bar\r\n", "-" KV_REPLY_NOTYET "\r\n");
    CHECK(&fake->check, fake->batch_count == 3);
}

static void
transactions(struct fake *fake)
{
    split_at(fake, 8000);
    fake->server->options.limits.key_bytes_max = sizeof("{foo}2");
    fake_exchange(fake, "multi\r\nset foo 1\r\nset {foo}2 1\r\nexec\r\n",
                  "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK\r\n");
    split_at(fake, 4000);
    fake_exchange(fake, "multi\r\nset hello 1\r\nset bar 1\r\nexec\r\n",
                  "+OK\r\n+QUEUED\r\n+QUEUED\r\n" CROSSSLOT);
    CHECK(&fake->check, fake->batch_count == 1 && commands_in(fake, 2) == 2);
}

/* Every partition answers with the key "foo" or the cursor, and only the key's owner counts. */
static void
listings(struct fake *fake)
{
    fake_exchange(fake, "keys foo\r\n", "*1\r\n$3\r\nfoo\r\n");

    /* A step begins anew after a split, so the partition that had answered does not count twice. */
    split_at(fake, 8000);
    fake->reply_of[0] = fake->reply_of[2] = "*2\r\n$1\r\n0\r\n*0\r\n";
    fake->reply_of[1] = "*2\r\n$1\r\n0\r\n*1\r\n$1\r\np\r\n";
    fake_exchange(fake, "scan 0\r\n", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\np\r\n");

    /* It ends at the lowest cursor, and the keys beyond that come with a later step. */
    fake->reply_of[0] = "*2\r\n$1\r\n9\r\n*0\r\n";
    fake->reply_of[2] = "*2\r\n$1\r\n8\r\n*0\r\n";
    fake_exchange(fake, "scan 0\r\n", "*2\r\n$1\r\n8\r\n*0\r\n");
}

/* The root had two groups, and a cursor into the first is from before the map. Such a scan begins
 * anew, and the fake follows only the cursor 0 by 7. */
static void
old_cursor(struct fake *fake)
{
    fake->server->layout->group_count = 2;
    fake->reply_of[1] = "*2\r\n$1\r\n0\r\n*0\r\n";
    fake_exchange(fake, "scan 5\r\n", "*2\r\n$15\r\n281474976710663\r\n*0\r\n");
    fake_exchange(fake, "scan 281474976710661\r\n", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\n5\r\n");
}

/* The private fields and the reply of a call may hold anything beforehand. */
static int
status_of(struct fake *fake, uint64_t session, bool awaits_pruning)
{
    static struct fence fence;
    const struct kv_call junk = {{0, 0},
                                 {.kind = REPLICA_WRITE,
                                  .session = session,
                                  .sequence = 1,
                                  .reply.count = 1,
                                  .is_doubtful = true},
                                 awaits_pruning};
    struct kv_call *call = fence_copy(&fence, &junk, sizeof(junk));
    kv_submit_all(fake->server, call, 1, fake_soon());
    CHECK(&fake->check, call->call.reply.count == 0);
    return call->call.status;
}

static void
no_newer_map(struct fake *fake)
{
    fake->rc_of[0] = -SKEIN_EMOVED;
    CHECK(&fake->check, status_of(fake, 0, false) == -SKEIN_ENOLEADER);
    CHECK(&fake->check, status_of(fake, 0, true) == -EINPROGRESS);
    fake->rc_of[0] = -SKEIN_EUNKNOWN;
    CHECK(&fake->check, status_of(fake, 7, false) == -SKEIN_EUNKNOWN);
}

/* A data node calls nobody before its first map. */
static void
first_map(struct fake *fake)
{
    struct kv_server *server = fake->server;
    kv_layout_unref(server->layout);
    server->layout = kv_layout_of_groups(1);
    server->group_count = 0;
    fake_exchange(fake, "get foo\r\n", "$3\r\nfoo\r\n");
    CHECK(&fake->check, fake->batch_count == 1 && server->layout->epoch > 0);
    server->group_count = 1;
}

static void
watch(struct fake *fake)
{
    struct kv_client *client = fake_client(fake);
    const char *const steps[][3] = {
        {"watch", "foo"}, {"get", "foo"}, {"multi"}, {"set", "foo", "1"}, {"exec"}};
    struct kv_reply reply = {0};
    for (size_t i = 0; i < BASE_COUNT_OF(steps); i++) {
        struct kv_arg argv[3];
        uint32_t argc = 0;
        for (; argc < 3 && steps[i][argc]; argc++)
            argv[argc] = (struct kv_arg){(const uint8_t *)steps[i][argc], strlen(steps[i][argc])};
        kv_reply_deinit(&reply);
        kv_client_send(client, argv, argc);
        CHECK(&fake->check, kv_client_receive(client, &reply, fake_soon()) == 0);
        CHECK(&fake->check, reply.type != KV_REPLY_ERROR);
        if (i == 0)
            split_at(fake, 8000);
    }
    /* The GET ran without its guards, so it may have seen a value that has gone again. */
    CHECK(&fake->check, reply.type == KV_REPLY_NULL);
    kv_reply_deinit(&reply);
    kv_client_close(client);
}

/* The partition that was split accepts the session, although it no longer has the key. */
static void
session(struct fake *fake)
{
    const struct kv_slots foo = {12182, 12182}, both = {866, 5061};
    const struct bytes ttl = bytes_borrow((const uint8_t[8]){0xe8, 3}, 8);
    bool may_exist = false;
    split_at(fake, 8000);
    CHECK(&fake->check,
          kv_submit_opening(fake->server, foo, 7, ttl, &may_exist, fake_soon()) == 0 && may_exist);
    CHECK(&fake->check, fake->opened_mask == (1u << 0 | 1u << 2));
    split_at(fake, 4000);
    CHECK(&fake->check,
          kv_submit_opening(fake->server, both, 8, ttl, &may_exist, fake_soon()) == -SKEIN_EMOVED);
}

static void
body(struct fake *fake)
{
    static void (*const cases[])(struct fake * fake) = {
        pipeline,   error_counts_once, scatter,   transactions, listings,
        old_cursor, no_newer_map,      first_map, watch,        session};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        fake->batch_count = 0;
        memset(fake->rc_of, 0, sizeof(fake->rc_of));
        memset((void *)fake->reply_of, 0, sizeof(fake->reply_of));
        begin(fake);
        cases[i](fake);
        partition_map_unref(fake->map);
        fake->map = NULL;
    }
}

static void
splits(void **state)
{
    (void)state;
    assert_int_equal(fake_run_groups(body, 1), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(splits)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
