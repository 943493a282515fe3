/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a connection's outbox and allowance hold their limits, and it survives a lack of memory.
 * Most connections have no stream, and the test sets their state.
 */
#include <errno.h>
#include <string.h>

#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/lua/vm.h"
#include "kv/server/local.h"
#include "kv/server/access/acl_cache.h"
#include "kv/server/conn/lent.h"
#include "kv/server/conn/migrate.h"
#include "kv/server/conn/watch.h"
#include "kv/server/shortage.h"
#include "kv/server/write_target.h"
#include "skein/error.h"
#include "tests/support/clock_cases.h"
#include "tests/support/kv_machine_fixture.h"

#define KIB ((size_t)1 << 10)
#define MIB ((uint64_t)1 << 20)
#define ARG(literal) ((struct kv_arg){(const uint8_t *)(literal), sizeof(literal) - 1})

static struct kv_server *server;
static struct kv_conn conn;
static struct kv_shortage shortage;

static void
outbox(void)
{
    static const uint64_t all_max = KV_PUBSUB_ALL_OUTBOX_BYTES_MAX;
    static const struct {
        size_t behind_bytes, bytes, limit_bytes;
        uint64_t others_bytes;
        bool fits;
    } rows[] = {{0, 200, 100, 0, true}, /* a client that keeps up gets a message of any size */
                {1, 99, 100, 0, true},
                {1, 100, 100, 0, false},
                {0, 64 * KIB, MIB, all_max + 1, true},
                {1, 64 * KIB, MIB, all_max + 1, false},
                {1, 64 * KIB, MIB, all_max, true}};
    static uint8_t text[64 * KIB];
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct kv_subscriber subscriber = {.sending_bytes = rows[i].behind_bytes};
        uint64_t overflow_count = server->pubsub.overflow_count;
        skein_waitq_init(&subscriber.wake);
        conn.subscriber = &subscriber;
        conn.killed = false;
        server->pubsub.outbox_bytes_max = rows[i].limit_bytes;
        server->pubsub.outbox_bytes = rows[i].others_bytes;
        kv_conn_push_raw(&conn, &(struct wire_writer){text, rows[i].bytes});
        if (!rows[i].fits) /* it gets nothing after the gap */
            kv_conn_push_raw(&conn, &(struct wire_writer){text, 1});
        EXPECT(conn.killed == !rows[i].fits);
        EXPECT(server->pubsub.overflow_count == overflow_count + !rows[i].fits);
        EXPECT(take_warnings() == !rows[i].fits);
        struct kv_outgoing taken = kv_conn_push_yield(&conn);
        EXPECT(kv_outgoing_bytes(&taken) == (rows[i].fits ? rows[i].bytes : 0));
        EXPECT(server->pubsub.outbox_bytes == rows[i].others_bytes);
        kv_outgoing_deinit(&taken);
    }
    server->pubsub.outbox_bytes = 0;
    conn.subscriber = NULL;
}

static bool
closes_unauthenticated(const char *first, size_t count)
{
    static uint8_t input[2 * KV_UNAUTHENTICATED_COMMAND_BYTES_MAX];
    struct kv_conn unauthenticated = {.server = server, .input.data = input, .input.end = count};
    unauthenticated.user.proof = KV_BY_NOTHING;
    unauthenticated.active_ns = conn.active_ns;
    unauthenticated.unauthenticated.until_ns = 100;
    memcpy(input, first, 2);
    kv_conn_check_input(&unauthenticated);
    wire_writer_deinit(&unauthenticated.output.joined);
    return unauthenticated.closing;
}

static void
unauthenticated_clients(void)
{
    conn.active_ns = 99;
    EXPECT(!closes_unauthenticated("\x16\x03", 1) && closes_unauthenticated("\x16\x03", 2));
    EXPECT(server->stats.protocol_errors == 1);
    EXPECT(!closes_unauthenticated("*1", KV_UNAUTHENTICATED_COMMAND_BYTES_MAX));
    EXPECT(closes_unauthenticated("*1", KV_UNAUTHENTICATED_COMMAND_BYTES_MAX + 1));
    conn.active_ns = 100;
    EXPECT(closes_unauthenticated("*1", 2) && server->access.unauthenticated_drop_count == 2);
}

static void
grant_allowance(struct kv_shortage *measured)
{
    measured->allowance_bytes = 1000;
}

/* A write costs 128 bytes, its arguments with 16 more each, and what it may make of them. */
static void
allowance(void)
{
    static const struct {
        const char *name, *offset;
        uint64_t value_bytes_max, more_bytes;
    } rows[] = {{"set", "800", MIB, 0},        {"setex", "800", MIB, 0},
                {"setrange", "800", MIB, 800}, {"setrange", "800", 700, 700},
                {"setrange", "-80", MIB, 0},   {"setbit", "800", MIB, 100},
                {"copy", "800", MIB, MIB},     {"sort", "800", 17 * MIB, 16 * MIB}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        const struct kv_command command =
            *kv_command_find((struct kv_arg){(const uint8_t *)rows[i].name, strlen(rows[i].name)});
        const struct kv_arg argv[] = {ARG("name"), ARG("k"), {(const uint8_t *)rows[i].offset, 3}};
        uint64_t bytes = 128 + 17 + 19 + rows[i].more_bytes;
        server->options.limits.value_bytes_max = rows[i].value_bytes_max;
        shortage.allowance_bytes = bytes - 1;
        EXPECT(!kv_conn_has_room(&conn, NULL, &command, argv, 3));
        shortage.allowance_bytes = bytes;
        EXPECT(kv_conn_has_room(&conn, NULL, &command, argv, 3) && shortage.allowance_bytes == 0);
    }
    shortage.measure = grant_allowance;
    EXPECT(!kv_conn_refuse_growth(&conn, &(struct kv_write_target){0}, false) &&
           shortage.allowance_bytes == 500);
}

static void
commands_per_second(void)
{
    static const uint64_t times_ms[] = {5000, 5999, 6000, 6001, 6002, 8000};
    static const uint64_t rates[][3] = {{0, 1, 0}, {0, 2, 0}, {2, 1, 0},
                                        {2, 2, 0}, {2, 3, 0}, {0, 1, 0}};
    for (size_t i = 0; i < BASE_COUNT_OF(times_ms); i++) {
        kv_server_count_command(server, times_ms[i] * MS_NS);
        for (uint64_t later_s = 0; later_s < 3; later_s++)
            EXPECT(kv_server_commands_per_second(server, (times_ms[i] + 1000 * later_s) * MS_NS) ==
                   rates[i][later_s]);
    }
}

/* Clients decide by the first word of an error whether and where to try again. */
static void
error_codes(void)
{
    static const struct {
        int rc;
        const char *begin;
    } cases[] = {{-EINPROGRESS, "-TRYAGAIN "},
                 {-ETIME, "-ERR the transaction took longer than 3 ms"},
                 {-SKEIN_ELATCHED, "-DISKFAILED "},
                 {-SKEIN_ECLOSED, "-STOPPING "}};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct wire_writer out = {0};
        size_t bytes = strlen(cases[i].begin);
        kv_conn_error(&out, cases[i].rc, false, 3000000);
        EXPECT(out.count > bytes && memcmp(out.data, cases[i].begin, bytes) == 0);
        wire_writer_deinit(&out);
    }
}

/* A timeout counts from the arrival of the commands, not from when the client fell idle. */
static void
arrival_time(void)
{
    wire_put_u8(&conn.input.ahead, '*');
    server->buffers.query_bytes++;
    EXPECT(sleep_ms(5000) && conn_input_receive(&conn, SKEIN_NEVER) == 1);
    EXPECT(conn.active_ns >= 5000 * MS_NS && conn.active_ns == skein_coarse_now_ns());
}

/* An outbox is sent as soon as the connection's own fiber has done with the stream. */
static void
pushes_after_replies(void)
{
    struct skein_stream *ends[2];
    char got[64];
    EXPECT(skein_stream_pipe(ends, 0) == 0 && kv_conn_push_open(&conn) == 0);
    conn.stream = ends[0];
    server->options.send_timeout_ns = 1000 * MS_NS;
    for (int is_muted = 0; is_muted < 2; is_muted++) {
        EXPECT(is_muted || kv_conn_push_pause(&conn) == 0);
        conn_buffer_set_replies(&conn, is_muted ? KV_REPLIES_OFF : KV_REPLIES_ON);
        wire_put_raw(conn_buffer_out(&conn), "+OK\r\n", is_muted ? 5 : 0);
        kv_conn_push(&conn, &ARG("news"), 1);
        EXPECT(skein_stream_read(ends[1], got, 64, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
        if (is_muted)
            EXPECT(conn_output_flush(&conn) == 0);
        else
            kv_conn_push_resume(&conn);
        EXPECT(skein_stream_read(ends[1], got, 64, skein_deadline_in(MS_NS)) == 14);
    }
    kv_conn_push_close(&conn);
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
}

static void
stop_tracking(struct kv_conn *target)
{
    kv_conn_push_close(&conn);
    kv_conn_push_close(target);
    skein_scope_cancel(&server->scope);
    skein_scope_join(&server->scope);
}

/* Only what concerns a migrated connection ends the migrations. */
static void
recalls(void)
{
    struct kv_conn other = {.server = server};
    for (unsigned is_migrated = 0; is_migrated < 2; is_migrated++) {
        other.migration.is_away = is_migrated;
        EXPECT(kv_tracking_start(&conn, (struct kv_tracking_mode){0}, &other));
        EXPECT(server->workers.recall_count == is_migrated);
        kv_conn_end(&other);
        EXPECT(server->workers.recall_count == 2 * is_migrated);
    }
    kv_server_stop_accepting(server);
    EXPECT(server->workers.recall_count == 3);
    stop_tracking(&other);
}

/* Returns whether reading @key has invalidated the key @victim, or with NULL none. */
static bool
evicts(const char *key, const char *victim)
{
    const struct kv_arg argv[] = {ARG("get"), {(const uint8_t *)key, 1}};
    kv_tracking_note(&conn, kv_command_find(argv[0]), argv, 2);
    struct wire_writer sent = kv_conn_push_yield(&conn).tail;
    bool is_so = victim ? sent.count > 3 && sent.data[sent.count - 3] == (uint8_t)victim[0]
                        : sent.count == 0;
    wire_writer_deinit(&sent);
    return is_so;
}

/* A row of these keys counts 78 bytes, and the table may have twice --query-bytes-max. */
static void
tracked_keys(void)
{
    struct kv_arg rules = kv_preset_rules(KV_PRESET_ADMIN);
    struct kv_server *other_node = kv_server_create(&server->options);
    EXPECT(other_node->tracking.last_id !=
           server->tracking.last_id); /* or NOLOOP would mix them up */
    kv_server_free(other_node);

    conn.resp3 = true;
    conn.user = (struct kv_login){.preset = KV_PRESET_ADMIN};
    conn.user.rules = bytes_borrow(rules.data, rules.count);
    server->options.query_bytes_max = 78;
    server->tracking.last_id = 'k' - 1; /* the first byte of a key's row */
    for (uint64_t nth = 1; !conn.tracker; nth++) {
        mem_fail_at(nth);
        EXPECT(kv_tracking_start(&conn, (struct kv_tracking_mode){0}, &conn) ==
               (server->tracking.table != NULL));
        server->tracking.last_id = 'k' - 1;
    }
    mem_fail_at(0);
    EXPECT(evicts("a", NULL) && evicts("c", NULL) && evicts("b", "a") && evicts("d", "b"));
    stop_tracking(&conn);
}

/* Without memory for its row, a key is invalidated at once, and a subscription leaves nothing. */
static void
rows_without_memory(void)
{
    struct kv_arg rules = kv_preset_rules(KV_PRESET_ADMIN);
    struct wire_writer name = {0};
    conn.resp3 = true;
    conn.user.rules = bytes_borrow(rules.data, rules.count);
    server->options.query_bytes_max = MIB;
    EXPECT(kv_tracking_start(&conn, (struct kv_tracking_mode){0}, &conn));
    mem_fail_at(1);
    EXPECT(evicts("a", "a") && server->tracking.key_count == 0);
    for (uint64_t nth = 1; !kv_conn_subscriptions(&conn); nth++) {
        mem_fail_at(nth);
        bool is_added = kv_pubsub_add(&conn, KV_CHANNEL, ARG("news"));
        mem_fail_at(0);
        EXPECT(kv_pubsub_first(&conn, KV_CHANNEL, &name) == is_added);
    }
    wire_writer_deinit(&name);
    stop_tracking(&conn);
    kv_pubsub_deinit(&server->pubsub);
}

static int
settle_at_once(struct kv_acl_cache *cache, enum root_trust trust, uint64_t deadline_ns)
{
    return 0;
}

static uint64_t
no_version(struct kv_acl_cache *cache)
{
    return 0;
}

/* The first command after a start goes on unharmed. */
static void
settling(void)
{
    struct kv_acl_cache cache = {.version = no_version, .settle = settle_at_once};
    struct kv_arg argv[] = {ARG("skein"), ARG("snapshot")};
    server->options.acl_cache = &cache;
    conn.parser = (struct kv_resp){argv, 2};
    conn.multi.open = true;
    EXPECT(kv_conn_settle(&conn, kv_command_find(argv[0])));
    EXPECT(conn_buffer_pending(&conn) == 0 && !conn.multi.spoilt);
    server->options.acl_cache = NULL;
    conn.parser = (struct kv_resp){0};
}

/* A script gets the newest interpreter that all nodes have, and an admin's may flush. */
static void
script_editions(void)
{
    static const uint8_t rows[][3] = {{KV_EDITION_TYPES - 1, true, KV_EDITION_SCRIPT},
                                      {KV_EDITION_TYPES, true, KV_EDITION_TYPES},
                                      {KV_EDITION_FIELDS, false, KV_EDITION_FIELDS},
                                      {KV_EDITION_FIELDS, true, KV_EDITION_FIELDS}};
    const struct kv_arg argv[] = {ARG("eval"), ARG("return 1"), ARG("0")};
    struct wire_writer batch = {0};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        server->edition.known = rows[i][0];
        conn.user.preset = rows[i][1] ? KV_PRESET_ADMIN : KV_PRESET_READ_WRITE;
        kv_batch_begin(&batch, &server->options.limits);
        struct kv_context context = kv_conn_context(&conn);
        kv_conn_batch_add(&conn, &batch, &context, kv_command_find(argv[0]), argv, 3);
        EXPECT(batch.data[0] == rows[i][2]);
    }
    wire_writer_deinit(&batch);
}

/* After QUIT a client may send on for a second or 1 MiB, and a stop does not wait for that. */
static void
lingering(void)
{
    static const uint8_t junk[MIB];
    server->options.query_bytes_max = MIB;
    for (int stops = 0; stops < 2; stops++) {
        struct skein_stream *ends[2];
        EXPECT(skein_stream_pipe(ends, 0) == 0);
        EXPECT(kv_conn_open(server, ends[0], false, &(struct skein_addr){0}) == 0);
        struct kv_conn *client = LIST_ENTRY(server->clients.open.prev, struct kv_conn, link);
        client->is_internal = true; /* it came through no acceptor */
        EXPECT(skein_stream_write(ends[1], "quit\r\n", 6, SKEIN_NEVER) == 0 && sleep_ms(10));
        EXPECT(skein_stream_write(ends[1], junk, sizeof(junk) - stops, SKEIN_NEVER) == 0);
        EXPECT(sleep_ms(10) && server->clients.count == (uint32_t)stops);
        if (stops)
            kv_server_stop_accepting(server);
        skein_scope_join(&client->scope);
        EXPECT(lap_ms() == 20);
        list_remove(&client->link);
        mem_free(client);
        skein_stream_close(ends[1]);
    }
}

static uint64_t
hasty_now(struct skein_backend *backend)
{
    return clock_cases.world.now_ns += 300 * MS_NS;
}

/* A script that takes too long to compile is accepted, and is checked only when it runs. */
static void
slow_compilation(void)
{
    static uint8_t text[64 * KIB];
    const struct kv_arg argv[] = {ARG("script"), ARG("load"), {text, sizeof(text)}};
    struct backend_ops ops = clock_world_ops;
    memset(text, ' ', sizeof(text));
    text[sizeof(text) - 1] = '?';
    ops.now_ns = hasty_now;
    clock_cases.world.base.ops = &ops;
    kv_local_script(&(struct kv_local){server, &conn, &conn.output.joined}, argv, 3);
    clock_cases.world.base.ops = &clock_world_ops;
    EXPECT(conn.output.joined.count == strlen("$40\r\n\r\n") + KV_SHA1_DIGITS);
    kv_lua_close(server->scripts.compiler);
}

/* A gap closes no client that takes only invalidations, and is then not worth a warning. */
static void
harmless_gap(void)
{
    server->options.query_bytes_max = MIB;
    list_push_back(&server->clients.open, &conn.link);
    EXPECT(kv_conn_push_open(&conn) == 0);
    EXPECT(kv_pubsub_add(&conn, KV_CHANNEL, ARG(KV_TRACKING_CHANNEL)));
    kv_pubsub_report_gap(server);
    EXPECT(!conn.killed && take_warnings() == 0);
    list_remove(&conn.link);
    kv_conn_push_close(&conn);
    kv_pubsub_deinit(&server->pubsub);
}

/* The number of keys is checked before their bytes, for which this node has no room. */
static void
watched_keys(void)
{
    static const char too_many[] = "-ERR at most";
    static struct kv_arg argv[2 + KV_ARGC_MAX / 4];
    for (size_t i = 0; i < BASE_COUNT_OF(argv); i++)
        argv[i] = ARG("k");
    for (uint32_t excess = 0; excess < 2; excess++, conn.output.joined.count = 0) {
        kv_conn_watch(&conn, argv, 1 + KV_ARGC_MAX / 4 + excess);
        EXPECT((memcmp(conn.output.joined.data, too_many, strlen(too_many)) == 0) == excess);
        EXPECT(conn.watch); /* which makes the next EXEC fail */
        kv_conn_unwatch(&conn);
    }
}

/* Whether the client gets exactly @wanted, which is empty afterwards. */
static bool
receives(struct skein_stream *client, struct wire_writer *wanted)
{
    uint8_t got[512];
    size_t at = 0;
    for (ssize_t n; (n = skein_stream_read(client, got, sizeof(got), skein_deadline_in(MS_NS))) > 0;
         at += (size_t)n)
        if (at + (size_t)n > wanted->count || memcmp(got, wanted->data + at, (size_t)n) != 0)
            return false;
    bool is_all = at == wanted->count;
    wire_writer_deinit(wanted);
    return is_all;
}

/* Long messages exist once, but count for each subscriber, and keep their place among short ones.
 */
static void
shared_messages(void)
{
    static uint8_t text[20 * KIB];
    struct kv_conn slow = {.server = server};
    struct skein_stream *ends[2];
    struct wire_writer wanted = {0};
    EXPECT(skein_stream_pipe(ends, 0) == 0 && kv_conn_push_open(&conn) == 0 &&
           kv_conn_push_open(&slow) == 0 && kv_conn_push_pause(&slow) == 0);
    skein_scope_init(&slow.scope);
    conn.stream = ends[0];
    server->options.send_timeout_ns = 1000 * MS_NS;
    server->pubsub.outbox_bytes_max = 600 * KIB;
    for (size_t i = 0; i < 75; i++) {
        memset(text, 'a' + (int)i % 26, sizeof(text));
        const struct kv_arg parts[] = {ARG("news"), {text, i % 3 ? sizeof(text) - i : i}};
        struct bytes shared = {0};
        uint64_t before = server->pubsub.outbox_bytes;
        size_t begin = wanted.count;
        kv_reply_array(&wanted, 2);
        kv_reply_bulk(&wanted, parts[0].data, parts[0].count);
        kv_reply_bulk(&wanted, parts[1].data, parts[1].count);
        kv_conn_push_shared(&conn, parts, 2, &shared);
        kv_conn_push_shared(&slow, parts, 2, &shared);
        EXPECT(slow.killed || server->pubsub.outbox_bytes == before + 2 * (wanted.count - begin));
        EXPECT(slow.killed || !(i % 3) || shared.buf->refs == 3);
        bytes_unref(&shared);
        if (i % 25 == 24)
            EXPECT(receives(ends[1], &wanted));
    }
    EXPECT(slow.killed && take_warnings() == 1 && server->pubsub.outbox_bytes == 0);

    /* A subscriber whose message cannot be queued is closed, and not left with a gap. */
    struct bytes shared = bytes_copy(text, sizeof(text));
    (void)mem_fail_at(1);
    kv_conn_push_shared(&conn, &(struct kv_arg){text, sizeof(text)}, 1, &shared);
    EXPECT(conn.killed && take_warnings() == 1 && server->pubsub.outbox_bytes == 0);
    bytes_unref(&shared);
    kv_conn_push_close(&conn);
    kv_conn_push_close(&slow);
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
}

static bool
begins_with_error(struct bytes replies)
{
    return replies.count > 0 && replies.data[0] == '-';
}

/* Reads with loans, and appends the reply without them to @wanted. The query runs twice, as a
 * replica may do. **Returns** the reply if it is whole. */
static struct bytes
read_lent(struct bench *bench, const char *first, const char *second, struct kv_outgoing *out_lent,
          struct wire_writer *wanted)
{
    struct wire_writer batch = {0}, out = {0};
    kv_batch_begin(&batch, &bench->limits);
    bench_add_line(&batch, first);
    bench_add_line(&batch, second);
    struct replica_call call = kv_conn_call(&conn, false, bytes_copy(batch.data, batch.count));
    kv_machine_ops.query(bench->machine, &(struct replica_command){.data = call.command}, wanted);
    struct kv_loans *loans = kv_conn_ask_for_loans(&conn, &call);
    for (int i = 0; i < 2; i++) {
        out.count = 0;
        kv_machine_ops.query(bench->machine, &(struct replica_command){.data = call.command}, &out);
    }
    call.reply = bytes_copy(out.data, out.count);
    kv_conn_take_loans(&conn, loans, &call, begins_with_error, out_lent);
    EXPECT(call.status == 0);
    bytes_unref(&call.command);
    wire_writer_deinit(&batch);
    wire_writer_deinit(&out);
    return call.reply;
}

/* A lent value is sent as it was read, whatever becomes of its key, and counts until then. */
static void
lent_values(void)
{
    static const char *const writes[] = {"setrange a 5 changed", "append a more", "set a short",
                                         "setbit a 9 1",         "pexpire a 1",   "flushall"};
    struct skein_stream *ends[2];
    EXPECT(skein_stream_pipe(ends, 0) == 0);
    conn.stream = ends[0];
    for (size_t i = 0; i < BASE_COUNT_OF(writes); i++) {
        struct bench bench = bench_open(NULL);
        struct wire_writer wanted = {0};
        struct kv_outgoing lent = {0};
        (void)bench_call(&bench, i % 2 ? "setrange a 300000 x" : "setrange a 20000 x", false);
        (void)bench_call(&bench, "set b -", false);
        wire_put_raw(conn_buffer_out(&conn), "+A\r\n", 4);
        wire_put_raw(&wanted, "+A\r\n", 4);
        EXPECT(read_lent(&bench, "get a", "mget b a none a", &lent, &wanted).count == 0);
        EXPECT(conn_output_send_lent(&conn, &lent) == 0);
        wire_put_raw(conn_buffer_out(&conn), "+Z\r\n", 4);
        wire_put_raw(&wanted, "+Z\r\n", 4);
        EXPECT(conn_output_send(&conn) == 0 && server->buffers.reply_bytes == wanted.count);
        EXPECT(bench_call(&bench, writes[i], false)[0] != '-');
        bench_close(&bench);
        EXPECT(receives(ends[1], &wanted) && conn_output_drain(&conn) == 0);
        EXPECT(server->buffers.reply_bytes == 0);
    }
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
}

/* A reply is whole, and as without loans, if it must be looked at or is over a limit. */
static void
refused_loans(void)
{
    static const struct {
        const char *first, *second;
        bool resp3, is_at_budget;
    } rows[] = {{"get a", "llen a"},
                {"get a", "get none", .resp3 = true},
                {"get a", "mget a a a"},
                {"mget a a a a", "get a"},
                {"get a", "get a", .is_at_budget = true}};
    struct bench bench = bench_open(NULL);
    (void)bench_call(&bench, "setrange a 20000 x", false);
    bench.limits.reply_bytes_max = 70000;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct wire_writer wanted = {0};
        struct kv_outgoing lent = {0};
        uint64_t held_bytes = rows[i].is_at_budget ? kv_server_reply_bytes_max(server) / 2 : 0;
        conn.resp3 = rows[i].resp3;
        server->buffers.reply_bytes = held_bytes;
        struct bytes reply = read_lent(&bench, rows[i].first, rows[i].second, &lent, &wanted);
        EXPECT(kv_outgoing_bytes(&lent) == 0 && server->buffers.reply_bytes == held_bytes);
        EXPECT(reply.count == wanted.count && memcmp(reply.data, wanted.data, reply.count) == 0);
        bytes_unref(&reply);
        wire_writer_deinit(&wanted);
    }
    server->buffers.reply_bytes = 0;
    bench_close(&bench);
}

static void
note_close(void *out_is_closed)
{
    *(bool *)out_is_closed = true;
}

static void
with_server(clock_case_fn *body)
{
    bool is_closed = false;
    shortage = (struct kv_shortage){0};
    server = kv_server_create(&(struct kv_server_options){
        .shortage = &shortage, .on_close = note_close, .owner = &is_closed});
    conn = (struct kv_conn){.server = server};
    skein_scope_init(&conn.scope);
    body();
    conn_buffer_deinit(&conn);
    kv_server_free(server);
    EXPECT(is_closed);
}

int
main(void)
{
    static clock_case_fn *cases[] = {outbox,
                                     unauthenticated_clients,
                                     allowance,
                                     commands_per_second,
                                     error_codes,
                                     arrival_time,
                                     pushes_after_replies,
                                     recalls,
                                     tracked_keys,
                                     rows_without_memory,
                                     settling,
                                     script_editions,
                                     lingering,
                                     slow_compilation,
                                     harmless_gap,
                                     watched_keys,
                                     shared_messages,
                                     lent_values,
                                     refused_loans};
    return CLOCK_CASES_RUN(cases, with_server);
}
