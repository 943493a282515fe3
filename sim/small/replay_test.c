/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: where one partition's base has forgotten a transaction, a replay commits it in the other
 * partition too, and refuses the moment if that partition's entries break off before its COMMIT. */
#include "sim/small/replay.h"

#include "replica/replica.h"

#define START_MS 1000000u
#define MOMENT_MS (START_MS + 100u)

static const struct txn_id id = {UINT64_C(1000) * START_MS, 1};
static bool is_cut;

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
        for (uint32_t partition = 0; partition < 2; partition++) {
            wire_put_u32(&list, partition);
            wire_put_u64(&list, op == TXN_COMMIT);
        }
        request.participants = txn_view(&list);
        request.commands = bytes_borrow(commands, sizeof commands);
        request.time_ms = op == TXN_COMMIT ? START_MS + 1 : 0;
    }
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

/* The clock of partition 1 runs ahead, so its last two requests are later than the moment. */
static void
store_history(void)
{
    struct past *past = mem_zalloc(sizeof *past);
    struct past_chain *chains = past->chains;
    past->chain_count = past->home_count = 2;
    past->from_ms = MOMENT_MS;
    past->until_ms = MOMENT_MS + 1000;
    for (uint32_t i = 0; i < 2; i++) {
        chains[i] = (struct past_chain){{i, {1}}, .time_ms = START_MS, .since_ms = START_MS};
        past_chain_open(&chains[i], NULL);
    }
    past_chain_add_base(&chains[1]);
    request(&chains[0], TXN_LOCK, 1, START_MS + 1);
    request(&chains[1], TXN_LOCK, 1, START_MS + 1);
    request(&chains[0], TXN_LOCK, 2, START_MS + 2);
    request(&chains[1], TXN_LOCK, 2, MOMENT_MS + 1);
    request(&chains[0], TXN_COMMIT, 2, START_MS + 3);
    if (is_cut)
        chains[1].is_replaced = true; /* so that it gets no mark */
    else
        request(&chains[1], TXN_COMMIT, 2, MOMENT_MS + 2);
    request(&chains[0], TXN_FORGET, 2, START_MS + 4);
    past_chain_add_base(&chains[0]);
    past_store(past, false);
    past_chain_close(&chains[0]);
    past_chain_close(&chains[1]);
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
        const struct past_state *state = replica_machine(replay_replica(replay, i));
        small_require(state->values[i].count == 1, "partition %u lacks its part", i);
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
    small_require(is_cut ? rc == -SKEIN_ENOTFOUND && strstr(why, "partition 1 may lack") : rc == 0,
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
    for (unsigned cut = 0; cut < 2; cut++) {
        struct small_result result;
        is_cut = cut;
        small_run(&(struct small_world){"replay", run}, 1, NULL, false, &result);
        if (result.verdict != SMALL_PASSED) {
            printf("%s history: %s\n", is_cut ? "a cut" : "a whole", result.reason);
            return 1;
        }
    }
    return 0;
}
