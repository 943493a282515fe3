/* SPDX-License-Identifier: Apache-2.0 */
/* Takes one digest of one Raft group: lists its replicas, collects their results and finds those
 * that differ. */
#include "cluster/admin/internal.h"
#include "core/backoff.h"
#include "replica/edition.h"
#include "replica/membership/witness.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"

#define POLL_NS_MIN (2 * MS_NS)
#define POLL_NS_MAX (500 * MS_NS)
#define BLOCKED_NS (30 * SECOND_NS)

/* ---- the replicas ---- */

int64_t
verify_next_group(const struct skein_admin *admin, uint32_t from)
{
    const struct partition_map *map = partition_shard_map(admin->partitions);
    int64_t next = -1;
    if (from < admin->group_count)
        return from;
    for (uint32_t i = 0; map && i < map->count; i++) {
        uint32_t id = partition_at(map, i)->id;
        if (id >= from && (next < 0 || id < next))
            next = id;
    }
    return next;
}

/* Skips duplicates. A node is in a configuration twice while its new disk replaces its old one. */
static void
add_node(struct verify_replicas *replicas, uint32_t node)
{
    for (uint32_t i = 0; i < replicas->count; i++)
        if (replicas->nodes[i] == node)
            return;
    skein_assert(replicas->count < BASE_COUNT_OF(replicas->nodes));
    replicas->nodes[replicas->count++] = (uint16_t)node;
}

struct verify_replicas
verify_list_replicas(const struct skein_admin *admin, uint32_t group)
{
    struct verify_replicas replicas = {.group = group};
    if (group < admin->group_count) {
        const struct raft_config *config = replica_config(replica_group(admin->replica, group));
        for (uint32_t i = 0; i < config->count; i++)
            if (!witness_is(config->ids[i]))
                add_node(&replicas, replica_raft_node(config->ids[i]));
        return replicas;
    }
    struct partition_map *map = partition_shard_map(admin->partitions);
    const struct partition *partition = map ? partition_map_find(map, group) : NULL;
    for (uint32_t i = 0; partition && i < partition->holder_count; i++)
        if (partition->holders[i].role != PARTITION_LEAVING)
            add_node(&replicas, partition->holders[i].node);
    return replicas;
}

bool
verify_node_is_up(const struct skein_admin *admin, uint32_t node)
{
    if (node == admin->node)
        return true;
    if (roster_find(replica_roster(admin->replica), node))
        return detector_hears(admin->replica, node);
    return partition_node_is_up(admin->partitions, node);
}

/* ---- judging ---- */

static uint32_t
equal_to(const struct digest_result *results, uint32_t count, const struct digest_result *one)
{
    uint32_t set = 0;
    for (uint32_t i = 0; i < count; i++)
        if (results[i].state == DIGEST_DONE && results[i].hash == one->hash)
            set |= UINT32_C(1) << i;
    return set;
}

struct verify_outcome
verify_judge(const struct digest_result *results, uint32_t count)
{
    struct verify_outcome outcome = {0};
    uint32_t done = 0, largest = 0;
    uint16_t edition = 0;
    bool is_tagged = false;
    for (uint32_t i = 0; i < count; i++) {
        if (results[i].state == DIGEST_DAMAGED) {
            outcome.damaged |= UINT32_C(1) << i;
        } else if (results[i].state == DIGEST_DONE) {
            uint32_t equal = equal_to(results, count, &results[i]);
            done |= UINT32_C(1) << i;
            if (__builtin_popcount(equal) > __builtin_popcount(largest))
                largest = equal;
        } else {
            continue;
        }
        outcome.has_mixed_editions |= edition != 0 && edition != results[i].edition;
        edition = results[i].edition;
        is_tagged |= (edition & DIGEST_TAGGED) != 0;
    }
    /* Do not compare digests of different versions of a service, which may encode the same state
     * differently. */
    if (is_tagged && outcome.has_mixed_editions && done != largest)
        done = largest = 0;
    /* A replica that has not answered counts against the majority, because it may differ too. */
    if (2 * __builtin_popcount(largest) > (int)count - __builtin_popcount(outcome.damaged))
        outcome.agreeing = largest;
    outcome.compared = done | outcome.damaged;
    outcome.odd = outcome.damaged | (outcome.agreeing ? done & ~outcome.agreeing : 0);
    outcome.lacks_majority = !outcome.agreeing && done != largest;
    return outcome;
}

/* ---- asking ---- */

/*
 * Sends the request to any replica, which passes it on to its leader. **Returns** the digest's log
 * index, or 0.
 */
static uint64_t
ask_any(struct skein_admin *admin, const struct verify_replicas *replicas,
        struct verify_request request)
{
    request.group = replicas->group;
    request.number = admin->verification->bytes_per_second;
    struct verify_reply reply = {0};
    if (request.spared_node) /* the others may stop applying before they have replied */
        verify_call(admin->partitions, &request, &request.spared_node, 1, &reply);
    /* If taking the digest may block this node, ask the local replica first. Otherwise this node
     * could block before it has read another node's reply, and would start the digest again. */
    for (uint32_t i = 0;
         i < replicas->count && !reply.is_answered && digest_may_block(admin->replica); i++)
        if (replicas->nodes[i] == admin->node)
            verify_call(admin->partitions, &request, &replicas->nodes[i], 1, &reply);
    for (uint32_t i = 0; i < replicas->count && !reply.is_answered && !skein_cancelled(); i++)
        if (verify_node_is_up(admin, replicas->nodes[i]))
            verify_call(admin->partitions, &request, &replicas->nodes[i], 1, &reply);
    return reply.index;
}

/* Starts a digest that is computed one range of rows at a time. If that fails while versions
 * differ, it starts a digest of the whole state instead, because data nodes may be older than the
 * root's members. **Returns** the digest's log index, or 0. */
static uint64_t
begin(struct skein_admin *admin, const struct verify_order *order)
{
    const struct verify_replicas *replicas = order->replicas;
    uint64_t index = 0;
    if (order->spared_node)
        return ask_any(
            admin, replicas,
            (struct verify_request){VERIFY_BEGIN_ROUND, .spared_node = order->spared_node});
    if (replica_edition(admin->replica).log >= REPLICA_EDITION_RANGES)
        index = ask_any(admin, replicas, (struct verify_request){VERIFY_BEGIN_RANGE});
    if (index == 0 && (replica_edition(admin->replica).log < REPLICA_EDITION_RANGES ||
                       !verify_has_one_version(admin)))
        index = ask_any(admin, replicas, (struct verify_request){VERIFY_BEGIN});
    return index;
}

static uint64_t
patience_ns(const struct skein_admin *admin)
{
    /* A replica is skipped if it has not reported for this long that its digest is running. */
    return digest_may_block(admin->replica) ? BLOCKED_NS
                                            : timeouts_ns(admin_timeouts(admin), TIMEOUT_ABANDON);
}

static bool
is_open(const struct digest_result *result)
{
    return result->state == DIGEST_WAITING || result->state == DIGEST_RUNNING;
}

/* Polls the replicas that have not finished. **Returns** whether some are still unfinished. */
static bool
poll_results(struct skein_admin *admin, const struct verify_replicas *replicas, uint64_t index,
             struct digest_result *results, uint64_t *until_ns)
{
    uint16_t nodes[RAFT_MEMBERS_MAX] = {0};
    uint32_t places[RAFT_MEMBERS_MAX], count = 0;
    struct verify_reply replies[RAFT_MEMBERS_MAX];
    bool has_open = false;
    for (uint32_t i = 0; i < replicas->count; i++) {
        if (is_open(&results[i]) && !digest_may_block(admin->replica) &&
            !verify_node_is_up(admin, replicas->nodes[i]))
            results[i].state = DIGEST_MISSED;
        /*
         * Also poll a replica that is waiting for the next range, because it gives up if nobody
         * polls it.
         */
        if (!is_open(&results[i]) && results[i].state != DIGEST_PARTIAL)
            continue;
        places[count] = i;
        nodes[count++] = replicas->nodes[i];
    }
    verify_call(admin->partitions, &(struct verify_request){VERIFY_RESULT, replicas->group, index},
                nodes, count, replies);
    for (uint32_t i = 0; i < count; i++) {
        struct digest_result *result = &results[places[i]];
        /* Ignore a result for an earlier range: the replica has not applied this range's command
         * yet. */
        if (replies[i].result.state == DIGEST_PARTIAL && replies[i].result.range < result->range)
            replies[i].is_answered = false;
        if (replies[i].is_answered)
            *result = replies[i].result;
        if (replies[i].is_answered && result->state == DIGEST_RUNNING)
            until_ns[places[i]] = skein_deadline_in(patience_ns(admin));
        if (is_open(result) && skein_now_ns() >= until_ns[places[i]])
            result->state = DIGEST_MISSED;
        has_open |= is_open(result);
    }
    return has_open;
}

/* Whether a replica of a round waits for its turn, or may be blocked by its capture. */
static bool
may_block(const struct digest_result *result)
{
    return is_open(result) && !result->is_captured && !result->is_hashing;
}

/* Lets the first replica of a round that has yet to capture its state do so. This node comes last,
 * because it cannot poll the others while a capture blocks it. */
static void
give_turn(struct skein_admin *admin, const struct verify_replicas *replicas, uint64_t index,
          const struct digest_result *results)
{
    struct verify_reply reply;
    uint16_t node = 0;
    for (uint32_t i = 0; i < replicas->count; i++)
        if (may_block(&results[i]) && (node == 0 || node == admin->node))
            node = replicas->nodes[i];
    if (node != 0)
        verify_call(admin->partitions,
                    &(struct verify_request){VERIFY_GIVE_TURN, replicas->group, index}, &node, 1,
                    &reply);
}

/* Whether some replica has captured its state quickly, and none has needed long. */
static bool
is_quick(const struct digest_result *results, uint32_t count)
{
    bool has_captured = false;
    for (uint32_t i = 0; i < count; i++) {
        if (results[i].has_held)
            return false;
        has_captured |= results[i].is_captured;
    }
    return has_captured;
}

/* Ends a round early. The replicas that wait for their turn must apply entries again. */
static void
give_all_turns(struct skein_admin *admin, const struct verify_replicas *replicas, uint64_t index,
               const struct digest_result *results)
{
    struct verify_reply reply;
    for (uint32_t i = 0; i < replicas->count && !skein_cancelled(); i++)
        if (may_block(&results[i]))
            verify_call(admin->partitions,
                        &(struct verify_request){VERIFY_GIVE_TURN, replicas->group, index},
                        &replicas->nodes[i], 1, &reply);
}

/* **Returns** @index, or else as verify_digest. */
static uint64_t
await_results(struct skein_admin *admin, const struct verify_order *order, uint64_t index,
              uint32_t range, struct digest_result *results)
{
    const struct verify_replicas *replicas = order->replicas;
    uint64_t until_ns[RAFT_MEMBERS_MAX], begun_ns = skein_now_ns();
    for (uint32_t i = 0; i < replicas->count; i++)
        until_ns[i] = begun_ns + patience_ns(admin);
    for (;;) {
        bool has_open = poll_results(admin, replicas, index, results, until_ns);
        if (order->is_probe && range == 0 && is_quick(results, replicas->count)) {
            give_all_turns(admin, replicas, index, results);
            return VERIFY_NO_ROUNDS;
        }
        if (!has_open)
            return index;
        if (order->spared_node)
            give_turn(admin, replicas, index, results);
        uint64_t pause_ns = backoff_since(begun_ns, POLL_NS_MIN, POLL_NS_MAX);
        if (skein_sleep(skein_deadline_in(pause_ns)) < 0 || !order->goes_on(order->arg))
            return 0;
    }
}

/* Prepares the results for the next range. **Returns** whether some replica has more rows. A
 * replica whose rows end before the others' will count as differing. */
static bool
reopen_partial(struct digest_result *results, uint32_t count, uint32_t range)
{
    bool has_more = false;
    for (uint32_t i = 0; i < count; i++) {
        if (results[i].state != DIGEST_PARTIAL)
            continue;
        results[i] = (struct digest_result){DIGEST_WAITING, .range = range};
        has_more = true;
    }
    return has_more;
}

uint64_t
verify_digest(struct skein_admin *admin, const struct verify_order *order,
              struct digest_result out_results[RAFT_MEMBERS_MAX])
{
    const struct verify_replicas *replicas = order->replicas;
    for (uint32_t i = 0; i < replicas->count; i++) {
        bool takes_part = replicas->nodes[i] != order->spared_node &&
                          verify_node_is_up(admin, replicas->nodes[i]);
        out_results[i] = (struct digest_result){takes_part ? DIGEST_WAITING : DIGEST_MISSED};
    }
    uint64_t index = order->goes_on(order->arg) ? begin(admin, order) : 0;
    if (index != 0)
        index = await_results(admin, order, index, 0, out_results);
    for (uint32_t range = 1; index != 0 && index != VERIFY_NO_ROUNDS &&
                             reopen_partial(out_results, replicas->count, range);
         range++) {
        const struct verify_request next = {
            order->spared_node ? VERIFY_BEGIN_ROUND : VERIFY_BEGIN_RANGE, .index = index,
            .range = range, .spared_node = order->spared_node};
        /* Retry for a while, so that an election does not waste hours of work. */
        uint64_t until_ns = admin_deadline(admin, TIMEOUT_ABANDON);
        while (!order->goes_on(order->arg) || ask_any(admin, replicas, next) == 0)
            if (!order->goes_on(order->arg) || skein_now_ns() >= until_ns ||
                skein_sleep(skein_deadline_in(POLL_NS_MAX)) < 0)
                return 0;
        index = await_results(admin, order, index, range, out_results);
    }
    return index;
}
