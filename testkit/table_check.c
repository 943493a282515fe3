/* SPDX-License-Identifier: Apache-2.0 */
/* The conformance suite of tables: a table must behave like a sorted array. */
#include "skein/test/table.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "base/prng.h"
#include "skein/fiber.h"

#define SNAPSHOT_MAX 4
#define KEY_BYTES_MAX 2000
#define LARGE_VALUE_BYTES ((size_t)1 << 20)

struct pair {
    struct bytes key;
    struct bytes value;
};

struct model {
    struct pair *pairs;
    size_t count;
    size_t capacity;
};

static int
order(struct bytes a, const uint8_t *key, size_t key_bytes)
{
    size_t common = a.count < key_bytes ? a.count : key_bytes;
    int rc = common ? memcmp(a.data, key, common) : 0;
    if (rc)
        return rc;
    return a.count < key_bytes ? -1 : a.count > key_bytes;
}

static size_t
model_find(const struct model *model, const uint8_t *key, size_t key_bytes, bool *out_found)
{
    size_t low = 0, high = model->count;
    *out_found = false;
    while (low < high) {
        size_t middle = (low + high) / 2;
        int rc = order(model->pairs[middle].key, key, key_bytes);
        if (rc == 0) {
            *out_found = true;
            return middle;
        }
        if (rc < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static void
model_put(struct model *model, const uint8_t *key, size_t key_bytes, struct bytes value)
{
    bool found;
    size_t at = model_find(model, key, key_bytes, &found);
    if (found) {
        bytes_unref(&model->pairs[at].value);
        model->pairs[at].value = bytes_copy(value.data, value.count);
        return;
    }
    mem_grow(&model->pairs, &model->capacity, model->count, sizeof(model->pairs[0]));
    memmove(model->pairs + at + 1, model->pairs + at,
            (model->count - at) * sizeof(model->pairs[0]));
    model->pairs[at] = (struct pair){.key = bytes_copy(key, key_bytes),
                                     .value = bytes_copy(value.data, value.count)};
    model->count++;
}

static bool
model_remove(struct model *model, const uint8_t *key, size_t key_bytes)
{
    bool found;
    size_t at = model_find(model, key, key_bytes, &found);
    if (!found)
        return false;
    bytes_unref(&model->pairs[at].key);
    bytes_unref(&model->pairs[at].value);
    model->count--;
    memmove(model->pairs + at, model->pairs + at + 1,
            (model->count - at) * sizeof(model->pairs[0]));
    return true;
}

static void
model_deinit(struct model *model)
{
    for (size_t i = 0; i < model->count; i++) {
        bytes_unref(&model->pairs[i].key);
        bytes_unref(&model->pairs[i].value);
    }
    mem_free(model->pairs);
    *model = (struct model){0};
}

static struct model
model_copy(const struct model *model)
{
    struct model copy = {.count = model->count, .capacity = model->count};
    copy.pairs = mem_alloc(model->count * sizeof(model->pairs[0]));
    for (size_t i = 0; i < model->count; i++)
        copy.pairs[i] = (struct pair){.key = bytes_ref(model->pairs[i].key),
                                      .value = bytes_ref(model->pairs[i].value)};
    return copy;
}

/* Keys of every kind: dense, long with a common beginning, one the beginning of another at lengths
 * where a table may cut, empty, of zeros. */
static size_t
draw_key(struct prng *prng, uint64_t spread, uint8_t key[KEY_BYTES_MAX])
{
    uint64_t number = prng_below(prng, spread);
    size_t count = 0;
    switch (prng_below(prng, 6)) {
    case 0:
        memset(key, 'p', 100);
        count = 100;
        break;
    case 1:
        memcpy(key, "key:", 4);
        count = 4;
        break;
    case 2:
        count = prng_below(prng, 20);
        memset(key, 0, count);
        return count;
    case 3:
        count = 470 * prng_below(prng, 4);
        count += prng_below(prng, 48);
        memset(key, (int)prng_below(prng, 2), count);
        if (number % 2)
            return count;
        break;
    }
    for (size_t i = 0; i < 4; i++)
        key[count++] = (uint8_t)(number >> (24 - 8 * i));
    return count;
}

static struct bytes
draw_value(struct prng *prng)
{
    uint64_t kind = prng_below(prng, 20);
    size_t count = kind == 0   ? prng_below(prng, 5000)
                   : kind == 1 ? 0
                               : prng_below(prng, kind < 5 ? 300 : 40);
    struct skein_bytes_buf *buf = bytes_new(kind == 2 ? 10 * count + 100 : count);
    prng_fill(prng, buf->data, count);
    /* A table may leave leading zeros out. */
    size_t zero_count = prng_chance(prng, 1, 2) ? prng_below(prng, 12) : 0;
    memset(buf->data, 0, zero_count < count ? zero_count : count);
    return bytes_of(buf, count);
}

/* A table or a snapshot, with what it should hold. */
struct subject {
    struct skein_table *table;
    struct model model;
};

struct run {
    int (*open)(struct skein_table **out_table, void *arg);
    void *arg;
    const char *part; /* of the suite */
    char *why;
    bool failed;
    struct prng prng;
    struct subject now, snapshots[SNAPSHOT_MAX];
    struct model persisted;
    uint64_t note; /* of the last persist; 0: there was none */
    struct skein_scope scope;
    bool is_persisting;
};

static bool
expect(struct run *run, bool holds, const char *fault)
{
    if (!holds && !run->failed)
        snprintf(run->why, SKEIN_WHY_BYTES_MAX, "%s: %s", run->part, fault);
    run->failed |= !holds;
    return holds;
}

static bool
expect_code(struct run *run, const char *call, int rc, int expected)
{
    char fault[200];
    if (rc == expected)
        return true;
    snprintf(fault, sizeof(fault), "%s returned %d (%s) instead of %d", call, rc,
             skein_error_text(rc), expected);
    return expect(run, false, fault);
}

static bool
is_equal(struct skein_bytes got, struct bytes expected)
{
    return order(expected, got.data, got.count) == 0;
}

static void
put(struct run *run, const void *key, size_t key_bytes, struct bytes value)
{
    expect_code(run, "put", skein_table_put(run->now.table, key, key_bytes, bytes_to_public(value)),
                0);
    model_put(&run->now.model, key, key_bytes, value);
}

static void
remove_key(struct run *run, const void *key, size_t key_bytes)
{
    int expected = model_remove(&run->now.model, key, key_bytes) ? 0 : -SKEIN_ENOTFOUND;
    expect_code(run, "remove", skein_table_remove(run->now.table, key, key_bytes), expected);
}

static void
clear(struct run *run)
{
    skein_table_clear(run->now.table);
    model_deinit(&run->now.model);
}

static void
check_get(struct run *run, const struct subject *subject, const void *key, size_t key_bytes)
{
    bool found;
    struct skein_bytes value = {0};
    size_t at = model_find(&subject->model, key, key_bytes, &found);
    int rc = skein_table_get(subject->table, key, key_bytes, &value);
    const char *call = subject == &run->now ? "get" : "get from a snapshot";
    if (expect_code(run, call, rc, found ? 0 : -SKEIN_ENOTFOUND) && found)
        expect(run, is_equal(value, subject->model.pairs[at].value), "get gave a wrong value");
    skein_bytes_unref(&value);
}

/* Checks the counts, and all entries from @from on. */
static void
check_range(struct run *run, const struct subject *subject, const void *from, size_t from_bytes)
{
    const struct model *model = &subject->model;
    struct skein_table_cursor *cursor = skein_table_cursor_open(subject->table, from, from_bytes);
    struct skein_bytes key, value;
    bool found;
    for (size_t i = model_find(model, from, from_bytes, &found); i < model->count; i++) {
        if (!expect_code(run, "cursor_next", skein_table_cursor_next(cursor, &key, &value), 0))
            break;
        expect(run, is_equal(key, model->pairs[i].key), "a cursor gave a wrong key");
        expect(run, is_equal(value, model->pairs[i].value), "a cursor gave a wrong value");
    }
    for (int i = 0; i < 2 && !run->failed; i++)
        expect_code(run, "cursor_next at the end", skein_table_cursor_next(cursor, &key, &value),
                    -SKEIN_ENOTFOUND);
    skein_table_cursor_close(cursor);

    struct skein_table_stats stats;
    uint64_t data_bytes = 0;
    for (size_t i = 0; i < model->count; i++)
        data_bytes += model->pairs[i].key.count + model->pairs[i].value.count;
    skein_table_stats(subject->table, &stats);
    expect(run, stats.key_count == model->count, "key_count is wrong");
    expect(run, stats.data_bytes == data_bytes, "data_bytes is wrong");
}

static void
check_and_close(struct run *run, struct subject *subject)
{
    if (subject->table)
        check_range(run, subject, "", 0);
    skein_table_close(subject->table);
    subject->table = NULL;
    model_deinit(&subject->model);
}

static void
persist(void *arg)
{
    struct run *run = arg;
    struct model at_call = model_copy(&run->now.model);
    uint64_t note = run->note + 1;
    int rc = skein_table_persist(run->now.table, &note, sizeof(note));
    if (rc != -ENOTSUP && expect_code(run, "persist", rc, 0)) {
        model_deinit(&run->persisted);
        run->persisted = at_call;
        run->note = note;
    } else {
        model_deinit(&at_call);
    }
    run->is_persisting = false;
}

/* Opens the table, which must be as it was at the call of the last persist. */
static bool
begin(struct run *run, const char *part)
{
    struct skein_bytes note = {0};
    struct skein_table *table = NULL;
    run->part = "after opening";
    if (run->failed || !expect_code(run, "open", run->open(&table, run->arg), 0))
        return false;
    run->now = (struct subject){table, model_copy(&run->persisted)};
    check_range(run, &run->now, "", 0);
    int rc = skein_table_note(table, &note);
    if (expect_code(run, "note", rc, run->note ? 0 : -SKEIN_ENOTFOUND) && rc == 0)
        expect(run, is_equal(note, bytes_borrow(&run->note, sizeof(run->note))),
               "the note is not that of the last persist");
    skein_bytes_unref(&note);
    run->part = part;
    clear(run);
    return true;
}

static void
end(struct run *run)
{
    skein_scope_join(&run->scope);
    for (size_t i = 0; i < SNAPSHOT_MAX; i++)
        check_and_close(run, &run->snapshots[i]);
    check_and_close(run, &run->now);
}

/* A persist begins, goes on, or is waited for. */
static void
step_persist(struct run *run)
{
    if (prng_chance(&run->prng, 1, 4)) {
        if (run->is_persisting) {
            skein_scope_join(&run->scope);
        } else {
            run->is_persisting = true;
            expect_code(run, "skein_spawn",
                        skein_spawn(&run->scope, "persist", persist, run, SKEIN_STACK_LARGE), 0);
        }
    }
    skein_yield();
}

/* Some of the keys are absent or cut short. */
static void
step_warm(struct run *run, uint64_t spread)
{
    struct skein_bytes keys[40];
    uint8_t *room = mem_alloc(BASE_COUNT_OF(keys) * KEY_BYTES_MAX);
    size_t count = prng_below(&run->prng, BASE_COUNT_OF(keys) + 1);
    for (size_t i = 0; i < count; i++) {
        uint8_t *key = room + i * KEY_BYTES_MAX;
        size_t bytes = draw_key(&run->prng, spread, key);
        keys[i] = skein_bytes_static(key, prng_chance(&run->prng, 1, 4) ? bytes / 2 : bytes);
    }
    skein_table_warm(run->now.table, keys, count);
    mem_free(room);
}

static void
step(struct run *run, uint64_t spread, uint64_t remove_percent)
{
    struct prng *prng = &run->prng;
    struct subject *snapshot = &run->snapshots[prng_below(prng, SNAPSHOT_MAX)];
    uint8_t key[KEY_BYTES_MAX];
    if (prng_chance(prng, 1, 60))
        step_persist(run);
    size_t key_bytes = draw_key(prng, spread, key);
    if (prng_below(prng, 100) < remove_percent) {
        remove_key(run, key, key_bytes);
    } else {
        struct bytes value = draw_value(prng);
        put(run, key, key_bytes, value);
        bytes_unref(&value);
    }
    if (snapshot->table)
        check_get(run, snapshot, key, key_bytes);
    key_bytes = draw_key(prng, spread, key);
    check_get(run, &run->now, key, key_bytes);
    if (prng_chance(prng, 1, 200))
        check_range(run, snapshot->table ? snapshot : &run->now, key, key_bytes);
    if (prng_chance(prng, 1, 400)) {
        if (snapshot->table)
            check_and_close(run, snapshot);
        else
            *snapshot =
                (struct subject){skein_table_snapshot(run->now.table), model_copy(&run->now.model)};
    }
    if (prng_chance(prng, 1, 50))
        step_warm(run, spread);
    if (prng_chance(prng, 1, 6000))
        clear(run);
}

static void
check_random(struct run *run)
{
    for (uint64_t seed = 1; seed <= 12 && begin(run, "random changes"); seed++) {
        prng_init(&run->prng, seed);
        /* Grow, then shrink, so that nodes split and join. */
        for (size_t i = 0; i < 8000 && !run->failed; i++)
            step(run, seed % 2 ? 700 : 20000, (i / 2000) % 2 ? 75 : 20);
        end(run);
    }
}

/* Without the model, for which this is the worst case. */
static void
check_in_order(struct run *run, bool descending)
{
    const uint32_t count = 10000;
    if (!begin(run, "keys in order"))
        return;
    struct skein_table *table = run->now.table;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t key = htonl(descending ? count - 1 - i : i);
        expect_code(run, "put", skein_table_put(table, &key, 4, skein_bytes_static(&key, 4)), 0);
    }
    for (uint32_t i = 0; i < count; i++) {
        uint32_t key = htonl(i);
        struct skein_bytes value = {0};
        expect_code(run, "get", skein_table_get(table, &key, 4, &value), 0);
        expect(run, is_equal(value, bytes_borrow(&key, 4)), "get gave a wrong value");
        skein_bytes_unref(&value);
        expect_code(run, "remove", skein_table_remove(table, &key, 4), 0);
        check_get(run, &run->now, &key, 4);
    }
    end(run);
}

static void
check_limits(struct run *run)
{
    struct skein_bytes kept = {0};
    if (!begin(run, "empty and long keys"))
        return;
    uint8_t *key = mem_zalloc(SKEIN_TABLE_KEY_BYTES_MAX + 1);
    check_get(run, &run->now, "", 0);
    remove_key(run, "", 0);
    put(run, "", 0, bytes_borrow("empty", 5));
    for (size_t i = 0; i < 200; i++) {
        key[SKEIN_TABLE_KEY_BYTES_MAX - 1] = (uint8_t)i;
        put(run, key, SKEIN_TABLE_KEY_BYTES_MAX, bytes_borrow(&i, sizeof(i)));
        if (i == 100)
            persist(run);
    }
    for (size_t i = 0; i < 200; i++) {
        key[SKEIN_TABLE_KEY_BYTES_MAX - 1] = (uint8_t)i;
        check_get(run, &run->now, key, SKEIN_TABLE_KEY_BYTES_MAX);
    }
    /* This is how a caller goes on after a key. */
    key[SKEIN_TABLE_KEY_BYTES_MAX - 1] = 50;
    check_range(run, &run->now, key, SKEIN_TABLE_KEY_BYTES_MAX + 1);
    expect_code(run, "get", skein_table_get(run->now.table, "", 0, &kept), 0);
    put(run, "", 0, bytes_borrow("other", 5));
    remove_key(run, "", 0);
    end(run);
    expect(run, is_equal(kept, bytes_borrow("empty", 5)), "a value did not outlive its table");
    skein_bytes_unref(&kept);
    mem_free(key);
}

static void
check_large_values(struct run *run)
{
    if (!begin(run, "large values"))
        return;
    uint8_t *value = mem_alloc(LARGE_VALUE_BYTES);
    for (uint32_t i = 0; i < 8; i++) {
        memset(value, (int)i, LARGE_VALUE_BYTES);
        put(run, &i, 4, bytes_borrow(value, LARGE_VALUE_BYTES - i));
    }
    for (int round = 0; round < 2; round++) {
        for (uint32_t i = 0; i < 8; i++)
            check_get(run, &run->now, &i, 4);
        persist(run);
    }
    end(run);
    mem_free(value);
}

int
skein_table_check(int (*open)(struct skein_table **out_table, void *arg), void *arg,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct run run = {.open = open, .arg = arg, .why = out_why};
    out_why[0] = '\0';
    skein_scope_init(&run.scope);
    check_limits(&run);
    check_large_values(&run);
    check_random(&run);
    check_in_order(&run, false);
    check_in_order(&run, true);
    model_deinit(&run.persisted);
    return run.failed ? -SKEIN_EINVALID : 0;
}
