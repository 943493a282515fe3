/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/keyspace/keyspace.h"
#include "replica/history/format.h"
#include "kv/sim/commands/reference.h"
#include "kv/sim/rules/record.h"
#include "sim/world/disk_audit.h"

/*
 * Every copy of an entry or a state is compared with the first when it is used. A later comparison
 * would miss most differences, because the clients soon overwrite their few keys.
 */

static uint64_t
entry_hash(const struct raft_entry *entry)
{
    /* The history keeps no changes of members. */
    return rules_hash_bytes(0, entry->type == RAFT_ENTRY_NORMAL ? entry->data : (struct bytes){0});
}

/* What can be compared after every entry without reading a table. */
static uint64_t
effect_hash(const struct replica *replica)
{
    const struct keyspace *keys = kv_machine_keys(replica->machine);
    const struct txn_locks *locks = &replica->sessions->locks;
    const uint64_t words[] = {replica->log_time_ms,
                              edition_pack(replica->edition),
                              locks->floor,
                              locks->last_record_number,
                              locks->held_count,
                              locks->record_count,
                              keys->command_count,
                              keys->dbs[0].key_count,
                              keys->dbs[0].expiring_count};
    return rules_hash_bytes(0, bytes_borrow(words, sizeof words));
}

static bool
agrees_on_state(const struct rules_act *act, uint64_t index)
{
    const struct replica *replica = act->replica;
    const struct keyspace *keys = kv_machine_keys(replica->machine);
    if (keys->failure)
        return true;
    uint64_t hash = rules_hash(effect_hash(replica), sim_state_checksum(keys));
    return rules_agree(act, KEY(FACT_STATE, rules_log_key(replica), index),
                       rules_hash(hash, sessions_checksum(replica->sessions)));
}

void
copies_on_applied(const struct rules_act *act)
{
    const struct replica *replica = act->replica;
    const struct rules_log *log = act->log;
    uint64_t index = replica->applied_index;
    if (witness_is_self(replica))
        return;
    if (!rules_agree(act, KEY(FACT_ENTRY, log->key, index), entry_hash(act->subject)))
        rules_broken(act, "entry %" PRIu64 " has other bytes than elsewhere", index);
    if (!rules_agree(act, KEY(FACT_EFFECT, log->key, index), effect_hash(replica)))
        rules_broken(act, "entry %" PRIu64 " leaves other counters than elsewhere", index);
    if (index > log->index && (replica->edition.log < log->edition.log ||
                               replica->edition.machine < log->edition.machine))
        rules_broken(act, "entry %" PRIu64 " lowers the edition", index);
}

void
copies_on_capture(const struct rules_act *act)
{
    if (witness_is_self(act->replica))
        return;
    if (act->number != act->replica->applied_index)
        rules_broken(act, "it saves the state of index %" PRIu64 " as that of %" PRIu64,
                     act->replica->applied_index, act->number);
    if (act->replica->quarantine.cause != QUARANTINE_NONE)
        rules_broken(act, "it saves a state that is quarantined");
    if (!agrees_on_state(act, act->number))
        rules_broken(act, "it saves another state of index %" PRIu64 " than was seen before",
                     act->number);
}

void
copies_on_loaded(const struct rules_act *act)
{
    const struct replica *replica = act->replica;
    const struct sim_plan *plan = &act->rules->cluster->plan;
    /* A tool opens every Raft group of the root as the first. */
    bool is_tool = !replica->host->options.link;
    if (witness_is_self(replica) || (is_tool && plan->group_count > 1))
        return;
    /* Two backups from the history may end at different commands of one entry. */
    if (is_tool && !rules_get(act, KEY(FACT_STATE, rules_log_key(replica), replica->applied_index)))
        return;
    if (!is_tool)
        rules_set(act, KEY(FACT_LOADED, rules_log_key(replica), replica->host->raft_id, act->boot),
                  replica->applied_index);
    if (!agrees_on_state(act, replica->applied_index))
        rules_broken(act, "it has loaded another state of index %" PRIu64 " than was saved",
                     replica->applied_index);
}

/* A missing sync would otherwise show only if the power failed before the next one. */
void
copies_on_published(const struct rules_act *act)
{
    const char *path = act->subject;
    const struct sim_host *host = ((struct sim_backend *)skein_shard_backend())->host;
    if (sim_disk_could_lose(host->disk, path))
        rules_broken(act, "%s counts as durable, but a power loss could take it", path);
}

void
copies_on_record(const struct rules_act *act)
{
    const struct history_block *block = act->subject;
    uint64_t run = act->replica->recorder.run, last_index = block->index + block->count - 1;
    const struct rules_key end = {FACT_RUN_END, act->log->key, act->node, run};
    if (last_index > act->replica->applied_index)
        rules_broken(act, "its history gets entry %" PRIu64 ", which is not applied", last_index);
    /* A run is named after the index that precedes it. */
    rules_raise(act, end, run);
    if (block->index > rules_get(act, end) + 1)
        rules_broken(act, "its history hides a gap before entry %" PRIu64, block->index);
    rules_raise(act, end, last_index);
}

void
copies_on_replay(const struct rules_act *act)
{
    const struct raft_entry *entry = act->subject;
    uint64_t known = rules_get(act, KEY(FACT_ENTRY, rules_log_key(act->replica), entry->index));
    if (act->rules->cluster->plan.group_count == 1 && known && known != entry_hash(entry))
        rules_broken(act, "entry %" PRIu64 " of the history is not the one that was applied",
                     entry->index);
}

void
copies_on_feed(const struct rules_act *act)
{
    uint64_t loaded =
        rules_get(act, KEY(FACT_LOADED, act->log->key, act->replica->host->raft_id, act->boot));
    if (act->number < loaded)
        rules_broken(act, "its feed hides the gap between index %" PRIu64 " and %" PRIu64,
                     act->number, loaded);
}
