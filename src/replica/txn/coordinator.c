/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/txn/coordinator.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "replica/session/sessions.h"
#include "replica/locks/locks.h"
#include "skein/error.h"
#include "skein/shard.h"

#define MS_NS UINT64_C(1000000)
/* How long a round may take while locks are held. Participants wait twice as long. */
#define ROUND_MS 750u
#define BYTES_PER_MS 4096u /* that a round may take longer for its commands */
#define DOUBLINGS_MAX 6u
#define WHOLE_AFTER_CONFLICTS 6u
#define STACK_CALL_COUNT 4u
#define MANY_ROUNDS 32u
#define HOT_NS (100 * MS_NS)
#define PAUSE_NS (5 * MS_NS)
/* Recovery forgets those beyond. */
#define FINISHED_BYTES_MAX (4096u * TXN_ID_BYTES)

struct txn_finished {
    uint32_t partition;
    struct wire_writer ids;
};

void
txn_coordinator_deinit(struct txn_coordinator *coordinator)
{
    for (size_t i = 0; i < coordinator->finished_count; i++)
        wire_writer_deinit(&coordinator->finished[i].ids);
    mem_free(coordinator->finished);
    coordinator->finished = NULL;
    coordinator->finished_count = coordinator->finished_capacity = 0;
}

static struct wire_writer *
finished_of(struct txn_coordinator *coordinator, uint32_t partition)
{
    for (size_t i = 0; i < coordinator->finished_count; i++)
        if (coordinator->finished[i].partition == partition)
            return &coordinator->finished[i].ids;
    mem_grow(&coordinator->finished, &coordinator->finished_capacity, coordinator->finished_count,
             sizeof(struct txn_finished));
    coordinator->finished[coordinator->finished_count] = (struct txn_finished){partition};
    return &coordinator->finished[coordinator->finished_count++].ids;
}

/* ---- parts ---- */

#define for_each_part(part, txn)                      \
    for (struct txn_part **at_ = (txn)->parts, *part; \
         (txn)->part_count > 0 && at_ < (txn)->parts + (txn)->part_count && (part = *at_); at_++)

struct txn_part *
txn_part(struct txn *txn, uint32_t partition, uint32_t generation)
{
    size_t at = 0;
    for (size_t end = txn->part_count; at < end;) {
        size_t middle = (at + end) / 2;
        if (txn->parts[middle]->partition < partition)
            at = middle + 1;
        else
            end = middle;
    }
    if (at == txn->part_count || txn->parts[at]->partition != partition) {
        mem_grow(&txn->parts, &txn->part_capacity, txn->part_count, sizeof(struct txn_part *));
        memmove(txn->parts + at + 1, txn->parts + at,
                (txn->part_count++ - at) * sizeof(struct txn_part *));
        txn->parts[at] = mem_zalloc(sizeof(struct txn_part));
        txn->parts[at]->partition = partition;
    }
    txn->parts[at]->generation = generation;
    return txn->parts[at];
}

void
txn_want(struct txn_part *part, uint64_t hash, bool is_exclusive)
{
    mem_grow(&part->locks, &part->lock_capacity, part->lock_count, sizeof(*part->locks));
    part->locks[part->lock_count++] = (struct txn_lock){hash, is_exclusive};
}

void
txn_ask(struct txn_part *part, struct bytes query)
{
    txn_put_list(&part->queries, query.data, query.count);
}

void
txn_write(struct txn_part *part, struct bytes command)
{
    txn_put_list(&part->commands, command.data, command.count);
}

void
txn_once(struct txn_part *part, const struct txn_once *once)
{
    part->once = *once;
    txn_want(part, txn_once_hash(once->session, once->sequence), true);
}

struct bytes
txn_take_reply(struct txn_part *part)
{
    struct bytes reply = part->reply.list;
    part->reply.list = (struct bytes){0};
    return reply.count ? reply : txn_get_list(&part->replies);
}

static int
compare_locks(const void *a, const void *b)
{
    uint64_t first = ((const struct txn_lock *)a)->hash,
             second = ((const struct txn_lock *)b)->hash;
    return (first > second) - (first < second);
}

/* Sorts the locks that are not yet held, and joins those of one key. */
static void
sort_wanted(struct txn_part *part)
{
    size_t count = part->held_count;
    if (part->lock_count == count)
        return;
    qsort(part->locks + count, part->lock_count - count, sizeof(*part->locks), compare_locks);
    for (size_t i = count; i < part->lock_count; i++) {
        if (count > part->held_count && part->locks[count - 1].hash == part->locks[i].hash)
            part->locks[count - 1].is_exclusive |= part->locks[i].is_exclusive;
        else
            part->locks[count++] = part->locks[i];
    }
    part->lock_count = count;
}

static bool
wants_exclusive(const struct txn_part *part)
{
    for (size_t i = part->held_count; i < part->lock_count; i++)
        if (part->locks[i].is_exclusive)
            return true;
    return part->holds_exclusive;
}

static void
free_parts(struct txn *txn)
{
    for_each_part (part, txn) {
        mem_free(part->locks);
        mem_free(part);
    }
    mem_free(txn->parts);
    txn->parts = NULL;
    txn->part_count = txn->part_capacity = 0;
}

/* ---- rounds ---- */

struct round {
    struct txn_request request; /* what is the same for all parts */
    bool is_read;               /* the queries go as plain reads */
};

static uint32_t
round_ms(const struct txn *txn)
{
    uint32_t doublings = txn->timeout_count < DOUBLINGS_MAX ? txn->timeout_count : DOUBLINGS_MAX;
    uint32_t ms = txn->patience_ms ? txn->patience_ms / 2 + 1 : ROUND_MS;
    return (ms + (uint32_t)(txn->command_bytes / BYTES_PER_MS)) << doublings;
}

static uint64_t
round_deadline_ns(const struct txn *txn)
{
    uint64_t deadline_ns = skein_deadline_in(round_ms(txn) * MS_NS);
    return deadline_ns < txn->deadline_ns ? deadline_ns : txn->deadline_ns;
}

static struct replica_call
call_of(struct txn *txn, const struct round *round, struct txn_part *part)
{
    if (round->is_read) {
        struct wire_reader in = wire_reader_of(part->queries.data, part->queries.count);
        struct bytes query = txn_get_list(&in);
        skein_assert(wire_done(&in));
        return (struct replica_call){.kind = REPLICA_READ,
                                     .level = txn->level,
                                     .is_unconfirmed = txn->skips_confirmation,
                                     .generation = part->generation,
                                     .command = bytes_copy(query.data, query.count)};
    }
    struct wire_writer locks = {0}, *finished = finished_of(txn->coordinator, part->partition);
    struct txn_request request = round->request;
    request.id = txn->id;
    request.ticket = part->ticket;
    request.forgotten = txn_view(finished);
    if (request.op == TXN_LOCK) {
        sort_wanted(part);
        txn_reserve(&locks, (part->lock_count - part->held_count) * TXN_LOCK_BYTES);
        for (size_t i = part->held_count; i < part->lock_count; i++) {
            wire_put_u64(&locks, part->locks[i].hash);
            wire_put_u8(&locks, part->locks[i].is_exclusive);
        }
        request.generation = part->generation;
        request.step = ++part->step;
        request.patience_ms = 2 * round_ms(txn);
        request.locks = txn_view(&locks);
        request.queries = txn_view(&part->queries);
        request.commands = request.members.count ? txn_view(&part->commands) : (struct bytes){0};
        request.flags |= request.members.count && part->once.session ? TXN_ONCE : 0;
        request.once = part->once;
    }
    struct replica_call call = {.kind = REPLICA_WRITE,
                                .session = TXN_SESSION,
                                .sequence = SESSIONS_OPEN,
                                .command = txn_request_encode(&request)};
    finished->count = 0;
    wire_writer_deinit(&locks);
    return call;
}

static void
take_answer(const struct round *round, struct txn_part *part, const struct replica_call *call)
{
    bytes_unref(&part->answer);
    part->answer = call->status == 0 ? call->reply : (struct bytes){0};
    part->status = call->status;
    part->reply = (struct txn_reply){TXN_HELD, .list = part->answer};
    part->replies = (struct wire_reader){0};
    part->queries.count = 0;
    if (part->status == 0 && !round->is_read) {
        if (!txn_reply_decode(part->answer, &part->reply))
            part->status = -SKEIN_EUNKNOWN;
        part->replies = wire_reader_of(part->reply.list.data, part->reply.list.count);
        part->reply.list = (struct bytes){0};
    }
}

/* Calls those of @count parts from @first on that are chosen. */
static void
call_chosen(struct txn *txn, const struct round *round, size_t first, size_t count,
            uint64_t deadline_ns)
{
    struct txn_call on_stack[STACK_CALL_COUNT];
    struct txn_call *calls =
        count <= STACK_CALL_COUNT ? on_stack : mem_alloc(count * sizeof(*calls));
    struct txn_part **parts = count ? txn->parts + first : NULL;
    uint32_t call_count = 0;
    for (size_t i = 0; i < count; i++)
        if (parts[i]->is_chosen)
            calls[call_count++] =
                (struct txn_call){parts[i]->partition, call_of(txn, round, parts[i])};
    txn->round_count += call_count > 0;
    txn->round_begun_ns = skein_now_ns();
    if (call_count > 0)
        txn->coordinator->call_all(txn->coordinator, calls, call_count, deadline_ns);
    for (size_t i = 0, at = 0; at < call_count; i++) {
        if (!parts[i]->is_chosen)
            continue;
        take_answer(round, parts[i], &calls[at].call);
        bytes_unref(&calls[at++].call.command);
    }
    if (calls != on_stack)
        mem_free(calls);
}

bool
txn_part_is_older(const struct txn_part *part)
{
    return part->status == -SKEIN_EINVALID;
}

/* What the body is told of a call that has failed before the commit. */
static int
judge_failure(struct txn *txn, struct txn_part *part)
{
    if (txn_part_is_older(part))
        return -SKEIN_EFORMAT;
    if (part->status != -SKEIN_ENOLEADER && part->status != -SKEIN_EUNKNOWN)
        return part->status;
    /* After many rounds, the last is cut off by the deadline although its partition would answer.
     */
    if (txn->round_count > MANY_ROUNDS && txn->round_begun_ns + ROUND_MS * MS_NS > txn->deadline_ns)
        return -SKEIN_ETIMEDOUT;
    part->is_silent = true;
    return -SKEIN_EAGAIN;
}

static void
note_hot(struct txn *txn, const struct txn_part *part)
{
    if (part->lock_count > 0)
        txn->coordinator->hot_until_ns[part->locks[0].hash % TXN_HOT_COUNT] =
            skein_deadline_in(HOT_NS);
}

static bool
is_hot(const struct txn *txn)
{
    uint64_t now_ns = skein_now_ns();
    for_each_part (part, txn) {
        sort_wanted(part);
        if (part->lock_count > 0 &&
            txn->coordinator->hot_until_ns[part->locks[0].hash % TXN_HOT_COUNT] > now_ns)
            return true;
    }
    return false;
}

static int
judge_lock(struct txn *txn, struct txn_part *part)
{
    uint64_t number = part->reply.number;
    part->may_hold |= part->status == -SKEIN_EUNKNOWN || part->status == -SKEIN_ECANCELED;
    if (part->status < 0)
        return judge_failure(txn, part);
    switch (part->reply.verdict) {
    case TXN_HELD:
        part->holds_exclusive = wants_exclusive(part);
        part->held_count = part->lock_count;
        part->may_hold = part->has_replies = true;
        part->ticket = number;
        return 0;
    case TXN_MOVED:
        return -SKEIN_EMOVED;
    case TXN_REPEATED:
        txn->repeated = bytes_copy(part->replies.at, wire_left(&part->replies));
        return -SKEIN_EEXIST;
    case TXN_NO_SESSION:
        return number == SKEIN_EREPEATED || number == SKEIN_EINVALID ? -(int)number
                                                                     : -SKEIN_ESESSION;
    case TXN_CONFLICT:
        txn->has_met_lock = true;
        note_hot(txn, part);
        return -SKEIN_EAGAIN;
    default: /* recovery has ended this transaction, or raised the floor for another */
        if (number > txn->coordinator->timestamp)
            txn->coordinator->timestamp = number;
        txn->timeout_count += part->step > 1;
        return -SKEIN_EAGAIN;
    }
}

/* An error outranks a newer map, and that another attempt. */
static int
worse(int a, int b)
{
    return a == 0 || (b != 0 && (a == -SKEIN_EAGAIN || (a == -SKEIN_EMOVED && b != -SKEIN_EAGAIN)))
               ? b
               : a;
}

/* Only a transaction that holds nothing may begin to wait, and it does so in the order of the ids.
 * That rules out deadlocks. */
static int
lock_chosen(struct txn *txn, struct bytes members)
{
    struct round round = {{TXN_LOCK, .members = members}};
    bool waits = !txn->has_locked && (txn->locks_first || is_hot(txn));
    uint64_t deadline_ns = waits ? txn->deadline_ns : round_deadline_ns(txn);
    int rc = 0;
    round.request.flags = waits ? TXN_WAIT : 0;
    txn->has_met_lock |= waits && !txn->locks_first;
    if (!waits)
        call_chosen(txn, &round, 0, txn->part_count, deadline_ns);
    for (size_t i = 0; i < txn->part_count && !(waits && rc < 0); i++) {
        if (!txn->parts[i]->is_chosen)
            continue;
        if (waits)
            call_chosen(txn, &round, i, 1, deadline_ns);
        rc = worse(rc, judge_lock(txn, txn->parts[i]));
        if (waits && !txn->has_locked)
            deadline_ns = round_deadline_ns(txn);
        txn->has_locked = true;
    }
    return rc;
}

int
txn_lock(struct txn *txn)
{
    for_each_part (part, txn)
        part->is_chosen = part->lock_count > part->held_count || part->queries.count > 0;
    return lock_chosen(txn, (struct bytes){0});
}

/* Locks the parts that need it. Those with an exclusive lock also get their answers, because a
 * plain read would wait for it. A plain read may take long without holding the replica up. */
static int
lock_for_reads(struct txn *txn)
{
    struct wire_writer *deferred = mem_zalloc((txn->part_count + 1) * sizeof(*deferred));
    for (size_t i = 0; i < txn->part_count; i++) {
        struct txn_part *part = txn->parts[i];
        if (!wants_exclusive(part)) {
            deferred[i] = part->queries;
            part->queries = (struct wire_writer){0};
        }
    }
    int rc = txn_lock(txn);
    struct wire_writer *next = deferred;
    for_each_part (part, txn) {
        wire_put_raw(&part->queries, next->data, next->count);
        wire_writer_deinit(next++);
    }
    mem_free(deferred);
    return rc;
}

int
txn_read(struct txn *txn)
{
    int rc = txn->locks_first ? lock_for_reads(txn) : 0;
    uint64_t begun_ns = skein_now_ns();
    if (rc < 0)
        return rc;
    for_each_part (part, txn)
        part->is_chosen = part->queries.count > 0;
    call_chosen(txn, &(struct round){.is_read = true}, 0, txn->part_count, round_deadline_ns(txn));
    for_each_part (part, txn)
        if (part->is_chosen && part->status < 0)
            rc = worse(rc, judge_failure(txn, part));
    if (rc == 0)
        txn_allow(txn, skein_now_ns() - begun_ns);
    return rc;
}

void
txn_allow(struct txn *txn, uint64_t took_ns)
{
    uint64_t patience_ms = 4 * (took_ns / MS_NS);
    if (took_ns < ROUND_MS * MS_NS / 2 || txn->deadline_ns >= SKEIN_NEVER - took_ns)
        return;
    txn->deadline_ns += took_ns;
    if (patience_ms > txn->patience_ms && patience_ms <= UINT32_MAX >> DOUBLINGS_MAX)
        txn->patience_ms = (uint32_t)patience_ms;
}

static void
put_members(const struct txn *txn, bool with_tickets, struct wire_writer *out)
{
    txn_reserve(out, txn->part_count * TXN_MEMBER_BYTES);
    for_each_part (part, txn) {
        wire_put_u32(out, part->partition);
        wire_put_u64(out, with_tickets ? part->ticket : 0);
        part->is_chosen = true;
    }
}

int
txn_prepare(struct txn *txn)
{
    struct wire_writer members = {0};
    txn->command_bytes = 0;
    for_each_part (part, txn)
        txn->command_bytes += part->commands.count;
    put_members(txn, false, &members);
    int rc = lock_chosen(txn, txn_view(&members));
    wire_writer_deinit(&members);
    return rc;
}

/* ---- the end of an attempt ---- */

/* Returns whether all locks were still held. Recovery releases those that this cannot reach. */
static bool
abort_all(struct txn *txn)
{
    bool were_held = true;
    for_each_part (part, txn)
        part->is_chosen = part->may_hold;
    skein_shield(true);
    call_chosen(txn, &(struct round){{TXN_ABORT}}, 0, txn->part_count,
                skein_deadline_in(ROUND_MS * MS_NS));
    skein_shield(false);
    for_each_part (part, txn) {
        were_held &= !part->may_hold || (part->status == 0 && part->reply.verdict == TXN_HELD);
        part->may_hold = false;
    }
    return were_held;
}

int
txn_release(struct txn *txn)
{
    txn->is_decided = abort_all(txn);
    txn->timeout_count += !txn->is_decided;
    return txn->is_decided ? 0 : -SKEIN_EAGAIN;
}

/* One round of COMMIT. Returns whether another is worth while. */
static bool
commit_chosen(struct txn *txn, struct round *round, uint64_t deadline_ns)
{
    bool again = false;
    call_chosen(txn, round, 0, txn->part_count, deadline_ns);
    for_each_part (part, txn) {
        if (!part->is_chosen)
            continue;
        part->is_committed = part->status == 0 && part->reply.verdict == TXN_COMMITTED;
        part->has_replies = part->is_committed && part->reply.number;
        txn->is_decided |= part->is_committed;
    }
    for_each_part (part, txn) {
        bool is_frozen = part->status == 0 && part->reply.verdict == TXN_FROZEN;
        part->is_chosen = part->status == -SKEIN_EBUSY || part->status == -SKEIN_EMOVED ||
                          (is_frozen && txn->is_decided);
        again |= part->is_chosen;
    }
    round->request.flags = txn->is_decided ? TXN_FORCED : 0;
    return again;
}

int
txn_commit(struct txn *txn)
{
    struct wire_writer members = {0};
    uint64_t deadline_ns =
        skein_deadline_in((ROUND_MS + txn->command_bytes / BYTES_PER_MS) * MS_NS);
    bool are_frozen = true, are_committed = true;
    deadline_ns = deadline_ns > txn->deadline_ns ? deadline_ns : txn->deadline_ns;
    put_members(txn, true, &members);
    struct round round = {{TXN_COMMIT, .members = txn_view(&members)}};
    skein_shield(true);
    while (commit_chosen(txn, &round, deadline_ns) && skein_now_ns() < deadline_ns)
        (void)skein_sleep(skein_deadline_in(PAUSE_NS));
    skein_shield(false);
    wire_writer_deinit(&members);
    for_each_part (part, txn) {
        are_frozen &= part->status == 0 && part->reply.verdict == TXN_FROZEN;
        are_committed &= part->is_committed;
    }
    if (are_frozen) {
        txn->timeout_count++;
        return -SKEIN_EAGAIN;
    }
    for_each_part (part, txn) {
        struct wire_writer *finished = finished_of(txn->coordinator, part->partition);
        part->may_hold = false; /* it may have been committed, so only recovery may abort it */
        if (are_committed && finished->count < FINISHED_BYTES_MAX)
            txn_put_id(finished, txn->id);
    }
    return txn->is_decided ? 0 : -SKEIN_EUNKNOWN;
}

/* ---- attempts ---- */

static void
draw_id(struct txn *txn)
{
    struct txn_coordinator *coordinator = txn->coordinator;
    /* Wall time only makes it unlikely that another coordinator's id has raised a floor above. */
    uint64_t wall_us = skein_wall_ns() / 1000;
    if (!coordinator->is_seeded)
        prng_init(&coordinator->prng, skein_random());
    coordinator->is_seeded = true;
    coordinator->timestamp =
        wall_us > coordinator->timestamp ? wall_us : coordinator->timestamp + 1;
    txn->id = (struct txn_id){coordinator->timestamp};
    while (txn->id.random == 0)
        txn->id.random = prng_next(&coordinator->prng);
}

/* Keeps only the locks that it wanted. */
static void
end_attempt(struct txn *txn)
{
    (void)abort_all(txn);
    for_each_part (part, txn) {
        wire_writer_deinit(&part->queries);
        wire_writer_deinit(&part->commands);
        bytes_unref(&part->answer);
        *part = (struct txn_part){part->partition,
                                  part->generation,
                                  .locks = part->locks,
                                  .lock_count = part->lock_count,
                                  .lock_capacity = part->lock_capacity,
                                  .is_silent = part->is_silent};
    }
    bytes_unref(&txn->repeated);
    txn->round_count = 0;
    txn->has_locked = false;
}

/* Waits for silent partitions while it holds no lock, so that it holds nobody up. */
static int
await_silent(struct txn *txn)
{
    bool has_silent = false;
    for_each_part (part, txn) {
        has_silent |= part->is_chosen = part->is_silent;
        part->is_silent = false;
    }
    txn->timeout_count += has_silent;
    if (skein_now_ns() >= txn->deadline_ns)
        return has_silent && !txn->has_met_lock ? -SKEIN_ENOLEADER : -SKEIN_EBUSY;
    call_chosen(txn, &(struct round){{TXN_FORGET}}, 0, txn->part_count, txn->deadline_ns);
    int rc = 0;
    for_each_part (part, txn) {
        bytes_unref(&part->answer);
        if (part->is_chosen && part->status < 0 && part->status != -SKEIN_EMOVED)
            rc = part->status == -SKEIN_ECANCELED ? part->status : -SKEIN_ENOLEADER;
    }
    return rc;
}

static int
prepare_retry(struct txn *txn, int why)
{
    if (why == -SKEIN_EMOVED) {
        free_parts(txn);
        return txn->coordinator->await_map(txn->coordinator, txn->deadline_ns);
    }
    txn->coordinator->stats.conflicts++;
    txn->locks_first = true;
    /* A transaction may touch other keys each time. */
    if (++txn->conflict_count >= WHOLE_AFTER_CONFLICTS) {
        for_each_part (part, txn) {
            bool is_exclusive = wants_exclusive(part);
            part->lock_count = 0;
            txn_want(part, TXN_ALL, is_exclusive);
        }
    }
    return skein_cancelled() ? -SKEIN_ECANCELED : await_silent(txn);
}

int
txn_run(struct txn *txn, int (*body)(struct txn *txn, void *arg), void *arg)
{
    struct txn_stats *stats = &txn->coordinator->stats;
    int rc;
    stats->started++;
    for (;;) {
        draw_id(txn);
        rc = body(txn, arg);
        end_attempt(txn);
        if (txn->is_decided || (rc != -SKEIN_EAGAIN && rc != -SKEIN_EMOVED) ||
            (rc = prepare_retry(txn, rc)) < 0)
            break;
    }
    free_parts(txn);
    stats->committed += txn->is_decided;
    stats->unknown += !txn->is_decided && rc == -SKEIN_EUNKNOWN;
    stats->aborted += !txn->is_decided && rc != -SKEIN_EUNKNOWN;
    return rc;
}
