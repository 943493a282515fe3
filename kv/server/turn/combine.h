/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMBINE_H
#define KV_COMBINE_H

#include "core/group_commit.h"
#include "skein/fiber.h"

/*
 * Combining. A pipeline over many partitions falls into batches of one or two commands, and a
 * batch costs every replica as much as several commands do. So such batches of different clients
 * are joined, into one for each partition and wave (core/group_commit.h). A combined batch is one
 * that a single client could have sent, so the log and the other nodes see nothing new.
 *
 * Pipelines of writes that keep their order are joined whole, into transactions. Batches of reads
 * then carry stamps (stamps.h). Reads have a combiner of their own. Pipelines that mix writes and
 * reads have a third, because the coordinator must run their commands, which costs writes more.
 *
 * Invariants:
 * 1. Pipelines share a transaction only if their partitions have the same placements
 *    (kv/group/placements.h).
 * 2. No client gets the refusal of a shared transaction or of shared reads, because another client
 *    may be the cause. Each runs its own commands instead.
 * 3. A combiner remembers no failure. The connection that has caused one stays away for a while
 *    (kv/partition/turn_submit.c).
 */

#define KV_COMBINE_OPEN_COUNT 256u
/* Shared reads may fail if their replies are longer than this on average. */
#define KV_COMBINE_REPLY_BYTES 1024u

struct kv_call;
struct kv_server;

struct kv_combiner {
    struct group_commit commit;
    struct skein_scope fibers;
    struct skein_waitq wake;
    bool is_running;
    struct skein_list open, sent, spare; /* of struct kv_combined */
    uint32_t spare_count;
    struct kv_combined *open_of_part[KV_COMBINE_OPEN_COUNT];
    /* The open transactions as a hash table, and how many sets of placements they have. */
    struct kv_combined *open_of_placements[KV_COMBINE_OPEN_COUNT];
    uint32_t placements_count;
};

void kv_combiner_init(struct kv_combiner *combiner);
/* kv_combiner_deinit - after all clients have ended. Suspends while a batch is in flight. */
void kv_combiner_deinit(struct kv_combiner *combiner);

/*
 * kv_combine_all - as kv_submit_all, for @calls of one kind. Writes must have only commands for
 * which kv_command_replies_briefly holds. **Returns** false, and has changed nothing, if they are
 * better submitted by themselves.
 */
bool kv_combine_all(struct kv_server *server, struct kv_call *calls, uint32_t count,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* kv_combine_bulk - the same for a bulk turn's only @call, which has @reply_count replies. Its
 * status and reply are then as of kv_txn_submit_bulk. @combiner is the server's for its kind. */
bool kv_combine_bulk(struct kv_server *server, struct kv_combiner *combiner, struct kv_call *call,
                     uint32_t reply_count, uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
