/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: through any number of proxies a subscriber gets each last value once and at its own pace,
 * never an outdated one, and a flag for what it has missed. */
#include "tests/support/net_fixture.h"

#include "tests/support/msg_fixture.h"

#define TCP "tcp://127.0.0.1:0"
#define PROXY_COUNT_MAX 2
#define CACHE_BYTES ((size_t)16 << 20)
/* How long after an interruption a late subscriber connects. */
#define LATE_NS_MIN (50 * MS_NS)
#define LATE_NS_MAX (128 * LATE_NS_MIN)

struct proxy {
    struct skein_msg_socket *xsub, *xpub;
    struct skein_scope scope;
};

struct chain {
    struct skein_msg_socket *pub;
    struct proxy proxies[PROXY_COUNT_MAX];
    unsigned count;
    char pub_url[SKEIN_MSG_URL_BYTES];
    const char *url; /* for subscribers */
};

static void
proxy_main(void *arg)
{
    struct proxy *proxy = arg;
    MUST_BE(skein_msg_proxy(proxy->xsub, proxy->xpub, NULL, SKEIN_NEVER), -SKEIN_ECLOSED);
}

static void
chain_open(struct chain *chain, unsigned count, const struct skein_msg_options *publisher,
           const struct skein_msg_options *proxies)
{
    *chain = (struct chain){.pub = msg_test_open(SKEIN_MSG_PUB, publisher), .count = count};
    snprintf(chain->pub_url, sizeof(chain->pub_url), "%s",
             msg_test_listen(chain->pub, "ipc://*", NULL));
    chain->url = chain->pub_url;
    for (struct proxy *proxy = chain->proxies; proxy < chain->proxies + count; proxy++) {
        proxy->xsub = msg_test_dial(SKEIN_MSG_XSUB, NULL, chain->url, SKEIN_MSG_DIALECT_MSG);
        proxy->xpub = msg_test_open(SKEIN_MSG_XPUB, proxies);
        chain->url = msg_test_listen(proxy->xpub, TCP, NULL);
        skein_scope_init(&proxy->scope);
        MUST_BE(skein_spawn(&proxy->scope, "proxy", proxy_main, proxy, SKEIN_STACK_LARGE), 0);
        MUST_BE(skein_msg_wait_subscribed(proxy->xsub, msg_test_soon()), 0);
    }
}

static void
chain_close(struct chain *chain)
{
    for (struct proxy *proxy = chain->proxies + chain->count; proxy-- > chain->proxies;) {
        msg_test_abort(proxy->xpub);
        msg_test_abort(proxy->xsub);
        skein_scope_join(&proxy->scope);
    }
    msg_test_abort(chain->pub);
}

static struct skein_msg_socket *
subscriber(const struct chain *chain, const char *filter)
{
    struct skein_msg_options options = {.peer_recv_bytes_max = 4096};
    struct skein_msg_socket *sub =
        msg_test_dial(SKEIN_MSG_SUB, &options, chain->url, SKEIN_MSG_DIALECT_MSG);
    MUST_BE(skein_msg_subscribe(sub, filter, strlen(filter)), 0);
    return sub;
}

static struct skein_msg_socket *
settled_subscriber(const struct chain *chain, const char *filter)
{
    struct skein_msg_socket *sub = subscriber(chain, filter);
    MUST_BE(skein_msg_wait_subscribed(sub, msg_test_soon()), 0);
    return sub;
}

static void
publish(const struct chain *chain, const char *topic, const char *text)
{
    MUST_BE(skein_msg_publish(chain->pub, topic, text, strlen(text), msg_test_soon()), 0);
}

static void
expect(struct skein_msg_socket *sub, const char *text, uint32_t flags)
{
    struct skein_msg message = msg_test_recv(sub);
    MUST(msg_test_is(message.body, text));
    MUST_BE(message.gap_count, 0);
    MUST_BE(message.flags, flags);
    skein_msg_release(&message, 1);
}

static void
last_values_come_once(unsigned count, size_t publisher_bytes, size_t proxy_bytes)
{
    struct chain chain;
    chain_open(&chain, count, &(struct skein_msg_options){.last_value_bytes_max = publisher_bytes},
               &(struct skein_msg_options){.last_value_bytes_max = proxy_bytes});
    struct skein_msg_socket *early = settled_subscriber(&chain, "p.>");
    publish(&chain, "p.tea", "1");
    publish(&chain, "p.rum", "2");
    expect(early, "1", 0);
    expect(early, "2", 0);
    struct skein_msg_socket *same = settled_subscriber(&chain, "p.>");
    struct skein_msg_socket *narrow = settled_subscriber(&chain, "p.tea");
    publish(&chain, "p.tea", "3");
    expect(early, "3", 0);
    expect(same, "1", 0);
    expect(same, "2", 0);
    expect(same, "3", 0);
    expect(narrow, "1", 0);
    expect(narrow, "3", 0);
    msg_test_abort(early);
    msg_test_abort(same);
    msg_test_abort(narrow);
    chain_close(&chain);
}

static void
each_filter_gets_the_last_value(unsigned count, size_t publisher_bytes, size_t proxy_bytes)
{
    struct chain chain;
    chain_open(&chain, count, &(struct skein_msg_options){.last_value_bytes_max = publisher_bytes},
               &(struct skein_msg_options){.last_value_bytes_max = proxy_bytes});
    struct skein_msg_socket *early = settled_subscriber(&chain, "p.>");
    publish(&chain, "p.tea", "1");
    expect(early, "1", 0);
    struct skein_msg_socket *sub = subscriber(&chain, "p.*");
    MUST_BE(skein_msg_subscribe(sub, "p.tea", 5), 0);
    MUST_BE(skein_msg_wait_subscribed(sub, msg_test_soon()), 0);
    publish(&chain, "p.tea", "2");
    publish(&chain, "p.tea", "3");
    for (const char *const *text = (const char *const[]){"1", "1", "2", "3", NULL}; *text; text++)
        expect(sub, *text, 0);
    msg_test_abort(early);
    msg_test_abort(sub);
    chain_close(&chain);
}

static void
publish_numbers(const struct chain *chain, uint32_t first, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        uint32_t body[250] = {first + i};
        char topic[16];
        snprintf(topic, sizeof(topic), "p.%u", i);
        MUST_BE(skein_msg_publish(chain->pub, topic, body, sizeof(body), msg_test_soon()), 0);
    }
}

/* **Returns** the gap before the next message, whose number follows @previous by that gap. */
static uint32_t
expect_number(struct skein_msg_socket *sub, uint32_t previous)
{
    struct skein_msg message = msg_test_recv(sub);
    uint32_t number, gap_count = message.gap_count;
    memcpy(&number, message.body.data, sizeof(number));
    MUST_BE(number, previous + 1 + gap_count);
    skein_msg_release(&message, 1);
    return gap_count;
}

static void
many_values_come_at_the_readers_pace(unsigned count, enum skein_msg_overflow overflow)
{
    enum { COUNT = 3000, NEW_COUNT = 10 };
    struct chain chain;
    struct skein_msg_options options = {
        .overflow = overflow, .peer_send_bytes_max = 65536, .last_value_bytes_max = CACHE_BYTES};
    chain_open(&chain, count, &options,
               &(struct skein_msg_options){.overflow = overflow, .peer_send_bytes_max = 65536});
    publish_numbers(&chain, 1, COUNT);
    struct skein_msg_socket *sub = subscriber(&chain, "p.*");
    MUST_BE(expect_number(sub, 0), 0);
    publish_numbers(&chain, COUNT + 1, NEW_COUNT);
    for (uint32_t i = 1; i < COUNT + NEW_COUNT; i++)
        MUST_BE(expect_number(sub, i), 0);
    msg_test_abort(sub);
    chain_close(&chain);
}

/* The proxy cannot keep all last values for a subscriber that does not read, and reports the
 * dropped ones as a gap. */
static void
values_beyond_the_budget_are_a_gap(enum skein_msg_overflow overflow)
{
    enum { COUNT = 12000 };
    struct chain chain;
    chain_open(&chain, 1, &(struct skein_msg_options){.last_value_bytes_max = CACHE_BYTES},
               &(struct skein_msg_options){.overflow = overflow, .send_bytes_max = 1 << 20});
    publish_numbers(&chain, 1, COUNT);
    struct skein_msg_socket *sub = subscriber(&chain, "p.*"), *xpub = chain.proxies[0].xpub;
    EVENTUALLY(msg_test_stats(xpub).traffic.sent_count == COUNT);
    MUST(strstr(skein_msg_last_error(xpub), "last values were dropped"));
    publish_numbers(&chain, COUNT + 1, 1);
    uint64_t gap_count = 0;
    for (uint32_t number = 0; number <= COUNT; number++) {
        uint32_t gap = expect_number(sub, number);
        number += gap;
        gap_count += gap;
    }
    MUST_BE(gap_count, msg_test_drops(xpub, SKEIN_MSG_DROP_OLDEST));
    msg_test_abort(sub);
    chain_close(&chain);
}

/* Returns whether a subscriber that connects @late_ns after an interruption gets no flag for it. */
static bool
a_late_subscriber_gets_no_flag(unsigned count, uint64_t late_ns)
{
    struct chain chain;
    chain_open(&chain, count, NULL,
               &(struct skein_msg_options){.last_value_bytes_max = CACHE_BYTES});
    struct skein_msg_socket *first = settled_subscriber(&chain, "p.tea");
    publish(&chain, "p.tea", "1");
    expect(first, "1", 0);
    msg_test_close(first);
    EVENTUALLY(skein_msg_wait_subscribers(chain.pub, "p.tea", 5, 1, SKEIN_MSG_NOW) < 0);
    publish(&chain, "p.tea", "2");
    first = settled_subscriber(&chain, "p.tea");
    publish(&chain, "p.tea", "3");
    expect(first, "3", 0);

    MUST_BE(skein_msg_endpoint_close(chain.pub, 0), 0);
    publish(&chain, "p.tea", "4");
    EVENTUALLY(msg_test_stats(chain.proxies[0].xsub).peer_count == 0);
    MUST_BE(skein_sleep(skein_deadline_in(late_ns)), 0);
    struct skein_msg_socket *second = settled_subscriber(&chain, "p.tea");
    msg_test_listen(chain.pub, chain.pub_url, NULL);
    MUST_BE(skein_msg_wait_subscribers(chain.pub, "p.tea", 5, 1, msg_test_soon()), 0);
    uint64_t published_ns = skein_now_ns();
    publish(&chain, "p.tea", "5");
    expect(first, "5", SKEIN_MSG_RECONNECTED);
    /* The next proxy of a chain learns only the age of the interruption, so it dates it later by
     * the time that the news took. If that was long, it cannot tell that this subscriber came
     * later. */
    bool can_tell = count == 1 || skein_now_ns() - published_ns < late_ns;
    struct skein_msg message = msg_test_recv(second);
    MUST(msg_test_is(message.body, "5"));
    MUST_BE(message.gap_count, 0);
    MUST(message.flags == 0 || (!can_tell && message.flags == SKEIN_MSG_RECONNECTED));
    bool has_no_flag = message.flags == 0;
    skein_msg_release(&message, 1);
    msg_test_abort(first);
    msg_test_abort(second);
    chain_close(&chain);
    return has_no_flag;
}

/* A run in which the news was too slow proves nothing, so it is repeated with a later subscriber.
 */
static void
a_proxy_serves_no_outdated_value(unsigned count)
{
    uint64_t late_ns = LATE_NS_MIN;
    while (late_ns <= LATE_NS_MAX && !a_late_subscriber_gets_no_flag(count, late_ns))
        late_ns *= 2;
    MUST(late_ns <= LATE_NS_MAX);
}

/* The only subscriber leaves while the proxy waits for room in its queue. The proxy would not hear
 * of that topic's next publication, so it must not cache the one that was waiting. */
static void
a_blocked_proxy_keeps_no_value_of_a_cancelled_topic(void)
{
    static const char body[16384];
    struct chain chain;
    chain_open(&chain, 1, &(struct skein_msg_options){.overflow = SKEIN_MSG_OVERFLOW_BLOCK},
               &(struct skein_msg_options){.overflow = SKEIN_MSG_OVERFLOW_BLOCK,
                                           .last_value_bytes_max = CACHE_BYTES});
    struct skein_msg_socket *sub = settled_subscriber(&chain, "p.*");
    int rc = 0;
    for (unsigned i = 0; rc == 0; i++) {
        char topic[16];
        snprintf(topic, sizeof(topic), "p.%u", i);
        rc =
            skein_msg_publish(chain.pub, topic, body, sizeof(body), skein_deadline_in(200 * MS_NS));
    }
    MUST_BE(rc, -SKEIN_ETIMEDOUT);
    msg_test_abort(sub);
    EVENTUALLY(skein_msg_wait_subscribers(chain.pub, "p.tea", 5, 1, SKEIN_MSG_NOW) < 0);
    sub = settled_subscriber(&chain, "p.*");
    publish(&chain, "p.tea", "1");
    expect(sub, "1", 0);
    msg_test_abort(sub);
    chain_close(&chain);
}

/* A publisher that has closed cannot answer a fetch, so the proxy serves its values from its own
 * cache. */
static void
a_proxy_keeps_the_values_of_a_publisher_that_has_finished(enum skein_msg_dialect dialect)
{
    struct chain chain;
    chain_open(&chain, 1, NULL, &(struct skein_msg_options){.last_value_bytes_max = CACHE_BYTES});
    struct skein_msg_socket *xsub = chain.proxies[0].xsub;
    MUST_BE(skein_msg_subscribe(xsub, "", 0), 0);
    struct skein_msg_socket *pub =
        msg_test_dial(SKEIN_MSG_PUB, NULL, msg_test_listen(xsub, TCP, NULL), dialect);
    MUST_BE(skein_msg_wait_subscribers(pub, "p.tea", 5, 1, msg_test_soon()), 0);
    MUST_BE(skein_msg_publish(pub, "p.tea", "1", 1, msg_test_soon()), 0);
    msg_test_close(pub);
    EVENTUALLY(msg_test_stats(xsub).peer_count == 1);
    struct skein_msg_socket *sub = subscriber(&chain, "p.*");
    expect(sub, "1", 0);

    /* The next publisher may be the same program, and may have published before it connected. */
    pub = msg_test_dial(SKEIN_MSG_PUB, NULL, skein_msg_endpoint_url(xsub, 1), dialect);
    MUST_BE(skein_msg_wait_subscribers(pub, "p.tea", 5, 1, msg_test_soon()), 0);
    MUST_BE(skein_msg_publish(pub, "p.tea", "3", 1, msg_test_soon()), 0);
    expect(sub, "3", SKEIN_MSG_RECONNECTED);
    msg_test_abort(pub);
    msg_test_abort(sub);
    chain_close(&chain);
}

/* The subscriber has left most of the first connection unread when the second one begins. */
static void
a_publisher_that_dials_again_keeps_its_order(void)
{
    enum { COUNT = 20 };
    struct skein_msg_socket *sub =
        msg_test_open(SKEIN_MSG_SUB, &(struct skein_msg_options){.peer_recv_bytes_max = 4096});
    const char *url = msg_test_listen(sub, TCP, NULL);
    struct chain chain = {.pub = msg_test_open(SKEIN_MSG_PUB, NULL)};
    MUST_BE(skein_msg_subscribe(sub, "p.*", 3), 0);
    for (int round = 0; round < 2; round++) {
        if (round > 0)
            MUST_BE(skein_msg_endpoint_close(chain.pub, 0), 0);
        MUST_BE(skein_msg_connect(chain.pub, url, NULL, NULL), round);
        MUST_BE(skein_msg_wait_subscribers(chain.pub, "p.0", 3, 1, msg_test_soon()), 0);
        publish_numbers(&chain, 1 + (uint32_t)round * COUNT, COUNT);
    }
    for (uint32_t i = 0; i < 2 * COUNT; i++)
        MUST_BE(expect_number(sub, i), 0);
    msg_test_abort(sub);
    chain_close(&chain);
}

static void
stoppable_proxy_main(void *arg)
{
    struct proxy *proxy = arg;
    MUST_BE(skein_msg_proxy(proxy->xsub, proxy->xpub, NULL, SKEIN_NEVER), -SKEIN_ECANCELED);
}

/* **Returns** whether the proxy holds back some of the @count publications that it has received. */
static bool
is_gathering(const struct proxy *proxy, uint32_t count)
{
    /* The last sleep lets a proxy that is not gathering forward the publication. */
    for (bool has_all = false; !has_all;) {
        has_all = msg_test_stats(proxy->xsub).traffic.received_count == count;
        MUST_BE(skein_sleep(skein_deadline_in(1000000)), 0);
        skein_yield();
    }
    return msg_test_stats(proxy->xsub).traffic.recv_queue_bytes > 0;
}

enum stop { STOP_CANCEL, STOP_CLOSE_XSUB, STOP_CLOSE_XPUB };

/* On a machine that is too busy for a dense feed, the proxy never gathers. The test then only
 * checks that nothing is lost. */
static void
a_stopped_proxy_forwards_what_has_gathered(enum stop stop)
{
    struct chain chain;
    struct skein_msg_socket *subs[4];
    chain_open(&chain, 0, NULL, NULL);
    struct proxy proxy = {msg_test_dial(SKEIN_MSG_XSUB, NULL, chain.url, SKEIN_MSG_DIALECT_MSG),
                          msg_test_open(SKEIN_MSG_XPUB, NULL)};
    MUST_BE(skein_msg_set(proxy.xpub, SKEIN_MSG_GATHER_NS, 100000000, NULL), 0);
    chain.url = msg_test_listen(proxy.xpub, TCP, NULL);
    skein_scope_init(&proxy.scope);
    MUST_BE(skein_spawn(&proxy.scope, "proxy",
                        stop == STOP_CANCEL ? stoppable_proxy_main : proxy_main, &proxy,
                        SKEIN_STACK_LARGE),
            0);
    MUST_BE(skein_msg_wait_subscribed(proxy.xsub, msg_test_soon()), 0);
    for (size_t i = 0; i < BASE_COUNT_OF(subs); i++) {
        /* With the default budget, so that closing need not wait for the test to receive. */
        subs[i] = msg_test_dial(SKEIN_MSG_SUB, NULL, chain.url, SKEIN_MSG_DIALECT_MSG);
        MUST_BE(skein_msg_subscribe(subs[i], "p.*", 3), 0);
        MUST_BE(skein_msg_wait_subscribed(subs[i], msg_test_soon()), 0);
    }
    uint32_t count = 0;
    uint64_t until_ns = skein_deadline_in(UINT64_C(4000000000));
    do {
        count++;
        MUST_BE(skein_msg_publish(chain.pub, "p.0", &count, sizeof(count), msg_test_soon()), 0);
    } while (!is_gathering(&proxy, count) && skein_now_ns() < until_ns);
    if (stop == STOP_CANCEL)
        skein_scope_cancel(&proxy.scope);
    else
        msg_test_close(stop == STOP_CLOSE_XSUB ? proxy.xsub : proxy.xpub);
    skein_scope_join(&proxy.scope);
    if (stop == STOP_CLOSE_XSUB)
        MUST_BE(skein_msg_publish(proxy.xpub, "p.0", "later", 5, msg_test_soon()), 0);
    for (size_t i = 0; i < BASE_COUNT_OF(subs); i++) {
        for (uint32_t number = 0; number < count; number++)
            MUST_BE(expect_number(subs[i], number), 0);
        if (stop == STOP_CLOSE_XSUB)
            expect(subs[i], "later", SKEIN_MSG_RECONNECTED);
        msg_test_abort(subs[i]);
    }
    if (stop != STOP_CLOSE_XPUB)
        msg_test_abort(proxy.xpub);
    if (stop != STOP_CLOSE_XSUB)
        msg_test_abort(proxy.xsub);
    chain_close(&chain);
}

static int
all_cases(void *arg)
{
    for (unsigned count = 0; count <= PROXY_COUNT_MAX; count++) {
        last_values_come_once(count, CACHE_BYTES, 0);
        each_filter_gets_the_last_value(count, CACHE_BYTES, 0);
        for (unsigned policy = 0; policy <= SKEIN_MSG_OVERFLOW_DISCONNECT; policy++)
            many_values_come_at_the_readers_pace(count, policy);
        if (count == 0)
            continue;
        last_values_come_once(count, CACHE_BYTES, CACHE_BYTES);
        last_values_come_once(count, 0, CACHE_BYTES);
        each_filter_gets_the_last_value(count, 0, CACHE_BYTES);
        a_proxy_serves_no_outdated_value(count);
    }
    values_beyond_the_budget_are_a_gap(SKEIN_MSG_OVERFLOW_DROP_OLDEST);
    values_beyond_the_budget_are_a_gap(SKEIN_MSG_OVERFLOW_DISCONNECT);
    a_blocked_proxy_keeps_no_value_of_a_cancelled_topic();
    a_publisher_that_dials_again_keeps_its_order();
    for (enum stop stop = STOP_CANCEL; stop <= STOP_CLOSE_XPUB; stop++)
        a_stopped_proxy_forwards_what_has_gathered(stop);
    a_proxy_keeps_the_values_of_a_publisher_that_has_finished(SKEIN_MSG_DIALECT_MSG);
    a_proxy_keeps_the_values_of_a_publisher_that_has_finished(SKEIN_MSG_DIALECT_ZMTP);
    return 0;
}

static void
run_cases(void **state)
{
    net_test_run(all_cases);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases)};
    return cmocka_run_group_tests_name("msg feed", tests, NULL, NULL);
}
