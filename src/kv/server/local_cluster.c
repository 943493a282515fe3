/* SPDX-License-Identifier: Apache-2.0 */
/* CLUSTER, and what clients of a Redis Cluster say besides: READONLY READWRITE WAIT. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "kv/server/local.h"
#include "resp/resp.h"
#include "kv/route.h"
#include "net/addr.h"

/*
 * A client that knows Redis Cluster asks where slots are and goes there; here each slot is where
 * its group's leader is, which saves the way over another node. Every node takes every command, so
 * an old answer costs a detour, and nobody is sent on by MOVED. Where the leader is not known, or
 * has not said where its clients connect, this node stands for it.
 */

#define ID_DIGITS 40

struct place {
    uint32_t first_slot, last_slot;
    char id[ID_DIGITS + 1];
    char host[NET_ADDR_TEXT_BYTES];
    uint16_t port;
};

static void
put_id(char out[ID_DIGITS + 1], uint32_t node)
{
    snprintf(out, ID_DIGITS + 1, "%040" PRIx32, node);
}

/* Without brackets and port; of an address that is every one of the machine nothing: the client
 * takes the one it has connected to. */
static void
put_host(char out[NET_ADDR_TEXT_BYTES], const struct skein_addr *addr)
{
    char text[NET_ADDR_TEXT_BYTES];
    net_addr_format(addr, text);
    char *end = strrchr(text, ':');
    bool brackets = text[0] == '[';
    skein_assert(end);
    end[brackets ? -1 : 0] = 0;
    snprintf(out, NET_ADDR_TEXT_BYTES, "%s", text + brackets);
    if (strcmp(out, "0.0.0.0") == 0 || strcmp(out, "::") == 0)
        out[0] = 0;
}

static struct place
place_of(const struct kv_face *face, uint32_t group)
{
    struct replica_status status;
    struct place place = {
        .first_slot = (group * KV_SLOT_COUNT + face->group_count - 1) / face->group_count,
        .last_slot = ((group + 1) * KV_SLOT_COUNT + face->group_count - 1) / face->group_count - 1};
    replica_status(kv_face_group(face, group), &status);
    bool known = status.leader_node && status.leader_client.port;
    const struct skein_addr *addr = known ? &status.leader_client : &face->addr;
    put_id(place.id, known ? status.leader_node : status.node);
    put_host(place.host, addr);
    place.port = addr->port;
    return place;
}

static void
put_text(struct kv_local *local, const char *text)
{
    kv_reply_bulk(local->out, text, strlen(text));
}

static void
cluster_slots(struct kv_local *local)
{
    kv_reply_array(local->out, local->face->group_count);
    for (uint32_t group = 0; group < local->face->group_count; group++) {
        struct place place = place_of(local->face, group);
        kv_reply_array(local->out, 3);
        kv_reply_integer(local->out, place.first_slot);
        kv_reply_integer(local->out, place.last_slot);
        kv_reply_array(local->out, 4);
        put_text(local, place.host);
        kv_reply_integer(local->out, place.port);
        put_text(local, place.id);
        kv_reply_array(local->out, 0);
    }
}

static void
cluster_shards(struct kv_local *local)
{
    kv_reply_array(local->out, local->face->group_count);
    for (uint32_t group = 0; group < local->face->group_count; group++) {
        struct place place = place_of(local->face, group);
        kv_local_map(local, 2);
        put_text(local, "slots");
        kv_reply_array(local->out, 2);
        kv_reply_integer(local->out, place.first_slot);
        kv_reply_integer(local->out, place.last_slot);
        put_text(local, "nodes");
        kv_reply_array(local->out, 1);
        kv_local_map(local, 7);
        put_text(local, "id");
        put_text(local, place.id);
        put_text(local, "port");
        kv_reply_integer(local->out, place.port);
        put_text(local, "ip");
        put_text(local, place.host);
        put_text(local, "endpoint");
        put_text(local, place.host);
        put_text(local, "role");
        put_text(local, "master");
        put_text(local, "replication-offset");
        kv_reply_integer(local->out, 0);
        put_text(local, "health");
        put_text(local, "online");
    }
}

/* A line a node that leads, with the slots of all its groups. */
static void
cluster_nodes(struct kv_local *local)
{
    struct wire_writer text = {0};
    struct place places[KV_GROUPS_MAX];
    uint32_t count = local->face->group_count;
    char own[ID_DIGITS + 1];
    struct replica_status status;
    replica_status(local->face->options.replica, &status);
    put_id(own, status.node);
    for (uint32_t i = 0; i < count; i++)
        places[i] = place_of(local->face, i);
    for (uint32_t i = 0; i < count; i++) {
        bool told = false;
        for (uint32_t j = 0; j < i; j++)
            told |= strcmp(places[j].id, places[i].id) == 0;
        if (told)
            continue;
        kv_local_printf(&text, "%s %s:%u@%u %smaster - 0 0 1 connected", places[i].id,
                        places[i].host, places[i].port, places[i].port,
                        strcmp(places[i].id, own) == 0 ? "myself," : "");
        for (uint32_t j = i; j < count; j++)
            if (strcmp(places[j].id, places[i].id) == 0)
                kv_local_printf(&text, " %u-%u", places[j].first_slot, places[j].last_slot);
        kv_local_printf(&text, "\n");
    }
    kv_local_text(local, &text);
    wire_writer_deinit(&text);
}

static void
cluster_info(struct kv_local *local)
{
    struct wire_writer text = {0};
    struct replica_status status;
    replica_status(local->face->options.replica, &status);
    kv_local_printf(&text,
                    "cluster_state:%s\r\ncluster_slots_assigned:%u\r\ncluster_slots_ok:%u\r\n"
                    "cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:%u\r\n"
                    "cluster_size:%u\r\n",
                    status.leader_node ? "ok" : "fail", KV_SLOT_COUNT, KV_SLOT_COUNT,
                    status.raft.config.count, local->face->group_count);
    kv_local_text(local, &text);
    wire_writer_deinit(&text);
}

static void
cluster_myid(struct kv_local *local)
{
    struct replica_status status;
    char id[ID_DIGITS + 1];
    replica_status(local->face->options.replica, &status);
    put_id(id, status.node);
    put_text(local, id);
}

static const char *const help[] = {
    "CLUSTER <subcommand> [<arg> ...]. Subcommands are:",
    "INFO",
    "    Return whether there is a leader, and how many slots and nodes there are.",
    "KEYSLOT <key>",
    "    Return the hash slot for <key>.",
    "MYID",
    "    Return the node id.",
    "NODES",
    "    Return the nodes that lead, and their slots.",
    "SHARDS",
    "    Return information about slot range mappings and the nodes that lead them.",
    "SLOTS",
    "    Return information about slots range mappings.",
    "HELP",
    "    Print this help.",
};

void
kv_local_cluster(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct {
        const char *name;
        void (*reply)(struct kv_local *local);
    } rows[] = {{"slots", cluster_slots},
                {"shards", cluster_shards},
                {"nodes", cluster_nodes},
                {"info", cluster_info},
                {"myid", cluster_myid}};
    bool keyslot = kv_local_is(&argv[1], "keyslot");
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        if (!kv_local_is(&argv[1], rows[i].name))
            continue;
        if (argc == 2)
            rows[i].reply(local);
        else
            kv_local_wrong_arity(local, "cluster", rows[i].name);
        return;
    }
    if (keyslot && argc == 3)
        kv_reply_integer(local->out, kv_slot(argv[2]));
    else if (keyslot)
        kv_local_wrong_arity(local, "cluster", "keyslot");
    else if (kv_local_is(&argv[1], "help"))
        kv_local_help(local, help, BASE_COUNT_OF(help));
    else
        kv_local_unknown_subcommand(local, &argv[1], "CLUSTER");
}

/* Clients of a cluster say so to whom they take for a replica; any node may answer then. */
void
kv_local_readonly(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    local->conn->level = REPLICA_FOLLOWER;
    kv_reply_simple(local->out, "OK");
}

void
kv_local_readwrite(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    local->conn->level = REPLICA_LINEARIZABLE;
    kv_reply_simple(local->out, "OK");
}

/* What was answered is on a majority of the disks already: it says how many others that are at
 * least, and waits for no more. */
void
kv_local_wait(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct replica_status status;
    int64_t wanted, timeout_ms;
    if (!kv_resp_integer(argv[1].data, argv[1].count, &wanted)) {
        kv_reply_error(local->out, "ERR value is not an integer or out of range");
        return;
    }
    if (!kv_resp_integer(argv[2].data, argv[2].count, &timeout_ms)) {
        kv_reply_error(local->out, "ERR timeout is not an integer or out of range");
        return;
    }
    if (timeout_ms < 0) {
        kv_reply_error(local->out, "ERR timeout is negative");
        return;
    }
    uint32_t voters = 0;
    replica_status(local->face->options.replica, &status);
    for (uint32_t i = 0; i < status.raft.config.count; i++)
        voters += (status.raft.config.roles[i] & RAFT_VOTER) != 0;
    kv_reply_integer(local->out, voters / 2);
}
