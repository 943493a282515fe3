/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: Skein's tables and a user's pass the conformance suite, and faulty ones fail it. The
 * argument is memory, lmdb or wrapped. tests/packaging builds this against an installation too. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/core.h>
#include <skein/test/table.h>

#include "../support/check.h"
#include "table_array.h"

static struct check check;
static char dir[256], why[SKEIN_WHY_BYTES_MAX];

static int
open_builtin(struct skein_table **out_table, void *options)
{
    return skein_table_open(out_table, options, why);
}

static int
open_wrapped(struct skein_table **out_table, void *ops)
{
    *out_table = skein_table_wrap(ops, array_open());
    return 0;
}

static void
memory_comes_back(struct skein_table *table)
{
    struct skein_table_stats empty, full, now;
    struct skein_bytes value;
    skein_table_stats(table, &empty);
    for (uint32_t i = 0; i < 20000; i++)
        CHECK(&check, skein_table_put(table, &i, 4, skein_bytes_static(&i, 4)) == 0);
    struct skein_table *snapshot = skein_table_snapshot(table);
    for (uint32_t i = 0; i < 20000; i++)
        CHECK(&check, skein_table_put(table, &i, 4, skein_bytes_static(&i, 3)) == 0);
    skein_table_stats(table, &full);
    skein_table_clear(table);
    skein_table_close(snapshot);
    for (uint32_t i = 0; i < 20000; i++)
        CHECK(&check, skein_table_get(table, &i, 4, &value) == -SKEIN_ENOTFOUND);
    skein_table_stats(table, &now);
    CHECK(&check, full.memory_bytes > 20000 * 8);
    CHECK(&check, now.memory_bytes == empty.memory_bytes);
}

static void
builtin_passes(struct skein_table_options options)
{
    struct skein_table *table, *second;
    if (!CHECK(&check, open_builtin(&table, &options) == 0))
        return;
    if (options.dir)
        CHECK(&check, open_builtin(&second, &options) == -SKEIN_EBUSY && strstr(why, dir));
    memory_comes_back(table);
    skein_table_close(table);
    CHECK(&check, skein_table_check(open_builtin, &options, why) == 0);
}

static int
put_drops_empty_values(void *table, const void *key, size_t key_bytes, struct skein_bytes value)
{
    return value.count ? array_ops.put(table, key, key_bytes, value) : 0;
}

static void *
cursor_ignores_its_key(void *table, const void *key, size_t key_bytes)
{
    return array_ops.cursor_open(table, "", 0);
}

static int
persist_takes_later_changes(void *table, const void *note, size_t note_bytes)
{
    skein_yield();
    return array_ops.persist(table, note, note_bytes);
}

static void *
snapshot_is_stale(void *table)
{
    return array_open();
}

static void *
snapshot_fails(void *table)
{
    return NULL;
}

static void
only_the_sound_array_passes(void)
{
    struct skein_table_ops ops[] = {array_ops, array_ops, array_ops,
                                    array_ops, array_ops, array_ops};
    ops[1].put = put_drops_empty_values;
    ops[2].cursor_open = cursor_ignores_its_key;
    ops[3].persist = persist_takes_later_changes;
    ops[4].snapshot = snapshot_is_stale;
    ops[5].snapshot = snapshot_fails;
    for (size_t i = 0; i < sizeof(ops) / sizeof(ops[0]); i++) {
        CHECK(&check, skein_table_check(open_wrapped, &ops[i], why) == (i ? -SKEIN_EINVALID : 0));
        printf("%zu: %s\n", i, why);
        array_wipe_disk();
    }
}

static int
run(void *kind)
{
    if (strcmp(kind, "wrapped") == 0)
        only_the_sound_array_passes();
    else
        builtin_passes((struct skein_table_options){.dir = strcmp(kind, "lmdb") == 0 ? dir : NULL});
    return check.failed_count > 0;
}

int
main(int argc, char **argv)
{
    const struct skein_runtime_options options = {.shard_count = 1};
    const char *top = getenv("TMPDIR");
    char command[300];
    int result = 1;
    snprintf(dir, sizeof(dir), "%s/skein-table-XXXXXX", top ? top : "/tmp");
    if (argc != 2 || !mkdtemp(dir))
        return 2;
    if (skein_runtime_run(&options, run, argv[1], &result, why) < 0 || result != 0)
        fprintf(stderr, "%s\n", why);
    snprintf(command, sizeof(command), "rm -rf '%s'", dir);
    return system(command) != 0 || result != 0;
}
