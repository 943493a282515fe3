/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>
#include <unistd.h>

#include "app/client/tour.h"
#include "app/cluster/cluster.h"
#include "app/commands.h"
#include "app/flags.h"
#include "app/backup/history/history.h"
#include "app/json.h"
#include "app/manage/call.h"
#include "app/manage/manage.h"
#include "app/output.h"
#include "app/progress.h"
#include "app/backup/snapshot/internal.h"
#include "app/backup/snapshot/origin.h"
#include "app/backup/snapshot/pipe.h"
#include "app/backup/snapshot/rdb.h"
#include "app/backup/snapshot/snapshot.h"
#include "app/world.h"
#include "base/text/escape.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/process/limits.h"
#include "disk/explain.h"
#include "kv/settings.h"
#include "net/addr.h"
#include "node/process.h"
#include "replica/driver/offline.h"
#include "replica/membership/cluster_id.h"
#include "replica/membership/witness.h"
#include "replica/recovery/machine_name.h"
#include "replica/snapshot/backup.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/process.h"
#include "skein/shard.h"
#include "kv/machine/machine.h"
#include "kv/command/route.h"
#include "skein/socket.h"

/* A cluster that has a majority has a leader again by then. */
#define ELECTION_NS (10 * SECOND_NS)

static const struct flags_row rows[] = {
    NODES_CONNECT_ROW(struct snapshot_options,
                      "save, load: client addresses of the nodes, separated by commas."),
    {"timeout-ms", "MS", "60000", "save, load: give up after this long without progress.",
     flags_parse_number, FLAGS_FIELD(struct snapshot_options, timeout_ns), 1, 86400000, 1000000},
    {"stale", NULL, NULL,
     "save: save even if no majority is available. The backup may lack acknowledged writes.",
     flags_parse_switch, FLAGS_FIELD(struct snapshot_options, stale)},
    {"partial", NULL, NULL,
     "save --stale: leave out the partitions of which no replica answers, and name them.",
     flags_parse_switch, FLAGS_FIELD(struct snapshot_options, partial), .env = "snapshot-partial"},
    {"at", "TIME", NULL,
     "save: take the state at an earlier moment, such as \"2027-01-31 14:03:00\", \"10 minutes "
     "ago\", \"latest\", or \"before ID\" with an ID from skein history list.",
     flags_parse_text, FLAGS_FIELD(struct snapshot_options, at)},
    {"history", "PATH", NULL,
     "save --at: replay this piece of history, folder of pieces or stopped node's directory, "
     "without a cluster.",
     flags_parse_text, FLAGS_FIELD(struct snapshot_options, past.history)},
    {"program", "PATH", NULL,
     "save --at: the program that replays the history of a service other than the store, such as "
     "skein-etcd.",
     flags_parse_text, FLAGS_FIELD(struct snapshot_options, past.program)},
    {"data", "DIR", NULL,
     "restore: the new node's data directory, which must hold no node's state.", flags_parse_text,
     FLAGS_FIELD(struct snapshot_options, data_dir)},
    {"node", "N", "1", "restore: the new node's number.", flags_parse_number,
     FLAGS_FIELD(struct snapshot_options, node), 1, 65535},
    {"cluster", "NAME", "skein", "restore: the new cluster's name, as in skein serve --cluster.",
     flags_parse_text, FLAGS_FIELD(struct snapshot_options, cluster_name), 1, 64},
    {"replaces", "ID", NULL,
     "restore: take the place of the cluster with this id, or with \"original\" that of the "
     "backup's "
     "cluster. Its nodes then stop when they meet the new cluster, which inherits its destinations "
     "of backups. Otherwise the new cluster is a copy.",
     flags_parse_text, FLAGS_FIELD(struct snapshot_options, replaces), .env = "restore-replaces"},
    {"groups", "N", "1",
     "restore: the number of Raft groups for an RDB file. A backup keeps its own number of groups.",
     flags_parse_number, FLAGS_FIELD(struct snapshot_options, group_count), 1, KV_GROUPS_MAX},
    {"store", "NAME", "memory",
     "restore: with lmdb, build the store's table now, which takes less disk space than building "
     "it at the first start.",
     kv_parse_store, FLAGS_FIELD(struct snapshot_options, store)},
    {"reset-clock", NULL, NULL,
     "restore: if a wrong clock has left the backup's log time in the future, set it back to now.",
     flags_parse_switch, FLAGS_FIELD(struct snapshot_options, reset_clock)},
    {"without-keys", NULL, NULL,
     "restore: take only roles, tokens and functions from the backup of a partitioned cluster.",
     flags_parse_switch, FLAGS_FIELD(struct snapshot_options, without_keys)},
    {"replace", NULL, NULL,
     "load: accept a cluster that has keys, and overwrite the keys that the file also has.",
     flags_parse_switch, FLAGS_FIELD(struct snapshot_options, replace)},
    {"keep", NULL, NULL, "load: accept a cluster that has keys, and add only those that it lacks.",
     flags_parse_switch, FLAGS_FIELD(struct snapshot_options, keep)},
    {"match", "PATTERN", NULL, "load: take only the keys that match, as in KEYS, and no functions.",
     flags_parse_text, FLAGS_FIELD(struct snapshot_options, pattern)},
    {"db", "N", NULL, "load: take only the keys of this database, and no functions.",
     flags_parse_number, FLAGS_FIELD(struct snapshot_options, db), 0, KV_DB_COUNT - 1},
    {"prefix", "TEXT", NULL,
     "load: add this prefix to the name of each key, and take no functions.", flags_parse_text,
     FLAGS_FIELD(struct snapshot_options, prefix), .env = "load-prefix"},
    {"to-db", "N", NULL, "load: put the keys into this database, and take no functions.",
     flags_parse_number, FLAGS_FIELD(struct snapshot_options, target_db), 0, KV_DB_COUNT - 1},
    {"list-kept", NULL, NULL, "load: list the keys that are skipped because the cluster has them.",
     flags_parse_switch, FLAGS_FIELD(struct snapshot_options, lists_kept)},
    {"dry-run", NULL, NULL, "load: count what would change, and write nothing.", flags_parse_switch,
     FLAGS_FIELD(struct snapshot_options, dry_run)},
    {"skip-modules", NULL, NULL,
     "verify, restore, load: leave out the data of Redis modules in an RDB file, and list what was "
     "left out.",
     flags_parse_switch, FLAGS_FIELD(struct snapshot_options, skip_modules)},
    FLAGS_JSON_ROW(struct snapshot_options, "Print JSON."),
    NODES_API_ROWS(struct snapshot_options),
    NODES_ACCESS_ROWS(struct snapshot_options),
};

static const struct flags_command snapshot_command = {
    .name = "snapshot",
    .usage = "save|verify|restore|load FILE [OPTION...]",
    .summary = "save, verify, restore or load a backup",
    .details = "save writes the cluster's state to FILE atomically. verify reads and checks all\n"
               "of FILE. restore creates the data directory of a new cluster's first node. Start\n"
               "that node with skein serve, or with the program of your own service, then start\n"
               "the other nodes on empty directories; they join by themselves. load writes a\n"
               "backup's keys and functions to a running store of any kind, or its entries to a\n"
               "service with a routing_key. verify, restore and load also take an RDB file of\n"
               "Redis or Valkey.\n"
               "\n"
               "FILE may be - for standard output or input. The backup then passes through a\n"
               "temporary file in $TMPDIR, by default /var/tmp.\n"
               "\n"
               "Exit status: 0 done; 1 failure; 2 the file is corrupt.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_min = 2,
    .argument_max = 2,
};

/* ---- save ---- */

/* Any node with data can send a backup, because it catches up first. The leader has to wait for
 * nobody, so it is preferred, and a witness can only name it. */
enum source_rank { SOURCE_NONE, SOURCE_NAMED, SOURCE_FOLLOWER, SOURCE_BEST };

static enum source_rank
rank_source(struct bytes info, struct skein_addr *addr)
{
    char text[NET_ADDR_TEXT_BYTES], why[128];
    /* In a partitioned cluster any node collects the partitions. */
    if (strcmp(nodes_text(info, "role", text, sizeof text), "leader") == 0 ||
        nodes_number(info, "partition_epoch") > 0)
        return SOURCE_BEST;
    if (nodes_number(info, "leader") == 0)
        return SOURCE_NONE;
    if (!witness_is(strtoull(nodes_text(info, "raft_id", text, sizeof text), NULL, 16)))
        return SOURCE_FOLLOWER;
    return net_addr_parse(nodes_text(info, "leader_addr", text, sizeof text), addr, why) == 0
               ? SOURCE_NAMED
               : SOURCE_NONE;
}

/* For a stale backup, the node that has applied the most is the best. */
static uint64_t
rank_stale_source(struct bytes info)
{
    char text[256];
    if (witness_is(strtoull(nodes_text(info, "raft_id", text, sizeof text), NULL, 16)))
        return SOURCE_NONE;
    uint64_t rank = nodes_number(info, "applied") + nodes_number(info, "partition_epoch");
    uint64_t group_count = nodes_number(info, "groups");
    for (unsigned i = 1; i < group_count && i < KV_GROUPS_MAX; i++) {
        char key[24];
        snprintf(key, sizeof key, "group_%u", i);
        const char *field = strstr(nodes_text(info, key, text, sizeof text), ",applied=");
        if (field)
            rank += strtoull(field + strlen(",applied="), NULL, 10);
    }
    return rank;
}

/* **Returns** 0, -SKEIN_ENOLEADER when one answers and none will do, else why none answers. */
static int
choose_source(const struct nodes *nodes, bool stale, uint64_t until_ns, struct skein_addr *out_addr)
{
    /* The best is known only after a whole round, so the time counts only then. */
    struct tour tour = tour_begin(nodes, 0, SKEIN_NEVER);
    uint64_t best = SOURCE_NONE;
    bool reached = false;
    int rc;
    do {
        struct bytes text = {0};
        struct skein_addr addr = nodes->list[tour.at];
        uint64_t rank = SOURCE_NONE;
        if ((rc = nodes_info(&addr, &text, skein_deadline_in(2 * SECOND_NS))) == 0)
            rank = stale ? rank_stale_source(text) : rank_source(text, &addr);
        reached |= rc == 0;
        bytes_unref(&text);
        if (rank > best) {
            best = rank;
            *out_addr = addr;
        }
        if (tour_ends_round(&tour) &&
            (best != SOURCE_NONE || !reached || skein_now_ns() >= until_ns))
            break;
    } while ((stale || best != SOURCE_BEST) && tour_next(&tour));
    if (best != SOURCE_NONE)
        return 0;
    return reached ? -SKEIN_ENOLEADER : rc;
}

static int
find_source(const struct snapshot_options *options, struct skein_addr *out_addr, char why[512])
{
    bool brief = options->timeout_ns < ELECTION_NS;
    uint64_t until_ns = skein_deadline_in(brief ? options->timeout_ns : ELECTION_NS);
    int rc = choose_source(nodes_in_use(), options->stale, until_ns, out_addr);
    if (rc == -SKEIN_ENOLEADER && options->stale)
        snprintf(why, 512, "no node that was asked has any data; name others with --connect");
    else if (rc == -SKEIN_ENOLEADER)
        snprintf(why, 512,
                 "no node that was asked leads or knows a leader; name others with --connect, or "
                 "see --stale");
    else if (rc < 0)
        snprintf(why, 512, "no node answers at --connect (%s); start one, or name others",
                 skein_error_text(rc));
    return rc;
}

static int
fetch(const struct snapshot_options *options, const struct skein_addr *addr, const char *part,
      char why[512])
{
    struct snapshot_download job = {addr, options->timeout_ns, options->stale, options->partial};
    char place[400];
    snprintf(place, sizeof place, "to a temporary file in TMPDIR, %.300s", snapshot_pipe_dir());
    return backup_fill_file(part, options->is_temporary ? place : options->path, snapshot_download,
                            &job, why);
}

static void
print_info(const struct snapshot_options *options, const struct checkpoint_info *info,
           uint32_t group_count)
{
    if (!options->is_quiet)
        snapshot_print_info(options->path, options->json, info, group_count);
}

static const char remedy_of_backup[] =
    "this backup cannot be restored: use another one, or make one (skein snapshot save)";

/* @remedy: what to do about a damaged file. */
static int
failed(int rc, const char *why, const char *remedy)
{
    bool damaged = rc == -SKEIN_ECORRUPT;
    fprintf(stderr, "skein snapshot: %s%s%s\n", why[0] ? why : skein_error_text(rc),
            damaged ? "; " : "", damaged ? remedy : "");
    return damaged ? 2 : 1;
}

static int
check_file(const char *path, struct checkpoint_info *out_info, uint32_t *out_group_count,
           char why[512])
{
    struct progress_bar progress = progress_bar_begin();
    struct backup_progress report = {progress_bar_show, &progress};
    int rc = backup_verify(path, &report, out_info, out_group_count, why);
    progress_bar_clear(&progress);
    return rc < 0 ? rc : backup_check_unpartitioned(path, why);
}

static int
check_rdb(const char *path, struct kv_import *import, char why[512])
{
    struct progress_bar progress = progress_bar_begin();
    struct backup_progress report = {progress_bar_show, &progress};
    int rc = snapshot_check_rdb(path, 1, &report, NULL, import, why);
    progress_bar_clear(&progress);
    kv_import_close(import); /* the counts remain */
    return rc;
}

static int
save_past(const struct snapshot_options *options, const char *part, char why[512])
{
    struct history_save past = options->past;
    past.timeout_ns = options->timeout_ns;
    past.path = part;
    past.is_stale = options->stale;
    past.is_temporary = options->is_temporary;
    return history_save(&past, why);
}

int
snapshot_save(const struct snapshot_options *options)
{
    struct checkpoint_info info = {0};
    uint32_t group_count = 0;
    struct kv_import import = {0};
    struct skein_addr addr = {0};
    char part[4096], why[512] = "";
    /* With one name, a second save could rewrite the file that the first has just verified. */
    if (snprintf(part, sizeof part, "%s.%08x.part", options->path, (unsigned)skein_random()) >=
        (int)sizeof part)
        return failed(-ENAMETOOLONG, why, "");
    if (options->is_temporary)
        snprintf(part, sizeof part, "%s", options->path);
    else if (!output_may_replace("snapshot", options->path))
        return 1;
    bool by_api = !options->at && nodes_in_use()->path != NODES_RESP;
    int rc = by_api || options->at ? 0 : find_source(options, &addr, why);
    if (rc < 0)
        return failed(rc, why, "");
    rc = options->at ? save_past(options, part, why)
                     : fetch(options, by_api ? NULL : &addr, part, why);
    if (rc == -SKEIN_ECANCELED) {
        snprintf(why, sizeof why, "interrupted: nothing was saved");
    } else if (rc < 0 && !why[0]) {
        snprintf(why, sizeof why,
                 "the node at %s stopped sending (%s); nothing was saved: save again",
                 nodes_name(&addr).text, skein_error_text(rc));
    }
    bool is_rdb = rc == 0 && snapshot_is_rdb(part);
    if (rc == 0)
        rc = is_rdb ? check_rdb(part, &import, why) : check_file(part, &info, &group_count, why);
    if (rc == 0 && !options->is_temporary) {
        rc = skein_file_rename_durable(part, options->path);
        if (rc < 0)
            disk_explain(rc, "cannot rename to", options->path, why);
    }
    if (rc < 0) {
        skein_shield(true);
        if (!options->is_temporary)
            (void)!skein_file_unlink(part, 0);
        skein_shield(false);
        return failed(rc, why, options->at ? "nothing was saved" : "nothing was saved; save again");
    }
    if (options->stale && !options->at)
        fprintf(stderr,
                "skein snapshot: warning: no majority has confirmed this backup. It may lack "
                "acknowledged writes, including changes of users%s.\n",
                is_rdb || group_count > 1 || by_api ? ", and may hold only part of a transaction"
                                                    : "");
    if (is_rdb && !options->is_quiet)
        snapshot_print_rdb(&import, options->json);
    else if (!is_rdb)
        print_info(options, &info, group_count);
    return 0;
}

/* A save that a signal may end, without leaving a part of the file. */
struct saving {
    const struct snapshot_options *options;
    struct skein_scope work;
    int status, signal;
};

static void
save_fiber(void *arg)
{
    struct saving *saving = arg;
    saving->status = snapshot_save(saving->options);
}

static void
watch_signals(void *arg)
{
    struct saving *saving = arg;
    struct skein_signal signal;
    if (skein_signals_next(saving->options->signals, &signal, SKEIN_NEVER) < 0)
        return;
    saving->signal = signal.number;
    skein_scope_cancel(&saving->work);
}

static int
save(const struct snapshot_options *options)
{
    struct saving saving = {.options = options};
    struct skein_scope watch;
    /* A store's management API authorizes an admin only with a majority. */
    if (options->stale && options->nodes.path != NODES_RESP && manage_prefer_most_advanced()) {
        fprintf(stderr, "skein snapshot: for a store, --stale needs client addresses in --connect, "
                        "not those of the management API\n");
        return FLAGS_EXIT_USAGE;
    }
    skein_scope_init(&saving.work);
    skein_scope_init(&watch);
    int rc = skein_spawn(&watch, "signals", watch_signals, &saving, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = skein_spawn(&saving.work, "save", save_fiber, &saving, SKEIN_STACK_LARGE);
    skein_scope_join(&saving.work);
    skein_scope_cancel(&watch);
    skein_scope_join(&watch);
    if (rc < 0)
        return failed(rc, "", "");
    return saving.status && saving.signal ? 128 + saving.signal : saving.status;
}

static const struct rdb_module_skipper *
skipper_of(const struct snapshot_options *options)
{
    static const struct rdb_module_skipper lister = {snapshot_list_left_out};
    return options->skip_modules ? &lister : NULL;
}

static enum snapshot_output
output_of(const struct snapshot_options *options)
{
    if (options->is_quiet)
        return SNAPSHOT_QUIET;
    return options->json ? SNAPSHOT_JSON : SNAPSHOT_TEXT;
}

static bool
is_wrapped(const char *path)
{
    const char *command = snapshot_unwrap_command(path);
    if (command)
        fprintf(stderr,
                "skein snapshot: %s is encrypted or compressed; pipe it through \"%s\", and give - "
                "as the file\n",
                path, command);
    return command != NULL;
}

static int
verify_contents(const struct snapshot_options *options)
{
    struct checkpoint_info info;
    uint32_t group_count = 0;
    char why[512] = "";
    struct progress_bar progress = progress_bar_begin();
    struct backup_progress report = {progress_bar_show, &progress};
    struct backup_restore target = {.path = options->path, .progress = &report};
    if (snapshot_is_rdb(options->path))
        return snapshot_import_rdb(&target, 1, false, skipper_of(options), output_of(options));
    int rc = check_file(options->path, &info, &group_count, why);
    if (rc < 0)
        return failed(rc, why, remedy_of_backup);
    print_info(options, &info, group_count);
    return 0;
}

/* The file is opened several times, so the verdict is about its name only if it stayed the same. */
int
snapshot_verify(const struct snapshot_options *options)
{
    struct stat before = {0}, after = {0};
    if (is_wrapped(options->path))
        return 1;
    (void)stat(options->path, &before);
    int status = verify_contents(options);
    (void)stat(options->path, &after);
    if (status != 0 ||
        (before.st_dev == after.st_dev && before.st_ino == after.st_ino &&
         before.st_size == after.st_size && before.st_mtim.tv_sec == after.st_mtim.tv_sec &&
         before.st_mtim.tv_nsec == after.st_mtim.tv_nsec))
        return status;
    fprintf(stderr, "skein snapshot: %s was replaced or changed meanwhile; verify it again\n",
            options->path);
    return 1;
}

/* @what needs an RDB file, and the file is none. */
static int
refuse_checkpoint(const struct snapshot_options *options, const char *what)
{
    struct checkpoint_set set;
    char why[512] = "";
    int rc = checkpoint_set_open(options->path, &set, why);
    if (rc == 0)
        snprintf(
            why, sizeof why,
            "%s needs the backup of a partitioned cluster or an RDB file, and %.300s is neither; "
            "use a plain restore",
            what, options->path);
    return failed(rc, why, remedy_of_backup);
}

/* The last pass never goes back, so a copy of standard input makes room for what is restored. */
static void
report_restored(void *bar, const char *what, uint64_t done_bytes, uint64_t all_bytes)
{
    if (strcmp(what, "restored") == 0)
        snapshot_pipe_discard(done_bytes);
    progress_bar_show(bar, what, done_bytes, all_bytes);
}

/* A table without an identity, unlike a checkpoint, does not keep a node from starting empty. So
 * the directory is marked until the restore has finished or has cleaned up. */
static int
restore_table(const struct backup_restore *target, struct checkpoint_info *out_info,
              uint32_t *out_group_count, char out_why[512])
{
    char mark[4096], table[4096];
    snprintf(mark, sizeof mark, "%.4000s/" BACKUP_WORK_FOLDER, target->data_dir);
    int rc = backup_make_target(target->data_dir, out_why);
    if (rc < 0)
        return rc;
    rc = skein_file_mkdir(mark, 0700);
    if (rc == 0 || rc == -EEXIST)
        rc = skein_file_sync_directory(target->data_dir);
    if (rc < 0)
        disk_explain(rc, "cannot create", mark, out_why);
    else
        rc = backup_restore(target, out_info, out_group_count, out_why);
    snprintf(table, sizeof table, "%.4000s/%s", target->data_dir, target->table_ops->directory);
    if (rc == 0 || skein_file_stat(table, &(struct skein_stat){0}) < 0)
        (void)!skein_file_remove_tree(mark);
    return rc;
}

/* Finds the id that --replaces names. **Returns** false, after saying why, if it cannot. */
static bool
find_replaced(const struct snapshot_options *options, uint8_t out_id[CLUSTER_ID_BYTES])
{
    if (cluster_id_parse(options->replaces, out_id))
        return true;
    if (strcmp(options->replaces, "original") != 0)
        fprintf(stderr, "skein snapshot: --replaces takes \"original\", or a cluster's id of 32 "
                        "hexadecimal digits\n");
    else if (!snapshot_cluster_id(options->path, out_id))
        fprintf(stderr,
                "skein snapshot: %s is unreadable or does not name its cluster; if skein snapshot "
                "verify accepts it, give --replaces the id that "
                "skein backup list shows as the owner\n",
                options->path);
    else
        return true;
    return false;
}

int
snapshot_restore(const struct snapshot_options *options, struct bytes amendments)
{
    struct checkpoint_info info = {0};
    uint32_t group_count = 1;
    char why[512] = "";
    struct progress_bar progress = progress_bar_begin();
    struct backup_progress report = {report_restored, &progress};
    struct backup_restore target = {options->path, options->data_dir, options->cluster_name,
                                    options->node, &report,           options->reset_clock};
    uint8_t replaced[CLUSTER_ID_BYTES];
    if (options->replaces && !find_replaced(options, replaced))
        return FLAGS_EXIT_USAGE;
    target.replaces = options->replaces ? replaced : NULL;
    target.amendments = amendments;
    struct replica_machine_ops table_ops = kv_machine_disk_ops;
    table_ops.open = kv_scratch_open_machine;
    if (options->store == KV_STORE_LMDB)
        target.table_ops = &table_ops;
    if (snapshot_is_rdb(options->path)) {
        if (!options->without_keys && !snapshot_has_room(&target, &progress))
            return 1;
        return snapshot_import_rdb(&target, options->group_count, options->without_keys,
                                   skipper_of(options), output_of(options));
    }
    struct snapshot_origin origin = snapshot_origin(options->path);
    if (options->without_keys && origin.kind != SNAPSHOT_SERVICE)
        return refuse_checkpoint(options, "--without-keys");
    if (origin.kind == SNAPSHOT_STORE)
        target.set_time = kv_machine_set_snapshot_time;
    else /* only its own program can build a service's table */
        target.table_ops = NULL;
    int rc = backup_check_unpartitioned(options->path, why);
    if (rc == 0 && !options->without_keys && !snapshot_has_room(&target, &progress))
        return 1;
    struct snapshot_standing standing = {0};
    if (rc == 0 && origin.kind == SNAPSHOT_SERVICE)
        rc = snapshot_amend_for_messages(&target, &standing, why);
    if (rc == 0 && options->without_keys)
        rc = snapshot_restore_without_entries(&target, &info, why);
    else if (rc == 0)
        rc = (target.table_ops ? restore_table : backup_restore)(&target, &info, &group_count, why);
    wire_writer_deinit(&standing.amendments);
    progress_bar_clear(&progress);
    if (rc < 0)
        return failed(rc, why, remedy_of_backup);
    /* No other program will then open the directory. */
    if (origin.kind == SNAPSHOT_SERVICE)
        machine_name_write(options->data_dir, origin.machine);
    if (options->json)
        print_info(options, &info, group_count);
    else if (!options->is_quiet)
        snapshot_print_start(&origin, &target, info.snapshot.index, group_count);
    if (options->without_keys && !options->json)
        printf("the table is empty; once the cluster is partitioned, fill it with: skein backup "
               "load FILE\n");
    if (standing.holds_handlers && !options->is_quiet)
        fprintf(options->json ? stderr : stdout,
                "this is a test copy, which gives no message to an outside handler until you run: "
                "skein cluster start-handlers\n");
    return 0;
}

static int
restore(const struct snapshot_options *options)
{
    const char *mark = getenv(CLUSTER_REBUILD_VARIABLE);
    cluster_make_parent(options->data_dir);
    if (!mark)
        return snapshot_restore(options, (struct bytes){0});
    struct bytes amendments = {0};
    int lock = cluster_claim_directory(options->data_dir, mark, &amendments);
    if (lock < 0)
        return 1;
    int status = snapshot_restore(options, amendments);
    bytes_unref(&amendments);
    skein_close(lock);
    return status;
}

/* **Ownership**: mem_free. */
static char *
escape_key(struct kv_arg key)
{
    size_t bytes = 4 * key.count + 16;
    char *name = mem_alloc(bytes);
    (void)escape_name(key.data, key.count, name, bytes);
    return name;
}

void
snapshot_print_kept(uint8_t db, struct kv_arg key)
{
    char *name = escape_key(key);
    printf("kept in db %u: \"%s\"\n", db, name);
    mem_free(name);
}

static void
print_kept_json(uint8_t db, struct kv_arg key)
{
    char *name = escape_key(key);
    json_t *line = json_pack("{s:s,s:i}", "key", name, "db", db);
    json_print_value(line, 0);
    putchar('\n');
    json_decref(line);
    mem_free(name);
}

static int
load_service(const struct snapshot_load *job, struct progress_bar *progress, bool json)
{
    char why[512] = "";
    uint64_t count = 0;
    int rc = snapshot_load_entries(job, &count, why);
    progress_bar_clear(progress);
    if (rc < 0)
        return failed(rc, why, "nothing was loaded");
    if (json)
        printf("{\"dry_run\":%s,\"keys\":%" PRIu64 "}\n", job->is_dry_run ? "true" : "false",
               count);
    else
        printf("%s %" PRIu64 " entries\n", job->is_dry_run ? "dry run, would load" : "loaded",
               count);
    return 0;
}

static int
load(const struct snapshot_options *options)
{
    struct kv_import import = {0};
    struct progress_bar progress = progress_bar_begin();
    struct backup_progress report = {progress_bar_show, &progress};
    struct snapshot_load job = {.path = options->path,
                                .nodes = &options->nodes,
                                .timeout_ns = options->timeout_ns,
                                .existing = options->keep ? SNAPSHOT_KEEP : SNAPSHOT_REFUSE,
                                .progress = &report,
                                .skipper = skipper_of(options),
                                .pattern = options->pattern,
                                .has_db = options->db < KV_DB_COUNT,
                                .db = (uint8_t)options->db,
                                .prefix = options->prefix,
                                .has_target_db = options->target_db < KV_DB_COUNT,
                                .target_db = (uint8_t)options->target_db,
                                .is_dry_run = options->dry_run};
    if (options->lists_kept)
        job.on_kept = options->json ? print_kept_json : snapshot_print_kept;
    if (options->replace)
        job.existing = SNAPSHOT_REPLACE;
    struct snapshot_changes changes;
    char why[512] = "";
    const struct snapshot_origin origin = snapshot_origin(options->path);
    enum snapshot_kind kind = origin.kind;
    if (origin.missing_slot_count > 0)
        fprintf(stderr,
                "skein snapshot: warning: the backup is PARTIAL, and lacks the keys of %" PRIu32
                " slots\n",
                origin.missing_slot_count);
    if (kind == SNAPSHOT_SERVICE)
        return load_service(&job, &progress, options->json);
    if (kind == SNAPSHOT_OTHER)
        return failed(-SKEIN_EREFUSED,
                      "load writes keys to the store, and this is the backup of another state "
                      "machine; use skein snapshot restore",
                      "");
    int rc = snapshot_load(&job, &import, &changes, why);
    progress_bar_clear(&progress);
    if (rc == 0 && snapshot_looks_up(&job))
        snapshot_print_changes(&job, &import, &changes, options->json);
    else if (rc == 0)
        snapshot_print_rdb(&import, options->json);
    kv_import_close(&import);
    return rc < 0 ? failed(rc, why, "nothing was loaded") : 0;
}

static const struct {
    const char *name;
    int (*run)(const struct snapshot_options *options);
} actions[] = {[SNAPSHOT_SAVE] = {"save", save},
               [SNAPSHOT_VERIFY] = {"verify", snapshot_verify},
               [SNAPSHOT_RESTORE] = {"restore", restore},
               [SNAPSHOT_LOAD] = {"load", load}};

static int
snapshot_main(void *arg)
{
    const struct snapshot_options *options = arg;
    return actions[options->action].run(options);
}

static int
run_save(struct snapshot_options *options)
{
    static const int signals[] = {SIGTERM, SIGINT};
    static struct snapshot_pipe pipe;
    if (options->at && !history_parse_moment("snapshot", options->at, &options->past.moment))
        return FLAGS_EXIT_USAGE;
    options->is_temporary =
        strcmp(options->path, "-") == 0 || strcmp(options->path, "/dev/stdout") == 0;
    if (options->is_temporary) {
        if (!snapshot_pipe_open(&pipe))
            return 1;
        options->path = pipe.path;
    }
    int rc = skein_signals_open(&options->signals, signals, BASE_COUNT_OF(signals));
    if (rc < 0)
        return failed(rc, "", "");
    int status = nodes_run("snapshot", &options->nodes, snapshot_main, options);
    skein_signals_close(options->signals);
    if (status == 0 && options->is_temporary && !snapshot_pipe_send(&pipe))
        return EX_CANTCREAT;
    return status;
}

/* verify, restore or load. */
static int
run_reader(struct snapshot_options *options)
{
    options->path = snapshot_pipe_read(options->path);
    if (!options->path)
        return 1;
    if (is_wrapped(options->path))
        return 1;
    if (options->action == SNAPSHOT_LOAD) {
        options->nodes.use = NODES_CHANGES;
        return nodes_run("snapshot", &options->nodes, snapshot_main, options);
    }
    int status = world_run("snapshot", snapshot_main, options);
    if (options->action == SNAPSHOT_RESTORE)
        status = node_restore_owner("skein snapshot", options->data_dir, status);
    return status;
}

/* A restore that ignored --dry-run or --match would do much more than was asked. */
static bool
load_flags_fit(const struct snapshot_options *options)
{
    bool has_load_flag = options->keep || options->dry_run || options->pattern ||
                         options->db < KV_DB_COUNT || options->prefix ||
                         options->target_db < KV_DB_COUNT || options->lists_kept;
    if (has_load_flag && options->action != SNAPSHOT_LOAD)
        fprintf(stderr, "skein snapshot: --prefix, --to-db, --list-kept, --match, --db, --keep and "
                        "--dry-run are only for load\n");
    else if (options->keep && options->replace)
        fprintf(stderr, "skein snapshot: give either --keep or --replace\n");
    else if (options->lists_kept && !options->keep)
        fprintf(stderr, "skein snapshot: --list-kept needs --keep\n");
    else
        return true;
    return false;
}

struct snapshot_options
snapshot_defaults(const char *path)
{
    return (struct snapshot_options){.timeout_ns = 60 * SECOND_NS,
                                     .cluster_name = "skein",
                                     .node = 1,
                                     .group_count = 1,
                                     .store = KV_STORE_MEMORY,
                                     .db = KV_DB_COUNT,
                                     .target_db = KV_DB_COUNT,
                                     .path = path};
}

static const char *
find_mistake(const struct snapshot_options *options)
{
    if (options->action == SNAPSHOT_RESTORE && !options->data_dir)
        return "restore needs --data DIR";
    /* --program may stand in the environment of all commands, as it does in the chart. */
    if ((options->at && options->action != SNAPSHOT_SAVE) ||
        (options->past.history && !options->at))
        return "--at is only for save, and --history needs --at";
    if (options->partial && (!options->stale || options->at || options->action != SNAPSHOT_SAVE))
        return "--partial is only for save --stale, without --at";
    return NULL;
}

int
snapshot_run(struct snapshot_options *options)
{
    if (!load_flags_fit(options))
        return FLAGS_EXIT_USAGE;
    if (find_mistake(options)) {
        fprintf(stderr, "skein snapshot: %s\n", find_mistake(options));
        return FLAGS_EXIT_USAGE;
    }
    limits_raise_descriptors(); /* each partition that is replayed on disk keeps files open */
    return options->action == SNAPSHOT_SAVE ? run_save(options) : run_reader(options);
}

int
cmd_snapshot(int argc, char **argv)
{
    struct snapshot_options options = snapshot_defaults(NULL);
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&snapshot_command, argc - 1, argv + 1, &options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    options.path = arguments[1];
    for (size_t i = 0; i < BASE_COUNT_OF(actions); i++) {
        options.action = (enum snapshot_action)i;
        if (strcmp(arguments[0], actions[i].name) == 0)
            return snapshot_run(&options);
    }
    fprintf(stderr, "skein snapshot: save, verify, restore or load FILE\n");
    return FLAGS_EXIT_USAGE;
}
