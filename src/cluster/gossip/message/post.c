/* SPDX-License-Identifier: Apache-2.0 */
/* Sending: the public calls, which put a message into its queues and the outbox. */
#include "cluster/gossip/message/post.h"

#include "base/options.h"
#include "base/usage.h"
#include "core/failure.h"
#include "skein/metrics.h"

#define TIMEOUT_NS (60 * SECOND_NS)

#define ROW(name, help, kind, field)                                     \
    {                                                                    \
        name, help, kind, offsetof(struct post, field), sizeof(uint64_t) \
    }

static const struct skein_metric metrics[] = {
    ROW("skein_cluster_queue_bytes", "Size of outgoing messages not yet acknowledged or abandoned.",
        SKEIN_GAUGE, bytes),
    ROW("skein_cluster_delivered_total", "Messages that their addressee acknowledged.",
        SKEIN_COUNTER, delivered_count),
    ROW("skein_cluster_undelivered_total", "Messages whose delivery was abandoned.", SKEIN_COUNTER,
        undelivered_count),
    ROW("skein_cluster_received_total", "Messages that the program accepted.", SKEIN_COUNTER,
        received_count),
    ROW("skein_cluster_repeated_total", "Ordered messages that arrived again and were skipped.",
        SKEIN_COUNTER, repeated_count),
};

int
post_open(struct skein_cluster *cluster, const struct skein_cluster_options *options,
          char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct post *post = cluster->post = mem_zalloc(sizeof *post);
    cluster->take_message_stream = post_take_stream;
    cluster->close_message_streams = post_close_streams;
    post->cluster = cluster;
    post->on_message = options->on_message;
    post->on_outcome = options->on_outcome;
    post->arg = options->arg;
    post->bytes_max = options->queue_bytes_max ? options->queue_bytes_max : 64u << 20;
    skein_entropy(&post->stream, sizeof post->stream);
    post->last_id = skein_wall_ns(); /* so that ids are not reused after a restart */
    list_init(&post->channels);
    post->by_addressee = HASH_TABLE_OF(struct channel, addressee_link, addressee_key, 0);
    skein_scope_init(&post->scope);
    post_inbox_init(&post->inbox);
    skein_waitq_init(&post->arrived);
    /* A full registry counts what it refuses. */
    (void)!skein_metrics_add(skein_shard_metrics(), post, metrics, BASE_COUNT_OF(metrics), NULL, 0);
    int rc = post_listen(post, out_why);
    return rc == 0 && cluster->data_dir ? outbox_load(post, out_why) : rc;
}

void
post_close(struct post *post)
{
    if (!post)
        return;
    post_inbox_finish(post, skein_deadline_in(SECOND_NS / 4));
    skein_scope_cancel(&post->scope);
    skein_scope_join(&post->scope);
    post_inbox_deinit(&post->inbox);
    skein_msg_close(post->receiver, skein_deadline_in(SECOND_NS / 4), NULL);
    skein_assert(post->bytes == 0 && list_is_empty(&post->channels) && post->arrival_count == 0);
    skein_metrics_remove(skein_shard_metrics(), post);
    for (size_t i = 0; i < post->mark_count; i++)
        mem_free(post->marks[i].refused_ids);
    hash_table_deinit(&post->by_addressee);
    mem_free(post->marks);
    mem_free(post->outbox);
    mem_free(post);
}

/* The mailbox messages are in their queues already, which keeps their order among concurrent
 * senders. */
static int
make_durable(struct addressee *to, size_t count)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < count; i++)
        rc = outbox_store(to[i].channel, to[i].mailbox_msg);
    for (size_t i = 0; i < count; i++) {
        to[i].mailbox_msg->held = false;
        if (rc < 0)
            channel_drop(to[i].channel, to[i].mailbox_msg);
        skein_wake_one(&to[i].channel->wake);
    }
    return rc;
}

static int
send_to(struct post *post, struct addressees *addressees, struct bytes body,
        const struct skein_cluster_send_options *options, uint64_t *out_id, uint64_t deadline_ns)
{
    size_t cost = mailbox_msg_cost(body.count);
    size_t count = addressees->any_tag ? addressees->count > 0 : addressees->count;
    bool is_reserved;
    if ((unsigned)options->guarantee > SKEIN_CLUSTER_ORDERED ||
        (options->durable && (!post->outbox || options->guarantee == SKEIN_CLUSTER_AT_MOST_ONCE)))
        return -SKEIN_EINVALID;
    if (post->cluster->twin.has_yielded)
        return -SKEIN_EBUSY;
    if (body.count > SKEIN_CLUSTER_MESSAGE_BYTES_MAX || count * cost > post->bytes_max)
        return -SKEIN_ETOOBIG;
    if (count == 0)
        return -SKEIN_ENOTFOUND;
    int rc = post_await_room(post, addressees, cost, &is_reserved, deadline_ns);
    struct addressee *to = addressees->list;
    skein_assert(rc < 0 || addressees->count == count);
    for (size_t i = 0; rc == 0 && i < count; i++)
        rc = channel_open(post, &to[i].id, &to[i].channel);
    if (rc < 0)
        return rc;
    uint64_t usual_ns = options->durable ? SKEIN_NEVER : TIMEOUT_NS;
    struct mailbox_msg model = {
        .guarantee = options->guarantee,
        .stream = post->stream,
        .id = ++post->last_id,
        .expiry_ns = skein_deadline_in(options->timeout_ns ? options->timeout_ns : usual_ns),
        .body = bytes_copy(body.data, body.count),
        .durable = options->durable,
        .is_reserved = is_reserved,
        .held = options->durable,
        /* A crash between its report and the deletion of its file could still send it. */
        .may_have_arrived = options->durable};
    for (size_t i = 0; i < count; i++)
        to[i].mailbox_msg = channel_add(to[i].channel, &model);
    bytes_unref(&model.body);
    if (out_id)
        *out_id = model.id;
    return options->durable ? make_durable(to, count) : 0;
}

static const struct skein_cluster_send_options defaults;

int
skein_cluster_send(struct skein_cluster *cluster, const struct skein_public_key *to,
                   const void *data, size_t count, const struct skein_cluster_send_options *options,
                   uint64_t *out_id, uint64_t deadline_ns)
{
    OBJECT_CHECK(cluster);
    OWNER_CHECK(cluster->shard);
    OPTIONS_CHECK(cluster_send_options, options, NULL);
    const struct channel *channel = channel_find(cluster->post, to);
    const bool is_known = gossip_find(cluster->gossip, to) || (channel && channel->is_newcomer);
    struct addressees one = {&(struct addressee){*to}, is_known};
    int rc = send_to(cluster->post, &one, bytes_borrow(data, count), options ? options : &defaults,
                     out_id, deadline_ns);
    return failure_of(rc, FAILURE_UPSTREAM, "sending to a node");
}

int
skein_cluster_send_tag(struct skein_cluster *cluster, const char *tag, const void *data,
                       size_t count, const struct skein_cluster_send_options *options,
                       uint64_t *out_id, uint64_t deadline_ns)
{
    OBJECT_CHECK(cluster);
    OWNER_CHECK(cluster->shard);
    OPTIONS_CHECK(cluster_send_options, options, NULL);
    struct addressees to = {.any_tag = options && options->any_one ? tag : NULL};
    post_list_tagged(cluster->post, tag, &to);
    int rc = send_to(cluster->post, &to, bytes_borrow(data, count), options ? options : &defaults,
                     out_id, deadline_ns);
    mem_free(to.list);
    return rc < 0 ? failure_of(rc, FAILURE_UPSTREAM, "sending to tagged nodes") : (int)to.count;
}

int
skein_cluster_flush(struct skein_cluster *cluster, uint64_t deadline_ns)
{
    OBJECT_CHECK(cluster);
    int rc = 0;
    OWNER_CHECK(cluster->shard);
    while (rc == 0 && cluster->post->bytes > 0)
        rc = skein_wait(&cluster->senders, deadline_ns);
    return rc;
}
