/* SPDX-License-Identifier: Apache-2.0 */
/* `skein chaos`: faults for a local cluster under load, and a check of what its clients saw. */
#include "app/kit/chaos.h"

#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "app/commands.h"

#define ALL_FAULTS ((1u << SKEIN_FAULT_COUNT) - 1)
#define ROOT_FAULTS (1u << SKEIN_FAULT_PARTITION | 1u << SKEIN_FAULT_DISK_FULL)
/* Under these the cluster need not accept writes: no node is up, or it protects one that is short.
 */
#define OUTAGE_FAULTS \
    (1u << SKEIN_FAULT_KILL_ALL | 1u << SKEIN_FAULT_DISK_FULL | 1u << SKEIN_FAULT_MEMORY)

static int
parse_faults(const struct flags_row *row, const char *text, void *field,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    uint32_t *faults = field;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "a list of kill, kill-all, pause, partition, disk-full, cpu and memory");
    for (size_t count; *(text += strspn(text, ", \r\n")); text += count) {
        enum skein_fault fault = 0;
        count = strcspn(text, ", \r\n");
        while (strlen(skein_fault_name(fault)) != count ||
               strncasecmp(skein_fault_name(fault), text, count) != 0)
            if (++fault == SKEIN_FAULT_COUNT)
                return -SKEIN_EINVALID;
        *faults |= 1u << fault;
    }
    return *faults ? 0 : -SKEIN_EINVALID;
}

#define ROW(...) KIT_ROW("chaos", struct chaos_options, __VA_ARGS__)

static const struct flags_row rows[] = {
    ROW("seed", "N", flags_parse_number, seed,
        "The seed that chooses the faults, their targets and their times.", .fallback = "1",
        .max = UINT64_MAX),
    ROW("rounds", "N", flags_parse_number, round_count, "The number of faults, one at a time.",
        .fallback = "14", .max = 10000),
    ROW("nodes", "N", flags_parse_number, node_count, "The size of the cluster.", .fallback = "3",
        .min = 3, .max = CHAOS_NODE_COUNT_MAX),
    ROW("faults", "LIST", parse_faults, faults,
        "Inject only these kinds of faults: kill, kill-all, pause, partition, disk-full, cpu and "
        "memory. By default all are used, except that partition and disk-full are skipped without "
        "root.",
        .min = 0),
    ROW("link", "RULE", kit_parse_list, links,
        "Degrade the network between client, node-1, node-2 and so on, as in skein netem. Needs "
        "root. May be repeated.",
        .repeats = true),
    ROW("damage", "N", flags_parse_number, damage_count,
        "After the faults, corrupt one in 100 blocks of a log and wait for its repair. Repeat this "
        "N times.",
        .max = 10000),
    ROW("wipe", NULL, flags_parse_switch, wipe,
        "Afterwards, empty a follower's disk and wait until it has caught up.", .min = 0),
    ROW("serve-within-ms", "MS", flags_parse_number, serve_within_ns,
        "Fail if the cluster takes longer than this to accept writes again.", .fallback = "20s",
        .min = 1, .max = 60000, .scale = MS_NS),
    ROW("transport", "NAME", flags_parse_text, transport,
        "Give the nodes keys, and connect them by quic or tls instead of plain TCP.", .min = 0),
    ROW("program", "FILE", flags_parse_text, program,
        "Run this skein program as the nodes, instead of this one.", .min = 0),
    ROW("report", "FILE", kit_parse_list, reports,
        "Write a report with the nodes' logs: JSON for .json, JUnit for .xml, a page for .html, "
        "else text. May be repeated.",
        .repeats = true),
    ROW("history", "FILE", flags_parse_text, history_path,
        "Write the clients' history, for skein check-history.", .min = 0),
    ROW("keep", NULL, flags_parse_switch, keep,
        "Keep the folder with the logs and data even if everything passes.", .min = 0),
};

static const struct flags_command command = {
    .name = "chaos",
    .usage = "[OPTION...] [-- SERVE-OPTION...]",
    .summary = "inject faults into a local cluster and check its history",
    .details =
        "It starts real nodes in a temporary folder and keeps clients busy during the faults.\n"
        "The history must be linearizable, and counters must count exactly.\n"
        "\n"
        "Exit status: 0 passed; 1 failed; 2 the cluster did not serve in time; 64 usage\n"
        "error; 73 a file cannot be written.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_max = KIT_LIST_COUNT_MAX,
};

static void
show_progress(const char *what)
{
    if (isatty(STDERR_FILENO))
        fprintf(stderr, "\r%s\033[K", what);
}

/* Two faults in three hit the leader. */
static int
before_fault(void *arg, struct skein_fault_round *round)
{
    struct chaos *chaos = arg;
    uint32_t count = chaos->options.node_count;
    int leader = chaos_await_leader(chaos, round->message);
    if (leader < 0)
        return leader;
    uint32_t offset = round->random % 3 ? 0 : 1 + (uint32_t)(round->random / 3 % (count - 1));
    round->victim = chaos_node_name(((uint32_t)leader - 1 + offset) % count + 1);
    if (round->fault != SKEIN_FAULT_KILL_ALL)
        snprintf(round->message, sizeof(round->message), offset ? "a follower; " : "the leader; ");
    char line[96];
    snprintf(line, sizeof(line), "round %u of %u: %s", round->number, chaos->options.round_count,
             skein_fault_name(round->fault));
    show_progress(line);
    return 0;
}

static int
await_write(struct chaos *chaos, struct skein_fault_round *round, const char *when)
{
    const struct chaos_history *history = &chaos->history;
    size_t at = strlen(round->message);
    chaos_history_mark(chaos);
    int rc = chaos_history_await_write(chaos, round->message);
    if (rc == 0 && when)
        snprintf(round->message + at, sizeof(round->message) - at, "served %" PRIu64 " ms after %s",
                 (history->written_ns - history->mark_ns) / MS_NS, when);
    return rc;
}

static int
during_fault(void *chaos, struct skein_fault_round *round)
{
    return OUTAGE_FAULTS >> round->fault & 1 ? 0 : await_write(chaos, round, "the fault");
}

static int
after_fault(void *arg, struct skein_fault_round *round)
{
    struct chaos *chaos = arg;
    int rc = await_write(chaos, round, OUTAGE_FAULTS >> round->fault & 1 ? "healing" : NULL);
    chaos->history.round++;
    return rc;
}

static int
run_check(struct chaos *chaos, const char *name, int (*check)(struct chaos *chaos, char *message))
{
    char message[CHAOS_MESSAGE_BYTES] = "";
    uint64_t begun_ns = skein_now_ns();
    show_progress(name);
    int rc = check(chaos, message);
    skein_report_add(chaos->report, &(struct skein_report_case){
                                        name, rc < 0 ? SKEIN_REPORT_FAILED : SKEIN_REPORT_PASSED,
                                        skein_now_ns() - begun_ns, message});
    return rc;
}

static int
damage_was_repaired(struct chaos *chaos, char *message)
{
    return CHAOS_FAIL(chaos->repair_count ? 0 : -SKEIN_ENOTFOUND, message,
                      "%u of %u damaged logs needed a repair", chaos->repair_count,
                      chaos->options.damage_count);
}

static int
stop_cluster(struct chaos *chaos, char *message)
{
    return chaos_rig_result(chaos, skein_rig_stop(chaos->rig, NULL), message);
}

static int
inject_faults(struct chaos *chaos)
{
    const struct chaos_options *o = &chaos->options;
    struct skein_fault_options schedule = {o->seed,
                                           o->round_count,
                                           o->faults,
                                           .before = before_fault,
                                           .during = during_fault,
                                           .after = after_fault,
                                           .arg = chaos};
    int rc = skein_fault_run(chaos->rig, &schedule, chaos->report);
    for (uint32_t i = 0; rc == 0 && i < o->damage_count; i++, chaos->history.round++) {
        char name[32];
        snprintf(name, sizeof(name), "damage %u", i + 1);
        rc = run_check(chaos, name, chaos_damage_log);
    }
    if (rc == 0 && o->damage_count >= 4)
        rc = run_check(chaos, "repairs", damage_was_repaired);
    if (rc == 0 && o->wipe)
        rc = run_check(chaos, "wipe", chaos_wipe_follower);
    return rc < 0 ? rc : skein_sleep(skein_deadline_in(500 * MS_NS));
}

static int
run(void *arg)
{
    struct chaos *chaos = arg;
    skein_scope_init(&chaos->clients);
    int rc = run_check(chaos, "start", chaos_start_cluster);
    rc = rc < 0 ? rc : inject_faults(chaos);
    chaos->stopping = true;
    if (rc < 0)
        skein_scope_cancel(&chaos->clients);
    skein_scope_join(&chaos->clients);
    rc = rc < 0 ? rc : run_check(chaos, "history", chaos_history_check);
    rc = rc < 0 ? rc : run_check(chaos, "counters", chaos_counters_check);
    rc = rc < 0 ? rc : run_check(chaos, "stop", stop_cluster);
    show_progress("");
    if (skein_cancelled())
        return kit_fail("chaos", 130, "interrupted");
    return rc == 0 ? 0 : rc == -SKEIN_ETIMEDOUT ? 2 : 1;
}

static int
finish(struct chaos *chaos, int status)
{
    const struct chaos_options *o = &chaos->options;
    skein_report_write(chaos->report, SKEIN_REPORT_TEXT, stdout);
    skein_rig_attach_logs(chaos->rig, chaos->report);
    if (o->keep || status != 0) {
        skein_rig_keep(chaos->rig);
        printf("the nodes' logs are in %s\n", skein_rig_folder(chaos->rig));
    }
    for (size_t i = 0; i < o->reports.count; i++) {
        int rc = skein_report_save(chaos->report, o->reports.items[i]);
        if (rc < 0)
            status = kit_fail("chaos", status ? status : FLAGS_EXIT_OUTPUT, "%s: %s",
                              o->reports.items[i], skein_error_text(rc));
    }
    return status;
}

/* Returns 0 or an exit status. */
static int
prepare(struct chaos *chaos)
{
    struct chaos_options *o = &chaos->options;
    char why[SKEIN_WHY_BYTES_MAX];
    bool chosen = o->faults != 0, needed = o->links.count || o->faults >> SKEIN_FAULT_PARTITION & 1;
    o->faults = chosen ? o->faults : ALL_FAULTS;
    if ((needed || !chosen) && chaos_open_network(chaos, why) < 0) {
        if (needed || chaos->netem)
            return kit_fail("chaos", 1, "%s", why);
        o->faults &= ~ROOT_FAULTS;
        skein_report_add(chaos->report, &(struct skein_report_case){
                                            "partition and disk-full", SKEIN_REPORT_SKIPPED, 0,
                                            "they need root and /dev/net/tun"});
    }
    int status = kit_apply_links("chaos", chaos->netem, &o->links);
    struct skein_rig_options rig = {chaos->netem, CHAOS_PATIENCE_NS};
    if (status == 0 && skein_rig_open(&chaos->rig, &rig, why) < 0)
        return kit_fail("chaos", 1, "%s", why);
    return status;
}

int
cmd_chaos(int argc, char **argv)
{
    struct chaos chaos = {0};
    struct chaos_options *o = &chaos.options;
    char name[64], self[PATH_MAX] = "";
    enum flags_outcome outcome =
        flags_parse(&command, argc - 1, argv + 1, o, &o->serve_arguments, &o->serve_argument_count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    for (size_t i = 0; i <= o->reports.count; i++)
        if (!kit_can_write("chaos", i < o->reports.count ? o->reports.items[i] : o->history_path))
            return FLAGS_EXIT_OUTPUT;
    if (!o->program && readlink("/proc/self/exe", self, sizeof(self) - 1) < 0)
        return kit_fail("chaos", 1, "cannot find this program; give --program");
    o->program = o->program ? o->program : self;
    snprintf(name, sizeof(name), "skein chaos --seed %" PRIu64, o->seed);
    chaos.report = skein_report_open(name);
    prng_init(&chaos.prng, ~o->seed);
    int status = prepare(&chaos);
    if (status == 0 && (status = kit_run("chaos", run, &chaos)) != 130)
        status = finish(&chaos, status);
    skein_rig_close(chaos.rig);
    skein_netem_close(chaos.netem);
    skein_linear_close(chaos.history.linear);
    skein_report_close(chaos.report);
    return status;
}
