/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a splice never waits, says what to wait for, and gives its pipe back. That streams arrive
 * whole is the conformance suite's, which would not see a splice that is always refused.
 */
#include "core/backend/splice.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include <setjmp.h> /* cmocka.h needs it and what stands above */

#include <cmocka.h>

struct fixture {
    int source[2], target[2]; /* [1]: the far ends */
    struct splice_pipes pipes;
    struct backend_passage passage;
    struct backend_op op;
};

static void
open_tcp_pair(int out_ends[2])
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t bytes = sizeof(at);
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&at, bytes), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&at, &bytes), 0);
    out_ends[1] = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(out_ends[1], (struct sockaddr *)&at, bytes), 0);
    out_ends[0] = accept(listener, NULL, NULL);
    assert_true(out_ends[0] >= 0);
    close(listener);
}

static void
setup(struct fixture *f)
{
    *f = (struct fixture){0};
    open_tcp_pair(f->source);
    open_tcp_pair(f->target);
    f->op = (struct backend_op){.kind = BACKEND_SPLICE,
                                .handle = f->target[0],
                                .source = f->source[0],
                                .bytes = UINT64_MAX,
                                .passage = &f->passage};
}

static void
teardown(struct fixture *f)
{
    for (int i = 0; i < 2; i++) {
        close(f->source[i]);
        close(f->target[i]);
    }
    splice_deinit(&f->pipes);
    assert_int_equal(f->pipes.idle_count, 0);
}

static void
says_what_to_wait_for(void **state)
{
    static char data[1 << 20];
    struct fixture f;
    size_t sent = 0, taken = 0;
    int64_t n;
    setup(&f);
    assert_int_equal(splice_now(&f.pipes, &f.op), -EAGAIN);
    assert_int_equal(f.passage.held_bytes, 0);
    assert_int_equal(f.pipes.idle_count, 1);
    do { /* until the target takes nothing: its far end does not read */
        ssize_t put = send(f.source[1], data, sizeof(data), MSG_DONTWAIT);
        sent += put > 0 ? (size_t)put : 0;
        n = splice_now(&f.pipes, &f.op);
        assert_true(n > 0 || n == -EAGAIN);
        taken += n > 0 ? (size_t)n : 0;
    } while (n > 0 || f.passage.held_bytes == 0);
    assert_int_equal(fcntl(f.target[0], F_GETFL) & O_NONBLOCK, 0);
    shutdown(f.source[1], SHUT_WR);
    size_t read_count = 0;
    do {
        ssize_t got = recv(f.target[1], data, sizeof(data), MSG_DONTWAIT);
        read_count += got > 0 ? (size_t)got : 0;
        n = splice_now(&f.pipes, &f.op);
        taken += n > 0 ? (size_t)n : 0;
    } while (n != 0);
    assert_int_equal(taken, sent);
    assert_int_equal(f.pipes.idle_count, 1);
    shutdown(f.target[0], SHUT_WR);
    for (ssize_t got; (got = recv(f.target[1], data, sizeof(data), 0)) > 0;)
        read_count += (size_t)got;
    assert_int_equal(read_count, sent);
    teardown(&f);
}

/* The backlog is as long as the sockets allow, which is usually several times a pipe's size. */
static void
a_backlog_passes_in_order_and_up_to_the_count(void **state)
{
    static unsigned char data[3 << 20], arrived[sizeof(data)];
    const size_t wanted = sizeof(data) - 1000;
    struct fixture f;
    size_t sent = 0, given = 0, read_count = 0;
    setup(&f);
    (void)setsockopt(f.source[0], SOL_SOCKET, SO_RCVBUF, &(int){1 << 20}, sizeof(int));
    for (size_t i = 0; i < sizeof(data); i++)
        data[i] = (unsigned char)(i % 251);
    while (read_count < wanted) {
        ssize_t put = send(f.source[1], data + sent, sizeof(data) - sent, MSG_DONTWAIT);
        sent += put > 0 ? (size_t)put : 0;
        f.op.bytes = wanted - given;
        int64_t n = given < wanted ? splice_now(&f.pipes, &f.op) : -EAGAIN;
        assert_true(n > 0 || n == -EAGAIN);
        given += n > 0 ? (size_t)n : 0;
        assert_true(given + f.passage.held_bytes <= wanted);
        assert_true(f.passage.held_bytes <= SPLICE_HELD_BYTES_MAX);
        ssize_t got = recv(f.target[1], arrived + read_count, wanted - read_count, MSG_DONTWAIT);
        read_count += got > 0 ? (size_t)got : 0;
    }
    assert_int_equal(given, wanted);
    assert_memory_equal(arrived, data, wanted);
    teardown(&f);
}

static void
urgent_data_is_not_the_end(void **state)
{
    struct fixture f;
    char byte;
    setup(&f);
    assert_int_equal(send(f.source[1], "!", 1, MSG_OOB), 1);
    assert_int_equal(send(f.source[1], "ab", 2, 0), 2);
    while (recv(f.source[0], &byte, 1, MSG_PEEK) != 1)
        ;
    int64_t n = splice_now(&f.pipes, &f.op);
    assert_true(n == -EOPNOTSUPP || n > 0);
    assert_int_equal(f.passage.held_bytes, 0);
    teardown(&f);
}

static void
a_far_end_that_is_gone(void **state)
{
    struct fixture f;
    int64_t n;
    setup(&f);
    close(f.target[1]);
    f.target[1] = -1;
    do {
        assert_int_equal(send(f.source[1], "x", 1, 0), 1);
        while ((n = splice_now(&f.pipes, &f.op)) == -EAGAIN)
            ;
    } while (n > 0);
    /* And no SIGPIPE. */
    assert_true(n == -EPIPE || n == -ECONNRESET);
    assert_int_equal(f.passage.held_bytes, 1);
    close(f.passage.ends[0]);
    close(f.passage.ends[1]);
    teardown(&f);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(says_what_to_wait_for),
        cmocka_unit_test(a_backlog_passes_in_order_and_up_to_the_count),
        cmocka_unit_test(urgent_data_is_not_the_end),
        cmocka_unit_test(a_far_end_that_is_gone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
