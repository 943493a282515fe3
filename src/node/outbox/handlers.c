/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a partition's outside messages through their handlers (skein/handler.h).
 *
 * The rows are the only queue. A sweep passes over a handler's rows in their order, and starts an
 * attempt for each that has no claim. It pauses wherever the concurrency is used up. A claim stands
 * for one message, or in an export for one routing key, and has three states:
 *
 *   busy     its messages are in an attempt, or their outcome is not committed yet
 *   paused   its last attempt has failed, and a sweep takes it again once the backoff has passed
 *   absent   the rows alone say what remains, as they do for the next leader
 *
 * Invariants:
 * - An export reads each queue from its start, and only while the queue's key is not busy. That
 *   alone keeps the order.
 * - Losing a claim can only repeat an attempt, and two keys that share one only wait for each
 * other.
 * - Outside an export, a sweep stays in one key's queue only for a short turn, and the next sweep
 *   goes on from a bookmark. So a key whose attempts are slow or fail delays the others little.
 * - Memory does not depend on the backlog. Paused claims are limited, and a failure that cannot be
 *   remembered spends its backoff in its fiber instead, which slows the sweep during an outage.
 */
#include "node/outbox/handlers.h"

#include <stdio.h>

#include "base/amount.h"
#include "base/callback.h"
#include "base/hash/table.h"
#include "base/options.h"
#include "base/units.h"
#include "core/backoff.h"
#include "core/fiber/request.h"
#include "core/story.h"
#include "node/copy.h"
#include "node/outbox/courier.h"
#include "node/service.h"
#include "obs/log.h"
#include "replica/api/outbox_audit.h"
#include "replica/locks/protocol.h"
#include "replica/replica.h"
#include "skein/outbox.h"

#define BATCH_COUNT_MAX 65536u
#define BATCH_BYTES (1u << 20)
#define RUNNING_BYTES (32u << 20) /* of the messages in a handler's attempts */
#define DIVISION_COUNT 8u         /* the parts into which a failed batch is divided */
#define REMEMBERED_COUNT_MAX 4096u
#define STEP_ROW_COUNT 1024u  /* a sweep yields after so many rows */
#define TURN_NS (100 * MS_NS) /* and leaves a queue after this time */
/* The next sweep waits this long for each row that the last one has passed in vain, so that many
 * paused or failed messages take only a small share of the processor. */
#define SKIP_NS 4000u
/* Retries wait this long for each paused claim, so that thousands of them share their sweeps. */
#define GATHER_NS 64000u
#define COMMIT_COUNT 2048u
#define COMMIT_BYTES (1u << 20)
#define RECHECK_NS SECOND_NS
#define COMPLAINT_GAP_NS (10 * SECOND_NS)

struct claim {
    struct skein_list link;
    uint64_t hash;
    struct pump *pump;
    uint32_t busy_count; /* of its messages */
    /* Its failed attempts, and those that count towards attempt_count_max. */
    uint32_t failure_count, charged_count;
    uint32_t batch_count; /* the size of the batches that it may be part of */
    uint64_t retry_ns;
    uint64_t sweep_number; /* of the last sweep that has found its row */
};

/* Where a queue's turn has ended. */
struct bookmark {
    struct skein_list link;
    uint64_t hash; /* of the routing key */
    struct outbox_id position;
    uint64_t begun_ms;     /* when a sweep last was at the queue's start */
    uint64_t sweep_number; /* of the sweep that has left it */
};

struct sweep {
    uint64_t number;
    bool is_running;
    bool is_wanted;              /* something has changed since the last one began */
    uint64_t resume_ns;          /* no step runs before this */
    struct wire_writer position; /* the key at which the next step begins */
    uint64_t begun_ms;           /* in log time */
    uint64_t taken_count, skipped_count;
    bool is_partial; /* it has left out a part of some queue */
    struct {
        uint64_t hash, begun_ms; /* as in a bookmark */
        uint64_t end_ns;         /* 0 until a message has been taken */
    } turn;
};

/* One handler in one partition. */
struct pump {
    struct handlers *all;
    struct skein_handler handler; /* with its defaults */
    struct handler_counts *counts;
    struct wire_writer prefix;
    struct sweep sweep;
    struct hash_table claims, bookmarks;
    size_t running_bytes;
    uint32_t running_count;
    uint32_t remembered_count; /* of the claims with a failure_count */
    uint32_t streak_count;     /* of the failures without a claim since the last success */
    uint64_t retry_ns;         /* the earliest of the paused claims */
    uint64_t complaint_ns;
};

/* The outcomes that one command commits. */
struct outcomes {
    struct wire_writer command;
    struct wire_writer claims; /* a pointer for each outcome */
};

struct handlers {
    struct courier *courier;
    struct skein_scope scope;
    struct skein_waitq work, committed;
    struct outcomes pending;
    bool is_committing;
    uint64_t now_ns;        /* at which the current steps began */
    struct wire_writer key; /* scratch space */
    size_t pump_count;
    struct pump pumps[];
};

struct attempt {
    struct pump *pump;
    uint32_t count, batch_count;
    struct wire_writer rows; /* for each message, its claim's pointer and a list with its value */
};

/* A message while its attempt runs. */
struct parcel {
    struct claim *claim;
    struct outbox_message message;
    char id[OUTBOX_ID_TEXT_BYTES];
    char *idempotency_key;
    struct wire_writer result;
    struct skein_reply reply;
    uint16_t edition;
};

/* ---- the program's table ---- */

size_t
handlers_count(const struct skein_handler *handlers)
{
    size_t count = 0;
    while (handlers && (handlers[count].name || handlers[count].run))
        count++;
    return count;
}

static const char *
object_to(const struct skein_handler *handlers, const struct skein_handler *row)
{
    if (!row->name || !row->name[0] || strlen(row->name) > SKEIN_OUTBOX_HANDLER_BYTES_MAX)
        return "it needs a name of 1 to 64 bytes";
    for (const struct skein_handler *other = handlers; other < row; other++)
        if (strcmp(other->name, row->name) == 0)
            return "an earlier row has the same name";
    if (!row->run)
        return "it needs a function to run";
    if (row->batch_count > BATCH_COUNT_MAX)
        return "batch_count is at most 65536";
    if (row->backoff_ns_max && row->backoff_ns_max < row->backoff_ns)
        return "backoff_ns_max is below backoff_ns";
    return OPTIONS_FAULT(handler, row);
}

int
handlers_check(const struct skein_handler *handlers, const struct skein_machine_extras *extras,
               char out_why[SKEIN_WHY_BYTES_MAX])
{
    for (size_t i = 0; i < handlers_count(handlers); i++) {
        const char *why = object_to(handlers, &handlers[i]);
        if (!why && !(extras && extras->outbox_edition))
            why = "handlers need an outbox_edition in the extras, which is 1 in a new program";
        if (why) {
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "options.handlers[%zu]: %s", i, why);
            return -SKEIN_EINVALID;
        }
    }
    return 0;
}

static struct skein_handler
with_defaults(struct skein_handler handler)
{
    if (handler.concurrency == 0)
        handler.concurrency = handler.batch_count ? 4 : 64;
    if (handler.timeout_ns == 0)
        handler.timeout_ns = 30 * SECOND_NS;
    if (handler.backoff_ns == 0)
        handler.backoff_ns = 100 * MS_NS;
    if (handler.backoff_ns_max == 0)
        handler.backoff_ns_max = amount_max(handler.backoff_ns, 30 * SECOND_NS);
    return handler;
}

/* ---- claims ---- */

static void
drop_claim(struct claim *claim)
{
    claim->pump->remembered_count -= claim->failure_count > 0;
    hash_table_remove(&claim->pump->claims, claim);
    mem_free(claim);
}

/* One message of @claim is no longer busy, and nothing needs to be remembered of it. */
static void
release(struct claim *claim)
{
    skein_assert(claim->busy_count > 0);
    if (--claim->busy_count > 0)
        return;
    claim->pump->sweep.is_wanted = true;
    skein_wake_one(&claim->pump->all->work);
    drop_claim(claim);
}

static struct claim *
get_claim(struct wire_reader *in)
{
    struct claim *claim;
    memcpy(&claim, wire_get_raw(in, sizeof(void *)), sizeof(void *));
    return claim;
}

/* ---- committing outcomes ---- */

/* Whichever attempt finds no commit in progress makes the next one, for all that has gathered. */
static int
commit(struct handlers *all)
{
    all->is_committing = true;
    skein_yield(); /* the attempts that end in this turn share the commit */
    struct outcomes outcomes = all->pending;
    all->pending = (struct outcomes){0};
    skein_wake_all(&all->committed);
    struct backoff backoff = backoff_of(10 * MS_NS, RECHECK_NS);
    int rc = 0;
    while (rc == 0 && courier_settle(all->courier, &outcomes.command) < 0)
        rc = backoff_sleep(&backoff, SKEIN_NEVER);
    struct wire_reader in = wire_reader_of(outcomes.claims.data, outcomes.claims.count);
    while (rc == 0 && wire_left(&in) > 0)
        release(get_claim(&in));
    wire_writer_deinit(&outcomes.command);
    wire_writer_deinit(&outcomes.claims);
    all->is_committing = false;
    skein_wake_all(&all->committed);
    return rc;
}

/* It waits while the next commit is full, so attempts cannot run far ahead of the log. */
static int
put_outcome(const struct parcel *parcel, struct outbox_settlement outcome)
{
    struct handlers *all = parcel->claim->pump->all;
    struct outcomes *pending = &all->pending;
    while (pending->command.count >= COMMIT_BYTES ||
           pending->claims.count >= COMMIT_COUNT * sizeof(void *)) {
        int rc = all->is_committing ? skein_wait(&all->committed, SKEIN_NEVER) : commit(all);
        if (rc < 0)
            return rc;
    }
    if (pending->command.count == 0)
        partition_outbox_begin_settle(&pending->command, (struct outbox_cause){0});
    all->key.count = 0;
    outbox_put_key(&all->key, &parcel->message);
    outcome.key = txn_view(&all->key);
    partition_outbox_put_settlement(&pending->command, outcome);
    wire_put_raw(&pending->claims, &parcel->claim, sizeof(void *));
    return 0;
}

static int
put_failure(struct parcel *parcel, const char *why)
{
    const struct skein_handler *handler = &parcel->claim->pump->handler;
    obs_log(OBS_WARN, "outbox", "a message has failed permanently",
            "handler=%s id=%s why=\"%s\" fix=\"see skein outbox\"", handler->name,
            outbox_id_format(parcel->message.id, parcel->id), why);
    const struct bytes reason = bytes_borrow(why, strnlen(why, OUTBOX_REASON_BYTES_MAX));
    return put_outcome(parcel, (struct outbox_settlement){OUTBOX_OP_FAIL, .bytes = reason,
                                                          .number = handler->batch_count > 0});
}

/* A result is not committed before every node can apply it. If the upgrade is rolled back instead,
 * the earlier version repeats the attempt, and no result is left that it cannot read. */
static int
await_understanding(struct courier *courier, const struct parcel *parcel)
{
    struct backoff backoff = backoff_of(10 * MS_NS, RECHECK_NS);
    int rc = 0;
    while (rc == 0 && (adapter_edition(replica_machine(courier->replica)) < parcel->edition ||
                       !courier_is_understood(courier, txn_view(&parcel->result))))
        rc = backoff_sleep(&backoff, SKEIN_NEVER);
    return rc;
}

static void
put_results(struct pump *pump, struct parcel *parcels, uint32_t count)
{
    int rc = 0;
    for (uint32_t i = 0; i < count && rc == 0; i++)
        if (parcels[i].result.count > 0 && parcels[i].result.count <= SKEIN_OUTBOX_DATA_BYTES_MAX)
            rc = await_understanding(pump->all->courier, &parcels[i]);
    for (struct parcel *parcel = parcels; parcel < parcels + count && rc == 0; parcel++) {
        if (parcel->result.count > SKEIN_OUTBOX_DATA_BYTES_MAX)
            rc = put_failure(parcel, "the handler has succeeded, but its result exceeds 1 MiB");
        else
            rc = put_outcome(parcel, (struct outbox_settlement){OUTBOX_OP_DONE,
                                                                .bytes = txn_view(&parcel->result),
                                                                .number = parcel->edition});
    }
    pump->counts->done_count += count;
    pump->streak_count = 0;
}

/* ---- attempts ---- */

static void
pause_claims(struct pump *pump, const struct parcel *parcels, uint32_t count, int rc)
{
    const struct skein_handler *handler = &pump->handler;
    uint64_t pause_ns = backoff_jitter(backoff_doubled(
        handler->backoff_ns, parcels[0].claim->failure_count, handler->backoff_ns_max));
    /* The parts of a refused batch need not wait, because waiting would not change the answer. */
    uint64_t retry_ns = skein_deadline_in(rc == -SKEIN_EREFUSED ? 0 : pause_ns);
    for (uint32_t i = 0; i < count; i++) {
        struct claim *claim = parcels[i].claim;
        if (--claim->busy_count > 0)
            continue;
        pump->remembered_count += claim->failure_count == 0;
        claim->failure_count += claim->failure_count < UINT32_MAX - 1;
        claim->charged_count += rc != -SKEIN_EFORMAT;
        claim->batch_count = amount_max(count / DIVISION_COUNT, 1u);
        claim->retry_ns = retry_ns;
    }
    pump->retry_ns = amount_min(pump->retry_ns, retry_ns);
}

static void
note_failure(struct pump *pump, struct parcel *parcels, uint32_t count, int rc, const char *why)
{
    const struct skein_handler *handler = &pump->handler;
    const struct claim *first = parcels[0].claim;
    bool is_last = handler->attempt_count_max > 0 && rc != -SKEIN_EFORMAT &&
                   first->charged_count + 1 >= handler->attempt_count_max;
    pump->counts->failure_count++;
    /* Only a message that has failed alone is known to be at fault. */
    if (count == 1 && (is_last || rc == -SKEIN_EREFUSED)) {
        (void)put_failure(parcels, why);
        return;
    }
    if (skein_now_ns() >= pump->complaint_ns) {
        pump->complaint_ns = skein_deadline_in(COMPLAINT_GAP_NS);
        obs_log(OBS_WARN, "outbox", "an attempt has failed, and will be repeated",
                "handler=%s id=%s messages=%u attempt=%u why=\"%s\"", handler->name,
                outbox_id_format(parcels->message.id, parcels->id), count, first->failure_count + 1,
                why);
    }
    if (first->failure_count > 0 || pump->remembered_count < REMEMBERED_COUNT_MAX) {
        pause_claims(pump, parcels, count, rc);
        return;
    }
    /* This pause holds up all other messages too, so it stays short. */
    uint64_t pause_ns = backoff_doubled(handler->backoff_ns,
                                        pump->streak_count++ / handler->concurrency, RECHECK_NS);
    (void)!skein_sleep(skein_deadline_in(backoff_jitter(pause_ns)));
    for (uint32_t i = 0; i < count; i++)
        release(parcels[i].claim);
}

static void
unpack(const struct attempt *attempt, struct parcel *parcels, struct skein_delivery *deliveries)
{
    const struct courier *courier = attempt->pump->all->courier;
    struct wire_reader in = wire_reader_of(attempt->rows.data, attempt->rows.count);
    for (uint32_t i = 0; i < attempt->count; i++) {
        struct parcel *parcel = &parcels[i];
        const struct outbox_message *message = &parcel->message;
        *parcel = (struct parcel){get_claim(&in), .reply = {&parcel->result},
                                  .edition = courier->node->options.machine->edition};
        bool is_message = outbox_decode(txn_get_list(&in), &parcel->message);
        skein_assert(is_message);
        const struct bytes key = message->idempotency_key;
        if (key.count > 0)
            parcel->idempotency_key = memcpy(mem_zalloc(key.count + 1), key.data, key.count);
        deliveries[i] = (struct skein_delivery){
            .id = key.count ? parcel->idempotency_key : outbox_id_format(message->id, parcel->id),
            .key = bytes_to_public(message->from),
            .data = bytes_to_public(message->data),
            .sent_ms = message->sent_ms,
            .attempt = parcel->claim->failure_count + 1,
            .result = &parcel->reply,
            .result_edition = &parcel->edition};
    }
}

static void
audit_attempt(const struct attempt *attempt, const struct parcel *parcels)
{
    struct outbox_rows *rows = courier_rows(attempt->pump->all->courier);
    struct audit_outbox event = {AUDIT_OUTBOX_OFFERED,
                                 .is_export = attempt->pump->handler.batch_count > 0};
    for (; rows && event.ordinal < attempt->count; event.ordinal++)
        outbox_audit_emit(rows, event, &parcels[event.ordinal].message);
}

/* It runs like a server's request, so that a call which fails within it leaves its cause. */
static int
call_handler(struct pump *pump, const struct skein_delivery *deliveries, uint32_t count,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct skein_handler *handler = &pump->handler;
    const uint64_t deadline_ns = skein_deadline_in(handler->timeout_ns);
    struct fiber_request request;
    struct skein_deadline deadline;
    pump->counts->attempt_count++;
    pump->counts->running_count++;
    fiber_request_begin(&request);
    skein_deadline_push(&deadline, deadline_ns);
    int rc = CALLBACK(handler->run(handler->arg, deliveries, count, out_why, deadline_ns));
    out_why[SKEIN_WHY_BYTES_MAX - 1] = '\0';
    if (rc < 0 && !out_why[0])
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s",
                 failure_find(rc) ? failure_find(rc)->cause : skein_error_text(rc));
    skein_deadline_pop(&deadline);
    fiber_request_end(&request);
    pump->counts->running_count--;
    if (story_is_on())
        stand_in->story->tell("handler", 0, deliveries->data.data, deliveries->data.count,
                              "%s, attempt %u%s -> %s", handler->name, deliveries->attempt,
                              count > 1 ? " at a batch" : "", rc < 0 ? out_why : "done");
    return rc;
}

static void
attempt_main(void *arg)
{
    struct attempt *attempt = arg;
    struct pump *pump = attempt->pump;
    struct handlers *all = pump->all;
    struct parcel *parcels = mem_alloc(attempt->count * sizeof(*parcels));
    struct skein_delivery *deliveries = mem_alloc(attempt->count * sizeof(*deliveries));
    char why[SKEIN_WHY_BYTES_MAX];
    why[0] = '\0';
    unpack(attempt, parcels, deliveries);
    if (audit_outbox_hook)
        audit_attempt(attempt, parcels);
    int rc = skein_cancelled() ? 0 : call_handler(pump, deliveries, attempt->count, why);
    /* Whatever a cancelled handler returns says nothing about its message. */
    if (!skein_cancelled() && rc < 0)
        note_failure(pump, parcels, attempt->count, rc, why);
    else if (!skein_cancelled())
        put_results(pump, parcels, attempt->count);
    for (uint32_t i = 0; i < attempt->count; i++) {
        wire_writer_deinit(&parcels[i].result);
        mem_free(parcels[i].idempotency_key);
    }
    mem_free(deliveries);
    mem_free(parcels);
    pump->running_count--;
    pump->running_bytes -= attempt->rows.count;
    wire_writer_deinit(&attempt->rows);
    mem_free(attempt);
    skein_wake_one(&all->work);
    while (!skein_cancelled() && !all->is_committing && all->pending.command.count > 0)
        (void)commit(all);
}

/* Starts @draft if it has messages, and empties it. */
static void
launch(struct attempt *draft)
{
    struct pump *pump = draft->pump;
    if (draft->count == 0)
        return;
    struct attempt *attempt = memcpy(mem_alloc(sizeof(*attempt)), draft, sizeof(*attempt));
    *draft = (struct attempt){pump};
    if (skein_spawn(&pump->all->scope, "handler", attempt_main, attempt, SKEIN_STACK_LARGE) == 0) {
        pump->running_count++;
        pump->running_bytes += attempt->rows.count;
        return;
    }
    /* The shard has no fiber to spare, so a later sweep takes these messages again. */
    struct wire_reader in = wire_reader_of(attempt->rows.data, attempt->rows.count);
    for (; wire_left(&in) > 0; (void)txn_get_list(&in))
        release(get_claim(&in));
    pump->sweep.resume_ns = skein_deadline_in(RECHECK_NS);
    wire_writer_deinit(&attempt->rows);
    mem_free(attempt);
}

/* ---- sweeps ---- */

static bool
is_saturated(const struct pump *pump)
{
    return pump->running_count >= pump->handler.concurrency || pump->running_bytes >= RUNNING_BYTES;
}

static bool
is_full(const struct attempt *draft)
{
    return draft->count >= draft->batch_count || draft->rows.count >= BATCH_BYTES;
}

static void
add_row(struct attempt *draft, struct claim *claim, const struct outbox_row *row)
{
    claim->busy_count++;
    draft->count++;
    draft->pump->sweep.taken_count++;
    wire_put_raw(&draft->rows, &claim, sizeof(void *));
    txn_put_list(&draft->rows, row->value.data, row->value.count);
}

static uint64_t
hash_of(const struct pump *pump, struct bytes key)
{
    return hash_bytes(pump->claims.seed, key.data, key.count);
}

static void
drop_bookmark(struct pump *pump, struct bookmark *bookmark)
{
    hash_table_remove(&pump->bookmarks, bookmark);
    mem_free(bookmark);
}

/* Begins a turn if @message is of another queue than the last row.
 * **Returns** whether it has moved @cursor to that queue's bookmark. */
static bool
begin_turn(struct pump *pump, struct outbox_cursor *cursor, struct outbox_message message)
{
    struct sweep *sweep = &pump->sweep;
    const uint64_t hash = hash_of(pump, message.from);
    if (hash == sweep->turn.hash)
        return false;
    struct bookmark *bookmark = hash_table_find(&pump->bookmarks, hash, NULL);
    sweep->turn.hash = hash;
    sweep->turn.begun_ms = bookmark ? bookmark->begun_ms : sweep->begun_ms;
    sweep->turn.end_ns = 0;
    if (!bookmark)
        return false;
    struct outbox_rows *rows = cursor->rows;
    struct wire_writer *key = &pump->all->key;
    message.position = bookmark->position;
    key->count = 0;
    outbox_put_key(key, &message);
    outbox_cursor_close(cursor);
    outbox_cursor_open(cursor, rows, txn_view(&pump->prefix), txn_view(key));
    drop_bookmark(pump, bookmark);
    sweep->is_partial = sweep->is_wanted = true;
    return true;
}

/* **Returns** whether the sweep leaves the queue before @message. */
static bool
end_turn(struct pump *pump, const struct outbox_message *message)
{
    struct sweep *sweep = &pump->sweep;
    if (sweep->turn.end_ns == 0)
        sweep->turn.end_ns = pump->all->now_ns + TURN_NS;
    if (pump->all->now_ns < sweep->turn.end_ns)
        return false;
    /* A queue may grow without end, so its start comes again before what has arrived meanwhile. */
    if (amount_max(message->sent_ms, message->due_ms) <= sweep->turn.begun_ms) {
        if (pump->bookmarks.count >= REMEMBERED_COUNT_MAX)
            return false;
        struct bookmark *bookmark = mem_alloc(sizeof(*bookmark));
        *bookmark = (struct bookmark){.hash = sweep->turn.hash,
                                      .position = message->position,
                                      .begun_ms = sweep->turn.begun_ms,
                                      .sweep_number = sweep->number};
        hash_table_add(&pump->bookmarks, bookmark);
    }
    sweep->is_partial = sweep->is_wanted = true;
    return true;
}

enum verdict {
    VERDICT_TAKEN,
    VERDICT_SKIP_ROW,
    VERDICT_SKIP_QUEUE,
    VERDICT_STOP /* the row must wait for an attempt to end */
};

/* Judges a row that is the first of its queue, or any row unless the handler is an export. */
static enum verdict
consider(struct attempt *draft, const struct outbox_row *row, struct claim **out_claim)
{
    struct pump *pump = draft->pump;
    const bool is_export = pump->handler.batch_count > 0;
    const enum verdict skip = is_export ? VERDICT_SKIP_QUEUE : VERDICT_SKIP_ROW;
    if (row->message.holds)
        return skip;
    uint64_t hash = hash_of(pump, is_export ? row->message.from : row->key);
    struct claim *claim = hash_table_find(&pump->claims, hash, NULL);
    if (claim) {
        claim->sweep_number = pump->sweep.number;
        if (claim->busy_count > 0 || claim->retry_ns > pump->all->now_ns)
            return skip;
    }
    /* Keys that have failed go into smaller batches, apart from the others. */
    uint32_t batch_count = claim ? claim->batch_count : amount_max(pump->handler.batch_count, 1u);
    /* A batch whose failure could not be remembered could not be divided, so it gets one key. */
    if (batch_count != draft->batch_count ||
        (!claim && pump->remembered_count >= REMEMBERED_COUNT_MAX))
        launch(draft);
    if (is_saturated(pump))
        return VERDICT_STOP;
    if (!is_export && end_turn(pump, &row->message))
        return VERDICT_SKIP_QUEUE;
    if (!claim) {
        claim = mem_alloc(sizeof(*claim));
        *claim = (struct claim){.hash = hash, .pump = pump, .sweep_number = pump->sweep.number};
        hash_table_add(&pump->claims, claim);
    }
    draft->batch_count = batch_count;
    *out_claim = claim;
    return VERDICT_TAKEN;
}

/* Goes on with the sweep, without suspending. **Returns** whether it has reached the end. */
static bool
step(struct pump *pump, struct outbox_rows *rows)
{
    struct sweep *sweep = &pump->sweep;
    struct attempt draft = {pump};
    struct outbox_cursor cursor;
    struct outbox_row row;
    struct claim *open = NULL; /* of the export's queue that the last row was taken from */
    uint64_t end_count = sweep->taken_count + sweep->skipped_count + STEP_ROW_COUNT;
    int rc;
    outbox_cursor_open(&cursor, rows, txn_view(&pump->prefix), txn_view(&sweep->position));
    while ((rc = outbox_cursor_next(&cursor, &row)) == 1) {
        enum verdict verdict = VERDICT_TAKEN;
        if (pump->handler.batch_count == 0 && begin_turn(pump, &cursor, row.message))
            continue;
        if (open && open->hash == hash_of(pump, row.message.from))
            verdict = row.message.holds ? VERDICT_SKIP_QUEUE : VERDICT_TAKEN;
        else if (draft.count == 0 && sweep->taken_count + sweep->skipped_count >= end_count)
            break;
        else if ((verdict = consider(&draft, &row, &open)) == VERDICT_STOP)
            break;
        if (verdict == VERDICT_TAKEN)
            add_row(&draft, open, &row);
        else
            sweep->skipped_count++;
        if (verdict == VERDICT_TAKEN && !is_full(&draft))
            continue;
        if (verdict == VERDICT_SKIP_QUEUE || pump->handler.batch_count > 0)
            outbox_cursor_skip_queue(&cursor, &row);
        if (is_full(&draft) || sweep->taken_count + sweep->skipped_count >= end_count)
            launch(&draft);
        open = NULL;
    }
    sweep->position.count = 0;
    if (rc != 0)
        wire_put_raw(&sweep->position, row.key.data, row.key.count);
    outbox_cursor_close(&cursor);
    launch(&draft);
    return rc == 0;
}

/* A paused claim whose row a whole sweep has not found belongs to a message that another leader's
 * outcome has settled. */
static void
end_sweep(struct pump *pump)
{
    struct sweep *sweep = &pump->sweep;
    uint64_t rest_ns = amount_less(sweep->skipped_count, sweep->taken_count) * SKIP_NS;
    sweep->is_running = false;
    if (rest_ns >= MS_NS)
        sweep->resume_ns = amount_max(sweep->resume_ns, skein_deadline_in(rest_ns));
    hash_table_for_each (struct bookmark, bookmark, &pump->bookmarks)
        if (bookmark->sweep_number != sweep->number)
            drop_bookmark(pump, bookmark);
    pump->retry_ns = SKEIN_NEVER;
    if (pump->remembered_count == 0)
        return;
    hash_table_for_each (struct claim, claim, &pump->claims) {
        if (claim->busy_count == 0 && claim->sweep_number != sweep->number && !sweep->is_partial)
            drop_claim(claim);
        else if (claim->busy_count == 0)
            pump->retry_ns = amount_min(pump->retry_ns, claim->retry_ns);
    }
    pump->retry_ns =
        amount_max(pump->retry_ns, skein_deadline_in((uint64_t)pump->remembered_count * GATHER_NS));
}

/* **Returns** when the pump next has work, unless it is woken earlier. */
static uint64_t
next_step_ns(const struct pump *pump)
{
    const struct sweep *sweep = &pump->sweep;
    if (is_saturated(pump))
        return SKEIN_NEVER;
    if (sweep->is_running || sweep->is_wanted)
        return sweep->resume_ns;
    return amount_max(sweep->resume_ns, pump->retry_ns);
}

static void
advance(struct pump *pump, struct outbox_rows *rows)
{
    struct sweep *sweep = &pump->sweep;
    if (!sweep->is_running)
        *sweep = (struct sweep){.number = sweep->number + 1,
                                .is_running = true,
                                .position = sweep->position,
                                .begun_ms = replica_log_time_ms(pump->all->courier->replica)};
    if (step(pump, rows))
        end_sweep(pump);
}

static void
dispatch_main(void *arg)
{
    struct handlers *all = arg;
    while (!node_handlers_may_run(all->courier->node))
        if (skein_sleep(skein_deadline_in(RECHECK_NS)) < 0)
            return;
    for (struct outbox_rows *rows; !skein_cancelled() && (rows = courier_rows(all->courier));) {
        uint64_t next_ns = SKEIN_NEVER;
        all->now_ns = skein_now_ns();
        for (struct pump *pump = all->pumps; pump < all->pumps + all->pump_count; pump++) {
            if (next_step_ns(pump) <= all->now_ns)
                advance(pump, rows);
            next_ns = amount_min(next_ns, next_step_ns(pump));
        }
        if (next_ns <= all->now_ns)
            skein_yield();
        else
            (void)!skein_wait(&all->work, next_ns);
    }
}

void
handlers_run(void *arg)
{
    struct courier *courier = arg;
    const struct skein_handler *table = courier->node->options.handlers;
    const size_t count = handlers_count(table);
    struct handlers *all = mem_alloc(sizeof(*all) + count * sizeof(*all->pumps));
    *all = (struct handlers){.courier = courier, .pump_count = count};
    skein_scope_init(&all->scope);
    skein_waitq_init(&all->work);
    skein_waitq_init(&all->committed);
    for (size_t i = 0; i < count; i++) {
        all->pumps[i] =
            (struct pump){all, with_defaults(table[i]),
                          &courier->node->shards[skein_shard_index()].outbox.handler_counts[i],
                          .claims = HASH_TABLE_OF(struct claim, link, hash, skein_random()),
                          .bookmarks = HASH_TABLE_OF(struct bookmark, link, hash, 0)};
        outbox_put_handler(&all->pumps[i].prefix,
                           bytes_borrow(table[i].name, strlen(table[i].name)));
    }
    /* This fiber only passes the rows' news on. If the attempts woke the rows' queue instead, they
     * would wake the courier's other fibers too. */
    int rc = 0;
    while (rc == 0 &&
           skein_spawn(&all->scope, "handlers", dispatch_main, all, SKEIN_STACK_LARGE) < 0)
        rc = skein_sleep(skein_deadline_in(RECHECK_NS));
    for (; rc == 0 && courier_rows(courier); rc = courier_wait(courier, SKEIN_NEVER)) {
        for (size_t i = 0; i < count; i++)
            all->pumps[i].sweep.is_wanted = true;
        skein_wake_one(&all->work);
    }
    skein_scope_cancel(&all->scope);
    skein_scope_join(&all->scope);
    for (struct pump *pump = all->pumps; pump < all->pumps + count; pump++) {
        hash_table_for_each (struct claim, claim, &pump->claims)
            drop_claim(claim);
        hash_table_deinit(&pump->claims);
        hash_table_for_each (struct bookmark, bookmark, &pump->bookmarks)
            drop_bookmark(pump, bookmark);
        hash_table_deinit(&pump->bookmarks);
        wire_writer_deinit(&pump->prefix);
        wire_writer_deinit(&pump->sweep.position);
    }
    wire_writer_deinit(&all->pending.command);
    wire_writer_deinit(&all->pending.claims);
    wire_writer_deinit(&all->key);
    mem_free(all);
}
