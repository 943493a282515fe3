/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/turn/combine.h"

#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "core/trace/trace.h"
#include "kv/command/command.h"
#include "kv/command/reply.h"
#include "kv/group/placements.h"
#include "kv/machine/cost/shared.h"
#include "kv/server/conn.h"
#include "kv/server/stats/slowlog.h"
#include "kv/server/turn/replies.h"
#include "kv/server/turn/submit.h"
#include "kv/server/turn/turn_partitions.h"
#include "kv/server/txn/outcome.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* A client's batch that is larger than this is worth a request of its own. */
#define SHARE_BYTES_MAX ((size_t)8 << 10)
#define COMBINED_BYTES_MAX ((size_t)64 << 10)
#define COMBINED_COMMANDS_MAX 256u
/* A transaction takes as much as so many batches, because two of one wave could conflict. */
#define BULK_FACTOR 16u
/* No client may be refused for the length of the others' replies, of which errors are longest. */
#define REPLY_LIMIT_BYTES_MIN (COMBINED_COMMANDS_MAX * KV_COMBINE_REPLY_BYTES)
/* Of a combined batch of reads. */
#define READ_REPLY_BYTES_MAX REPLY_LIMIT_BYTES_MIN
#define READ_NS_MAX UINT64_C(250000000)
#define SPARE_COUNT_MAX 64u
/* Fewer batches than this seldom share an entry or a packet, so waiting gains nothing. */
#define CROWD_SHARE_COUNT UINT64_C(64)
/* How much longer a wave waits for the last one, and for each of its batches that is in flight. */
#define GRACE_NS_MIN UINT64_C(2000000)
#define GRACE_NS_EACH UINT64_C(500000)
/* Counted from the departure of the last wave. */
#define GRACE_END_NS UINT64_C(100000000)

/* One client's calls. It lives on the client's stack. */
struct waiter {
    struct group_commit_write write;
    uint32_t pending_count;
    struct trace_stages *stages; /* may be NULL */
    struct skein_waitq answered;
};

struct share {
    struct waiter *waiter; /* NULL once it has given up */
    struct replica_call *call;
    uint32_t command_count;
};

struct kv_combined {
    struct skein_list link;
    struct kv_server *server;
    struct kv_combiner *combiner;
    struct kv_slots slots;
    bool is_bulk;    /* it runs as a transaction */
    bool is_stamped; /* stamps.h */
    bool yields;     /* it is one of several transactions in its wave */
    uint32_t epoch;  /* of the layout when it was opened */
    enum replica_kind kind;
    enum replica_level level;
    struct kv_limits limits;
    uint64_t deadline_ns;
    uint64_t wave; /* in which it has left */
    struct wire_writer batch;
    struct share *shares;
    size_t share_count, share_capacity;
    struct kv_placements placements; /* of a transaction */
};

static struct kv_combiner *
combiner_of(struct kv_server *server, enum replica_kind kind)
{
    return kind == REPLICA_READ ? &server->read_combiner : &server->combiner;
}

static bool
is_mixed(const struct kv_combined *combined)
{
    return combined->combiner == &combined->server->mixed_combiner;
}

static void
destroy(struct kv_combined *combined)
{
    wire_writer_deinit(&combined->batch);
    mem_free(combined->shares);
    mem_free(combined);
}

/* ---- answering ---- */

static bool
has_overflowed(const struct kv_combined *combined, struct bytes reply)
{
    return combined->kind == REPLICA_READ && reply.data[0] == '-' &&
           kv_reply_has_no_room(reply, &combined->limits);
}

/* Moves the next @count replies to @out_replies. False if one has found no room, or is missing by
 * another node's mistake. */
static bool
take_replies(const struct kv_combined *combined, struct bytes *replies, uint32_t count,
             struct bytes *out_replies)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (bytes == replies->count)
            return false;
        struct bytes own = bytes_borrow(replies->data + bytes, replies->count - bytes);
        own.count = kv_replies_bytes(own, 1);
        if (own.count == 0 || has_overflowed(combined, own))
            return false;
        bytes += own.count;
    }
    *out_replies = bytes_slice(*replies, 0, bytes);
    replies->data += bytes;
    replies->count -= bytes;
    return true;
}

static void
answer(struct kv_combined *combined, int status, struct bytes replies,
       const struct trace_stages *stages)
{
    struct kv_combiner *combiner = combined->combiner;
    sometimes_if(combined->share_count > 1 && status == 0 && is_mixed(combined),
                 "pipeline.mixed_clients_combined");
    sometimes_if(combined->share_count > 1 && status == 0, "pipeline.clients_combined");
    sometimes_if(status < 0 && combined->kind == REPLICA_WRITE, "pipeline.combined_write_failed");
    /* A transaction that has committed may lack only some of its replies (kv_txn_submit_bulk). */
    bool has_replies = status == 0 || (status == -SKEIN_EUNKNOWN && replies.count > 0);
    bool is_discarded = replies.count > 0 && replies.data[0] == KV_DISCARDED;
    /* Each client's call has left the caches while it waited. */
    for (size_t i = 0; i < combined->share_count; i++) {
        __builtin_prefetch(&combined->shares[i].call->status, 1);
        __builtin_prefetch(combined->shares[i].waiter, 1);
    }
    for (size_t i = 0; i < combined->share_count; i++) {
        struct share *share = &combined->shares[i];
        struct waiter *waiter = share->waiter;
        struct bytes own = {0};
        if (status == 0 && is_discarded) /* each client repeats its own commands */
            own = bytes_ref(replies);
        else if (has_replies)
            has_replies = take_replies(combined, &replies, share->command_count, &own);
        if (status == 0 && !has_replies)
            status = -SKEIN_EUNKNOWN;
        if (!waiter) {
            bytes_unref(&own);
            continue;
        }
        share->call->status = status;
        share->call->reply = own;
        if (waiter->stages && stages->total_ns >= waiter->stages->total_ns)
            *waiter->stages = *stages;
        skein_assert(waiter->pending_count > 0);
        if (--waiter->pending_count == 0)
            skein_wake_all(&waiter->answered);
    }
    list_remove(&combined->link);
    if (combiner->spare_count == SPARE_COUNT_MAX) {
        destroy(combined);
        return;
    }
    list_push_back(&combiner->spare, &combined->link);
    combiner->spare_count++;
}

/* It waits for its locks, because giving way would cost each of its commands a commit. But many
 * transactions that queued for the same hot keys would take longer still. */
static int
submit_bulk(const struct kv_combined *combined, struct replica_call *call)
{
    const struct kv_txn_bulk bulk = {call->command.count +
                                         KV_BULK_FETCHED_BYTES * kv_batch_count_of(call->command),
                                     .yields = combined->yields, .is_shared = true};
    /* The batch has the clients' databases, protocols and rights. */
    struct kv_conn *conn = mem_zalloc(sizeof(*conn));
    conn->server = combined->server;
    int status = kv_txn_submit_bulk(conn, call, &bulk, combined->deadline_ns);
    mem_free(conn);
    return status;
}

/* Each batch has a fiber, so that a partition without a leader holds up only its own clients. */
static void
submit_main(void *arg)
{
    struct kv_combined *combined = arg;
    struct kv_server *server = combined->server;
    struct kv_measure measure = {0}; /* a transaction expects watched stages to be in one */
    struct replica_call call = {.kind = combined->kind,
                                .level = combined->level,
                                .command =
                                    bytes_borrow(combined->batch.data, combined->batch.count)};
    trace_watch_stages(&measure.stages);
    int status = combined->is_bulk
                     ? submit_bulk(combined, &call)
                     : kv_submit(server, combined->slots, &call, combined->deadline_ns);
    if (combined->is_stamped)
        status = kv_stamps_take(server, combined->slots, combined->epoch, &call);
    trace_watch_stages(NULL);
    answer(combined, status, call.reply, &measure.stages);
    bytes_unref(&call.reply);
}

/* ---- waves ---- */

static void
release(struct kv_combiner *combiner, uint64_t now_ns)
{
    group_commit_release(&combiner->commit, now_ns, NULL);
    memset(combiner->open_of_part, 0, sizeof(combiner->open_of_part));
    memset(combiner->open_of_placements, 0, sizeof(combiner->open_of_placements));
    bool has_rivals = combiner->placements_count > 1;
    combiner->placements_count = 0;
    for (struct skein_list *link; (link = list_pop_front(&combiner->open));) {
        struct kv_combined *combined = LIST_ENTRY(link, struct kv_combined, link);
        combined->wave = combiner->commit.number;
        combined->yields = has_rivals && combined->kind == REPLICA_WRITE;
        list_push_back(&combiner->sent, link);
        if (skein_spawn(&combiner->fibers, "combined", submit_main, combined, SKEIN_STACK_SMALL) <
            0)
            answer(combined, -SKEIN_EBUSY, (struct bytes){0}, &(struct trace_stages){0});
    }
}

/* Estimates the batches of all waiting clients from those of the next wave. */
static bool
is_crowded(const struct kv_combiner *combiner)
{
    skein_assert(!list_is_empty(&combiner->open));
    const struct kv_server *server =
        LIST_ENTRY(combiner->open.next, struct kv_combined, link)->server;
    uint64_t share_count = 0;
    list_for_each (link, &combiner->open) {
        const struct kv_combined *combined = LIST_ENTRY(link, struct kv_combined, link);
        /* A client's share of a transaction stands for a batch in each of its partitions. */
        share_count += combined->is_bulk ? amount_min(kv_batch_count(&combined->batch),
                                                      combined->share_count * server->layout->count)
                                         : combined->share_count;
    }
    return share_count * server->clients.waiting_count >
           CROWD_SHARE_COUNT * combiner->commit.held_count;
}

/*
 * A wave costs an entry in each partition and packets between most pairs of nodes, however few
 * commands it has. In a large cluster it therefore outlasts the usual wait. If the next one left
 * then, the clients would fall into ever smaller waves, each of which makes the others slower. So
 * the wait is extended for as long as batches are being answered. A slow partition ends that.
 * A transaction shows no progress, but is awaited too, because the next could only meet its locks.
 * @flying_count is the number of batches that were in flight at the last extension.
 */
static bool
extend_wait(struct kv_combiner *combiner, uint64_t *flying_count, uint64_t now_ns)
{
    struct group_commit *commit = &combiner->commit;
    uint64_t count = 0;
    bool has_bulk = false;
    if (commit->unanswered_count == 0 || now_ns >= commit->begun_ns + GRACE_END_NS ||
        !is_crowded(combiner))
        return false;
    list_for_each (link, &combiner->sent) {
        const struct kv_combined *combined = LIST_ENTRY(link, struct kv_combined, link);
        count += combined->wave == commit->number;
        has_bulk |= combined->wave == commit->number && combined->is_bulk;
    }
    if (count >= *flying_count && !has_bulk)
        return false;
    *flying_count = count;
    /* The time that the wave has taken so far shows how fast the nodes are. */
    uint64_t grace_ns =
        amount_max(GRACE_NS_MIN + count * GRACE_NS_EACH, (now_ns - commit->begun_ns) / 2);
    commit->end_ns = amount_min(now_ns + grace_ns, commit->begun_ns + GRACE_END_NS);
    return true;
}

/* A fiber releases the waves, so that the clients that are ready to run can still join. */
static void
release_main(void *arg)
{
    struct kv_combiner *combiner = arg;
    uint64_t flying_count = UINT64_MAX;
    while (!skein_cancelled()) {
        uint64_t due_ns = group_commit_due_ns(&combiner->commit), now_ns = skein_now_ns();
        if (now_ns < due_ns) {
            (void)!skein_wait(&combiner->wake, due_ns);
        } else if (due_ns == 0 || !extend_wait(combiner, &flying_count, now_ns)) {
            /* A full wave stays due whatever the end of its wait is, so it cannot be extended. */
            flying_count = UINT64_MAX;
            release(combiner, now_ns);
        }
    }
}

void
kv_combiner_init(struct kv_combiner *combiner)
{
    group_commit_init(&combiner->commit);
    skein_scope_init(&combiner->fibers);
    skein_waitq_init(&combiner->wake);
    list_init(&combiner->open);
    list_init(&combiner->sent);
    list_init(&combiner->spare);
}

void
kv_combiner_deinit(struct kv_combiner *combiner)
{
    skein_assert(combiner->commit.held_count == 0 && list_is_empty(&combiner->open));
    skein_scope_cancel(&combiner->fibers);
    skein_scope_join(&combiner->fibers);
    skein_assert(list_is_empty(&combiner->sent));
    for (struct skein_list *link; (link = list_pop_front(&combiner->spare));)
        destroy(LIST_ENTRY(link, struct kv_combined, link));
}

/* ---- joining ---- */

/* The layout and the limits may have changed since @combined was opened. */
static bool
fits(const struct kv_combined *combined, const struct kv_call *call, uint32_t command_count)
{
    struct bytes batch = call->call.command;
    size_t factor = combined && combined->is_bulk ? BULK_FACTOR : 1;
    return combined && combined->slots.first == call->slots.first &&
           combined->slots.last == call->slots.last &&
           combined->batch.count + batch.count <= factor * COMBINED_BYTES_MAX &&
           kv_batch_count(&combined->batch) + command_count <= factor * COMBINED_COMMANDS_MAX &&
           combined->level == call->call.level &&
           combined->epoch == combined->server->layout->epoch &&
           combined->limits.key_bytes_max == combined->server->options.limits.key_bytes_max &&
           combined->limits.value_bytes_max == combined->server->options.limits.value_bytes_max;
}

static struct kv_combined *
open_combined(struct kv_server *server, struct kv_combiner *combiner, const struct kv_call *call,
              bool is_bulk, uint64_t deadline_ns)
{
    struct skein_list *spare = list_pop_front(&combiner->spare);
    struct kv_combined *combined =
        spare ? LIST_ENTRY(spare, struct kv_combined, link) : mem_zalloc(sizeof(*combined));
    skein_assert((spare != NULL) == (combiner->spare_count > 0));
    combiner->spare_count -= spare != NULL;
    combined->server = server;
    combined->combiner = combiner;
    combined->slots = call->slots;
    combined->is_bulk = is_bulk;
    combined->kind = call->call.kind;
    combined->level = call->call.level;
    combined->limits = server->options.limits;
    combined->deadline_ns = deadline_ns;
    combined->share_count = 0;
    if (combined->kind == REPLICA_READ) {
        uint64_t until_ns = skein_coarse_now_ns() + READ_NS_MAX;
        combined->deadline_ns = until_ns < deadline_ns ? until_ns : deadline_ns;
        combined->limits.reply_bytes_max = (is_bulk ? BULK_FACTOR : 1) * READ_REPLY_BYTES_MAX;
    }
    kv_batch_begin(&combined->batch, &combined->limits);
    /* The coordinator must refuse long replies before the commit. */
    if (is_mixed(combined))
        kv_shared_put_markers(&combined->batch, (struct kv_shared){.is_strict = true});
    combined->epoch = server->layout->epoch;
    /* A wave leaves at once, so all its batches have their stamps before any is sent. */
    combined->is_stamped =
        combined->kind == REPLICA_READ && !is_bulk && !server->options.reorders_pipelines;
    if (combined->is_stamped)
        (void)kv_stamps_put(server, call->slots, &combined->batch);
    list_push_back(&combiner->open, &combined->link);
    return combined;
}

/* Adds the placement of each partition that @batch uses. Returns false if it cannot tell. */
static bool
add_placements(const struct kv_layout *layout, struct bytes batch, struct kv_placements *placements)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    if (layout->last_placement == 0) {
        kv_placements_add(placements, layout->parts);
        return true;
    }
    bool is_known = kv_batch_open(&reader, batch) == 0;
    while (is_known && kv_batch_next(&reader, &argv, &capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        if (command->special == KV_SPECIAL_SHARED) /* a marker needs no partition */
            continue;
        const struct kv_part *part = kv_layout_find(layout, kv_route(command, argv, argc));
        is_known = part != NULL;
        if (is_known)
            kv_placements_add(placements, part);
    }
    mem_free(argv);
    return is_known;
}

/* Returns the entry of the open transaction that uses exactly @placements. If there is none, it
 * returns an empty entry, which is taken from another transaction if the table is full. */
static struct kv_combined **
find_transaction(struct kv_combiner *combiner, const struct kv_placements *placements)
{
    struct kv_combined **open = NULL;
    uint64_t hash = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(placements->words); i++)
        hash += placements->words[i];
    for (uint32_t i = 0; i < KV_COMBINE_OPEN_COUNT; i++) {
        open = &combiner->open_of_placements[(hash % 251 + i) % KV_COMBINE_OPEN_COUNT];
        if (!*open)
            break;
        if (kv_placements_equal(&(*open)->placements, placements))
            return open;
    }
    *open = NULL;
    combiner->placements_count++;
    return open;
}

/* What a bulk turn brings to a transaction. It is zeroed for the batch of one partition. */
struct bulk_share {
    uint32_t reply_count;
    const struct kv_placements *placements;
};

static void
join(struct kv_server *server, struct kv_combiner *combiner, struct waiter *waiter,
     struct kv_call *call, struct bulk_share bulk, uint64_t deadline_ns)
{
    size_t part =
        (size_t)(kv_layout_owner(server->layout, call->slots.first) - server->layout->parts);
    bool is_bulk = bulk.reply_count > 0;
    struct kv_combined **open = is_bulk ? find_transaction(combiner, bulk.placements)
                                        : &combiner->open_of_part[part % KV_COMBINE_OPEN_COUNT];
    uint32_t command_count = is_bulk ? bulk.reply_count : kv_batch_count_of(call->call.command);
    if (!fits(*open, call, command_count))
        *open = open_combined(server, combiner, call, is_bulk, deadline_ns);
    struct kv_combined *combined = *open;
    if (is_bulk)
        combined->placements = *bulk.placements;
    kv_batch_append(&combined->batch, call->call.command);
    mem_grow(&combined->shares, &combined->share_capacity, combined->share_count,
             sizeof(*combined->shares));
    combined->shares[combined->share_count++] = (struct share){waiter, &call->call, command_count};
    /* This stands if the client is cancelled. Its commands may then be applied or not. */
    call->call.status = -SKEIN_ECANCELED;
}

/* Its commands cannot be taken out again, and must not wait for a wave that may never come. */
static void
give_up(struct kv_combiner *combiner, const struct waiter *waiter)
{
    if (group_commit_holds(&waiter->write))
        release(combiner, skein_now_ns());
    list_for_each (link, &combiner->sent) {
        struct kv_combined *combined = LIST_ENTRY(link, struct kv_combined, link);
        for (size_t i = 0; i < combined->share_count; i++)
            if (combined->shares[i].waiter == waiter)
                combined->shares[i].waiter = NULL;
    }
}

/* Returns 0 if the calls are not to be combined. */
static size_t
measure(const struct kv_server *server, const struct kv_call *calls, uint32_t count)
{
    const struct kv_limits *limits = &server->options.limits;
    size_t bytes = 0;
    /* A replica takes a command of the size of the largest value. */
    if (calls->call.level == REPLICA_STALE || limits->value_bytes_max < COMBINED_BYTES_MAX ||
        limits->reply_bytes_max < REPLY_LIMIT_BYTES_MIN)
        return 0;
    for (uint32_t i = 0; i < count; i++) {
        struct bytes batch = calls[i].call.command;
        skein_assert(calls[i].call.kind == calls->call.kind && calls[i].call.session == 0);
        if (batch.count > SHARE_BYTES_MAX || kv_batch_count_of(batch) > COMBINED_COMMANDS_MAX)
            return 0;
        bytes += batch.count;
    }
    return bytes;
}

/* The failure of a read may be another client's fault. All replies are then dropped. */
static bool
keep_reads(struct kv_call *calls, uint32_t count)
{
    bool has_failed = false;
    for (uint32_t i = 0; i < count; i++)
        has_failed |= calls[i].call.status < 0 && calls[i].call.status != -SKEIN_ECANCELED;
    if (!has_failed)
        return true;
    sometimes("pipeline.combined_read_repeated");
    for (uint32_t i = 0; i < count; i++)
        bytes_unref(&calls[i].call.reply);
    return false;
}

static bool
combine(struct kv_server *server, struct kv_combiner *combiner, struct kv_call *calls,
        uint32_t count, struct bulk_share bulk, uint64_t deadline_ns)
{
    size_t bytes = measure(server, calls, count);
    if (bytes && !combiner->is_running)
        combiner->is_running = skein_spawn(&combiner->fibers, "combiner", release_main, combiner,
                                           SKEIN_STACK_SMALL) == 0;
    if (!bytes || !combiner->is_running)
        return false;
    struct waiter waiter = {.pending_count = count, .stages = trace_watched_stages()};
    skein_waitq_init(&waiter.answered);
    for (uint32_t i = 0; i < count; i++)
        join(server, combiner, &waiter, &calls[i], bulk, deadline_ns);
    if (group_commit_hold(&combiner->commit, &waiter.write, bytes))
        skein_wake_all(&combiner->wake);
    /* Each combined batch ends by the deadline of its first client. */
    while (waiter.pending_count > 0 && skein_wait(&waiter.answered, SKEIN_NEVER) == 0)
        continue;
    if (waiter.pending_count > 0)
        give_up(combiner, &waiter);
    if (group_commit_end(&combiner->commit, &waiter.write))
        skein_wake_all(&combiner->wake);
    return calls->call.kind == REPLICA_WRITE || keep_reads(calls, count);
}

bool
kv_combine_all(struct kv_server *server, struct kv_call *calls, uint32_t count,
               uint64_t deadline_ns)
{
    return combine(server, combiner_of(server, calls->call.kind), calls, count,
                   (struct bulk_share){0}, deadline_ns);
}

static bool
has_applied_nothing(const struct replica_call *call)
{
    if (call->status == 0)
        return call->reply.count > 0 && call->reply.data[0] == KV_DISCARDED;
    return call->status != -SKEIN_EUNKNOWN && call->status != -SKEIN_ECANCELED;
}

bool
kv_combine_bulk(struct kv_server *server, struct kv_combiner *combiner, struct kv_call *call,
                uint32_t reply_count, uint64_t deadline_ns)
{
    const struct kv_limits *limits = &server->options.limits;
    skein_assert(reply_count > 0);
    skein_assert((combiner == &server->read_combiner) == (call->call.kind == REPLICA_READ));
    if (limits->value_bytes_max < BULK_FACTOR * COMBINED_BYTES_MAX ||
        limits->reply_bytes_max < (uint64_t)BULK_FACTOR * REPLY_LIMIT_BYTES_MIN)
        return false;
    struct kv_placements placements = {0};
    const struct bulk_share bulk = {reply_count, &placements};
    call->slots = KV_SLOTS_ALL;
    if (!add_placements(server->layout, call->call.command, &placements) ||
        !combine(server, combiner, call, 1, bulk, deadline_ns))
        return false;
    if (!has_applied_nothing(&call->call))
        return true;
    sometimes("pipeline.shared_transaction_failed");
    bytes_unref(&call->call.reply);
    return false;
}
