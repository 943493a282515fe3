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
#define SILENCE_NS (60 * SECOND_NS)

static void
fail(struct follow_replication *replication, int rc)
{
    replication->failure = replication->failure ? replication->failure : rc;
    skein_wake_all(replication->arrived);
}

static void
read_stream(void *arg)
{
    struct follow_replication *replication = arg;
    uint8_t *chunk = mem_alloc(CHUNK_BYTES);
    while (replication->failure == 0) {
        if (follow_replication_peek(replication).count > replication->bytes_max) {
            fail(replication, skein_wait(&replication->consumed, SKEIN_NEVER));
            continue;
        }
        ssize_t count = skein_stream_read(replication->stream, chunk, CHUNK_BYTES,
                                          skein_deadline_in(SILENCE_NS));
        if (count > 0)
            wire_put_raw(&replication->received, chunk, (size_t)count);
        fail(replication, count > 0 ? 0 : count < 0 ? (int)count : -SKEIN_EEOF);
    }
    mem_free(chunk);
}

static void
send_acks(void *arg)
{
    struct follow_replication *replication = arg;
    while (replication->failure == 0 && !skein_cancelled()) {
        uint64_t offset = replication->ack_offset;
        char text[24];
        snprintf(text, sizeof text, "%" PRIu64, offset);
        follow_replication_send(replication, (const char *[]){"REPLCONF", "ACK", text, NULL});
        if (offset == replication->ack_offset)
            (void)!skein_wait(&replication->ack_wanted, skein_deadline_in(SECOND_NS));
    }
}

void
follow_replication_open(struct follow_replication *replication, struct skein_stream *stream,
                        size_t bytes_max, struct skein_waitq *arrived)
{
    *replication =
        (struct follow_replication){.stream = stream, .bytes_max = bytes_max, .arrived = arrived};
    skein_scope_init(&replication->fibers);
    skein_waitq_init(&replication->consumed);
    skein_waitq_init(&replication->ack_wanted);
    fail(replication, skein_spawn(&replication->fibers, "replication", read_stream, replication,
                                  SKEIN_STACK_LARGE));
}

void
follow_replication_start_acks(struct follow_replication *replication)
{
    fail(replication,
         skein_spawn(&replication->fibers, "acks", send_acks, replication, SKEIN_STACK_LARGE));
}

void
follow_replication_close(struct follow_replication *replication)
{
    if (!replication->stream)
        return;
    skein_scope_cancel(&replication->fibers);
    skein_scope_join(&replication->fibers);
    skein_stream_close(replication->stream);
    wire_writer_deinit(&replication->received);
    *replication = (struct follow_replication){0};
}

void
follow_replication_send(struct follow_replication *replication, const char *const *words)
{
    struct kv_arg argv[5];
    struct wire_writer out = {0};
    uint32_t argc = 0;
    for (; words[argc]; argc++) {
        skein_assert(argc < BASE_COUNT_OF(argv));
        argv[argc] = kv_arg_of(words[argc]);
    }
    kv_client_encode(&out, argv, argc);
    int rc =
        skein_stream_write(replication->stream, out.data, out.count, skein_deadline_in(SILENCE_NS));
    wire_writer_deinit(&out);
    if (rc < 0)
        fail(replication, rc);
}

struct kv_arg
follow_replication_peek(const struct follow_replication *replication)
{
    size_t count = replication->received.count - replication->begin;
    return (struct kv_arg){
        count ? replication->received.data + replication->begin : (const uint8_t *)"", count};
}

void
follow_replication_consume(struct follow_replication *replication, size_t count)
{
    skein_assert(count <= follow_replication_peek(replication).count);
    replication->begin += count;
    /* Moving the rest only when it is the smaller part keeps the cost for each byte constant. */
    struct kv_arg rest = follow_replication_peek(replication);
    if (replication->begin > rest.count) {
        memmove(replication->received.data, rest.data, rest.count);
        replication->received.count = rest.count;
        replication->begin = 0;
    }
    skein_wake_all(&replication->consumed);
}

int
follow_replication_check(struct follow *follow, const struct follow_replication *replication)
{
    if (replication->failure)
        return follow_fail(follow, -SKEIN_EAGAIN, "the source's replication stream ended (%s)",
                           skein_error_text(replication->failure));
    return 0;
}

int
follow_replication_wait(struct follow *follow, struct follow_replication *replication, size_t count)
{
    int rc = 0;
    while (rc == 0 && follow_replication_peek(replication).count <= count)
        if ((rc = follow_replication_check(follow, replication)) == 0)
            rc = skein_wait(replication->arrived, SKEIN_NEVER);
    return rc;
}
