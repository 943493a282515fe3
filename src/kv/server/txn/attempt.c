/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/txn/attempt.h"

#include <errno.h>

#include "base/mem.h"
#include "cluster/partition/node.h"
#include "cluster/partition/router.h"
#include "kv/command/edition.h"
#include "kv/machine/scripting.h"
#include "kv/server/submit.h"
#include "resp/resp_reply.h"
#include "skein/shard.h"

#define STACK_ARG_COUNT 4u

/* ---- shares ---- */

struct kv_share *
kv_attempt_share(struct kv_attempt *attempt, const struct kv_part *part)
{
    skein_assert((size_t)(part - attempt->layout->parts) < attempt->layout->count);
    struct kv_share **share = &attempt->shares[part - attempt->layout->parts];
    if (!*share) {
        attempt->used[attempt->used_count++] = *share = mem_zalloc(sizeof(**share));
        (*share)->part = part;
        (*share)->txn = txn_part(attempt->txn, part->id, part->generation);
    }
    return *share;
}

struct kv_share *
kv_attempt_share_of(struct kv_attempt *attempt, struct kv_arg key)
{
    return kv_attempt_share(attempt, kv_layout_owner(attempt->layout, kv_slot(key)));
}

struct wire_writer *
kv_attempt_begin(const struct kv_attempt *attempt, struct wire_writer *batch)
{
    if (batch->count == 0) {
        kv_batch_begin(batch, &attempt->limits);
        kv_batch_require(batch, KV_EDITION_TXN);
    }
    return batch;
}

void
kv_attempt_add(const struct kv_attempt *attempt, struct wire_writer *batch, uint8_t db,
               uint8_t name, uint8_t op, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_arg on_stack[2 + STACK_ARG_COUNT];
    struct kv_arg *own =
        argc <= STACK_ARG_COUNT ? on_stack : mem_alloc((2 + (size_t)argc) * sizeof(*own));
    own[0] = (struct kv_arg){&name, 1};
    own[1] = (struct kv_arg){&op, 1};
    if (argc > 0)
        memcpy(own + 2, argv, argc * sizeof(*own));
    kv_batch_add_in(kv_attempt_begin(attempt, batch), &(struct kv_context){db}, own, 2 + argc);
    if (own != on_stack)
        mem_free(own);
}

struct wire_writer *
kv_attempt_writes(const struct kv_attempt *attempt, struct kv_share *share)
{
    static const uint8_t name = KV_INTERNAL_ORIGIN;
    if (share->writes.count == 0 && attempt->origin.count > 0)
        kv_batch_add(kv_attempt_begin(attempt, &share->writes),
                     (const struct kv_arg[]){{&name, 1}, attempt->origin}, 2);
    return kv_attempt_begin(attempt, &share->writes);
}

void
kv_attempt_lock_whole(struct kv_attempt *attempt, struct kv_share *share)
{
    skein_assert(!share->is_marked || share->writes.count > 0); /* the mark is one of the writes */
    txn_want(share->txn, TXN_ALL, true);
    if (!share->is_marked)
        kv_attempt_add(attempt, kv_attempt_writes(attempt, share), 0, KV_INTERNAL_INSTALL,
                       KV_INSTALL_MARK, NULL, 0);
    share->is_marked = true;
}

struct wanting {
    struct kv_attempt *attempt;
    struct kv_share *share;
};

static uint64_t
want(void *owner, uint64_t hash, bool is_exclusive)
{
    const struct wanting *wanting = owner;
    if (hash == TXN_ALL && is_exclusive)
        kv_attempt_lock_whole(wanting->attempt, wanting->share);
    else
        txn_want(wanting->share->txn, hash, is_exclusive);
    return 0;
}

void
kv_attempt_want(struct kv_attempt *attempt, struct kv_share *share,
                const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    (void)kv_command_each_lock(command, argv, argc, want, &(struct wanting){attempt, share});
}

bool
kv_attempt_takes(struct kv_attempt *attempt, const struct kv_arg *argv, uint32_t argc)
{
    uint8_t name = argv[0].count == 1 ? argv[0].data[0] : UINT8_MAX;
    if (name == KV_INTERNAL_ORIGIN)
        attempt->origin = argv[1];
    if (name != KV_INTERNAL_GUARD || attempt->guard_mode)
        return name == KV_INTERNAL_GUARD || name == KV_INTERNAL_ORIGIN;
    attempt->guard_mode = argv[1].data[0];
    for (uint32_t i = 2; i + 1 < argc; i += 2) {
        struct kv_share *share = kv_attempt_share_of(attempt, argv[i]);
        txn_want(share->txn, txn_key_hash(argv[i].data, argv[i].count), false);
        kv_attempt_add(attempt, &share->guard, 0, KV_INTERNAL_GUARD, KV_GUARD_LOOK, &argv[i], 2);
    }
    return true;
}

/* ---- reading ---- */

static void
ask(struct kv_attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->used_count; i++)
        if (attempt->used[i]->query.count > 0)
            txn_ask(attempt->used[i]->txn, txn_view(&attempt->used[i]->query));
}

static void
take_answers(struct kv_attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_share *share = attempt->used[i];
        share->replies = share->query.count ? txn_take_reply(share->txn) : (struct bytes){0};
        attempt->read_count += share->query.count > 0;
        share->query.count = 0;
    }
}

/* Whether the check will most likely come anyway, and so can confirm the leaders too. */
static bool
may_skip_confirmation(const struct kv_attempt *attempt)
{
    return !attempt->txn->locks_first && attempt->txn->level == REPLICA_LINEARIZABLE &&
           (attempt->writes || attempt->used_count > 1) &&
           kv_server_edition(attempt->conn->server) >= KV_EDITION_TXN;
}

int
kv_attempt_read(struct kv_attempt *attempt)
{
    ask(attempt);
    uint64_t begun_ns = skein_now_ns();
    attempt->txn->skips_confirmation = may_skip_confirmation(attempt);
    attempt->is_unconfirmed |= attempt->txn->skips_confirmation;
    int rc = txn_read(attempt->txn);
    attempt->txn->skips_confirmation = false;
    attempt->read_ns += skein_now_ns() - begun_ns;
    if (rc == 0)
        take_answers(attempt);
    return rc;
}

struct bytes
kv_attempt_next_reply(struct kv_share *share)
{
    struct kv_reply_scan scan = {.resp3 = true};
    struct bytes rest = share->replies;
    if (rest.count == 0 || kv_reply_scan(&scan, rest.data, rest.count, rest.count) != 1)
        return (struct bytes){0};
    share->replies = bytes_borrow(rest.data + scan.position, rest.count - scan.position);
    return bytes_borrow(rest.data, scan.position);
}

/* An older leader replies that it cannot read the batch. */
static int
take_shared(struct kv_attempt *attempt, struct kv_share *share, struct wire_writer *out_stamps,
            struct wire_reader *out_rest)
{
    struct bytes reply = kv_attempt_next_reply(share);
    const uint8_t *end = reply.count ? memchr(reply.data, '\n', reply.count) : NULL;
    if (!end || reply.data[0] != '$' || end + 3 > reply.data + reply.count)
        return reply.count > 1 && reply.data[1] == 'T' ? -EFBIG : -SKEIN_EFORMAT;
    *out_rest = wire_reader_of(end + 1, (size_t)(reply.data + reply.count - end) - 3);
    attempt->extends |= !wire_get_u8(out_rest);
    uint64_t mark = wire_get_u64(out_rest), term = wire_get_u64(out_rest);
    size_t stamp_bytes = (size_t)wire_get_u32(out_rest) * 8;
    const uint8_t *stamps = wire_get_raw(out_rest, stamp_bytes);
    if (out_rest->failed)
        return -SKEIN_EPROTO;
    /* After a change of term, the first answer may have come from a deposed leader. */
    if (share->has_mark &&
        (mark != share->mark || (attempt->is_unconfirmed && term != share->term)))
        return -SKEIN_EAGAIN;
    share->term = term;
    share->has_mark = true;
    share->mark = mark;
    txn_append(out_stamps, bytes_borrow(stamps, stamp_bytes));
    return 0;
}

int
kv_attempt_take_shared(struct kv_attempt *attempt, struct kv_share *share,
                       struct wire_reader *out_rest)
{
    return take_shared(attempt, share, &share->stamps, out_rest);
}

/* ---- finishing ---- */

/* Under locks it does not matter whether an absent key has come and gone. */
static bool
are_stamps_equal(const struct wire_writer *old, const struct wire_writer *now, bool is_locked)
{
    if (old->count != now->count)
        return false;
    for (size_t at = 0; at < old->count; at += 8) {
        uint64_t a = wire_load(old->data + at, 8), b = wire_load(now->data + at, 8);
        if (a != b && !(is_locked && a & b & 1))
            return false;
    }
    return true;
}

static int
judge_share(struct kv_attempt *attempt, struct kv_share *share, bool checks, bool is_locked)
{
    struct wire_writer stamps = {0};
    struct wire_reader rest = {0};
    int rc = 0;
    for (uint32_t left = kv_batch_count(&share->guard); left > 0; left--) {
        struct bytes answer = kv_attempt_next_reply(share);
        if (answer.count < 2 || answer.data[0] != ':')
            return -SKEIN_EFORMAT;
        attempt->is_guard_broken |= answer.data[1] != '1';
    }
    for (uint32_t left = checks ? kv_batch_count(&share->checks) : 0; left > 0 && rc == 0; left--)
        rc = take_shared(attempt, share, &stamps, &rest);
    if (rc == 0 && checks && !are_stamps_equal(&share->stamps, &stamps, is_locked))
        rc = -SKEIN_EAGAIN;
    wire_writer_deinit(&stamps);
    return rc;
}

/* What was read under locks needs no check, and nor does a single confirmed read. */
static int
check(struct kv_attempt *attempt, bool commits)
{
    bool checks = !attempt->txn->locks_first && (commits || attempt->read_count > 1 ||
                                                 attempt->guard_mode || attempt->is_unconfirmed);
    skein_assert(checks || !attempt->is_unconfirmed);
    skein_assert(!attempt->txn->skips_confirmation); /* this round confirms the leaders */
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_share *share = attempt->used[i];
        /* Stamps come with a mark, and a mark comes with a read. */
        skein_assert(share->has_mark ? attempt->read_count > 0 : share->stamps.count == 0);
        if (share->guard.count > 0)
            kv_batch_append(kv_attempt_begin(attempt, &share->query), txn_view(&share->guard));
        if (attempt->is_unconfirmed && share->has_mark && share->checks.count == 0) /* the time */
            kv_attempt_add(attempt, &share->checks, 0, KV_INTERNAL_SHARE, KV_SHARE_STAMPS, NULL, 0);
        if (checks && share->checks.count > 0)
            kv_batch_append(kv_attempt_begin(attempt, &share->query), txn_view(&share->checks));
        if (commits && (share->writes.count > 0 || attempt->extends))
            txn_write(share->txn, txn_view(kv_attempt_writes(attempt, share)));
    }
    ask(attempt);
    int rc = commits ? txn_prepare(attempt->txn) : txn_read(attempt->txn);
    if (rc < 0)
        return rc;
    take_answers(attempt);
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        int own = judge_share(attempt, attempt->used[i], checks, commits);
        rc = rc < 0 ? rc : own;
    }
    return kv_attempt_is_stopped(attempt) ? 0 : rc;
}

int
kv_attempt_finish(struct kv_attempt *attempt)
{
    bool commits = attempt->call->session || (attempt->extends && attempt->txn->locks_first);
    for (uint32_t i = 0; i < attempt->used_count; i++)
        commits |= attempt->used[i]->writes.count > 0;
    int rc = check(attempt, commits);
    if (rc < 0 || kv_attempt_is_stopped(attempt))
        return rc;
    rc = commits ? txn_commit(attempt->txn) : txn_release(attempt->txn);
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_share *share = attempt->used[i];
        bool has_replies = rc == 0 && commits && share->txn->has_replies;
        share->replies = has_replies ? txn_take_reply(share->txn) : (struct bytes){0};
    }
    return rc;
}

/* ---- a batch ---- */

static void
close_shares(struct kv_attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_share *share = attempt->used[i];
        wire_writer_deinit(&share->query);
        wire_writer_deinit(&share->writes);
        wire_writer_deinit(&share->events);
        wire_writer_deinit(&share->guard);
        wire_writer_deinit(&share->checks);
        wire_writer_deinit(&share->stamps);
        mem_free(share);
    }
    mem_free(attempt->shares);
    kv_layout_unref(attempt->layout);
}

static int
run_attempt(struct txn *txn, void *arg)
{
    struct kv_attempt *attempt = arg;
    attempt->layout = kv_layout_ref(attempt->conn->server->layout);
    attempt->shares = mem_zalloc(2 * (size_t)attempt->layout->count * sizeof(struct kv_share *));
    attempt->used = attempt->shares + attempt->layout->count;
    attempt->used_count = attempt->read_count = 0;
    attempt->guard_mode = 0;
    attempt->is_guard_broken = attempt->awaits_pruning = attempt->is_unconfirmed = false;
    attempt->reply.count = 0;
    int rc =
        kv_attempt_is_divisible(attempt) ? kv_attempt_divide(attempt) : kv_attempt_execute(attempt);
    if (rc == -SKEIN_EEXIST) {
        attempt->reply.count = 0;
        wire_put_raw(&attempt->reply, txn->repeated.data, txn->repeated.count);
        rc = 0;
    }
    close_shares(attempt);
    return rc;
}

static struct bytes
reply_of(const struct kv_attempt *attempt)
{
    struct wire_writer out = {0};
    if (!attempt->guard_mode)
        return bytes_copy(attempt->reply.data, attempt->reply.count);
    kv_reply_integer(&out, !attempt->is_guard_broken);
    if (!kv_attempt_is_stopped(attempt))
        wire_put_raw(&out, attempt->reply.data, attempt->reply.count);
    struct bytes reply = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
    return reply;
}

int
kv_txn_submit(struct kv_conn *conn, struct replica_call *call, uint64_t deadline_ns)
{
    struct kv_server *server = conn->server;
    struct txn txn = {.coordinator = &server->txn.coordinator,
                      .deadline_ns = deadline_ns,
                      .level = call->level == REPLICA_STALE ? REPLICA_FOLLOWER : call->level};
    struct kv_attempt attempt = {conn, &txn, call, server->options.limits,
                                 .writes = call->kind == REPLICA_WRITE};
    skein_assert(!call->reply.buf && call->reply.count == 0);
    if (!kv_server_transacts(server))
        return call->status = -SKEIN_EMOVED;
    int rc = txn_run(&txn, run_attempt, &attempt);
    kv_measure_note_transaction(
        (struct kv_slow_transaction){attempt.used_count, txn.conflict_count});
    if (rc == 0)
        call->reply = reply_of(&attempt);
    else if (rc == -SKEIN_ENOLEADER && attempt.awaits_pruning)
        rc = -EINPROGRESS;
    else if (rc == -SKEIN_ETIMEDOUT)
        rc = -ETIME;
    else if (rc == -SKEIN_EFORMAT || rc == -SKEIN_ETOOBIG)
        rc = rc == -SKEIN_EFORMAT ? -SKEIN_EMOVED : -EFBIG;
    wire_writer_deinit(&attempt.reply);
    wire_writer_deinit(&attempt.stopped);
    return call->status = rc;
}

/* ---- the server's coordinator ---- */

static struct kv_server *
server_of(struct txn_coordinator *coordinator)
{
    return BASE_CONTAINER_OF(coordinator, struct kv_server, txn.coordinator);
}

/* Without a map, a partition's id is its place in the layout. */
static void
call_all(struct txn_coordinator *coordinator, struct txn_call *calls, uint32_t count,
         uint64_t deadline_ns)
{
    struct kv_server *server = server_of(coordinator);
    if (server->layout->epoch) {
        partition_call_each(server->partitions, calls, count, deadline_ns);
        return;
    }
    struct kv_call *own = mem_alloc(count * sizeof(*own));
    for (uint32_t i = 0; i < count; i++)
        own[i] = (struct kv_call){server->layout->parts[calls[i].partition].slots, calls[i].call};
    kv_submit_all(server, own, count, deadline_ns);
    for (uint32_t i = 0; i < count; i++)
        calls[i].call = own[i].call;
    mem_free(own);
}

static int
await_map(struct txn_coordinator *coordinator, uint64_t deadline_ns)
{
    struct kv_server *server = server_of(coordinator);
    return server->partitions
               ? partition_await_map(server->partitions, server->layout->epoch, deadline_ns)
               : -SKEIN_ENOLEADER;
}

void
kv_txn_init(struct kv_server *server)
{
    server->txn.coordinator = (struct txn_coordinator){call_all, await_map};
}

void
kv_txn_deinit(struct kv_server *server)
{
    skein_assert(server->txn.paused_count == 0);
    while (server->txn.spare_count > 0) {
        kv_scripting_deinit(server->txn.spares[--server->txn.spare_count]);
        mem_free(server->txn.spares[server->txn.spare_count]);
    }
    mem_free(server->txn.scratch);
    txn_coordinator_deinit(&server->txn.coordinator);
}
