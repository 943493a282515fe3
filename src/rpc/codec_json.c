/* SPDX-License-Identifier: Apache-2.0 */
/* The codec whose messages are jansson's values. */
#include <jansson.h>
#include <string.h>

#include "http/json.h"
#include "skein/rpc.h"

static int
append(const char *text, size_t count, void *out)
{
    void *to = skein_rpc_buffer_append(out, count);
    if (to)
        memcpy(to, text, count);
    return to ? 0 : -1;
}

static int
encode(const void *type, const void *message, struct skein_rpc_buffer *out)
{
    return http_json_dump(message, append, out) < 0 ? -SKEIN_ENOMEM : 0;
}

static void *
decode(const void *type, const void *data, size_t count)
{
    return http_json_is_shallow(data, count) ? json_loadb(data, count, JSON_DECODE_ANY, NULL)
                                             : NULL;
}

static void
release(const void *type, void *message)
{
    json_decref(message);
}

const struct skein_rpc_codec skein_rpc_json_codec = {"json", encode, decode, release};
