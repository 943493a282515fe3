/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Transactions on large collections (docs/design/partitions.md). An attempt is *large* once
 * it has moved much data and has taken a noticeable time. Its time limit is then replaced:
 *
 * 1. Each round that brings data starts --command-timeout-ms anew. A large transaction thus blames
 *    a partition only if that has not answered for so long.
 * 2. It works under locks for only a part of that time, so the commands that wait for its keys get
 *    their turn before their own deadlines.
 * 3. It ends nevertheless, because the bytes of an attempt and the large attempts are limited.
 *
 * Large writes go to their partition in pieces, each of which is such a round. The participant
 * keeps them until the commit, and recovery drops them if the coordinator crashes before its final
 * LOCK.
 */
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "kv/server/txn/attempt.h"
#include "skein/shard.h"

#define LARGE_FETCHED_BYTES ((uint64_t)1 << 20)
#define SHARED_FETCHED_BYTES_MAX ((uint64_t)8 << 20)
/* A slow attempt counts as large if it needs more than this many round trips per request to fetch
 * the pages of collections. */
#define LARGE_PAGE_ROUNDS 8u
/* The limit on large attempts of one request. Three are needed: the first runs without locks, the
 * second locks the named keys, and the third also locks the keys that were discovered. */
#define LARGE_ATTEMPTS_MAX 3u
#define PIECE_BYTES_MAX ((size_t)4 << 20)
#define COMMITTED_BYTES_PER_MS 4096u

static uint64_t
timeout_ns_of(const struct kv_attempt *attempt)
{
    return attempt->conn->server->options.command_timeout_ns;
}

/* A command that waits for a lock gives up after 7/8 of the timeout. Stopping at 3/4 leaves time
 * for the commit. */
static bool
would_starve_others(const struct kv_attempt *attempt, uint64_t locked_ns)
{
    return locked_ns > timeout_ns_of(attempt) / 4 * 3;
}

int
kv_attempt_begin_work(struct kv_attempt *attempt)
{
    struct kv_work *work = &attempt->work;
    if (work->large_count >= LARGE_ATTEMPTS_MAX && skein_now_ns() >= work->usual_deadline_ns)
        return KV_TXN_TOO_BUSY; /* invariant 3 */
    /* The previous attempt shows how long this attempt would hold its locks. */
    if (work->is_large && attempt->txn->locks_first && would_starve_others(attempt, work->took_ns))
        return KV_TXN_TOO_BUSY;
    *work = (struct kv_work){.large_count = work->large_count,
                             .usual_deadline_ns = work->usual_deadline_ns};
    return 0;
}

/* Flags the attempt as large. If it includes forwarded requests, it restarts, because a large
 * request must not use up the time of other requests. */
static int
become_large(struct kv_attempt *attempt)
{
    attempt->work.is_large = true;
    if (attempt->work.large_count++ == 0)
        attempt->work.usual_deadline_ns = attempt->txn->deadline_ns;
    attempt->request->was_large = true;
    /* A large request joins no group. Joining would waste its work so far, and a group locks only
     * contended keys. */
    if (!attempt->is_group)
        attempt->request->may_group = false;
    return kv_attempt_return_served(attempt);
}

int
kv_attempt_check_work(struct kv_attempt *attempt, uint64_t fetched_bytes)
{
    struct kv_work *work = &attempt->work;
    bool is_much = fetched_bytes > LARGE_FETCHED_BYTES ||
                   work->page_round_count > LARGE_PAGE_ROUNDS * attempt->request_count;
    /* A bulk transaction of pipelined commands never becomes large, and so gets no more time. If it
     * fetches too much, it fails, and its commands can be repeated separately. */
    const struct kv_txn_bulk *bulk = attempt->request->bulk;
    if (bulk && fetched_bytes > bulk->fetched_bytes_max)
        return KV_TXN_TOO_LARGE;
    if (attempt->is_shared || bulk)
        return fetched_bytes > SHARED_FETCHED_BYTES_MAX ? KV_TXN_TOO_LARGE : 0;
    if (work->begun_ns == 0 || !is_much)
        return 0;
    work->took_ns = skein_now_ns() - work->begun_ns;
    if (!work->is_large && work->took_ns > timeout_ns_of(attempt) / 20) {
        int rc = become_large(attempt);
        if (rc < 0)
            return rc;
    }
    if (attempt->txn->phase == TXN_PHASE_LOCKING && would_starve_others(attempt, work->took_ns))
        return KV_TXN_TOO_BUSY; /* invariant 2 */
    return 0;
}

int
kv_attempt_check_forecast(const struct kv_attempt *attempt, uint64_t sampled_ns,
                          uint64_t expected_ns)
{
    bool is_sure = sampled_ns > timeout_ns_of(attempt) / 20;
    if (is_sure && attempt->txn->phase == TXN_PHASE_LOCKING &&
        would_starve_others(attempt, expected_ns))
        return KV_TXN_TOO_BUSY; /* invariant 2 */
    return 0;
}

void
kv_attempt_extend(struct kv_attempt *attempt)
{
    if (attempt->work.is_large)
        txn_extend(attempt->txn, timeout_ns_of(attempt)); /* invariant 1 */
}

/* ---- writing ---- */

/* A partition applies all pieces in one log entry, so together they have the limit of one
 * command. */
int
kv_attempt_limit_writes(const struct kv_attempt *attempt, const struct kv_sub_batch *sub)
{
    uint64_t bytes_max = attempt->conn->server->options.command_bytes_max;
    return bytes_max && sub->writes.count > bytes_max ? KV_TXN_TOO_LARGE : 0;
}

size_t
kv_attempt_piece_bytes(const struct kv_attempt *attempt, size_t total_bytes)
{
    /* A piece gets half the limit, because a LOCK also carries locks and checks. */
    uint64_t bytes = attempt->conn->server->options.command_bytes_max / 2;
    if (bytes == 0 || bytes > PIECE_BYTES_MAX)
        bytes = PIECE_BYTES_MAX;
    if (total_bytes / 2 < bytes && buggify("txn.writes_in_pieces"))
        return total_bytes / 2;
    return bytes;
}

/* Sends all pieces but the last, which becomes the sub-batch's writes. */
static int
store_pieces(struct kv_attempt *attempt, struct kv_sub_batch *sub, size_t piece_bytes)
{
    struct wire_writer whole = sub->writes;
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0, bytes = 0;
    uint32_t argc;
    int rc = kv_batch_open(&reader, txn_view(&whole));
    skein_assert(rc == 0); /* this node has built the batch */
    sub->writes = (struct wire_writer){0};
    while (rc == 0 && reader.left > 0) {
        size_t left_bytes = wire_left(&reader.in);
        rc = kv_batch_next(&reader, &argv, &capacity, &argc);
        skein_assert(rc == 0);
        size_t command_bytes = left_bytes - wire_left(&reader.in);
        if (bytes > 0 && bytes + command_bytes > piece_bytes) {
            kv_attempt_extend(attempt);
            rc = txn_store(attempt->txn, sub->txn, txn_view(&sub->writes));
            sub->writes.count = bytes = 0;
        }
        if (rc < 0 || (rc = kv_attempt_spend(attempt, command_bytes)) < 0)
            break;
        kv_batch_add_in(kv_attempt_writes(attempt, sub), &reader.context, argv, argc);
        kv_batch_require(&sub->writes, reader.edition);
        bytes += command_bytes;
    }
    mem_free(argv);
    wire_writer_deinit(&whole);
    return rc;
}

int
kv_attempt_store_writes(struct kv_attempt *attempt)
{
    uint64_t written_bytes = 0;
    int rc = 0;
    /* A divided batch is never sent in pieces, because it needs all of a partition's replies from
     * one sub-batch. */
    if (attempt->work.begun_ns == 0)
        return 0;
    for (uint32_t i = 0; i < attempt->used_count; i++)
        written_bytes += attempt->used[i]->writes.count;
    if (written_bytes > PIECE_BYTES_MAX && !attempt->work.is_large && !attempt->is_shared)
        rc = become_large(attempt);
    for (uint32_t i = 0; i < attempt->used_count && rc == 0; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        if (sub->writes.count == 0)
            continue;
        size_t piece_bytes = kv_attempt_piece_bytes(attempt, sub->writes.count);
        if (sub->writes.count > piece_bytes)
            rc = store_pieces(attempt, sub, piece_bytes);
    }
    if (attempt->work.is_large)
        txn_extend(attempt->txn,
                   timeout_ns_of(attempt) + written_bytes / COMMITTED_BYTES_PER_MS * MS_NS);
    return rc;
}
