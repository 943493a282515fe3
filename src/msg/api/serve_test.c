/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a served socket answers each request once, keeps its limits, and outlives its handlers
 * however it is stopped. Time is virtual. */
#include <errno.h>

#include "tests/support/clock_cases.h"
#include "tests/support/msg_fixture.h"

#define URL "inproc://served"
#define SLOW_MS 100

static struct {
    struct skein_msg_socket *server, *client;
    struct skein_scope scope;
    struct skein_task task;
    unsigned running_count, peak_count, cancelled_count, timed_out_count;
} test;

static bool
has_body(const struct skein_msg *message, const char *text)
{
    return skein_bytes_equal(message->body, skein_bytes_static(text, strlen(text)));
}

static int
handle(struct skein_msg_socket *socket, const struct skein_msg *request,
       struct skein_bytes *out_reply, void *arg)
{
    static const char large[2000];
    EXPECT(socket == test.server && arg == &test && out_reply->count == 0);
    if (has_body(request, "missing"))
        return -SKEIN_ENOTFOUND;
    if (has_body(request, "later"))
        return -SKEIN_ENOLEADER;
    if (has_body(request, "odd")) {
        *out_reply = skein_bytes_static("odd", 3);
        return -70000;
    }
    if (has_body(request, "explain")) {
        *out_reply = skein_bytes_static("because", 7);
        return -SKEIN_EINVALID;
    }
    if (has_body(request, "large"))
        return skein_bytes_copy(large, sizeof large, out_reply);
    if (++test.running_count > test.peak_count)
        test.peak_count = test.running_count;
    int rc = skein_sleep(skein_deadline_in(SLOW_MS * MS_NS));
    test.running_count--;
    test.cancelled_count += rc == -SKEIN_ECANCELED;
    test.timed_out_count += rc == -SKEIN_ETIMEDOUT;
    return rc < 0 ? rc : skein_bytes_copy(request->body.data, request->body.count, out_reply);
}

static int
serve_main(void *arg)
{
    return skein_msg_serve(test.server, handle, &test);
}

static void
serve(enum skein_msg_pattern server, struct skein_msg_options options,
      enum skein_msg_pattern client)
{
    test.server = msg_test_open(server, &options);
    msg_test_listen(test.server, URL, NULL);
    MUST_BE(skein_task_spawn(&test.task, &test.scope, "serve", serve_main, NULL, SKEIN_STACK_SMALL),
            0);
    test.client = msg_test_open(client, NULL);
    MUST_BE(skein_msg_set(test.client, SKEIN_MSG_SEND_DEADLINES, 1, NULL), 0);
    EXPECT(skein_msg_connect(test.client, URL, NULL, NULL) >= 0);
    sleep_ms(1);
}

static int
result_of_serving(void)
{
    int result = 1;
    MUST_BE(skein_task_join(&test.task, skein_deadline_in(10 * SECOND_NS), &result), 0);
    EXPECT(test.running_count == 0);
    return result;
}

static void
send_many(unsigned count, const char *text)
{
    for (unsigned i = 0; i < count; i++)
        MUST_BE(skein_msg_send(test.client, text, strlen(text), SKEIN_NEVER), 0);
    sleep_ms(1);
}

static void
expect_replies(unsigned count, int code, const char *text)
{
    for (unsigned i = 0; i < count; i++) {
        struct skein_msg reply;
        MUST_BE(skein_msg_recv(test.client, &reply, SKEIN_NEVER), 0);
        EXPECT(reply.status == (code < 0 ? -EREMOTEIO : 0) && has_body(&reply, text));
        EXPECT(skein_msg_error(&reply) == code);
        EXPECT(skein_msg_error_is_temporary(&reply) ==
               (code == -SKEIN_ECANCELED || code == -SKEIN_ENOLEADER));
        skein_msg_release(&reply, 1);
    }
}

static void
sockets_without_requests_are_refused(void)
{
    const enum skein_msg_pattern patterns[] = {SKEIN_MSG_REQ, SKEIN_MSG_PUB, SKEIN_MSG_PUSH,
                                               SKEIN_MSG_SURVEYOR, SKEIN_MSG_ROUTER};
    for (size_t i = 0; i < BASE_COUNT_OF(patterns); i++) {
        const struct skein_msg_options options = {.raw = patterns[i] == SKEIN_MSG_ROUTER};
        struct skein_msg_socket *socket = msg_test_open(patterns[i], &options);
        MUST_BE(skein_msg_serve(socket, handle, NULL), -EOPNOTSUPP);
        msg_test_abort(socket);
    }
}

static void
errors_become_replies_and_overtake_slow_requests(void)
{
    serve(SKEIN_MSG_REP, (struct skein_msg_options){.message_bytes_max = 1000}, SKEIN_MSG_REQ);
    send_many(1, "slow");
    send_many(1, "missing");
    send_many(1, "explain");
    send_many(1, "large");
    expect_replies(1, -SKEIN_ENOTFOUND, skein_error_text(-SKEIN_ENOTFOUND));
    expect_replies(1, -SKEIN_EINVALID, "because");
    expect_replies(1, -SKEIN_ETOOBIG, skein_error_text(-SKEIN_ETOOBIG));
    expect_replies(1, 0, "slow");
    EXPECT(take_warnings() == 1); /* only the large reply is the server's fault */
    send_many(1, "later");
    send_many(1, "odd");
    expect_replies(1, -SKEIN_ENOLEADER, skein_error_text(-SKEIN_ENOLEADER));
    expect_replies(1, -EREMOTEIO, "odd"); /* a code that is out of range is left out */
    EXPECT(take_warnings() == 2);
}

static void
leaving_answers_all_within_the_limit(void)
{
    serve(SKEIN_MSG_ROUTER, (struct skein_msg_options){.request_count_max = 3}, SKEIN_MSG_REQ);
    send_many(10, "slow");
    MUST_BE(skein_msg_leave(test.server), 0);
    MUST_BE(result_of_serving(), 0);
    expect_replies(10, 0, "slow");
    EXPECT(test.peak_count == 3);
}

static void
handlers_hold_no_more_than_the_budget(void)
{
    static char text[50001];
    memset(text, 'x', sizeof text - 1);
    serve(SKEIN_MSG_REP, (struct skein_msg_options){.recv_bytes_max = 190000}, SKEIN_MSG_REQ);
    send_many(12, text);
    expect_replies(12, 0, text);
    EXPECT(test.peak_count > 1 && test.peak_count <= 4);
}

static void
a_job_has_its_deadline_and_no_reply(void)
{
    struct skein_msg job = skein_msg_of("slow", 4);
    serve(SKEIN_MSG_PULL, (struct skein_msg_options){0}, SKEIN_MSG_PUSH);
    job.deadline_ns = skein_deadline_in(SLOW_MS / 2 * MS_NS);
    MUST_BE(skein_msg_send_batch(test.client, &job, 1, SKEIN_NEVER), 1);
    send_many(2, "slow");
    sleep_ms(2 * SLOW_MS);
    EXPECT(test.peak_count == 3 && test.timed_out_count == 1 && test.running_count == 0);
    EXPECT(take_warnings() == 1);
}

static void
cancelling_answers_the_handlers_clients(void)
{
    serve(SKEIN_MSG_REP, (struct skein_msg_options){0}, SKEIN_MSG_REQ);
    send_many(2, "slow");
    MUST_BE(skein_msg_leave(test.server), 0);
    sleep_ms(1);
    skein_task_cancel(&test.task);
    MUST_BE(result_of_serving(), -SKEIN_ECANCELED);
    expect_replies(2, -SKEIN_ECANCELED, skein_error_text(-SKEIN_ECANCELED));
}

static void
closing_waits_for_the_handlers(void)
{
    serve(SKEIN_MSG_REP, (struct skein_msg_options){.request_count_max = 2}, SKEIN_MSG_REQ);
    send_many(3, "slow");
    msg_test_abort(test.server);
    test.server = NULL;
    EXPECT(test.cancelled_count == 2);
    MUST_BE(result_of_serving(), -SKEIN_ECLOSED);
}

static void
around(clock_case_fn *body)
{
    memset(&test, 0, sizeof test);
    skein_scope_init(&test.scope);
    body();
    skein_scope_cancel(&test.scope);
    skein_scope_join(&test.scope);
    (void)skein_msg_close(test.client, 0, NULL);
    (void)skein_msg_close(test.server, 0, NULL);
}

int
main(void)
{
    clock_case_fn *cases[] = {
        sockets_without_requests_are_refused, errors_become_replies_and_overtake_slow_requests,
        leaving_answers_all_within_the_limit, handlers_hold_no_more_than_the_budget,
        a_job_has_its_deadline_and_no_reply,  cancelling_answers_the_handlers_clients,
        closing_waits_for_the_handlers};
    return CLOCK_CASES_RUN(cases, around);
}
