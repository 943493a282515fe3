/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: followers of a service's feed get every record once and in order, while they move between
 * nodes and shards, through all faults, splits and a restore. A cursor is refused only if it is too
 * old or from before the restore, and then always. A write's cursor lies just after its change.
 *
 * The followers stand for clients, so their state lies outside the machines that crash.
 */
#include "skein/call.h"
#include "tests/node/feed_service.h"

#define FOLLOWER_COUNT 8
#define NARROW_FIRST 6
#define FLAGS "--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101 --keep-log-bytes=1 "

struct follower {
    char cursor[200]; /* empty if it must read the state first */
    unsigned era;     /* of that cursor */
    uint64_t numbers[2][TAG_COUNT];
    uint64_t visit_count;
};

static struct world {
    struct skein_sim *sim;
    uint64_t seed;
    unsigned era; /* 1 after the restore */
    bool has_backup, is_restored, is_writing;
    uint64_t acknowledged[TAG_COUNT], record_count;
    struct follower followers[FOLLOWER_COUNT];
} world;

#define REQUIRE(condition, ...) ((condition) ? (void)0 : skein_sim_fail(world.sim, __VA_ARGS__))

static unsigned
draw(unsigned count)
{
    return (unsigned)(skein_random() % count);
}

static int
rest(unsigned ms_max)
{
    return skein_sleep(skein_deadline_in((1 + draw(ms_max)) * SKEIN_MS));
}

/* ---- followers ---- */

static void
add_numbers(void *numbers, const void *reply, size_t count)
{
    for (size_t tag = 0; tag < count / 8; tag++) {
        uint64_t number;
        memcpy(&number, (const char *)reply + 8 * tag, 8);
        ((uint64_t *)numbers)[tag] += number;
    }
}

static void
list(struct skein_node *node, struct follower *follower, uint64_t visit)
{
    uint64_t numbers[TAG_COUNT] = {0};
    struct skein_bytes cursor;
    if (skein_feed_read_all(node, "*", 1, add_numbers, numbers, &cursor,
                            skein_deadline_in(5 * SKEIN_SECOND)) < 0)
        return;
    if (follower->visit_count == visit) {
        memcpy(follower->numbers[0], numbers, sizeof numbers);
        memcpy(follower->numbers[1], numbers, sizeof numbers);
        snprintf(follower->cursor, sizeof follower->cursor, "%s", (const char *)cursor.data);
        follower->era = world.era;
    }
    skein_bytes_unref(&cursor);
}

static void
take(struct follower *follower, const struct skein_feed_record *record)
{
    if (record->key.count != KEY_BYTES)
        return;
    const char *key = (const char *)record->key.data;
    uint64_t *number = &follower->numbers[key[0] == 'e'][key[2] - 'A'];
    REQUIRE(number_of(record) == *number + 1, "%.4s has %lu after %lu, at %s", key,
            number_of(record), *number, follower->cursor);
    ++*number;
    world.record_count++;
}

/* The odd followers want only the rows. The narrow ones want one row, and so are mostly idle. */
static bool
wants(unsigned index, unsigned kind, unsigned tag)
{
    if (index >= NARROW_FIRST)
        return kind == 0 && tag == index;
    return kind == 0 || index % 2 == 0;
}

/* Continues one follower for a while. */
static void
visit(struct skein_node *node, unsigned index)
{
    struct follower *follower = &world.followers[index];
    uint64_t visit = ++follower->visit_count;
    uint64_t until_ns = skein_deadline_in(draw(3000) * SKEIN_MS);
    struct skein_feed *feed = NULL;
    struct skein_feed_record record;
    if (!follower->cursor[0])
        list(node, follower, visit);
    char cursor[sizeof follower->cursor];
    if (!*strcpy(cursor, follower->cursor))
        return;
    int rc = skein_feed_open(&feed, node, (char[]){'r', '{', (char)('A' + index)},
                             index >= NARROW_FIRST ? 3 : index % 2, cursor, SKEIN_NEVER);
    while (rc == 0 && follower->visit_count == visit) {
        REQUIRE(follower->era == world.era, "a cursor from before the restore is accepted");
        snprintf(follower->cursor, sizeof follower->cursor, "%s", skein_feed_cursor(feed));
        if (draw(40) == 0)
            (void)!rest(500);
        rc = skein_feed_next(feed, &record, until_ns);
        if (rc == 0 && follower->visit_count == visit)
            take(follower, &record);
    }
    if (rc == -SKEIN_ETIMEDOUT && feed && follower->visit_count == visit)
        snprintf(follower->cursor, sizeof follower->cursor, "%s", skein_feed_cursor(feed));
    REQUIRE(rc != -SKEIN_EINVALID, "the cursor %s is refused", cursor);
    if (rc == -SKEIN_ETRIMMED && follower->visit_count == visit) {
        REQUIRE(service.feed_bytes || follower->era != world.era, "%s is trimmed", cursor);
        follower->cursor[0] = '\0';
    }
    skein_feed_close(feed);
}

static void
follow(void *node)
{
    while (rest(1500) == 0)
        visit(node, draw(FOLLOWER_COUNT));
}

/* ---- writers ---- */

/* The cursor must lead to the key's next number, whenever that comes. */
static void
check_cursor(struct skein_node *node, unsigned tag, const struct answer *answer)
{
    struct skein_feed *feed = NULL;
    struct skein_feed_record record;
    if (skein_feed_open(&feed, node, (char[]){'r', '{', (char)('A' + tag)}, 3, answer->cursor,
                        SKEIN_NEVER) == 0 &&
        skein_feed_next(feed, &record, skein_deadline_in(300 * SKEIN_MS)) == 0)
        REQUIRE(number_of(&record) == answer->number + 1, "the cursor of %lu leads to %lu",
                answer->number, number_of(&record));
    skein_feed_close(feed);
}

static void
write_some(void *node)
{
    struct skein_partition_request request = {0};
    struct answer answer;
    while (skein_node_session_open(node, 600000, &request.session, SKEIN_NEVER) < 0)
        if (rest(100) < 0)
            return;
    while (rest(100) == 0 && world.is_writing) {
        unsigned tag = draw(TAG_COUNT);
        char action = "+++++n?!"[draw(8)];
        request.sequence++;
        int rc = ask(node, action == '?' ? (struct skein_partition_request){0} : request, action,
                     tag, &answer);
        REQUIRE(action != '!' || rc < 0, "a record that is too long is accepted");
        if (rc == 0 && action == '+' && draw(8) == 0 && rest(1500) == 0)
            rc = ask(node, request, action, tag, &answer); /* perhaps after a split */
        if (rc < 0 || action == 'n')
            continue;
        if (answer.number > world.acknowledged[tag])
            world.acknowledged[tag] = answer.number;
        if (draw(6) == 0)
            check_cursor(node, tag, &answer);
    }
}

/* ---- nodes ---- */

static int64_t
run_shard(void *node)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (unsigned i = 0; i < 2; i++)
        while (skein_spawn(&scope, "client", i ? follow : write_some, node, SKEIN_STACK_LARGE) <
                   0 &&
               rest(100) == 0)
            continue;
    (void)!skein_sleep(SKEIN_NEVER);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return 0;
}

static void
run_shards(void *node)
{
    (void)!skein_call_all(run_shard, node, NULL, SKEIN_NEVER);
}

/* Partitions the service while it runs, after which the simulator splits it further. */
static void
operate(void *node)
{
    const struct skein_partition_policy policy = {.replica_count = 2 + world.seed / 2 % 2,
                                                  .partition_count = 3};
    char why[SKEIN_WHY_BYTES_MAX];
    while (rest(5000) == 0) {
        if (world.seed % 7 != 0)
            (void)!skein_partitions_set_policy(skein_node_partitions(node), &policy,
                                               skein_deadline_in(SKEIN_SECOND), why);
        if (!world.has_backup && !service.has_drop && world.seed % 2 == 0)
            world.has_backup = skein_node_backup(node, "backup", why) == 0;
    }
}

static int
run_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct skein_node *node;
    struct skein_scope scope;
    char why[SKEIN_WHY_BYTES_MAX];
    world.sim = sim;
    if (world.era == 1 && !world.is_restored) {
        REQUIRE(restore_service("backup", "new") == 0, "the backup cannot be restored");
        world.is_restored = true;
    }
    int rc = open_service(
        &node, number,
        world.era ? FLAGS "--data=new" : FLAGS "--data=old --checkpoint-interval-ms=1000", why);
    REQUIRE(rc != -SKEIN_EINVALID, "%s", why);
    if (rc < 0)
        return rc;
    skein_scope_init(&scope);
    if ((rc = skein_spawn(&scope, "shards", run_shards, node, SKEIN_STACK_LARGE)) == 0 &&
        (number != 1 ||
         (rc = skein_spawn(&scope, "operator", operate, node, SKEIN_STACK_LARGE)) == 0))
        rc = skein_node_wait(node, why);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_node_close(node);
    return rc;
}

/* ---- the judge ---- */

static bool
have_caught_up(void)
{
    for (unsigned i = 0; i < FOLLOWER_COUNT; i++)
        for (unsigned tag = 0; tag < TAG_COUNT; tag++)
            for (unsigned kind = 0; kind < 2; kind++)
                if (world.followers[i].era != world.era ||
                    (wants(i, kind, tag) &&
                     world.followers[i].numbers[kind][tag] < world.acknowledged[tag]))
                    return false;
    return true;
}

static void
restore(struct skein_sim *sim)
{
    for (uint32_t node = 1; node <= 3; node++)
        skein_sim_crash(sim, node);
    world.era = 1;
    memset(world.acknowledged, 0, sizeof world.acknowledged);
    for (uint32_t node = 1; node <= 3; node++) {
        skein_sim_restart(sim, node);
        while (!world.is_restored && rest(100) == 0)
            continue;
    }
}

static int
judge(struct skein_sim *sim, void *arg)
{
    world.sim = sim;
    while (!skein_sim_calm(sim) && rest(500) == 0)
        continue;
    if (world.has_backup)
        restore(sim);
    for (uint64_t count = world.record_count; world.record_count < count + 300 && rest(500) == 0;)
        continue;
    world.is_writing = false;
    while (!have_caught_up() && rest(500) == 0)
        continue;
    return 0;
}

static int
run(const struct skein_sim_options *options, struct skein_sim_result *out_result)
{
    world = (struct world){.seed = options->seed, .is_writing = true};
    service = (struct service){1, 1, options->seed % 3 == 0 ? 2048 : 0, options->seed % 4 == 1};
    return skein_sim_run(options, out_result);
}

int
main(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    program.options.shard_count = 2;
    program.options.faults_ns = 20 * SKEIN_SECOND;
    program.options.fault_gap_ns_max = 3 * SKEIN_SECOND;
    program.options.time_ns_max = 200 * SKEIN_SECOND;
    program.options.node_main = run_node;
    program.options.workload_main = judge;
    program.run = run;
    return skein_sim_main(&program, argc, argv);
}
