/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A machine that cannot go on says so, and serves nothing wrong. A table on disk is not checked
 * when it is opened, so each row in turn is lost or cut short here while the machine runs.
 */
#include <string.h>

#include "kv/command/edition.h"
#include "kv/machine/rows.h"
#include "sim/machine/rig.h"

#define ELEMENT_COUNT 120

static void
fill(struct sim_rig *rig)
{
    sim_rig_open(rig);
    sim_rig_write(rig, "SET text v PX 5000");
    for (int i = 1; i <= ELEMENT_COUNT; i++) {
        sim_rig_write(rig, "RPUSH list %0100d", i);
        sim_rig_write(rig, "HSET hash %d %0100d", i, i);
        sim_rig_write(rig, "ZADD zset %d %050d", i, i);
        sim_rig_write(rig, "XADD stream %d f %0100d", i, i);
    }
    sim_rig_write(rig, "HPEXPIRE hash 5000 FIELDS 1 7");
    sim_rig_write(rig, "XGROUP CREATE stream g 0");
    sim_rig_write(rig, "XREADGROUP GROUP g c COUNT 3 STREAMS stream >");
    sim_rig_apply(rig);
}

/* Between them, the visits of each kind use every row. */
static const char *const visits[][8] = {
    {"GET text", "LRANGE list 0 -1", "HGETALL hash", "ZRANGE zset 0 -1",
     "XINFO STREAM stream FULL"},
    {"KEYS *"},
    {"LREM list 0 none", "LPOP list 119", "HDEL hash 1 7 60 120", "ZPOPMAX zset 119",
     "XTRIM stream MAXLEN 1"},
    {"APPEND text w", "LTRIM list 50 60", "HSET hash 60 w", "ZADD zset 0 a", "XACK stream g 1"}};

static void
visit(struct sim_rig *rig, size_t kind)
{
    for (const char *const *command = visits[kind]; *command; command++)
        sim_rig_write(rig, "%s", *command);
    sim_rig_apply(rig);
}

/* **Returns** false if there is no such row. A key without its row is absent, so those only shrink.
 */
static bool
damage(struct sim_rig *rig, size_t number, bool removes)
{
    struct store_table *table = rig->keys->table;
    struct store_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    struct bytes key = {0}, value = {0};
    int rc = 0;
    for (size_t i = 0; i <= number && rc == 0; i++)
        rc = table->ops->cursor_next(cursor, &key, &value);
    key = bytes_copy(key.data, rc == 0 ? key.count : 0);
    value = bytes_copy(value.data, rc == 0 && value.count > 0);
    table->ops->cursor_close(cursor);
    if (rc == 0 && removes && key.data[0] == ROW_PAGE)
        rc = table->ops->remove(table, key.data, key.count);
    else if (rc == 0 && !removes && key.data[0] != ROW_PAGE)
        rc = table->ops->put(table, key.data, key.count, value);
    bytes_unref(&key);
    bytes_unref(&value);
    return rc == 0;
}

static int
refuse_bytes(struct replica_sink *sink, const void *data, size_t count)
{
    sim_rig_require(false, "a machine that has failed saves a snapshot");
    return 0;
}

static void
check_rows(size_t kind, bool removes)
{
    struct replica_sink sink = {refuse_bytes};
    struct sim_rig intact, rig;
    char why[512] = "";
    fill(&intact);
    visit(&intact, kind);
    for (size_t number = 0;; number++) {
        fill(&rig);
        if (!damage(&rig, number, removes))
            break;
        visit(&rig, kind);
        int rc = kv_machine_ops.failure(rig.machine, why);
        bool is_right = rig.reply.count == intact.reply.count &&
                        memcmp(rig.reply.data, intact.reply.data, rig.reply.count) == 0;
        sim_rig_require(rc == 0 ? is_right : rc == -SKEIN_ECORRUPT && strstr(why, "the table"),
                        "damage of row %zu goes unnoticed by %s", number, visits[kind][0]);
        if (rc < 0)
            sim_rig_require(kv_machine_ops.snapshot_save(rig.machine, &sink) == rc,
                            "a failed snapshot hides its cause");
        sim_rig_close(&rig);
    }
    sim_rig_close(&rig);
    sim_rig_close(&intact);
}

/* A node that is too old for a committed batch applies none of it, and names the cure. */
static void
check_later_edition(void)
{
    struct sim_rig rig;
    char why[512] = "";
    sim_rig_open(&rig);
    SIM_RIG_CALL(&rig, "SET k v");
    uint32_t checksum = kv_machine_checksum(rig.machine);
    SIM_RIG_CALL(&rig, "SET k w");
    sim_rig_require(kv_machine_checksum(rig.machine) != checksum, "the checksum ignores values");
    checksum = kv_machine_checksum(rig.machine);
    sim_rig_write(&rig, "SET k x");
    rig.batch.data[0] = KV_EDITION + 1;
    sim_rig_apply(&rig);
    sim_rig_require(kv_machine_ops.failure(rig.machine, why) == -SKEIN_EFORMAT &&
                        strstr(why, "with the version that the others run") &&
                        kv_machine_checksum(rig.machine) == checksum,
                    "a batch of a later edition does not stop the machine");
    sim_rig_close(&rig);
}

void
sim_check_damage(uint64_t seed)
{
    check_later_edition();
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(visits); i++)
        check_rows(i / 2, i % 2);
}
