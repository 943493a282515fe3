/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/session/forecast.h"

#include "base/mem.h"
#include "replica/session/sessions_internal.h"

void
sessions_forecast_deinit(struct sessions_forecast *forecast)
{
    mem_free(forecast->earlier);
    *forecast = (struct sessions_forecast){0};
}

static uint64_t
bit_of(const struct sessions_forecast *forecast, uint64_t id, size_t *out_word)
{
    *out_word = id / 64 % BASE_COUNT_OF(forecast->id_bits);
    return UINT64_C(1) << id % 64;
}

/* The fate of a write whose session is open and has @record before the entry. */
static enum sessions_fate
fate_in_open_session(const struct sessions_forecast *forecast, const struct sessions_record *record,
                     struct sessions_earlier write)
{
    bool is_seen = write.sequence <= record->floor || sessions_record_find(record, write.sequence);
    bool is_highest =
        record->count == 0 || record->kept[record->count - 1].sequence < write.sequence;
    bool is_first = true;
    size_t word;
    uint64_t bit = bit_of(forecast, write.id, &word);
    for (size_t i = 0; (forecast->id_bits[word] & bit) && i < forecast->count; i++) {
        const struct sessions_earlier *earlier = &forecast->earlier[i];
        if (earlier->id != write.id)
            continue;
        if (earlier->sequence == SESSIONS_CLOSE)
            return SESSIONS_UNSURE;
        is_first = false;
        is_seen |= earlier->sequence == write.sequence;
        is_highest &= earlier->sequence < write.sequence;
    }
    if (is_seen)
        return SESSIONS_SKIPS;
    /* An earlier write can raise the floor, but only to a sequence that the session has seen. */
    return is_first || is_highest ? SESSIONS_EXECUTES : SESSIONS_UNSURE;
}

static enum sessions_fate
fate_of_write(const struct sessions_forecast *forecast, struct sessions *sessions,
              struct sessions_earlier write, uint64_t time_ms)
{
    struct bytes value = {0};
    enum sessions_fate fate = SESSIONS_UNSURE;
    bool is_open =
        sessions_look_up(sessions, write.id, &value) == 0 && sessions->record.expiry_ms > time_ms;
    /* A new session can evict an idle one from a full table. */
    bool may_be_evicted =
        is_open && !sessions->record.is_borrowed && forecast->opening_count > 0 &&
        sessions->stats.count - sessions->stats.borrowed_count + forecast->opening_count >
            SESSIONS_COUNT_MAX;
    if (is_open && !may_be_evicted)
        fate = fate_in_open_session(forecast, &sessions->record, write);
    else if (forecast->opening_count == 0)
        fate = SESSIONS_SKIPS;
    bytes_unref(&value);
    return fate;
}

enum sessions_fate
sessions_forecast_next(struct sessions_forecast *forecast, struct sessions *sessions,
                       struct bytes data, uint64_t time_ms)
{
    if (data.count < SESSIONS_HEAD_BYTES || wire_load(data.data, 8) == 0)
        return SESSIONS_SKIPS;
    const struct sessions_earlier command = {wire_load(data.data, 8), wire_load(data.data + 8, 8)};
    if (command.sequence == SESSIONS_OPEN) {
        forecast->opening_count++;
        return SESSIONS_SKIPS;
    }
    enum sessions_fate fate = SESSIONS_SKIPS;
    if (command.sequence != SESSIONS_CLOSE)
        fate = fate_of_write(forecast, sessions, command, time_ms);
    mem_grow(&forecast->earlier, &forecast->capacity, forecast->count, sizeof(command));
    forecast->earlier[forecast->count++] = command;
    size_t word;
    uint64_t bit = bit_of(forecast, command.id, &word);
    forecast->id_bits[word] |= bit;
    return fate;
}
