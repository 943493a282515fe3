/* SPDX-License-Identifier: Apache-2.0 */
#include "table/undo.h"

#include "base/assert.h"
#include "base/mem.h"
#include "skein/error.h"

/* A log that one large command has grown beyond these sizes is not kept for the next command. */
#define KEPT_STEP_COUNT_MAX 1024u
#define KEPT_KEY_BYTES_MAX ((size_t)128 << 10)

struct undo_step {
    struct table_snapshot *cleared; /* all rows before a clear; NULL for a change of one row */
    size_t key_at, key_bytes;       /* in table_undo.keys */
    struct bytes value;
    bool was_present;
};

static void
add_step(struct table_undo *undo, struct undo_step step)
{
    mem_grow(&undo->steps, &undo->capacity, undo->count, sizeof step);
    undo->steps[undo->count++] = step;
}

int
table_undo_note_row(struct table_undo *undo, struct table *table, struct bytes key, bool is_hidden)
{
    struct undo_step step = {.key_at = undo->keys.count, .key_bytes = key.count};
    int rc =
        is_hidden ? -SKEIN_ENOTFOUND : table->ops->get(table, key.data, key.count, &step.value);
    if (rc < 0 && rc != -SKEIN_ENOTFOUND)
        return rc;
    step.was_present = rc == 0;
    wire_put_raw(&undo->keys, key.data, key.count);
    add_step(undo, step);
    return 0;
}

void
table_undo_note_clear(struct table_undo *undo, struct table *table)
{
    add_step(undo, (struct undo_step){.cleared = table->ops->snapshot_take(table)});
}

static int
restore_all(struct table *table, struct table_snapshot *snapshot)
{
    struct table_cursor *cursor = table->ops->cursor_open(table, snapshot, "", 0);
    struct bytes key, value;
    int rc;
    while ((rc = table->ops->cursor_next(cursor, &key, &value)) == 0 &&
           (rc = table->ops->put(table, key.data, key.count, value)) == 0)
        continue;
    table->ops->cursor_close(cursor);
    return rc;
}

static int
revert_step(const struct table_undo *undo, struct table *table, const struct undo_step *step)
{
    const void *key = step->key_bytes ? undo->keys.data + step->key_at : (const void *)"";
    int rc;
    if (step->cleared)
        rc = restore_all(table, step->cleared);
    else if (step->was_present)
        rc = table->ops->put(table, key, step->key_bytes, step->value);
    else
        rc = table->ops->remove(table, key, step->key_bytes);
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

int
table_undo_revert(struct table_undo *undo, struct table *table)
{
    int rc = 0;
    for (size_t i = undo->count; i > 0 && rc == 0; i--)
        rc = revert_step(undo, table, &undo->steps[i - 1]);
    table_undo_forget(undo, table);
    return rc;
}

void
table_undo_forget(struct table_undo *undo, struct table *table)
{
    for (size_t i = 0; i < undo->count; i++) {
        bytes_unref(&undo->steps[i].value);
        if (undo->steps[i].cleared)
            table->ops->snapshot_release(undo->steps[i].cleared);
    }
    undo->count = undo->keys.count = 0;
    if (undo->capacity > KEPT_STEP_COUNT_MAX || undo->keys.capacity > KEPT_KEY_BYTES_MAX)
        table_undo_deinit(undo);
}

void
table_undo_deinit(struct table_undo *undo)
{
    skein_assert(undo->count == 0);
    mem_free(undo->steps);
    wire_writer_deinit(&undo->keys);
    *undo = (struct table_undo){0};
}
