/* SPDX-License-Identifier: Apache-2.0 */
#include "node/binding/history.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mem.h"
#include "base/prng.h"
#include "core/fiber/crash.h"
#include "replica/api/adapter.h"

/* About this much of the state is read for each command. */
#define STATE_BYTES_PER_COMMAND 1024u

struct history_record {
    struct skein_list link;
    uint64_t place;
    uint64_t timer_ms;
    uint32_t reply_crc, state_crc;
    bool has_state;
};

void
history_deinit(struct history *history)
{
    hash_table_for_each (struct history_record, record, &history->records)
        mem_free(record);
    hash_table_deinit(&history->records);
    *history = (struct history){0};
}

bool
history_wants_state(const struct history *history, uint64_t index)
{
    return index % (UINT64_C(1) << history->stride_bits) == 0;
}

bool
history_wants_query(struct history *history)
{
    return history_wants_state(history, history->query_count++);
}

/* A hash of the command's place in the logs of all partitions. The fiber's crash activity names the
 * entry. Its ordinal would not do, because the commands of a transaction share one. */
static uint64_t
find_place(void)
{
    struct crash_activity *activity = crash_set_activity(NULL);
    (void)crash_set_activity(activity);
    struct crash_record record = {0};
    if (activity && activity->subject)
        activity->describe(activity->subject, &record);
    const struct crash_entry *entry = &record.entry;
    if (entry->index == 0 || adapter_command_number() == 0) /* or it is a transaction's trial */
        return 0;
    const uint64_t parts[] = {entry->lineage, entry->group, entry->term, entry->index,
                              adapter_command_number()};
    uint64_t hash = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(parts); i++) {
        struct prng mixer;
        prng_init(&mixer, hash ^ parts[i]);
        hash = prng_next(&mixer);
    }
    return hash;
}

static struct history_record *
add_record(struct history *history, struct history_record first)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    struct history_record *record = mem_alloc(sizeof(*record));
    *record = first;
    if (history->records.count == 0)
        history->records = HASH_TABLE_OF(struct history_record, link, place, 0);
    hash_table_add(&history->records, record);
    mem_arena_set_current(arena);
    return record;
}

static bool
is_same_state(struct history *history, struct history_record *record,
              const struct history_state *state)
{
    if (record->has_state)
        return record->state_crc == state->crc;
    record->has_state = true;
    record->state_crc = state->crc;
    /* Only the replica that is ahead sets the stride, so that the others read the same states. */
    history->stride_bits = 0;
    while (state->bytes >> history->stride_bits > STATE_BYTES_PER_COMMAND)
        history->stride_bits++;
    return true;
}

const char *
history_compare(struct history *history, uint32_t reply_crc, uint64_t timer_ms,
                const struct history_state *state)
{
    uint64_t place = find_place();
    if (place == 0)
        return NULL;
    struct history_record *record = hash_table_find(&history->records, place, NULL);
    if (!record)
        record = add_record(
            history,
            (struct history_record){.place = place, .timer_ms = timer_ms, .reply_crc = reply_crc});
    if (record->reply_crc != reply_crc)
        return "the reply";
    /* The state comes first, because another state explains another timer. */
    if (state && !is_same_state(history, record, state))
        return "the state";
    return record->timer_ms == timer_ms ? NULL : "the next timer";
}

void
history_explain(const char *what, uint64_t index, bool is_upgrade, char out_why[512])
{
    if (is_upgrade)
        snprintf(
            out_why, 512,
            "two replicas differ in %s at log index %" PRIu64 "; the new version must be "
            "deterministic, and keep the old rules and stored forms until its edition is in force",
            what, index);
    else
        snprintf(out_why, 512,
                 "the machine is not deterministic: two replicas differ in %s at log index "
                 "%" PRIu64 "; do not use a clock, random numbers, the order of a hash table, "
                 "or anything that the saved state lacks",
                 what, index);
}
