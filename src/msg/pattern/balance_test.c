/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a pool keeps its limit and its fairness through a proxy and in mixed company. A proxy
 * leaves no request without a reply or an error, and loses nothing if it is stopped at a deadline
 * and started again. A close neither hangs nor loses. Time is virtual. */
#include <errno.h>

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
    MUST_BE(skein_msg_set(rep, SKEIN_MSG_HOLD, 4, NULL), -SKEIN_EINVALID);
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
    MUST_BE(skein_msg_set(rep, SKEIN_MSG_HOLD, SKEIN_MSG_HOLD_UNTIL_RECEIVE, NULL), 0);
    send_many(dial(SKEIN_MSG_DEALER, FRONT, 0), "note", 2);
    struct skein_msg ignored = msg_test_recv(rep);
    msg_test_expect_text(rep, "note");
    skein_msg_release(&ignored, 1);
}

/* The paused server holds one request, and so is never again the least busy while others answer. */
static void
requests_avoid_a_paused_server(void)
{
    struct skein_msg_socket *req = listen_at(SKEIN_MSG_REQ, BACK, 0, 0);
    struct skein_msg_socket *paused = dial(SKEIN_MSG_REP, BACK, 0);
    for (int i = 0; i < 2; i++)
        spawn(worker_main, dial(SKEIN_MSG_REP, BACK, 0));
    unsigned failed_count = 0;
    for (int i = 0; i < 60; i++) {
        struct skein_msg request = msg_test_text("job"), reply;
        failed_count += skein_msg_request(req, &request, &reply, SKEIN_NEVER) < 0;
        skein_msg_release(&reply, 1);
    }
    EXPECT(failed_count == 1 && received_count(paused) == 1);
    EXPECT(received_count(test.sockets[2]) >= 29 && received_count(test.sockets[3]) >= 29);
}

static void
late_worker_main(void *socket)
{
    sleep_ms(60000);
    worker_main(socket);
}

/* **Returns** a PUSH with 300 jobs that fill the queues to a PULL, which runs @worker. */
static struct skein_msg_socket *
queue_jobs(void (*worker)(void *socket), enum skein_msg_dialect dialect, uint64_t linger_ns)
{
    static const char job[10000];
    struct skein_msg_socket *pull = listen_at(SKEIN_MSG_PULL, BACK, 0, 0), *push;
    struct skein_msg_options options = {.linger_ns = linger_ns};
    struct skein_msg_endpoint_options link = {.dialect = dialect};
    MUST_BE(skein_msg_open(&push, SKEIN_MSG_PUSH, &options, NULL), 0);
    MUST(skein_msg_connect(push, BACK, &link, NULL) >= 0);
    spawn(worker, pull);
    for (int i = 0; i < 300; i++)
        MUST_BE(skein_msg_send(push, job, sizeof(job), SKEIN_NEVER), 0);
    return push;
}

static void
expect_all_jobs_after_closing(struct skein_msg_socket *push)
{
    MUST_BE(skein_msg_close(push, SKEIN_NEVER, NULL), 0);
    EXPECT(take_warnings() > 0); /* a long close says what it waits for */
    sleep_ms(300 * test.job_ms);
    EXPECT(test.done_count == 300);
}

static void
expect_closing_to_give_up(struct skein_msg_socket *push)
{
    struct skein_msg_close_report report;
    (void)lap_ms();
    MUST_BE(skein_msg_close(push, SKEIN_NEVER, &report), -SKEIN_ETIMEDOUT);
    uint64_t waited_ms = lap_ms();
    EXPECT(waited_ms >= 5000 && waited_ms < 7000 && report.unsent_count > 0);
    EXPECT(take_warnings() == 1);
}

/* A peer in ZeroMQ's dialect does not say who it is, and so stands for another process. */
static void
closing_waits_for_a_busy_worker(void)
{
    expect_all_jobs_after_closing(queue_jobs(late_worker_main, SKEIN_MSG_DIALECT_ZMTP, 0));
}

static void
closing_after_an_error_gives_a_busy_worker_up(void)
{
    struct skein_msg_socket *push = queue_jobs(late_worker_main, SKEIN_MSG_DIALECT_ZMTP, 0);
    MUST_BE(skein_msg_set(push, SKEIN_MSG_CLOSE_GIVES_UP, 3, NULL), -SKEIN_EINVALID);
    MUST_BE(skein_msg_set(push, SKEIN_MSG_CLOSE_GIVES_UP, 1, NULL), 0);
    expect_closing_to_give_up(push);
}

static void
closing_gives_a_stalled_neighbour_up(void)
{
    expect_closing_to_give_up(queue_jobs(late_worker_main, 0, 0));
}

/* The connection stands still for minutes, because the PULL reads it only in large batches. */
static void
closing_waits_for_a_slow_neighbour(void)
{
    test.job_ms = 3000;
    expect_all_jobs_after_closing(queue_jobs(worker_main, 0, 0));
}

static void
a_chosen_linger_outlasts_a_stall(void)
{
    struct skein_msg_socket *push = queue_jobs(late_worker_main, 0, 120 * SECOND_NS);
    MUST_BE(skein_msg_set(push, SKEIN_MSG_CLOSE_GIVES_UP, 1, NULL), 0);
    expect_all_jobs_after_closing(push);
}

/* Receives replies up to @text. **Returns** how many errors came before it. */
static unsigned
count_errors_before(struct skein_msg_socket *client, const char *text)
{
    for (unsigned count = 0;; count++) {
        struct skein_msg reply;
        MUST_BE(skein_msg_recv_batch(client, &reply, 1, skein_deadline_in(100 * SECOND_NS)), 1);
        bool is_error = reply.status == -EREMOTEIO;
        MUST(is_error || msg_test_is(reply.body, text));
        skein_msg_release(&reply, 1);
        if (!is_error)
            return count;
    }
}

static void
a_paused_worker_makes_the_clients_of_a_proxy_wait(void)
{
    static const char question[100000];
    start_proxy(0, 32);
    spawn(late_worker_main, dial(SKEIN_MSG_REP, BACK, 0));
    struct skein_msg_socket *client = dial(SKEIN_MSG_DEALER, FRONT, 0);
    for (int i = 0; i < 50; i++)
        MUST_BE(skein_msg_send(client, question, sizeof(question), SKEIN_NEVER), 0);
    sleep_ms(60000);
    for (int i = 0; i < 50; i++) {
        struct skein_msg reply = msg_test_recv(client);
        EXPECT(reply.body.count == sizeof(question));
        skein_msg_release(&reply, 1);
    }
}

static void
a_hung_worker_does_not_block_a_proxy(void)
{
    start_proxy(0, 32);
    dial(SKEIN_MSG_REP, BACK, 0);
    struct skein_msg_socket *first = dial(SKEIN_MSG_DEALER, FRONT, 0);
    send_many(first, "lost", 32);
    sleep_ms(100);
    spawn(worker_main, dial(SKEIN_MSG_REP, BACK, 0));
    send_many(first, "question", 2); /* the hung worker may get its turn too */
    EXPECT(count_errors_before(first, "question") == 2);
}

static void
expect_error(struct skein_msg_socket *client, int code)
{
    struct skein_msg reply = msg_test_recv(client);
    EXPECT(reply.status == -EREMOTEIO && skein_msg_error(&reply) == code);
    skein_msg_release(&reply, 1);
}

/* The worker has read some of the requests, and the others are still queued in the proxy. */
static void
the_requests_of_a_lost_worker_get_errors(void)
{
    static const char question[100000];
    start_proxy(0, 0);
    struct skein_msg_socket *clients[] = {dial(SKEIN_MSG_REQ, FRONT, 0),
                                          dial(SKEIN_MSG_DEALER, FRONT, 0)};
    dial(SKEIN_MSG_REP, BACK, 0);
    for (int i = 0; i < 30; i++)
        MUST_BE(skein_msg_send(clients[i % 2], question, sizeof(question), SKEIN_NEVER), 0);
    sleep_ms(100);
    (void)lap_ms();
    msg_test_abort(test.sockets[--test.count]);
    for (int i = 0; i < 30; i++)
        expect_error(clients[i % 2], -ECONNRESET);
    EXPECT(lap_ms() < 1000);
}

static void
run_proxy_briefly(void)
{
    MUST_BE(skein_msg_proxy(test.sockets[0], test.sockets[1], NULL, skein_deadline_in(10 * MS_NS)),
            -SKEIN_ETIMEDOUT);
}

static void
what_is_too_big_for_a_proxy_gets_an_error(void)
{
    static const char large[2000];
    for (size_t small = 0; small < 2; small++) {
        while (test.count > 0)
            msg_test_abort(test.sockets[--test.count]);
        for (size_t i = 0; i < 2; i++) {
            struct skein_msg_options options = {.message_bytes_max = i == small ? 1000 : 0};
            test.sockets[test.count++] =
                msg_test_open(i == 0 ? SKEIN_MSG_ROUTER : SKEIN_MSG_DEALER, &options);
            msg_test_listen(test.sockets[i], i == 0 ? FRONT : BACK, NULL);
        }
        struct skein_msg_socket *client = dial(SKEIN_MSG_REQ, FRONT, 0);
        struct skein_msg_socket *worker = dial(SKEIN_MSG_REP, BACK, 0);
        MUST_BE(skein_msg_send(client, large, small == 1 ? sizeof(large) : 1, SKEIN_NEVER), 0);
        run_proxy_briefly();
        if (small == 0) {
            struct skein_msg request = msg_test_recv(worker);
            struct skein_msg reply = skein_msg_of(large, sizeof(large));
            MUST_BE(skein_msg_reply(worker, &request, &reply, SKEIN_NEVER), 0);
            skein_msg_release(&request, 1);
            run_proxy_briefly();
        }
        expect_error(client, -SKEIN_ETOOBIG);
    }
}

/* The errors for its notes are far more than the queues to this client hold. */
static void
a_client_that_reads_no_replies_is_not_blocked(void)
{
    start_proxy(0, 20000);
    spawn(worker_main, dial(SKEIN_MSG_REP, BACK, 0));
    struct skein_msg_socket *client = dial(SKEIN_MSG_DEALER, FRONT, 0);
    for (int i = 0; i < 200000; i++)
        MUST_BE(skein_msg_send(client, "note", 4, skein_deadline_in(60 * SECOND_NS)), 0);
    sleep_ms(60000);
    EXPECT(test.done_count == 200000);
}

static void
unanswered_requests_delay_nobody(void)
{
    start_proxy(0, 32);
    spawn(worker_main, dial(SKEIN_MSG_REP, BACK, 0));
    struct skein_msg_socket *client = dial(SKEIN_MSG_DEALER, FRONT, 0);
    unsigned error_count = 0;
    for (int i = 0; i < 50; i++) {
        send_many(client, "note", 5);
        msg_test_send(client, "question");
        error_count += count_errors_before(client, "question");
        EXPECT(lap_ms() < 2 * test.job_ms);
    }
    EXPECT(error_count >= 50 * 5 - 32);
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
restarting_proxy_main(void *capture)
{
    while (skein_msg_proxy(test.sockets[0], test.sockets[1], capture,
                           skein_deadline_in(30 * MS_NS)) == -SKEIN_ETIMEDOUT)
        continue;
}

/* The proxy reaches its deadline while it waits first for a worker, and then for the capture. */
static void
a_restarted_proxy_loses_no_job(void)
{
    static const char *const jobs[] = {"one", "two", "three"};
    listen_at(SKEIN_MSG_PULL, FRONT, 0, 0);
    listen_at(SKEIN_MSG_PUSH, BACK, 0, 0);
    spawn(restarting_proxy_main, listen_at(SKEIN_MSG_PUSH, "inproc://capture", 0, 0));
    struct skein_msg_socket *client = dial(SKEIN_MSG_PUSH, FRONT, 0);
    for (size_t i = 0; i < BASE_COUNT_OF(jobs); i++)
        msg_test_send(client, jobs[i]);
    sleep_ms(100);
    struct skein_msg_socket *worker = dial(SKEIN_MSG_PULL, BACK, 0);
    sleep_ms(100);
    struct skein_msg_socket *tap = dial(SKEIN_MSG_PULL, "inproc://capture", 0);
    for (size_t i = 0; i < BASE_COUNT_OF(jobs); i++) {
        msg_test_expect_text(worker, jobs[i]);
        msg_test_expect_text(tap, jobs[i]);
    }
}

static void
a_restarted_proxy_that_blocks_loses_no_publication(void)
{
    enum { COUNT = 500 };
    const struct skein_msg_options options = {.overflow = SKEIN_MSG_OVERFLOW_BLOCK,
                                              .peer_send_bytes_max = 65536};
    listen_at(SKEIN_MSG_XSUB, FRONT, 0, 0);
    msg_test_listen(test.sockets[test.count++] = msg_test_open(SKEIN_MSG_XPUB, &options), BACK,
                    NULL);
    spawn(restarting_proxy_main, NULL);
    struct skein_msg_socket *pub = dial(SKEIN_MSG_PUB, FRONT, 0);
    struct skein_msg_socket *sub = dial(SKEIN_MSG_SUB, BACK, 0);
    MUST_BE(skein_msg_subscribe(sub, "", 0), 0);
    MUST_BE(skein_msg_wait_subscribed(sub, msg_test_soon()), 0);
    for (uint32_t body[2048] = {0}; body[0] < COUNT; body[0]++)
        MUST_BE(skein_msg_publish(pub, "t", body, sizeof(body), msg_test_soon()), 0);
    sleep_ms(100);
    for (uint32_t i = 0; i < COUNT; i++) {
        struct skein_msg message = msg_test_recv(sub);
        MUST(message.gap_count == 0 && memcmp(message.body.data, &i, sizeof(i)) == 0);
        skein_msg_release(&message, 1);
    }
}

/* The job counts as dropped as soon as no proxy can send it any more. */
static void
a_stopped_proxys_job_is_counted_when_a_socket_closes(void)
{
    for (int closes_front = 0; closes_front < 2; closes_front++) {
        struct skein_msg_socket *front = msg_test_open(SKEIN_MSG_PULL, NULL);
        struct skein_msg_socket *back = msg_test_open(SKEIN_MSG_PUSH, NULL);
        struct skein_msg_close_report report;
        const char *url = msg_test_listen(front, closes_front ? FRONT : BACK, NULL);
        msg_test_send(dial(SKEIN_MSG_PUSH, url, 0), "job");
        MUST_BE(skein_msg_proxy(front, back, NULL, skein_deadline_in(SECOND_NS)), -SKEIN_ETIMEDOUT);
        if (closes_front)
            msg_test_abort(front);
        MUST_BE(skein_msg_close(back, SKEIN_NEVER, &report), -SKEIN_ETIMEDOUT);
        EXPECT(report.unsent_count == 1);
        EXPECT(report.stats.traffic.drop_counts[SKEIN_MSG_DROP_CLOSED] == 1);
        if (!closes_front)
            msg_test_abort(front);
    }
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
                              requests_avoid_a_paused_server,
                              closing_waits_for_a_busy_worker,
                              closing_after_an_error_gives_a_busy_worker_up,
                              closing_gives_a_stalled_neighbour_up,
                              closing_waits_for_a_slow_neighbour,
                              a_chosen_linger_outlasts_a_stall,
                              a_paused_worker_makes_the_clients_of_a_proxy_wait,
                              a_hung_worker_does_not_block_a_proxy,
                              the_requests_of_a_lost_worker_get_errors,
                              what_is_too_big_for_a_proxy_gets_an_error,
                              a_client_that_reads_no_replies_is_not_blocked,
                              unanswered_requests_delay_nobody,
                              queued_requests_are_not_forgotten,
                              a_deadline_counts_the_wait_behind_a_proxy,
                              a_restarted_proxy_loses_no_job,
                              a_restarted_proxy_that_blocks_loses_no_publication,
                              a_stopped_proxys_job_is_counted_when_a_socket_closes};
    return CLOCK_CASES_RUN(cases, around);
}
