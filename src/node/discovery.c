/* SPDX-License-Identifier: Apache-2.0 */
#include "node/discovery.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cluster/admin/insight.h"
#include "core/io/text_file.h"
#include "node/node.h"
#include "cluster/recovery/reconciler.h"
#include "cluster/partition/replica/owner.h"
#include "net/addr.h"
#include "obs/log.h"
#include "replica/membership/member_change.h"
#include "skein/file.h"

#ifdef SKEIN_HAVE_CLUSTER

#define SECRET_FILE_BYTES_MAX 4096
#define PEER_PORT_BELOW 200

/* The secret may be random bytes, but white space around it comes from an editor or a shell. */
static int
read_secret(const char *path, struct text_file *out_file, struct skein_cluster_options *options,
            char out_why[512])
{
    int rc = text_file_load(out_file, path, SECRET_FILE_BYTES_MAX, TEXT_FILE_OPAQUE);
    if (rc < 0) {
        snprintf(out_why, 512, "--secret-file %.300s: %s", path, out_file->why);
        return rc == -SKEIN_EFORMAT ? -SKEIN_EINVALID : rc;
    }
    text_file_trim(out_file);
    options->secret = out_file->text;
    options->secret_bytes = out_file->bytes;
    if (options->secret_bytes >= SKEIN_CLUSTER_SECRET_BYTES_MIN)
        return 0;
    snprintf(out_why, 512,
             "--secret-file %.300s: a secret needs at least 16 bytes; make one with: openssl rand "
             "-hex 32",
             path);
    return -SKEIN_EINVALID;
}

static void
fill_defaults(struct node_settings *settings)
{
    struct skein_addr *gossip = &settings->discovery.gossip;
    if (!settings->replica.data_dir)
        settings->replica.data_dir = "skein-node";
    /* Gossip and Raft default to the same IP address, because other nodes dial Raft at the address
     * that they know from gossip. */
    if (!gossip->port) {
        *gossip = settings->peer_listen.port ? settings->peer_listen
                                             : (struct skein_addr){.ip = {[10] = 0xff, 0xff}};
        gossip->port = SKEIN_CLUSTER_PORT;
    }
    if (!settings->peer_listen.port) {
        settings->peer_listen = *gossip;
        settings->peer_listen.port -= PEER_PORT_BELOW;
    }
}

int
node_discovery_open(struct node *node, char out_why[512])
{
    struct node_settings *settings = node->settings;
    struct node_discovery *cluster = &settings->discovery;
    const struct replica_options *replica = &settings->replica;
    char listen[NET_ADDR_TEXT_BYTES];
    struct text_file secret_file = {0};
    fill_defaults(settings);
    struct reconciler_options options = {
        .cluster = {.cluster_name = replica->cluster_name,
                    .key = settings->keys.key_path ? &settings->keys.key : NULL,
                    .listen = net_addr_format(&cluster->gossip, listen),
                    .discover = cluster->discover,
                    .zone = settings->partitions.zone,
                    .expect_count = replica->join ? 0 : cluster->expect_count,
                    .witness = replica->witness},
        .data_dir = replica->data_dir,
        .machine_ops = node->service->files,
        .election_ns = replica->election_ticks * replica->tick_ns,
        .peer_port = settings->peer_listen.port,
        .voter_count = cluster->expect_count,
        .live_voter_count = &cluster->voter_count,
        .wants_data = cluster->learner};
    struct partition_owner owner;
    if (partition_owner_read(replica->data_dir, &owner, out_why) == 0)
        options.kept_node = owner.node;
    int rc = node->service->check_directory(node, out_why);
    if (rc == 0)
        rc = read_secret(cluster->secret_path, &secret_file, &options.cluster, out_why);
    if (rc == 0)
        rc = reconciler_open(&cluster->reconciler, &options, out_why);
    text_file_deinit(&secret_file);
    if (rc == 0)
        out_why[0] = '\0';
    return rc;
}

int
node_discovery_take_assignment(struct node_settings *settings, char out_why[512])
{
    struct assignment assignment;
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    int rc = reconciler_take_assignment(settings->discovery.reconciler, &assignment, out_why);
    if (rc < 0)
        return rc;
    settings->keys.key = *reconciler_key(settings->discovery.reconciler);
    if (!skein_public_key_equal(&roster_find(&assignment.roster, assignment.node)->key,
                                &settings->keys.key.public_key)) {
        snprintf(out_why, 512,
                 "%.300s belongs to a node with another key; give the --key of its first start, or "
                 "an empty directory",
                 settings->replica.data_dir);
        return -SKEIN_EIDENTITY;
    }
    settings->replica.node = assignment.node;
    settings->replica.join = assignment.kind == ASSIGNMENT_INVITED;
    settings->replica.expect_count = settings->discovery.expect_count;
    settings->replica.wanted_voter_count = &settings->discovery.voter_count;
    settings->peers.count = assignment.roster.count;
    memcpy(settings->peers.list, assignment.roster.peers, sizeof settings->peers.list);
    obs_log(OBS_INFO, "serve", "identity", "node=%u key=%s data=%.200s", assignment.node,
            skein_public_key_format(&settings->keys.key.public_key, text),
            settings->replica.data_dir);
    return node_settings_check(settings, out_why);
}

void
node_discovery_apply(struct node_discovery *cluster, struct link_tcp_options *link)
{
    link->locate = cluster->reconciler ? reconciler_locate : NULL;
    link->locate_arg = cluster->reconciler;
}

int
node_discovery_run(struct node *node, char out_why[512])
{
    struct node_settings *settings = node->settings;
    struct node_discovery *cluster = &settings->discovery;
    struct skein_addr clients = node->addr;
    if (!net_addr_is_unspecified(&clients) || clients.port == 0)
        clients = node->tls_addr;
    bool is_unknown = net_addr_is_unspecified(&clients) && settings->advertise.addr.port == 0;
    if (node->admin) {
        admin_use_standbys(node->admin, reconciler_standbys, cluster->reconciler);
        admin_use_discovery(node->admin, reconciler_findings, cluster->reconciler);
    }
    int rc = reconciler_run(cluster->reconciler, node->replicas->root, &node->replicas->detector,
                            is_unknown ? clients.port : 0);
    cluster->must_retire = rc < 0;
    if (rc < 0)
        snprintf(out_why, 512, "the leader has given this node's number to another node");
    return rc;
}

int
node_discovery_on_end(struct node_settings *settings, struct replica *replica, int failure,
                      char why[512])
{
    struct node_discovery *cluster = &settings->discovery;
    struct replica_member members[RAFT_MEMBERS_MAX];
    if (failure != -SKEIN_EREMOVED || !cluster->reconciler ||
        !(settings->partitions.replace_after_ns || cluster->must_retire) ||
        reconciler_retire(cluster->reconciler) < 0)
        return failure;
    /* If this node is still in its own member list, it was offline when it was removed, so no
     * operator asked it to stop. It then exits with a failure, so that a supervisor restarts it. */
    bool was_away = false;
    for (uint32_t i = replica_members(replica, members); i-- > 0;)
        was_away |= members[i].node == settings->replica.node;
    snprintf(why, 512,
             "node %u is no longer a member; at its next start it moves its data to %.300s/removed "
             "and becomes a spare",
             settings->replica.node, settings->replica.data_dir);
    return was_away ? -SKEIN_EAGAIN : failure;
}

void
node_discovery_close(struct node_discovery *cluster)
{
    reconciler_close(cluster->reconciler);
    cluster->reconciler = NULL;
}

#else /* Without discovery, opening fails and the other functions have nothing to do. */

int
node_discovery_open(struct node *node, char out_why[512])
{
    snprintf(out_why, 512, "--discover needs a build with the features msg and tls");
    return -EOPNOTSUPP;
}

int
node_discovery_take_assignment(struct node_settings *settings, char out_why[512])
{
    return -EOPNOTSUPP;
}

int
node_discovery_run(struct node *node, char out_why[512])
{
    return -EOPNOTSUPP;
}

void
node_discovery_apply(struct node_discovery *cluster, struct link_tcp_options *link)
{
}

int
node_discovery_on_end(struct node_settings *settings, struct replica *replica, int failure,
                      char why[512])
{
    return failure;
}

void
node_discovery_close(struct node_discovery *cluster)
{
}

#endif
