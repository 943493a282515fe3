/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Machines that run `skein serve` with the flags that a dialogue gives them. Beside the dialogue's
 * own expectations, these hold in every run:
 *
 * - No node logs a warning or an error that the dialogue has not allowed.
 * - No node ends unless the dialogue stops it or waits for its end.
 * - A node that stops has freed its memory, closed its files, removed its metrics, and left no
 *   temporary file.
 * - Every warning, and every end by an error, gives its reason.
 * - When the dialogue has closed its connections, each node becomes idle (oracle_idle.c). It then
 *   rests: it hardly runs, sends, writes or logs.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "kv/daemon/daemon.h"
#include "node/telemetry.h"
#include "sim/dialogue/equipment.h"
#include "sim/lmdb_files.h"
#include "sim/oracle/oracle.h"
#include "sim/world/disk.h"
#include "sim/world/net.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/metrics.h"

#define MACHINE_COUNT DIALOGUE_MACHINE_COUNT
#define ALLOWED_COUNT_MAX 32
#define PATH_BYTES 256
#define STOP_NS (15 * SIM_SECOND)
#define RESTART_NS (3 * SIM_SECOND)
#define REST_NS (2 * SIM_SECOND)
#define POLL_NS (5 * SIM_MS)
#define SPARE "-00000000000000000000.skc"
#define SPARE_BYTES ((int)sizeof SPARE - 1)

/* Its texts are in the C library's heap. */
struct machine {
    struct sim_host *host;
    char *argv[2 * DIALOGUE_WORD_COUNT_MAX];
    int argc;
    bool has_faltered;         /* so it may not have been able to tidy up */
    bool has_starved;          /* an allocation has failed */
    bool runs_tool;            /* of offline.c, and not a node */
    struct kv_daemon *service; /* while it can be interrupted */
    bool is_serving;           /* its store is open */
    bool has_ended;            /* and the dialogue has not asked why */
    int result;
    char why[512];
    struct wire_writer log; /* since the dialogue last read it */
};

struct stage {
    struct sim_world world;
    struct dialogue *dialogue;
    struct machine machines[MACHINE_COUNT];
    struct sim_host *driver;
    bool shows_log;
    char *flags[DIALOGUE_WORD_COUNT_MAX]; /* of every node; NULL ends them */
    char *allowed[ALLOWED_COUNT_MAX];     /* patterns of warnings; NULL ends them */
    struct sim_event event;
    void (*act)(struct machine *machine);
    struct machine *acted_on;
};

static void
free_texts(char **texts)
{
    for (; *texts; texts++) {
        mem_free(*texts);
        *texts = NULL;
    }
}

/* ---- a node's process ---- */

static int
put_metrics(void *text, const char *piece, size_t bytes)
{
    wire_put_raw(text, piece, bytes);
    return 0;
}

/* A series of a node that has stopped would point into freed memory. */
static void
check_metrics_removed(const struct machine *machine)
{
    static const char *const prefixes[] = {"skein_kv_",   "skein_replica_", "skein_wal_",
                                           "skein_link_", "skein_admin_",   "skein_cluster_"};
    const struct stage *stage = machine->host->world->owner;
    struct skein_snapshot *snapshot = skein_snapshot_open();
    struct wire_writer text = {0};
    int rc = skein_metrics_gather(snapshot, SKEIN_NEVER);
    if (rc == 0)
        rc = skein_snapshot_write(snapshot, SKEIN_FORMAT_PROMETHEUS, 0, put_metrics, &text);
    skein_assert(rc == 0);
    wire_put_u8(&text, 0);
    for (size_t i = 0; i < BASE_COUNT_OF(prefixes); i++) {
        const char *found = strstr((const char *)text.data, prefixes[i]);
        if (found)
            dialogue_fail(stage->dialogue, "node %u has stopped, but keeps the metric %.*s",
                          machine->host->number, (int)strcspn(found, " "), found);
    }
    wire_writer_deinit(&text);
    skein_snapshot_close(snapshot);
}

static int
run_node(struct machine *machine, struct kv_daemon *service)
{
    struct node *node = &service->node;
    struct node_telemetry telemetry;
    int rc = node_telemetry_open(&telemetry, dialogue_open_exporter, NULL, machine->why);
    skein_assert(rc == 0);
    node_init(node);
    machine->service = service;
    rc = node_find_place(node, NULL, machine->why);
    if (rc == 0 && !node->is_interrupted && (rc = dialogue_start_node(node, machine->why)) == 0) {
        machine->is_serving = service->store != NULL;
        rc = node_wait(node, machine->why);
    }
    machine->is_serving = false;
    machine->service = NULL;
    int stopped = node_stop(node, NULL, NULL);
    skein_assert(stopped == 0);
    check_metrics_removed(machine);
    node_telemetry_close(&telemetry, SKEIN_NEVER);
    return rc;
}

static int
machine_main(void *arg)
{
    struct machine *machine = arg;
    if (machine->runs_tool)
        return dialogue_offline(machine->argc, machine->argv, machine->why);
    struct kv_daemon *service = mem_alloc(sizeof *service);
    struct skein_option *rows = mem_alloc(KV_ROW_COUNT_MAX * sizeof *rows);
    const struct skein_config_schema schema = kv_settings_schema(rows);
    kv_daemon_init(service, dialogue_find_resources);
    struct skein_config *config = service->settings.node.config = skein_config_open(&schema);
    int rc = skein_config_load(config, machine->argc, machine->argv, &service->settings, NULL);
    if (rc < 0)
        snprintf(machine->why, sizeof machine->why, "%s", skein_config_problem(config, 0));
    else
        rc = run_node(machine, service);
    skein_config_close(config);
    mem_free(rows);
    mem_free(service);
    return rc;
}

static bool
is_allowed(const struct stage *stage, const char *line)
{
    bool allowed = !strstr(line, "Z warn ") && !strstr(line, "Z error ");
    for (size_t i = 0; stage->allowed[i] && !allowed; i++)
        allowed = dialogue_match(NULL, stage->allowed[i], line, true);
    return allowed;
}

static void
on_log(void *owner, const char *line, uint64_t bytes)
{
    const struct sim_host *host = owner;
    struct stage *stage = host->world->owner;
    char text[DIALOGUE_WHY_BYTES];
    struct mem_arena *arena = mem_arena_set_current(NULL);
    wire_put_raw(&stage->machines[host->number - 1].log, line, bytes);
    mem_arena_set_current(arena);
    snprintf(text, sizeof text, "%.*s", (int)bytes - 1, line);
    if (stage->shows_log)
        printf("node %u: %s\n", host->number, text);
    if (!is_allowed(stage, text) || oracle_is_garbled(text))
        dialogue_fail(stage->dialogue, "node %u logs %s", host->number, text);
}

static void
on_machine_exit(struct sim_host *host, int result)
{
    struct stage *stage = host->world->owner;
    struct machine *machine = &stage->machines[host->number - 1];
    struct wire_writer files = {0};
    machine->has_ended = true;
    machine->result = result;
    if (host->fails_once && result == -ENOMEM && !machine->why[0])
        return; /* it has died while it applied a committed command */
    if (result < 0 && oracle_is_garbled(machine->why))
        dialogue_fail(stage->dialogue, "node %u ends with %s, and gives no reason: %s",
                      host->number, skein_error_name(result), machine->why);
    if (host->leaked_bytes > 0 || host->leaked_file_count > 0)
        dialogue_fail(stage->dialogue, "node %u has ended, but kept %zu bytes and %zu files",
                      host->number, host->leaked_bytes, host->leaked_file_count);
    sim_disk_list_below(host->disk, "", &files);
    wire_put_u8(&files, 0);
    const char *all = (const char *)files.data, *suffix = strstr(all, ".tmp ");
    /* The checkpoint of index 0 is the spare, which the next one overwrites. */
    while (suffix && suffix - all >= SPARE_BYTES &&
           strncmp(suffix - SPARE_BYTES, SPARE, SPARE_BYTES) == 0)
        suffix = strstr(suffix + 1, ".tmp ");
    if (result == 0 && suffix && !machine->has_faltered)
        dialogue_fail(stage->dialogue, "node %u leaves a temporary file: ...%.60s", host->number,
                      suffix - all > 50 ? suffix - 50 : all);
    wire_writer_deinit(&files);
}

/* ---- what happens outside the machines ---- */

static void
on_act(struct sim_event *event)
{
    struct stage *stage = event->owner;
    stage->act(stage->acted_on);
}

static void
act(struct stage *stage, void (*what)(struct machine *machine), struct machine *machine)
{
    stage->act = what;
    stage->acted_on = machine;
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_event_at(&stage->world, &stage->event, stage->world.now_ns);
    mem_arena_set_current(arena);
    /* Virtual time moves on only after the event. */
    (void)!skein_sleep(skein_deadline_in(SIM_MS));
}

static bool
is_up(const struct machine *machine)
{
    return machine->host->state == SIM_HOST_UP;
}

static void
boot(struct machine *machine)
{
    machine->why[0] = '\0';
    machine->host->shard_count =
        dialogue_shard_count((unsigned)sim_draw(machine->host->world, 1, 3));
    sim_host_start(machine->host);
}

static void
interrupt(struct machine *machine)
{
    if (!machine->service)
        return;
    struct sim_context context = sim_host_enter(machine->host);
    node_interrupt(&machine->service->node);
    sim_host_leave(context);
    sim_host_turn(machine->host);
}

static void
kill_process(struct machine *machine)
{
    machine->service = NULL;
    machine->is_serving = false;
    if (is_up(machine))
        sim_host_crash(machine->host, false);
}

static void
empty_disk(struct machine *machine)
{
    kill_process(machine);
    sim_disk_wipe(machine->host->disk);
}

/* ---- statements ---- */

static struct machine *
machine_of(struct dialogue *dialogue, const struct dialogue_words *words, uint32_t at)
{
    struct stage *stage = dialogue->owner;
    return &stage->machines[dialogue_number(dialogue, words, at, MACHINE_COUNT) - 1];
}

static void
keep_words(char **texts, size_t capacity, const struct dialogue_words *words)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    skein_assert(words->count <= capacity);
    free_texts(texts);
    for (uint32_t i = 1; i < words->count; i++)
        texts[i - 1] = mem_strdup(words->at[i]);
    mem_arena_set_current(arena);
}

static void
set_flags(struct dialogue *dialogue, const struct dialogue_words *words)
{
    keep_words(((struct stage *)dialogue->owner)->flags, DIALOGUE_WORD_COUNT_MAX, words);
}

static void
allow(struct dialogue *dialogue, const struct dialogue_words *words)
{
    keep_words(((struct stage *)dialogue->owner)->allowed, ALLOWED_COUNT_MAX, words);
}

/* A "?" stands for the machine's number. */
static void
add_flag(struct machine *machine, const char *flag)
{
    char *copy = machine->argv[machine->argc++] = mem_strdup(flag);
    while ((copy = strchr(copy, '?')))
        *copy = (char)('0' + machine->host->number);
}

static void
start(struct dialogue *dialogue, const struct dialogue_words *words)
{
    struct stage *stage = dialogue->owner;
    struct machine *machine = machine_of(dialogue, words, 1);
    if (is_up(machine) || machine->has_ended) {
        dialogue_fail(dialogue, "the node runs, or has ended unnoticed: %s", machine->why);
        return;
    }
    struct mem_arena *arena = mem_arena_set_current(NULL);
    free_texts(machine->argv);
    machine->argc = 0;
    machine->runs_tool = strcmp(words->at[0], "tool") == 0;
    for (size_t i = 0; stage->flags[i] && !machine->runs_tool; i++)
        add_flag(machine, stage->flags[i]);
    for (uint32_t i = 2; i < words->count; i++)
        add_flag(machine, words->at[i]);
    mem_arena_set_current(arena);
    act(stage, boot, machine);
}

/* The reply is the error with which the process has ended, or OK. */
static void
await_end(struct dialogue *dialogue, struct machine *machine)
{
    uint64_t deadline_ns = skein_deadline_in(STOP_NS);
    while (is_up(machine) && skein_now_ns() < deadline_ns)
        (void)!skein_sleep(skein_deadline_in(POLL_NS));
    dialogue->is_error = !machine->has_ended || machine->result < 0;
    if (!machine->has_ended)
        dialogue_print(dialogue, "(no end)");
    else if (machine->result < 0)
        dialogue_print(dialogue, "%s %s", skein_error_name(machine->result), machine->why);
    else
        dialogue_print(dialogue, "%s", machine->runs_tool && machine->why[0] ? machine->why : "OK");
    machine->has_ended = false;
}

static void
ended(struct dialogue *dialogue, const struct dialogue_words *words)
{
    await_end(dialogue, machine_of(dialogue, words, 1));
}

static void
run_tool(struct dialogue *dialogue, const struct dialogue_words *words)
{
    start(dialogue, words);
    ended(dialogue, words);
}

static void
stop(struct dialogue *dialogue, const struct dialogue_words *words)
{
    act(dialogue->owner, interrupt, machine_of(dialogue, words, 1));
    ended(dialogue, words);
}

struct countdown {
    int64_t left;
    char path[PATH_BYTES]; /* the last that was named up to the error */
};

static int
fail_once(void *owner, const struct backend_op *op)
{
    struct countdown *countdown = owner;
    if (--countdown->left >= 0 && op->path)
        snprintf(countdown->path, sizeof countdown->path, "%s", op->path);
    return countdown->left == 0 ? -EIO : 0;
}

/* The words are STEP NODE FLAG... It starts the node again and again, with an error at every STEPth
 * disk operation in turn, until a start has fewer. A node that gives up must name a path. */
static void
falter(struct dialogue *dialogue, const struct dialogue_words *words)
{
    struct dialogue_words node = {.count = words->count - 1};
    memcpy(node.at, words->at + 1, node.count * sizeof node.at[0]);
    struct machine *machine = machine_of(dialogue, &node, 1);
    struct sim_disk_faults *faults = sim_disk_faults(machine->host->disk);
    uint64_t step = dialogue_number(dialogue, words, 1, 1000);
    struct countdown countdown = {0};
    faults->owner = &countdown;
    machine->has_faltered = true;
    for (uint64_t at = sim_draw(dialogue->world, 1, step); countdown.left <= 0; at += step) {
        countdown.left = (int64_t)at;
        faults->intercept = fail_once;
        start(dialogue, &node);
        (void)!skein_sleep(skein_deadline_in(dialogue->within_ns));
        faults->intercept = NULL;
        dialogue->reply.count = 0;
        stop(dialogue, &node);
        if (dialogue->is_error && (countdown.left > 0 || !strchr(machine->why, '/')))
            dialogue_fail(dialogue, "an error at operation %" PRIu64 ", near %s, ends it with %.*s",
                          at, countdown.path, (int)dialogue->reply.count,
                          (const char *)dialogue->reply.data);
    }
}

static void
await_restart(struct dialogue *dialogue, struct machine *machine)
{
    machine->has_ended = machine->is_serving = false;
    machine->has_faltered = true;
    machine->service = NULL;
    act(dialogue->owner, boot, machine);
    (void)!skein_sleep(skein_deadline_in(RESTART_NS));
}

/* The words are NODE STATEMENT. It repeats the statement, on a new connection if it needs one, and
 * each of the node's fallible allocations fails in turn. The reply must be an error, or the same as
 * without a failure. A node that cannot go on is started again. */
static void
starve(struct dialogue *dialogue, const struct dialogue_words *words)
{
    struct machine *machine = machine_of(dialogue, words, 1);
    struct sim_host *host = machine->host;
    struct dialogue_words inner = {.count = words->count - 2};
    const char verb[] = {words->at[2][0], '@', '\0'};
    const struct dialogue_words connect = {{verb, words->at[1]}, {2, 1}, 2};
    struct wire_writer usual = {0}, *reply = &dialogue->reply;
    memcpy(inner.at, words->at + 2, inner.count * sizeof inner.at[0]);
    memcpy(inner.bytes, words->bytes + 2, inner.count * sizeof inner.bytes[0]);
    host->fails_once = machine->has_starved = true;
    for (uint64_t nth = 0; host->failing_in == 0 && !dialogue->why[0]; nth++) {
        if (inner.bytes[0] == 2)
            dialogue_execute(dialogue, &connect);
        host->failing_in = nth;
        dialogue_execute(dialogue, &inner);
        if (dialogue->transcript)
            fprintf(dialogue->transcript, "    allocation %" PRIu64 ": %.*s\n", nth,
                    (int)(reply->count < 80 ? reply->count : 80), (const char *)reply->data);
        if (nth == 0)
            wire_put_raw(&usual, reply->data, reply->count);
        bool is_usual = reply->count == usual.count &&
                        (!usual.data || !memcmp(reply->data, usual.data, usual.count));
        bool is_silent = reply->count == 9 && !memcmp(reply->data, "(silence)", 9);
        if (is_silent || (!is_usual && !dialogue->is_error))
            dialogue_fail(dialogue, "when allocation %" PRIu64 " fails, the reply is %.*s", nth,
                          (int)reply->count, (const char *)reply->data);
        if (!is_usual) /* it may be about to end */
            (void)!skein_sleep(skein_deadline_in(RESTART_NS));
        if (!is_up(machine))
            await_restart(dialogue, machine);
    }
    host->fails_once = false;
    host->failing_in = 0;
    wire_writer_deinit(&usual);
}

static void
crash(struct dialogue *dialogue, const struct dialogue_words *words)
{
    act(dialogue->owner, kill_process, machine_of(dialogue, words, 1));
}

static void
wipe(struct dialogue *dialogue, const struct dialogue_words *words)
{
    act(dialogue->owner, empty_disk, machine_of(dialogue, words, 1));
}

/* The clients' machine drops its connections without a word. No node may have closed one of them,
 * because the network would free that at once. */
static void
vanish(struct dialogue *dialogue, const struct dialogue_words *words)
{
    const struct stage *stage = dialogue->owner;
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_net_host_down(stage->world.net, stage->driver, true);
    mem_arena_set_current(arena);
    for (size_t i = 0; i < BASE_COUNT_OF(dialogue->connections); i++)
        dialogue_disconnect(&dialogue->connections[i]);
}

/* For what holds only if a pipeline arrives in one read. */
static void
keep_whole(struct dialogue *dialogue, const struct dialogue_words *words)
{
    sim_net_options(dialogue->world->net)->piece_bytes_max = UINT64_C(1) << 40;
}

/* At the offset 0 it replaces the file. */
static void
store(struct dialogue *dialogue, const struct dialogue_words *words, const void *data, size_t count,
      uint64_t offset)
{
    struct sim_disk *disk = machine_of(dialogue, words, 1)->host->disk;
    const struct iovec piece = {(void *)data, count};
    const char *path = words->at[2], *slash = strrchr(path, '/');
    struct sim_inode *inode;
    char folder[PATH_BYTES];
    snprintf(folder, sizeof folder, "%.*s", slash ? (int)(slash - path) : 0, path);
    struct mem_arena *arena = mem_arena_set_current(NULL);
    (void)sim_disk_mkdir(disk, folder);
    int rc = sim_disk_lookup(
        disk, path, SKEIN_FILE_RDWR | (offset ? 0 : SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC), &inode);
    dialogue->is_error =
        rc < 0 || sim_disk_write(disk, inode, &piece, 1, offset, SKEIN_FILE_DSYNC, 1000) < 0;
    if (rc == 0)
        sim_disk_release(disk, inode, false);
    mem_arena_set_current(arena);
}

static void
write_file(struct dialogue *dialogue, const struct dialogue_words *words)
{
    store(dialogue, words, words->at[3], words->bytes[3],
          words->count > 4 ? dialogue_number(dialogue, words, 4, UINT32_MAX) : 0);
}

static void
remove_file(struct dialogue *dialogue, const struct dialogue_words *words)
{
    struct sim_disk *disk = machine_of(dialogue, words, 1)->host->disk;
    struct mem_arena *arena = mem_arena_set_current(NULL);
    dialogue->is_error = sim_disk_unlink(disk, words->at[2], false) < 0;
    mem_arena_set_current(arena);
}

/* The dialogue's own machine keeps a copy at the same path. The reply is the public key. */
static void
make_key(struct dialogue *dialogue, const struct dialogue_words *words)
{
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    uint8_t seed[SKEIN_KEY_SEED_BYTES] = {0};
    struct skein_key key;
    void *data;
    size_t count;
    wire_store(seed, skein_random(), 8);
    dialogue->is_error = skein_key_from_seed(&key, seed) < 0 ||
                         skein_key_store(&key, words->at[2]) < 0 ||
                         skein_file_load(words->at[2], 4096, &data, &count) < 0;
    if (dialogue->is_error)
        return;
    store(dialogue, words, data, count, 0);
    skein_free(data);
    dialogue_print(dialogue, "%s", skein_public_key_format(&key.public_key, text));
}

/* The words are NODE PATH NAME. The dialogue's own machine keeps a copy at the same path. */
static void
make_certificate(struct dialogue *dialogue, const struct dialogue_words *words)
{
    struct wire_writer pem = {0};
    dialogue->is_error = !dialogue_make_certificate(words->at[3], &pem) ||
                         skein_file_store(words->at[2], pem.data, pem.count, 0600) < 0;
    if (!dialogue->is_error)
        store(dialogue, words, pem.data, pem.count, 0);
    wire_writer_deinit(&pem);
}

static void
show_files(struct dialogue *dialogue, const struct dialogue_words *words)
{
    struct sim_disk *disk = machine_of(dialogue, words, 1)->host->disk;
    struct wire_writer files = {0};
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_disk_list_below(disk, words->at[2], &files);
    mem_arena_set_current(arena);
    dialogue_put(dialogue, files.data, files.count - (files.count > 0));
    wire_writer_deinit(&files);
}

static void
show_log(struct dialogue *dialogue, const struct dialogue_words *words)
{
    struct wire_writer *log = &machine_of(dialogue, words, 1)->log;
    dialogue_put(dialogue, log->data, log->count);
    log->count = 0;
}

/* The words are NODE BYTES. No flag sets the size of a log's queue, and filling the real one would
 * take hundreds of megabytes. */
static void
narrow(struct dialogue *dialogue, const struct dialogue_words *words)
{
    const struct machine *machine = machine_of(dialogue, words, 1);
    dialogue->is_error = !machine->is_serving;
    if (machine->is_serving)
        dialogue_narrow_logs(machine->service->store,
                             dialogue_number(dialogue, words, 2, UINT32_MAX));
}

static void
await_idle(struct dialogue *dialogue, const struct machine *machine)
{
    uint64_t deadline_ns = skein_deadline_in(ORACLE_IDLE_NS);
    char why[ORACLE_WHY_BYTES];
    while (is_up(machine) && machine->is_serving &&
           !oracle_is_idle(machine->service->store, machine->has_starved, why)) {
        if (skein_now_ns() >= deadline_ns) {
            dialogue_fail(dialogue, "node %u has no clients, but %s", machine->host->number, why);
            return;
        }
        (void)!skein_sleep(skein_deadline_in(ORACLE_IDLE_LOOK_NS));
    }
}

static void
await_all_idle(struct dialogue *dialogue, const struct dialogue_words *words)
{
    const struct stage *stage = dialogue->owner;
    for (size_t i = 0; i < BASE_COUNT_OF(dialogue->connections); i++)
        dialogue_disconnect(&dialogue->connections[i]);
    for (size_t i = 0; i < MACHINE_COUNT; i++)
        await_idle(dialogue, &stage->machines[i]);
}

static const struct dialogue_verb verbs[] = {{"flags", 1, set_flags},
                                             {"allow", 1, allow},
                                             {"start", 2, start},
                                             {"stop", 2, stop},
                                             {"ended", 2, ended},
                                             {"crash", 2, crash},
                                             {"wipe", 2, wipe},
                                             {"vanish", 1, vanish},
                                             {"whole", 1, keep_whole},
                                             {"write", 4, write_file},
                                             {"remove", 3, remove_file},
                                             {"key", 3, make_key},
                                             {"files", 3, show_files},
                                             {"log", 2, show_log},
                                             {"falter", 3, falter},
                                             {"starve", 4, starve},
                                             {"narrow", 3, narrow},
                                             {"mdns", 3, dialogue_multicast},
                                             {"tool", 3, run_tool},
                                             {"idle", 1, await_all_idle},
                                             {"equip", 3, dialogue_equip},
                                             {"certificate", 4, make_certificate},
                                             {0}};

/* ---- the run ---- */

struct effort {
    uint64_t turns, sent_bytes, writes, log_bytes;
};

static struct effort
effort_of(const struct machine *machine)
{
    const struct sim_host *host = machine->host;
    return (struct effort){host->turns, host->sent_bytes, sim_disk_stats(host->disk)->writes,
                           machine->log.count};
}

/* Heartbeats and status messages take less than half of these limits; a loop takes far more. */
static void
await_rest(struct stage *stage)
{
    static const struct effort limit = {
        .turns = 4000, .sent_bytes = 200000, .writes = 40, .log_bytes = 1000};
    struct effort before[MACHINE_COUNT];
    (void)!skein_sleep(skein_deadline_in(REST_NS));
    for (size_t i = 0; i < MACHINE_COUNT; i++)
        before[i] = effort_of(&stage->machines[i]);
    (void)!skein_sleep(skein_deadline_in(REST_NS));
    for (size_t i = 0; i < MACHINE_COUNT; i++) {
        const struct effort now = effort_of(&stage->machines[i]);
        const struct effort spent = {
            now.turns - before[i].turns, now.sent_bytes - before[i].sent_bytes,
            now.writes - before[i].writes, now.log_bytes - before[i].log_bytes};
        if (spent.turns > limit.turns || spent.sent_bytes > limit.sent_bytes ||
            spent.writes > limit.writes || spent.log_bytes > limit.log_bytes)
            dialogue_fail(stage->dialogue,
                          "node %zu does not rest: turns=%" PRIu64 " sent=%" PRIu64
                          " writes=%" PRIu64 " logged=%" PRIu64,
                          i + 1, spent.turns, spent.sent_bytes, spent.writes, spent.log_bytes);
    }
}

static int
driver_main(void *arg)
{
    struct stage *stage = arg;
    struct dialogue *dialogue = stage->dialogue;
    static const struct dialogue_words anything = {{"allow", "*"}, {5, 1}, 2};
    if (!dialogue_run(dialogue))
        return 0;
    await_all_idle(dialogue, NULL);
    allow(dialogue, &anything); /* the last nodes miss their peers */
    await_rest(stage);
    for (struct machine *machine = stage->machines; machine < stage->machines + MACHINE_COUNT;
         machine++) {
        if (!is_up(machine) && !machine->has_ended)
            continue;
        act(stage, interrupt, machine);
        await_end(dialogue, machine);
        if (dialogue->is_error)
            dialogue_fail(dialogue, "node %u does not stop in order: %s", machine->host->number,
                          machine->why);
    }
    wire_writer_deinit(&dialogue->reply);
    return 0;
}

static void
on_driver_exit(struct sim_host *host, int result)
{
    struct stage *stage = host->world->owner;
    if (host->leaked_bytes > 0)
        dialogue_fail(stage->dialogue, "the clients have kept %zu bytes", host->leaked_bytes);
    sim_world_stop(host->world);
}

static struct sim_host *
add_host(struct stage *stage, int (*main_fn)(void *arg), void *arg)
{
    struct sim_host *host = sim_host_add(&stage->world, sim_disk_open(&stage->world));
    sim_disk_faults(host->disk)->is_steady = true;
    host->main_fn = main_fn;
    host->main_arg = arg;
    return host;
}

bool
dialogue_perform(struct dialogue *dialogue, uint64_t seed, bool shows_log)
{
    struct stage *stage = mem_zalloc(sizeof *stage);
    struct sim_world *world = dialogue->world = &stage->world;
    sim_world_open(world, seed, NULL);
    world->owner = dialogue->owner = stage;
    world->shuffle = seed % 2 == 0;
    dialogue_equipment_open();
    struct sim_lmdb *lmdb = sim_lmdb_attach(world);
    stage->dialogue = dialogue;
    stage->shows_log = shows_log;
    stage->event = (struct sim_event){.fire = on_act, .owner = stage};
    dialogue->own_verbs = verbs;
    struct sim_net_options *net = sim_net_options(world->net);
    net->latency_ns_min = sim_draw(world, 20000, 100000);
    net->latency_ns_max = net->latency_ns_min + sim_draw(world, 0, 100000);
    net->tail_per_mille = 0;
    net->piece_bytes_max = seed % 3 == 0 ? 1000 : 65536;
    for (struct machine *machine = stage->machines; machine < stage->machines + MACHINE_COUNT;
         machine++) {
        machine->host = add_host(stage, machine_main, machine);
        machine->host->on_exit = on_machine_exit;
        machine->host->sink.level = OBS_INFO;
        machine->host->sink.write = on_log;
    }
    stage->driver = add_host(stage, driver_main, stage);
    stage->driver->on_exit = on_driver_exit;
    sim_host_start(stage->driver);
    if (!sim_world_run(world, UINT64_MAX) || stage->driver->state == SIM_HOST_UP)
        dialogue_fail(dialogue, "the run does not end");
    sim_lmdb_detach(lmdb);
    sim_world_close(world);
    dialogue_equipment_close();
    for (size_t i = 0; i < MACHINE_COUNT; i++) {
        free_texts(stage->machines[i].argv);
        wire_writer_deinit(&stage->machines[i].log);
    }
    free_texts(stage->flags);
    free_texts(stage->allowed);
    mem_free(stage);
    return !dialogue->why[0];
}
