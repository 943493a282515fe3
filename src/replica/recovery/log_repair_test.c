/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: whatever is damaged, and however often, a disk keeps the term it was in and its vote. */

#include "replica/recovery/recovery.h"
#include "tests/support/replica_cluster.h"

/* The second damage is found before the vote has come back into the log: what lies before it knows
 * the term alone. */
REPLICA_SCENARIO(damaged_twice, 2)
{
    test_start_all(cluster);
    test_leader(cluster);
    struct replica *replica = cluster->nodes[0].replica;
    struct wal_damage damage = {
        .hard_state = {.term = 70, .vote = 2}, .last_index = 9, .last_term = 60, .why = "a test"};
    struct raft_hard_state left = {.term = 70};
    EXPECT(repair_on_damage(replica->host, &damage) == 0);
    damage.hard_state = left;
    EXPECT(repair_on_damage(replica->host, &damage) == 0);
    EXPECT(repair_merge(replica, &left));
    EXPECT(left.term == 70);
    EXPECT(left.vote == 2);
}

static void
expect_promise(struct replica *replica, uint64_t term, uint64_t start_index, uint64_t last_index,
               uint64_t last_term)
{
    char why[512];
    replica->promise = (struct wal_damage){0};
    EXPECT(repair_load(replica, why) == 0);
    const struct wal_damage *promise = &replica->promise;
    EXPECT(promise->hard_state.term == term && promise->hard_state.commit == term - 60);
    EXPECT(promise->start_index == start_index && promise->last_index == last_index &&
           promise->last_term == last_term);
}

/* Of two promises, the file keeps the later state, the later start and the longer log. */
REPLICA_SCENARIO(promises_add_up, 1)
{
    static const struct wal_damage damages[] = {{0, {70, 2, 10}, 5, 20, 60, "first"},
                                                {0, {69, 3, 9}, 4, 30, 59, "less in all"},
                                                {0, {71, 0, 11}, 6, 19, 60, "a shorter log"},
                                                {0, {71, 0, 11}, 6, 18, 61, "a later term"}};
    /* No driver runs this replica, which would find its log whole and end the repair. */
    static struct host host;
    static struct replica alone, *replica = &alone;
    host.groups = &replica;
    host.group_count = 1;
    alone.host = &host;
    alone.dir = cluster->root;
    alone.config = raft_config_of((const uint64_t[]){1, 2}, 2);
    EXPECT(repair_on_damage(&host, &(struct wal_damage){.group = 1}) < 0);
    for (uint64_t i = 0; i < BASE_COUNT_OF(damages); i++) {
        EXPECT(repair_on_damage(replica->host, &damages[i]) == 0);
        expect_promise(replica, i < 2 ? 70 : 71, i < 2 ? 5 : 6, i < 3 ? 20 : 18, i < 3 ? 60 : 61);
    }
    struct raft_hard_state older = {.term = 70, .vote = 2}, newer = {.term = 72};
    EXPECT(repair_merge(replica, &older) && older.term == 71 && older.vote == RAFT_NONE);
    EXPECT(!repair_merge(replica, &older) && !repair_merge(replica, &newer));
}
