/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages and keyspace events. A script increments one of a few counters, which are spread over
 * the slots, and publishes its value. For as long as a subscriber stays connected, it must get each
 * counter's values in order, each once and each after its event, whatever happens to the cluster.
 * Once all is healed the subscriber must get the last value or be closed, also on a node that was
 * removed. It has one pattern, or adds and drops channels or shard channels, which changes its
 * node's filter. Other keys are set and expire, and no expiry may be reported twice.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/sim/workload/workload.h"

#define TEXT_BYTES 48
#define CROWD_COUNT 15u
#define PING_NS SECOND_NS
#define ANSWER_NS (8 * SECOND_NS)
/* A node that is cut off closes its subscribers after 30 to 40 s. */
#define DRAIN_NS (45 * SECOND_NS)
#define ARG(literal) ((struct kv_arg){(const uint8_t *)(literal), sizeof(literal) - 1})

static const char script[] = "local n = redis.call('INCR', KEYS[1]) "
                             "redis.call('PUBLISH', KEYS[1], n) "
                             "redis.call('SPUBLISH', KEYS[1], n) return n";

enum style { BY_PATTERN, BY_CHANNEL, BY_SHARD_CHANNEL, STYLE_COUNT };

struct heard {
    /* An upper bound on the first value that may arrive after subscribing, since a higher one means
     * a lost message. It is UINT64_MAX while there is no subscription. */
    uint64_t first_max;
    uint64_t last, event_count;
    bool has_expired;
};

struct subscriber {
    struct sim_cluster *cluster;
    struct kv_client *connection;
    uint32_t node;
    enum style style;
    bool has_events;
    struct heard channels[SIM_CHANNELS];
};

/* Whether @node is known to send keyspace events. With plan->commands none is, because the clients
 * that send every command also change that setting. */
bool
sim_node_sends_events(const struct sim_plan *plan, uint32_t node)
{
    return sim_plan_has_operator(plan) && !plan->commands && node % 2 == 1;
}

void
workload_pubsub_turn(struct sim_client *client)
{
    unsigned number = (unsigned)(skein_random() % SIM_CHANNELS);
    struct sim_channel *channel = &client->cluster->channels[number];
    struct workload_call call;
    char counter[TEXT_BYTES], brief[TEXT_BYTES], ms[TEXT_BYTES];
    snprintf(counter, sizeof counter, "feed:c%u", number);
    snprintf(brief, sizeof brief, "feed:b%u", number);
    snprintf(ms, sizeof ms, "%u", 1 + (unsigned)(skein_random() % 1500));
    workload_call_init(&call, client);
    WORKLOAD_SEND(&call, "SET", brief, "v", "PX", ms);
    WORKLOAD_SEND(&call, "EVAL", script, "1", counter);
    channel->possible++;
    enum workload_outcome outcome = workload_receive(&call);
    channel->possible -= outcome == WORKLOAD_REFUSED;
    if (outcome == WORKLOAD_DONE && (uint64_t)call.reply.integer > channel->acknowledged)
        channel->acknowledged = (uint64_t)call.reply.integer;
    workload_call_deinit(&call);
}

static void
text_of(const struct kv_reply *reply, char out[TEXT_BYTES])
{
    snprintf(out, TEXT_BYTES, "%.*s", (int)reply->text.count,
             reply->text.count ? (const char *)reply->text.data : "");
}

static void
take_value(struct subscriber *subscriber, unsigned number, uint64_t value)
{
    struct heard *channel = &subscriber->channels[number];
    bool skips = channel->last ? value > channel->last + 1 : value > channel->first_max;
    bool lacks_event = subscriber->has_events && channel->event_count != 1;
    if (value <= channel->last || skips || lacks_event)
        sim_violation(subscriber->cluster, SIM_SAFETY,
                      "a subscriber of node %u got message %" PRIu64 " of channel %u after %" PRIu64
                      ", with %" PRIu64 " events between them",
                      subscriber->node, value, number, channel->last, channel->event_count);
    channel->last = value;
    channel->event_count = 0;
}

static void
take_message(struct subscriber *subscriber, const struct kv_reply *message)
{
    char name[TEXT_BYTES], text[TEXT_BYTES];
    text_of(&message->elements[message->element_count - 2], name);
    text_of(&message->elements[message->element_count - 1], text);
    const char *key = strstr(name, "feed:");
    unsigned number = key ? (unsigned)(key[6] - '0') : SIM_CHANNELS;
    skein_assert(number < SIM_CHANNELS);
    struct heard *channel = &subscriber->channels[number];
    if (key == name) {
        take_value(subscriber, number, strtoull(text, NULL, 10));
    } else if (key[5] == 'c') {
        channel->event_count++;
    } else {
        bool expires = strcmp(text, "expired") == 0;
        if (expires && channel->has_expired && subscriber->has_events)
            sim_violation(subscriber->cluster, SIM_SAFETY, "node %u reported twice that %s expired",
                          subscriber->node, key);
        channel->has_expired = expires;
    }
}

/* Takes messages up to the reply to a command. Returns false if the connection has ended. */
static bool
ask(struct subscriber *subscriber, const struct kv_arg *argv, uint32_t argc)
{
    bool is_message = true, is_open = true;
    kv_client_send(subscriber->connection, argv, argc);
    while (is_open && is_message) {
        struct kv_reply reply = {0};
        is_open = kv_client_receive(subscriber->connection, &reply,
                                    skein_deadline_in(sim_stretch_ns(&subscriber->cluster->plan,
                                                                     ANSWER_NS))) == 0 &&
                  reply.type != KV_REPLY_ERROR;
        is_message =
            is_open && reply.element_count >= 3 && reply.elements[2].type != KV_REPLY_INTEGER;
        if (is_message)
            take_message(subscriber, &reply);
        kv_reply_deinit(&reply);
    }
    return is_open;
}

static bool
has_all(const struct subscriber *subscriber)
{
    for (unsigned i = 0; i < SIM_CHANNELS; i++) {
        uint64_t acknowledged = subscriber->cluster->channels[i].acknowledged;
        if (acknowledged >= subscriber->channels[i].first_max &&
            acknowledged > subscriber->channels[i].last)
            return false;
    }
    return true;
}

/* Subscribes to a channel, or unsubscribes from it. Returns false if the connection has ended. */
static bool
toggle(struct subscriber *subscriber, unsigned number)
{
    struct heard *channel = &subscriber->channels[number];
    bool joins = channel->first_max == UINT64_MAX;
    char name[TEXT_BYTES];
    struct kv_arg argv[] = {
        joins ? ARG("SUBSCRIBE") : ARG("UNSUBSCRIBE"),
        {(const uint8_t *)name, (size_t)snprintf(name, sizeof name, "feed:c%u", number)}};
    if (subscriber->style == BY_SHARD_CHANNEL)
        argv[0] = joins ? ARG("SSUBSCRIBE") : ARG("SUNSUBSCRIBE");
    if (!ask(subscriber, argv, 2))
        return false;
    *channel =
        (struct heard){joins ? subscriber->cluster->channels[number].possible + 1 : UINT64_MAX};
    return true;
}

static bool
subscribe(struct subscriber *subscriber)
{
    if (subscriber->style != BY_PATTERN) {
        for (unsigned i = 0; i < SIM_CHANNELS; i++)
            subscriber->channels[i].first_max = UINT64_MAX;
        return toggle(subscriber, (unsigned)(skein_random() % SIM_CHANNELS));
    }
    if (!ask(subscriber, (const struct kv_arg[]){ARG("PSUBSCRIBE"), ARG("*feed:[bc]?")}, 2))
        return false;
    for (unsigned i = 0; i < SIM_CHANNELS; i++)
        subscriber->channels[i].first_max = subscriber->cluster->channels[i].possible + 1;
    return true;
}

static void
listen_until_closed(struct subscriber *subscriber)
{
    struct sim_cluster *cluster = subscriber->cluster;
    uint64_t until_ns = SKEIN_NEVER;
    if (!subscribe(subscriber))
        return;
    /* A dense run changes its subscriptions more often, because the run is short, and most bugs in
     * a node's filter of channels show just after a change. */
    uint64_t pause_ns = cluster->plan.dense ? PING_NS / SIM_DENSE_DIVISOR : PING_NS;
    while (skein_sleep(skein_deadline_in(pause_ns)) == 0 && ask(subscriber, &ARG("PING"), 1)) {
        /* Now and then the subscriber reconnects, so that subscriptions also begin under all
         * circumstances. */
        if (!cluster->workload_stopping && skein_random() % 16 == 0)
            return;
        if (subscriber->style != BY_PATTERN && !cluster->workload_stopping &&
            !toggle(subscriber, (unsigned)(skein_random() % SIM_CHANNELS)))
            return;
        if (!cluster->workload_stopping)
            continue;
        if (has_all(subscriber))
            return;
        until_ns = until_ns == SKEIN_NEVER
                       ? skein_deadline_in(sim_stretch_ns(&cluster->plan, DRAIN_NS))
                       : until_ns;
        if (skein_now_ns() > until_ns) {
            sim_violation(cluster, SIM_SAFETY,
                          "a subscriber of node %u was left waiting in silence", subscriber->node);
            return;
        }
    }
}

static bool
join_crowd(struct kv_client **out_client, const struct skein_addr *addr)
{
    struct kv_reply reply = {0};
    if (kv_client_connect(out_client, addr, skein_deadline_in(400 * MS_NS)) < 0)
        return false;
    int rc = kv_client_call(*out_client, &reply, skein_deadline_in(400 * MS_NS), 2,
                            (const char *const[]){"SUBSCRIBE", "crowd"});
    kv_reply_deinit(&reply);
    if (rc < 0)
        kv_client_close(*out_client);
    return rc == 0;
}

void
workload_pubsub_listen(void *arg)
{
    struct sim_cluster *cluster = arg;
    while (!cluster->workload_stopping && skein_sleep(skein_deadline_in(100 * MS_NS)) == 0) {
        uint32_t node = 1 + (uint32_t)(skein_random() % cluster->plan.node_count);
        enum style style = (enum style)(skein_random() % STYLE_COUNT);
        struct subscriber subscriber = {cluster, .node = node, .style = style,
                                        .has_events = style == BY_PATTERN &&
                                                      sim_node_sends_events(&cluster->plan, node)};
        struct skein_addr addr = sim_group_addr(cluster, node, 0);
        if (sim_node_is_witness(&cluster->nodes[node - 1]) ||
            kv_client_connect(&subscriber.connection, &addr, skein_deadline_in(400 * MS_NS)) < 0)
            continue;
        /* Sometimes connect a crowd of idle subscribers, because a node with that many clients
         * migrates the next subscriber to another shard. */
        struct kv_client *crowd[CROWD_COUNT];
        uint32_t count = 0, wanted_count = skein_random() % 3 == 0 ? CROWD_COUNT : 0;
        while (count < wanted_count && join_crowd(&crowd[count], &addr))
            count++;
        listen_until_closed(&subscriber);
        while (count > 0)
            kv_client_close(crowd[--count]);
        kv_client_close(subscriber.connection);
    }
}
