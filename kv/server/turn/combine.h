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
 * The clients of a combined batch share its fate: if one key is locked by a transaction, all wait.
 * Combining therefore pauses after a batch that was slow. Reads have a combiner of their own. If
 * a batch of reads is slow, fails or has long replies, each client repeats its own.
 *
 * Pipelines of writes that keep their order are joined whole, into one transaction for each wave.
 * Batches of reads then carry stamps (stamps.h). Pipelines that mix writes and reads have a third
 * combiner, because the coordinator must run their commands, which costs those of writes more.
 */

#define KV_COMBINE_OPEN_COUNT 256u

struct kv_call;
struct kv_server;

struct kv_combiner {
    struct group_commit commit;
    struct skein_scope fibers;
    struct skein_waitq wake;
    bool is_running;
    uint64_t paused_until_ns;
    struct skein_list open, sent, spare; /* of struct kv_combined */
    uint32_t spare_count;
    /* The last one is the open transaction. */
    struct kv_combined *open_of_part[KV_COMBINE_OPEN_COUNT + 1];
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
