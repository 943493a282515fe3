/* SPDX-License-Identifier: Apache-2.0 */
/* skein undo: hold the history, find the write, save the state before it, preview, ask and load. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "app/bucket/tool.h"
#include "app/commands.h"
#include "app/history/history.h"
#include "app/manage/call.h"
#include "base/units.h"
#include "kv/command/command.h"
#include "kv/machine/machine.h"
#include "skein/shard.h"

#define LISTED_COUNT 10u
#define KEY_BYTES_MAX 2000u /* so that it fits a bucket_text as a pattern */

struct undo {
    struct nodes nodes;
    struct history_listing listing;
    const char *at, *until, *prefix, *timeline;
    uint32_t db, target_db; /* KV_DB_COUNT: not given */
    bool keep, replace, dry_run, lists_kept, shipped, yes;

    struct bucket_text moment, pieces, backup;
    char earlier_id[MOMENT_TEXT_BYTES];
};

#define FIELD(member) FLAGS_FIELD(struct undo, member)

static const struct flags_row rows[] = {
    {"keep", NULL, NULL, "Add only the keys that the cluster lacks. Use it after a deletion.",
     flags_parse_switch, FIELD(keep)},
    {"replace", NULL, NULL,
     "Also overwrite the keys that the cluster has. Use it after wrong values were written.",
     flags_parse_switch, FIELD(replace)},
    {"key", "KEY", NULL, "Undo the last deletion of this key, or with --replace its last write.",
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
    {"list-kept", NULL, NULL, "With --keep, list the keys that are skipped because they exist.",
     flags_parse_switch, FIELD(lists_kept), .env = "undo-list-kept"},
    {"dry-run", NULL, NULL, "Count what would change, and write nothing.", flags_parse_switch,
     FIELD(dry_run)},
    {"yes", NULL, NULL, "Do not ask.", flags_parse_switch, FIELD(yes)},
    {"connect", "LIST", NODES_DEFAULT, "Client addresses of the nodes, separated by commas.",
     tool_parse_nodes, FIELD(nodes)},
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
        "It keeps the nodes' history from expiring for a day, and lists the suspect writes. It\n"
        "goes back to just before the write ID, or else the last large deletion, such as a\n"
        "FLUSHALL. It shows how many keys would change, and asks before it writes any. It\n"
        "deletes no key, and overwrites none without --replace. TMPDIR needs free space of\n"
        "four times the data.\n"
        "\n"
        "Exit status: 0 done; 1 failure, or not confirmed; 2 the history is damaged.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_max = 1,
};

/* A new hold replaces the present one, and must not shorten it. */
static int
hold(struct undo *undo)
{
    uint64_t deadline_ns = skein_deadline_in(undo->listing.timeout_ns);
    json_int_t seconds = DAY_S, now_s = (json_int_t)(skein_wall_ns() / SECOND_NS);
    struct manage_result result;
    json_t *described = manage_get("describe-history", NULL, &result, deadline_ns);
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
    history_print_reach(described);
    json_decref(described);
    return 0;
}

static int
fetch_shipped(struct undo *undo)
{
    struct tool tool = {{"skein", "backup", "fetch", "--into", undo->pieces.text}};
    if (!undo->shipped)
        return 0;
    tool_add(&tool, "--at", undo->at ? undo->moment.text : undo->until);
    tool_add(&tool, "--timeline", undo->timeline);
    undo->listing.history = undo->pieces.text;
    return tool_run(&tool);
}

static int
find_write(struct undo *undo)
{
    struct history_suspect suspect = {.db = undo->db < KV_DB_COUNT ? (int)undo->db : -1};
    struct history_listing listing = undo->listing;
    if (undo->at)
        return 0;
    listing.suspect = &suspect;
    listing.count_max = LISTED_COUNT;
    listing.only_deletions = !undo->replace;
    putchar('\n');
    int status = history_list(&listing);
    if (status != 0)
        return status;
    if (!suspect.id[0])
        return tool_error(
            1,
            "no write stands out, so nothing was changed. Give the ID of the wrong write, its "
            "--key, or a time with --at; --replace also lists writes other than deletions%s",
            undo->shipped ? ", and --until looks at an earlier day"
                          : ", and --shipped looks further back");
    undo->moment = bucket_text("before %s", suspect.id);
    memcpy(undo->earlier_id, suspect.earlier_id, sizeof undo->earlier_id);
    /* Elsewhere, the load would bring back keys that were rightly deleted since. */
    if (suspect.db >= 0 && undo->db == KV_DB_COUNT)
        undo->db = (uint32_t)suspect.db;
    return 0;
}

static int
save(struct undo *undo)
{
    struct tool tool = {
        {"skein", "snapshot", "save", undo->backup.text, "--at", undo->moment.text}};
    tool_add(&tool, "--history", undo->listing.history);
    int status = tool_run(&tool);
    if (status == 0)
        return 0;
    return tool_error(
        status, "nothing was changed%s",
        undo->shipped ? "" : "; if the history is shipped, --shipped reaches further back");
}

static struct bucket_text
pattern_of_key(const char *key)
{
    struct bucket_text pattern = {""};
    skein_assert(2 * strlen(key) < sizeof pattern.text);
    for (char *at = pattern.text; *key; *at++ = *key++)
        if (strchr("*?[]\\", *key))
            *at++ = '\\';
    return pattern;
}

static int
load(const struct undo *undo, bool is_preview)
{
    const char *key = undo->listing.key,
               *others = undo->listing.pattern ? undo->listing.pattern : "*";
    const struct bucket_text pattern = pattern_of_key(key ? key : "");
    char db[16], target_db[16];
    struct tool tool = {{"skein", "snapshot", "load", undo->backup.text}, .shares_output = true};
    snprintf(db, sizeof db, "%" PRIu32, undo->db);
    snprintf(target_db, sizeof target_db, "%" PRIu32, undo->target_db);
    /* With a pattern, the load leaves the functions alone, and refuses only keys that differ. */
    tool_add(&tool, "--match", key ? pattern.text : others);
    tool_add(&tool, "--db", undo->db < KV_DB_COUNT ? db : NULL);
    tool_add(&tool, "--to-db", undo->target_db < KV_DB_COUNT ? target_db : NULL);
    tool_add(&tool, "--prefix", undo->prefix);
    if (undo->keep || undo->replace)
        tool_add(&tool, NULL, undo->keep ? "--keep" : "--replace");
    if (is_preview)
        tool_add(&tool, undo->lists_kept ? "--list-kept" : NULL, "--dry-run");
    return tool_run(&tool);
}

static int
preview(struct undo *undo)
{
    int status = load(undo, true);
    if (undo->earlier_id[0])
        printf("An EARLIER large deletion is not undone; for that, give --at \"before %s\".\n",
               undo->earlier_id);
    return status;
}

/* Without either choice, the load refuses if the cluster has another value for any key. */
static bool
is_confirmed(struct undo *undo)
{
    if (undo->yes)
        return true;
    if (undo->keep || undo->replace)
        return strcmp(tool_ask("Type yes to put the keys back").text, "yes") == 0;
    const struct bucket_text answer =
        tool_ask("Type keep to add only the missing keys, or replace to overwrite the others too");
    undo->keep = strcmp(answer.text, "keep") == 0;
    undo->replace = strcmp(answer.text, "replace") == 0;
    return undo->keep || undo->replace || strcmp(answer.text, "yes") == 0;
}

static int
put_back(struct undo *undo)
{
    if (undo->dry_run)
        return 0;
    if (!is_confirmed(undo))
        return tool_error(1, "not confirmed, so nothing was changed; in a script, give --yes, with "
                             "--keep or --replace");
    int status = load(undo, false);
    if (status == 0)
        printf("done. The history stays held, in case more keys are missing, and then expires by "
               "itself.\n");
    else /* a load that has begun is in the history too, and could pass for the mistake */
        tool_error(0, "to try again with the same state, give --at \"%s\"", undo->moment.text);
    return status;
}

static int
undo_main(void *undo)
{
    static int (*const steps[])(struct undo * undo) = {hold, fetch_shipped, find_write,
                                                       save, preview,       put_back};
    int status = 0;
    for (size_t i = 0; status == 0 && i < BASE_COUNT_OF(steps); i++)
        status = steps[i](undo);
    return status < 0 ? 1 : status;
}

static int
run_in(void *arg, const char *work)
{
    struct undo *undo = arg;
    undo->pieces = bucket_text("%s/pieces", work);
    undo->backup = bucket_text("%s/before.snap", work);
    setenv("TMPDIR", work, 1);
    return nodes_run("undo", &undo->nodes, undo_main, undo);
}

/* "10 minutes ago" must not move on between the steps. */
static bool
read_times(struct undo *undo)
{
    struct moment moment = {.time_ms = INT64_MAX};
    if (undo->until && !history_parse_moment("undo", undo->until, &moment))
        return false;
    undo->listing.until_ms = moment.time_ms;
    if (!undo->at)
        return true;
    if (!history_parse_moment("undo", undo->at, &moment))
        return false;
    undo->moment = bucket_text("%s", undo->at);
    if (moment.kind == MOMENT_TIME)
        undo->moment =
            bucket_text("@%" PRIu64 ".%03" PRIu64, moment.time_ms / 1000, moment.time_ms % 1000);
    return true;
}

static const char *
find_mistake(const struct undo *undo, int argument_count)
{
    if (argument_count + (undo->at != NULL) + (undo->until != NULL) > 1)
        return "give only one of ID, --at and --until, and put a TIME with spaces in quotes";
    if (undo->keep && undo->replace)
        return "give either --keep or --replace";
    if (undo->listing.key && undo->listing.pattern)
        return "give either --key or --match";
    if (undo->timeline && !undo->shipped)
        return "--timeline needs --shipped";
    if (undo->lists_kept && !undo->keep)
        return "--list-kept needs --keep";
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
    tool_begin("skein undo", &undo.nodes, undo.listing.timeout_ns);
    if (nodes_use_context("undo", &undo.nodes) != 0)
        return FLAGS_EXIT_USAGE;
    if (find_mistake(&undo, count))
        return tool_error(FLAGS_EXIT_USAGE, "%s", find_mistake(&undo, count));
    if (count > 0)
        undo.at = arguments[0];
    return read_times(&undo) ? work_run(NULL, run_in, &undo) : FLAGS_EXIT_USAGE;
}
