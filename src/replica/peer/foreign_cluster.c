/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/foreign_cluster.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "disk/smallfile.h"
#include "replica/reconfig/reconfig.h"
#include "replica/membership/indexes.h"
#include "replica/membership/witness.h"
#include "replica/peer/contest.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/file.h"
#include "skein/shard.h"

#define ASK_NS UINT64_C(2000000000)
/* A cluster that has had no leader for this many election timeouts has lacked its majority. */
#define BREAK_TIMEOUTS 6u
/* An empty node founds nothing for this long after a member has dialled it. That covers the longest
 * pause between two attempts of that member. */
#define DIALLED_NS UINT64_C(7000000000)
/* Long enough for a status message to every peer, and for a claim to the other cluster. */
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
              "now serves another cluster, as after a restore. To join that cluster, %sstart "
              "this node again",
              host->data_dir, host->foreign_cluster.successor_node,
              rc ? "empty the directory and " : "");
}

/* ---- before a new cluster serves ---- */

bool
foreign_cluster_is_possible(const struct host *host)
{
    const struct identity *identity = &host->identity;
    return identity->state == BOOTSTRAP_MEMBER && identity->map.count == 1 &&
           !identity->recovered && host->configured.count > 1 && host->groups[0]->config.count == 1;
}

/* Whether this node lists only itself, and is still listening. */
static bool
awaits_members(const struct host *host, uint64_t now_ns)
{
    return host->foreign_cluster.is_first_start && host->configured.count == 1 &&
           now_ns - host->started_ns < host->link->await_members_ns;
}

bool
foreign_cluster_bars_founding(const struct host *host, uint64_t now_ns)
{
    uint64_t dialled_ns = host->foreign_cluster.dialled_ns;
    return host->identity.state == BOOTSTRAP_UNINITIALIZED &&
           (awaits_members(host, now_ns) ||
            now_ns - host->started_ns < host->link->founding_wait_ns ||
            (dialled_ns && now_ns - dialled_ns < DIALLED_NS));
}

bool
foreign_cluster_holds_requests(const struct host *host, uint64_t now_ns)
{
    if (host->foreign_cluster.yield_ns || awaits_members(host, now_ns))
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
        memcmp(message->map.cluster, host->identity.map.cluster, 16) == 0 ||
        cluster_id_replaces(host->identity.map.cluster, message->map.cluster)) {
        watch->harmless_mask |= 1u << (peer - host->peers);
        return;
    }
    /* A node that asks to join has only heard of that cluster. Once this node serves, claims
     * decide. */
    if (message->join || !foreign_cluster_holds_requests(host, now_ns) || host->failure < 0)
        return;
    host_log(host, OBS_ERROR, "a peer belongs to another cluster",
             "peer=%u fix=\"restore a backup on one node only; start the others on empty "
             "data directories\"",
             from);
    host_fail(host, -SKEIN_EIDENTITY,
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
        "%.120s: its cluster has given way to another cluster of the same name, such as its "
        "successor or its original, and has stopped serving. To join the other one, empty this "
        "directory. To keep this cluster, or to save a backup of it, stop the other one or cut it "
        "off, and delete the file " YIELDED_NAME " in each node's data directory",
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
    int rc = foreign_cluster_check_yield(host->data_dir, host->identity.map.cluster, out_why);
    if (rc < 0 || host->options.is_partition || host->foreign_cluster.is_first_start)
        return rc;
    return contest_open(host, out_why);
}

static void
begin_yield(struct host *host, uint32_t from, bool is_replaced)
{
    if (host->foreign_cluster.yield_ns)
        return;
    obs_log(OBS_ERROR, "replica", "this cluster gives way to another and stops serving",
            "node=%u from=%u why=\"%s\"", host->options.node, from,
            is_replaced
                ? "a recovery or a restore has replaced it"
                : "it is a copy of the other, or has taken the place of one of its members");
    host->foreign_cluster.is_replaced = is_replaced;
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
    contest_save(host);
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

static uint64_t
break_ns(const struct host *host)
{
    return BREAK_TIMEOUTS * host->options.election_ticks * host->options.tick_ns;
}

/* Whether less than a break has passed since @then_ns, which is 0 for never. */
static bool
is_recent(const struct host *host, uint64_t then_ns)
{
    return then_ns && skein_now_ns() - then_ns <= break_ns(host);
}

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
    *out_claim = (struct link_claim){.yields = host->foreign_cluster.yield_ns != 0,
                                     .is_replaced = host->foreign_cluster.is_replaced};
    if (host->options.is_partition || !first->raft)
        return;
    uint64_t leader = raft_leader(first->raft);
    memcpy(out_claim->cluster, host->identity.map.cluster, CLUSTER_ID_BYTES);
    out_claim->is_contested = is_recent(host, host->foreign_cluster.contest.met_ns);
    out_claim->has_members = first->config.count > 1;
    /* A learner remembers its leader for ever, so knowing one is not enough. */
    out_claim->serves = leader != RAFT_NONE && members_answers(first, replica_raft_node(leader)) &&
                        !has_halted(first, replica_raft_node(leader)) && host->failure == 0 &&
                        !foreign_cluster_holds_requests(host, skein_now_ns());
}

void
foreign_cluster_tick(struct host *host, uint64_t now_ns)
{
    struct foreign_cluster_watch *watch = &host->foreign_cluster;
    struct link_claim own;
    if (host->options.is_partition)
        return;
    foreign_cluster_claim(host, &own);
    if (!own.serves)
        return;
    /* A process that was paused first reads the messages from before its pause, so those must not
     * count. */
    if (!watch->served_ns)
        watch->unbroken_ns = amount_less(now_ns, break_ns(host));
    else if (now_ns - watch->served_ns > break_ns(host))
        watch->unbroken_ns = now_ns + break_ns(host);
    watch->served_ns = now_ns;
}

/* The node on which @successor was recovered, if it is a member of this cluster; otherwise 0. */
static uint32_t
find_recovered_node(const struct host *host, const uint8_t successor[CLUSTER_ID_BYTES])
{
    for (uint32_t i = 0; i < host->known_count; i++)
        if (cluster_id_was_recovered_on(successor, host->known[i]))
            return host->known[i];
    return 0;
}

/* Whether this cluster has served without a break since it last heard from @node, on which
 * @successor was recovered. If that is this node itself, or no member any more, a copy of a
 * directory was recovered. A peer's or an earlier process's verdict counts too. */
static bool
has_kept_majority(struct host *host, const uint8_t *successor, uint32_t node)
{
    const struct foreign_cluster_watch *watch = &host->foreign_cluster;
    const struct peer *peer = node ? host_peer(host, node) : NULL;
    bool is_witnessed =
        is_recent(host, watch->served_ns) && (!peer || peer->own_claim_ns > watch->unbroken_ns);
    if (!is_witnessed && !is_recent(host, watch->contest.told_ns) &&
        !contest_is_known(host, successor, node))
        return false;
    contest_note(host, successor, node);
    return true;
}

/* @other is NULL if only the other side knows both ids. */
static void
report_meeting(struct host *host, uint32_t node, const uint8_t *other, enum descent_verdict verdict)
{
    struct foreign_cluster_watch *watch = &host->foreign_cluster;
    char own_text[CLUSTER_ID_TEXT_BYTES], other_text[CLUSTER_ID_TEXT_BYTES];
    watch->met_node = node;
    watch->met_ns = skein_now_ns();
    if (watch->logged_ns && watch->met_ns - watch->logged_ns < REPORT_NS)
        return;
    watch->logged_ns = watch->met_ns;
    obs_log(OBS_ERROR, "replica", "met another cluster of the same name",
            "node=%u cluster=%s peer=%u peer_cluster=%s fix=\"%sstop the nodes of the cluster that "
            "you do not want, and empty their data directories\"",
            host->options.node, cluster_id_format(host->identity.map.cluster, own_text), node,
            other ? cluster_id_format(other, other_text) : "unknown",
            verdict == DESCENT_UNDECIDED
                ? "nothing shows which one is right, so both go on; save a backup of each, "
                : "");
}

static bool
is_foreign(const struct host *host, const struct link_claim *claim)
{
    return host->identity.state != BOOTSTRAP_UNINITIALIZED && cluster_id_is_set(claim->cluster) &&
           memcmp(claim->cluster, host->identity.map.cluster, CLUSTER_ID_BYTES) != 0;
}

/* The id of a cluster that release 0.9.0 has recovered does not name its parent. */
static enum descent_relation
relation_of(const struct host *host, const uint8_t other[CLUSTER_ID_BYTES])
{
    if (host->identity.recovered && memcmp(host->identity.former, other, CLUSTER_ID_BYTES) == 0)
        return DESCENT_ANCESTOR;
    return descent_relation(host->identity.map.cluster, other);
}

/* A disk that is lost during the bootstrap can leave a node in a cluster that never gets a quorum.
 */
static bool
is_unused(const struct host *host)
{
    struct raft_status status;
    if (!host->groups[0]->raft || host->foreign_cluster.served_ns ||
        host->foreign_cluster.own_serves_ns)
        return false;
    raft_status(host->groups[0]->raft, &status);
    return status.last_index == 0;
}

/* Completes the facts of @meeting with those about this node, and acts on the verdict. */
static void
meet(struct host *host, uint32_t from, const uint8_t *other, struct descent_meeting meeting)
{
    const struct replica *first = host->groups[0];
    meeting.is_alone = host->identity.map.count == 1 && first->config.count == 1 &&
                       host->identity.state == BOOTSTRAP_MEMBER;
    meeting.is_unused = is_unused(host);
    meeting.has_higher_number = host->options.node > from;
    enum descent_verdict verdict = descent_judge(meeting);
    report_meeting(host, from, other, verdict);
    /* A follower that has just started cannot know yet whether its cluster has kept its majority,
     * and its word would stop all members. */
    if (meeting.relation == DESCENT_SUCCESSOR && !(first->raft && replica_is_leader(first)) &&
        skein_now_ns() - host->started_ns < break_ns(host))
        return;
    if (verdict == DESCENT_YIELD)
        begin_yield(host, from, meeting.relation == DESCENT_SUCCESSOR);
}

/* @meeting says which of the two nodes lists the other. */
static void
judge_claim(struct host *host, uint32_t from, const struct link_claim *claim,
            struct descent_meeting meeting)
{
    if (host->identity.state == BOOTSTRAP_UNINITIALIZED || !cluster_id_is_set(claim->cluster))
        return;
    if (!is_foreign(host, claim)) {
        /* An emptied node may have heard a lost node first. It joins the other cluster later. */
        if (claim->yields && !foreign_cluster_is_unadmitted(host))
            begin_yield(host, from, claim->is_replaced);
        else if (claim->is_contested)
            host->foreign_cluster.contest.told_ns = skein_now_ns();
        return;
    }
    /* A node without data has nothing to keep, so it joins the other cluster instead of yielding.
     */
    if (claim->yields || foreign_cluster_is_unadmitted(host)) {
        report_meeting(host, from, claim->cluster, DESCENT_STAY);
        return;
    }
    meeting.relation = relation_of(host, claim->cluster);
    meeting.has_kept_majority =
        meeting.relation == DESCENT_SUCCESSOR &&
        cluster_id_origin(claim->cluster) == CLUSTER_RECOVERED &&
        has_kept_majority(host, claim->cluster, find_recovered_node(host, claim->cluster));
    meeting.other_serves = claim->serves;
    meeting.other_has_members = claim->has_members;
    meet(host, from, claim->cluster, meeting);
}

/* Whether a node that was never admitted should give up its cluster for that of @claim. It does not
 * while its own cluster serves, so that it never goes back and forth. A ticket names the cluster
 * that the operator wants. */
static bool
prefers_other(const struct host *host, const struct link_claim *claim, uint64_t now_ns)
{
    uint64_t own_ns = amount_max(host->started_ns, host->foreign_cluster.own_serves_ns);
    if (!claim->serves || !is_foreign(host, claim) || host->keys->ticket.count > 0 ||
        now_ns - own_ns <= ASK_NS || !foreign_cluster_is_unadmitted(host))
        return false;
    return relation_of(host, claim->cluster) != DESCENT_ANCESTOR;
}

void
foreign_cluster_on_claim(struct host *host, uint32_t from, const struct link_claim *claim)
{
    struct peer *peer = host_peer(host, from);
    uint64_t now_ns = skein_now_ns();
    if (peer && cluster_id_is_set(claim->cluster) && !is_foreign(host, claim)) {
        peer->own_claim_ns = now_ns;
        contest_on_return(host, from);
        if (claim->serves)
            host->foreign_cluster.own_serves_ns = now_ns;
    }
    judge_claim(host, from, claim,
                (struct descent_meeting){.other_lists_us = true, .we_list_other = true});
    if (prefers_other(host, claim, now_ns)) {
        host->foreign_cluster.successor_node = from;
        driver_signal(host);
    }
}

void
foreign_cluster_on_recovery(struct host *host, uint32_t from,
                            const uint8_t cluster[CLUSTER_ID_BYTES], enum descent_relation relation)
{
    if (!host->options.is_partition)
        meet(host, from, cluster,
             (struct descent_meeting){
                 relation, relation == DESCENT_SUCCESSOR && has_kept_majority(host, cluster, from),
                 .other_serves = true, .other_lists_us = true, .we_list_other = true});
}

/* An empty node is dialled by a member of an existing cluster that it does not list. */
static enum link_verdict
refuse_to_found(struct host *host, uint32_t node)
{
    struct foreign_cluster_watch *watch = &host->foreign_cluster;
    if (host->configured.count == 1) {
        host_fail(host, -SKEIN_EIDENTITY,
                  "%.120s is empty, but node %u dials this node as a member of an existing "
                  "cluster, so no second cluster is founded. To rejoin, remove node %u from that "
                  "cluster and add or invite it again, or start it with --join and all members in "
                  "--peers. To found a new cluster, stop the old one first",
                  host->data_dir, node, host->options.node);
        return LINK_OTHER_CLUSTER;
    }
    watch->dialled_ns = skein_now_ns();
    if (!watch->logged_ns || watch->dialled_ns - watch->logged_ns >= REPORT_NS) {
        watch->logged_ns = watch->dialled_ns;
        host_log(host, OBS_WARN, "a node of an existing cluster dials, so no cluster is founded",
                 "peer=%u fix=\"if that cluster has lost its voters, run skein cluster recover on "
                 "that node; to found a new cluster instead, stop that node\"",
                 node);
    }
    /* A refusal might make that node believe that it was removed. */
    return LINK_NOT_YET;
}

enum link_verdict
foreign_cluster_on_unknown_peer(void *owner, uint32_t node, const struct link_claim *claim,
                                struct bytes credential)
{
    struct host *host = owner;
    bool listens = awaits_members(host, skein_now_ns());
    if (host->identity.state == BOOTSTRAP_UNINITIALIZED && cluster_id_is_set(claim->cluster) &&
        (listens || (host->link->founding_wait_ns && !host->bootstrap.join_only)))
        return refuse_to_found(host, node);
    if (!is_foreign(host, claim))
        return LINK_WELCOME;
    /* With keys, anybody can dial and claim. That stops only a cluster which has not served yet. */
    if (!host->keys->own || listens || admission_vouches(host, claim->cluster, credential))
        judge_claim(host, node, claim, (struct descent_meeting){.other_lists_us = true});
    else
        report_meeting(host, node, claim->cluster, DESCENT_STAY);
    return relation_of(host, claim->cluster) == DESCENT_ANCESTOR ? LINK_REPLACED
                                                                 : LINK_OTHER_CLUSTER;
}

void
foreign_cluster_on_refusal(void *owner, uint32_t node, bool is_successor)
{
    struct host *host = owner;
    if (!is_successor || foreign_cluster_is_unadmitted(host)) {
        report_meeting(host, node, NULL, DESCENT_STAY);
        return;
    }
    meet(host, node, NULL,
         (struct descent_meeting){DESCENT_SUCCESSOR, has_kept_majority(host, NULL, node)});
}

void
replica_claim(struct replica *replica, struct link_claim *out_claim)
{
    foreign_cluster_claim(replica->host, out_claim);
}

void
replica_on_claim(struct replica *replica, uint32_t from, const struct link_claim *claim)
{
    judge_claim(replica->host, from, claim, (struct descent_meeting){0});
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

bool
replica_is_replaced(const struct replica *replica)
{
    return replica->host->foreign_cluster.is_replaced;
}

uint32_t
replica_silent_members(const struct replica *replica, struct skein_public_key *out_keys,
                       uint32_t count_max)
{
    const struct roster *roster = members_roster(replica);
    uint32_t count = 0;
    for (uint32_t i = 0; i < roster->count && count < count_max; i++)
        if (!members_answers(replica, roster_at(roster, i)->node))
            out_keys[count++] = roster_at(roster, i)->key;
    return count;
}
