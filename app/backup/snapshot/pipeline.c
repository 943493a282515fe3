/* SPDX-License-Identifier: Apache-2.0 */
#include "app/backup/snapshot/pipeline.h"

#include <stdio.h>
#include <string.h>

#include "skein/error.h"
#include "skein/shard.h"

#define BATCH_BYTES_MIN ((size_t)512 << 10)
#define BATCH_BYTES_MAX ((size_t)4 << 20)
/* A command fills at least this much of a batch, which bounds their number. */
#define COMMAND_BYTES_MIN 512u

void
pipeline_init(struct pipeline *pipeline, const struct nodes *nodes, uint64_t timeout_ns)
{
    *pipeline = (struct pipeline){.nodes = nodes,
                                  .tour = tour_begin(nodes, 0, 0),
                                  .timeout_ns = timeout_ns,
                                  .repeatable = true,
                                  .window = link_window_of(BATCH_BYTES_MIN, BATCH_BYTES_MAX)};
}

void
pipeline_reset(struct pipeline *pipeline)
{
    if (pipeline->client)
        kv_client_close(pipeline->client);
    pipeline->client = NULL;
    pipeline->failure = 0;
}

void
pipeline_deinit(struct pipeline *pipeline)
{
    pipeline_reset(pipeline);
    wire_writer_deinit(&pipeline->batch);
}

bool
pipeline_has_code(const struct kv_reply *reply, const char *code)
{
    return reply->type == KV_REPLY_ERROR && reply->text.count >= strlen(code) &&
           memcmp(reply->text.data, code, strlen(code)) == 0;
}

static int
lost(struct pipeline *pipeline, int rc)
{
    snprintf(pipeline->why, sizeof pipeline->why, "no node answers at --connect (%s)",
             skein_error_text(rc));
    return nodes_denied() || skein_cancelled() || rc == -SKEIN_ETOOBIG ? rc : -SKEIN_EAGAIN;
}

static int
connect_if_needed(struct pipeline *pipeline)
{
    const struct nodes *nodes = pipeline->nodes;
    struct skein_stream *stream;
    if (pipeline->client)
        return 0;
    int rc = nodes_open_stream(&stream, &nodes->list[pipeline->tour.at],
                               skein_deadline_in(pipeline->timeout_ns / nodes->count));
    if (rc < 0)
        return lost(pipeline, rc);
    pipeline->client = kv_client_open(stream);
    if (!pipeline->client_name)
        return 0;
    struct kv_reply reply = {0};
    rc = kv_client_call(pipeline->client, &reply, skein_deadline_in(pipeline->timeout_ns), 3,
                        (const char *[]){"CLIENT", "SETNAME", pipeline->client_name});
    kv_reply_deinit(&reply);
    return rc < 0 ? lost(pipeline, rc) : 0;
}

static int
judge_error(struct pipeline *pipeline, const struct kv_reply *error)
{
    snprintf(pipeline->why, sizeof pipeline->why, "the node answers: %.*s", (int)error->text.count,
             error->text.data);
    bool redirected = pipeline_has_code(error, "MOVED ") || pipeline_has_code(error, "ASK ");
    pipeline->asks |= redirected;
    return redirected || nodes_error_may_pass(error->text) ? -SKEIN_EAGAIN : -SKEIN_EREFUSED;
}

/* Awaits all replies also after an error, so that no command overtakes its own repetition. */
static int
receive_all(struct pipeline *pipeline, int64_t *out_sum)
{
    /* SELECT comes first, and ASKING may precede each command. */
    uint32_t stride = pipeline->asks ? 2 : 1;
    int verdict = 0;
    *out_sum = 0;
    for (uint32_t i = 0; i <= pipeline->command_count * stride; i++) {
        struct kv_reply reply;
        int rc =
            kv_client_receive(pipeline->client, &reply, skein_deadline_in(pipeline->timeout_ns));
        if (rc < 0)
            return verdict ? verdict : lost(pipeline, rc);
        bool is_expected = verdict == 0 && pipeline->on_reply && i > 0 && i % stride == 0 &&
                           pipeline->on_reply(pipeline, i / stride - 1, &reply);
        if (reply.type == KV_REPLY_ERROR && verdict == 0 && !is_expected)
            verdict = judge_error(pipeline, &reply);
        *out_sum += reply.type == KV_REPLY_INTEGER ? reply.integer : 0;
        kv_reply_deinit(&reply);
    }
    return verdict;
}

static uint64_t
size_of(size_t command_count, size_t bytes)
{
    uint64_t least = (uint64_t)command_count * COMMAND_BYTES_MIN;
    return bytes > least ? bytes : least;
}

bool
pipeline_would_fill(const struct pipeline *pipeline, size_t command_count, size_t bytes)
{
    return size_of(command_count, bytes) >= pipeline->window.bytes;
}

/* One attempt at the batch. */
static int
exchange(struct pipeline *pipeline, int64_t *out_sum)
{
    struct wire_reader in = wire_reader_of(pipeline->batch.data, pipeline->batch.count);
    char db[4];
    const struct kv_arg select[] = {
        PIPELINE_WORD("SELECT"),
        {(const uint8_t *)db, (size_t)snprintf(db, sizeof db, "%u", pipeline->db)}};
    int rc = connect_if_needed(pipeline);
    if (rc < 0)
        return rc;
    uint64_t begun_ns = skein_now_ns();
    kv_client_send(pipeline->client, select, 2);
    for (uint32_t i = 0; i < pipeline->command_count; i++) {
        uint32_t bytes = wire_get_u32(&in);
        if (pipeline->asks)
            kv_client_send(pipeline->client, &PIPELINE_WORD("ASKING"), 1);
        kv_client_send_encoded(pipeline->client, wire_get_raw(&in, bytes), bytes);
    }
    rc = receive_all(pipeline, out_sum);
    if (rc == 0)
        link_window_note(&pipeline->window, size_of(pipeline->command_count, pipeline->batch.count),
                         skein_now_ns() - begun_ns);
    return rc;
}

bool
pipeline_tries_again(struct pipeline *pipeline)
{
    if (pipeline->failure != -SKEIN_EAGAIN)
        return false;
    if (pipeline->give_up_ns == 0)
        pipeline->give_up_ns = skein_deadline_in(pipeline->timeout_ns);
    pipeline->tour.deadline_ns = pipeline->give_up_ns;
    if (!tour_next(&pipeline->tour))
        return false;
    pipeline_reset(pipeline);
    return true;
}

int64_t
pipeline_flush(struct pipeline *pipeline)
{
    int64_t sum = 0;
    while (pipeline->failure == 0 && pipeline->command_count > 0 &&
           (pipeline->failure = exchange(pipeline, &sum)) < 0 && pipeline->repeatable &&
           pipeline_tries_again(pipeline))
        continue;
    if (pipeline->failure == 0 && pipeline->repeatable)
        pipeline->give_up_ns = 0;
    pipeline->batch.count = pipeline->command_count = 0;
    return sum;
}

void
pipeline_add(struct pipeline *pipeline, const struct kv_arg *argv, uint32_t argc)
{
    struct wire_writer *batch = &pipeline->batch;
    size_t at = batch->count;
    wire_put_u32(batch, 0);
    kv_client_encode(batch, argv, argc);
    wire_store(batch->data + at, batch->count - at - 4, 4);
    pipeline->command_count++;
}
