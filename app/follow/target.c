/* SPDX-License-Identifier: Apache-2.0 */
/* Transactions on the target. Each attempt watches and reads the marker first:
 * - If it has its old value, the batch is sent. Should an earlier attempt still be in flight, WATCH
 *   lets only one of the two be applied.
 * - If it has the new value, an earlier attempt was applied, and its reply was lost.
 * - Otherwise somebody else follows too, or has removed the marker. But the first surprise may be
 *   the last transaction of a run that was killed just before this one began. */
#include <inttypes.h>
#include <stdio.h>

#include "app/client/tour.h"
#include "app/follow/follow.h"
#include "kv/server/conn/following.h"
#include "skein/shard.h"

/* The commands around a batch, without the marker's text. */
#define FRAME_BYTES ((size_t)512)

static void
send_words(struct kv_client *client, const char *first, const char *second, const char *third)
{
    const char *words[] = {first, second, third};
    struct kv_arg argv[3];
    uint32_t argc = 0;
    for (; argc < 3 && words[argc]; argc++)
        argv[argc] = kv_arg_of(words[argc]);
    kv_client_send(client, argv, argc);
}

static void
disconnect(struct follow_target *target)
{
    if (target->client)
        kv_client_close(target->client);
    target->client = NULL;
}

void
follow_target_close(struct follow_target *target)
{
    disconnect(target);
    wire_writer_deinit(&target->batch);
    target->command_count = target->db = 0;
}

/* Keeps the last of @count replies. */
static int
receive_last(struct follow *follow, uint32_t count, struct kv_reply *out_reply)
{
    int rc = follow_expect(follow, NULL, "a command", out_reply);
    while (rc == 0 && --count > 0) {
        kv_reply_deinit(out_reply);
        rc = follow_expect(follow, NULL, "a command", out_reply);
    }
    return rc;
}

/* Names the new connection, so that it may write while the cluster refuses other writers. */
static int
introduce(struct follow *follow, struct skein_stream *stream)
{
    struct kv_reply reply;
    follow->target.client = kv_client_open(stream);
    send_words(follow->target.client, "CLIENT", "SETNAME", KV_FOLLOWER_NAME);
    int rc = receive_last(follow, 1, &reply);
    kv_reply_deinit(&reply);
    return rc;
}

int
follow_target_retry(struct follow *follow, int (*attempt)(struct follow *follow, void *arg),
                    void *arg)
{
    struct follow_target *target = &follow->target;
    const struct nodes *nodes = &follow->options->nodes;
    struct tour tour =
        tour_begin(nodes, target->node, skein_deadline_in(follow->options->timeout_ns));
    for (;; target->node = tour.at) {
        struct skein_stream *stream;
        int rc = target->client ? 0
                                : nodes_open_stream(&stream, &nodes->list[target->node],
                                                    skein_deadline_in(3 * SECOND_NS));
        if (rc < 0) {
            rc = follow_fail(follow, nodes_denied() ? rc : -SKEIN_EAGAIN,
                             "no node answers at --connect (%s)", skein_error_text(rc));
        } else {
            rc = target->client ? 0 : introduce(follow, stream);
            if (rc == 0)
                rc = attempt(follow, arg);
        }
        if (rc == 0)
            return 0;
        disconnect(target); /* replies may be unread */
        if (rc != -SKEIN_EAGAIN || !tour_next(&tour))
            return rc == -SKEIN_EAGAIN ? -SKEIN_ETIMEDOUT : rc;
        follow_say(follow, "waiting for the cluster: %s", follow->why);
    }
}

static int
watch_marker(struct follow *follow, char out[FOLLOW_MARKER_BYTES])
{
    struct kv_reply reply;

    send_words(follow->target.client, "SELECT", "0", NULL);
    send_words(follow->target.client, "WATCH", FOLLOW_MARKER, NULL);
    send_words(follow->target.client, "GET", FOLLOW_MARKER, NULL);
    int rc = receive_last(follow, 3, &reply);
    snprintf(out, FOLLOW_MARKER_BYTES, "%.*s", (int)reply.text.count,
             reply.text.count ? (const char *)reply.text.data : "");
    kv_reply_deinit(&reply);
    return rc;
}

static int
open_attempt(struct follow *follow, void *arg)
{
    struct kv_reply reply;
    send_words(follow->target.client, "INFO", "skein", NULL);
    int rc = follow_expect(follow, NULL, "a command", &reply);
    uint64_t limit = nodes_number(reply.text, "command_bytes_max");
    follow->target.command_bytes_max = limit ? limit : UINT64_MAX;
    /* A full batch ends with one more command, and must still fit the cluster's limit. */
    uint64_t bytes_max = follow->target.command_bytes_max / 4;
    if (bytes_max > FOLLOW_BATCH_BYTES_MAX)
        bytes_max = FOLLOW_BATCH_BYTES_MAX;
    follow->target.window = link_window_of(
        FOLLOW_BATCH_BYTES, bytes_max > FOLLOW_BATCH_BYTES ? bytes_max : FOLLOW_BATCH_BYTES);
    kv_reply_deinit(&reply);
    if (rc == 0)
        rc = follow_read_clock(follow, NULL);
    if (rc == 0)
        rc = watch_marker(follow, follow->target.marker);
    if (rc < 0)
        return rc;
    send_words(follow->target.client, "UNWATCH", NULL, NULL);
    rc = follow_expect(follow, NULL, "a command", &reply);
    kv_reply_deinit(&reply);
    return rc;
}

int
follow_target_open(struct follow *follow)
{
    return follow_target_retry(follow, open_attempt, NULL);
}

struct call {
    const char *const *words;
    struct kv_reply *reply;
};

static int
call_attempt(struct follow *follow, void *arg)
{
    const struct call *call = arg;
    return follow_call(follow, NULL, call->words, call->reply);
}

int
follow_target_call(struct follow *follow, const char *const *words, struct kv_reply *out_reply)
{
    return follow_target_retry(follow, call_attempt, &(struct call){words, out_reply});
}

void
follow_target_add(struct follow_target *target, const struct kv_arg *argv, uint32_t argc)
{
    kv_client_encode(&target->batch, argv, argc);
    target->command_count++;
}

void
follow_target_select(struct follow_target *target, uint32_t db)
{
    char text[12];
    if (db == target->db)
        return;
    target->db = db;
    snprintf(text, sizeof text, "%" PRIu32, db);
    follow_target_add(target, (struct kv_arg[]){kv_arg_of("SELECT"), kv_arg_of(text)}, 2);
}

static uint64_t
batch_size(const struct follow_target *target)
{
    uint64_t least = (uint64_t)target->command_count * FOLLOW_COMMAND_BYTES_MIN;
    return target->batch.count > least ? target->batch.count : least;
}

bool
follow_target_is_full(const struct follow_target *target)
{
    return batch_size(target) >= target->window.bytes;
}

/* Reads the batch's commands again. */
struct replay {
    struct kv_resp parser; /* has the last command that was read */
    size_t at;
    uint32_t count;
    int64_t db;
};

/* Advances to command number @index. **Returns** its name and first argument. */
static const char *
replay_to(struct replay *replay, const struct follow_target *target, uint32_t index, char out[300])
{
    struct kv_resp *parser = &replay->parser;
    char name[256], key[256];
    skein_assert(replay->count <= index && index < target->command_count);
    for (size_t consumed = 0; replay->count <= index; replay->count++, replay->at += consumed) {
        if (kv_resp_next(parser, target->batch.data + replay->at, target->batch.count - replay->at,
                         &consumed) != 1)
            mem_exhausted("no memory to describe a command");
        if (follow_is(parser->argv[0], "SELECT"))
            (void)kv_resp_integer(parser->argv[1].data, parser->argv[1].count, &replay->db);
    }
    snprintf(out, 300, "%.30s \"%s\"", follow_quote(parser->argv[0], name),
             follow_quote(parser->argc > 1 ? parser->argv[1] : kv_arg_of(""), key));
    return out;
}

static const char *
describe(const struct follow_target *target, uint32_t index, char out[300])
{
    struct replay replay = {0};
    kv_resp_init(&replay.parser, SIZE_MAX);
    replay_to(&replay, target, index, out);
    kv_resp_deinit(&replay.parser);
    return out;
}

/* A command can fail here although it succeeded at the source, as when Skein lacks an option or the
 * key has expired meanwhile. If a crash loses these suspects, the cut-over still finds them. */
static void
suspect_failed(struct follow *follow, const struct kv_reply *results)
{
    struct follow_target *target = &follow->target;
    struct replay replay = {0};
    char command[300];
    kv_resp_init(&replay.parser, SIZE_MAX);
    for (uint32_t i = 0; i < target->command_count && i + 1 < results->element_count; i++) {
        const struct kv_reply *result = &results->elements[i + 1];
        if (result->type != KV_REPLY_ERROR)
            continue;
        target->error_count++;
        follow_quote(follow_text_of(result), target->last_error);
        replay_to(&replay, target, i, command);
        follow_suspect_command(follow, (uint32_t)replay.db, replay.parser.argv, replay.parser.argc);
        follow_say(follow, "a command failed, so its keys are copied again: %s: %s", command,
                   target->last_error);
    }
    kv_resp_deinit(&replay.parser);
}

/* A cluster with partitions refuses a batch that carries too much between them, such as the RENAME
 * of a large key. It would do so every time, so the batch is emptied and its keys are copied. */
static void
drop_batch(struct follow *follow, const struct kv_reply *refusal)
{
    struct follow_target *target = &follow->target;
    struct replay replay = {0};
    char command[300];
    kv_resp_init(&replay.parser, SIZE_MAX);
    for (uint32_t i = 0; i < target->command_count; i++) {
        replay_to(&replay, target, i, command);
        if (follow_is(replay.parser.argv[0], "SELECT"))
            continue;
        target->error_count++;
        follow_suspect_command(follow, (uint32_t)replay.db, replay.parser.argv, replay.parser.argc);
    }
    kv_resp_deinit(&replay.parser);
    target->batch.count = target->command_count = 0;
    follow_say(follow, "a batch was refused, so its keys are copied again: %s",
               follow_quote(follow_text_of(refusal), target->last_error));
}

static int
take_outcome(struct follow *follow)
{
    struct kv_reply reply;
    int rc = follow_receive(follow, NULL, &reply);
    if (rc < 0)
        return rc;
    if (reply.type == KV_REPLY_ARRAY) {
        suspect_failed(follow, &reply);
    } else if (reply.type != KV_REPLY_ERROR) {
        rc = follow_fail(follow, -SKEIN_EAGAIN, "the key " FOLLOW_MARKER " changed meanwhile");
    } else if (follow_begins(&reply, "ERR the transaction ") && follow->target.command_count > 0) {
        drop_batch(follow, &reply);
        rc = follow_fail(follow, -SKEIN_EAGAIN, "the position is not yet stored");
    } else {
        rc = follow_refused(follow, NULL, "the transaction", &reply);
    }
    kv_reply_deinit(&reply);
    return rc;
}

static int
run_transaction(struct follow *follow, const char *marker)
{
    struct follow_target *target = &follow->target;
    struct kv_reply reply;
    char command[300];
    /* The marker is absent while the batch runs, so that SWAPDB cannot carry it away. */
    send_words(target->client, "MULTI", NULL, NULL);
    send_words(target->client, "DEL", FOLLOW_MARKER, NULL);
    kv_client_send_encoded(target->client, target->batch.data, target->batch.count);
    send_words(target->client, "SELECT", "0", NULL);
    send_words(target->client, *marker ? "SET" : "DEL", FOLLOW_MARKER, *marker ? marker : NULL);
    send_words(target->client, "EXEC", NULL, NULL);
    int rc = receive_last(follow, 2, &reply);
    for (uint32_t i = 0; rc == 0 && i < target->command_count + 2; i++) {
        kv_reply_deinit(&reply);
        rc = follow_expect(follow, NULL, "the transaction", &reply);
        if (rc == -SKEIN_EREFUSED && i < target->command_count)
            follow_fail(follow, rc, "%s was not applied; %s", describe(target, i, command),
                        follow->why);
    }
    kv_reply_deinit(&reply);
    return rc < 0 ? rc : take_outcome(follow);
}

struct commit {
    const char *marker;
    bool sent; /* an attempt may have been applied */
};

static int
commit_attempt(struct follow *follow, void *arg)
{
    struct commit *commit = arg;
    char found[FOLLOW_MARKER_BYTES];
    int rc = watch_marker(follow, found);
    if (rc < 0 || (commit->sent && strcmp(found, commit->marker) == 0))
        return rc;
    bool has_changed = strcmp(found, follow->target.marker) != 0;
    if (has_changed && *found && *commit->marker && !follow->target.is_predecessor_done) {
        follow->target.is_predecessor_done = true;
        return follow_fail(follow, FOLLOW_OVERTAKEN,
                           "an earlier run has stored a different position");
    }
    if (has_changed)
        return follow_fail(follow, -SKEIN_EREFUSED,
                           "the key " FOLLOW_MARKER " was %s; only one skein follow may write to "
                           "the cluster, and the cluster must not evict keys",
                           *found ? "changed by somebody else" : "removed");
    commit->sent = true;
    return run_transaction(follow, commit->marker);
}

int
follow_target_commit(struct follow *follow, const char *marker)
{
    struct follow_target *target = &follow->target;
    /* Equal markers would hide whether an attempt was applied. */
    skein_assert(strcmp(marker, target->marker) != 0);
    size_t bytes = target->batch.count + FRAME_BYTES + strlen(marker);
    /* A node closes the connection at such a command, which would look like a crash. */
    if (target->command_count > 0 && bytes > target->command_bytes_max) {
        char command[300];
        return follow_fail(
            follow, -SKEIN_ETOOBIG,
            "%s was not applied; it needs a --command-bytes-max of %zu on every node",
            describe(target, target->command_count - 1, command), bytes);
    }
    uint64_t begun_ns = skein_now_ns();
    int rc = follow_target_retry(follow, commit_attempt, &(struct commit){marker});
    if (rc == 0) {
        link_window_note(&target->window, batch_size(target), skein_now_ns() - begun_ns);
        snprintf(target->marker, sizeof target->marker, "%s", marker);
        target->is_predecessor_done = true; /* its WATCH would fail now */
    }
    target->batch.count = target->command_count = target->db = 0;
    return rc;
}

int
follow_target_advance(struct follow *follow)
{
    char marker[FOLLOW_MARKER_BYTES];
    follow_marker_format(follow, FOLLOW_COMPLETE, marker);
    int rc = follow_target_commit(follow, marker);
    for (uint32_t i = 0; rc == 0 && i < follow->source_count; i++) {
        struct follow_source *source = &follow->sources[i];
        if (source->replication.ack_offset != source->position.offset)
            skein_wake_all(&source->replication.ack_wanted);
        source->replication.ack_offset = source->position.offset;
    }
    return rc;
}
