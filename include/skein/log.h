/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_LOG_H
#define SKEIN_LOG_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Structured logging, with one line per event.
 *
 *     skein_log(SKEIN_LOG_INFO, "raft", "became leader", "term=%" PRIu64 " node=%u", term, node);
 *
 * This call writes:
 *
 *     2026-11-20T21:00:00.000123Z info raft "became leader" term=7 node=2
 *
 * Lines go to the calling thread's sink, which also supplies the clock, so simulated nodes log
 * virtual time. An argument with spaces, quotes or control characters is quoted and escaped, so a
 * client's text stays one value.
 *
 * Logging never allocates. A line whose level is disabled in all modules costs one load and a
 * branch, and its arguments are not evaluated. Each module's level can change at run time. Repeated
 * events are rate-limited, and the event's next line reports the omissions as suppressed=123.
 *
 * Name a module with up to 23 lower-case letters, digits, _ or -, or its level cannot be set. Each
 * value of a line but the last is cut at 512 bytes.
 */

enum skein_log_level {
    SKEIN_LOG_DEBUG,
    SKEIN_LOG_INFO,
    SKEIN_LOG_WARN,
    SKEIN_LOG_ERROR,
    SKEIN_LOG_OFF /* as a threshold: log nothing */
};

/* ---- levels ---- */

#define SKEIN_LOG_MODULES_MAX 32
#define SKEIN_LOG_MODULE_BYTES_MAX 23
/* The buffer size for skein_log_levels_text. */
#define SKEIN_LOG_LEVELS_BYTES 1024

/* The lowest level that each module logs. A zeroed struct logs everything. */
struct skein_log_levels {
    enum skein_log_level fallback; /* for modules that are not listed */
    uint32_t count;
    struct {
        char module[SKEIN_LOG_MODULE_BYTES_MAX + 1];
        enum skein_log_level level;
    } modules[SKEIN_LOG_MODULES_MAX];
};

/*
 * skein_log_levels_parse - update @levels from text such as "info" or "info,raft=debug,kv=warn".
 * The last setting for a module wins, and levels that are not mentioned stay unchanged.
 * **Returns** 0; -SKEIN_EINVALID, with the accepted syntax in @out_why and @levels unchanged.
 */
int skein_log_levels_parse(struct skein_log_levels *levels, const char *text,
                           char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_log_levels_text - format levels in the syntax of skein_log_levels_parse.
 * **Returns** @out.
 */
const char *skein_log_levels_text(const struct skein_log_levels *levels,
                                  char out[SKEIN_LOG_LEVELS_BYTES]);

/* skein_log_level_name - get a level's name, such as "debug" or "off". */
const char *skein_log_level_name(enum skein_log_level level);

/* skein_log_level_find - look up a level by name. **Returns** the level, or -1. */
int skein_log_level_find(const char *name);

/* ---- sinks ---- */

#define SKEIN_LOG_EVENTS 64

struct skein_log_sink {
    void *owner;
    enum skein_log_level level; /* like levels.fallback; the higher of the two applies */
    uint64_t (*wall_ns)(void *owner);
    void (*write)(void *owner, const char *line, uint64_t line_bytes); /* with its newline */
    struct skein_log_levels levels;
    uint32_t lines_per_second; /* for each event; 0 means no limit */

    /* Internal. */
    struct skein_log_counts {
        uint64_t lines[SKEIN_LOG_OFF]; /* written, by level */
        uint64_t suppressed;
    } counts;
    struct skein_log_event {
        uint64_t hash; /* of module and event; 0: free */
        uint64_t second;
        uint32_t lines, suppressed;
    } events[SKEIN_LOG_EVENTS];
};

/*
 * skein_log_stderr - create a sink that logs @level and above to standard error. It works on any
 * thread, makes one write(2) per line, and allows 100 lines per second for each event.
 *
 * Lines that a non-blocking pipe or a full disk cannot take are lost, and the next line that fits
 * reports their number. A reader that has gone raises no SIGPIPE.
 */
struct skein_log_sink skein_log_stderr(enum skein_log_level level);

enum skein_log_format { SKEIN_LOG_TEXT, SKEIN_LOG_JSON };

/*
 * skein_log_stderr_as - like skein_log_stderr, in a chosen format. A line of JSON is an object with
 * "time", "level", "module", "event" and "fields", and all its values are strings. If standard
 * error leads to systemd's journal, each line also tells the journal its priority.
 */
struct skein_log_sink skein_log_stderr_as(enum skein_log_level level, enum skein_log_format format);

/*
 * skein_log_set_sink - set the calling thread's sink, which is borrowed. NULL discards all lines,
 * but skein_runtime_run then supplies a sink for warnings.
 * **Returns** the previous sink.
 */
struct skein_log_sink *skein_log_set_sink(struct skein_log_sink *sink);

/*
 * skein_log_set_levels - copy @levels to the thread's sink.
 * **Returns** 0; -SKEIN_ENOTFOUND if the thread has no sink.
 */
int skein_log_set_levels(const struct skein_log_levels *levels) SKEIN_MUST_CHECK;

/*
 * skein_log_get_levels - get the levels of the thread's sink.
 * **Returns** false if there is no sink.
 */
bool skein_log_get_levels(struct skein_log_levels *out_levels);

/* ---- lines ---- */

/* The lowest level that any module of the thread's sink logs; SKEIN_LOG_OFF without a sink. */
extern __thread uint8_t skein_log_threshold;

/* skein_log_enabled - check whether any module logs at @level. */
static inline bool
skein_log_enabled(enum skein_log_level level)
{
    return (uint8_t)level >= skein_log_threshold;
}

/*
 * skein_log - log one line of at most 1 KiB as text; JSON can be longer. The printf format gives
 * the key=value pairs, and may be NULL. An argument cannot add a pair.
 */
#define skein_log(level, module, event, ...)                       \
    (__builtin_expect(skein_log_enabled(level), 0)                 \
         ? skein_log_line((level), (module), (event), __VA_ARGS__) \
         : (void)0)

/* skein_log_line - the function behind skein_log, which always evaluates its arguments. */
void skein_log_line(enum skein_log_level level, const char *module, const char *event,
                    const char *format, ...) __attribute__((format(printf, 4, 5)));

#ifdef __cplusplus
}
#endif

#endif
