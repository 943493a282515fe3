/* SPDX-License-Identifier: Apache-2.0 */
/* The simulator's side of setup.cluster: orders for its nodes, backups and restores. */
#include <errno.h>
#include <string.h>

#include "base/usage.h"
#include "sim/program/files.h"
#include "sim/user/user.h"
#include "sim/world/disk.h"
#include "sim/world/judge_outbox.h"

#define POLL_NS (5 * MS_NS)
#define RETRY_NS (50 * MS_NS)
/* A node that has not taken an order by then is paused or still starting. */
#define TAKE_NS (200 * MS_NS)
/* This exceeds the default time limits of an operation's steps. */
#define ANSWER_NS (30 * SECOND_NS)

_Static_assert(STAND_IN_NODES_MAX == SKEIN_SIM_NODES_MAX, "a cluster can have every machine");

/* This is a macro so that a misuse names the public function. */
#define CHECK_CLUSTER(sim)                                                                     \
    USAGE_REQUIRE((sim)->cluster.shared.node_count > 0 && stand_in &&                          \
                      stand_in->number == (sim)->workload->number,                             \
                  "only the workload of a run with a cluster can call this; set `cluster` in " \
                  "struct skein_sim_setup")

/* ---- what the nodes call ---- */

static void
put_file(const char *path, const void *data, size_t count)
{
    struct sim_process *process = sim_process_current();
    struct mem_arena *arena = mem_arena_set_current(NULL);
    int rc = sim_files_put(process->host->disk, path, data, count);
    mem_arena_set_current(arena);
    if (rc < 0)
        skein_sim_fail(process->sim, "cannot write %s on %s: %s", path, process->name,
                       skein_error_text(rc));
}

/* Copies @data, with a NUL after it, to memory that lasts as long as the run. */
static struct user_text *
keep(struct user_cluster *cluster, const void *data, size_t count)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    struct user_text *text = mem_zalloc(sizeof(*text) + count + 1);
    mem_arena_set_current(arena);
    text->next = cluster->texts;
    text->count = count;
    if (count > 0)
        memcpy(text->data, data, count);
    return cluster->texts = text;
}

static void
answer(uint64_t serial, int rc, const void *data, size_t count)
{
    struct user_cluster *cluster = &sim_process_current()->sim->cluster;
    if (serial != cluster->shared.order.serial)
        return;
    cluster->answer_rc = rc;
    cluster->answer = keep(cluster, data, count);
}

void
user_cluster_init(struct user_cluster *cluster, uint32_t node_count)
{
    *cluster = (struct user_cluster){{node_count, put_file, answer}};
}

void
user_cluster_deinit(struct user_cluster *cluster)
{
    while (cluster->texts) {
        struct user_text *text = cluster->texts;
        cluster->texts = text->next;
        mem_free(text);
    }
}

/* ---- orders ---- */

static int
pause_for(uint64_t ns)
{
    return skein_sleep(skein_deadline_in(ns));
}

/* The workload's fibers take turns, because there is only one order at a time. */
static int
begin_turn(struct user_cluster *cluster)
{
    int rc = 0;
    while (rc == 0 && cluster->is_busy)
        rc = pause_for(POLL_NS);
    cluster->is_busy |= rc == 0;
    return rc;
}

/* Gives an order to the next node. **Returns** 0 with its answer in cluster->answer, which is NULL
 * if it gave none; -SKEIN_ECANCELED. */
static int
ask_next(struct skein_sim *sim, const char *operation, const char *args)
{
    struct user_cluster *cluster = &sim->cluster;
    struct stand_in_order *order = &cluster->shared.order;
    uint32_t node = cluster->last_node = cluster->last_node % cluster->shared.node_count + 1;
    const struct sim_host *host = sim->nodes[node - 1].host;
    uint64_t boot = host->boot, begun_ns = skein_now_ns();
    int rc = 0;
    *order = (struct stand_in_order){order->serial + 1, node, operation, args};
    cluster->answer = NULL;
    while (rc == 0 && !cluster->answer && host->state == SIM_HOST_UP && host->boot == boot &&
           skein_now_ns() - begun_ns < (order->node ? TAKE_NS : ANSWER_NS))
        rc = pause_for(POLL_NS);
    *order = (struct stand_in_order){order->serial + 1};
    return rc;
}

/* Whether another attempt would end in the same way. A backup fails only because of faults. */
static bool
is_final(const char *operation, int rc)
{
    return rc == 0 ||
           (operation && (rc == -SKEIN_EINVALID || rc == -SKEIN_ENOTFOUND ||
                          rc == -SKEIN_EREFUSED || rc == -SKEIN_ETOOBIG || rc == -EOPNOTSUPP));
}

/* @out_text is set unless the fiber was cancelled. */
static int
insist(struct skein_sim *sim, const char *operation, const char *args, struct user_text **out_text)
{
    struct user_cluster *cluster = &sim->cluster;
    const char *name = operation ? operation : "backup";
    int rc = begin_turn(cluster);
    if (rc < 0)
        return rc;
    uint64_t line = user_story_tell("manage", 0, args, args ? strlen(args) : 0, "%s", name);
    while ((rc = ask_next(sim, operation, args)) == 0) {
        const struct user_text *text = cluster->answer;
        if (text) {
            bool is_backup = !operation && cluster->answer_rc == 0;
            user_story_tell("reply", line, text->data, is_backup ? 0 : text->count, "%s -> %s",
                            name, cluster->answer_rc ? skein_error_name(cluster->answer_rc) : "ok");
        }
        if (text && is_final(operation, cluster->answer_rc)) {
            *out_text = cluster->answer;
            rc = cluster->answer_rc;
            break;
        }
        if ((rc = pause_for(RETRY_NS)) < 0)
            break;
    }
    cluster->is_busy = false;
    return rc;
}

int
skein_sim_manage(struct skein_sim *sim, const char *operation, const char *args,
                 const char **out_text)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_CLUSTER(sim);
    USAGE_NOT_NULL(operation);
    struct user_text *text = NULL;
    int rc = insist(sim, operation, args, &text);
    if (out_text)
        *out_text = text ? text->data : skein_error_text(rc);
    return rc;
}

/* Neither a name nor a scope may have a character that JSON would escape. */
static bool
is_plain(const char *text)
{
    for (; *text; text++)
        if ((uint8_t)*text < ' ' || *text == '"' || *text == '\\')
            return false;
    return true;
}

const char *
skein_sim_token(struct skein_sim *sim, const char *name, const char *scopes)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_CLUSTER(sim);
    USAGE_NOT_NULL(name);
    USAGE_NOT_NULL(scopes);
    static const char field[] = "\"token\":\"";
    const char *text = "its name or its scopes are too long, or have a forbidden character";
    char args[1024];
    int rc = -SKEIN_EINVALID;
    if (snprintf(args, sizeof(args), "{\"name\":\"%s\",\"scopes\":\"%s\"}", name, scopes) <
            (int)sizeof(args) &&
        is_plain(name) && is_plain(scopes))
        rc = skein_sim_manage(sim, "create-token", args, &text);
    const char *token = rc == 0 ? strstr(text, field) : NULL;
    if (token) {
        token += strlen(field);
        return keep(&sim->cluster, token, strcspn(token, "\""))->data;
    }
    if (rc != -SKEIN_ECANCELED)
        skein_sim_fail(sim, "skein_sim_token: the token %.96s is refused: %s", name, text);
    return "";
}

/* ---- backups ---- */

int
skein_sim_backup(struct skein_sim *sim)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_CLUSTER(sim);
    int rc = insist(sim, NULL, NULL, &sim->cluster.backup);
    if (rc == 0)
        judge_outbox_keep_backup();
    return rc;
}

static void
destroy_node(struct skein_sim *sim, uint32_t number)
{
    struct sim_disk *disk = sim->nodes[number - 1].host->disk;
    skein_sim_crash(sim, number);
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_disk_wipe(disk);
    user_setup_copy_files(sim, disk);
    mem_arena_set_current(arena);
}

int
skein_sim_restore(struct skein_sim *sim)
{
    OBJECT_CHECK_LENT(sim);
    CHECK_CLUSTER(sim);
    struct user_cluster *cluster = &sim->cluster;
    struct stand_in_cluster *shared = &cluster->shared;
    USAGE_REQUIRE(cluster->backup, "there is no backup; call skein_sim_backup first");
    user_story_mark_restore();
    for (uint32_t node = 1; node <= shared->node_count; node++)
        destroy_node(sim, node);
    judge_outbox_restore();
    shared->to_restore = cluster->backup->data;
    shared->to_restore_bytes = cluster->backup->count;
    /* As an operator would, start the empty nodes only after the one that has the state. */
    int rc = 0;
    skein_sim_restart(sim, 1);
    while (rc == 0 && shared->to_restore)
        rc = pause_for(POLL_NS);
    for (uint32_t node = 2; node <= shared->node_count; node++)
        if (sim->nodes[node - 1].orders.stays_down)
            skein_sim_restart(sim, node);
    return rc;
}
