/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_TRACE_H
#define SIM_TRACE_H

#include <inttypes.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

/*
 * The trace lists what happened, in order. Every event updates a running 64-bit hash and, if there
 * is a file, writes one line of text. The same seed always gives the same bytes, so a trace must
 * contain no memory address and no real time.
 *
 * A line has the time, the machine ("-" for the world), a word, and then words or three figures:
 *
 *      12.034567890 web write orders.log, 8 bytes at 0: ok [main, since 12.034520011]
 *      12.034567890 2 raft.append 3 91234 17
 *
 * Frequent events hash only figures, and are put into words only if somebody reads them.
 */

#define SIM_TRACE_WORDS 64
#define SIM_TRACE_NAMES 17

/* A format for a time, and its arguments. */
#define SIM_TIME "%" PRIu64 ".%09" PRIu64
#define SIM_TIME_OF(ns) (uint64_t)(ns) / 1000000000, (uint64_t)(ns) % 1000000000

#define SIM_RECORDING_COUNT_MAX ((uint64_t)1 << 26)

/* The hashes of one run's events. Another process repeats the run and compares its events with
 * these, to check that the run is deterministic. */
struct sim_recording {
    uint64_t count;
    bool is_repeating;
    uint64_t repeated_count; /* how many events of the repetition were the same */
    char difference[200];    /* the first event of the repetition that differed */
    uint32_t hashes[SIM_RECORDING_COUNT_MAX];
};

/* Where this process records or compares all its runs. It may be NULL. */
extern struct sim_recording *sim_recording;

struct sim_trace {
    const uint64_t *now_ns; /* the world's clock */
    /* Caches the hashes of recent event names (@what). The cache is looked up by a name's address,
     * but the hash depends only on its text. */
    struct sim_trace_word {
        const char *text;
        uint64_t hash;
    } words[SIM_TRACE_WORDS];
    uint64_t hash;
    uint64_t event_count;
    FILE *file;                         /* NULL if only the hash is kept */
    const char *names[SIM_TRACE_NAMES]; /* of the machines, by number; NULL shows the number */
    char number[12];                    /* for sim_trace_name */
    bool differs; /* the latest event is the first that differs from the recording */
};

void sim_trace_init(struct sim_trace *trace, const uint64_t *now_ns, FILE *file);
/* sim_trace_event - record an event. @what must be a string constant. */
void sim_trace_event(struct sim_trace *trace, uint32_t node, const char *what, uint64_t a,
                     uint64_t b, uint64_t c);
/* sim_trace_hash - like sim_trace_event, but without a line. **Returns** whether the caller must
 * supply one with sim_trace_tell. */
bool sim_trace_hash(struct sim_trace *trace, uint32_t node, const char *what, uint64_t a,
                    uint64_t b, uint64_t c);
/* sim_trace_tell - write a line that is not hashed. */
void sim_trace_tell(struct sim_trace *trace, uint32_t node, const char *what, const char *format,
                    ...) __attribute__((format(printf, 4, 5)));
/* Does both. The format's arguments are evaluated only if the line is needed. */
#define SIM_TRACE_TOLD(trace, node, what, a, b, c, ...)                                          \
    (sim_trace_hash(trace, node, what, a, b, c) ? sim_trace_tell(trace, node, what, __VA_ARGS__) \
                                                : (void)0)
/* sim_trace_name - a machine's name, which is valid until the next call. */
const char *sim_trace_name(struct sim_trace *trace, uint32_t node);
/* sim_trace_text - record an event with formatted text. Use it for rare events. */
void sim_trace_text(struct sim_trace *trace, uint32_t node, const char *what, const char *format,
                    ...) __attribute__((format(printf, 4, 5)));
/* sim_trace_line - record an event with unformatted text. Use it for frequent events. */
void sim_trace_line(struct sim_trace *trace, uint32_t node, const char *what, const char *text);
/* sim_trace_flush - flush the file. **Returns** 0, or -errno if a write has failed. */
int sim_trace_flush(struct sim_trace *trace);

#endif
