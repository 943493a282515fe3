/* SPDX-License-Identifier: Apache-2.0 */
/* The fiber that hands incoming messages to the program, and skips ordered ones that are repeated.
 */
#include "base/usage.h"
#include "cluster/gossip/message/post.h"

#define MARKS_MAX 32768u
/* A report needs several turns of the shard to leave, and a handler that computes without
 * suspending would give it none. So the fiber pauses briefly after each slice of time. */
#define SLICE_NS (20 * MS_NS)
#define PAUSE_NS (MS_NS / 5)

/* At the limit, the process that has been silent for the longest is forgotten. */
static struct mark *
find_mark(struct post *post, const struct skein_cluster_message *message)
{
    size_t slot = 0;
    for (size_t i = 0; i < post->mark_count; i++) {
        struct mark *mark = &post->marks[i];
        if (mark->stream == message->stream && skein_public_key_equal(&mark->from, &message->from))
            return mark;
        if (mark->used_ns < post->marks[slot].used_ns)
            slot = i;
    }
    if (post->mark_count < MARKS_MAX) {
        mem_grow(&post->marks, &post->mark_capacity, post->mark_count, sizeof post->marks[0]);
        slot = post->mark_count++;
    } else {
        mem_free(post->marks[slot].refused_ids);
    }
    post->marks[slot] = (struct mark){.from = message->from, .stream = message->stream};
    return &post->marks[slot];
}

/* A batch begins at the head of its sender's queue, so nothing before @first_id comes again. */
static void
forget_refusals(struct mark *mark, uint64_t first_id)
{
    size_t kept = 0;
    for (size_t i = 0; i < mark->refused_count; i++)
        if (mark->refused_ids[i] >= first_id)
            mark->refused_ids[kept++] = mark->refused_ids[i];
    mark->refused_count = kept;
}

static enum post_verdict
call_handler(struct post *post, const struct skein_cluster_message *message)
{
    post->call = (struct post_call){skein_fiber_self(), message->stream, message->id};
    channel_expect_reply(post, &message->from);
    int rc = post->on_message(post->arg, message);
    post->call.fiber = NULL;
    if (post->call.is_refused)
        return POST_REFUSED;
    post->received_count += rc == 0;
    return rc == 0 ? POST_ACCEPTED : POST_FAILED;
}

/* A repeated message gets the verdict that it got the first time. */
static enum post_verdict
handle_ordered(struct post *post, struct mark *mark, const struct skein_cluster_message *message)
{
    if (message->id <= mark->id) {
        post->repeated_count++;
        for (size_t i = 0; i < mark->refused_count; i++)
            if (mark->refused_ids[i] == message->id)
                return POST_REFUSED;
        return POST_ACCEPTED;
    }
    enum post_verdict verdict = call_handler(post, message);
    if (verdict != POST_FAILED)
        mark->id = message->id;
    /* Only a sender that breaks the protocol has more unsettled messages than one batch holds. */
    if (verdict == POST_REFUSED && mark->refused_count < POST_BATCH_COUNT_MAX) {
        mem_grow(&mark->refused_ids, &mark->refused_capacity, mark->refused_count,
                 sizeof message->id);
        mark->refused_ids[mark->refused_count++] = message->id;
    }
    return verdict;
}

static void
handle_batch(struct post *post, struct post_batch *batch)
{
    struct wire_reader in = wire_reader_of(batch->request.body.data, batch->request.body.count);
    struct skein_cluster_message message = {.from = batch->from};
    struct mark *mark = NULL;
    uint64_t slice_end_ns = skein_deadline_in(SLICE_NS);
    while (batch->verdict_count < POST_BATCH_COUNT_MAX && mailbox_msg_decode(&in, &message)) {
        if (skein_now_ns() >= slice_end_ns) {
            post_inbox_report(post);
            (void)!skein_sleep(skein_deadline_in(PAUSE_NS));
            slice_end_ns = skein_deadline_in(SLICE_NS);
        }
        if (skein_cancelled() || batch->is_superseded)
            return;
        bool ordered = message.guarantee == SKEIN_CLUSTER_ORDERED;
        if (ordered && (!mark || mark->stream != message.stream)) {
            mark = find_mark(post, &message);
            mark->used_ns = skein_now_ns();
            forget_refusals(mark, message.id);
        }
        enum post_verdict verdict =
            ordered ? handle_ordered(post, mark, &message) : call_handler(post, &message);
        post_inbox_note(post, batch, verdict);
        /* Programs skip repeats by their ids, so nothing may overtake a message that comes again.
         */
        if (verdict == POST_FAILED && message.guarantee != SKEIN_CLUSTER_AT_MOST_ONCE) {
            batch->is_stuck = post->call.is_stuck;
            return;
        }
    }
}

void
post_handler_run(void *arg)
{
    struct post *post = arg;
    for (struct post_batch *batch; (batch = post_inbox_next(post));) {
        handle_batch(post, batch);
        post_inbox_end(post, batch);
        skein_yield();
    }
}

int
skein_cluster_refuse(struct skein_cluster *cluster, const struct skein_cluster_message *message)
{
    OBJECT_CHECK(cluster);
    OWNER_CHECK(cluster->shard);
    struct post_call *call = &cluster->post->call;
    USAGE_REQUIRE(call->fiber && message && message->stream == call->stream &&
                      message->id == call->id,
                  "this node is not handling `message`; refuse it before its on_message returns");
    call->is_refused = true;
    return -SKEIN_EREFUSED;
}
