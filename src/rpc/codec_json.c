/* SPDX-License-Identifier: Apache-2.0 */
/* The codec whose messages are jansson's values. */
#include <jansson.h>
#include <string.h>

#include "http/json.h"
#include "skein/rpc.h"

static int
encode(const void *type, const void *message, struct skein_rpc_buffer *out)
{
    struct skein_json json = {0};
    const char *text;
    size_t bytes;
    http_json_put(&json, NULL, message);
    int rc = skein_json_finish(&json, &text, &bytes, NULL);
    void *to = rc == 0 ? skein_rpc_buffer_append(out, bytes) : NULL;
    if (to)
        memcpy(to, text, bytes);
    skein_json_deinit(&json);
    return rc == 0 && !to ? -SKEIN_ENOMEM : rc;
}

static void *
decode(const void *type, const void *data, size_t count)
{
    struct skein_json_value value;
    if (skein_json_parse(data, count, &value) < 0)
        return NULL;
    return json_loadb(value.text, value.bytes, JSON_DECODE_ANY, NULL);
}

static void
release(const void *type, void *message)
{
    json_decref(message);
}

const struct skein_rpc_codec skein_rpc_json_codec = {"json", encode, decode, release};
