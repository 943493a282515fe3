/* SPDX-License-Identifier: Apache-2.0 */
/* The Redis client's reply parser, whole and in two pieces, and the URL parser. */
#include "base/mem.h"
#include "db/redis/reply.h"
#include "db/url.h"

#define BYTES_MAX 65536

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

static void
visit(const struct skein_redis_reply *reply)
{
    skein_assert(reply->data[reply->bytes] == 0);
    for (size_t i = 0; i < reply->count; i++)
        visit(&reply->elements[i]);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    const char *wire = (const char *)data;
    struct kv_reply_scan whole = {0}, pieces = {0};
    int rc = redis_scan(&whole, wire, count, BYTES_MAX);
    int again = redis_scan(&pieces, wire, count / 2, BYTES_MAX);
    if (again == 0)
        again = redis_scan(&pieces, wire, count, BYTES_MAX);
    /* The limits are checked after each piece, so a refusal may come earlier. */
    skein_assert((rc < 0 && again < 0) || (rc == again && whole.position == pieces.position));
    struct skein_redis_reply reply;
    if (rc == 1 && redis_build(&whole, wire, &reply) == 0) {
        visit(&reply);
        skein_redis_reply_deinit(&reply);
    }

    struct db_url url;
    char *text = mem_zalloc(count + 1);
    if (count)
        memcpy(text, data, count);
    (void)db_url_parse(&url, text);
    db_url_deinit(&url);
    mem_free(text);
    return 0;
}
