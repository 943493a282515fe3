/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/blocking/block_session.h"

#include "base/mutation.h"
#include "base/units.h"
#include "cluster/partition/node.h"
#include "kv/server/blocking/lag.h"
#include "kv/server/timeouts.h"
#include "skein/error.h"
#include "skein/timer.h"

#define RETRY_NS (20 * MS_NS)
/* How long a node keeps asking about an attempt whose outcome is unknown, once its client's input
 * has ended. Replicas keep a long reply for this time, and the session lasts longer. */
#define DOUBT_NS (60 * SECOND_NS)
/* The pause between retries, which can fail at once, as when there is no memory for the reply. */
#define DOUBT_PAUSE_NS (100 * MS_NS)

bool
kv_block_may_learn_outcome(struct kv_server *server, uint16_t slot, uint64_t begun_ns,
                           const bool *has_input_ended)
{
    /* Allow a whole failover timeout for a leader to appear. With slow disks, even a planned change
     * of leader leaves the partition leaderless for seconds. */
    uint64_t election_end_ns = timeouts_deadline(kv_server_timeouts(server), TIMEOUT_FAILOVER);
    while (!server->stopping && !(*has_input_ended && skein_now_ns() >= begun_ns + DOUBT_NS) &&
           skein_sleep(skein_deadline_in(DOUBT_PAUSE_NS)) == 0) {
        if (kv_leader_is_known(server, slot) || kv_leader_answers(server, slot))
            return true;
        if (*has_input_ended && skein_now_ns() >= election_end_ns)
            break;
    }
    return false;
}

/* Retries until the outcome is certain. A call that had to send its write twice reports a
 * refusal as an unknown outcome, whereas a new call reports the refusal itself. */
static int
submit_until_certain(struct kv_server *server, struct kv_slots slots, struct replica_call *call,
                     uint64_t deadline_ns)
{
    for (;;) {
        uint64_t until_ns = skein_deadline_in(server->options.command_timeout_ns / 4);
        int rc = kv_submit(server, slots, call, until_ns);
        if ((rc != -SKEIN_EUNKNOWN && rc != -SKEIN_ENOLEADER) || server->stopping ||
            skein_now_ns() >= deadline_ns)
            return rc;
        (void)skein_sleep(skein_deadline_in(RETRY_NS));
    }
}

/* Without the session, its record of the outcome is gone, so asking again would not help. */
static int
explain_failure(int rc)
{
    return rc == -SKEIN_EREPEATED || rc == -SKEIN_ESESSION ? -SKEIN_EREPEATED : -SKEIN_EUNKNOWN;
}

/* The rival goes to one slot only. A split may have separated the keys, but this batch touches no
 * key. The slot's owner keeps the session, and the fence keeps the write from being applied after
 * the split. */
int
kv_block_session_decide(struct kv_server *server, uint16_t slot, uint64_t session,
                        uint64_t sequence, struct bytes leave, uint64_t deadline_ns)
{
    struct wire_writer empty = {0};
    skein_assert(session != 0);
    kv_batch_begin(&empty, &server->options.limits);
    struct replica_call rival = {.kind = REPLICA_WRITE,
                                 .session = session,
                                 .sequence = sequence,
                                 .command =
                                     leave.count ? leave : bytes_borrow(empty.data, empty.count)};
    skein_shield(true);
    int rc = submit_until_certain(server, (struct kv_slots){slot, slot}, &rival, deadline_ns);
    skein_shield(false);
    bytes_unref(&rival.reply);
    wire_writer_deinit(&empty);
    if (rc == -SKEIN_EINVALID)
        return 0;
    return rc == 0 ? -SKEIN_ECANCELED : explain_failure(rc);
}

int
kv_block_session_settle(struct kv_server *server, struct kv_slots slots,
                        struct replica_call *attempt, struct bytes leave, uint64_t deadline_ns)
{
    int rc = kv_block_session_decide(server, slots.first, attempt->session, attempt->sequence,
                                     leave, deadline_ns);
    if (rc < 0)
        return rc;
    slots.last = slots.first;
    skein_shield(true);
    rc = kv_submit(server, slots, attempt, skein_deadline_in(server->options.command_timeout_ns));
    skein_shield(false);
    /* A session that is not borrowed may fail to recognize a batch that the leader has rewritten.
     */
    if (rc < 0)
        return rc == -SKEIN_EINVALID ? -SKEIN_EREPEATED : explain_failure(rc);
    if (mutation_on(MUTATION_APPLIED_POP_WITHDRAWN)) {
        bytes_unref(&attempt->reply);
        return -SKEIN_ECANCELED;
    }
    return 0;
}

/* Asks every replica in turn, because a follower may still hold a reply that the leader lacks. A
 * follower forwards the repeated attempt to the leader, and then supplies the reply itself. */
static int
ask_replicas(struct kv_server *server, const struct kv_part *part, struct replica_call *attempt)
{
    const struct partition *found =
        server->layout->epoch
            ? partition_map_find(partition_shard_map(server->partitions), part->id)
            : NULL;
    if (!found)
        return -SKEIN_EREPEATED;
    const struct partition partition = *found; /* the map may change during the calls */
    struct replica_call copy = *attempt;
    int rc = -SKEIN_EREPEATED;
    skein_assert(attempt->session != 0 && attempt->reply.count == 0);
    copy.generation = part->generation;
    skein_shield(true);
    /* The map lists no holders for the root, so the library chooses a node then. */
    for (uint32_t i = 0; (i == 0 || i < partition.holder_count) && rc < 0 && !server->stopping;
         i++) {
        uint32_t node = partition.holder_count > 0 ? partition.holders[i].node : 0;
        struct partition_call call = {PARTITION_SUBMIT, partition.id, node, copy};
        partition_call_all(server->partitions, &call, 1,
                           skein_deadline_in(server->options.command_timeout_ns));
        attempt->reply = call.call.reply;
        if (call.call.status == 0 || call.call.status == -SKEIN_EUNKNOWN)
            rc = call.call.status;
    }
    skein_shield(false);
    return rc;
}

/* A long reply from before a split stays with the partition that was split. It answers a repetition
 * from its state, and its fence keeps an attempt of the old generation from being applied now. */
int
kv_block_session_recover(struct kv_server *server, uint16_t slot, const struct kv_part *first,
                         struct replica_call *attempt)
{
    const struct kv_part owner = *kv_layout_owner(server->layout, slot);
    int rc = ask_replicas(server, &owner, attempt);
    if (rc == 0 || owner.id == first->id)
        return rc;
    int first_rc = ask_replicas(server, first, attempt);
    return first_rc == -SKEIN_EREPEATED ? rc : first_rc;
}
