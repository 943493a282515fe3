/* SPDX-License-Identifier: Apache-2.0 */
/* The locks, queries and commands that a transaction collects for each participant. */
#include "replica/txn/parts.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "replica/locks/locks.h"

#define SORT_SHIFT 57u
#define SORT_BUCKET_COUNT (1u << (64 - SORT_SHIFT))
/* Keys that are chosen to share a bucket take quadratic time, so longer lists go to qsort. */
#define SORT_LOCKS_MAX 512u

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

void
txn_add_once(struct txn_part *part, const struct txn_once *once)
{
    txn_put_once(&part->once_list, once);
    txn_want(part, txn_once_hash(once->session, once->sequence), true);
}

void
txn_ask_once(struct txn_part *part, const struct txn_once *once)
{
    txn_put_once(&part->once_queries, once);
    txn_want(part, txn_once_hash(once->session, once->sequence), true);
}

void
txn_add_receipt(struct txn_part *part, const struct txn_receipt *receipt)
{
    txn_put_receipt(&part->receipts, receipt);
}

bool
txn_has_reply(const struct txn_part *part)
{
    return part->reply.list.count > 0 || (!part->replies.failed && wire_left(&part->replies) > 0);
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

/* Hashes are spread evenly, so dealing them out by their top bits nearly sorts them. */
static void
sort_locks(struct txn_lock *locks, size_t count)
{
    uint16_t ends[SORT_BUCKET_COUNT + 1] = {0};
    if (count < SORT_BUCKET_COUNT / 16 || count > SORT_LOCKS_MAX) {
        qsort(locks, count, sizeof(*locks), compare_locks);
        return;
    }
    struct txn_lock *dealt = mem_alloc(count * sizeof(*dealt));
    for (size_t i = 0; i < count; i++)
        ends[(locks[i].hash >> SORT_SHIFT) + 1]++;
    for (size_t i = 1; i < SORT_BUCKET_COUNT; i++)
        ends[i] += ends[i - 1];
    for (size_t i = 0; i < count; i++)
        dealt[ends[locks[i].hash >> SORT_SHIFT]++] = locks[i];
    for (size_t i = 0; i < count; i++) {
        size_t at = i;
        for (; at > 0 && locks[at - 1].hash > dealt[i].hash; at--)
            locks[at] = locks[at - 1];
        locks[at] = dealt[i];
    }
    mem_free(dealt);
}

void
txn_sort_wanted(struct txn_part *part)
{
    size_t count = part->held_count;
    if (part->lock_count == count)
        return;
    sort_locks(part->locks + count, part->lock_count - count);
    for (size_t i = count; i < part->lock_count; i++) {
        if (count > part->held_count && part->locks[count - 1].hash == part->locks[i].hash)
            part->locks[count - 1].is_exclusive |= part->locks[i].is_exclusive;
        else
            part->locks[count++] = part->locks[i];
    }
    part->lock_count = count;
}

/* The held locks stay sorted for txn_holds. */
void
txn_note_granted(struct txn_part *part)
{
    part->holds_exclusive = txn_wants_exclusive(part);
    if (part->held_count > 0 && part->held_count < part->lock_count) {
        part->held_count = 0;
        txn_sort_wanted(part);
    }
    part->held_count = part->lock_count;
}

bool
txn_holds(const struct txn_part *part, uint64_t hash, bool is_exclusive)
{
    if (part->held_count == 0)
        return false;
    if (part->locks[0].hash == TXN_ALL && (part->locks[0].is_exclusive || !is_exclusive))
        return true;
    const struct txn_lock *held = bsearch(&(struct txn_lock){hash}, part->locks, part->held_count,
                                          sizeof(*held), compare_locks);
    return held && (held->is_exclusive || !is_exclusive);
}

bool
txn_wants_exclusive(const struct txn_part *part)
{
    for (size_t i = part->held_count; i < part->lock_count; i++)
        if (part->locks[i].is_exclusive)
            return true;
    return part->holds_exclusive;
}

void
txn_free_parts(struct txn *txn)
{
    for_each_part (part, txn) {
        mem_free(part->locks);
        mem_free(part);
    }
    mem_free(txn->parts);
    txn->parts = NULL;
    txn->part_count = txn->part_capacity = 0;
}
