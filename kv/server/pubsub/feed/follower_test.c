/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a node delivers each record of the partitions' feeds once and in order, also across splits,
 * reports a gap exactly when it has missed something, and asks no more often than it must. The
 * partitions and the clients are fakes.
 */
#include "tests/support/feed_fake.h"
#include "tests/support/lan_timeouts.h"

#define ALL_NODES 0xffu
#define TIMEOUT_MS 2000

/* ---- steps ---- */

static void
append(struct feed *feed, uint8_t kind, const char *name, const char *text)
{
    feed->end.index++;
    feed->records[feed->count].position = feed->end;
    feed->records[feed->count].kind = kind;
    feed->records[feed->count].name = name;
    feed->records[feed->count++].text = text;
}

static void
publish(struct feed *feed, const char *text)
{
    append(feed, KV_FEED_MESSAGE, "news", text);
}

/* The nodes of @mask lack an entry that the follower has not read. */
static void
drop_entry(struct feed *feed, enum kv_feed_class class, uint8_t mask)
{
    feed->end.index++;
    feed->lacks[class] = feed->end;
    feed->lacking_mask = mask;
}

static bool
hears(uint64_t within_ms, const char *wanted)
{
    sleep_ms(within_ms);
    bool is_same = strcmp(fake.heard, wanted) == 0;
    if (!is_same)
        fprintf(stderr, "wanted: %s\nheard: %s\n", wanted, fake.heard);
    fake.heard[0] = '\0';
    return is_same;
}

static void
learn_map(void)
{
    struct kv_layout *old = server->layout;
    fake.map->epoch++;
    server->layout = kv_layout_of_map(fake.map);
    kv_follower_on_map(server, old);
    kv_layout_unref(old);
}

/* The partitions split, and the node does not know it yet. The key foo is in slot 12182. */
static void
split_at(uint64_t slot)
{
    fake.map->split = (struct partition_split){
        .pending = true,
        .child = {.id = fake.map->next_id++, .start = partition_bound_of_slot(slot)}};
    partition_map_commit_split(fake.map);
    parent->end.generation = fake.map->partitions[0].generation;
    child->end = parent->end;
}

static void
subscribe(void)
{
    kv_follower_join(server, KV_CHANNEL, &ARG("news"), 1);
    server->pubsub.client_count = 1;
}

static void
begin(void)
{
    learn_map();
    subscribe();
    EXPECT(lap_ms() < 20 && hears(10, ""));
}

static void
track(void)
{
    server->tracking.tracker_count = 1;
    EXPECT(kv_follower_start(server));
}

static uint64_t
catch_up_ms(void)
{
    lap_ms();
    (void)kv_follower_catch_up(server, &KV_SLOTS_ALL, 1);
    return lap_ms();
}

/* ---- cases ---- */

static void
idle_costs(void)
{
    begin();
    uint32_t round_count = parent->round_count;
    learn_map();
    EXPECT(hears(6000, "") && parent->round_count == round_count);

    /* The rounds for a caching client leave the polls alone. */
    track();
    parent->poll_counts[0] = 0;
    EXPECT(hears(2000, "") && parent->poll_counts[0] <= 4);

    /* A poll asks for new events also if they became wanted during a round. */
    server->tracking.tracker_count = 0;
    sleep_ms(300);
    track();
    skein_yield();
    server->pubsub.event_mask = 1;
    EXPECT(kv_follower_start(server) && hears(10, "") && parent->polled_interest >> 8 == 1);
}

/* Neither a poll nor a round pauses between the parts of a backlog. */
static void
backlog(void)
{
    begin();
    parent->is_narrow = true;
    for (int by_round = 0; by_round < 2; by_round++) {
        parent->holds_polls = by_round;
        publish(parent, "a");
        publish(parent, "b");
        publish(parent, "c");
        EXPECT(by_round ? catch_up_ms() < 10 && hears(0, "a b c") : hears(9, "a b c"));
    }
}

static void
records_beyond_a_fence(void)
{
    begin();
    publish(parent, "before");
    split_at(8000);
    publish(parent, "after");
    EXPECT(hears(100, "before"));
    learn_map();
    EXPECT(hears(30, "after"));
}

/* An unknown child may have taken writes, so no cache can be trusted. */
static void
round_beyond_a_fence(void)
{
    begin();
    split_at(8000);
    track();
    EXPECT(hears(900, "") && hears(200, "FLUSH"));
}

static void
parent_before_child(void)
{
    begin();
    parent->holds_polls = true;
    publish(parent, "parent");
    split_at(8000);
    publish(child, "child");
    learn_map();
    EXPECT(hears(30, "parent child"));
}

static void
slow_parent(void)
{
    begin();
    parent->down_mask = ALL_NODES;
    publish(parent, "parent");
    split_at(8000);
    publish(child, "child");
    learn_map();
    EXPECT(hears(100, ""));
    parent->down_mask = 0;
    EXPECT(hears(30, "parent child"));

    /* A round repeats only the calls that have failed, and a short failure costs no cache. */
    parent->down_mask = ALL_NODES;
    child->round_count = 0;
    track();
    EXPECT(hears(100, "") && child->round_count == 1);
    parent->down_mask = 0;
    EXPECT(hears(1500, ""));
    parent->down_mask = ALL_NODES;
    EXPECT(hears(1500, "FLUSH"));
}

/* Both halves of a split report an expiry, and only the key's owner at that time counts. */
static void
events(void)
{
    begin();
    append(parent, 'x', "before", "foo");
    split_at(8000);
    append(parent, 'x', "parent", "foo");
    append(child, 'x', "child", "foo");
    learn_map();
    EXPECT(hears(30, "before child"));
}

static void
emptied_parent(void)
{
    begin();
    split_at(0);
    learn_map();
    sleep_ms(1000);
    parent->poll_counts[0] = parent->round_count = 0;
    publish(child, "a");
    EXPECT(catch_up_ms() < 10 && hears(2000, "a"));
    EXPECT(parent->poll_counts[0] == 0 && parent->round_count == 0);
}

static void
subscribe_without_position(void)
{
    learn_map();
    parent->down_mask = ALL_NODES;
    subscribe();
    EXPECT(lap_ms() / 100 == TIMEOUT_MS / 100 && hears(0, ""));
}

static void
late_position(void)
{
    subscribe_without_position();
    track();
    EXPECT(hears(0, "FLUSH"));
    parent->down_mask = 0;
    EXPECT(hears(30, "GAP FLUSH"));
}

static void
split_without_position(void)
{
    subscribe_without_position();
    split_at(8000);
    learn_map();
    EXPECT(hears(0, "GAP"));
}

/* The node cannot tell where the child began, and starts anew at the end of its feed. */
static void
missed_abort(void)
{
    begin();
    parent->down_mask = ALL_NODES;
    fake.map->partitions[0].generation += 2;
    split_at(8000);
    publish(child, "old");
    learn_map();
    EXPECT(hears(0, "GAP") && hears(30, ""));
    publish(child, "new");
    EXPECT(hears(30, "new"));
}

/* A subscriber must not hear "1" and "3" without "2". */
static void
backlog_before_missed_abort(void)
{
    begin();
    parent->down_mask = ALL_NODES;
    publish(parent, "1");
    fake.map->partitions[0].generation += 2;
    split_at(8000);
    publish(child, "2");
    learn_map();
    EXPECT(hears(30, "GAP"));
    subscribe();
    publish(child, "3");
    EXPECT(hears(30, "3"));
    parent->down_mask = 0;
    EXPECT(hears(30, "GAP"));
}

/* One fence makes three children, and the first two are then recovered. They look like a chain of
 * three splits, whose last fence would lie beyond the generation of the third child. */
static void
missed_recoveries_of_siblings(void)
{
    begin();
    for (uint64_t slot = 4000; slot <= 12000; slot += 4000)
        partition_map_add_child(fake.map, &fake.map->partitions[0],
                                &(struct partition){.start = partition_bound_of_slot(slot)});
    partition_map_commit_split(fake.map);
    fake.map->partitions[1].generation += PARTITION_GENERATION_SKIP;
    fake.map->partitions[2].generation += PARTITION_GENERATION_SKIP;
    for (uint32_t id = 0; id < 4; id++)
        fake.feeds[id].end.generation = fake.map->partitions[id].generation;
    learn_map();
    EXPECT(hears(30, "GAP"));
    subscribe();
    for (uint32_t id = 0; id < 4; id++) {
        publish(&fake.feeds[id], "new");
        EXPECT(hears(30, "new"));
    }
}

/* The nodes 1 to 3 have replicas, and node 4 has none. */
static void
gaps(void)
{
    begin();
    publish(parent, "kept");
    drop_entry(parent, KV_FEED_OF_MESSAGES, ALL_NODES & ~(1u << 2));
    EXPECT(hears(30, "kept") && parent->poll_counts[2] == 1 && parent->poll_counts[3] == 0);
    drop_entry(parent, KV_FEED_OF_MESSAGES, ALL_NODES);
    EXPECT(hears(30, "GAP") && parent->poll_counts[4] == 0);

    /* A replica that does not answer may still have the messages, so it gets three seconds. */
    subscribe();
    parent->down_mask = 1u << 3;
    drop_entry(parent, KV_FEED_OF_MESSAGES, ALL_NODES);
    EXPECT(hears(2900, "") && hears(200, "GAP"));

    subscribe();
    track();
    EXPECT(hears(30, ""));
    drop_entry(parent, KV_FEED_OF_CHANGES, ALL_NODES);
    EXPECT(hears(30, "FLUSH"));
}

static void
removed_node(void)
{
    begin();
    fake.is_removed = parent->is_narrow = true;
    publish(parent, "a");
    publish(parent, "b");
    EXPECT(hears(30, "a b"));
    parent->down_mask = ALL_NODES;
    EXPECT(hears(30, "GAP"));
}

/* The node has applied the first entry itself, and its subscribers have had that message. */
static void
first_map(void)
{
    subscribe();
    publish(parent, "applied");
    publish(parent, "next");
    learn_map();
    EXPECT(hears(30, "next"));
}

static void
first_map_while_stopping(void)
{
    server->stopping = true;
    subscribe();
    learn_map();
    EXPECT(hears(0, "GAP"));
}

static void
without_admission(void)
{
    fake.phase = REPLICA_JOINING;
    subscribe();
    EXPECT(hears(4900, "") && hears(200, "GAP"));
    subscribe();
    fake.phase = REPLICA_RUNNING;
    EXPECT(hears(6000, ""));
}

/* Such a node may have missed its removal. */
static void
long_without_leader(void)
{
    fake.phase = REPLICA_RUNNING;
    fake.leader = 2;
    subscribe();
    EXPECT(hears(60000, ""));
    fake.leader = 0;
    EXPECT(hears(24000, "") && hears(12000, "GAP"));
}

static void
long_without_any_partition(void)
{
    split_at(8000);
    begin();
    parent->down_mask = UINT8_MAX;
    fake.dead_mask = ALL_NODES;
    EXPECT(hears(60000, ""));
    child->down_mask = UINT8_MAX;
    EXPECT(hears(24000, "") && hears(6000, "GAP"));
}

/* The others hear the partition's voters, so only this node is without its messages. */
static void
cut_off_from_one_partition(void)
{
    split_at(8000);
    begin();
    parent->down_mask = UINT8_MAX;
    EXPECT(hears(15000, ""));
    parent->down_mask = 0;
    EXPECT(hears(60000, ""));
    parent->down_mask = UINT8_MAX;
    EXPECT(hears(15000, "") && hears(15000, "GAP"));
}

static void
data_node_without_map(void)
{
    server->layout->parts->replica = NULL;
    subscribe();
    EXPECT(lap_ms() / 100 == TIMEOUT_MS / 100 && server->follower);
    EXPECT(catch_up_ms() == 0 && hears(6000, ""));
}

/* ---- a partition that is down ---- */

static void
only_the_first_client_waits(void)
{
    const struct kv_slots foo = kv_slots_of(ARG("foo"));
    split_at(8000);
    begin();
    parent->down_mask = ALL_NODES;
    lap_ms();
    EXPECT(kv_follower_catch_up(server, &foo, 1) && lap_ms() < 10);
    EXPECT(catch_up_ms() / 100 == 10);
    child->holds_polls = true;
    publish(child, "live");
    EXPECT(!kv_follower_catch_up(server, &KV_SLOTS_ALL, 1) && lap_ms() < 10 && hears(0, "live"));
    parent->down_mask = 0;
    sleep_ms(20);
    EXPECT(kv_follower_catch_up(server, &KV_SLOTS_ALL, 1));
}

static void
dead_nodes_are_evidence(void)
{
    learn_map();
    parent->down_mask = fake.dead_mask = ALL_NODES;
    subscribe();
    EXPECT(lap_ms() < 150);
    parent->down_mask = 0;
    EXPECT(hears(30, "GAP") && kv_follower_catch_up(server, &KV_SLOTS_ALL, 1));
}

static void
each_outage_flushes_once(void)
{
    split_at(8000);
    begin();
    track();
    for (int outage = 0; outage < 2; outage++) {
        parent->down_mask = ALL_NODES;
        EXPECT(hears(1500, "FLUSH") && hears(3000, ""));
        EXPECT(!kv_follower_misses_key(server, ARG("foo")));
        child->down_mask = ALL_NODES;
        EXPECT(hears(2500, "FLUSH") && hears(3000, ""));
        EXPECT(kv_follower_misses_key(server, ARG("foo")));
        parent->down_mask = child->down_mask = 0;
        EXPECT(hears(1000, "") && !kv_follower_misses_key(server, ARG("foo")));
    }
}

/* ---- shard channels ---- */

static void
subscribe_to_foo(void)
{
    learn_map();
    kv_follower_join(server, KV_SHARD_CHANNEL, &ARG("foo"), 1);
    server->pubsub.client_count = 1;
}

static void
shard_channel_needs_one_partition(void)
{
    split_at(8000);
    subscribe_to_foo();
    EXPECT(hears(3000, "") && parent->poll_counts[0] == 0 && parent->round_count == 0);

    /* The other partition shows that the node is not cut off. */
    child->down_mask = ALL_NODES;
    EXPECT(hears(60000, ""));
}

static void
shard_channel_through_a_split(void)
{
    subscribe_to_foo();
    append(parent, KV_FEED_SHARD_MESSAGE, "before", "");
    split_at(8000);
    append(child, KV_FEED_SHARD_MESSAGE, "after", "");
    learn_map();
    EXPECT(hears(30, "before after"));
    parent->poll_counts[0] = 0;
    EXPECT(hears(3000, "") && parent->poll_counts[0] == 0);

    /* The parent is followed again, and a replica that lags gives it a position. */
    struct feed_position end = parent->end;
    parent->end = (struct feed_position){0};
    subscribe();
    parent->end = end;
    EXPECT(hears(1000, ""));
}

/* ---- shared requests ---- */

static void
begin_shared(void)
{
    fake.source.node = 1;
    split_at(8000);
    begin();
}

static void
partitions_share_requests(void)
{
    begin_shared();
    fake.source.request_count = 0;
    EXPECT(catch_up_ms() < 10 && fake.source.request_count == 1 && fake.source.alone_count == 0);
    append(parent, KV_FEED_MESSAGE, "other", "unwanted");
    publish(child, "a");
    EXPECT(hears(10, "a"));

    /* The node has forgotten the filter. */
    kv_feed_filter_deinit(&fake.source.filter);
    EXPECT(catch_up_ms() < 10 && fake.source.alone_count == 0);

    /* A partition is asked alone only during its trouble. */
    parent->down_mask = ALL_NODES;
    publish(parent, "b");
    publish(child, "c");
    EXPECT(hears(100, "c"));
    parent->down_mask = 0;
    EXPECT(hears(100, "b"));
    fake.source.alone_count = 0;
    EXPECT(hears(3000, "") && fake.source.alone_count == 0);
}

/* The subscription is confirmed while only a poll with the old filter has reached the leader. */
static void
outdated_filter_skips_nothing(void)
{
    fake.source.node = 1;
    begin();
    fake.source.holds_requests = true;
    fake.dead_mask = ALL_NODES;
    EXPECT(catch_up_ms() < 150);
    kv_follower_join(server, KV_CHANNEL, &ARG("other"), 1);
    append(parent, KV_FEED_MESSAGE, "other", "a");
    EXPECT(hears(10, ""));
    fake.source.holds_requests = false;
    EXPECT(hears(10, "a"));

    kv_follower_on_leave(server);
    sleep_ms(1500);
    append(parent, KV_FEED_MESSAGE, "other", "b");
    publish(parent, "c");
    EXPECT(hears(10, "c"));
}

static void
node_without_shared_requests(void)
{
    fake.source.is_older = true;
    begin_shared();
    fake.source.request_count = 0;
    publish(child, "a");
    EXPECT(catch_up_ms() < 10 && hears(3000, "a") && fake.source.request_count == 0);
    fake.source.is_older = false;
    EXPECT(hears(1000, "") && fake.source.request_count > 0);
}

static void
shared_split(void)
{
    fake.source.node = 1;
    slow_parent();
}

static void
with_server(clock_case_fn *body)
{
    memset(&fake, 0, sizeof(fake));
    fake.phase = REPLICA_RUNNING;
    fake.map = partition_map_create(1, SKEIN_PARTITION_SLOTS, 1);
    server->options.command_timeout_ns = TIMEOUT_MS * MS_NS;
    server->partitions = (struct partition_shard *)&fake;
    server->layout = kv_layout_of_groups(1);
    server->layout->parts->replica = (struct replica *)&fake;
    skein_scope_init(&server->scope);
    list_init(&server->tracking.trackers);
    for (uint32_t node = 1; node <= 4; node++)
        partition_map_add_node(fake.map, node)->flags = node < 4 ? PARTITION_NODE_ROOT : 0;
    body();
    skein_scope_cancel(&server->scope);
    skein_scope_join(&server->scope);
    kv_feed_filter_deinit(&fake.source.filter);
    kv_layout_unref(server->layout);
    partition_map_unref(fake.map);
}

int
main(void)
{
    static clock_case_fn *cases[] = {idle_costs,
                                     backlog,
                                     records_beyond_a_fence,
                                     round_beyond_a_fence,
                                     parent_before_child,
                                     slow_parent,
                                     events,
                                     emptied_parent,
                                     late_position,
                                     split_without_position,
                                     missed_abort,
                                     backlog_before_missed_abort,
                                     missed_recoveries_of_siblings,
                                     gaps,
                                     removed_node,
                                     first_map,
                                     first_map_while_stopping,
                                     without_admission,
                                     long_without_leader,
                                     long_without_any_partition,
                                     cut_off_from_one_partition,
                                     data_node_without_map,
                                     only_the_first_client_waits,
                                     dead_nodes_are_evidence,
                                     each_outage_flushes_once,
                                     shard_channel_needs_one_partition,
                                     shard_channel_through_a_split,
                                     partitions_share_requests,
                                     outdated_filter_skips_nothing,
                                     node_without_shared_requests,
                                     shared_split};
    return CLOCK_CASES_RUN(cases, with_server);
}
