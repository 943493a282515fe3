/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the short batches of several clients become one for each partition, every client gets its
 * own replies and failures, and one that gives up or is slow does not harm the others.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "core/sched/internal.h"
#include "kv/server/conn.h"
#include "kv/server/turn/submit.h"
#include "skein/error.h"
#include "tests/support/server_fake.h"

#define GROUPS 4u
#define CLIENTS 9u

/* It deletes `number` keys in each of the first `part_count` groups, with `repeats` commands. */
struct client {
    struct fake *fake;
    struct skein_scope scope;
    uint32_t number, part_count, repeats;
    uint64_t deadline_ns;
    struct kv_call calls[GROUPS];
    bool was_combined;
};

static void
client_main(void *arg)
{
    struct client *client = arg;
    struct kv_server *server = client->fake->server;
    struct kv_arg argv[1 + CLIENTS] = {{(const uint8_t *)"del", 3}};
    struct wire_writer batch = {0};
    for (uint32_t i = 1; i <= client->number; i++)
        argv[i] = (struct kv_arg){(const uint8_t *)"k", 1};
    kv_batch_begin(&batch, &server->options.limits);
    for (uint32_t i = 0; i < client->repeats; i++)
        kv_batch_add(&batch, argv, 1 + client->number);
    for (uint32_t i = 0; i < client->part_count; i++) {
        client->calls[i] = (struct kv_call){
            .slots = server->layout->parts[i].slots,
            .call = {.kind = REPLICA_WRITE, .command = bytes_borrow(batch.data, batch.count)}};
    }
    client->was_combined =
        kv_combine_all(server, client->calls, client->part_count, client->deadline_ns);
    wire_writer_deinit(&batch);
}

/* They all run before the wave can leave. */
static void
start(struct fake *fake, struct client clients[CLIENTS], uint32_t repeats, uint64_t deadline_ns)
{
    fake->batch_count = 0;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        clients[i] = (struct client){.fake = fake,
                                     .number = i + 1,
                                     .part_count = 2 + i % 3,
                                     .repeats = repeats,
                                     .deadline_ns = deadline_ns};
        skein_scope_init(&clients[i].scope);
        skein_assert(skein_spawn(&clients[i].scope, "client", client_main, &clients[i],
                                 SKEIN_STACK_LARGE) == 0);
    }
}

/* @statuses: what each group must have said. */
static void
expect(struct client *client, const int statuses[GROUPS])
{
    struct check *check = &client->fake->check;
    const uint8_t reply[] = {':', (uint8_t)('0' + client->number), '\r', '\n'};
    skein_scope_join(&client->scope);
    CHECK(check, client->was_combined);
    for (uint32_t i = 0; i < client->part_count; i++) {
        struct replica_call *call = &client->calls[i].call;
        CHECK(check, call->status == statuses[i]);
        CHECK(check, call->reply.count == (statuses[i] ? 0 : client->repeats * sizeof(reply)));
        for (size_t at = 0; at < call->reply.count; at++)
            CHECK(check, call->reply.data[at] == reply[at % sizeof(reply)]);
        bytes_unref(&call->reply);
    }
}

static const int all_ok[GROUPS];

static void
replies_body(struct fake *fake)
{
    struct client clients[CLIENTS];
    start(fake, clients, 2, SKEIN_NEVER);
    for (uint32_t i = 0; i < CLIENTS; i++)
        expect(&clients[i], all_ok);
    CHECK(&fake->check, fake->batch_count == GROUPS && fake->batches[0].count == 2 * CLIENTS);

    /* A combined batch has a limit, beyond which another is opened. */
    fake->rc_of[1] = -SKEIN_ENOLEADER;
    start(fake, clients, 100, SKEIN_NEVER);
    for (uint32_t i = 0; i < CLIENTS; i++)
        expect(&clients[i], (int[GROUPS]){[1] = -SKEIN_ENOLEADER});
    for (uint32_t i = 0; i < fake->batch_count; i++)
        CHECK(&fake->check, fake->batches[i].count <= 200);

    /* Through a connection, where a reply that may be long keeps the pipeline to itself. */
    uint64_t waves = fake->server->combiner.commit.number;
    fake->rc_of[1] = 0;
    fake_exchange(fake, "del foo {foo}2\r\nset bar 1\r\ndel foo\r\n", ":2\r\n+OK\r\n:1\r\n");
    CHECK(&fake->check, fake->server->combiner.commit.number == waves + 1);
    fake_exchange(fake, "set foo 1 get\r\nset bar 1\r\n", "+OK\r\n+OK\r\n");
    fake_exchange(fake, "set foo 1\r\n", "+OK\r\n");
    fake_exchange(fake, "get foo\r\nset bar 1\r\n", "$3\r\nfoo\r\n+OK\r\n");
    CHECK(&fake->check, fake->server->combiner.commit.number == waves + 1);
}

/* Whether one client's @repeats commands, of @number keys each, are combined. */
static bool
combines(struct fake *fake, uint32_t number, uint32_t repeats)
{
    struct client client = {fake, .number = number, .part_count = 1, .repeats = repeats,
                            .deadline_ns = SKEIN_NEVER};
    client_main(&client);
    bytes_unref(&client.calls[0].call.reply);
    return client.was_combined;
}

static void
limits_body(struct fake *fake)
{
    struct kv_limits *limits = &fake->server->options.limits;
    struct client clients[CLIENTS];
    CHECK(&fake->check, combines(fake, 1, 256) && !combines(fake, 1, 257));
    CHECK(&fake->check, combines(fake, 9, 145) && !combines(fake, 9, 147));
    limits->value_bytes_max = 64 << 10;
    limits->reply_bytes_max = 256 << 10;
    CHECK(&fake->check, combines(fake, 1, 1));
    limits->value_bytes_max--;
    CHECK(&fake->check, !combines(fake, 1, 1));
    limits->value_bytes_max++;
    limits->reply_bytes_max--;
    CHECK(&fake->check, !combines(fake, 1, 1));
    limits->reply_bytes_max++;

    /* Two clients fill a batch exactly. A reply that is missing fails its client and the next. */
    start(fake, clients, 128, SKEIN_NEVER);
    for (uint32_t i = 0; i < CLIENTS; i++)
        expect(&clients[i], all_ok);
    CHECK(&fake->check, fake->batches[0].count == 256);
    fake->reply_of[1] = ":1\r\n:2";
    start(fake, clients, 1, SKEIN_NEVER);
    for (uint32_t i = 0; i < CLIENTS; i++)
        expect(&clients[i], (int[GROUPS]){[1] = i ? -SKEIN_EUNKNOWN : 0});
    fake->reply_of[1] = NULL;

    /* A pipeline with 16 commands for each Raft group gains nothing from combining. */
    for (uint32_t count = 31; count <= 32; count++) {
        char request[32 * 9 + 1] = "", reply[32 * 4 + 1] = "";
        uint64_t waves = fake->server->combiner.commit.number;
        for (size_t i = 0; i < count; i++) {
            memcpy(request + 9 * i, i % 2 ? "del foo\r\n" : "del bar\r\n", 10);
            memcpy(reply + 4 * i, ":1\r\n", 5);
        }
        fake_exchange(fake, request, reply);
        CHECK(&fake->check, fake->server->combiner.commit.number == waves + (count < 32));
    }

    /* Without fibers for its batches, a wave is refused. */
    start(fake, clients, 1, SKEIN_NEVER);
    uint32_t fiber_count_max = shard_self()->fiber_count_max;
    shard_self()->fiber_count_max = 1;
    for (uint32_t i = 0; i < CLIENTS; i++)
        expect(&clients[i], (int[GROUPS]){-SKEIN_EBUSY, -SKEIN_EBUSY, -SKEIN_EBUSY, -SKEIN_EBUSY});
    shard_self()->fiber_count_max = fiber_count_max;
}

static bool
all_are_sent(struct fake *fake)
{
    return fake->waiting == GROUPS;
}

static void
cancelled_body(struct fake *fake)
{
    static const int gone[GROUPS] = {-SKEIN_ECANCELED, -SKEIN_ECANCELED, -SKEIN_ECANCELED,
                                     -SKEIN_ECANCELED};
    struct client clients[CLIENTS];
    fake->closed = true;
    start(fake, clients, 1, SKEIN_NEVER);
    skein_scope_cancel(&clients[CLIENTS - 1].scope); /* while it is held */
    CHECK(&fake->check, fake_yield_until(all_are_sent, fake));
    skein_scope_cancel(&clients[3].scope);
    expect(&clients[CLIENTS - 1], gone);
    expect(&clients[3], gone);
    fake->closed = false;
    skein_wake_all(&fake->gate_q);
    for (uint32_t i = 0; i + 1 < CLIENTS; i++)
        if (i != 3)
            expect(&clients[i], all_ok);
}

static void
slow_body(struct fake *fake)
{
    static const int unknown[GROUPS] = {-SKEIN_EUNKNOWN, -SKEIN_EUNKNOWN, -SKEIN_EUNKNOWN,
                                        -SKEIN_EUNKNOWN};
    struct client clients[CLIENTS];
    fake->closed = true;
    start(fake, clients, 1, skein_deadline_in(UINT64_C(1500000000)));
    for (uint32_t i = 0; i < CLIENTS; i++)
        expect(&clients[i], unknown);
    /* The outage is over, and leaves no trace. */
    fake->closed = false;
    start(fake, clients, 1, SKEIN_NEVER);
    for (uint32_t i = 0; i < CLIENTS; i++)
        expect(&clients[i], all_ok);
    CHECK(&fake->check, fake->batch_count == GROUPS);
}

static void
configure(struct kv_server_options *options)
{
    options->group_count = GROUPS;
    options->limits.value_bytes_max = options->limits.reply_bytes_max = 1 << 20;
}

static void
replies(void **state)
{
    (void)state;
    assert_int_equal(fake_run(replies_body, configure), 0);
}

static void
limits_hold(void **state)
{
    (void)state;
    assert_int_equal(fake_run(limits_body, configure), 0);
}

static void
cancelled(void **state)
{
    (void)state;
    assert_int_equal(fake_run(cancelled_body, configure), 0);
}

static void
outage_pauses_nothing(void **state)
{
    (void)state;
    assert_int_equal(fake_run(slow_body, configure), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(replies), cmocka_unit_test(limits_hold),
                                       cmocka_unit_test(cancelled),
                                       cmocka_unit_test(outage_pauses_nothing)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
