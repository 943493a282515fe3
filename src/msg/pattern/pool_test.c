/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a hung worker costs only what it holds, an expired request is skipped, and a worker leaves
 * without loss, in fibers and in threads. */
#include "tests/support/net_fixture.h"

#include <errno.h>
#include <pthread.h>

#include "skein/msg_thread.h"
#include "tests/support/msg_fixture.h"

#define TCP "tcp://127.0.0.1:0"
#define WORKER_COUNT 4
#define WAIT_MS 60000

struct worker {
    struct skein_msg_socket *socket;
    unsigned count, leave_after;
};

static struct skein_msg_socket *
open_sender(enum skein_msg_pattern pattern, uint64_t outstanding_max, bool send_deadlines)
{
    struct skein_msg_socket *socket = msg_test_open(pattern, NULL);
    MUST_BE(skein_msg_set(socket, SKEIN_MSG_PEER_OUTSTANDING_MAX, outstanding_max, NULL), 0);
    MUST_BE(skein_msg_set(socket, SKEIN_MSG_SEND_DEADLINES, send_deadlines, NULL), 0);
    return socket;
}

static void
send_until(struct skein_msg_socket *socket, const char *text, uint64_t deadline_ns)
{
    struct skein_msg message = msg_test_text(text);
    message.deadline_ns = deadline_ns;
    MUST_BE(skein_msg_send_batch(socket, &message, 1, msg_test_soon()), 1);
}

static void
expect_timeout(struct skein_msg_socket *client)
{
    struct skein_msg outcome = msg_test_recv(client);
    MUST_BE(outcome.status, -SKEIN_ETIMEDOUT);
    skein_msg_release(&outcome, 1);
}

static void
worker_main(void *arg)
{
    struct worker *worker = arg;
    struct skein_msg job;
    while (skein_msg_recv(worker->socket, &job, SKEIN_NEVER) == 0) {
        int rc = skein_msg_reply(worker->socket, &job, &job, SKEIN_NEVER);
        MUST(rc == 0 || rc == -EOPNOTSUPP);
        skein_msg_release(&job, 1);
        if (++worker->count == worker->leave_after)
            MUST_BE(skein_msg_leave(worker->socket), 0);
    }
    MUST(skein_msg_close(worker->socket, SKEIN_NEVER, NULL) == 0 || skein_cancelled());
    worker->socket = NULL;
}

static void
refuses_wrong_patterns(void)
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, NULL);
    struct skein_msg_socket *push = msg_test_open(SKEIN_MSG_PUSH, NULL);
    MUST_BE(skein_msg_set(pull, SKEIN_MSG_PEER_OUTSTANDING_MAX, 1, why), -SKEIN_EINVALID);
    MUST(strstr(why, "the side that sends"));
    MUST_BE(skein_msg_set(pull, SKEIN_MSG_SEND_DEADLINES, 1, why), -SKEIN_EINVALID);
    MUST_BE(skein_msg_set(push, SKEIN_MSG_SEND_DEADLINES, 2, why), -SKEIN_EINVALID);
    MUST_BE(skein_msg_leave(push), -EOPNOTSUPP);
    msg_test_close(pull);
    msg_test_close(push);
}

static void
a_hung_worker_costs_only_what_it_holds(enum skein_msg_dialect dialect)
{
    enum { LIMIT = 2, COUNT = 200 };
    struct skein_msg_socket *client = open_sender(SKEIN_MSG_REQ, LIMIT, false);
    const char *url = msg_test_listen(client, TCP, NULL);
    struct skein_msg_socket *hung = msg_test_dial(SKEIN_MSG_REP, NULL, url, dialect);
    struct worker workers[WORKER_COUNT - 1] = {0};
    struct skein_scope scope;
    MUST_BE(skein_msg_wait_peers(client, 1, msg_test_soon()), 0);
    for (int i = 0; i < LIMIT; i++)
        send_until(client, "held", skein_deadline_in(20 * MS_NS));
    for (int i = 0; i < LIMIT; i++)
        expect_timeout(client);
    skein_scope_init(&scope);
    for (struct worker *worker = workers; worker < workers + BASE_COUNT_OF(workers); worker++) {
        worker->socket = msg_test_dial(SKEIN_MSG_REP, NULL, url, dialect);
        MUST_BE(skein_spawn(&scope, "worker", worker_main, worker, SKEIN_STACK_LARGE), 0);
    }
    for (int i = 0; i < COUNT; i++)
        msg_test_send(client, "job");
    for (int i = 0; i < COUNT; i++)
        msg_test_expect_text(client, "job");
    EVENTUALLY(msg_test_stats(hung).traffic.received_count == LIMIT);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    msg_test_abort(hung);
    msg_test_abort(client);
}

static void
an_unanswered_request_frees_its_place(void)
{
    struct skein_msg_socket *client = open_sender(SKEIN_MSG_REQ, 1, false);
    struct skein_msg_socket *rep =
        msg_test_dial(SKEIN_MSG_REP, NULL, msg_test_listen(client, TCP, NULL), 0);
    MUST_BE(skein_msg_wait_peers(client, 1, msg_test_soon()), 0);
    send_until(client, "answered", SKEIN_NEVER);
    msg_test_echo(rep);
    msg_test_expect_text(client, "answered");
    send_until(client, "ignored", skein_deadline_in(50 * MS_NS));
    msg_test_send(client, "next");
    msg_test_expect_text(rep, "ignored");
    msg_test_echo(rep);
    expect_timeout(client);
    msg_test_expect_text(client, "next");
    msg_test_abort(rep);
    msg_test_abort(client);
}

static void
proxy_main(void *arg)
{
    struct skein_msg_socket **sockets = arg;
    MUST_BE(skein_msg_proxy(sockets[0], sockets[1], NULL, SKEIN_NEVER), -SKEIN_ECANCELED);
}

static void
an_expired_request_is_skipped(bool proxied)
{
    struct skein_msg_socket *client = open_sender(SKEIN_MSG_REQ, 0, true);
    struct skein_msg_socket *rep = msg_test_open(SKEIN_MSG_REP, NULL);
    const char *url = msg_test_listen(rep, TCP, NULL);
    struct skein_msg_socket *proxy[] = {msg_test_open(SKEIN_MSG_ROUTER, NULL),
                                        msg_test_open(SKEIN_MSG_DEALER, NULL)};
    struct skein_scope scope;
    skein_scope_init(&scope);
    if (proxied) {
        MUST(skein_msg_connect(proxy[1], url, NULL, NULL) >= 0);
        url = msg_test_listen(proxy[0], TCP, NULL);
        MUST_BE(skein_spawn(&scope, "proxy", proxy_main, proxy, SKEIN_STACK_LARGE), 0);
    }
    MUST(skein_msg_connect(client, url, NULL, NULL) >= 0);
    msg_test_send(client, "first");
    msg_test_echo(rep);
    msg_test_expect_text(client, "first");
    uint64_t sent_ns = skein_now_ns(), deadline_ns = msg_test_soon();
    send_until(client, "expired", sent_ns + 20 * MS_NS);
    send_until(client, "in time", deadline_ns);
    expect_timeout(client);
    /* The worker's idea of a deadline is late by at most the time that the message took. */
    EVENTUALLY(msg_test_stats(rep).traffic.received_count +
                   msg_test_drops(proxy[0], SKEIN_MSG_DROP_LATE) +
                   msg_test_drops(proxy[1], SKEIN_MSG_DROP_LATE) ==
               3);
    skein_sleep(skein_deadline_in(20 * MS_NS));
    struct skein_msg request = msg_test_recv(rep);
    MUST(msg_test_is(request.body, "in time"));
    MUST(request.deadline_ns >= deadline_ns && request.deadline_ns <= msg_test_soon());
    skein_msg_release(&request, 1);
    MUST(proxied || msg_test_drops(rep, SKEIN_MSG_DROP_LATE) == 1);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    struct skein_msg_socket *all[] = {client, rep, proxy[0], proxy[1]};
    for (size_t i = 0; i < BASE_COUNT_OF(all); i++)
        msg_test_abort(all[i]);
}

/* A proxy keeps each request's envelope for a reply, and a skipped request gets none. */
static void
skipped_requests_do_not_fill_a_proxy(void)
{
    struct skein_msg_options options = {
        .raw = true, .request_count_max = 2, .timeout_ns = SKEIN_NEVER};
    struct skein_msg_socket *dealer = msg_test_open(SKEIN_MSG_DEALER, &options);
    MUST_BE(skein_msg_set(dealer, SKEIN_MSG_SEND_DEADLINES, 1, NULL), 0);
    struct skein_msg_socket *rep =
        msg_test_dial(SKEIN_MSG_REP, NULL, msg_test_listen(dealer, TCP, NULL), 0);
    for (int i = 0; i < 4; i++)
        send_until(dealer, "expired", skein_now_ns());
    msg_test_send(dealer, "in time");
    msg_test_echo(rep);
    msg_test_expect_text(dealer, "in time");
    msg_test_abort(rep);
    msg_test_abort(dealer);
}

static void
workers_leave_under_load(enum skein_msg_pattern sends, enum skein_msg_pattern works, uint64_t limit)
{
    enum { COUNT = 3000 };
    struct skein_msg_socket *sender = open_sender(sends, limit, false);
    const char *url = msg_test_listen(sender, TCP, NULL);
    struct worker workers[WORKER_COUNT] = {0};
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (unsigned i = 0; i < WORKER_COUNT; i++) {
        workers[i] = (struct worker){msg_test_dial(works, NULL, url, 0), .leave_after = 5 * i};
        MUST_BE(skein_spawn(&scope, "worker", worker_main, &workers[i], SKEIN_STACK_LARGE), 0);
    }
    MUST_BE(skein_msg_wait_peers(sender, WORKER_COUNT, msg_test_soon()), 0);
    unsigned count = 0;
    for (; count < COUNT || workers[1].socket || workers[2].socket || workers[3].socket; count++) {
        msg_test_send(sender, "job");
        if (count % 16 == 0)
            skein_yield();
    }
    for (unsigned i = 0; sends != SKEIN_MSG_PUSH && i < count; i++)
        msg_test_expect_text(sender, "job");
    EVENTUALLY(workers[0].count + workers[1].count + workers[2].count + workers[3].count == count);
    MUST_BE(msg_test_stats(sender).unconfirmed_count, 0);
    MUST_BE(skein_msg_leave(workers[0].socket), 0);
    skein_scope_join(&scope);
    msg_test_close(sender);
}

static void
a_worker_leaves_a_sender_that_cannot_be_told(void)
{
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, NULL);
    struct skein_msg_socket *push = msg_test_dial(
        SKEIN_MSG_PUSH, NULL, msg_test_listen(pull, TCP, NULL), SKEIN_MSG_DIALECT_ZMTP);
    struct skein_msg message;
    msg_test_send(push, "held");
    EVENTUALLY(msg_test_stats(pull).traffic.received_count == 1);
    MUST_BE(skein_msg_leave(pull), 0);
    msg_test_send(push, "too late");
    MUST_BE(skein_msg_flush(push, msg_test_soon()), 0);
    msg_test_expect_text(pull, "held");
    MUST_BE(skein_msg_recv(pull, &message, msg_test_soon()), -SKEIN_EEOF);
    msg_test_close(pull);
    msg_test_abort(push);
}

static int
all_cases(void *arg)
{
    refuses_wrong_patterns();
    a_hung_worker_costs_only_what_it_holds(SKEIN_MSG_DIALECT_MSG);
    a_hung_worker_costs_only_what_it_holds(SKEIN_MSG_DIALECT_ZMTP);
    an_unanswered_request_frees_its_place();
    an_expired_request_is_skipped(false);
    an_expired_request_is_skipped(true);
    skipped_requests_do_not_fill_a_proxy();
    for (uint64_t limit = 0; limit <= 3; limit += 3) {
        workers_leave_under_load(SKEIN_MSG_PUSH, SKEIN_MSG_PULL, limit);
        workers_leave_under_load(SKEIN_MSG_REQ, SKEIN_MSG_REP, limit);
        workers_leave_under_load(SKEIN_MSG_DEALER, SKEIN_MSG_ROUTER, limit);
    }
    a_worker_leaves_a_sender_that_cannot_be_told();
    return 0;
}

static void
in_fibers(void **state)
{
    net_test_run(all_cases);
}

/* ---- threads ---- */

struct thread_worker {
    struct skein_msgt *socket;
    pthread_t thread;
    bool polls;
    unsigned count;
};

static void *
thread_main(void *arg)
{
    struct thread_worker *worker = arg;
    struct skein_msgt_poll_item item = {.socket = worker->socket, .events = POLLIN};
    for (;;) {
        struct skein_msg *job;
        MUST(!worker->polls || skein_msgt_poll(&item, 1, WAIT_MS) == 1);
        int rc = skein_msgt_recv(worker->socket, &job, WAIT_MS);
        if (rc == -SKEIN_EEOF)
            return NULL;
        MUST_BE(rc, 0);
        skein_msgt_release(job);
        worker->count++;
    }
}

/* The queue between the socket and its threads must not hide jobs from the sender. */
static void
in_threads(void **state)
{
    enum { COUNT = 300 };
    struct skein_msgt *push, *hung;
    struct skein_msg job = msg_test_text("job"), *held;
    struct thread_worker workers[] = {{.polls = false}, {.polls = true}};
    char url[SKEIN_MSG_URL_BYTES];
    MUST_BE(skein_msgt_open(&push, SKEIN_MSG_PUSH, NULL, NULL), 0);
    MUST_BE(skein_msgt_set(push, SKEIN_MSG_PEER_OUTSTANDING_MAX, 1, NULL), 0);
    MUST_BE(skein_msgt_endpoint_url(push, skein_msgt_listen(push, TCP, NULL, NULL), url), 0);
    MUST_BE(skein_msgt_open(&hung, SKEIN_MSG_PULL, NULL, NULL), 0);
    MUST(skein_msgt_connect(hung, url, NULL, NULL) >= 0);
    for (int i = 0; i < 1 + COUNT; i++)
        MUST_BE(skein_msgt_send(push, &job, WAIT_MS), 0);
    MUST_BE(skein_msgt_recv(hung, &held, WAIT_MS), 0);
    for (size_t i = 0; i < BASE_COUNT_OF(workers); i++) {
        MUST_BE(skein_msgt_open(&workers[i].socket, SKEIN_MSG_PULL, NULL, NULL), 0);
        MUST(skein_msgt_connect(workers[i].socket, url, NULL, NULL) >= 0);
        MUST_BE(pthread_create(&workers[i].thread, NULL, thread_main, &workers[i]), 0);
    }
    MUST_BE(skein_msgt_flush(push, WAIT_MS), 0);
    for (size_t i = 0; i < BASE_COUNT_OF(workers); i++) {
        MUST_BE(skein_msgt_leave(workers[i].socket), 0);
        MUST_BE(pthread_join(workers[i].thread, NULL), 0);
        MUST_BE(skein_msgt_close(workers[i].socket), 0);
    }
    MUST_BE(workers[0].count + workers[1].count, COUNT);
    skein_msgt_release(held);
    MUST_BE(skein_msgt_close(hung), 0);
    MUST_BE(skein_msgt_close(push), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(in_fibers), cmocka_unit_test(in_threads)};
    return cmocka_run_group_tests_name("msg pool", tests, NULL, NULL);
}
