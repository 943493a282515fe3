/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Manages this node's assignment (its node number and the members to contact), and publishes it by
 * gossip.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/amount.h"
#include "cluster/recovery/internal.h"
#include "net/addr.h"
#include "obs/log.h"
#include "replica/membership/identity.h"
#include "replica/peer/claim.h"
#include "replica/reconfig/steer.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "peer/timeouts.h"
#include "skein/file.h"

#define ASSIGNMENT_FILE "seat"
#define CLUSTER_TAG ",cluster="
#define TURN_NS (SECOND_NS / 4)
/* The longest probe interval. It is enough for any round trip on earth, however long the election
 * timeout is. */
#define PROBE_NS_MAX (3 * SECOND_NS)

static const char *const stage_tags[] = {[STAGE_STANDBY] = "raft=standby",
                                         [STAGE_ASSIGNED] = "raft=seated",
                                         [STAGE_JOINING] = "raft=joining",
                                         [STAGE_MEMBER] = "raft=member"};

void
assignment_encode(struct wire_writer *out, const struct assignment *assignment)
{
    wire_put_u8(out, (uint8_t)assignment->kind);
    wire_put_u16(out, (uint16_t)assignment->node);
    roster_encode(out, &assignment->roster);
}

bool
assignment_decode(struct bytes data, struct assignment *out_assignment)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    out_assignment->kind = wire_get_u8(&in);
    out_assignment->node = wire_get_u16(&in);
    return !in.failed && out_assignment->kind >= ASSIGNMENT_FOUNDER &&
           out_assignment->kind <= ASSIGNMENT_VACATED &&
           roster_decode(bytes_borrow(in.at, wire_left(&in)), &out_assignment->roster) == 0 &&
           roster_find(&out_assignment->roster, out_assignment->node);
}

static uint16_t
number_after(const char *tags, const char *prefix)
{
    const char *at = strstr(tags, prefix);
    return at ? (uint16_t)strtoul(at + strlen(prefix), NULL, 10) : 0;
}

static void
read_cluster_id(const char *tags, uint8_t out_id[CLUSTER_ID_BYTES])
{
    const char *at = strstr(tags, CLUSTER_TAG);
    if (!at || strspn(at += strlen(CLUSTER_TAG), "0123456789abcdef") != CLUSTER_ID_TEXT_BYTES - 1)
        return;
    for (size_t i = 0; i < CLUSTER_ID_BYTES; i++)
        out_id[i] = (uint8_t)strtoul((char[]){at[2 * i], at[2 * i + 1], '\0'}, NULL, 16);
}

void
profile_read(const struct gossip_node *member, struct profile *out_profile)
{
    struct cluster_meta meta;
    cluster_describe(member, &meta);
    *out_profile = (struct profile){.member = meta.member,
                                    .node = number_after(meta.member.tags, ",node="),
                                    .peer_addr = member->addr,
                                    .wants_data = skein_cluster_has_tag(&meta.member, "learner")};
    out_profile->peer_addr.port = number_after(meta.member.tags, ",port=");
    read_cluster_id(meta.member.tags, out_profile->cluster_id);
    for (size_t stage = STAGE_STANDBY; stage < BASE_COUNT_OF(stage_tags); stage++)
        if (skein_cluster_has_tag(&meta.member, stage_tags[stage]))
            out_profile->stage = (enum stage)stage;
}

bool
profile_find(const struct reconciler *reconciler, const struct skein_public_key *key,
             struct profile *out_profile)
{
    const struct gossip_node *member = gossip_find(reconciler->cluster->gossip, key);
    if (member)
        profile_read(member, out_profile);
    return member && out_profile->stage != STAGE_OTHER && !net_addr_is_unspecified(&member->addr);
}

static bool
is_assigned(const struct reconciler *reconciler)
{
    return reconciler->assignment.kind == ASSIGNMENT_FOUNDER ||
           reconciler->assignment.kind == ASSIGNMENT_INVITED;
}

static void
publish(struct reconciler *reconciler, enum stage stage)
{
    char tags[SKEIN_CLUSTER_TAGS_BYTES], id[CLUSTER_ID_TEXT_BYTES] = "";
    if (cluster_id_is_set(reconciler->cluster_id))
        cluster_id_format(reconciler->cluster_id, id);
    /*
     * A standby publishes the node number that it wants to keep. The leader assigns it that number,
     * unless a member already has it.
     */
    snprintf(tags, sizeof tags, "%s,port=%u,node=%u%s%s%s", stage_tags[stage],
             reconciler->options.peer_port,
             is_assigned(reconciler) ? reconciler->assignment.node : reconciler->options.kept_node,
             reconciler->options.wants_data ? ",learner" : "", id[0] ? CLUSTER_TAG : "", id);
    int rc = skein_cluster_set_tags(reconciler->cluster, tags);
    skein_assert(rc == 0);
}

static void
log_events(struct reconciler *reconciler)
{
    struct skein_cluster_event event;
    char addr[NET_ADDR_TEXT_BYTES];
    while (reconciler->cluster->event_count > 0 &&
           skein_cluster_event_next(reconciler->cluster, &event, 0) == 0) {
        const struct skein_cluster_member *member = &event.member;
        enum skein_cluster_event_kind kind = event.kind;
        obs_log(kind == SKEIN_CLUSTER_ON_FAILED    ? OBS_WARN
                : kind == SKEIN_CLUSTER_ON_UPDATED ? OBS_DEBUG
                                                   : OBS_INFO,
                "cluster", "gossip", "event=%s id=%08x addr=%s zone=\"%s\" node=%u",
                skein_cluster_event_name(kind),
                __builtin_bswap32((uint32_t)wire_load(member->id.bytes, 4)),
                net_addr_format(&member->addr, addr), member->zone,
                number_after(member->tags, ",node="));
    }
}

static int
store_assignment(struct reconciler *reconciler, const struct assignment *assignment)
{
    struct wire_writer out = {0};
    assignment_encode(&out, assignment);
    int rc = cluster_file_store(reconciler->cluster->data_dir, ASSIGNMENT_FILE,
                                bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
    if (rc == 0)
        reconciler->assignment = *assignment;
    return rc;
}

int
reconciler_retire(struct reconciler *reconciler)
{
    struct assignment assignment = reconciler->assignment;
    assignment.kind = ASSIGNMENT_RETIRED;
    return store_assignment(reconciler, &assignment);
}

static int
move_state(const struct reconciler *reconciler, const char *to_dir)
{
    const char *dir = reconciler->options.data_dir;
    char from[CLUSTER_PATH_BYTES], to[CLUSTER_PATH_BYTES];
    struct skein_names names = {0};
    int rc = skein_file_list(dir, &names);
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        const char *name = names.names[i];
        if (!aside_is_state(reconciler->options.machine_ops, name) &&
            strcmp(name, "identity") != 0 && strcmp(name, "partitions") != 0)
            continue;
        snprintf(from, sizeof from, "%s/%s", dir, name);
        snprintf(to, sizeof to, "%s/%s", to_dir, name);
        rc = skein_file_rename(from, to);
    }
    skein_names_deinit(&names);
    if (rc == 0)
        rc = skein_file_sync_directory(to_dir);
    return rc == 0 ? skein_file_sync_directory(dir) : rc;
}

/*
 * Clears away the folder `removed` that an earlier removal left. The folder is deleted if it holds
 * only the root's state, which the members have too. It is renamed if it holds partitions, because
 * a replica there may be the last copy.
 */
static int
clear_removed(const char *removed)
{
    char path[CLUSTER_PATH_BYTES];
    struct skein_stat stat;
    snprintf(path, sizeof path, "%.*s/partitions", (int)sizeof path - 20, removed);
    if (skein_file_stat(path, &stat) == -ENOENT) {
        (void)!skein_file_remove_tree(removed);
        return 0;
    }
    uint32_t number = 1;
    do
        snprintf(path, sizeof path, "%.*s-%u", (int)sizeof path - 20, removed, number++);
    while (skein_file_stat(path, &stat) == 0);
    return skein_file_rename(removed, path);
}

/* Moves a removed member's state to the folder `removed`, where it is kept for the operator.
 * Without partitions, only the state of the latest removal is kept. */
static int
vacate(struct reconciler *reconciler, char out_why[SKEIN_WHY_BYTES_MAX])
{
    char removed[CLUSTER_PATH_BYTES - 300];
    struct assignment assignment = reconciler->assignment;
    assignment.kind = ASSIGNMENT_VACATED;
    snprintf(removed, sizeof removed, "%s/removed", reconciler->options.data_dir);
    int rc = clear_removed(removed);
    if (rc == 0)
        rc = cluster_make_directory(removed);
    if (rc == 0 && (rc = move_state(reconciler, removed)) == 0)
        rc = store_assignment(reconciler, &assignment);
    if (rc < 0)
        return cluster_explain(out_why, rc, "%s: %s", removed, skein_error_text(rc));
    obs_log(OBS_WARN, "cluster", "moved the removed member's data away", "was_node=%u to=%.300s",
            assignment.node, removed);
    return 0;
}

static int
load_assignment(struct reconciler *reconciler, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct bytes data = {0};
    int rc = cluster_file_load(reconciler->cluster->data_dir, ASSIGNMENT_FILE, &data, out_why);
    if (rc == 0 && !assignment_decode(data, &reconciler->assignment))
        rc = cluster_explain(out_why, -SKEIN_ECORRUPT, "%s/" ASSIGNMENT_FILE " is malformed",
                             reconciler->cluster->data_dir);
    bytes_unref(&data);
    if (rc == -ENOENT)
        return 0;
    return rc == 0 && reconciler->assignment.kind == ASSIGNMENT_RETIRED
               ? vacate(reconciler, out_why)
               : rc;
}

static void
on_topic(void *arg, enum cluster_topic topic, struct bytes data)
{
    struct reconciler *reconciler = arg;
    struct assignment assignment;
    if (topic == CLUSTER_TOPIC_CLAIM)
        meeting_on_claim(reconciler, data);
    if (topic == CLUSTER_TOPIC_ASSIGNMENT && assignment_decode(data, &assignment) &&
        assignment.kind == ASSIGNMENT_INVITED &&
        skein_public_key_equal(&roster_find(&assignment.roster, assignment.node)->key,
                               &reconciler->cluster->key.public_key))
        reconciler->offer = assignment;
}

static bool
exists(const char *dir, const char *name)
{
    char path[CLUSTER_PATH_BYTES];
    struct skein_stat stat;
    snprintf(path, sizeof path, "%.4100s/%s", dir, name);
    return skein_file_stat(path, &stat) == 0;
}

/* Whether the directory holds the only member of a cluster that has never run, as after a restore
 * or an init. */
static bool
is_first_node(const char *data_dir, struct identity *out_identity)
{
    char why[512];
    return identity_read(data_dir, out_identity, why) == 0 &&
           out_identity->state == BOOTSTRAP_MEMBER && out_identity->map.count == 1 &&
           !out_identity->log_begun && !out_identity->recovered;
}

/*
 * Starts this node as the only member of a new cluster. Any stored assignment is not loaded,
 * because it belongs to an earlier cluster.
 */
static void
begin_as_first(struct reconciler *reconciler, const struct identity *identity)
{
    reconciler->first = (struct first_node){.node = identity->node, .opened_ns = skein_now_ns()};
    memcpy(reconciler->cluster_id, identity->map.cluster, CLUSTER_ID_BYTES);
    founding_assume(reconciler->cluster);
}

int
reconciler_open(struct reconciler **out_reconciler, const struct reconciler_options *options,
                char out_why[SKEIN_WHY_BYTES_MAX])
{
    char dir[CLUSTER_PATH_BYTES];
    struct skein_cluster_options cluster = options->cluster;
    struct identity identity;
    bool is_first = is_first_node(options->data_dir, &identity);
    bool is_bootstrapped = identity_read(options->data_dir, &identity, out_why) == 0 &&
                           identity.state != BOOTSTRAP_UNINITIALIZED;
    snprintf(dir, sizeof dir, "%s/cluster", options->data_dir);
    if (!is_first && exists(options->data_dir, "identity") && !exists(dir, ASSIGNMENT_FILE))
        return cluster_explain(
            out_why, -SKEIN_EIDENTITY,
            "%.300s belongs to a node that was started with --peers or a ticket; "
            "start it that way, or give an empty directory",
            options->data_dir);
    struct reconciler *reconciler = mem_zalloc(sizeof *reconciler);
    reconciler->options = *options;
    cluster.data_dir = dir;
    /*
     * Derive gossip's probe interval from the election timeout alone, because no round trip has
     * been measured yet. It uses the timeout of a read barrier, since a probe may likewise go
     * through a third node.
     */
    cluster.probe_ns =
        amount_min(timeout_for(TIMEOUT_BARRIER, options->election_ns, 0), PROBE_NS_MAX);
    int rc = skein_gossip_cluster_open(&reconciler->cluster, &cluster, out_why);
    if (rc == 0)
        reconciler->cluster->twin.only_warns = true;
    if (rc == 0 && is_first)
        begin_as_first(reconciler, &identity);
    else if (rc == 0)
        rc = load_assignment(reconciler, out_why);
    if (rc < 0) {
        reconciler_close(reconciler);
        return rc;
    }
    /* A removed node's partitions were moved away, so it need not keep its old number. */
    if (reconciler->assignment.kind == ASSIGNMENT_VACATED)
        reconciler->options.kept_node = 0;
    /*
     * Include the cluster id in the first gossip tags, because it tells other nodes that Raft has
     * started. Without it, a founder that has lost its data would take its founder's assignment
     * again, and if the root Raft group had been recovered meanwhile, no node would admit that
     * founder.
     */
    if (is_bootstrapped && is_assigned(reconciler))
        memcpy(reconciler->cluster_id, identity.map.cluster, CLUSTER_ID_BYTES);
    reconciler->cluster->on_topic = on_topic;
    reconciler->cluster->topic_arg = reconciler;
    /*
     * Whether this node is a Raft member is unknown until its replica is open, so for now publish
     * only whether it has an assignment.
     */
    publish(reconciler, is_assigned(reconciler) || is_first ? STAGE_ASSIGNED : STAGE_STANDBY);
    *out_reconciler = reconciler;
    return 0;
}

void
reconciler_close(struct reconciler *reconciler)
{
    if (!reconciler)
        return;
    skein_assert(!reconciler->replica); /* reconciler_run has returned */
    skein_cluster_close(reconciler->cluster);
    mem_free(reconciler);
}

const struct skein_key *
reconciler_key(const struct reconciler *reconciler)
{
    return &reconciler->cluster->key;
}

void
reconciler_locate(void *arg, const struct skein_public_key *key, struct skein_addr *addr)
{
    struct profile profile;
    if (profile_find(arg, key, &profile))
        *addr = profile.peer_addr;
}

static bool
is_raft_running(const struct reconciler *reconciler)
{
    struct profile profile = {0};
    for (uint32_t i = 0; i < gossip_count(reconciler->cluster->gossip); i++) {
        profile_read(gossip_at(reconciler->cluster->gossip, i), &profile);
        if (profile.stage == STAGE_MEMBER || cluster_id_is_set(profile.cluster_id))
            return true;
    }
    return false;
}

/*
 * Derives a founder's assignment from the agreed list of founders. Raft starts only when every
 * founder has its assignment. So a founder without one that finds Raft running has lost its
 * directory, and waits for the leader like any standby.
 */
static bool
derive_assignment(struct reconciler *reconciler, struct assignment *out_assignment)
{
    struct skein_cluster_founders founders;
    struct profile profile;
    if (!reconciler->cluster->self.formed ||
        skein_cluster_founders(reconciler->cluster, &founders, 0) < 0)
        return false;
    *out_assignment = (struct assignment){.kind = ASSIGNMENT_FOUNDER};
    for (uint32_t i = 0; i < founders.count; i++) {
        if (skein_public_key_equal(&founders.keys[i], &reconciler->cluster->key.public_key))
            out_assignment->node = i + 1;
        if (profile_find(reconciler, &founders.keys[i], &profile))
            (void)roster_put(&out_assignment->roster,
                             &(struct replica_peer){.node = i + 1,
                                                    .addr = profile.peer_addr,
                                                    .key = founders.keys[i]});
    }
    if (out_assignment->node && !reconciler->assignment.kind && !is_raft_running(reconciler))
        return out_assignment->roster.count == founders.count;
    if (!reconciler->said_standby)
        obs_log(OBS_INFO, "cluster", "standing by",
                "why=\"the cluster has enough voters; the leader adds this node when it is needed, "
                "and until then it serves neither clients nor --http\"");
    reconciler->said_standby = true;
    return false;
}

int
reconciler_take_assignment(struct reconciler *reconciler, struct assignment *out_assignment,
                           char out_why[SKEIN_WHY_BYTES_MAX])
{
    log_events(reconciler);
    if (!is_assigned(reconciler)) {
        if (reconciler->offer.kind && !reconciler->first.node)
            *out_assignment = reconciler->offer;
        else if (!(reconciler->first.node ? meeting_first_assignment
                                          : derive_assignment)(reconciler, out_assignment))
            return -SKEIN_EAGAIN;
        int rc = store_assignment(reconciler, out_assignment);
        if (rc < 0)
            return cluster_explain(out_why, rc, "%s/" ASSIGNMENT_FILE ": %s",
                                   reconciler->cluster->data_dir, skein_error_text(rc));
        publish(reconciler, STAGE_ASSIGNED);
    }
    *out_assignment = reconciler->assignment;
    return 0;
}

static int
run_turns(struct reconciler *reconciler, struct replica *replica, uint16_t client_port)
{
    struct skein_addr advertised = {0};
    do {
        struct skein_addr own = reconciler->cluster->self.member.addr;
        struct replica_status status;
        own.port = client_port;
        if (client_port && !net_addr_is_unspecified(&own) &&
            !cluster_same_addr(&own, &advertised)) {
            advertised = own;
            replica_advertise(replica, &own);
        }
        replica_status(replica, &status);
        memcpy(reconciler->cluster_id, status.cluster_id, CLUSTER_ID_BYTES);
        bool is_blank = status.phase != REPLICA_RUNNING && status.raft.last_index == 0;
        publish(reconciler, !is_blank                                           ? STAGE_MEMBER
                            : reconciler->assignment.kind == ASSIGNMENT_INVITED ? STAGE_JOINING
                                                                                : STAGE_ASSIGNED);
        log_events(reconciler);
        meeting_turn(reconciler);
        /*
         * If this node has not joined yet and is offered a different number, give up its current
         * number. Two successive leaders may have offered that number to two nodes.
         */
        if (is_blank && reconciler->offer.kind &&
            reconciler->offer.node != reconciler->assignment.node)
            return -SKEIN_EREMOVED;
        /*
         * Add the offer's members as contacts, because the leader may have joined after this node
         * took its assignment.
         */
        if (is_blank && reconciler->offer.kind && reconciler->assignment.kind == ASSIGNMENT_INVITED)
            replica_add_contacts(replica, &reconciler->offer.roster);
        if (replica_leads(replica))
            lead_turn(reconciler, replica);
    } while (skein_sleep(skein_deadline_in(TURN_NS)) == 0);
    return 0;
}

int
reconciler_run(struct reconciler *reconciler, struct replica *replica, struct detector *detector,
               uint16_t client_port)
{
    reconciler->replica = replica;
    reconciler->detector = detector;
    int rc = run_turns(reconciler, replica, client_port);
    reconciler->replica = NULL;
    return rc;
}
