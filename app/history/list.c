/* SPDX-License-Identifier: Apache-2.0 */
/*
 * skein history list. The writes come partition by partition, so it keeps the wanted number of
 * rows, and counts of the deletions, and sorts them at the end. It never shows a value.
 */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "app/history/deletions.h"
#include "app/history/history.h"
#include "app/history/writes.h"
#include "app/manage/call.h"
#include "base/escape.h"
#include "cluster/history/archive.h"
#include "cluster/history/stopped.h"
#include "kv/command/glob.h"
#include "kv/machine/machine.h"

#define LARGE_COUNT_MAX 20u

struct rows {
    struct row *list;
    size_t count, capacity;
    /* Rows that are further than this from the wanted time were dropped. */
    bool is_cut;
    uint64_t edge_ms;
};

struct lister {
    const struct history_listing *listing;
    struct rows before, after;
    uint64_t found_count;
    struct deletions deletions;
    uint64_t flushed_ms[KV_DB_COUNT]; /* when each database was last emptied */
};

/* ---- collecting ---- */

static int
compare_rows(const void *left, const void *right)
{
    const struct row *a = left, *b = right;
    if (a->time_ms != b->time_ms)
        return a->time_ms < b->time_ms ? -1 : 1;
    return (a->order > b->order) - (a->order < b->order);
}

/* Sorts them, and keeps the first or the last @count_max. A split's parent is found before its
 * child, so its copy of a write stays. */
static void
trim(struct rows *rows, size_t count_max, bool keeps_last)
{
    size_t count = 0;
    if (rows->count == 0)
        return;
    qsort(rows->list, rows->count, sizeof *rows->list, compare_rows);
    for (size_t i = 0; i < rows->count; i++) {
        const struct row *row = &rows->list[i];
        uint64_t span_ms = row->key_count ? 0 : HISTORY_SKEW_MS;
        bool is_new = true;
        for (size_t k = count;
             is_new && k > 0 && rows->list[k - 1].time_ms + span_ms >= row->time_ms; k--)
            is_new = !row_is_copy(&rows->list[k - 1], row);
        if (is_new)
            rows->list[count++] = *row;
    }
    rows->count = count < count_max ? count : count_max;
    if (count <= count_max)
        return;
    if (keeps_last)
        memmove(rows->list, rows->list + count - count_max, count_max * sizeof *rows->list);
    rows->is_cut = true;
    rows->edge_ms = rows->list[keeps_last ? 0 : count_max - 1].time_ms;
}

static void
add_row(struct rows *rows, const struct row *row, size_t count_max, bool keeps_last)
{
    if (rows->is_cut && (keeps_last ? row->time_ms < rows->edge_ms : row->time_ms > rows->edge_ms))
        return;
    mem_grow(&rows->list, &rows->capacity, rows->count, sizeof *row);
    rows->list[rows->count++] = *row;
    if (rows->count > 2 * count_max)
        trim(rows, count_max, keeps_last);
}

static bool
is_wanted_key(const struct history_listing *listing, struct kv_arg key)
{
    if (listing->key)
        return key.count == strlen(listing->key) && memcmp(key.data, listing->key, key.count) == 0;
    return !listing->pattern ||
           kv_glob_match(listing->pattern, strlen(listing->pattern), key.data, key.count);
}

static bool
is_named(const char *name, const char *command)
{
    return name && strcasecmp(name, command) == 0;
}

static bool
may_change_db(const struct write *write, int db)
{
    if (db < 0 || (int)write->db == db || is_named(write->name, "copy") ||
        is_named(write->name, "move"))
        return true;
    return write->affects_all_keys && !is_named(write->name, "flushdb");
}

static void
visit_write(void *arg, const struct write *write)
{
    struct lister *lister = arg;
    const struct history_listing *listing = lister->listing;
    bool deletes = write->deletes_keys || write->flushes;
    if (write->time_ms < listing->from_ms || write->time_ms > listing->until_ms)
        return;
    deletions_see(&lister->deletions, write->time_ms);
    if (listing->only_deletions && !deletes)
        return;
    if (listing->suspect && !may_change_db(write, listing->suspect->db))
        return;
    for (int db = 0; write->flushes && db < (int)KV_DB_COUNT; db++)
        if (may_change_db(write, db) && lister->flushed_ms[db] < write->time_ms)
            lister->flushed_ms[db] = write->time_ms;
    uint32_t key_count = kv_key_count(write->keys), at = 0;
    while (at < key_count && !is_wanted_key(listing, write->argv[kv_key_at(write->keys, at)]))
        at++;
    if (at == key_count && (listing->key || listing->pattern) && !write->affects_all_keys)
        return;
    struct row row = {write->time_ms, write->identity,     lister->found_count++, write->id,
                      write->name,    write->within,       write->bytes,          key_count,
                      write->db,      write->deletes_keys, write->flushes};
    if (at < key_count) {
        struct kv_arg key = write->argv[kv_key_at(write->keys, at)];
        row.is_key_cut = key.count > sizeof row.key;
        row.key_bytes = (uint8_t)(row.is_key_cut ? sizeof row.key : key.count);
        memcpy(row.key, key.data, row.key_bytes);
    }
    bool is_after = listing->around_ms && write->time_ms >= listing->around_ms;
    size_t count_max = listing->around_ms ? (listing->count_max + 1) / 2 : listing->count_max;
    add_row(is_after ? &lister->after : &lister->before, &row, count_max, !is_after);
    if (deletes)
        deletions_add(&lister->deletions, &row);
}

/* ---- printing ---- */

static const char *
capitals(const char *name, char out[32])
{
    size_t count = 0;
    for (; name[count] && count < 31; count++)
        out[count] = (char)toupper((unsigned char)name[count]);
    out[count] = '\0';
    return out;
}

static json_t *
json_of(const struct row *row)
{
    char id[MOMENT_TEXT_BYTES], name[32], key[4 * KEY_SHOWN_BYTES + 8];
    return json_pack("{s:s,s:I,s:s?,s:s?,s:I,s:i,s:s?,s:b}", "id",
                     moment_format_write(row->time_ms, &row->id, id), "time_ms",
                     (json_int_t)row->time_ms, "command",
                     row->name ? capitals(row->name, name) : NULL, "key",
                     row->key_count ? escape_name(row->key, row->key_bytes, key, sizeof key) : NULL,
                     "keys", (json_int_t)row->key_count, "db", row->db, "within", row->within,
                     "large", row_is_large(row));
}

static void
print_write(const struct row *row)
{
    char time[MOMENT_TEXT_BYTES], id[MOMENT_TEXT_BYTES], name[32], key[4 * KEY_SHOWN_BYTES + 8];
    printf("%s  %-26s  ", moment_format_time(row->time_ms, time),
           moment_format_write(row->time_ms, &row->id, id));
    if (row->name)
        printf("%s", capitals(row->name, name));
    else
        printf("a command of %zu bytes", row->bytes);
    if (row->name && row->key_count > 0)
        printf(" \"%s\"%s", escape_name(row->key, row->key_bytes, key, sizeof key),
               row->is_key_cut ? "..." : "");
    if (row->key_count > 1)
        printf(" and %" PRIu32 " more", row->key_count - 1);
    if (row->db)
        printf(" in db %u", row->db);
    if (row->within && row->name && !row->flushes)
        printf(" (%s)", row->within);
}

static void
print_row(const struct row *row, const struct burst *burst)
{
    print_write(row);
    if (row->flushes)
        printf("  <== DELETES ALL KEYS");
    else if (burst || row_is_large(row))
        printf("  <== %s %" PRIu64 " KEYS", burst ? "BEGINS A DELETION OF" : "DELETES",
               burst ? burst->key_count : row->key_count);
    putchar('\n');
}

static json_t *
json_of_bursts(const struct bursts *bursts, bool are_large)
{
    json_t *list = json_array();
    for (size_t i = 0; i < bursts->count; i++) {
        const struct burst *burst = &bursts->list[i];
        json_t *first = json_of(&burst->first);
        json_object_set_new(first, "large", json_boolean(are_large));
        json_object_set_new(
            first, "keys", admin_json_count(burst->first.flushes ? -1 : (int64_t)burst->key_count));
        json_array_append_new(list, first);
    }
    return list;
}

static void
print_json(const struct lister *lister)
{
    json_t *writes = json_array();
    for (size_t i = 0; i < lister->before.count; i++)
        json_array_append_new(writes, json_of(&lister->before.list[i]));
    for (size_t i = 0; i < lister->after.count; i++)
        json_array_append_new(writes, json_of(&lister->after.list[i]));
    json_t *all = json_pack("{s:o,s:o,s:o,s:b}", "writes", writes, "large_deletions",
                            json_of_bursts(&lister->deletions.large, true), "routine_deletions",
                            json_of_bursts(&lister->deletions.routine, false), "more",
                            lister->before.is_cut || lister->after.is_cut);
    json_dumpf(all, stdout, JSON_INDENT(1));
    putchar('\n');
    json_decref(all);
}

static uint64_t
weight_of(const struct burst *burst)
{
    return burst->first.flushes ? UINT64_MAX : burst->key_count;
}

/* Among equals, the later ones are shown. */
static bool
is_among_largest(const struct bursts *bursts, size_t at)
{
    uint64_t own = weight_of(&bursts->list[at]);
    size_t count = 0;
    for (size_t i = bursts->count; i-- > 0 && count < LARGE_COUNT_MAX;)
        count +=
            weight_of(&bursts->list[i]) > own || (weight_of(&bursts->list[i]) == own && i > at);
    return count < LARGE_COUNT_MAX;
}

static void
print_deletions(const struct deletions *deletions)
{
    const struct bursts *large = &deletions->large;
    if (deletions->routine.count > 0)
        printf("\nDeletions throughout this time:\n");
    for (size_t i = 0; i < deletions->routine.count; i++) {
        const struct burst *burst = &deletions->routine.list[i];
        print_write(&burst->first);
        printf(", the first of %" PRIu64 " such keys in %" PRIu64 " s\n", burst->key_count,
               burst->last_second - burst->first.time_ms / 1000 + 1);
    }
    if (large->count > 0)
        printf("\n%s:\n",
               large->count > LARGE_COUNT_MAX ? "The largest deletions" : "Large deletions");
    for (size_t i = 0; i < large->count; i++)
        if (is_among_largest(large, i))
            print_row(&large->list[i].first, &large->list[i]);
}

static void
print_text(const struct lister *lister)
{
    if (lister->before.count + lister->after.count == 0) {
        printf("the history has no such write\n");
        return;
    }
    printf("%-29s  %-26s  %s\n", "TIME", "ID", "WRITE");
    if (lister->before.is_cut)
        printf("... earlier ones: see %s--until and --key\n",
               lister->listing->suspect ? "" : "--limit, ");
    for (size_t i = 0; i < lister->before.count; i++)
        print_row(&lister->before.list[i], NULL);
    for (size_t i = 0; i < lister->after.count; i++)
        print_row(&lister->after.list[i], NULL);
    if (lister->after.is_cut)
        printf("... later ones: see --limit\n");
    print_deletions(&lister->deletions);
    if (!lister->listing->suspect)
        printf(
            "\nFor the state just before a write: skein snapshot save FILE --at \"before ID\"\n");
}

/* Flushes in quick succession count as one deletion, and @row is only the first of them. */
static bool
flushes_one_db(const struct lister *lister, const struct row *row)
{
    for (uint32_t db = 0; db < KV_DB_COUNT; db++)
        if (db != row->db && lister->flushed_ms[db] >= row->time_ms)
            return false;
    return is_named(row->name, "flushdb");
}

/* An application deletes single keys all the time, so one of those must be asked for. Among several
 * small writes that match a pattern, nothing tells where the mistake began. */
static void
choose_suspect(const struct lister *lister, struct history_suspect *out_suspect)
{
    const struct history_listing *listing = lister->listing;
    const struct bursts *large = &lister->deletions.large;
    const struct burst *burst = NULL;
    const struct row *row = NULL;
    if (large->count > 0 && !listing->key) {
        burst = &large->list[large->count - 1];
        row = &burst->first;
    } else if ((listing->key && lister->before.count > 0) ||
               (listing->pattern && lister->before.count == 1)) {
        row = &lister->before.list[lister->before.count - 1];
    }
    if (!row || !row->name)
        return;
    moment_format_write(row->time_ms, &row->id, out_suspect->id);
    if (flushes_one_db(lister, row) || (listing->key && row->key_count > 0))
        out_suspect->db = row->db;
    if (burst && burst > large->list)
        moment_format_write(burst[-1].first.time_ms, &burst[-1].first.id, out_suspect->earlier_id);
    printf("\n"
           "Going back to just before this write; --at \"before ID\" chooses another write:\n");
    print_row(row, burst);
}

/* ---- reading ---- */

static int
scan_all(const struct history_listing *listing, struct write_scan *scan, char out_why[512])
{
    /* A transaction's commands are in its LOCK, which may be a little older than its COMMIT. */
    uint64_t from_ms = listing->from_ms > HISTORY_SKEW_MS ? listing->from_ms - HISTORY_SKEW_MS : 0;
    struct api_source source = api_source_of(listing->timeout_ns);
    struct archive archive;
    struct stopped_source stopped = {0};
    int rc = listing->history ? stopped_source_open(&stopped, listing->history, out_why) : 1;
    bool has_pieces = rc == 0;
    if (rc == 1)
        rc = history_fetch_entries(listing->history ? &stopped.base : &source.base, from_ms,
                                   listing->until_ms, scan->machine, write_scan_block, scan,
                                   out_why);
    stopped_source_close(&stopped);
    if (!has_pieces)
        return rc;
    rc = archive_open(&archive, listing->history, out_why);
    memcpy(scan->machine, archive.machine, sizeof scan->machine);
    if (rc == 0)
        rc = archive_visit(&archive, from_ms, listing->until_ms, write_scan_block, scan, out_why);
    archive_close(&archive);
    return rc;
}

int
history_list(const struct history_listing *listing)
{
    struct lister lister = {listing};
    struct write_scan scan = {.visit = visit_write, .arg = &lister};
    size_t count_max = listing->around_ms ? (listing->count_max + 1) / 2 : listing->count_max;
    char why[512] = "";
    int rc = scan_all(listing, &scan, why);
    if (rc == 0 && strcmp(scan.machine, kv_machine_ops.name) != 0 &&
        (listing->key || listing->pattern || listing->only_deletions)) {
        snprintf(why, sizeof why, "only the store's writes have keys, and this is another service");
        rc = -SKEIN_EREFUSED;
    }
    write_scan_deinit(&scan);
    trim(&lister.before, count_max, true);
    trim(&lister.after, count_max, false);
    deletions_judge(&lister.deletions);
    if (why[0] || rc < 0)
        fprintf(stderr, "skein history: %s%s\n",
                rc < 0 ? "" : "writes may be missing: ", why[0] ? why : skein_error_text(rc));
    if (rc == 0)
        (listing->json ? print_json : print_text)(&lister);
    if (rc == 0 && listing->suspect)
        choose_suspect(&lister, listing->suspect);
    mem_free(lister.before.list);
    mem_free(lister.after.list);
    deletions_deinit(&lister.deletions);
    if (rc == -SKEIN_ECORRUPT || rc == -SKEIN_EIDENTITY)
        return 2;
    return rc < 0;
}
