/* SPDX-License-Identifier: Apache-2.0 */
/* Every numbered write is recorded but few are looked up, so records are appended to blocks without
 * an index. Invariant: if a replica has executed a write after its missed_index, then `records` has
 * that write, or `dropped` has a number of its origin that is at least as high. */
#include "replica/state/outcomes.h"

#include "base/audit_act.h"
#include "base/copy.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "replica/audit.h"
#include "peer/liveness/internal.h"
#include "peer/liveness/peer_table.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

#define BLOCK_BYTES ((size_t)8 << 10)
#define SHORT_REPLY_BYTES_MAX 1024u
/* The limit on each queue. It holds two seconds of records at 100,000 writes a second, which is
 * enough because an origin asks about a lost reply within one second. */
#define QUEUE_BYTES_MAX ((size_t)8 << 20)
/* A node that is short of memory still keeps this much. */
#define QUEUE_BYTES_MIN ((size_t)256 << 10)
/* How long records are kept, which by default is at least twice the command timeout. */
#define KEPT_ELECTION_TIMEOUTS 20u
/* The most origins whose dropped records are tracked. It allows four processes for each node of the
 * largest cluster. */
#define ORIGINS_MAX 1024u
#define NO_REPLY UINT32_MAX

struct record {
    uint64_t origin, number, index;
    uint32_t group, reply_bytes;
    uint8_t reply[];
};

struct block {
    struct skein_list link;
    uint64_t written_ns;
    size_t used_bytes, capacity_bytes;
    _Alignas(struct record) uint8_t data[];
};

struct outcome_dropped {
    uint64_t origin, number;
};

struct inquiry {
    uint64_t origin, number, index;
};

static size_t
record_bytes(uint32_t reply_bytes)
{
    size_t bytes = sizeof(struct record) + (reply_bytes == NO_REPLY ? 0 : reply_bytes);
    return (bytes + 7) & ~(size_t)7;
}

/* ---- dropping ---- */

/* Finds the entry of @origin in `dropped`. Each hit moves the entry halfway to the front, so that
 * the origins that are still active are found quickly. */
static struct outcome_dropped *
find_dropped(struct outcomes *outcomes, uint64_t origin)
{
    for (size_t i = 0; i < outcomes->dropped_count; i++) {
        const struct outcome_dropped found = outcomes->dropped[i];
        if (found.origin != origin)
            continue;
        outcomes->dropped[i] = outcomes->dropped[i / 2];
        outcomes->dropped[i / 2] = found;
        return &outcomes->dropped[i / 2];
    }
    return NULL;
}

static void
note_dropped(struct outcomes *outcomes, uint64_t origin, uint64_t number)
{
    struct outcome_dropped *known = find_dropped(outcomes, origin);
    if (known) {
        if (number > known->number)
            known->number = number;
        return;
    }
    skein_assert(number != 0 && outcomes->dropped_count <= ORIGINS_MAX);
    if (outcomes->dropped_count == ORIGINS_MAX) {
        outcomes->dropped_count = 0;
        outcomes->epoch++;
    }
    mem_grow(&outcomes->dropped, &outcomes->dropped_capacity, outcomes->dropped_count,
             sizeof(*outcomes->dropped));
    outcomes->dropped[outcomes->dropped_count++] = (struct outcome_dropped){origin, number};
}

static void
drop_oldest(struct outcomes *outcomes, struct outcome_queue *queue)
{
    skein_assert(!list_is_empty(&queue->blocks));
    struct block *block = LIST_ENTRY(list_pop_front(&queue->blocks), struct block, link);
    for (size_t at = 0; queue == &outcomes->records && at < block->used_bytes;) {
        const struct record *record = (const void *)(block->data + at);
        note_dropped(outcomes, record->origin, record->number);
        at += record_bytes(record->reply_bytes);
    }
    skein_assert(block->used_bytes <= block->capacity_bytes &&
                 queue->bytes >= block->capacity_bytes);
    queue->bytes -= block->capacity_bytes;
    skein_assert((queue->bytes == 0) == list_is_empty(&queue->blocks));
    mem_free(block);
}

static void
drop_before(struct outcomes *outcomes, uint64_t before_ns)
{
    struct outcome_queue *queues[] = {&outcomes->records, &outcomes->long_replies};
    for (size_t i = 0; i < BASE_COUNT_OF(queues); i++)
        while (queues[i]->bytes > 0 &&
               LIST_ENTRY(queues[i]->blocks.next, struct block, link)->written_ns < before_ns)
            drop_oldest(outcomes, queues[i]);
}

void
outcomes_init(struct outcomes *outcomes)
{
    list_init(&outcomes->records.blocks);
    list_init(&outcomes->long_replies.blocks);
}

void
outcomes_deinit(struct outcomes *outcomes)
{
    drop_before(outcomes, UINT64_MAX);
    mem_free(outcomes->dropped);
}

void
outcomes_expire(struct host *host, uint64_t now_ns)
{
    uint64_t kept_ns =
        host->options.tick_ns * host->options.election_ticks * KEPT_ELECTION_TIMEOUTS;
    if (now_ns > kept_ns)
        drop_before(&host->driver->outcomes, now_ns - kept_ns);
}

/* ---- recording ---- */

void
outcomes_skip(struct replica *replica)
{
    replica->outcomes.missed_index = replica->applied_index;
}

/* If `dropped` has overflowed and been emptied, advances missed_index past the current entry. The
 * replica no longer knows which records it has dropped, so it cannot prove of any earlier write
 * that it was never applied. */
static void
follow_epoch(struct replica *replica)
{
    if (replica->outcomes.epoch == replica->host->driver->outcomes.epoch)
        return;
    skein_assert(replica->outcomes.epoch < replica->host->driver->outcomes.epoch);
    replica->outcomes.epoch = replica->host->driver->outcomes.epoch;
    replica->outcomes.missed_index = replica->applied_index + 1;
}

static struct block *
add_block(struct replica *replica, struct outcome_queue *queue, size_t bytes)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    size_t bytes_max = QUEUE_BYTES_MAX;
    if (bytes < BLOCK_BYTES - sizeof(struct block))
        bytes = BLOCK_BYTES - sizeof(struct block);
    /* The queue grows only while the node could spare the same amount of memory again. */
    if (queue->bytes + bytes > QUEUE_BYTES_MIN && ops->has_room &&
        !ops->has_room(replica->machine, queue->bytes + bytes))
        bytes_max = queue->bytes / 2 > QUEUE_BYTES_MIN ? queue->bytes / 2 : QUEUE_BYTES_MIN;
    if (bytes > bytes_max)
        return NULL;
    while (queue->bytes + bytes > bytes_max)
        drop_oldest(&replica->host->driver->outcomes, queue);
    struct block *block = mem_try_alloc(sizeof *block + bytes);
    if (!block)
        return NULL;
    *block = (struct block){.capacity_bytes = bytes};
    list_push_back(&queue->blocks, &block->link);
    queue->bytes += bytes;
    skein_assert(queue->bytes <= QUEUE_BYTES_MAX);
    return block;
}

static bool
append(struct replica *replica, struct outcome_queue *queue, struct order_stamp stamp,
       const struct bytes *reply)
{
    skein_assert(!reply || reply->count <= OUTCOME_REPLY_BYTES_MAX);
    uint32_t reply_bytes = reply ? (uint32_t)reply->count : NO_REPLY;
    size_t bytes = record_bytes(reply_bytes);
    struct block *block = queue->bytes ? LIST_ENTRY(queue->blocks.prev, struct block, link) : NULL;
    if (!block || block->capacity_bytes - block->used_bytes < bytes)
        block = add_block(replica, queue, bytes);
    if (!block)
        return false;
    skein_assert(block->used_bytes % 8 == 0 && bytes <= block->capacity_bytes - block->used_bytes);
    struct record *record = (void *)(block->data + block->used_bytes);
    *record = (struct record){stamp.origin, stamp.number, replica->applied_index + 1,
                              replica_number(replica), reply_bytes};
    if (reply)
        mem_copy(record->reply, reply->data, reply->count);
    block->used_bytes += bytes;
    block->written_ns = skein_coarse_now_ns();
    return true;
}

void
outcomes_record(struct replica *replica, struct order_stamp stamp, uint32_t ordinal,
                const struct bytes *reply)
{
    struct outcomes *outcomes = &replica->host->driver->outcomes;
    bool is_long = reply && reply->count > SHORT_REPLY_BYTES_MAX;
    skein_assert(stamp.number != 0);
    follow_epoch(replica);
    if (audit_is_on())
        audit_numbered(replica, stamp, ordinal, reply ? *reply : (struct bytes){0});
    if (!append(replica, &outcomes->records, stamp, is_long ? NULL : reply))
        note_dropped(outcomes, stamp.origin, stamp.number);
    else if (is_long && reply->count <= OUTCOME_REPLY_BYTES_MAX)
        (void)append(replica, &outcomes->long_replies, stamp, reply);
}

/* ---- inquiries ---- */

uint64_t
outcome_index(const struct replica *replica)
{
    return replica->edition.log >= REPLICA_EDITION_OUTCOMES ? replica->applied_index : 0;
}

void
outcome_fetch(struct order_stamp stamp, uint8_t out_body[OUTCOME_INQUIRY_BYTES])
{
    wire_store(out_body, stamp.origin, 8);
    wire_store(out_body + 8, 0, 8); /* unused */
    wire_store(out_body + 16, stamp.number, 8);
    wire_store(out_body + 24, 0, 8);
}

void
outcome_inquire(struct order_origin *origin, struct order_stamp stamp, uint64_t index,
                uint8_t out_body[OUTCOME_INQUIRY_BYTES])
{
    skein_assert(stamp.origin == origin->id && stamp.number != 0 && index != 0);
    if (!mutation_on(MUTATION_OUTCOME_UNFENCED))
        order_abandon(origin, stamp);
    audit_act(AUDIT_ACT_DOUBTS, NULL, &stamp, origin->serial);
    outcome_fetch(stamp, out_body);
    wire_store(out_body + 24, index, 8);
}

/* Finds the record of the write in @inquiry, or returns NULL. It searches from the newest block
 * backward, and stops after a block with a record from before the write was sent. */
static const struct record *
find(const struct outcome_queue *queue, uint32_t group, const struct inquiry *inquiry)
{
    bool is_last = false;
    for (struct skein_list *link = queue->blocks.prev; link != &queue->blocks && !is_last;
         link = link->prev) {
        const struct block *block = LIST_ENTRY(link, struct block, link);
        for (size_t at = 0; at < block->used_bytes;) {
            const struct record *record = (const void *)(block->data + at);
            at += record_bytes(record->reply_bytes);
            skein_assert(at <= block->used_bytes);
            if (record->group != group)
                continue;
            if (record->number == inquiry->number && record->origin == inquiry->origin)
                return record;
            is_last |= record->index <= inquiry->index;
        }
    }
    return NULL;
}

/* Whether this replica would have the write's record if there were one. */
static bool
is_complete(struct replica *replica, const struct inquiry *inquiry)
{
    const struct outcome_dropped *dropped =
        find_dropped(&replica->host->driver->outcomes, inquiry->origin);
    follow_epoch(replica);
    if (inquiry->index == 0)
        return false;
    if (inquiry->index < replica->outcomes.missed_index &&
        !mutation_on(MUTATION_OUTCOME_MISSED_IS_VOID))
        return false;
    return !dropped || inquiry->number > dropped->number ||
           mutation_on(MUTATION_OUTCOME_DROPPED_IS_VOID);
}

/* Drops records in the simulator, whose runs are too short to fill the queues or to start a
 * thousand processes. */
static void
simulate_loss(struct outcomes *outcomes)
{
    if (buggify("outcome.records_dropped"))
        drop_before(outcomes, UINT64_MAX);
    if (buggify("outcome.origins_forgotten")) {
        drop_before(outcomes, UINT64_MAX);
        outcomes->dropped_count = 0;
        outcomes->epoch++;
    }
}

void
outcomes_answer(struct replica *replica, struct bytes body, struct wire_writer *out)
{
    struct outcomes *outcomes = &replica->host->driver->outcomes;
    replica->outcomes.inquiry_count++;
    simulate_loss(outcomes);
    if (body.count != OUTCOME_INQUIRY_BYTES) {
        wire_put_u8(out, OUTCOME_UNDECIDED);
        return;
    }
    const struct inquiry inquiry = {wire_load(body.data, 8), wire_load(body.data + 16, 8),
                                    wire_load(body.data + 24, 8)};
    const struct record *record = find(&outcomes->records, replica_number(replica), &inquiry);
    if (!record &&
        txn_locks_await_receipt(&replica->sessions->locks, inquiry.origin, inquiry.number)) {
        wire_put_u8(out, OUTCOME_PENDING);
        return;
    }
    if (!record) {
        wire_put_u8(out, is_complete(replica, &inquiry) ? OUTCOME_VOID : OUTCOME_UNDECIDED);
        audit_act_if(out->data[out->count - 1] == OUTCOME_VOID, AUDIT_ACT_VOIDS, replica, NULL,
                     inquiry.index);
        return;
    }
    if (record->reply_bytes == NO_REPLY)
        record = find(&outcomes->long_replies, replica_number(replica), &inquiry);
    skein_assert(!record || record->reply_bytes != NO_REPLY);
    wire_put_u8(out, record ? OUTCOME_APPLIED : OUTCOME_UNDECIDED);
    if (record)
        wire_put_raw(out, record->reply, record->reply_bytes);
}

static bool
may_be_poison(const struct asked_write *write, const struct peer_table *table,
              const struct replica_options *options)
{
    const struct replica_machine_ops *ops = options->machine_ops;
    /* A crash of any peer counts, because the target may have passed the write on to that peer. */
    if (peer_table_has_heard_crash(table, write->sent_ns))
        return true;
    /* Without a crash notice, only a write that the leader executes before logging it is
     * suspect. */
    if (write->leader == write->target || !ops || !ops->resolver)
        return false;
    bool has_hung_shard =
        write->unanswered_count > peer_path_patience_ticks(options->election_ticks) &&
        peer_table_has_kept_answering(table, write->target, write->sent_ns);
    return (has_hung_shard || peer_table_could_miss_crash(table, write->target)) &&
           ops->resolver->is_needed(write->command, ops->edition);
}

bool
outcome_is_suspect(const struct asked_write *write, uint64_t sequence,
                   const struct peer_table *table, const struct replica_options *options)
{
    const struct replica_machine_ops *ops = options->machine_ops;
    if (sequence < SESSIONS_SERIAL || sequence == SESSIONS_CLOSE || !ops || !ops->resolver)
        return false;
    /* Unlike an inquiry, another attempt would not wait for a hung leader's successor. It would
     * wait in a queue, and reach that successor unchecked. */
    bool has_hung_shard =
        write->unanswered_count >= peer_path_patience_ticks(options->election_ticks) &&
        peer_table_has_kept_answering(table, write->target, write->sent_ns);
    return (has_hung_shard || may_be_poison(write, table, options)) &&
           ops->resolver->is_needed(write->command, ops->edition);
}

enum write_outcome
outcome_read(const struct asked_write *write, struct bytes answer, const struct peer_table *table,
             const struct replica_options *options)
{
    enum write_outcome outcome = OUTCOME_UNDECIDED;
    skein_assert(write->stamp.number != 0);
    if (answer.count > 0 && answer.data[0] <= OUTCOME_APPLIED)
        outcome = answer.data[0];
    sometimes_if(outcome == OUTCOME_UNDECIDED, "outcome.undecided");
    if (outcome != OUTCOME_VOID)
        return outcome;
    if (audit_is_on())
        audit_void(write->stamp);
    return may_be_poison(write, table, options) ? OUTCOME_POISON : OUTCOME_VOID;
}
