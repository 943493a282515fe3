/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: where one partition's base has forgotten a transaction, a replay commits it in the other
 * partition too, even if that is a split's child which the map of that moment lacks. It refuses the
 * moment if that partition's entries break off before its COMMIT. */
#include "sim/small/replay.h"

#include "replica/control.h"
#include "replica/replica.h"

#define START_MS 1000000u
#define MOMENT_MS (START_MS + 100u)

static const struct txn_id id = {UINT64_C(1000) * START_MS, 1};
static enum shape { WHOLE, CUT, SPLIT, SHAPE_COUNT } shape;
static uint32_t participants[2];

/* The transaction writes the key with the number of each partition. */
static void
request(struct past_chain *chain, enum txn_op op, uint32_t step, uint64_t time_ms)
{
    const uint8_t key = (uint8_t)chain->id.partition, commands[] = {2, 0, 0, 0, key, 1};
    struct txn_request request = {op, id, TXN_TIMED, .step = step, .record_number = step > 1};
    struct wire_writer list = {0}, command = {0};
    if (op == TXN_FORGET) {
        txn_put_id(&list, id);
        request.forgotten = txn_view(&list);
    } else if (step == 1) {
        txn_put_lock(&list, (struct txn_lock){1 + key, true});
        request.locks = txn_view(&list);
    } else {
        for (uint32_t i = 0; i < 2; i++) {
            wire_put_u32(&list, participants[i]);
            wire_put_u64(&list, op == TXN_COMMIT);
        }
        request.participants = txn_view(&list);
        request.commands = bytes_borrow(commands, sizeof commands);
        request.time_ms = op == TXN_COMMIT ? START_MS + 1 : 0;
    }
    request.generation = chain->generation;
    struct bytes body = txn_request_encode(&request);
    wire_put_u64(&command, TXN_SESSION);
    wire_put_u64(&command, 0);
    wire_put_raw(&command, body.data, body.count);
    chain->time_ms = time_ms;
    (void)past_chain_append(chain, txn_view(&command), true);
    bytes_unref(&body);
    wire_writer_deinit(&list);
    wire_writer_deinit(&command);
}

/* Appends a new map, or without @map a fence. */
static void
control(struct past_chain *chain, struct partition_map *map, uint64_t time_ms)
{
    struct wire_writer command = {0};
    wire_put_u64(&command, 0);
    wire_put_u64(&command, map ? CONTROL_MAP : CONTROL_FENCE);
    if (map) {
        wire_put_u32(&command, ++map->epoch);
        partition_map_encode(&command, map);
    } else {
        chain->generation += PARTITION_GENERATION_SPLIT;
        wire_put_u32(&command, chain->generation);
    }
    chain->time_ms = time_ms;
    (void)past_chain_append(chain, txn_view(&command), true);
    wire_writer_deinit(&command);
}

/* The root's clock runs ahead, so its fence precedes the moment, but the end of its split does not.
 * **Returns** the child. */
static struct past_chain *
split_root(struct past *past)
{
    struct past_chain *root = &past->chains[0], *child = &past->chains[past->chain_count++];
    struct partition_map *map = partition_map_create(1, SKEIN_PARTITION_SLOTS, 2);
    const struct partition wanted = {
        .start = past_position(1), .holder_count = 1, .holders = {{1}}};
    partition_map_add_node(map, 1)->peer = (struct replica_peer){1, {.port = 1}, "node"};
    control(root, map, START_MS);
    partition_map_add_child(map, partition_map_owner(map, &wanted.start), &wanted);
    control(root, map, START_MS);
    *child = (struct past_chain){{map->split.child.id, {2}}, .since_ms = START_MS};
    past_chain_open(child, root);
    past_chain_add_base(child);
    control(root, NULL, START_MS + 1);
    control(child, NULL, START_MS + 1);
    partition_map_commit_split(map);
    control(root, map, MOMENT_MS + 1);
    partition_map_unref(map);
    return child;
}

/* The clock of the second participant runs ahead, so its last two requests are later than the
 * moment. The only base of the first one is from after the transaction. */
static void
store_history(void)
{
    struct past *past = mem_zalloc(sizeof *past);
    struct past_chain *chains = past->chains, *first = &chains[0], *second = &chains[1];
    past->chain_count = past->home_count = 2;
    past->from_ms = MOMENT_MS;
    past->until_ms = MOMENT_MS + 1000;
    for (uint32_t i = 0; i < 2; i++) {
        chains[i] = (struct past_chain){{i, {1}}, .time_ms = START_MS, .since_ms = START_MS};
        past_chain_open(&chains[i], NULL);
    }
    past_chain_add_base(&chains[shape == SPLIT ? 0 : 1]);
    if (shape == SPLIT) {
        first = &chains[1];
        second = split_root(past);
    }
    participants[0] = first->id.partition;
    participants[1] = second->id.partition;
    request(first, TXN_LOCK, 1, START_MS + 1);
    request(second, TXN_LOCK, 1, START_MS + 1);
    request(first, TXN_LOCK, 2, START_MS + 2);
    request(second, TXN_LOCK, 2, MOMENT_MS + 1);
    request(first, TXN_COMMIT, 2, START_MS + 3);
    if (shape == CUT)
        second->is_replaced = true; /* so that it gets no mark */
    else
        request(second, TXN_COMMIT, 2, MOMENT_MS + 2);
    request(first, TXN_FORGET, 2, START_MS + 4);
    past_chain_add_base(first);
    past_store(past, false);
    for (uint32_t i = 0; i < past->chain_count; i++)
        past_chain_close(&chains[i]);
    mem_free(past);
}

static void
on_begin(struct replay_observer *observer)
{
}

static void
on_command(struct replay_observer *observer, const struct replay_step *next)
{
}

static int
on_end(struct replay_observer *observer, const struct replay *replay, char out_why[512])
{
    for (uint32_t i = 0; i < 2; i++) {
        uint32_t partition = participants[i];
        struct replica *replica = replay_replica(replay, partition);
        const struct past_state *state = replica ? replica_machine(replica) : NULL;
        small_require(state && state->values[partition].count == 1, "partition %u lacks its part",
                      partition);
    }
    return 0;
}

static int
replay_main(void *arg)
{
    struct replay_observer observer = {MOMENT_MS, on_begin, on_command, on_end};
    const struct replay_machine machine = {&past_machine_ops};
    const struct replay_job job = {
        &machine, PAST_FOLDER, {MOMENT_TIME, MOMENT_MS}, "/work", "/backup", 1 << 30, &observer};
    struct replay_report report;
    char why[512] = "";
    store_history();
    int rc = replay_backup(&job, &report, why);
    small_require(shape == CUT ? rc == -SKEIN_ENOTFOUND && strstr(why, "partition 1 may lack")
                               : rc == 0,
                  "the replay returns %d: %s", rc, why);
    return 0;
}

static void
run(struct sim_world *world)
{
    small_run_fiber(replay_main, NULL);
}

int
main(void)
{
    static const char *const names[] = {[WHOLE] = "whole", [CUT] = "cut", [SPLIT] = "split"};
    for (shape = 0; shape < SHAPE_COUNT; shape++) {
        struct small_result result;
        small_run(&(struct small_world){"replay", run}, 1, NULL, false, &result);
        if (result.verdict != SMALL_PASSED) {
            printf("a %s history: %s\n", names[shape], result.reason);
            return 1;
        }
    }
    return 0;
}
