/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a transaction asks only the partitions that it needs, in as few rounds as it can, and ends
 * with the right code after a malformed reply or at a limit. The partitions are machines without
 * replicas, which grant every lock. The keys b, c, y and x are in the partitions 0 to 3.
 */
#include <string.h>

#include "kv/command/command.h"
#include "kv/command/room.h"
#include "kv/command/edition.h"
#include "kv/machine/keyspace/rows.h"
#include "kv/server/txn/remote.h"
#include "peer/timeouts.h"
#include "tests/support/clock_cases.h"
#include "tests/support/kv_machine_fixture.h"

#define PART_COUNT 4u
#define LIBRARY "#!lua name=l\nredis.register_function('f', function() redis.call('incr', 'x') end)"
#define PAGES "eval|for i = 1, 2000 do redis.call('hset', 'x', i, string.rep('v', 100)) end|1|x"

static struct {
    struct bench benches[PART_COUNT];
    struct wire_writer commands[PART_COUNT];
    struct kv_conn conn;
    /* A word for each round that reads or locks. A call is r (read), u (unconfirmed read) or L
     * (lock) and its partition. A lock adds a ? if it has queries, and a + for each command. */
    char rounds[256];
    uint32_t round_count, patience_ms;
    uint32_t late_count; /* the rounds that have ended after their deadline */
    uint64_t read_bytes, written_bytes, round_ms, timeout_ms;
    void (*after_round)(struct txn_call *last);
    bool watches_x, is_bulk;
    uint8_t digest[KV_DIGEST_BYTES]; /* of x, when it was watched */
    char reply[256];
} fake;

static struct kv_server *server;

/* ---- the partitions ---- */

/* No write stays on its way to these partitions. */
bool
kv_shortcut_gate_is_open(struct kv_server *any)
{
    return true;
}

static void
note(const char *text)
{
    size_t at = strlen(fake.rounds);
    snprintf(fake.rounds + at, sizeof(fake.rounds) - at, "%s", text);
}

static struct bytes
execute(struct bench *bench, struct bytes batch, bool is_query)
{
    struct wire_writer copy = {0};
    EXPECT(batch.count > 0 && kv_batch_count_of(batch) > 0);
    /* Only trials and the markers of units need a later edition. */
    EXPECT(batch.data[0] == KV_EDITION_TXN || server->options.room ||
           (!is_query && batch.data[0] == KV_EDITION_UNITS));
    wire_put_raw(&copy, batch.data, batch.count);
    bench_run(bench, &copy, is_query);
    wire_writer_deinit(&copy);
    fake.read_bytes += bench->reply.count;
    return txn_view(&bench->reply);
}

static struct bytes
participate(uint32_t partition, struct bytes command)
{
    struct wire_writer *commands = &fake.commands[partition], replies = {0}, out = {0};
    struct txn_request request;
    EXPECT(txn_request_decode(command, &request));
    bool commits = request.op == TXN_COMMIT;
    struct bytes batches = commits ? txn_view(commands) : request.queries;
    for (struct wire_reader in = wire_reader_of(batches.data, batches.count); wire_left(&in);) {
        struct bytes reply = execute(&fake.benches[partition], txn_get_list(&in), !commits);
        txn_put_list(&replies, reply.data, reply.count);
    }
    if (request.op == TXN_LOCK && request.step > 0) {
        struct wire_reader in = wire_reader_of(request.commands.data, request.commands.count);
        note((char[]){'L', (char)('0' + partition), request.queries.count ? '?' : 0, 0});
        for (uint32_t n = wire_left(&in) ? kv_batch_count_of(txn_get_list(&in)) : 0; n > 0; n--)
            note("+");
        EXPECT(request.locks.count > 0 || request.step > 1 || !request.queries.count);
        commands->count = 0;
        txn_append(commands, request.commands);
        fake.written_bytes += commands->count;
        fake.patience_ms = request.patience_ms;
    }
    txn_reply_encode(&out,
                     &(struct txn_reply){commits ? TXN_COMMITTED : TXN_HELD, txn_view(&replies),
                                         .record_number = 1, .has_replies = true});
    struct bytes answer = bytes_copy(out.data, out.count);
    wire_writer_deinit(&replies);
    wire_writer_deinit(&out);
    return answer;
}

static void
call_all(struct txn_coordinator *coordinator, struct txn_call *calls, uint32_t count,
         uint64_t deadline_ns)
{
    size_t length = strlen(fake.rounds);
    for (struct txn_call *one = calls; one < calls + count; one++) {
        if (one->call.kind == REPLICA_WRITE) {
            one->call.reply = participate(one->partition, one->call.command);
            continue;
        }
        struct bytes reply = execute(&fake.benches[one->partition], one->call.command, true);
        one->call.reply = bytes_copy(reply.data, reply.count);
        note((char[]){one->call.is_unconfirmed ? 'u' : 'r', (char)('0' + one->partition), 0});
    }
    if (strlen(fake.rounds) > length)
        note(" ");
    fake.round_count++;
    if (fake.after_round)
        fake.after_round(&calls[count - 1]);
    if (fake.round_ms)
        sleep_ms(fake.round_ms);
    fake.late_count += skein_now_ns() > deadline_ns;
}

static int
await_map(struct txn_coordinator *coordinator, uint64_t deadline_ns)
{
    return -SKEIN_ENOLEADER;
}

/* ---- the client ---- */

/* In @text a semicolon separates the commands, and a bar their arguments. */
static int
submit(const char *text)
{
    struct replica_call call = kv_conn_call(&fake.conn, false, (struct bytes){0});
    struct wire_writer batch = {0};
    struct kv_arg argv[8];
    uint32_t argc = 0;
    kv_batch_begin(&batch, &bench_limits);
    if (fake.watches_x) {
        static const uint8_t name = KV_INTERNAL_GUARD, mode = KV_GUARD_STOP, key = 'x';
        const struct kv_arg guard[] = {
            {&name, 1}, {&mode, 1}, {&key, 1}, {fake.digest, KV_DIGEST_BYTES}};
        kv_batch_add(&batch, guard, BASE_COUNT_OF(guard));
    }
    if (fake.is_bulk) {
        static const uint8_t name = KV_INTERNAL_SHARED, slot[2];
        kv_batch_add(&batch, (const struct kv_arg[]){{&name, 1}, {slot, sizeof(slot)}}, 2);
    }
    for (const char *end; *text; text = end + (*end != '\0')) {
        end = text + strcspn(text, "|;");
        argv[argc++] = (struct kv_arg){(const uint8_t *)text, (size_t)(end - text)};
        if (*end == '|')
            continue;
        if (kv_data_command_find(argv[0])->kind == KV_WRITE)
            call.kind = REPLICA_WRITE;
        kv_batch_add(&batch, argv, argc);
        argc = 0;
    }
    call.command = txn_view(&batch);
    fake.rounds[0] = '\0';
    fake.read_bytes = fake.written_bytes = fake.round_count = 0;
    int rc = (fake.is_bulk ? kv_txn_submit_alone : kv_txn_submit)(
        &fake.conn, &call, skein_deadline_in(fake.timeout_ms * MS_NS));
    snprintf(fake.reply, sizeof(fake.reply), "%.*s", (int)call.reply.count,
             call.reply.count ? (const char *)call.reply.data : "");
    bytes_unref(&call.reply);
    wire_writer_deinit(&batch);
    return rc;
}

static bool
answers(const char *text, const char *wanted)
{
    int rc = submit(text);
    bool is_ok = rc == 0 && strncmp(fake.reply, wanted, strlen(wanted)) == 0;
    if (!is_ok)
        fprintf(stderr, "%s: status %d, reply %s\n", text, rc, fake.reply);
    return is_ok;
}

static bool
takes(const char *text, const char *rounds)
{
    bool is_ok = answers(text, "") && strcmp(fake.rounds, rounds) == 0;
    if (!is_ok)
        fprintf(stderr, "%s: %s\n", text, fake.rounds);
    return is_ok;
}

/* ---- cases ---- */

static void
rounds(void)
{
    static const char *const rows[][2] = {
        {"get|x", "r3 "},
        {"mget|b|x", "u0u3 r0r3 "},
        {"mset|b|1|x|2", "L0+L3+ "},
        {"mset|b|1|x", "L0++ "}, /* any partition can refuse it */
        {"sort_ro|c|alpha;get|y", "u1u2 r1r2 "},
        {"sort_ro|c|by|{c}w*;get|y", "L1L2 r1r2 "},
        {"copy|x|y", "u2u3 L2?++L3? "},
        {"eval_ro|return 1|0", "r0 "},
        {"eval_ro|redis.call('get', 'y')|1|x", "r3 u2 r2r3 "},
        {"eval|redis.call('get', 'y')|0", "u0 u2 r0r2 "},
        {"eval|return 1|1|x", "u3 r3 "},
        {"flushdb", "L0++L1++L2++L3++ "},                 /* with a new version each */
        {"flushdb;flushdb", "L0++++L1++++L2++++L3++++ "}, /* with a marker of the second unit */
        {"set|b|1;set|x|1;set|b|2", "L0+++L3++ "},        /* one marker covers all plain commands */
        {"copy|x|y;flushdb", "u2u3 L0+++L1+++L2?+++++L3?+++ "}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        EXPECT(takes(rows[i][0], rows[i][1]));

    /* The partition that the libraries came from is locked and checked, and asked for all once. */
    fake.conn.reads.level = REPLICA_FOLLOWER;
    EXPECT(answers("function|load|" LIBRARY, "$1"));
    EXPECT(takes("fcall|f|0", "r0 r0 r0 r3 L0?L3?++ "));
    EXPECT(takes("function|list;function|list", "r0 r0 r0 "));
}

/* Many units change a collection, which also leaves its key and returns. Its versions are too large
 * for all to be logged, but the partition must end up with every page. */
static void
deferred_keys(void)
{
    struct wire_writer text = {0};
    char unit[64];
    EXPECT(answers(PAGES, "$-1"));
    for (uint32_t i = 0; i < 400; i++) {
        const char *move = i == 300 ? "rename|x|y;hset|y|1999|moved;rename|y|x;" : "";
        snprintf(unit, sizeof(unit), "%shset|x|%u|new;", move, 1 + 5 * i);
        wire_put_raw(&text, unit, strlen(unit));
    }
    wire_put_raw(&text, "copy|b|c", sizeof("copy|b|c"));
    fake.written_bytes = 0;
    EXPECT(submit((const char *)text.data) == 0 && fake.written_bytes < 700000);
    wire_writer_deinit(&text);
    EXPECT(answers("eval|local n = 0 for _, v in ipairs(redis.call('hvals', 'x')) do "
                   "n = n + #v end return n|1|x",
                   ":161105")); /* 400 of 3 bytes, one of 5 and 1,599 of 100 */
    EXPECT(answers("exists|y", ":0"));
}

static void
change_x_once(struct txn_call *last)
{
    fake.after_round = NULL;
    bench_call(&fake.benches[3], "set x new", false);
}

static void
conflict(void)
{
    fake.after_round = change_x_once;
    EXPECT(answers("mget|b|x", "*2\r\n$-1\r\n$3\r\nnew\r\n") && strlen(fake.reply) == 18);
}

static void
change_x_after_its_read(struct txn_call *last)
{
    if (last->partition == 3)
        change_x_once(last);
}

/* A script without declared keys asks partition 0 for the time, and later for its term. After a
 * conflict that partition must be locked too, or these reads could wait with the others locked. */
static void
time_under_locks(void)
{
    static const char script[] = "eval|redis.call('get', 'y') redis.call('get', 'x')|0";
    fake.is_bulk = true;
    fake.after_round = change_x_after_its_read;
    EXPECT(takes(script, "u0 u2 u3 r0r2r3 L0L2L3 r0 u2 u3 L2?L3? r0 "));
    /* A group locks the contended key first, and then only peeks until it validates. */
    fake.is_bulk = false;
    fake.after_round = change_x_after_its_read;
    EXPECT(answers(script, "$-1") && strstr(fake.rounds, "L0"));
}

static void
refuse_validation(struct txn_call *last)
{
    static const char error[] = "-" KV_REPLY_NO_ROOM "\r\n";
    if (fake.round_count != 2)
        return;
    bytes_unref(&last->call.reply);
    last->call.reply = bytes_copy(error, sizeof(error) - 1);
}

/* A leader that has no memory for a WATCH's check must not be taken for an older release. */
static void
guard_without_room(void)
{
    fake.watches_x = true;
    fake.after_round = refuse_validation;
    EXPECT(submit("get|x") == KV_TXN_NO_ROOM && fake.round_count == 2);
}

static void
watch_x(void)
{
    static const uint8_t name = KV_INTERNAL_GUARD, mode = KV_GUARD_DIGEST, key = 'x';
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, &bench_limits);
    kv_batch_require(&batch, KV_EDITION_TXN);
    kv_batch_add(&batch, (const struct kv_arg[]){{&name, 1}, {&mode, 1}, {&key, 1}}, 3);
    struct bytes reply = execute(&fake.benches[3], txn_view(&batch), true);
    memcpy(fake.digest, reply.data + reply.count - 2 - KV_DIGEST_BYTES, KV_DIGEST_BYTES);
    wire_writer_deinit(&batch);
}

/* Watches x if it is told which reply to expect. */
static void
writer_main(void *reply)
{
    fake.watches_x = reply != NULL;
    EXPECT(answers("incr|b;incr|c", reply ? reply : ":"));
}

/* The first writer runs at once, and the other two form a group behind it. */
static void
run_three_writers(const char *watchers_reply)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    watch_x();
    kv_txn_note_contended(server, (struct kv_arg){(const uint8_t *)"b", 1}, 1);
    for (int i = 0; i < 3; i++)
        EXPECT(skein_spawn(&scope, "writer", writer_main, i == 1 ? (void *)watchers_reply : NULL,
                           SKEIN_STACK_LARGE) == 0);
    skein_scope_join(&scope);
    fake.watches_x = false;
}

/* A group must notice a change of a watched key after its first round, although no command uses
 * that key, and must then apply the other writes. */
static void
guard_in_group(void)
{
    EXPECT(answers("mset|x|old|y|0", "+OK"));
    fake.round_ms = 1;
    run_three_writers(":1\r\n:2\r\n:2\r\n");
    fake.after_round = change_x_after_its_read;
    run_three_writers(":0\r\n");
    EXPECT(answers("get|b", "$1\r\n5\r\n"));
}

static void
lose_last_commit(struct txn_call *last)
{
    struct txn_request request;
    if (last->call.kind != REPLICA_WRITE || !txn_request_decode(last->call.command, &request) ||
        request.op != TXN_COMMIT)
        return;
    bytes_unref(&last->call.reply);
    last->call.status = -SKEIN_ETIMEDOUT;
}

/* The client's next message could pass one whose commit is left to recovery. A key stays locked. */
static void
unconfirmed_messages(void)
{
    static const char turn[] =
        "eval|redis.call('spublish', 'x', 1) redis.call('spublish', 'x', 2) return {1, 2}|1|x;"
        "eval|redis.call('publish', 'news', 3) return 4|1|b;spublish|x|5;incr|x";
    fake.is_bulk = true;
    EXPECT(answers(turn, "*2\r\n:1\r\n:2\r\n:4\r\n:0\r\n:1\r\n"));
    fake.after_round = lose_last_commit;
    EXPECT(submit(turn) == -SKEIN_EUNKNOWN);
    EXPECT(strcmp(fake.reply, KV_TXN_REPLY_LOST ":4\r\n" KV_TXN_REPLY_LOST ":2\r\n") == 0);
}

/* A walk fetches more and more pages at a time, and a single field needs only its own. */
static void
pages(void)
{
    EXPECT(answers(PAGES, "$-1"));
    EXPECT(answers("eval_ro|return #redis.call('hkeys', 'x')|1|x", ":2000"));
    EXPECT(fake.round_count < 60);
    EXPECT(answers("eval|redis.call('hset', 'x', 1, 1) redis.call('dbsize') "
                   "redis.call('hset', 'x', 2, 2)|1|x",
                   "$-1"));
    EXPECT(fake.read_bytes < 30000 && fake.written_bytes < 30000);
}

/* Keys that no command names come in a few rounds, and a wrong guess leaves no trace. */
static void
fetching_ahead(void)
{
    EXPECT(answers("eval|for i = 1, 2000 do redis.call('set', 'k' .. i, i + 1) redis.call('rpush', "
                   "'x', i) end|1|x",
                   "$-1") &&
           fake.round_count < 12);
    EXPECT(answers("sort|x|by|k*|desc|limit|0|1", "*1\r\n$4\r\n2000") && fake.round_count < 20);
    /* Each key names the next, and the guess of an absent key would fail or never end. */
    EXPECT(
        answers("eval|local i = 1 for n = 1, 200 do i = redis.call('get', 'k' .. i) end return i|0",
                "$3\r\n201"));
    EXPECT(answers(
        "eval|local i = 0 repeat i = i + 1 until redis.call('get', 'k' .. i) == '50' return i|0",
        ":49"));
    EXPECT(
        answers("eval|for i = 1, 20 do if not redis.call('get', 'k' .. i) then redis.call('rpush', "
                "'x', 0) redis.call('flushall') end end return redis.call('llen', 'x')|1|x",
                ":2000"));
    /* Every run draws the same random numbers. */
    EXPECT(answers("eval|for i = 1, 100 do redis.call('incr', 'k' .. math.random(2000)) end|0",
                   "$-1") &&
           fake.round_count < 12);
    EXPECT(
        answers("eval|for _, k in ipairs(redis.call('keys', 'k*')) do redis.call('del', k) end|0",
                "$-1") &&
        fake.round_count < 12);
    EXPECT(answers("dbsize", ":1\r"));
}

/* Random choices differ from one transaction to the next. */
static void
random_choices(void)
{
    char first[sizeof(fake.reply)];
    EXPECT(answers("eval|for i = 1, 100 do redis.call('sadd', 'x', i) end|1|x", "$-1"));
    EXPECT(answers("eval_ro|return redis.call('srandmember', 'x', 10)|1|x", "*10"));
    memcpy(first, fake.reply, sizeof(first));
    EXPECT(answers("eval_ro|return redis.call('srandmember', 'x', 10)|1|x", "*10"));
    EXPECT(strcmp(first, fake.reply) != 0);
}

static char last_event[16];

static void
note_event(void *owner, char kind, const char *name, uint8_t db, struct kv_arg key)
{
    snprintf(last_event, sizeof(last_event), "%s %u", name, db);
}

/* The key x has expired by the time of partition 0, but not by that of its own. Even a read then
 * removes it. */
static void
clocks_differ(void)
{
    bench_call(&fake.benches[3], "set x 1 px 50", false);
    kv_machine_keys(fake.benches[3].machine)->listener.event = note_event;
    fake.benches[0].time_ms += 100;
    bench_call(&fake.benches[0], "set b 1", false);

    last_event[0] = '\0';
    EXPECT(answers("eval_ro|return redis.call('exists', 'x')|1|b", ":0"));
    EXPECT(strcmp(bench_call(&fake.benches[3], "exists x", true), ":0\r\n") == 0);
    EXPECT(takes("eval|return 1|1|x", "u3 r3 ") && strcmp(last_event, "expired 0") == 0);
}

/* The last reply of one round keeps @kept_bytes of its bulk string, and then has @tail. Without a
 * @kept_bytes it is only @tail, and without a @tail the call fails. */
static const struct forgery {
    const char *request;
    uint32_t round;
    size_t kept_bytes;
    const char *tail;
    size_t tail_bytes;
    int status;
} * forgery;

#define TAIL(literal) literal, sizeof(literal) - 1
#define HEAD_BYTES 21 /* of a reply to KV_INTERNAL_FETCH without versions */

static void
forge(struct txn_call *last)
{
    struct bytes *reply = &last->call.reply;
    struct wire_writer text = {0}, out = {0};
    if (fake.round_count != forgery->round)
        return;
    if (forgery->kept_bytes)
        wire_put_raw(&text, (const uint8_t *)memchr(reply->data, '\n', reply->count) + 1,
                     forgery->kept_bytes);
    wire_put_raw(&text, forgery->tail, forgery->tail_bytes);
    if (forgery->kept_bytes)
        kv_reply_bulk(&out, text.data, text.count);
    bytes_unref(reply);
    const struct wire_writer *forged = forgery->kept_bytes ? &out : &text;
    if (forgery->tail)
        *reply = bytes_copy(forged->data, forged->count);
    else
        last->call.status = -SKEIN_ETIMEDOUT;
    wire_writer_deinit(&text);
    wire_writer_deinit(&out);
}

static void
malformed_replies(void)
{
    static const char hget[] = "eval|redis.call('set', 'b', redis.call('hget', 'x', 1))|1|x";
    static const struct forgery rows[] = {
        {hget, 1, 0, TAIL("-ERR unknown command\r\n"), -SKEIN_EMOVED},
        {hget, 1, 0, TAIL("-TOOBIG\r\n"), KV_TXN_TOO_LARGE},
        {hget, 1, 0, TAIL("$0\r\n\r\n"), -SKEIN_EPROTO},
        {hget, 1, 0, NULL, 0, KV_TXN_TOO_SLOW},
        {hget, 1, HEAD_BYTES + 24, TAIL("\1\0\0\0?"), -SKEIN_EPROTO},
        {hget, 1, HEAD_BYTES + 24, TAIL("\2\0\0\0?"), -SKEIN_EPROTO},
        {hget, 2, HEAD_BYTES + 16, TAIL("\2\0\0\0?"), -SKEIN_EPROTO},
        {hget, 2, HEAD_BYTES, TAIL("\0\0\0\0\0\0\0\0"), -SKEIN_ECORRUPT}, /* no page at all */
        {"function|list", 2, HEAD_BYTES, TAIL("\1\0\0\0?"), -SKEIN_EPROTO},
        {"function|list", 2, HEAD_BYTES, TAIL("\0\0\0\0\0\0\0\0"), -SKEIN_EPROTO},
        {"function|list", 2, HEAD_BYTES, TAIL("\1\0\0\0?\0\0\0\0"), 0},
        {"eval_ro|return redis.call('dbsize')|0", 2, 0, TAIL(":1\r\n-TOOBIG\r\n"),
         KV_TXN_TOO_LARGE},
        {"get|c", 1, 0, TAIL("$1\r\n"), -SKEIN_EMOVED},
        {"mget|b|c", 1, 0, TAIL("*1\r\n"), -SKEIN_EMOVED},
        /* TXN_COMMITTED, but the replies were lost with a leader. */
        {"mset|c|1|y|1", 2, 0, TAIL("\2\0\0\0\0\0\0\0\0\0\0\0\0"), -SKEIN_EUNKNOWN}};
    EXPECT(answers(PAGES, "$-1"));
    fake.after_round = forge;
    for (forgery = rows; forgery < rows + BASE_COUNT_OF(rows); forgery++) {
        int rc = submit(forgery->request);
        if (!EXPECT(rc == forgery->status))
            fprintf(stderr, "row %td: status %d\n", forgery - rows, rc);
    }
    EXPECT(strcmp(bench_call(&fake.benches[0], "exists b", true), ":0\r\n") == 0);
}

/* A partition that is being pruned would count keys that it no longer owns. */
static void
pruning(void)
{
    server->layout->parts[1].pruning = true;
    EXPECT(submit("dbsize") == KV_TXN_PRUNING);
    EXPECT(submit("eval|return redis.call('dbsize')|0") == KV_TXN_PRUNING);
}

/* A script whose writes are undone makes the other commands run again, but not after the deadline.
 */
static void
undone_script(void)
{
#define FAILING "eval|redis.call('incr', 'x') return string.rep('x', 3e8)|1|x"
    fake.timeout_ms = 0;
    EXPECT(answers(FAILING, "-"));
    EXPECT(submit("incr|b;" FAILING) == KV_TXN_LATE);
    EXPECT(answers("incr|b;eval|return string.rep('x', 3e8)|1|x", ":1\r\n-"));
}

static uint64_t
hasty_now(struct skein_backend *backend)
{
    return clock_cases.world.now_ns += 11 * MS_NS;
}

static void
kill_long_script(void *unused)
{
    while (!skein_cancelled() && !kv_txn_kill(&server->txn))
        skein_yield();
}

/* A long script can be killed, and does not make participants wait longer for a dead coordinator.
 */
static void
long_scripts(void)
{
    struct backend_ops ops = clock_world_ops;
    struct skein_scope scope;
    char text[100];
    EXPECT(answers("eval|redis.call('incr', 'x')|1|x", "$-1"));
    uint32_t usual_ms = fake.patience_ms;
    fake.round_ms = 300;
    EXPECT(answers("eval|redis.call('incr', 'b') redis.call('incr', 'c')|1|x", "$-1"));
    EXPECT(fake.patience_ms == usual_ms);
    fake.round_ms = 0;

    /* From here on a script pauses at each look at the clock, which is every 100 steps. */
    ops.now_ns = hasty_now;
    clock_cases.world.base.ops = &ops;
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "killer", kill_long_script, NULL, SKEIN_STACK_SMALL) == 0);
    EXPECT(answers("eval|while true do end|1|x", "-") && strstr(fake.reply, "kill"));
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    for (int steps = 50; steps < 2500; steps += 50) {
        snprintf(text, sizeof(text), "eval|for i = 1, %d do end redis.call('incr', 'x')|1|x",
                 steps);
        EXPECT(answers(text, "$-1") && server->txn.paused_count == 0);
    }
    EXPECT(fake.patience_ms == usual_ms);
    clock_cases.world.base.ops = &clock_world_ops;
}

/* The time that a script waits for distant partitions counts only against the command's timeout. */
static void
distant_scripts(void)
{
    const char *text = "eval|for i = 1, 8 do redis.call('dbsize') end return 7|1|x";
    fake.round_ms = 1000;
    fake.timeout_ms = 60000;
    server->options.command_timeout_ns = fake.timeout_ms * MS_NS;
    EXPECT(answers(text, ":7") && fake.round_count >= 8);
    EXPECT(answers("eval|return 1|1|x;dbsize;dbsize;dbsize;dbsize;dbsize;dbsize;"
                   "eval|for i = 1, 1000 do end return 7|1|x",
                   ":1") &&
           strstr(fake.reply, ":7"));
    EXPECT(submit("eval|while true do redis.call('dbsize') end|1|x") == KV_TXN_TOO_SLOW);
    EXPECT(fake.round_count >= 60 && fake.round_count <= 65);
    EXPECT(answers("function|load|" LIBRARY, "$1"));
    fake.round_ms = 6000;
    EXPECT(answers("fcall|f|1|x", "$-1"));
}

/* ---- the table, without commands ---- */

static uint32_t turn_count;

static void
count_turns(void *unused)
{
    for (; !skein_cancelled(); turn_count++)
        skein_yield();
}

/* Writes up to @count rows that share one value, and reads each back without asking a partition. */
static int
fill(uint32_t count, size_t value_bytes)
{
    struct kv_attempt attempt = {&fake.conn, .request = &(struct kv_txn_request){0}};
    struct kv_remote *remote = kv_remote_open(&attempt, NULL);
    struct table *table = &remote->table;
    struct bytes value = bytes_of(bytes_new(value_bytes), value_bytes);
    struct table_stats stats;
    uint32_t i = 0;
    for (; i < count && !kv_remote_is_stopped(remote); i++) {
        struct bytes found = {0};
        struct bytes name =
            kv_remote_name_key(remote, 0, (struct kv_arg){(uint8_t *)&i, sizeof(i)});
        EXPECT(table->ops->put(table, name.data, name.count, value) == 0);
        EXPECT((table->ops->get(table, name.data, name.count, &found) == 0) == !remote->failure);
        bytes_unref(&found);
    }
    table->ops->stats(table, &stats);
    EXPECT(stats.key_count <= i && stats.key_count + 1 >= i);
    EXPECT(!remote->keys.failure == !remote->failure);
    int status = remote->failure;
    kv_remote_close(remote);
    bytes_unref(&value);
    return status;
}

static void
fill_cancelled(void *unused)
{
    EXPECT(fill(3000, 1) == -SKEIN_ECANCELED);
}

/* An attempt has 256 MiB, lets other fibers run after every 2,048 uses, and can be cancelled. */
static void
table_limits(void)
{
    struct skein_scope scope;
    EXPECT(fill(127, 2 << 20) == 0 && fill(128, 2 << 20) == KV_TXN_TOO_LARGE);
    EXPECT(fill(3072, 80 << 10) == 0 && fill(3072, 90 << 10) == KV_TXN_TOO_LARGE);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "other", count_turns, NULL, SKEIN_STACK_SMALL) == 0);
    EXPECT(fill(4096, 1) == 0 && turn_count >= 3 && turn_count <= 4);
    EXPECT(skein_spawn(&scope, "filler", fill_cancelled, NULL, SKEIN_STACK_LARGE) == 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
}

static struct timeouts
distant_timeouts(struct txn_coordinator *coordinator)
{
    return (struct timeouts){1250 * MS_NS, 250 * MS_NS};
}

/* Each lock takes two round trips and a little more, although no other transaction holds one. */
static void
distant_locks(void)
{
    server->txn.coordinator.timeouts = distant_timeouts;
    fake.round_ms = 550;
    EXPECT(takes("sort_ro|c|by|{c}w*;get|b;get|y;get|x", "L0L1L2L3 r0r1r2r3 "));
    EXPECT(fake.late_count == 0);
}

static void
delay_commit(struct txn_call *last)
{
    struct txn_request request;
    if (last->call.kind == REPLICA_WRITE && txn_request_decode(last->call.command, &request) &&
        request.op == TXN_COMMIT)
        sleep_ms(fake.timeout_ms * 3 / 4);
}

/* The coordinator of a forwarded request awaits the commit for as long as the sender waits. */
static void
slow_forwarded_commit(void)
{
    struct wire_writer batch = {0}, request = {0}, reply = {0};
    kv_batch_begin(&batch, &bench_limits);
    bench_add_line(&batch, "mset b 1 x 2");
    wire_put_u8(&request, KV_EDITION);
    txn_put_list(&request, "x", 1);
    wire_put_raw(&request, batch.data, batch.count);
    struct wire_reader in = wire_reader_of(request.data, request.count);
    server->layout->epoch = 1;
    fake.after_round = delay_commit;
    EXPECT(kv_txn_serve(server, &in, &reply, skein_deadline_in(fake.timeout_ms * MS_NS)) == 0);
    EXPECT(reply.count > 5 && memcmp(reply.data + reply.count - 5, "+OK\r\n", 5) == 0);
    EXPECT(lap_ms() >= fake.timeout_ms * 3 / 4 && fake.late_count == 0);
    wire_writer_deinit(&batch);
    wire_writer_deinit(&request);
    wire_writer_deinit(&reply);
}

static void
miss_each_trial(struct txn_call *last)
{
    struct txn_request request;
    if (last->call.kind != REPLICA_WRITE || !txn_request_decode(last->call.command, &request) ||
        request.op != TXN_LOCK || request.commands.count == 0 || last->partition != 3)
        return;
    bytes_unref(&last->call.reply);
    last->call.status = -SKEIN_EUNKNOWN;
    sleep_ms(3 * fake.timeout_ms / 2);
}

/* Under a memory limit both transactions need a trial, but only a union can make that slow. */
static void
late_trials(void)
{
    struct kv_room room = {.is_limited = true};
    server->options.room = &room;
    server->options.command_timeout_ns = fake.timeout_ms * MS_NS;
    fake.after_round = miss_each_trial;
    EXPECT(submit("set|b|1;sunionstore|x|x") == KV_TXN_TOO_SLOW);
    EXPECT(submit("set|b|1;append|x|1") == -SKEIN_ENOLEADER);
    server->options.room = NULL;
}

static void
with_partitions(clock_case_fn *body)
{
    memset(&fake, 0, sizeof(fake));
    server = kv_server_create(
        &(struct kv_server_options){.group_count = PART_COUNT, .limits = bench_limits});
    server->edition.known = KV_EDITION;
    server->txn.coordinator = (struct txn_coordinator){call_all, await_map};
    fake.conn.server = server;
    fake.timeout_ms = 5000;
    for (uint32_t i = 0; i < PART_COUNT; i++)
        fake.benches[i] = bench_open(NULL);
    EXPECT(answers("flushall", "+OK")); /* which gives the keys versions */
    body();
    for (uint32_t i = 0; i < PART_COUNT; i++) {
        bench_close(&fake.benches[i]);
        wire_writer_deinit(&fake.commands[i]);
    }
    kv_server_free(server);
}

/* Contention spreads only while many writes find new contended keys. */
static void
spreading_contention(void)
{
    struct txn_contention contention = {.hot_ns = 100};
    uint8_t name = 0;
    const struct bytes key = bytes_borrow(&name, 1);
    for (int i = 0; i < 10; i++)
        txn_contention_note(&contention, key, 1, 1000);
    EXPECT(!txn_contention_is_spreading(&contention, 1000));
    for (name = 1; name < 10; name++)
        txn_contention_note(&contention, key, 1, 1000);
    EXPECT(txn_contention_is_spreading(&contention, 1000));
    EXPECT(!txn_contention_is_spreading(&contention, 1100));
    for (name = 10; name < 20; name++) {
        for (int i = 0; i < 50; i++)
            txn_contention_count_write(&contention);
        txn_contention_note(&contention, key, 1, 1000);
    }
    EXPECT(!txn_contention_is_spreading(&contention, 1000));
}

int
main(void)
{
    static clock_case_fn *cases[] = {rounds,
                                     conflict,
                                     pages,
                                     random_choices,
                                     clocks_differ,
                                     malformed_replies,
                                     pruning,
                                     undone_script,
                                     long_scripts,
                                     distant_scripts,
                                     table_limits,
                                     fetching_ahead,
                                     time_under_locks,
                                     guard_without_room,
                                     guard_in_group,
                                     unconfirmed_messages,
                                     late_trials,
                                     distant_locks,
                                     slow_forwarded_commit,
                                     deferred_keys,
                                     spreading_contention};
    return CLOCK_CASES_RUN(cases, with_partitions);
}
