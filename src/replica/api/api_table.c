/* SPDX-License-Identifier: Apache-2.0 */
/* The calls of skein/table.h that write a table to a checkpoint and read it back. */
#include "skein/replica.h"
#include "store/api.h"
#include "store/table_stream.h"

static int
write_to_sink(void *sink, const void *data, size_t count)
{
    return skein_sink_put(sink, data, count);
}

int
skein_table_save(struct skein_table *table, struct skein_sink *sink)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    OBJECT_CHECK_LENT(sink);
    struct skein_table *frozen = skein_table_snapshot(table);
    int rc = table_stream_save(table->store, frozen->snapshot, write_to_sink, sink);
    skein_table_close(frozen);
    return rc;
}

struct loading {
    struct skein_table *table;
    struct skein_source *source;
};

static int
read_from_source(void *context, void *data, size_t count)
{
    struct loading *loading = context;
    struct store_table *store = loading->table->store;
    int rc = store->ops->disk ? store->ops->disk->relieve(store) : 0;
    if (rc >= 0)
        rc = skein_source_get(loading->source, data, count);
    /* Another fiber may have opened a cursor meanwhile. */
    loading->table->version++;
    return rc;
}

int
skein_table_load(struct skein_table *table, struct skein_source *source)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    OBJECT_CHECK_LENT(source);
    const struct table_stream_limits limits = {STORE_KEY_BYTES_MAX, STORE_VALUE_BYTES_MAX};
    struct loading loading = {table, source};
    skein_table_clear(table);
    table->user_count++;
    int rc = table_stream_load(table->store, &limits, read_from_source, NULL, &loading);
    table->user_count--;
    if (rc < 0)
        skein_table_clear(table);
    return rc;
}
