/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the machine asks of its table, seen through one that counts its calls and can fail them:
 * no error is lost, common writes are cheap, and keys are fetched before they are needed.
 */
#include <errno.h>
#include <inttypes.h>

#include "kv/machine/machine_internal.h"
#include "kv/machine/dry_run.h"
#include "kv/machine/evict.h"
#include "table/cold.h"
#include "tests/scenario/fixture/store.h"

static const struct table_ops *real;
static struct table_ops spy;
static struct {
    uint64_t all, gets, puts, fetches, reliefs, saves;
    uint64_t failing;   /* the number of the call that fails; 0: none */
    char fetched[5000]; /* the last byte of each key that was prefetched or warmed */
    int slow_down;      /* its result */
    bool is_cold;
    struct bytes note;
} calls;

static bool
fails(void)
{
    return ++calls.all == calls.failing;
}

static int
spy_get(struct table *table, const void *key, size_t key_bytes, struct bytes *out_value)
{
    calls.gets++;
    return fails() ? -EIO : real->get(table, key, key_bytes, out_value);
}

static int
spy_put(struct table *table, const void *key, size_t key_bytes, struct bytes value)
{
    calls.puts++;
    return fails() ? -EIO : real->put(table, key, key_bytes, value);
}

static int
spy_edit(struct table *table, const void *key, size_t key_bytes, size_t value_bytes,
         uint8_t **out_data)
{
    return fails() ? -EIO : real->edit(table, key, key_bytes, value_bytes, out_data);
}

static int
spy_remove(struct table *table, const void *key, size_t key_bytes)
{
    return fails() ? -EIO : real->remove(table, key, key_bytes);
}

static int
spy_next(struct table_cursor *cursor, struct bytes *out_key, struct bytes *out_value)
{
    return fails() ? -EIO : real->cursor_next(cursor, out_key, out_value);
}

static void
spy_fetch(struct table *table, const struct bytes *keys, size_t key_count)
{
    char *end = strchr(calls.fetched, '\0');
    calls.fetches++;
    for (size_t i = 0; i < key_count; i++) {
        struct bytes value = {0};
        bool exists = real->get(table, keys[i].data, keys[i].count, &value) == 0;
        *end++ = exists ? (char)keys[i].data[keys[i].count - 1] : '?';
        bytes_unref(&value);
    }
}

static void
watch(struct rig *rig)
{
    real = rig->keys->table->ops;
    spy = *real;
    spy.get = spy_get;
    spy.put = spy_put;
    spy.edit = spy_edit;
    spy.remove = spy_remove;
    spy.cursor_next = spy_next;
    spy.prefetch = spy_fetch;
    rig->keys->table->ops = &spy;
    memset(&calls, 0, sizeof calls);
}

static void
close_rig(struct rig *rig)
{
    rig->keys->table->ops = real;
    rig_close(rig);
}

/* The collections have several pages. */
static void
open_filled(struct rig *rig, int count)
{
    rig_open(rig);
    for (int i = 0; i < count; i++) {
        rig_write(rig, "RPUSH l %d$[70]", i);
        rig_write(rig, "HSET h %d $[70]", i);
        rig_write(rig, "ZADD z %d %d$[70]", i, i);
    }
    rig_write(rig, "\\x05 row value");
    RIG_CALL(rig, "MSET k 1 long $[2000]");
    watch(rig);
}

/* Each call of the table fails in turn, and then each allocation that may fail. */
STORE_SCENARIO(check_errors)
{
    static const char *const commands[] = {
        "LPUSH l a",
        "LSET l 9 $[900]",
        "LTRIM l 3 20",
        "HSET h new v",
        "HDEL h 1 2 3",
        "HEXPIRE h 9 FIELDS 1 1",
        "ZPOPMIN z 3",
        "ZUNION 1 z",
        "COPY z y",
        "ZUNIONSTORE y 1 z",
        "DEL h",
        "KEYS *",
        "APPEND k 2",
        "SET k $[2000]",
        "APPEND long y",
        "EXPIRE long 9",
        "\\x05 row",
        ("EVAL 'redis.pcall(\"lrange\", \"l\", 0, -1) redis.pcall(\"hgetall\", \"h\") "
         "redis.pcall(\"del\", \"k\", \"l\") redis.pcall(\"keys\", \"*\")' 0")};
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(commands) - 1; i++) {
        const bool starves = i >= BASE_COUNT_OF(commands);
        const char *command = commands[i % BASE_COUNT_OF(commands)];
        bool has_failed = true;
        for (uint64_t nth = 1; has_failed; nth += 1 + nth / 8) {
            struct rig rig;
            open_filled(&rig, 30);
            rig_write(&rig, "%s", command);
            calls.failing = starves ? 0 : nth;
            mem_fail_at(starves ? nth : 0);
            rig_apply(&rig);
            uint64_t allocation_count = mem_fail_at(0);
            has_failed = (starves ? allocation_count : calls.all) >= nth;
            EXPECT_THAT(rig.keys->failure == (!has_failed ? 0
                                              : starves   ? -SKEIN_ENOMEM
                                                          : -EIO),
                        "%s with a fault at %s %" PRIu64 " leaves the code %d", command,
                        starves ? "allocation" : "call", nth, rig.keys->failure);
            close_rig(&rig);
        }
    }
}

/* A trial works on a copy of the keyspace, but an error of the table concerns the machine. */
STORE_SCENARIO(check_failing_trial)
{
    const uint8_t name = KV_INTERNAL_TRY;
    struct rig rig;
    open_filled(&rig, 1);
    rig_write(&rig, "GET k");
    struct replica_command tried = rig_take_batch(&rig);
    rig_add(&rig, (struct kv_arg[]){{&name, 1}, {tried.data.data, tried.data.count}}, 2);
    calls.failing = 1;
    rig_query(&rig);
    EXPECT_THAT(rig.keys->failure == -EIO, "a trial loses an error");
    bytes_unref(&tried.data);
    close_rig(&rig);
}

/* The writes of a stopped script are taken back, but not an error that it has met. */
STORE_SCENARIO(check_stopped_script)
{
    struct rig rig;
    open_filled(&rig, 1);
    rig.limits.reply_bytes_max = 100;
    rig_write(&rig, "EVAL 'redis.pcall(\"get\", \"k\") return ARGV[1]' 0 $[200]");
    calls.failing = 1;
    rig_apply(&rig);
    EXPECT_THAT(rig.keys->failure == -EIO, "a stopped script loses an error");
    close_rig(&rig);
}

/* A small change to a large value is made where the value lies. */
STORE_SCENARIO(check_economy)
{
    static const char *const commands[] = {"HSET h 7 y$[69]", "HSET h new v",    "HDEL h new",
                                           "RPUSH l a",       "SETBIT long 9 1", "APPEND long y"};
    struct rig rig;
    open_filled(&rig, 1000);
    for (size_t i = 0; i < BASE_COUNT_OF(commands); i++) {
        calls.puts = calls.gets = 0;
        RIG_CALL(&rig, "%s", commands[i]);
        EXPECT_THAT(calls.puts == 0 && calls.gets <= 2,
                    "%s stores %" PRIu64 " rows, and gets %" PRIu64, commands[i], calls.puts,
                    calls.gets);
    }
    RIG_CALL(&rig, "FLUSHALL");
    calls.all = 0;
    RIG_CALL(&rig, "SET k v");
    EXPECT_THAT(calls.all == 1, "a plain SET makes %" PRIu64 " calls", calls.all);
    close_rig(&rig);
}

static void
require_fetched(const char *wanted, uint64_t fetch_count)
{
    EXPECT_THAT(rig_fits(calls.fetched, wanted) && calls.fetches == fetch_count,
                "%" PRIu64 " calls fetch '%s', not '%s'", calls.fetches, calls.fetched, wanted);
    memset(calls.fetched, 0, sizeof calls.fetched);
    calls.fetches = 0;
}

/* The rig keeps its batch. */
static bool
prepare(struct rig *rig, const struct replica_machine_ops *ops)
{
    const struct bytes batches[] = {bytes_borrow("damaged", 7),
                                    bytes_borrow(rig->batch.data, rig->batch.count)};
    bool has_waited = ops->prepare(rig->machine, batches, BASE_COUNT_OF(batches));
    EXPECT_THAT(rig->keys->db == 0, "another database stays selected");
    return has_waited;
}

static int
slow_down(struct table *table)
{
    return calls.slow_down;
}

static bool
is_cold(const struct table *table)
{
    return calls.is_cold;
}

static int
keep_note(struct table *table, struct bytes note)
{
    calls.note = bytes_copy(note.data, note.count);
    return 0;
}

static int
give_note(struct table *table, struct bytes *out_note)
{
    *out_note = bytes_ref(calls.note);
    return 0;
}

static int
relieve(struct table *table)
{
    calls.reliefs++;
    return 0;
}

struct image {
    struct replica_sink sink;
    struct replica_source source;
    struct wire_writer bytes;
    size_t at;
};

static int
write_image(struct replica_sink *sink, const void *data, size_t count)
{
    wire_put_raw(&BASE_CONTAINER_OF(sink, struct image, sink)->bytes, data, count);
    return 0;
}

static int
read_image(struct replica_source *source, void *data, size_t count)
{
    struct image *image = BASE_CONTAINER_OF(source, struct image, source);
    memcpy(data, image->bytes.data + image->at, count);
    image->at += count;
    return 0;
}

/* A snapshot may be larger than the memory, so its rows move to the disk as they come. */
static void
check_loading(struct rig *rig, const struct table_disk_ops *disk)
{
    struct image image = {.sink.write = write_image, .source.read = read_image};
    EXPECT_THAT(kv_machine_ops.snapshot_save(rig->machine, &image.sink) == 0, "no snapshot");
    spy.disk = disk;
    EXPECT_THAT(kv_machine_ops.snapshot_load(rig->machine, &image.source) == 0 && calls.reliefs > 0,
                "a snapshot is loaded into the memory alone");
    wire_writer_deinit(&image.bytes);
}

static void
count_save(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t tap_word)
{
    calls.saves++;
}

static void
check_notes(struct rig *rig)
{
    struct bytes rest = {0};
    kv_machine_of(rig->machine)->tap = &(struct kv_machine_tap){.on_save = count_save};
    EXPECT_THAT(kv_machine_persist(rig->machine, bytes_borrow("own", 3)) == 0, "no note");
    EXPECT_THAT(calls.saves == 1, "the tap misses a checkpoint on disk");
    kv_machine_of(rig->machine)->tap = NULL;
    const size_t whole_bytes = calls.note.count;
    for (calls.note.count = 0; calls.note.count < whole_bytes - 3; calls.note.count++)
        EXPECT_THAT(kv_machine_note(rig->machine, &rest) == -SKEIN_ECORRUPT,
                    "%zu bytes of a note are accepted", calls.note.count);
    calls.note.count = whole_bytes;
    EXPECT_THAT(kv_machine_note(rig->machine, &rest) == 0 && rest.count == 3, "a note is lost");
    bytes_unref(&rest);
    calls.note.buf->data[0] = 3;
    EXPECT_THAT(kv_machine_note(rig->machine, &rest) == -SKEIN_EFORMAT,
                "a note of a later version is accepted");
    bytes_unref(&calls.note);
}

/* A table on disk may hold the log back, and reads ahead only while it is cold. */
static void
check_disk(struct rig *rig)
{
    static const struct table_disk_ops disk = {.persist = keep_note,
                                               .relieve = relieve,
                                               .slow_down = slow_down,
                                               .is_cold = is_cold,
                                               .warm = spy_fetch,
                                               .note = give_note};
    check_loading(rig, &disk);
    check_notes(rig);
    rig_write(rig, "MGET a b $[65536] $[65537]");
    for (int i = 0; i < 4; i++) {
        calls.is_cold = i % 2;
        calls.slow_down = i / 2;
        EXPECT_THAT(prepare(rig, &kv_machine_disk_ops) == i / 2 && !rig->keys->failure,
                    "a wait for the disk is misreported");
        require_fetched(calls.is_cold ? "ab?" : "", calls.is_cold);
    }
    for (int i = 0; i < 1000; i++)
        rig_write(rig, "GET c");
    prepare(rig, &kv_machine_disk_ops);
    require_fetched("ab$[1001:?]", 1);
    calls.slow_down = -EIO;
    prepare(rig, &kv_machine_disk_ops);
    EXPECT_THAT(kv_machine_persist(rig->machine, (struct bytes){0}) == -EIO,
                "a machine goes on after its disk has failed");
}

STORE_SCENARIO(tables)
{
    struct rig rig;
    rig_open(&rig);
    rig_write(&rig, "MSET a 1 b 2 c 3");
    RIG_CALL(&rig, "MOVE c 1");
    watch(&rig);
    check_disk(&rig);
    close_rig(&rig);
}

static struct kv_slots
ask_owner(void *owner)
{
    EXPECT_THAT(calls.fetches == 0, "a rehearsal uses an owner that may have been freed");
    return KV_SLOTS_ALL;
}

static void
warm_nothing(struct table *table, struct bytes key, uint64_t count)
{
}

static void
ignore_misses(struct table *table, struct table_snapshot *snapshot, enum table_miss how)
{
}

static int
relieve_nothing(struct table *table)
{
    return 0;
}

static size_t
fetch_one_page(struct table_snapshot *snapshot)
{
    calls.fetches++;
    return 1;
}

static const struct table_cold_ops cold = {
    .disk = {.is_cold = is_cold, .warm_from = warm_nothing, .relieve = relieve_nothing},
    .on_miss = ignore_misses,
    .fetch = fetch_one_page};

/* A replica may begin to close whenever a dry run waits for the disk. */
STORE_SCENARIO(check_closing_during_dry_run)
{
    struct rig rig;
    open_filled(&rig, 1);
    spy.disk = &cold.disk;
    calls.is_cold = true;
    kv_machine_follow_slots(rig.machine, ask_owner, NULL);
    rig_write(&rig, "EVAL 'return 1' 0");
    struct replica_command command = rig_take_batch(&rig);
    kv_dry_run(kv_machine_of(rig.machine), &(struct upcoming){UPCOMING_RESOLVE, &command.data, 1});
    EXPECT(calls.fetches == 1);
    bytes_unref(&command.data);
    close_rig(&rig);
}

static struct wire_writer tape;
static size_t tape_at;

static int
write_tape(struct replica_sink *sink, const void *data, size_t count)
{
    wire_put_raw(&tape, data, count);
    return 0;
}

static int
read_tape(struct replica_source *source, void *data, size_t count)
{
    skein_assert(count <= tape.count - tape_at);
    memcpy(data, tape.data + tape_at, count);
    tape_at += count;
    return 0;
}

static bool
reads_key(struct machine *machine, struct bytes batch)
{
    struct keyspace_entry entry = {0};
    bool exists = kv_keyspace_get(&machine->keys, RIG_TEXT("k"), &entry);
    kv_keyspace_entry_deinit(&entry);
    return exists;
}

/* By LRU, the worth of a key that was never used falls with each use of another. */
static uint64_t
use_count(struct rig *rig)
{
    const struct keyspace_item unused = {.hash = kv_keyspace_hash(RIG_TEXT("k")) + 1};
    return UINT32_MAX - (kv_usage_worth(rig->keys, &unused) >> 32);
}

/* A use may reallocate the record of uses, so a copy of the keyspace must not share it. */
STORE_SCENARIO(check_cold_copies_record_no_use)
{
    struct rig rig;
    uint64_t counts[2];
    rig_open(&rig);
    RIG_CALL(&rig, "SET k 1 EX 1000");
    EXPECT(kv_machine_ops.snapshot_save(rig.machine, &(struct replica_sink){write_tape}) == 0);
    watch(&rig);
    spy.disk = &cold.disk;
    for (int i = 0; i < 2; i++) {
        calls.is_cold = i;
        tape_at = 0;
        kv_usage_track(rig.keys, KV_EVICT_NONE);
        kv_usage_track(rig.keys, KV_EVICT_ALLKEYS_LRU);
        EXPECT(kv_machine_ops.snapshot_load(rig.machine, &(struct replica_source){read_tape}) == 0);
        counts[i] = use_count(&rig);
    }
    EXPECT(calls.fetches > 0 && counts[1] == counts[0]);
    EXPECT(kv_ask_or_assume(kv_machine_of(rig.machine), reads_key, (struct bytes){0}));
    EXPECT(use_count(&rig) == counts[1]);
    wire_writer_deinit(&tape);
    close_rig(&rig);
}
