/* SPDX-License-Identifier: Apache-2.0 */
/* SKEIN: the subcommands that concern keys and connections. local_manage.c has the others. */
#include <string.h>

#include "cluster/partition/map/leaders.h"
#include "kv/server/local.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "resp/resp.h"

#define HELP_HEADING                                                                            \
    "SKEIN <subcommand> [<arg> ...]. A <peer> is a number or number=address:port. Subcommands " \
    "are:"

static const char *const help[] = {
    "API <operation> [<name>=<argument> ...] [<value>]",
    "    Run any operation of the management API, and return its result.",
    "LEADER",
    "    Return the leader's client address, or nil if it is unknown or there are several Raft "
    "groups.",
    "READ [LINEARIZABLE|LEASE|FOLLOWER|STALE <milliseconds>]",
    "    Set how fresh this connection's reads must be. Without an argument, return the current "
    "level.",
    "SESSION OPEN [<milliseconds>] | CLOSE <session>",
    "    Manage a session for exactly-once writes. It expires after being idle for the given time.",
    "ONCE <session> <sequence> <command> [<arg> ...]",
    "    Apply a write once. Repeating its sequence number in the session returns the first reply.",
    "SLOT <key> [<key> ...]",
    "    Return the slot of each key, its group or partition, and the node that leads it (0: "
    "nobody).",
    "SNAPSHOT [STALE] [PIECES] [PARTIAL]",
    "    Return this node's state as a file, for skein snapshot save. STALE needs no majority.",
    "    With both STALE and PIECES, PARTIAL leaves out the partitions that have no replica.",
    "HELP",
    "    Print this help.",
};

const char *
kv_local_progress_name(enum raft_progress_state state)
{
    switch (state) {
    case RAFT_PROBE:
        return "probe";
    case RAFT_REPLICATE:
        return "replicate";
    case RAFT_SNAPSHOTTING:
        return "snapshot";
    }
    return "?";
}

/* Only a single partition has a leader for all keys. */
static void
partition_leader_address(struct kv_local *local)
{
    struct partition_map_status map_status;
    partition_map_status(local->server->partitions,
                         local->server->layout->count == 1 ? PARTITION_ASK_LEADERS : 0,
                         &map_status);
    const struct partition_node_summary *leader =
        map_status.count == 1
            ? partition_map_status_node(&map_status, map_status.partitions[0].leader)
            : NULL;
    if (leader && leader->client[0] && local->server->options.advertised)
        kv_local_bulk(local, leader->client);
    else
        kv_reply_null(local->out);
    partition_map_status_deinit(&map_status);
}

static void
skein_leader(struct kv_local *local)
{
    struct replica_status status;
    char addr[REPLICA_PLACE_BYTES];
    if (kv_local_is_partitioned(local->server)) {
        partition_leader_address(local);
        return;
    }
    replica_status(local->server->options.replica, &status);
    if (status.leader_client.port == 0 || !local->server->options.advertised) {
        kv_reply_null(local->out);
        return;
    }
    replica_client_format(local->server->options.replica, status.leader_node, addr);
    kv_reply_bulk(local->out, addr, strlen(addr));
}

#define STALE_MS_MAX 3600000

static void
skein_read(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_conn *conn = local->conn;
    enum replica_level level = REPLICA_LINEARIZABLE;
    int64_t ms = 0;
    if (argc == 0) {
        kv_reply_simple(local->out, replica_level_name(kv_conn_read_level(conn)));
        return;
    }
    while (replica_level_name(level) && !kv_local_is(&argv[0], replica_level_name(level)))
        level++;
    bool stale = level == REPLICA_STALE;
    if (!replica_level_name(level) || argc != 1u + stale ||
        (stale &&
         (!kv_resp_integer(argv[1].data, argv[1].count, &ms) || ms < 0 || ms > STALE_MS_MAX))) {
        kv_reply_errorf(local->out,
                        "ERR the read level must be LINEARIZABLE, LEASE, FOLLOWER or STALE <0 to "
                        "%d milliseconds>",
                        STALE_MS_MAX);
        return;
    }
    /* A data node cannot tell; the partition then refuses the read itself. */
    const struct replica *root = local->server->options.replica;
    if (level == REPLICA_LEASE && root && !replica_has_leases(root)) {
        kv_reply_error(local->out, "REFUSED lease reads need a bound on clock drift: start every "
                                   "node with --lease-drift-ppm");
        return;
    }
    conn->reads.level = level;
    conn->reads.is_chosen = true;
    conn->reads.stale_ns = (uint64_t)ms * 1000000;
    kv_reply_simple(local->out, "OK");
}

static bool
has_no_wanted_slot(void *arg, struct partition_summary *summary)
{
    const bool *is_wanted = arg;
    return !memchr(is_wanted + summary->first_slot, true,
                   summary->last_slot - summary->first_slot + 1);
}

static void
partition_slots(struct kv_local *local, const struct kv_arg *keys, uint32_t count)
{
    struct partition_map_status map_status;
    bool *is_wanted = mem_zalloc(KV_SLOT_COUNT * sizeof *is_wanted);
    for (uint32_t i = 0; i < count; i++)
        is_wanted[kv_slot(keys[i])] = true;
    partition_map_status_sparing(local->server->partitions, has_no_wanted_slot, is_wanted,
                                 &map_status);
    mem_free(is_wanted);
    kv_reply_array(local->out, count);
    for (uint32_t i = 0; i < count; i++) {
        uint32_t slot = kv_slot(keys[i]), at = 0;
        while (at < map_status.count && map_status.partitions[at].last_slot < slot)
            at++;
        kv_reply_array(local->out, 3);
        kv_reply_integer(local->out, slot);
        kv_reply_integer(local->out, at < map_status.count ? map_status.partitions[at].id : 0);
        kv_reply_integer(local->out, at < map_status.count ? map_status.partitions[at].leader : 0);
    }
    partition_map_status_deinit(&map_status);
}

static void
skein_slot(struct kv_local *local, const struct kv_arg *keys, uint32_t count)
{
    struct replica_status status;
    if (kv_local_is_partitioned(local->server)) {
        partition_slots(local, keys, count);
        return;
    }
    kv_reply_array(local->out, count);
    for (uint32_t i = 0; i < count; i++) {
        uint32_t slot = kv_slot(keys[i]), group = kv_slot_group(slot, local->server->group_count);
        replica_status(kv_server_group(local->server, group), &status);
        kv_reply_array(local->out, 3);
        kv_reply_integer(local->out, slot);
        kv_reply_integer(local->out, group);
        kv_reply_integer(local->out, status.leader_node);
    }
}

static void
skein_help(struct kv_local *local)
{
    kv_manage_help(local, BASE_COUNT_OF(help), HELP_HEADING);
    for (size_t i = 0; i < BASE_COUNT_OF(help); i++)
        kv_reply_simple(local->out, help[i]);
}

void
kv_local_skein(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    if (kv_local_is(&argv[1], "read"))
        skein_read(local, argv + 2, argc - 2);
    else if (kv_local_is(&argv[1], "slot") && argc > 2)
        skein_slot(local, argv + 2, argc - 2);
    else if (kv_local_is(&argv[1], "slot"))
        kv_local_wrong_arity(local, "skein", "slot");
    else if (kv_local_is(&argv[1], "leader") && argc == 2)
        skein_leader(local);
    else if (kv_local_is(&argv[1], "leader"))
        kv_local_wrong_arity(local, "skein", "leader");
    else if (kv_local_is(&argv[1], "help"))
        skein_help(local);
    else if (!kv_local_manage(local, argv, argc))
        kv_local_unknown_subcommand(local, &argv[1], "SKEIN");
}
