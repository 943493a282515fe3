/* SPDX-License-Identifier: Apache-2.0 */
/* The final checks of a cluster after its faults: the transcript inspection.txt must pass, and the
 * disks must have no leftover files. */
#include "kv/sim/inspection.h"

#include <string.h>

#include "replica/white_box.h"
#include "kv/sim/transcript/transcript.h"

#define ANSWER_NS (4 * SECOND_NS)
#define INSPECTION_NS (300 * SECOND_NS)

extern const char sim_inspection_text[];

static int
inspector_main(void *transcript)
{
    return !transcript_run(transcript);
}

/* A member that serves and holds data, or NULL. */
static const struct sim_node *
draw_member(struct sim_cluster *cluster)
{
    const struct sim_node *chosen = NULL;
    uint64_t count = 0;
    /* Ask the leader, because a member that was removed while it was away still finds itself in its
     * own list. */
    const struct sim_node *leader = sim_leader_of(cluster, 0);
    for (const struct sim_node *node = cluster->nodes;
         node < cluster->nodes + cluster->plan.node_count; node++) {
        const struct replica *root = sim_node_group(node, 0);
        if (root && root->phase == REPLICA_RUNNING && !sim_node_is_witness(node) &&
            roster_find(members_roster(leader ? sim_node_group(leader, 0) : root),
                        node->host->number) &&
            sim_draw(&cluster->world, 0, count++) == 0)
            chosen = node;
    }
    return chosen;
}

void
sim_inspect(struct sim_cluster *cluster, FILE *output)
{
    struct sim_world *world = &cluster->world;
    const struct sim_node *member = draw_member(cluster);
    skein_assert(member); /* the nodes have converged */
    size_t bytes = strlen(sim_inspection_text) + 32;
    char *text = mem_alloc(bytes);
    /* These statements replace the file's first two lines, which are a comment. */
    snprintf(text, bytes, "let member %u\nwithin %u%s", member->host->number,
             (unsigned)(sim_stretch_ns(&cluster->plan, ANSWER_NS) / MS_NS),
             strchr(strchr(sim_inspection_text, '\n') + 1, '\n'));
    struct transcript transcript = {
        .name = "kv/sim/inspection.txt", .text = text, .world = world, .output = output};
    struct sim_host *host = sim_host_add(world, NULL);
    host->main_fn = inspector_main;
    host->main_arg = &transcript;
    sim_host_start(host);
    for (uint64_t end_ns = world->now_ns + sim_stretch_ns(&cluster->plan, INSPECTION_NS);
         host->state == SIM_HOST_UP && cluster->verdict == SIM_PASSED && world->now_ns < end_ns &&
         sim_world_run(world, world->now_ns + 20 * MS_NS);)
        continue;
    if (host->state == SIM_HOST_UP) {
        sim_host_crash(host, false);
        transcript_fail(&transcript, "the inspection does not end");
    }
    if (transcript.why[0])
        sim_violation(cluster, SIM_LIVENESS, "after all was healed, at node %u, %.700s",
                      member->host->number, transcript.why);
    mem_free(text);
}

void
sim_inspect_disks(struct sim_cluster *cluster)
{
    for (const struct sim_node *node = cluster->nodes;
         node < cluster->nodes + cluster->plan.node_count; node++) {
        struct wire_writer files = {0};
        sim_disk_list_below(node->host->disk, "", &files);
        wire_put_u8(&files, 0);
        /* A node that stopped in an orderly way must leave no temporary checkpoint file. The file
         * with index 0 is exempt, because it is the spare that the next checkpoint overwrites. */
        if (node->stop_asked &&
            transcript_match(NULL, "-%p.skc.tmp ", (const char *)files.data, true))
            sim_violation(
                cluster, SIM_SAFETY,
                "node %u has ended in order, but leaves an unfinished checkpoint in %.600s",
                node->host->number, (const char *)files.data);
        wire_writer_deinit(&files);
    }
}
