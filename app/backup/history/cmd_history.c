/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "app/commands.h"
#include "app/flags.h"
#include "app/backup/history/history.h"
#include "app/json.h"
#include "app/manage/call.h"
#include "app/output.h"
#include "cluster/history/archive.h"
#include "disk/explain.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"

#define EXIT_DAMAGED 2
#define HISTORY_EXIT_GAP 3
#define HISTORY_EXIT_TIMELINE 4
#define CURSOR_BYTES_MAX ((size_t)1 << 20)
#define MIB (1024.0 * 1024.0)
/* Each side of --around. */
#define AROUND_MS 300000u

struct history_options {
    struct nodes nodes;
    uint64_t hold_ms, bytes_max;
    const char *around, *since, *until, *after, *cursor;
    struct history_listing listing; /* its `timeout_ns` and `json` apply to all actions */
    bool base, yes;
    const char *argument;
};

#define FIELD(member) FLAGS_FIELD(struct history_options, member)

static const struct flags_row rows[] = {
    {"connect", "LIST", NODES_DEFAULT,
     "The nodes, separated by commas: client addresses, or http://, https:// or quic:// addresses "
     "of the management API. Any one of them reaches the others.",
     nodes_parse, FIELD(nodes)},
    {"timeout-ms", "MS", "60000", "Give up after this long without progress.", flags_parse_number,
     FIELD(listing.timeout_ns), 1, 86400000, 1000000},
    {"key", "KEY", NULL,
     "list: only the writes on this key. In a typed service, any field or part of a key may have "
     "it.",
     flags_parse_text, FIELD(listing.key), .env = "history-key"},
    {"match", "PATTERN", NULL, "list: only the writes on keys that match, as for SCAN.",
     flags_parse_text, FIELD(listing.pattern)},
    {"deletions", NULL, NULL, "list: only the writes that delete keys.", flags_parse_switch,
     FIELD(listing.only_deletions)},
    {"around", "TIME", NULL, "list: the writes just before and after this time, not the last ones.",
     flags_parse_text, FIELD(around)},
    {"since", "TIME", NULL, "list: omit the writes before this time.", flags_parse_text,
     FIELD(since)},
    {"until", "TIME", NULL, "list: omit the writes after this time.", flags_parse_text,
     FIELD(until)},
    {"limit", "N", "30", "list: the maximum number of writes to show.", flags_parse_number,
     FIELD(listing.count_max), 1, 1000000},
    {"history", "PATH", NULL,
     "list: read this piece, folder of pieces or stopped node's directory, instead of asking a "
     "cluster.",
     flags_parse_text, FIELD(listing.history)},
    {"program", "FILE", NULL,
     "list: replay the history with this program of a typed service, and also show the rows that "
     "each command has changed.",
     flags_parse_text, FIELD(listing.program)},
    {"hold-ms", "MS", "86400000", "hold: how long to keep the history from expiring.",
     flags_parse_number, FIELD(hold_ms), 1000, UINT64_C(30) * 86400000},
    {"yes", NULL, NULL, "erase: do it.", flags_parse_switch, FIELD(yes)},
    {"after", "PATH", NULL,
     "export: continue an earlier export. Give its cursor, its last piece, or the folder of its "
     "pieces.",
     flags_parse_text, FIELD(after)},
    {"base", NULL, NULL, "export: include checkpoints, so that no earlier piece is needed.",
     flags_parse_switch, FIELD(base)},
    {"cursor", "FILE", NULL,
     "export: also write a cursor that marks the end of the piece, for a later --after.",
     flags_parse_text, FIELD(cursor)},
    {"bytes-max", "BYTES", "256M",
     "export: limit a piece to about this size, unless it includes checkpoints.", flags_parse_bytes,
     FIELD(bytes_max), 1, UINT64_C(1) << 40},
    {"json", NULL, NULL, "Print JSON.", flags_parse_switch, FIELD(listing.json)},
    NODES_API_ROWS(struct history_options),
    NODES_ACCESS_ROWS(struct history_options),
};

static const struct flags_command history_command = {
    .name = "history",
    .usage = "[list|hold|release|erase|export FILE|time TIME] [OPTION...]",
    .summary = "find, keep or erase the recent writes, to undo a mistake",
    .details =
        "Without an action, it shows how far back the history reaches. list shows writes with an\n"
        "ID each, and skein snapshot save FILE --at \"before ID\" makes a backup of the state "
        "just\n"
        "before it. hold keeps the history from expiring until release. erase deletes it on all\n"
        "nodes. export writes a piece of it to a file. time prints a TIME in ms since 1970.\n\n"
        "A TIME is written as \"2027-01-31 14:03:00\", \"14:03 UTC\" or \"10 minutes ago\".\n\n"
        "Exit status: 0 done; 1 failure, or a node was not reached; 2 a piece is damaged or\n"
        "foreign; 3 the entries after the cursor are gone; 4 the cursor is from another timeline.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_max = 2,
};

/* ---- show, hold, release and erase ---- */

static void
print_nodes(const json_t *described, bool json, bool is_erased)
{
    const json_t *nodes = json_object_get(described, "nodes");
    if (json) {
        json_print_value(described, 1);
        putchar('\n');
        return;
    }
    /* The nodes have had no time yet to store their next bases. */
    if (is_erased)
        printf("history: erased on the nodes that have answered; it begins again now\n");
    else
        history_print_reach(described);
    history_print_places(described);
    printf("\n%-5s %10s %12s %12s  %s\n", "NODE", "WINDOW", "SIZE", "BUDGET", "HELD");
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        printf("%-5" PRId64 " ", admin_integer(node, "node"));
        manage_print_text(admin_text(node, "error"), 0);
        if (!admin_text(node, "error")[0])
            printf("%8" PRId64 " s %8.1f MiB %8.0f MiB  %s",
                   admin_integer(node, "window_ms") / 1000,
                   (double)admin_integer(node, "bytes") / MIB,
                   (double)admin_integer(node, "budget_bytes") / MIB,
                   admin_integer(node, "held_until_ms") ? "yes" : "no");
        putchar('\n');
    }
}

/* @unreached: what it means that a node has not answered; NULL if nothing. */
static int
call_all(const struct history_options *options, const char *operation, json_t *args,
         const char *unreached)
{
    struct manage_result result;
    uint64_t deadline_ns = skein_deadline_in(options->listing.timeout_ns);
    json_t *described = strcmp(operation, "describe-history") == 0
                            ? manage_describe_history(&result, deadline_ns)
                            : manage_get(operation, args, &result, deadline_ns);
    if (!described)
        return manage_complain(&result);
    print_nodes(described, options->listing.json, strcmp(operation, "erase-history") == 0);
    const json_t *nodes = json_object_get(described, "nodes");
    bool is_partial = false;
    fflush(stdout);
    for (size_t i = 0; unreached && i < json_array_size(nodes); i++) {
        if (!admin_text(json_array_get(nodes, i), "error")[0])
            continue;
        fprintf(stderr, "skein history: node %" PRId64 " was not reached, %s\n",
                admin_integer(json_array_get(nodes, i), "node"), unreached);
        is_partial = true;
    }
    json_decref(described);
    return is_partial;
}

static int
show(void *options)
{
    return call_all(options, "describe-history", NULL, NULL);
}

/* An outage is when a hold is needed most. */
static json_t *
hold_arguments(uint64_t seconds)
{
    return json_pack("{s:I,s:b}", "seconds", (json_int_t)seconds, "stale", true);
}

static int
hold(void *arg)
{
    const struct history_options *options = arg;
    return call_all(options, "hold-history", hold_arguments(options->hold_ms / 1000),
                    "so its history is not held; the other nodes hold theirs");
}

static int
release(void *options)
{
    return call_all(options, "hold-history", hold_arguments(0),
                    "so it holds its history until the hold ends by itself");
}

static int
erase(void *options)
{
    int status = call_all(options, "erase-history", NULL,
                          "and STILL HAS ITS HISTORY; erase again when it is back");
    fprintf(
        stderr,
        "skein history: erase does not reach the following, which may also still contain deleted "
        "data:\n"
        "  - backups, and exported or shipped history;\n"
        "  - the directories of removed nodes, and *.damaged, *.quarantined and before-*;\n"
        "  - older checkpoints (--checkpoints-kept, and one spare), until new ones replace them;\n"
        "  - log segments and LMDB's free pages, until they are overwritten;\n"
        "  - the free blocks of the disk.\n");
    return status;
}

static int
list(void *options)
{
    return history_list(&((struct history_options *)options)->listing);
}

/* ---- export ---- */

static int
read_cursor(const char *path, struct history_cursor *out_cursor, char out_why[512])
{
    struct archive archive;
    void *text = NULL;
    size_t bytes = 0;
    bool is_text = skein_file_load(path, CURSOR_BYTES_MAX, &text, &bytes) == 0 &&
                   history_cursor_parse(bytes_borrow(text, bytes), out_cursor);
    skein_free(text);
    if (is_text)
        return 0;
    history_cursor_deinit(out_cursor);
    int rc = archive_open(&archive, path, out_why);
    if (rc == 0)
        rc = archive_cursor(&archive, out_cursor, out_why);
    else if (rc == -SKEIN_ECORRUPT && archive.piece_count == 1)
        snprintf(out_why, 512,
                 "%.300s is neither a complete cursor nor a complete piece of history", path);
    archive_close(&archive);
    return rc == -SKEIN_EIDENTITY ? -SKEIN_ECORRUPT : rc;
}

static int
write_cursor(const char *path, const struct history_cursor *cursor, char out_why[512])
{
    struct wire_writer text = {0};
    history_cursor_format(cursor, &text);
    int rc = skein_file_store(path, text.data, text.count, 0600);
    wire_writer_deinit(&text);
    return rc < 0 ? disk_explain(rc, "cannot write", path, out_why) : 0;
}

static void
print_export(const struct history_export *export, bool json)
{
    char timeline[HISTORY_LINEAGE_TEXT_BYTES], from[MOMENT_TEXT_BYTES], until[MOMENT_TEXT_BYTES];
    history_lineage_format(export->cursor.timeline, timeline);
    if (!json) {
        printf("%s of %" PRIu64 " bytes, from %s to %s, timeline %s\n%s%s",
               export->wants_base ? "a base" : "a piece", export->bytes,
               moment_format_time(export->from_ms, from),
               moment_format_time(export->cursor.until_ms, until), timeline,
               export->has_more ? "more follows: export again\n" : "",
               export->is_complete ? "" : "some partition has no leader\n");
        if (export->gap_until_ms > 0)
            printf("a new partition has no checkpoint before %s\n",
                   moment_format_time(export->gap_until_ms, until));
        return;
    }
    json_t *result = json_pack(
        "{s:s,s:b,s:I,s:I,s:b,s:b,s:b,s:b,s:I}", "timeline", timeline, "base", export->wants_base,
        "from_ms", (json_int_t) export->from_ms, "until_ms", (json_int_t) export->cursor.until_ms,
        "writes", export->has_entries, "data", export->has_data, "more", export->has_more,
        "complete", export->is_complete, "bytes", (json_int_t) export->bytes);
    if (export->gap_until_ms > 0)
        json_object_set_new(result, "gap_until_ms",
                            admin_json_count((int64_t) export->gap_until_ms));
    json_print_value(result, 0);
    putchar('\n');
    json_decref(result);
}

static bool
has_base_advanced(void *arg)
{
    struct progress_wait *wait = arg;
    uint64_t before_ns = wait->deadline_ns;
    manage_follow(wait, PROGRESS_OF(PROGRESS_HISTORY) | PROGRESS_OF(PROGRESS_CHECKPOINT));
    return wait->deadline_ns != before_ns;
}

int
history_export_from_nodes(struct history_export *export, uint64_t timeout_ns, char out_why[512])
{
    struct api_source source = api_source_of(timeout_ns);
    struct progress_wait wait;
    progress_wait_begin(&wait, PROGRESS_PATIENCE_NS, false);
    source.waits_for_majority = true; /* without one, no piece could end later than the last */
    export->source = &source.base;
    export->patience_ns = PROGRESS_PATIENCE_NS;
    export->has_advanced = has_base_advanced;
    export->arg = &wait;
    int rc = history_export(export, out_why);
    progress_bar_clear(&wait.bar);
    export->source = NULL;
    export->arg = NULL;
    return rc;
}

static int
export_piece(void *arg)
{
    const struct history_options *options = arg;
    struct history_cursor after = {0};
    char part[4096], why[512] = "";
    struct history_export export = {.path = part,
                                    .after = options->after ? &after : NULL,
                                    .wants_base = options->base,
                                    .bytes_max = options->bytes_max};
    if (!output_may_replace("history", options->argument))
        return 1;
    snprintf(part, sizeof part, "%.4000s.%08x.part", options->argument, (unsigned)skein_random());
    int rc = options->after ? read_cursor(options->after, &after, why) : 0;
    if (rc == 0)
        rc = history_export_from_nodes(&export, options->listing.timeout_ns, why);
    if (rc == 0 && (rc = skein_file_rename_durable(part, options->argument)) < 0)
        disk_explain(rc, "cannot rename to", options->argument, why);
    if (rc == 0 && options->cursor)
        rc = write_cursor(options->cursor, &export.cursor, why);
    if (rc == 0)
        print_export(&export, options->listing.json);
    else if (options->listing.json && export.is_gap_unproven)
        puts("{\"unproven_gap\":true}");
    history_cursor_deinit(&export.cursor);
    history_cursor_deinit(&after);
    if (rc == 0)
        return 0;
    (void)!skein_file_unlink(part, 0);
    fprintf(stderr, "skein history: %s\n", why[0] ? why : skein_error_text(rc));
    if (rc == -SKEIN_ESTALE || rc == -SKEIN_EIDENTITY)
        return rc == -SKEIN_ESTALE ? HISTORY_EXIT_GAP : HISTORY_EXIT_TIMELINE;
    return rc == -SKEIN_ECORRUPT ? EXIT_DAMAGED : 1;
}

/* ---- the command line ---- */

static bool
take_time(const char *text, uint64_t *out_ms)
{
    struct moment moment;
    if (!text)
        return true;
    if (!history_parse_moment("history", text, &moment))
        return false;
    *out_ms = moment.time_ms;
    return true;
}

static bool
prepare_listing(struct history_options *options)
{
    struct history_listing *listing = &options->listing;
    listing->until_ms = INT64_MAX;
    if (!take_time(options->around, &listing->around_ms))
        return false;
    /* The writes on one key may be far apart. */
    if (listing->around_ms > AROUND_MS && !listing->key && !listing->pattern) {
        listing->from_ms = listing->around_ms - AROUND_MS;
        listing->until_ms = listing->around_ms + AROUND_MS;
    }
    return take_time(options->since, &listing->from_ms) &&
           take_time(options->until, &listing->until_ms);
}

static int
refuse(const char *why)
{
    fprintf(stderr, "skein history: %s\n", why);
    return FLAGS_EXIT_USAGE;
}

static int
run_erase(struct history_options *options)
{
    if (!options->yes)
        return refuse("after erase, no earlier moment can be restored; to go ahead, add --yes");
    options->nodes.use = NODES_CHANGES;
    return nodes_run("history", &options->nodes, erase, options);
}

int
history_erase(const struct nodes *nodes, uint64_t timeout_ns, bool is_confirmed)
{
    return run_erase(&(struct history_options){
        .nodes = *nodes, .listing.timeout_ns = timeout_ns, .yes = is_confirmed});
}

int
cmd_history(int argc, char **argv)
{
    static const struct {
        const char *name;
        int (*run)(void *options);
        int argument_count;
    } actions[] = {{"show", show},       {"list", list},   {"hold", hold},
                   {"release", release}, {"erase", erase}, {"export", export_piece, 1},
                   {"time", NULL, 1}};
    struct history_options options = {0};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&history_command, argc - 1, argv + 1, &options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    size_t at = 0;
    while (count > 0 && at < BASE_COUNT_OF(actions) && strcmp(arguments[0], actions[at].name) != 0)
        at++;
    if (at == BASE_COUNT_OF(actions) || (count > 0 && count != 1 + actions[at].argument_count))
        return refuse("list, hold, release, erase, export FILE or time TIME");
    options.argument = count > 1 ? arguments[1] : NULL;
    if (options.listing.key && options.listing.pattern)
        return refuse("give --key or --match, not both");
    if (actions[at].run == erase)
        return run_erase(&options);
    if (!prepare_listing(&options))
        return FLAGS_EXIT_USAGE;
    if (actions[at].run)
        return nodes_run("history", &options.nodes, actions[at].run, &options);
    uint64_t time_ms = 0;
    if (!take_time(options.argument, &time_ms))
        return FLAGS_EXIT_USAGE;
    printf("%" PRIu64 "\n", time_ms);
    return 0;
}
