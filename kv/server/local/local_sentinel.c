/* SPDX-License-Identifier: Apache-2.0 */
/* SENTINEL, and the message +switch-master (kv/server/sentinel.h). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/text/host_port.h"
#include "core/housekeeping.h"
#include "kv/command/glob.h"
#include "kv/server/local.h"
#include "net/addr.h"
#include "replica/membership/member_change.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "skein/shard.h"
#include "skein/socket.h"
#include "skein/timer.h"

#define LOOK_NS UINT64_C(50000000)
/* Further names are answered, but not announced. */
#define NAMES_BYTES_MAX 4096u
#define SWITCH_CHANNEL "+switch-master"

struct kv_sentinel {
    bool is_following;
    struct kv_place master;   /* as last announced */
    uint64_t term;            /* in which it was last seen to lead */
    struct wire_writer names; /* each ends with a comma */
    size_t listed_bytes;      /* the configured names come first */
};

/* Takes the next name off a list in which commas end or separate them. */
static struct kv_arg
next_name(struct kv_arg *list)
{
    const uint8_t *comma = memchr(list->data, ',', list->count);
    struct kv_arg name = {list->data, comma ? (size_t)(comma - list->data) : list->count};
    size_t taken = name.count + (comma != NULL);
    *list = (struct kv_arg){list->data + taken, list->count - taken};
    return name;
}

static struct kv_arg
names_of(const struct kv_server *server)
{
    return (struct kv_arg){server->sentinel->names.data, server->sentinel->names.count};
}

static void
add_name(struct kv_server *server, struct kv_arg name)
{
    struct wire_writer *names = &server->sentinel->names;
    if (name.count == 0 || !kv_local_name_ok(&name) || memchr(name.data, ',', name.count) ||
        names->count + name.count >= NAMES_BYTES_MAX)
        return;
    for (struct kv_arg list = names_of(server); list.count > 0;) {
        struct kv_arg known = next_name(&list);
        if (known.count == name.count && memcmp(known.data, name.data, name.count) == 0)
            return;
    }
    wire_put_raw(names, name.data, name.count);
    wire_put_u8(names, ',');
}

void
kv_sentinel_close(struct kv_server *server)
{
    if (server->sentinel)
        wire_writer_deinit(&server->sentinel->names);
    mem_free(server->sentinel);
}

/* ---- following the leader ---- */

static void
publish_switch(struct kv_server *server, const struct kv_place *from, const struct kv_place *to)
{
    struct wire_writer text = {0};
    for (struct kv_arg list = names_of(server); list.count > 0; text.count = 0) {
        struct kv_arg name = next_name(&list);
        kv_local_printf(&text, "%.*s %s %u %s %u", (int)name.count, (const char *)name.data,
                        from->host[0] ? from->host : to->host, from->port, to->host, to->port);
        kv_pubsub_publish(&server->pubsub, false, kv_arg_of(SWITCH_CHANNEL),
                          &(struct kv_arg){text.data, text.count});
    }
    wire_writer_deinit(&text);
}

/* This runs before each answer too, so a master that a client was told of is announced however
 * briefly it leads. A term that this node has missed may have had a leader that another sentinel
 * named, so the master is then announced even if it is the same as before. */
static void
announce_master(struct kv_server *server, const struct kv_places *now)
{
    struct kv_sentinel *sentinel = server->sentinel;
    const struct kv_place *leader = &now->places[0];
    bool is_first = !sentinel->master.id[0];
    if (!is_first && (!now->has_leader || !leader->host[0]))
        return;
    if (!is_first && (leader->node != sentinel->master.node || now->term > sentinel->term + 1))
        publish_switch(server, &sentinel->master, leader);
    sentinel->master = *leader;
    sentinel->term = now->term;
}

static void
follower_main(void *arg)
{
    struct kv_server *server = arg;
    struct kv_places *now = mem_alloc(sizeof(*now));
    do {
        kv_local_places(server, now);
        announce_master(server, now);
    } while (skein_sleep(housekeeping_deadline(LOOK_NS)) == 0);
    mem_free(now);
}

static void
begin(struct kv_server *server)
{
    const struct kv_server_options *options = &server->options;
    if (!server->sentinel)
        server->sentinel = mem_zalloc(sizeof(*server->sentinel));
    if (server->sentinel->is_following || server->stopping)
        return;
    for (struct kv_arg list = kv_arg_of(options->sentinel_names ? options->sentinel_names : "");
         list.count > 0;)
        add_name(server, next_name(&list));
    if (options->cluster_name)
        add_name(server, kv_arg_of(options->cluster_name));
    server->sentinel->listed_bytes = server->sentinel->names.count;
    server->sentinel->is_following =
        skein_spawn(&server->scope, "sentinel", follower_main, server, SKEIN_STACK_SMALL) == 0;
}

void
kv_sentinel_note_topic(struct kv_server *server, bool is_pattern, struct kv_arg topic)
{
    if (is_pattern ? kv_glob_match(topic.data, topic.count, SWITCH_CHANNEL, strlen(SWITCH_CHANNEL))
                   : kv_local_is(&topic, SWITCH_CHANNEL))
        begin(server);
}

/* ---- the command ---- */

/* **Ownership**: mem_free. A sentinel's reply cannot leave the host open, as CLUSTER SLOTS can, and
 * the TLS ports of other nodes are not known. */
static struct kv_places *
look(struct kv_local *local)
{
    struct kv_places *shard = mem_alloc(sizeof(*shard));
    struct skein_addr addr = local->server->ports.addr;
    char text[NET_ADDR_TEXT_BYTES];
    kv_local_places(local->server, shard);
    announce_master(local->server, shard);
    (void)!skein_socket_local_addr(skein_stream_socket(local->conn->stream), &addr);
    net_addr_format(&addr, text);
    for (struct kv_place *place = shard->places; place < shard->places + shard->count; place++) {
        if (!place->host[0])
            host_port_copy_host(text, place->host, sizeof place->host);
        if (!local->conn->tls || !place->is_self)
            continue;
        place->port = local->server->ports.tls_addr.port;
        shard->places[0] = *place;
        shard->count = shard->up_count = 1;
    }
    return shard;
}

static void
put_pair(struct kv_local *local, const char *name, const char *value)
{
    kv_local_bulk(local, name);
    kv_local_bulk(local, value);
}

static void
put_number(struct kv_local *local, const char *name, uint64_t value)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, value);
    put_pair(local, name, text);
}

/* Begins a map with @more_count further pairs. */
static void
put_instance(struct kv_local *local, struct kv_arg name, const struct kv_place *place,
             const char *role, uint64_t more_count)
{
    char flags[48];
    snprintf(flags, sizeof flags, "%s%s%s", place->is_up ? "" : "s_down,", role,
             place->is_up ? "" : ",disconnected");
    kv_local_map(local, 5 + more_count);
    kv_local_bulk(local, "name");
    kv_reply_bulk(local->out, name.data, name.count);
    put_pair(local, "ip", place->host);
    put_number(local, "port", place->port);
    put_pair(local, "runid", place->id);
    put_pair(local, "flags", flags);
}

/* A standalone server lists no replicas, because every node calls itself a master, and a client
 * that checks a replica's role would reconnect for ever. */
static uint32_t
count_replicas(const struct kv_local *local, const struct kv_places *shard)
{
    return local->server->options.redis_mode == KV_REDIS_STANDALONE ? 0 : shard->count - 1;
}

static void
put_master(struct kv_local *local, const struct kv_places *shard, struct kv_arg name)
{
    put_instance(local, name, &shard->places[0], "master", 5);
    put_pair(local, "role-reported", "master");
    put_number(local, "config-epoch", shard->term);
    put_number(local, "num-slaves", count_replicas(local, shard));
    put_number(local, "num-other-sentinels", shard->count - 1);
    put_number(local, "quorum", shard->count / 2 + 1);
}

static void
sentinel_masters(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_places *shard = look(local);
    struct kv_arg names = {local->server->sentinel->names.data,
                           local->server->sentinel->listed_bytes};
    uint64_t count = 0;
    for (size_t i = 0; i < names.count; i++)
        count += names.data[i] == ',';
    kv_reply_array(local->out, count);
    while (names.count > 0)
        put_master(local, shard, next_name(&names));
    mem_free(shard);
}

static void
sentinel_master(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_places *shard = look(local);
    put_master(local, shard, argv[2]);
    mem_free(shard);
}

static void
sentinel_address(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_places *shard = look(local);
    add_name(local->server, argv[2]);
    kv_reply_array(local->out, 2);
    put_number(local, shard->places[0].host, shard->places[0].port);
    mem_free(shard);
}

static void
sentinel_replicas(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_places *shard = look(local);
    const struct kv_place *master = shard->places;
    char name[REPLICA_HOST_BYTES + 8];
    uint32_t count = count_replicas(local, shard);
    kv_reply_array(local->out, count);
    for (const struct kv_place *place = master + 1; place <= master + count; place++) {
        snprintf(name, sizeof name, "%s:%u", place->host, place->port);
        put_instance(local, kv_arg_of(name), place, "slave", 4);
        put_pair(local, "role-reported", "slave");
        put_pair(local, "master-link-status", place->is_up ? "ok" : "err");
        put_pair(local, "master-host", master->host);
        put_number(local, "master-port", master->port);
    }
    mem_free(shard);
}

static void
sentinel_sentinels(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_places *shard = look(local);
    uint32_t other_count = 0; /* a witness is not among the places */
    for (uint32_t i = 0; i < shard->count; i++)
        other_count += !shard->places[i].is_self;
    kv_reply_array(local->out, other_count);
    for (const struct kv_place *place = shard->places; place < shard->places + shard->count;
         place++)
        if (!place->is_self)
            put_instance(local, kv_arg_of(place->id), place, "sentinel", 0);
    mem_free(shard);
}

/* Voters that this node has never heard from, and witnesses, count although they have no place. */
static bool
has_quorum(struct replica *root)
{
    struct replica_status status;
    struct replica_node nodes[REPLICA_NODES_MAX + 1];
    replica_status(root, &status);
    const struct raft_config *config = &status.raft.config;
    uint32_t node_count = replica_nodes(root, nodes), voter_count = 0, up_count = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        if (!(config->roles[i] & RAFT_VOTER))
            continue;
        voter_count++;
        for (uint32_t n = 0; n < node_count; n++)
            up_count += nodes[n].is_up && nodes[n].node == replica_raft_node(config->ids[i]);
    }
    return up_count > voter_count / 2;
}

static void
sentinel_ckquorum(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_places *shard = look(local);
    struct replica *root = local->server->options.replica;
    if (!root || has_quorum(root))
        kv_reply_simplef(local->out,
                         "OK %u usable Sentinels. Quorum and failover authorization can be reached",
                         shard->up_count);
    else
        kv_reply_errorf(local->out, "NOQUORUM %u usable Sentinels, which is not a majority",
                        shard->up_count);
    mem_free(shard);
}

static void
sentinel_myid(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    char id[KV_PLACE_ID_DIGITS + 1];
    snprintf(id, sizeof id, "%0*x", KV_PLACE_ID_DIGITS, local->server->options.node);
    kv_local_bulk(local, id);
}

const struct kv_arg kv_sentinel_failover_argv[] = {{(const uint8_t *)"SKEIN", 5},
                                                   {(const uint8_t *)"TRANSFER", 8}};

/* The operation runs as under its own name, and its reply is put into Sentinel's words. */
static void
sentinel_failover(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct wire_writer reply = {0};
    kv_local_skein(&(struct kv_local){local->server, local->conn, &reply},
                   kv_sentinel_failover_argv, BASE_COUNT_OF(kv_sentinel_failover_argv));
    enum kv_error_code error = kv_reply_error_code(bytes_borrow(reply.data, reply.count));
    const uint8_t *cause = memchr(reply.data, ' ', reply.count);
    if (error == KV_NO_ERROR) {
        kv_reply_simple(local->out, "OK");
    } else if (error == KV_ERROR_NOTLEADER || error == KV_ERROR_UNKNOWN || !cause) {
        wire_put_raw(local->out, reply.data, reply.count);
    } else {
        kv_local_printf(local->out, "-NOGOODSLAVE");
        wire_put_raw(local->out, cause, (size_t)(reply.data + reply.count - cause));
    }
    wire_writer_deinit(&reply);
}

void
kv_local_sentinel(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct kv_subcommand rows[] = {
        {"ckquorum", 3, sentinel_ckquorum, "<name>", "Check that a majority of the nodes is up."},
        {"failover", 3, sentinel_failover, "<name>", "Transfer leadership to another node."},
        {"get-master-addr-by-name", 3, sentinel_address, "<name>", "Return the leader's address."},
        {"master", 3, sentinel_master, "<name>", "Describe the leader."},
        {"masters", 2, sentinel_masters, "", "Describe the leader under each configured name."},
        {"myid", 2, sentinel_myid, "", "Return the ID of this node."},
        {"replicas", 3, sentinel_replicas, "<name>", "Describe the nodes that do not lead."},
        {"sentinels", 3, sentinel_sentinels, "<name>", "Describe the other nodes."},
        {"slaves", 3, sentinel_replicas, "<name>", "The same as REPLICAS."}};
    begin(local->server);
    kv_local_dispatch(local, "SENTINEL", rows, BASE_COUNT_OF(rows), argv, argc);
}
