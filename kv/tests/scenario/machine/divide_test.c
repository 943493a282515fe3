/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: whatever is written during a split, the children end with exactly their keys of the parent
 * and no other row, and each state on the way survives a checkpoint. */
#include <stdio.h>

#include "kv/command/edition.h"
#include "kv/command/route.h"
#include "replica/control.h"
#include "replica/divide.h"
#include "replica/driver/offline.h"
#include "replica/white_box.h"
#include "replica/wire/entry.h"
#include "skein/file.h"
#include "table/cold.h"
#include "tests/scenario/fixture/host.h"
#include "tests/scenario/fixture/store.h"

#define CHILD_COUNT 3u
#define KEY_COUNT 12u
#define DB_COUNT 2u
#define TAG 7u

static struct fixture {
    struct replica *parent, *children[CHILD_COUNT];
    struct rig rig, rigs[CHILD_COUNT];
    struct divide *divide;
    uint32_t part_count; /* with one more than CHILD_COUNT, the parent keeps some keys */
} f;
static uint32_t unfinished_count;
static char why[512];

static unsigned
below(unsigned count)
{
    return (unsigned)prng_below(&scenario.random, count);
}

static uint32_t
route(void *arg, struct bytes key)
{
    uint32_t part = kv_slot((struct kv_arg){key.data, key.count}) % f.part_count;
    return part < CHILD_COUNT ? part : DIVIDE_STAYS;
}

static struct replica *
open_with(struct rig *rig, const struct replica_machine_ops *ops, struct kv_machine_config *config)
{
    struct replica *replica;
    EXPECT(offline_open(&replica, ops, config, &(struct history_chain){0},
                        config ? config->data_dir : "", why) == 0);
    replica->edition = (struct replica_edition){REPLICA_EDITION_LOG, KV_EDITION};
    rig_open(rig);
    kv_machine_ops.close(rig->machine);
    rig->machine = replica->machine;
    rig->keys = kv_machine_keys(rig->machine);
    return replica;
}

static struct replica *
open_replica(struct rig *rig)
{
    return open_with(rig, &kv_machine_ops, NULL);
}

static void
close_replica(struct replica *replica, struct rig *rig)
{
    rig->machine = NULL;
    rig_close(rig);
    offline_close(replica);
}

static void
apply(struct replica *replica, struct bytes data)
{
    const struct raft_entry entry = {
        .index = replica->applied_index + 1, .type = RAFT_ENTRY_NORMAL, .data = data};
    apply_alone(replica, &entry);
    EXPECT_THAT(offline_failure(replica, why) == 0, "%s", why);
    if (replica->fence.tap)
        replica->fence.tap->on_entry(replica->fence.tap, &entry);
    bytes_unref(&data);
}

static void
apply_control(enum control_kind kind, uint32_t number)
{
    uint8_t command[SESSIONS_HEAD_BYTES + 4] = {[8] = (uint8_t)kind, [16] = (uint8_t)number};
    struct entry_writer entry;
    entry_begin(&entry, ENTRY_HEADER_BYTES + ENTRY_COMMAND_HEADER_BYTES + sizeof command, 1, 1);
    entry_add(&entry, bytes_borrow(command, sizeof command), true);
    apply(f.parent, entry_end(&entry));
}

static void
write_some(unsigned count)
{
    struct rig *rig = &f.rig;
    while (count-- > 0) {
        unsigned key = below(KEY_COUNT), dice = below(100), number = below(100);
        rig->context.db = (uint8_t)below(DB_COUNT);
        rig->time_ms += below(3);
        if (dice < 25) {
            for (unsigned i = 0; i < number; i++)
                rig_write(rig, key % 2 ? "RPUSH k%u %u $[900]" : "HSET k%u %u $[900]", key,
                          below(200));
            rig_write(rig, "HPEXPIRE k%u %u FIELDS 1 %u", key, 1 + below(200), number);
        } else if (dice < 35)
            rig_write(rig, key % 2 ? "LSET k%u %u y$[899]" : "HSET k%u %u y$[899]", key, number);
        else if (dice < 42)
            rig_write(rig, "LPOP k%u %u", key, number);
        else if (dice < 60)
            rig_write(rig, "RENAME k%u k%u", key, below(KEY_COUNT));
        else if (dice < 65)
            rig_write(rig, "COPY k%u k%u REPLACE", key, below(KEY_COUNT));
        else if (dice < 70)
            rig_write(rig, "MOVE k%u %u", key, below(DB_COUNT));
        else if (dice < 80)
            rig_write(rig, "PEXPIRE k%u %u", key, 1 + 3 * number);
        else if (dice < 85)
            rig_write(rig, "DEL k%u", key);
        else if (dice < 94) /* a few of these take several entries */
            rig_write(rig, "SETRANGE k%u %u %u", key, number < 20 ? 2200000 : 500 * number, count);
        else if (dice < 97)
            rig_write(rig, "SWAPDB 0 1");
        else
            rig_write(rig, number < 20 ? "FLUSHALL" : "FLUSHDB");
        (void)rig_apply(rig);
    }
}

static struct wire_writer saved;
static struct wire_reader unread;

static int
save(struct replica_sink *sink, const void *data, size_t count)
{
    wire_put_raw(&saved, data, count);
    return 0;
}

static int
load(struct replica_source *source, void *data, size_t count)
{
    memcpy(data, wire_get_raw(&unread, count), count);
    return 0;
}

/* Loading checks the counts, and unless the child is unfinished the indexes too. */
static void
reload(struct replica *child)
{
    EXPECT(sessions_save(child->sessions, &kv_machine_ops, child->machine,
                         &(struct replica_sink){save}) == 0);
    unread = wire_reader_of(saved.data, saved.count);
    EXPECT_IS(sessions_load(child->sessions, &kv_machine_ops, child->machine,
                            &(struct replica_source){load}),
              0);
    wire_writer_deinit(&saved);
    unfinished_count += fence_is_unfinished(child);
}

/* **Returns** whether all children have the fence. */
static bool
feed(void)
{
    bool have_fence = true;
    EXPECT(divide_collect(f.divide, 1) == 0);
    for (uint32_t i = 0; i < CHILD_COUNT; i++) {
        struct bytes entry = divide_take_entry(f.divide, i);
        if (entry.count > 0) {
            apply(f.children[i], entry);
            reload(f.children[i]);
        }
        have_fence &= fence_offline_generation(f.children[i]) == 1;
    }
    return have_fence;
}

static const char *
describe(struct rig *rig, uint8_t db, const char *key)
{
    rig->context.db = db;
    rig->time_ms = f.rig.time_ms;
    rig_write(rig, "PEXPIRETIME %s", key);
    rig_write(rig, "LRANGE %s 0 -1", key);
    rig_write(rig, "HGETALL %s", key);
    rig_write(rig, "GET %s", key);
    rig_write(rig, "DEL %s", key);
    return rig_apply(rig);
}

/* Deletes each key from its child, which must then have no row left but the count of swaps. */
static void
compare(void)
{
    for (unsigned i = 0; i < DB_COUNT * KEY_COUNT; i++) {
        char key[8];
        snprintf(key, sizeof key, "k%u", i / DB_COUNT);
        uint32_t part = route(NULL, bytes_borrow(key, strlen(key)));
        if (part == DIVIDE_STAYS)
            continue;
        const char *wanted = describe(&f.rig, i % DB_COUNT, key);
        const char *found = describe(&f.rigs[part], i % DB_COUNT, key);
        EXPECT_IS(f.rigs[part].reply.count, f.rig.reply.count);
        EXPECT_THAT(memcmp(found, wanted, f.rig.reply.count) == 0, "%s differs", key);
    }
    for (uint32_t i = 0; i < CHILD_COUNT; i++) {
        struct kv_machine_stats stats;
        kv_keyspace_meta_remove(f.rigs[i].keys, (struct kv_arg){(uint8_t[]){KV_META_SWAPS}, 1});
        kv_keyspace_collect(f.rigs[i].keys, UINT64_MAX);
        kv_machine_stats(f.rigs[i].machine, &stats);
        EXPECT_IS(stats.table.key_count + stats.key_count + stats.expiring_key_count, 0);
        EXPECT(!f.rigs[i].keys->failure && !fence_is_unfinished(f.children[i]));
    }
}

/* A capped list gets more in each turn than a delta takes. */
static void
outrun(void)
{
    rig_write(&f.rig, "FLUSHALL");
    for (int turn = 0; !divide_has_caught_up(f.divide); turn++) {
        EXPECT(turn < 30);
        for (int i = 0; i < 30; i++)
            rig_write(&f.rig, "RPUSH k1 $[50000]");
        rig_write(&f.rig, "LTRIM k1 -60 -1");
        (void)rig_apply(&f.rig);
        EXPECT(!feed());
    }
}

static void
split_once(bool is_outrun)
{
    const struct divide_options options = {TAG, CHILD_COUNT, route, .is_source = true};
    struct progress_task task = {0};
    int rc;
    f = (struct fixture){.part_count = CHILD_COUNT + (is_outrun ? 0 : below(2))};
    f.parent = open_replica(&f.rig);
    for (uint32_t i = 0; i < CHILD_COUNT; i++)
        f.children[i] = open_replica(&f.rigs[i]);
    EXPECT(divide_open(&f.divide, f.parent, &options) == 0);
    apply_control(CONTROL_PROBE, TAG + 1);
    write_some(below(60));
    apply_control(CONTROL_PROBE, TAG);
    EXPECT_IS(divide_index(f.divide), 2);
    while ((rc = divide_scan(f.divide, f.children, &task, why)) > 0)
        write_some(below(4));
    EXPECT_THAT(rc == 0, "%s", why);
    for (unsigned count = is_outrun ? 0 : below(8); count > 0; count--) {
        EXPECT(!feed());
        write_some(below(15));
    }
    if (is_outrun)
        outrun();
    apply_control(CONTROL_FENCE, 1);
    /* As a timer might. No child may get it. */
    rig_write(&f.rig, "SET late 1");
    (void)rig_apply(&f.rig);
    for (int count = 0; !feed(); count++)
        EXPECT(count < 100);
    divide_close(f.divide);
    compare();
    for (uint32_t i = 0; i < CHILD_COUNT; i++)
        close_replica(f.children[i], &f.rigs[i]);
    close_replica(f.parent, &f.rig);
}

HOST_SCENARIO(divide_under_writes)
{
    for (int turn = 0; turn < 60; turn++)
        split_once(false);
    EXPECT(unfinished_count > 0);
}

HOST_SCENARIO(divide_ends_behind_a_growing_list)
{
    split_once(true);
}

static unsigned blocked_count;

static void
count_read(struct table_cold_judge *judge)
{
    blocked_count++;
}

/* Gives each of many keys a page of its own on the parent's disk. */
static void
persist_values(char letter)
{
    for (unsigned i = 0; i < 100; i++)
        rig_write(&f.rig, "SET k%u %c$[3000]", i, letter);
    (void)rig_apply(&f.rig);
    EXPECT(kv_machine_disk_ops.persist(f.parent->machine, bytes_borrow("n", 1)) == 0);
}

HOST_SCENARIO(divide_reads_the_rows_at_the_fence_ahead)
{
    static struct table_cold_judge judge = {count_read};
    const struct divide_options options = {TAG, CHILD_COUNT, route, .is_source = true};
    struct kv_machine_config config = {KV_STORE_LMDB, "/parent", .out_why = why};
    struct progress_task task = {0};
    f = (struct fixture){.part_count = CHILD_COUNT};
    table_cold_judge_set(&judge);
    EXPECT(skein_file_mkdir(config.data_dir, 0700) == 0);
    f.parent = open_with(&f.rig, &kv_machine_disk_ops, &config);
    for (uint32_t i = 0; i < CHILD_COUNT; i++)
        f.children[i] = open_replica(&f.rigs[i]);
    EXPECT(divide_open(&f.divide, f.parent, &options) == 0);
    apply_control(CONTROL_PROBE, TAG);
    while (divide_scan(f.divide, f.children, &task, why) > 0)
        continue;
    persist_values('a');
    apply_control(CONTROL_FENCE, 1);
    persist_values('b');
    struct table *table = kv_machine_disk_ops.divide->table(f.parent->machine);
    for (unsigned i = 0; i < 100; i++) /* now and then, this evicts all pages */
        EXPECT(table->ops->disk->slow_down(table) == 0);
    blocked_count = 0;
    do
        divide_read_ahead(f.divide);
    while (!feed());
    EXPECT_IS(blocked_count, 0);
    divide_close(f.divide);
    for (uint32_t i = 0; i < CHILD_COUNT; i++)
        close_replica(f.children[i], &f.rigs[i]);
    close_replica(f.parent, &f.rig);
    table_cold_judge_set(NULL);
}
