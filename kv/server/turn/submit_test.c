/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: every way to submit a command is counted, is refused while slow readers hold too much,
 * stays within the memory for unfinished commands, and survives a malformed reply of another node.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/machine/txn_commands.h"
#include "kv/server/conn.h"
#include "kv/server/conn/evict.h"
#include "kv/server/shortage.h"
#include "skein/error.h"
#include "tests/support/server_fake.h"

#define EXPECT(condition) CHECK(&fake->check, condition)
#define USED_UP "-ERR the memory of this node"

/* Of the four Raft groups, bar is in the second and foo in the third. */
#define GROUP_COUNT 4
#define OF_FOO 2

static bool
is_at_the_gate(struct fake *fake)
{
    return fake->waiting > 0;
}

static uint64_t
latency_count(const struct kv_server *server, bool writes)
{
    return skein_histogram_count(writes ? server->metrics.write_latency
                                        : server->metrics.read_latency);
}

static void
every_way(struct fake *fake)
{
    static const struct {
        const char *request, *reply;
        uint64_t batch_count;
        bool writes;
    } rows[] = {{"get foo\r\n", "foo", 1, false},
                {"set foo 1\r\n", "+OK", 1, true},
                {"multi\r\nset foo 1\r\nexec\r\n", "*1\r\n+OK", 1, true},
                {"skein once 000000000000FEED 1 set foo 1\r\n", "+OK", 1, true},
                {"mget foo bar\r\n", "bar", 2, false}};
    struct kv_server *server = fake->server;
    int handle = fake_connect(fake);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        const char *request = rows[i].request;
        uint64_t timed_count = latency_count(server, rows[i].writes);
        server->stats = (struct kv_server_stats){0};
        server->buffers.reply_bytes += kv_server_reply_bytes_max(fake->server);
        fake->closed = true;
        EXPECT(skein_socket_send(handle, request, strlen(request), fake_soon()) == 0);
        EXPECT(fake_yield_until(is_at_the_gate, fake) && server->clients.waiting_count == 1);
        fake->closed = false;
        skein_wake_all(&fake->gate_q);
        EXPECT(fake_answers(handle, "", rows[i].reply));
        EXPECT(server->stats.batches == rows[i].batch_count && server->stats.failed_batches == 0);
        EXPECT(latency_count(server, rows[i].writes) == timed_count + 1);

        fake->rc = -EFBIG;
        EXPECT(fake_answers(handle, request, "-ERR the transaction reads or writes too much"));
        EXPECT(server->stats.failed_batches == rows[i].batch_count);
        fake->rc = 0;
        fake->batch_count = 0;
        server->buffers.reply_bytes++;
        EXPECT(fake_answers(handle, request, "-BUSY") && fake->batch_count == 0);
        server->buffers.reply_bytes -= kv_server_reply_bytes_max(fake->server) + 1;
    }
    skein_close(handle);
}

static void
unfinished_commands(struct fake *fake)
{
    static const struct {
        const char *request, *reply;
        uint64_t bytes, share;
    } rows[] = {{"set foo 1\r\n", "+QUEUED", 4 + 3 * 4 + 7, 1},
                {"watch foo\r\n", "+OK", 64 + 3, 1},
                {"subscribe foo\r\n", ":1", 128 + 2 * 3, 2}};
    struct kv_server *server = fake->server;
    int handle = fake_connect(fake);
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(rows); i++) {
        uint64_t excess = i % 2;
        uint64_t all_max = server->options.query_bytes_max * KV_SERVER_QUERY_COMMANDS_MAX;
        EXPECT(i < 2 ? fake_answers(handle, "reset\r\nmulti\r\n", "+OK")
                     : fake_answers(handle, "reset\r\n", "+RESET"));
        uint64_t others =
            all_max / rows[i / 2].share - server->buffers.query_bytes - rows[i / 2].bytes + excess;
        server->buffers.query_bytes += others;
        EXPECT(fake_answers(handle, rows[i / 2].request, excess ? USED_UP : rows[i / 2].reply));
        server->buffers.query_bytes -= others;
    }

    /* A client whose command outgrows an idle connection's buffer is told why it is closed. */
    static char unfinished[KV_CONN_GRANTED_BYTES + 1];
    memset(unfinished, 'x', KV_CONN_GRANTED_BYTES);
    server->buffers.query_bytes += server->options.query_bytes_max * KV_SERVER_QUERY_COMMANDS_MAX;
    fake_exchange(fake, unfinished, USED_UP " for unfinished commands is used up\r\n");
    server->buffers.query_bytes -= server->options.query_bytes_max * KV_SERVER_QUERY_COMMANDS_MAX;

    /* One client may hold as much as one command may have. */
    char request[1100];
    server->options.query_bytes_max = 1000;
    for (int excess = 0; excess < 2; excess++) {
        snprintf(request, sizeof(request), "reset\r\nmulti\r\nget %0*d\r\n", 985 + excess, 0);
        EXPECT(fake_answers(handle, request, excess ? "is larger than a command" : "+QUEUED"));
        snprintf(request, sizeof(request), "reset\r\nwatch %0*d\r\n", 936 + excess, 0);
        EXPECT(fake_answers(handle, request, excess ? "are larger than a command" : "+OK"));
    }

    /* A key that is watched again takes no more, also after the table has grown. */
    EXPECT(fake_answers(handle, "watch {a}1 {a}2 {a}3 {a}4 {a}5\r\n", "+OK"));
    uint64_t query_bytes = server->buffers.query_bytes;
    EXPECT(fake_answers(handle, "watch {a}1 {a}2 {a}3 {a}4 {a}5\r\n", "+OK"));
    EXPECT(server->buffers.query_bytes == query_bytes);
    skein_close(handle);
}

#define UNKNOWN                                                                               \
    "-UNKNOWN the outcome of this write is unknown (no answer in time, or the leader or the " \
    "connection "                                                                             \
    "to it was lost); it may or may not have been applied\r\n"
#define NO_ANSWER "-NOLEADER no answer from a leader within 5000 ms; try again\r\n"

static void
malformed_replies(struct fake *fake)
{
    static const char *const rows[][3] = {
        {"mget bar foo\r\n", "*1\r\n", NO_ANSWER},
        {"keys k\r\n", "*1\r\n$1\r\nk\r", NO_ANSWER},
        {"get foo\r\nset bar 1\r\n", "$3\r\nf", NO_ANSWER "+OK\r\n"},
        {"set foo 1\r\nget bar\r\n", "+OK", UNKNOWN "$3\r\nbar\r\n"},
        {"set foo 1\r\nget bar\r\n", "+123456789012345\r\n", "+123456789012345\r\n$3\r\nbar\r\n"},
        {"multi\r\nset foo 1\r\nexec\r\n", KV_REPLY_ELSEWHERE,
         "+OK\r\n+QUEUED\r\n-" KV_REPLY_NO_TRANSACTIONS "\r\n"},
        {"set foo 1\r\nset foo 1\r\nget bar\r\n", "+OK\r\n", "+OK\r\n" UNKNOWN "$3\r\nbar\r\n"},
        {"get foo\r\nget foo\r\nset bar 1\r\n", "$1\r\nx\r\n", "$1\r\nx\r\n" NO_ANSWER "+OK\r\n"},
        {"get foo\r\n", "$1\r\n-\r\n", "$1\r\n-\r\n"},
        {"watch foo\r\n", "$16\r\n0123456789abcdef\r\n", "+OK\r\n"},
        {"watch foo\r\n", "$15\r\n0123456789abcde\r\n",
         "-NOLEADER no leader within 5000 ms; the command was not applied, try again\r\n"}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        fake->reply_of[OF_FOO] = rows[i][1];
        fake_exchange(fake, rows[i][0], rows[i][2]);
    }

    /* The replies of all groups together have the limit of one, which is 100 bytes. */
    int handle = fake_connect(fake);
    fake->reply_of[OF_FOO] = NULL;
    EXPECT(fake_answers(handle, "keys 12345678901234\r\n", "*1"));
    EXPECT(fake_answers(handle, "ping\r\n", "+PONG"));
    EXPECT(fake_answers(handle, "keys 123456789012345\r\n", "-ERR reply is larger"));
    skein_close(handle);
}

/* A leader cannot forward a long reply, so this node reads again by itself, unless it has already.
 */
static void
long_replies(struct fake *fake)
{
    int handle = fake_connect(fake);
    fake->rc = -SKEIN_ETOOBIG;
    EXPECT(fake_answers(handle, "get foo\r\n", "-ERR") && fake->batch_count == 2);
    EXPECT(fake->level == REPLICA_FOLLOWER);
    EXPECT(fake_answers(handle, "set foo 1\r\n", "-ERR") && fake->batch_count == 3);
    EXPECT(fake_answers(handle, "readonly\r\nget foo\r\n", "-ERR") && fake->batch_count == 4);
    skein_close(handle);
}

/* The leader's refusal speaks only of the copy that it has seen. */
static void
refusal_after_doubt(struct fake *fake)
{
    static const char request[] = "skein once 000000000000FEED 1 set foo 1\r\n";
    int handle = fake_connect(fake);
    fake->reply_of[OF_FOO] = "-OOM x\r\n";
    EXPECT(fake_answers(handle, request, "-OOM"));
    fake->is_doubtful = true;
    EXPECT(fake_answers(handle, request, "-UNKNOWN"));
    fake->reply_of[OF_FOO] = "-WRONGTYPE x\r\n";
    EXPECT(fake_answers(handle, request, "-WRONGTYPE"));
    skein_close(handle);
}

/* The fake runs the calls to other shards on this one. */
static void
counts_of_other_shards(struct fake *fake)
{
    struct kv_server *server = fake->server, *worker = fake_add_worker(fake);
    int handle = fake_connect(fake);
    for (int round = 0; round < 2; round++) {
        struct txn_stats *transactions = &worker->txn.coordinator.stats;
        transactions->started += 1;
        transactions->committed += 2;
        transactions->aborted += 3;
        transactions->unknown += 4;
        transactions->conflicts += 5;
        worker->stats.batches += 6;
        worker->stats.failed_batches += 7;
        worker->stats.protocol_errors += 8;
        EXPECT(fake_answers(handle, "info transactions\r\n",
                            "_total:1\r\ntransactions_committed:2\r\ntransactions_aborted:3\r\n"
                            "transactions_unknown:4\r\ntransaction_conflicts:5\r\n"));
        EXPECT(fake_answers(handle, "info skein\r\n",
                            "batches:6\r\nbatches_failed:7\r\nprotocol_errors:8\r\n"));
        worker->stats.batches += 100; /* the reset must look at the other shards itself */
        EXPECT(fake_answers(handle, "config resetstat\r\n", "+OK"));
    }

    /* The latencies of all shards and of both kinds make one histogram. */
    kv_server_metrics_batch(server, false, 1000);
    kv_server_metrics_batch(worker, false, 1000);
    kv_server_metrics_batch(worker, true, 1000);
    kv_latency_add(&worker->slowlog.latency, (struct kv_latency_sample){77, 88});
    EXPECT(fake_answers(handle, "latency latest\r\n", ":77\r\n:88\r\n:88\r\n"));
    EXPECT(skein_histogram_count(server->collected.workers.latency) == 3 &&
           fake->called_shard == 1);
    EXPECT(server->collected.workers.local[0] == 0);
    skein_close(handle);
}

/* From half of the limit for unsent replies on, the replica refuses long ones. */
static void
half_congested(struct fake *fake)
{
    uint64_t others_bytes = kv_server_reply_bytes_max(fake->server) / 2 - strlen("+PONG\r\n");
    fake->server->buffers.reply_bytes += others_bytes;
    fake_exchange(fake, "ping\r\n", "+PONG\r\n");
    EXPECT(!fake->refused_long_replies);
    fake_exchange(fake, "echo ab\r\n", "$2\r\nab\r\n");
    EXPECT(fake->refused_long_replies);
    fake->server->buffers.reply_bytes -= others_bytes;
}

/* A group that has been split does not count, and any other failure does. */
static void
catching_up(struct fake *fake)
{
    for (uint32_t group = 0; group < GROUP_COUNT; group++) {
        fake->rc_of[group] = -SKEIN_ENOLEADER;
        EXPECT(kv_server_catch_up(fake->server, 1000) == -SKEIN_ENOLEADER);
        fake->rc_of[group] = -SKEIN_EMOVED;
        EXPECT(kv_server_catch_up(fake->server, 1000) == 0);
    }
}

/* Keys have versions only after a batch of KV_EDITION_TYPES, so until then WATCH is one. */
static void
first_watch(struct fake *fake)
{
    for (uint32_t has_versions = 0; has_versions < 2; has_versions++) {
        kv_machine_keys(fake)->plain.is_on = !has_versions;
        fake_exchange(fake, "watch foo\r\n", "+OK\r\n");
        EXPECT(fake->batches[has_versions].kind == (has_versions ? REPLICA_READ : REPLICA_WRITE));
        EXPECT((fake->batches[has_versions].edition == KV_EDITION_TYPES) == !has_versions);
    }
}

static void
add_set(struct fake *fake, struct kv_conn *conn, struct kv_turn *turn, const char *key,
        size_t value_bytes)
{
    static const uint8_t value[5 << 20];
    const struct kv_arg argv[] = {
        {(const uint8_t *)"set", 3}, {(const uint8_t *)key, strlen(key)}, {value, value_bytes}};
    EXPECT(kv_turn_add(conn, turn, kv_command_find(argv[0]), argv, 3) == 0);
}

/* A batch has 1 MiB unless one command is larger, and the buffer of such a command is not kept. */
static void
bytes_of_a_turn(struct fake *fake)
{
    struct kv_conn conn = {.server = fake->server};
    const struct wire_writer *batch = &fake->server->turn.batches[0].data;
    struct kv_turn turn;
    kv_turn_begin(&turn, KV_TURN_FIRST_TRY);
    for (uint32_t excess = 0; excess < 2; excess++) {
        fake->batch_count = 0;
        add_set(fake, &conn, &turn, "foo", 1000);
        size_t room_bytes = KV_CONN_BATCH_BYTES - batch->count - (4 + 3 * 4 + strlen("setfoo"));
        add_set(fake, &conn, &turn, "foo", room_bytes + excess);
        EXPECT(kv_turn_end(&conn, &turn) == 0 && fake->batch_count == 1 + excess);
        EXPECT(fake->batches[0].bytes <= KV_CONN_BATCH_BYTES && batch->capacity > 0);
    }
    add_set(fake, &conn, &turn, "foo", 5 << 20);
    EXPECT(kv_turn_end(&conn, &turn) == 0 && batch->capacity == 0);

    conn_buffer_out(&conn)->count = 0;
    add_set(fake, &conn, &turn, "foo", 2000);
    mem_fail_at(1);
    EXPECT(kv_turn_end(&conn, &turn) == 0 && fake->batch_count == 3);
    EXPECT(conn_buffer_out(&conn)->data[0] == '-');
    mem_fail_at(0);
    conn_buffer_deinit(&conn);
}

static void
partitions_of_a_turn(struct fake *fake)
{
    struct kv_conn conn = {.server = fake->server};
    struct kv_layout *groups = fake->server->layout;
    struct kv_layout *many = fake->server->layout = kv_layout_of_groups(2 * KV_SERVER_BATCHES_MAX);
    struct kv_turn turn;
    uint32_t batch_count = 0;
    char key[16];
    for (uint32_t i = 0; i < many->count; i++) {
        many->parts[i].id %= GROUP_COUNT;
        many->parts[i].replica = groups->parts[i % GROUP_COUNT].replica;
    }
    kv_turn_begin(&turn, KV_TURN_FIRST_TRY);
    for (uint32_t i = 0; fake->batch_count == 0; i++) {
        batch_count = turn.batch_count;
        snprintf(key, sizeof(key), "%u", i);
        add_set(fake, &conn, &turn, key, 1);
    }
    EXPECT(batch_count == KV_SERVER_BATCHES_MAX && kv_turn_end(&conn, &turn) == 0);
    fake->server->layout = groups;
    kv_layout_unref(many);
    conn_buffer_deinit(&conn);
}

static uint32_t measure_count;

static void
free_one_byte(struct kv_shortage *shortage)
{
    measure_count++;
    shortage->memory_bytes--;
}

/* Eviction begins at 15/16 of the limit. Below the limit, a client does only a few rounds of it. */
static void
eviction(struct fake *fake)
{
    static const struct {
        uint64_t memory_bytes;
        uint8_t lack;
        const char *victims;
        uint32_t round_count;
        uint64_t allowance_bytes;
    } rows[] = {{1500, 0, "\1\1", 0, 1 << 20},  {1502, 0, "\1\1", 2, 1 << 20},
                {1510, 0, "\1\1", 4, 32 << 10}, {1510, SHORT_OF_MEMORY, "\1\1", 10, 1 << 20},
                {1510, 0, "\2\1", 1, 1 << 20},   /* no garbage, and no victim */
                {1510, 0, "\1\20", 1, 1 << 20}}; /* no such database */
    struct kv_server *server = fake->server;
    server->options.is_member = true;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct kv_shortage shortage = {1 << 20,
                                       .own = rows[i].lack,
                                       .memory_bytes = rows[i].memory_bytes,
                                       .measure = free_one_byte,
                                       .maxmemory_bytes = 1600,
                                       .evicts = true};
        fake->reply_of[OF_FOO] = rows[i].victims;
        server->options.shortage = &shortage;
        measure_count = 0;
        kv_server_evict(server);
        server->options.shortage = NULL;
        EXPECT(measure_count == rows[i].round_count);
        EXPECT(shortage.allowance_bytes == rows[i].allowance_bytes);
    }
}

static void
submitting(void **state)
{
    assert_int_equal(fake_run_groups(every_way, GROUP_COUNT), 0);
    assert_int_equal(fake_run_groups(unfinished_commands, GROUP_COUNT), 0);
    assert_int_equal(fake_run_groups(malformed_replies, GROUP_COUNT), 0);
    assert_int_equal(fake_run_groups(long_replies, GROUP_COUNT), 0);
    assert_int_equal(fake_run_groups(refusal_after_doubt, GROUP_COUNT), 0);
    assert_int_equal(fake_run_groups(counts_of_other_shards, GROUP_COUNT), 0);
    assert_int_equal(fake_run_groups(half_congested, GROUP_COUNT), 0);
    assert_int_equal(fake_run_groups(catching_up, GROUP_COUNT), 0);
    assert_int_equal(fake_run_groups(first_watch, GROUP_COUNT), 0);
    assert_int_equal(fake_run_groups(bytes_of_a_turn, GROUP_COUNT), 0);
    assert_int_equal(fake_run_groups(partitions_of_a_turn, GROUP_COUNT), 0);
    assert_int_equal(fake_run_groups(eviction, GROUP_COUNT), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(submitting)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
