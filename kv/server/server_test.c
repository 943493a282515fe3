/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: over real sockets the server answers in order, turns pipelines into the right batches,
 * never says OK for what was not executed, keeps its limits, and stops without losing a reply.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/units.h"
#include "kv/server/conn.h"
#include "kv/server/conn/migrate.h"
#include "tests/support/server_fake.h"
#include "skein/error.h"

static void
broken_streams_body(struct fake *fake)
{
    fake_exchange(fake, "*1\r\n$4\r\nPING\r\n*1\r\nx",
                  "+PONG\r\n-ERR Protocol error: expected '$', got 'x'\r\n");
    fake_exchange(fake, "*a\r\nPING\r\n", "-ERR Protocol error: invalid multibulk length\r\n");
    fake_exchange(fake, "set k v\r\n*1\r\n$-3\r\n",
                  "+OK\r\n-ERR Protocol error: invalid bulk length\r\n");
    fake_exchange(fake, "set 'k\r\n", "-ERR Protocol error: unbalanced quotes in request\r\n");
    fake_exchange(fake, "*2\r\n$3\r\nGET\r\n$5\r\nab", "");
    CHECK(&fake->check, fake->server->stats.protocol_errors == 4);
}

static void
broken_streams(void **state)
{
    assert_int_equal(fake_run(broken_streams_body, NULL), 0);
}

static void
batches_body(struct fake *fake)
{
    fake_exchange(fake, "get a\r\nget b\r\n", "$1\r\na\r\n$1\r\nb\r\n");
    CHECK(&fake->check, fake->batch_count == 1);
    CHECK(&fake->check, fake->batches[0].kind == REPLICA_READ && fake->batches[0].count == 2);

    fake_exchange(fake, "get a\r\nset b c\r\nget d\r\nmset e f\r\n",
                  "$1\r\na\r\n+OK\r\n$1\r\nd\r\n:3\r\n");
    CHECK(&fake->check, fake->batch_count == 2);
    /* The fifth command is a mark (kv/machine/cost/shared.h). */
    CHECK(&fake->check, fake->batches[1].kind == REPLICA_WRITE && fake->batches[1].count == 5);
    for (int i = 0; i < 2; i++) {
        CHECK(&fake->check, fake->batches[i].limits.key_bytes_max == 3);
        CHECK(&fake->check, fake->batches[i].limits.value_bytes_max == 5);
        CHECK(&fake->check, fake->batches[i].limits.reply_bytes_max == 7);
    }

    fake_exchange(fake, "set b c\r\nping\r\nget d\r\nnone x\r\nget\r\nget e\r\nquit\r\nget f\r\n",
                  "+OK\r\n+PONG\r\n$1\r\nd\r\n-ERR unknown command 'none', with args beginning "
                  "with: 'x' \r\n-ERR wrong number of arguments for 'get' command\r\n$1\r\ne\r\n"
                  "+OK\r\n");
    CHECK(&fake->check, fake->batch_count == 3 && fake->batches[2].kind == REPLICA_WRITE);
}

static void
batches(void **state)
{
    assert_int_equal(fake_run(batches_body, NULL), 0);
}

static void
long_pipeline_body(struct fake *fake)
{
    struct kv_client *client = fake_client(fake);
    const uint32_t count = 3000;
    for (uint32_t i = 0; i < count; i++) {
        char key[16];
        size_t bytes = (size_t)snprintf(key, sizeof(key), "k%u", i);
        struct kv_arg argv[] = {{(const uint8_t *)"get", 3}, {(const uint8_t *)key, bytes}};
        kv_client_send(client, argv, 2);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct kv_reply reply = {0};
        char key[16];
        size_t bytes = (size_t)snprintf(key, sizeof(key), "k%u", i);
        if (!CHECK(&fake->check, kv_client_receive(client, &reply, fake_soon()) == 0))
            break;
        CHECK(&fake->check, reply.text.count == bytes);
        CHECK(&fake->check, memcmp(reply.text.data, key, bytes) == 0);
        kv_reply_deinit(&reply);
    }
    kv_client_close(client);
    uint32_t commands = 0;
    for (uint32_t i = 0; i < fake->batch_count; i++) {
        commands += fake->batches[i].count;
        CHECK(&fake->check, fake->batches[i].count <= KV_CONN_BATCH_COMMANDS);
    }
    CHECK(&fake->check, commands == count);
}

static void
long_pipeline(void **state)
{
    assert_int_equal(fake_run(long_pipeline_body, NULL), 0);
}

static void
exchange_long_commands(struct fake *fake, struct kv_client *client, uint32_t count)
{
    static const uint8_t value[300];
    struct kv_arg argv[] = {
        {(const uint8_t *)"set", 3}, {(const uint8_t *)"k", 1}, {value, sizeof(value)}};
    for (uint32_t i = 0; i < count; i++)
        kv_client_send(client, argv, 3);
    for (uint32_t i = 0; i < count; i++) {
        struct kv_reply reply = {0};
        CHECK(&fake->check, kv_client_receive(client, &reply, fake_soon()) == 0);
        kv_reply_deinit(&reply);
    }
}

/* More than the first buffer takes: once the server knows, it reads and submits all of it together.
 */
static void
whole_pipeline_body(struct fake *fake)
{
    struct kv_client *client = fake_client(fake);
    for (uint32_t count = 16; count <= 128; count *= 2)
        exchange_long_commands(fake, client, count);
    uint32_t before = fake->batch_count;
    exchange_long_commands(fake, client, 100);
    CHECK(&fake->check, fake->batch_count == before + 1);
    kv_client_close(client);
}

static void
whole_pipeline(void **state)
{
    assert_int_equal(fake_run(whole_pipeline_body, NULL), 0);
}

static void
big_values_body(struct fake *fake)
{
    struct kv_client *client = fake_client(fake);
    const size_t bytes = (size_t)1 << 20;
    uint8_t *value = mem_zalloc(bytes);
    for (int i = 0; i < 3; i++) {
        struct kv_arg argv[] = {
            {(const uint8_t *)"set", 3}, {(const uint8_t *)"k", 1}, {value, bytes}};
        kv_client_send(client, argv, 3);
    }
    struct kv_arg get[] = {{(const uint8_t *)"get", 3}, {value, bytes}};
    kv_client_send(client, get, 2);
    for (int i = 0; i < 4; i++) {
        struct kv_reply reply = {0};
        CHECK(&fake->check, kv_client_receive(client, &reply, fake_soon()) == 0);
        CHECK(&fake->check, reply.text.count == (i < 3 ? 2 : bytes));
        kv_reply_deinit(&reply);
    }
    CHECK(&fake->check, fake->batch_count == 4);
    kv_client_close(client);
    mem_free(value);
    struct wire_writer request = {0};
    wire_put_raw(&request, "*2\r\n$3\r\nget\r\n$4194305\r\n", 24);
    wire_put_u8(&request, 0);
    fake_exchange(fake, (char *)request.data, "-ERR Protocol error: invalid bulk length\r\n");
    wire_writer_deinit(&request);
}

static void
big_values(void **state)
{
    assert_int_equal(fake_run(big_values_body, NULL), 0);
}

/* "word\r\n" of each reply, joined: "UNKNOWN NOLEADER ". */
static void
expect_errors(struct fake *fake, int rc, const char *request, const char *const *words,
              size_t word_count)
{
    size_t count;
    fake->rc = rc;
    int handle = fake_connect(fake);
    CHECK(&fake->check, skein_socket_send(handle, request, strlen(request), fake_soon()) == 0);
    CHECK(&fake->check, skein_socket_shutdown(handle) == 0);
    char *got = fake_read_all(handle, &count);
    skein_close(handle);
    char *line = got;
    for (size_t i = 0; i < word_count; i++) {
        CHECK(&fake->check, strncmp(line, words[i], strlen(words[i])) == 0);
        char *end = strstr(line, "\r\n");
        if (!CHECK(&fake->check, end != NULL))
            break;
        line = end + 2;
    }
    CHECK(&fake->check, *line == 0);
    mem_free(got);
    fake->rc = 0;
}

static void
errors_body(struct fake *fake)
{
    static const struct {
        int rc;
        const char *words[3];
    } rows[] = {
        {-SKEIN_EUNKNOWN, {"-NOLEADER ", "-UNKNOWN ", "-NOLEADER "}},
        {-SKEIN_ENOLEADER,
         {"-NOLEADER no leader within 5000 ms; the command was not applied, try again",
          "-NOLEADER ", "-NOLEADER "}},
        {-SKEIN_EBUSY, {"-BUSY ", "-BUSY ", "-BUSY "}},
        {-SKEIN_ETOOBIG, {"-ERR the command is larger than", "-ERR ", "-ERR "}},
        {-SKEIN_ELATCHED, {"-DISKFAILED ", "-DISKFAILED ", "-DISKFAILED "}},
        {-SKEIN_ECLOSED, {"-STOPPING ", "-STOPPING ", "-STOPPING "}},
        {-SKEIN_ECANCELED, {"-NOLEADER ", "-UNKNOWN ", "-NOLEADER "}},
        {-SKEIN_ENOMEM, {"-ERR ", "-ERR ", "-ERR "}},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        expect_errors(fake, rows[i].rc, "get a\r\nset a b\r\nget b\r\n", rows[i].words, 3);
        expect_errors(fake, rows[i].rc, "get a\r\n", rows[i].words, 1);
    }
    fake_exchange(fake, "set a b\r\n", "+OK\r\n");
}

static void
errors(void **state)
{
    assert_int_equal(fake_run(errors_body, NULL), 0);
}

static void
two_clients(struct kv_server_options *options)
{
    options->client_count_max = 2;
}

static bool
no_clients(struct fake *fake)
{
    return fake->server->clients.count == 0;
}

static void
client_limit_body(struct fake *fake)
{
    struct kv_client *one = fake_client(fake), *two = fake_client(fake);
    static const char *const ping[] = {"PING"};
    struct kv_reply reply = {0};
    CHECK(&fake->check, kv_client_call(one, &reply, fake_soon(), 1, ping) == 0);
    kv_reply_deinit(&reply);
    CHECK(&fake->check, kv_client_call(two, &reply, fake_soon(), 1, ping) == 0);
    kv_reply_deinit(&reply);
    fake_exchange(fake, "", "-ERR max number of clients reached\r\n");
    CHECK(&fake->check, fake->server->stats.rejected == 1);
    kv_client_close(one);
    kv_client_close(two);
    fake_yield_until(no_clients, fake);
    fake_exchange(fake, "PING\r\n", "+PONG\r\n");
}

static void
client_limit(void **state)
{
    assert_int_equal(fake_run(client_limit_body, two_clients), 0);
}

static void
impatient(struct kv_server_options *options)
{
    options->send_timeout_ns = 20 * MS_NS;
    options->process_bytes_max = 256 << 20;
}

/* A client that asks for more than the budget and reads nothing is closed; another is served. */
static void
slow_reader_body(struct fake *fake)
{
    int handle = fake_connect(fake);
    static const char request[] = "big 30000000\r\nping\r\n";
    CHECK(&fake->check, skein_socket_send(handle, request, sizeof(request) - 1, fake_soon()) == 0);
    fake_exchange(fake, "PING\r\n", "+PONG\r\n");
    fake_yield_until(no_clients, fake);
    CHECK(&fake->check, fake->server->buffers.reply_bytes == 0);
    skein_close(handle);
}

static void
slow_reader(void **state)
{
    assert_int_equal(fake_run(slow_reader_body, impatient), 0);
}

struct stopper {
    struct fake *fake;
    uint64_t deadline_ns;
};

static void
stopper_main(void *arg)
{
    struct stopper *stopper = arg;
    kv_server_stop(stopper->fake->server, stopper->deadline_ns);
    stopper->fake->server = NULL;
}

static bool
one_waits(struct fake *fake)
{
    return fake->waiting == 1;
}

static bool
two_clients_came(struct fake *fake)
{
    return fake->server->clients.count == 2;
}

/* One client is idle, one has a batch in flight and more commands behind it. */
static void
stop_with_batch(struct fake *fake, uint64_t deadline_ns, bool open_gate, const char *wanted)
{
    size_t count;
    struct skein_scope scope;
    struct stopper stopper = {.fake = fake, .deadline_ns = deadline_ns};
    skein_scope_init(&scope);
    fake->closed = true;
    int idle = fake_connect(fake);
    int busy = fake_connect(fake);
    fake_yield_until(two_clients_came, fake);
    CHECK(&fake->check, skein_socket_send(busy, "set a b\r\nping\r\n", 15, fake_soon()) == 0);
    fake_yield_until(one_waits, fake);
    int rc = skein_spawn(&scope, "stopper", stopper_main, &stopper, SKEIN_STACK_SMALL);
    CHECK(&fake->check, rc == 0);
    char *got = fake_read_all(idle, &count);
    CHECK(&fake->check, count == 0);
    mem_free(got);
    skein_close(idle);
    if (open_gate) {
        fake->closed = false;
        skein_wake_all(&fake->gate_q);
    }
    got = fake_read_all(busy, &count);
    CHECK(&fake->check, strncmp(got, wanted, strlen(wanted)) == 0);
    mem_free(got);
    skein_close(busy);
    skein_scope_join(&scope);
    CHECK(&fake->check, fake->server == NULL);
}

static void
stop_finishes_batch_body(struct fake *fake)
{
    stop_with_batch(fake, fake_soon(), true, "+OK\r\n");
}

static void
stop_cuts_off_body(struct fake *fake)
{
    stop_with_batch(fake, skein_deadline_in(20 * MS_NS), false, "");
}

static void
stop(void **state)
{
    assert_int_equal(fake_run(stop_finishes_batch_body, NULL), 0);
    assert_int_equal(fake_run(stop_cuts_off_body, NULL), 0);
}

/* The commands come in one read and have no replies, so nothing but a yield interrupts them. */
static void
local_pipeline_body(struct fake *fake)
{
    const uint64_t count = 500;
    struct wire_writer request = {0};
    int handle = fake_connect(fake);
    const struct kv_conn *conn = fake_newest_conn(fake, handle);
    uint64_t first = conn->info.command_count + 1, deadline_ns = fake_soon();
    wire_put_raw(&request, "client reply off\r\n", 18);
    for (uint64_t i = 0; i < count; i++)
        wire_put_raw(&request, "info\r\n", 6);
    CHECK(&fake->check, skein_socket_send(handle, request.data, request.count, deadline_ns) == 0);
    while (conn->info.command_count <= first && skein_now_ns() < deadline_ns)
        skein_yield();
    CHECK(&fake->check, conn->info.command_count > first);
    CHECK(&fake->check, conn->info.command_count < first + count);
    skein_close(handle);
    wire_writer_deinit(&request);
}

static void
local_pipeline_yields(void **state)
{
    assert_int_equal(fake_run(local_pipeline_body, NULL), 0);
}

static void
port_in_use_body(struct fake *fake)
{
    struct kv_server_options options = fake->options;
    struct kv_server *second = NULL;
    char why[512] = "";
    options.listen = fake->server->ports.addr;
    CHECK(&fake->check, kv_server_open(&second, &options, why) < 0);
    CHECK(&fake->check, strstr(why, "cannot listen for clients on 127.0.0.1:") == why);
    CHECK(&fake->check, strstr(why, "choose another") != NULL);
    CHECK(&fake->check, second == NULL);
}

static void
port_in_use(void **state)
{
    assert_int_equal(fake_run(port_in_use_body, NULL), 0);
}

/* A second has passed, in which the process used @used_ms and its cores idled for @idle_ms. */
static bool
wants_shards(uint64_t used_ms, int64_t idle_ms)
{
    const struct kv_server_load before = {5 * MS_NS, 7000, 9000000};
    const struct kv_server_load now = {1005 * MS_NS, 7000 + 1000 * used_ms,
                                       (uint64_t)(9000000 + 1000 * idle_ms)};
    return kv_load_wants_shards(&before, &now);
}

static void
migrating_needs_a_free_core(void **state)
{
    assert_false(wants_shards(600, 3000));
    assert_true(wants_shards(950, 700));
    assert_true(wants_shards(1650, 0)); /* the same load after migrating began */
    assert_false(wants_shards(950, 200));
    assert_false(wants_shards(950, -10));
    assert_true(wants_shards(950, -9000)); /* the idle time is unknown */
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(broken_streams),
        cmocka_unit_test(port_in_use),
        cmocka_unit_test(errors),
        cmocka_unit_test(client_limit),
        cmocka_unit_test(slow_reader),
        cmocka_unit_test(batches),
        cmocka_unit_test(long_pipeline),
        cmocka_unit_test(whole_pipeline),
        cmocka_unit_test(local_pipeline_yields),
        cmocka_unit_test(big_values),
        cmocka_unit_test(stop),
        cmocka_unit_test(migrating_needs_a_free_core),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
