/* SPDX-License-Identifier: Apache-2.0 */
#include "db/redis/dial.h"

#include <stdio.h>

#include "db/redis/internal.h"

int
redis_dial(struct skein_stream **out_stream, const char *url, char out_why[256],
           uint64_t deadline_ns)
{
    struct skein_redis *redis;
    struct skein_redis_reply reply = {0};
    struct redis_wire wire;
    int rc = skein_redis_open(&redis, url, NULL, out_why, deadline_ns);
    if (rc < 0)
        return rc;
    rc = redis_wire_open(&wire, redis, redis->nodes[redis->current], &reply, deadline_ns);
    if (rc < 0) {
        snprintf(out_why, 256, "%s", reply.data);
    } else {
        *out_stream = wire.stream;
        wire.stream = NULL;
        redis_wire_close(&wire);
    }
    skein_redis_reply_deinit(&reply);
    skein_redis_close(redis);
    return rc;
}
