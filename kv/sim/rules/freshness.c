/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/history/catalog.h"
#include "kv/server/pubsub/feed/internal.h"
#include "kv/sim/rules/record.h"

/*
 * Backups, feeds, positions in the history, the map and the reports of replicas must each pass a
 * read barrier that began after they were requested. A missing barrier would rarely give a wrong
 * result, so these rules check for the barrier and not for the result. sim/world/judge.c checks the
 * barrier itself, like any other read.
 */

static bool
is_barrier(const struct request *request)
{
    return request->kind == REPLICA_READ && request->level == REPLICA_FOLLOWER &&
           request->command.count == 0;
}

void
freshness_on_queued(const struct rules_act *act)
{
    if (is_barrier(act->subject))
        rules_set(act, KEY(FACT_QUEUED_NS, (uintptr_t)act->subject), act->now_ns);
}

void
freshness_on_answer(const struct rules_act *act)
{
    const struct request *request = act->subject;
    if (is_barrier(request) && request->state != REQUEST_FORWARDED)
        rules_raise(act, KEY(FACT_BARRIER_NS, act->log->key, act->node),
                    rules_get(act, KEY(FACT_QUEUED_NS, (uintptr_t)request)));
}

void
freshness_on_vouch(const struct rules_act *act)
{
    if (rules_get(act, KEY(FACT_BARRIER_NS, act->log->key, act->node)) < act->number)
        rules_broken(act, "%s counts as current without a read barrier",
                     (const char *)act->subject);
}

void
freshness_on_watermark(const struct rules_act *act)
{
    const struct history_watermark *watermark = act->subject;
    uint64_t next_ns = rules_get(act, KEY(FACT_APPLIED_NS, act->log->key, watermark->index + 1));
    uint64_t ahead_ns = (uint64_t)act->rules->cluster->clock_ahead_ns;
    if (next_ns && (SIM_WALL_START + next_ns + ahead_ns) / MS_NS < watermark->time_ms)
        rules_broken(act, "its mark of the history lacks the earlier entry %" PRIu64,
                     watermark->index + 1);
}

void
freshness_on_retire(const struct rules_act *act)
{
    const struct partition *partition = act->subject;
    const struct rules_log *log = rules_log_of(act->rules, partition->id);
    uint32_t voter_count = 0, current_count = 0;
    if (!log || rules_was_recovered(act, partition->id))
        return;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        const struct partition_holder *holder = &partition->holders[i];
        if (holder->role != PARTITION_VOTER)
            continue;
        voter_count++;
        current_count +=
            rules_get(act, KEY(FACT_BARRIER_NS, log->key, holder->node)) >= act->number;
    }
    if (2 * current_count <= voter_count)
        rules_broken(act, "it deletes partition %u, though only %u of %u voters proved current",
                     partition->id, current_count, voter_count);
}

void
freshness_on_subscribe(const struct rules_act *act)
{
    const struct kv_follower *follower = act->subject;
    for (uint32_t id = 0; id < follower->base.stream_count && !follower->is_ending; id++) {
        const struct kv_feed_stream *stream = kv_feed_stream_at(follower, id);
        if (stream && !kv_slots_is_empty(stream->slots) &&
            (!stream->has_subscribers || stream->base.version_min < act->number))
            rules_broken(act, "a subscription is confirmed, but partition %u may ignore it", id);
    }
}
