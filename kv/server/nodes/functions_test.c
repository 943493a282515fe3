/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a recovered partition gets the libraries from the best source, with few calls. */
#include <string.h>

#include "kv/command/edition.h"
#include "kv/server/nodes/functions.h"
#include "replica/fence.h"
#include "replica/replica.h"
#include "tests/support/clock_cases.h"
#include "tests/support/lan_timeouts.h"

#define NO_LIBRARIES "$10\r\n0123456789\r\n"
#define LIBRARIES "$11\r\n0123456789a\r\n"

/* One of the root, two partitions that serve, and the recovered one. */
struct holder {
    const char *dump;
    uint64_t delay_ms;
    int restore_status;
    uint32_t dump_count, restore_count;
};

static const struct kv_limits limits = {.reply_bytes_max = 1};
static struct partition_map *map;
static struct holder holders[4], *const root = &holders[0], *const recovered = &holders[3];
static uint16_t edition;

struct partition_map *
partition_shard_map(struct partition_shard *shard)
{
    return map;
}

struct replica_edition
replica_edition(const struct replica *replica)
{
    return (struct replica_edition){.machine = edition};
}

uint32_t
fence_generation(const struct replica *replica)
{
    return 0;
}

static void
serve(struct holder *holder, struct replica_call *call, uint64_t deadline_ns)
{
    struct kv_batch_reader reader;
    EXPECT(kv_batch_open(&reader, call->command) == 0);
    EXPECT(reader.limits.reply_bytes_max == KV_REPLY_BYTES_MAX);
    if (memmem(call->command.data, call->command.count, "restore", 7)) {
        holder->restore_count++;
        call->status = holder->restore_status;
        return;
    }
    holder->dump_count++;
    call->status = skein_deadline_in(holder->delay_ms * MS_NS) > deadline_ns ? -SKEIN_EUNKNOWN : 0;
    if (call->status == 0)
        call->reply = bytes_copy(holder->dump, strlen(holder->dump));
}

void
partition_call_all(struct partition_shard *shard, struct partition_call *calls, uint32_t count,
                   uint64_t deadline_ns)
{
    for (uint32_t i = 0; i < count; i++)
        serve(&holders[calls[i].partition], &calls[i].call, deadline_ns);
}

void
replica_submit_all(struct replica_call *calls, uint32_t count, uint64_t deadline_ns)
{
    serve(recovered, calls, deadline_ns);
}

static void
reset(const char *dump, uint64_t delay_ms)
{
    holders[1] = holders[2] = (struct holder){dump, delay_ms};
    *root = (struct holder){LIBRARIES};
    *recovered = (struct holder){NO_LIBRARIES};
}

static int
replenish(void)
{
    return kv_functions_replenish(NULL, NULL, &limits, SKEIN_NEVER);
}

static void
sources(void)
{
    static const struct {
        const char *dump;
        uint64_t delay_ms;
        uint32_t dump_count, root_dump_count, restore_count;
    } rows[] = {{LIBRARIES, 0, 1, 0, 1},
                {NO_LIBRARIES, 0, 1, 0, 0},
                {LIBRARIES, 500, 2, 0, 1},
                {LIBRARIES, 2000, 2, 1, 1}};
    /* The first partition that is asked is a random one. */
    for (size_t n = 0; n < 8 * BASE_COUNT_OF(rows); n++) {
        size_t i = n / 8;
        reset(rows[i].dump, rows[i].delay_ms);
        EXPECT(replenish() == 0 && recovered->restore_count == rows[i].restore_count);
        EXPECT(holders[1].dump_count == rows[i].dump_count);
        EXPECT(holders[2].dump_count == rows[i].dump_count);
        EXPECT(root->dump_count == rows[i].root_dump_count);
    }
}

/* A refusal is final, because repeating it would keep the keys unavailable. */
static void
failures(void)
{
    reset(LIBRARIES, 0);
    recovered->restore_status = -SKEIN_ENOLEADER;
    EXPECT(replenish() == -SKEIN_ENOLEADER);
    recovered->restore_status = -SKEIN_ETOOBIG;
    EXPECT(replenish() == 0 && take_warnings() == 1);
    edition--;
    EXPECT(replenish() == -SKEIN_EAGAIN);
}

static void
spare_copy(void)
{
    reset(LIBRARIES, 0);
    EXPECT(kv_functions_save_spare(NULL, &limits) && root->restore_count == 1);
    EXPECT(holders[1].dump_count + holders[2].dump_count == 1);
    root->restore_status = -SKEIN_ENOLEADER;
    EXPECT(!kv_functions_save_spare(NULL, &limits));
}

static void
with_map(clock_case_fn *body)
{
    edition = KV_EDITION_TYPES;
    map = partition_map_create(1, SKEIN_PARTITION_SLOTS, BASE_COUNT_OF(holders));
    map->partitions[1].start = map->partitions[0].start; /* the root owns no keys */
    map->partitions[3].recovering = true;
    body();
    partition_map_unref(map);
}

int
main(void)
{
    static clock_case_fn *cases[] = {sources, failures, spare_copy};
    return CLOCK_CASES_RUN(cases, with_map);
}
