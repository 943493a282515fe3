/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a forwarded write whose reply does not come is applied exactly once and gets its reply, and
 * a replica that cannot know says so (replica/outcome.h).
 */
#include "tests/scenario/fixture/replicas.h"

#include "replica/replica.h"
#include "replica/wire/entry.h"

#define WARM_UP_ID 1
#define ID 2

static size_t reply_bytes;
static bool is_full;

static void
apply(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
    test_machine_ops.apply(machine, command, reply);
    if (reply && reply_bytes > 8)
        memset(wire_put_space(reply, reply_bytes - 8), 0, reply_bytes - 8);
}

static bool
has_room(void *machine, uint64_t bytes)
{
    return !is_full;
}

static void
tune(struct replica_options *options)
{
    struct test_cluster *cluster = options->machine_config;
    cluster->machine_ops[options->node - 1].apply = apply;
    cluster->machine_ops[options->node - 1].has_room = has_room;
}

/* Node 1 leads, and has given node 2 its token. */
static struct replica *
start(struct test_cluster *cluster)
{
    reply_bytes = 8;
    is_full = false;
    fixture.tune = tune;
    fixture_start_led_by(cluster, 1);
    EXPECT(test_write(cluster, 2, WARM_UP_ID) == 0);
    return fixture_replica(cluster, 1);
}

/* The write must be the machine's second, and end within @ms_max. */
static void
expect_write(struct test_cluster *cluster, uint32_t node, uint64_t ms_max)
{
    const uint32_t id = ID;
    struct bytes reply;
    EXPECT_IS(replica_submit(fixture_replica(cluster, node), REPLICA_WRITE, bytes_borrow(&id, 4),
                             skein_deadline_in(ms_max * MS_NS), &reply),
              0);
    EXPECT(reply.count == reply_bytes && wire_load(reply.data, 8) == 2);
    bytes_unref(&reply);
    fixture.passes = NULL;
    test_expect_once(cluster, 3, ID, ID + 1);
}

static bool
loses_replies(uint32_t from, uint32_t to, struct bytes message)
{
    return from != 1 || to != 2 || message.data[0] != ENVELOPE_FORWARD_REPLY;
}

REPLICA_SCENARIO(reply_is_lost, 3)
{
    struct replica *leader = start(cluster);
    fixture.passes = loses_replies;
    reply_bytes = OUTCOME_REPLY_BYTES_MAX;
    expect_write(cluster, 2, FIXTURE_TIMEOUT_MS);
    EXPECT(replica_leads(leader));
}

REPLICA_SCENARIO(reply_is_too_long, 3)
{
    start(cluster);
    fixture.passes = loses_replies;
    reply_bytes = OUTCOME_REPLY_BYTES_MAX + 1;
    EXPECT_IS(fixture_write(fixture_replica(cluster, 2), ID, 4), -SKEIN_EUNKNOWN);
    test_expect_once(cluster, 3, ID, ID + 1);
}

static struct wire_writer delayed;

static bool
delays_request(uint32_t from, uint32_t to, struct bytes message)
{
    if (from == 2 && to == 1 && message.data[0] == ENVELOPE_FORWARD && delayed.count == 0)
        wire_put_raw(&delayed, message.data, message.count);
    return from != 2 || to != 1;
}

/* The link is cut in one direction, and delivers the first copy when the second has been applied.
 */
REPLICA_SCENARIO(request_comes_late, 3)
{
    start(cluster);
    fixture.passes = delays_request;
    expect_write(cluster, 2, FIXTURE_TIMEOUT_MS);
    fixture_inject(cluster, 2, 1, &delayed);
    wire_writer_deinit(&delayed);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    test_expect_once(cluster, 3, ID, ID + 1);
}

static bool has_replied;

static bool
hangs_at_reply(uint32_t from, uint32_t to, struct bytes message)
{
    has_replied |= from == 1 && message.data[0] == ENVELOPE_FORWARD_REPLY;
    return !has_replied || (from != 1 && to != 1);
}

REPLICA_SCENARIO(leader_hangs_after_commit, 3)
{
    start(cluster);
    has_replied = false;
    fixture.passes = hangs_at_reply;
    expect_write(cluster, 2, 8 * FIXTURE_TIMEOUT_MS);
}

REPLICA_SCENARIO(leader_hangs_before_commit, 3)
{
    start(cluster);
    fixture_mute(1);
    expect_write(cluster, 2, 8 * FIXTURE_TIMEOUT_MS);
}

/* ---- the records ---- */

static void
record(struct replica *replica, uint64_t origin, uint64_t number, size_t bytes)
{
    static const uint8_t zeros[OUTCOME_REPLY_BYTES_MAX];
    const struct bytes reply = bytes_borrow(zeros, bytes);
    outcomes_record(replica, (struct order_stamp){origin, .number = number}, 0, &reply);
}

static enum write_outcome
look_up(struct replica *replica, uint64_t origin, uint64_t number, uint64_t index)
{
    uint8_t body[OUTCOME_INQUIRY_BYTES];
    struct wire_writer answer = {0};
    outcome_inquire(&(struct order_origin){origin}, (struct order_stamp){origin, .number = number},
                    index, body);
    outcomes_answer(replica, bytes_borrow(body, sizeof body), &answer);
    enum write_outcome outcome = answer.data[0];
    wire_writer_deinit(&answer);
    return outcome;
}

/* A record that has gone, for whatever reason, never makes its write void. */
REPLICA_SCENARIO(records_are_bounded, 2)
{
    struct replica *replica = start(cluster);
    uint64_t index = outcome_index(replica), number = 1;
    record(replica, 7, number, 10);
    while (number < 20)
        record(replica, 7, ++number, OUTCOME_REPLY_BYTES_MAX);
    EXPECT_IS(look_up(replica, 7, 1, index), OUTCOME_APPLIED);
    EXPECT_IS(look_up(replica, 7, 2, index), OUTCOME_UNDECIDED);
    EXPECT_IS(look_up(replica, 7, number, index), OUTCOME_APPLIED);
    is_full = true;
    while (number < 1000)
        record(replica, 7, ++number, 1000);
    EXPECT_IS(look_up(replica, 7, 1, index), OUTCOME_UNDECIDED);
    EXPECT_IS(look_up(replica, 7, number, index), OUTCOME_APPLIED);
    sleep_ms(25 * FIXTURE_TIMEOUT_MS);
    EXPECT_IS(look_up(replica, 7, number, index), OUTCOME_UNDECIDED);
    EXPECT_IS(look_up(replica, 7, number + 1, index), OUTCOME_VOID);
    EXPECT_IS(look_up(replica, 8, 1, index), OUTCOME_VOID);
    for (uint64_t origin = 10; origin < 3000; origin++)
        record(replica, origin, 1, 1000);
    EXPECT_IS(look_up(replica, 7, number, index), OUTCOME_UNDECIDED);
    test_write_ids(cluster, 2, 10, 12);
    EXPECT_IS(look_up(replica, 7, number + 1, outcome_index(replica)), OUTCOME_VOID);
}

REPLICA_SCENARIO(checkpoint_hides_writes, 3)
{
    uint64_t index = outcome_index(start(cluster));
    EXPECT(test_write(cluster, 2, ID) == 0);
    sleep_ms(2 * FIXTURE_TICK_MS);
    fixture_checkpoint(cluster, 3);
    test_stop(cluster, 3);
    fixture_start(cluster, 3);
    struct replica *replica = fixture_replica(cluster, 3);
    EXPECT_IS(look_up(replica, 7, 1, index), OUTCOME_UNDECIDED);
    EXPECT_IS(look_up(replica, 7, 1, outcome_index(replica)), OUTCOME_VOID);
}

/* Numbers must be whole, ascending and of commands that exist. */
REPLICA_SCENARIO(malformed_numbers, 1)
{
    static const uint32_t ordinals[][2] = {{0, 2}, {1, 1}, {2, 0}, {0, 3}};
    const struct order_stamp stamp = {7, .number = 9};
    for (size_t i = 0; i < BASE_COUNT_OF(ordinals); i++) {
        struct entry_writer writer;
        struct entry_reader reader;
        entry_begin(&writer, ENTRY_HEADER_BYTES + 3 * entry_command_bytes(1, &stamp), 1, 3);
        for (int command = 0; command < 3; command++)
            entry_add(&writer, bytes_borrow("x", 1), false);
        entry_add_number(&writer, ordinals[i][0], &stamp);
        entry_add_number(&writer, ordinals[i][1], &stamp);
        struct bytes entry = entry_end(&writer);
        EXPECT_IS(entry_open(&reader, bytes_borrow(entry.data, entry.count - 1)), -SKEIN_EPROTO);
        EXPECT_IS(entry_open(&reader, entry), i == 0 ? 0 : -SKEIN_EPROTO);
        for (uint32_t ordinal = 0; i == 0 && ordinal < 3; ordinal++)
            EXPECT_IS(entry_next_number(&reader, ordinal).number, ordinal == 1 ? 0 : 9);
        bytes_unref(&entry);
    }
}
