/* SPDX-License-Identifier: Apache-2.0 */
/* The replication connection. Redis drops a replica that reads too slowly or stays silent, so
 * fibers of their own read and acknowledge while the first copy is loaded or the target elects a
 * leader. */
#include <inttypes.h>
#include <stdio.h>

#include "app/follow/follow.h"
#include "skein/shard.h"

#define CHUNK_BYTES ((size_t)64 << 10)
/* Redis' repl-timeout. A master sends PING every ten seconds. */
#define SILENCE_NS (60 * FOLLOW_SECOND_NS)

static void
fail(struct follow_feed *feed, int rc)
{
    feed->failure = feed->failure ? feed->failure : rc;
    skein_wake_all(feed->arrived);
}

static void
read_stream(void *arg)
{
    struct follow_feed *feed = arg;
    uint8_t *chunk = mem_alloc(CHUNK_BYTES);
    while (feed->failure == 0) {
        if (follow_feed_peek(feed).count > feed->bytes_max) {
            fail(feed, skein_wait(&feed->consumed, SKEIN_NEVER));
            continue;
        }
        ssize_t count =
            skein_stream_read(feed->stream, chunk, CHUNK_BYTES, skein_deadline_in(SILENCE_NS));
        if (count > 0)
            wire_put_raw(&feed->received, chunk, (size_t)count);
        fail(feed, count > 0 ? 0 : count < 0 ? (int)count : -SKEIN_EEOF);
    }
    mem_free(chunk);
}

static void
send_acks(void *arg)
{
    struct follow_feed *feed = arg;
    while (feed->failure == 0 && !skein_cancelled()) {
        uint64_t offset = feed->ack_offset;
        char text[24];
        snprintf(text, sizeof text, "%" PRIu64, offset);
        follow_feed_send(feed, (const char *[]){"REPLCONF", "ACK", text, NULL});
        if (offset == feed->ack_offset)
            (void)!skein_wait(&feed->ack_wanted, skein_deadline_in(FOLLOW_SECOND_NS));
    }
}

void
follow_feed_open(struct follow_feed *feed, struct skein_stream *stream, size_t bytes_max,
                 struct skein_waitq *arrived)
{
    *feed = (struct follow_feed){.stream = stream, .bytes_max = bytes_max, .arrived = arrived};
    skein_scope_init(&feed->fibers);
    skein_waitq_init(&feed->consumed);
    skein_waitq_init(&feed->ack_wanted);
    fail(feed, skein_spawn(&feed->fibers, "feed", read_stream, feed, SKEIN_STACK_LARGE));
}

void
follow_feed_start_acks(struct follow_feed *feed)
{
    fail(feed, skein_spawn(&feed->fibers, "acks", send_acks, feed, SKEIN_STACK_LARGE));
}

void
follow_feed_close(struct follow_feed *feed)
{
    if (!feed->stream)
        return;
    skein_scope_cancel(&feed->fibers);
    skein_scope_join(&feed->fibers);
    skein_stream_close(feed->stream);
    wire_writer_deinit(&feed->received);
    *feed = (struct follow_feed){0};
}

void
follow_feed_send(struct follow_feed *feed, const char *const *words)
{
    struct kv_arg argv[5];
    struct wire_writer out = {0};
    uint32_t argc = 0;
    for (; words[argc]; argc++) {
        skein_assert(argc < BASE_COUNT_OF(argv));
        argv[argc] = follow_word(words[argc]);
    }
    kv_client_encode(&out, argv, argc);
    int rc = skein_stream_write(feed->stream, out.data, out.count, skein_deadline_in(SILENCE_NS));
    wire_writer_deinit(&out);
    if (rc < 0)
        fail(feed, rc);
}

struct kv_arg
follow_feed_peek(const struct follow_feed *feed)
{
    size_t count = feed->received.count - feed->begin;
    return (struct kv_arg){count ? feed->received.data + feed->begin : (const uint8_t *)"", count};
}

void
follow_feed_consume(struct follow_feed *feed, size_t count)
{
    skein_assert(count <= follow_feed_peek(feed).count);
    feed->begin += count;
    /* Moving the rest only when it is the smaller part keeps the cost for each byte constant. */
    struct kv_arg rest = follow_feed_peek(feed);
    if (feed->begin > rest.count) {
        memmove(feed->received.data, rest.data, rest.count);
        feed->received.count = rest.count;
        feed->begin = 0;
    }
    skein_wake_all(&feed->consumed);
}

int
follow_feed_check(struct follow *follow, const struct follow_feed *feed)
{
    if (feed->failure)
        return follow_fail(follow, -SKEIN_EAGAIN, "the source's replication stream ended (%s)",
                           skein_error_text(feed->failure));
    return 0;
}

int
follow_feed_wait(struct follow *follow, struct follow_feed *feed, size_t count)
{
    int rc = 0;
    while (rc == 0 && follow_feed_peek(feed).count <= count)
        if ((rc = follow_feed_check(follow, feed)) == 0)
            rc = skein_wait(feed->arrived, SKEIN_NEVER);
    return rc;
}
