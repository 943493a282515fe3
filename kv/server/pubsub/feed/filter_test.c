/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the copy of a filter passes all that its owner wants and little else, in whichever order
 * its updates arrive. */
#include "kv/server/pubsub/feed/filter.h"

#include <string.h>

#include "kv/server/pubsub/feed.h"
#include "tests/support/clock_cases.h"

static struct kv_feed_filter owner, copy;
static struct wire_writer updates[3];

static struct kv_arg
arg_of(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

static bool
passes(uint8_t kind, const char *name, const char *text)
{
    return kv_feed_filter_passes(&copy, &(struct feed_record){kind, 3, arg_of(name), arg_of(text)});
}

static int
take(const struct wire_writer *update)
{
    struct wire_reader in = wire_reader_of(update->data, update->count);
    return kv_feed_filter_take_update(&copy, &in);
}

static void
add(enum kv_topic_kind kind, const char *name)
{
    kv_feed_filter_add(&owner, kind, arg_of(name));
    updates->count = 0;
    kv_feed_filter_put_update(&owner, copy.version, updates);
    EXPECT(take(updates) == 0 && copy.version == owner.version);
}

static void
malformed_updates(void)
{
    kv_feed_filter_add(&owner, KV_PATTERN, arg_of("a*"));
    kv_feed_filter_put_update(&owner, 0, updates);
    struct wire_writer cut = *updates;
    while (cut.count-- > 0)
        EXPECT(take(&cut) == -SKEIN_EINVALID);
    updates->data[12] = 77; /* an entry of a later release */
    EXPECT(take(updates) == 0 && passes(KV_FEED_MESSAGE, "b", ""));
}

static void
kinds_of_records(void)
{
    EXPECT(!passes(KV_FEED_MESSAGE, "", "") && passes(KV_FEED_CHANGE, "", "key"));
    add(KV_CHANNEL, "");
    add(KV_SHARD_CHANNEL, "shard");
    add(KV_PATTERN, "n?w*");
    add(KV_CHANNEL, "__keyevent@3__:del");
    add(KV_PATTERN, "__keyspace@*:user*");
    EXPECT(passes(KV_FEED_MESSAGE, "", "") && passes(KV_FEED_MESSAGE, "news", ""));
    EXPECT(passes(KV_FEED_SHARD_MESSAGE, "shard", "") && !passes(KV_FEED_MESSAGE, "shard", ""));
    EXPECT(!passes(KV_FEED_SHARD_MESSAGE, "news", ""));
    EXPECT(passes('g', "del", "k") && passes('$', "set", "user1") && !passes('$', "set", "k"));
}

static void
updates_out_of_order(void)
{
    kv_feed_filter_add(&owner, KV_CHANNEL, arg_of("a"));
    kv_feed_filter_put_update(&owner, 0, &updates[0]);
    uint64_t version = owner.version;
    kv_feed_filter_add(&owner, KV_CHANNEL, arg_of("b"));
    kv_feed_filter_put_update(&owner, version, &updates[1]);
    kv_feed_filter_reset(&owner);
    kv_feed_filter_add(&owner, KV_CHANNEL, arg_of("c"));
    kv_feed_filter_put_update(&owner, version, &updates[2]);
    EXPECT(take(&updates[1]) == -SKEIN_ENOTFOUND);
    EXPECT(take(&updates[0]) == 0 && take(&updates[1]) == 0 && take(&updates[0]) == 0);
    EXPECT(passes(KV_FEED_MESSAGE, "a", "") && passes(KV_FEED_MESSAGE, "b", ""));
    EXPECT(take(&updates[2]) == 0 && take(&updates[0]) == 0);
    EXPECT(passes(KV_FEED_MESSAGE, "c", "") && !passes(KV_FEED_MESSAGE, "a", ""));
}

static void
beyond_the_limits(void)
{
    char name[32];
    for (enum kv_topic_kind kind = KV_CHANNEL; kind <= KV_PATTERN; kind++) {
        kv_feed_filter_reset(&owner);
        for (uint32_t i = 0; i < KV_FEED_FILTER_CHANNELS_MAX + 100; i++) {
            snprintf(name, sizeof(name), "room%u", i);
            add(kind, name);
            EXPECT(updates->count < 32 && passes(KV_FEED_MESSAGE, name, ""));
            EXPECT(passes(KV_FEED_MESSAGE, "room0", ""));
            EXPECT(i > 100 || !passes(KV_FEED_MESSAGE, "other", ""));
        }
        EXPECT(passes(KV_FEED_MESSAGE, "other", ""));
    }
}

static void
with_filters(clock_case_fn *body)
{
    kv_feed_filter_reset(&owner);
    body();
    kv_feed_filter_deinit(&owner);
    kv_feed_filter_deinit(&copy);
    for (size_t i = 0; i < BASE_COUNT_OF(updates); i++)
        wire_writer_deinit(&updates[i]);
}

int
main(void)
{
    static clock_case_fn *cases[] = {malformed_updates, kinds_of_records, updates_out_of_order,
                                     beyond_the_limits};
    return CLOCK_CASES_RUN(cases, with_filters);
}
