/* SPDX-License-Identifier: Apache-2.0 */
/* This node's own seat, and what it tells the others about it. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/recovery/internal.h"
#include "net/addr.h"
#include "obs/log.h"
#include "replica/membership/identity.h"
#include "replica/peer/claim.h"
#include "replica/reconfig/steer.h"
#include "replica/recovery/quorum_rescue.h"
#include "skein/file.h"

#define SEAT_FILE "seat"
#define CLUSTER_TAG ",cluster="
#define TURN_NS (CLUSTER_SECOND_NS / 4)

static const char *const stage_tags[] = {[STAGE_STANDBY] = "raft=standby",
                                         [STAGE_SEATED] = "raft=seated",
                                         [STAGE_JOINING] = "raft=joining",
                                         [STAGE_MEMBER] = "raft=member"};

void
seat_encode(struct wire_writer *out, const struct seat *seat)
{
    wire_put_u8(out, (uint8_t)seat->kind);
    wire_put_u16(out, (uint16_t)seat->node);
    roster_encode(out, &seat->roster);
}

bool
seat_decode(struct bytes data, struct seat *out_seat)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    out_seat->kind = wire_get_u8(&in);
    out_seat->node = wire_get_u16(&in);
    return !in.failed && out_seat->kind >= SEAT_FOUNDER && out_seat->kind <= SEAT_VACATED &&
           roster_decode(bytes_borrow(in.at, wire_left(&in)), &out_seat->roster) == 0 &&
           roster_find(&out_seat->roster, out_seat->node);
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
profile_read(const struct gossip_member *member, struct profile *out_profile)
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
profile_find(const struct pilot *pilot, const struct skein_public_key *key,
             struct profile *out_profile)
{
    const struct gossip_member *member = gossip_find(pilot->cluster->gossip, key);
    if (member)
        profile_read(member, out_profile);
    return member && out_profile->stage != STAGE_OTHER && !net_addr_is_unspecified(&member->addr);
}

static bool
is_seated(const struct pilot *pilot)
{
    return pilot->seat.kind == SEAT_FOUNDER || pilot->seat.kind == SEAT_INVITED;
}

static void
publish(struct pilot *pilot, enum stage stage)
{
    char tags[SKEIN_CLUSTER_TAGS_BYTES], id[CLUSTER_ID_TEXT_BYTES] = "";
    if (cluster_id_is_set(pilot->cluster_id))
        cluster_id_format(pilot->cluster_id, id);
    /* The leader gives a standby the number in its tags, unless a member has it. */
    snprintf(tags, sizeof tags, "%s,port=%u,node=%u%s%s%s", stage_tags[stage],
             pilot->options.peer_port,
             is_seated(pilot) ? pilot->seat.node : pilot->options.kept_node,
             pilot->options.wants_data ? ",learner" : "", id[0] ? CLUSTER_TAG : "", id);
    int rc = skein_cluster_set_tags(pilot->cluster, tags);
    skein_assert(rc == 0);
}

static void
log_events(struct pilot *pilot)
{
    struct skein_cluster_event event;
    char addr[NET_ADDR_TEXT_BYTES], zone[4 * SKEIN_CLUSTER_NAME_BYTES + 8];
    while (pilot->cluster->event_count > 0 &&
           skein_cluster_event_next(pilot->cluster, &event, 0) == 0) {
        const struct skein_cluster_member *member = &event.member;
        enum skein_cluster_event_kind kind = event.kind;
        obs_log(kind == SKEIN_CLUSTER_ON_FAILED    ? OBS_WARN
                : kind == SKEIN_CLUSTER_ON_UPDATED ? OBS_DEBUG
                                                   : OBS_INFO,
                "cluster", "gossip", "event=%s id=%08x addr=%s zone=%s node=%u",
                skein_cluster_event_name(kind),
                __builtin_bswap32((uint32_t)wire_load(member->id.bytes, 4)),
                net_addr_format(&member->addr, addr),
                obs_quote(zone, sizeof zone, member->zone, strlen(member->zone)),
                number_after(member->tags, ",node="));
    }
}

static int
store_seat(struct pilot *pilot, const struct seat *seat)
{
    struct wire_writer out = {0};
    seat_encode(&out, seat);
    int rc =
        cluster_file_store(pilot->cluster->data_dir, SEAT_FILE, bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
    if (rc == 0)
        pilot->seat = *seat;
    return rc;
}

int
pilot_retire(struct pilot *pilot)
{
    struct seat seat = pilot->seat;
    seat.kind = SEAT_RETIRED;
    return store_seat(pilot, &seat);
}

static int
move_state(const struct pilot *pilot, const char *to_dir)
{
    const char *dir = pilot->options.data_dir;
    char from[CLUSTER_PATH_BYTES], to[CLUSTER_PATH_BYTES];
    struct skein_names names = {0};
    int rc = skein_file_list(dir, &names);
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        const char *name = names.names[i];
        if (!aside_is_state(pilot->options.machine_ops, name) && strcmp(name, "identity") != 0 &&
            strcmp(name, "partitions") != 0)
            continue;
        snprintf(from, sizeof from, "%s/%s", dir, name);
        snprintf(to, sizeof to, "%s/%s", to_dir, name);
        rc = skein_file_rename(from, to);
    }
    skein_names_deinit(&names);
    return rc == 0 ? skein_file_sync_directory(dir) : rc;
}

/* The members have all of the root's state, but a replica of a partition may be its last copy. */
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

/* The old state is kept for the operator; without partitions, only that of the latest removal. */
static int
vacate(struct pilot *pilot, char out_why[SKEIN_CLUSTER_WHY_BYTES])
{
    char removed[CLUSTER_PATH_BYTES - 300];
    struct seat seat = pilot->seat;
    seat.kind = SEAT_VACATED;
    snprintf(removed, sizeof removed, "%s/removed", pilot->options.data_dir);
    int rc = clear_removed(removed);
    if (rc == 0)
        rc = cluster_make_directory(removed);
    if (rc == 0 && (rc = move_state(pilot, removed)) == 0)
        rc = store_seat(pilot, &seat);
    if (rc < 0)
        return cluster_explain(out_why, rc, "%s: %s", removed, skein_error_text(rc));
    obs_log(OBS_WARN, "cluster", "moved the removed member's data away", "was_node=%u to=%.300s",
            seat.node, removed);
    return 0;
}

static int
load_seat(struct pilot *pilot, char out_why[SKEIN_CLUSTER_WHY_BYTES])
{
    struct bytes data = {0};
    int rc = cluster_file_load(pilot->cluster->data_dir, SEAT_FILE, &data, out_why);
    if (rc == 0 && !seat_decode(data, &pilot->seat))
        rc = cluster_explain(out_why, -SKEIN_ECORRUPT, "%s/" SEAT_FILE " is malformed",
                             pilot->cluster->data_dir);
    bytes_unref(&data);
    if (rc == -ENOENT)
        return 0;
    return rc == 0 && pilot->seat.kind == SEAT_RETIRED ? vacate(pilot, out_why) : rc;
}

static void
on_topic(void *arg, enum cluster_topic topic, struct bytes data)
{
    struct pilot *pilot = arg;
    struct seat seat;
    if (topic == CLUSTER_TOPIC_CLAIM)
        meeting_on_claim(pilot, data);
    if (topic == CLUSTER_TOPIC_SEAT && seat_decode(data, &seat) && seat.kind == SEAT_INVITED &&
        skein_public_key_equal(&roster_find(&seat.roster, seat.node)->key,
                               &pilot->cluster->key.public_key))
        pilot->offer = seat;
}

static bool
exists(const char *dir, const char *name)
{
    char path[CLUSTER_PATH_BYTES];
    struct skein_stat stat;
    snprintf(path, sizeof path, "%.4100s/%s", dir, name);
    return skein_file_stat(path, &stat) == 0;
}

/* A restore or an init leaves the only member of a cluster that has never run. */
static bool
is_first_node(const char *data_dir, struct identity *out_identity)
{
    char why[512];
    return identity_read(data_dir, out_identity, why) == 0 &&
           out_identity->state == GENESIS_MEMBER && out_identity->map.count == 1 &&
           !out_identity->log_begun && !out_identity->recovered;
}

/* A seat that is still in the directory is that of an earlier cluster. */
static void
begin_as_first(struct pilot *pilot, const struct identity *identity)
{
    pilot->first = (struct first_node){.node = identity->node, .opened_ns = skein_now_ns()};
    memcpy(pilot->cluster_id, identity->map.cluster, CLUSTER_ID_BYTES);
    founding_assume(pilot->cluster);
}

int
pilot_open(struct pilot **out_pilot, const struct pilot_options *options,
           char out_why[SKEIN_CLUSTER_WHY_BYTES])
{
    char dir[CLUSTER_PATH_BYTES];
    struct skein_cluster_options cluster = options->cluster;
    struct identity identity;
    bool is_first = is_first_node(options->data_dir, &identity);
    bool is_born = identity_read(options->data_dir, &identity, out_why) == 0 &&
                   identity.state != GENESIS_UNBORN;
    snprintf(dir, sizeof dir, "%s/cluster", options->data_dir);
    if (!is_first && exists(options->data_dir, "identity") && !exists(dir, SEAT_FILE))
        return cluster_explain(
            out_why, -SKEIN_EIDENTITY,
            "%.300s belongs to a node that was started with --peers or a ticket; "
            "start it that way, or give an empty directory",
            options->data_dir);
    struct pilot *pilot = mem_zalloc(sizeof *pilot);
    pilot->options = *options;
    cluster.data_dir = dir;
    int rc = skein_cluster_open(&pilot->cluster, &cluster, out_why);
    if (rc == 0 && is_first)
        begin_as_first(pilot, &identity);
    else if (rc == 0)
        rc = load_seat(pilot, out_why);
    if (rc < 0) {
        pilot_close(pilot);
        return rc;
    }
    if (pilot->seat.kind == SEAT_VACATED) /* its partitions went with the rest */
        pilot->options.kept_node = 0;
    /* In the first tags already, or an emptied founder would take a seat as if Raft were yet to
     * start. After a recovery of the root, nobody would admit it then. */
    if (is_born && is_seated(pilot))
        memcpy(pilot->cluster_id, identity.map.cluster, CLUSTER_ID_BYTES);
    pilot->cluster->on_topic = on_topic;
    pilot->cluster->topic_arg = pilot;
    /* Until the replica is open, a node with a seat may be anything but a spare. */
    publish(pilot, is_seated(pilot) || is_first ? STAGE_SEATED : STAGE_STANDBY);
    *out_pilot = pilot;
    return 0;
}

void
pilot_close(struct pilot *pilot)
{
    if (!pilot)
        return;
    skein_assert(!pilot->replica); /* pilot_run has returned */
    skein_cluster_close(pilot->cluster);
    mem_free(pilot);
}

const struct skein_key *
pilot_key(const struct pilot *pilot)
{
    return &pilot->cluster->key;
}

void
pilot_locate(void *arg, const struct skein_public_key *key, struct skein_addr *addr)
{
    struct profile profile;
    if (profile_find(arg, key, &profile))
        *addr = profile.peer_addr;
}

static bool
is_raft_running(const struct pilot *pilot)
{
    struct profile profile = {0};
    for (uint32_t i = 0; i < gossip_count(pilot->cluster->gossip); i++) {
        profile_read(gossip_at(pilot->cluster->gossip, i), &profile);
        if (profile.stage == STAGE_MEMBER || cluster_id_is_set(profile.cluster_id))
            return true;
    }
    return false;
}

/* Raft starts only when every founder has its seat. A founder that finds it running has therefore
 * lost its directory, and waits for the leader like any standby. */
static bool
derive_seat(struct pilot *pilot, struct seat *out_seat)
{
    struct skein_cluster_founders founders;
    struct profile profile;
    if (!pilot->cluster->self.formed || skein_cluster_founders(pilot->cluster, &founders, 0) < 0)
        return false;
    *out_seat = (struct seat){.kind = SEAT_FOUNDER};
    for (uint32_t i = 0; i < founders.count; i++) {
        if (skein_public_key_equal(&founders.keys[i], &pilot->cluster->key.public_key))
            out_seat->node = i + 1;
        if (profile_find(pilot, &founders.keys[i], &profile))
            (void)roster_put(&out_seat->roster, &(struct replica_peer){.node = i + 1,
                                                                       .addr = profile.peer_addr,
                                                                       .key = founders.keys[i]});
    }
    if (out_seat->node && !pilot->seat.kind && !is_raft_running(pilot))
        return out_seat->roster.count == founders.count;
    if (!pilot->said_standby)
        obs_log(OBS_INFO, "cluster", "standing by",
                "why=\"the cluster has its voters; the leader adds this node when it is needed\"");
    pilot->said_standby = true;
    return false;
}

int
pilot_take_seat(struct pilot *pilot, struct seat *out_seat, char out_why[SKEIN_CLUSTER_WHY_BYTES])
{
    log_events(pilot);
    if (!is_seated(pilot)) {
        if (pilot->offer.kind && !pilot->first.node)
            *out_seat = pilot->offer;
        else if (!(pilot->first.node ? meeting_first_seat : derive_seat)(pilot, out_seat))
            return -SKEIN_EAGAIN;
        int rc = store_seat(pilot, out_seat);
        if (rc < 0)
            return cluster_explain(out_why, rc, "%s/" SEAT_FILE ": %s", pilot->cluster->data_dir,
                                   skein_error_text(rc));
        publish(pilot, STAGE_SEATED);
    }
    *out_seat = pilot->seat;
    return 0;
}

static int
run_turns(struct pilot *pilot, struct replica *replica, uint16_t client_port)
{
    struct skein_addr advertised = {0};
    do {
        struct skein_addr own = pilot->cluster->self.member.addr;
        struct replica_status status;
        own.port = client_port;
        if (client_port && !net_addr_is_unspecified(&own) &&
            !cluster_same_addr(&own, &advertised)) {
            advertised = own;
            replica_advertise(replica, &own);
        }
        replica_status(replica, &status);
        memcpy(pilot->cluster_id, status.cluster_id, CLUSTER_ID_BYTES);
        bool is_blank = status.phase != REPLICA_RUNNING && status.raft.last_index == 0;
        publish(pilot, !is_blank                          ? STAGE_MEMBER
                       : pilot->seat.kind == SEAT_INVITED ? STAGE_JOINING
                                                          : STAGE_SEATED);
        log_events(pilot);
        meeting_turn(pilot);
        /* Two leaders in a row can offer one number to two nodes. */
        if (is_blank && pilot->offer.kind && pilot->offer.node != pilot->seat.node)
            return -SKEIN_EREMOVED;
        /* The leader may have joined after this node took its seat. */
        if (is_blank && pilot->offer.kind && pilot->seat.kind == SEAT_INVITED)
            replica_add_contacts(replica, &pilot->offer.roster);
        if (replica_leads(replica))
            lead_turn(pilot, replica);
    } while (skein_sleep(skein_deadline_in(TURN_NS)) == 0);
    return 0;
}

int
pilot_run(struct pilot *pilot, struct replica *replica, struct detector *detector,
          uint16_t client_port)
{
    pilot->replica = replica;
    pilot->detector = detector;
    int rc = run_turns(pilot, replica, client_port);
    pilot->replica = NULL;
    return rc;
}
