/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/rules/record.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/audit.h"
#include "kv/sim/faults/cold.h"
#include "kv/sim/rules/rules.h"

#define FIRST_SLOT_COUNT 4096u

struct rules_slot {
    uint64_t key, value; /* a free slot has the key 0 */
};

static __thread struct rules current;

/* ---- facts ---- */

uint64_t
rules_hash(uint64_t hash, uint64_t word)
{
    hash = (hash ^ hash >> 31) * UINT64_C(0xd6e8feb86659fd93) + word + 1;
    hash = (hash ^ hash >> 32) * UINT64_C(0x9e3779b97f4a7c15);
    return (hash ^ hash >> 29) | UINT64_C(1) << 63;
}

uint64_t
rules_hash_bytes(uint64_t hash, struct bytes data)
{
    return rules_hash(hash, audit_hash(data.data, data.count));
}

static uint64_t
hash_of(struct rules_key key)
{
    return rules_hash(rules_hash(rules_hash(key.fact, key.a), key.b), key.c);
}

static struct rules_slot *
probe(const struct rules *rules, uint64_t key)
{
    size_t mask = rules->slot_count - 1, at = key & mask;
    while (rules->slots[at].key && rules->slots[at].key != key)
        at = (at + 1) & mask;
    return &rules->slots[at];
}

/* The record of facts outlives the nodes' processes, so it is allocated outside their arenas. */
static void
grow(struct rules *rules)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    struct rules_slot *old = rules->slots;
    size_t old_count = rules->slot_count;
    rules->slot_count = old_count ? 4 * old_count : FIRST_SLOT_COUNT;
    rules->slots = mem_zalloc(rules->slot_count * sizeof(*old));
    for (size_t i = 0; i < old_count; i++)
        if (old[i].key)
            *probe(rules, old[i].key) = old[i];
    mem_free(old);
    mem_arena_set_current(arena);
}

uint64_t
rules_get(const struct rules_act *act, struct rules_key key)
{
    return probe(act->rules, hash_of(key))->value;
}

void
rules_set(const struct rules_act *act, struct rules_key key, uint64_t value)
{
    struct rules *rules = act->rules;
    struct rules_slot *slot = probe(rules, hash_of(key));
    rules->used_count += slot->key == 0;
    *slot = (struct rules_slot){hash_of(key), value};
    if (2 * rules->used_count > rules->slot_count)
        grow(rules);
}

void
rules_raise(const struct rules_act *act, struct rules_key key, uint64_t value)
{
    if (value > rules_get(act, key))
        rules_set(act, key, value);
}

bool
rules_agree(const struct rules_act *act, struct rules_key key, uint64_t value)
{
    uint64_t known = rules_get(act, key);
    if (known == 0)
        rules_set(act, key, value);
    return known == 0 || known == value;
}

void
rules_broken(const struct rules_act *act, const char *format, ...)
{
    char text[256], group[32] = "";
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (act->log)
        snprintf(group, sizeof group, ", Raft group %u", act->log->partition);
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_violation(act->rules->cluster, SIM_SAFETY, "node %u%s: %s", act->node, group, text);
    mem_arena_set_current(arena);
}

/* ---- logs ---- */

uint64_t
rules_log_key(const struct replica *replica)
{
    const uint8_t *id = replica->host->identity.map.cluster;
    return rules_hash(rules_hash(wire_load(id, 8), wire_load(id + 8, 8)), replica->group);
}

const struct rules_log *
rules_log_of(const struct rules *rules, uint32_t partition)
{
    for (size_t i = rules->log_count; i-- > 0;)
        if (rules->logs[i].partition == partition && rules->logs[i].index > 0)
            return &rules->logs[i];
    return NULL;
}

bool
rules_was_recovered(const struct rules_act *act, uint32_t partition)
{
    const struct rules *rules = act->rules;
    for (uint64_t at = partition + UINT64_C(1); at > 0;
         at = rules_get(act, KEY(FACT_PARENT, at - 1)))
        for (size_t i = 0; i < rules->log_count; i++)
            if (rules->logs[i].is_successor && rules->logs[i].partition == at - 1)
                return true;
    return false;
}

static struct rules_log *
get_log(struct rules *rules, const struct replica *replica)
{
    uint64_t key = rules_log_key(replica);
    for (size_t i = 0; i < rules->log_count; i++)
        if (rules->logs[i].key == key)
            return &rules->logs[i];
    uint32_t partition = audit_replica_of(replica).group;
    bool is_successor = rules_log_of(rules, partition) != NULL;
    struct mem_arena *arena = mem_arena_set_current(NULL);
    mem_grow(&rules->logs, &rules->log_capacity, rules->log_count, sizeof(*rules->logs));
    mem_arena_set_current(arena);
    rules->logs[rules->log_count] =
        (struct rules_log){key, partition, audit_replica_of(replica).cluster, is_successor};
    return &rules->logs[rules->log_count++];
}

static void
advance_log(const struct rules_act *act)
{
    const struct replica *replica = act->replica;
    struct rules_log *log = act->log;
    if (replica->applied_index <= log->index || witness_is_self(replica))
        return;
    splits_on_applied(act);
    placement_on_applied(act);
    log->index = replica->applied_index;
    log->generation = fence_offline_generation(replica);
    log->edition = replica->edition;
    log->config = replica->config;
    rules_set(act, KEY(FACT_APPLIED_NS, log->key, log->index), act->now_ns);
}

/* ---- acts ---- */

static const struct {
    rules_judge *first, *second;
    bool needs_no_log;
} judges[] = {
    [AUDIT_ACT_APPLIED] = {copies_on_applied, advance_log},
    [AUDIT_ACT_CAPTURES] = {copies_on_capture},
    [AUDIT_ACT_LOADED] = {copies_on_loaded, .needs_no_log = true},
    [AUDIT_ACT_RECORDS] = {copies_on_record},
    [AUDIT_ACT_REPLAYS] = {copies_on_replay, .needs_no_log = true},
    [AUDIT_ACT_WATERMARK] = {freshness_on_watermark},
    [AUDIT_ACT_PUBLISHED] = {copies_on_published, .needs_no_log = true},
    [AUDIT_ACT_QUEUED] = {freshness_on_queued, order_on_queued, .needs_no_log = true},
    [AUDIT_ACT_FORWARDS] = {order_on_forward},
    [AUDIT_ACT_PROPOSED] = {order_on_proposed, clocks_on_proposed},
    [AUDIT_ACT_ANSWERS] = {freshness_on_answer},
    [AUDIT_ACT_DOUBTS] = {order_on_doubt, .needs_no_log = true},
    [AUDIT_ACT_BYPASSES] = {order_on_bypass, .needs_no_log = true},
    [AUDIT_ACT_VOIDS] = {order_on_void},
    [AUDIT_ACT_VOUCHES] = {freshness_on_vouch},
    [AUDIT_ACT_RETIRES] = {freshness_on_retire, .needs_no_log = true},
    [AUDIT_ACT_SUBSCRIBES] = {freshness_on_subscribe, .needs_no_log = true},
    [AUDIT_ACT_READS_FEED] = {copies_on_feed},
    [AUDIT_ACT_LOCKED] = {commit_on_locked},
    [AUDIT_ACT_FROZE] = {commit_on_froze},
    [AUDIT_ACT_COMMITS] = {commit_on_commit},
    [AUDIT_ACT_ABORTS] = {commit_on_abort},
    [AUDIT_ACT_FORGETS] = {commit_on_forget},
    [AUDIT_ACT_DECIDES] = {commit_on_decide, .needs_no_log = true},
    [AUDIT_ACT_RELEASED] = {commit_on_released, .needs_no_log = true},
    [AUDIT_ACT_TELLS_TIME] = {clocks_on_time},
    [AUDIT_ACT_SUSPECTS] = {clocks_on_suspect, .needs_no_log = true},
    [AUDIT_ACT_DEPOSES] = {clocks_on_depose},
    [AUDIT_ACT_RECONFIGURES] = {placement_on_reconfigure},
};

/* Runs the judges of an action with fault injection suspended. They read the node's tables, and
 * those reads must neither fail nor bring the node's next injected fault closer. */
static void
judge_unharmed(enum audit_act_kind kind, const struct rules_act *act, struct sim_host *host)
{
    uint64_t count = mem_fail_at(0);
    sim_cold_excuse(true);
    judges[kind].first(act);
    if (judges[kind].second)
        judges[kind].second(act);
    sim_cold_excuse(false);
    if (host->memory_error_per_mille > 0) {
        host->failing_in = count < host->failing_in ? host->failing_in - count : 0;
        mem_fail_at(host->failing_in);
    }
}

static uint64_t
on_act(const struct audit_act *given)
{
    struct sim_host *host = ((struct sim_backend *)skein_shard_backend())->host;
    struct rules_act act = {
        &current,     given->replica,      NULL,      given->subject, given->number,
        host->number, host->world->now_ns, host->boot};
    skein_assert(given->kind < BASE_COUNT_OF(judges));
    if (given->kind == AUDIT_ACT_NONE || host->dying)
        return act.now_ns;
    /* Track logs only for the cluster's nodes. The operator's machine runs tools and nodes restored
     * from backups, and only the judges that need no log see the actions of those replicas. */
    bool is_node = act.node <= current.cluster->plan.node_count;
    if (is_node && act.replica && act.replica->raft)
        act.log = get_log(&current, act.replica);
    if (act.log || (judges[given->kind].needs_no_log && (is_node || act.replica)))
        judge_unharmed(given->kind, &act, host);
    return act.now_ns;
}

void
sim_rules_note_clocks(void)
{
    for (uint32_t i = 0; current.cluster && i < current.cluster->plan.node_count; i++) {
        int64_t ahead_ms = current.cluster->nodes[i].host->wall_offset_ns / (int64_t)MS_NS;
        if (ahead_ms > current.clock_ahead_ms[i])
            current.clock_ahead_ms[i] = ahead_ms;
    }
}

void
sim_rules_start(struct sim_cluster *cluster)
{
    current = (struct rules){cluster};
    grow(&current);
    audit_act_hook = on_act;
}

void
sim_rules_stop(void)
{
    audit_act_hook = NULL;
    partition_map_unref(current.map);
    mem_free(current.slots);
    mem_free(current.logs);
    current = (struct rules){0};
}
