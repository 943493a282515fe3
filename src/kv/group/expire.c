/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/group/expire.h"

#include "base/mem.h"
#include "core/housekeeping.h"
#include "kv/command/batch.h"
#include "kv/machine/keyspace.h"
#include "kv/machine/machine.h"
#include "kv/command/route.h"
#include "obs/log.h"
#include "replica/fence.h"
#include "replica/txn/participant.h"
#include "skein/error.h"
#include "skein/shard.h"

#define MS_NS UINT64_C(1000000)

/* Empty batches in one round, of all Raft groups together. Each removes up to 64 keys. */
#define ROUND_BATCHES_MAX 256u
#define DORMANT_CHECK_MS 5000u

_Static_assert(EXPIRE_CHECK_NS <= KEYSPACE_SOON_MS * MS_NS, "no expiry is slept through");

/* Submits @each empty batches to every one of @groups, and returns the first failure. */
static int
submit_empty(const struct kv_expirer *expirer, struct replica **groups, uint32_t group_count,
             uint32_t each)
{
    struct wire_writer out = {0};
    kv_batch_begin(&out, &expirer->limits);
    struct bytes command = bytes_copy(out.data, out.count);
    uint32_t count = group_count * each;
    struct replica_call *calls = mem_alloc(count * sizeof(*calls));
    int rc = 0;
    wire_writer_deinit(&out);
    for (uint32_t i = 0; i < count; i++)
        calls[i] = (struct replica_call){.replica = groups[i / each],
                                         .kind = REPLICA_WRITE,
                                         .generation = fence_generation(groups[i / each]),
                                         .command = command};
    replica_submit_all(calls, count, skein_deadline_in(expirer->command_timeout_ns));
    for (uint32_t i = 0; i < count; i++) {
        bytes_unref(&calls[i].reply);
        rc = rc < 0 ? rc : calls[i].status;
    }
    mem_free(calls);
    bytes_unref(&command);
    return rc;
}

/* Keys that had expired before the last applied entry are still stored. Those that a transaction
 * has locked stay, however many batches come. */
static bool
is_behind(struct replica *replica)
{
    return replica_leads(replica) && !txn_held_locks(replica) &&
           kv_machine_next_expiry_ms(replica_machine(replica)) <= replica_log_time_ms(replica);
}

static struct replica *
group_of(const struct kv_expirer *expirer, uint32_t index)
{
    return expirer->group_count > 1 ? replica_group(expirer->replica, index) : expirer->replica;
}

/* Expires what is due in every group that this node leads, and returns how long to wait. */
static uint64_t
expire_due(struct kv_expirer *expirer)
{
    struct replica *groups[KV_GROUPS_MAX]; /* the first @due are set */
    uint64_t wait_ns = EXPIRE_CHECK_NS;
    uint32_t due = 0;
    for (uint32_t i = 0; i < expirer->group_count; i++) {
        struct replica *replica = group_of(expirer, i);
        if (!replica_leads(replica))
            continue;
        uint64_t next_ms = kv_machine_next_expiry_ms(replica_machine(replica));
        uint64_t log_ms = replica_stamp(replica);
        if (next_ms <= log_ms)
            groups[due++] = replica;
        else if (next_ms - log_ms < wait_ns / MS_NS)
            wait_ns = (next_ms - log_ms) * MS_NS;
    }
    if (due == 0)
        return wait_ns;
    while (due << expirer->effort > ROUND_BATCHES_MAX)
        expirer->effort--;
    int rc = submit_empty(expirer, groups, due, 1u << expirer->effort);
    if (rc < 0) {
        obs_log(OBS_DEBUG, "kv", "log time not moved", "error=%s", skein_error_name(rc));
        return EXPIRE_CHECK_NS;
    }
    for (uint32_t i = 0; i < due; i++) {
        if (is_behind(groups[i])) {
            expirer->effort++;
            return 0;
        }
    }
    expirer->effort -= expirer->effort > 0;
    return EXPIRE_GAP_NS;
}

static void
set_alarm(const struct kv_expirer *expirer, struct skein_waitq *alarm)
{
    for (uint32_t i = 0; i < expirer->group_count; i++)
        kv_machine_keys(replica_machine(group_of(expirer, i)))->expires_soon = alarm;
}

/* Nothing is written while a replica is dormant, so only time can make a key due. Log time follows
 * a clock that may be set, so a distant expiry is looked at again now and then. */
static uint64_t
dormant_deadline_ns(struct replica *replica)
{
    uint64_t next_ms = kv_machine_next_expiry_ms(replica_machine(replica));
    if (!replica_leads(replica) || next_ms == UINT64_MAX)
        return SKEIN_NEVER;
    uint64_t log_ms = replica_now_ms(replica), left_ms = next_ms > log_ms ? next_ms - log_ms : 0;
    if (left_ms >= DORMANT_CHECK_MS)
        return housekeeping_deadline(DORMANT_CHECK_MS * MS_NS);
    return skein_deadline_in(left_ms * MS_NS > EXPIRE_GAP_NS ? left_ms * MS_NS : EXPIRE_GAP_NS);
}

static void
expirer_main(void *arg)
{
    struct kv_expirer *expirer = arg;
    struct skein_waitq alarm;
    skein_waitq_init(&alarm);
    set_alarm(expirer, &alarm);
    for (int rc = 0; rc == 0 || rc == -SKEIN_ETIMEDOUT;) {
        uint64_t wait_ns = expire_due(expirer);
        struct skein_waitq *dormancy = replica_dormancy(expirer->replica);
        if (dormancy && wait_ns == EXPIRE_CHECK_NS) {
            rc = skein_wait(dormancy, dormant_deadline_ns(expirer->replica));
            continue;
        }
        uint64_t deadline_ns = wait_ns == EXPIRE_CHECK_NS ? housekeeping_deadline(wait_ns)
                                                          : skein_deadline_in(wait_ns);
        /* The gap between rounds is kept whatever is written meanwhile. */
        rc = wait_ns <= EXPIRE_GAP_NS ? skein_sleep(deadline_ns) : skein_wait(&alarm, deadline_ns);
    }
    set_alarm(expirer, NULL);
}

int
kv_expirer_start(struct kv_expirer *expirer, struct skein_scope *scope)
{
    return skein_spawn(scope, "expirer", expirer_main, expirer, SKEIN_STACK_SMALL);
}
