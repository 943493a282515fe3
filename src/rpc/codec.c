/* SPDX-License-Identifier: Apache-2.0 */
/* The codec whose messages are plain bytes. */
#include <string.h>

#include "base/mem.h"
#include "skein/rpc.h"

static int
bytes_encode(const void *type, const void *message, struct skein_rpc_buffer *out)
{
    const struct skein_rpc_bytes *bytes = message;
    void *to = skein_rpc_buffer_append(out, bytes->count);
    if (to && bytes->count > 0)
        memcpy(to, bytes->data, bytes->count);
    return to ? 0 : -SKEIN_ENOMEM;
}

static void *
bytes_decode(const void *type, const void *data, size_t count)
{
    struct skein_rpc_bytes *bytes = mem_alloc(sizeof(*bytes));
    *bytes = (struct skein_rpc_bytes){data, count};
    return bytes;
}

static void
bytes_release(const void *type, void *message)
{
    mem_free(message);
}

const struct skein_rpc_codec skein_rpc_bytes_codec = {NULL, bytes_encode, bytes_decode,
                                                      bytes_release};
