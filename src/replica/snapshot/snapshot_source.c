/* SPDX-License-Identifier: Apache-2.0 */
#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "disk/checkpoint/checkpoint_block.h"
#include "disk/read_ahead.h"
#include "raft/inspect.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/snapshot/send.h"
#include "skein/file.h"

struct kept_chunk {
    struct skein_list link;
    uint64_t offset;
    size_t count;
    uint8_t data[];
};

static int
open_stream(struct snapshot_source *source, struct replica *replica,
            struct raft_snapshot *out_snapshot)
{
    int rc = state_stream_open(&source->stream, replica, STATE_STREAM_CHECKPOINT, "snapshot");
    if (rc < 0)
        return rc;
    sometimes("snapshot.streamed");
    const struct checkpoint_info *info = state_stream_info(source->stream);
    *out_snapshot = info->snapshot;
    source->identity = checkpoint_identify_stream(info, state_stream_expected_bytes(replica));
    return 0;
}

int
snapshot_source_open(struct snapshot_source *source, struct replica *replica,
                     enum snapshot_origin origin, uint32_t node, struct raft_snapshot *out_snapshot)
{
    uint64_t bytes = replica->host->options.snapshot_chunk_bytes;
    *source = (struct snapshot_source){.end = UINT64_MAX, .handle = -1};
    source->chunk_bytes = bytes > 0 && bytes < ENVELOPE_CHUNK_BYTES ? bytes : ENVELOPE_CHUNK_BYTES;
    list_init(&source->chunks);
    if (origin == SNAPSHOT_OF_STREAM)
        return open_stream(source, replica, out_snapshot);
    if (origin == SNAPSHOT_FOR_WITNESS) {
        struct checkpoint_info info;
        checkpoint_describe(replica, &info);
        *out_snapshot = info.snapshot;
        source->handle = witness_open_snapshot(replica, node, &info);
    } else {
        char path[4096];
        *out_snapshot = *raft_newest_snapshot(replica->raft);
        checkpoint_path(replica->dir, out_snapshot->index, path, sizeof path);
        /* The page cache would keep a copy of the whole state that nobody reads again. */
        source->handle = skein_file_open(path, SKEIN_FILE_RDONLY | SKEIN_FILE_DIRECT, 0);
    }
    if (source->handle < 0)
        return source->handle;
    source->buffer = mem_alloc_aligned(CHECKPOINT_UNIT_BYTES, ENVELOPE_CHUNK_BYTES);
    int rc = checkpoint_identify(source->handle, &source->identity);
    source->end = source->identity.file_bytes;
    return rc;
}

static void
drop_chunks(struct snapshot_source *source, uint64_t before)
{
    list_for_each_safe (link, &source->chunks) {
        struct kept_chunk *chunk = LIST_ENTRY(link, struct kept_chunk, link);
        if (chunk->offset + chunk->count > before)
            return;
        list_remove(link);
        mem_free(chunk);
    }
}

static int
read_next(struct snapshot_source *source, struct bytes *out_chunk)
{
    struct kept_chunk *chunk = mem_alloc(sizeof *chunk + source->chunk_bytes);
    ssize_t count = state_stream_read(source->stream, chunk->data, source->chunk_bytes);
    if (count < 0) {
        mem_free(chunk);
        return (int)count;
    }
    *chunk = (struct kept_chunk){.offset = source->read_bytes, .count = (size_t)count};
    list_push_back(&source->chunks, &chunk->link);
    source->read_bytes += chunk->count;
    if (chunk->count < source->chunk_bytes)
        source->end = source->read_bytes;
    *out_chunk = bytes_borrow(chunk->data, chunk->count);
    return 0;
}

static int
read_again(const struct snapshot_source *source, uint64_t offset, struct bytes *out_chunk)
{
    list_for_each (link, &source->chunks) {
        const struct kept_chunk *chunk = LIST_ENTRY(link, struct kept_chunk, link);
        if (chunk->offset <= offset && offset < chunk->offset + chunk->count) {
            size_t at = (size_t)(offset - chunk->offset);
            *out_chunk = bytes_borrow(chunk->data + at, chunk->count - at);
            return 0;
        }
    }
    return -SKEIN_ESTALE;
}

/* Reads the part of the file around @offset. A follower may resume at any byte, but direct I/O must
 * be aligned. */
static int
fill_buffer(struct snapshot_source *source, uint64_t offset)
{
    uint64_t begin = offset - offset % CHECKPOINT_UNIT_BYTES;
    if (!source->ahead || begin != source->buffer_end) {
        read_ahead_close(source->ahead);
        source->ahead = read_ahead_open(source->handle, begin);
    }
    source->buffer_begin = source->buffer_end = begin;
    size_t count = amount_min(source->end - begin, ENVELOPE_CHUNK_BYTES);
    ssize_t got = read_ahead_next(source->ahead, source->buffer, count);
    if (got != (ssize_t)count)
        return got < 0 ? (int)got : -SKEIN_ECORRUPT;
    source->buffer_end += count;
    return 0;
}

int
snapshot_source_read(struct snapshot_source *source, uint64_t offset, uint64_t acked,
                     struct bytes *out_chunk)
{
    skein_assert(acked <= offset && offset < source->end);
    if (source->stream) {
        /* A peer that restarts loses what it has not written. */
        drop_chunks(source, amount_less(acked, CHECKPOINT_UNWRITTEN_BYTES_MAX));
        return offset == source->read_bytes ? read_next(source, out_chunk)
                                            : read_again(source, offset, out_chunk);
    }
    if (offset < source->buffer_begin || offset >= source->buffer_end) {
        int rc = fill_buffer(source, offset);
        if (rc < 0)
            return rc;
    }
    *out_chunk = bytes_borrow(source->buffer + (offset - source->buffer_begin),
                              amount_min(source->buffer_end - offset, source->chunk_bytes));
    return 0;
}

void
snapshot_source_close(struct snapshot_source *source)
{
    drop_chunks(source, UINT64_MAX);
    state_stream_close(source->stream);
    mem_free(source->buffer);
    skein_shield(true);
    read_ahead_close(source->ahead);
    if (source->handle >= 0)
        skein_close(source->handle);
    skein_shield(false);
}
