/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A machine that cannot go on says so, and serves nothing wrong. A table on disk is not checked
 * when it is opened, so each row in turn is lost or cut short here while the machine runs.
 */
#include <errno.h>
#include <string.h>

#include "kv/command/edition.h"
#include "kv/machine/types/fields.h"
#include "kv/machine/types/page.h"
#include "tests/scenario/fixture/store.h"

#define ELEMENT_COUNT 120

static void
fill(struct rig *rig)
{
    rig_open(rig);
    rig_write(rig, "SET text v PX 5000");
    for (int i = 1; i <= ELEMENT_COUNT; i++) {
        rig_write(rig, "RPUSH list %0100d", i);
        rig_write(rig, "HSET hash %d %0100d", i, i);
        rig_write(rig, "ZADD zset %d %050d", i, i);
        rig_write(rig, "XADD stream %d f %0100d", i, i);
    }
    rig_write(rig, "HPEXPIRE hash 5000 FIELDS 1 7");
    rig_write(rig, "XGROUP CREATE stream g 0");
    rig_write(rig, "XREADGROUP GROUP g c COUNT 3 STREAMS stream >");
    rig_apply(rig);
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
visit(struct rig *rig, size_t kind)
{
    for (const char *const *command = visits[kind]; *command; command++)
        rig_write(rig, "%s", *command);
    rig_apply(rig);
}

/* **Returns** false if there is no such row. A key without its row is absent, so those only shrink.
 */
static bool
damage(struct rig *rig, size_t number, bool removes)
{
    struct table *table = rig->keys->table;
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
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
    EXPECT_THAT(false, "a machine that has failed saves a snapshot");
    return 0;
}

static void
check_rows(size_t kind, bool removes)
{
    struct replica_sink sink = {refuse_bytes};
    struct rig intact, rig;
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
        EXPECT_THAT(rc == 0 ? is_right : rc == -SKEIN_ECORRUPT && strstr(why, "the table"),
                    "damage of row %zu goes unnoticed by %s", number, visits[kind][0]);
        if (rc < 0)
            EXPECT_THAT(kv_machine_ops.snapshot_save(rig.machine, &sink) == rc,
                        "a failed snapshot hides its cause");
        rig_close(&rig);
    }
    rig_close(&rig);
    rig_close(&intact);
}

/* ---- a collection that fits into its key's row ---- */

enum flaw { BAD_ENCODING, LONG_STREAM, SHORT_KEYS, EMPTY_VALUES, SHORT_PAGE };

/* The row has the encoding, the height, the count, and a length that the meta data follows. */
#define META_AT (3 + ROW_ID_BYTES)

static void
spoil(struct keyspace *keys, struct kv_arg key, enum flaw flaw)
{
    struct keyspace_entry entry;
    struct wire_writer row = {0};
    struct tree_entry one;
    EXPECT_THAT(kv_keyspace_get(keys, key, &entry) && entry.value[1] == 0, "it has pages");
    size_t root_at = META_AT + entry.value[META_AT - 1];
    const struct kv_arg root = {entry.value + root_at, entry.value_bytes - root_at};
    wire_put_raw(&row, entry.value, root_at);
    for (size_t at = 0; (at = page_read(root, at, &one));) {
        one.key.count = flaw == SHORT_KEYS ? 1 : one.key.count;
        one.value.count = flaw == EMPTY_VALUES ? 0 : one.value.count;
        wire_put_u8(&row, (uint8_t)one.key.count);
        wire_put_u8(&row, (uint8_t)one.value.count);
        wire_put_raw(&row, one.key.data, one.key.count);
        wire_put_raw(&row, one.value.data, one.value.count);
    }
    row.count -= flaw == SHORT_PAGE;
    if (flaw == BAD_ENCODING || flaw == LONG_STREAM)
        row.data[flaw == BAD_ENCODING ? 0 : META_AT] = 99;
    struct keyspace_entry old = {0};
    kv_keyspace_update(keys, key, &old, entry.type, (struct kv_arg){row.data, row.count},
                       (struct kv_arg){0}, 0);
    kv_keyspace_entry_deinit(&entry);
    wire_writer_deinit(&row);
}

static bool
never_give_up(void *owner)
{
    return false;
}

/* A query that may pause runs on a copy of the machine, whose failure must reach the original. */
static void
read_with_pauses(struct rig *rig, const char *words)
{
    rig_write(rig, "%s", words);
    struct replica_command command = rig_take_batch(rig);
    command.pause = never_give_up;
    kv_machine_ops.query(rig->machine, &command, &rig->reply);
    bytes_unref(&command.data);
}

static void
check_roots(bool may_pause)
{
    static const struct {
        const char *key;
        enum flaw flaw;
        const char *command;
        bool writes;
    } cases[] = {{"list", BAD_ENCODING, "LLEN list"},
                 {"list", SHORT_PAGE, "LRANGE list 0 -1"},
                 {"list", SHORT_PAGE, "LPOS list a RANK -1"},
                 {"list", SHORT_PAGE, "LSET list 2 x", .writes = true},
                 {"list", SHORT_PAGE, "RPOP list", .writes = true},
                 {"hash", SHORT_KEYS, "HGETALL hash"},
                 {"stream", LONG_STREAM, "XLEN stream"},
                 {"stream", EMPTY_VALUES, "XRANGE stream - +"},
                 {"stream", EMPTY_VALUES, "XREVRANGE stream + -"},
                 {"stream", EMPTY_VALUES, "XPENDING stream g"},
                 {"hash", SHORT_KEYS, NULL /* its field expires */}};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct rig rig;
        rig_open(&rig);
        rig_write(&rig, "RPUSH list a b c");
        rig_write(&rig, "HSET hash f v g w");
        rig_write(&rig, "HPEXPIRE hash 5000 FIELDS 1 f");
        rig_write(&rig, "XADD stream 1 f v");
        RIG_CALL(&rig, "XGROUP CREATE stream g 0");
        spoil(rig.keys, (struct kv_arg){(const uint8_t *)cases[i].key, strlen(cases[i].key)},
              cases[i].flaw);
        EXPECT_THAT(rig.keys->failure == 0, "flaw %zu cannot be planted", i);
        if (cases[i].command && may_pause && !cases[i].writes) {
            read_with_pauses(&rig, cases[i].command);
        } else if (cases[i].command) {
            RIG_CALL(&rig, "%s", cases[i].command);
        } else {
            kv_keyspace_advance(rig.keys, rig.time_ms + 6000);
            kv_fields_expire(rig.keys, 10);
        }
        EXPECT_THAT(rig.keys->failure == -SKEIN_ECORRUPT, "flaw %zu goes unnoticed", i);
        if (cases[i].flaw == LONG_STREAM)
            EXPECT_THAT(memcmp(rig.reply.data, ":0", 2) == 0, "a damaged stream has entries");
        rig_close(&rig);
    }
}

STORE_SCENARIO(check_missing_garbage)
{
    struct rig rig;
    rig_open(&rig);
    RIG_CALL(&rig, "RPUSH list a");
    rig.keys->garbage_count++;
    kv_keyspace_collect(rig.keys, 10);
    EXPECT_THAT(rig.keys->failure == -SKEIN_ECORRUPT, "a lost note of garbage goes unnoticed");
    rig_close(&rig);
}

/* ---- a table that fails ---- */

/* The table's operations take no argument of ours. */
static struct {
    const struct table_ops *ops;
    int64_t left; /* operations that succeed before one fails */
} faulty;

static int
faulty_get(struct table *table, const void *key, size_t key_bytes, struct bytes *out_value)
{
    return faulty.left-- == 0 ? -EIO : faulty.ops->get(table, key, key_bytes, out_value);
}

static int
faulty_put(struct table *table, const void *key, size_t key_bytes, struct bytes value)
{
    return faulty.left-- == 0 ? -EIO : faulty.ops->put(table, key, key_bytes, value);
}

static int
faulty_remove(struct table *table, const void *key, size_t key_bytes)
{
    return faulty.left-- == 0 ? -EIO : faulty.ops->remove(table, key, key_bytes);
}

static int
faulty_edit(struct table *table, const void *key, size_t key_bytes, size_t value_bytes,
            uint8_t **out_value)
{
    return faulty.left-- == 0 ? -EIO
                              : faulty.ops->edit(table, key, key_bytes, value_bytes, out_value);
}

/* Each operation of @command fails in turn. The machine stops with that cause, and leaks nothing.
 */
static void
check_errors(const char *command)
{
    for (int64_t number = 0, has_failed = true; has_failed; number++) {
        struct rig rig;
        fill(&rig);
        RIG_CALL(&rig, "SETRANGE long 70000 x");
        struct table_ops ops = *rig.keys->table->ops;
        faulty.ops = rig.keys->table->ops;
        faulty.left = number;
        ops.get = faulty_get;
        ops.put = faulty_put;
        ops.remove = faulty_remove;
        ops.edit = faulty_edit;
        rig.keys->table->ops = &ops;
        RIG_CALL(&rig, "%s", command);
        rig.keys->table->ops = faulty.ops;
        has_failed = faulty.left < 0;
        EXPECT_THAT(rig.keys->failure == (has_failed ? -EIO : 0),
                    "an error of operation %d of %s becomes %d", (int)number, command,
                    rig.keys->failure);
        rig_close(&rig);
    }
}

/* A node that is too old for a committed batch applies none of it, and names the cure. */
STORE_SCENARIO(check_later_edition)
{
    struct rig rig;
    char why[512] = "";
    rig_open(&rig);
    RIG_CALL(&rig, "SET k v");
    uint32_t checksum = kv_machine_checksum(rig.machine);
    RIG_CALL(&rig, "SET k w");
    EXPECT_THAT(kv_machine_checksum(rig.machine) != checksum, "the checksum ignores values");
    checksum = kv_machine_checksum(rig.machine);
    rig_write(&rig, "SET k x");
    rig.batch.data[0] = KV_EDITION + 1;
    rig_apply(&rig);
    EXPECT_THAT(kv_machine_ops.failure(rig.machine, why) == -SKEIN_EFORMAT &&
                    strstr(why, "with the version that the others run") &&
                    kv_machine_checksum(rig.machine) == checksum,
                "a batch of a later edition does not stop the machine");
    rig_close(&rig);
}

/* Replicas whose values are equal, but under other keys, have diverged too. */
STORE_SCENARIO(check_checksum_of_keys)
{
    uint32_t checksums[2];
    for (int i = 0; i < 2; i++) {
        struct rig rig;
        rig_open(&rig);
        RIG_CALL(&rig, "SET k%d v", i);
        checksums[i] = kv_machine_checksum(rig.machine);
        rig_close(&rig);
    }
    EXPECT_THAT(checksums[0] != checksums[1], "the checksum ignores keys");
}

STORE_SCENARIO(damaged_rows)
{
    static const char *const writes[] = {"APPEND long x",
                                         "SETRANGE long 5 x",
                                         "SET text w",
                                         "RPUSH list x",
                                         "LSET list 60 x",
                                         "LPOP list 50",
                                         "HSET hash 60 w",
                                         "HDEL hash 7",
                                         "ZADD zset 0 a",
                                         "XADD stream 200 f v",
                                         "XACK stream g 1",
                                         "COPY list other",
                                         "RENAME hash other",
                                         "DEL zset",
                                         "EVAL 'return redis.call(\"lpush\", \"list\", 1)' 0"};
    check_roots(false);
    check_roots(true);
    for (size_t i = 0; i < BASE_COUNT_OF(writes); i++)
        check_errors(writes[i]);
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(visits); i++)
        check_rows(i / 2, i % 2);
}
