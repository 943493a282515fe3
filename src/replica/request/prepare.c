/* SPDX-License-Identifier: Apache-2.0 */
/* Tells the state machine which commands it is about to get, so that a machine whose data is on
 * disk can read their pages ahead. */
#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "replica/control.h"
#include "replica/locks/protocol.h"
#include "replica/replica.h"
#include "replica/request/answer.h"
#include "replica/request/reads.h"
#include "replica/request/request.h"
#include "replica/send/busy.h"
#include "replica/state/replica.h"
#include "replica/txn/participant.h"
#include "replica/upcoming.h"
#include "replica/wire/entry.h"
#include "skein/shard.h"
#include "table/cold.h"

#define PREFETCH_BYTES_MAX ((size_t)16 << 10)

static void
ahead_add(struct replica_ahead *ahead, struct bytes command)
{
    mem_grow(&ahead->list, &ahead->capacity, ahead->count, sizeof(ahead->list[0]));
    ahead->list[ahead->count++] = bytes_ref(command);
}

struct preparation {
    struct table_pulse pulse;
    struct upcoming upcoming;
    struct host *host;
    /* The time before this instant has already been reported to busy_expect. */
    uint64_t counted_ns;
};

/* Tells the peers again that this node is busy. This is called only when reading ahead makes
 * progress, so a leader whose disk hangs is still replaced. */
static void
on_progress(struct table_pulse *pulse, uint64_t expected_ms)
{
    struct preparation *preparation = BASE_CONTAINER_OF(pulse, struct preparation, pulse);
    uint64_t spent_ms = (skein_now_ns() - preparation->counted_ns) / MS_NS;
    preparation->counted_ns += spent_ms * MS_NS;
    busy_expect(preparation->host, spent_ms + expected_ms);
}

const struct upcoming *
upcoming_get(void)
{
    struct table_pulse *pulse = table_pulse_get();
    if (!pulse || pulse->beat != on_progress)
        return NULL;
    return &BASE_CONTAINER_OF(pulse, struct preparation, pulse)->upcoming;
}

void
upcoming_dry_run(struct replica *replica, struct table *table,
                 void (*pass)(void *arg, struct table *view), void *arg)
{
    struct preparation preparation = {
        .pulse = {on_progress}, .host = replica->host, .counted_ns = skein_now_ns()};
    table_pulse_set(&preparation.pulse);
    table_dry_run(table, pass, arg, true);
    table_pulse_set(NULL);
}

/* **Returns** whether the machine wants to be persisted. */
static bool
prepare_machine(struct replica *replica, enum upcoming_kind kind, uint64_t entry_ms)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    const struct replica_ahead *ahead = &replica->host->ahead;
    if (!ops->persist)
        return ops->prepare(replica->machine, ahead->list, ahead->count);
    uint64_t now_ms = kind == UPCOMING_QUERY ? replica_now_ms(replica) : entry_ms;
    struct preparation preparation = {
        .pulse = {on_progress},
        .upcoming = {.kind = kind,
                     .commands = ahead->list,
                     .count = ahead->count,
                     .index = replica->applied_index + (kind != UPCOMING_QUERY),
                     .time_ms = amount_max(replica->log_time_ms, entry_ms),
                     .now_ms = now_ms,
                     .edition = replica->edition.machine},
        .host = replica->host,
        .counted_ns = skein_now_ns()};
    table_pulse_set(&preparation.pulse);
    bool wants_persist = ops->prepare(replica->machine, ahead->list, ahead->count);
    table_pulse_set(NULL);
    return wants_persist;
}

/* Passes the collected commands to the machine, and then releases them. The list holds its own
 * references, because a request's caller may give up while the machine reads from disk. */
static void
prepare(struct replica *replica, enum upcoming_kind kind, uint64_t entry_ms)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    struct replica_ahead *ahead = &replica->host->ahead;
    if (ahead->count > 0 && prepare_machine(replica, kind, entry_ms)) {
        replica->checkpoint.persist_wanted = true;
        checkpoint_signal(replica);
    }
    if (ahead->count > 0 && ops->expected_ms)
        busy_expect(replica->host, ops->expected_ms(replica->machine, ahead->list, ahead->count));
    for (size_t i = 0; i < ahead->count; i++)
        bytes_unref(&ahead->list[i]);
    ahead->count = 0;
}

/* Reads ahead again for the reads that wait for a lock, because their pages may have been evicted
 * since they were parked. They are answered in the middle of applying the entry that releases the
 * lock, where nothing may suspend. */
static void
add_parked_reads(struct replica *replica)
{
    list_for_each (link, &replica->parking.parked) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind == REPLICA_READ && request->resolve_need != RESOLVE_LONG)
            ahead_add(&replica->host->ahead, request->command);
    }
}

static bool
may_answer_parked(const struct replica *replica, struct bytes command)
{
    struct txn_request request;
    return replica->host->options.machine_ops->persist &&
           !list_is_empty(&replica->parking.parked) && txn_decode(replica, command, &request) &&
           request.op != TXN_LOCK;
}

/* A commit can advance the log time, and so expire keys that the entry's own time would not. */
static uint64_t
commit_time_ms(const struct replica *replica, struct bytes command)
{
    struct txn_request request;
    return replica->host->options.machine_ops->persist && txn_decode(replica, command, &request)
               ? request.time_ms
               : 0;
}

/* Commands have left the CPU caches since they were logged. Parsing would miss the cache for one
 * after another, because each length locates the next command. */
static void
prefetch(struct bytes commands)
{
    mem_prefetch(commands.data, amount_min(commands.count, PREFETCH_BYTES_MAX));
}

/* Adds the entry's commands to the list for reading ahead. **Returns** the log time after the
 * entry, or 0. */
static uint64_t
add_entry(struct replica *replica, const struct raft_entry *entry)
{
    struct replica_ahead *ahead = &replica->host->ahead;
    struct entry_reader reader;
    bool answers_parked = false;
    if (entry->type != RAFT_ENTRY_NORMAL || entry->data.count == 0 ||
        entry_open(&reader, entry->data) < 0)
        return 0;
    uint64_t time_ms = reader.time_ms;
    while (reader.left > 0) {
        bool in_session;
        struct bytes command = entry_next(&reader, &in_session);
        if (in_session && command.count < SESSIONS_HEAD_BYTES)
            continue;
        if (in_session && control_is(command)) {
            if (control_untag(command, NULL, &command))
                ahead_add(ahead, command);
            continue;
        }
        if (in_session && txn_is_request(command)) {
            answers_parked |= may_answer_parked(replica, command);
            struct bytes stored = txn_stored_commands(replica, command);
            prefetch(stored);
            if (stored.count > 0)
                time_ms = amount_max(time_ms, commit_time_ms(replica, command));
            else if (!list_is_empty(&replica->proposals))
                stored = txn_lock_queries(replica, command);
            struct wire_reader in = wire_reader_of(stored.data, stored.count);
            while (wire_left(&in) > 0 && !in.failed)
                ahead_add(ahead, txn_get_list(&in));
            continue;
        }
        size_t head = in_session ? SESSIONS_HEAD_BYTES : 0;
        command.data += head;
        command.count -= head;
        ahead_add(ahead, command);
    }
    if (answers_parked)
        add_parked_reads(replica);
    return time_ms;
}

void
persist_prepare_entry(struct replica *replica, const struct raft_entry *entry)
{
    if (!replica->host->options.machine_ops->prepare)
        return;
    prefetch(entry->data);
    prepare(replica, UPCOMING_APPLY, add_entry(replica, entry));
}

void
persist_prepare_commands(struct replica *replica, const struct bytes *commands, size_t count,
                         uint64_t time_ms)
{
    for (size_t i = 0; i < count; i++)
        ahead_add(&replica->host->ahead, commands[i]);
    prepare(replica, UPCOMING_RESOLVE, time_ms);
}

void
persist_prepare_reads(struct replica *replica)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    bool has_long = false;
    if (!ops->prepare)
        return;
    list_for_each (link, &replica->reads.batches) {
        struct read_batch *batch = LIST_ENTRY(link, struct read_batch, link);
        if (batch->index == 0 || batch->index > replica->applied_index)
            continue;
        list_for_each (one, &batch->requests) {
            const struct request *request = LIST_ENTRY(one, struct request, link);
            ahead_add(&replica->host->ahead, request->command);
            has_long |= request->resolve_need == RESOLVE_LONG;
        }
    }
    if (has_long)
        busy_expect(replica->host, ops->resolver->long_ms);
    prepare(replica, UPCOMING_QUERY, 0);
}
