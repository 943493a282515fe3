/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/keyspace/keyspace.h"
#include "kv/sim/faults/cold.h"
#include "kv/sim/rules/record.h"
#include "kv/sim/rules/rules.h"
#include "replica/replica.h"

/* Checks that data does not change while a slow reader holds it, despite writes in place, flushes
 * and heap compaction. Checkpoints do not test this, because they read a small simulated state in
 * one instant. The reader sometimes holds single values instead of a snapshot, because the table
 * moves no data while a snapshot is open. */

#define PAUSE_NS_MAX SECOND_NS
#define HOLD_NS_MAX (400 * MS_NS)
#define VALUE_COUNT 32u

/* Hashes all keys and values of @snapshot. **Returns** 0 if a fault interrupts the scan. */
static uint64_t
hash_snapshot(struct table *table, struct table_snapshot *snapshot)
{
    struct bytes key, value;
    uint64_t hash = 1;
    int rc;
    sim_cold_excuse(true);
    struct table_cursor *cursor = table->ops->cursor_open(table, snapshot, "", 0);
    while ((rc = table->ops->cursor_next(cursor, &key, &value)) == 0)
        hash = rules_hash_bytes(rules_hash_bytes(hash, key), value);
    table->ops->cursor_close(cursor);
    sim_cold_excuse(false);
    return rc == -SKEIN_ENOTFOUND ? hash : 0;
}

static bool
snapshot_stays(struct table *table)
{
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    uint64_t before = hash_snapshot(table, snapshot);
    (void)!skein_sleep(skein_deadline_in(skein_random() % HOLD_NS_MAX));
    uint64_t after = hash_snapshot(table, snapshot);
    table->ops->snapshot_release(snapshot);
    return before == after || before == 0 || after == 0;
}

static bool
values_stay(struct table *table)
{
    struct bytes key, value, held[VALUE_COUNT] = {0};
    uint64_t before = 0, after = 0;
    /* Hold references to the longest values. A short value would prove nothing, because the table
     * gives its reader a copy instead of a reference. */
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    for (size_t i = 0; table->ops->cursor_next(cursor, &key, &value) == 0; i++) {
        struct bytes *place = &held[i % VALUE_COUNT];
        if (value.count > place->count &&
            table->ops->get(table, key.data, key.count, &value) == 0) {
            bytes_unref(place);
            *place = value;
        }
    }
    table->ops->cursor_close(cursor);
    for (size_t i = 0; i < VALUE_COUNT; i++)
        before = rules_hash_bytes(before, held[i]);
    (void)!skein_sleep(skein_deadline_in(skein_random() % (4 * HOLD_NS_MAX)));
    for (size_t i = 0; i < VALUE_COUNT; i++) {
        after = rules_hash_bytes(after, held[i]);
        bytes_unref(&held[i]);
    }
    return before == after;
}

void
sim_rules_pin(struct sim_cluster *cluster, struct replica *root)
{
    while (!skein_cancelled() &&
           skein_sleep(skein_deadline_in(skein_random() % PAUSE_NS_MAX)) == 0 &&
           cluster->faults_on) {
        if (!root->raft || !replica_machine_is_whole(root))
            continue;
        struct table *table = kv_machine_keys(root->machine)->table;
        bool takes_snapshot = table->ops->disk || skein_random() % 2;
        if (takes_snapshot ? snapshot_stays(table) : values_stay(table))
            continue;
        sim_violation(cluster, SIM_SAFETY, "on node %u, a %s has changed under its reader",
                      root->host->options.node, takes_snapshot ? "snapshot" : "value");
    }
}
