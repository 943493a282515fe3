/* SPDX-License-Identifier: Apache-2.0 */
/* The replica's side of kv/server/blocking/wait.h. */
#include "base/amount.h"
#include "base/units.h"
#include "kv/machine/exec.h"
#include "kv/server/blocking/wait.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "peer/timeouts.h"
#include "skein/shard.h"

static struct kv_arg
take_text(struct wire_reader *in)
{
    struct kv_arg text = {.count = wire_get_u32(in)};
    text.data = wire_get_raw(in, text.count);
    return text;
}

/* **Ownership**: mem_free the keys, also on failure. */
static bool
decode(struct wire_reader *in, struct keyspace_waiter *wanted, struct kv_arg **out_keys)
{
    wanted->id = wire_get_u64(in);
    wanted->timeout_ms = wire_get_u64(in);
    wanted->db = wire_get_u8(in);
    uint8_t type = wire_get_u8(in);
    wanted->key_count = wire_get_u32(in);
    if (in->failed || wanted->db >= KV_DB_COUNT || type > KV_STREAM || wanted->key_count == 0 ||
        wanted->key_count > wire_left(in) / 4)
        return false;
    wanted->type = type;
    wanted->keys = *out_keys = mem_alloc(wanted->key_count * sizeof(**out_keys));
    for (uint32_t i = 0; i < wanted->key_count; i++) {
        (*out_keys)[i] = take_text(in);
        in->failed |= (*out_keys)[i].count > KV_KEY_BYTES_MAX;
    }
    wanted->group = take_text(in);
    wanted->claims = type == KV_STREAM && wire_left(in) > 0;
    return !in->failed;
}

/* Runs the client's read again, because a write may have come between the client's attempt and this
 * request. */
static bool
finds_nothing(struct replica *replica, struct bytes batch, uint64_t deadline_ns)
{
    struct replica_call call = {.replica = replica,
                                .kind = REPLICA_READ,
                                .level = REPLICA_FOLLOWER,
                                .generation = fence_generation(replica),
                                .command = batch};
    replica_submit_all(&call, 1, deadline_ns);
    bool nothing = call.reply.count >= KV_BLOCKED_BYTES && call.reply.data[0] == KV_BLOCKED;
    bytes_unref(&call.reply);
    return nothing;
}

static void
await_turn(struct kv_waiter *waiter, uint64_t until_ns)
{
    for (uint64_t look_ns = 0, now_ns; !waiter->has_turn && (now_ns = skein_now_ns()) < until_ns;) {
        if (waiter->must_dispatch || now_ns >= look_ns)
            look_ns = kv_blocking_dispatch(waiter, now_ns);
        else if (skein_wait(&waiter->wake, look_ns < until_ns ? look_ns : until_ns) ==
                 -SKEIN_ECANCELED)
            return;
    }
}

static struct kv_blocking *
blocking_of(struct replica *replica)
{
    return kv_blocking_of(kv_machine_keys(replica_machine(replica)));
}

/* Whether this replica is a follower that may not have applied the client's blocking command yet.
 * Such a follower must catch up first. Otherwise it would put the client ahead of earlier waiters,
 * and wake it for an element that is gone. */
static bool
may_lag(struct replica *replica, const struct keyspace_waiter *wanted)
{
    return wanted->type != KV_NONE && !replica_leads(replica) && blocking_of(replica) &&
           !kv_blocking_is_queued(blocking_of(replica), wanted->id);
}

static int
serve(struct replica *replica, const struct keyspace_waiter *wanted, uint32_t generation,
      struct bytes batch, struct wire_writer *reply, uint64_t until_ns, bool is_remote)
{
    uint64_t read_ns = timeouts_deadline(replica_timeouts(replica), TIMEOUT_ANSWER);
    read_ns = read_ns < until_ns ? read_ns : until_ns;
    if (may_lag(replica, wanted) && control_catch_up(replica, read_ns) == -SKEIN_ECANCELED)
        return -SKEIN_ECANCELED;
    /* Refuse to serve from the new partition of a split until it has applied its fence entry,
     * because its keys may lack pages until then. */
    if (!blocking_of(replica) || (generation > 0 && fence_generation(replica) == 0))
        return -SKEIN_ENOTLEADER;
    struct kv_waiter *waiter = kv_blocking_adopt(blocking_of(replica), wanted);
    bool goes = fence_generation(replica) > generation ||
                (wanted->type == KV_NONE && !finds_nothing(replica, batch, read_ns));
    /* A long wait for another node's client ends halfway if this replica has lost its leader,
     * because another replica may hear of the writes that this one misses. */
    uint64_t now_ns = skein_now_ns();
    if (!goes && is_remote && until_ns > now_ns + 2 * KV_WAIT_NS) {
        await_turn(waiter, now_ns + (until_ns - now_ns) / 2);
        if (replica_leader(replica) == 0)
            until_ns = 0;
    }
    if (!goes)
        await_turn(waiter, until_ns);
    wire_put_u8(reply, goes || waiter->has_turn);
    kv_blocking_disown(waiter);
    return 0;
}

int
kv_wait_serve(struct replica *replica, struct wire_reader *in, struct wire_writer *reply,
              uint64_t deadline_ns)
{
    struct keyspace_waiter wanted = {0};
    struct kv_arg *keys = NULL;
    uint32_t generation = wire_get_u32(in);
    uint64_t now_ns = skein_now_ns();
    int rc = decode(in, &wanted, &keys) ? 0 : -SKEIN_EPROTO;
    bool is_remote = deadline_ns != SKEIN_NEVER;
    /* Beyond KV_WAIT_NS, leave the time that the client's node has allowed for the reply's way. */
    if (is_remote && deadline_ns > now_ns + KV_WAIT_NS) {
        uint64_t left_ns = deadline_ns - now_ns;
        left_ns -= amount_min(timeouts_ns(replica_timeouts(replica), TIMEOUT_ANSWER), left_ns);
        deadline_ns = now_ns + amount_min(amount_max(left_ns, KV_WAIT_NS), KV_WAIT_NS_MAX);
    }
    if (wanted.timeout_ms && now_ns < deadline_ns &&
        wanted.timeout_ms < (deadline_ns - now_ns) / MS_NS)
        deadline_ns = now_ns + wanted.timeout_ms * MS_NS;
    if (rc == 0)
        rc = serve(replica, &wanted, generation, bytes_borrow(in->at, wire_left(in)), reply,
                   deadline_ns, is_remote);
    mem_free(keys);
    return rc;
}
