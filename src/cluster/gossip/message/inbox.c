/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The batches that have arrived, and the reports on them. Two fibers do this beside the handler's,
 * so that a sender hears of one message while the handler is busy with the next.
 *
 * - A request gets one reply, so a report can be sent only while a batch or a poll is unanswered.
 * - Each verdict is reported once, in order, on the connection that brought the batch.
 * - The messages that have no verdict in the last report were not offered to the handler.
 */
#include "cluster/gossip/message/post.h"

#define INBOX_BYTES_MAX (192u << 20)
/* Verdicts wait this long for each other, so that a quick batch takes a single round trip. */
#define GATHER_NS (10 * MS_NS)
/* A sender that has not polled for this long after the end of its batch has lost its connection. */
#define ABANDON_NS (60 * SECOND_NS)

void
post_inbox_init(struct post_inbox *inbox)
{
    list_init(&inbox->batches);
    list_init(&inbox->queue);
    skein_waitq_init(&inbox->changed);
    skein_waitq_init(&inbox->reporter);
}

static void
release_request(struct post_inbox *inbox, struct post_batch *batch)
{
    inbox->bytes -= batch->request.body.count;
    skein_msg_release(&batch->request, 1);
    skein_wake_all(&inbox->changed);
}

static void
free_batch(struct post_inbox *inbox, struct post_batch *batch)
{
    release_request(inbox, batch);
    skein_msg_release(&batch->poll, 1);
    list_remove(&batch->link);
    list_remove(&batch->queue_link);
    inbox->bytes -= sizeof *batch;
    mem_free(batch);
}

void
post_inbox_deinit(struct post_inbox *inbox)
{
    list_for_each_safe (link, &inbox->batches)
        free_batch(inbox, LIST_ENTRY(link, struct post_batch, link));
    skein_assert(inbox->bytes == 0 && list_is_empty(&inbox->queue));
}

static void
answer(struct post *post, const struct skein_msg *request, struct skein_msg reply)
{
    /* The sender waits for as long as the connection lasts. */
    if (skein_msg_reply(post->receiver, request, &reply, SKEIN_MSG_NOW) < 0)
        (void)!skein_msg_disconnect(post->receiver, request->peer);
}

/* The last report frees the batch. */
static void
report(struct post *post, struct post_batch *batch)
{
    bool has_ended = batch->ended_ns != SKEIN_NEVER;
    uint32_t count = batch->verdict_count - batch->reported_count, depth = post->inbox.wait_depth;
    if (batch->is_stuck)
        depth = POST_DEPTH_STUCK;
    else if (count > 0 || has_ended)
        depth = 0; /* the sender's queue has just moved */
    bool has_news = count > 0 || depth != batch->reported_depth;
    if (!batch->unanswered || !(has_ended || has_news))
        return;
    struct wire_writer out = {0};
    wire_put_u8(&out, has_ended);
    wire_put_u32(&out, depth);
    wire_put_raw(&out, batch->verdicts + batch->reported_count, count);
    answer(post, batch->unanswered, skein_msg_of(out.data, out.count));
    wire_writer_deinit(&out);
    skein_msg_release(&batch->poll, 1);
    batch->unanswered = NULL;
    batch->reported_count = batch->verdict_count;
    batch->reported_depth = depth;
    if (has_ended)
        free_batch(&post->inbox, batch);
}

void
post_inbox_report(struct post *post)
{
    post->inbox.has_news = false;
    list_for_each_safe (link, &post->inbox.batches) {
        struct post_batch *batch = LIST_ENTRY(link, struct post_batch, link);
        if (batch->ended_ns != SKEIN_NEVER && skein_now_ns() - batch->ended_ns > ABANDON_NS)
            free_batch(&post->inbox, batch);
        else
            report(post, batch);
    }
}

void
post_inbox_note(struct post *post, struct post_batch *batch, enum post_verdict verdict)
{
    skein_assert(batch->verdict_count < POST_BATCH_COUNT_MAX && batch->ended_ns == SKEIN_NEVER);
    batch->verdicts[batch->verdict_count++] = (uint8_t)verdict;
    post->inbox.has_news = true;
    skein_wake_one(&post->inbox.reporter);
}

void
post_inbox_end(struct post *post, struct post_batch *batch)
{
    list_remove(&batch->queue_link);
    batch->ended_ns = skein_now_ns();
    if (batch->unanswered)
        report(post, batch);
    else
        release_request(&post->inbox, batch);
}

void
post_reporter_run(void *arg)
{
    struct post *post = arg;
    while (!skein_cancelled()) {
        if (!post->inbox.has_news)
            (void)!skein_wait(&post->inbox.reporter, skein_deadline_in(ABANDON_NS));
        (void)!skein_sleep(skein_deadline_in(GATHER_NS));
        post_inbox_report(post);
    }
}

/* A process sends a second batch only after it has given up the first, for a lost connection or a
 * poll that it could not send. Going on with the first would repeat messages, and nobody would hear
 * their verdicts. */
static void
supersede(struct post *post, const struct post_batch *newer)
{
    list_for_each_safe (link, &post->inbox.batches) {
        struct post_batch *batch = LIST_ENTRY(link, struct post_batch, link);
        if (batch->process != newer->process || !skein_public_key_equal(&batch->from, &newer->from))
            continue;
        batch->is_superseded = true;
        if (list_is_linked(&batch->queue_link))
            post_inbox_end(post, batch);
    }
}

/* Reads the sender's process from the trailer. **Returns** false if @request is not a batch. */
static bool
read_trailer(const struct skein_msg *request, uint64_t *out_process)
{
    struct wire_reader in = wire_reader_of(request->body.data, request->body.count);
    struct skein_cluster_message message;
    while (wire_left(&in) > 0 && *in.at != POST_TRAILER)
        if (!mailbox_msg_decode(&in, &message))
            return false;
    (void)wire_get_u8(&in);
    *out_process = wire_get_u64(&in);
    return !in.failed;
}

static void
take_batch(struct post *post, const struct skein_msg *request, uint64_t process)
{
    struct post_batch *batch = mem_alloc(sizeof *batch);
    *batch = (struct post_batch){.peer = request->peer,
                                 .process = process,
                                 .request = *request,
                                 .unanswered = &batch->request,
                                 .ended_ns = SKEIN_NEVER};
    memcpy(&batch->from, request->identity->key, sizeof batch->from);
    supersede(post, batch);
    post->inbox.bytes += sizeof *batch + request->body.count;
    list_push_back(&post->inbox.batches, &batch->link);
    list_push_back(&post->inbox.queue, &batch->queue_link);
    skein_wake_all(&post->inbox.changed);
    report(post, batch); /* the handler may be waiting for room already */
}

static void
take_poll(struct post *post, struct skein_msg *poll)
{
    list_for_each (link, &post->inbox.batches) {
        struct post_batch *batch = LIST_ENTRY(link, struct post_batch, link);
        /* A sender takes whatever it hears for the verdicts on its newest batch. */
        if (batch->peer != poll->peer || batch->unanswered || batch->is_superseded)
            continue;
        batch->poll = *poll;
        batch->unanswered = &batch->poll;
        report(post, batch);
        return;
    }
    answer(post, poll, skein_msg_of("", 0)); /* the batch came on an earlier connection */
    skein_msg_release(poll, 1);
}

/* The sender gives up the messages of such a request, which no handler has seen. */
static void
refuse(struct post *post, struct skein_msg *request, const char *reason)
{
    struct skein_msg reply = skein_msg_of(reason, strlen(reason));
    reply.status = -SKEIN_EREFUSED;
    answer(post, request, reply);
    skein_msg_release(request, 1);
}

static void
take_request(struct post *post, struct skein_msg *request)
{
    uint64_t process;
    if (!post->on_message)
        refuse(post, request, "no handler");
    else if (request->body.count == 1 && wire_load(request->body.data, 1) == POST_POLL)
        take_poll(post, request);
    else if (read_trailer(request, &process))
        take_batch(post, request, process);
    else
        refuse(post, request, "not a batch");
}

void
post_intake_run(void *arg)
{
    struct post *post = arg;
    while (!skein_cancelled()) {
        struct skein_msg request;
        if (post->inbox.bytes >= INBOX_BYTES_MAX)
            (void)!skein_wait(&post->inbox.changed, SKEIN_NEVER);
        else if (skein_msg_recv(post->receiver, &request, SKEIN_NEVER) == 0)
            take_request(post, &request);
    }
}

struct post_batch *
post_inbox_next(struct post *post)
{
    while (!skein_cancelled()) {
        if (!list_is_empty(&post->inbox.queue))
            return LIST_ENTRY(list_pop_front(&post->inbox.queue), struct post_batch, queue_link);
        (void)!skein_wait(&post->inbox.changed, SKEIN_NEVER);
    }
    return NULL;
}

void
post_inbox_finish(struct post *post, uint64_t deadline_ns)
{
    skein_assert(!post->call.fiber);
    do {
        list_for_each_safe (link, &post->inbox.queue)
            post_inbox_end(post, LIST_ENTRY(link, struct post_batch, queue_link));
    } while (!list_is_empty(&post->inbox.batches) &&
             skein_wait(&post->inbox.changed, deadline_ns) == 0);
}
