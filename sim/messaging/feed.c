/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A feed: one or two publishers, a tree of up to three proxies, and subscribers at any of them.
 * Publishers feed the first proxy. A proxy's XSUB has its first port, and its XPUB the second.
 */
#include "sim/messaging/feed.h"

#include <string.h>

#include "base/assert.h"

struct feed feed;

/* ---- publishers ---- */

/* Publishes once on each of @topics, and gives up on those that are left after @patience_ns. */
static void
publish_batch(struct watched *pub, const uint32_t *topics, size_t count, uint64_t patience_ns)
{
    char texts[BATCH_COUNT_MAX][TOPIC_BYTES];
    /* Publish without suspending, so that the model has the publications in their true order. */
    for (uint64_t until_ns = skein_deadline_in(patience_ns); skein_now_ns() < until_ns;) {
        struct skein_msg *messages = batch_make(feed.count + 1, count);
        for (size_t i = 0; i < count; i++)
            messages[i].topic = topic_name(topics[i], texts[i]);
        int rc = skein_msg_send_batch(pub->socket, messages, count, SKEIN_MSG_NOW);
        skein_assert(rc <= (int)count);
        for (int i = 0; i < rc; i++, count--) {
            uint32_t id = feed.count + 1, topic = *topics++;
            note("%u publishes %u of %s", pub->port, id, texts[i]);
            feed.log[id].topic = (uint16_t)topic;
            feed.log[id].socket_count = feed.socket_counts[topic % feed.publisher_count];
            feed.log[id].previous = feed.latest[topic];
            feed.latest[topic] = feed.count = id;
        }
        if (count == 0)
            return;
        if (!nap(20 * MS_NS))
            return;
    }
    JUDGE(run.phase != PHASE_FINAL, "a publisher is still blocked");
}

static void
publish(struct watched *pub, uint32_t topic, uint64_t patience_ns)
{
    publish_batch(pub, &topic, 1, patience_ns);
}

static int
publisher_attach(struct watched *pub, const struct actor *actor)
{
    return actor->listens ? attach(pub, actor, 1, true, 0)
                          : attach(pub, feed.proxies[0], 0, false, 0);
}

static void
publish_burst(struct watched *pub, const struct actor *actor)
{
    uint32_t own_count = feed.topic_count / feed.publisher_count;
    /* Most bursts use only three topics. The others seldom change, so new subscribers learn them
     * mostly from the cache of last values. */
    uint32_t span = below(4) == 0 ? own_count : 3;
    size_t left_count = 1 + below(below(8) == 0 ? 120 : 8);
    for (size_t count; left_count > 0; left_count -= count) {
        uint32_t topics[BATCH_COUNT_MAX] = {0};
        count = batch_count(left_count);
        if (feed.count + count > PUBLICATION_COUNT_MAX - 2 * TOPIC_COUNT_MAX)
            return;
        for (size_t i = 0; i < count; i++)
            topics[i] = (uint32_t)below(span) * feed.publisher_count + actor->number;
        publish_batch(pub, topics, count, 50 * MS_NS);
    }
}

static void
publisher_main(struct actor *actor)
{
    struct watched pub;
    watched_open(&pub, SKEIN_MSG_PUB, actor, &actor->options);
    feed.cached_after[actor->number] = feed.count;
    feed.socket_counts[actor->number] += !actor->listens;
    for (uint32_t topic = actor->number; topic < feed.topic_count; topic += feed.publisher_count)
        publish(&pub, topic, 1 + MS_NS);
    int endpoint = publisher_attach(&pub, actor);
    while (run.phase == PHASE_BUSY && nap(100 * MS_NS)) {
        publish_burst(&pub, actor);
        if (!feed.has_churn || below(60) > 0)
            continue;
        SKEIN_SOMETIMES("feed.publisher_away");
        feed.is_disturbed = true;
        skein_msg_endpoint_close(pub.socket, endpoint);
        publish_burst(&pub, actor);
        nap(300 * MS_NS);
        endpoint = publisher_attach(&pub, actor);
    }
    /* One more publication of each topic reveals any message that a subscriber has missed without
     * getting a gap flag. */
    for (uint32_t topic = actor->number; await_phase(PHASE_FINAL) && topic < feed.topic_count;
         topic += feed.publisher_count) {
        publish(&pub, topic, 5 * SECOND_NS);
        skein_sleep(skein_deadline_in(20 * MS_NS));
    }
    /* Publish once more under each of the three topic letters, because a subscriber learns of a gap
     * only from a later message. The pauses keep a proxy from gathering these messages into one
     * batch. */
    for (uint32_t i = 0; feed.may_overflow_at_end && i < 3; i++)
        if (skein_sleep(skein_deadline_in(300 * MS_NS)) == 0)
            publish(&pub, actor->number + i * feed.publisher_count, 5 * SECOND_NS);
    skein_sleep(SKEIN_NEVER);
    watched_close(&pub);
}

/* ---- proxies ---- */

static void
on_link_event(void *arg, const struct skein_msg_event *event)
{
    feed.is_disturbed |= event->kind == SKEIN_MSG_DISCONNECTED;
    if (event->kind == SKEIN_MSG_CONNECTED) {
        feed.link_count++;
        feed.linked_ns = true_ns();
    }
}

static void
on_subscriber_event(void *arg, const struct skein_msg_event *event)
{
    feed.is_disturbed |= event->kind == SKEIN_MSG_DISCONNECTED && event->error != -SKEIN_ECLOSED;
}

static void
proxy_main(struct actor *actor)
{
    while (!skein_cancelled()) {
        struct watched xsub, xpub;
        struct skein_msg_options options = actor->options;
        options.overflow = 0;
        options.on_event = on_link_event;
        watched_open(&xsub, SKEIN_MSG_XSUB, actor, &options);
        watched_open(&xpub, SKEIN_MSG_XPUB, actor, &actor->options);
        /* Either gather no messages or gather them for a long time, because messages are so rare
         * here that a short window would never collect several. */
        uint64_t gather_ns = below(2) * 90 * MS_NS;
        feed.may_overflow_at_end |= gather_ns > 0 && !feed.is_lossless;
        JUDGE(skein_msg_set(xpub.socket, SKEIN_MSG_GATHER_NS, gather_ns, NULL) == 0,
              "gather_ns was refused");
        attach(&xsub, actor, 0, true, 0);
        attach(&xpub, actor, 1, true, 0);
        if (actor->partner)
            attach(&xsub, actor->partner, 1, false, 0);
        for (uint32_t i = 0; !actor->partner && i < feed.publisher_count; i++)
            if (feed.publishers[i]->listens)
                attach(&xsub, feed.publishers[i], 1, false, 0);
        /* With churn, stop and restart the proxy at random deadlines, as a program does that has
         * other work to do in between. */
        int rc;
        do {
            note("%u starts its proxy", actor->port);
            rc = skein_msg_proxy(xsub.socket, xpub.socket, NULL,
                                 feed.has_churn && run.phase == PHASE_BUSY
                                     ? skein_deadline_in(1 + below(4 * SECOND_NS))
                                     : SKEIN_NEVER);
        } while (rc == -SKEIN_ETIMEDOUT && (run.phase != PHASE_BUSY || below(3) > 0));
        feed.is_disturbed = true;
        watched_close(&xpub);
        watched_close(&xsub);
        nap(300 * MS_NS);
    }
}

/* ---- subscribers ---- */

static void
subscribe(struct watched *sub, struct reception *reception, unsigned choice)
{
    static const struct {
        const char *filter, *letters;
    } filters[] = {{"a.>", "a"}, {"b.*", "b"}, {"c.*", "c"}, {"*.*", "abc"}, {"", "abc"}};
    choice %= BASE_COUNT_OF(filters);
    note("%u subscribes to \"%s\"", sub->port, filters[choice].filter);
    reception_subscribe(reception, filters[choice].letters);
    JUDGE(skein_msg_subscribe(sub->socket, filters[choice].filter,
                              strlen(filters[choice].filter)) == 0,
          "a subscription failed");
}

static bool
receive_until(struct watched *sub, struct reception *reception, uint64_t deadline_ns)
{
    struct skein_msg message;
    int rc;
    while ((rc = skein_msg_recv(sub->socket, &message, deadline_ns)) == 0) {
        note("%u receives %u of %.*s, gap %u, flags %u", sub->port,
             body_id(message.body, PUBLICATION_COUNT_MAX), (int)message.topic.count,
             (const char *)message.topic.data, message.gap_count, message.flags);
        reception_judge(reception, &message);
        skein_msg_release(&message, 1);
        if (run.phase == PHASE_BUSY && below(300) == 0)
            nap(1500 * MS_NS);
    }
    return rc != -SKEIN_ECANCELED;
}

static unsigned
subscriber_open(struct watched *sub, struct reception *reception, const struct actor *actor)
{
    struct skein_msg_options options = actor->options;
    unsigned choice = (unsigned)below(5);
    options.on_event = on_subscriber_event;
    *reception = (struct reception){.has_flags = actor->dialect == SKEIN_MSG_DIALECT_MSG};
    watched_open(sub, SKEIN_MSG_SUB, actor, &options);
    attach(sub, actor->partner, 1, false, actor->dialect);
    subscribe(sub, reception, choice);
    if (reception->has_flags &&
        skein_msg_wait_subscribed(sub->socket, skein_deadline_in(1 + below(100 * MS_NS))) == 0)
        reception_acknowledge(reception);
    return choice;
}

/* The subscriber adds a second filter, or widens its filter and cancels the first without
 * waiting. */
static void
change_filters(struct watched *sub, struct reception *reception, unsigned choice)
{
    static const char *const first[] = {"a.>", "b.*", "c.*"};
    if (choice >= BASE_COUNT_OF(first) || below(2) == 0 || !reception->has_flags) {
        subscribe(sub, reception, choice + 1);
        return;
    }
    SKEIN_SOMETIMES("feed.filter_widened");
    subscribe(sub, reception, 3);
    skein_msg_unsubscribe(sub->socket, first[choice], 3);
}

static void
subscriber_main(struct actor *actor)
{
    struct reception reception;
    struct watched sub;
    for (bool stays = false; !stays && !skein_cancelled(); nap(SECOND_NS)) {
        unsigned choice = subscriber_open(&sub, &reception, actor);
        receive_until(&sub, &reception, skein_deadline_in(1 + below(2 * SECOND_NS)));
        if (below(3) == 0 && run.phase == PHASE_BUSY)
            change_filters(&sub, &reception, choice);
        receive_until(&sub, &reception, skein_deadline_in(1 + below(SECOND_NS)));
        stays = run.phase != PHASE_BUSY || below(6) == 0;
        while (stays && run.phase < PHASE_CHECK &&
               receive_until(&sub, &reception, skein_deadline_in(SECOND_NS)))
            continue;
        if (stays && !skein_cancelled())
            reception_judge_end(&reception, false);
        watched_close(&sub);
    }
    feed.unfinished_count -= !skein_cancelled();
}

/* This subscriber joins while nothing is published, before and after the final publications. */
static void
latecomer_main(struct actor *actor)
{
    struct reception reception;
    struct watched sub;
    for (enum phase phase = PHASE_CALM; phase <= PHASE_CHECK && await_phase(phase); phase += 2) {
        if (phase == PHASE_CALM)
            skein_sleep(skein_deadline_in((run.heartbeat_ns == 0 ? 30 : 7) * SECOND_NS));
        subscriber_open(&sub, &reception, actor);
        if (receive_until(&sub, &reception, skein_deadline_in(3 * SECOND_NS)) && run.phase == phase)
            reception_judge_end(&reception, true);
        watched_close(&sub);
    }
    feed.unfinished_count -= !skein_cancelled();
}

/* ---- the topology ---- */

static void
draw_publishing(struct actor *actor)
{
    actor->options.overflow = feed.is_lossless ? SKEIN_MSG_OVERFLOW_BLOCK : draw(5);
    actor->options.profile = draw(4) == 0 ? SKEIN_MSG_THROUGHPUT : SKEIN_MSG_BALANCED;
    if (!feed.is_lossless && draw(8) == 0) {
        actor->options.send_bytes_max = 32768;
        feed.may_drop_values = true;
    }
}

static void
feed_build(void)
{
    memset(&feed, 0, sizeof(feed));
    feed.proxy_count = draw(8) == 0 ? 0 : 1 + (uint32_t)draw(PROXY_COUNT_MAX);
    feed.publisher_count = feed.proxy_count == 0 ? 1 : 1 + (uint32_t)draw(PUBLISHER_COUNT_MAX);
    feed.topic_count = draw(3) == 0 ? TOPIC_COUNT_MAX : 12;
    feed.is_lossless = draw(2) == 0;
    feed.has_churn = draw(3) == 0;
    for (uint32_t i = 0; i < feed.publisher_count; i++) {
        struct actor *actor = feed.publishers[i] = actor_add(publisher_main, i);
        static const size_t cache_sizes[] = {0, 8192, 4 << 20, 4 << 20};
        draw_publishing(actor);
        actor->listens = feed.proxy_count == 0 || draw(2) == 0;
        actor->options.last_value_bytes_max = cache_sizes[draw(BASE_COUNT_OF(cache_sizes))];
        feed.caches_all[i] = actor->options.last_value_bytes_max > 8192;
    }
    for (uint32_t i = 0; i < feed.proxy_count; i++) {
        struct actor *actor = feed.proxies[i] = actor_add(proxy_main, i);
        draw_publishing(actor);
        actor->partner = i > 0 ? feed.proxies[draw(i)] : NULL;
        actor->options.last_value_bytes_max = draw(2) == 0 ? 0 : (size_t)8192 << draw(10);
        feed.has_own_caches |= actor->options.last_value_bytes_max > 0;
    }
    feed.unfinished_count = 2 + (uint32_t)draw(SUBSCRIBER_COUNT_MAX - 1);
    for (uint32_t i = 0; i < feed.unfinished_count; i++) {
        struct actor *actor = actor_add(i == 0 ? latecomer_main : subscriber_main, i);
        actor->partner =
            feed.proxy_count > 0 ? feed.proxies[draw(feed.proxy_count)] : feed.publishers[0];
        actor->dialect = draw(6) == 0 ? SKEIN_MSG_DIALECT_ZMTP : SKEIN_MSG_DIALECT_MSG;
    }
}

static void
feed_judge(void)
{
    JUDGE(feed.unfinished_count == 0, "%u subscribers are stuck", feed.unfinished_count);
}

const struct scenario feed_scenario = {feed_build, feed_judge};
