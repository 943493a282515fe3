/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a client follows a cluster through any number of addresses, and keeps those that it needs.
 */
#include "db/redis/internal.h"
#include "tests/support/clock_cases.h"

static struct skein_redis *redis;

static const struct redis_node *
follow(int slot, int port)
{
    struct skein_redis_reply reply = {0};
    (void)!redis_fail(&reply, -SKEIN_EPROTO, "MOVED %d 127.0.0.1:%d", slot, port);
    const struct redis_node *node =
        redis_node_redirect(redis, redis->nodes[0], &reply, SKEIN_NEVER);
    skein_redis_reply_deinit(&reply);
    return node;
}

static void
departed_addresses_make_way(void)
{
    const struct redis_node *steady = follow(1, 2), *first = follow(2, 3);
    for (int port = 4; port < 1500 && sleep_ms(HOUR_MS); port++)
        if (!EXPECT(follow(2, port) && redis_node_for(redis, 2)->port == port))
            return;
    EXPECT(redis_node_for(redis, 1) == steady && redis_node_for(redis, REDIS_NO_SLOT)->port == 1);
    EXPECT(first->port == 3 && redis->node_count < 10);
}

static void
around(clock_case_fn *body)
{
    redis = redis_new(&(struct skein_redis_options)SKEIN_REDIS_OPTIONS_INIT);
    redis->map_after_ns = SKEIN_NEVER; /* so nothing is dialed */
    EXPECT(redis_node_add(redis, "127.0.0.1", 9, 1) == 0);
    body();
    skein_redis_close(redis);
}

int
main(void)
{
    clock_case_fn *cases[] = {departed_addresses_make_way};
    return CLOCK_CASES_RUN(cases, around);
}
