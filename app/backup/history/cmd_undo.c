/* SPDX-License-Identifier: Apache-2.0 */
/* skein undo: hold the history, find the mistake, save the old values, preview, ask and load. */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "app/backup/bucket/bucket.h"
#include "app/backup/snapshot/clock.h"
#include "app/backup/snapshot/snapshot.h"
#include "app/commands.h"
#include "app/backup/history/left_out.h"
#include "app/manage/call.h"
#include "app/progress.h"
#include "base/amount.h"
#include "base/units.h"
#include "cluster/history/archive.h"
#include "core/process/limits.h"
#include "kv/machine/machine.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/shard.h"

#define LISTED_COUNT 10u
#define AROUND_MS 60000u
#define KEY_BYTES_MAX 2000u /* so that the escaped key fits in a bucket_text */

struct undo {
    struct nodes nodes;
    struct history_listing listing;
    const char *at, *until, *prefix, *timeline;
    uint32_t db, target_db; /* KV_DB_COUNT means that the flag was not given */
    bool exact, goes_back, keep, replace, dry_run, lists_kept, shipped, yes;

    struct bucket bucket;      /* with `shipped` */
    struct moment given, end;  /* the parsed values of `at` and `until` */
    struct bucket_text moment; /* the moment to go back to, as --at takes it */
    struct bucket_text pieces, backup, replay;
    struct mistake_search search;
    struct mistake mistake;
    struct damage damage;
    uint64_t reach_ms;   /* where the nodes' history begins */
    bool has_exceptions; /* the report has named keys or writes that remain */
    bool is_by_key;      /* the backup has only the keys that the mistake changed */
};

#define FIELD(member) FLAGS_FIELD(struct undo, member)

/* As it was given, for the commands that the operator is advised to run. */
static struct bucket_text connect_text;

static int
parse_connect(const struct flags_row *row, const char *text, void *field,
              char out_why[SKEIN_WHY_BYTES_MAX])
{
    connect_text = bucket_text("%s", text);
    return nodes_parse(row, text, field, out_why);
}

static const struct flags_row rows[] = {
    {"exact", NULL, NULL,
     "Put back only the keys that the mistake changed, and leave those that were written since. "
     "This is the default.",
     flags_parse_switch, FIELD(exact), .env = "undo-exact"},
    {"go-back", NULL, NULL,
     "Put back all selected keys as they were before the mistake, even those that were rightly "
     "deleted since.",
     flags_parse_switch, FIELD(goes_back), .env = "undo-go-back"},
    {"keep", NULL, NULL, "Add only the keys that the cluster lacks. Use it after a deletion.",
     flags_parse_switch, FIELD(keep)},
    {"replace", NULL, NULL,
     "Also overwrite the keys that the cluster has. Use it after wrong values were written.",
     flags_parse_switch, FIELD(replace)},
    {"key", "KEY", NULL, "Undo the last write of this key, or with --keep its last deletion.",
     flags_parse_text, FIELD(listing.key), .max = KEY_BYTES_MAX, .env = "undo-key"},
    {"match", "PATTERN", NULL, "Search and restore only the keys that match, as for SCAN.",
     flags_parse_text, FIELD(listing.pattern)},
    {"at", "TIME", NULL,
     "Go back to this moment, such as \"14:03 UTC\", \"10 minutes ago\", or \"before ID\" with an "
     "ID "
     "from the list.",
     flags_parse_text, FIELD(at), .env = "undo-at"},
    {"until", "TIME", NULL, "Look for the write only before this time.", flags_parse_text,
     FIELD(until)},
    {"shipped", NULL, NULL,
     "Use the bucket's history, from the last backup before --at or --until, instead of the "
     "history on the nodes.",
     flags_parse_switch, FIELD(shipped)},
    {"timeline", "ID", NULL,
     "With --shipped, use the history with this timeline ID if the bucket has several.",
     flags_parse_text, FIELD(timeline), .env = "undo-timeline"},
    {"db", "N", NULL, "Put back only the keys of this database.", flags_parse_number, FIELD(db), 0,
     KV_DB_COUNT - 1},
    {"prefix", "TEXT", NULL, "Add this prefix to the name of each key.", flags_parse_text,
     FIELD(prefix), .env = "load-prefix"},
    {"to-db", "N", NULL, "Put the keys into this database.", flags_parse_number, FIELD(target_db),
     0, KV_DB_COUNT - 1},
    {"list-kept", NULL, NULL,
     "Name all keys that are not put back or are in doubt, and with --keep all that are skipped "
     "because they exist.",
     flags_parse_switch, FIELD(lists_kept), .env = "undo-list-kept"},
    {"dry-run", NULL, NULL, "Count what would change, and write nothing.", flags_parse_switch,
     FIELD(dry_run)},
    {"yes", NULL, NULL, "Do not ask.", flags_parse_switch, FIELD(yes)},
    {"connect", "LIST", NODES_DEFAULT, "Client addresses of the nodes, separated by commas.",
     parse_connect, FIELD(nodes)},
    {"timeout-ms", "MS", "60000", "Give up after this long without progress.", flags_parse_number,
     FIELD(listing.timeout_ns), 1, 86400000, 1000000},
    NODES_API_ROWS(struct undo),
    NODES_ACCESS_ROWS(struct undo),
};

static const struct flags_command undo_command = {
    .name = "undo",
    .usage = "[ID] [--keep|--replace] [OPTION...]",
    .summary = "put back the keys that a wrong write has deleted or changed",
    .details =
        "It keeps the nodes' history from expiring for a day, replays it, and lists the suspect\n"
        "writes. The mistake is the write ID, or else the last mass deletion, overwrite or\n"
        "EXPIRE; with --keep, only writes that made keys vanish are suspects. It puts back the\n"
        "keys that the mistake changed, and with --at TIME those of all writes from then on, or\n"
        "up to --until. Keys that clients have written or deleted since stay as they are.\n"
        "\n"
        "It shows how many keys would change, asks before it writes any, and names those that it\n"
        "has not put back. It deletes no key. TMPDIR needs free space of four times the data,\n"
        "plus the size of the history. It may take twice the data's size in memory.\n"
        "\n"
        "Exit status: 0 done; 1 failure, or not confirmed; 2 the history is damaged.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_max = 1,
};

/* Asks the cluster to keep its history. A new hold replaces the current hold, so it must not end
 * earlier. */
static int
hold(struct undo *undo)
{
    uint64_t deadline_ns = skein_deadline_in(undo->listing.timeout_ns);
    json_int_t seconds = DAY_S, now_s = (json_int_t)(skein_wall_ns() / SECOND_NS);
    struct manage_result result;
    json_t *described = manage_describe_history(&result, deadline_ns);
    const json_t *nodes = json_object_get(described, "nodes");
    if (!described)
        return manage_complain(&result);
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        json_int_t left_s = admin_integer(json_array_get(nodes, i), "held_until_ms") / 1000 - now_s;
        seconds = left_s > seconds ? left_s : seconds;
    }
    json_decref(described);
    described =
        manage_get("hold-history", json_pack("{s:I,s:b}", "seconds", seconds, "stale", true),
                   &result, deadline_ns);
    if (!described)
        return manage_complain(&result);
    snapshot_compare_clocks(&undo->nodes, undo->listing.timeout_ns);
    history_print_reach(described);
    undo->reach_ms = (uint64_t)admin_integer(described, "from_ms");
    json_decref(described);
    return 0;
}

static struct bucket_text
before_text(const struct row *row)
{
    char id[MOMENT_TEXT_BYTES];
    return bucket_text("before %s", moment_format_write(row->time_ms, &row->id, id));
}

/* The pattern for a key or a prefix. A prefix is printed, so unprintable bytes become wildcards. */
static struct bucket_text
pattern_of(const char *key, size_t bytes, bool is_prefix)
{
    struct bucket_text pattern = {""};
    char *at = pattern.text;
    skein_assert(2 * bytes + 1 < sizeof pattern.text);
    for (size_t i = 0; i < bytes; i++) {
        if (key[i] && strchr("*?[]\\", key[i]))
            *at++ = '\\';
        *at++ = (char)(is_prefix && !isprint((uint8_t)key[i]) ? '?' : key[i]);
    }
    *at = is_prefix ? '*' : '\0';
    return pattern;
}

/* ---- advice ---- */

/* Prints the option as a shell reads it, unless @value is NULL. */
static void
print_option(FILE *to, const char *flag, const char *value)
{
    if (!value)
        return;
    const char *quote = strpbrk(value, "\"$`\\!") ? "'" : "\"";
    if (value[0] && !value[strspn(value, "0123456789")])
        quote = "";
    fprintf(to, " %s %s", flag, quote);
    for (const char *at = value; *at; at++)
        fputs(*at == *quote ? "'\\''" : (char[]){*at, '\0'}, to);
    fputs(quote, to);
}

/* Prints a command for the operator to run, with all flags that limit its scope. @db may be
 * KV_DB_COUNT. @pattern, which may be NULL, applies unless the operator has selected keys. */
static void
advise(const struct undo *undo, FILE *to, const char *text, const char *at, const char *until,
       uint32_t db, const char *pattern)
{
    const struct history_listing *listing = &undo->listing;
    fflush(stdout);
    fprintf(to, "%s: skein undo%s%s%s%s%s", text, undo->goes_back ? " --go-back" : "",
            undo->keep ? " --keep" : "", undo->replace ? " --replace" : "",
            undo->shipped ? " --shipped" : "", undo->dry_run ? " --dry-run" : "");
    print_option(to, "--at", at);
    print_option(to, "--until", until);
    print_option(to, "--key", listing->key);
    print_option(to, "--match", listing->pattern || listing->key ? listing->pattern : pattern);
    if (db < KV_DB_COUNT)
        fprintf(to, " --db %" PRIu32, db);
    print_option(to, "--prefix", undo->prefix);
    if (undo->target_db < KV_DB_COUNT)
        fprintf(to, " --to-db %" PRIu32, undo->target_db);
    print_option(to, "--timeline", undo->timeline);
    print_option(to, "--context", undo->nodes.access.context);
    print_option(to, "--connect", flags_was_given("connect") ? connect_text.text : NULL);
    fputc('\n', to);
}

/* Prints the command for a retry. It includes the end of this search, so that the retry finds the
 * same writes even if more have come since. */
static void
advise_retry(const struct undo *undo)
{
    const struct bucket_text until = tool_time(undo->mistake.searched_ms);
    /* Advise repeating the search by --key only without `replace`, and otherwise advise --at. An
     * answer at the prompt may have set `replace`, and with it the search would find another
     * write. An exact undo repeats its search, because an ID would also select the writes in doubt.
     */
    bool searches = undo->exact ? !undo->at : undo->is_by_key && !undo->replace;
    advise(undo, stderr, "skein undo: to try again with the same keys and values, run",
           searches ? NULL : undo->moment.text, searches || undo->exact ? until.text : NULL,
           undo->db, NULL);
}

/* Restricts the undo to the database of @burst, because going back in the other databases would
 * undo valid changes there. **Returns** the operator's --db if only the mistake's own keys are
 * restored, if the mistake deleted individual keys, or if it touched several databases. */
static uint32_t
narrow_db(const struct undo *undo, const struct burst *burst)
{
    bool narrows = burst->first.flushes || burst->first.harm != HARM_DELETES;
    if (undo->is_by_key || !narrows || __builtin_popcount(burst->db_mask) != 1)
        return undo->search.db;
    return (uint32_t)__builtin_ctz(burst->db_mask);
}

static void
advise_earlier(const struct undo *undo)
{
    const struct burst *earlier = &undo->mistake.earlier;
    const struct bucket_text until = tool_time(undo->mistake.searched_ms);
    if (!undo->mistake.has_earlier)
        return;
    advise(undo, stdout,
           earlier->first.harm == HARM_DELETES
               ? "An EARLIER large deletion is not undone; for that, run"
               : "An EARLIER large change is not undone; for that, run",
           before_text(&earlier->first).text, undo->exact ? until.text : NULL,
           narrow_db(undo, earlier), NULL);
}

/* Prints the command that takes all writes to the prefix and the databases of @keys, in the
 * mistake's span and in that of @more. */
static void
advise_span(const struct undo *undo, const char *text, const struct burst *keys,
            const struct burst *more)
{
    const struct mistake *mistake = &undo->mistake;
    const struct row *first = &keys->first;
    uint32_t dbs = keys->db_mask;
    advise(undo, stdout, text,
           tool_time(amount_min(mistake->from_ms, more->first.time_ms) - 1).text,
           tool_time(amount_max(mistake->until_ms, more->last_ms)).text,
           __builtin_popcount(dbs) == 1 ? (uint32_t)__builtin_ctz(dbs) : undo->db,
           pattern_of((const char *)first->key, first->prefix_bytes, true).text);
}

static void
print_selection(const struct undo *undo)
{
    static const char *const places[] = {[OMITTED_WITHIN] = "such keys within",
                                         [OMITTED_BEFORE] = "such keys shortly before",
                                         [OMITTED_AFTER] = "such keys shortly after",
                                         [OMITTED_BESIDE] = "OTHER keys in or near"};
    const struct burst *span = &undo->mistake.span;
    if (!undo->mistake.has_all_writes)
        advise_span(undo, "The proposed selection, as flags", span, span);
    for (size_t i = 0; i < OMITTED_COUNT; i++) {
        const struct burst *omitted = &undo->damage.omitted[i];
        if (omitted->key_count == 0)
            continue;
        printf("Changes of %s that span, which may be the application's and are NOT "
               "included: %" PRIu64 ", beginning with\n",
               places[i], omitted->key_count);
        struct row first = omitted->first;
        first.key_count = first.touched_count;
        row_print(&first, NULL);
        if (i == OMITTED_BESIDE)
            advise_span(undo, "To take those back, with all other writes that match, run", omitted,
                        omitted);
        else
            advise_span(undo, "To take those back too, run", span, omitted);
    }
    if (undo->damage.routine_count > 0) {
        printf(
            "Other changes within that span, which look like the application's and stay: %" PRIu64
            "\n",
            undo->damage.routine_count);
        advise(undo, stdout, "To take back every write in that span, run",
               tool_time(undo->mistake.from_ms - 1).text, tool_time(undo->mistake.until_ms).text,
               undo->db, NULL);
    }
}

/* ---- finding the mistake ---- */

static const char *
shipped_hint(const struct undo *undo)
{
    return undo->shipped ? "" : "; if the history is shipped, --shipped reaches further back";
}

static int
history_failed(const struct undo *undo, int rc, const char *why)
{
    return tool_error(rc == -SKEIN_ECORRUPT ? 2 : 1, "%s; nothing was changed%s",
                      why[0] ? why : skein_error_text(rc), shipped_hint(undo));
}

static int
fetch_from_bucket(struct undo *undo, bool takes_later)
{
    const struct bucket_text work =
        bucket_text("%s.%s", undo->pieces.text, takes_later ? "all" : "early");
    struct bucket_restore restore = {.moment.kind = MOMENT_LATEST,
                                     .timeline = undo->timeline ? undo->timeline : "",
                                     .into = undo->pieces.text,
                                     .takes_later = takes_later};
    if (undo->until || undo->at) {
        restore.at = undo->until ? undo->until : undo->moment.text;
        restore.moment = undo->until ? undo->end : undo->given;
    }
    int rc = skein_file_mkdir(work.text, 0700);
    if (rc < 0)
        return tool_error(1, "cannot create %s: %s", work.text, skein_error_text(rc));
    undo->bucket.work = work.text;
    int status = bucket_fetch(&undo->bucket, &restore);
    undo->bucket.work = NULL;
    (void)!skein_file_remove_tree(work.text);
    return status;
}

static int
fetch_shipped(struct undo *undo)
{
    if (!undo->shipped)
        return 0;
    /* If a later piece is damaged, the undo goes on without it, and names the keys in doubt. */
    int status = undo->exact ? fetch_from_bucket(undo, true) : BUCKET_EXIT_DAMAGED;
    return status == BUCKET_EXIT_DAMAGED ? fetch_from_bucket(undo, false) : status;
}

static int
fetch_recent(const struct undo *undo, char out_why[512])
{
    struct api_source source = api_source_of(undo->listing.timeout_ns);
    struct history_fetched fetched;
    if (undo->shipped)
        return 0;
    int rc = history_fetch_since(&source.base, undo->listing.from_ms, undo->pieces.text, &fetched,
                                 out_why);
    if (rc == 0 && fetched.doubt[0])
        tool_error(0, "warning: writes may be missing: %s", fetched.doubt);
    return rc;
}

/* In an exact undo, a time selects all writes from that time on. */
static void
take_span(struct undo *undo)
{
    struct archive archive;
    uint64_t now_ms = skein_wall_ns() / MS_NS;
    /* Writes bear log time, which may be ahead of this machine's clock. If the history cannot be
     * read, the replay reports that. */
    if (archive_open(&archive, undo->pieces.text, (char[512]){0}) == 0)
        now_ms = amount_max(now_ms, archive.until_ms);
    archive_close(&archive);
    uint64_t until_ms = amount_min(undo->listing.until_ms, now_ms);
    undo->mistake = (struct mistake){.is_found = true,
                                     .from_ms = undo->given.time_ms + 1,
                                     .until_ms = undo->until ? until_ms : INT64_MAX,
                                     .near_from_ms = UINT64_MAX,
                                     .has_all_writes = true,
                                     .searched_ms = until_ms};
}

static int
refuse_unfound(const struct undo *undo)
{
    if (undo->at)
        return tool_error(
            1,
            "the history has no write with that ID which changed any key, so nothing was changed");
    return tool_error(
        1,
        "no write stands out, so nothing was changed. Give the ID of the wrong write, its "
        "--key, or a time with --at%s%s",
        undo->keep || undo->goes_back
            ? "; without --keep and --go-back, writes other than deletions are suspects too"
            : "",
        undo->shipped ? "; --until looks at an earlier day" : "; --shipped looks further back");
}

static int
find_write(struct undo *undo)
{
    const struct mistake *mistake = &undo->mistake;
    bool has_id = undo->at && undo->given.kind == MOMENT_BEFORE;
    char why[512] = "";
    if (undo->at && !has_id && !undo->exact)
        return 0;
    /* The operator has stopped the mistake, so the writes that go on now are the application's. */
    if (!undo->shipped && !undo->listing.key && (!undo->at || (has_id && undo->exact)))
        undo->search.has_waited =
            skein_sleep(skein_deadline_in((ONGOING_MS + FOLLOW_MS) * MS_NS)) == 0;
    int rc = fetch_recent(undo, why);
    putchar('\n');
    if (rc == 0 && undo->at && !has_id)
        take_span(undo);
    else if (rc == 0)
        rc = mistake_find(&undo->search, &undo->mistake, why);
    /* If the operator has named the write, the search serves only the report, so a failure is just
     * a warning. */
    if (undo->at && !undo->exact && rc < 0)
        tool_error(0, "warning: cannot tell which keys the mistake created: %s", why);
    if (undo->at && !undo->exact)
        return 0;
    if (rc < 0)
        return history_failed(undo, rc, why);
    if (!mistake->is_found)
        return refuse_unfound(undo);
    if (!undo->at) {
        undo->moment = before_text(&mistake->span.first);
        undo->db = narrow_db(undo, &mistake->span);
    }
    return 0;
}

static int
find_damage(struct undo *undo)
{
    char why[512] = "";
    if (!undo->mistake.is_found || (!undo->is_by_key && !undo->mistake.span.creates))
        return 0;
    undo->damage =
        (struct damage){&undo->search, &undo->mistake, undo->is_by_key ? undo->backup.text : NULL};
    int rc = damage_find(&undo->damage, why);
    if (rc < 0 && undo->is_by_key)
        return history_failed(undo, rc, why);
    if (rc < 0) {
        tool_error(0, "warning: cannot tell which keys the mistake created: %s", why);
        damage_deinit(&undo->damage);
    }
    return 0;
}

/* ---- putting back ---- */

static int
save(struct undo *undo)
{
    struct snapshot_options options = snapshot_defaults(undo->backup.text);
    if (undo->is_by_key)
        return 0;
    options.timeout_ns = undo->listing.timeout_ns;
    options.at = undo->moment.text;
    options.is_quiet = true;
    if (!history_parse_moment("undo", options.at, &options.past.moment))
        return 1;
    if (undo->shipped)
        options.past.history = undo->pieces.text;
    else /* the save fetches its own piece, with the latest suitable base */
        (void)!skein_file_unlink(undo->pieces.text, 0);
    int status = snapshot_save(&options);
    if (status == 0)
        return 0;
    return tool_error(status, "nothing was changed%s", shipped_hint(undo));
}

static enum snapshot_existing
existing_of(const struct undo *undo)
{
    if (undo->keep || undo->replace)
        return undo->keep ? SNAPSHOT_KEEP : SNAPSHOT_REPLACE;
    return undo->exact ? SNAPSHOT_GUARDED : SNAPSHOT_REFUSE;
}

static int
run_load(struct undo *undo, bool is_preview, struct left_out *left_out)
{
    const char *key = undo->listing.key,
               *others = undo->listing.pattern ? undo->listing.pattern : "*";
    const struct bucket_text pattern = pattern_of(key, key ? strlen(key) : 0, false);
    struct progress_bar progress = progress_bar_begin();
    const struct backup_progress report = {progress_bar_show, &progress};
    /* Always pass a pattern, if only "*". The load then leaves functions alone, and refuses only if
     * keys differ, instead of requiring an empty cluster. */
    const struct snapshot_load job = {
        .path = undo->backup.text,
        .nodes = &undo->nodes,
        .timeout_ns = undo->listing.timeout_ns,
        .existing = existing_of(undo),
        .progress = &report,
        .pattern = key ? pattern.text : others,
        .has_db = undo->db < KV_DB_COUNT,
        .db = (uint8_t)undo->db,
        .prefix = undo->prefix,
        .has_target_db = undo->target_db < KV_DB_COUNT,
        .target_db = (uint8_t)undo->target_db,
        .is_dry_run = is_preview,
        .on_kept = is_preview && undo->lists_kept && undo->keep ? snapshot_print_kept : NULL,
        .signs = true,
        .guard = undo->is_by_key ? damage_guard : NULL,
        .guard_arg = &undo->damage,
        .on_differs = left_out ? left_out_add_kept : NULL,
        .differs_arg = left_out};
    struct kv_import import = {0};
    struct snapshot_changes changes;
    char why[512] = "";
    int rc = snapshot_load(&job, &import, &changes, why);
    progress_bar_clear(&progress);
    if (rc == 0 && (rc = undo->damage.failure) == 0)
        snapshot_print_changes(&job, &import, &changes, false);
    kv_import_close(&import);
    if (rc == 0)
        return 0;
    tool_error(0, "%s", why[0] ? why : skein_error_text(rc));
    advise_retry(undo);
    return rc == -SKEIN_ECORRUPT ? 2 : 1;
}

static bool
takes_nothing(const struct undo *undo)
{
    return undo->damage.write_count == 0 && undo->damage.omitted[OMITTED_WITHIN].key_count > 0;
}

static int
load(struct undo *undo, bool is_preview)
{
    struct left_out left_out = {undo->lists_kept};
    /* With --yes the preview prints no report, because the real report follows at once. */
    bool reports = !is_preview || undo->dry_run || !undo->yes || takes_nothing(undo);
    if (undo->exact && reports)
        damage_follow(&undo->damage, undo->reach_ms);
    int status = run_load(undo, is_preview, reports ? &left_out : NULL);
    if (status != 0 || !reports)
        return status;
    undo->damage.is_loaded = !is_preview;
    if (undo->exact && !is_preview && undo->damage.unsure_dbs != UINT32_MAX)
        damage_follow(&undo->damage, undo->reach_ms);
    damage_report(&undo->damage, &left_out);
    undo->has_exceptions = left_out_print_totals(&left_out) || undo->mistake.has_earlier ||
                           undo->mistake.is_running || undo->mistake.has_new_routine ||
                           undo->damage.routine_count > 0;
    if (undo->exact)
        print_selection(undo);
    if (undo->mistake.is_running)
        printf("Such writes were STILL GOING ON when undo began, and later ones may remain. If "
               "they are wrong, stop their client and run undo again.\n");
    if (undo->listing.key && left_out.counts[LEFT_OUT_REMOVED] > 0 && !is_preview)
        return tool_error(1, "the key had a later value, which is gone but not by that write; "
                             "--replace puts back the older value anyway");
    return 0;
}

static int
preview(struct undo *undo)
{
    int status = load(undo, true);
    advise_earlier(undo);
    if (status == 0 && takes_nothing(undo))
        return tool_error(1, "the suspect writes cannot be told from the application's, so nothing "
                             "was changed; to take back both, run the proposed selection above");
    return status;
}

/* Asks the operator for confirmation. If neither "keep" nor "replace" is chosen, the load refuses
 * when the cluster has another value for any key. */
static bool
is_confirmed(struct undo *undo)
{
    if (undo->yes)
        return true;
    if (undo->exact || undo->keep || undo->replace)
        return strcmp(tool_ask("Type yes to put the keys back").text, "yes") == 0;
    const struct bucket_text answer =
        tool_ask("Type keep to add only the missing keys, or replace to overwrite the others too");
    undo->keep = strcmp(answer.text, "keep") == 0;
    undo->replace = strcmp(answer.text, "replace") == 0;
    return undo->keep || undo->replace || strcmp(answer.text, "yes") == 0;
}

/* Fetches the writes that clients made during the prompt. They are not part of the mistake. */
static int
catch_up(struct undo *undo)
{
    char why[512] = "";
    if (undo->yes || !undo->is_by_key || undo->shipped)
        return 0;
    if (undo->mistake.has_all_writes)
        undo->mistake.until_ms =
            amount_min(undo->mistake.until_ms, undo->damage.visitor.seen_until_ms);
    damage_deinit(&undo->damage);
    (void)!skein_file_unlink(undo->pieces.text, 0);
    int rc = fetch_recent(undo, why);
    return rc < 0 ? history_failed(undo, rc, why) : find_damage(undo);
}

static int
put_back(struct undo *undo)
{
    if (undo->dry_run)
        return 0;
    if (!is_confirmed(undo))
        return tool_error(1, "not confirmed, so nothing was changed; in a script, give --yes");
    int status = catch_up(undo);
    if (status == 0)
        status = load(undo, false);
    if (status == 0)
        printf("done%s. The history stays held, in case more keys are missing, and then expires by "
               "itself.\n",
               undo->exact && undo->has_exceptions ? ", except as reported above" : "");
    return status;
}

static int
undo_main(void *arg)
{
    struct undo *undo = arg;
    static int (*const steps[])(struct undo * undo) = {hold, fetch_shipped, find_write, find_damage,
                                                       save, preview,       put_back};
    int status = 0;
    for (size_t i = 0; status == 0 && i < BASE_COUNT_OF(steps); i++)
        status = steps[i](undo);
    damage_deinit(&undo->damage);
    mem_free(undo->mistake.identities.list);
    mem_free(undo->mistake.families.list);
    mem_free(undo->mistake.nearby.list);
    mem_free(undo->mistake.ongoing.list);
    mem_free(undo->mistake.companions.list);
    return status < 0 ? 1 : status;
}

static int
run_in(void *arg, const char *work)
{
    struct undo *undo = arg;
    undo->pieces = bucket_text("%s/pieces", work);
    undo->backup = bucket_text("%s/before.snap", work);
    undo->replay = bucket_text("%s/replay", work);
    undo->listing.history = undo->pieces.text;
    undo->listing.count_max = LISTED_COUNT;
    undo->is_by_key = undo->exact || (undo->listing.key && !undo->at);
    undo->search = (struct mistake_search){
        .listing = &undo->listing,
        .dir = undo->replay.text,
        .db = undo->db,
        .wants_vanished = undo->keep || ((undo->listing.key || undo->listing.pattern) &&
                                         !undo->replace && !undo->exact),
        .goes_back = !undo->is_by_key,
        .takes_any_loss = undo->keep || undo->replace,
        .is_exact = undo->exact,
        .given = undo->at ? &undo->given : NULL};
    limits_raise_descriptors(); /* each partition that is replayed on disk keeps files open */
    setenv("TMPDIR", work, 1);
    return nodes_run("undo", &undo->nodes, undo_main, undo);
}

/* Resolves relative times once, so that "10 minutes ago" does not move between the steps. */
static bool
read_times(struct undo *undo)
{
    struct moment moment = {.time_ms = INT64_MAX};
    if (undo->until && !history_parse_moment("undo", undo->until, &moment))
        return false;
    undo->end = moment;
    undo->listing.until_ms = moment.kind == MOMENT_LATEST ? INT64_MAX : moment.time_ms;
    if (!undo->at)
        return true;
    if (!history_parse_moment("undo", undo->at, &moment))
        return false;
    undo->moment = bucket_text("%s", undo->at);
    if (moment.kind == MOMENT_TIME)
        undo->moment = tool_time(moment.time_ms);
    undo->given = moment;
    /* To report the writes near a given write, only the history around that write is needed. */
    if (!undo->exact || moment.kind == MOMENT_TIME)
        undo->listing.from_ms = amount_less(moment.time_ms, AROUND_MS);
    if (!undo->exact)
        undo->listing.until_ms = moment.time_ms + AROUND_MS;
    if (!undo->exact || (moment.kind != MOMENT_LATEST && moment.time_ms <= undo->listing.until_ms))
        return true;
    tool_error(0, "--at takes an ID or a time, which must not be after --until");
    return false;
}

static const char *
find_wrong_usage(const struct undo *undo, int argument_count)
{
    if (argument_count + (undo->at != NULL) + (undo->until && !undo->exact) > 1)
        return "give only one of ID, --at and --until, and put a TIME with spaces in quotes; "
               "without --go-back, --until goes with either of the others";
    if (undo->goes_back && undo->exact)
        return "give either --exact or --go-back";
    if (undo->keep && undo->replace)
        return "give either --keep or --replace";
    if (undo->listing.key && undo->listing.pattern)
        return "give either --key or --match";
    if (undo->timeline && !undo->shipped)
        return "--timeline needs --shipped";
    if (undo->nodes.path != NODES_RESP)
        return "undo works only for the store, and needs client addresses in --connect; for "
               "another service, see skein backup restore --at";
    return NULL;
}

int
cmd_undo(int argc, char **argv)
{
    static struct undo undo = {.db = KV_DB_COUNT, .target_db = KV_DB_COUNT};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&undo_command, argc - 1, argv + 1, &undo, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    tool_begin("skein undo");
    if (nodes_use_context("undo", &undo.nodes) != 0)
        return FLAGS_EXIT_USAGE;
    undo.nodes.use = NODES_CHANGES;
    undo.exact |= !undo.goes_back;
    if (find_wrong_usage(&undo, count))
        return tool_error(FLAGS_EXIT_USAGE, "%s", find_wrong_usage(&undo, count));
    if (count > 0)
        undo.at = arguments[0];
    if (!read_times(&undo))
        return FLAGS_EXIT_USAGE;
    undo.bucket.nodes = &undo.nodes;
    undo.bucket.timeout_ns = undo.listing.timeout_ns;
    int status = undo.shipped ? bucket_open(&undo.bucket, false) : 0;
    if (status == 0)
        status = work_run(NULL, run_in, &undo);
    bucket_close(&undo.bucket);
    return status;
}
