/* SPDX-License-Identifier: Apache-2.0 */
/* What discovery, gossip and automatic recovery know that the cluster's health should say. */
#include <stdarg.h>
#include <stdio.h>

#include "base/text/host_port.h"
#include "cluster/admin/insight.h"
#include "cluster/gossip/discovery/discovery.h"
#include "cluster/member_list.h"
#include "cluster/recovery/internal.h"
#include "net/addr.h"
#include "replica/replica.h"

/* Longer than the pause between two rounds of discovery, so a refused node comes again in time. */
#define REFUSAL_NS (20 * SECOND_NS)
/* A spare starts its replica within a second or two, and a leader's refusal passes as quickly. */
#define PATIENCE_NS (10 * SECOND_NS)
/* Gossip remembers a failed node for an hour, but machines come and go. */
#define LOST_STANDBY_NS (600 * SECOND_NS)
#define STANDBY_FINDINGS_MAX 4

struct sink {
    admin_finding_fn *add;
    void *arg;
};

__attribute__((format(printf, 3, 4))) static void
say(const struct sink *sink, struct admin_finding finding, const char *format, ...)
{
    char message[768];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(message, sizeof message, format, arguments);
    va_end(arguments);
    finding.message = message;
    sink->add(sink->arg, &finding);
}

static bool
is_recent(uint64_t time_ns, uint64_t span_ns)
{
    return time_ns != 0 && skein_now_ns() - time_ns < span_ns;
}

/* ---- on every node ---- */

static void
find_in_discovery(const struct skein_cluster *cluster, const struct sink *sink)
{
    char text[NET_ADDR_TEXT_BYTES];
    const char *name;
    const char *why = discovery_failure(cluster->discovery, &name);
    if (why)
        say(sink,
            (struct admin_finding){
                "discovery", false, name,
                "check that name and the resolver; new nodes need discovery to join"},
            "discovery gets no answer for %s: %s", name, why);
    if (!is_recent(cluster->refusal.time_ns, REFUSAL_NS))
        return;
    /* The port of an incoming connection would only mislead. */
    net_addr_format(&cluster->refusal.addr, text);
    text[host_port_split(text).written.count] = '\0';
    say(sink,
        (struct admin_finding){"wrong_secret", true, text,
                               "give all nodes the same --secret-file and --cluster, or stop the "
                               "node that does not belong"},
        "a node at %s has another secret or cluster name, so the two do not gossip", text);
}

/* ---- on the leader ---- */

static bool
is_waiting_spare(const struct reconciler *reconciler, const struct member_list *members,
                 const struct skein_public_key *key, struct profile *out_profile)
{
    for (uint32_t i = 0; i < members->count; i++)
        if (skein_public_key_equal(&member_list_at(members, i)->key, key) &&
            member_list_at(members, i)->answers)
            return false;
    return profile_find(reconciler, key, out_profile) &&
           out_profile->member.state != SKEIN_CLUSTER_LEFT;
}

static void
say_stuck(const struct profile *spare, const struct sink *sink)
{
    char addr[NET_ADDR_TEXT_BYTES];
    net_addr_format(&spare->peer_addr, addr);
    say(sink,
        (struct admin_finding){"standby_unusable", true, addr,
                               "read its log, and let the members reach that peer address over UDP "
                               "and TCP; or stop it"},
        "the standby at %s was asked to join, but has not joined", addr);
}

static void
find_stuck_spares(const struct reconciler *reconciler, const struct member_list *members,
                  const struct sink *sink)
{
    struct replica_change_status status;
    struct profile spare;
    replica_change_status(reconciler->replica, &status);
    bool is_calling = status.id == reconciler->change_id &&
                      status.state == REPLICA_CHANGE_RUNNING && reconciler->change_adds;
    bool calls_stuck =
        is_calling && skein_public_key_equal(&reconciler->subject.key, &reconciler->stuck.key);
    if (is_calling && !calls_stuck && !is_recent(reconciler->change_begun_ns, PATIENCE_NS) &&
        is_waiting_spare(reconciler, members, &reconciler->subject.key, &spare) &&
        spare.stage != STAGE_MEMBER) /* which only takes long to receive the data */
        say_stuck(&spare, sink);
    if ((calls_stuck || skein_now_ns() < reconciler->stuck_until_ns) &&
        is_waiting_spare(reconciler, members, &reconciler->stuck.key, &spare) &&
        spare.member.state <= SKEIN_CLUSTER_SUSPECT)
        say_stuck(&spare, sink);
}

/* Whether another node has taken the address of the failed node @lost, as after a restart with an
 * empty directory. */
static bool
has_successor(const struct gossip *gossip, const struct gossip_node *lost)
{
    for (uint32_t i = 0; i < gossip_count(gossip); i++)
        if (gossip_at(gossip, i)->state != GOSSIP_FAILED &&
            cluster_same_addr(&gossip_at(gossip, i)->addr, &lost->addr))
            return true;
    return false;
}

static void
find_idle_standbys(const struct reconciler *reconciler, bool needs_witness, const struct sink *sink)
{
    const struct gossip *gossip = reconciler->cluster->gossip;
    for (uint32_t i = 0, count = 0; i < gossip_count(gossip) && count < STANDBY_FINDINGS_MAX; i++) {
        const struct gossip_node *node = gossip_at(gossip, i);
        char addr[NET_ADDR_TEXT_BYTES];
        struct profile standby;
        if (!profile_find(reconciler, &node->id, &standby) || standby.stage != STAGE_STANDBY)
            continue;
        net_addr_format(&node->addr, addr);
        if (standby.member.state == SKEIN_CLUSTER_FAILED &&
            is_recent(node->since_ns, LOST_STANDBY_NS) && !has_successor(gossip, node)) {
            count++;
            say(sink, (struct admin_finding){"standby_unusable", false, addr, "start it again"},
                "the standby at %s has stopped answering", addr);
        } else if (standby.member.state == SKEIN_CLUSTER_ALIVE && standby.member.witness &&
                   !needs_witness) {
            count++;
            say(sink,
                (struct admin_finding){"standby_unusable", false, addr,
                                       "start it without --witness, on an empty directory"},
                "the standby at %s is a witness, and cannot replace a voter that holds data", addr);
        }
    }
}

static void
find_as_leader(const struct reconciler *reconciler, const struct sink *sink)
{
    struct replica_change_status status;
    struct member_list members;
    uint32_t voter_count = 0, wanted_count = lead_wanted_voter_count(reconciler);
    bool has_witness = false, has_lost_data_voter = false;
    member_list_read(reconciler->replica, &members);
    for (uint32_t i = 0; i < members.count; i++) {
        const struct replica_member *member = member_list_at(&members, i);
        voter_count += !(member->roles & RAFT_LEARNER);
        has_witness |= (member->roles & RAFT_WITNESS) != 0;
        has_lost_data_voter |= !(member->roles & (RAFT_LEARNER | RAFT_WITNESS)) &&
                               detector_judge(reconciler->detector, reconciler->replica,
                                              member->node, false) >= DETECTOR_SILENT;
    }
    find_stuck_spares(reconciler, &members, sink);
    find_idle_standbys(reconciler, has_witness && !has_lost_data_voter, sink);
    replica_change_status(reconciler->replica, &status);
    if (is_recent(reconciler->refused_ns, SECOND_NS) &&
        !is_recent(reconciler->refused_since_ns, PATIENCE_NS))
        say(sink, (struct admin_finding){"recovery_waits", true, "", "remove that cause"},
            "automatic recovery waits: %s", reconciler->refusal);
    else if (voter_count < wanted_count && status.state != REPLICA_CHANGE_RUNNING)
        say(sink,
            (struct admin_finding){"voters_missing", false, "",
                                   "start more nodes that hold data, or lower the number with "
                                   "skein cluster set voters N"},
            "%u voters are wanted, but there are %u, and no spare has joined", wanted_count,
            voter_count);
}

void
reconciler_findings(void *arg, admin_finding_fn *add, void *add_arg)
{
    const struct reconciler *reconciler = arg;
    const struct sink sink = {add, add_arg};
    if (!reconciler->replica) /* the node is starting or stopping */
        return;
    find_in_discovery(reconciler->cluster, &sink);
    if (replica_leads(reconciler->replica))
        find_as_leader(reconciler, &sink);
}
