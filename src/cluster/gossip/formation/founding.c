/* SPDX-License-Identifier: Apache-2.0 */
/* Drives the formation machine: its view comes from gossip and discovery, its state goes to disk.
 */
#include <errno.h>
#include <inttypes.h>

#include "base/usage.h"
#include "cluster/gossip/discovery/discovery.h"
#include "cluster/gossip/formation/formation.h"
#include "cluster/gossip/formation/placement.h"
#include "cluster/gossip/node/node.h"
#include "obs/log.h"

#define FILE_NAME "founders"
#define TICK_NS (SECOND_NS / 10)
#define REMIND_NS (10 * SECOND_NS)
#define INBOX_MAX 32u

struct received {
    struct skein_public_key from;
    struct formation_message message;
};

struct founding {
    struct formation machine;
    struct formation_message durable;
    struct received inbox[INBOX_MAX];
    uint32_t inbox_first, inbox_count;
    struct skein_waitq wake, decided;

    struct formation_view view;
    struct formation_candidate *candidates;
    size_t candidate_capacity;
    uint64_t view_digest;
    const char *obstacle; /* one that the machine does not see */
    const char *logged;
    uint64_t logged_ns;
};

int
founding_open(struct skein_cluster *cluster, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct founding *founding = cluster->founding = mem_zalloc(sizeof *founding);
    struct bytes data = {0};
    skein_waitq_init(&founding->wake);
    skein_waitq_init(&founding->decided);
    founding->durable.kind = FORMATION_PROMISE;
    int rc = cluster->data_dir ? cluster_file_load(cluster->data_dir, FILE_NAME, &data, out_why)
                               : -ENOENT;
    if (rc == 0 && !formation_decode(data, &founding->durable))
        rc = cluster_explain(out_why, -SKEIN_ECORRUPT, "%s/" FILE_NAME " is malformed",
                             cluster->data_dir);
    bytes_unref(&data);
    formation_init(&founding->machine, &cluster->key.public_key, cluster->self.expect_count,
                   &founding->durable, skein_random());
    cluster->self.formed = formation_is_decided(&founding->machine);
    return rc == -ENOENT ? 0 : rc;
}

void
founding_close(struct founding *founding)
{
    if (!founding)
        return;
    formation_deinit(&founding->machine);
    mem_free(founding->candidates);
    mem_free(founding);
}

void
founding_on_message(struct skein_cluster *cluster, const struct skein_public_key *from,
                    struct bytes data)
{
    struct founding *founding = cluster->founding;
    struct received *slot =
        &founding->inbox[(founding->inbox_first + founding->inbox_count) % INBOX_MAX];
    if (founding->inbox_count == INBOX_MAX || !formation_decode(data, &slot->message))
        return; /* like a lost packet */
    slot->from = *from;
    founding->inbox_count++;
    skein_wake_one(&founding->wake);
}

void
founding_assume(struct skein_cluster *cluster)
{
    struct formation_message decision = {
        FORMATION_DECIDED,
        .founders = {.id = skein_random(), .count = 1, .keys = {cluster->key.public_key}}};
    struct wire_writer out = {0};
    formation_encode(&out, &decision);
    founding_on_message(cluster, &cluster->key.public_key, bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
}

static void
send_message(struct skein_cluster *cluster, const struct skein_public_key *to,
             const struct formation_message *message)
{
    struct wire_writer out = {0};
    formation_encode(&out, message);
    cluster_send_direct(cluster, to, CLUSTER_TOPIC_FORMATION, bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
}

/* Returns a live member that knows the founders, or NULL. */
static const struct gossip_node *
refresh_view(struct skein_cluster *cluster)
{
    struct founding *founding = cluster->founding;
    struct formation_view *view = &founding->view;
    const struct gossip_node *formed = NULL;
    uint64_t digest = 0, formed_count = 0;
    uint32_t answered_count = 0;
    founding->obstacle = discovery_listed_count(cluster->discovery, &view->listed_count)
                             ? NULL
                             : "discovery has not answered yet";
    /* An address that was found, as by multicast, may lead to a member of an earlier cluster. */
    if (!founding->obstacle && !discovery_has_looked(cluster->discovery))
        founding->obstacle = "discovery has not tried every address yet";
    /* Without discovery's list, late votes would be counted against too small a quorum. */
    if (founding->obstacle)
        founding->machine.request.kind = 0;
    view->count = 0;
    for (uint32_t i = 0; i < gossip_count(cluster->gossip); i++) {
        const struct gossip_node *member = gossip_at(cluster->gossip, i);
        struct cluster_meta meta;
        cluster_describe(member, &meta);
        if (meta.formed)
            founding->obstacle = "a cluster exists already, but none of its members answers";
        if (meta.formed && gossip_is_live(member) && skein_random() % ++formed_count == 0)
            formed = member;
        if (gossip_is_live(member))
            answered_count += discovery_count_for(cluster->discovery, &member->id);
        if (!gossip_is_live(member) || !meta.expect_count)
            continue;
        if (meta.expect_count != cluster->self.expect_count && !founding->obstacle)
            founding->obstacle = "the nodes expect different numbers of founders";
        mem_grow(&founding->candidates, &founding->candidate_capacity, view->count,
                 sizeof founding->candidates[0]);
        founding->candidates[view->count++] = (struct formation_candidate){
            member->id, placement_zone(meta.member.zone),
            discovery_count_for(cluster->discovery, &member->id), meta.member.witness};
        digest ^= wire_load(member->id.bytes, 8);
    }
    if (!founding->obstacle &&
        formation_may_miss_cluster(cluster->self.expect_count, view->listed_count, answered_count))
        founding->obstacle =
            "too many of the listed addresses do not answer, and they may already form a cluster";
    view->candidates = founding->candidates;
    if (digest != founding->view_digest)
        view->changed_ns = skein_now_ns();
    founding->view_digest = digest;
    return formed;
}

static int
persist(struct skein_cluster *cluster)
{
    struct founding *founding = cluster->founding;
    struct wire_writer out = {0};
    formation_encode(&out, &founding->machine.state);
    int rc = cluster->data_dir ? cluster_file_store(cluster->data_dir, FILE_NAME,
                                                    bytes_borrow(out.data, out.count))
                               : 0;
    wire_writer_deinit(&out);
    if (rc == 0) {
        founding->durable = founding->machine.state;
        return 0;
    }
    /* Nothing was sent, so the machine can start again as after a crash. */
    formation_deinit(&founding->machine);
    formation_init(&founding->machine, &cluster->key.public_key, cluster->self.expect_count,
                   &founding->durable, skein_random());
    if (rc != -SKEIN_ECANCELED)
        obs_log(OBS_ERROR, "cluster", "cannot store the vote on the founders", "dir=%s error=%s",
                cluster->data_dir, skein_error_name(rc));
    (void)!skein_sleep(skein_deadline_in(SECOND_NS));
    return rc;
}

static void
apply_output(struct skein_cluster *cluster, const struct formation_output *output,
             const struct skein_public_key *sender)
{
    struct founding *founding = cluster->founding;
    if (output->persist && persist(cluster) < 0)
        return;
    if (output->to == FORMATION_TO_SENDER)
        send_message(cluster, sender, &output->message);
    /* The first candidate is this node. */
    for (size_t i = 1; output->to == FORMATION_TO_ALL && i < founding->view.count; i++)
        send_message(cluster, &formation_candidate_at(&founding->view, i)->id, &output->message);
    if (!cluster->self.formed && formation_is_decided(&founding->machine)) {
        obs_log(OBS_INFO, "cluster", "founders chosen", "id=%016" PRIx64 " count=%u",
                founding->durable.founders.id, founding->durable.founders.count);
        cluster->self.formed = true;
        cluster_announce(cluster);
        skein_wake_all(&founding->decided);
    }
}

static void
log_obstacle(struct skein_cluster *cluster, const char *obstacle)
{
    struct founding *founding = cluster->founding;
    if (obstacle == founding->logged && skein_now_ns() < founding->logged_ns + REMIND_NS)
        return;
    founding->logged = obstacle;
    founding->logged_ns = skein_now_ns();
    obs_log(OBS_INFO, "cluster", "waiting to form", "found=%zu expected=%u listed=%u why=\"%s\"",
            founding->view.count, cluster->self.expect_count, founding->view.listed_count,
            obstacle);
}

static void
tick(struct skein_cluster *cluster)
{
    struct founding *founding = cluster->founding;
    const struct gossip_node *formed = refresh_view(cluster);
    struct formation_output output;
    if (formed) {
        send_message(cluster, &formed->id, &(struct formation_message){FORMATION_ASK});
        return;
    }
    if (!cluster->self.expect_count)
        return;
    const char *obstacle = founding->obstacle
                               ? founding->obstacle
                               : formation_obstacle(&founding->machine, &founding->view);
    if (obstacle) {
        log_obstacle(cluster, obstacle);
        return;
    }
    formation_tick(&founding->machine, &founding->view, skein_now_ns(), &output);
    apply_output(cluster, &output, NULL);
}

void
founding_run(void *arg)
{
    struct skein_cluster *cluster = arg;
    struct founding *founding = cluster->founding;
    uint64_t tick_ns = 0;
    while (!skein_cancelled()) {
        if (!cluster->self.formed && skein_now_ns() >= tick_ns) {
            tick(cluster);
            /* The random part keeps nodes that started together from proposing together. */
            tick_ns = skein_deadline_in(
                cluster->self.expect_count ? TICK_NS + skein_random() % TICK_NS : 20 * TICK_NS);
        }
        if (founding->inbox_count == 0) {
            (void)!skein_wait(&founding->wake, cluster->self.formed ? SKEIN_NEVER : tick_ns);
            continue;
        }
        struct received next = founding->inbox[founding->inbox_first++ % INBOX_MAX];
        struct formation_output output;
        founding->inbox_count--;
        formation_step(&founding->machine, &founding->view, &next.from, &next.message,
                       skein_now_ns(), &output);
        apply_output(cluster, &output, &next.from);
    }
}

int
skein_cluster_founders(struct skein_cluster *cluster, struct skein_cluster_founders *out_founders,
                       uint64_t deadline_ns)
{
    OBJECT_CHECK(cluster);
    OWNER_CHECK(cluster->shard);
    while (!cluster->self.formed) {
        int rc = skein_wait(&cluster->founding->decided, deadline_ns);
        if (rc < 0)
            return rc;
    }
    *out_founders = cluster->founding->durable.founders;
    return 0;
}
