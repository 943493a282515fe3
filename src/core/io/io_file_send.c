/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>

#include "base/amount.h"
#include "base/mem.h"
#include "core/io/await.h"
#include "core/io/file.h"
#include "core/io/piece.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/net.h"
#include "skein/socket.h"

#define COPY_BYTES ((size_t)64 << 10)
#define ALIGN_BYTES ((size_t)4096)
/* The most bytes that one BACKEND_SEND_FILE op sends. */
#define PIECE_BYTES ((uint64_t)512 << 10)
/* Cached pages are only referenced, so this many take a fraction of a time slice. */
#define CACHED_PIECE_BYTES ((uint64_t)2 << 20)

/*
 * Reads the next bytes of a range through @block, which is aligned, and points *@out_data at them.
 * A direct file refuses an unaligned range, and a full socket can leave the transfer at any offset.
 * Only such a file is read in whole pages, because a pipe would lose the additional bytes.
 */
static ssize_t
read_next(int handle, char *block, uint64_t offset, uint64_t bytes, const char **out_data)
{
    size_t wanted = bytes < COPY_BYTES ? (size_t)bytes : COPY_BYTES;
    *out_data = block;
    ssize_t n = skein_file_pread(handle, block, wanted, offset);
    if (n != -EINVAL)
        return n;
    size_t before = (size_t)(offset % ALIGN_BYTES);
    n = skein_file_pread(handle, block, COPY_BYTES, offset - before);
    if (n < 0)
        return n;
    *out_data = block + before;
    return (ssize_t)amount_min(amount_less((uint64_t)n, before), wanted);
}

/* A peer that is faster than the disk never makes a transfer wait, so no wait would time out. */
static bool
is_late(uint64_t deadline_ns)
{
    return skein_now_ns() >= skein_deadline_nearest(deadline_ns);
}

static int
copy(int socket, int handle, uint64_t offset, uint64_t bytes, uint64_t deadline_ns)
{
    char *memory = mem_try_alloc(COPY_BYTES + ALIGN_BYTES);
    if (!memory)
        return -ENOMEM;
    char *block = memory + (ALIGN_BYTES - (uintptr_t)memory % ALIGN_BYTES);
    int rc = 0;
    while (rc == 0 && bytes > 0) {
        const char *data;
        ssize_t n = read_next(handle, block, offset, bytes, &data);
        if (n <= 0) {
            rc = n < 0 ? (int)n : -ENODATA;
            break;
        }
        rc = skein_socket_send(socket, data, (size_t)n, deadline_ns);
        offset += (uint64_t)n;
        bytes -= (uint64_t)n;
        if (rc == 0 && bytes > 0 && is_late(deadline_ns))
            rc = -SKEIN_ETIMEDOUT;
    }
    mem_free(memory);
    return rc;
}

static int
wait_writable(int socket, uint64_t deadline_ns)
{
    struct backend_op op = {.kind = BACKEND_POLL, .handle = socket, .flags = SKEIN_WRITABLE};
    return (int)await_op(&op, deadline_ns);
}

static int64_t
send_piece(struct file_sending *sending, bool is_cached)
{
    struct backend_op op = {
        .kind = BACKEND_SEND_FILE,
        .handle = sending->socket,
        .flags = is_cached ? STORAGE_CACHED_ONLY : 0,
        .iov = is_cached ? &sending->prefix : NULL,
        .source = sending->handle,
        .offset = sending->offset,
        .bytes = amount_min(sending->bytes, is_cached ? CACHED_PIECE_BYTES : PIECE_BYTES)};
    int64_t n = piece_await(&op, sending->continues, &sending->is_full);
    sending->is_full &= n > 0;
    sending->continues = true;
    return n;
}

int64_t
file_send_some(struct file_sending *sending, uint64_t deadline_ns)
{
    skein_assert(sending->is_cached_only || sending->prefix.iov_len == 0);
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    bool is_cached = true;
    for (bool waits = sending->is_full;; waits = true) {
        int rc = waits ? wait_writable(sending->socket, deadline_ns) : 0;
        if (rc < 0)
            return rc;
        int64_t n = send_piece(sending, is_cached);
        if (n == -EOPNOTSUPP && is_cached && !sending->is_cached_only)
            is_cached = false; /* a helper thread gets only a socket that has room */
        else if (n != -EAGAIN)
            return n;
        else if (waits && is_late(deadline_ns))
            return -SKEIN_ETIMEDOUT;
    }
}

int
skein_file_send(int socket, int handle, uint64_t offset, uint64_t bytes, uint64_t deadline_ns)
{
    struct file_sending sending = {socket, handle, offset, bytes};
    while (sending.bytes > 0) {
        if (sending.continues && is_late(deadline_ns))
            return -SKEIN_ETIMEDOUT;
        int64_t n = file_send_some(&sending, deadline_ns);
        if (n == -EOPNOTSUPP)
            return copy(socket, handle, sending.offset, sending.bytes, deadline_ns);
        if (n <= 0)
            return n < 0 ? (int)n : -ENODATA;
        sending.offset += (uint64_t)n;
        sending.bytes -= (uint64_t)n;
    }
    return 0;
}
