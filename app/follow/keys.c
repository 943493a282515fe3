/* SPDX-License-Identifier: Apache-2.0 */
/* Sets of keys, and listing the keys of either side. A row of a set is u8 source | u8 database |
 * name, so the keys that one pipeline can read are adjacent. */
#include <stdio.h>

#include "app/follow/follow.h"
#include "kv/command/command.h"
#include "kv/machine/keyspace/keyspace.h"

#define ROW_HEAD_BYTES 2
#define SCAN_KEYS "1000"

struct table *
follow_keys_open(void)
{
    struct table *keys;
    if (table_memtable_open(&keys) < 0)
        mem_exhausted("no memory for the keys that must be compared");
    return keys;
}

uint64_t
follow_keys_count(struct table *keys)
{
    struct table_stats stats;
    keys->ops->stats(keys, &stats);
    return stats.key_count;
}

uint32_t
follow_keys_take(struct follow *follow, struct table *keys, struct follow_key *out_keys,
                 uint32_t count_max)
{
    struct table_cursor *cursor = keys->ops->cursor_open(keys, NULL, "", 0);
    struct bytes row, value;
    uint32_t count = 0;
    while (count < count_max && keys->ops->cursor_next(cursor, &row, &value) == 0 &&
           (count == 0 || memcmp(row.data, out_keys[0].row.data, ROW_HEAD_BYTES) == 0)) {
        struct follow_key *key = &out_keys[count++];
        skein_assert(row.data[0] < follow->source_count);
        key->row = bytes_copy(row.data, row.count);
        key->source = &follow->sources[row.data[0]];
        key->db = row.data[1];
        key->name = (struct kv_arg){key->row.data + ROW_HEAD_BYTES, row.count - ROW_HEAD_BYTES};
    }
    keys->ops->cursor_close(cursor);
    for (uint32_t i = 0; i < count; i++) {
        row = out_keys[i].row;
        /* Ignore the results. These tables have no snapshots, so a removal fails only if the key is
         * absent. */
        (void)keys->ops->remove(keys, row.data, row.count);
        (void)follow->suspects->ops->remove(follow->suspects, row.data, row.count);
    }
    return count;
}

bool
follow_is_marker(uint32_t db, struct kv_arg name)
{
    return db == 0 && name.count == strlen(FOLLOW_MARKER) &&
           memcmp(name.data, FOLLOW_MARKER, name.count) == 0;
}

void
follow_suspect(struct follow *follow, uint32_t db, struct kv_arg name)
{
    struct wire_writer row = {0};
    /* The target cannot hold a key that is too long or has the marker's name. Request a full scan
     * instead, which fails the cut-over if the source still has that key. */
    if (follow_is_marker(db, name) || name.count > KV_KEY_BYTES_MAX) {
        follow->keyspace_changed = true;
        return;
    }
    wire_put_u8(&row, (uint8_t)(follow_owner(follow, name) - follow->sources));
    wire_put_u8(&row, (uint8_t)db);
    wire_put_raw(&row, name.data, name.count);
    if (follow->suspects->ops->put(follow->suspects, row.data, row.count, bytes_borrow("", 0)) < 0)
        mem_exhausted("no memory for the keys that must be compared");
    wire_writer_deinit(&row);
}

void
follow_suspect_command(struct follow *follow, uint32_t db, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_key_range keys = kv_command_keys(kv_command_find(argv[0]), argv, argc);
    bool leaves_db = follow_is(argv[0], "MOVE") || follow_is(argv[0], "COPY");
    if (follow_is(argv[0], "FUNCTION"))
        follow->functions_changed = true;
    else if (kv_key_count(keys) == 0)
        follow->keyspace_changed = true;
    for (uint32_t i = 0; i < kv_key_count(keys); i++)
        for (uint32_t other = 0; other < KV_DB_COUNT; other++)
            if (leaves_db || other == db)
                follow_suspect(follow, other, argv[kv_key_at(keys, i)]);
}

bool
follow_is_suspect(struct follow *follow, const struct follow_key *key)
{
    struct bytes value = {0};
    int rc = follow->suspects->ops->get(follow->suspects, key->row.data, key->row.count, &value);
    bytes_unref(&value);
    return rc == 0;
}

static int
scan_page(struct follow *follow, void *arg)
{
    struct follow_scan *scan = arg;
    struct kv_reply reply;
    char quoted[256];
    int rc = follow_select(follow, scan->side, scan->db);
    if (rc == 0)
        strcpy(scan->cursor, "0");
    if (rc <= 0)
        return rc;
    const char *cursor = *scan->cursor ? scan->cursor : "0";
    rc = follow_call(follow, scan->side, (const char *[]){"SCAN", cursor, "COUNT", SCAN_KEYS, NULL},
                     &reply);
    if (rc == 0 && reply.element_count == 2) {
        snprintf(scan->cursor, sizeof scan->cursor, "%.31s",
                 follow_quote(follow_text_of(&reply.elements[0]), quoted));
        scan->names = reply.elements[1];
        reply.elements[1] = (struct kv_reply){0};
    } else if (rc == 0) {
        rc = follow_fail(follow, -SKEIN_EPROTO, "the reply to SCAN is malformed");
    }
    kv_reply_deinit(&reply);
    return rc;
}

int
follow_scan_next(struct follow *follow, struct follow_scan *scan)
{
    kv_reply_deinit(&scan->names);
    if (strcmp(scan->cursor, "0") == 0)
        return 0;
    int rc = scan->side ? scan_page(follow, scan) : follow_target_retry(follow, scan_page, scan);
    return rc < 0 ? rc : 1;
}
