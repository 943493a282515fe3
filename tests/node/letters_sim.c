/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a service's messages keep all their guarantees through faults, splits, moves, an upgrade
 * and a restore, with and without transactions. The simulator's judge checks each message, and the
 * service's own counters must agree once everything has drained.
 *
 * A quarter of the seeds restore a moment of the history instead of a backup, with clocks that
 * differ, and the counters alone judge those.
 *
 *   letters_sim [FLAGS OF skein_sim_main] [--mutation NAME]
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/mutation.h"
#include "cluster/history/fetch.h"
#include "node/process.h"
#include "node/service.h"
#include "replica/snapshot/backup.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/sim.h"
#include "skein/timer.h"
#include "tests/node/letters.h"

#define NODE_COUNT 3u
#define KEY_COUNT 8u
/* Heartbeats and QUIC would take much of the processor's time. */
#define FLAGS                                                                \
    "--peer-transport=tls --preset=testing --tick-ms=60 --election-ticks=5 " \
    "--keep-log-bytes=1 --checkpoint-interval-ms=3000 --segment-bytes=256K"

static struct world {
    struct skein_sim *sim;
    bool has_transactions, has_partitions, restores_moment;
    uint16_t editions[NODE_COUNT + 1];
    bool is_writing, has_drained;
    unsigned rush_count; /* so many writes follow without a rest, so that messages are in transit */
    enum { PAST_NONE, PAST_WANTED, PAST_SAVED, PAST_RESTORED } past;
    uint64_t moment_ms;
    bool uses_past;
} world;

static unsigned
draw(unsigned count)
{
    return (unsigned)(skein_random() % count);
}

static bool
rest(unsigned ms_max)
{
    return skein_sleep(skein_deadline_in((1 + draw(ms_max)) * SKEIN_MS)) == 0;
}

/* ---- clients and handlers ---- */

static struct letter
draw_letter(void)
{
    static const char actions[] = "WWWWWWWWWWLLLCCEEHHX";
    struct letter letter = {actions[draw(sizeof actions - 1)]};
    if (draw(100) == 0)
        letter.action = REFUSE;
    letter.key = (char)('A' + draw(KEY_COUNT));
    letter.other = (char)('A' + draw(KEY_COUNT));
    letter.number = 1 + draw(2000);
    return letter;
}

static int
write_two(struct skein_transaction *transaction, void *letters)
{
    const struct letter *letter = letters;
    int rc = skein_transaction_write(transaction, letter, sizeof *letter);
    return rc < 0 ? rc : skein_transaction_write(transaction, letter + 1, sizeof *letter);
}

static void
write_some(void *node)
{
    while (rest(world.rush_count > 0 ? 1 : 150) && world.is_writing) {
        world.rush_count -= world.rush_count > 0;
        struct letter letters[2];
        letters[0] = draw_letter();
        letters[1] = draw_letter();
        const struct skein_partition_request request = {
            .command = letters, .command_bytes = sizeof *letters, .write = true};
        struct skein_bytes reply = {0};
        uint64_t deadline_ns = skein_deadline_in(300 * SKEIN_MS);
        if (world.has_transactions && draw(6) == 0)
            (void)!skein_partitions_transact(skein_node_partitions(node), write_two, letters,
                                             deadline_ns);
        else
            (void)!skein_node_request(node, &request, &reply, deadline_ns);
        skein_bytes_unref(&reply);
    }
}

static int
handle(void *arg, const struct skein_delivery *messages, size_t count,
       char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    bool is_down = skein_now_ns() / SKEIN_SECOND % 4 != 0 || draw(4) == 0;
    if (!rest(100) || (is_down && !skein_sim_calm(world.sim)))
        return -SKEIN_EAGAIN;
    return return_letters(messages, count);
}

/* ---- the counters ---- */

/* For each action and pair of keys, the messages that were sent less those that have arrived. */
struct balance {
    int64_t missing['Z' + 1][KEY_COUNT][KEY_COUNT];
    uint64_t sent_count;
};

static void
add_counters(void *arg, const void *reply, size_t count)
{
    struct balance *balance = arg;
    for (struct letter c; count >= sizeof c; count -= sizeof c) {
        memcpy(&c, (const char *)reply + count - sizeof c, sizeof c);
        if (c.action == MISTAKE)
            skein_sim_fail(world.sim, "%c has got a message twice or out of order", c.key);
        else if (islower(c.action))
            balance->missing[toupper(c.action)][c.other - 'A'][c.key - 'A'] -= c.number;
        else if (c.action != REFUSE)
            balance->missing[(int)c.action][c.key - 'A'][c.other - 'A'] += c.number;
        balance->sent_count += c.number;
    }
}

static void
watch_counters(void *node)
{
    static struct balance balance, none;
    while (rest(400)) {
        if (world.is_writing)
            continue;
        balance = none;
        if (skein_partitions_read_all(skein_node_partitions(node), "", 0, add_counters, &balance,
                                      skein_deadline_in(SKEIN_SECOND)) == 0)
            world.has_drained = balance.sent_count > 0 &&
                                memcmp(balance.missing, none.missing, sizeof none.missing) == 0;
    }
}

/* ---- a moment of the history ---- */

struct keeper_source {
    struct history_source base;
    struct skein_node *node;
};

static int
ask_keeper(struct history_source *base, const struct history_request *request,
           struct wire_writer *reply, char out_why[512])
{
    const struct keeper_source *source = (const struct keeper_source *)base;
    return history_keeper_call(source->node->replicas.history, request, reply);
}

static void
save_past(void *arg)
{
    struct keeper_source source = {{ask_keeper}, arg};
    struct history_fetched fetched;
    struct replay_report report;
    char why[512] = "";
    /* Wrong clocks and an upgrade rule some moments out. */
    for (unsigned attempt = 0; rest(300) && world.past < PAST_SAVED;) {
        if (world.past != PAST_WANTED)
            continue;
        const struct moment moment = {MOMENT_TIME, world.moment_ms + 1000ull * attempt};
        if (history_fetch_moment(&source.base, &moment, false, "piece", &fetched, why) == 0 &&
            node_replay(&source.node->machine, "piece", &moment, false, "past", &report, why) == 0)
            world.past = PAST_SAVED;
        else if (++attempt == 20)
            skein_sim_fail(world.sim, "no moment can be restored: %s", why);
        else if (skein_sleep(skein_deadline_in(2 * SKEIN_SECOND)) < 0)
            return;
    }
}

static void
restore_past(void)
{
    struct checkpoint_info info;
    uint8_t original[CLUSTER_ID_BYTES];
    const struct backup_restore restore = {"past", "new", "skein", 1, .replaces = original};
    char why[512];
    int rc = backup_verify("past", NULL, &info, &(uint32_t){0}, why);
    cluster_id_of_backup(original, info.cluster);
    if (rc < 0 || backup_restore(&restore, &info, &(uint32_t){0}, why) < 0)
        skein_sim_fail(world.sim, "%s", why);
    world.past = PAST_RESTORED;
}

/* ---- nodes ---- */

static int
serve(struct skein_node *node, uint32_t number)
{
    void (*const fibers[])(void *) = {write_some, watch_counters, save_past};
    size_t count = number == 1 ? 2u + world.restores_moment : 1;
    struct skein_scope scope;
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = 0;
    skein_scope_init(&scope);
    for (size_t i = 0; i < count && rc == 0; i++)
        rc = skein_spawn(&scope, "client", fibers[i], node, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_node_wait(node, why);
    skein_shield(true);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_node_close(node);
    return rc;
}

static int
run_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    static const struct skein_handler handlers[] = {
        {"charge", handle, .concurrency = 4, .backoff_ns_max = SKEIN_SECOND},
        {"export", handle, .batch_count = 8, .backoff_ns_max = SKEIN_SECOND},
        {0}};
    const struct skein_machine_ops machine = {"letters", .apply = apply_letter,
                                              .query = list_counters,
                                              .edition = world.editions[number]};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    struct skein_node_options options = {&machine, .key_of = second_byte, .extras = &extras,
                                         .transaction_edition = world.has_transactions};
    char line[400], *argv[16], *after = NULL;
    int argc = 0;
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_node *node;
    world.sim = sim;
    extras.routing_key = second_byte;
    if (machine.edition >= letters_outbox_edition) {
        extras.outbox_edition = letters_outbox_edition;
        options.handlers = handlers;
    }
    snprintf(line, sizeof line, FLAGS " --data=%s --history-disk-bytes=%s %s",
             world.uses_past ? "new" : "old", world.restores_moment ? "64M" : "0",
             world.has_partitions ? "--partitions=2 --replicas=2" : "");
    for (char *flag = strtok_r(line, " ", &after); flag; flag = strtok_r(NULL, " ", &after))
        argv[argc++] = flag;
    if (world.uses_past && world.past == PAST_SAVED)
        restore_past();
    int rc = skein_node_open(&node, &options, argc, argv, why);
    if (rc == -SKEIN_EINVALID)
        skein_sim_fail(sim, "%s", why);
    return rc < 0 ? rc : serve(node, number);
}

/* ---- the operator ---- */

static void
upgrade(struct skein_sim *sim)
{
    for (uint32_t node = 1; node <= NODE_COUNT && rest(700); node++) {
        world.editions[node] = 2;
        skein_sim_restart(sim, node);
    }
}

/* A refusal, as during a split, is as good as any other draw. */
static void
move_replicas(struct skein_sim *sim)
{
    char args[64];
    for (unsigned i = 0; i < 3 && world.has_partitions && rest(500); i++) {
        unsigned from = 1 + draw(NODE_COUNT);
        snprintf(args, sizeof args, "{\"partition\":%u,\"from\":%u,\"to\":%u}", 1 + draw(3), from,
                 1 + from % NODE_COUNT);
        if (skein_sim_manage(sim, "move-partition", args, NULL) == 0)
            SKEIN_SOMETIMES("letters.moved");
    }
}

static int
restore_backup(struct skein_sim *sim)
{
    world.rush_count = 150;
    int rc = rest(50) ? skein_sim_backup(sim) : -SKEIN_ECANCELED;
    return rc == 0 && rest(1000) ? skein_sim_restore(sim) : -SKEIN_ECANCELED;
}

static void
go_back_in_time(struct skein_sim *sim)
{
    while (!skein_sim_calm(sim) && rest(500))
        continue;
    world.moment_ms = skein_wall_ns() / SKEIN_MS - draw(3000);
    for (world.past = PAST_WANTED; world.past == PAST_WANTED && rest(100);)
        continue;
    for (uint32_t node = 1; node <= NODE_COUNT; node++)
        skein_sim_crash(sim, node);
    world.uses_past = true;
    for (uint32_t node = 1; node <= NODE_COUNT; node++) {
        skein_sim_restart(sim, node);
        while (world.past != PAST_RESTORED && rest(100))
            continue;
    }
}

static int
operate(struct skein_sim *sim, void *arg)
{
    world.sim = sim;
    for (uint32_t node = 1; node <= NODE_COUNT && world.restores_moment; node++)
        skein_sim_shift_clock(sim, node, (int64_t)(draw(1000) * SKEIN_MS));
    (void)rest(2000);
    upgrade(sim);
    move_replicas(sim);
    (void)rest(3000);
    if (world.restores_moment)
        go_back_in_time(sim);
    else if (restore_backup(sim) < 0)
        return 1;
    while (rest(1000) && !skein_sim_calm(sim))
        continue;
    if (skein_sim_manage(sim, "get-cluster", NULL, NULL) < 0 ||
        skein_sleep(skein_deadline_in(SKEIN_SECOND)) < 0)
        return 1;
    world.is_writing = false;
    while (!world.has_drained && rest(200))
        continue;
    return 0;
}

static void
prepare(struct skein_sim_options *options)
{
    options->shard_count = options->seed % 3 == 0 ? 2 : 1;
}

static int
run(const struct skein_sim_options *options, struct skein_sim_result *out_result)
{
    const uint64_t seed = options->seed;
    world = (struct world){.has_transactions = seed % 2 == 0,
                           .has_partitions = seed % 7 != 0,
                           .restores_moment = seed / 2 % 4 == 1,
                           .editions = {0, 1, 1, 1},
                           .is_writing = true};
    letters_outbox_edition = seed % 5 == 0 ? 2 : 1;
    return skein_sim_run(options, out_result);
}

int
main(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    struct skein_sim_setup setup = SKEIN_SIM_SETUP_INIT;
#ifdef SKEIN_MUTATIONS
    if (argc > 2 && strcmp(argv[argc - 2], "--mutation") == 0) {
        mutation_select(mutation_find(argv[argc - 1]));
        argc -= 2;
    }
#endif
    setup.cluster = "";
    program.options.faults_ns = 10 * SKEIN_SECOND;
    program.options.fault_gap_ns_max = 3 * SKEIN_SECOND;
    program.options.time_ns_max = 120 * SKEIN_SECOND;
    program.options.node_main = run_node;
    program.options.workload_main = operate;
    program.prepare = prepare;
    program.run = run;
    return skein_sim_main_with(&program, &setup, argc, argv);
}
