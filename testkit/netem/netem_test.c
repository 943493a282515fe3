/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a link does what its rule says, in virtual time, and real sockets work through hosts and
 * the proxy. bench/kit measures the accuracy with ping and iperf3. */
#include <arpa/inet.h>
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "testkit/netem/netem.h"
#include "testkit/system.h"
#include "testkit/tests.h"

static const char *const names[] = {"a.1", "a.2", "b"};
static char why[WHY_BYTES];

static void
apply(struct skein_netem *netem, const char *rule)
{
    if (skein_netem_apply(netem, rule, why) < 0)
        fail_msg("%s: %s", rule, why);
}

static void
test_rules(void **state)
{
    static const char *const bad[] = {
        "",          "a:b",           "a b delay=1ms", "a:c delay=1ms", "b:b delay=1ms",
        "a:b lag=1", "a:b delay=20",  "a:b delay=61s", "a:b delay=-1s", "a:b delay=1ms loss=101%",
        "a:b loss",  "a:b loss=nan%", "a:b rate=1bit", "a:b rate=10mb", "a:b partition=maybe"};
    struct skein_netem *netem;
    assert_int_equal(netem_new(&netem, (const char *[]){"a", "a"}, 2, 1, why), -SKEIN_EINVALID);
    assert_int_equal(netem_new(&netem, (const char *[]){"a:b"}, 1, 1, why), -SKEIN_EINVALID);
    assert_int_equal(netem_new(&netem, names, 3, 1, why), 0);
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        assert_int_equal(skein_netem_apply(netem, bad[i], why), -SKEIN_EINVALID);
    assert_true(netem->links[0][2].settings.delay_ns == 0);
    apply(netem, " a:b Delay=1.5MS, rate=2Mbit,\r\n");
    apply(netem, "b:a.2 one-way clear partition=on");
    assert_true(netem->links[1][2].settings.delay_ns == 1.5e6);
    assert_true(netem->links[2][0].settings.bits_per_s == 2e6);
    assert_true(netem->links[0][1].settings.delay_ns == 0);
    assert_true(netem->links[2][1].settings.delay_ns == 0);
    assert_true(netem->links[2][1].settings.partition > netem->links[1][2].settings.partition);
    skein_netem_close(netem);
}

struct outcome {
    struct skein_netem_stats stats;
    uint64_t delay_ns_min, delay_ns_max, last_ns, overtaken_count, hash;
};

/* 10,000 packets of 1,250 bytes, one each millisecond: 10 Mbit/s. */
static struct outcome
send_through(const char *rule, uint64_t seed)
{
    struct outcome out = {.delay_ns_min = UINT64_MAX};
    struct skein_netem *netem;
    static const char data[1250];
    uint64_t highest = 0;
    assert_int_equal(netem_new(&netem, names, 3, seed, why), 0);
    apply(netem, rule);
    for (uint64_t i = 0; i <= 10000; i++) {
        uint64_t now_ns = i < 10000 ? i * MS_NS : UINT64_MAX;
        if (i < 10000)
            netem_send(&netem->queue, &netem->links[0][2], i, data, sizeof(data), now_ns);
        for (struct netem_packet *p; (p = netem_take_due(&netem->queue, now_ns));) {
            uint64_t ns = p->due_ns - p->to * MS_NS;
            out.delay_ns_min = ns < out.delay_ns_min ? ns : out.delay_ns_min;
            out.delay_ns_max = ns > out.delay_ns_max ? ns : out.delay_ns_max;
            out.overtaken_count += p->to < highest;
            highest = p->to > highest ? p->to : highest;
            out.hash = out.hash * 31 + (out.last_ns = p->due_ns);
            netem_packet_free(p, true);
        }
    }
    assert_int_equal(skein_netem_stats_read(netem, "a.1", "b", &out.stats), 0);
    skein_netem_close(netem);
    return out;
}

static void
test_link(void **state)
{
    struct outcome o = send_through("a:b delay=20ms jitter=2ms", 1);
    assert_in_range(o.delay_ns_min, 18000000, 18100000);
    assert_in_range(o.delay_ns_max, 21900000, 22000000);
    assert_int_equal(o.overtaken_count, 0);

    o = send_through("a:b rate=5mbit queue=50ms", 1);
    assert_in_range(o.stats.delivered_count, 5000, 5030);
    assert_int_equal(o.stats.delivered_count + o.stats.overflow_count, 10000);
    assert_int_equal(o.delay_ns_max, 52 * MS_NS);

    const char *rule = "a:b delay=5ms loss=10% duplicate=10% reorder=10%";
    o = send_through(rule, 1);
    assert_in_range(o.stats.lost_count, 900, 1100);
    assert_in_range(o.stats.duplicated_count, 810, 990);
    assert_in_range(o.overtaken_count, 890, 1090);
    assert_int_equal(o.stats.delivered_count,
                     10000 - o.stats.lost_count + o.stats.duplicated_count);
    assert_int_equal(o.hash, send_through(rule, 1).hash);
    assert_int_not_equal(o.hash, send_through(rule, 2).hash);
    assert_int_equal(send_through("all:b partition=on", 1).stats.partitioned_count, 10000);
}

static int
bound_socket(int type, const char *ip, struct sockaddr_in *out_addr)
{
    int fd = socket(AF_INET, type, 0);
    *out_addr = (struct sockaddr_in){AF_INET, 0, {inet_addr(ip)}};
    assert_int_equal(bind(fd, (struct sockaddr *)out_addr, sizeof(*out_addr)), 0);
    getsockname(fd, (struct sockaddr *)out_addr, &(socklen_t){sizeof(*out_addr)});
    return fd;
}

/* @out_fds: a server's socket, and a client's that is connected to it through the proxy. */
static struct skein_netem *
open_proxy(int type, int out_fds[2])
{
    struct sockaddr_in in;
    struct skein_addr addr = {{[10] = 0xff, 0xff, 127, 0, 0, 1}};
    struct skein_netem_proxy_options options = {addr, addr, type == SOCK_DGRAM};
    struct skein_netem *netem;
    out_fds[0] = bound_socket(type, "127.0.0.1", &in);
    listen(out_fds[0], 1);
    options.server.port = ntohs(in.sin_port);
    assert_int_equal(skein_netem_open_proxy(&netem, &options, &addr, why), 0);
    in.sin_port = htons(addr.port);
    out_fds[1] = socket(AF_INET, type, 0);
    assert_int_equal(connect(out_fds[1], (struct sockaddr *)&in, sizeof(in)), 0);
    return netem;
}

/* Closes all three. */
static void
check_datagrams(struct skein_netem *netem, int server, int client)
{
    struct sockaddr_in from;
    struct skein_netem_stats stats = {0};
    char byte;
    apply(netem, "client:server partition=on");
    assert_int_equal(send(client, "1", 1, 0), 1);
    while (stats.partitioned_count == 0 && system_sleep(MS_NS) == 0)
        assert_int_equal(skein_netem_stats_read(netem, "client", "server", &stats), 0);
    apply(netem, "all:all clear");
    apply(netem, "server:client one-way duplicate=100% delay=5ms");
    assert_int_equal(send(client, "2", 1, 0), 1);
    recvfrom(server, &byte, 1, 0, (struct sockaddr *)&from, &(socklen_t){sizeof(from)});
    assert_int_equal(byte, '2');
    sendto(server, "3", 1, 0, (struct sockaddr *)&from, sizeof(from));
    for (int copy = 0; copy < 2; copy++)
        assert_true(recv(client, &byte, 1, 0) == 1 && byte == '3');
    close(server);
    close(client);
    skein_netem_close(netem);
}

static void
test_udp_proxy(void **state)
{
    int fds[2];
    struct skein_netem *netem = open_proxy(SOCK_DGRAM, fds);
    check_datagrams(netem, fds[0], fds[1]);
}

static void
test_hosts(void **state)
{
    struct skein_netem_options options = {(const char *[]){"client", "server"}, 2};
    struct skein_netem *netem;
    struct sockaddr_in to, from;
    if (skein_netem_open(&netem, &options, why) < 0) {
        assert_non_null(strstr(why, "they need root"));
        skip();
    }
    assert_int_equal(skein_netem_enter(netem, "server"), 0);
    int server = bound_socket(SOCK_DGRAM, skein_netem_address(netem, "server"), &to);
    assert_int_equal(skein_netem_enter(netem, "client"), 0);
    int client = bound_socket(SOCK_DGRAM, "10.77.0.1", &from);
    assert_int_equal(connect(client, (struct sockaddr *)&to, sizeof(to)), 0);
    assert_int_equal(skein_netem_enter(netem, NULL), 0);
    check_datagrams(netem, server, client);
}

static uint8_t stream[12 << 20];

static void *
send_stream(void *fd)
{
    send(*(int *)fd, stream, sizeof(stream), MSG_NOSIGNAL);
    shutdown(*(int *)fd, SHUT_WR);
    return NULL;
}

/* More than the proxy buffers, through a partition and a half-close. */
static void
test_tcp_proxy(void **state)
{
    static uint8_t received[sizeof(stream) + 1];
    struct prng prng;
    pthread_t sender;
    int fds[2];
    struct skein_netem *netem = open_proxy(SOCK_STREAM, fds);
    int server = accept(fds[0], NULL, NULL);
    prng_init(&prng, 1);
    prng_fill(&prng, stream, sizeof(stream));
    apply(netem, "client:server partition=on delay=2ms jitter=2ms duplicate=50% reorder=50%");
    pthread_create(&sender, NULL, send_stream, &fds[1]);
    assert_int_equal(poll(&(struct pollfd){server, POLLIN}, 1, 30), 0);
    apply(netem, "client:server partition=off");
    system_sleep(50 * MS_NS);
    assert_int_equal(recv(server, received, sizeof(received), MSG_WAITALL), sizeof(stream));
    assert_int_equal(memcmp(received, stream, sizeof(stream)), 0);
    pthread_join(sender, NULL);
    apply(netem, "server:client rate=1mbit");
    assert_int_equal(send(server, stream, 3000, 0), 3000);
    close(server);
    assert_int_equal(recv(fds[1], received, sizeof(received), MSG_WAITALL), 3000);
    close(fds[0]);
    close(fds[1]);
    skein_netem_close(netem);
}

/* The proxy learns of the reset from a read, or with @client_writes from a write. */
static void
check_reply_precedes_reset(bool client_writes)
{
    char reply[8];
    int fds[2];
    struct skein_netem *netem = open_proxy(SOCK_STREAM, fds);
    int server = accept(fds[0], NULL, NULL);
    apply(netem, "server:client one-way delay=100ms");
    assert_int_equal(send(server, "bye", 3, 0), 3);
    setsockopt(server, SOL_SOCKET, SO_LINGER, &(struct linger){!client_writes, 0},
               sizeof(struct linger));
    close(server);
    while (client_writes && send(fds[1], "x", 1, MSG_NOSIGNAL) == 1)
        system_sleep(MS_NS);
    assert_int_equal(recv(fds[1], reply, sizeof(reply), 0), 3);
    if (!client_writes)
        assert_true(recv(fds[1], reply, sizeof(reply), 0) < 0 && errno == ECONNRESET);
    close(fds[0]);
    close(fds[1]);
    skein_netem_close(netem);
}

static void
test_reply_precedes_reset(void **state)
{
    check_reply_precedes_reset(false);
    check_reply_precedes_reset(true);
}

int
netem_tests(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_rules),     cmocka_unit_test(test_link),
        cmocka_unit_test(test_udp_proxy), cmocka_unit_test(test_hosts),
        cmocka_unit_test(test_tcp_proxy), cmocka_unit_test(test_reply_precedes_reset)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
