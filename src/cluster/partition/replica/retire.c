/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides what happens to a replica's directory that the map no longer lists. The map does not
 * prove that other nodes have the data, because the map may come from a recovered root, or follow a
 * recovery from a worse replica. So the directory stays until a majority of the partition's voters
 * report that they are current.
 *
 *   they continue its Raft cluster    deleted, since they have all that it had committed
 *   they were recovered from another  quarantined, since it may have writes that they lack
 *
 * No verdict is stored. After a crash, the directory is found and judged again.
 */
#include "base/assert.h"
#include "base/audit_act.h"
#include "base/sometimes.h"
#include "cluster/partition/internal.h"
#include "core/backoff.h"
#include "obs/log.h"

#define RETRY_NS_MIN (100 * MS_NS)
#define RETRY_NS_MAX (5 * SECOND_NS)

enum verdict { VERDICT_RETRY, VERDICT_KEEP, VERDICT_DELETE, VERDICT_QUARANTINE };

/* @lineage identifies the Raft cluster of the directory. A recovery starts a new lineage. */
static enum verdict
ask_successors(struct partition_shard *shard, struct partition_map *map,
               struct partition *partition, uint64_t lineage)
{
    struct replica_reports replica_reports;
    uint32_t voter_count = 0, same_count = 0, other_count = 0;
    replica_reports_of_holders(shard, map, partition->id, &replica_reports);
    for (const struct replica_report *one = replica_reports.list;
         one < replica_reports.list + replica_reports.count; one++) {
        if (!replica_report_is_listed(one) ||
            partition_holder(partition, one->node)->role != PARTITION_VOTER)
            continue;
        voter_count++;
        if (one->state != REPLICA_REPORT_CURRENT)
            continue;
        if (one->lineage == lineage)
            same_count++;
        else
            other_count++;
    }
    replica_reports_deinit(&replica_reports);
    skein_assert(same_count + other_count <= voter_count);
    if (2 * same_count > voter_count)
        return VERDICT_DELETE;
    if (2 * other_count > voter_count) {
        sometimes("move.old_replica_diverged");
        return VERDICT_QUARANTINE;
    }
    sometimes("move.old_replica_kept_without_proof");
    return VERDICT_RETRY;
}

struct usage {
    struct partition_host *host;
    const struct part_replica_dir *dir;
    /*
     * The replica that is asking, which has closed the directory and so does not count as using it.
     * May be NULL.
     */
    const struct part_replica *asking;
    uint32_t epoch;
    bool is_used;
};

/*
 * Checks whether this shard may still use the directory. A shard with an older map could yet open
 * it.
 */
static int64_t
look_for_user(void *arg)
{
    struct usage *usage = arg;
    struct partition_shard *shard = partition_host_shard(usage->host);
    usage->is_used |= !shard->map || shard->map->epoch < usage->epoch;
    list_for_each (link, &shard->part_replicas) {
        const struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
        usage->is_used |= part_replica != usage->asking && part_replica->id == usage->dir->id &&
                          part_replica->since == usage->dir->since;
    }
    return 0;
}

/* Decides what to do with @dir. Runs on shard 0, and suspends. */
static enum verdict
judge(struct partition_host *host, struct partition_map *map, const struct part_replica_dir *dir,
      const struct part_replica *asking)
{
    struct partition_shard *shard = host->shards[0];
    struct partition *partition = partition_map_find(map, dir->id);
    /* part_replica_dir_drop_copy and part_replicas_sweep handle the child of an aborted split. */
    if (dir->kind != PART_REPLICA_DIR_PLAIN || !part_replica_dir_is_unlisted(host, map, dir) ||
        !partition || partition_is_child(map, partition) || partition_is_home(map, partition))
        return VERDICT_KEEP;
    struct usage usage = {host, dir, asking, map->epoch, partition->recovering};
    partition_on_all(look_for_user, &usage);
    if (usage.is_used)
        return VERDICT_RETRY;
    uint64_t asked = audit_moment();
    uint64_t lineage = 0;
    enum part_replica_content content = part_replica_dir_content(host, dir->path, &lineage);
    if (content == PART_REPLICA_FOREIGN)
        return VERDICT_KEEP;
    enum verdict verdict = content == PART_REPLICA_NOTHING
                               ? VERDICT_DELETE
                               : ask_successors(shard, map, partition, lineage);
    /* A node that replaces a lost one opens that node's replicas, and gets nothing for them. */
    if (verdict == VERDICT_QUARANTINE && part_replica_dir_is_empty(host, dir)) {
        content = PART_REPLICA_NOTHING;
        verdict = VERDICT_DELETE;
    }
    skein_assert(shard->map->epoch >= map->epoch);
    /* A recovery that has begun meanwhile may have chosen this directory. */
    if (skein_cancelled() || partition_map_find(shard->map, dir->id)->recovering)
        return VERDICT_RETRY;
    audit_act_if(verdict == VERDICT_DELETE && content == PART_REPLICA_DATA, AUDIT_ACT_RETIRES, NULL,
                 partition, asked);
    if (verdict == VERDICT_DELETE)
        obs_log(OBS_INFO, "partition", "replica removed", "node=%u partition=%u", shard->node,
                dir->id);
    return verdict;
}

struct question {
    const struct part_replica *part_replica;
    enum verdict verdict;
};

static int64_t
judge_part_replica(void *arg)
{
    struct question *question = arg;
    const struct part_replica *part_replica = question->part_replica;
    struct partition_host *host = part_replica->shard->host;
    struct partition_map *map = host->shards[0]->map;
    if (map)
        question->verdict = judge(
            host, partition_map_ref(map),
            &(struct part_replica_dir){part_replica->dir, part_replica->id, part_replica->since},
            part_replica);
    partition_map_unref(map);
    return 0;
}

bool
retire_may_delete(const struct part_replica *part_replica)
{
    struct question question = {part_replica};
    partition_on_shard(0, judge_part_replica, &question);
    return question.verdict == VERDICT_DELETE;
}

static uint32_t
judge_all(struct partition_host *host)
{
    struct partition_map *map = partition_map_ref(host->shards[0]->map);
    struct part_replica_dirs dirs;
    /*
     * If the listing fails, count that as one undecided directory, so that the caller scans the
     * folder again.
     */
    uint32_t left_count = part_replica_dirs_list(host, &dirs) < 0;
    for (size_t i = 0; i < dirs.count && !skein_cancelled(); i++) {
        const struct part_replica_dir *dir = &dirs.list[i];
        enum verdict verdict = judge(host, map, dir, NULL);
        left_count += verdict == VERDICT_RETRY;
        if (verdict == VERDICT_DELETE)
            part_replica_dir_remove(dir->path);
        else if (verdict == VERDICT_QUARANTINE)
            part_replica_dir_quarantine(
                host, dir->id, dir->path,
                "the partition's current replicas were not copied from it, as after a recovery");
    }
    part_replica_dirs_deinit(&dirs);
    partition_map_unref(map);
    return left_count;
}

void
retire_main(void *arg)
{
    struct partition_host *host = arg;
    struct partition_shard *shard = host->shards[0];
    uint64_t retry_ns = RETRY_NS_MIN;
    while (!skein_cancelled()) {
        uint32_t epoch = shard->map ? shard->map->epoch : 0;
        uint32_t left_count = epoch ? judge_all(host) : 0;
        if (left_count && retry_ns < RETRY_NS_MAX && 2 * retry_ns >= RETRY_NS_MAX)
            obs_log(OBS_WARN, "partition",
                    "keeping unlisted replicas until other nodes show that they have the data",
                    "node=%u count=%u", shard->node, left_count);
        retry_ns = left_count ? backoff_doubled(retry_ns, 1, RETRY_NS_MAX) : RETRY_NS_MIN;
        if ((shard->map ? shard->map->epoch : 0) == epoch)
            (void)!skein_wait(&shard->map_changed,
                              left_count ? skein_deadline_in(retry_ns) : SKEIN_NEVER);
        /* Pause, because a split changes the map several times in quick succession. */
        (void)!skein_sleep(skein_deadline_in(RETRY_NS_MIN));
    }
}
