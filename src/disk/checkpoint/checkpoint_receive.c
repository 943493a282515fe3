/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Received bytes are buffered until their block is complete and can be verified. A fiber writes the
 * verified blocks from a second buffer, so that the link and the disk work at the same time.
 *
 *   in the file | being written | verified | not yet verified
 *                 writer.buffer   buffer, from buffer_offset on
 *
 * Invariant: the writer runs whenever the buffer has verified bytes, unless a write has failed.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/audit_act.h"
#include "base/mem.h"
#include "disk/checkpoint/checkpoint_block.h"
#include "disk/checkpoint/checkpoint_stream.h"
#include "disk/explain.h"
#include "disk/progress.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"

#define BUFFER_BYTES (CHECKPOINT_UNWRITTEN_BYTES_MAX / 2)
/* Sync after this many bytes, so that a crash loses little and the final sync is short. */
#define SYNC_BYTES (UINT64_C(32) << 20)

struct checkpoint_receiver {
    char *dir; /* NULL: nothing is stored */
    struct checkpoint_identity identity;
    char path[CHECKPOINT_PATH_BYTES];
    int handle;
    int failed;
    bool skips_read_back;
    struct progress_task *task; /* may be NULL */
    struct checkpoint_scan scan;
    uint8_t *buffer;
    uint64_t buffer_offset; /* in the file */
    size_t buffer_bytes, verified_bytes;
    struct {
        struct skein_scope scope;
        struct skein_waitq progressed;
        bool is_running;
        int failed;
        uint8_t *buffer;
        uint64_t synced_bytes;
    } writer;
};

static int part_resume(struct checkpoint_receiver *receiver);
static int part_reserve(struct checkpoint_receiver *receiver);

static void
receiver_free(struct checkpoint_receiver *receiver)
{
    skein_assert(!receiver->writer.is_running);
    mem_free(receiver->writer.buffer);
    mem_free(receiver->buffer);
    mem_free(receiver->dir);
    mem_free(receiver);
}

int
checkpoint_receive_begin(struct checkpoint_receiver **out_receiver, const char *dir,
                         const struct checkpoint_identity *identity)
{
    struct checkpoint_receiver *receiver = mem_zalloc(sizeof(*receiver));
    receiver->identity = *identity;
    int rc = checkpoint_part_path(dir, identity, receiver->path);
    if (rc == 0)
        rc = checkpoint_remove_parts(dir, receiver->path);
    receiver->handle =
        rc < 0 ? rc
               : skein_file_open(receiver->path,
                                 SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_DIRECT, 0600);
    if (receiver->handle < 0) {
        rc = receiver->handle;
        mem_free(receiver);
        return rc;
    }
    receiver->dir = mem_strdup(dir);
    receiver->buffer = mem_alloc_aligned(CHECKPOINT_UNIT_BYTES, BUFFER_BYTES);
    receiver->writer.buffer = mem_alloc_aligned(CHECKPOINT_UNIT_BYTES, BUFFER_BYTES);
    skein_scope_init(&receiver->writer.scope);
    skein_waitq_init(&receiver->writer.progressed);
    rc = part_resume(receiver);
    if (rc == 0)
        rc = part_reserve(receiver);
    if (rc < 0) {
        checkpoint_receive_close(receiver);
        return rc;
    }
    *out_receiver = receiver;
    return 0;
}

struct checkpoint_receiver *
checkpoint_receive_unstored(const struct checkpoint_identity *identity)
{
    struct checkpoint_receiver *receiver = mem_zalloc(sizeof(*receiver));
    receiver->identity = *identity;
    receiver->buffer = mem_alloc(BUFFER_BYTES);
    return receiver;
}

uint64_t
checkpoint_receive_offset(const struct checkpoint_receiver *receiver)
{
    return receiver->buffer_offset + receiver->buffer_bytes;
}

void
checkpoint_receive_report(struct checkpoint_receiver *receiver, struct progress_task *task)
{
    receiver->task = task;
}

void
checkpoint_receive_skip_read_back(struct checkpoint_receiver *receiver)
{
    receiver->skips_read_back = true;
}

static bool
is_streamed(const struct checkpoint_receiver *receiver)
{
    return receiver->identity.file_bytes & CHECKPOINT_STREAMED;
}

bool
checkpoint_receive_is_whole(const struct checkpoint_receiver *receiver)
{
    if (is_streamed(receiver))
        return receiver->scan.ended;
    return checkpoint_receive_offset(receiver) >= receiver->identity.file_bytes;
}

static int
header_verify(struct checkpoint_receiver *receiver, const uint8_t *raw, size_t have,
              size_t *out_bytes)
{
    struct checkpoint_info info;
    uint32_t version = 0;
    if (have < CHECKPOINT_UNIT_BYTES)
        return 0;
    int rc = checkpoint_header_decode(raw, &info, &receiver->scan.seed, &version);
    if (rc < 0)
        return rc;
    if (receiver->scan.seed != receiver->identity.header_crc ||
        info.snapshot.index != receiver->identity.index)
        return -SKEIN_ECORRUPT;
    *out_bytes = CHECKPOINT_UNIT_BYTES;
    return 0;
}

/* Verifies the header, block or footer at @offset. @out_bytes is 0 if it is still incomplete. */
static int
unit_verify(struct checkpoint_receiver *receiver, uint64_t offset, const uint8_t *raw, size_t have,
            size_t *out_bytes)
{
    size_t bytes = 0;
    size_t count = 0;
    const char *reason = NULL;
    *out_bytes = 0;
    if (offset == 0)
        return header_verify(receiver, raw, have, out_bytes);
    if (have < CHECKPOINT_BLOCK_HEAD_BYTES)
        return 0;
    if (receiver->scan.ended)
        return -SKEIN_ECORRUPT;
    bytes = checkpoint_block_bytes(raw);
    if (bytes == 0 || bytes > receiver->identity.file_bytes - offset)
        return -SKEIN_ECORRUPT;
    if (have < bytes)
        return 0;
    int rc = checkpoint_scan_block(&receiver->scan, raw, bytes, out_bytes, &count, &reason);
    if (rc < 0 || !receiver->scan.ended || is_streamed(receiver))
        return rc;
    return receiver->scan.chain == receiver->identity.chain &&
                   offset + bytes == receiver->identity.file_bytes
               ? 0
               : -SKEIN_ECORRUPT;
}

/* Extends the buffer's verified prefix, even if an error follows it. */
static int
buffer_verify(struct checkpoint_receiver *receiver)
{
    for (;;) {
        size_t at = receiver->verified_bytes, bytes;
        int rc = unit_verify(receiver, receiver->buffer_offset + at, receiver->buffer + at,
                             receiver->buffer_bytes - at, &bytes);
        if (rc < 0 || bytes == 0)
            return rc;
        receiver->verified_bytes += bytes;
    }
}

/* Moves the bytes after the verified ones to the start of @next, which becomes the buffer. */
static void
buffer_advance(struct checkpoint_receiver *receiver, uint8_t *next)
{
    receiver->buffer_offset += receiver->verified_bytes;
    receiver->buffer_bytes -= receiver->verified_bytes;
    memmove(next, receiver->buffer + receiver->verified_bytes, receiver->buffer_bytes);
    receiver->verified_bytes = 0;
    receiver->buffer = next;
}

static void
part_forget(struct checkpoint_receiver *receiver)
{
    receiver->buffer_offset = 0;
    receiver->scan = (struct checkpoint_scan){0};
}

/* Verifies the partial file of an earlier transfer, and truncates it after the last valid block. */
static int
part_resume(struct checkpoint_receiver *receiver)
{
    uint64_t size_bytes = 0;
    int rc = skein_file_size(receiver->handle, &size_bytes);
    while (rc == 0) {
        size_t have = receiver->buffer_bytes;
        ssize_t got = skein_file_pread(receiver->handle, receiver->buffer + have,
                                       BUFFER_BYTES - have, receiver->buffer_offset + have);
        if (got < 0)
            return (int)got;
        receiver->buffer_bytes += (size_t)got;
        int damage = buffer_verify(receiver);
        size_t bytes = receiver->verified_bytes;
        buffer_advance(receiver, receiver->buffer);
        if (damage < 0 || bytes == 0 || receiver->buffer_offset >= size_bytes)
            break;
        skein_yield();
    }
    if (receiver->scan.ended && !is_streamed(receiver) &&
        receiver->buffer_offset < receiver->identity.file_bytes)
        part_forget(receiver); /* the footer does not match the blocks */
    receiver->buffer_bytes = 0;
    receiver->writer.synced_bytes = receiver->buffer_offset;
    return rc == 0 ? skein_file_truncate(receiver->handle, receiver->buffer_offset) : rc;
}

/* Reserves the file's space, so that a transfer that cannot fit fails at once and does not fill the
 * disk that the log needs. File systems that cannot reserve fail at a later write. The file gets
 * its length too, because writes that extend it are slower. A resumption cuts off the zeros. */
static int
part_reserve(struct checkpoint_receiver *receiver)
{
    uint64_t expected = checkpoint_expected_bytes(&receiver->identity);
    uint64_t left = expected > receiver->buffer_offset ? expected - receiver->buffer_offset : 0;
    int rc = left == 0 ? 0 : skein_file_allocate(receiver->handle, receiver->buffer_offset, left);
    return rc == -ENOSPC || rc == -EDQUOT || rc == -EFBIG ? rc : 0;
}

static int
write_verified(struct checkpoint_receiver *receiver)
{
    uint8_t *data = receiver->buffer;
    size_t count = receiver->verified_bytes;
    uint64_t offset = receiver->buffer_offset;
    buffer_advance(receiver, receiver->writer.buffer);
    receiver->writer.buffer = data;
    skein_wake_all(&receiver->writer.progressed);
    int rc = skein_file_pwrite(receiver->handle, data, count, offset, 0);
    if (rc < 0 || offset + count - receiver->writer.synced_bytes < SYNC_BYTES)
        return rc;
    receiver->writer.synced_bytes = offset + count;
    return skein_file_sync(receiver->handle, SKEIN_FILE_DATA_ONLY);
}

static void
writer_run(void *arg)
{
    struct checkpoint_receiver *receiver = arg;
    skein_shield(true); /* a node that stops keeps what it has received */
    while (receiver->verified_bytes > 0 && receiver->writer.failed == 0)
        receiver->writer.failed = write_verified(receiver);
    skein_shield(false);
    receiver->writer.is_running = false;
    skein_wake_all(&receiver->writer.progressed);
}

/* Verifies what has arrived, and waits until the buffer has room for more. */
static int
buffer_settle(struct checkpoint_receiver *receiver)
{
    int rc = buffer_verify(receiver);
    if (!receiver->dir)
        buffer_advance(receiver, receiver->buffer);
    if (receiver->verified_bytes > 0 && !receiver->writer.is_running) {
        receiver->writer.is_running = true;
        if (skein_spawn(&receiver->writer.scope, "checkpoint-in", writer_run, receiver,
                        SKEIN_STACK_SMALL) < 0)
            writer_run(receiver);
    }
    while (rc == 0 && receiver->buffer_bytes == BUFFER_BYTES && receiver->writer.is_running)
        rc = skein_wait(&receiver->writer.progressed, SKEIN_NEVER);
    return rc < 0 ? rc : receiver->writer.failed;
}

int
checkpoint_receive(struct checkpoint_receiver *receiver, uint64_t offset, const void *data,
                   size_t count)
{
    const uint8_t *from = data;
    uint64_t wanted = checkpoint_receive_offset(receiver);
    uint64_t file_bytes = receiver->identity.file_bytes;
    if (receiver->failed < 0)
        return receiver->failed;
    if (offset > wanted || offset > file_bytes || count > file_bytes - offset)
        return -SKEIN_EINVALID;
    if (count <= wanted - offset)
        return 0;
    from += wanted - offset;
    count -= (size_t)(wanted - offset);
    while (count > 0 && receiver->failed == 0) {
        size_t room = BUFFER_BYTES - receiver->buffer_bytes;
        size_t take = count < room ? count : room;
        memcpy(receiver->buffer + receiver->buffer_bytes, from, take);
        receiver->buffer_bytes += take;
        from += take;
        count -= take;
        receiver->failed = buffer_settle(receiver);
    }
    return receiver->failed;
}

static bool
snapshot_equal(const struct raft_snapshot *a, const struct raft_snapshot *b)
{
    return a->index == b->index && a->term == b->term && raft_config_equal(&a->config, &b->config);
}

/* Reads the synced file back from the disk, and verifies every block. */
static int
received_verify(struct checkpoint_receiver *receiver, const uint8_t cluster[16],
                const struct raft_snapshot *expected, char out_why[512])
{
    struct checkpoint_reader *reader = NULL;
    struct checkpoint_info info;
    int rc = checkpoint_open(&reader, receiver->path, cluster, &info, out_why);
    if (rc < 0)
        return rc;
    if (!snapshot_equal(&info.snapshot, expected) ||
        info.snapshot.index != receiver->identity.index) {
        snprintf(out_why, 512, "the checkpoint %.300s is not the one that was announced",
                 receiver->path);
        checkpoint_close(reader);
        return -SKEIN_ECORRUPT;
    }
    if (receiver->skips_read_back && receiver->scan.ended) {
        checkpoint_close(reader);
        return 0;
    }
    checkpoint_read_ahead(reader);
    progress_phase(receiver->task, "verifying", receiver->buffer_offset);
    for (size_t count; checkpoint_read_some(reader, receiver->buffer, BUFFER_BYTES, &count) == 0;)
        progress_add(receiver->task, count);
    rc = checkpoint_finish(reader);
    if (rc < 0)
        memcpy(out_why, checkpoint_reader_why(reader), 512);
    checkpoint_close(reader);
    return rc;
}

int
checkpoint_receive_commit(struct checkpoint_receiver *receiver, const uint8_t cluster[16],
                          const struct raft_snapshot *expected, char out_why[512])
{
    char final[CHECKPOINT_PATH_BYTES];
    int rc = receiver->failed;
    if (!receiver->dir) {
        receiver_free(receiver);
        return rc;
    }
    skein_scope_join(&receiver->writer.scope);
    if (rc == 0)
        rc = receiver->writer.failed;
    skein_assert(rc < 0 || receiver->verified_bytes == 0);
    if (rc == 0 && is_streamed(receiver)) /* frees what was reserved beyond its end */
        rc = skein_file_truncate(receiver->handle, receiver->buffer_offset);
    if (rc == 0)
        rc = skein_file_sync(receiver->handle, 0);
    if (rc < 0)
        disk_explain(rc, "cannot write the checkpoint", receiver->path, out_why);
    else
        rc = received_verify(receiver, cluster, expected, out_why);
    if (rc < 0) {
        checkpoint_receive_discard(receiver);
        return rc;
    }
    checkpoint_path(receiver->dir, receiver->identity.index, final, sizeof(final));
    rc = skein_file_rename(receiver->path, final);
    if (rc < 0) {
        disk_explain(rc, "cannot install the checkpoint", final, out_why);
        checkpoint_receive_discard(receiver);
        return rc;
    }
    (void)skein_close(receiver->handle);
    rc = skein_file_sync_directory(receiver->dir);
    if (rc < 0)
        disk_explain(rc, "cannot sync the directory of", final, out_why);
    audit_act_if(rc == 0, AUDIT_ACT_PUBLISHED, NULL, final, 0);
    receiver_free(receiver);
    return rc;
}

void
checkpoint_receive_close(struct checkpoint_receiver *receiver)
{
    if (receiver->dir) {
        skein_scope_join(&receiver->writer.scope);
        (void)skein_close(receiver->handle);
    }
    receiver_free(receiver);
}

void
checkpoint_receive_discard(struct checkpoint_receiver *receiver)
{
    int rc = receiver->dir ? skein_file_unlink(receiver->path, 0) : 0;
    (void)rc; /* a leftover is harmless: it is verified before any use */
    checkpoint_receive_close(receiver);
}
