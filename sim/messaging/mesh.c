/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The other patterns, each as a hub with spokes: surveys, a bus, a pair, and dealers at a router.
 * The hub sends numbered messages, and each spoke answers. Nothing arrives twice or out of order.
 * Without faults and under the blocking policy, nothing is missing while a spoke is connected.
 */
#include <string.h>

#include "base/mem_faults.h"
#include "base/assert.h"
#include "sim/messaging/topology.h"

#define MESSAGE_COUNT_MAX 4096
#define SPOKE_COUNT_MAX 4
#define PEER_COUNT_MAX 64

static struct mesh {
    enum skein_msg_pattern hub, spoke;
    struct actor *center;
    bool is_lossless;
    uint32_t spoke_count, count, final_id;
    uint32_t answer_counts[MESSAGE_COUNT_MAX];
    bool is_over[MESSAGE_COUNT_MAX]; /* for each survey, whether it has ended */
} mesh;

struct peer_list {
    uint64_t peers[PEER_COUNT_MAX];
    size_t count;
};

static void
list_peer(void *arg, const struct skein_msg_peer_info *info)
{
    struct peer_list *list = arg;
    if (list->count < PEER_COUNT_MAX)
        list->peers[list->count++] = info->peer;
}

static void
send_to_all(struct watched *hub, size_t count)
{
    struct peer_list list = {.count = mesh.hub != SKEIN_MSG_ROUTER};
    struct skein_msg *messages = batch_make(mesh.count + 1, count);
    mesh.count += (uint32_t)count;
    if (mesh.hub == SKEIN_MSG_ROUTER)
        skein_msg_peers_visit(hub->socket, list_peer, &list);
    for (size_t i = 0; i < list.count; i++) {
        for (size_t j = 0; j < count; j++)
            messages[j].peer = list.peers[i];
        uint64_t fault_count = mem_fault_count();
        int rc = skein_msg_send_batch(hub->socket, messages, count, SKEIN_NEVER);
        JUDGE(rc == (int)count || mesh.hub == SKEIN_MSG_ROUTER || skein_cancelled() ||
                  mem_fault_count() != fault_count,
              "sending %zu messages returned %d", count, rc);
    }
}

static void
hub_receive(void *arg)
{
    struct watched *hub = arg;
    for (struct skein_msg message; skein_msg_recv(hub->socket, &message, SKEIN_NEVER) == 0;) {
        uint32_t id = message.status == 0 ? body_id(message.body, MESSAGE_COUNT_MAX)
                                          : (uint32_t)message.tag % MESSAGE_COUNT_MAX;
        JUDGE(mesh.hub != SKEIN_MSG_SURVEYOR || (message.tag == id && !mesh.is_over[id]),
              "a response does not belong to the open survey %u", id);
        mesh.is_over[id] = message.status == -SKEIN_EEOF;
        mesh.answer_counts[id] += message.status == 0;
        JUDGE(mesh.answer_counts[id] <= mesh.spoke_count, "message %u has too many answers", id);
        skein_msg_release(&message, 1);
    }
}

static void
hub_main(struct actor *actor)
{
    struct watched hub;
    watched_open(&hub, mesh.hub, actor, &actor->options);
    attach(&hub, actor, 0, true, 0);
    JUDGE(skein_spawn(&hub.scope, "receive", hub_receive, &hub, SKEIN_STACK_LARGE) == 0 ||
              skein_cancelled(),
          "a fiber cannot start");
    while (run.phase == PHASE_BUSY && nap(100 * MS_NS)) {
        for (size_t left_count = below(20), count; left_count > 0; left_count -= count) {
            count = batch_count(left_count);
            if (mesh.count + count <= MESSAGE_COUNT_MAX - 2)
                send_to_all(&hub, count);
        }
    }
    if (await_phase(PHASE_FINAL)) {
        send_to_all(&hub, 1);
        mesh.final_id = mesh.count;
    }
    skein_sleep(SKEIN_NEVER);
    watched_close(&hub);
}

static void
spoke_main(struct actor *actor)
{
    while (!skein_cancelled()) {
        struct watched spoke;
        struct skein_msg message;
        watched_open(&spoke, mesh.spoke, actor, &actor->options);
        attach(&spoke, mesh.center, 0, false, actor->dialect);
        for (uint32_t last = 0; (run.phase != PHASE_BUSY || below(400) > 0) &&
                                skein_msg_recv(spoke.socket, &message, SKEIN_NEVER) == 0;) {
            uint32_t id = body_id(message.body, MESSAGE_COUNT_MAX);
            JUDGE(id > last, "message %u came after %u", id, last);
            JUDGE(run.has_faults || !mesh.is_lossless || last == 0 || id == last + 1,
                  "the messages between %u and %u are missing", last, id);
            last = id;
            int rc;
            do
                rc = mesh.spoke == SKEIN_MSG_RESPONDENT
                         ? echo(spoke.socket, &message)
                         : skein_msg_send_batch(spoke.socket, &message, 1, SKEIN_NEVER);
            while (lacked_memory(rc));
            JUDGE(rc >= 0 || skein_cancelled(), "answering failed with %s", skein_error_name(rc));
            skein_msg_release(&message, 1);
            if (run.phase == PHASE_BUSY && below(150) == 0)
                nap(2 * SECOND_NS);
        }
        watched_close(&spoke);
        nap(500 * MS_NS);
    }
}

static void
mesh_build(void)
{
    static const enum skein_msg_pattern patterns[][2] = {{SKEIN_MSG_SURVEYOR, SKEIN_MSG_RESPONDENT},
                                                         {SKEIN_MSG_BUS, SKEIN_MSG_BUS},
                                                         {SKEIN_MSG_PAIR, SKEIN_MSG_PAIR},
                                                         {SKEIN_MSG_ROUTER, SKEIN_MSG_DEALER}};
    const enum skein_msg_pattern *pair = patterns[draw(BASE_COUNT_OF(patterns))];
    memset(&mesh, 0, sizeof(mesh));
    mesh.hub = pair[0];
    mesh.spoke = pair[1];
    mesh.is_lossless = draw(2) == 0;
    mesh.spoke_count = mesh.hub == SKEIN_MSG_PAIR ? 1 : 1 + (uint32_t)draw(SPOKE_COUNT_MAX);
    mesh.center = actor_add(hub_main, 0);
    mesh.center->options.overflow = mesh.is_lossless ? SKEIN_MSG_OVERFLOW_BLOCK : draw(5);
    for (uint32_t i = 0; i < mesh.spoke_count; i++) {
        struct actor *spoke = actor_add(spoke_main, i);
        spoke->options.overflow = SKEIN_MSG_OVERFLOW_BLOCK;
        if (draw(4) == 0)
            spoke->dialect =
                mesh.hub == SKEIN_MSG_ROUTER ? SKEIN_MSG_DIALECT_ZMTP : SKEIN_MSG_DIALECT_SP;
    }
}

static void
mesh_judge(void)
{
    JUDGE(mesh.final_id > 0 && mesh.answer_counts[mesh.final_id] == mesh.spoke_count,
          "%u of %u spokes answered the last message", mesh.answer_counts[mesh.final_id],
          mesh.spoke_count);
}

const struct scenario mesh_scenario = {mesh_build, mesh_judge};
