/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: once a faulty network has healed, the views of skein/cluster.h agree with the truth. Every
 * node lists all others with their newest tags, and its events say the same. Then a broadcast and a
 * message to a tag reach just the right nodes once, and a node that leaves is seen to, and is
 * forgotten. The last node is admitted by a ticket. A reader that falls behind loses the oldest
 * events, and is told once how many.
 *
 *     sim_gossip_test [COUNT [FIRST_SEED]]
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/units.h"
#include "cluster/gossip/node/node.h"
#include "sim/library_tests.h"
#include "skein/cluster.h"
#include "skein/fiber.h"
#include "skein/sim.h"

#define NODE_COUNT 4u
#define ALL ((1u << NODE_COUNT) - 1)
#define LAST (NODE_COUNT - 1)
#define WAITING_MAX 1024u /* events, as skein/cluster.h says */
#define POLL_NS (50 * MS_NS)
#define FORGET_NS (20000 * MS_NS)

/* All nodes finish each phase before any begins the next. */
enum phase { AGREE, ANNOUNCE, LEAVE, PHASE_COUNT };

/* Nodes are numbered from 0 here, and sets of them are bits. */
struct node {
    struct truth *truth;
    struct skein_cluster *cluster;
    struct skein_key key;
    uint32_t number;
    char tags[32];
    uint32_t up, left; /* by its events */
    uint32_t broadcasts, messages, outcome_count;
    char seen_tags[NODE_COUNT][SKEIN_CLUSTER_TAGS_BYTES];
};

struct truth {
    struct skein_sim *sim;
    struct node nodes[NODE_COUNT];
    char ticket[SKEIN_CLUSTER_TICKET_BYTES];
    uint32_t finished[PHASE_COUNT];
};

#define EXPECT(node, holds)                                                                       \
    ((holds) ? (void)0                                                                            \
             : skein_sim_fail((node)->truth->sim, "node %u, line %d: not %s", (node)->number + 1, \
                              __LINE__, #holds))

static uint32_t
number_of(const struct node *node, const struct skein_public_key *id)
{
    uint32_t at = 0;
    while (at < LAST && !skein_public_key_equal(id, &node->truth->nodes[at].key.public_key))
        at++;
    EXPECT(node, skein_public_key_equal(id, &node->truth->nodes[at].key.public_key));
    return at;
}

static int
on_message(void *arg, const struct skein_cluster_message *message)
{
    struct node *node = arg;
    uint32_t from = number_of(node, &message->from);
    EXPECT(node, node->number % 2 == 0 && !(node->messages >> from & 1));
    EXPECT(node, message->count == sizeof from && memcmp(message->data, &from, sizeof from) == 0);
    node->messages |= 1u << from;
    return 0;
}

static void
on_outcome(void *arg, uint64_t id, const struct skein_public_key *to, int status)
{
    struct node *node = arg;
    EXPECT(node, status == 0 && number_of(node, to) % 2 == 0);
    node->outcome_count++;
}

static void
take_event(struct node *node, const struct skein_cluster_event *event)
{
    uint32_t from = number_of(node, &event->member.id), bit = 1u << from;
    EXPECT(node, from != node->number && *skein_cluster_event_name(event->kind));
    EXPECT(node, event->missed_count == 0);
    if (event->kind == SKEIN_CLUSTER_ON_BROADCAST) {
        EXPECT(node, !(node->broadcasts & bit) && event->count == 1 && event->data[0] == from);
        node->broadcasts |= bit;
        return;
    }
    if (event->kind == SKEIN_CLUSTER_ON_JOINED) {
        EXPECT(node, !(node->up & bit));
        node->up |= bit;
    }
    if (event->kind == SKEIN_CLUSTER_ON_FAILED || event->kind == SKEIN_CLUSTER_ON_LEFT)
        node->up &= ~bit;
    node->left |= event->kind == SKEIN_CLUSTER_ON_LEFT ? bit : 0;
    memcpy(node->seen_tags[from], event->member.tags, SKEIN_CLUSTER_TAGS_BYTES);
}

static void
follow_events(struct node *node)
{
    struct skein_cluster_event event;
    uint64_t deadline_ns = skein_deadline_in(POLL_NS);
    while (skein_cluster_event_next(node->cluster, &event, deadline_ns) == 0)
        take_event(node, &event);
}

static void
finish(struct node *node, enum phase phase)
{
    node->truth->finished[phase] |= 1u << node->number;
    while (node->truth->finished[phase] != ALL)
        follow_events(node);
}

static bool
sees_truth(struct node *node)
{
    struct skein_cluster_member members[NODE_COUNT];
    size_t count = skein_cluster_members(node->cluster, members, NODE_COUNT);
    bool all = count == NODE_COUNT && (node->up | 1u << node->number) == ALL;
    EXPECT(node, count <= NODE_COUNT && number_of(node, &members[0].id) == node->number);
    for (size_t i = 0; i < count && all; i++) {
        uint32_t other = number_of(node, &members[i].id);
        const char *tags = node->truth->nodes[other].tags;
        struct skein_addr addr = skein_sim_addr(other + 1, SKEIN_CLUSTER_PORT);
        EXPECT(node, memcmp(members[i].addr.ip, addr.ip, sizeof addr.ip) == 0);
        all = members[i].state == SKEIN_CLUSTER_ALIVE && strcmp(members[i].tags, tags) == 0 &&
              skein_cluster_has_tag(&members[i], "final") &&
              (i == 0 || strcmp(node->seen_tags[other], tags) == 0);
        EXPECT(node, !all || (skein_cluster_has_tag(&members[i], "role") &&
                              skein_cluster_has_tag(&members[i], "role=even") == (other % 2 == 0) &&
                              !skein_cluster_has_tag(&members[i], "rol")));
    }
    return all;
}

static void
set_tags(struct node *node, const char *more)
{
    snprintf(node->tags, sizeof node->tags, "role=%s,%s", node->number % 2 ? "odd" : "even", more);
    EXPECT(node, skein_cluster_set_tags(node->cluster, node->tags) == 0);
}

/* The first node keeps a fresh ticket at hand, because a lost reply can use one up. */
static void
agree(struct node *node)
{
    struct truth *truth = node->truth;
    bool is_final = false;
    while (!is_final || !sees_truth(node)) {
        char tag[16];
        snprintf(tag, sizeof tag, "v=%u", (unsigned)(skein_random() % 1000));
        if (!is_final && ((is_final = skein_sim_calm(truth->sim)) || skein_random() % 40 == 0))
            set_tags(node, is_final ? "final" : tag);
        if (node->number == 0 && !truth->ticket[0])
            EXPECT(node, skein_cluster_invite(node->cluster, 30000 * MS_NS, truth->ticket) == 0);
        follow_events(node);
    }
    finish(node, AGREE);
}

static void
announce(struct node *node)
{
    const struct skein_cluster_send_options ordered = {.guarantee = SKEIN_CLUSTER_ORDERED};
    const uint8_t number = (uint8_t)node->number;
    /* Suspicions from the time of the faults may still be on their way. */
    for (uint64_t end_ns = skein_deadline_in(3000 * MS_NS); skein_now_ns() < end_ns;)
        follow_events(node);
    uint64_t deadline_ns = skein_deadline_in(10000 * MS_NS);
    EXPECT(node, skein_cluster_broadcast(node->cluster, &number, 1) == 0);
    EXPECT(node, skein_cluster_send_tag(node->cluster, "none", "", 0, NULL, NULL, deadline_ns) ==
                     -SKEIN_ENOTFOUND);
    EXPECT(node, skein_cluster_send_tag(node->cluster, "role=even", &node->number,
                                        sizeof node->number, &ordered, NULL, deadline_ns) == 2);
    EXPECT(node, skein_cluster_flush(node->cluster, deadline_ns) == 0 && node->outcome_count == 2);
    while ((node->broadcasts | 1u << number) != ALL)
        follow_events(node);
    finish(node, ANNOUNCE);
    EXPECT(node, node->messages == (number % 2 ? 0 : ALL));
}

static void
see_last_leave(struct node *node)
{
    const struct skein_public_key *id = &node->truth->nodes[LAST].key.public_key;
    struct skein_cluster_member member;
    while (!node->left)
        follow_events(node);
    EXPECT(node, node->left == 1u << LAST);
    EXPECT(node, skein_cluster_find(node->cluster, id, &member) == 0 &&
                     member.state == SKEIN_CLUSTER_LEFT);
    while (skein_cluster_find(node->cluster, id, &member) == 0)
        follow_events(node);
    EXPECT(node, skein_cluster_members(node->cluster, &member, 1) == LAST);
    finish(node, LEAVE);
}

/* The broadcasts skip the network, where so many would take minutes. */
static void
fall_behind(struct node *node, uint32_t lost_count)
{
    struct skein_cluster_event event;
    while (skein_cluster_event_next(node->cluster, &event, 0) == 0)
        take_event(node, &event);
    for (uint32_t i = 0; i < WAITING_MAX + lost_count; i++)
        cluster_on_broadcast(node->cluster, &node->key.public_key, bytes_borrow(&i, sizeof i));
    for (uint32_t i = lost_count; i < WAITING_MAX + lost_count; i++) {
        EXPECT(node, skein_cluster_event_next(node->cluster, &event, 0) == 0);
        EXPECT(node, event.count == sizeof i && memcmp(event.data, &i, sizeof i) == 0);
        EXPECT(node, event.missed_count == (i == lost_count ? lost_count : 0));
    }
}

static int
open_node(struct node *node)
{
    char listen[32], ticket[SKEIN_CLUSTER_TICKET_BYTES], why[SKEIN_WHY_BYTES_MAX];
    struct skein_cluster_options options = {.key = &node->key,
                                            .listen = listen,
                                            .forget_ns = FORGET_NS,
                                            .on_message = on_message,
                                            .on_outcome = on_outcome,
                                            .arg = node};
    snprintf(listen, sizeof listen, "10.0.0.%u:%d", node->number + 1, SKEIN_CLUSTER_PORT);
    if (node->number == LAST) {
        memcpy(ticket, node->truth->ticket, sizeof ticket);
        node->truth->ticket[0] = '\0';
        options.ticket = ticket;
    } else {
        options.secret = "sixteen bytes or more";
        options.discover = "seeds:10.0.0.1,10.0.0.2";
    }
    return skein_gossip_cluster_open(&node->cluster, &options, why);
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct truth *truth = arg;
    struct node *node = &truth->nodes[number - 1];
    truth->sim = sim;
    while (open_node(node) < 0)
        (void)!skein_sleep(skein_deadline_in(1000 * MS_NS));
    agree(node);
    fall_behind(node, node->number);
    announce(node);
    if (node->number != LAST)
        see_last_leave(node);
    skein_cluster_close(node->cluster);
    truth->finished[LEAVE] |= 1u << node->number;
    return skein_sleep(SKEIN_NEVER);
}

/* The run fails by its time limit unless every node gets through. */
static int
await_end(struct skein_sim *sim, void *arg)
{
    const struct truth *truth = arg;
    while (truth->finished[LEAVE] != ALL)
        if (skein_sleep(skein_deadline_in(POLL_NS)) < 0)
            return 1;
    return 0;
}

static bool
run_seed(uint64_t seed)
{
    static struct truth truth;
    struct skein_sim_result result = {0};
    memset(&truth, 0, sizeof truth);
    for (uint32_t i = 0; i < NODE_COUNT; i++) {
        const uint8_t key_seed[SKEIN_KEY_SEED_BYTES] = {(uint8_t)i, (uint8_t)seed};
        truth.nodes[i] = (struct node){.truth = &truth, .number = i};
        if (skein_key_from_seed(&truth.nodes[i].key, key_seed) < 0)
            return false;
    }
    const struct skein_sim_options options = {.seed = seed,
                                              .node_count = NODE_COUNT,
                                              .arg = &truth,
                                              .node_main = node_main,
                                              .workload_main = await_end,
                                              .faults = SKEIN_SIM_PAUSE | SKEIN_SIM_PARTITION |
                                                        SKEIN_SIM_ONE_WAY | SKEIN_SIM_ISOLATE |
                                                        SKEIN_SIM_DELAY | SKEIN_SIM_LOSS,
                                              .faults_ns = 15000 * MS_NS,
                                              .time_ns_max = 150000 * MS_NS};
    bool passed = skein_sim_run(&options, &result) == 0 && result.verdict == SKEIN_SIM_PASSED;
    if (passed)
        printf("seed %" PRIu64 ": passed\n", seed);
    else
        printf("seed %" PRIu64 ": %s (phases %x %x %x); replay: sim_gossip_test 1 %" PRIu64 "\n",
               seed, result.why, truth.finished[AGREE], truth.finished[ANNOUNCE],
               truth.finished[LEAVE], seed);
    return passed;
}

int
main(int argc, char **argv)
{
    return sim_run_seeds(argc, argv, 2, run_seed);
}
