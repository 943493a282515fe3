/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a lent buffer comes back once its message is delivered or refused, while the sockets stay
 * open, in every pattern and with every option that keeps messages. Later peers get the contents
 * that were lent, not what the owner has written there since. */
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <time.h>

#include "base/assert.h"
#include "skein/msg_thread.h"
#include "tests/support/msg_fixture.h"

#define WAIT_MS 60000
#define BYTES ((size_t)100000)

struct shape {
    const char *name;
    enum skein_msg_pattern sends, receives;
    struct skein_msg_options sender, receiver;
    bool replies; /* the receiver asks first, and the lent message is the reply */
};

#define PAIR_OF(a, b) .name = #a " to " #b, .sends = SKEIN_MSG_##a, .receives = SKEIN_MSG_##b

static const struct shape shapes[] = {
    {PAIR_OF(PUSH, PULL)},
    {PAIR_OF(PUSH, PULL), .sender.compression = SKEIN_MSG_COMPRESS_LZ4},
    {PAIR_OF(PUSH, PULL), .receiver.latest_only = true},
    {PAIR_OF(PAIR, PAIR)},
    {PAIR_OF(BUS, BUS)},
    {PAIR_OF(DEALER, ROUTER)},
    {PAIR_OF(REQ, REP)},
    {PAIR_OF(SURVEYOR, RESPONDENT), .sender.timeout_ns = SKEIN_NEVER},
    {PAIR_OF(PUB, SUB)},
    {PAIR_OF(PUB, SUB), .sender.overflow = SKEIN_MSG_OVERFLOW_CONFLATE},
    {PAIR_OF(PUB, SUB), .sender.last_value_bytes_max = 1 << 20},
    {PAIR_OF(PUB, SUB), .sender.last_value_bytes_max = 1 << 10},
    {PAIR_OF(XPUB, SUB), .sender.last_value_bytes_max = 1 << 20},
    {PAIR_OF(REP, REQ), .replies = true},
    {PAIR_OF(REP, REQ), .replies = true, .receiver.resend = true},
    {PAIR_OF(ROUTER, REQ), .replies = true, .receiver.resend = true},
    {PAIR_OF(RESPONDENT, SURVEYOR), .replies = true, .receiver.timeout_ns = SKEIN_NEVER},
};

static uint8_t data[BYTES];
static atomic_int release_count;

static void
count_release(void *arg)
{
    atomic_fetch_add(&release_count, 1);
}

/* Then it spoils the buffer, as an owner who fills it again would. */
static void
await_release(void)
{
    for (time_t until = time(NULL) + WAIT_MS / 1000; release_count == 0; sched_yield())
        MUST(time(NULL) < until);
    MUST_BE(atomic_exchange(&release_count, 0), 1);
    memset(data, 0, sizeof(data));
}

static struct skein_msg
fill(const struct shape *shape, bool has_parts)
{
    static const struct skein_bytes part = {.data = data, .count = BYTES};
    struct skein_msg message = skein_msg_of(memset(data, 'x', sizeof(data)), BYTES);
    if (shape->receives == SKEIN_MSG_SUB)
        message.topic = skein_bytes_static("frame", 5);
    if (has_parts) {
        message.parts = &part;
        message.part_count = 1;
        message.flags = SKEIN_MSG_SHARE_PARTS;
    }
    return message;
}

static void
expect_contents(struct skein_msgt *socket, bool has_parts)
{
    struct skein_msg *got = NULL;
    MUST_BE(skein_msgt_recv(socket, &got, WAIT_MS), 0);
    MUST(got->status == 0 && got->body.count == BYTES && got->part_count == has_parts);
    MUST(!memchr(got->body.data, 0, BYTES));
    MUST(!has_parts || !memchr(got->parts[0].data, 0, BYTES));
    skein_msgt_release(got);
}

static struct skein_msgt *
open_listening(enum skein_msg_pattern pattern, const struct skein_msg_options *options,
               const char *wanted, char out_url[SKEIN_MSG_URL_BYTES])
{
    struct skein_msgt *socket = NULL;
    MUST_BE(skein_msgt_open(&socket, pattern, options, NULL), 0);
    MUST_BE(skein_msgt_listen(socket, wanted, NULL, NULL), 0);
    MUST_BE(skein_msgt_endpoint_url(socket, 0, out_url), 0);
    return socket;
}

static struct skein_msgt *
open_receiver(const struct shape *shape, const char *url)
{
    struct skein_msgt *socket = NULL;
    MUST_BE(skein_msgt_open(&socket, shape->receives, &shape->receiver, NULL), 0);
    MUST_BE(skein_msgt_connect(socket, url, NULL, NULL), 0);
    if (shape->receives == SKEIN_MSG_SUB) {
        MUST_BE(skein_msgt_subscribe(socket, "frame", 5), 0);
        MUST_BE(skein_msgt_wait_subscribed(socket, WAIT_MS), 0);
    }
    MUST_BE(skein_msgt_wait_peers(socket, 1, WAIT_MS), 0);
    return socket;
}

static void
try_shape(const struct shape *shape, const char *wanted, bool has_parts)
{
    char url[SKEIN_MSG_URL_BYTES];
    printf("%s over %s, %s parts\n", shape->name, wanted, has_parts ? "with" : "without");
    fflush(stdout);
    struct skein_msgt *sender = open_listening(shape->sends, &shape->sender, wanted, url);
    struct skein_msgt *receiver = open_receiver(shape, url);
    struct skein_msg lent = fill(shape, has_parts), question = skein_msg_of("?", 1), *request;
    MUST_BE(skein_msgt_wait_peers(sender, 1, WAIT_MS), 0);
    if (shape->replies) {
        MUST_BE(skein_msgt_send(receiver, &question, WAIT_MS), 0);
        MUST_BE(skein_msgt_recv(sender, &request, WAIT_MS), 0);
        MUST_BE(skein_msgt_reply_lent(sender, request, &lent, count_release, NULL, WAIT_MS), 0);
        skein_msgt_release(request);
    } else {
        MUST_BE(skein_msgt_send_lent(sender, &lent, count_release, NULL, WAIT_MS), 0);
    }
    expect_contents(receiver, has_parts);
    await_release();
    if (shape->sender.last_value_bytes_max > BYTES) {
        struct skein_msgt *late = open_receiver(shape, url);
        expect_contents(late, has_parts);
        skein_msgt_close(late);
    }
    skein_msgt_close(sender);
    skein_msgt_close(receiver);
}

/* The PUB has no subscriber, and the PULL ends the connection over the size. */
static void
try_undelivered(enum skein_msg_pattern sends, enum skein_msg_pattern receives)
{
    const struct shape shape = {.receives = receives, .receiver.message_bytes_max = BYTES / 2};
    const struct skein_msg_options options = {.last_value_bytes_max = 1 << 20};
    char url[SKEIN_MSG_URL_BYTES];
    bool publishes = sends == SKEIN_MSG_PUB;
    struct skein_msgt *sender =
        open_listening(sends, publishes ? &options : NULL, "tcp://127.0.0.1:0", url);
    struct skein_msgt *receiver = publishes ? NULL : open_receiver(&shape, url);
    struct skein_msg lent = fill(&shape, false);
    MUST_BE(skein_msgt_send_lent(sender, &lent, count_release, NULL, WAIT_MS), 0);
    await_release();
    skein_msgt_close(sender);
    skein_msgt_close(receiver);
}

static void *
run_proxy(void *arg)
{
    struct skein_msgt **sides = arg;
    MUST_BE(skein_msgt_proxy(sides[0], sides[1], NULL, -1), -SKEIN_ECLOSED);
    return NULL;
}

/* Within the process, the proxy's cache is handed the publisher's own buffer. */
static void
try_caching_proxy(void)
{
    const struct shape shape = {PAIR_OF(PUB, SUB)};
    const struct skein_msg_options caching = {.last_value_bytes_max = 1 << 20};
    char front[SKEIN_MSG_URL_BYTES], back[SKEIN_MSG_URL_BYTES];
    struct skein_msgt *pub = open_listening(SKEIN_MSG_PUB, NULL, "inproc://front", front);
    struct skein_msgt *sides[2] = {NULL,
                                   open_listening(SKEIN_MSG_XPUB, &caching, "inproc://back", back)};
    pthread_t thread;
    MUST_BE(skein_msgt_open(&sides[0], SKEIN_MSG_XSUB, NULL, NULL), 0);
    MUST_BE(skein_msgt_connect(sides[0], front, NULL, NULL), 0);
    MUST_BE(pthread_create(&thread, NULL, run_proxy, sides), 0);
    struct skein_msgt *first = open_receiver(&shape, back);
    struct skein_msg lent = fill(&shape, false);
    MUST_BE(skein_msgt_wait_subscribers(pub, "frame", 5, 1, WAIT_MS), 0);
    MUST_BE(skein_msgt_send_lent(pub, &lent, count_release, NULL, WAIT_MS), 0);
    expect_contents(first, false);
    await_release();
    struct skein_msgt *late = open_receiver(&shape, back);
    expect_contents(late, false);
    MUST_BE(skein_msgt_shutdown(sides[0], WAIT_MS, NULL), 0);
    MUST_BE(pthread_join(thread, NULL), 0);
    struct skein_msgt *all[] = {late, first, sides[0], sides[1], pub};
    for (size_t i = 0; i < BASE_COUNT_OF(all); i++)
        skein_msgt_close(all[i]);
}

int
main(void)
{
    for (size_t i = 0; i < BASE_COUNT_OF(shapes); i++) {
        for (int has_parts = 0; has_parts < 2; has_parts++) {
            try_shape(&shapes[i], "tcp://127.0.0.1:0", has_parts);
            try_shape(&shapes[i], "inproc://lend", has_parts);
        }
    }
    try_undelivered(SKEIN_MSG_PUB, SKEIN_MSG_SUB);
    try_undelivered(SKEIN_MSG_PUSH, SKEIN_MSG_PULL);
    try_caching_proxy();
    return 0;
}
