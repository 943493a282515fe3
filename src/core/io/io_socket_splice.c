/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>

#include "base/mem.h"
#include "base/usage.h"
#include "core/io/await.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/net.h"
#include "skein/socket.h"

#define COPY_BYTES ((size_t)64 << 10)

/* What @to has not taken by the deadline was taken from the other stream: that is no mere delay. */
static int
sending_result(int rc)
{
    return rc == -SKEIN_ETIMEDOUT ? -EPIPE : rc;
}

static ssize_t
copy_through(int to, int from, char *data, size_t count, bool ahead, uint64_t deadline_ns)
{
    ssize_t n = ahead ? skein_socket_release(from, data, count) : -SKEIN_ETOOBIG;
    if (n == 0)
        return -EAGAIN;
    if (n == -SKEIN_ETOOBIG)
        n = skein_socket_recv(from, data, count, deadline_ns);
    int rc = n > 0 ? sending_result(skein_socket_send(to, data, (size_t)n, deadline_ns)) : 0;
    return rc < 0 ? rc : n;
}

/* @ahead: only what the shard has received already; -EAGAIN: that is nothing. */
static ssize_t
copy(int to, int from, size_t count, bool ahead, uint64_t deadline_ns)
{
    count = count < COPY_BYTES ? count : COPY_BYTES;
    char *data = mem_try_alloc(count);
    if (!data)
        return -ENOMEM;
    ssize_t n = copy_through(to, from, data, count, ahead, deadline_ns);
    mem_free(data);
    return n;
}

static int
wait_for(int handle, uint32_t what, uint64_t deadline_ns)
{
    struct backend_op op = {.kind = BACKEND_POLL, .handle = handle, .flags = what};
    return (int)await_op(&op, deadline_ns);
}

/* The rest of what is in flight. */
static int
finish(struct backend_op *op, int64_t result, uint64_t deadline_ns)
{
    while (op->passage->held_bytes > 0) {
        if (result >= 0 || result == -EAGAIN)
            result = wait_for(op->handle, SKEIN_WRITABLE, deadline_ns);
        if (result < 0) {
            (void)!skein_close(op->passage->ends[0]);
            (void)!skein_close(op->passage->ends[1]);
            return sending_result((int)result);
        }
        result = await_op_to_end(op);
    }
    return 0;
}

/* What can go on now; -EAGAIN: nothing has come. */
static ssize_t
pass_on(int to, int from, size_t count, uint64_t deadline_ns)
{
    struct backend_passage passage = {0};
    struct backend_op op = {
        .kind = BACKEND_SPLICE, .handle = to, .source = from, .bytes = count, .passage = &passage};
    int64_t n = await_op(&op, SKEIN_NEVER);
    if (passage.held_bytes > 0) {
        int64_t taken = (int64_t)passage.held_bytes + (n > 0 ? n : 0);
        int rc = finish(&op, n, deadline_ns);
        return rc < 0 ? rc : (ssize_t)taken;
    }
    if (n == -EBUSY || n == -EOPNOTSUPP)
        return copy(to, from, count, n == -EBUSY, deadline_ns);
    return (ssize_t)n;
}

ssize_t
skein_socket_splice(int to, int from, size_t count, uint64_t deadline_ns)
{
    USAGE_REQUIRE(count > 0, "`count` is 0; pass at least 1");
    for (;;) {
        ssize_t n = pass_on(to, from, count, deadline_ns);
        if (n != -EAGAIN)
            return n;
        int rc = wait_for(from, SKEIN_READABLE, deadline_ns);
        if (rc < 0)
            return rc;
    }
}
