/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The world `replay`: the history of a model cluster is replayed to several moments. A result must
 * keep these promises of docs/design/recovery.md:
 *
 * - Each key has a prefix of its writes, in the partition that the result's map names.
 * - A transaction is applied in all its partitions or in none, except close to a recovery.
 * - Each partition has its writes up to the time, and nothing that happened after all of those.
 * - "Before" a write leaves that one out, and has all that precedes it in its partition.
 * - A time that an intact history covers is not refused.
 */
#include "sim/small/replay.h"

#include <inttypes.h>

#include "base/amount.h"
#include "replica/replica.h"

#define MOMENT_COUNT 4u

struct trial {
    const struct past *past;
    bool is_damaged;
    struct moment moment;
    const struct past_write *left_out; /* with MOMENT_BEFORE */
    struct past_state state;           /* of the result */
};

/* replay_machine.save_partitions has no argument for it. */
static struct trial *current;

static bool
has(const struct trial *trial, const struct past_write *write)
{
    return write->value.count > 0 && write->value.count <= trial->state.values[write->key].count;
}

static void
require(const struct trial *trial, bool holds, const char *what, const struct past_write *write)
{
    small_require(holds, "the state %s %" PRIu64 " ms %s write %td",
                  trial->left_out ? "before a write at" : "at", trial->moment.time_ms, what,
                  1 + (write - trial->past->writes));
}

static void
read_values(struct trial *trial, const struct replay *replay)
{
    const struct past *past = trial->past;
    for (uint32_t key = 0; key < PAST_KEY_COUNT; key++) {
        const struct partition_bound position = past_position(key);
        const struct past_state *state = replica_machine(
            replay_replica(replay, partition_map_owner(replay->map, &position)->id));
        struct past_value value = trial->state.values[key] = state->values[key];
        bool is_known = value.count == 0;
        for (uint32_t i = 0; i < past->write_count; i++)
            is_known |= past->writes[i].key == key && past->writes[i].value.count == value.count &&
                        past->writes[i].value.hash == value.hash;
        small_require(is_known, "at %" PRIu64 " ms, key %u has a value that it never had",
                      trial->moment.time_ms, key);
    }
}

/* The last step that any clock puts at or before the time. A fence takes its split's end along. */
static uint32_t
last_step_at(const struct past *past, uint64_t time_ms)
{
    uint32_t horizon = 0;
    for (uint32_t i = 0; i < past->step_count; i++)
        if (past->steps[i].time_ms > 0 && past->steps[i].time_ms <= time_ms)
            horizon = i;
    while (past->steps[horizon].is_fenced)
        horizon++;
    return horizon;
}

/* A child whose first base is missing or replaced may begin with any that is not later than its
 * parent's fence. */
static uint32_t
find_horizon(const struct trial *trial)
{
    const struct past *past = trial->past;
    uint32_t horizon = last_step_at(past, trial->moment.time_ms);
    for (uint32_t i = 1; i <= horizon && (past->recovered_ms || trial->is_damaged); i++)
        if (past->steps[i].is_fenced && !past->steps[i - 1].is_fenced)
            horizon = (uint32_t)amount_max(horizon, last_step_at(past, past->steps[i].time_ms));
    return horizon;
}

static bool
is_close_to_recovery(const struct past *past, uint64_t time_ms)
{
    return time_ms <= past->recovered_ms + HISTORY_SKEW_MS;
}

static bool
may_be_lost(const struct trial *trial, const struct replay *replay, const struct past_write *write)
{
    const struct past *past = trial->past;
    return write->place.partition == past->recovered_partition && replay->torn_count > 0 &&
           (is_close_to_recovery(past, write->begun_ms) ||
            is_close_to_recovery(past, trial->moment.time_ms));
}

static void
check_present(const struct trial *trial, const struct replay *replay,
              const struct past_write *write, uint32_t horizon)
{
    const struct past *past = trial->past;
    uint32_t first_step = write->step;
    for (uint32_t i = 0; write->transaction > 0 && i < past->write_count; i++) {
        const struct past_write *other = &past->writes[i];
        if (other->transaction != write->transaction)
            continue;
        require(trial, has(trial, other) || may_be_lost(trial, replay, other),
                "has a part of a transaction without its", other);
        if (other->step < first_step)
            first_step = other->step;
    }
    require(trial, first_step <= horizon && write != trial->left_out, "has the later", write);
}

/* A write may have to wait for the one that is left out, unless it truly came first. */
static bool
is_due(const struct trial *trial, const struct past_write *write)
{
    const struct past_write *left_out = trial->left_out;
    if (!left_out)
        return write->time_ms <= trial->moment.time_ms;
    if (write->step >= left_out->step)
        return false;
    return write->place.partition == left_out->place.partition ||
           (left_out->transaction == 0 && write->time_ms < left_out->time_ms);
}

static int
check_result(const struct replay *replay, const char *dir, const char *path, char out_why[512])
{
    const struct past *past = current->past;
    uint32_t horizon = find_horizon(current);
    read_values(current, replay);
    for (const struct past_write *write = past->writes; write < past->writes + past->write_count;
         write++) {
        if (has(current, write))
            check_present(current, replay, write, horizon);
        else if (write->value.count > 0 && replay_replica(replay, write->place.partition))
            require(current, !is_due(current, write), "lacks the earlier", write);
    }
    return 0;
}

/* The first moments are the hardest, because the bases may then be ahead of each other. */
static void
draw_moment(struct trial *trial)
{
    const struct past *past = trial->past;
    const struct past_write *write =
        &past->writes[small_draw(0, past->write_count) % PAST_WRITE_COUNT_MAX];
    uint64_t span_ms = (past->until_ms - past->from_ms) / SMALL_PICK(1, 1, 20, 100000);
    trial->moment = (struct moment){MOMENT_TIME, past->from_ms + small_draw(0, span_ms)};
    if (write->time_ms > past->from_ms && small_one_in(3)) {
        trial->moment = (struct moment){MOMENT_BEFORE, write->time_ms, write->place};
        trial->left_out = write;
    } else if (past->recovered_ms > 0 && small_one_in(3)) {
        trial->moment.time_ms = amount_max(past->recovered_ms, past->from_ms);
    } else if (write->time_ms > past->from_ms && (past->recovered_ms || small_one_in(3))) {
        trial->moment.time_ms = write->time_ms;
    } else if (small_one_in(16)) {
        trial->moment = (struct moment){MOMENT_LATEST, past->until_ms};
    }
}

static void
replay_once(const struct past *past, bool is_damaged)
{
    const struct replay_machine machine = {&past_machine_ops, .save_partitions = check_result};
    struct trial trial = {past, is_damaged};
    struct replay_report report;
    char why[512];
    draw_moment(&trial);
    const struct replay_job job = {&machine, PAST_FOLDER, trial.moment,
                                   "/work",  "/backup",   1 << 30};
    small_trace(0, "replay", trial.moment.kind, trial.moment.time_ms, is_damaged);
    current = &trial;
    int rc = replay_backup(&job, &report, why);
    current = NULL;
    /* A base may already contain a write that is to be left out, or what depends on it. */
    if (rc < 0 && !is_damaged && !trial.left_out && !is_close_to_recovery(past, job.moment.time_ms))
        small_fail(SMALL_STUCK, "the time %" PRIu64 " ms is refused: %s", job.moment.time_ms, why);
}

static int
replay_main(void *arg)
{
    struct past *past = mem_zalloc(sizeof(*past));
    bool is_damaged = small_one_in(8);
    past_draw(past);
    past_store(past, is_damaged);
    for (uint32_t i = 0; i < past->chain_count; i++)
        past_chain_close(&past->chains[i]);
    for (uint32_t i = 0; i < MOMENT_COUNT; i++)
        replay_once(past, is_damaged);
    mem_free(past);
    return 0;
}

void
small_replay(struct sim_world *world)
{
    small_run_fiber(replay_main, NULL);
}
