/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/foreign_cluster.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "disk/smallfile.h"
#include "replica/reconfig/reconfig.h"
#include "replica/membership/cluster_id.h"
#include "replica/membership/witness.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/file.h"
#include "skein/shard.h"

#define ASK_NS UINT64_C(2000000000)
/* A foreign cluster that is heard for this long has not stopped at its start, so it is serving too.
 */
#define SERVING_NS (3 * ASK_NS)
/* Long enough for a status message to every peer, and for a claim to the older cluster. */
#define YIELD_NS UINT64_C(1500000000)
/* A meeting is logged once in this time, and reported until this long after the last claim. */
#define REPORT_NS UINT64_C(10000000000)

/* It holds the id of the cluster that has yielded, so it does not bind a later one. */
#define YIELDED_NAME "yielded"
#define YIELDED_VERSION 1
static const char yielded_magic[8] = {'S', 'K', 'E', 'I', 'N', 'Y', 'L', 'D'};

/* ---- a node that was never admitted ---- */

bool
foreign_cluster_is_unadmitted(const struct host *host)
{
    if (host->identity.state != BOOTSTRAP_JOINING || host->identity.let_in_index ||
        host->options.is_partition)
        return false;
    for (uint32_t i = 0; i < host->group_count; i++) {
        struct raft_status status;
        if (!host->groups[i]->raft)
            return false;
        raft_status(host->groups[i]->raft, &status);
        if (status.last_index > 0 || status.hard_state.term > 0)
            return false;
    }
    return true;
}

/* The node holds nothing and has promised nothing, so it may become a new disk. Its empty log bears
 * the cluster's id, and has to go. After a crash between the steps it applies as before. */
static void
forget_cluster(struct host *host)
{
    struct identity old = host->identity, fresh;
    old.log_begun = false;
    identity_draw(&fresh, old.name, old.node);
    if (witness_is(old.incarnation))
        identity_make_witness(&fresh);
    fresh.group_count = old.group_count;
    fresh.rejoined = true;
    int rc = identity_write(host->data_dir, &old);
    rc = rc ? rc : skein_file_remove_tree(host->wal_dir);
    rc = rc ? rc : skein_file_sync_directory(host->data_dir);
    rc = rc ? rc : identity_write(host->data_dir, &fresh);
    host_fail(host, rc ? rc : -SKEIN_EAGAIN,
              "%.200s: this node was waiting to join a cluster that never admitted it, and node %u "
              "now serves a newer cluster, as after a restore. To join the newer cluster, %sstart "
              "this node again",
              host->data_dir, host->foreign_cluster.successor_node,
              rc ? "empty the directory and " : "");
}

/* ---- before a cluster of one serves ---- */

bool
foreign_cluster_is_possible(const struct host *host)
{
    const struct identity *identity = &host->identity;
    return identity->state == BOOTSTRAP_MEMBER && identity->map.count == 1 &&
           !identity->recovered && host->configured.count > 1 && host->groups[0]->config.count == 1;
}

bool
foreign_cluster_awaits_members(const struct host *host, uint64_t now_ns)
{
    return host->foreign_cluster.is_first_start && host->configured.count == 1 &&
           now_ns - host->started_ns < host->link->await_members_ns;
}

bool
foreign_cluster_holds_requests(const struct host *host, uint64_t now_ns)
{
    if (host->foreign_cluster.yield_ns || foreign_cluster_awaits_members(host, now_ns))
        return true;
    return now_ns - host->started_ns < ASK_NS && foreign_cluster_is_possible(host) &&
           host->foreign_cluster.harmless_mask != (1u << host->peer_count) - 1;
}

void
foreign_cluster_on_message(struct host *host, uint32_t from,
                           const struct bootstrap_message *message)
{
    struct foreign_cluster_watch *watch = &host->foreign_cluster;
    const struct peer *peer = host_peer(host, from);
    uint64_t now_ns = skein_now_ns();
    if (!peer || !foreign_cluster_is_possible(host) || watch->yield_ns)
        return;
    if (message->state == BOOTSTRAP_UNINITIALIZED ||
        memcmp(message->map.cluster, host->identity.map.cluster, 16) == 0) {
        watch->harmless_mask |= 1u << (peer - host->peers);
        return;
    }
    if (message->join) /* it has only heard of that cluster */
        return;
    if (watch->heard_ns == 0 || now_ns - watch->heard_ns > ASK_NS) {
        watch->heard_since_ns = now_ns;
        host_log(host, OBS_ERROR, "a peer belongs to another cluster",
                 "peer=%u fix=\"restore a backup on one node only; start the others on empty "
                 "data directories\"",
                 from);
    }
    watch->heard_ns = now_ns;
    /* Claims settle it between two that serve, unless neither id has a time. */
    const uint8_t *own = host->identity.map.cluster, *other = message->map.cluster;
    bool is_tie = now_ns - watch->heard_since_ns > SERVING_NS && !cluster_id_is_older(own, other) &&
                  !cluster_id_is_older(other, own);
    if (foreign_cluster_holds_requests(host, now_ns) || (is_tie && from < host->options.node))
        host_fail(
            host, -SKEIN_EIDENTITY,
            "%.200s: is a cluster of its own, as after a restore, and node %u belongs to another "
            "cluster. Restore a backup on one node only, and start all others on empty data "
            "directories. If clients have written to either cluster, save a backup of it first",
            host->data_dir, from);
}

/* ---- yielding ---- */

void
foreign_cluster_explain_yield(const char *dir, char out_why[512])
{
    snprintf(
        out_why, 512,
        "%.120s: its cluster has met an older cluster of the same name, and has stopped serving. "
        "To join the older one, empty this directory. To keep this cluster, or to save a backup of "
        "it, stop the older one or cut it off, and delete the file " YIELDED_NAME
        " in each node's data directory",
        dir);
}

int
foreign_cluster_check_yield(const char *dir, const uint8_t id[CLUSTER_ID_BYTES], char out_why[512])
{
    struct bytes stored = {0};
    int rc =
        smallfile_read(dir, YIELDED_NAME, yielded_magic, YIELDED_VERSION, 256, &stored, out_why);
    bool has_yielded = rc == 0 && stored.count == CLUSTER_ID_BYTES &&
                       memcmp(stored.data, id, CLUSTER_ID_BYTES) == 0;
    bytes_unref(&stored);
    if (rc == -ENOENT)
        out_why[0] = '\0';
    /* A damaged file is no reason to quarantine the node's state, as -SKEIN_ECORRUPT would be. */
    if (!has_yielded && rc != -SKEIN_ECORRUPT)
        return rc == -ENOENT ? 0 : rc;
    foreign_cluster_explain_yield(dir, out_why);
    return -SKEIN_EIDENTITY;
}

void
foreign_cluster_store_yield(const char *dir, uint32_t node, const uint8_t id[CLUSTER_ID_BYTES])
{
    int rc =
        smallfile_write(dir, YIELDED_NAME, yielded_magic, YIELDED_VERSION, id, CLUSTER_ID_BYTES);
    if (rc < 0)
        obs_log(OBS_ERROR, "replica", "cannot write the file " YIELDED_NAME, "node=%u error=%s",
                node, skein_error_name(rc));
}

int
foreign_cluster_open(struct host *host, char out_why[512])
{
    host->foreign_cluster.is_first_start = !host->identity.log_begun;
    return foreign_cluster_check_yield(host->data_dir, host->identity.map.cluster, out_why);
}

static void
begin_yield(struct host *host, uint32_t from)
{
    if (host->foreign_cluster.yield_ns)
        return;
    obs_log(OBS_ERROR, "replica", "this is the younger of two clusters and stops serving",
            "node=%u from=%u", host->options.node, from);
    host->foreign_cluster.yield_ns = skein_deadline_in(YIELD_NS);
    host->status_msg.next_ns = 0;
    driver_signal(host);
}

void
foreign_cluster_turn(struct host *host, uint64_t now_ns)
{
    struct foreign_cluster_watch *watch = &host->foreign_cluster;
    char why[512];
    if (watch->successor_node && host->failure == 0 && foreign_cluster_is_unadmitted(host))
        forget_cluster(host);
    if (!watch->yield_ns)
        return;
    if (!watch->yield_is_stored) {
        /* Without the file, a supervisor's restart would serve until the next meeting. */
        watch->yield_is_stored = true;
        foreign_cluster_store_yield(host->data_dir, host->options.node, host->identity.map.cluster);
    }
    if (now_ns < watch->yield_ns)
        return;
    foreign_cluster_explain_yield(host->data_dir, why);
    host_fail(host, -SKEIN_EIDENTITY, "%s", why);
}

/* ---- claims ---- */

/* A replica that has halted leads only to hand over, and serves nothing meanwhile. */
static bool
has_halted(const struct replica *replica, uint32_t node)
{
    const struct peer *peer = host_peer(replica->host, node);
    if (!peer)
        return replica->quarantine.cause == QUARANTINE_FATAL_ENTRY;
    return quarantine_peer_is_unfit(replica, node) &&
           replica->views[peer - replica->host->peers].quarantine.cause == QUARANTINE_FATAL_ENTRY;
}

void
foreign_cluster_claim(void *owner, struct link_claim *out_claim)
{
    const struct host *host = owner;
    const struct replica *first = host->groups[0];
    *out_claim = (struct link_claim){.yields = host->foreign_cluster.yield_ns != 0};
    if (host->options.is_partition || !first->raft)
        return;
    uint64_t leader = raft_leader(first->raft);
    memcpy(out_claim->cluster, host->identity.map.cluster, CLUSTER_ID_BYTES);
    /* A learner remembers its leader for ever, so knowing one is not enough. */
    out_claim->serves = leader != RAFT_NONE && members_answers(first, replica_raft_node(leader)) &&
                        !has_halted(first, replica_raft_node(leader)) && host->failure == 0 &&
                        !foreign_cluster_holds_requests(host, skein_now_ns());
}

/* @other is NULL if only the other side knows both ids. */
static void
report_meeting(struct host *host, uint32_t node, const uint8_t *other)
{
    struct foreign_cluster_watch *watch = &host->foreign_cluster;
    char own_text[CLUSTER_ID_TEXT_BYTES], other_text[CLUSTER_ID_TEXT_BYTES];
    watch->met_node = node;
    watch->met_ns = skein_now_ns();
    if (watch->logged_ns && watch->met_ns - watch->logged_ns < REPORT_NS)
        return;
    watch->logged_ns = watch->met_ns;
    obs_log(OBS_ERROR, "replica", "met another cluster of the same name",
            "node=%u cluster=%s peer=%u peer_cluster=%s fix=\"stop the nodes of the cluster that "
            "you do not want, and empty their data directories\"",
            host->options.node, cluster_id_format(host->identity.map.cluster, own_text), node,
            other ? cluster_id_format(other, other_text) : "unknown");
}

static bool
is_foreign(const struct host *host, const struct link_claim *claim)
{
    return host->identity.state != BOOTSTRAP_UNINITIALIZED && cluster_id_is_set(claim->cluster) &&
           memcmp(claim->cluster, host->identity.map.cluster, CLUSTER_ID_BYTES) != 0;
}

static void
judge_claim(struct host *host, uint32_t from, const struct link_claim *claim)
{
    if (host->identity.state == BOOTSTRAP_UNINITIALIZED || !cluster_id_is_set(claim->cluster))
        return;
    if (!is_foreign(host, claim)) {
        if (claim->yields)
            begin_yield(host, from);
        return;
    }
    report_meeting(host, from, claim->cluster);
    /* What is left of an older cluster, without a leader, does not stop the one that replaced it.
     */
    if (claim->serves && cluster_id_is_older(claim->cluster, host->identity.map.cluster))
        begin_yield(host, from);
}

void
foreign_cluster_on_claim(struct host *host, uint32_t from, const struct link_claim *claim)
{
    judge_claim(host, from, claim);
    /* Only towards the younger cluster, so that it never goes back and forth. A ticket names the
     * cluster that the operator wants. */
    if (claim->serves && is_foreign(host, claim) && host->keys.ticket.count == 0 &&
        cluster_id_is_older(host->identity.map.cluster, claim->cluster) &&
        skein_now_ns() - host->started_ns > ASK_NS && foreign_cluster_is_unadmitted(host)) {
        host->foreign_cluster.successor_node = from;
        driver_signal(host);
    }
}

bool
foreign_cluster_on_unknown_peer(void *owner, uint32_t node, const struct link_claim *claim,
                                struct bytes credential)
{
    struct host *host = owner;
    bool listens = foreign_cluster_awaits_members(host, skein_now_ns());
    if (listens && host->identity.state == BOOTSTRAP_UNINITIALIZED &&
        cluster_id_is_set(claim->cluster)) {
        host_fail(host, -SKEIN_EIDENTITY,
                  "%.120s is empty, but node %u dials this node as a member of an existing "
                  "cluster, so no second cluster is founded. To rejoin, remove node %u from that "
                  "cluster and add or invite it again, or start it with --join and all members in "
                  "--peers. To found a new cluster, stop the old one first",
                  host->data_dir, node, host->options.node);
        return true;
    }
    if (!is_foreign(host, claim))
        return false;
    /* With keys, anybody can dial and claim. That stops only a cluster which has not served yet. */
    if (!host->keys.own || listens || admission_vouches(host, claim->cluster, credential))
        judge_claim(host, node, claim);
    else
        report_meeting(host, node, claim->cluster);
    return true;
}

void
foreign_cluster_on_refusal(void *owner, uint32_t node)
{
    report_meeting(owner, node, NULL);
}

void
replica_claim(struct replica *replica, struct link_claim *out_claim)
{
    foreign_cluster_claim(replica->host, out_claim);
}

void
replica_on_claim(struct replica *replica, uint32_t from, const struct link_claim *claim)
{
    judge_claim(replica->host, from, claim);
}

uint32_t
replica_foreign_cluster_node(const struct replica *replica)
{
    const struct foreign_cluster_watch *watch = &replica->host->foreign_cluster;
    return watch->met_ns && skein_now_ns() - watch->met_ns < REPORT_NS ? watch->met_node : 0;
}

bool
replica_yields(const struct replica *replica)
{
    return replica->host->foreign_cluster.yield_ns != 0;
}
