/* SPDX-License-Identifier: Apache-2.0 */
/* An overlay shows its own rows in place of the base's, and can take its changes back. */
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "table/overlay.h"
#include "tests/scenario/fixture/store.h"
#include "table/memtable.h"

static void
put(struct table *table, const char *key, const char *value)
{
    EXPECT(table->ops->put(table, key, strlen(key), bytes_borrow(value, strlen(value))) == 0);
}

static int
drop(struct table *table, const char *key)
{
    return table->ops->remove(table, key, strlen(key));
}

static void
require_rows(struct table *table, const char *wanted)
{
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    struct bytes key, value;
    char text[128] = "";
    for (size_t at = 0; at < 100 && table->ops->cursor_next(cursor, &key, &value) == 0;)
        at += (size_t)snprintf(text + at, sizeof text - at, "%.*s=%.*s ", (int)key.count, key.data,
                               (int)value.count, value.data);
    table->ops->cursor_close(cursor);
    EXPECT_THAT(strcmp(text, wanted) == 0, "a table has %s, not %s", text, wanted);
}

static void
check_merging(struct table *overlay)
{
    put(overlay, "a", "new");
    put(overlay, "bb", "new");
    put(overlay, "c", "new");
    require_rows(overlay, "a=new b=old bb=new c=new cc=old ");
    EXPECT(drop(overlay, "a") == 0 && drop(overlay, "b") == 0 && drop(overlay, "bb") == 0);
    EXPECT(drop(overlay, "a") == -SKEIN_ENOTFOUND);
    require_rows(overlay, "c=new cc=old ");
    put(overlay, "b", "again");
    require_rows(overlay, "b=again c=new cc=old ");
}

/* The record of changes does not keep every value that a row has had. */
static void
check_repeated_writes(struct table *overlay)
{
    static const uint8_t filler[1 << 16];
    struct bytes value = bytes_copy(filler, sizeof filler);
    table_overlay_savepoint(overlay);
    for (int i = 0; i < 2000; i++)
        EXPECT(overlay->ops->put(overlay, "a", 1, value) == 0);
    EXPECT(value.buf->refs > 1 && value.buf->refs < 1000);
    EXPECT(table_overlay_undo(overlay) == 0);
    require_rows(overlay, "a=old b=old cc=old ");
    bytes_unref(&value);
}

/* What a savepoint still holds is freed when the overlay is closed. */
static void
check_open_savepoint(struct table *overlay)
{
    put(overlay, "a", "first");
    table_overlay_savepoint(overlay);
    put(overlay, "a", "second");
    overlay->ops->clear(overlay);
    require_rows(overlay, "");
}

#define EXIT_EXHAUSTED 42

static void
on_exhausted(void *owner)
{
    _exit(EXIT_EXHAUSTED);
}

static int
fail_edit(struct table *table, const void *key, size_t key_bytes, size_t value_bytes,
          uint8_t **out_data)
{
    return -SKEIN_ENOMEM;
}

/* A node that cannot take a trial back has a change that is in no log entry, so it must end. */
static void
check_failed_undo(struct table *base)
{
    struct table_ops failing = *base->ops;
    struct table *overlay;
    uint8_t *data;
    int status;
    failing.edit = fail_edit;
    EXPECT(table_overlay_open(&overlay, base) == 0);
    EXPECT(overlay->ops->edit(overlay, "a", 1, 3, &data) == 0);
    pid_t child = fork();
    if (child == 0) {
        base->ops = &failing;
        mem_on_exhausted(on_exhausted, NULL);
        overlay->ops->close(overlay);
        _exit(0);
    }
    EXPECT(waitpid(child, &status, 0) == child && WEXITSTATUS(status) == EXIT_EXHAUSTED);
    overlay->ops->close(overlay);
}

STORE_SCENARIO(overlays)
{
    static void (*const checks[])(struct table *) = {check_merging, check_repeated_writes,
                                                     check_open_savepoint};
    struct table *base, *overlay;
    EXPECT(table_memtable_open(&base) == 0);
    put(base, "a", "old");
    put(base, "b", "old");
    put(base, "cc", "old");
    for (size_t i = 0; i < BASE_COUNT_OF(checks); i++) {
        EXPECT(table_overlay_open(&overlay, base) == 0);
        checks[i](overlay);
        overlay->ops->close(overlay);
        require_rows(base, "a=old b=old cc=old ");
    }
    check_failed_undo(base);
    base->ops->close(base);
}
