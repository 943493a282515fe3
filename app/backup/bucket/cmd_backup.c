/* SPDX-License-Identifier: Apache-2.0 */
/* The command skein backup. Its actions either work on the files in the bucket, or are those of
 * skein snapshot, skein history and skein cluster. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "app/backup/bucket/bucket.h"
#include "app/cluster/cluster.h"
#include "app/commands.h"
#include "app/backup/history/history.h"
#include "app/backup/snapshot/snapshot.h"
#include "app/world.h"
#include "core/process/limits.h"

/* The timeout of one call of rclone. A shipper retries the call. */
#define SHIPPING_PATIENCE_S 20u

struct job {
    struct nodes nodes;
    struct cluster cluster; /* used only by a restore */
    struct bucket_restore restore;
    bool stale, partial;
    const char *history, *adopts_from;
    const char *pattern;
    uint32_t db; /* KV_DB_COUNT: not given */
    bool keep, replace, dry_run;
    const char *argument;
    const struct action *action;
    struct bucket bucket;
    struct bucket_text fetched; /* a file in the work folder */
};

#define FIELD(member) FLAGS_FIELD(struct job, member)

static const struct flags_row rows[] = {
    {"at", "TIME", NULL,
     "Take the state at this moment from the history, such as \"2027-01-31 14:03 UTC\", \"10 "
     "minutes "
     "ago\", \"latest\", or \"before ID\".",
     flags_parse_text, FIELD(restore.at), .env = "backup-at"},
    {"timeline", "ID", NULL,
     "Use the history with this timeline ID, if the bucket holds the histories of several "
     "clusters.",
     flags_parse_text, FIELD(restore.timeline), .env = "backup-timeline"},
    {"program", "PATH", NULL,
     "The program that replays the history, for a service other than the store. By default it is "
     "the program named in the folder of skein setup.",
     flags_parse_text, FIELD(restore.program)},
    {"into", "FOLDER", NULL, "fetch: only decrypt the pieces of the history into this new folder.",
     flags_parse_text, FIELD(restore.into), .env = "backup-into"},
    {"with-later", NULL, NULL,
     "fetch --into: also take the writes after --at, up to the first gap.", flags_parse_switch,
     FIELD(restore.takes_later), .env = "backup-with-later"},
    {"stale", NULL, NULL,
     "save FILE: save even if no majority is available. The backup may lack acknowledged writes.",
     flags_parse_switch, FIELD(stale), .env = "backup-stale"},
    {"partial", NULL, NULL,
     "save FILE --stale: leave out the partitions of which no replica answers, and name them.",
     flags_parse_switch, FIELD(partial), .env = "backup-partial"},
    {"history", "PATH", NULL,
     "save FILE --at: read this stopped node's directory, instead of asking a cluster.",
     flags_parse_text, FIELD(history), .env = "backup-history"},
    {"keep", NULL, NULL, "load: add only the keys that the cluster lacks.", flags_parse_switch,
     FIELD(keep), .env = "backup-keep"},
    {"replace", NULL, NULL, "load: also overwrite the keys that the cluster has.",
     flags_parse_switch, FIELD(replace), .env = "backup-replace"},
    {"match", "PATTERN", NULL, "load: take only the keys that match, as in KEYS.", flags_parse_text,
     FIELD(pattern), .env = "backup-match"},
    {"db", "N", NULL, "load: take only the keys of this database.", flags_parse_number, FIELD(db),
     0, KV_DB_COUNT - 1, .env = "backup-db"},
    {"dry-run", NULL, NULL, "load: count what would change, and write nothing.", flags_parse_switch,
     FIELD(dry_run), .env = "backup-dry-run"},
    {"adopt-from", "ID", NULL,
     "save and ship: take the bucket over if the cluster with this id owns it. That cluster's "
     "backups are refused from then on.",
     flags_parse_text, FIELD(adopts_from), .env = "backup-adopt-from"},
    {"lost", "LIST", NULL, "restore: the machines that are permanently lost, separated by commas.",
     flags_parse_text, FIELD(cluster.options.lost)},
    {"attempt", "N", "1",
     "restore: the attempt number. Repeating a number only finishes that earlier run, and a higher "
     "number starts a new restore.",
     flags_parse_number, FIELD(cluster.options.attempt), 1, 1000000},
    CLUSTER_RESTORE_ROWS(struct job, cluster.options.),
    {"remove-replaced", NULL, NULL, "restore: delete the machines' old data instead of keeping it.",
     flags_parse_switch, FIELD(cluster.options.removes_replaced)},
    {"force", NULL, NULL,
     "restore: continue even if the configuration files are outdated or fail their check.",
     flags_parse_switch, FIELD(cluster.options.force)},
    {"yes", NULL, NULL, "restore, remove and erase: do not ask for confirmation.",
     flags_parse_switch, FIELD(cluster.options.yes)},
    {"connect", "LIST", NODES_DEFAULT,
     "The nodes, separated by commas: client addresses, or URLs of the management API.",
     nodes_parse, FIELD(nodes)},
    {"timeout-ms", "MS", "60000", "Give up on the cluster after this long without progress.",
     flags_parse_number, FIELD(cluster.options.timeout_ns), 1, 86400000, 1000000},
    NODES_API_ROWS(struct job),
    NODES_ACCESS_ROWS(struct job),
};

static const struct flags_command backup_command = {
    .name = "backup",
    .usage = "save|ship|list|verify|rehearse|restore|load|fetch|remove|erase [OPTION...]",
    .summary = "save, ship, check and restore backups",
    .details =
        "save [FILE]          store a backup in the bucket and remove old ones, or write FILE\n"
        "ship [once]          store the history continuously, with a backup every day\n"
        "list                 list the times and the backups that the bucket can restore\n"
        "verify [FILE|NAME]   read and check all of a backup\n"
        "rehearse [NAME]      try a restore in TMPDIR, and tell the cluster how it went\n"
        "restore [FILE|NAME]  in a folder of skein setup: replace all of the cluster's data\n"
        "load FILE            write the keys of a backup or an RDB file to a running store\n"
        "fetch [NAME]         write a backup from the bucket to standard output\n"
        "remove [NAME]        delete a backup, or with --timeline another cluster's history\n"
        "erase                delete the history on all nodes, and leave the bucket alone\n"
        "\n"
        "Without FILE, NAME or --at, an action takes the bucket's newest state. These variables\n"
        "describe the bucket, and a folder of skein setup has them in snapshot.env:\n"
        "  BACKUP_TO                an absolute folder, or REMOTE:PATH for rclone\n"
        "  BACKUP_RECIPIENTS        encrypt for these public keys of age, separated by spaces\n"
        "  BACKUP_IDENTITY          the file with a private key of age, for reading\n"
        "  BACKUP_MAX_AGE_HOURS     report a problem if no backup follows in time (26)\n"
        "  BACKUP_MAX_LOSS_SECONDS  how much shipping may lose; at least 5 (60)\n"
        "  KEEP_DAYS                remove backups and history that are older than this (14),\n"
        "  KEEP_COUNT               but never this many of the newest backups (3)\n"
        "\n"
        "Exit status: 0 done; 1 failure; 2 a file is missing or damaged; 3 the backup was\n"
        "stored, but old ones were not removed; 64 a wrong argument or variable.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_min = 1,
    .argument_max = 2,
};

/* ---- the actions on the bucket, which run in a fiber ---- */

static int
save(struct job *job)
{
    return bucket_save(&job->bucket);
}

static int
ship(struct job *job)
{
    static const int statuses[] = {
        [SHIP_DONE] = 0, [SHIP_FAILED] = 1, [SHIP_NOT_REMOVED] = BUCKET_EXIT_NOT_REMOVED};
    struct bucket *bucket = &job->bucket;
    const struct backups *settings = &bucket->settings;
    const struct bucket_text piece = bucket_text("%s/piece", bucket->work);
    const struct bucket_text base = bucket_text("%s/base", bucket->work);
    const struct ship_options options = {.place = &bucket->place,
                                         .cluster = &bucket->cluster,
                                         .piece_path = piece.text,
                                         .base_path = base.text,
                                         .key = settings->key,
                                         .loss_ms = settings->loss_s * UINT64_C(1000),
                                         .base_every_ms = DAY_MS,
                                         .keep_ms = settings->keep_days * DAY_MS,
                                         .keep_count = settings->keep_count,
                                         .is_once = job->argument != NULL};
    /* By default rclone would wait for hours on a connection that has gone silent. */
    bucket_set_default("RCLONE_TIMEOUT", "30s");
    bucket_set_default("RCLONE_CONTIMEOUT", "15s");
    bucket_set_default("RCLONE_RETRIES", "1");
    bucket_set_default("RCLONE_LOW_LEVEL_RETRIES", "3");
    bucket->place.patience_ns = (SHIPPING_PATIENCE_S + 2 * settings->loss_s) * SECOND_NS;
    json_t *cluster = settings->revision[0] ? bucket_ask_cluster(bucket) : NULL;
    bucket_announce_settings(bucket, cluster);
    json_decref(cluster);
    return statuses[ship_run(&options)];
}

static int
list(struct job *job)
{
    struct place_files backups;
    if (!bucket_list_backups(&job->bucket, &backups))
        return 1;
    bool has_history = bucket_has_history(&job->bucket);
    int status = has_history ? bucket_times(&job->bucket) : 0;
    if (backups.count > 0)
        printf("%s%-28s  %s\n", has_history ? "\n" : "", "backup", "bytes");
    else if (!has_history)
        printf("%s has neither a backup nor history\n", job->bucket.settings.label);
    for (size_t i = 0; i < backups.count; i++)
        printf("%-28s  %" PRId64 "\n", backups.list[i].name, backups.list[i].bytes);
    uint8_t owner[CLUSTER_ID_BYTES];
    char text[CLUSTER_ID_TEXT_BYTES];
    /* Not on standard output, which scripts read as a table. */
    if (ship_owner_read(&job->bucket.place, owner) == 0)
        place_say(&job->bucket.place, PLACE_INFO, "the owner is the cluster %s",
                  cluster_id_format(owner, text));
    place_files_deinit(&backups);
    return status;
}

static int
fetch(struct job *job)
{
    return bucket_fetch(&job->bucket, &job->restore);
}

static int
verify(struct job *job)
{
    return bucket_verify(&job->bucket, &job->restore);
}

static int
rehearse(struct job *job)
{
    return bucket_rehearse(&job->bucket, &job->restore);
}

static int
restore(struct job *job)
{
    return bucket_restore_cluster(&job->bucket, &job->restore, &job->cluster);
}

static int
remove_stored(struct job *job)
{
    if (job->argument)
        return bucket_remove_backup(&job->bucket, job->argument, job->cluster.options.yes);
    if (job->restore.timeline[0])
        return bucket_remove_timeline(&job->bucket, job->restore.timeline,
                                      job->cluster.options.yes);
    return tool_error(FLAGS_EXIT_USAGE, "remove takes a backup's NAME, or --timeline ID");
}

/* ---- the actions on a local file ---- */

static int
run_snapshot(struct job *job, enum snapshot_action action)
{
    static struct snapshot_options options;
    options = snapshot_defaults(job->argument);
    options.action = action;
    options.nodes = job->nodes;
    options.timeout_ns = job->cluster.options.timeout_ns;
    options.stale = job->stale;
    options.partial = job->partial;
    options.at = job->restore.at;
    options.past.program = job->restore.program;
    options.past.history = job->history;
    options.keep = job->keep;
    options.replace = job->replace;
    options.dry_run = job->dry_run;
    options.pattern = job->pattern;
    options.db = job->db;
    return snapshot_run(&options);
}

static int
save_file(struct job *job)
{
    return run_snapshot(job, SNAPSHOT_SAVE);
}

static int
verify_file(struct job *job)
{
    return run_snapshot(job, SNAPSHOT_VERIFY);
}

static int
load_file(struct job *job)
{
    return run_snapshot(job, SNAPSHOT_LOAD);
}

static int
erase(struct job *job)
{
    return history_erase(&job->nodes, job->cluster.options.timeout_ns, job->cluster.options.yes);
}

static int
rebuild_main(void *cluster)
{
    return cluster_rebuild(cluster);
}

static int
restore_file(struct job *job)
{
    job->cluster.argument = job->argument;
    return nodes_run("backup", &job->cluster.options.nodes, rebuild_main, &job->cluster);
}

/* ---- the command line ---- */

enum {
    STORES = 1,
    FETCHES = 2,
    PRINTS_BACKUP = 4,
    LISTS = 8,
};

static const struct action {
    const char *name;
    int (*run)(struct job *job);
    unsigned traits;
    int (*run_on_file)(struct job *job);
} actions[] = {
    {"save", save, STORES, save_file},
    {"ship", ship, STORES},
    {"list", list, LISTS},
    {"verify", verify, FETCHES, verify_file},
    {"rehearse", rehearse, FETCHES},
    {"restore", restore, FETCHES, restore_file},
    {"fetch", fetch, FETCHES | PRINTS_BACKUP},
    {"remove", remove_stored},
    {"load", NULL, 0, load_file},
    {"erase", NULL, LISTS, erase},
};

/* Whether the action works on a local file instead of on the bucket. The argument names a backup in
 * the bucket only if it looks like a saved backup's name and no local file has that name. */
static bool
names_file(const struct job *job)
{
    const char *text = job->argument;
    uint64_t time_ms;
    if (!job->action->run)
        return true;
    return text && job->action->run_on_file &&
           (job->action->run == save || access(text, F_OK) == 0 ||
            !ship_backup_parse(text, &time_ms));
}

/* Refuses flags that the action would ignore, because the command would otherwise report success
 * without doing what was asked. */
static const char *
find_mistake(const struct job *job)
{
    const struct bucket_restore *wanted = &job->restore;
    const struct action *action = job->action;
    bool saves_file = action->run == save && job->argument;
    if (job->argument && (action->traits & LISTS))
        return "that action takes no argument";
    if (job->argument && action->run == ship && strcmp(job->argument, "once") != 0)
        return "the only argument that ship takes is \"once\"";
    if ((job->stale || job->partial) && !saves_file)
        return "only save FILE takes --stale and --partial";
    if (job->adopts_from && (saves_file || !(action->traits & STORES)))
        return "only save to the bucket and ship take --adopt-from";
    if (job->history && !saves_file)
        return "only save FILE takes --history";
    if (action->run_on_file == load_file && !job->argument)
        return "load takes a FILE, or - for standard input";
    if (action->run_on_file != load_file &&
        (job->keep || job->replace || job->pattern || job->db < KV_DB_COUNT || job->dry_run))
        return "only load takes --keep, --replace, --match, --db and --dry-run";
    if (action->run != restore &&
        (job->cluster.options.lost || job->cluster.options.removes_replaced ||
         job->cluster.options.attempt > 1))
        return "only restore takes --lost, --remove-replaced and --attempt";
    if (action->run != restore &&
        (job->cluster.options.replaces || job->cluster.options.makes_copy ||
         job->cluster.options.reverts_access))
        return "only restore takes --replaces, --copy and --revert-access";
    if (wanted->at && !saves_file && !(action->traits & FETCHES))
        return "only save FILE, verify, rehearse, restore and fetch take --at";
    if (wanted->timeline[0] && !(action->traits & FETCHES) && action->run != remove_stored)
        return "only verify, rehearse, restore, fetch and remove take --timeline";
    if (job->argument && !saves_file && wanted->at)
        return "give one NAME or --at TIME, and put a TIME with spaces in quotes";
    if (job->argument && (wanted->timeline[0] || wanted->into))
        return "--timeline and --into are for the history, so they cannot be combined with a "
               "backup's NAME";
    if (wanted->timeline[strspn(wanted->timeline, "0123456789abcdef")] ||
        strlen(wanted->timeline) >= SHIP_TIMELINE_BYTES)
        return "--timeline takes an ID as skein backup list prints it";
    if (wanted->into && !(action->traits & PRINTS_BACKUP))
        return "--into is only for fetch";
    if (wanted->takes_later && !wanted->into)
        return "--with-later needs --into";
    if (wanted->into && access(wanted->into, F_OK) == 0)
        return "that folder exists; give --into a new one";
    if (!wanted->into && (action->traits & PRINTS_BACKUP) && isatty(STDOUT_FILENO))
        return "standard output is a terminal; redirect it to a file";
    return NULL;
}

static int
use_folder(struct job *job)
{
    struct nodes *nodes = &job->cluster.options.nodes;
    const char *dir = job->nodes.access.context;
    *nodes = job->nodes;
    /* Only a restore needs a complete setup folder. Fetching must work with whatever is left. */
    if (job->action->run != restore && !folder_is_at(dir ? dir : "."))
        return 0;
    int status = nodes_use_context("backup", nodes);
    nodes->use = NODES_REBUILDS;
    if (nodes->folder && nodes->folder->kind != FOLDER_STORE && !job->restore.program)
        job->restore.program = nodes->folder->program;
    if (job->action->run != restore || nodes->folder)
        return 0;
    return status ? status
                  : tool_error(FLAGS_EXIT_USAGE,
                               "restore works in a folder of skein setup; without such a folder, "
                               "skein snapshot restore makes the first node's directory");
}

static int
action_main(void *arg)
{
    struct job *job = arg;
    int status = bucket_check_recipients(&job->bucket);
    if (status == 0)
        status = job->action->run(job);
    return status < 0 ? 1 : status;
}

static int
run_in(void *arg, const char *work)
{
    struct job *job = arg;
    job->bucket.work = work;
    job->fetched = bucket_text("%s/fetched.snap", work);
    if (!(job->action->traits & PRINTS_BACKUP))
        job->restore.to = job->fetched.text;
    if (job->action->run == restore)
        return nodes_run("backup", &job->cluster.options.nodes, action_main, job);
    umask(077);
    /* An interrupted replay leaves unencrypted files, so put them in the work folder, which is
     * removed. */
    if (job->action->traits & FETCHES)
        setenv("TMPDIR", work, 1);
    return world_run("backup", action_main, job);
}

static int
run_on_bucket(struct job *job)
{
    struct bucket *bucket = &job->bucket;
    bucket->nodes = &job->nodes;
    bucket->timeout_ns = job->cluster.options.timeout_ns;
    limits_raise_descriptors(); /* each partition that is replayed on disk keeps files open */
    int status = bucket_open(bucket, job->action->traits & STORES);
    /* An unencrypted backup to a folder is written there directly, to save space and a copy. */
    bool works_in_place =
        job->action->run == save && bucket_is_folder(bucket) && bucket->recipients.count == 0;
    bucket->adopts_from = job->adopts_from;
    bucket->is_shipping = job->action->run == ship;
    if (status == 0 && (job->action->traits & (STORES | FETCHES)))
        status = work_run(works_in_place ? bucket->root : NULL, run_in, job);
    else if (status == 0)
        status = world_run("backup", action_main, job);
    bucket_close(bucket);
    return status;
}

int
cmd_backup(int argc, char **argv)
{
    static struct job job = {.db = KV_DB_COUNT};
    char **arguments;
    int count;
    bucket_adopt_credentials();
    enum flags_outcome outcome =
        flags_parse(&backup_command, argc - 1, argv + 1, &job, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    tool_begin("skein backup");
    for (size_t i = 0; !job.action && i < BASE_COUNT_OF(actions); i++)
        if (strcmp(arguments[0], actions[i].name) == 0)
            job.action = &actions[i];
    job.restore.name = job.argument = count > 1 ? arguments[1] : NULL;
    job.restore.moment.kind = MOMENT_LATEST;
    if (!job.restore.timeline)
        job.restore.timeline = "";
    if (!job.action)
        return tool_error(FLAGS_EXIT_USAGE, "no such action: \"%.40s\"; see: skein backup --help",
                          arguments[0]);
    if (find_mistake(&job))
        return tool_error(FLAGS_EXIT_USAGE, "%s", find_mistake(&job));
    if (job.restore.at && !history_parse_moment("backup", job.restore.at, &job.restore.moment))
        return FLAGS_EXIT_USAGE;
    int status = use_folder(&job);
    if (status != 0)
        return status;
    return names_file(&job) ? job.action->run_on_file(&job) : run_on_bucket(&job);
}
