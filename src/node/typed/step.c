/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One call of a machine's function: its memory, its rows and its records.
 *
 * What fails on every replica alike is remembered, and undoes the command in the end. From then on
 * the step finds no rows and changes none, so a loop over rows ends. What could fail on one replica
 * alone must never reach the function, because the replicas would then differ.
 */
#include "node/typed/typed.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/hash/hash_slot.h"
#include "base/mem.h"
#include "replica/api/adapter.h"
#include "skein/feed.h"
#include "skein/process.h"
#include "skein/table.h"

void
step_begin(struct step *step, void *table, uint64_t now_ms, bool writes)
{
    memset(step, 0, offsetof(struct step, first_block));
    step->user = (struct skein_step){.now_ms = now_ms, .arena = &step->arena};
    step->machine = adapter_running()->adapter->config;
    step->table = table;
    step->writes = writes;
    step->arena = (struct skein_arena){
        .bytes_max = SIZE_MAX, .free = step->first_block, .free_bytes = sizeof(step->first_block)};
}

void
step_end(struct step *step)
{
    skein_arena_deinit(&step->arena);
    wire_writer_deinit(&step->key);
}

/* A step cannot be skipped, so the replica halts until a corrected version runs it. */
void
step_end_migration(struct step *step, const char *function)
{
    if (step->failure.code != 0) {
        char text[SKEIN_WHY_BYTES_MAX];
        snprintf(text, sizeof(text), "%s has failed: %.400s; run a corrected version", function,
                 step->failure.text);
        skein_crash(text);
    }
    step_end(step);
}

struct skein_bytes
step_copy(struct step *step, const void *data, size_t count)
{
    uint8_t *copy = skein_arena_alloc(&step->arena, count + 1);
    skein_assert(copy);
    *(uint8_t *)mempcpy(copy, data, count) = 0;
    return skein_bytes_static(copy, count);
}

__attribute__((noinline)) void
step_fail(struct step *step, int code, const char *text)
{
    if (step->failure.code == 0) {
        step->failure.code = code;
        step->failure.text = (const char *)step_copy(step, text, strlen(text)).data;
    }
}

void
step_cannot_read(struct step *step, const char *what, const char *name, const char *why)
{
    char text[SKEIN_WHY_BYTES_MAX];
    snprintf(text, sizeof(text), "cannot read %s%.100s: %.300s; run a version that can", what, name,
             why);
    if (step->writes)
        skein_crash(text);
    step_fail(step, -ENOTRECOVERABLE, text);
}

static __attribute__((noinline)) int
write_any(struct step_text *out, const struct skein_type *type, const void *value,
          enum skein_encoding encoding)
{
    struct skein_json json;
    type_begin_json(&out->arena, &json);
    json.data = out->first;
    json.capacity = sizeof(out->first);
    return type_finish(&json, type_write(&json, NULL, type, value, encoding), &out->bytes,
                       out->why);
}

int
step_write(struct step_text *out, const struct skein_type *type, const void *value,
           enum skein_encoding encoding)
{
    out->arena = (struct skein_arena){.bytes_max = SIZE_MAX};
    if (encoding == SKEIN_ENCODING_STORED) {
        size_t bytes = type_write_quickly(type, value, out->first, sizeof(out->first));
        out->bytes = (struct skein_bytes){NULL, (const uint8_t *)out->first, bytes};
        if (bytes > 0)
            return 0;
    }
    return write_any(out, type, value, encoding);
}

static struct step *
step_of(struct skein_step *user)
{
    USAGE_NOT_NULL(user);
    return (struct step *)user;
}

static __attribute__((noinline)) void
note_error(struct step *step, int rc)
{
    if (rc == -SKEIN_EINVALID && !step->writes)
        step_fail(step, rc, "a query or next_timer_ms has tried to change a row or emit a record");
    else
        step_fail(step, rc, skein_error_text(rc));
}

/* Takes the result of a call on the table. After a storage error the node also stops. */
static inline bool
has_succeeded(struct step *step, int rc)
{
    if (rc < 0 && rc != -SKEIN_ENOTFOUND)
        note_error(step, rc);
    return rc >= 0;
}

int
skein_step_refuse(struct skein_step *user, int status, const char *format, ...)
{
    struct step *step = step_of(user);
    char text[SKEIN_WHY_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    step->reason.status = status;
    step->reason.text = (const char *)step_copy(step, text, strlen(text)).data;
    return status;
}

void
skein_step_emit(struct skein_step *user, const char *key, const struct skein_type *type,
                const void *value)
{
    struct step *step = step_of(user);
    TYPE_REQUIRE_STRUCT(type, value);
    USAGE_REQUIRE(step->machine->record && type_is_same(step->machine->record(), type),
                  "struct %s is not the machine's `record`", type->name);
    struct step_text text;
    int rc = step_write(&text, type, value, SKEIN_ENCODING_RECORD);
    if (rc < 0)
        step_fail(step, rc, text.why);
    else if (step->failure.code == 0)
        has_succeeded(step, skein_feed_emit(key, strlen(key), text.bytes.data, text.bytes.count));
    skein_arena_deinit(&text.arena);
}

/* ---- rows ---- */

/* Rows that the schema lacks would keep the node from loading its own snapshot. */
static void
require_listed(const struct step *step, const struct skein_typed_table *table)
{
    for (const struct skein_typed_table *const *at = step->machine->tables; at && *at; at++)
        if (*at == table)
            return;
    /* Each source file has its own copy of a table. */
    for (const struct skein_typed_table *const *at = step->machine->tables; at && *at; at++)
        if (strcmp((*at)->name, table->name) == 0)
            return;
    usage_fail("SKEIN_TABLE", "add %s to the machine's `tables`", table->name);
}

static __attribute__((noinline)) void
require_slot(struct step *step)
{
    const void *routing;
    size_t bytes = skein_key_of_row(step->key.data, step->key.count, &routing);
    if (hash_slot(routing, bytes) + 1 != step->slot_end)
        step_fail(step, -SKEIN_EINVALID, "a row has another routing key than the untyped one");
}

/* Puts the first @count parts of @key into step->key. **Returns** whether the step goes on. */
static inline bool
set_key(struct step *step, const struct skein_typed_table *table, const void *key, size_t count)
{
    require_listed(step, table);
    step->key.count = 0;
    if (!key_put_row(&step->key, step->machine, table, key, count))
        step_fail(step, -SKEIN_EINVALID, "a key has a char array without a NUL");
    if (step->slot_end > 0 && count == SIZE_MAX)
        require_slot(step);
    return step->failure.code == 0;
}

static bool
begins_with_key(const struct step *step, struct skein_bytes key)
{
    return key.count >= step->key.count && memcmp(key.data, step->key.data, step->key.count) == 0;
}

static __attribute__((noinline)) bool
read_any_value(struct step *step, const struct skein_typed_table *table, struct skein_bytes text,
               void *out_value)
{
    struct skein_json_error error;
    if (type_read_text(table->value(), out_value, SKEIN_ENCODING_STORED, (const char *)text.data,
                       text.count, &step->arena, &error) == 0)
        return true;
    step_cannot_read(step, "a row of ", table->name, error.text);
    return false;
}

static inline bool
read_value(struct step *step, const struct skein_typed_table *table, struct skein_bytes text,
           void *out_value)
{
    return type_read_quickly(table->value(), out_value, SKEIN_ENCODING_STORED,
                             (const char *)text.data, text.count, &step->arena) ||
           read_any_value(step, table, text, out_value);
}

static bool
read_key(struct step *step, const struct skein_typed_table *table, struct skein_bytes key,
         void *out_key)
{
    if (key_read_row(key, table->key(), out_key, &step->arena) == 0)
        return true;
    step_cannot_read(step, "a row of ", table->name, "its key does not fit");
    return false;
}

static inline bool
get_value(struct step *step, const struct skein_typed_table *table, const void *key, size_t count,
          void *out_value)
{
    struct skein_bytes text = {0};
    bool is_found = has_succeeded(step, skein_table_get(step->table, key, count, &text)) &&
                    read_value(step, table, text, out_value);
    skein_bytes_unref(&text);
    return is_found;
}

__attribute__((flatten)) bool
skein_rows_get(struct skein_step *user, const struct skein_typed_table *table, const void *key,
               void *out_value)
{
    struct step *step = step_of(user);
    USAGE_NOT_NULL(out_value);
    if (set_key(step, table, key, SIZE_MAX) &&
        get_value(step, table, step->key.data, step->key.count, out_value))
        return true;
    type_clear(table->value(), out_value);
    return false;
}

__attribute__((flatten)) void
skein_rows_put(struct skein_step *user, const struct skein_typed_table *table, const void *key,
               const void *value)
{
    struct step *step = step_of(user);
    USAGE_NOT_NULL(value);
    if (!set_key(step, table, key, SIZE_MAX))
        return;
    struct step_text text;
    int rc = step_write(&text, table->value(), value, SKEIN_ENCODING_STORED);
    if (rc < 0)
        step_fail(step, rc, text.why);
    else
        has_succeeded(step, skein_table_write(step->table, step->key.data, step->key.count,
                                              text.bytes.data, text.bytes.count));
    if (text.arena.blocks)
        skein_arena_deinit(&text.arena);
}

bool
skein_rows_remove(struct skein_step *user, const struct skein_typed_table *table, const void *key)
{
    struct step *step = step_of(user);
    return set_key(step, table, key, SIZE_MAX) &&
           has_succeeded(step, skein_table_remove(step->table, step->key.data, step->key.count));
}

/* A position is the least key after a row's, which is that key and a 0. */
static struct skein_bytes
position_after(struct step *step, const void *key, size_t count)
{
    return skein_bytes_static(step_copy(step, key, count).data, count + 1);
}

static bool
precedes(struct skein_bytes a, struct skein_bytes b)
{
    size_t common = a.count < b.count ? a.count : b.count;
    int order = common > 0 ? memcmp(a.data, b.data, common) : 0;
    return order < 0 || (order == 0 && a.count < b.count);
}

struct skein_bytes
skein_rows_after(struct skein_step *user, const struct skein_typed_table *table, const void *key)
{
    struct step *step = step_of(user);
    (void)set_key(step, table, key, SIZE_MAX);
    return position_after(step, step->key.data, step->key.count);
}

/* No cursor stays open between two rows, so the function may change the table or return. */
bool
skein_rows_next(struct skein_step *user, const struct skein_typed_table *table, const void *prefix,
                size_t part_count, struct skein_bytes *position, void *out_key, void *out_value)
{
    struct step *step = step_of(user);
    bool is_found = set_key(step, table, prefix, part_count);
    if (is_found) {
        struct skein_bytes key, value, from = skein_bytes_static(step->key.data, step->key.count);
        if (precedes(from, *position))
            from = *position;
        struct skein_table_cursor *cursor =
            skein_table_cursor_open(step->table, from.data, from.count);
        is_found = has_succeeded(step, skein_table_cursor_next(cursor, &key, &value)) &&
                   begins_with_key(step, key) && read_key(step, table, key, out_key) &&
                   read_value(step, table, value, out_value);
        if (is_found)
            *position = position_after(step, key.data, key.count);
        skein_table_cursor_close(cursor);
    }
    if (!is_found) {
        type_clear(table->key(), out_key);
        type_clear(table->value(), out_value);
    }
    return is_found;
}

size_t
skein_rows_page(struct skein_step *user, const struct skein_typed_table *table, const void *prefix,
                size_t part_count, const void *after, size_t limit, void *out_values)
{
    struct step *step = step_of(user);
    USAGE_NOT_NULL(out_values);
    const size_t bytes = table->value()->bytes;
    struct skein_bytes key, value, from = {0};
    if (after)
        from = skein_rows_after(user, table, after);
    bool goes_on = set_key(step, table, prefix, part_count);
    if (precedes(from, skein_bytes_static(step->key.data, step->key.count)))
        from = skein_bytes_static(step->key.data, step->key.count);
    struct skein_table_cursor *cursor = skein_table_cursor_open(step->table, from.data, from.count);
    char *values = NULL;
    size_t count = 0;
    /* The array grows, because @limit may be far above the number of rows. */
    for (size_t capacity = 0; goes_on && count < limit; count++) {
        if (!has_succeeded(step, skein_table_cursor_next(cursor, &key, &value)) ||
            !begins_with_key(step, key))
            break;
        if (count == capacity) {
            capacity = limit / 4 < count + 4 ? limit : 4 * (count + 4);
            char *larger = skein_arena_alloc(&step->arena, capacity * bytes);
            values = count > 0 ? memcpy(larger, values, count * bytes) : larger;
        }
        goes_on = read_value(step, table, value, values + count * bytes);
    }
    skein_table_cursor_close(cursor);
    memcpy(out_values, &values, sizeof(values));
    return step->failure.code == 0 ? count : 0;
}

static void
list_key(void *arg, struct skein_bytes key, struct skein_bytes value)
{
    struct step *step = arg;
    struct migration *migration = step->migration;
    mem_grow(&migration->keys, &migration->key_capacity, migration->key_count, sizeof(key));
    migration->keys[migration->key_count++] = step_copy(step, key.data, key.count);
}

bool
skein_rows_migrating(struct skein_step *user, const struct skein_typed_table *table,
                     struct skein_bytes *position, void *out_key, void *out_value)
{
    struct step *step = step_of(user);
    struct migration *migration = step->migration;
    USAGE_REQUIRE(migration, "%s_migrating is for the machine's `migrate`", table->name);
    if (!migration->is_listed)
        has_succeeded(step, skein_table_migrate(step->table, migration->command, migration->next,
                                                list_key, step));
    migration->is_listed = true;
    if (!set_key(step, table, NULL, 0))
        return false;
    for (size_t i = 0; i < migration->key_count; i++) {
        struct skein_bytes key = migration->keys[i];
        /* The step may have removed a row since it was listed. */
        if (!precedes(key, *position) && begins_with_key(step, key) &&
            get_value(step, table, key.data, key.count, out_value)) {
            *position = position_after(step, key.data, key.count);
            return read_key(step, table, key, out_key);
        }
    }
    return false;
}
