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

void
sim_trace_init(struct sim_trace *trace, const uint64_t *now_ns, FILE *file)
{
    *trace = (struct sim_trace){.now_ns = now_ns, .hash = HASH_BASIS, .file = file, .names = {"-"}};
}

static const char *
name_of(const struct sim_trace *trace, uint32_t node, char number[12])
{
    snprintf(number, 12, "%" PRIu32, node);
    return node < SIM_TRACE_NAMES && trace->names[node] ? trace->names[node] : number;
}

const char *
sim_trace_name(struct sim_trace *trace, uint32_t node)
{
    return name_of(trace, node, trace->number);
}

void
sim_trace_tell(struct sim_trace *trace, uint32_t node, const char *what, const char *format, ...)
{
    char start[100], number[12];
    va_list args;
    if (!trace->file && !trace->differs)
        return;
    snprintf(start, sizeof(start), SIM_TIME " %.32s %.32s ", SIM_TIME_OF(*trace->now_ns),
             name_of(trace, node, number), what);
    if (trace->differs) {
        va_start(args, format);
        vsnprintf(stpcpy(sim_recording->difference, start),
                  sizeof(sim_recording->difference) - strlen(start), format, args);
        va_end(args);
        trace->differs = false;
    }
    if (trace->file) {
        fputs(start, trace->file);
        va_start(args, format);
        vfprintf(trace->file, format, args);
        va_end(args);
        fputc('\n', trace->file);
    }
}

/* **Returns** whether the event needs a line. */
static bool
count_event(struct sim_trace *trace)
{
    trace->event_count++;
    trace->differs = sim_recording && record(trace);
    return trace->file || trace->differs;
}

bool
sim_trace_hash(struct sim_trace *trace, uint32_t node, const char *what, uint64_t a, uint64_t b,
               uint64_t c)
{
    uint64_t hash = mix(mix(mix(trace->hash, *trace->now_ns), node), hash_of(trace, what));
    trace->hash = mix(mix(mix(hash, a), b), c);
    return count_event(trace);
}

void
sim_trace_event(struct sim_trace *trace, uint32_t node, const char *what, uint64_t a, uint64_t b,
                uint64_t c)
{
    SIM_TRACE_TOLD(trace, node, what, a, b, c, "%" PRIu64 " %" PRIu64 " %" PRIu64, a, b, c);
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
    if (count_event(trace))
        sim_trace_tell(trace, node, what, "\"%s\"", text);
}

int
sim_trace_flush(struct sim_trace *trace)
{
    if (!trace->file)
        return 0;
    return fflush(trace->file) == 0 && !ferror(trace->file) ? 0 : errno ? -errno : -EIO;
}
