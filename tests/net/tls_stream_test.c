/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: TLS keeps the contract of a stream, notices tampering and truncation, and bounds what
 * unfinished handshakes cost. */
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "base/mem.h"
#include "skein/log.h"
#include "skein/pool.h"
#include "tests/conformance/stream_suite.h"
#include "tests/support/net_fixture.h"
#include "tests/support/tls_fixture.h"
#include "tests/support/tls_pair.h"

static struct tls_fixture fixture;

static void
open_pair(struct tls_pair *pair, bool mutual)
{
    struct skein_tls_options client = tls_fixture_client_options(&fixture, mutual);
    struct skein_tls_options server = tls_fixture_server_options(&fixture, mutual);
    tls_pair_open(pair, &client, &server);
}

static int
contract(void *check)
{
    struct tls_pair pair;
    struct skein_key key;
    open_pair(&pair, true);
    pair.over_tcp = true;
    stream_suite_run(check, &(struct stream_subject){"X.509 over TCP", tls_pair_subject, &pair,
                                                     true, SKEIN_IDENTITY_CERTIFICATE});
    tls_pair_close(&pair);

    CHECK(check, skein_key_generate(&key) == 0);
    tls_pair_open(&pair, &(struct skein_tls_options){.key = &key},
                  &(struct skein_tls_options){.key = &key});
    pair.peer = (struct skein_tls_peer){.key = &key.public_key};
    stream_suite_run(check, &(struct stream_subject){"raw keys over a pipe", tls_pair_subject,
                                                     &pair, false, SKEIN_IDENTITY_KEY});
    tls_pair_close(&pair);
    return 0;
}

/* Every split of a vector must arrive intact, across record and batch boundaries. */
static int
vectors(void *check)
{
    static const size_t sizes[] = {1, 16383, 0, 2, 16384, 16385, 5, 131072, 3, 40000, 7};
    struct iovec iov[BASE_COUNT_OF(sizes)];
    size_t total = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(sizes); i++)
        total += sizes[i];
    uint8_t *sent = mem_alloc(total), *got = mem_alloc(total);
    skein_entropy(sent, total);
    for (size_t i = 0, at = 0; i < BASE_COUNT_OF(sizes); at += sizes[i++])
        iov[i] = (struct iovec){sent + at, sizes[i]};
    struct tls_pair pair;
    open_pair(&pair, false);
    pair.pipe_bytes = 2 * total;
    if (CHECK(check, tls_pair_connect(&pair))) {
        CHECK(check, skein_stream_writev(pair.ends[0], iov, BASE_COUNT_OF(iov), SKEIN_NEVER) == 0);
        CHECK(check, skein_stream_read_all(pair.ends[1], got, total, net_test_soon()) == 0);
        CHECK(check, memcmp(sent, got, total) == 0);
    }
    tls_pair_close(&pair);
    mem_free(sent);
    mem_free(got);
    return 0;
}

static int
tampering(void *check)
{
    static const char forged[5 + 32] = {23, 3, 3, 0, 32};
    struct tls_pair pair;
    struct skein_tls_info info;
    char text[8];
    open_pair(&pair, false);
    CHECK(check, tls_pair_connect(&pair));
    CHECK(check, skein_tls_info(pair.transports[0], &info) == -SKEIN_EINVALID);
    CHECK(check, skein_stream_write(pair.ends[0], "ok", 2, SKEIN_NEVER) == 0);
    CHECK(check, skein_stream_write(pair.transports[0], forged, sizeof(forged), SKEIN_NEVER) == 0);
    CHECK(check, skein_stream_read(pair.ends[1], text, 8, net_test_soon()) == 2);
    for (int i = 0; i < 2; i++)
        CHECK(check, skein_stream_read(pair.ends[1], text, 8, net_test_soon()) == -SKEIN_EPROTO);
    CHECK(check, skein_tls_info(pair.ends[1], &info) == 0);
    CHECK(check, info.error->failure == SKEIN_TLS_PROTOCOL);

    /* An end without close_notify is no clean end; a close is. */
    CHECK(check, tls_pair_connect(&pair));
    CHECK(check, skein_stream_shutdown(pair.transports[0], SKEIN_NEVER) == 0);
    CHECK(check, skein_stream_read(pair.ends[1], text, 8, net_test_soon()) == -SKEIN_EEOF);
    skein_stream_close(pair.ends[1]);
    pair.ends[1] = NULL;
    CHECK(check, skein_stream_read(pair.ends[0], text, 8, net_test_soon()) == 0);
    tls_pair_close(&pair);
    return 0;
}

struct lone_server {
    struct skein_tls *tls;
    struct skein_stream *ends[2];
    struct skein_tls_error error;
    struct skein_task task;
};

static int
accept_one(void *arg)
{
    struct lone_server *s = arg;
    return skein_tls_accept(s->tls, &s->ends[1], &s->error, SKEIN_NEVER);
}

static void
lone_start(struct lone_server *s, struct skein_scope *scope, struct skein_tls *tls)
{
    s->tls = tls;
    skein_assert(skein_stream_pipe(s->ends, 0) == 0);
    skein_assert(skein_task_spawn(&s->task, scope, "accept", accept_one, s, SKEIN_STACK_TINY) == 0);
}

static int
lone_result(struct lone_server *s)
{
    int result = 0;
    skein_assert(skein_task_join(&s->task, SKEIN_NEVER, &result) == 0);
    skein_stream_close(s->ends[0]);
    skein_stream_close(s->ends[1]);
    return result;
}

static int
bad_clients(void *check)
{
    struct skein_tls_options options = tls_fixture_server_options(&fixture, false);
    struct skein_tls *tls;
    struct skein_scope scope;
    struct lone_server s;
    skein_scope_init(&scope);
    CHECK(check, skein_tls_open_why(&tls, &options, NULL) == 0);

    lone_start(&s, &scope, tls);
    CHECK(check, skein_stream_write(s.ends[0], "PING\r\n", 6, SKEIN_NEVER) == 0);
    CHECK(check, lone_result(&s) == -SKEIN_EPROTO && strstr(s.error.text, "does not speak TLS"));

    lone_start(&s, &scope, tls);
    CHECK(check, skein_stream_shutdown(s.ends[0], SKEIN_NEVER) == 0);
    CHECK(check, lone_result(&s) == -SKEIN_EEOF && s.error.failure == SKEIN_TLS_TRANSPORT);

    lone_start(&s, &scope, tls);
    skein_yield();
    skein_task_cancel(&s.task);
    CHECK(check, lone_result(&s) == -SKEIN_ECANCELED);

    /* A ClientHello that claims 16 MiB. */
    static char record[5 + 16384] = {22, 3, 1, 64, 0, 1, -1, -1, -1};
    lone_start(&s, &scope, tls);
    for (int i = 0; i < 3; i++)
        CHECK(check, skein_stream_write(s.ends[0], record, sizeof(record), SKEIN_NEVER) == 0);
    CHECK(check, lone_result(&s) == -SKEIN_ETOOBIG && s.error.failure == SKEIN_TLS_TOO_BIG);
    skein_tls_close(tls);

    options.handshake_timeout_ns = MS_NS;
    CHECK(check, skein_tls_open_why(&tls, &options, NULL) == 0);
    lone_start(&s, &scope, tls);
    CHECK(check, lone_result(&s) == -SKEIN_ETIMEDOUT && s.error.failure == SKEIN_TLS_TIMEOUT);
    skein_tls_close(tls);
    skein_scope_join(&scope);
    return 0;
}

static int
stalled_clients(void *check)
{
    enum { LIMIT = 4, COUNT = 10 };
    struct skein_tls_options client = tls_fixture_client_options(&fixture, false);
    struct skein_tls_options server = tls_fixture_server_options(&fixture, false);
    struct lone_server stalled[COUNT];
    struct skein_tls_stats stats;
    struct skein_scope scope;
    struct tls_pair pair;
    server.handshake_count_max = LIMIT;
    tls_pair_open(&pair, &client, &server);
    skein_scope_init(&scope);
    for (size_t i = 0; i < COUNT; i++)
        lone_start(&stalled[i], &scope, pair.contexts[1]);
    for (size_t i = 0; i < COUNT - LIMIT; i++)
        CHECK(check, lone_result(&stalled[i]) == -SKEIN_EBUSY &&
                         stalled[i].error.failure == SKEIN_TLS_OVERLOAD);
    CHECK(check, tls_pair_connect(&pair) && tls_pair_talks(&pair));
    CHECK(check, lone_result(&stalled[COUNT - LIMIT]) == -SKEIN_EBUSY);
    skein_tls_stats_read(pair.contexts[1], &stats);
    CHECK(check, stats.pending_count == LIMIT - 1 && stats.handshake_count == 1);
    CHECK(check, stats.failure_counts[SKEIN_TLS_OVERLOAD] == COUNT - LIMIT + 1);
    skein_scope_cancel(&scope);
    for (size_t i = COUNT - LIMIT + 1; i < COUNT; i++)
        CHECK(check, lone_result(&stalled[i]) == -SKEIN_ECANCELED);
    skein_scope_join(&scope);
    tls_pair_close(&pair);
    return 0;
}

static int
connect_one(void *arg)
{
    return tls_pair_connect(arg) ? 0 : -SKEIN_EPROTO;
}

/* However many handshakes are ready, other fibers run between any two of them. */
static int
handshakes_take_turns(void *check)
{
    enum { COUNT = 16 };
    struct tls_pair pairs[COUNT];
    struct skein_task tasks[COUNT];
    struct skein_tls_stats stats = {0};
    struct skein_scope scope;
    skein_scope_init(&scope);
    open_pair(&pairs[0], false);
    for (size_t i = 0; i < COUNT; i++) {
        pairs[i] = pairs[0];
        CHECK(check, skein_task_spawn(&tasks[i], &scope, "pair", connect_one, &pairs[i],
                                      SKEIN_STACK_SMALL) == 0);
    }
    for (int round = 0; stats.handshake_count < COUNT && CHECK(check, round < 10000); round++) {
        uint64_t before = stats.handshake_count;
        skein_yield();
        skein_tls_stats_read(pairs[0].contexts[1], &stats);
        CHECK(check, stats.handshake_count <= before + 1);
    }
    skein_scope_join(&scope);
    for (size_t i = 1; i < COUNT; i++) {
        skein_stream_close(pairs[i].ends[0]);
        skein_stream_close(pairs[i].ends[1]);
    }
    tls_pair_close(&pairs[0]);
    return 0;
}

struct prompt_client {
    struct tls_pair *pair;
    struct lone_server server;
    int result;
};

static void
connect_promptly(void *arg)
{
    struct prompt_client *c = arg;
    c->result = skein_tls_connect(c->pair->contexts[0], &c->server.ends[0], &c->pair->peer, NULL,
                                  SKEIN_NEVER);
}

static const struct skein_stream_ops *pipe_ops;

/* On io_uring, even bytes that have arrived take a turn to be received. */
static ssize_t
read_in_next_turn(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    skein_yield();
    return pipe_ops->read(stream, data, count, deadline_ns);
}

/* Many more clients than the limit have sent their hello, and only the server keeps them waiting.
 */
static int
prompt_clients_are_not_dropped(void *check)
{
    enum { LIMIT = 8, COUNT = 3 * LIMIT };
    struct skein_tls_options client = tls_fixture_client_options(&fixture, false);
    struct skein_tls_options server = tls_fixture_server_options(&fixture, false);
    struct prompt_client *clients = mem_zalloc(COUNT * sizeof(*clients));
    struct skein_scope scope;
    struct tls_pair pair;
    server.handshake_count_max = LIMIT;
    tls_pair_open(&pair, &client, &server);
    skein_scope_init(&scope);
    for (size_t i = 0; i < COUNT; i++) {
        struct prompt_client *c = &clients[i];
        c->pair = &pair;
        c->server.tls = pair.contexts[1];
        skein_assert(skein_stream_pipe(c->server.ends, 0) == 0);
        CHECK(check, skein_spawn(&scope, "client", connect_promptly, c, SKEIN_STACK_SMALL) == 0);
    }
    /* One handshake takes a step in each round. */
    for (int round = 0; round < 10 * COUNT; round++)
        skein_yield();
    pipe_ops = clients[0].server.ends[1]->ops;
    struct skein_stream_ops late_ops = *pipe_ops;
    late_ops.read = read_in_next_turn;
    for (size_t i = 0; i < COUNT; i++) {
        struct lone_server *s = &clients[i].server;
        s->ends[1]->ops = &late_ops;
        CHECK(check,
              skein_task_spawn(&s->task, &scope, "accept", accept_one, s, SKEIN_STACK_SMALL) == 0);
    }
    skein_scope_join(&scope);
    for (size_t i = 0; i < COUNT; i++)
        CHECK(check, lone_result(&clients[i].server) == 0 && clients[i].result == 0);
    mem_free(clients);
    tls_pair_close(&pair);
    return 0;
}

struct pooled {
    struct tls_pair pair;
    int listener;
};

static int
shake_one_hand(void *arg, size_t i)
{
    struct tls_pair *p = arg;
    return i == 0 ? skein_tls_connect(p->contexts[0], &p->ends[0], &p->peer, NULL, SKEIN_NEVER)
                  : skein_tls_accept(p->contexts[1], &p->ends[1], NULL, SKEIN_NEVER);
}

/* The reader takes nothing until the writer has filled the socket and closed it. */
static int
full_unix_socket_ends_cleanly(void *check)
{
    static char piece[1000];
    struct tls_pair pair;
    int handles[2];
    ssize_t n;
    open_pair(&pair, false);
    skein_assert(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, handles) == 0);
    for (size_t i = 0; i < 2; i++)
        pair.ends[i] = skein_stream_from_socket(handles[i]);
    CHECK(check, skein_for_each(2, 2, shake_one_hand, &pair) == 0);
    int queued = 0, limit;
    skein_assert(!getsockopt(handles[1], SOL_SOCKET, SO_SNDBUF, &limit, &(socklen_t){sizeof(int)}));
    while (queued < limit &&
           CHECK(check, skein_stream_write(pair.ends[1], piece, sizeof(piece), SKEIN_NEVER) == 0))
        skein_assert(ioctl(handles[1], TIOCOUTQ, &queued) == 0);
    skein_stream_close(pair.ends[1]);
    pair.ends[1] = NULL;
    while ((n = skein_stream_read(pair.ends[0], piece, sizeof(piece), net_test_soon())) > 0)
        continue;
    CHECK(check, n == 0);
    tls_pair_close(&pair);
    return 0;
}

static int
prepare_both_ends(void *arg, struct skein_stream **stream, struct skein_target_id target,
                  uint64_t deadline_ns)
{
    struct pooled *pooled = arg;
    struct skein_stream **ends = pooled->pair.ends;
    skein_stream_close(ends[1]);
    ends[0] = *stream;
    ends[1] = skein_stream_from_socket(skein_socket_accept(pooled->listener, NULL, deadline_ns));
    int rc = skein_for_each(2, 2, shake_one_hand, &pooled->pair);
    *stream = ends[0];
    ends[0] = NULL;
    return rc;
}

/* Bytes that TLS has taken from the socket must not reach the connection's next user. */
static int
pools_see_buffered_bytes(void *check)
{
    static const char *const replies[] = {"a", "b!", "c"};
    struct skein_pool_options options = SKEIN_POOL_OPTIONS_INIT;
    struct pooled pooled = {.listener = skein_net_listen(&net_test_loopback, NULL)};
    struct skein_endpoint at;
    struct skein_pool *pool;
    struct skein_pool_stats stats;
    open_pair(&pooled.pair, false);
    options.prepare = prepare_both_ends;
    options.arg = &pooled;
    options.trust_ns = 0;
    skein_assert(skein_net_local(pooled.listener, &at) == 0);
    skein_assert(skein_pool_open_why(&pool, &options, NULL) == 0);
    CHECK(check, skein_pool_add(pool, (struct skein_target_id){0}, &at, 1) == 0);
    for (size_t i = 0; i < BASE_COUNT_OF(replies); i++) {
        struct skein_pool_conn conn;
        char byte = 0;
        if (!CHECK(check, skein_pool_acquire(pool, NULL, &conn, SKEIN_NEVER) == 0))
            break;
        CHECK(check, skein_stream_write(pooled.pair.ends[1], replies[i], strlen(replies[i]),
                                        SKEIN_NEVER) == 0);
        CHECK(check, skein_stream_read(conn.stream, &byte, 1, net_test_soon()) == 1);
        CHECK(check, byte == replies[i][0]);
        skein_pool_release(pool, &conn, SKEIN_OUTCOME_OK);
    }
    skein_pool_stats_read(pool, &stats);
    CHECK(check, stats.reused_count == 1 && stats.dead_count == 1);
    skein_pool_close(pool);
    tls_pair_close(&pooled.pair);
    return skein_close(pooled.listener);
}

struct late_reader {
    struct skein_stream *stream;
    size_t count;
    ssize_t last_result;
};

/* A Skein server sends its session tickets with its first write. */
static void
read_late(void *arg)
{
    struct late_reader *reader = arg;
    char data[4096];
    (void)!skein_stream_write(reader->stream, "hello", 5, SKEIN_NEVER);
    while ((reader->last_result =
                skein_stream_read(reader->stream, data, sizeof(data), net_test_soon())) > 0)
        reader->count += (size_t)reader->last_result;
    (void)!skein_stream_shutdown(reader->stream, net_test_soon());
}

static void
await_complaint(void *stream)
{
    char byte;
    (void)!skein_stream_read(stream, &byte, 1, SKEIN_NEVER);
}

enum uploader { ONLY_WRITES, POLLS, WATCHES, UPLOADER_COUNT };

/* The server's records arrive only once the client is closing, while most of its data is unsent. */
static void
upload_and_close(void *check, enum uploader uploader)
{
    enum { BYTES = 150000 };
    static const char data[BYTES];
    struct tls_pair pair;
    struct skein_scope scope;
    open_pair(&pair, false);
    pair.over_tcp = true;
    skein_scope_init(&scope);
    if (CHECK(check, tls_pair_connect(&pair))) {
        struct late_reader reader = {.stream = pair.ends[1]};
        CHECK(check, skein_net_set(skein_stream_socket(pair.ends[0]),
                                   SKEIN_SOCKET_SEND_BUFFER_BYTES, 2 * BYTES) == 0);
        struct skein_scope watch;
        skein_scope_init(&watch);
        if (uploader == WATCHES)
            CHECK(check, skein_spawn(&watch, "watcher", await_complaint, pair.ends[0],
                                     SKEIN_STACK_LARGE) == 0);
        skein_yield();
        CHECK(check, skein_stream_write(pair.ends[0], data, BYTES, net_test_soon()) == 0);
        skein_scope_cancel(&watch);
        skein_scope_join(&watch);
        char byte;
        if (uploader == POLLS)
            CHECK(check, skein_stream_read(pair.ends[0], &byte, 1, 0) == -SKEIN_ETIMEDOUT);
        CHECK(check, skein_spawn(&scope, "reader", read_late, &reader, SKEIN_STACK_LARGE) == 0);
        skein_stream_close(pair.ends[0]);
        pair.ends[0] = NULL;
        skein_scope_join(&scope);
        CHECK(check, reader.count == BYTES && reader.last_result == 0);
    }
    tls_pair_close(&pair);
}

static int
a_client_that_only_writes_loses_nothing(void *check)
{
    for (enum uploader uploader = 0; uploader < UPLOADER_COUNT; uploader++)
        upload_and_close(check, uploader);
    return 0;
}

static void
notice_loss(void *is_reported, const char *line, uint64_t line_bytes)
{
    static const char field[] = "undelivered_bytes=";
    *(bool *)is_reported |= memmem(line, line_bytes, field, sizeof field - 1) != NULL;
}

static int
a_close_that_gives_up_on_its_server_says_so(void *check)
{
    static const char data[1 << 16];
    bool is_reported = false;
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    sink.owner = &is_reported;
    sink.write = notice_loss;
    struct skein_log_sink *outer = skein_log_set_sink(&sink);
    struct tls_pair pair;
    open_pair(&pair, false);
    pair.over_tcp = true;
    if (CHECK(check, tls_pair_connect(&pair))) {
        /* The server never reads, and its kernel takes less than the client's. */
        CHECK(check, skein_net_set(skein_stream_socket(pair.ends[1]),
                                   SKEIN_SOCKET_RECV_BUFFER_BYTES, 4096) == 0);
        CHECK(check, skein_net_set(skein_stream_socket(pair.ends[0]),
                                   SKEIN_SOCKET_SEND_BUFFER_BYTES, 5 * sizeof data) == 0);
        for (int i = 0; i < 3; i++)
            CHECK(check, skein_stream_write(pair.ends[0], data, sizeof data, net_test_soon()) == 0);
        skein_stream_close(pair.ends[0]);
        pair.ends[0] = NULL;
        CHECK(check, is_reported);
    }
    tls_pair_close(&pair);
    skein_log_set_sink(outer);
    return 0;
}

static int (*cases[])(void *) = {contract,
                                 vectors,
                                 tampering,
                                 bad_clients,
                                 stalled_clients,
                                 handshakes_take_turns,
                                 prompt_clients_are_not_dropped,
                                 full_unix_socket_ends_cleanly,
                                 a_client_that_only_writes_loses_nothing,
                                 a_close_that_gives_up_on_its_server_says_so,
                                 pools_see_buffered_bytes};

static void
every_case(void **state)
{
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++)
        net_test_run(cases[i]);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_case)};
    tls_fixture_init(&fixture);
    int failed_count = cmocka_run_group_tests_name("TLS streams", tests, NULL, NULL);
    tls_fixture_deinit(&fixture);
    return failed_count;
}
