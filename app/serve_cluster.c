/* SPDX-License-Identifier: Apache-2.0 */
#include "app/serve_cluster.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "app/serve_config.h"
#include "base/utf8.h"
#include "cluster/recovery/pilot.h"
#include "cluster/partition/owner.h"
#include "kv/directory.h"
#include "net/addr.h"
#include "replica/membership/member_change.h"
#include "skein/file.h"
#include "skein/memory.h"

#ifdef SKEIN_HAVE_CLUSTER

#define SECRET_FILE_BYTES_MAX 4096
#define PEER_PORT_BELOW 200

/* Editors and shells add a byte order mark or a line ending, which must not change the secret. */
static int
read_secret(const char *path, void **out_file, struct skein_cluster_options *options,
            char out_why[512])
{
    size_t count;
    int rc = skein_file_load(path, SECRET_FILE_BYTES_MAX, out_file, &count);
    if (rc < 0) {
        snprintf(out_why, 512, "--secret-file %.300s: %s", path,
                 rc == -SKEIN_ETOOBIG ? "larger than 4096 bytes" : skein_error_text(rc));
        return rc;
    }
    const char *at = *out_file, *end = at + count;
    bool is_utf16 = utf16_marked(at, count);
    at += utf8_mark_bytes(at, count);
    while (at < end && *at && strchr(" \t\r\n", *at))
        at++;
    while (end > at && end[-1] && strchr(" \t\r\n", end[-1]))
        end--;
    options->secret = at;
    options->secret_bytes = (size_t)(end - at);
    if (!is_utf16 && options->secret_bytes >= SKEIN_CLUSTER_SECRET_BYTES_MIN)
        return 0;
    snprintf(out_why, 512, "--secret-file %.300s: %s", path,
             is_utf16 ? "it is UTF-16; save it as UTF-8"
                      : "a secret needs at least 16 bytes; make one with: openssl rand -hex 32");
    return -SKEIN_EINVALID;
}

static void
fill_defaults(struct serve_config *config)
{
    struct skein_addr *gossip = &config->cluster.gossip;
    if (!config->node.replica.data_dir)
        config->node.replica.data_dir = "skein-node";
    /* The others dial Raft at the address that they know from gossip. */
    if (!gossip->port) {
        *gossip = config->peer_listen.port ? config->peer_listen
                                           : (struct skein_addr){.ip = {[10] = 0xff, 0xff}};
        gossip->port = SKEIN_CLUSTER_PORT;
    }
    if (!config->peer_listen.port) {
        config->peer_listen = *gossip;
        config->peer_listen.port -= PEER_PORT_BELOW;
    }
}

int
serve_cluster_open(struct serve_config *config, char out_why[512])
{
    struct serve_cluster *cluster = &config->cluster;
    const struct replica_options *replica = &config->node.replica;
    char listen[NET_ADDR_TEXT_BYTES];
    void *secret_file = NULL;
    fill_defaults(config);
    struct pilot_options options = {
        .cluster = {.cluster_name = replica->cluster_name,
                    .key = config->keys.key_path ? &config->keys.key : NULL,
                    .listen = net_addr_format(&cluster->gossip, listen),
                    .discover = cluster->discover,
                    .zone = cluster->zone,
                    .expect_count = replica->join ? 0 : cluster->expect_count,
                    .witness = replica->witness},
        .data_dir = replica->data_dir,
        .machine_ops = &kv_machine_disk_ops, /* for the names of its files, if it has any */
        .peer_port = config->peer_listen.port,
        .voter_count = cluster->expect_count,
        .wants_data = cluster->learner,
        .replace_after_ns = cluster->replace_after_ns};
    struct partition_owner owner;
    if (partition_owner_read(replica->data_dir, &owner, out_why) == 0)
        options.kept_node = owner.node;
    int rc = kv_directory_check(&config->node, out_why);
    if (rc == 0)
        rc = read_secret(cluster->secret_path, &secret_file, &options.cluster, out_why);
    if (rc == 0)
        rc = pilot_open(&cluster->pilot, &options, out_why);
    skein_free(secret_file);
    if (rc == 0)
        out_why[0] = '\0';
    return rc;
}

int
serve_cluster_take_seat(struct serve_config *config, char out_why[512])
{
    struct seat seat;
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    int rc = pilot_take_seat(config->cluster.pilot, &seat, out_why);
    if (rc < 0)
        return rc;
    config->keys.key = *pilot_key(config->cluster.pilot);
    if (!skein_public_key_equal(&roster_find(&seat.roster, seat.node)->key,
                                &config->keys.key.public_key)) {
        snprintf(out_why, 512,
                 "%.300s belongs to a node with another key; give the --key of its first start, or "
                 "an empty directory",
                 config->node.replica.data_dir);
        return -SKEIN_EIDENTITY;
    }
    config->node.replica.node = seat.node;
    config->node.replica.join = seat.kind == SEAT_INVITED;
    config->peers.count = seat.roster.count;
    memcpy(config->peers.list, seat.roster.peers, sizeof config->peers.list);
    obs_log(OBS_INFO, "serve", "identity", "node=%u key=%s data=%.200s", seat.node,
            skein_public_key_format(&config->keys.key.public_key, text),
            config->node.replica.data_dir);
    return serve_config_check(config, out_why);
}

void
serve_cluster_apply(struct serve_cluster *cluster, struct link_tcp_options *link)
{
    link->locate = cluster->pilot ? pilot_locate : NULL;
    link->locate_arg = cluster->pilot;
}

int
serve_cluster_run(struct serve_config *config, struct kv_node *node, char out_why[512])
{
    struct serve_cluster *cluster = &config->cluster;
    struct skein_addr clients = kv_node_addr(node);
    if (!net_addr_is_unspecified(&clients) || clients.port == 0)
        clients = kv_node_tls_addr(node);
    bool is_unknown = net_addr_is_unspecified(&clients) && config->node.advertise.port == 0;
    int rc = pilot_run(cluster->pilot, kv_node_replica(node), is_unknown ? clients.port : 0);
    cluster->must_retire = rc < 0;
    if (rc < 0)
        snprintf(out_why, 512, "the leader has given this node's number to another node");
    return rc;
}

int
serve_cluster_on_end(struct serve_config *config, struct replica *replica, int failure,
                     char why[512])
{
    struct serve_cluster *cluster = &config->cluster;
    struct replica_member members[RAFT_MEMBERS_MAX];
    if (failure != -SKEIN_EREMOVED || !cluster->pilot ||
        !(cluster->replace_after_ns || cluster->must_retire) || pilot_retire(cluster->pilot) < 0)
        return failure;
    /* A node that has not applied its removal was away, so no operator asked it to stop. It exits
     * with a failure, after which a supervisor starts it again. */
    bool was_away = false;
    for (uint32_t i = replica_members(replica, members); i-- > 0;)
        was_away |= members[i].node == config->node.replica.node;
    snprintf(why, 512,
             "node %u is no member any more; at its next start it moves its data to %.300s/removed "
             "and becomes a spare",
             config->node.replica.node, config->node.replica.data_dir);
    return was_away ? -SKEIN_EAGAIN : failure;
}

void
serve_cluster_close(struct serve_cluster *cluster)
{
    pilot_close(cluster->pilot);
    cluster->pilot = NULL;
}

#else /* Opening fails, so there is never anything to do. */

int
serve_cluster_open(struct serve_config *config, char out_why[512])
{
    snprintf(out_why, 512, "--discover needs a build with the features msg and tls");
    return -EOPNOTSUPP;
}

int
serve_cluster_take_seat(struct serve_config *config, char out_why[512])
{
    return -EOPNOTSUPP;
}

int
serve_cluster_run(struct serve_config *config, struct kv_node *node, char out_why[512])
{
    return -EOPNOTSUPP;
}

void
serve_cluster_apply(struct serve_cluster *cluster, struct link_tcp_options *link)
{
}

int
serve_cluster_on_end(struct serve_config *config, struct replica *replica, int failure,
                     char why[512])
{
    return failure;
}

void
serve_cluster_close(struct serve_cluster *cluster)
{
}

#endif
