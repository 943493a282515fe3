/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when a courier's work runs. Each kind of work, and each destination partition, has a
 * lane. A lane runs one job at a time, in a fiber of its own, so a partition that is down delays no
 * other. What arrives during a job makes the next batch larger.
 */
#include "node/outbox/dispatch.h"

#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/housekeeping.h"
#include "node/service.h"
#include "replica/locks/protocol.h"
#include "replica/replica.h"
#include "skein/shard.h"

#define JOB_COUNT_MAX 64u
#define BATCH_COUNT_MIN 8u
#define BATCH_COUNT_UNTIMED_MAX 256u
#define BATCH_COUNT_MAX 2048u
/* The receiver applies a batch without a pause, so a batch that adds more time is halved. */
#define BATCH_WORK_NS (25 * MS_NS)
/* A lane that keeps up begins a job at most this often, so that batches share their commits. */
#define GAP_NS (5 * MS_NS)
#define PAUSE_NS_MAX (250 * MS_NS)
#define SURVEY_GAP_NS SECOND_NS
#define SURVEY_QUEUE_COUNT 2048u
#define PRESSURE_MAX 4u

enum { LANE_PRESSURE, LANE_DUE, LANE_OWN, LANE_PARTITIONS };

struct lane {
    bool is_busy;
    uint64_t next_ns;
    uint64_t pause_ns; /* 0 unless the last job has achieved nothing */
    uint16_t slot;     /* at which the next batch begins, if the destination still has it */
    uint32_t count_max;
    uint64_t least_ns; /* the quickest recent call */
    /* While this is set, a second job waits for the lock on waiting_slot. */
    bool has_waiter;
    uint16_t waiting_slot;
    uint8_t pressure; /* the destination's, which has asked_slot */
    uint16_t asked_slot;
};

struct dispatch {
    struct courier *courier;
    struct skein_scope jobs;
    uint32_t job_count;
    struct lane *lanes;
    size_t lane_count;
    uint16_t next_slot; /* where the search for destinations goes on, if all jobs were in use */
    uint64_t wake_ns;
    struct wire_writer key;
    struct {
        uint64_t next_ns;
        uint64_t net_bytes;      /* what the rows had stored, less what they had removed */
        struct wire_writer from; /* of the search for the oldest message */
        uint64_t oldest_ms;      /* that it has found so far */
    } survey;
};

struct job {
    struct dispatch *dispatch;
    size_t lane;
    struct batch batch; /* for LANE_PRESSURE, only its `pressure` is used */
};

/* The result is valid until the fiber suspends. */
static struct lane *
lane_at(struct dispatch *dispatch, size_t index)
{
    if (index >= dispatch->lane_count) {
        dispatch->lanes = mem_realloc(dispatch->lanes, (index + 1) * sizeof *dispatch->lanes);
        while (dispatch->lane_count <= index)
            dispatch->lanes[dispatch->lane_count++] = (struct lane){.count_max = BATCH_COUNT_MIN};
    }
    return &dispatch->lanes[index];
}

static void
wake_at(struct dispatch *dispatch, uint64_t at_ns)
{
    dispatch->wake_ns = amount_min(dispatch->wake_ns, at_ns);
}

/* ---- jobs ---- */

static void run_job(void *arg);

static bool
spawn_job(struct dispatch *dispatch, size_t lane, struct batch batch)
{
    struct job *job = mem_alloc(sizeof *job);
    *job = (struct job){dispatch, lane, batch};
    job->batch.courier = dispatch->courier;
    bool has_begun = skein_spawn(&dispatch->jobs, "delivery", run_job, job, SKEIN_STACK_LARGE) == 0;
    dispatch->job_count += has_begun;
    if (!has_begun)
        mem_free(job);
    return has_begun;
}

/* A message that only retried could be overtaken by transactions forever, so it queues for the
 * lock as a client's command does. */
static void
wait_for_lock(struct job *job, struct lane *lane)
{
    uint16_t slot = (uint16_t)job->batch.locked_slot;
    lane->waiting_slot = slot;
    lane->has_waiter = spawn_job(job->dispatch, job->lane,
                                 (struct batch){.area = job->batch.area,
                                                .slots = {slot, slot + 1},
                                                .skipped_slot = UINT32_MAX,
                                                .count_max = lane->count_max,
                                                .waits = true});
}

/* A key that is nearly always locked gets all its messages this way, so the lane must not slow down
 * for it. The wait hides how long the batch itself has taken, so its size stays moderate. */
static void
end_wait(struct lane *lane, const struct batch *batch)
{
    lane->has_waiter = false;
    if (batch->taken_count == 0)
        return;
    lane->pause_ns = lane->next_ns = 0;
    if (batch->is_full && lane->count_max < BATCH_COUNT_UNTIMED_MAX)
        lane->count_max *= 2;
}

static void
learn_from_batch(struct lane *lane, const struct batch *batch)
{
    lane->slot = batch->slots.first < batch->slots.end ? batch->slots.first : 0;
    if (!batch->has_reply)
        return;
    lane->pressure = batch->pressure;
    lane->asked_slot = batch->slots.end - 1;
    if (lane->count_max == BATCH_COUNT_MIN || batch->call_ns < lane->least_ns)
        lane->least_ns = batch->call_ns;
    if (batch->call_ns > 2 * lane->least_ns + BATCH_WORK_NS)
        lane->count_max = amount_max(lane->count_max / 2, BATCH_COUNT_MIN);
    else if (batch->is_full && batch->taken_count > 0)
        lane->count_max = amount_min(lane->count_max * 2, BATCH_COUNT_MAX);
}

static void
end_job(struct job *job, int rc, uint64_t begun_ns)
{
    struct lane *lane = lane_at(job->dispatch, job->lane);
    const struct batch *batch = &job->batch;
    bool is_vain = rc < 0 || (batch->found_count > 0 && batch->taken_count == 0);
    /* A batch that began or ended within the slots has left some of their queues out. */
    bool is_partial = lane->slot != 0 || batch->slots.first < batch->slots.end || batch->is_full;
    lane->is_busy = false;
    if (job->lane >= LANE_OWN)
        learn_from_batch(lane, batch);
    if (is_vain) {
        lane->pause_ns = amount_min(2 * lane->pause_ns + GAP_NS, PAUSE_NS_MAX);
        lane->next_ns = skein_deadline_in(lane->pause_ns);
    } else {
        if (batch->taken_count > 0 || job->lane < LANE_OWN)
            lane->pause_ns = 0;
        lane->next_ns = is_partial ? 0 : begun_ns + GAP_NS;
    }
    if (batch->has_reply && batch->locked_slot != UINT32_MAX && !lane->has_waiter)
        wait_for_lock(job, lane);
}

static int
commit_pressure(struct courier *courier, uint8_t pressure)
{
    struct wire_writer command = {0};
    partition_outbox_begin_settle(&command, (struct outbox_cause){0});
    partition_outbox_put_settlement(
        &command, (struct outbox_settlement){OUTBOX_OP_PRESSURE, .number = pressure});
    int rc = courier_settle(courier, &command);
    wire_writer_deinit(&command);
    return rc;
}

static void
run_job(void *arg)
{
    struct job *job = arg;
    struct dispatch *dispatch = job->dispatch;
    uint64_t begun_ns = skein_now_ns();
    int rc;
    if (job->lane == LANE_PRESSURE)
        rc = commit_pressure(dispatch->courier, job->batch.pressure);
    else if (job->lane == LANE_DUE)
        rc = batch_release_due(dispatch->courier);
    else
        rc = batch_deliver(&job->batch);
    if (job->batch.waits)
        end_wait(lane_at(dispatch, job->lane), &job->batch);
    else
        end_job(job, rc, begun_ns);
    mem_free(job);
    dispatch->job_count--;
    struct outbox_rows *rows = courier_rows(dispatch->courier);
    if (rows)
        skein_wake_all(&rows->changed);
}

/* Starts a job on the lane @index, or arranges to look again when that is possible. */
static void
start(struct dispatch *dispatch, size_t index, struct batch batch)
{
    struct lane *lane = lane_at(dispatch, index);
    if (lane->is_busy)
        return;
    if (skein_now_ns() < lane->next_ns) {
        wake_at(dispatch, lane->next_ns);
        return;
    }
    if (lane->slot > batch.slots.first && lane->slot < batch.slots.end)
        batch.slots.first = lane->slot;
    batch.skipped_slot = lane->has_waiter ? lane->waiting_slot : UINT32_MAX;
    batch.count_max = lane->count_max;
    /* Messages that are held would only fill the receiver's log. */
    batch.is_probe = lane->pause_ns > 0;
    lane->is_busy = spawn_job(dispatch, index, batch);
}

/* ---- finding work ---- */

/* Gets the first row of @area from the destination @slot on, of which only the numbers stay valid.
 * **Returns** as outbox_cursor_next, and sets `to_slot` for -SKEIN_EAGAIN too. */
static int
peek(struct dispatch *dispatch, struct outbox_rows *rows, enum outbox_area area, uint16_t slot,
     struct outbox_message *out_message)
{
    struct wire_writer *key = &dispatch->key;
    struct outbox_cursor cursor;
    struct outbox_row row = {0};
    key->count = 0;
    outbox_put_area(key, area);
    size_t prefix_bytes = key->count;
    outbox_put_number(key, slot, 2);
    outbox_cursor_open(&cursor, rows, bytes_borrow(key->data, prefix_bytes), txn_view(key));
    int rc = outbox_cursor_next(&cursor, &row);
    *out_message = row.message;
    if (rc < 0)
        out_message->to_slot = outbox_to_slot_of(row.key);
    outbox_cursor_close(&cursor);
    return rc;
}

/* **Returns** the lane of the partition that has @slot. */
static size_t
find_lane(struct dispatch *dispatch, uint16_t slot, struct partition_slots *out_slots)
{
    const struct partition_map *map = partition_shard_map(courier_shard(dispatch->courier));
    const struct partition_bound at = partition_bound_of_slot(slot);
    const struct partition *owner = map ? partition_map_owner(map, &at) : NULL;
    *out_slots = (struct partition_slots){0, SKEIN_PARTITION_SLOT_COUNT};
    if (owner)
        *out_slots = partition_range_slots(partition_range(map, owner));
    return LANE_PARTITIONS + (owner ? owner->id : 0);
}

/* Gives each partition with waiting messages a job. If the jobs run out, the next search begins
 * where this one has ended. */
static void
start_deliveries(struct dispatch *dispatch, struct outbox_rows *rows)
{
    struct outbox_message first;
    uint16_t slot = dispatch->next_slot;
    if (slot > 0 && dispatch->job_count < JOB_COUNT_MAX)
        wake_at(dispatch, skein_deadline_in(GAP_NS)); /* for the slots before it */
    while (slot < SKEIN_PARTITION_SLOT_COUNT && dispatch->job_count < JOB_COUNT_MAX) {
        struct batch batch = {.area = OUTBOX_TO_KEY, .slots.end = SKEIN_PARTITION_SLOT_COUNT};
        if (peek(dispatch, rows, OUTBOX_TO_KEY, slot, &first) != 0) {
            size_t lane = find_lane(dispatch, first.to_slot, &batch.slots);
            start(dispatch, lane, batch);
        }
        slot = batch.slots.end;
    }
    dispatch->next_slot = slot % SKEIN_PARTITION_SLOT_COUNT;
    if (peek(dispatch, rows, OUTBOX_OWN, 0, &first) != 0)
        start(dispatch, LANE_OWN,
              (struct batch){.area = OUTBOX_OWN, .slots.end = SKEIN_PARTITION_SLOT_COUNT});
}

static void
start_due(struct dispatch *dispatch, struct outbox_rows *rows)
{
    struct outbox_message first;
    if (peek(dispatch, rows, OUTBOX_LATER, 0, &first) != 1)
        return;
    uint64_t now_ms = replica_stamp(dispatch->courier->replica);
    if (first.due_ms <= now_ms)
        start(dispatch, LANE_DUE, (struct batch){0});
    else if (first.due_ms - now_ms <= 2 * SURVEY_GAP_NS / MS_NS)
        wake_at(dispatch, skein_deadline_in((first.due_ms - now_ms) * MS_NS));
}

/* ---- the figures and the limit ---- */

/* The oldest message heads a queue. There may be many queues, so a search can take several calls.
 */
static void
search_oldest(struct dispatch *dispatch, struct outbox_rows *rows)
{
    static const enum outbox_area areas[] = {OUTBOX_OUTSIDE, OUTBOX_TO_KEY, OUTBOX_OWN};
    struct wire_writer *from = &dispatch->survey.from, *prefix = &dispatch->key;
    uint64_t *oldest_ms = &dispatch->survey.oldest_ms;
    uint32_t left = SURVEY_QUEUE_COUNT;
    for (size_t i = 0; i < BASE_COUNT_OF(areas) && left > 0; i++) {
        struct outbox_cursor cursor;
        struct outbox_row row;
        if (from->count > 0 && outbox_area_of(txn_view(from)) != areas[i])
            continue;
        prefix->count = 0;
        outbox_put_area(prefix, areas[i]);
        outbox_cursor_open(&cursor, rows, txn_view(prefix), txn_view(from));
        from->count = 0;
        while (left > 0 && outbox_cursor_next(&cursor, &row) == 1) {
            uint64_t since_ms = amount_max(row.message.sent_ms, row.message.due_ms);
            if (!row.message.holds && (*oldest_ms == 0 || since_ms < *oldest_ms))
                *oldest_ms = since_ms;
            if (--left == 0)
                wire_put_raw(from, row.key.data, row.key.count);
            else if (!row.message.holds) /* what waits behind a failed message counts too */
                outbox_cursor_skip_queue(&cursor, &row);
        }
        outbox_cursor_close(&cursor);
    }
    struct courier_figures *figures = &dispatch->courier->figures;
    if (left > 0 || figures->oldest_ms == 0)
        figures->oldest_ms = *oldest_ms;
    if (left > 0)
        *oldest_ms = 0;
}

static void
survey(struct dispatch *dispatch, struct outbox_rows *rows)
{
    dispatch->courier->figures.total = outbox_sum(rows);
    dispatch->survey.net_bytes = rows->stored_bytes - rows->removed_bytes;
    dispatch->survey.next_ns = housekeeping_deadline(SURVEY_GAP_NS);
    search_oldest(dispatch, rows);
    /* Clients that are refused send nothing, so no batch would tell when the pressure has ended. */
    for (size_t i = LANE_PARTITIONS; i < dispatch->lane_count; i++) {
        struct batch batch = {.area = OUTBOX_TO_KEY, .asks_pressure = true};
        if (dispatch->lanes[i].pressure == 0)
            continue;
        if (find_lane(dispatch, dispatch->lanes[i].asked_slot, &batch.slots) == i)
            start(dispatch, i, batch);
        else
            dispatch->lanes[i].pressure = 0;
    }
}

static uint8_t
inherited_pressure(const struct dispatch *dispatch)
{
    unsigned least = PRESSURE_MAX;
    for (size_t i = LANE_PARTITIONS; i < dispatch->lane_count; i++)
        if (dispatch->lanes[i].pressure > 0 && i != LANE_PARTITIONS + dispatch->courier->partition)
            least = amount_min(least, dispatch->lanes[i].pressure);
    return least < PRESSURE_MAX ? (uint8_t)(least + 1) : 0;
}

static void
watch_limit(struct dispatch *dispatch, struct outbox_rows *rows)
{
    struct courier_figures *figures = &dispatch->courier->figures;
    uint64_t bytes = figures->total.bytes + (rows->stored_bytes - rows->removed_bytes) -
                     dispatch->survey.net_bytes;
    figures->limit_bytes = dispatch->courier->node->outbox_bytes;
    figures->pressure = outbox_pressure(rows);
    /* The refusals end only with room for some messages, so that they do not come and go. */
    uint64_t limit_bytes = figures->limit_bytes / 8 * (figures->pressure == 1 ? 7 : 8);
    uint8_t wanted = bytes >= limit_bytes ? 1 : inherited_pressure(dispatch);
    if (wanted != figures->pressure)
        start(dispatch, LANE_PRESSURE, (struct batch){.pressure = wanted});
}

void
dispatch_run(void *courier)
{
    struct dispatch dispatch = {courier};
    skein_scope_init(&dispatch.jobs);
    for (struct outbox_rows *rows; (rows = courier_rows(courier));) {
        dispatch.wake_ns = SKEIN_NEVER;
        if (skein_now_ns() >= dispatch.survey.next_ns)
            survey(&dispatch, rows);
        wake_at(&dispatch, dispatch.survey.next_ns);
        watch_limit(&dispatch, rows);
        start_due(&dispatch, rows);
        start_deliveries(&dispatch, rows);
        if (courier_wait(courier, dispatch.wake_ns) < 0)
            break;
    }
    skein_scope_cancel(&dispatch.jobs);
    skein_scope_join(&dispatch.jobs);
    mem_free(dispatch.lanes);
    wire_writer_deinit(&dispatch.key);
    wire_writer_deinit(&dispatch.survey.from);
}
