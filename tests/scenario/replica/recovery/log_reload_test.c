/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a start checks the whole log, but holds only a small part of it in memory at a time. The
 * replica takes part in Raft meanwhile, and applies nothing that was overwritten or has been
 * damaged since the check.
 */
#include "tests/scenario/fixture/replicas.h"

#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/arena.h"
#include "base/mem.h"
#include "replica/control.h"
#include "replica/replica.h"

#define ENTRY_BYTES 50000u
#define ENTRY_COUNT 400u

static struct replica_machine_ops watched_ops;
static uint64_t peak_bytes;

static uint64_t
used_bytes(void)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    mem_arena_set_current(arena);
    return arena_used_bytes(arena);
}

static void
apply_and_watch(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
    peak_bytes = amount_max(peak_bytes, used_bytes());
    test_machine_ops.apply(machine, command, reply);
}

static void
watch_memory(struct replica_options *options)
{
    watched_ops = *options->machine_ops;
    watched_ops.apply = apply_and_watch;
    options->machine_ops = &watched_ops;
}

static void
write_long_log(struct test_cluster *cluster, uint32_t node, uint32_t from, uint32_t to)
{
    for (uint32_t id = from; id < to; id++)
        EXPECT(fixture_write(fixture_replica(cluster, node), id, ENTRY_BYTES) == 0);
}

static bool
has_applied_all(struct test_cluster *cluster, uint64_t node)
{
    return test_machine(cluster, (uint32_t)node)->total >= ENTRY_COUNT;
}

static void
expect_all_once(struct test_cluster *cluster, uint32_t node)
{
    fixture_await(cluster, has_applied_all, node);
    const struct test_machine *machine = test_machine(cluster, node);
    EXPECT(machine->total == ENTRY_COUNT);
    for (uint32_t id = 0; id < ENTRY_COUNT; id++)
        EXPECT(machine->seen[id] == 1);
}

/* Starts @node while all others are down. Beyond what it needs at rest, it may take the buffers of
 * a reader, which are far less than the log's 20 MB. */
static void
start_in_little_memory(struct test_cluster *cluster, uint32_t node)
{
    uint64_t before_bytes = used_bytes();
    fixture.tune = watch_memory;
    peak_bytes = 0;
    fixture_start(cluster, node);
    expect_all_once(cluster, node);
    EXPECT_IN(peak_bytes - before_bytes, 1, 3 << 20);
}

REPLICA_SCENARIO(a_long_log_takes_little_memory, 1)
{
    fixture_start_all(cluster);
    write_long_log(cluster, 1, 0, ENTRY_COUNT);
    test_cut(cluster, 1);
    start_in_little_memory(cluster, 1);
}

REPLICA_SCENARIO(so_does_the_log_after_a_checkpoint, 1)
{
    fixture_start_all(cluster);
    write_long_log(cluster, 1, 0, 50);
    fixture_checkpoint(cluster, 1);
    write_long_log(cluster, 1, 50, ENTRY_COUNT);
    test_cut(cluster, 1);
    start_in_little_memory(cluster, 1);
}

/* Without a leader, nobody tells the node that the others have these entries too. */
REPLICA_SCENARIO(so_does_the_first_node_of_a_cluster, 3)
{
    cluster->keep_log_bytes = cluster->catchup_log_bytes = 64 << 20;
    fixture_start_led_by(cluster, 1);
    write_long_log(cluster, 1, 0, ENTRY_COUNT);
    test_stop_all(cluster);
    start_in_little_memory(cluster, 1);
}

static bool
is_elected(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).raft.role == RAFT_LEADER;
}

static void
lead_while_reloading(struct test_cluster *cluster)
{
    fixture_start_led_by(cluster, 1);
    write_long_log(cluster, 1, 0, 50);
    test_stop(cluster, 3);
    write_long_log(cluster, 1, 50, ENTRY_COUNT);
    test_cut(cluster, 1);
    test_cut(cluster, 2);
    fixture_start(cluster, 3);
    fixture_start(cluster, 1);
    fixture_delay(BACKEND_READ, ".wal", 20);
    fixture_await(cluster, is_elected, 1);
    EXPECT(test_machine(cluster, 1)->total < ENTRY_COUNT / 2);
    expect_all_once(cluster, 3);
    expect_all_once(cluster, 1);
}

REPLICA_SCENARIO(a_leader_sends_what_it_has_reloaded, 3)
{
    lead_while_reloading(cluster);
}

REPLICA_SCENARIO(a_leader_sends_what_it_has_dropped_again, 3)
{
    cluster->catchup_log_bytes = 64 << 20;
    lead_while_reloading(cluster);
}

/* The entries that node 1 writes alone have the indexes and the sizes of those that replace them.
 */
REPLICA_SCENARIO(overwritten_entries_are_passed_over, 3)
{
    fixture_start_led_by(cluster, 1);
    write_long_log(cluster, 1, 0, 10);
    fixture_mute(1);
    struct replica *first = fixture_replica(cluster, 1);
    struct bytes entry = bytes_ref(control_entry(first, first->applied_index)->data);
    for (uint32_t i = 0; i < 20; i++)
        EXPECT(raft_propose(first->raft, entry, &(uint64_t){0}, &(uint64_t){0}) == 0);
    bytes_unref(&entry);
    replica_signal(first);
    sleep_ms(4 * FIXTURE_TIMEOUT_MS);
    test_cut(cluster, 1);
    fixture_mute(0);
    write_long_log(cluster, test_leader(cluster), 10, ENTRY_COUNT);
    for (int start = 0; start < 2; start++) {
        fixture_start(cluster, 1);
        expect_all_once(cluster, 1);
        test_cut(cluster, 1);
    }
}

static void
damage_log(struct test_cluster *cluster)
{
    char path[300];
    snprintf(path, sizeof path, "%s/wal/00000100.wal", cluster->nodes[0].dir);
    test_flip(path, 10000);
}

REPLICA_SCENARIO(damage_is_found_before_anything_is_applied, 1)
{
    fixture_start_all(cluster);
    write_long_log(cluster, 1, 0, ENTRY_COUNT);
    test_cut(cluster, 1);
    damage_log(cluster);
    fixture.tune = watch_memory;
    peak_bytes = 0;
    EXPECT(fixture_try_start(cluster, 1) == -SKEIN_ECORRUPT && peak_bytes == 0);
}

REPLICA_SCENARIO(later_damage_stops_the_node, 1)
{
    fixture_start_all(cluster);
    write_long_log(cluster, 1, 0, ENTRY_COUNT);
    test_cut(cluster, 1);
    fixture_start(cluster, 1);
    damage_log(cluster);
    fixture_await(cluster, fixture_has_failed, 1);
    EXPECT(strstr(fixture_why, "is now damaged") && strstr(fixture_why, "00000100.wal"));
    EXPECT(test_machine(cluster, 1)->total < ENTRY_COUNT / 2);
}
