/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a split that is interrupted at any moment loses no write and leaves no directory behind, is
 * tried again ever later, and never divides a lock. Idle partitions sleep, and failures wake them.
 */
#include "replica/replica.h"
#include "replica/txn/participant.h"
#include "replica/white_box.h"
#include "replica/wire/entry.h"
#include "tests/scenario/fixture/partitions.h"
#include "sim/world/disk.h"

/* The node has the directories that the map lists for it. **Returns** how many are quarantined. */
static uint32_t
expect_tidy(uint32_t number)
{
    struct partition_map *map = partition_api_shard(t.node)->map;
    struct skein_names names = {0};
    uint32_t listed_count = 0, quarantined_count = 0;
    EXPECT(sim_disk_list(disk_of(number), "data/partitions", &names, NULL) == 0);
    for (size_t i = 0; i < names.count; i++) {
        struct part_replica_dir dir;
        if (!part_replica_dir_parse(names.names[i], &dir))
            continue;
        snprintf(t.why, sizeof t.why, "%s on node %u", names.names[i], number);
        struct partition *partition = partition_map_find(map, dir.id);
        EXPECT(dir.kind == (partition ? PART_REPLICA_DIR_PLAIN : PART_REPLICA_DIR_QUARANTINED));
        EXPECT(!partition || partition_holder(partition, number)->since == dir.since);
        *(partition ? &listed_count : &quarantined_count) += 1;
    }
    EXPECT(listed_count == holds(number));
    skein_names_deinit(&names);
    return quarantined_count;
}

/* ---- interruptions ---- */

/* Splits the widest partition. **Returns** the pending split. */
static struct partition_split
begin_split(void)
{
    const struct skein_partition_info *widest = t.all;
    for (uint32_t i = 1; i < t.status.partition_count; i++)
        widest = t.all[i].share > widest->share ? &t.all[i] : widest;
    bool has_middle = partition_api_shard(t.node)->map->scheme != SKEIN_PARTITION_RANGES;
    EXPECT(skein_partitions_split(t.node, widest->id, has_middle ? NULL : "\10", has_middle ? 0 : 1,
                                  soon(), t.why) == 0);
    EXPECT(partition_api_shard(t.node)->map->split.pending);
    return partition_api_shard(t.node)->map->split;
}

static void
await_rest(void)
{
    do {
        sleep_ms(200);
        list();
    } while (!t.status.settled || !t.nodes[2].running || !t.nodes[3].running ||
             count_replicas(REPLICA_REPORT_CURRENT) < ROOT_COUNT * t.status.partition_count);
    await_leaders();
}

/* After a power loss, the first write on a connection may have an unknown outcome. */
static void
increment_in_session(uint64_t session, uint64_t *sequence)
{
    for (uint8_t key = 0; key < SIM_COUNTER_COUNT; key++) {
        struct skein_partition_request request = {
            &key, &key, 1, 1, true, .session = session, .sequence = ++*sequence};
        uint64_t value = 0;
        EXPECT(skein_partitions_request(t.node, &request, &value, 8, soon()) == 8);
        EXPECT(value == ++t.counts[key]);
    }
}

PARTITION_SCENARIO(crash_during_splits, {.manual = true}, SKEIN_PARTITION_RING)
{
    uint32_t quarantined_count = 0, aborted_count = 0;
    uint64_t session, sequence = 0;
    (void)settle(ROOT_COUNT);
    EXPECT(skein_partitions_session_open(t.node, 600000, &session, soon()) == 0);
    for (uint64_t delay_ms = 2; delay_ms < 130; delay_ms += 12) {
        struct partition_split split = begin_split();
        uint32_t victim = split.child.holders[split.child.holders[0].node == 1].node;
        uint64_t delay_ns = prng_range(&scenario.random, delay_ms * MS_NS, (delay_ms + 12) * MS_NS);
        crash_in(victim, delay_ns, prng_chance(&scenario.random, 1, 2));
        await_rest();
        increment_in_session(session, &sequence);
        aborted_count += !partition_map_find(partition_api_shard(t.node)->map, split.child.id);
    }
    /* A start clears away what a node that was down has missed. */
    for (uint32_t number = 2; number <= ROOT_COUNT; number++) {
        set_running(number, false);
        set_running(number, true);
        await_rest();
    }
    for (uint32_t number = 1; number <= ROOT_COUNT; number++)
        quarantined_count += expect_tidy(number);
    EXPECT(aborted_count > 0 && quarantined_count <= ROOT_COUNT * aborted_count);
}

/* A copy that never had the fence is deleted, on the seed and on a node that has joined it. */
PARTITION_SCENARIO(lose_a_holder_of_the_child, {.manual = true})
{
    (void)settle(ROOT_COUNT);
    await_leaders();
    uint32_t generation = owner_of(0)->generation;
    struct partition_split split = begin_split();
    uint32_t absent = split.child.holders[0].node == 3 ? 2 : 3;
    isolate(absent);
    do {
        sleep_ms(100);
        list();
    } while (!t.status.settled);
    increment_all();
    sleep_ms(3500); /* the seed may be feeding a child that has closed */
    EXPECT(t.status.partition_count == 1 && owner_of(0)->generation == generation + 2);
    EXPECT(logged_count("state=catching-up") == 1);
    EXPECT(expect_tidy(1) + expect_tidy(5 - absent) == 0);
    heal();
    await_rest();
    EXPECT(expect_tidy(absent) == 0);
}

static int
fail_at(void *word, const struct backend_op *op)
{
    return op->path && strstr(op->path, word) && op->kind == BACKEND_OPEN ? -EIO : 0;
}

static void
break_disks(char *word)
{
    for (uint32_t number = 1; number <= ROOT_COUNT; number++) {
        sim_disk_faults(disk_of(number))->intercept = word ? fail_at : NULL;
        sim_disk_faults(disk_of(number))->owner = word;
    }
}

/* The pauses double from a quarter of a second, so the sixth attempt comes after about eight. */
PARTITION_SCENARIO(back_off, {0})
{
    static char word[] = ".copy";
    (void)settle(ROOT_COUNT);
    break_disks(word);
    EXPECT(skein_partitions_set_policy(
               t.node, &(struct skein_partition_policy){.partition_count = 2}, soon(), t.why) == 0);
    sleep_ms(7000);
    EXPECT(logged_count("state=copying why=\"cannot copy the parent (EIO)") == 5);
    increment_all();
    break_disks(NULL);
    EXPECT(settle(ROOT_COUNT) < 2 * SECOND_NS && t.status.partition_count == 2);
    for (uint32_t number = 1; number <= ROOT_COUNT; number++)
        EXPECT(expect_tidy(number) == 0);
}

static int
fail_creating_in(void *dir, const struct backend_op *op)
{
    return op->kind == BACKEND_OPEN && op->flags & SKEIN_FILE_CREATE && strstr(op->path, dir) ? -EIO
                                                                                              : 0;
}

/* The reason names the file, and the half-made directory goes. It is quarantined instead if the
 * node tries to inspect it first, which the failing disk prevents. */
PARTITION_SCENARIO(fail_to_make_the_child, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    static char dir[96];
    uint32_t id = move_to_data_nodes(4);
    const struct partition_map *map = partition_api_shard(t.node)->map;
    snprintf(dir, sizeof dir, "%s", path_of(map->next_id, map->epoch + 1, "/"));
    sim_disk_faults(disk_of(4))->intercept = fail_creating_in;
    sim_disk_faults(disk_of(4))->owner = dir;
    EXPECT(skein_partitions_split(t.node, id, "\4", 1, soon(), t.why) == 0);
    (void)settle(4);
    sleep_ms(500);
    EXPECT(logged_count("state=copying") == 1 && logged_count("cannot copy the parent") == 0);
    EXPECT(t.status.partition_count == 1 && expect_tidy(4) <= 1);
}

static struct {
    uint32_t id, generation, call_count;
} pruning;

/* For one partition, it counts its calls in the cursor, and finishes with the tenth. */
static int
prune_in_steps(void *owner, struct replica *replica, uint32_t generation,
               const struct skein_partition_range *keep, struct wire_writer *cursor,
               uint64_t deadline_ns)
{
    if (replica != replica_on(4, pruning.id))
        return 1;
    pruning.call_count = generation == pruning.generation ? pruning.call_count : 0;
    pruning.generation = generation;
    EXPECT(cursor->count == pruning.call_count++);
    wire_put_u8(cursor, 0);
    return cursor->count >= 10;
}

/* Dropping keys goes on where it was, without a pause, and begins anew after the next split. */
PARTITION_SCENARIO(keep_the_cursor, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    pruning.id = move_to_data_nodes(4);
    pruning.generation = 0;
    own_hooks(4)->prune = prune_in_steps;
    for (uint8_t key = 200; key >= 100; key -= 100) {
        EXPECT(skein_partitions_split(t.node, pruning.id, &key, 1, soon(), t.why) == 0);
        (void)settle(4);
        EXPECT(pruning.call_count >= 10 && pruning.generation == owner_of(0)->generation);
    }
}

static void
limit_tails(uint64_t bytes)
{
    for (uint32_t number = 1; number <= ROOT_COUNT; number++) {
        struct partition_host *host = partitions_of(number);
        for (unsigned i = 0; i < host->shard_count; i++)
            host->shards[i]->part_replica_options.catchup_log_bytes = bytes;
    }
}

/* What is written meanwhile waits in the seed's memory, which has a limit. */
PARTITION_SCENARIO(outrun_the_child, {.manual = true})
{
    (void)settle(ROOT_COUNT);
    await_leaders();
    for (uint32_t partition_count = 1; partition_count <= 2; partition_count++) {
        limit_tails(partition_count == 1 ? 1 : 1 << 20);
        (void)begin_split();
        while (partition_api_shard(t.node)->map->split.pending)
            increment_all();
        await_rest();
        EXPECT(t.status.partition_count == partition_count);
        EXPECT(logged_count("the writes exceed --catchup-log-bytes (ETOOBIG)") == 1);
    }
    increment_all();
}

static struct {
    bool (*is_due)(struct partition_shard *shard);
    bool has_struck;
} trap;

static void
isolate_when_due(void *owner, struct partition_shard *shard)
{
    if (trap.has_struck || !shard->map->split.pending || !trap.is_due(shard))
        return;
    trap.has_struck = true;
    isolate(shard->node);
}

/* Splits the only partition, and isolates the seed as soon as it gets a map that is due. */
static struct partition_split
isolate_the_seed(bool (*is_due)(struct partition_shard *shard))
{
    trap.is_due = is_due;
    trap.has_struck = false;
    for (uint32_t number = 2; number <= NODE_COUNT; number++)
        if (t.nodes[number].running)
            own_hooks(number)->on_map = isolate_when_due;
    struct partition_split split = begin_split();
    for (uint64_t begun_ns = skein_now_ns(); !trap.has_struck; sleep_ms(1))
        EXPECT(ms_since(begun_ns) < 2000);
    return split;
}

static bool
has_its_members(struct partition_shard *shard)
{
    const struct partition_split *split = &shard->map->split;
    return split->begun && !split->child.moving && split->child.holders[0].node == shard->node &&
           partition_local(shard, split->parent);
}

/* The seed lags behind the parent's leader, and what it lacked turns out to be too much. */
PARTITION_SCENARIO(outrun_the_seed, {.manual = true})
{
    (void)settle(ROOT_COUNT);
    await_leaders();
    struct partition_split split = isolate_the_seed(has_its_members);
    EXPECT(leader_of(split.parent) == 1);
    sleep_ms(30);
    limit_tails(1);
    for (uint8_t key = 0; key < 4; t.counts[key++]++)
        EXPECT(skein_partitions_write(t.node, &key, 1, &key, 1, NULL, 0, soon()) == 8);
    heal();
    await_rest();
    EXPECT(t.status.partition_count == 1 && logged_count("state=catching-up") == 1);
    increment_all();
}

/* Without the root a seed gets as far as the fence. Its copy may then have served, and is kept. */
PARTITION_SCENARIO(lose_the_root, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_to_data_nodes(4);
    for (int turn = 0; turn < 5; turn++) {
        struct partition_split split = isolate_the_seed(has_its_members);
        sleep_ms(7000);
        EXPECT(logged_count("state=committing") == 1);
        set_running(4, turn == 0); /* later it restarts, each time with another number of shards */
        EXPECT(t.nodes[4].stop_ms < 2000);
        heal();
        set_running(4, true);
        sleep_ms(15000); /* until the connections to the old process have ended */
        (void)settle(4);
        EXPECT(exists(4, path_of(split.child.id, split.child.holders[0].since, ".quarantined")));
        EXPECT(t.status.partition_count == 1 && logged_count("replica quarantined") == 1);
        forget_log();
    }
}

static int
open_slowly(void *owner, uint32_t id, struct replica_options *options, struct replica **out_replica,
            char out_why[512])
{
    sleep_ms(1000);
    return replica_open(out_replica, options, out_why);
}

/* What is written while the child opens takes several feeds, and the first is one long entry. */
PARTITION_SCENARIO(feed_a_long_tail, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    const size_t bytes = 4 << 20;
    (void)move_away(4);
    own_hooks(4)->open = open_slowly;
    (void)begin_split();
    sleep_ms(100);
    uint8_t *command = mem_zalloc(bytes);
    t.counts[command[0] = SIM_COUNTER_COUNT - 1]++;
    EXPECT(skein_partitions_write(t.node, command, 1, command, bytes, NULL, 0, soon()) == 8);
    mem_free(command);
    increment_all();
    EXPECT(partition_api_shard(t.node)->map->split.pending);
    (void)settle(4);
    EXPECT(t.status.partition_count == 2);
}

static int64_t
propose_edition(void *arg)
{
    struct replica *replica = arg;
    struct bytes entry = entry_of_edition(replica_edition(replica), replica_stamp(replica));
    uint64_t index, term;
    raft_wake(replica->raft);
    EXPECT(raft_propose(replica->raft, entry, &index, &term) == 0);
    replica_signal(replica);
    bytes_unref(&entry);
    return 0;
}

static void
raise_edition(struct skein_partitions *node)
{
    const struct partition_shard *shard = shard_of(4);
    partition_on_shard(shard->index, propose_edition, replica_on(4, shard->map->split.parent));
}

/* The child's members were not asked whether they can read a new edition of the parent's log. */
PARTITION_SCENARIO(raise_the_edition_of_the_parent, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_away(4);
    own_hooks(4)->open = open_slowly;
    (void)begin_split();
    sleep_ms(500);
    (void)run_on(4, raise_edition);
    (void)settle(4);
    EXPECT(t.status.partition_count == 1 && logged_count("has raised its edition") == 1);
}

static int64_t
lower_edition(void *arg)
{
    struct replica *replica = arg;
    replica->edition.log = REPLICA_EDITION_SERVICES;
    replica->next_edition_ns = 0;
    replica_wake(replica);
    return 0;
}

static void
make_edition_due(struct skein_partitions *node)
{
    const struct partition_shard *shard = shard_of(4);
    partition_on_shard(shard->index, lower_edition, replica_on(4, shard->map->split.parent));
}

/* As after an upgrade, the parent could raise its edition. It does so once the split has ended. */
PARTITION_SCENARIO(a_due_edition_awaits_the_split, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_away(4);
    own_hooks(4)->open = open_slowly;
    uint32_t parent = begin_split().parent;
    sleep_ms(500);
    (void)run_on(4, make_edition_due);
    (void)settle(4);
    EXPECT(t.status.partition_count == 2 && logged_count("split aborted") == 0);
    sleep_ms(5000);
    EXPECT(replica_edition(replica_on(4, parent)).log == REPLICA_EDITION_LOG);
}

static int
open_and_linger(void *owner, uint32_t id, struct replica_options *options,
                struct replica **out_replica, char out_why[512])
{
    int rc = replica_open(out_replica, options, out_why);
    sleep_ms(5000);
    return rc;
}

/* The directory belongs to the child's partition replica until that has closed, on whichever shard
 * it runs. */
PARTITION_SCENARIO(abort_while_the_child_opens, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_away(4);
    for (int turn = 0; turn < 3; turn++) {
        struct partition_host *host = partitions_of(4);
        own_hooks(4)->open = open_and_linger;
        for (unsigned i = 0; i < host->shard_count; i++)
            host->shards[i]->part_replica_options.catchup_log_bytes = 1;
        (void)begin_split();
        sleep_ms(500);
        (void)settle(4);
        sleep_ms(6000);
        EXPECT(logged_count("state=electing") == 1 && expect_tidy(4) == 0);
        set_running(4, false);
        set_running(4, true); /* with another number of shards */
        (void)settle(4);
        EXPECT(logged_count("keeping the log of a replica whose directory is missing") == 0);
        forget_log();
    }
}

static int
fail_reads(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_READ ? -EIO : 0;
}

PARTITION_SCENARIO(fail_to_read_the_parent, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_to_data_nodes(4);
    sim_disk_faults(disk_of(4))->intercept = fail_reads;
    (void)begin_split();
    (void)settle(4);
    EXPECT(logged_count("state=copying why=\"cannot copy the parent (EIO)") == 1);
}

/* ---- locks ---- */

/* A request of a transaction whose LOCK takes counter 1. */
static enum txn_verdict
send_request(enum txn_op op, uint64_t timestamp, uint32_t generation)
{
    uint8_t lock[TXN_LOCK_BYTES] = {[8] = true};
    struct txn_reply reply = {0};
    wire_store(lock, txn_key_hash("\1", 1), 8);
    struct txn_request request = {
        op,        {timestamp, 1},        .generation = generation,
        .step = 1, .patience_ms = 600000, .locks = bytes_borrow(lock, sizeof lock)};
    struct txn_call call = {
        owner_of(1)->id,
        {.kind = REPLICA_WRITE, .session = TXN_SESSION, .command = txn_request_encode(&request)}};
    partition_call_each(partition_api_shard(t.node), &call, 1, soon());
    EXPECT(call.call.status == 0 && txn_reply_decode(call.call.reply, &reply));
    bytes_unref(&call.call.command);
    bytes_unref(&call.call.reply);
    return reply.verdict;
}

struct waiter {
    struct skein_partition_request request;
    bool is_done;
};

static void
waiter_main(void *arg)
{
    struct waiter *waiter = arg;
    waiter->request.key = waiter->request.command = "\1";
    waiter->request.key_bytes = waiter->request.command_bytes = 1;
    EXPECT(skein_partitions_request(t.node, &waiter->request, NULL, 0, soon()) == 8);
    t.counts[1] += waiter->request.write;
    waiter->is_done = true;
}

static void
expect_no_writes_to_the_child(void)
{
    struct partition_shard *shard = partition_api_shard(t.node);
    const struct partition_split *split = &shard->map->split;
    EXPECT(split->begun && leader_of(split->child.id) != 0);
    struct partition_call call = {PARTITION_SUBMIT,
                                  split->child.id,
                                  0,
                                  {.kind = REPLICA_WRITE,
                                   .generation = split->child.generation,
                                   .command = partition_api_wrap("\2", 1)}};
    EXPECT(call_one(shard, &call, in_ms(200)) < 0);
    bytes_unref(&call.call.command);
}

PARTITION_SCENARIO(wait_for_a_lock, {0})
{
    struct waiter waiters[] = {{{.write = true}}, {{.write = true, .sequence = 1}}, {{0}}};
    struct skein_scope scope;
    struct txn_status status;
    (void)settle(ROOT_COUNT);
    await_leaders();
    uint32_t generation = owner_of(1)->generation;
    EXPECT(send_request(TXN_LOCK, 1, generation) == TXN_HELD);
    EXPECT(skein_partitions_session_open(t.node, 60000, &waiters[1].request.session, soon()) == 0);
    skein_scope_init(&scope);
    for (size_t i = 0; i < BASE_COUNT_OF(waiters); i++)
        EXPECT(skein_spawn(&scope, "waiter", waiter_main, &waiters[i], SKEIN_STACK_LARGE) == 0);
    sleep_ms(200);
    txn_status(replica_on(leader_of(owner_of(1)->id), owner_of(1)->id), &status);
    EXPECT(!waiters[0].is_done && !waiters[1].is_done && !waiters[2].is_done);
    EXPECT(status.parked_count == 3 && status.waits >= 2);
    EXPECT(send_request(TXN_ABORT, 1, 0) == TXN_HELD);
    sleep_ms(25);
    EXPECT(waiters[0].is_done && waiters[1].is_done && waiters[2].is_done);
    skein_scope_join(&scope);

    /* The fence of a split waits too, and the other keys are served meanwhile. */
    EXPECT(send_request(TXN_LOCK, 2, generation) == TXN_HELD);
    (void)begin_split();
    sleep_ms(1000);
    list();
    EXPECT(t.all[0].splitting && read_counter(2) == t.counts[2]);
    expect_no_writes_to_the_child();
    EXPECT(send_request(TXN_ABORT, 2, 0) == TXN_HELD);
    EXPECT(settle(ROOT_COUNT) < SECOND_NS && t.status.partition_count == 2);
    EXPECT(send_request(TXN_LOCK, 3, generation) == TXN_MOVED);
}

/* The fence of a recovery does not wait, because the lock's other participants may be lost too. */
PARTITION_SCENARIO(recover_with_a_lock, {.replica_count = 2, .manual = true})
{
    (void)settle(ROOT_COUNT);
    await_leaders();
    uint32_t id = owner_of(1)->id,
             lost = owner_of(1)->holders[owner_of(1)->holders[0].node == 1].node;
    uint32_t left = owner_of(1)->holders[0].node + owner_of(1)->holders[1].node - lost;
    uint8_t other = 2;
    while (owner_of(other)->id != id)
        other++;
    EXPECT(send_request(TXN_LOCK, 1, owner_of(1)->generation) == TXN_HELD);
    sleep_ms(200);
    set_running(lost, false);
    EXPECT(skein_partitions_recover(t.node, id, left, soon(), t.why) == 0);
    EXPECT(read_counter(other) == t.counts[other]);
    EXPECT(send_request(TXN_ABORT, 1, 0) == TXN_HELD && read_counter(1) == t.counts[1]);
}

/* ---- sleep ---- */

static int
fail_writes(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_WRITE ? -EIO : 0;
}

PARTITION_SCENARIO(sleep_and_wake, {.replica_count = 3})
{
    (void)settle(ROOT_COUNT);
    set_running(4, true);
    (void)settle(4);
    await_leaders();
    sleep_ms(4000);
    uint64_t sent_bytes = host_of(4)->sent_bytes, epoch = t.status.epoch;
    sleep_ms(3000);
    list();
    EXPECT(host_of(4)->sent_bytes - sent_bytes < 2000 && t.status.epoch == epoch);
    for (uint32_t i = 0; i < t.status.partition_count; i++)
        EXPECT(replica_dormancy(replica_on(t.all[i].nodes[0], t.all[i].id)) != NULL);

    /* A node whose disk fails says so. Its partitions get other leaders without any request. */
    uint8_t key = 0;
    while (!partition_holder(owner_of(key), 4))
        key++;
    t.nodes[4].may_fail = true;
    sim_disk_faults(host_of(4)->disk)->intercept = fail_writes;
    (void)!skein_partitions_write(t.node, &key, 1, &key, 1, NULL, 0, soon());
    for (uint64_t begun_ns = skein_now_ns(); t.nodes[4].running; sleep_ms(20))
        EXPECT(ms_since(begun_ns) < 3000);
    EXPECT(t.nodes[4].failure < 0 && strstr(t.nodes[4].why, "data/partitions/"));
    EXPECT(logged_count("error partition failed node=4") == 1);
    sleep_ms(3000);
    for (uint32_t i = 0; i < t.status.partition_count; i++)
        EXPECT(leader_of(t.all[i].id) != 0);
    t.counts[key] = read_counter(key);
    increment_all();
}

static uint32_t measured_count, listed_count;

static uint64_t
count_measures(struct replica *replica)
{
    return measured_count++;
}

static int
count_listings(void *owner, const struct backend_op *op)
{
    listed_count += op->kind == BACKEND_LIST;
    return 0;
}

/* A node whose partitions sleep does no chores for them, and still follows a new map at once. */
PARTITION_SCENARIO(sleep_until_split, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_to_data_nodes(4);
    sleep_ms(5000);
    measured_count = listed_count = 0;
    own_hooks(4)->count_bytes = count_measures;
    sim_disk_faults(disk_of(4))->intercept = count_listings;
    sleep_ms(12000);
    EXPECT(measured_count >= 3 && measured_count <= 6 && listed_count == 0);
    EXPECT(logged_count("keeping unlisted replicas") == 0);
    (void)begin_split();
    sleep_ms(500);
    EXPECT(!partition_api_shard(t.node)->map->split.pending);
}
