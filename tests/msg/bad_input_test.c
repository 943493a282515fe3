/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bad input gets an error and a count, and other peers are unharmed. The bad peers are plain
 * sockets. With the argument "large", it runs the cases of 10,000 peers and a million messages.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <malloc.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "msg/codec/compress.h"
#include "skein/msg_thread.h"
#include "tests/support/net_fixture.h"

#define WAIT_MS 60000
#define BYTES(literal) literal, sizeof(literal) - 1
#define ZEROS_16 "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"
#define SP_REQ "\0SP\0\0\x30\0\0"
#define ZMTP_REQ                                                  \
    "\xff\0\0\0\0\0\0\0\1\x7f\3\1NULL" ZEROS_16 ZEROS_16 ZEROS_16 \
    "\4\x19\5READY\13Socket-Type\0\0\0\3REQ"

/* Wait until the server's statistics, `stats`, meet a condition. */
#define AWAIT(f, condition)                                             \
    for (int tries = 0;; tries++, usleep(1000)) {                       \
        struct skein_msg_stats stats;                                   \
        assert_int_equal(skein_msgt_stats_read((f).server, &stats), 0); \
        if (condition)                                                  \
            break;                                                      \
        assert_true(tries < WAIT_MS && #condition);                     \
    }

/* A server, and a good peer that is connected to it throughout. */
struct fixture {
    struct skein_msgt *server, *good;
    char url[SKEIN_MSG_URL_BYTES];
};

static struct fixture
fixture_open(enum skein_msg_pattern server, enum skein_msg_pattern good,
             struct skein_msg_options options)
{
    struct fixture f;
    assert_int_equal(skein_msgt_open(&f.server, server, &options, NULL), 0);
    assert_int_equal(skein_msgt_open(&f.good, good, NULL, NULL), 0);
    assert_int_equal(skein_msgt_set(f.server, SKEIN_MSG_IPC_MODE, 660, NULL), -SKEIN_EINVALID);
    int endpoint = skein_msgt_listen(f.server, "tcp://127.0.0.1:0", NULL, NULL);
    assert_int_equal(skein_msgt_endpoint_url(f.server, endpoint, f.url), 0);
    assert_true(skein_msgt_connect(f.good, f.url, NULL, NULL) >= 0);
    assert_int_equal(skein_msgt_wait_peers(f.server, 1, WAIT_MS), 0);
    return f;
}

static void
fixture_close(struct fixture f)
{
    struct skein_msg_close_report report;
    skein_msgt_shutdown(f.good, 0, &report);
    assert_int_equal(report.stats.reconnect_count, 0);
    skein_msgt_shutdown(f.server, 0, NULL);
    skein_msgt_close(f.good);
    skein_msgt_close(f.server);
}

static void
serve_one(struct fixture f, const char *expected)
{
    struct skein_msg *request, reply = skein_msg_of("reply", 5);
    assert_int_equal(skein_msgt_recv(f.server, &request, WAIT_MS), 0);
    assert_true(skein_bytes_equal(request->body, skein_bytes_static(expected, strlen(expected))));
    assert_int_equal(skein_msgt_reply(f.server, request, &reply, WAIT_MS), 0);
    skein_msgt_release(request);
}

static void
good_peer_is_served(struct fixture f)
{
    struct skein_msg request = skein_msg_of("good", 4), *reply;
    request.deadline_ns = SKEIN_NEVER;
    assert_int_equal(skein_msgt_send(f.good, &request, WAIT_MS), 0);
    serve_one(f, "good");
    assert_int_equal(skein_msgt_recv(f.good, &reply, WAIT_MS), 0);
    assert_int_equal(reply->status, 0);
    skein_msgt_release(reply);
}

static int
raw_connect(struct fixture f)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons((uint16_t)atoi(strrchr(f.url, ':') + 1)),
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){WAIT_MS / 1000},
               sizeof(struct timeval));
    return connect(fd, (struct sockaddr *)&address, sizeof(address)) == 0 ? fd : -1;
}

static void
raw_send(int fd, const void *data, size_t count)
{
    assert_int_equal(send(fd, data, count, MSG_NOSIGNAL), count);
}

/* Read until the bytes end with @ending or, if that is NULL, until the server closes. */
static void
raw_expect(int fd, const char *ending)
{
    char bytes[1024];
    size_t count = 0, wanted = ending ? strlen(ending) : 0;
    while (!ending || count < wanted || memcmp(bytes + count - wanted, ending, wanted) != 0) {
        ssize_t n = recv(fd, bytes + count, sizeof(bytes) - count, 0);
        if (n < 0 && errno == EINTR)
            continue;
        if (!ending && (n == 0 || (n < 0 && errno == ECONNRESET)))
            break;
        assert_true(n > 0);
        count += (size_t)n;
    }
    close(fd);
}

struct sample {
    const char *bytes;
    size_t count;
};

static void
frames_split_at_every_byte(void **state)
{
    static const struct sample samples[] = {
        {BYTES("\2\0\0\0\0\7\0\0\0\5split")},
        {BYTES(SP_REQ "\0\0\0\0\0\0\0\11\x80\0\0\1split")},
        {BYTES(ZMTP_REQ "\1\0\2\0\0\0\0\0\0\0\5split")},
    };
    struct fixture f = fixture_open(SKEIN_MSG_REP, SKEIN_MSG_REQ, (struct skein_msg_options){0});
    for (const struct sample *s = samples; s < samples + BASE_COUNT_OF(samples); s++) {
        /* A cut of 0 sends the bytes one by one. The good peer's request separates the pieces. */
        for (size_t cut = 0; cut < s->count; cut++) {
            int fd = raw_connect(f);
            size_t at = 0;
            for (size_t end = cut ? cut : 1; end < (cut ? cut + 1 : s->count); at = end++) {
                raw_send(fd, s->bytes + at, end - at);
                good_peer_is_served(f);
            }
            raw_send(fd, s->bytes + at, s->count - at);
            serve_one(f, "split");
            raw_expect(fd, "reply");
        }
    }
    AWAIT(f, stats.protocol_error_count + stats.handshake_failure_count == 0);
    fixture_close(f);
}

static void
huge_lengths_and_nonsense(void **state)
{
    static const struct sample samples[] = {
        {BYTES("\2\0\0\0\0\1\xff\xff\xff\xff")},
        {BYTES(SP_REQ "\0\0\0\1\0\0\0\0")},
        {BYTES(SP_REQ "\xff\xff\xff\xff\xff\xff\xff\xff")},
        {BYTES(ZMTP_REQ "\2\0\0\0\1\0\0\0\0")},
        {BYTES(ZMTP_REQ "\1\0\3\xff\xff\xff\xff\xff\xff\xff\xff")},
        {BYTES(ZMTP_REQ "\6\0\0\0\1\0\0\0\0")},
        {BYTES("GET / HTTP/1.1\r\nHost: x\r\n\r\n")},
    };
    struct fixture f = fixture_open(SKEIN_MSG_REP, SKEIN_MSG_REQ, (struct skein_msg_options){0});
    for (size_t i = 0; i < BASE_COUNT_OF(samples); i++) {
        int fd = raw_connect(f);
        raw_send(fd, samples[i].bytes, samples[i].count);
        raw_expect(fd, NULL);
        AWAIT(f, stats.protocol_error_count == i + 1);
        char why[SKEIN_WHY_BYTES_MAX];
        assert_non_null(strstr(skein_msgt_last_error(f.server, why), "127.0.0.1"));
        good_peer_is_served(f);
    }
    fixture_close(f);
}

static void
decompression_bombs(void **state)
{
    static char zeros[8 << 20];
    struct fixture f = fixture_open(SKEIN_MSG_REP, SKEIN_MSG_REQ,
                                    (struct skein_msg_options){.message_bytes_max = 1 << 20});
    int fd = raw_connect(f);
    for (uint8_t kind = COMPRESS_GZIP; kind <= (uint8_t)COMPRESS_LZ4; kind++) {
        struct skein_bytes bomb;
        assert_int_equal(compress_encode(kind, 0, zeros, sizeof(zeros), &bomb), 0);
        raw_send(fd, (uint8_t[]){2, kind, 0, 0, 0, kind}, 6);
        raw_send(fd, &(uint32_t){htonl((uint32_t)bomb.count)}, 4);
        raw_send(fd, bomb.data, bomb.count);
        skein_bytes_unref(&bomb);
        AWAIT(f, stats.traffic.drop_counts[SKEIN_MSG_DROP_TOO_BIG] == kind);
        good_peer_is_served(f);
    }
    raw_send(fd, BYTES("\2\1\0\0\0\5\0\0\0\3bad"
                       "\2\x9\0\0\0\6\0\0\0\3bad"
                       "\2\0\0\0\0\7\0\0\0\4fine"));
    serve_one(f, "fine");
    raw_expect(fd, "reply");
    AWAIT(f, stats.traffic.drop_counts[SKEIN_MSG_DROP_MALFORMED] == 2);
    fixture_close(f);
}

/* Under a sanitizer this is 0, and the checks on it hold trivially. */
static size_t
allocated_bytes(void)
{
    struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}

/* A child holds the peers' ends, so that each process needs only @count descriptors. */
static pid_t
connect_silently(struct fixture f, int count)
{
    pid_t child = fork();
    if (child == 0) {
        for (int i = 0; i < count; i++)
            raw_connect(f);
        sleep(WAIT_MS / 1000);
        _exit(0);
    }
    assert_true(child > 0);
    return child;
}

static void
ten_thousand_silent_peers(void **state)
{
    const int count = 10000;
    struct rlimit limit;
    getrlimit(RLIMIT_NOFILE, &limit);
    limit.rlim_cur = limit.rlim_max;
    if (limit.rlim_max < (rlim_t)count + 200 || setrlimit(RLIMIT_NOFILE, &limit) < 0)
        skip();
    struct fixture f = fixture_open(SKEIN_MSG_REP, SKEIN_MSG_REQ, (struct skein_msg_options){0});
    size_t before = allocated_bytes();
    pid_t child = connect_silently(f, count);
    AWAIT(f, stats.handshake_count + stats.handshake_failure_count == (uint64_t)count);
    assert_true(allocated_bytes() <= before + (size_t)count * 16384);
    assert_true(skein_msgt_connect(f.good, f.url, NULL, NULL) >= 0);
    assert_int_equal(skein_msgt_wait_peers(f.server, 2, WAIT_MS), 0);
    good_peer_is_served(f);
    AWAIT(f, stats.handshake_failure_count == (uint64_t)count && stats.handshake_count == 0);
    good_peer_is_served(f);
    kill(child, SIGKILL);
    waitpid(child, NULL, 0);
    fixture_close(f);
}

static void
subscriber_never_reads(uint32_t count)
{
    enum { ROUND = 1000, BUDGET = 1 << 20 };
    struct fixture f = fixture_open(SKEIN_MSG_PUB, SKEIN_MSG_SUB,
                                    (struct skein_msg_options){.peer_send_bytes_max = BUDGET});
    int fd = raw_connect(f);
    raw_send(fd, BYTES("\3\0\0\11MSG.SUB.t" ZEROS_16));
    assert_int_equal(skein_msgt_subscribe(f.good, "t", 1), 0);
    assert_int_equal(skein_msgt_wait_subscribers(f.server, "t", 1, 2, WAIT_MS), 0);
    size_t before = allocated_bytes();
    for (uint32_t body[64] = {0}, next = 0; next < count;) {
        for (int i = 0; i < ROUND; i++, body[0]++)
            assert_int_equal(skein_msgt_publish(f.server, "t", body, sizeof(body), WAIT_MS), 0);
        for (struct skein_msg *message; next < body[0]; next++) {
            assert_int_equal(skein_msgt_recv(f.good, &message, WAIT_MS), 0);
            assert_memory_equal(message->body.data, &next, sizeof(next));
            skein_msgt_release(message);
        }
    }
    assert_true(allocated_bytes() <= before + (size_t)8 * BUDGET);
    AWAIT(f, stats.traffic.sent_count == 2 * (uint64_t)count &&
                 stats.traffic.send_queue_bytes <= BUDGET + 1024 &&
                 stats.traffic.drop_counts[SKEIN_MSG_DROP_OLDEST] > count / 4);
    fixture_close(f);
    close(fd);
}

static void
a_subscriber_never_reads(void **state)
{
    subscriber_never_reads(50000);
}

static void
a_subscriber_never_reads_a_million(void **state)
{
    subscriber_never_reads(1000000);
}

int
main(int argc, char **argv)
{
    const struct CMUnitTest quick[] = {
        cmocka_unit_test(frames_split_at_every_byte), cmocka_unit_test(huge_lengths_and_nonsense),
        cmocka_unit_test(decompression_bombs), cmocka_unit_test(a_subscriber_never_reads)};
    const struct CMUnitTest large[] = {cmocka_unit_test(ten_thousand_silent_peers),
                                       cmocka_unit_test(a_subscriber_never_reads_a_million)};
    if (argc > 1 && strcmp(argv[1], "large") == 0)
        return cmocka_run_group_tests(large, NULL, NULL);
    return cmocka_run_group_tests(quick, NULL, NULL);
}
