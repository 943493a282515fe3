/* SPDX-License-Identifier: Apache-2.0 */
#include <skein/error.h>

#include "base/mem.h"
#include "base/mutation.h"
#include "raft/codec.h"
#include "raft/internal.h"
#include "raft/unloaded.h"

static void
default_u32(uint32_t *value, uint32_t standard)
{
    if (!*value)
        *value = standard;
}

static void
default_u64(uint64_t *value, uint64_t standard)
{
    if (!*value)
        *value = standard;
}

static void
take_options(struct raft *raft, const struct raft_options *options)
{
    struct raft_options *o = &raft->options;
    *o = *options;
    o->entries = NULL;
    o->entry_count = 0;
    default_u32(&o->election_ticks, 10);
    default_u32(&o->heartbeat_ticks, 1);
    default_u64(&o->append_bytes_max, 1u << 20);
    default_u32(&o->inflight_count_max, 256);
    default_u64(&o->inflight_bytes_max, 16u << 20);
    default_u64(&o->uncommitted_bytes_max, 64u << 20);
    default_u64(&o->apply_bytes_max, 4u << 20);
    default_u32(&o->read_count_max, 65536);
    raft->id = o->id;
    prng_init(&raft->prng, o->seed + o->id * 0x9e3779b97f4a7c15u);
}

/* Each of the next three functions returns a description of the problem, or NULL. */
static const char *
fault_of_options(const struct raft_options *o)
{
    _Static_assert(RAFT_RANK_MAX == 64, "a message below names the limit");
    if (o->id == RAFT_NONE)
        return "set `id` to this member's number, which must not be 0";
    if (o->election_ticks <= o->heartbeat_ticks || o->election_ticks > UINT32_MAX / 256)
        return "election_ticks must be above heartbeat_ticks and below 2^24";
    if (o->election_rank > RAFT_RANK_MAX)
        return "election_rank must be at most 64";
    if (o->inflight_count_max > UINT32_MAX / 4)
        return "inflight_count_max must be below 2^30";
    if (!raft_config_valid(&o->snapshot.config))
        return "snapshot.members is not a valid membership; check its count, ids and roles";
    if ((o->lease_reads || o->lease_ns) && !o->check_quorum)
        return "leases need check_quorum";
    if (o->lease_ns >= RAFT_NUMBER_MAX)
        return "lease_ns is out of range; keep it below the election timeout";
    if (o->drift_ppm > 500000)
        return "drift_ppm must be at most 500000";
    return NULL;
}

/* Checks that the indexes are contiguous, and that the terms never decrease or exceed the hard
 * state's term. */
static const char *
fault_of_entries(const struct raft_options *o)
{
    for (size_t i = 0; i < o->entry_count; i++) {
        const struct raft_entry *e = &o->entries[i];
        uint64_t before = i ? e[-1].term : 0;
        if (!e->index || e->index >= RAFT_NUMBER_MAX || (i && e->index != e[-1].index + 1))
            return "the indexes of the entries are out of range or not contiguous";
        if (!e->term || e->term < before || e->term > o->hard_state.term)
            return "an entry's term is 0, below that of the entry before, or above hard_state.term";
        if (e->index == o->snapshot.index && e->term != o->snapshot.term)
            return "the entry at snapshot.index has another term than the snapshot";
        if (e->index == o->snapshot.index + 1 && e->term < o->snapshot.term)
            return "the entry after the snapshot has a lower term than the snapshot";
    }
    return NULL;
}

static const char *
fault_of_disk(const struct raft_options *o)
{
    const struct raft_snapshot *s = &o->snapshot;
    if (o->hard_state.term >= RAFT_NUMBER_MAX || s->index >= RAFT_NUMBER_MAX)
        return "hard_state.term or snapshot.index is out of range";
    if (s->term > o->hard_state.term && !o->etcd_rules)
        return "snapshot.term is above hard_state.term";
    if (!s->index != !s->term)
        return "only one of snapshot.index and snapshot.term is 0";
    if (o->entry_count && o->entries[0].index > s->index + 1)
        return "entries are missing between the snapshot and the first entry";
    if (o->entry_count && !s->config.count)
        return "there are entries, but snapshot.members is empty";
    const char *fault = fault_of_entries(o);
    if (fault)
        return fault;
    uint64_t last = o->entry_count ? o->entries[o->entry_count - 1].index : 0;
    if (last < s->index)
        last = s->index;
    if (o->hard_state.commit > last)
        return "hard_state.commit is beyond the last entry";
    if (o->applied > last || o->applied < s->index)
        return "`applied` is below snapshot.index or beyond the last entry";
    return NULL;
}

/* Loads the log. Entries that the checkpoint covers are kept for followers that lag slightly. */
static void
take_log(struct raft_log *log, const struct raft_options *o)
{
    size_t from = 0;
    uint64_t last = o->entry_count ? o->entries[o->entry_count - 1].index : 0;
    if (last < o->snapshot.index || !o->entry_count ||
        o->entries[0].index == o->snapshot.index + 1) {
        log->base_index = o->snapshot.index;
        log->base_term = o->snapshot.term;
        from = last <= o->snapshot.index ? o->entry_count : 0;
    } else if (o->entries[0].index > 1) {
        log->base_index = o->entries[0].index;
        log->base_term = o->entries[0].term;
        from = 1;
    }
    for (size_t i = from; i < o->entry_count; i++) {
        struct raft_entry entry = o->entries[i];
        bytes_ref(entry.data);
        raft_log_push(log, entry);
    }
    log->stable = log->taken = raft_log_last(log);
    log->applied = log->applying = o->applied;
    log->commit = o->hard_state.commit > o->applied ? o->hard_state.commit : o->applied;
}

/* Replays the configuration changes between the checkpoint and the applied index. The state machine
 * has already applied those entries, so they are not handed out again. */
static void
replay_config(struct raft *raft, const struct raft_options *o)
{
    struct raft_next next = {.config = o->snapshot.config};
    for (uint64_t i = o->snapshot.index + 1; i <= o->applied; i++) {
        const struct raft_entry *e = raft_log_at(&raft->log, i);
        struct raft_conf_change change;
        struct raft_next after;
        if (raft_entry_is_config(e->type) && !raft_decode_conf_change(e->type, e->data, &change) &&
            !raft_next(&next.config, &change, &after))
            next.config = after.config;
    }
    raft_config_set(raft, &next, o->applied);
}

/* Nobody supplies the data of an entry that is applied, so a follower could never get it from
 * memory. */
static void
drop_applied_unloaded(struct raft_log *log)
{
    uint64_t index = log->applied;
    while (index > log->base_index && !raft_entry_is_unloaded(raft_log_at(log, index)))
        index--;
    raft_log_compact(log, index + 1);
}

int
raft_open(struct raft **out_raft, const struct raft_options *options)
{
    const char *fault;
    return raft_open_why(out_raft, options, &fault);
}

int
raft_open_why(struct raft **out_raft, const struct raft_options *options, const char **out_fault)
{
    struct raft *raft = mem_zalloc(sizeof(*raft));
    raft->magic = RAFT_MAGIC;
    take_options(raft, options);
    int rc = 0;
    if ((*out_fault = fault_of_options(&raft->options)))
        rc = -SKEIN_EINVALID;
    else if ((*out_fault = fault_of_disk(options)))
        rc = -SKEIN_ECORRUPT;
    if (rc) {
        raft_close(raft);
        return rc;
    }
    raft->log.etcd_sizes = options->etcd_rules;
    take_log(&raft->log, options);
    raft->snapshot = options->snapshot;
    raft->term = options->hard_state.term;
    raft->vote = options->hard_state.vote;
    replay_config(raft, options);
    drop_applied_unloaded(&raft->log);
    raft_become_follower(raft, raft->term, RAFT_NONE);
    if (!mutation_on(MUTATION_RESTART_BREAKS_PROMISE))
        raft_promise(raft, RAFT_NONE);
    raft->hard_taken = (struct raft_hard_state){raft->term, raft->vote, raft->log.commit};
    raft->seen_term = raft->term;
    *out_raft = raft;
    return 0;
}

static void
drop_messages(struct raft_messages *list)
{
    for (size_t i = 0; i < list->count; i++)
        raft_message_deinit(&list->items[i]);
    mem_free(list->items);
}

void
raft_close(struct raft *raft)
{
    if (!raft)
        return;
    skein_assert(raft->magic == RAFT_MAGIC);
    raft_log_deinit(&raft->log);
    for (uint32_t i = 0; i < raft->config.count; i++)
        raft_progress_deinit(raft_peer_at(raft, i));
    drop_messages(&raft->messages);
    drop_messages(&raft->after_append);
    mem_free(raft->reads);
    mem_free(raft->read_states);
    raft->magic = 0;
    mem_free(raft);
}
