/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The world `shipper`: with a faulty store, crashes, outages, wrong clocks, new keys and lost
 * clusters, the shipper keeps what it has reported, claims only what the pieces hold, and ends a
 * chain only where the nodes have. The cluster is a model with one entry for each millisecond.
 *
 * Each report, cursor and removal is judged at once, by what the stored pieces contain.
 */
#include "cluster/shipping/shipper.h"

#include "base/amount.h"
#include "sim/small/bucket.h"
#include "sim/small/small.h"
#include "skein/fiber.h"

#define WINDOW_MS (6 * MINUTE_MS)
#define KEEP_MS (12 * MINUTE_MS)
#define BASE_EVERY_MS (4 * MINUTE_MS)
#define BASE_AGE_MS_MAX (3 * MINUTE_MS) /* the greatest age of the nodes' newest base */
/* The longest time that the shipper waits between two listings of the bucket, if there are no
 * faults. */
#define LOOK_MS_MAX (5 * MINUTE_MS)
#define LIFE_COUNT_MAX 40

#define EXPECT(condition) small_require(condition, "the shipper breaks %s", #condition)

struct content {
    uint64_t from_ms, until_ms;
    const char *key;
    uint8_t timeline;
    bool has_base;
};

static struct {
    struct sim_world *sim;
    struct sim_bucket bucket;
    struct place unjudged; /* the bucket's original functions, without the checks */
    struct ship_options options;
    struct content files[2]; /* file "0" belongs to the chain, and "1" to the backup */
    struct content reported[2048];
    size_t reported_count;
    uint8_t timeline;
    uint8_t empty_timeline; /* the last timeline that was not restored from its predecessor */
    uint64_t founded_ms, chain_from_ms, down_until_ms, absent_until_ms;
    uint64_t ahead_ms; /* how far ahead the clock of the node with the bases is */
    /* For each timeline, the empty timeline from which it descends. */
    uint8_t roots[LIFE_COUNT_MAX + 3];
    uint8_t maintained_timeline;
    bool may_begin, is_damaged, forbids_removal;
    struct ship_contents contents;
} world;

static uint64_t
now_ms(void)
{
    return (SIM_WALL_START + world.sim->now_ns) / MS_NS;
}

/* The oldest time that the bucket must still be able to restore. It is computed from the earlier of
 * the cluster's clock and the shipper's clock, because a piece may expire only when both say so. */
static uint64_t
oldest_kept_ms(void)
{
    uint64_t own_ms = skein_wall_ns() / MS_NS;
    return (own_ms < now_ms() ? own_ms : now_ms()) - KEEP_MS;
}

/* Returns false if the fiber is cancelled. */
static bool
sleep_ms(uint64_t ms)
{
    return skein_sleep(skein_deadline_in(ms * MS_NS)) == 0;
}

static struct ship_text
id_of(uint8_t timeline)
{
    struct ship_text id;
    history_lineage_format((uint8_t[HISTORY_LINEAGE_BYTES]){timeline}, id.text);
    return id;
}

/* ---- judging by the pieces' contents ---- */

/* Returns the content of the piece @object, or NULL if it is absent, still in flight, empty or not
 * a piece. The cursor file is recognized by being longer than a piece. */
static const struct content *
content_of(const struct sim_object *object)
{
    bool is_piece =
        object && object->due_ns == 0 && object->content.count == sizeof(struct content);
    return is_piece ? (const void *)object->content.data : NULL;
}

/* The latest time that can be restored by starting from a backup no later than @from_ms and
 * following the stored pieces without a gap. It is 0 if there is no such backup. */
static uint64_t
reach_from(uint8_t timeline, uint64_t from_ms)
{
    uint64_t reach_ms = 0, before_ms;
    do {
        before_ms = reach_ms;
        for (size_t i = 0; i < world.bucket.count; i++) {
            const struct content *piece = content_of(&world.bucket.objects[i]);
            if (piece && piece->timeline == timeline && piece->until_ms > reach_ms &&
                (piece->from_ms <= reach_ms || (piece->has_base && piece->from_ms <= from_ms)))
                reach_ms = piece->until_ms;
        }
    } while (reach_ms != before_ms);
    return reach_ms;
}

static void
check_reported(size_t first)
{
    uint64_t oldest_ms = oldest_kept_ms();
    struct content whole = {0};
    for (size_t i = first; i < world.reported_count && !world.is_damaged; i++) {
        const struct content *piece = &world.reported[i];
        uint64_t from_ms = piece->from_ms > oldest_ms ? piece->from_ms : oldest_ms;
        if (from_ms > piece->until_ms)
            continue;
        if (piece->timeline != whole.timeline || from_ms < whole.from_ms ||
            piece->until_ms > whole.until_ms)
            whole = (struct content){from_ms, reach_from(piece->timeline, from_ms),
                                     .timeline = piece->timeline};
        small_require(whole.until_ms >= piece->until_ms,
                      "the bucket lacks a time that was reported as shipped and has not expired");
    }
}

static uint32_t
count_backups(void)
{
    uint32_t count = 0;
    for (size_t i = 0; i < world.bucket.count; i++) {
        const struct content *piece = content_of(&world.bucket.objects[i]);
        count += piece && piece->has_base;
    }
    return count;
}

static int
judge_removal(struct place *place, const struct place_files *files, uint64_t deadline_ns)
{
    uint32_t backup_count = count_backups();
    for (size_t i = 0; i < files->count; i++) {
        const struct content *piece =
            content_of(sim_bucket_find(&world.bucket, files->list[i].name));
        sim_trace_line(&world.sim->trace, 1, "remove", files->list[i].name);
        if (!piece || !piece->has_base)
            continue;
        small_require(!world.forbids_removal, "a backup is removed although that is forbidden");
        small_require(world.roots[piece->timeline] == world.roots[world.maintained_timeline],
                      "a backup of a lost cluster is removed");
        backup_count--;
        small_require((backup_count > 0 && backup_count >= world.options.keep_count) ||
                          world.is_damaged,
                      "a removal leaves only %u backups", backup_count);
    }
    int rc = world.unjudged.remove(place, files, deadline_ns);
    check_reported(0);
    return rc;
}

static int
judge_write(struct place *place, const char *name, struct bytes content, uint64_t deadline_ns)
{
    const struct content *last = &world.files[0];
    bool is_stored = false;
    for (size_t i = 0; i < world.bucket.count; i++) {
        const struct content *piece = content_of(&world.bucket.objects[i]);
        is_stored |=
            piece && piece->timeline == last->timeline && piece->until_ms == last->until_ms;
    }
    small_require(is_stored || !strstr(name, "cursor") || world.is_damaged,
                  "the cursor moves before its piece is stored");
    return world.unjudged.write(place, name, content, deadline_ns);
}

/* ---- the cluster ---- */

static bool
may_remove(struct ship_cluster *cluster)
{
    return !world.forbids_removal;
}

static int
export_piece(struct ship_cluster *cluster, struct history_export *export)
{
    const struct history_cursor *after = export->after;
    if (!sleep_ms(1 + skein_random() % 2000) || now_ms() < world.down_until_ms)
        return -SKEIN_ETIMEDOUT;
    small_require(after || world.may_begin || world.bucket.hidden_count > 0,
                  "a chain is given up although the nodes could continue it");
    if (after && after->timeline[0] != world.timeline)
        return -SKEIN_EIDENTITY;
    if (after && after->until_ms + WINDOW_MS < now_ms()) {
        world.may_begin = true;
        return -SKEIN_ESTALE;
    }
    /* Simulate a temporary gap, in which the only node that has the next entries is restarting. */
    export->is_gap_unproven = after && now_ms() < world.absent_until_ms;
    if (export->is_gap_unproven)
        return -SKEIN_ESTALE;
    export->from_ms = now_ms() - (now_ms() - world.founded_ms) % BASE_AGE_MS_MAX + world.ahead_ms;
    if (after && !export->wants_base)
        export->from_ms = after->until_ms;
    export->has_more = !export->wants_base && export->from_ms + 4 * MINUTE_MS < now_ms();
    export->cursor = (struct history_cursor){{world.timeline}, now_ms()};
    if (export->has_more)
        export->cursor.until_ms = export->from_ms + 3 * MINUTE_MS;
    export->has_data = skein_random() % 3 == 0;
    export->is_complete = true;
    if (!after)
        world.chain_from_ms = export->from_ms;
    small_trace(1, "export", export->from_ms, export->cursor.until_ms, export->wants_base);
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
    /* If this piece of log begins before its chain's first backup, require only its end to be
     * restorable, because the shipper does not claim the earlier times. That happens if a clock is
     * ahead, or if a write of an old cursor has arrived late. */
    if (world.files[0].from_ms < world.chain_from_ms)
        world.reported[world.reported_count - 1].from_ms = progress->until_ms;
    check_reported(world.reported_count - 1);
    world.may_begin = world.files[0].timeline != world.timeline;
    return 0;
}

static void
tell_contents(struct ship_cluster *cluster, const struct ship_contents *contents)
{
    EXPECT(contents->loss == SHIP_LOST_NONE || world.is_damaged || world.bucket.hidden_count > 0);
    world.contents = *contents;
    for (uint8_t timeline = 1; timeline <= world.timeline; timeline++)
        if (strcmp(contents->timeline, id_of(timeline).text) == 0)
            world.maintained_timeline = timeline;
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
    if (world.sim->log)
        fprintf(stderr, "%s %s\n", ship_time(now_ms()).text, text);
}

/* ---- judging what a restore would choose ---- */

/* **Returns** whether the inventory claims that @time_ms can be restored. If so, this checks that
 * the pieces which a restore would choose really reach that time. */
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
    /* Go through the pieces a second time if necessary, because a replay accepts the logs in any
     * order. */
    for (size_t i = 0; i < count || (i < 2 * count && reach_ms < choice.time_ms); i++) {
        const struct ship_text name = ship_piece_path(choice.timeline->id, &pieces[i % count]);
        const struct content *stored = content_of(sim_bucket_find(&world.bucket, name.text));
        const struct content content = stored ? *stored : (struct content){0};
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

/* Loses the file @name. It is either removed or left empty, as a crash of a file system may leave
 * it. */
static void
lose(const char *name)
{
    world.is_damaged = true;
    if (small_one_in(2))
        sim_bucket_find(&world.bucket, name)->content.count = 0;
    else
        sim_bucket_drop(&world.bucket, name);
}

static void
audit(bool loses_pieces)
{
    struct ship_inventory inventory;
    EXPECT(ship_inventory_read(&world.bucket.truth, false, &inventory) == 0);
    for (size_t i = 0; i < world.reported_count; i++) {
        const struct content *piece = &world.reported[i];
        uint64_t time_ms =
            piece->until_ms - skein_random() % (piece->until_ms - piece->from_ms + 1);
        if (time_ms >= oldest_kept_ms() && small_one_in(4))
            EXPECT(restores(&inventory, piece->timeline, time_ms, NULL) || world.is_damaged);
    }
    (void)restores(&inventory, world.timeline, SHIP_LATEST, NULL);
    for (size_t i = 0; small_has_failed() && i < world.bucket.count; i++)
        say(NULL, PLACE_INFO, world.bucket.objects[i].name);
    const struct ship_timeline *own = ship_inventory_find(&inventory, id_of(world.timeline).text);
    for (size_t i = 0; loses_pieces && own && i < own->piece_count; i++)
        if (small_one_in(own->pieces[i].kind == SHIP_LOG ? own->piece_count : 2))
            lose(ship_piece_path(own->id, &own->pieces[i]).text);
    ship_inventory_deinit(&inventory);
}

/* ---- lives ---- */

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
    world.roots[world.timeline] = world.empty_timeline;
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
    uint64_t dice = has_faults ? skein_random() % 20 : UINT64_MAX;
    if (dice == 0)
        found_cluster();
    else if (dice < 3)
        world.down_until_ms = now_ms() + skein_random() % (2 * WINDOW_MS);
    else if (dice < 6 && world.absent_until_ms + WINDOW_MS < now_ms())
        world.absent_until_ms = now_ms() + MINUTE_MS;
    audit(has_faults && skein_random() % 50 == 0);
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
}

/* Checks that expired pieces have been removed. The bucket needs only one backup before the oldest
 * time that it had to keep at the shipper's last listing, and nothing older than that backup. */
static void
check_oldest_pieces(void)
{
    uint64_t oldest_ms = now_ms() - KEEP_MS - LOOK_MS_MAX;
    uint64_t needed_ms = 0, first_ms = UINT64_MAX;
    for (size_t i = 0; i < world.bucket.count; i++) {
        const struct content *piece = content_of(&world.bucket.objects[i]);
        if (!piece || piece->timeline != world.timeline)
            continue;
        if (piece->has_base && piece->from_ms <= oldest_ms)
            needed_ms = amount_max(needed_ms, piece->from_ms);
        first_ms = amount_min(first_ms, piece->has_base ? piece->from_ms : piece->until_ms);
    }
    small_require(first_ms >= needed_ms, "a piece stays although no kept time needs it");
    small_require(first_ms + BASE_AGE_MS_MAX + BASE_EVERY_MS + LOOK_MS_MAX > oldest_ms,
                  "old history stays because backups are too rare");
}

/* Checks that everything which the faults have left behind is eventually removed. */
static void
check_expiry(void)
{
    struct ship_inventory inventory;
    live(2 * KEEP_MS, false);
    EXPECT(ship_inventory_read(&world.bucket.truth, false, &inventory) == 0);
    for (size_t i = 0; i < inventory.count; i++)
        if (ship_inventory_descends(&inventory, id_of(world.timeline).text,
                                    inventory.timelines[i].id))
            EXPECT(strcmp(inventory.timelines[i].id, id_of(world.timeline).text) == 0);
    check_oldest_pieces();
    /* The end of a lost cluster's history must stay, however, if an empty cluster has taken its
     * place. */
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

/* Checks that the history stays restorable if the numbering of pieces restarts. All files are
 * hidden for a while, so that the shipper sees an empty bucket, as 0.6.0 did after a "not found".
 * Then the files reappear. */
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
    uint64_t before_ms = now_ms() - 2 * MINUTE_MS;
    live(MINUTE_MS + skein_random() % (4 * MINUTE_MS), false);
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
    check_expiry();
}

/* Checks a first backup from a node whose clock is ahead, so that the backup's time is later than
 * the end of its piece. The shipper must report nothing as shipped until that time has come. */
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
    sleep_ms(world.ahead_ms + 1);
    EXPECT(ship_run(&world.options) == SHIP_DONE && world.reported_count > 0);
}

static int
shipper_main(void *arg)
{
    static struct ship_cluster cluster = {export_piece,  discard,     tell_progress,
                                          tell_contents, tell_backup, may_remove};
    static const char *const keys[] = {"first", "second", SHIP_KEY_NONE};
    int64_t *wall_offset_ns = &world.sim->hosts[0]->wall_offset_ns;
    sim_bucket_init(&world.bucket);
    world.unjudged = world.bucket.place;
    world.bucket.place.remove = judge_removal;
    world.bucket.place.write = judge_write;
    world.bucket.load = load;
    world.bucket.place.say = say;
    world.bucket.place.patience_ns = 2 * MINUTE_MS * MS_NS;
    world.bucket.fault_per_mille = SMALL_PICK(10, 60, 250);
    world.bucket.lists_late = small_one_in(2);
    world.options = (struct ship_options){
        &world.bucket.place,   &cluster, "0", "1", keys[0], MINUTE_MS, BASE_EVERY_MS, KEEP_MS,
        SMALL_PICK(0, 1, 2, 5)};
    found_cluster();
    if (small_one_in(3))
        *wall_offset_ns = ((int64_t)small_draw(0, 2 * KEEP_MS) - (int64_t)KEEP_MS) * (int64_t)MS_NS;
    /* Half of the seeds restart the shipper often while the store applies writes late, because two
     * shippers then give the same number to different pieces. */
    bool is_restless = small_one_in(2);
    uint32_t life_count = is_restless || small_one_in(16) ? LIFE_COUNT_MAX : 10;
    for (uint32_t left = life_count; left > 0; left--) {
        uint64_t life_ms_max = small_one_in(is_restless ? 12 : 2) ? 10 * MINUTE_MS : MINUTE_MS;
        if (is_restless)
            world.bucket.late_per_mille = SMALL_PICK(0, 200, 500);
        world.forbids_removal = small_one_in(10);
        if (skein_random() % 10 == 0)
            world.options.key = keys[skein_random() % BASE_COUNT_OF(keys)];
        world.options.is_once = skein_random() % 5 == 0;
        live(skein_random() % life_ms_max, true);
    }
    world.bucket.fault_per_mille = world.bucket.late_per_mille = 0;
    world.down_until_ms = 0;
    world.options.key = "last";
    world.options.is_once = world.forbids_removal = false;
    world.options.keep_count = 2;
    *wall_offset_ns = 0;
    live(10 * MINUTE_MS, false);
    check_end();
    if (small_one_in(8)) {
        check_expiry();
        check_restarted_numbering();
        check_late_backup();
    }
    sim_bucket_deinit(&world.bucket);
    return 0;
}

void
small_shipper(struct sim_world *sim)
{
    memset(&world, 0, sizeof world);
    world.sim = sim;
    small_run_fiber(shipper_main, NULL);
}
