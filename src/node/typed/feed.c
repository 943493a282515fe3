/* SPDX-License-Identifier: Apache-2.0 */
/* The follower's side of a typed machine's feed, which has either records or a table's rows. */
#include "node/typed/typed.h"

#include "skein/feed.h"

static int
format_record(void *unused, const struct skein_feed_record *record, struct skein_bytes *out_data)
{
    *out_data = skein_bytes_ref(record->value);
    return 0;
}

/* A row is read and written again, because the stored form lacks the zeros. */
static int
format_row(void *arg, const struct skein_feed_record *record, struct skein_bytes *out_data)
{
    const struct skein_type *type = ((const struct skein_typed_table *)arg)->value();
    SKEIN_LOCAL_ARENA(arena);
    struct skein_json json;
    struct skein_bytes text = {0};
    int rc = 0;
    type_begin_json(&arena, &json);
    skein_json_object(&json, NULL);
    skein_json_key(&json, "key", record->key);
    void *value = skein_arena_alloc(&arena, type->bytes);
    if (!value)
        return -SKEIN_ENOMEM;
    if (record->is_removed)
        skein_json_bool(&json, "removed", true);
    else if ((rc = skein_struct_read(type, value, SKEIN_ENCODING_RECORD, record->value.data,
                                     record->value.count, &arena, NULL)) == 0)
        skein_json_struct(&json, "value", type, value);
    skein_json_end(&json);
    if (rc == 0)
        rc = type_finish(&json, NULL, &text, NULL);
    return rc < 0 ? rc : skein_bytes_copy(text.data, text.count, out_data);
}

static int
stream(struct skein_caller *caller, struct bytes prefix, const char *cursor)
{
    const struct skein_typed_table *rows = caller->machine->feed_rows;
    const struct skein_node_stream_options options = {.prefix = prefix.data,
                                                      .prefix_bytes = prefix.count,
                                                      .cursor = cursor,
                                                      .format = rows ? format_row : format_record,
                                                      .arg = (void *)rows};
    int rc = adoption_wait(caller_node(caller), (struct bytes){0}, SKEIN_NEVER);
    return rc < 0 ? rc : skein_node_stream_feed(caller_node(caller), caller->x, &options);
}

int
skein_typed_stream(struct skein_caller *caller, const char *prefix, const char *cursor)
{
    USAGE_REQUIRE(caller && caller->x && caller->machine && caller->machine->record && prefix,
                  "it needs a caller with `x`, a machine with a `record`, and a prefix");
    return stream(caller, bytes_borrow(prefix, strlen(prefix)), cursor);
}

int
skein_rows_follow(struct skein_caller *caller, const struct skein_typed_table *table,
                  const void *prefix, size_t part_count, const char *cursor,
                  struct skein_feed **out_feed, uint64_t deadline_ns)
{
    USAGE_REQUIRE(caller && caller->machine && caller->machine->feed_rows &&
                      strcmp(caller->machine->feed_rows->name, table->name) == 0,
                  "%s is not the `feed_rows` of the caller's machine", table->name);
    USAGE_REQUIRE(out_feed || caller->x, "%s_stream needs a caller with `x`", table->name);
    struct wire_writer key = {0};
    int rc = key_put_row(&key, caller->machine, table, prefix, part_count) ? 0 : -SKEIN_EINVALID;
    if (rc == 0 && out_feed)
        rc = adoption_wait(caller_node(caller), (struct bytes){0}, deadline_ns);
    if (rc == 0 && out_feed)
        rc = skein_feed_open(out_feed, caller_node(caller), key.data, key.count, cursor,
                             deadline_ns);
    else if (rc == 0)
        rc = stream(caller, bytes_borrow(key.data, key.count), cursor);
    wire_writer_deinit(&key);
    return rc;
}

int
skein_rows_changed(const struct skein_typed_table *table, const struct skein_feed_record *record,
                   struct skein_arena *arena, void *out_key, void *out_value)
{
    USAGE_REQUIRE(record && arena, "%s_changed needs a record and an arena", table->name);
    int rc = key_read_row(record->key, table->key(), out_key, arena);
    type_clear(table->value(), out_value);
    if (rc < 0 || record->is_removed)
        return rc;
    return skein_struct_read(table->value(), out_value, SKEIN_ENCODING_RECORD, record->value.data,
                             record->value.count, arena, NULL);
}
