/* SPDX-License-Identifier: Apache-2.0 */
/* Exactly-once writes: each client increments a counter of its own, whose every value it can
 * predict, and a shared one, repeating in its session whatever was not answered. */
#include <inttypes.h>
#include <string.h>

#include "app/kit/chaos.h"
#include "base/mem.h"
#include "kv/caller.h"

#define CLIENT_COUNT 4

struct client {
    struct chaos *chaos;
    uint32_t number;
};

static struct kv_caller *
open_caller(struct chaos *chaos, uint32_t first)
{
    struct skein_addr addrs[CHAOS_NODE_COUNT_MAX];
    struct kv_caller *caller;
    uint32_t count = chaos->options.node_count;
    for (uint32_t i = 0; i < count; i++)
        addrs[i] = chaos_node_addr(chaos, 1 + (first + i) % count);
    kv_caller_open(&caller, addrs, count, 4 * CHAOS_PATIENCE_NS / MS_NS);
    return caller;
}

/* Returns the new value, or 0 if the increment was refused or failed. */
static int64_t
increment(struct chaos *chaos, struct kv_caller *caller, const char *key)
{
    struct kv_arg argv[] = {{(const uint8_t *)"INCR", 4}, {(const uint8_t *)key, strlen(key)}};
    struct kv_reply reply = {0};
    int rc = kv_caller_call(caller, argv, 2, skein_deadline_in(2 * CHAOS_PATIENCE_NS), &reply);
    int64_t value = rc == 0 && reply.type == KV_REPLY_INTEGER ? reply.integer : 0;
    if (rc < 0 && !chaos->counters.problem[0])
        snprintf(chaos->counters.problem, CHAOS_MESSAGE_BYTES, "INCR %s: %s (%s)", key,
                 skein_error_name(rc), kv_caller_why(caller));
    kv_reply_deinit(&reply);
    return value;
}

static void
count(void *arg)
{
    struct client *client = arg;
    struct chaos *chaos = client->chaos;
    struct chaos_counters *counters = &chaos->counters;
    struct kv_caller *caller = open_caller(chaos, client->number);
    char key[32];
    snprintf(key, sizeof(key), "own-%u", client->number);
    for (int64_t added = 0; !chaos->stopping && !counters->problem[0];) {
        int64_t value = increment(chaos, caller, key);
        if (value != 0 && value != ++added)
            snprintf(counters->problem, CHAOS_MESSAGE_BYTES,
                     "%s is %" PRId64 " after %" PRId64 " increments", key, value, added);
        bool shared = increment(chaos, caller, "all") != 0;
        counters->added_count += shared;
        if (skein_sleep(skein_deadline_in(2 * MS_NS)) < 0)
            break;
    }
    counters->attempt_count += kv_caller_attempts(caller);
    kv_caller_close(caller);
    mem_free(client);
}

void
chaos_counters_start(struct chaos *chaos)
{
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
        struct client *client = mem_alloc(sizeof(*client));
        *client = (struct client){chaos, i};
        chaos_spawn(chaos, count, client);
    }
}

int
chaos_counters_check(struct chaos *chaos, char *message)
{
    const struct chaos_counters *counters = &chaos->counters;
    struct kv_caller *caller = open_caller(chaos, 0);
    int64_t total = increment(chaos, caller, "all") - 1;
    kv_caller_close(caller);
    if (counters->problem[0])
        return CHAOS_FAIL(-SKEIN_ECORRUPT, message, "%s", counters->problem);
    snprintf(message, CHAOS_MESSAGE_BYTES,
             "%" PRIu64 " increments acknowledged, the counter says %" PRId64 "; %" PRIu64
             " requests sent",
             counters->added_count, total, counters->attempt_count);
    return total > 0 && total == (int64_t)counters->added_count ? 0 : -SKEIN_ECORRUPT;
}
