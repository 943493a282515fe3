/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a migration tells the other shard what it must know, ends without losing a command, and
 * brings a subscriber's messages back in order. The worker's side runs on this shard.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "core/sched/internal.h"
#include "kv/server/conn.h"
#include "kv/server/conn/migrate.h"
#include "kv/server/shortage.h"
#include "skein/call.h"
#include "skein/runtime.h"
#include "skein/timer.h"
#include "tests/support/server_fake.h"

#define EXPECT(condition) CHECK(&fake->check, condition)
#define MIB (UINT64_C(1) << 20)
#define SHA1_OF_RETURN_1 "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"

/* A connection whose copy gets no fiber stays where it is, and is not tried again at once. */
static void
refused_migration(struct fake *fake)
{
    struct kv_server *server = fake->server, *worker = fake_add_worker(fake);
    struct kv_shortage shortage = {8 * MIB};
    int handle = fake_connect(fake);
    struct kv_conn *conn = fake_newest_conn(fake, handle);
    uint32_t fiber_count_max = shard_self()->fiber_count_max;
    server->options.shortage = &shortage;
    kv_server_recall(server);
    conn->migration.plain_count = 100;
    conn->migration.was_busy = true;
    shard_self()->fiber_count_max = 1;
    EXPECT(fake_answers(handle, "get a\r\n", "$1\r\na"));
    EXPECT(fake_answers(handle, "get b\r\n", "$1\r\nb"));
    EXPECT(server->stats.migrations == 1 && conn->migration.plain_count < 16);
    EXPECT(shortage.allowance_bytes == 4 * MIB);
    EXPECT(worker->edition.known == fake->edition.machine);
    EXPECT(worker->worker.scripts_recall_count == server->workers.recall_count);
    shard_self()->fiber_count_max = fiber_count_max;
    server->options.shortage = NULL;
    skein_close(handle);
}

/* A migration whose copy has a pipe in place of a socket. */
struct stay {
    struct kv_migration migration;
    struct kv_conn conn;
    struct skein_stream *client;
};

static struct kv_conn *
begin_stay(struct fake *fake, struct stay *stay, const char *input)
{
    struct kv_server *worker =
        fake->server->workers.count ? fake->server->workers.servers[0] : fake_add_worker(fake);
    struct kv_conn *copy = &stay->migration.copy;
    struct skein_stream *ends[2];
    EXPECT(skein_stream_pipe(ends, 0) == 0);
    worker->options = fake->server->options;
    worker->options.is_member = true;
    worker->edition.known = fake->edition.machine;
    *stay =
        (struct stay){{&stay->conn, 1, .until_ns = SKEIN_NEVER}, {.server = fake->server}, ends[1]};
    *copy = (struct kv_conn){
        .server = worker, .stream = ends[0], .migration.current = &stay->migration};
    copy->user.preset = KV_PRESET_ADMIN;
    copy->migration.plain_count = 16;
    copy->active_ns = skein_now_ns();
    kv_resp_init(&copy->parser, MIB);
    skein_scope_init(&copy->scope);
    skein_waitq_init(&stay->migration.wake);
    list_push_back(&worker->clients.open, &copy->link);
    EXPECT(!input[0] || skein_stream_write(stay->client, input, strlen(input), fake_soon()) == 0);
    return copy;
}

static void
end_stay(struct stay *stay)
{
    struct kv_conn *copy = &stay->migration.copy;
    list_remove(&copy->link);
    kv_conn_push_close(&stay->conn);
    conn_buffer_deinit(copy);
    kv_resp_deinit(&copy->parser);
    skein_stream_close(copy->stream);
    skein_stream_close(stay->client);
}

static bool
is(struct kv_arg arg, const char *text)
{
    return arg.count == strlen(text) && memcmp(arg.data, text, arg.count) == 0;
}

/* A cached script needs no call to shard 0. If it lacks room, shard 0 gets it as it was sent. */
static void
scripts(struct fake *fake)
{
    struct stay stay;
    struct kv_conn *copy = begin_stay(fake, &stay, "eval 'return 1' 0\r\n");
    char digest[KV_SHA1_DIGITS + 1];
    kv_scripts_add(&copy->server->scripts.cache, (struct kv_arg){(const uint8_t *)"return 1", 8},
                   digest);
    EXPECT(kv_conn_serve_migration(copy) == 0 && copy->migration.is_parsed);
    end_stay(&stay);
    copy = begin_stay(fake, &stay, "evalsha " SHA1_OF_RETURN_1 " 0\r\n");
    EXPECT(kv_conn_serve_migration(copy) == 0 && copy->migration.is_parsed);
    EXPECT(is(copy->parser.argv[0], "evalsha") && is(copy->parser.argv[1], SHA1_OF_RETURN_1));
    end_stay(&stay);
}

static struct kv_outgoing
pushes_of(const char *text)
{
    struct kv_outgoing out = {0};
    wire_put_raw(&out.tail, text, strlen(text));
    return out;
}

static void
push(struct stay *stay, const char *text)
{
    struct kv_outgoing message = pushes_of(text);
    kv_conn_push_take(&stay->conn, &message);
}

static void
begin_listening(struct fake *fake, struct stay *stay, const char *input)
{
    begin_stay(fake, stay, input)->server->pubsub.outbox_bytes_max = MIB;
    stay->migration.listens = stay->conn.migration.is_away = true;
    stay->conn.migration.of_subscriber = &stay->migration;
    EXPECT(kv_conn_push_open(&stay->conn) == 0);
}

static bool
comes_back_with(struct stay *stay, const char *wanted)
{
    stay->conn.migration.of_subscriber = NULL;
    kv_migration_take_back_pushes(&stay->migration);
    struct kv_outgoing *outbox = &stay->conn.subscriber->outbox;
    uint8_t got[8];
    kv_outgoing_add(outbox, (struct bytes){0}); /* which makes the tail a view too */
    size_t count = skein_chain_peek(&outbox->views, 0, got, sizeof(got));
    bool is_so = is((struct kv_arg){got, count}, wanted) &&
                 list_is_empty(&stay->conn.server->workers.push_forwarders[0].migrations);
    end_stay(stay);
    return is_so;
}

/* Messages may be at any stage of their way when the migration ends. */
static void
messages(struct fake *fake)
{
    struct stay stay;
    char got[8];
    begin_listening(fake, &stay, "");
    kv_push_forwarder_start(fake->server, 1);
    stay.migration.push.unsent = pushes_of("1");
    kv_outgoing_add(&stay.migration.push.arrived, bytes_copy("2", 1));
    push(&stay, "3");
    EXPECT(stay.migration.push.is_queued && comes_back_with(&stay, "123"));

    for (int awaits_push_forwarder = 0; awaits_push_forwarder < 2; awaits_push_forwarder++) {
        begin_listening(fake, &stay, "");
        push(&stay, "1");
        while (!stay.migration.push.is_in_transit)
            skein_yield();
        push(&stay, "2");
        for (int i = 0; awaits_push_forwarder && i < 10; i++)
            skein_yield();
        EXPECT(kv_outgoing_bytes(&stay.migration.push.arrived) == (awaits_push_forwarder ? 2 : 0));
        EXPECT(comes_back_with(&stay, "12"));
    }

    /* The copy sends what has arrived before it began. */
    begin_listening(fake, &stay, "");
    stay.migration.push.arrived = pushes_of("1");
    EXPECT(skein_stream_shutdown(stay.client, fake_soon()) == 0);
    EXPECT(kv_conn_serve_listener(&stay.migration.copy) == -SKEIN_EEOF);
    EXPECT(kv_outgoing_bytes(&stay.migration.push.arrived) == 0);
    EXPECT(kv_outgoing_bytes(&stay.migration.push.unsent) == 1 ||
           skein_stream_read(stay.client, got, sizeof(got), fake_soon()) == 1);
    kv_outgoing_deinit(&stay.migration.push.unsent);
    end_stay(&stay);
}

/* SCRIPT KILL looks at the replica, and at the transactions of every shard. */
static void
script_kill(struct fake *fake)
{
    struct kv_server *servers[] = {fake->server, fake_add_worker(fake)};
    int handle = fake_connect(fake);
    EXPECT(fake_answers(handle, "script kill\r\n", "-NOTBUSY") && fake->called_shard == 1);
    for (size_t i = 0; i < BASE_COUNT_OF(servers); i++) {
        servers[i]->txn.paused_count = 1;
        EXPECT(fake_answers(handle, "script kill\r\n", "+OK"));
        servers[i]->txn.paused_count = 0;
    }
    fake->runs_script = true;
    EXPECT(fake_answers(handle, "script kill\r\n", "+OK"));
    skein_close(handle);
}

static void
migrating(void **state)
{
    static void (*const bodies[])(struct fake * fake) = {refused_migration, scripts, messages,
                                                         script_kill};
    for (size_t i = 0; i < BASE_COUNT_OF(bodies); i++)
        assert_int_equal(fake_run(bodies[i], NULL), 0);
}

struct crossing {
    struct check check;
    struct kv_crossing there, back;
    struct kv_outgoing pushes[2];
};

/* The other shard sends all of the first client's pushes, and a part of the second's. */
static int64_t
send_part(void *arg)
{
    struct crossing *crossing = arg;
    kv_crossing_unpack(&crossing->there, &crossing->pushes[0]);
    kv_crossing_unpack(&crossing->there, &crossing->pushes[1]);
    kv_crossing_deinit(&crossing->there);
    skein_chain_drop(&crossing->pushes[1].views, 6);
    kv_crossing_pack(&crossing->back, &crossing->pushes[1]);
    kv_outgoing_deinit(&crossing->pushes[0]);
    return 0;
}

static int
crossing_main(void *arg)
{
    struct crossing *crossing = arg;
    struct bytes shared = bytes_copy("abc", 3);
    struct kv_outgoing *pushes = NULL;
    char got[16] = "";
    for (size_t i = 0; i < 2; i++) {
        pushes = &crossing->pushes[i];
        for (const char *head = "123"; *head; head++) {
            wire_put_raw(&pushes->tail, head, 1);
            kv_outgoing_add(pushes, bytes_ref(shared));
        }
        wire_put_raw(&pushes->tail, "4", 1);
        kv_crossing_pack(&crossing->there, pushes);
    }
    CHECK(&crossing->check, shared.buf->refs == 2);
    CHECK(&crossing->check, skein_call(1, send_part, crossing, SKEIN_NEVER) == 0);
    kv_crossing_unpack(&crossing->back, pushes);
    kv_crossing_deinit(&crossing->back);
    CHECK(&crossing->check, skein_chain_peek(&pushes->views, 0, got, sizeof(got)) == 6);
    CHECK(&crossing->check, strcmp(got, "bc3abc") == 0 && pushes->tail.count == 1);
    kv_outgoing_deinit(pushes);
    uint64_t deadline_ns = skein_deadline_in(UINT64_C(60000000000));
    while (shared.buf->refs > 1 && skein_now_ns() < deadline_ns)
        (void)skein_sleep(skein_deadline_in(1000000));
    CHECK(&crossing->check, shared.buf->refs == 1);
    bytes_unref(&shared);
    return 0;
}

/* A shared message goes to another thread and back, and all its references come home. */
static void
shared_messages(void **state)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    struct crossing crossing = {0};
    options.shard_count = 2;
    options.pin = false;
    assert_int_equal(skein_runtime_run(&options, crossing_main, &crossing, NULL, NULL), 0);
    assert_int_equal(crossing.check.failed_count, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(migrating),
                                       cmocka_unit_test(shared_messages)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
