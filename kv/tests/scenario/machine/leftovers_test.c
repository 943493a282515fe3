/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: these leave no trace: the state that a snapshot replaces, work on a copy of the keyspace,
 * and deleted pages.
 */
#include "kv/command/edition.h"
#include "kv/machine/evict.h"
#include "kv/machine/types/fields.h"
#include "kv/machine/machine_internal.h"
#include "kv/sim/commands/reference.h"
#include "tests/scenario/fixture/store.h"
#include "kv/sim/oracle/oracle.h"

static uint64_t change_count, event_count, load_count;

static void
on_changed(struct keyspace_observer *observer, uint8_t db, const struct kv_arg *key)
{
    change_count++;
}

static void
on_event(void *owner, char kind, const char *name, uint8_t db, struct kv_arg key)
{
    event_count++;
}

static void
on_loaded(void *owner)
{
    load_count++;
}

static void
open_watched(struct rig *rig)
{
    static struct keyspace_observer observer = {.changed = on_changed};
    rig_open(rig);
    rig->keys->observer = &observer;
    rig->keys->listener = (struct keyspace_listener){.event = on_event, .loaded = on_loaded};
}

struct image {
    struct replica_sink sink;
    struct replica_source source;
    struct wire_writer bytes;
    struct wire_reader in;
    struct keyspace *keys; /* that loads it */
};

static int
write_image(struct replica_sink *sink, const void *data, size_t count)
{
    wire_put_raw(&BASE_CONTAINER_OF(sink, struct image, sink)->bytes, data, count);
    return 0;
}

/* A real source suspends, and other fibers must then know that the table is incomplete. */
static int
read_image(struct replica_source *source, void *data, size_t count)
{
    struct image *image = BASE_CONTAINER_OF(source, struct image, source);
    EXPECT_THAT(image->keys->loading, "a half-loaded table may be read");
    change_count = 0; /* observers must look again once it is complete */
    if (count > wire_left(&image->in))
        return -SKEIN_EEOF;
    memcpy(data, wire_get_raw(&image->in, count), count);
    return 0;
}

static void
fill(struct rig *rig, const char *key, int count)
{
    for (int i = 0; i < count; i++)
        rig_write(rig, "HSET %s %d $[70]", key, i);
    rig_apply(rig);
}

static char tapped[16]; /* a letter for each call */

static void
tap_load(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t *tap_word)
{
    *strchr(tapped, '\0') = 'l';
}

static void
tap_save(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t tap_word)
{
    *strchr(tapped, '\0') = 's';
}

static void
tap_applied(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t *tap_word,
            const struct replica_command *command, const struct bytes *reply)
{
    *strchr(tapped, '\0') = 'w';
}

static uint64_t
tap_query(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t tap_word,
          const struct replica_command *command)
{
    *strchr(tapped, '\0') = 'q';
    return 0;
}

static void
tap_answer(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t expected,
           const struct replica_command *command, struct bytes reply)
{
    *strchr(tapped, '\0') = 'a';
}

/* The reference machines would check nothing, unnoticed, if the tap missed a kind of call. It must
 * not see the trial of a script. */
STORE_SCENARIO(check_tap)
{
    struct kv_machine_tap tap = {tap_load, tap_save, tap_applied, tap_query, tap_answer};
    struct rig rig;
    rig_open(&rig);
    kv_machine_of(rig.machine)->tap = &tap;
    RIG_CALL(&rig, "EVAL 'return 1' 0");
    rig_write(&rig, "GET k");
    rig_query(&rig);
    struct image image = {.sink.write = write_image, .source.read = read_image, .keys = rig.keys};
    EXPECT_THAT(kv_machine_ops.snapshot_save(rig.machine, &image.sink) == 0, "no snapshot");
    image.in = wire_reader_of(image.bytes.data, image.bytes.count);
    EXPECT_THAT(kv_machine_ops.snapshot_load(rig.machine, &image.source) == 0, "no load");
    EXPECT_THAT(strcmp(tapped, "wqasl") == 0, "the tap has seen %s", tapped);
    wire_writer_deinit(&image.bytes);
    rig_close(&rig);
}

/* Loads the state of @from, without its last @missing_bytes, into a machine that has a past. */
static void
check_loading(struct rig *from, size_t missing_bytes)
{
    struct rig rig, empty;
    open_watched(&rig);
    rig_open(&empty);
    fill(&rig, "h", 2000);
    RIG_CALL(&rig, "DEL h");
    struct image image = {.sink.write = write_image, .source.read = read_image, .keys = rig.keys};
    EXPECT_THAT(kv_machine_ops.snapshot_save(from->machine, &image.sink) == 0, "no snapshot");
    image.in = wire_reader_of(image.bytes.data, image.bytes.count - missing_bytes);
    change_count = load_count = 0;
    int rc = kv_machine_ops.snapshot_load(rig.machine, &image.source);
    struct rig *like = missing_bytes ? &empty : from;
    EXPECT_THAT((rc < 0) == (missing_bytes > 0) && !rig.keys->loading && load_count == 1 &&
                    change_count > 0,
                "a load gives %d, or is not reported", rc);
    EXPECT_THAT(
        sim_state_checksum(rig.keys) == sim_state_checksum(like->keys) &&
            memcmp(rig.keys->deletions, like->keys->deletions, sizeof rig.keys->deletions) == 0 &&
            kv_machine_next_expiry_ms(rig.machine) == kv_machine_next_expiry_ms(like->machine),
        "a load without %zu bytes leaves another state", missing_bytes);
    wire_writer_deinit(&image.bytes);
    rig_close(&empty);
    rig_close(&rig);
}

STORE_SCENARIO(check_snapshots)
{
    struct rig rig;
    rig_open(&rig);
    rig.edition = 1;
    RIG_CALL(&rig, "SET k v PX 99");
    check_loading(&rig, 0);
    rig.edition = KV_EDITION;
    RIG_CALL(&rig, "HSETEX h PX 9 FIELDS 1 f v");
    check_loading(&rig, 0);
    check_loading(&rig, 1);
    rig_close(&rig);
}

enum copy { TRIED, RESOLVED, PAUSED, COPY_COUNT };

static bool
go_on(void *owner)
{
    return false;
}

/* Runs the rig's batch on a copy of the keyspace, and leaves the result in the rig's reply. */
static void
run_on_copy(struct rig *rig, enum copy copy)
{
    const struct replica_resolver_ops *resolver = kv_machine_ops.resolver;
    const uint8_t try = KV_INTERNAL_TRY;
    struct replica_command command = rig_take_batch(rig);
    if (copy == TRIED) {
        rig_add(rig, (struct kv_arg[]){{&try, 1}, {command.data.data, command.data.count}}, 2);
        rig_query(rig);
    } else if (copy == RESOLVED) {
        resolver->begin(rig->machine);
        (void)resolver->resolve(rig->machine, &command, REPLICA_RESOLVE_NEEDED, &rig->reply);
        resolver->end(rig->machine);
    } else {
        command.pause = go_on;
        kv_machine_ops.query(rig->machine, &command, &rig->reply);
    }
    bytes_unref(&command.data);
}

static uint64_t
worth_of_first(struct keyspace *keys)
{
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    kv_keyspace_cursor_open(keys, &cursor, 0);
    uint64_t worth = kv_keyspace_cursor_next(&cursor, &item) ? kv_usage_worth(keys, &item) : 0;
    kv_keyspace_cursor_close(&cursor);
    return worth;
}

/* The server hears nothing of a copy, but its random numbers are used up. */
STORE_SCENARIO(check_copies)
{
    struct rig rig;
    open_watched(&rig);
    RIG_CALL(&rig, "SADD coin heads tails");
    kv_usage_track(rig.keys, KV_EVICT_ALLKEYS_LRU);
    kv_usage_track(rig.keys, KV_EVICT_NONE);
    kv_usage_track(rig.keys, KV_EVICT_ALLKEYS_LFU);
    const uint64_t worth = worth_of_first(rig.keys);
    change_count = event_count = 0;
    for (enum copy copy = 0; copy < COPY_COUNT; copy++) {
        const uint64_t drawn = rig.keys->drawn;
        if (copy != PAUSED)
            rig_write(&rig, "SADD coin edge");
        rig_write(&rig, copy == TRIED ? "SRANDMEMBER coin"
                                      : "EVAL_RO 'redis.call(\"srandmember\", \"coin\")' 0");
        rig_write(&rig, "EVAL_RO 'redis.call(\"get\", \"none\")' 0");
        run_on_copy(&rig, copy);
        EXPECT_THAT(change_count + event_count == 0 && worth_of_first(rig.keys) == worth &&
                        rig.keys->drawn > drawn,
                    "copy %d leaves a trace, or repeats its random numbers", copy);
    }
    rig_close(&rig);
}

/* A batch removes only a few deleted pages, but at least as many as it creates. */
STORE_SCENARIO(check_garbage)
{
    struct rig rig;
    rig_open(&rig);
    fill(&rig, "h", 4000);
    RIG_CALL(&rig, "COPY h copy");
    RIG_CALL(&rig, "COPY h copy REPLACE");
    EXPECT_THAT(rig.keys->garbage_count == 0, "copying outruns the removal of pages");
    RIG_CALL(&rig, "HSET copy long $[2000]");
    EXPECT_THAT(!oracle_store_fault(rig.keys), "a copy reuses the numbers of its pages");
    rig_write(&rig, "DEL copy");
    fill(&rig, "copy", 4000);
    EXPECT_THAT(rig.keys->garbage_count == 0, "writing outruns the removal of pages");
    RIG_CALL(&rig, "SET copy v");
    EXPECT_THAT(rig.keys->garbage_count == 1, "one batch removes all pages");
    rig_close(&rig);
}

/* A write that leaves a large collection's row in place still counts as a change of its key. */
STORE_SCENARIO(check_writing_in_place)
{
    struct rig rig;
    struct keyspace_entry entry = {0};
    open_watched(&rig);
    fill(&rig, "h", 200);
    change_count = 0;
    RIG_CALL(&rig, "HSET h 7 y$[69]");
    EXPECT_THAT(kv_keyspace_get(rig.keys, RIG_TEXT("h"), &entry) &&
                    entry.version == rig.keys->command_count && change_count == 1,
                "a write in place goes unnoticed");
    kv_keyspace_entry_deinit(&entry);
    rig_close(&rig);
}
