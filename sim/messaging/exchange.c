/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A ROUTER and a DEALER, perhaps with a proxy between them, that exchange more than the default
 * budget of a peer in each direction. Each is one fiber, which receives nothing while it waits in a
 * send. Messages keep their order, and without faults neither side ever pauses for long.
 */
#include <inttypes.h>
#include <string.h>

#include "sim/messaging/topology.h"

#define MESSAGE_BYTES (48 << 10)
#define PAUSE_NS_MAX (600 * MS_NS)

enum order {
    ORDER_CRAWL,      /* the ROUTER sends several jobs for each result */
    ORDER_PIPELINE,   /* the DEALER sends everything, and the ROUTER answers each message */
    ORDER_BOTH_FIRST, /* both send everything before they receive */
    /* The ROUTER receives only when the DEALER has sent everything. That is no cycle, so the DEALER
     * needs a budget that holds it all. */
    ORDER_DEALER_FIRST,
    ORDER_COUNT
};

static struct exchange {
    enum order order;
    uint32_t count;
    uint64_t moved_ns;
    struct side {
        struct watched *watched;
        uint64_t peer;
        uint32_t sent_count, received_count, last_id;
    } router, dealer;
} exchange;

static void
note_progress(void)
{
    uint64_t pause_ns = true_ns() - exchange.moved_ns;
    JUDGE(run.has_faults || exchange.moved_ns == 0 || pause_ns <= PAUSE_NS_MAX,
          "a router and a dealer waited %" PRIu64 " ms for each other", pause_ns / MS_NS);
    exchange.moved_ns = true_ns();
}

static void
send_some(struct side *side, uint32_t count)
{
    static const uint8_t padding[MESSAGE_BYTES];
    for (; count > 0 && side->sent_count < exchange.count; count--) {
        uint32_t id = ++side->sent_count;
        struct skein_bytes part = skein_bytes_static(padding, sizeof(padding));
        struct skein_msg message = skein_msg_of(&id, sizeof(id));
        message.parts = &part;
        message.part_count = 1;
        message.peer = side->peer;
        int rc = skein_msg_send_batch(side->watched->socket, &message, 1, SKEIN_NEVER);
        if (skein_cancelled())
            return;
        JUDGE(rc == 1 || run.has_faults, "sending failed with %s", skein_error_name(rc));
    }
}

static bool
receive(struct side *side)
{
    struct skein_msg message;
    uint32_t id = 0;
    if (skein_msg_recv(side->watched->socket, &message, SKEIN_NEVER) < 0)
        return false;
    if (message.body.count == sizeof(id))
        memcpy(&id, message.body.data, sizeof(id));
    /* A side that has restarted after a crash is another sender, with an order of its own. */
    JUDGE(run.has_faults ? id != side->last_id : id == side->last_id + 1,
          "message %u came after %u", id, side->last_id);
    side->last_id = id;
    side->received_count++;
    side->peer = message.peer;
    skein_msg_release(&message, 1);
    note_progress();
    return true;
}

static void
router_main(struct actor *actor)
{
    struct watched router;
    uint32_t counts[ORDER_COUNT] = {8, 1, exchange.count, 1};
    exchange.router.watched = &router;
    watched_open(&router, SKEIN_MSG_ROUTER, actor, &actor->options);
    attach(&router, actor, 0, true, 0);
    while (exchange.order == ORDER_DEALER_FIRST && exchange.dealer.sent_count < exchange.count &&
           nap(100 * MS_NS))
        continue;
    while (receive(&exchange.router))
        send_some(&exchange.router, counts[exchange.order]);
    watched_close(&router);
}

static void
dealer_main(struct actor *actor)
{
    struct watched dealer;
    exchange.dealer.watched = &dealer;
    watched_open(&dealer, SKEIN_MSG_DEALER, actor, &actor->options);
    attach(&dealer, actor->partner, 0, false, actor->dialect);
    do
        send_some(&exchange.dealer, exchange.order == ORDER_CRAWL ? 1 : exchange.count);
    while (receive(&exchange.dealer));
    watched_close(&dealer);
}

static void
proxy_main(struct actor *actor)
{
    struct watched front, back;
    watched_open(&front, SKEIN_MSG_DEALER, actor, &actor->options);
    watched_open(&back, SKEIN_MSG_DEALER, actor, &actor->options);
    attach(&front, actor, 0, true, 0);
    attach(&back, actor->partner, 0, false, 0);
    proxy_run(&front, &back, NULL);
    watched_close(&front);
    watched_close(&back);
}

static struct actor *
add_with_default_budgets(void (*main)(struct actor *actor), struct actor *partner)
{
    struct actor *actor = actor_add(main, 0);
    actor->partner = partner;
    actor->options.peer_send_bytes_max = actor->options.peer_recv_bytes_max = 0;
    actor->options.compression = SKEIN_MSG_COMPRESS_NONE;
    return actor;
}

static void
exchange_build(void)
{
    memset(&exchange, 0, sizeof(exchange));
    exchange.order = draw(ORDER_COUNT);
    exchange.count = 80 + (uint32_t)draw(320);
    struct actor *router = add_with_default_budgets(router_main, NULL), *next = router;
    if (draw(4) == 0)
        router->options.overflow = SKEIN_MSG_OVERFLOW_BLOCK;
    else if (draw(2) == 0) /* everything just fits in the shared half */
        router->options.send_bytes_max = (size_t)2 * (exchange.count + 1) * MESSAGE_BYTES * 8 / 7;
    if (exchange.order != ORDER_DEALER_FIRST && draw(4) == 0)
        next = add_with_default_budgets(proxy_main, router);
    struct actor *dealer = add_with_default_budgets(dealer_main, next);
    if (exchange.order == ORDER_DEALER_FIRST) {
        dealer->options.peer_send_bytes_max = (size_t)(exchange.count + 1) * MESSAGE_BYTES;
    } else if (draw(2) == 0) { /* ZeroMQ's queues never grow */
        dealer->dialect = SKEIN_MSG_DIALECT_ZMTP;
        dealer->options.peer_send_bytes_max = dealer->options.peer_recv_bytes_max = 256 << 10;
    }
}

static void
exchange_judge(void)
{
    uint32_t count = exchange.router.received_count + exchange.dealer.received_count;
    JUDGE(run.has_faults || count == 2 * exchange.count,
          "a router and a dealer are stuck after %u of %u messages", count, 2 * exchange.count);
}

const struct scenario exchange_scenario = {exchange_build, exchange_judge};
