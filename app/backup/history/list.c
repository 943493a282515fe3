/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The command skein history list. The writes arrive partition by partition, so this file keeps the
 * wanted number of rows, counts the deletions, and sorts the rows at the end. It never shows a
 * value of the store.
 */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "app/backup/history/list.h"
#include "app/backup/history/writes.h"
#include "app/json.h"
#include "app/manage/call.h"
#include "base/copy.h"
#include "base/text/escape.h"
#include "cluster/history/archive.h"
#include "cluster/history/stopped.h"
#include "kv/command/glob.h"
#include "kv/machine/machine.h"

#define LARGE_COUNT_MAX 20u

/* ---- collecting ---- */

/* Sorts the rows, drops duplicates, and keeps the first or the last @count_max. If a write is in
 * both halves of a split, the parent's copy stays, because it is found first. */
static void
trim(struct rows *rows, size_t count_max, bool keeps_last)
{
    size_t count = 0;
    if (rows->count == 0)
        return;
    qsort(rows->list, rows->count, sizeof *rows->list, row_compare);
    for (size_t i = 0; i < rows->count; i++) {
        const struct row *row = &rows->list[i];
        uint64_t span_ms = row->key_count ? 0 : HISTORY_SKEW_MS;
        bool is_new = true;
        for (size_t k = count;
             is_new && k > 0 && rows->list[k - 1].time_ms + span_ms >= row->time_ms; k--)
            is_new = !row_is_copy(&rows->list[k - 1], row);
        if (is_new)
            rows->list[count++] = *row;
        else
            mem_free(row->text);
    }
    for (size_t i = count_max; i < count; i++)
        mem_free(rows->list[keeps_last ? i - count_max : i].text);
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
    if (rows->is_cut &&
        (keeps_last ? row->time_ms < rows->edge_ms : row->time_ms > rows->edge_ms)) {
        mem_free(row->text);
        return;
    }
    mem_grow(&rows->list, &rows->capacity, rows->count, sizeof *row);
    rows->list[rows->count++] = *row;
    if (rows->count > 2 * count_max)
        trim(rows, count_max, keeps_last);
}

bool
listing_selects(const struct history_listing *listing, struct kv_arg key)
{
    if (listing->key)
        return key.count == strlen(listing->key) && memcmp(key.data, listing->key, key.count) == 0;
    return !listing->pattern ||
           kv_glob_match(listing->pattern, strlen(listing->pattern), key.data, key.count);
}

void
row_set_key(struct row *row, struct kv_arg key)
{
    row->is_key_cut = key.count > sizeof row->key;
    row->key_bytes = (uint8_t)(row->is_key_cut ? sizeof row->key : key.count);
    mem_copy(row->key, key.data, row->key_bytes);
}

static size_t
side_count_max(const struct history_listing *listing)
{
    return listing->around_ms ? (listing->count_max + 1) / 2 : listing->count_max;
}

void
lister_add(struct lister *lister, struct row *row)
{
    const struct history_listing *listing = lister->listing;
    bool is_after = listing->around_ms && row->time_ms >= listing->around_ms;
    row->order = lister->found_count++;
    add_row(is_after ? &lister->after : &lister->before, row, side_count_max(listing), !is_after);
    if (row->harm != HARM_NONE && (row->new_count == 0 || row->new_count < row->key_count))
        bursts_add(&lister->bursts, row);
}

void
lister_finish(struct lister *lister)
{
    trim(&lister->before, side_count_max(lister->listing), true);
    trim(&lister->after, side_count_max(lister->listing), false);
    bursts_judge(&lister->bursts);
}

void
lister_deinit(struct lister *lister)
{
    for (size_t i = 0; i < lister->before.count; i++)
        mem_free(lister->before.list[i].text);
    for (size_t i = 0; i < lister->after.count; i++)
        mem_free(lister->after.list[i].text);
    mem_free(lister->before.list);
    mem_free(lister->after.list);
    bursts_deinit(&lister->bursts);
    *lister = (struct lister){lister->listing};
}

static void
visit_write(void *arg, const struct write *write)
{
    struct lister *lister = arg;
    const struct history_listing *listing = lister->listing;
    bool deletes = write->deletes_keys || write->row.flushes;
    if (write->row.time_ms < listing->from_ms || write->row.time_ms > listing->until_ms)
        return;
    if (!write->row.name) {
        lister_add_command(lister, write->row, write->command);
        return;
    }
    bursts_see(&lister->bursts, write->row.time_ms);
    if (listing->only_deletions && !deletes)
        return;
    uint32_t key_count = kv_key_count(write->keys), at = 0;
    while (at < key_count && !listing_selects(listing, write->argv[kv_key_at(write->keys, at)]))
        at++;
    if (at == key_count && (listing->key || listing->pattern) && !write->affects_all_keys)
        return;
    struct row row = write->row;
    row.key_count = row.touched_count = key_count;
    row.harm = deletes ? HARM_DELETES : HARM_NONE;
    if (at < key_count)
        row_set_key(&row, write->argv[kv_key_at(write->keys, at)]);
    lister_add(lister, &row);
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
    json_t *json = json_pack(
        "{s:s,s:I,s:s?,s:s?,s:I,s:i,s:s?,s:b}", "id",
        moment_format_write(row->time_ms, &row->id, id), "time_ms", (json_int_t)row->time_ms,
        "command", row->name ? capitals(row->name, name) : NULL, "key",
        row->key_count ? escape_name(row->key, row->key_bytes, key, sizeof key) : NULL, "keys",
        (json_int_t)row->key_count, "db", row->db, "within", row->within, "large",
        row_is_large(row));
    if (row->text) {
        json_object_set_new(json, "command", json_stringn(row->text, strcspn(row->text, " \n")));
        json_object_set_new(json, "text", json_string(row->text));
    }
    return json;
}

static void
print_write(const struct row *row)
{
    char time[MOMENT_TEXT_BYTES], id[MOMENT_TEXT_BYTES], name[32], key[4 * KEY_SHOWN_BYTES + 8];
    printf("%s  %-26s  ", moment_format_time(row->time_ms, time),
           moment_format_write(row->time_ms, &row->id, id));
    if (row->name)
        printf("%s", capitals(row->name, name));
    else if (row->text)
        printf("%s%s", row->within ? "(transaction) " : "", row->text);
    else
        printf("a command of %zu bytes", row->bytes);
    if (row->name && row->key_count > 0 && !row->flushes)
        printf(" \"%s\"%s", escape_name(row->key, row->key_bytes, key, sizeof key),
               row->is_key_cut ? "..." : "");
    if (row->key_count > 1 && !row->flushes)
        printf(" and %" PRIu32 " more", row->key_count - 1);
    if (row->db)
        printf(" in db %u", row->db);
    if (row->within && row->name && !row->flushes)
        printf(" (%s)", row->within);
}

void
row_print(const struct row *row, const struct burst *burst)
{
    static const char *const alone[] = {[HARM_NONE] = "REPLACES",
                                        [HARM_CHANGES] = "CHANGES",
                                        [HARM_EXPIRES] = "EXPIRES",
                                        [HARM_DELETES] = "DELETES"};
    static const char *const first[] = {
        [HARM_CHANGES] = "A CHANGE", [HARM_EXPIRES] = "AN EXPIRY", [HARM_DELETES] = "A DELETION"};
    print_write(row);
    if (row->flushes)
        printf("  <== %s ALL KEYS", alone[row->harm]);
    else if (burst)
        printf("  <== BEGINS %s OF %" PRIu64 " KEYS", first[row->harm], burst->key_count);
    else if (row_is_large(row))
        printf("  <== %s %" PRIu32 " KEYS", alone[row->harm], row->key_count);
    putchar('\n');
}

static json_t *
json_of_bursts(const struct burst_list *bursts, bool are_large)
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
                            json_of_bursts(&lister->bursts.large, true), "routine_deletions",
                            json_of_bursts(&lister->bursts.routine, false), "more",
                            lister->before.is_cut || lister->after.is_cut);
    json_print_value(all, 1);
    putchar('\n');
    json_decref(all);
}

static uint64_t
weight_of(const struct burst *burst)
{
    return burst->first.flushes ? UINT64_MAX : burst->key_count;
}

/* Whether the burst at @at is among the LARGE_COUNT_MAX largest. In a tie, the later burst wins. */
static bool
is_among_largest(const struct burst_list *bursts, size_t at)
{
    uint64_t own = weight_of(&bursts->list[at]);
    size_t count = 0;
    for (size_t i = bursts->count; i-- > 0 && count < LARGE_COUNT_MAX;)
        count +=
            weight_of(&bursts->list[i]) > own || (weight_of(&bursts->list[i]) == own && i > at);
    return count < LARGE_COUNT_MAX;
}

static void
print_bursts(const struct lister *lister)
{
    const struct burst_list *large = &lister->bursts.large, *routine = &lister->bursts.routine;
    bool has_changes = false;
    for (size_t i = 0; i < large->count; i++)
        has_changes |= large->list[i].first.harm != HARM_DELETES;
    if (routine->count > 0)
        printf("\nRoutine writes:\n");
    for (size_t i = 0; i < routine->count; i++) {
        const struct burst *burst = &routine->list[i];
        if (!is_among_largest(routine, i))
            continue;
        print_write(&burst->first);
        printf(", the first of %" PRIu64 " such keys in %" PRIu64 " s\n", burst->key_count,
               burst->last_ms / 1000 - burst->first.time_ms / 1000 + 1);
    }
    if (large->count > 0)
        printf("\n%s %s:\n", large->count > LARGE_COUNT_MAX ? "The largest" : "Large",
               has_changes ? "changes" : "deletions");
    for (size_t i = 0; i < large->count; i++)
        if (is_among_largest(large, i))
            row_print(&large->list[i].first, &large->list[i]);
}

void
lister_print(const struct lister *lister, const char *hint)
{
    if (lister->before.count + lister->after.count == 0) {
        printf("the history has no such write\n");
        return;
    }
    printf("%-29s  %-26s  %s\n", "TIME", "ID", "WRITE");
    if (lister->before.is_cut)
        printf("... earlier ones: see %s\n", hint);
    for (size_t i = 0; i < lister->before.count; i++)
        row_print(&lister->before.list[i], NULL);
    for (size_t i = 0; i < lister->after.count; i++)
        row_print(&lister->after.list[i], NULL);
    if (lister->after.is_cut)
        printf("... later ones: see --limit\n");
    print_bursts(lister);
}

static void
print_text(const struct lister *lister)
{
    lister_print(lister, "--limit, --until and --key");
    if (lister->found_count > 0)
        printf("\nFor the state just before a write: skein backup save FILE --at \"before ID\"\n");
}

/* ---- reading ---- */

static int
scan_all(const struct history_listing *listing, struct write_scan *scan, char out_why[512])
{
    /* Start a little earlier, because a transaction's commands are in its LOCK entry, which may be
     * older than its COMMIT entry. */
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
    char why[512] = "";
    const struct history_save replay = {{MOMENT_TIME, listing->from_ms},
                                        listing->history,
                                        listing->program,
                                        .timeout_ns = listing->timeout_ns,
                                        .is_temporary = true,
                                        .read_journal = lister_read_journal,
                                        .arg = &lister};
    int rc = listing->program ? history_save(&replay, why) : scan_all(listing, &scan, why);
    if (rc == 0 && listing->only_deletions && !listing->program &&
        strcmp(scan.machine, kv_machine_ops.name) != 0) {
        snprintf(why, sizeof why, "only a service's program knows its deletions; give --program");
        rc = -SKEIN_EREFUSED;
    } else if (rc == 0 && (listing->key || listing->pattern) && lister.untyped_count > 0) {
        snprintf(why, sizeof why, "only the writes of the store and of a typed service have keys");
        rc = lister.typed_count > 0 ? 0 : -SKEIN_EREFUSED;
    }
    write_scan_deinit(&scan);
    lister_finish(&lister);
    if (why[0] || rc < 0)
        fprintf(stderr, "skein history: %s%s\n",
                rc < 0 ? "" : "writes may be missing: ", why[0] ? why : skein_error_text(rc));
    if (rc == 0)
        (listing->json ? print_json : print_text)(&lister);
    lister_deinit(&lister);
    if (rc == -SKEIN_ECORRUPT || rc == -SKEIN_EIDENTITY)
        return 2;
    return rc < 0;
}
