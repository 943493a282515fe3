/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: over many times its retention, with a faulty store, crashes, outages, new keys and lost
 * clusters, the shipper keeps what it has reported, claims only what the pieces hold, and ends a
 * chain only where the nodes have. The cluster is a model with one entry for each millisecond.
 *
 *   sim_bucket_test [FIRST_SEED LAST_SEED]       with one seed, it prints the shipper's lines
 */
#include "sim/operator/bucket.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/units.h"
#include "cluster/shipping/sha256.h"
#include "cluster/shipping/shipper.h"
#include "tests/support/clock_cases.h"

#define WINDOW_MS (15 * MINUTE_MS)
#define KEEP_MS (40 * MINUTE_MS)
#define LIFE_COUNT 40

struct content {
    uint64_t from_ms, until_ms;
    const char *key;
    uint8_t timeline;
    bool has_base;
};

static bool is_verbose;
static struct {
    struct sim_bucket bucket;
    struct ship_options options;
    struct content files[2]; /* "0" is the chain's, and "1" the backup's */
    struct content reported[4096];
    size_t reported_count;
    uint8_t timeline;
    uint8_t empty_timeline; /* the last one that was not restored from the one before it */
    uint64_t founded_ms, down_until_ms, absent_until_ms;
    uint64_t ahead_ms; /* the clock of the node that has the bases */
    bool may_begin, is_damaged;
    struct ship_contents contents;
} world;

static uint64_t
now_ms(void)
{
    return skein_wall_ns() / MS_NS;
}

static struct ship_text
id_of(uint8_t timeline)
{
    struct ship_text id;
    history_lineage_format((uint8_t[HISTORY_LINEAGE_BYTES]){timeline}, id.text);
    return id;
}

static int
export_piece(struct ship_cluster *cluster, struct history_export *export)
{
    const struct history_cursor *after = export->after;
    if (!sleep_ms(1 + skein_random() % 2000) || now_ms() < world.down_until_ms)
        return -SKEIN_ETIMEDOUT;
    EXPECT(after || world.may_begin || world.bucket.hidden_count > 0);
    if (after && after->timeline[0] != world.timeline)
        return -SKEIN_EIDENTITY;
    if (after && after->until_ms + WINDOW_MS < now_ms()) {
        world.may_begin = true;
        return -SKEIN_ESTALE;
    }
    /* The only node with the next entries is restarting. */
    export->is_gap_unproven = after && now_ms() < world.absent_until_ms;
    if (export->is_gap_unproven)
        return -SKEIN_ESTALE;
    export->from_ms = now_ms() - (now_ms() - world.founded_ms) % (3 * MINUTE_MS) + world.ahead_ms;
    if (after && !export->wants_base)
        export->from_ms = after->until_ms;
    export->has_more = !export->wants_base && export->from_ms + 4 * MINUTE_MS < now_ms();
    export->cursor = (struct history_cursor){{world.timeline}, now_ms()};
    if (export->has_more)
        export->cursor.until_ms = export->from_ms + 3 * MINUTE_MS;
    export->has_data = skein_random() % 3 == 0;
    export->is_complete = true;
    world.files[export->path[0] - '0'] =
        (struct content){export->from_ms, export->cursor.until_ms, world.options.key,
                         world.timeline, export->wants_base};
    return 0;
}

static void
discard(struct ship_cluster *cluster, const char *path)
{
    world.files[path[0] - '0'].key = NULL;
}

static struct bytes
load(const char *path)
{
    EXPECT(world.files[path[0] - '0'].key != NULL);
    return bytes_copy(&world.files[path[0] - '0'], sizeof *world.files);
}

static int
tell_progress(struct ship_cluster *cluster, struct ship_progress *progress)
{
    if (world.timeline > world.empty_timeline &&
        strcmp(progress->timeline, id_of(world.timeline).text) == 0)
        memcpy(progress->parent, id_of(world.timeline - 1).text, sizeof progress->parent);
    if (progress->until_ms == 0 || progress->gap_from_ms > 0)
        return 0;
    EXPECT(progress->until_ms == world.files[0].until_ms);
    skein_assert(world.reported_count < BASE_COUNT_OF(world.reported));
    world.reported[world.reported_count++] = world.files[0];
    world.may_begin = world.files[0].timeline != world.timeline;
    return 0;
}

static void
tell_contents(struct ship_cluster *cluster, const struct ship_contents *contents)
{
    EXPECT(contents->loss == SHIP_LOST_NONE || world.is_damaged || world.bucket.hidden_count > 0);
    world.contents = *contents;
}

static void
tell_backup(struct ship_cluster *cluster, const char *timeline, const struct ship_piece *piece)
{
    EXPECT(sim_bucket_find(&world.bucket, ship_piece_path(timeline, piece).text) ||
           world.is_damaged);
}

static void
say(struct place *place, enum place_priority priority, const char *text)
{
    if (is_verbose)
        printf("%s %s\n", ship_time(now_ms()).text, text);
}

/* **Returns** whether the bucket claims that time. If so, its pieces must have it. */
static bool
restores(const struct ship_inventory *inventory, uint8_t timeline, uint64_t time_ms,
         const char *key)
{
    struct ship_choice choice;
    char why[512];
    size_t count;
    if (ship_choose(inventory, time_ms, id_of(timeline).text, &choice, why) < 0) {
        say(NULL, PLACE_INFO, why);
        return false;
    }
    struct ship_piece *pieces = ship_choice_pieces(&choice, &count);
    uint64_t reach_ms = 0;
    /* A replay takes the logs in any order. */
    for (size_t i = 0; i < 2 * count; i++) {
        const struct ship_text name = ship_piece_path(choice.timeline->id, &pieces[i % count]);
        struct content content;
        memcpy(&content, sim_bucket_find(&world.bucket, name.text)->content.data, sizeof content);
        EXPECT(content.timeline == timeline && (!key || content.key == key));
        EXPECT(i > 0 || (content.has_base && content.from_ms <= choice.time_ms));
        if ((i == 0 || content.from_ms <= reach_ms) && content.until_ms > reach_ms)
            reach_ms = content.until_ms;
    }
    if (!EXPECT(reach_ms >= choice.time_ms))
        say(NULL, PLACE_INFO, ship_time(choice.time_ms).text);
    mem_free(pieces);
    return true;
}

static void
audit(bool loses_backup)
{
    struct ship_inventory inventory;
    uint32_t failed_count = clock_cases.check.failed_count;
    EXPECT(ship_inventory_read(&world.bucket.truth, false, &inventory) == 0);
    for (size_t i = 0; i < world.reported_count; i++) {
        const struct content *piece = &world.reported[i];
        uint64_t time_ms =
            piece->until_ms - skein_random() % (piece->until_ms - piece->from_ms + 1);
        if (time_ms + KEEP_MS >= now_ms())
            EXPECT(restores(&inventory, piece->timeline, time_ms, NULL) || world.is_damaged);
    }
    (void)restores(&inventory, world.timeline, SHIP_LATEST, NULL);
    for (size_t i = 0; clock_cases.check.failed_count > failed_count && i < world.bucket.count; i++)
        say(NULL, PLACE_INFO, world.bucket.objects[i].name);
    const struct ship_timeline *own = ship_inventory_find(&inventory, id_of(world.timeline).text);
    for (size_t i = 0; loses_backup && own && i < own->range_count; i++)
        sim_bucket_drop(&world.bucket, ship_piece_path(own->id, &own->ranges[i].base).text);
    world.is_damaged |= loses_backup;
    ship_inventory_deinit(&inventory);
}

static void
ship_main(void *arg)
{
    (void)ship_run(&world.options);
}

static void
found_cluster(void)
{
    world.timeline++;
    if (world.timeline == 1 || skein_random() % 2 == 0)
        world.empty_timeline = world.timeline;
    world.founded_ms = now_ms();
    world.may_begin = true;
}

static void
live(uint64_t life_ms, bool has_faults)
{
    struct skein_scope scope;
    world.bucket.hidden_count = 0;
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "ship", ship_main, NULL, SKEIN_STACK_LARGE) == 0);
    sleep_ms(life_ms / 2);
    uint64_t dice = has_faults ? skein_random() % 40 : UINT64_MAX;
    if (dice == 0)
        found_cluster();
    else if (dice < 5)
        world.down_until_ms = now_ms() + skein_random() % (2 * WINDOW_MS);
    else if (dice < 9 && world.absent_until_ms + WINDOW_MS < now_ms())
        world.absent_until_ms = now_ms() + MINUTE_MS;
    audit(has_faults && skein_random() % 200 == 0);
    sleep_ms(life_ms / 2);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
}

static void
check_end(void)
{
    struct ship_inventory inventory;
    EXPECT(ship_inventory_read(&world.bucket.truth, false, &inventory) == 0);
    EXPECT(restores(&inventory, world.timeline, now_ms() - MINUTE_MS, NULL));
    EXPECT(restores(&inventory, world.timeline, SHIP_LATEST, world.options.key));
    EXPECT(world.contents.loss != SHIP_LOST_NEWEST);
    EXPECT(strcmp(world.contents.keys, world.options.key) == 0);
    ship_inventory_deinit(&inventory);

    /* All that the faults have left behind goes in time. */
    live(2 * KEEP_MS, false);
    EXPECT(ship_inventory_read(&world.bucket.truth, false, &inventory) == 0);
    for (size_t i = 0; i < inventory.count; i++)
        if (ship_inventory_descends(&inventory, id_of(world.timeline).text,
                                    inventory.timelines[i].id))
            EXPECT(inventory.timelines[i].from_ms + 2 * KEEP_MS > now_ms());
    /* But the end of a lost cluster stays, if an empty one has taken its place. */
    for (size_t i = world.reported_count; i-- > 0;) {
        const struct content *piece = &world.reported[i];
        if (piece->timeline + 1 != world.empty_timeline)
            continue;
        EXPECT(restores(&inventory, piece->timeline, piece->until_ms, NULL) || world.is_damaged);
        break;
    }
    EXPECT(world.contents.loss == SHIP_LOST_NONE);
    ship_inventory_deinit(&inventory);
}

/* A shipper sees an empty bucket, as 0.6.0 did after "not found", and then the files are back. */
static void
check_restarted_numbering(void)
{
    struct sim_bucket *bucket = &world.bucket;
    struct ship_inventory inventory;
    const struct ship_text cursor = ship_path(id_of(world.timeline).text, "cursor");
    sim_bucket_drop(bucket, cursor.text);
    for (size_t i = 0; i < bucket->count; i++)
        bucket->objects[i].due_ns = SKEIN_NEVER;
    world.may_begin = true;
    world.is_damaged = false;
    world.reported_count = 0;
    uint64_t before_ms = now_ms() - 10 * MINUTE_MS;
    live(MINUTE_MS + skein_random() % (15 * MINUTE_MS), false);
    for (size_t i = 0; i < bucket->count; i++)
        bucket->objects[i].due_ns = 0;
    audit(false);
    live(5 * MINUTE_MS, false);
    EXPECT(ship_inventory_read(&bucket->truth, false, &inventory) == 0);
    EXPECT(restores(&inventory, world.timeline, before_ms, NULL));
    const struct ship_timeline *own = ship_inventory_find(&inventory, id_of(world.timeline).text);
    const struct ship_range *present = ship_timeline_present(own);
    EXPECT(own->reused_number > 0 && present && present->base.number > own->reused_number);
    ship_inventory_deinit(&inventory);
    check_end();
}

/* The first backup begins after its piece ends. No shipper may report a time before that. */
static void
check_late_backup(void)
{
    sim_bucket_deinit(&world.bucket);
    world.bucket.objects = NULL;
    world.bucket.count = world.bucket.capacity = world.reported_count = 0;
    found_cluster();
    world.ahead_ms = 5 * MINUTE_MS;
    world.options.is_once = true;
    EXPECT(ship_run(&world.options) == SHIP_FAILED);
    EXPECT(ship_run(&world.options) == SHIP_FAILED);
    EXPECT(world.reported_count == 0);
    sleep_ms(2 * world.ahead_ms);
    EXPECT(ship_run(&world.options) == SHIP_DONE && world.reported_count > 0);
}

static void
run_seed(uint64_t seed)
{
    static struct ship_cluster cluster = {export_piece, discard, tell_progress, tell_contents,
                                          tell_backup};
    static const char *const keys[] = {"first", "second", SHIP_KEY_NONE};
    static const uint32_t fault_rates[] = {10, 60, 250};
    memset(&world, 0, sizeof world);
    sim_bucket_init(&world.bucket);
    world.bucket.load = load;
    world.bucket.place.say = say;
    world.bucket.place.patience_ns = 2 * MINUTE_MS * MS_NS;
    world.bucket.fault_per_mille = fault_rates[seed % BASE_COUNT_OF(fault_rates)];
    world.bucket.lists_late = seed % 2 == 1;
    world.options = (struct ship_options){
        &world.bucket.place, &cluster, "0", "1", keys[0], MINUTE_MS, 12 * MINUTE_MS, KEEP_MS,
        skein_random() % 3};
    found_cluster();
    for (int i = 0; i < LIFE_COUNT; i++) {
        if (skein_random() % 10 == 0)
            world.options.key = keys[skein_random() % BASE_COUNT_OF(keys)];
        world.options.is_once = skein_random() % 5 == 0;
        live(skein_random() % (skein_random() % 2 ? MINUTE_MS : 20 * MINUTE_MS), true);
    }
    world.bucket.fault_per_mille = 0;
    world.down_until_ms = 0;
    world.options.key = "last";
    world.options.is_once = false;
    live(10 * MINUTE_MS, false);
    check_end();
    check_restarted_numbering();
    check_late_backup();
    sim_bucket_deinit(&world.bucket);
}

static int
seed_main(void *seed)
{
    run_seed(*(uint64_t *)seed);
    return 0;
}

/* Version 0.5.0 wrote the first line with sha256sum, and so without the notes. */
static void
check_stored_cursors(void)
{
    static const char *const first_lines[] = {"", " efa17372 parent= 7=age1key",
                                              " 0 parent= 7=age1key"};
    static const char *const keys[] = {SHIP_KEY_UNKNOWN, "age1key", SHIP_KEY_UNKNOWN};
    for (size_t i = 0; i < BASE_COUNT_OF(keys); i++) {
        struct ship_head head;
        char text[512];
        size_t count = (size_t)snprintf(
            text, sizeof text,
            "699d1b36f906696193003eba98b552296804ff056d5c9617180bc2d887818ec2  -%s\n"
            "0000000007_2027-01-31T031500.123Z_2027-01-31T031530.000Z_01000000.log.age\n"
            "skein-history-cursor 1 01000000000000000000000000000000 1801365330000\nend\n",
            first_lines[i]);
        for (size_t cut = 0; cut < count; cut++)
            EXPECT(!ship_head_parse(id_of(1).text, bytes_borrow(text, cut), &head));
        EXPECT(!ship_head_parse(id_of(2).text, bytes_borrow(text, count), &head));
        EXPECT(ship_head_parse(id_of(1).text, bytes_borrow(text, count), &head));
        EXPECT(head.last.number == 7 && head.last.until_ms == head.cursor.until_ms);
        EXPECT(strcmp(ship_head_key(&head, &head.last), keys[i]) == 0);
        ship_head_deinit(&head);
    }
    /* At 56 bytes the padding first needs another block. */
    static const char zeros[56];
    char sum[SHA256_TEXT_BYTES];
    EXPECT(strncmp(sha256_text(zeros, 55, sum), "02779466cdec1638", 16) == 0);
    EXPECT(strncmp(sha256_text(zeros, 56, sum), "d4817aa5497628e7", 16) == 0);
}

/* However many gaps there were, the stored cursor covers each of them. */
static void
check_many_gaps(void)
{
    const uint64_t first_ms = UINT64_C(1800000000000), count = 3 * SHIP_GAP_COUNT_MAX;
    struct ship_head head = {{1, first_ms, first_ms}, {{1}, first_ms}}, stored;
    struct wire_writer text = {0};
    for (uint64_t from_ms = first_ms; from_ms < first_ms + 10 * count; from_ms += 10) {
        ship_head_add_gap(&head, (struct ship_gap){from_ms, from_ms + 5});
        ship_head_add_gap(&head, (struct ship_gap){from_ms + 1, from_ms + 2});
    }
    ship_head_format(id_of(1).text, &head, &text);
    EXPECT(ship_head_parse(id_of(1).text, bytes_borrow(text.data, text.count), &stored));
    EXPECT(stored.gap_count == SHIP_GAP_COUNT_MAX);
    for (uint64_t from_ms = first_ms; from_ms < first_ms + 10 * count; from_ms += 10) {
        bool is_covered = false;
        for (size_t i = 0; i < stored.gap_count; i++)
            is_covered |=
                stored.gaps[i].from_ms <= from_ms && from_ms + 5 <= stored.gaps[i].until_ms;
        EXPECT(is_covered);
    }
    ship_head_deinit(&stored);
    wire_writer_deinit(&text);
}

int
main(int argc, char **argv)
{
    uint64_t seed = argc > 2 ? strtoull(argv[1], NULL, 10) : 1;
    uint64_t last_seed = argc > 2 ? strtoull(argv[2], NULL, 10) : 30;
    is_verbose = seed == last_seed;
    check_stored_cursors();
    check_many_gaps();
    for (; seed <= last_seed && clock_cases.check.failed_count == 0; seed++) {
        clock_world_open(&clock_cases.world);
        prng_init(&clock_cases.world.random, seed);
        clock_cases.world.now_ns = UINT64_C(1800000000000) * MS_NS;
        checked_heap_begin();
        EXPECT(clock_world_run(&clock_cases.world, (struct skein_shard_options){0}, seed_main,
                               &seed) == 0);
        EXPECT(checked_heap_end());
        clock_world_close(&clock_cases.world);
        if (clock_cases.check.failed_count > 0)
            fprintf(stderr, "replay: %s %" PRIu64 " %" PRIu64 "\n", argv[0], seed, seed);
    }
    return clock_cases.check.failed_count > 0;
}
