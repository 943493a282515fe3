/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bases that are read straight from a replica's state, and so need no room on the node's disk. A
 * tool reads one like a file, in order, under a name that it has made up (request.h).
 *
 * Invariants:
 * - One fiber at a time uses a slot, and has set is_busy.
 * - The last piece stays, because a request may be repeated.
 * - A state is released when its reader has been silent for IDLE_NS, and when the keeper stops.
 */
#include "cluster/history/keeper_internal.h"
#include "replica/snapshot/state_stream.h"
#include "skein/call.h"
#include "skein/shard.h"

#define IDLE_NS (30000 * MS_NS)

/* ---- on the replica's shard ---- */

static void
capture(void *arg, struct replica *replica)
{
    struct base_stream *stream = arg;
    const struct history_chain chain = history_chain_of(replica);
    stream->shard = skein_shard_index();
    if (!state_stream_is_offered(replica))
        stream->failure = -SKEIN_ENOTFOUND;
    else if (history_chain_compare(&chain, &stream->name.chain) != 0)
        stream->failure = -SKEIN_EIDENTITY;
    else
        stream->failure = state_stream_open(&stream->state, replica, STATE_STREAM_CHECKPOINT,
                                            "export of the history");
}

static int64_t
release_state(void *arg)
{
    struct base_stream *stream = arg;
    state_stream_close(stream->state);
    stream->state = NULL;
    return 0;
}

static int64_t
read_piece(void *arg)
{
    struct base_stream *stream = arg;
    ssize_t count = state_stream_read(stream->state, stream->piece, HISTORY_READ_BYTES);
    stream->offset += stream->piece_bytes;
    stream->piece_bytes = count < 0 ? 0 : (size_t)count;
    stream->failure = count < 0 ? (int)count : 0;
    return stream->piece_bytes < HISTORY_READ_BYTES ? release_state(stream) : 0;
}

/* ---- on the keeper's ---- */

static struct base_stream *
find_slot(struct history_keeper *keeper, const struct history_name *name)
{
    for (size_t i = 0; i < BASE_COUNT_OF(keeper->streams); i++) {
        struct base_stream *stream = &keeper->streams[i];
        if (stream->piece && stream->name.kept_ms == name->kept_ms &&
            history_chain_compare(&stream->name.chain, &name->chain) == 0)
            return stream;
    }
    return NULL;
}

/* **Returns** a busy slot, which may have a failure; NULL if all are in use. */
static struct base_stream *
open_slot(struct history_keeper *keeper, const struct history_name *name)
{
    for (size_t i = 0; i < BASE_COUNT_OF(keeper->streams); i++) {
        struct base_stream *stream = &keeper->streams[i];
        if (stream->is_busy || stream->state)
            continue;
        uint8_t *piece = stream->piece ? stream->piece : mem_try_alloc(HISTORY_READ_BYTES);
        if (!piece)
            break;
        *stream = (struct base_stream){*name, .piece = piece, .is_busy = true};
        if (keeper_visit(keeper, name->chain.partition, capture, stream) < 0)
            stream->failure = -SKEIN_EAGAIN;
        return stream;
    }
    return NULL;
}

int
keeper_read_stream(struct history_keeper *keeper, const struct history_name *name, uint64_t offset,
                   struct wire_writer *reply)
{
    struct base_stream *stream;
    while ((stream = find_slot(keeper, name)) && stream->is_busy)
        if (skein_wait(&keeper->streamed, SKEIN_NEVER) < 0)
            return -SKEIN_ECANCELED;
    if (keeper->folder.is_closing || (!stream && offset > 0))
        return -SKEIN_ECLOSED;
    if (!stream && !(stream = open_slot(keeper, name)))
        return -SKEIN_EBUSY;
    stream->is_busy = true;
    if (stream->state && offset == stream->offset + stream->piece_bytes)
        partition_on_shard(stream->shard, read_piece, stream);
    stream->is_busy = false;
    stream->used_ns = skein_now_ns();
    skein_wake_all(&keeper->streamed);
    if (stream->failure < 0)
        return stream->failure;
    if (offset != stream->offset)
        return -SKEIN_ESTALE;
    wire_put_u64(reply, offset);
    wire_put_raw(reply, stream->piece, stream->piece_bytes);
    return 0;
}

void
keeper_close_streams(struct history_keeper *keeper)
{
    bool closes_all = keeper->folder.is_closing;
    for (size_t i = 0; i < BASE_COUNT_OF(keeper->streams); i++) {
        struct base_stream *stream = &keeper->streams[i];
        skein_shield(true);
        while (closes_all && stream->is_busy)
            (void)!skein_wait(&keeper->streamed, SKEIN_NEVER);
        skein_shield(false);
        if (!stream->piece || stream->is_busy ||
            (!closes_all && skein_now_ns() - stream->used_ns < IDLE_NS))
            continue;
        stream->is_busy = true;
        if (stream->state)
            partition_on_shard(stream->shard, release_state, stream);
        mem_free(stream->piece);
        *stream = (struct base_stream){0};
        skein_wake_all(&keeper->streamed);
    }
}
