/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part. It only begins ordinary membership changes and never forces one, so the
 * replica's quorum checks apply. Nothing is remembered that the next leader would need.
 */
#include <stdio.h>

#include "cluster/member_list.h"
#include "cluster/recovery/internal.h"
#include "cluster/recovery/plan.h"
#include "obs/log.h"
#include "replica/membership/witness.h"

#define SPARES_MAX 48u
#define STUCK_NS (120 * SECOND_NS)

/* The members come first. */
struct survey {
    struct plan_node nodes[RAFT_MEMBERS_MAX + SPARES_MAX];
    struct replica_peer peers[RAFT_MEMBERS_MAX + SPARES_MAX]; /* where gossip sees them now */
    struct member_list members;
    bool has_left_address[RAFT_MEMBERS_MAX]; /* it is silent, and gossip has no other for it */
    uint32_t count;
    uint32_t highest_node;
};

static const struct replica_member *
member_at(const struct survey *survey, uint32_t place)
{
    return member_list_at(&survey->members, place);
}

static const struct replica_peer *
peer_at(const struct survey *survey, uint32_t place)
{
    skein_assert(place < survey->count);
    return &survey->peers[place];
}

static void
survey_members(struct reconciler *reconciler, struct replica *replica, struct survey *survey)
{
    member_list_read(replica, &survey->members);
    survey->count = survey->members.count;
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct replica_member *member = member_at(survey, i);
        struct profile profile = {0};
        bool known = profile_find(reconciler, &member->key, &profile);
        bool alive = known && profile.member.state == SKEIN_CLUSTER_ALIVE;
        enum detector_verdict verdict =
            detector_judge(reconciler->detector, replica, member->node, false);
        survey->has_left_address[i] = verdict >= DETECTOR_SILENT && !alive;
        survey->peers[i] = (struct replica_peer){.node = member->node,
                                                 .addr = alive ? profile.peer_addr : member->addr,
                                                 .key = member->key};
        survey->nodes[i] = (struct plan_node){
            .placement = {.zone = placement_zone(profile.member.zone),
                          .witness = witness_is(member->raft_id),
                          .votes = !(member->roles & RAFT_LEARNER),
                          .eligible = alive && member->answers,
                          .has_data = true},
            .is_member = true,
            .is_dead = verdict == DETECTOR_GONE && reconciler->detector->replace_after_ns};
        survey->highest_node = member->node;
    }
}

static void
survey_spares(const struct reconciler *reconciler, struct survey *survey)
{
    const struct gossip *gossip = reconciler->cluster->gossip;
    for (uint32_t i = 0; i < gossip_count(gossip); i++) {
        struct profile profile;
        if (!profile_find(reconciler, &gossip_at(gossip, i)->id, &profile))
            continue;
        if (profile.node > survey->highest_node)
            survey->highest_node = profile.node;
        bool is_spare = (profile.stage == STAGE_STANDBY || profile.stage == STAGE_JOINING) &&
                        profile.member.state == SKEIN_CLUSTER_ALIVE;
        for (uint32_t m = 0; m < survey->members.count; m++) {
            is_spare &= !skein_public_key_equal(&member_at(survey, m)->key, &profile.member.id);
            if (profile.node == member_at(survey, m)->node)
                profile.node = 0;
        }
        if (!is_spare || survey->count == BASE_COUNT_OF(survey->nodes))
            continue;
        survey->peers[survey->count] = (struct replica_peer){
            .node = profile.node, .addr = profile.peer_addr, .key = profile.member.id};
        survey->nodes[survey->count++] =
            (struct plan_node){.placement = {.zone = placement_zone(profile.member.zone),
                                             .witness = profile.member.witness,
                                             .eligible = true},
                               .wants_data = profile.wants_data};
    }
}

/* Whether @other may be @member after its directory was emptied, which gave it another key. Once
 * it is a learner, the member list has the same address for both. */
static bool
has_taken_place(const struct reconciler *reconciler, const struct survey *survey,
                const struct replica_member *member, uint32_t other)
{
    const struct skein_addr *addr = &peer_at(survey, other)->addr;
    struct profile last;
    if (!survey->nodes[other].placement.eligible || survey->nodes[other].placement.votes)
        return false;
    if (other < survey->members.count)
        return cluster_same_addr(&member_at(survey, other)->addr, &member->addr);
    return cluster_same_addr(addr, &member->addr) ||
           (profile_find(reconciler, &member->key, &last) &&
            cluster_same_addr(addr, &last.peer_addr));
}

/* Such a member will not return, so it is replaced whatever replace_after_ns says. */
static void
mark_superseded(const struct reconciler *reconciler, struct survey *survey)
{
    for (uint32_t i = 0; i < survey->members.count; i++) {
        const struct replica_member *member = member_at(survey, i);
        if (!survey->has_left_address[i])
            continue;
        for (uint32_t other = 0; other < survey->count; other++)
            survey->nodes[i].is_dead |= has_taken_place(reconciler, survey, member, other);
    }
}

/* A spare that gossips but never joins must not block the others. Its next attempt is with a new
 * node assignment, which carries the current list of members. */
static void
pass_over_stuck(struct reconciler *reconciler, const struct replica_change_status *status,
                struct survey *survey)
{
    if (status->id == reconciler->change_id && status->failure == -SKEIN_ETIMEDOUT) {
        reconciler->stuck = reconciler->subject;
        reconciler->stuck_until_ns = skein_deadline_in(STUCK_NS);
        reconciler->change_id = 0;
    }
    for (uint32_t i = 0; i < survey->count; i++) {
        if (!skein_public_key_equal(&peer_at(survey, i)->key, &reconciler->stuck.key))
            continue;
        survey->nodes[i].placement.eligible &= skein_now_ns() >= reconciler->stuck_until_ns;
        if (i >= survey->members.count && survey->peers[i].node == reconciler->stuck.node)
            survey->peers[i].node = 0;
    }
}

static uint32_t
free_number(const struct survey *survey)
{
    uint32_t node = survey->highest_node % UINT16_MAX + 1;
    for (uint32_t i = 0; i < survey->members.count; i++) /* ascending */
        node += member_at(survey, i)->node == node;
    return node;
}

/* Sent at every turn until the node has received something, so a lost packet does no harm, and a
 * node that took its assignment under an earlier leader learns of this one. */
static void
offer_assignment(struct reconciler *reconciler, const struct survey *survey,
                 const struct replica_peer *peer)
{
    struct assignment assignment = {.kind = ASSIGNMENT_INVITED, .node = peer->node};
    struct wire_writer out = {0};
    struct profile profile;
    if (!profile_find(reconciler, &peer->key, &profile) ||
        (profile.node == peer->node && profile.stage == STAGE_ASSIGNED) ||
        profile.stage == STAGE_MEMBER || profile.member.state != SKEIN_CLUSTER_ALIVE)
        return;
    (void)roster_put(&assignment.roster, peer);
    for (uint32_t i = 0; i < survey->members.count; i++)
        if (replica_key_is_set(&survey->peers[i].key))
            (void)roster_put(&assignment.roster, &survey->peers[i]);
    assignment_encode(&out, &assignment);
    cluster_send_direct(reconciler->cluster, &peer->key, CLUSTER_TOPIC_ASSIGNMENT,
                        bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
}

static bool
begin(struct reconciler *reconciler, struct replica *replica, const char *what,
      const struct replica_change *change)
{
    const struct replica_peer *last = &change->peers[change->peer_count - 1];
    char why[512];
    struct replica_change own = *change;
    own.replaces_absent = true;
    int rc = replica_change_begin(replica, &own, &reconciler->change_id, why);
    if (rc < 0 && rc != -SKEIN_EBUSY) {
        if (skein_now_ns() - reconciler->refused_ns > SECOND_NS)
            reconciler->refused_since_ns = skein_now_ns();
        reconciler->refused_ns = skein_now_ns();
    }
    if (rc == 0) {
        reconciler->subject = *last;
        reconciler->change_begun_ns = skein_now_ns();
        reconciler->change_adds = change->kind != REPLICA_REMOVE && change->kind != REPLICA_MOVE;
        obs_log(OBS_INFO, "cluster", what,
                change->kind == REPLICA_REPLACE ? "node=%u by=%u" : "node=%u",
                change->peers[0].node, last->node);
    } else if (rc != -SKEIN_EBUSY && strcmp(why, reconciler->refusal) != 0) {
        memcpy(reconciler->refusal, why, sizeof why);
        obs_log(OBS_WARN, "cluster", "recovery waits", "for=\"%s\" why=\"%s\"", what, why);
    }
    return rc == 0;
}

uint32_t
lead_wanted_voter_count(const struct reconciler *reconciler)
{
    const struct reconciler_options *options = &reconciler->options;
    struct skein_cluster_founders founders;
    if (options->live_voter_count && *options->live_voter_count)
        return *options->live_voter_count;
    if (options->voter_count)
        return options->voter_count;
    if (!reconciler->cluster->self.formed ||
        skein_cluster_founders(reconciler->cluster, &founders, 0) < 0)
        return 0;
    return founders.count;
}

static bool
follow_plan(struct reconciler *reconciler, struct replica *replica, const struct survey *survey)
{
    static const struct {
        enum replica_change_kind kind;
        const char *what;
    } actions[] = {
        [PLAN_REMOVE] = {REPLICA_REMOVE, "removing a dead member"},
        [PLAN_REPLACE] = {REPLICA_REPLACE, "replacing a dead voter"},
        [PLAN_ADD_VOTER] = {REPLICA_ADD, "adding a voter"},
        [PLAN_ADD_LEARNER] = {REPLICA_ADD_LEARNER, "adding a learner"},
    };
    uint32_t voter_count = lead_wanted_voter_count(reconciler);
    if (voter_count == 0)
        return false;
    struct plan plan = plan_next(survey->nodes, survey->count, voter_count);
    if (plan.action == PLAN_NOTHING)
        return false;
    struct replica_change change = {.kind = actions[plan.action].kind};
    struct replica_peer added = survey->peers[plan.new];
    added.node = added.node ? added.node : free_number(survey);
    /* A node that has inherited a dead voter's address can only take that voter's place. */
    for (uint32_t i = 0; plan.action == PLAN_REPLACE && i < survey->members.count; i++)
        if (survey->nodes[i].is_dead && cluster_same_addr(&survey->peers[i].addr, &added.addr) &&
            !survey->nodes[plan.new].placement.witness)
            plan.old = i;
    if (plan.action == PLAN_REMOVE || plan.action == PLAN_REPLACE)
        change.peers[change.peer_count++] = survey->peers[plan.old];
    if (plan.action != PLAN_REMOVE)
        change.peers[change.peer_count++] = added;
    return begin(reconciler, replica, actions[plan.action].what, &change);
}

/* A learner that is recorded at a silent member's address would look like its replacement. */
static bool
would_supersede(const struct survey *survey, uint32_t i)
{
    for (uint32_t m = 0; m < survey->members.count && !survey->nodes[i].placement.votes; m++)
        if (!member_at(survey, m)->answers &&
            cluster_same_addr(&member_at(survey, m)->addr, &survey->peers[i].addr))
            return true;
    return false;
}

/* Raft dials the address that gossip has, but partitions, tickets and operators use the member
 * list. One change has all who moved, because they may have taken each other's addresses. */
static void
record_addresses(struct reconciler *reconciler, struct replica *replica,
                 const struct survey *survey)
{
    struct replica_change change = {.kind = REPLICA_MOVE};
    for (uint32_t i = 0; i < survey->members.count; i++)
        if (member_at(survey, i)->answers && !would_supersede(survey, i) &&
            !cluster_same_addr(&survey->peers[i].addr, &member_at(survey, i)->addr))
            change.peers[change.peer_count++] = survey->peers[i];
    if (change.peer_count)
        (void)begin(reconciler, replica, "recording new addresses", &change);
}

void
lead_turn(struct reconciler *reconciler, struct replica *replica)
{
    struct survey survey = {.count = 0};
    struct replica_change_status status;
    struct profile subject;
    survey_members(reconciler, replica, &survey);
    survey_spares(reconciler, &survey);
    mark_superseded(reconciler, &survey);
    /* A member that kept its key and lost its directory gets its old number again. */
    for (uint32_t i = 0; i < survey.members.count; i++)
        offer_assignment(reconciler, &survey, &survey.peers[i]);
    replica_change_status(replica, &status);
    pass_over_stuck(reconciler, &status, &survey);
    if (status.state == REPLICA_CHANGE_RUNNING) {
        if (status.id != reconciler->change_id)
            return; /* the operator's */
        if (profile_find(reconciler, &reconciler->subject.key, &subject) &&
            subject.member.state <= SKEIN_CLUSTER_SUSPECT) {
            offer_assignment(reconciler, &survey, &reconciler->subject);
            return;
        }
    }
    if (!follow_plan(reconciler, replica, &survey) && status.state != REPLICA_CHANGE_RUNNING)
        record_addresses(reconciler, replica, &survey);
}

size_t
reconciler_standbys(void *arg, struct skein_cluster_member *out_members, size_t count_max)
{
    const struct reconciler *reconciler = arg;
    const struct gossip *gossip = reconciler->cluster->gossip;
    size_t count = 0;
    for (uint32_t i = 0; i < gossip_count(gossip) && count < count_max; i++) {
        struct profile profile;
        if (profile_find(reconciler, &gossip_at(gossip, i)->id, &profile) &&
            profile.stage == STAGE_STANDBY && profile.member.state <= SKEIN_CLUSTER_SUSPECT)
            out_members[count++] = profile.member;
    }
    return count;
}
