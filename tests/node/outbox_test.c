/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: messages to a key and for later keep the promises of skein/outbox.h, in situations that are
 * arranged for each, and under the random faults, splits and moves of a few seeds.
 *
 * The service counts. Each key numbers its messages to each other key, and the receiver records a
 * mistake unless it gets exactly the next number.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <cmocka.h>

#include "base/hash/hash_slot.h"
#include "node/service.h"
#include "replica/replica.h"
#include "skein/outbox.h"
#include "skein/sim.h"
#include "skein/table.h"
#include "skein/timer.h"
#include "table/api.h"
#include "tests/support/check.h"

#define ALONE "--peers=1=10.0.0.1:7101 "
#define THREE "--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101 --data=a "
#define ON_DISK "--store=lmdb"
#define EXPECT(condition) CHECK(&check, condition)
#define KEYS "ABCDEFGH"

/* ---- the service ---- */

enum action {
    SEND = 's',     /* `number` numbered messages to `other` */
    UNDO = 'u',     /* send one, and undo that */
    RECEIVE = 'r',  /* a numbered message */
    MISTAKE = 'x',  /* only the name of a counter */
    HOLD = 'h',     /* a named EXPIRE for `other`, in `number` ms */
    LATER = 'l',    /* the same without a name */
    CANCEL = 'c',   /* the HOLD */
    EXPIRE = 'e',   /* only counts */
    ASK = 'a',      /* send GRANT */
    GRANT = 'g',    /* is refused until OPEN */
    OPEN = 'o',     /* only counts */
    EXPORT = 'p',   /* `number` bytes to a handler that no node has */
    HOARD = 'H',    /* `number` messages to that handler, and as many for tomorrow */
    FORWARD = 'f',  /* send EXPORT */
    CLEAR = '*',    /* the table */
    INTRUDE = 'i',  /* write a reserved row */
    MISUSE = 'm',   /* send with the `from` of `other`, if any */
    SHIFTY = 't',   /* SEND, but undo that from the log time `number` on */
    ROW_COUNT = '#' /* a query */
};

struct command {
    char action, key, other, counter;
    uint32_t number;
};

static struct setup {
    uint16_t edition, outbox_edition;
    bool is_unrouted;
} setup;

static size_t
second_byte(const void *bytes, size_t count, const void **out_key)
{
    const char *text = bytes;
    *out_key = count > 1 && text[1] ? text + 1 : NULL;
    return 1;
}

static uint32_t
add(void *table, char counter, char key, char other, uint32_t amount)
{
    uint32_t number = 0;
    skein_table_read(table, (char[]){counter, key, other}, 3, &number, sizeof number);
    number += amount;
    if (amount)
        skein_table_write(table, (char[]){counter, key, other}, 3, &number, sizeof number);
    return number;
}

static void
post(const struct command *from, char action, uint32_t number, struct skein_outbox_message message)
{
    const struct command sent = {action, from->other, from->key, 0, number};
    message.data = skein_bytes_static(&sent, sizeof sent);
    skein_outbox_send(&message);
}

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    static const char filler[SKEIN_OUTBOX_DATA_BYTES_MAX + 1];
    const struct skein_bytes hold = skein_bytes_static("hold", 4);
    const struct skein_outbox_message plain = {0};
    struct command c;
    memcpy(&c, command->data, sizeof c);
    bool is_sending = c.action == SEND || c.action == UNDO || c.action == SHIFTY;
    for (uint32_t i = 0; is_sending && i < (c.action == SEND ? c.number : 1); i++)
        post(&c, RECEIVE, add(table, SEND, c.key, c.other, 1), plain);
    uint32_t count = is_sending || !c.key ? 0 : add(table, c.action, c.key, c.other, 1);
    if (c.action == RECEIVE && count != c.number)
        add(table, MISTAKE, c.key, c.other, 1);
    if (c.action == HOLD || c.action == LATER)
        post(&c, EXPIRE, 0,
             (struct skein_outbox_message){.due_ms = command->time_ms + c.number,
                                           .name = c.action == HOLD ? hold : plain.name});
    if (c.action == CANCEL)
        skein_outbox_cancel(plain.from, hold);
    if (c.action == ASK || c.action == FORWARD)
        post(&c, c.action == ASK ? GRANT : EXPORT, c.number, plain);
    if (c.action == EXPORT)
        skein_outbox_send(
            &(struct skein_outbox_message){skein_bytes_static(filler, c.number), "no"});
    for (uint32_t i = 0; c.action == HOARD && i < c.number; i++) {
        post(&c, EXPIRE, 0, (struct skein_outbox_message){.handler = "no"});
        post(&c, EXPIRE, 0, (struct skein_outbox_message){.due_ms = command->time_ms + 86400000});
    }
    if (c.action == CLEAR)
        skein_table_clear(table);
    if (c.action == INTRUDE)
        skein_table_write(table, OUTBOX_PREFIX "c", OUTBOX_PREFIX_BYTES + 1, "", 1);
    if (c.action == MISUSE)
        post(&c, EXPIRE, 0,
             (struct skein_outbox_message){.from = {NULL, (void *)&c.other, !!c.other}});
    if (c.action == UNDO || (c.action == GRANT && add(table, OPEN, c.key, c.key, 0) == 0) ||
        (c.action == SHIFTY && (uint32_t)command->time_ms >= c.number)) {
        (void)!skein_command_undo();
        skein_reply_put(reply, "closed", 6);
        return;
    }
    skein_reply_put(reply, &(uint32_t){(uint32_t)command->time_ms}, 4);
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    struct command c;
    struct skein_table_stats stats;
    memcpy(&c, command->data, sizeof c);
    uint32_t number = c.action == ROW_COUNT ? 0 : add(table, c.action, c.key, c.other, 0);
    if (c.action == ROW_COUNT) {
        struct skein_table_cursor *cursor = skein_table_cursor_open(table, "", 0);
        for (struct skein_bytes key; skein_table_cursor_next(cursor, &key, NULL) == 0;)
            number++;
        skein_table_cursor_close(cursor);
        skein_table_stats(table, &stats);
        number =
            stats.key_count == number && stats.data_bytes == 7ull * number ? number : UINT32_MAX;
    }
    skein_reply_put(reply, &number, sizeof number);
}

static void
migrate(void *table, uint16_t edition, const struct skein_command *step, struct skein_reply *next)
{
    (void)add(table, SEND, 'A', 'B', 0); /* only the partition that has this row may send */
    post(&(struct command){.key = 'A', .other = 'B'}, EXPIRE, 0,
         (struct skein_outbox_message){.from = skein_bytes_static("A", 1)});
}

/* ---- using it ---- */

static struct check check;
static char why[SKEIN_WHY_BYTES_MAX];

static uint64_t
in_ms(uint64_t ms)
{
    return skein_deadline_in(ms * SKEIN_MS);
}

static bool
rest(uint64_t ms)
{
    return skein_sleep(in_ms(ms)) == 0;
}

static char
any_key(void)
{
    return KEYS[skein_random() % strlen(KEYS)];
}

/* @flags are separated by spaces. **Returns** NULL if the node cannot be opened. */
static struct skein_node *
open_node(uint32_t number, const char *flags)
{
    static struct skein_machine_ops ops = {"counter", .apply = apply, .query = query};
    static char lines[SKEIN_SIM_NODES_MAX + 1][400]; /* the flags must outlive the node */
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    const struct skein_node_options options = {&ops, .key_of = second_byte,
                                               .transaction_edition = 1, .extras = &extras};
    struct skein_node *node = NULL;
    char *line = lines[number], *argv[16], *after = NULL;
    int argc = 0;
    ops.edition = setup.edition;
    extras.routing_key = setup.is_unrouted ? NULL : second_byte;
    extras.outbox_edition = setup.outbox_edition;
    extras.migrate = migrate;
    snprintf(line, sizeof *lines, "--allow-plaintext --preset=testing --node=%u %s", number, flags);
    for (char *flag = strtok_r(line, " ", &after); flag; flag = strtok_r(NULL, " ", &after))
        argv[argc++] = flag;
    return skein_node_open(&node, &options, argc, argv, why) == 0 ? node : NULL;
}

/* **Returns** the reply's number, or an error. */
static int64_t
call(struct skein_node *node, bool writes, struct command command)
{
    const struct skein_partition_request request = {
        .command = &command, .command_bytes = sizeof command, .write = writes};
    struct skein_bytes reply = {0};
    int64_t rc = skein_node_request(node, &request, &reply, SKEIN_NEVER);
    if (rc == 0)
        rc = reply.count == 4 ? (int64_t)wire_load(reply.data, 4) : -SKEIN_EREFUSED;
    skein_bytes_unref(&reply);
    return rc;
}

static int
run(struct skein_node *node, char action, char key, char other, uint32_t number)
{
    int64_t rc = call(node, true, (struct command){action, key, other, 0, number});
    return rc < 0 ? (int)rc : 0;
}

static int64_t
count(struct skein_node *node, char counter, char key, char other)
{
    return call(node, false, (struct command){counter, key, other});
}

/* Whether the counter reaches @wanted, and then stays there. */
static bool
becomes(struct skein_node *node, char counter, char key, char other, int64_t wanted)
{
    for (uint64_t end_ns = in_ms(20000);
         count(node, counter, key, other) < wanted && skein_now_ns() < end_ns && rest(5);)
        continue;
    return rest(300) && count(node, counter, key, other) == wanted &&
           count(node, MISTAKE, key, other) == 0;
}

static void
partition(struct skein_node *node, uint32_t partition_count, uint32_t replica_count)
{
    const struct skein_partition_policy policy = {replica_count, 0, partition_count};
    struct skein_partitions *all = skein_node_partitions(node);
    while (skein_partitions_set_policy(all, &policy, in_ms(5000), why) < 0 && rest(100))
        continue;
    for (struct skein_partitions_status status = {0}; !status.settled && rest(50);)
        (void)!skein_partitions_list(all, &status, NULL, 0, in_ms(5000));
}

/* What the couriers of a node with one shard report. */
static struct courier_figures
figures(struct skein_node *node)
{
    struct courier_figures sum = {0};
    EXPECT(rest(2100));
    list_for_each (link, &node->shards[0].outbox.couriers) {
        const struct courier_figures *one = &LIST_ENTRY(link, struct courier, link)->figures;
        sum.total.waiting_count += one->total.waiting_count;
        sum.total.later_count += one->total.later_count;
        sum.total.failed_count += one->total.failed_count;
        sum.total.bytes += one->total.bytes;
        sum.oldest_ms = one->oldest_ms ? one->oldest_ms : sum.oldest_ms;
    }
    return sum;
}

/* Applies @op to the first row of @area in each partition that has one. */
static void
settle_first(struct skein_node *node, enum outbox_area area, struct outbox_settlement settlement)
{
    list_for_each (link, &node->shards[0].outbox.couriers) {
        struct courier *courier = LIST_ENTRY(link, struct courier, link);
        struct wire_writer prefix = {0}, command = {0};
        struct outbox_cursor cursor;
        struct outbox_row row;
        outbox_put_area(&prefix, area);
        outbox_cursor_open(&cursor, courier_rows(courier), bytes_borrow(prefix.data, prefix.count),
                           (struct bytes){0});
        bool has_row = outbox_cursor_next(&cursor, &row) == 1;
        partition_outbox_begin_settle(&command, (struct outbox_cause){0});
        for (int copy = 0; has_row && copy < 2; copy++) { /* only the first has an effect */
            settlement.key = row.key;
            partition_outbox_put_settlement(&command, settlement);
        }
        if (has_row && area == OUTBOX_FAILED && row.message.handler.count == 0)
            EXPECT(row.message.reason.count == 6 && !memcmp(row.message.reason.data, "closed", 6));
        outbox_cursor_close(&cursor);
        EXPECT(!has_row || courier_settle(courier, &command) == 0);
        wire_writer_deinit(&prefix);
        wire_writer_deinit(&command);
    }
}

static struct {
    void (*script)(void);
    bool is_done, is_writing;
    uint64_t seed;
    uint32_t sent_count;
} world;

static int
run_script(struct skein_sim *sim, uint32_t number, void *arg)
{
    world.script();
    world.is_done = true;
    return skein_sleep(SKEIN_NEVER);
}

static int
await_end(struct skein_sim *sim, void *arg)
{
    while (!world.is_done && rest(100))
        world.is_writing = !skein_sim_calm(sim);
    return 0;
}

static void
simulate_with(const struct skein_sim_options *options, struct setup given)
{
    struct skein_sim_result result;
    setup = given;
    world.is_done = false;
    check.failed_count = 0;
    assert_int_equal(skein_sim_run(options, &result), 0);
    assert_string_equal(result.why, "");
    assert_int_equal(check.failed_count, 0);
}

static void
simulate(void (*script)(void), struct setup given)
{
    world.script = script;
    simulate_with(&(struct skein_sim_options){1, 1, 1, run_script, await_end, .faults_ns = 1},
                  given);
}

/* ---- the cases ---- */

static void
rows_have_their_slots_and_reject_other_bytes(void **state)
{
    struct wire_writer out = {0};
    struct outbox_message message = {OUTBOX_TO_KEY, .id = {1, UINT64_MAX}, .to_slot = 300};
    for (uint16_t slot = 0; slot < HASH_SLOT_COUNT; slot++) {
        const void *key;
        message.slot = slot;
        out.count = 0;
        outbox_put_key(&out, &message);
        size_t bytes = outbox_routing_key(out.data, out.count, &key);
        assert_int_equal(hash_slot(key, bytes), slot);
    }
    assert_int_equal(outbox_to_slot_of(bytes_borrow(out.data, out.count)), 300);
    out.count = 0;
    message.name = bytes_borrow("name", 4);
    outbox_encode(&out, &message);
    assert_int_equal(out.count, outbox_encoded_bytes(&message));
    for (size_t bytes = 0; bytes <= out.count; bytes++)
        assert_int_equal(outbox_decode(bytes_borrow(out.data, bytes), &message),
                         bytes == out.count);
    char text[OUTBOX_ID_TEXT_BYTES];
    struct outbox_id id;
    assert_true(outbox_id_parse(outbox_id_format(message.id, text), &id));
    assert_true(id.number == 1 && id.lineage == UINT64_MAX && !outbox_id_parse(text + 1, &id));
    wire_writer_deinit(&out);
}

static void
misuse(void)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    EXPECT(skein_outbox_send(&(struct skein_outbox_message){0}) == -SKEIN_EINVALID);
    EXPECT(run(node, MISUSE, 'A', 'B', 0) == -SKEIN_EINVALID);
    EXPECT(run(node, MISUSE, 0, 0, 0) == -SKEIN_EINVALID);
    EXPECT(run(node, INTRUDE, 0, 0, 0) == -SKEIN_EINVALID);
    EXPECT(run(node, EXPORT, 'A', 0, SKEIN_OUTBOX_DATA_BYTES_MAX + 1) == -SKEIN_ETOOBIG);
    EXPECT(run(node, UNDO, 'A', 'B', 0) == -SKEIN_EREFUSED);
    EXPECT(count(node, ROW_COUNT, 0, 0) == 0 && figures(node).total.bytes == 0);

    /* In a shortage, a command that only sends a message adds data too. */
    const struct {
        uint32_t bytes;
        struct command command;
    } list = {8, {MISUSE, 0, 'B'}};
    EXPECT(adapter_try(replica_machine(node->replicas.root), &(struct replica_command){0},
                       bytes_borrow(&list, sizeof list), true, &(struct table_guard){0},
                       NULL) == UNDO_SHORTAGE);

    /* The service neither sees the rows of messages, nor removes them. */
    EXPECT(run(node, MISUSE, 0, 'B', 0) == 0 && becomes(node, EXPIRE, 'B', 0, 1));
    EXPECT(run(node, LATER, 'A', 'B', 1000) == 0 && run(node, OPEN, (char)0xff, 0, 0) == 0);
    EXPECT(run(node, (char)0xff, (char)0xff, 0, 0) == 0); /* this row follows the reserved ones */
    EXPECT(count(node, ROW_COUNT, 0, 0) == 4);
    EXPECT(run(node, CLEAR, 0, 0, 0) == 0 && count(node, ROW_COUNT, 0, 0) == 0);
    EXPECT(becomes(node, EXPIRE, 'B', 'A', 1) && count(node, ROW_COUNT, 0, 0) == 1);
    skein_node_close(node);
}

static void
mistakes_undo_the_command_and_the_rows_stay_hidden(void **state)
{
    simulate(misuse, (struct setup){1, 1});
}

static void
hold_and_cancel(void)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    for (uint32_t round = 0; round < 2; round++) {
        char to = round ? 'B' : 'A';
        EXPECT(run(node, HOLD, 'A', to, 200) == 0 && run(node, CANCEL, 'A', 0, 0) == 0);
        EXPECT(run(node, HOLD, 'C', to, 200) == 0 && run(node, HOLD, 'C', to, 4000) == 0);
        EXPECT(run(node, CANCEL, 'D', 0, 0) == 0 && figures(node).total.later_count == 1);
        skein_node_close(node);
        node = open_node(1, ALONE "--data=a");
        EXPECT(count(node, EXPIRE, to, 'C') == 0 && becomes(node, EXPIRE, to, 'C', 1));
        EXPECT(count(node, EXPIRE, to, 'A') == 0 && figures(node).total.bytes == 0);
    }
    /* Whichever of the two comes first, a hold never ends after its cancellation. */
    for (uint32_t ms = 0; ms < 30; ms++) {
        EXPECT(run(node, HOLD, 'E', 'E', 10) == 0 && rest(ms) && run(node, CANCEL, 'E', 0, 0) == 0);
        int64_t ended_count = count(node, EXPIRE, 'E', 'E');
        EXPECT(rest(50) && count(node, EXPIRE, 'E', 'E') == ended_count);
    }
    EXPECT(count(node, EXPIRE, 'E', 'E') > 0 && count(node, EXPIRE, 'E', 'E') < 30);
    skein_node_close(node);
}

static void
a_name_replaces_or_cancels_a_message_for_later(void **state)
{
    simulate(hold_and_cancel, (struct setup){1, 1});
    simulate(hold_and_cancel, (struct setup){1, 1, .is_unrouted = true});
}

static void
refuse_and_settle(void)
{
    const struct command result = {EXPIRE, 'B', 'A'};
    struct skein_node *node = open_node(1, ALONE "--data=a");
    EXPECT(run(node, ASK, 'A', 'B', 0) == 0 && run(node, ASK, 'A', 'B', 0) == 0);
    EXPECT(run(node, SEND, 'A', 'B', 3) == 0 && becomes(node, RECEIVE, 'B', 'A', 3));
    partition(node, 4, 0);
    EXPECT(figures(node).total.failed_count == 2 && run(node, OPEN, 'B', 'B', 0) == 0);
    settle_first(node, OUTBOX_FAILED, (struct outbox_settlement){OUTBOX_OP_DROP});
    settle_first(node, OUTBOX_FAILED, (struct outbox_settlement){OUTBOX_OP_RETRY});
    EXPECT(becomes(node, GRANT, 'B', 'A', 1) && figures(node).total.bytes == 0);

    /* A failed message of an export keeps its place, and only the first result counts. */
    const struct outbox_settlement done = {OUTBOX_OP_DONE, .bytes = bytes_borrow(&result, 8)};
    EXPECT(run(node, EXPORT, 'A', 0, 10) == 0 && run(node, EXPORT, 'A', 0, 5000) == 0);
    settle_first(node, OUTBOX_OUTSIDE, (struct outbox_settlement){OUTBOX_OP_FAIL, .number = 1});
    settle_first(node, OUTBOX_OUTSIDE, done);
    const struct courier_figures held = figures(node);
    EXPECT(held.total.failed_count == 1 && held.total.waiting_count == 1);
    settle_first(node, OUTBOX_FAILED, (struct outbox_settlement){OUTBOX_OP_RETRY});
    settle_first(node, OUTBOX_OUTSIDE, done);
    EXPECT(becomes(node, EXPIRE, 'B', 'A', 1));
    const struct courier_figures left = figures(node);
    EXPECT(left.total.waiting_count == 1 && left.total.bytes > 5000 && left.oldest_ms != 0);
    skein_node_close(node);
}

static void
a_refused_message_is_kept_and_holds_up_no_other(void **state)
{
    simulate(refuse_and_settle, (struct setup){1, 1});
}

static int
write_command(struct skein_transaction *transaction, void *command)
{
    int rc = skein_transaction_write(transaction, command, sizeof(struct command));
    return rc < 0 ? rc : skein_transaction_write(transaction, &(struct command){OPEN, 'H'}, 8);
}

static int
transact(struct skein_node *node, struct command command)
{
    return skein_partitions_transact(skein_node_partitions(node), write_command, &command,
                                     in_ms(5000));
}

static void
keep_locking(void *node)
{
    while (transact(node, (struct command){OPEN, 'B', 'B'}) == 0)
        continue;
}

static void
send_among_transactions(void)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    struct skein_scope scope;
    uint32_t sent_count = 0;
    if (!setup.is_unrouted)
        partition(node, 4, 0);
    /* Some commits are undone because time has passed, and make the trial's changes instead. */
    for (uint32_t ms = 0; ms < 20; ms++) {
        uint32_t now_ms = (uint32_t)call(node, true, (struct command){OPEN, 'A'});
        sent_count += transact(node, (struct command){SHIFTY, 'A', 'B', 0, now_ms + ms}) == 0;
    }
    EXPECT(sent_count > 0 && sent_count < 20 && becomes(node, RECEIVE, 'B', 'A', sent_count));
    skein_scope_init(&scope);
    for (int i = 0; i < 3; i++)
        EXPECT(skein_spawn(&scope, "locker", keep_locking, node, SKEIN_STACK_LARGE) == 0);
    for (int i = 0; i < 10; i++)
        EXPECT(run(node, SEND, 'A', 'B', 5) == 0 && run(node, SEND, 'B', 'B', 5) == 0);
    EXPECT(becomes(node, RECEIVE, 'B', 'A', sent_count + 50) &&
           becomes(node, RECEIVE, 'B', 'B', 50));
    uint64_t begun_ns = skein_now_ns();
    EXPECT(run(node, SEND, 'C', 'B', 1000) == 0 && becomes(node, RECEIVE, 'B', 'C', 1000));
    EXPECT(skein_now_ns() - begun_ns < 2 * SKEIN_SECOND && scope.live_count == 3);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_node_close(node);
}

static void
transactions_send_once_and_starve_no_delivery(void **state)
{
    simulate(send_among_transactions, (struct setup){1, 1});
    simulate(send_among_transactions, (struct setup){1, 1, .is_unrouted = true});
}

static void
fill_and_drain(void)
{
    struct skein_node *node = open_node(1, ALONE "--data=a --outbox-bytes=20000");
    int rc = 0, admitted_count = 0;
    partition(node, 8, 0);
    EXPECT(run(node, LATER, 'B', 'B', 3000) == 0);
    /* Deliveries fill the partition of B, which must then stop the clients of A too. */
    while ((rc = run(node, FORWARD, 'A', 'B', 3000)) == 0 && admitted_count++ < 100 && rest(10))
        continue;
    EXPECT(rc == -SKEIN_ENOMEM && admitted_count >= 6 && admitted_count < 15);
    EXPECT(becomes(node, EXPORT, 'B', 'A', admitted_count));
    EXPECT(run(node, SEND, 'B', 'A', 1) == -SKEIN_ENOMEM && count(node, SEND, 'B', 'A') == 0);
    EXPECT(transact(node, (struct command){SEND, 'B', 'A', 0, 1}) == -SKEIN_ENOMEM);
    EXPECT(run(node, CANCEL, 'B', 0, 0) == 0 && becomes(node, EXPIRE, 'B', 'B', 1));
    for (int i = 0; i < admitted_count; i++)
        settle_first(node, OUTBOX_OUTSIDE, (struct outbox_settlement){OUTBOX_OP_DONE});
    EXPECT(figures(node).total.bytes == 0 && run(node, SEND, 'A', 'B', 1) == 0);
    EXPECT(run(node, SEND, 'B', 'A', 1) == 0 && becomes(node, RECEIVE, 'A', 'B', 1));
    skein_node_close(node);
}

static void
the_limit_refuses_only_clients(void **state)
{
    simulate(fill_and_drain, (struct setup){1, 1});
}

static void
add_messages(void)
{
    struct skein_node *node = open_node(1, ALONE "--data=a");
    EXPECT(run(node, SEND, 'A', 'B', 1) == -SKEIN_EINVALID && run(node, OPEN, 'A', 0, 0) == 0);
    skein_node_close(node);
    setup = (struct setup){1, 2};
    EXPECT(!open_node(1, ALONE "--data=a") && strstr(why, "outbox_edition"));
    setup = (struct setup){2, 2};
    node = open_node(1, ALONE "--data=a");
    EXPECT(becomes(node, EXPIRE, 'B', 'A', 1)); /* from the migration */
    EXPECT(run(node, SEND, 'A', 'B', 1) == 0 && becomes(node, RECEIVE, 'B', 'A', 1));

    /* A result of a later version waits for its edition. */
    const struct command result = {EXPIRE, 'C', 'A'};
    EXPECT(run(node, EXPORT, 'A', 0, 1) == 0);
    settle_first(node, OUTBOX_OUTSIDE,
                 (struct outbox_settlement){OUTBOX_OP_DONE, {0}, bytes_borrow(&result, 8), 3});
    EXPECT(run(node, SEND, 'A', 'B', 1) == 0 && becomes(node, RECEIVE, 'B', 'A', 2));
    EXPECT(figures(node).total.waiting_count == 1 && count(node, EXPIRE, 'C', 'A') == 0);

    /* It holds up the queue of C. A split frees the other partitions' parts of that queue, whose
     * higher numbers must not pass for the messages that still wait. */
    for (int round = 0; round < 2; round++)
        for (const char *key = KEYS; *key; key++)
            EXPECT(run(node, SEND, *key, 'C', 2) == 0);
    partition(node, 4, 0);
    uint64_t waiting_count = figures(node).total.waiting_count;
    EXPECT(count(node, RECEIVE, 'C', 'A') == 0 && waiting_count > 1 && waiting_count < 1 + 7 * 4);
    skein_node_close(node);
    setup = (struct setup){3, 2};
    node = open_node(1, ALONE "--data=a");
    EXPECT(becomes(node, EXPIRE, 'C', 'A', 1));
    /* The migration has run in all four partitions, of which three have given the key A away. */
    EXPECT(becomes(node, EXPIRE, 'B', 'A', 2));
    for (const char *key = KEYS; *key; key++)
        EXPECT(becomes(node, RECEIVE, 'C', *key, 4));
    skein_node_close(node);
}

static void
sending_begins_at_its_edition(void **state)
{
    simulate(add_messages, (struct setup){1, 0});
}

/* ---- cost ---- */

static struct {
    struct table_ops ops;
    const struct table_ops *inner;
    uint64_t count;
} reads;

static int
count_get(struct table *table, const void *key, size_t key_bytes, struct bytes *out_value)
{
    reads.count++;
    return reads.inner->get(table, key, key_bytes, out_value);
}

static int
count_next(struct table_cursor *cursor, struct bytes *out_key, struct bytes *out_value)
{
    reads.count++;
    return reads.inner->cursor_next(cursor, out_key, out_value);
}

/* **Returns** the rows that are read for each message of a backlog, while as many are for later and
 * for a handler. */
static double
reads_per_message(const char *flags, uint32_t message_count)
{
    struct skein_node *node = open_node(1, flags);
    EXPECT(run(node, HOARD, 'A', 'B', message_count) == 0);
    struct table *table =
        ((struct skein_table *)((struct adapted *)replica_machine(node->replicas.root))->user)
            ->inner;
    reads.inner = table->ops;
    reads.ops = *table->ops;
    reads.ops.get = count_get;
    reads.ops.cursor_next = count_next;
    reads.count = 0;
    table->ops = &reads.ops;
    EXPECT(run(node, SEND, 'A', 'B', message_count) == 0);
    EXPECT(becomes(node, RECEIVE, 'B', 'A', message_count));
    table->ops = reads.inner;
    EXPECT(figures(node).total.waiting_count == message_count);
    skein_node_close(node);
    return (double)reads.count / message_count;
}

static void
compare_backlogs(void)
{
    double few = reads_per_message(ALONE "--data=a", 400);
    double many = reads_per_message(ALONE "--data=b", 4000);
    print_message("rows read for each message: %.1f of 400, and %.1f of 4,000\n", few, many);
    EXPECT(many < 1.5 * few && few < 20);
}

static void
a_longer_backlog_makes_no_message_dearer(void **state)
{
    simulate(compare_backlogs, (struct setup){1, 1});
}

struct sales {
    struct skein_node *node;
    char action;
    uint64_t end_ns;
    uint32_t count;
};

static void
keep_selling(void *arg)
{
    struct sales *sales = arg;
    while (skein_now_ns() < sales->end_ns)
        sales->count += EXPECT(run(sales->node, sales->action, 'A', any_key(), 1) == 0);
}

/* **Returns** how many commands 32 clients get through one key in 300 ms. */
static uint32_t
count_sales(struct skein_node *node, char action)
{
    struct sales sales = {node, action, in_ms(300)};
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (int i = 0; i < 32; i++)
        EXPECT(skein_spawn(&scope, "client", keep_selling, &sales, SKEIN_STACK_LARGE) == 0);
    skein_scope_join(&scope);
    return sales.count;
}

static int
compare_sales(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct skein_node *node = open_node(number, THREE);
    if (number == 1) {
        partition(node, 4, 0);
        EXPECT(rest(2000));
        uint32_t plain_count = count_sales(node, OPEN), sending_count = count_sales(node, SEND);
        int64_t received_count = 0;
        EXPECT(rest(100));
        for (const char *key = KEYS; *key; key++)
            received_count += count(node, RECEIVE, *key, 'A');
        print_message("in 300 ms: %u plain commands, and %u that send\n", plain_count,
                      sending_count);
        EXPECT(sending_count > plain_count * 2 / 3 && received_count == sending_count);
        world.is_done = true;
    }
    return skein_sleep(SKEIN_NEVER);
}

static void
delivery_keeps_up_and_hardly_slows_the_sender(void **state)
{
    simulate_with(&(struct skein_sim_options){1, 3, 1, compare_sales, await_end, .faults_ns = 1},
                  (struct setup){1, 1});
}

/* ---- random faults ---- */

static void
keep_sending(void *node)
{
    while (rest(skein_random() % 100) && world.is_writing) {
        bool is_later = skein_random() % 4 == 0;
        const struct command command = {is_later ? LATER : SEND, any_key(), any_key(), 0,
                                        1 + skein_random() % (is_later ? 3000 : 12)};
        bool is_alone = skein_random() % 8 != 0;
        world.sent_count += (is_alone ? call(node, true, command) : transact(node, command)) >= 0;
    }
}

static bool
has_arrived(struct skein_node *node, char from, char to)
{
    int64_t sent = count(node, SEND, from, to), later = count(node, LATER, from, to);
    EXPECT(count(node, MISTAKE, to, from) <= 0);
    return sent >= 0 && later >= 0 && count(node, RECEIVE, to, from) == sent &&
           count(node, EXPIRE, to, from) == later;
}

static void
operate(void *node)
{
    if (world.seed % 5 != 0 && rest(1000 + skein_random() % 3000))
        partition(node, 3, 2 + world.seed % 2);
    while (world.is_writing && rest(100))
        continue;
    if (!rest(10000))
        return;
    for (const char *from = KEYS; *from; from++)
        for (const char *to = KEYS; *to; to++)
            while (!has_arrived(node, *from, *to))
                if (!rest(500))
                    return;
    world.is_done = true;
}

static int
serve(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct skein_node *node =
        open_node(number, number == 3 ? THREE ON_DISK : THREE "--checkpoint-interval-ms=1000");
    struct skein_scope scope;
    if (!node)
        return -EIO;
    skein_scope_init(&scope);
    (void)!skein_spawn(&scope, "client", keep_sending, node, SKEIN_STACK_LARGE);
    if (number == 1)
        (void)!skein_spawn(&scope, "operator", operate, node, SKEIN_STACK_LARGE);
    int rc = skein_node_wait(node, why);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_node_close(node);
    return rc;
}

/* SKEIN_OUTBOX_SEEDS="FIRST COUNT" chooses other seeds. */
static void
each_message_arrives_once_and_in_order_under_faults(void **state)
{
    char *given = getenv("SKEIN_OUTBOX_SEEDS");
    uint64_t first = given ? strtoull(given, &given, 10) : 1;
    uint64_t end = first + (given ? strtoull(given, NULL, 10) : 3);
    world.sent_count = 0;
    for (world.seed = first; world.seed < end; world.seed++) {
        struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
        options.seed = world.seed;
        options.node_main = serve;
        options.workload_main = await_end;
        options.faults_ns = 15 * SKEIN_SECOND;
        options.fault_gap_ns_max = 3 * SKEIN_SECOND;
        options.time_ns_max = 200 * SKEIN_SECOND;
        world.is_writing = true;
        print_message("SKEIN_OUTBOX_SEEDS=\"%u 1\"\n", (unsigned)world.seed);
        simulate_with(&options, (struct setup){1, 1});
    }
    assert_true(world.sent_count > 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rows_have_their_slots_and_reject_other_bytes),
        cmocka_unit_test(mistakes_undo_the_command_and_the_rows_stay_hidden),
        cmocka_unit_test(a_name_replaces_or_cancels_a_message_for_later),
        cmocka_unit_test(a_refused_message_is_kept_and_holds_up_no_other),
        cmocka_unit_test(transactions_send_once_and_starve_no_delivery),
        cmocka_unit_test(the_limit_refuses_only_clients),
        cmocka_unit_test(sending_begins_at_its_edition),
        cmocka_unit_test(a_longer_backlog_makes_no_message_dearer),
        cmocka_unit_test(delivery_keeps_up_and_hardly_slows_the_sender),
        cmocka_unit_test(each_message_arrives_once_and_in_order_under_faults),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
