/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the meter adapts its threshold and finds only persistent trouble, and on the kernel's
 * sockets pings are answered while the shard is blocked. The times of whole clusters are checked by
 * silence.txt and sickness.txt in tests/scenario/replica/peer.
 */
#include <errno.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>
#include <cmocka.h>

#include "base/units.h"
#include "core/io/echo.h"
#include "replica/link/pulse_internal.h"
#include "skein/shard.h"
#include "tests/support/kernel_backend.h"
#include "tests/support/ports.h"

#define TIMEOUT_NS (500 * MS_NS)

static uint64_t now_ns = SECOND_NS;

/* **Returns** whether the peer is unreliable after a pause and a ping with that delay. */
static bool
ping(struct pulse_meter *meter, uint64_t pause_ms, uint64_t delay_ms, uint64_t round_trip_ms)
{
    now_ns += pause_ms * MS_NS;
    for (uint64_t ms = 20; ms <= delay_ms; ms += 20)
        pulse_meter_on_wait(meter, ms * MS_NS, now_ns + ms * MS_NS);
    now_ns += delay_ms * MS_NS;
    pulse_meter_on_answer(meter, delay_ms * MS_NS, round_trip_ms * MS_NS, now_ns);
    return now_ns < pulse_meter_unreliable_until_ns(meter);
}

static void
test_threshold(void **state)
{
    struct pulse_meter meter = {.timeout_ns = TIMEOUT_NS};
    ping(&meter, 0, 3000, 1);
    assert_int_equal(pulse_meter_threshold_ns(&meter, now_ns), 100 * MS_NS);
    ping(&meter, 0, 60, 1);
    assert_int_equal(pulse_meter_threshold_ns(&meter, now_ns), 240 * MS_NS);
    ping(&meter, 0, 400, 1);
    ping(&meter, 299000, 1, 1);
    assert_int_equal(pulse_meter_threshold_ns(&meter, now_ns), SECOND_NS);
    ping(&meter, 301000, 1, 1);
    assert_int_equal(pulse_meter_threshold_ns(&meter, now_ns), 100 * MS_NS);
}

static void
test_lone_delay(void **state)
{
    struct pulse_meter meter = {.timeout_ns = TIMEOUT_NS};
    ping(&meter, 0, 200, 1);
    assert_int_equal(pulse_meter_threshold_ns(&meter, now_ns), 800 * MS_NS);
    ping(&meter, 5000, 1, 1);
    assert_int_equal(pulse_meter_threshold_ns(&meter, now_ns), 100 * MS_NS);
    ping(&meter, 60000, 200, 1);
    ping(&meter, 299000, 1, 1);
    assert_int_equal(pulse_meter_threshold_ns(&meter, now_ns), 800 * MS_NS);
}

static void
test_unreliable(void **state)
{
    static const struct {
        uint64_t count, pause_ms, delay_ms, round_trip_ms;
        bool is_unreliable;
    } cases[] = {{2, 1000, 60000, 1, false},   /* two long outages */
                 {3, 4000, 3000, 1, true},     /* it keeps hanging */
                 {50, 120000, 3000, 1, false}, /* but rarely */
                 {10, 20, 300, 10, true},      /* starved */
                 {20, 1000, 210, 1, true},     /* retransmission timeouts */
                 {999, 10, 90, 10, false},     /* a CPU quota */
                 {999, 20, 300, 300, false}};  /* far away */
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct pulse_meter meter = {.timeout_ns = TIMEOUT_NS};
        bool was_unreliable = false;
        for (uint64_t n = 0; n < cases[i].count; n++)
            was_unreliable |=
                ping(&meter, cases[i].pause_ms, cases[i].delay_ms, cases[i].round_trip_ms);
        assert_int_equal(was_unreliable, cases[i].is_unreliable);
        assert_false(ping(&meter, 6000, 1, 1));
    }
}

static void
test_losses(void **state)
{
    struct pulse_meter meter = {.timeout_ns = TIMEOUT_NS};
    for (int i = 0; i < 1000; i++) {
        pulse_meter_on_loss(&meter, now_ns += 6 * SECOND_NS);
        assert_false(ping(&meter, 0, 21, 1));
    }
    for (int i = 0; i < 30; i++) {
        pulse_meter_on_loss(&meter, now_ns += SECOND_NS / 2);
        ping(&meter, 0, 21, 1);
    }
    assert_true(ping(&meter, 0, 1, 1));
}

/* **Returns** a blocking socket whose other end has been offered to @pulse. */
static int
offer(struct pulse *pulse, int listener, const char *hello, size_t count)
{
    struct skein_addr addr;
    skein_assert(skein_socket_local_addr(listener, &addr) == 0);
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_port = htons(addr.port),
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    skein_assert(fd >= 0 && connect(fd, (struct sockaddr *)&to, sizeof to) == 0);
    int handle = skein_socket_accept(listener, &addr, SKEIN_NEVER);
    skein_assert(handle >= 0);
    pulse_accept(pulse, handle, bytes_borrow(hello, count));
    return fd;
}

static void
expect_closed(int fd)
{
    uint8_t byte;
    skein_assert(skein_socket_recv(fd, &byte, 1, SKEIN_NEVER) <= 0);
    skein_close(fd);
}

/* This blocks the shard's thread. The kernel may interrupt that for the sake of io_uring. */
static char
read_byte(int fd)
{
    char byte = 0;
    ssize_t n;
    while ((n = read(fd, &byte, 1)) != 1)
        skein_assert(n < 0 && errno == EINTR);
    return byte;
}

static void
expect_echo(int fd)
{
    (void)read_byte(fd);
    skein_assert(write(fd, "p", 1) == 1 && read_byte(fd) == 'p');
}

static int
answer_pings(void *arg)
{
    static const char hello[] = "KIEGUEST\x80\2\0\1\0test", flood[1000] = "";
    const size_t count = sizeof hello - 1;
    struct skein_addr addr = {.ip = {[10] = 0xff, 0xff, 127, 0, 0, 1}};
    struct pulse *pulse = pulse_open(1, "test", TIMEOUT_NS);
    int listener = skein_socket_listen(&addr, 8), held = reserve_port(&addr.port);
    expect_closed(offer(NULL, listener, hello, count));
    expect_closed(offer(pulse, listener, hello, count)); /* node 2 has not been met */
    pulse_meet(pulse, 2, &addr);
    for (size_t part = 0; part < count; part++)
        expect_closed(offer(pulse, listener, hello, part));
    expect_closed(offer(pulse, listener, "KIEGUEST\x80\2\0\3\0test", count));
    expect_closed(offer(pulse, listener, "KIEGUEST\x80\2\0\1\0best", count));

    int first = offer(pulse, listener, hello, count);
    expect_echo(first);
    int second = offer(pulse, listener, hello, count);
    expect_echo(second);
    expect_closed(first);
    skein_assert(write(second, flood, sizeof flood) == sizeof flood);
    expect_closed(second);

    int last = offer(pulse, listener, hello, count);
    expect_echo(last);
    skein_assert(!pulse_has_heard_crash(pulse, 0));
    echo_send_alarm(last);
    (void)read_byte(last);
    skein_assert(pulse_has_heard_crash(pulse, 0));
    skein_assert(!pulse_is_silent(pulse, 2)); /* a refused connection is no silence */
    pulse_close(pulse);
    expect_closed(last);
    skein_close(listener);
    close(held);
    return 0;
}

static void
test_answers_beside_a_blocked_shard(void **state)
{
    struct skein_shard_options options = {.stacks = skein_stack_pool_open()};
    struct skein_shard *shard;
    assert_int_equal(kernel_backend_open(&options.backend, 1), 0);
    assert_int_equal(skein_shard_open(&shard, &options), 0);
    assert_int_equal(skein_shard_run(shard, answer_pings, NULL), 0);
    skein_shard_close(shard);
    skein_backend_close(options.backend);
    skein_stack_pool_close(options.stacks);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_threshold), cmocka_unit_test(test_lone_delay),
        cmocka_unit_test(test_unreliable), cmocka_unit_test(test_losses),
        cmocka_unit_test(test_answers_beside_a_blocked_shard)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
