/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: blocked clients get their turns in order and only when there is something to take, and a
 * client of another node holds up the queue no longer than it may.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <time.h>
#include <cmocka.h>

#include "kv/server/blocking/blocking.h"
#include "skein/shard.h"
#include "table/cold.h"
#include "tests/support/check.h"
#include "tests/support/clock_world.h"
#include "tests/support/kv_machine_fixture.h"

#define OWN_NODE 1u
#define GRACE_NS KV_BLOCKING_GRACE_NS
#define ID(node, number) ((uint64_t)(node) << 32 | (number))
#define EXPECT(condition) CHECK(&fixture.check, condition)

static struct {
    struct check check;
    struct bench bench;
    struct keyspace *keys;
    struct kv_blocking *blocking;
    struct kv_waiter *adopted[3000];
    size_t adopted_count;
    void (*body)(void);
} fixture;

/* The first key is "q", and the second "r". */
static struct keyspace_waiter
wanting(uint64_t id, enum kv_type type, uint32_t key_count, uint64_t timeout_ms)
{
    static const struct kv_arg keys[] = {{(const uint8_t *)"q", 1}, {(const uint8_t *)"r", 1}};
    return (struct keyspace_waiter){id, timeout_ms, 0, type, keys, key_count};
}

static void
apply_attempt(struct keyspace_waiter wanted)
{
    fixture.keys->observer->blocked(fixture.keys->observer, &wanted);
}

static void
apply_answer(uint64_t id)
{
    fixture.keys->observer->unblocked(fixture.keys->observer, id);
}

/* The case's end disowns what it has not. */
static struct kv_waiter *
adopt_wanted(struct keyspace_waiter wanted)
{
    return fixture.adopted[fixture.adopted_count++] = kv_blocking_adopt(fixture.blocking, &wanted);
}

static struct kv_waiter *
adopt(uint64_t id, enum kv_type type)
{
    return adopt_wanted(wanting(id, type, 1, 0));
}

static void
disown(struct kv_waiter *waiter)
{
    size_t at = 0;
    while (fixture.adopted[at] != waiter)
        at++;
    fixture.adopted[at] = fixture.adopted[--fixture.adopted_count];
    kv_blocking_disown(waiter);
}

/* A client of this node has found nothing, and its node asks for its turn. */
static struct kv_waiter *
block(uint32_t number, enum kv_type type)
{
    if (type != KV_NONE)
        apply_attempt(wanting(ID(OWN_NODE, number), type, 1, 0));
    struct kv_waiter *waiter = adopt(ID(OWN_NODE, number), type);
    EXPECT(kv_blocking_dispatch(waiter, 1) == SKEIN_NEVER && !waiter->has_turn);
    return waiter;
}

static void
call(const char *line)
{
    EXPECT(bench_call(&fixture.bench, line, false)[0] != '-');
}

static void
own_clients(void)
{
    struct kv_waiter *first = block(1, KV_LIST), *second = block(2, KV_LIST);
    struct kv_waiter *third = block(3, KV_LIST), *fourth = block(4, KV_LIST);
    (void)kv_blocking_dispatch(first, 1);
    call("rpush other 1");
    EXPECT(!first->must_dispatch);
    call("rpush q 1 2");
    EXPECT(first->must_dispatch && !second->must_dispatch &&
           kv_blocking_dispatch(first, 1) == SKEIN_NEVER);
    EXPECT(first->has_turn && second->has_turn && !third->has_turn);

    /* Attempts that are in flight keep their elements, but do not delay the client of a further. */
    disown(first);
    disown(second);
    EXPECT(third->must_dispatch && kv_blocking_dispatch(third, 2) == 2 + GRACE_NS);
    EXPECT(!third->has_turn && !kv_blocking_is_queued(fixture.blocking, ID(OWN_NODE, 1)));
    call("rpush q 3");
    (void)kv_blocking_dispatch(third, 3);
    EXPECT(third->has_turn && !fourth->has_turn);

    /* A client that finds nothing keeps its place. */
    disown(third);
    call("del q");
    for (uint32_t i = 1; i <= 3; i++)
        apply_attempt(wanting(ID(OWN_NODE, i), KV_LIST, 1, 0));
    EXPECT(kv_blocking_is_queued(fixture.blocking, ID(OWN_NODE, 1)));
    apply_answer(ID(OWN_NODE, 1));
    EXPECT(!kv_blocking_is_queued(fixture.blocking, ID(OWN_NODE, 1)));
    second = adopt(ID(OWN_NODE, 2), KV_LIST);
    call("rpush q 1");
    EXPECT(kv_blocking_dispatch(fourth, 4) == SKEIN_NEVER && second->has_turn && !fourth->has_turn);
}

static void
readers(void)
{
    struct kv_waiter *first = block(1, KV_NONE), *second = block(2, KV_NONE);
    fixture.keys->observer->changed(fixture.keys->observer, 1, wanting(0, KV_NONE, 1, 0).keys);
    EXPECT(!first->has_turn && !second->has_turn);
    call("xadd q 1-1 f v");
    EXPECT(first->has_turn && second->has_turn);
    first->has_turn = second->has_turn = false;

    /* A reader has no place to keep, so it is forgotten with its request. */
    disown(first);
    EXPECT(!second->has_turn && !kv_blocking_is_queued(fixture.blocking, ID(OWN_NODE, 1)));
    call("flushall");
    EXPECT(second->has_turn);
}

/* An entry is for one consumer of each group. Without its group, every consumer gets an error. */
static void
consumers(void)
{
    static const char groups[] = "aab";
    struct kv_waiter *waiters[3];
    call("xgroup create q a $ mkstream");
    call("xgroup create q b $");
    for (size_t i = 0; i < BASE_COUNT_OF(waiters); i++) {
        struct keyspace_waiter wanted = wanting(ID(OWN_NODE, i), KV_STREAM, 1, 0);
        wanted.group = (struct kv_arg){(const uint8_t *)&groups[i], 1};
        waiters[i] = adopt_wanted(wanted);
        EXPECT(kv_blocking_dispatch(waiters[i], 1) == SKEIN_NEVER && !waiters[i]->has_turn);
    }
    call("xadd q 1-1 f v");
    (void)kv_blocking_dispatch(waiters[0], 2);
    (void)kv_blocking_dispatch(waiters[2], 2);
    EXPECT(waiters[0]->has_turn && !waiters[1]->has_turn && waiters[2]->has_turn);
    call("xgroup destroy q a");
    EXPECT(kv_blocking_dispatch(waiters[0], 3) == SKEIN_NEVER && waiters[1]->has_turn);
}

static void
turn_of_another_node(void)
{
    apply_attempt(wanting(ID(2, 1), KV_LIST, 1, 0));
    apply_attempt(wanting(ID(3, 1), KV_LIST, 2, 0));
    apply_attempt(wanting(ID(2, 2), KV_LIST, 1, 0));
    struct kv_waiter *own = block(1, KV_LIST);
    call("rpush q 1");
    EXPECT(kv_blocking_dispatch(own, 100) == 100 + GRACE_NS);

    /* A turn begins anew when the element was taken meanwhile, and after an attempt. */
    call("lpop q");
    EXPECT(kv_blocking_dispatch(own, 200) == SKEIN_NEVER);
    call("rpush q 1");
    EXPECT(kv_blocking_dispatch(own, 300) == 300 + GRACE_NS);
    apply_attempt(wanting(ID(2, 1), KV_LIST, 1, 0));
    EXPECT(kv_blocking_dispatch(own, 400) == 400 + GRACE_NS);
    EXPECT(kv_blocking_dispatch(own, 399 + GRACE_NS) == 400 + GRACE_NS && !own->must_dispatch);
    EXPECT(kv_blocking_dispatch(own, 400 + GRACE_NS) == SKEIN_NEVER && own->must_dispatch);

    /* With several keys it runs on, because it may be the waiter's turn in another queue. */
    EXPECT(kv_blocking_dispatch(own, 2 * GRACE_NS) == 3 * GRACE_NS);
    call("lpop q");
    (void)kv_blocking_dispatch(own, 2 * GRACE_NS + 1);
    call("rpush q 1");
    EXPECT(kv_blocking_dispatch(own, 2 * GRACE_NS + 2) == 3 * GRACE_NS && !own->has_turn);

    /* Node 2 has let a turn pass, so its second client has none. */
    apply_answer(ID(3, 1));
    EXPECT(kv_blocking_dispatch(own, 2 * GRACE_NS + 3) == SKEIN_NEVER && own->has_turn);
}

static void
timeouts_of_other_nodes(void)
{
    call("del q");
    apply_attempt(wanting(ID(2, 1), KV_LIST, 1, 10));
    struct kv_waiter *own = block(1, KV_LIST);
    fixture.bench.time_ms += 9;
    call("rpush q 1");
    EXPECT(kv_blocking_dispatch(own, 100) == 100 + 1000000); /* the rest of its timeout */
    fixture.bench.time_ms++;
    call("rpush q 2");
    EXPECT(kv_blocking_dispatch(own, 101) == SKEIN_NEVER && own->has_turn);

    /* The waiter has lost its place, so it comes back behind this node's client. */
    const struct keyspace_waiter again = wanting(ID(2, 1), KV_LIST, 1, 0);
    struct kv_waiter *back = kv_blocking_adopt(fixture.blocking, &again);
    EXPECT(kv_blocking_dispatch(back, 102) == SKEIN_NEVER && !back->has_turn);
    apply_answer(back->id);
    kv_blocking_disown(back);
    disown(own);
    apply_answer(ID(OWN_NODE, 1));

    /* Where no client of this node looks, each new waiter checks two old ones, in rotation. A
     * waiter that was forgotten comes back without its old deadline. */
    call("del q");
    for (uint32_t i = 1; i <= 5; i++)
        apply_attempt(wanting(ID(3, i), KV_ZSET, 1, 0));
    apply_attempt(wanting(ID(2, 2), KV_LIST, 1, 10));
    fixture.bench.time_ms += 10;
    call("del q");
    for (uint32_t i = 0; i < 2; i++)
        apply_attempt(wanting(ID(3, 1), KV_ZSET, 1, 0));
    apply_attempt(wanting(ID(2, 2), KV_LIST, 1, 0));
    own = block(1, KV_LIST);
    call("rpush q 1");
    EXPECT(kv_blocking_dispatch(own, 200) == 200 + GRACE_NS);
}

static void
adopted_clients(void)
{
    struct kv_waiter *first = adopt(ID(2, 1), KV_LIST), *second = adopt(ID(3, 1), KV_LIST);
    call("rpush q 1 2");

    /* The attempts of two nodes would race for the first element. */
    EXPECT(kv_blocking_dispatch(first, 100) == SKEIN_NEVER && first->has_turn && !second->has_turn);
    second->must_dispatch = false;
    disown(first);
    EXPECT(second->must_dispatch && kv_blocking_dispatch(second, 200) == 200 + GRACE_NS &&
           !second->has_turn);
    first = adopt(ID(2, 1), KV_LIST);
    first->must_dispatch = false;
    disown(second);
    EXPECT(first->must_dispatch);
    second = adopt(ID(3, 1), KV_LIST);
    EXPECT(!first->has_turn && kv_blocking_dispatch(first, 300) == SKEIN_NEVER && first->has_turn);
    apply_answer(first->id);
    disown(first);
    EXPECT(kv_blocking_dispatch(second, 400) == SKEIN_NEVER && second->has_turn);

    /* A request may outlast its replica. */
    kv_blocking_close(fixture.blocking);
    fixture.blocking = NULL;
    EXPECT(!kv_blocking_of(fixture.keys));
}

/* A request that nobody waits for any more does not keep a new one from the turn. */
static void
overlapping_requests(void)
{
    struct kv_waiter *waiter = adopt(ID(2, 1), KV_LIST);
    EXPECT(adopt(ID(2, 1), KV_LIST) == waiter);
    call("set q wrong");
    EXPECT(kv_blocking_dispatch(waiter, 1) == SKEIN_NEVER && !waiter->has_turn);
    disown(waiter);
    call("del q");
    call("rpush q 1");
    EXPECT(waiter->must_dispatch && kv_blocking_dispatch(waiter, 2) == SKEIN_NEVER &&
           waiter->has_turn);
}

/* There are more than buckets, and closing checks that all have gone. */
static void
many_clients(void)
{
    for (uint32_t i = 0; i < BASE_COUNT_OF(fixture.adopted); i++) {
        const struct kv_arg key = {(const uint8_t *)&i, sizeof(i)};
        adopt_wanted((struct keyspace_waiter){ID(2, i), 0, 0, KV_LIST, &key, 1});
    }
    for (uint32_t i = 0; i < BASE_COUNT_OF(fixture.adopted); i++)
        EXPECT(kv_blocking_is_queued(fixture.blocking, ID(2, i)));
}

/* The leader sends no heartbeats while it passes waiters that have timed out. */
static void
many_timeouts(void)
{
    const uint32_t count = 30000;
    struct replica_sequencer *sequencer = kv_blocking_sequencer(fixture.blocking);
    for (uint32_t i = 0; i < count; i++)
        apply_attempt(wanting(ID(2, i), KV_LIST, 1, 1000));
    apply_attempt(wanting(ID(3, 1), KV_LIST, 1, 0));
    for (uint32_t i = 0; i < count; i += 5)
        call("rpush q 1 2 3 4 5");
    kv_keyspace_advance(fixture.keys, fixture.keys->time_ms + 1000);
    struct sequenced_write write = {ID(3, 1), skein_now_ns()};
    clock_t begun = clock();
    (void)sequencer->arrange(sequencer, &(struct sequencer_round){&write, 1, true, skein_now_ns()});
    EXPECT(write.is_released && clock() - begun < CLOCKS_PER_SEC);
}

/* Whether the leader releases the attempt @id while an earlier write is yet to be applied. */
static bool
is_released_behind_write(uint64_t id)
{
    struct replica_sequencer *sequencer = kv_blocking_sequencer(fixture.blocking);
    struct sequenced_write write = {id, skein_now_ns()};
    (void)sequencer->arrange(sequencer,
                             &(struct sequencer_round){&write, 1, false, skein_now_ns()});
    return write.is_released;
}

/* A follower can apply a push before its leader does, and so send an attempt that seems to find
 * nothing. It must wait for its turn even if it has several keys, unless one has an element. */
static void
attempt_before_its_push(void)
{
    apply_attempt(wanting(ID(2, 1), KV_LIST, 1, 0));
    apply_attempt(wanting(ID(3, 1), KV_LIST, 2, 0));
    EXPECT(!is_released_behind_write(ID(3, 1)));
    call("rpush r 1");
    EXPECT(is_released_behind_write(ID(3, 1)));
}

static struct {
    const struct table_ops *real;
    uint32_t read_count;
} cold;

static bool
is_always_cold(const struct table *table)
{
    return true;
}

static void
warm_nothing(struct table *table, struct bytes key, uint64_t count)
{
}

static int
get_counted(struct table *table, const void *key, size_t key_bytes, struct bytes *out_value)
{
    cold.read_count++;
    return cold.real->get(table, key, key_bytes, out_value);
}

/* Lets the leader arrange the attempt @id on a cold table, and returns whether it is released. */
static bool
is_released_when_cold(uint64_t id, uint64_t now_ns)
{
    static const struct table_cold_ops disk = {
        {.is_cold = is_always_cold, .warm_from = warm_nothing}};
    struct replica_sequencer *sequencer = kv_blocking_sequencer(fixture.blocking);
    struct table *table = fixture.keys->table;
    struct table_ops ops = *(cold.real = table->ops);
    struct sequenced_write write = {id, now_ns};
    ops.disk = &disk.disk;
    ops.get = get_counted;
    ops.peek = NULL;
    table->ops = &ops;
    cold.read_count = 0;
    (void)sequencer->arrange(sequencer, &(struct sequencer_round){&write, 1, true, now_ns});
    table->ops = cold.real;
    return write.is_released;
}

static void
cold_table(void)
{
    apply_attempt(wanting(ID(2, 1), KV_LIST, 2, 0));
    apply_attempt(wanting(ID(3, 1), KV_LIST, 1, 0));
    call("rpush q 1");
    uint64_t now_ns = skein_now_ns();
    EXPECT(is_released_when_cold(ID(2, 1), now_ns) && cold.read_count == 0);
    EXPECT(!is_released_when_cold(ID(3, 1), now_ns) && cold.read_count > 0);
    /* The grace period has begun with the push, and a further push does not renew it. */
    EXPECT(skein_sleep(now_ns + GRACE_NS / 2) == 0);
    call("rpush q 2");
    EXPECT(!is_released_when_cold(ID(3, 1), skein_now_ns()));
    EXPECT(is_released_when_cold(ID(3, 1), now_ns + GRACE_NS));
}

static struct kv_waiter *
block_in_group(uint32_t number, const char *group)
{
    struct keyspace_waiter wanted = wanting(ID(OWN_NODE, number), KV_STREAM, 1, 0);
    wanted.group = kv_arg_of(group);
    apply_attempt(wanted);
    struct kv_waiter *waiter = adopt_wanted(wanted);
    EXPECT(kv_blocking_dispatch(waiter, 1) == SKEIN_NEVER && !waiter->has_turn);
    return waiter;
}

/* What one group does concerns only its own consumers, and a new entry concerns everybody. */
static void
several_groups(void)
{
    call("xgroup create q a 0 mkstream");
    call("xadd q 1-1 f v");
    call("xgroup create q b $");
    struct kv_waiter *other = block_in_group(1, "b"), *reader = block(2, KV_NONE);
    call("xreadgroup group a c streams q >");
    struct kv_waiter *own = block_in_group(3, "a");
    call("xack q a 1-1");
    EXPECT(own->must_dispatch && !other->must_dispatch && !reader->has_turn);
    (void)kv_blocking_dispatch(own, 1);
    call("xadd q 2-1 f v");
    EXPECT(own->must_dispatch && other->must_dispatch && reader->has_turn);
    (void)kv_blocking_dispatch(own, 1);
    (void)kv_blocking_dispatch(other, 1);
    EXPECT(own->has_turn && other->has_turn);
}

/* Released entries are counted only for clients that claim, who may join a queue at any time. */
static void
late_claimer(void)
{
    call("xgroup create q a 0 mkstream");
    call("xadd q 1-1 f v");
    call("xreadgroup group a c streams q >");
    call("xnack q a fail ids 1 1-1");
    struct kv_waiter *plain = block_in_group(1, "a");
    struct keyspace_waiter wanted = wanting(ID(OWN_NODE, 2), KV_STREAM, 1, 0);
    wanted.group = kv_arg_of("a");
    wanted.claims = true;
    struct kv_waiter *claimer = adopt_wanted(wanted);
    EXPECT(plain->must_dispatch);
    (void)kv_blocking_dispatch(plain, 1);
    EXPECT(claimer->has_turn && !plain->has_turn);
}

static int
fixture_main(void *arg)
{
    fixture.bench = bench_open(NULL);
    fixture.keys = kv_machine_keys(fixture.bench.machine);
    fixture.blocking = kv_blocking_open(fixture.keys);
    fixture.body();
    while (fixture.adopted_count > 0)
        disown(fixture.adopted[0]);
    kv_blocking_close(fixture.blocking);
    bench_close(&fixture.bench);
    return 0;
}

static void
turns(void **state)
{
    static void (*const bodies[])(void) = {own_clients,
                                           consumers,
                                           several_groups,
                                           late_claimer,
                                           readers,
                                           turn_of_another_node,
                                           timeouts_of_other_nodes,
                                           adopted_clients,
                                           overlapping_requests,
                                           many_clients,
                                           many_timeouts,
                                           attempt_before_its_push,
                                           cold_table};
    struct clock_world world;
    clock_world_open(&world);
    for (size_t i = 0; i < BASE_COUNT_OF(bodies); i++) {
        fixture.body = bodies[i];
        assert_int_equal(
            clock_world_run(&world, (struct skein_shard_options){0}, fixture_main, NULL), 0);
    }
    clock_world_close(&world);
    assert_int_equal(fixture.check.failed_count, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(turns)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
