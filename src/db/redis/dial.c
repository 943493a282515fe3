/* SPDX-License-Identifier: Apache-2.0 */
#include "db/redis/dial.h"

#include <stdio.h>

#include "db/redis/internal.h"

int
redis_dial(struct skein_stream **out_stream, const char *url, const char *host, uint16_t port,
           const char *alias, char out_why[256], uint64_t deadline_ns)
{
    struct skein_redis *redis = redis_new(NULL);
    struct skein_redis_reply reply = {0};
    struct redis_wire wire = {0};
    struct redis_node other = {.port = port};
    int rc = redis_configure(redis, url, &reply);
    if (rc == 0 && port)
        snprintf(other.host, sizeof other.host, "%s", *host ? host : redis->nodes[0]->host);
    else if (rc == 0)
        rc = redis_connect_first(redis, &reply, deadline_ns);
    if (rc == 0)
        rc = redis_wire_open(&wire, redis, port ? &other : redis->nodes[redis->current], &reply,
                             deadline_ns);
    /* A Redis Cluster lists IP addresses, and certificates usually have only names. */
    for (int i = *alias ? 0 : 1; i < 2 && rc == -SKEIN_EIDENTITY && port && redis->tls; i++) {
        other.tls_name = i == 0 ? alias : redis->nodes[0]->host;
        rc = redis_wire_open(&wire, redis, &other, &reply, deadline_ns);
    }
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
