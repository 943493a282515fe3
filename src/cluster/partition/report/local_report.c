/* SPDX-License-Identifier: Apache-2.0 */
/*
 * PEER_REPLICAS, a node's report on its own replicas. A follower cannot tell from its log whether
 * it lags, so a replica counts as current only after a read barrier that began after the question.
 *
 *   request: u32 partition, or REPLICA_REPORTS_ALL | u8 enum extras
 *   reply:   for each replica, u32 partition | u32 since | u8 state | u64 lineage |
 *            u64 last term | u64 last index | u64 commit | u64 applied |
 *            u64 keys | u8 count x (u16 node | u8 roles);
 *            then the outlook (outlook.h) and the links (local_links.c)
 */
#include <stdio.h>

#include "base/amount.h"
#include "base/audit_act.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "peer/call.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/peer/sickness.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"
#include "peer/timeouts.h"

/*
 * A readiness probe waits only this long for a read barrier. The next probe sees the result of a
 * slower barrier.
 */
#define READY_WAIT_NS (100 * MS_NS)
/*
 * The timeout of a read barrier on a non-voting replica, which may be far away, and the pause
 * between rounds of such barriers. The pause grows with the number of replicas, because barriers
 * wake idle partitions.
 */
#define COPY_BARRIER_NS (30000 * MS_NS)
#define COPY_GAP_NS_PER_PARTITION (20 * MS_NS)
#define LOOK_NS (2 * MS_NS)

/* Whether a report includes the node's links, its outlook and its relayed peers. */
enum extras { EXTRAS_NONE, EXTRAS_ALL = 3 };

struct subject;

struct visit {
    struct partition_host *host;
    uint32_t partition;
    uint64_t since_ns; /* a barrier that began before this time proves nothing */
    uint64_t until_ns;
    struct replica_reports *found;
    bool (*describe)(const struct visit *visit, const struct subject *subject);
    uint64_t asked; /* an audit_moment */
    struct partition_disk_state *disk;
    /* After this time, replicas without a leader are no longer awaited. */
    uint64_t leaderless_until_ns;
};

struct barrier {
    struct replica *replica;
    struct currency *currency;
    uint64_t timeout_ns;
};

static void
barrier_main(void *arg)
{
    struct barrier *barrier = arg;
    uint64_t begun_ns = skein_now_ns();
    if (control_catch_up(barrier->replica, begun_ns + barrier->timeout_ns) == 0 &&
        begun_ns > barrier->currency->proven_ns)
        barrier->currency->proven_ns = begun_ns;
    barrier->currency->barrier_count--;
    mem_free(barrier);
}

/* One open replica on the current shard. */
struct subject {
    uint32_t partition, since;
    struct replica *replica;
    struct currency *currency;
    struct skein_scope *scope; /* joined before the replica closes */
};

/* Calls @step, which must not suspend, for each open replica of this shard. **Returns** whether any
 * call returned true. */
static bool
each_open(const struct visit *visit, bool (*step)(const struct visit *, const struct subject *))
{
    struct partition_host *host = visit->host;
    struct partition_shard *shard = partition_host_shard(host);
    struct replica *root = shard->index == 0 ? host->options.root : NULL;
    bool any = false, all = visit->partition == REPLICA_REPORTS_ALL;
    for (uint32_t i = 0; root && !shard->stopping && i < replica_group_count(root); i++)
        if (all || i == visit->partition)
            any |= step(visit, &(struct subject){i, 0, replica_group(root, i),
                                                 &host->root_currency[i], &shard->serving});
    list_for_each (link, &shard->part_replicas) {
        struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
        if (!part_replica->is_home && part_replica->replica &&
            (all || part_replica->id == visit->partition))
            any |= step(visit, &(struct subject){part_replica->id, part_replica->since,
                                                 part_replica->replica, &part_replica->currency,
                                                 &part_replica->users});
    }
    return any;
}

static bool
is_proven(const struct visit *visit, const struct subject *subject)
{
    /*
     * No replica counts as current while the disk is stalled. An idle replica could pass a read
     * barrier without its disk, but could not acknowledge a write.
     */
    if (visit->disk->stall_ns > 0)
        return false;
    if (subject->currency->proven_ns >= visit->since_ns)
        return replica_is_intact(subject->replica);
    /* A witness has no state that could lag, and runs no barrier. */
    return control_is_witness(subject->replica) &&
           replica_phase(subject->replica) == REPLICA_RUNNING && replica_leader(subject->replica);
}

static bool
expects_leader(const struct visit *visit, const struct subject *subject)
{
    return replica_leader(subject->replica) || skein_now_ns() < visit->leaderless_until_ns;
}

static void
spawn_barrier(const struct subject *subject, uint64_t timeout_ns)
{
    struct barrier *barrier = mem_alloc(sizeof *barrier);
    *barrier = (struct barrier){subject->replica, subject->currency, timeout_ns};
    if (skein_spawn(subject->scope, "barrier", barrier_main, barrier, SKEIN_STACK_SMALL) == 0)
        subject->currency->barrier_count++;
    else
        mem_free(barrier);
}

void
partition_disk_state_add(struct partition_disk_state *disk, const struct replica *replica)
{
    disk->stall_ns = amount_max(disk->stall_ns, replica_disk_stall_ns(replica));
    disk->sync = sync_speed_slower(disk->sync, replica_sync_speed(replica));
    if (disk->checkpoint_failure == 0)
        disk->checkpoint_failure = control_figures(replica).checkpoint_failure;
    disk->is_damaged |= replica_quarantine(replica, NULL) == QUARANTINE_DAMAGED;
}

static bool
begin_barrier(const struct visit *visit, const struct subject *subject)
{
    partition_disk_state_add(visit->disk, subject->replica);
    if (visit->disk->stall_ns > 0)
        return false;
    if (!replica_is_intact(subject->replica))
        subject->currency->proven_ns = 0;
    if (!replica_is_intact(subject->replica) || is_proven(visit, subject) ||
        !expects_leader(visit, subject))
        return false;
    spawn_barrier(subject, timeouts_ns(replica_timeouts(subject->replica), TIMEOUT_BARRIER));
    return true;
}

static bool
awaits_barrier(const struct visit *visit, const struct subject *subject)
{
    return subject->currency->barrier_count > 0 && !is_proven(visit, subject) &&
           expects_leader(visit, subject);
}

void
replica_report_note_members(struct replica_report *report, const struct replica *replica)
{
    const struct raft_config *config = replica_config(replica);
    report->applied_index = replica_applied_index(replica);
    report->member_count = (uint8_t)config->count;
    for (uint32_t i = 0; i < config->count; i++)
        report->members[i] = (struct replica_report_member){
            (uint16_t)replica_raft_node(config->ids[i]), config->roles[i]};
}

static bool
describe(const struct visit *visit, const struct subject *subject)
{
    const struct partition_options *options = &visit->host->options;
    struct replica *replica = subject->replica;
    struct replica_status status;
    replica_status(replica, &status);
    struct replica_report *replica_report =
        replica_reports_add(visit->found, subject->partition, options->replica.node);
    replica_report->since = subject->since;
    replica_report->state = is_proven(visit, subject)     ? REPLICA_REPORT_CURRENT
                            : status.raft.last_index == 0 ? REPLICA_REPORT_EMPTY
                            : replica_leader(replica)     ? REPLICA_REPORT_BEHIND
                                                          : REPLICA_REPORT_LEADERLESS;
    if (atomic_load(&visit->host->has_lost_files))
        replica_report->state = REPLICA_REPORT_EMPTY;
    audit_act_if(replica_report->state == REPLICA_REPORT_CURRENT && !control_is_witness(replica),
                 AUDIT_ACT_VOUCHES, replica, "a reported replica", visit->asked);
    replica_report->lineage = wire_load(status.cluster_id, 8);
    replica_report->last_term = status.raft.last_term;
    replica_report->last_index = status.raft.last_index;
    replica_report->commit_index = status.raft.hard_state.commit;
    if (options->hooks->count_keys && !control_is_witness(replica) &&
        replica_machine_is_whole(replica))
        replica_report->key_count = (int64_t)options->hooks->count_keys(replica);
    replica_report_note_members(replica_report, replica);
    return true;
}

static int64_t
begin_barriers(void *visit)
{
    (void)each_open(visit, begin_barrier);
    return 0;
}

static int64_t
describe_shard(void *arg)
{
    const struct visit *visit = arg;
    while (each_open(visit, awaits_barrier) && skein_now_ns() < visit->until_ns &&
           skein_sleep(skein_deadline_in(LOOK_NS)) == 0)
        continue;
    (void)each_open(visit, visit->describe);
    return 0;
}

/*
 * Starts the read barriers on all shards before waiting for any, so that a slow barrier does not
 * use up the time of the others.
 */
static void
visit_shards(struct visit *visit)
{
    struct partition_disk_state disk = {0};
    visit->disk = &disk;
    partition_on_all(begin_barriers, visit);
    partition_on_all(describe_shard, visit);
    visit->disk = NULL;
    if (visit->partition == REPLICA_REPORTS_ALL)
        visit->host->disk = disk;
}

struct partition_disk_state
partition_disk_state(const struct partition_shard *shard)
{
    return shard->host->disk;
}

void
local_report_request(struct wire_writer *out, uint32_t partition)
{
    wire_put_u32(out, partition);
    wire_put_u8(out, partition == REPLICA_REPORTS_ALL ? EXTRAS_ALL : EXTRAS_NONE);
}

static void
put_replica_report(struct wire_writer *out, const struct replica_report *replica_report)
{
    wire_put_u32(out, replica_report->partition);
    wire_put_u32(out, replica_report->since);
    wire_put_u8(out, (uint8_t)replica_report->state);
    wire_put_u64(out, replica_report->lineage);
    wire_put_u64(out, replica_report->last_term);
    wire_put_u64(out, replica_report->last_index);
    wire_put_u64(out, replica_report->commit_index);
    wire_put_u64(out, replica_report->applied_index);
    wire_put_u64(out, (uint64_t)replica_report->key_count);
    wire_put_u8(out, replica_report->member_count);
    for (uint32_t i = 0; i < replica_report->member_count; i++) {
        wire_put_u16(out, replica_report->members[i].node);
        wire_put_u8(out, replica_report->members[i].roles);
    }
}

bool
local_report_decode(struct bytes reply, uint32_t node, struct replica_reports *out)
{
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    size_t count = out->count;
    bool has_current_root = false;
    while (!in.failed && wire_left(&in) > 0) {
        uint32_t partition = wire_get_u32(&in);
        if (partition == OUTLOOK_TAG && out->context) {
            outlook_merge(&out->context->outlook, &in);
            continue;
        }
        if (partition == LOCAL_RELAYED_TAG && out->context) {
            local_relayed_decode(&in, node, out->context);
            continue;
        }
        if (partition == LOCAL_LINKS_TAG && out->context) {
            local_links_decode(&in, node, has_current_root, out->context);
            break;
        }
        struct replica_report *replica_report = replica_reports_add(out, partition, node);
        replica_report->since = wire_get_u32(&in);
        uint8_t state = wire_get_u8(&in);
        replica_report->state = state < REPLICA_REPORT_STATE_END ? state : REPLICA_REPORT_UNKNOWN;
        has_current_root |= partition == 0 && state == REPLICA_REPORT_CURRENT;
        replica_report->lineage = wire_get_u64(&in);
        replica_report->last_term = wire_get_u64(&in);
        replica_report->last_index = wire_get_u64(&in);
        replica_report->commit_index = wire_get_u64(&in);
        replica_report->applied_index = wire_get_u64(&in);
        replica_report->key_count = (int64_t)wire_get_u64(&in);
        replica_report->member_count = wire_get_u8(&in);
        in.failed |= replica_report->member_count > RAFT_MEMBERS_MAX;
        for (uint32_t i = 0; !in.failed && i < replica_report->member_count; i++) {
            replica_report->members[i].node = wire_get_u16(&in);
            replica_report->members[i].roles = wire_get_u8(&in);
        }
    }
    if (in.failed)
        out->count = count;
    return !in.failed;
}

struct link_trial {
    struct partition_shard *shard;
    struct wire_writer cuts;
};

static void
try_links_main(void *arg)
{
    struct link_trial *trial = arg;
    local_links_try(trial->shard, &trial->cuts);
}

/* Tests the links while the read barriers run, so that the test does not delay the report. */
static void
visit_with_links(struct visit *visit, struct link_trial *trial)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    if (trial->shard->map &&
        skein_spawn(&scope, "partition-links", try_links_main, trial, SKEIN_STACK_LARGE) < 0)
        try_links_main(trial);
    visit_shards(visit);
    skein_scope_join(&scope);
}

int
local_report_serve(void *arg, const struct peer_request *request, struct wire_writer *reply)
{
    struct partition_host *host = arg;
    struct wire_reader in = wire_reader_of(request->body.data, request->body.count);
    struct replica_reports found = {0};
    struct link_trial trial = {.shard = host->shards[0]};
    struct visit visit = {
        host,           wire_get_u32(&in),
        skein_now_ns(), timeouts_deadline(partition_timeouts(host->shards[0]), TIMEOUT_BARRIER),
        &found,         describe,
        audit_moment()};
    if (in.failed)
        return -SKEIN_EPROTO;
    /*
     * Wait briefly for replicas without a leader, because a leadership transfer leaves them so for
     * a moment.
     */
    visit.leaderless_until_ns =
        timeouts_deadline(partition_timeouts(host->shards[0]), TIMEOUT_EXCHANGE);
    bool has_extras = wire_get_u8(&in) >= EXTRAS_ALL;
    if (has_extras)
        visit_with_links(&visit, &trial);
    else
        visit_shards(&visit);
    int rc = part_replica_dirs_describe(host, visit.partition, &found);
    for (size_t i = 0; i < found.count; i++)
        put_replica_report(reply, &found.list[i]);
    if (has_extras) {
        outlook_put(host, reply);
        local_relayed_put(host, reply);
        local_links_put(host, &trial.cuts, reply);
    }
    wire_writer_deinit(&trial.cuts);
    replica_reports_deinit(&found);
    return rc;
}

/* Whether the replica is leaving or has just been added by a move. Readiness ignores such replicas,
 * because otherwise every rebalancing would take the traffic away from all nodes. */
static bool
is_in_transit(const struct partition *partition, const struct partition_holder *holder)
{
    bool is_newest = true, has_elder = false;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        uint32_t since = partition_holder_at(partition, i)->since;
        is_newest &= since <= holder->since;
        has_elder |= since < holder->since;
    }
    return holder->role == PARTITION_LEAVING || (partition->moving && is_newest && has_elder);
}

/* A cheaper form of describe for the readiness check, which runs every second. */
static bool
list_if_current(const struct visit *visit, const struct subject *subject)
{
    if (!is_proven(visit, subject) || atomic_load(&visit->host->has_lost_files))
        return false;
    replica_reports_add(visit->found, subject->partition, visit->host->options.replica.node)
        ->since = subject->since;
    return true;
}

/* This node's holder entry in @partition if readiness depends on that replica, or else NULL. */
static const struct partition_holder *
needed_holder(const struct partition_shard *shard, struct partition *partition)
{
    const struct partition_holder *holder =
        partition ? partition_holder(partition, shard->node) : NULL;
    /*
     * Ignore non-voting replicas once the node has been ready. A split does not wait for them, so
     * they lag afterwards, and that must not make their nodes unready.
     */
    if (holder && holder->role == PARTITION_LEARNER && shard->host->was_ready &&
        !atomic_load(&shard->host->has_lost_files))
        return NULL;
    return holder && !is_in_transit(partition, holder) ? holder : NULL;
}

static bool
is_needed(const struct partition_shard *shard, const struct replica_report *replica_report)
{
    struct replica *root = shard->host->options.root;
    if (root && replica_report->partition < replica_group_count(root) && replica_report->since == 0)
        return true;
    struct partition *partition =
        shard->map ? partition_map_find(shard->map, replica_report->partition) : NULL;
    const struct partition_holder *holder = needed_holder(shard, partition);
    return holder && holder->since == replica_report->since &&
           !partition_is_child(shard->map, partition);
}

bool
partition_is_ready(struct partition_shard *shard, char out_why[256])
{
    struct partition_host *host = shard->host;
    struct replica *root = host->options.root;
    struct replica_reports found = {0};
    /*
     * Accept any read barrier that has ever passed (since_ns is 1), because a partition that loses
     * its leader must not make all its nodes unready.
     */
    visit_shards(&(struct visit){host, REPLICA_REPORTS_ALL, 1, skein_deadline_in(READY_WAIT_NS),
                                 &found, list_if_current});
    uint32_t count = root ? replica_group_count(root) : 0, current_count = 0;
    for (uint32_t i = 0; shard->map && i < shard->map->count; i++)
        count += needed_holder(shard, &shard->map->partitions[i]) != NULL;
    for (size_t i = 0; i < found.count; i++)
        current_count += is_needed(shard, &found.list[i]);
    replica_reports_deinit(&found);
    enum partition_admission admission = atomic_load(&host->admission.state);
    out_why[0] = '\0';
    if (admission == PARTITION_REMOVED)
        snprintf(out_why, 256, "it was removed from the partition map");
    else if (admission == PARTITION_UNCONFIRMED ||
             (!shard->map && (!root || fence_map(root, NULL))))
        snprintf(out_why, 256, "it waits for the partition map");
    else if (atomic_load(&host->failing)) /* a replica may have failed since it was counted */
        snprintf(out_why, 256, "one of its replicas has failed");
    else if (current_count < count)
        snprintf(out_why, 256, "only %u of its %u replicas have caught up", current_count, count);
    host->was_ready |= shard->map && out_why[0] == '\0';
    return out_why[0] == '\0';
}

/* ---- the lag of copies without a vote ---- */

static bool
renew_proof(const struct visit *visit, const struct subject *subject)
{
    if (!replica_is_intact(subject->replica))
        return false;
    struct replica_report *report =
        replica_reports_add(visit->found, subject->partition, visit->host->options.replica.node);
    report->since = subject->since;
    report->proven_ns = subject->currency->proven_ns;
    replica_report_note_members(report, subject->replica);
    if (!replica_report_votes(report) && replica_leader(subject->replica) &&
        subject->currency->barrier_count == 0)
        spawn_barrier(subject, COPY_BARRIER_NS);
    return true;
}

static int64_t
renew_proofs(void *visit)
{
    (void)each_open(visit, renew_proof);
    return 0;
}

static bool
is_learner(const struct partition_shard *shard)
{
    struct replica_report self = {.node = shard->node};
    if (!shard->host->options.root)
        return false;
    replica_report_note_members(&self, shard->host->options.root);
    return !replica_report_votes(&self);
}

/*
 * Returns this node's holder entry in @partition if the node has a non-voting replica with its own
 * directory, and otherwise NULL.
 */
static const struct partition_holder *
copy_holder(const struct partition_shard *shard, struct partition *partition)
{
    const struct partition_holder *holder =
        partition ? partition_holder(partition, shard->node) : NULL;
    if (!holder || holder->role != PARTITION_LEARNER || partition_is_home(shard->map, partition) ||
        partition_is_child(shard->map, partition))
        return NULL;
    return holder;
}

static bool
is_copy(const struct partition_shard *shard, const struct replica_report *report)
{
    struct replica *root = shard->host->options.root;
    if (root && report->partition < replica_group_count(root) && report->since == 0)
        return is_learner(shard);
    const struct partition_holder *holder =
        shard->map ? copy_holder(shard, partition_map_find(shard->map, report->partition)) : NULL;
    return holder && holder->since == report->since;
}

static bool
has_learners_copy(struct partition_map *map, const struct partition *partition)
{
    for (uint32_t i = 0; i < partition->holder_count; i++)
        if (partition_map_node(map, partition->holders[i].node)->flags & PARTITION_NODE_LEARNER)
            return true;
    return partition_is_home(map, partition);
}

/*
 * Returns how many non-voting replicas this node should have. Learner nodes get their partitions
 * one by one, so a learner also counts the partitions that no learner has yet. Otherwise a learner
 * that lacks most keys would seem up to date.
 */
static uint32_t
expected_copy_count(const struct partition_shard *shard)
{
    bool learner = is_learner(shard);
    uint32_t count = learner ? replica_group_count(shard->host->options.root) : 0;
    for (uint32_t i = 0; shard->map && i < shard->map->count; i++) {
        struct partition *partition = &shard->map->partitions[i];
        count +=
            copy_holder(shard, partition) || (learner && !has_learners_copy(shard->map, partition));
    }
    return count;
}

void
partition_measure_copies(struct partition_shard *shard, struct partition_copies *copies)
{
    struct replica_reports found = {0};
    copies->exist = expected_copy_count(shard) > 0;
    if (!copies->exist || skein_now_ns() < copies->next_ns)
        return;
    partition_on_all(renew_proofs,
                     &(struct visit){shard->host, REPLICA_REPORTS_ALL, .found = &found});
    uint32_t count = 0;
    uint64_t oldest_ns = skein_now_ns();
    for (size_t i = 0; i < found.count; i++) {
        if (!is_copy(shard, &found.list[i]))
            continue;
        count++;
        if (found.list[i].proven_ns < oldest_ns)
            oldest_ns = found.list[i].proven_ns;
    }
    replica_reports_deinit(&found);
    bool is_complete =
        count == expected_copy_count(shard) && !atomic_load(&shard->host->has_lost_files);
    copies->proven_ns = is_complete ? oldest_ns : 0;
    copies->next_ns = skein_deadline_in(count * COPY_GAP_NS_PER_PARTITION);
}
