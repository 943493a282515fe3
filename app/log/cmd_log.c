/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "app/commands.h"
#include "app/flags.h"
#include "app/json.h"
#include "app/log/check.h"
#include "app/world.h"
#include "cluster/partition/replica/owner.h"
#include "disk/explain.h"
#include "obs/log_fields.h"
#include "replica/control.h"
#include "skein/error.h"
#include "skein/file.h"

struct log_options {
    bool entries, json;
    bool verify;
    const char *dir;
};

static const struct flags_row rows[] = {
    {"entries", NULL, NULL, "inspect: also list every entry.", flags_parse_switch,
     FLAGS_FIELD(struct log_options, entries)},
    FLAGS_JSON_ROW(struct log_options, "Print one JSON object instead of a table."),
};

static const struct flags_command log_command = {
    .name = "log",
    .usage = "inspect|verify DIR [--entries] [--json]",
    .summary = "inspect or verify a node's write-ahead log",
    .details = "DIR is a node's data directory, or the wal directory in it. Nothing is changed.\n"
               "Stop the node first, because a write in progress can look torn. In a data\n"
               "directory, the identity, the newest checkpoints, the LMDB tables and the replicas\n"
               "of all partitions are verified too, and the worst verdict counts.\n"
               "\n"
               "Exit status: 0 intact, or with a torn final write that was never acknowledged; 1\n"
               "unreadable; 2 corrupt, and peers can repair it; 3 corrupt beyond repair, so the\n"
               "node will quarantine it and rejoin, or refuse to start.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_min = 2,
    .argument_max = 2,
};

static const char *const verdicts[] = {
    [WAL_INSPECT_INTACT] = "whole",
    [WAL_INSPECT_TORN] = "torn at the end, which was never acknowledged",
    [WAL_INSPECT_REPAIRABLE] = "damaged; its peers can repair it",
    [WAL_INSPECT_DAMAGED] = "damaged; cannot be repaired in place",
};
static const char *const remedies[] = {
    [WAL_INSPECT_INTACT] = NULL,
    [WAL_INSPECT_TORN] = NULL,
    [WAL_INSPECT_REPAIRABLE] = "start the node while its peers run; a node without peers needs a "
                               "backup (skein snapshot restore)",
    [WAL_INSPECT_DAMAGED] =
        "start the node while its peers run: it sets the log aside and rejoins, or reports why it "
        "cannot; a node without peers needs a backup (skein snapshot restore)",
};
static const char *const verdict_names[] = {"whole", "torn", "repairable", "damaged"};
static const int verdict_exits[] = {0, 0, 2, 3};
static const char *const entry_names[] = {"command", "config", "config-v2", "witnessed"};
_Static_assert(BASE_COUNT_OF(entry_names) == RAFT_ENTRY_TYPE_END, "whatever a log may hold");

static uint64_t
entry_bytes(const struct wal_group_recovery *group)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < group->entry_count; i++)
        bytes += group->entries[i].data.count;
    return bytes;
}

static void
print_metadata(void *arg, uint32_t ordinal, const struct control_metadata *metadata)
{
    struct log_text fields = {0};
    const uint64_t *index = arg;
    log_put_fields(&fields, "origin=\"%s\" correlation_id=\"%s\"", metadata->origin,
                   metadata->correlation_id);
    printf("  %10" PRIu64 "  command %u: %s priority=%s\n", *index, ordinal, fields.text,
           skein_proposal_priority_name(metadata->priority));
}

static void
print_group(const struct wal_group_recovery *group, const struct log_options *options)
{
    const struct raft_hard_state *state = &group->hard_state;
    printf("group %u: term %" PRIu64 ", vote %" PRIx64 ", commit %" PRIu64
           "; begins after index %" PRIu64 " of term %" PRIu64 "; ",
           group->group, state->term, state->vote, state->commit, group->start_index,
           group->start_term);
    if (group->entry_count > 0)
        printf("entries %" PRIu64 " to %" PRIu64 ", %" PRIu64 " bytes\n", group->entries[0].index,
               group->entries[group->entry_count - 1].index, entry_bytes(group));
    else
        printf("no entries\n");
    for (size_t i = 0; i < group->entry_count; i++) {
        struct raft_entry *entry = &group->entries[i];
        if (options->entries)
            printf("  %10" PRIu64 "  term %-6" PRIu64 " %-9s %8zu bytes\n", entry->index,
                   entry->term, entry_names[entry->type], entry->data.count);
        control_each_metadata(entry, print_metadata, &entry->index);
    }
}

static void
print_table(const struct wal_inspect *log, const struct log_options *options)
{
    printf("log of node %u, raft id %" PRIx64 "\n", (unsigned)(log->identity.node >> 48),
           log->identity.node);
    printf("%-12s %7s %10s %8s %10s %6s %12s %8s\n", "segment", "version", "bytes", "blocks",
           "unreadable", "group", "last index", "term");
    for (size_t i = 0; i < log->segment_count; i++) {
        const struct wal_inspect_segment *segment = &log->segments[i];
        char version[16] = "damaged";
        if (segment->version)
            snprintf(version, sizeof version, "%u", segment->version);
        printf("%08u.wal %7s %10" PRIu64 " %8" PRIu64 " %10" PRIu64 " %6u %12" PRIu64 " %8" PRIu64
               "\n",
               segment->number, version, segment->file_bytes, segment->good_blocks,
               segment->bad_blocks, segment->group, segment->last_index, segment->last_term);
    }
    for (size_t i = 0; i < log->log.group_count; i++)
        print_group(&log->log.groups[i], options);
}

static void
print_verdict(const struct wal_inspect *log)
{
    printf("%s", verdicts[log->verdict]);
    if (log->log.torn_bytes > 0 && log->verdict == WAL_INSPECT_TORN)
        printf(" (%" PRIu64 " bytes)", log->log.torn_bytes);
    if (log->why[0])
        printf(": %s", log->why);
    printf("\n");
    if (log->verdict == WAL_INSPECT_REPAIRABLE)
        printf("it had promised to group %u: term %" PRIu64 ", vote %" PRIx64
               ", entries up to %" PRIu64 " of term %" PRIu64 "\n",
               log->summary.group, log->summary.state.hard_state.term,
               log->summary.state.hard_state.vote, log->summary.last_index, log->summary.last_term);
    if (remedies[log->verdict])
        printf("%s\n", remedies[log->verdict]);
}

static void
print_json_metadata(void *arg, uint32_t ordinal, const struct control_metadata *metadata)
{
    bool *any = arg;
    printf("%s{\"command\":%u,\"origin\":", *any ? "," : ",\"metadata\":[", ordinal);
    json_print(metadata->origin, strlen(metadata->origin));
    printf(",\"correlation_id\":");
    json_print(metadata->correlation_id, strlen(metadata->correlation_id));
    printf(",\"priority\":\"%s\"}", skein_proposal_priority_name(metadata->priority));
    *any = true;
}

static void
print_json_group(const struct wal_group_recovery *group, const struct log_options *options)
{
    const struct raft_hard_state *state = &group->hard_state;
    printf("{\"group\":%u,\"term\":%" PRIu64 ",\"vote\":\"%" PRIx64 "\",\"commit\":%" PRIu64
           ",\"start_index\":%" PRIu64 ",\"entries\":%zu,\"entry_bytes\":%" PRIu64,
           group->group, state->term, state->vote, state->commit, group->start_index,
           group->entry_count, entry_bytes(group));
    for (size_t i = 0; options->entries && i < group->entry_count; i++) {
        bool any = false;
        printf("%s{\"index\":%" PRIu64 ",\"term\":%" PRIu64 ",\"type\":\"%s\",\"bytes\":%zu",
               i ? "," : ",\"list\":[", group->entries[i].index, group->entries[i].term,
               entry_names[group->entries[i].type], group->entries[i].data.count);
        control_each_metadata(&group->entries[i], print_json_metadata, &any);
        printf("%s}%s", any ? "]" : "", i + 1 == group->entry_count ? "]" : "");
    }
    printf("}");
}

static void
print_json_verdict(const struct wal_inspect *log)
{
    printf("\"verdict\":\"%s\",\"why\":", verdict_names[log->verdict]);
    json_print(log->why, strlen(log->why));
}

static void
print_json_log(const struct wal_inspect *log, const struct log_options *options)
{
    printf("\"node\":%u,\"raft_id\":\"%" PRIx64 "\",\"torn_bytes\":%" PRIu64 ",\"segments\":[",
           (unsigned)(log->identity.node >> 48), log->identity.node, log->log.torn_bytes);
    for (size_t i = 0; i < log->segment_count; i++) {
        const struct wal_inspect_segment *segment = &log->segments[i];
        printf("%s{\"number\":%u,\"version\":%u,\"generation\":%" PRIu64 ",\"bytes\":%" PRIu64
               ",\"blocks\":%" PRIu64 ",\"unreadable\":%" PRIu64 ",\"group\":%u"
               ",\"last_index\":%" PRIu64 ",\"last_term\":%" PRIu64 "}",
               i ? "," : "", segment->number, segment->version, segment->generation,
               segment->file_bytes, segment->good_blocks, segment->bad_blocks, segment->group,
               segment->last_index, segment->last_term);
    }
    printf("],\"groups\":[");
    for (size_t i = 0; i < log->log.group_count; i++) {
        printf("%s", i ? "," : "");
        print_json_group(&log->log.groups[i], options);
    }
    printf("]");
}

/* Prints one log of a data directory that has several, under the heading @name. */
static void
print_part(const char *name, const struct wal_inspect *log, const struct log_options *options)
{
    if (!options->verify && log->segment_count > 0) {
        printf("\n%s: ", name);
        print_table(log, options);
    }
    printf("%s: %s%s%s\n", name, verdicts[log->verdict], log->why[0] ? ": " : "", log->why);
}

/* Checks and prints the partitions' replicas one at a time, because each log is read into memory.
 * @total gets the worst verdict. A replica that cannot be read does not stop the check of the
 * others. **Returns** whether all could be read. */
static bool
check_partitions(const struct skein_names *names, struct wal_inspect *total,
                 const struct log_options *options)
{
    struct wal_inspect_cache cache = {0};
    bool all_read = true;
    for (size_t i = 0, shown = 0; i < names->count; i++) {
        struct wal_inspect log;
        char name[96], dir[4100], why[512] = "";
        snprintf(name, sizeof name, PARTITION_FOLDER "/%.64s", names->names[i]);
        snprintf(dir, sizeof dir, "%.4000s/%s", options->dir, name);
        if (log_check_replica(&cache, dir, &log, why) < 0) {
            fprintf(stderr, "skein log: %s\n", why);
            all_read = false;
        } else if (options->json) {
            printf("%s{\"partition\":%lu,\"directory\":\"%s\",", shown++ ? "," : "",
                   strtoul(names->names[i], NULL, 10), name);
            print_json_verdict(&log);
            printf(",");
            print_json_log(&log, options);
            printf("}");
        } else {
            print_part(name, &log, options);
        }
        if (log.verdict > total->verdict) {
            total->verdict = log.verdict;
            total->log.torn_bytes = log.log.torn_bytes;
            total->summary = log.summary;
            memcpy(total->why, log.why, sizeof total->why);
        }
        wal_inspect_deinit(&log);
    }
    wal_inspect_cache_deinit(&cache);
    return all_read;
}

/* Checks everything except the partitions' replicas, which it only lists. The caller must release
 * @out_log even after a failure. */
static int
check_root(const char *dir, struct wal_inspect *out_log, struct skein_names *out_replicas,
           char out_why[512])
{
    struct partition_owner owner;
    bool is_partitioned = log_check_exists(dir, PARTITION_FOLDER);
    if (!is_partitioned && !log_check_exists(dir, "wal") && !log_check_exists(dir, "identity")) {
        int rc = wal_inspect(dir, out_log, out_why);
        if (rc < 0)
            *out_log = (struct wal_inspect){0};
        return rc;
    }
    struct wal_inspect_cache cache = {0};
    int rc = log_check_replica(&cache, dir, out_log, out_why);
    wal_inspect_cache_deinit(&cache);
    if (rc < 0 || !is_partitioned)
        return rc;
    (void)!partition_owner_read(dir, &owner, out_why); /* log_check_map reports errors */
    if (!out_log->identity.node)
        out_log->identity.node = bootstrap_raft_id(owner.node, 0);
    if ((rc = partition_list_replicas(dir, out_replicas)) < 0)
        return disk_explain(rc, "cannot list the partitions in", dir, out_why);
    return log_check_map(dir, out_log, out_why);
}

static int
report(struct wal_inspect *log, const struct skein_names *replicas,
       const struct log_options *options)
{
    if (options->json) {
        printf("{");
        print_json_log(log, options);
        printf(",\"partitions\":[");
    } else if (replicas->count > 0 && (log->segment_count > 0 || log->why[0])) {
        print_part(log->segment_count > 0 ? "root" : PARTITION_FOLDER, log, options);
    } else if (!options->verify && log->segment_count > 0) {
        print_table(log, options);
    }
    bool all_read = check_partitions(replicas, log, options);
    log_check_voter_dirs(options->dir, replicas, log);
    if (!all_read && log->verdict < WAL_INSPECT_REPAIRABLE) {
        printf("%s", options->json ? "]}\n" : "");
        return 1;
    }
    if (options->json) {
        printf("],");
        print_json_verdict(log);
        printf("}\n");
    } else {
        print_verdict(log);
    }
    return verdict_exits[log->verdict];
}

static int
log_main(void *arg)
{
    const struct log_options *options = arg;
    struct wal_inspect log;
    struct skein_names replicas = {0};
    char why[512] = "";
    int status = 1;
    if (check_root(options->dir, &log, &replicas, why) < 0)
        fprintf(stderr, "skein log: %s\n", why);
    else
        status = report(&log, &replicas, options);
    skein_names_deinit(&replicas);
    wal_inspect_deinit(&log);
    return status;
}

int
cmd_log(int argc, char **argv)
{
    struct log_options options = {0};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&log_command, argc - 1, argv + 1, &options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    options.verify = strcmp(arguments[0], "verify") == 0;
    options.dir = arguments[1];
    if (!options.verify && strcmp(arguments[0], "inspect") != 0) {
        fprintf(stderr, "skein log: the action must be inspect or verify, not \"%.40s\"\n",
                arguments[0]);
        return FLAGS_EXIT_USAGE;
    }
    return world_run("log", log_main, &options);
}
