/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: what runs beside a partition of the store keeps its promises: the feed, the expirer, long
 * reads, surveys and notes on shortages. The partition is one replica on node 1, without peers. */
#include "kv/command/edition.h"
#include "kv/compat/features.h"
#include "kv/partition/shards.h"
#include "kv/server/pubsub/feed.h"
#include "kv/server/shortage.h"
#include "node/replicas.h"
#include "replica/replica.h"
#include "replica/white_box.h"
#include "tests/scenario/fixture/partitions.h"

#define MIB (UINT64_C(1) << 20)
#define DIRECTORY "store"

static const struct kv_limits limits = {1024, MIB, MIB};

static struct {
    struct kv_shards *shards;
    struct replica_machine_ops ops;
    struct driver *driver;
    struct replica *replica;
    struct kv_part_replica *part_replica;
    uint32_t event_mask; /* of the next requests for the feed */
} s;

/* ---- opening and closing ---- */

static int
start_link(struct replica_link *link, const struct replica_link_handler *handler)
{
    return 0;
}

static int
send_nothing(struct replica_link *link, uint32_t node, struct bytes message)
{
    return 0;
}

static bool
is_connected(struct replica_link *link, uint32_t node)
{
    return false;
}

static void
stop_link(struct replica_link *link)
{
}

/* A partition's machine has its own directory, and an eighth of the node's limits. */
static int
open_machine(void **out_machine, const char *dir, void *arg)
{
    const struct kv_machine_config *config = arg;
    EXPECT(config->out_why && config->data_dir && strcmp(config->data_dir, DIRECTORY) == 0);
    EXPECT(config->memory_bytes_max == MIB);
    return kv_machine_ops.open(out_machine, dir, arg);
}

/* With two peers it never gets a leader. */
static int
open_part_replica(uint32_t peer_count)
{
    static const struct replica_link_ops ops = {"none",
                                                .start = start_link,
                                                .send = send_nothing,
                                                .send_ahead = send_nothing,
                                                .connected = is_connected,
                                                .stop = stop_link};
    static struct replica_link link;
    const struct replica_peer peers[] = {part_replica_peer(1), part_replica_peer(2)};
    struct replica_options options = partitions_of(1)->options.replica;
    link = (struct replica_link){.ops = &ops};
    options.link = &link;
    options.driver = s.driver;
    options.peers = peers;
    options.peer_count = peer_count;
    options.data_dir = DIRECTORY;
    options.machine_ops = &s.ops;
    options.machine_config = NULL;
    options.no_metrics = true;
    options.quiesce_ticks = 20;
    options.is_partition = true;
    options.checkpoint_log_bytes = 64 * MIB;
    int rc = kv_part_replica_open(s.shards, t.all[0].id, &options, &s.replica, t.why);
    EXPECT(!options.machine_config); /* it was on the stack */
    s.part_replica = rc == 0 ? kv_part_replica_of(s.shards->of[0], s.replica) : NULL;
    return rc;
}

static void
close_part_replica(void)
{
    kv_part_replica_close(s.shards, t.all[0].id, s.replica);
    replica_stop(s.replica, soon());
}

static void
open_shards(void)
{
    const struct kv_node_options options = {.replica.node = 1,
                                            .server.limits = limits,
                                            .command_timeout_ns = SECOND_NS,
                                            .resources.process_bytes_max = 512 * MIB};
    (void)settle(ROOT_COUNT);
    s.driver = replica_driver_open();
    s.ops = kv_machine_ops;
    s.ops.open = open_machine;
    s.shards = kv_shards_create(&options, &(struct kv_machine_config){.memory_bytes_max = 8 * MIB});
    s.shards->of[0]->partitions = partition_api_shard(t.node);
    EXPECT(s.shards->feed_bytes_max * s.shards->count == 16 * MIB);
    EXPECT(s.shards->room_bytes == UINT64_MAX); /* it does not measure its disk */
}

static void
close_shards(void)
{
    kv_shards_close(s.shards, &(struct node_replicas){0}, soon());
    replica_driver_close(s.driver);
}

static void
open_store(void)
{
    open_shards();
    EXPECT(open_part_replica(1) == 0);
    while (replica_edition(s.replica).machine < KV_FEATURE_FEEDS)
        sleep_ms(50);
    EXPECT(fence_raise(s.replica, owner_of(0)->generation, soon()) == 0);
}

/* ---- commands ---- */

/* The arguments are separated by `|`. **Ownership**: bytes_unref its command. */
static struct replica_call
call_of(enum replica_kind kind, const char *line)
{
    struct kv_arg argv[8];
    struct wire_writer out = {0};
    uint32_t argc = 0;
    for (const char *at = line; at;
         at = at[argv[argc].count] ? at + argv[argc].count + 1 : NULL, argc++)
        argv[argc] = (struct kv_arg){(const uint8_t *)at, strcspn(at, "|")};
    kv_batch_begin(&out, &limits);
    kv_batch_add(&out, argv, argc);
    kv_batch_require(&out, KV_FEATURE_FEEDS);
    struct replica_call call = {s.replica, kind, .generation = fence_generation(s.replica),
                                .command = bytes_copy(out.data, out.count)};
    wire_writer_deinit(&out);
    return call;
}

static void
write_line(const char *line)
{
    struct replica_call call = call_of(REPLICA_WRITE, line);
    replica_submit_all(&call, 1, soon());
    snprintf(t.why, sizeof t.why, "%.*s", (int)call.reply.count,
             call.reply.count ? (const char *)call.reply.data : "");
    EXPECT(call.status == 0 && t.why[0] != '-');
    bytes_unref(&call.command);
    bytes_unref(&call.reply);
}

/* ---- the feed ---- */

struct news {
    struct feed_position position;
    bool has_more, has_gap;
    uint32_t count; /* of records, apart from their entries' */
    uint64_t took_ms;
};

static struct news
ask_feed(uint8_t flags, struct feed_position from, uint64_t ms)
{
    uint8_t request[5 + FEED_POSITION_BYTES] = {flags};
    struct wire_writer reply = {0};
    struct feed_record record;
    uint64_t begun_ns = skein_now_ns();
    wire_store(request + 1, s.event_mask, 4);
    feed_store_position(request + 5, from);
    struct wire_reader in = wire_reader_of(request, sizeof request);
    EXPECT(feed_serve(&s.part_replica->shard->feeds.server, &s.part_replica->feed.ring, &in, &reply,
                      in_ms(ms)) == 0);
    in = wire_reader_of(reply.data, reply.count);
    struct news news = {.has_more = wire_get_u8(&in) & FEED_MORE, .took_ms = ms_since(begun_ns)};
    news.position = feed_get_position(&in);
    for (int i = 0; i < KV_FEED_CLASSES; i++)
        news.has_gap |= feed_precedes(from, feed_get_position(&in));
    while (feed_next_record(&in, &record, &from))
        news.count += record.kind != FEED_ENTRY;
    wire_writer_deinit(&reply);
    return news;
}

static void
publish_later(void *arg)
{
    sleep_ms(50);
    write_line("PUBLISH|news|late");
}

/* A request waits for a message, but not past its deadline. A reply ends after about 1 MiB. */
static void
follow_messages(void)
{
    static char line[40000] = "PUBLISH|news|";
    struct skein_scope scope;
    struct news news = ask_feed(KV_FEED_SUBSCRIBED | FEED_BARRIER, (struct feed_position){0}, 100);
    news = ask_feed(KV_FEED_SUBSCRIBED, news.position, 100);
    EXPECT(news.count == 0 && news.took_ms == 100);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "publisher", publish_later, NULL, SKEIN_STACK_LARGE) == 0);
    news = ask_feed(KV_FEED_SUBSCRIBED, news.position, 5000);
    EXPECT(news.count == 1 && news.took_ms < 200);
    skein_scope_join(&scope);

    memset(line + strlen("PUBLISH|news|"), 'x', sizeof line - 100);
    for (int i = 0; i < 30; i++)
        write_line(line);
    struct news first = ask_feed(KV_FEED_SUBSCRIBED, news.position, 100);
    news = ask_feed(KV_FEED_SUBSCRIBED, first.position, 100);
    EXPECT(first.has_more && first.count == 27 && !news.has_more && news.count == 3);
}

/* Changed keys are recorded from the first request on, until 30 seconds after the last. */
static void
follow_changes(void)
{
    struct news news = ask_feed(KV_FEED_SUBSCRIBED | FEED_BARRIER, (struct feed_position){0}, 100);
    for (int turn = 0; turn < 2; turn++, sleep_ms(31000)) {
        write_line("SET|k|1");
        news = ask_feed(KV_FEED_CHANGES, news.position, 100);
        EXPECT(news.has_gap && news.count == 0);
        write_line("SET|k|2");
        news = ask_feed(KV_FEED_CHANGES, news.position, 100);
        EXPECT(!news.has_gap && news.count == 1);
    }
}

static void
take_checkpoint(void)
{
    kv_part_replicas_survey(s.shards, &(struct kv_survey){.checkpoints = true});
    sleep_ms(200);
    EXPECT(control_figures(s.replica).checkpoint_index == control_figures(s.replica).applied_index);
}

/* A node that is alone records events only from its first subscriber on, and lacks the others. */
static void
follow_events(void)
{
    struct news news = ask_feed(FEED_BARRIER, (struct feed_position){0}, 100);
    s.shards->of[0]->is_alone = true;
    s.event_mask = UINT32_MAX;
    for (int turn = 0; turn < 2; turn++) {
        write_line("SET|k|1");
        news = ask_feed(KV_FEED_SUBSCRIBED, news.position, 100);
        EXPECT(news.has_gap == (turn == 0) && news.count == (turn > 0));
    }
    s.event_mask = 0;
}

/* All of these end before the first partition's position does. */
static void
refuse_short_shared_requests(void)
{
    static const uint8_t zeros[44];
    for (size_t count = 0; count <= sizeof zeros; count++) {
        struct wire_reader in = wire_reader_of(zeros, count);
        struct wire_writer reply = {0};
        EXPECT(feed_serve_shared(&s.shards->of[0]->feeds.server, s.shards->of[0]->partitions, &in,
                                 &reply, in_ms(100)) == -SKEIN_EINVALID);
    }
}

PARTITION_SCENARIO(follow_the_feed, {0})
{
    open_store();
    refuse_short_shared_requests();
    follow_events();
    follow_messages();
    follow_changes();

    /* A feed lacks all that came before its replica's checkpoint was loaded. */
    struct news news = ask_feed(KV_FEED_SUBSCRIBED | FEED_BARRIER, (struct feed_position){0}, 100);
    write_line("PUBLISH|news|lost");
    take_checkpoint();
    const struct keyspace_listener *listener =
        &kv_machine_keys(replica_machine(s.replica))->listener;
    listener->loaded(listener->owner);
    for (int turn = 0; turn < 2; turn++) {
        struct news later = ask_feed(KV_FEED_SUBSCRIBED, news.position, 100);
        EXPECT(later.has_gap && later.count == 0);
        close_part_replica();
        EXPECT(turn == 1 || open_part_replica(1) == 0);
        sleep_ms(1500);
    }
    close_shards();
}

/* ---- keys ---- */

static void
read_long(void *arg)
{
    struct kv_long_reads *reads = &s.shards->of[0]->long_reads;
    struct replica_call call = call_of(REPLICA_READ, "KEYS|*");
    reads->read(reads, &call, in_ms(500));
    *(int *)arg = call.status;
    bytes_unref(&call.command);
    bytes_unref(&call.reply);
}

/* The fifth long read waits. If the partition is split meanwhile, it may lack keys. */
static void
wait_for_a_turn(void)
{
    struct kv_long_reads *reads = &s.shards->of[0]->long_reads;
    struct skein_scope scope;
    int status = 1;
    reads->running_count = 4;
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "reader", read_long, &status, SKEIN_STACK_LARGE) == 0);
    sleep_ms(100);
    EXPECT(status == 1 && fence_raise(s.replica, fence_generation(s.replica) + 1, soon()) == 0);
    reads->running_count = 0;
    skein_wake_all(&reads->finished);
    skein_scope_join(&scope);
    EXPECT(status == -SKEIN_EMOVED);
}

static uint64_t
survey_keys(struct kv_survey survey)
{
    survey.stats.key_count = 1000;
    kv_part_replicas_survey(s.shards, &survey);
    return survey.stats.key_count;
}

PARTITION_SCENARIO(look_after_keys, {0})
{
    open_store();
    const struct keyspace *keys = kv_machine_keys(replica_machine(s.replica));

    /* The partition owns the map's slots, so a scenario may use keys that it has not declared. */
    write_line("EVAL|return redis.call('set', 'k', 1)|0");

    /* A round of the expirer has at most 256 batches, and half as many after one that sufficed. */
    s.part_replica->expirer.timer.effort = 9;
    for (uint32_t round = 1; round <= 10; round++) {
        write_line("SET|brief|1|PX|20");
        sleep_ms(200);
        EXPECT(s.part_replica->expirer.timer.effort == (round < 8 ? 8 - round : 0));
    }

    /* Long work of the node is announced for each shard's replicas. */
    kv_part_replicas_expect_work(s.shards, 5000);
    EXPECT(s.replica->host->busy.until_ns > skein_now_ns());

    /* Only a survey that tends changes the policy. Its result lasts while the replica sleeps. */
    EXPECT(survey_keys((struct kv_survey){.policy = KV_EVICT_ALLKEYS_LRU}) == 1 && !keys->usage);
    sleep_ms(5000);
    EXPECT(survey_keys((struct kv_survey){true, KV_EVICT_ALLKEYS_LRU}) == 1 && keys->usage);
    s.shards->of[0]->stats.key_count = 7;
    EXPECT(survey_keys((struct kv_survey){.may_reuse = true}) == 7);

    /* A partition that has given all its slots away keeps no key. */
    struct skein_partition_range nothing = {SKEIN_PARTITION_SLOTS, partition_bound_of_slot(0),
                                            partition_bound_of_slot(0)};
    struct wire_writer cursor = {0};
    EXPECT(kv_part_replica_prune(s.shards, s.replica, fence_generation(s.replica), &nothing,
                                 &cursor, soon()) == 1);
    EXPECT(survey_keys((struct kv_survey){0}) == 0);
    wire_writer_deinit(&cursor);

    wait_for_a_turn();
    close_part_replica();

    struct rescue_options options = {DIRECTORY, &s.ops};
    struct rescue_report report = {0};
    EXPECT(kv_part_replica_rescue(s.shards, &options, &report, t.why) == 0 &&
           !options.machine_config);
    rescue_report_deinit(&report);
    close_shards();
}

/* A replica that gets no fiber for its expirer is closed again. */
PARTITION_SCENARIO(open_without_a_leader, {0})
{
    int status = 1;
    bool has_lacked_expirer = false;
    open_shards();
    sleep_ms(3000);
    for (uint32_t count = 1; status != 0; count++) {
        leave_fibers(1, count);
        status = open_part_replica(2);
        leave_fibers(1, FIBERS_PLENTY);
        has_lacked_expirer |= status < 0 && strstr(t.why, "cannot start the expirer");
    }
    EXPECT(has_lacked_expirer);
    read_long(&status);
    EXPECT(status == -SKEIN_ENOLEADER);
    close_part_replica();
    close_shards();
}

/* ---- shortages ---- */

static struct shortage_report told;

static void
tell_shortage(struct skein_partitions *node)
{
    struct partition_shard *shard = partition_api_shard(node);
    partition_api_unwatch_shortage(node); /* it would withdraw the shortage */
    shortage_publish(reports_of(partition_shard_options(shard)->link), told);
}

/* A node's shortage reaches the map's nodes, and lasts until it is withdrawn or its node is gone.
 */
PARTITION_SCENARIO(relay_shortages, {0})
{
    const struct kv_slots all = {0, SKEIN_PARTITION_SLOT_COUNT - 1};
    open_shards();
    s.shards->reports = reports_of(partitions_of(1)->options.link);
    for (int turn = 0; turn < 3; turn++) {
        told = (struct shortage_report){turn == 1 ? 0 : SHORT_OF_DISK, 7};
        (void)run_on(2, tell_shortage);
        sleep_ms(50);
        const struct short_node found = kv_holders_shortage(s.shards, all);
        EXPECT(found.reasons == told.reasons && (!found.reasons || found.node == 2));
        EXPECT(kv_holders_room(s.shards, all) == 7);
    }
    isolate(2);
    sleep_ms(5000);
    EXPECT(kv_holders_shortage(s.shards, all).reasons == 0);
    EXPECT(kv_holders_room(s.shards, all) == UINT64_MAX);
    heal();
    close_shards();
}
