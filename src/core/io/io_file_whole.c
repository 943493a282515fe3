/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/usage.h"
#include "core/failure.h"
#include "core/io/await.h"
#include "core/io/piece.h"
#include "core/sched/internal.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/memory.h"

#define PATH_BYTES 4096u
/* Beyond this size, saving a read matters little beside the copying. */
#define ONE_READ_BYTES_MAX ((size_t)128 << 10)
/* The first read of a file that reports no size. */
#define UNSIZED_READ_BYTES ((size_t)64 << 10)
/* The suffix of the temporary file that is written and then renamed. While another store has that
 * name, a number follows it. */
#define NEW_SUFFIX ".new"
#define DRAFT_COUNT_MAX 10000

/*
 * Reads the start of a file into @iov. A short read that ends at the reported @size_bytes has met
 * the end of the file, so no further read must confirm it.
 */
static ssize_t
read_start(int handle, struct iovec iov, uint64_t size_bytes, bool *out_is_whole)
{
    struct backend_op op = {.kind = BACKEND_READ, .handle = handle, .iov = &iov, .iov_count = 1};
    bool is_short;
    int64_t n = piece_await(&op, false, &is_short);
    *out_is_whole = is_short && n == (int64_t)size_bytes;
    return (ssize_t)n;
}

/*
 * Reads the start of a file that reports no size, into a new object with one byte to spare. The
 * read must be large, because the numbers in /proc/sys come only from a read at offset 0. It goes
 * through a temporary buffer, so that a short file does not take much of the shard's heap.
 */
static ssize_t
read_unsized_start(int handle, size_t bytes_max, char **out_data)
{
    size_t wanted = bytes_max < UNSIZED_READ_BYTES ? bytes_max + 1 : UNSIZED_READ_BYTES;
    char *start = mem_try_alloc(wanted);
    if (!start)
        return -SKEIN_ENOMEM;
    bool is_whole;
    ssize_t n = read_start(handle, (struct iovec){start, wanted}, 0, &is_whole);
    if (n > (ssize_t)bytes_max)
        n = -SKEIN_ETOOBIG;
    if (n >= 0) {
        *out_data = skein_alloc((size_t)n + 1);
        if (*out_data)
            memcpy(*out_data, start, (size_t)n);
        else
            n = -SKEIN_ENOMEM;
    }
    mem_free(start);
    return n;
}

static int
read_whole(int handle, size_t bytes_max, void **out_data, size_t *out_bytes)
{
    uint64_t size_bytes;
    int rc = skein_file_size(handle, &size_bytes);
    if (rc < 0)
        return rc;
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    /* Allocate one byte more than the reported size, to detect a file that has grown. */
    size_t room = size_bytes < bytes_max ? (size_t)size_bytes + 1 : bytes_max + 1;
    size_t count = 0;
    char *data = NULL;
    ssize_t n;
    if (size_bytes == 0) {
        n = read_unsized_start(handle, bytes_max, &data);
        count = n > 0 ? (size_t)n : 0;
        room = count + 1;
    } else {
        data = skein_alloc(room);
        n = data ? 1 : -SKEIN_ENOMEM;
    }
    bool is_whole = false;
    while (n > 0 && !is_whole) {
        if (count == 0 && room <= ONE_READ_BYTES_MAX) {
            n = read_start(handle, (struct iovec){data, room}, size_bytes, &is_whole);
        } else {
            skein_shield(true); /* the transfer has begun */
            n = skein_file_pread(handle, data + count, room - count, count);
            skein_shield(false);
        }
        count += n > 0 ? (size_t)n : 0;
        if (n <= 0 || count < room)
            continue;
        /* A file that is longer than it said may never end, so a cancellation counts again. */
        if (skein_cancelled() && room <= bytes_max) {
            n = -SKEIN_ECANCELED;
            break;
        }
        size_t more = room * 2 + 4096 < bytes_max ? room * 2 + 4096 : bytes_max + 1;
        char *larger = room <= bytes_max ? skein_alloc(more) : NULL;
        if (!larger) {
            n = room <= bytes_max ? -SKEIN_ENOMEM : -SKEIN_ETOOBIG;
            break;
        }
        memcpy(larger, data, count);
        skein_free(data);
        data = larger;
        room = more;
    }
    if (n < 0) {
        skein_free(data);
        return (int)n;
    }
    data[count] = '\0';
    *out_data = data;
    *out_bytes = count;
    return 0;
}

int
skein_file_load(const char *path, size_t bytes_max, void **out_data, size_t *out_bytes)
{
    USAGE_REQUIRE(bytes_max < SIZE_MAX / 4,
                  "`bytes_max` is too large; pass the largest size that you accept");
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    if (handle < 0)
        return failure_of_path(handle, path);
    int rc = read_whole(handle, bytes_max, out_data, out_bytes);
    skein_close(handle);
    return failure_of_path(rc, path);
}

/*
 * A temporary name belongs to whoever holds the lock of the file that it names, and only that
 * owner renames or removes it. So stores of any shard or process never share a file, and the file
 * of a store that has crashed is recognized by its free lock.
 *
 * Returns 0, also on a file system without locks; -EEXIST if the name is another's; another error.
 */
static int
own_draft(int handle, const char *draft)
{
    struct backend_op op = {.kind = BACKEND_LOCK, .handle = handle, .path = draft};
    int rc = (int)await_op_to_end(&op);
    if (rc == -EWOULDBLOCK || rc == -ENOENT)
        return -EEXIST;
    return rc == -ENOLCK || rc == -EOPNOTSUPP || rc == -ENOSYS ? 0 : rc;
}

/* Removes a file that a crash has left, which is not reused because it would keep its old mode.
 * Returns 0 if the name is free now; -EEXIST if it is not; another error. */
static int
remove_abandoned(const char *draft)
{
    int handle = skein_file_open(draft, SKEIN_FILE_RDWR, 0);
    if (handle == -EACCES)
        handle = skein_file_open(draft, SKEIN_FILE_RDONLY, 0);
    if (handle == -EACCES)
        return -EEXIST; /* it is another user's */
    if (handle < 0)
        return handle == -ENOENT ? 0 : handle;
    int rc = own_draft(handle, draft);
    if (rc == 0)
        rc = skein_file_unlink(draft, 0);
    skein_close(handle);
    return rc;
}

/* After a failure, the name may be another store's, as when only the directory's sync has failed.
 */
static void
discard_draft(int handle, const char *draft)
{
    skein_shield(true);
    if (own_draft(handle, draft) == 0)
        (void)!skein_file_unlink(draft, 0); /* the earlier error is the one to return */
    skein_shield(false);
    skein_close(handle);
}

/* Returns the locked handle of a new temporary file beside @path, or an error. */
static int
create_draft(const char *path, uint32_t mode, char out_draft[PATH_BYTES])
{
    const uint32_t flags = SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_EXCLUSIVE;
    for (unsigned number = 0; number < DRAFT_COUNT_MAX; number++) {
        /* The precision prints nothing for the number 0. */
        int length = snprintf(out_draft, PATH_BYTES, "%s" NEW_SUFFIX "%.0u", path, number);
        if (length < 0 || (size_t)length >= PATH_BYTES)
            return -ENAMETOOLONG;
        int handle = skein_file_open(out_draft, flags, mode);
        if (handle == -EEXIST && (handle = remove_abandoned(out_draft)) == 0)
            handle = skein_file_open(out_draft, flags, mode);
        if (handle == -EEXIST)
            continue;
        int rc = handle < 0 ? 0 : own_draft(handle, out_draft);
        if (rc == 0)
            return handle;
        if (rc != -EEXIST) {
            discard_draft(handle, out_draft);
            return rc;
        }
        skein_close(handle); /* another store has taken it for abandoned, and removes it */
    }
    return -EEXIST;
}

static int
replace_file(const char *path, const void *data, size_t bytes, uint32_t mode)
{
    char draft[PATH_BYTES];
    /* After a slash, the temporary name would be that of another file, inside the directory. */
    if (path[0] && path[strlen(path) - 1] == '/')
        return -ENOTDIR;
    int handle = create_draft(path, mode, draft);
    if (handle < 0)
        return handle;
    int rc = bytes > 0 ? skein_file_pwrite(handle, data, bytes, 0, 0) : 0;
    if (rc == 0)
        rc = skein_file_sync(handle, 0);
    if (rc == 0)
        rc = skein_file_rename_durable(draft, path);
    if (rc == 0)
        return skein_close(handle);
    discard_draft(handle, draft);
    return rc;
}

/*
 * A call of skein_file_store that is in progress. Its `hold` links it into the shard's list, in the
 * order of the calls.
 */
struct store_call {
    struct owner_hold hold;
    const char *path;
    struct skein_waitq ended;
};

/* The address of this string distinguishes the holds of skein_file_store from other holds. */
static const char store_function[] = "skein_file_store";

/* The latest call before @call that stores the same path, or NULL. */
static struct store_call *
store_before(const struct store_call *call)
{
    const struct skein_list *holds = &shard_self()->holds;
    for (struct skein_list *link = call->hold.link.prev; link != holds; link = link->prev) {
        struct owner_hold *hold = LIST_ENTRY(link, struct owner_hold, link);
        if (hold->close_function != store_function)
            continue;
        struct store_call *other = BASE_CONTAINER_OF(hold, struct store_call, hold);
        if (strcmp(other->path, call->path) == 0)
            return other;
    }
    return NULL;
}

/* A shard's calls for the same path run one after another, so that the last call's data stays. */
int
skein_file_store(const char *path, const void *data, size_t bytes, uint32_t mode)
{
    struct store_call call = {.path = path}, *before;
    int rc = 0;
    skein_waitq_init(&call.ended);
    owner_hold_acquire(&call.hold, store_function);
    call.hold.buffers = true;
    while (rc == 0 && (before = store_before(&call)))
        rc = skein_wait(&before->ended, SKEIN_NEVER);
    if (rc == 0)
        rc = replace_file(path, data, bytes, mode);
    owner_hold_release(&call.hold);
    skein_wake_all(&call.ended);
    return rc;
}
