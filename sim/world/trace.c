/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/world/trace.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <string.h>

#include "base/assert.h"
#include "base/wire.h"

#define HASH_BASIS 0xcbf29ce484222325ull

static uint64_t
mix(uint64_t hash, uint64_t value)
{
    hash ^= value;
    hash *= 0x9e3779b97f4a7c15ull;
    return hash ^ (hash >> 29);
}

/* Hashes @text eight bytes at a time, in the order of their addresses. The length is mixed in with
 * the last bytes. */
static uint64_t
mix_text(uint64_t hash, const char *text)
{
    size_t count = strlen(text), at = 0;
    for (; at + 8 <= count; at += 8)
        hash = mix(hash, wire_load((const uint8_t *)text + at, 8));
    return mix(hash, wire_load((const uint8_t *)text + at, count - at) | (uint64_t)count << 56);
}

static uint64_t
hash_of(struct sim_trace *trace, const char *what)
{
    struct sim_trace_word *word = &trace->words[(uintptr_t)what / 8 % SIM_TRACE_WORDS];
    if (word->text != what)
        *word = (struct sim_trace_word){what, mix_text(HASH_BASIS, what)};
    return word->hash;
}

struct sim_recording *sim_recording;

/* Adds the latest event to the recording, or compares it with the recording if the run is being
 * repeated. **Returns** whether it is the first event that differs. */
static bool
record(const struct sim_trace *trace)
{
    struct sim_recording *recording = sim_recording;
    uint32_t hash = (uint32_t)trace->hash;
    if (!recording->is_repeating) {
        if (recording->count < SIM_RECORDING_COUNT_MAX)
            recording->hashes[recording->count] = hash;
        recording->count++;
        return false;
    }
    uint64_t at = recording->repeated_count;
    if (recording->difference[0])
        return false;
    if (at >= recording->count || (at < SIM_RECORDING_COUNT_MAX && recording->hashes[at] != hash))
        return true;
    recording->repeated_count++;
    return false;
}

#define LINE_START "%" PRIu64 ".%09" PRIu64 " %" PRIu32 " %s "
#define FIGURES_LINE                                                                              \
    LINE_START "%" PRIu64 " %" PRIu64 " %" PRIu64 "\n", now_ns / 1000000000, now_ns % 1000000000, \
        node, what, a, b, c
#define TEXT_LINE LINE_START "\"%s\"\n", now_ns / 1000000000, now_ns % 1000000000, node, what, text

void
sim_trace_init(struct sim_trace *trace, const uint64_t *now_ns, FILE *file)
{
    *trace = (struct sim_trace){.now_ns = now_ns, .hash = HASH_BASIS, .file = file};
}

void
sim_trace_event(struct sim_trace *trace, uint32_t node, const char *what, uint64_t a, uint64_t b,
                uint64_t c)
{
    uint64_t now_ns = *trace->now_ns;
    uint64_t hash = mix(mix(mix(trace->hash, now_ns), node), hash_of(trace, what));
    trace->hash = mix(mix(mix(hash, a), b), c);
    trace->event_count++;
    if (trace->file)
        fprintf(trace->file, FIGURES_LINE);
    if (sim_recording && record(trace))
        snprintf(sim_recording->difference, sizeof(sim_recording->difference), FIGURES_LINE);
}

void
sim_trace_text(struct sim_trace *trace, uint32_t node, const char *what, const char *format, ...)
{
    char text[640];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    sim_trace_line(trace, node, what, text);
}

void
sim_trace_line(struct sim_trace *trace, uint32_t node, const char *what, const char *text)
{
    uint64_t now_ns = *trace->now_ns;
    trace->hash = mix_text(mix_text(mix(mix(trace->hash, now_ns), node), what), text);
    trace->event_count++;
    if (trace->file)
        fprintf(trace->file, TEXT_LINE);
    if (sim_recording && record(trace) &&
        snprintf(sim_recording->difference, sizeof(sim_recording->difference), TEXT_LINE) < 0)
        skein_unreachable();
}

int
sim_trace_flush(struct sim_trace *trace)
{
    if (!trace->file)
        return 0;
    return fflush(trace->file) == 0 && !ferror(trace->file) ? 0 : errno ? -errno : -EIO;
}
