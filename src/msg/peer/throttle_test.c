/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a client that never reads cannot make its queue of replies grow much, and a worker whose
 * queue of jobs keeps growing is still read from at short intervals. With the default budgets for
 * a peer, neither side waits for the other, and an event names a wait that remains. Time is
 * virtual. */
#include "tests/support/clock_cases.h"

#include "tests/support/msg_fixture.h"

#define BUDGET_BYTES ((size_t)64 << 10)

static const struct skein_msg_options small = {.peer_send_bytes_max = BUDGET_BYTES,
                                               .peer_recv_bytes_max = 2048};
static const char padding[16 << 10];

static struct {
    struct skein_msg_socket *server, *dealer;
    struct skein_scope scope;
    uint64_t dealer_id;
} pair;

static void
pair_open(enum skein_msg_pattern pattern)
{
    pair.server = msg_test_open(pattern, &small);
    const char *url = msg_test_listen(pair.server, "inproc://throttle", NULL);
    pair.dealer = msg_test_dial(SKEIN_MSG_DEALER, &small, url, SKEIN_MSG_DIALECT_MSG);
}

static void
spawn(void (*main)(void *arg))
{
    MUST_BE(skein_spawn(&pair.scope, "party", main, NULL, SKEIN_STACK_LARGE), 0);
}

static void
flood_main(void *arg)
{
    while (skein_msg_send(pair.dealer, padding, 1024, SKEIN_NEVER) == 0)
        continue;
}

static void
echo_main(void *arg)
{
    for (struct skein_msg request; skein_msg_recv(pair.server, &request, SKEIN_NEVER) == 0;) {
        MUST_BE(skein_msg_reply(pair.server, &request, &request, SKEIN_NEVER), 0);
        skein_msg_release(&request, 1);
    }
}

/* **Returns** the size of the server's send queue after an hour. */
static uint64_t
queue_of_stuck_client(enum skein_msg_pattern pattern)
{
    pair_open(pattern);
    spawn(flood_main);
    spawn(echo_main);
    sleep_ms(3600000);
    EXPECT(msg_test_stats(pair.server).peer_count == 1);
    return msg_test_stats(pair.server).traffic.send_queue_bytes;
}

static void
a_replier_keeps_a_stuck_client_at_its_budget(void)
{
    EXPECT(queue_of_stuck_client(SKEIN_MSG_REP) < BUDGET_BYTES + BUDGET_BYTES / 8);
}

static void
a_router_keeps_a_stuck_client_within_a_few_budgets(void)
{
    EXPECT(queue_of_stuck_client(SKEIN_MSG_ROUTER) < 8 * BUDGET_BYTES);
}

/* Each job is a quarter of the budget, and some are sent just as the server resumes reading. */
static void
jobs_main(void *arg)
{
    struct skein_msg job = skein_msg_of(padding, sizeof(padding));
    job.peer = pair.dealer_id;
    while (sleep_ms(200))
        MUST_BE(skein_msg_send_batch(pair.server, &job, 1, SKEIN_NEVER), 1);
}

static void
worker_main(void *arg)
{
    for (struct skein_msg job; skein_msg_recv(pair.dealer, &job, SKEIN_NEVER) == 0;) {
        skein_msg_release(&job, 1);
        if (!sleep_ms(300) ||
            skein_msg_send(pair.dealer, padding, sizeof(padding), SKEIN_NEVER) < 0)
            return;
    }
}

static void
a_worker_with_a_growing_backlog_is_read_regularly(void)
{
    pair_open(SKEIN_MSG_ROUTER);
    msg_test_send(pair.dealer, "ready");
    struct skein_msg result = msg_test_recv(pair.server);
    pair.dealer_id = result.peer;
    skein_msg_release(&result, 1);
    spawn(jobs_main);
    spawn(worker_main);
    uint64_t longest_ms = 0;
    for (unsigned i = 0; i < 400; i++) {
        result = msg_test_recv(pair.server);
        skein_msg_release(&result, 1);
        uint64_t waited_ms = lap_ms();
        longest_ms = waited_ms > longest_ms ? waited_ms : longest_ms;
    }
    /* The worker first fills the connection with results, which takes about 7 s. */
    EXPECT(longest_ms < 10000);
    EXPECT(msg_test_stats(pair.server).traffic.send_queue_bytes > 16 * BUDGET_BYTES);
}

static char event_text[512];

static void
on_event(void *arg, const struct skein_msg_event *event)
{
    if (event->kind == SKEIN_MSG_REFUSED)
        snprintf(event_text, sizeof(event_text), "%s", event->text);
}

static void
pair_open_with(struct skein_msg_options router, struct skein_msg_options dealer, uint64_t limit)
{
    event_text[0] = '\0';
    router.on_event = on_event;
    pair.server = msg_test_open(SKEIN_MSG_ROUTER, &router);
    pair.dealer = msg_test_open(SKEIN_MSG_DEALER, &dealer);
    MUST_BE(skein_msg_set(pair.dealer, SKEIN_MSG_PEER_OUTSTANDING_MAX, limit, NULL), 0);
    MUST(skein_msg_connect(pair.dealer, msg_test_listen(pair.server, "inproc://throttle", NULL),
                           NULL, NULL) >= 0);
}

/* Sends 16 MiB, and only then receives the echoes. */
static void
expect_pipeline(bool echoes_at_once)
{
    if (echoes_at_once)
        spawn(echo_main);
    for (int i = 0; i < 1024; i++)
        MUST_BE(skein_msg_send(pair.dealer, padding, sizeof(padding), msg_test_soon()), 0);
    if (!echoes_at_once)
        spawn(echo_main);
    for (int i = 0; i < 1024; i++) {
        struct skein_msg echo = msg_test_recv(pair.dealer);
        skein_msg_release(&echo, 1);
    }
    EXPECT(lap_ms() <= 200 && !event_text[0]);
}

static const struct skein_msg_options defaults;

static void
a_router_reads_on(void)
{
    pair_open_with(defaults, small, 0);
    expect_pipeline(true);
}

static void
a_dealer_reads_ahead(void)
{
    pair_open_with(small, (struct skein_msg_options){.peer_send_bytes_max = BUDGET_BYTES}, 0);
    expect_pipeline(true);
}

static void
a_dealer_with_a_limit_reads_ahead(void)
{
    pair_open_with(defaults, defaults, 2);
    expect_pipeline(true);
}

static void
a_dealer_with_a_large_budget_queues_for_a_router_that_receives_later(void)
{
    pair_open_with(defaults, (struct skein_msg_options){.peer_send_bytes_max = 16 << 20}, 0);
    expect_pipeline(false);
}

static void
a_dealer_times_out_at_its_budget_if_the_router_does_not_receive(void)
{
    pair_open_with(defaults, defaults, 0);
    int rc;
    do
        rc = skein_msg_send(pair.dealer, padding, sizeof(padding), msg_test_soon());
    while (rc == 0);
    EXPECT(rc == -SKEIN_ETIMEDOUT);
    EXPECT(msg_test_stats(pair.dealer).traffic.send_queue_bytes <= 4 << 20);
}

static void
find_idle_peer(void *out_peer, const struct skein_msg_peer_info *info)
{
    if (info->traffic.send_queue_bytes < BUDGET_BYTES)
        *(uint64_t *)out_peer = info->peer;
}

static void
a_client_that_never_reads_is_named_and_starves_nobody(void)
{
    pair_open_with((struct skein_msg_options){.send_bytes_max = 32 << 20}, small, 0);
    spawn(flood_main);
    spawn(echo_main);
    sleep_ms(3600000);
    EXPECT(strstr(event_text, "this router waits for the peer") != NULL);
    EXPECT(msg_test_stats(pair.server).traffic.send_queue_bytes <= 16 << 20);
    struct skein_msg_socket *other = msg_test_dial(SKEIN_MSG_DEALER, NULL, "inproc://throttle", 0);
    lap_ms();
    msg_test_send(other, "hello");
    msg_test_expect_text(other, "hello");
    EXPECT(lap_ms() == 0);

    /* However many peers there are, one that is not receiving gets its own budget without a wait,
     * and then most of the shared half. The total stays within the socket's budget. */
    struct skein_msg job = skein_msg_of(padding, sizeof(padding));
    struct skein_msg_socket *crowd[40];
    skein_msg_peers_visit(pair.server, find_idle_peer, &job.peer);
    for (size_t i = 0; i < BASE_COUNT_OF(crowd); i++)
        crowd[i] = msg_test_dial(SKEIN_MSG_DEALER, NULL, "inproc://throttle", 0);
    MUST_BE(skein_msg_wait_peers(pair.server, 2 + BASE_COUNT_OF(crowd), msg_test_soon()), 0);
    for (int i = 0; i < 200; i++)
        MUST_BE(skein_msg_send_batch(pair.server, &job, 1, SKEIN_MSG_NOW), 1);
    for (int i = 0; i < 480; i++)
        MUST_BE(skein_msg_send_batch(pair.server, &job, 1, msg_test_soon()), 1);
    while (skein_msg_send_batch(pair.server, &job, 1, msg_test_soon()) == 1)
        continue;
    EXPECT(msg_test_stats(pair.server).traffic.send_queue_bytes <= 32 << 20);
    for (size_t i = 0; i < BASE_COUNT_OF(crowd); i++)
        msg_test_abort(crowd[i]);
    msg_test_abort(other);
}

static void
only_a_wait_in_both_directions_is_an_event(void)
{
    struct skein_msg_options dealer = small;
    dealer.on_event = on_event;
    pair_open_with(defaults, dealer, 0);
    spawn(flood_main);
    sleep_ms(3000);
    EXPECT(!event_text[0]);
    struct skein_msg request = msg_test_recv(pair.server);
    struct skein_msg reply = skein_msg_of(padding, sizeof(padding));
    for (int i = 0; i < 128; i++)
        MUST_BE(skein_msg_reply(pair.server, &request, &reply, SKEIN_NEVER), 0);
    skein_msg_release(&request, 1);
    sleep_ms(3000);
    EXPECT(strstr(event_text, "this dealer waits for the peer") != NULL);
}

static void
around(clock_case_fn *body)
{
    skein_scope_init(&pair.scope);
    body();
    skein_scope_cancel(&pair.scope);
    skein_scope_join(&pair.scope);
    msg_test_abort(pair.dealer);
    msg_test_abort(pair.server);
}

int
main(void)
{
    clock_case_fn *cases[] = {a_replier_keeps_a_stuck_client_at_its_budget,
                              a_router_keeps_a_stuck_client_within_a_few_budgets,
                              a_worker_with_a_growing_backlog_is_read_regularly,
                              a_router_reads_on,
                              only_a_wait_in_both_directions_is_an_event,
                              a_dealer_reads_ahead,
                              a_dealer_with_a_limit_reads_ahead,
                              a_dealer_with_a_large_budget_queues_for_a_router_that_receives_later,
                              a_dealer_times_out_at_its_budget_if_the_router_does_not_receive,
                              a_client_that_never_reads_is_named_and_starves_nobody};
    return CLOCK_CASES_RUN(cases, around);
}
