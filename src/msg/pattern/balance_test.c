/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a pool keeps its limit and its fairness through a proxy and in mixed company, and a proxy
 * forgets only requests that will not be answered. Time is virtual. */
#include "tests/support/clock_cases.h"
#include "tests/support/msg_fixture.h"

#define FRONT "inproc://front"
#define BACK "inproc://back"

static struct {
    struct skein_msg_socket *sockets[8];
    size_t count;
    struct skein_scope scope;
    uint64_t job_ms;
    unsigned done_count;
} test;

static struct skein_msg_socket *
dial(enum skein_msg_pattern pattern, const char *url, enum skein_msg_dialect dialect)
{
    struct skein_msg_socket *socket = msg_test_dial(pattern, NULL, url, dialect);
    sleep_ms(1);
    return test.sockets[test.count++] = socket;
}

static struct skein_msg_socket *
listen_at(enum skein_msg_pattern pattern, const char *url, uint64_t limit, uint32_t request_count)
{
    struct skein_msg_options options = {.timeout_ns = 5 * SECOND_NS,
                                        .request_count_max = request_count};
    struct skein_msg_socket *socket = msg_test_open(pattern, &options);
    MUST_BE(skein_msg_set(socket, SKEIN_MSG_PEER_OUTSTANDING_MAX, limit, NULL), 0);
    msg_test_listen(socket, url, NULL);
    return test.sockets[test.count++] = socket;
}

static void
spawn(void (*main)(void *arg), void *arg)
{
    MUST_BE(skein_spawn(&test.scope, "party", main, arg, SKEIN_STACK_LARGE), 0);
}

static void
proxy_main(void *arg)
{
    MUST_BE(skein_msg_proxy(test.sockets[0], test.sockets[1], NULL, SKEIN_NEVER), -SKEIN_ECANCELED);
}

static void
start_proxy(uint64_t limit, uint32_t request_count_max)
{
    listen_at(SKEIN_MSG_ROUTER, FRONT, 0, 0);
    listen_at(SKEIN_MSG_DEALER, BACK, limit, request_count_max);
    spawn(proxy_main, NULL);
}

static void
worker_main(void *socket)
{
    for (struct skein_msg job; skein_msg_recv(socket, &job, SKEIN_NEVER) == 0;) {
        if (!msg_test_is(job.body, "note") && sleep_ms(test.job_ms))
            (void)!skein_msg_reply(socket, &job, &job, SKEIN_NEVER);
        skein_msg_release(&job, 1);
        test.done_count++;
    }
}

static void
send_many(struct skein_msg_socket *socket, const char *text, unsigned count)
{
    while (count-- > 0)
        msg_test_send(socket, text);
}

static uint64_t
received_count(struct skein_msg_socket *socket)
{
    return msg_test_stats(socket).traffic.received_count;
}

static void
a_quiet_client_waits_for_few_requests(void)
{
    start_proxy(1, 0);
    spawn(worker_main, dial(SKEIN_MSG_REP, BACK, 0));
    send_many(dial(SKEIN_MSG_REQ, FRONT, 0), "busy", 200);
    struct skein_msg_socket *quiet = dial(SKEIN_MSG_REQ, FRONT, 0);
    msg_test_send(quiet, "quiet");
    msg_test_expect_text(quiet, "quiet");
    EXPECT(test.done_count <= 4);
}

static void
an_unmeasured_worker_gets_its_share_of_long_jobs(void)
{
    struct skein_msg_socket *push = listen_at(SKEIN_MSG_PUSH, BACK, 1, 0);
    test.job_ms = 8000;
    for (int i = 0; i < 4; i++)
        spawn(worker_main, dial(SKEIN_MSG_PULL, BACK, i == 0 ? SKEIN_MSG_DIALECT_ZMTP : 0));
    send_many(push, "job", 200);
    EXPECT(received_count(test.sockets[1]) >= 49 && received_count(test.sockets[1]) <= 54);
}

static void
a_hung_worker_does_not_stall_an_unmeasured_one(void)
{
    struct skein_msg_socket *push = listen_at(SKEIN_MSG_PUSH, BACK, 1, 0);
    dial(SKEIN_MSG_PULL, BACK, 0);
    spawn(worker_main, dial(SKEIN_MSG_PULL, BACK, SKEIN_MSG_DIALECT_ZMTP));
    send_many(push, "job", 200);
    EXPECT(lap_ms() < 11000);
    EVENTUALLY(test.done_count == 199);
}

static void
only_a_released_request_is_written_off(void)
{
    start_proxy(2, 0);
    struct skein_msg_socket *rep = dial(SKEIN_MSG_REP, BACK, 0);
    MUST_BE(skein_msg_set(rep, SKEIN_MSG_HOLD, 3, NULL), -SKEIN_EINVALID);
    MUST_BE(skein_msg_set(rep, SKEIN_MSG_HOLD, SKEIN_MSG_HOLD_UNTIL_RELEASE, NULL), 0);
    send_many(dial(SKEIN_MSG_DEALER, FRONT, 0), "long", 9);
    struct skein_msg held[] = {msg_test_recv(rep), msg_test_recv(rep)}, none;
    MUST_BE(skein_msg_recv(rep, &none, msg_test_soon()), -SKEIN_ETIMEDOUT);
    skein_msg_release(&held[1], 1);
    held[1] = msg_test_recv(rep);
    MUST_BE(skein_msg_recv(rep, &none, msg_test_soon()), -SKEIN_ETIMEDOUT);
    skein_msg_release(held, 2);
}

static void
a_worker_may_keep_an_ignored_request(void)
{
    start_proxy(1, 0);
    struct skein_msg_socket *rep = dial(SKEIN_MSG_REP, BACK, 0);
    send_many(dial(SKEIN_MSG_DEALER, FRONT, 0), "note", 2);
    struct skein_msg ignored = msg_test_recv(rep);
    msg_test_expect_text(rep, "note");
    skein_msg_release(&ignored, 1);
}

static void
unanswered_requests_delay_nobody(void)
{
    start_proxy(0, 32);
    spawn(worker_main, dial(SKEIN_MSG_REP, BACK, 0));
    struct skein_msg_socket *client = dial(SKEIN_MSG_DEALER, FRONT, 0);
    for (int i = 0; i < 50; i++) {
        send_many(client, "note", 5);
        msg_test_send(client, "question");
        msg_test_expect_text(client, "question");
        EXPECT(lap_ms() < 2 * test.job_ms);
    }
}

static void
queued_requests_are_not_forgotten(void)
{
    start_proxy(0, 100);
    spawn(worker_main, dial(SKEIN_MSG_REP, BACK, 0));
    struct skein_msg_socket *client = dial(SKEIN_MSG_DEALER, FRONT, 0);
    send_many(client, "question", 300);
    for (int i = 0; i < 300; i++)
        msg_test_expect_text(client, "question");
}

/* The first deadline reaches the worker only after a request that fills its receive queue. */
static void
a_deadline_counts_the_wait_behind_a_proxy(void)
{
    static const char large[2 << 20];
    start_proxy(0, 0);
    struct skein_msg_socket *rep = dial(SKEIN_MSG_REP, BACK, 0);
    struct skein_msg_socket *client = test.sockets[test.count++] =
        msg_test_open(SKEIN_MSG_DEALER, NULL);
    MUST_BE(skein_msg_set(client, SKEIN_MSG_SEND_DEADLINES, 1, NULL), 0);
    MUST(skein_msg_connect(client, FRONT, NULL, NULL) >= 0);
    struct skein_msg batch[] = {skein_msg_of(large, sizeof(large)), msg_test_text("expired"),
                                msg_test_text("in time")};
    batch[1].deadline_ns = skein_deadline_in(100 * MS_NS);
    MUST_BE(skein_msg_send_batch(client, batch, 3, SKEIN_NEVER), 3);
    sleep_ms(500);
    msg_test_echo(rep);
    msg_test_expect_text(rep, "in time");
}

static void
around(clock_case_fn *body)
{
    test.done_count = 0;
    test.job_ms = 100;
    skein_scope_init(&test.scope);
    body();
    skein_scope_cancel(&test.scope);
    skein_scope_join(&test.scope);
    while (test.count > 0)
        msg_test_abort(test.sockets[--test.count]);
}

int
main(void)
{
    clock_case_fn *cases[] = {a_quiet_client_waits_for_few_requests,
                              an_unmeasured_worker_gets_its_share_of_long_jobs,
                              a_hung_worker_does_not_stall_an_unmeasured_one,
                              only_a_released_request_is_written_off,
                              a_worker_may_keep_an_ignored_request,
                              unanswered_requests_delay_nobody,
                              queued_requests_are_not_forgotten,
                              a_deadline_counts_the_wait_behind_a_proxy};
    return CLOCK_CASES_RUN(cases, around);
}
