/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_STALL_H
#define CORE_STALL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * The stall detector reports a turn of the shard that takes longer than a threshold, with a
 * backtrace of the code that was running.
 *
 * A signal (watch.h) samples the turn at intervals of half the threshold, in CPU time. It only
 * records addresses, which is safe in a signal handler. After the turn, they are resolved on a
 * helper thread and logged:
 *
 *     warn stall "a turn took long" at_least_ms=31 fiber=client frames="parse (resp.c:88) < ..."
 *
 * At most STALL_REPORTS_MAX stalls are logged in a minute, and the rest are only counted. While a
 * turn continues, it is sampled again each time its length has doubled, and the report shows the
 * latest sample. If a turn does not end within STALL_LOST_NS, as in an endless loop, the handler
 * writes the unresolved addresses to standard error, because the turn may never end.
 */

#define STALL_FRAMES_MAX 32
#define STALL_REPORTS_MAX 5
#define STALL_PERIOD_NS UINT64_C(60000000000)
#define STALL_LOST_NS UINT64_C(2000000000)

struct skein_shard;

/* The sample that the signal handler has recorded. */
struct stall {
    uint64_t at_least_ns;   /* how long the turn has taken */
    uint64_t look_after_ns; /* the length of the turn at which the next sample is due */
    const char *fiber;      /* the running fiber's name, or NULL */
    size_t frame_count;
    void *frames[STALL_FRAMES_MAX];
};

/* The rate limit for stall reports. */
struct stall_budget {
    uint64_t period_ns; /* when the current period began */
    uint32_t count;
    uint64_t suppressed; /* the stalls that were not logged since the last report */
    uint64_t total, total_suppressed;
};

/*
 * stall_frames - in a signal handler, collect the return addresses of the interrupted code, whose
 * stack lies between @low and @high. Returns their number.
 */
size_t stall_frames(void *machine, const char *low, const char *high,
                    void *out_frames[STALL_FRAMES_MAX]);
/*
 * stall_walk - collect return addresses, starting at the frame pointer @fp and staying between @low
 * and @high. Returns their number.
 */
size_t stall_walk(uintptr_t fp, const char *low, const char *high, void **out_frames,
                  size_t frame_count_max);
/* stall_write - write @stall as one line to standard error. It is safe in a signal handler. */
void stall_write(const struct stall *stall);
/* stall_report - resolve the addresses and log @stall on a new fiber, if the rate limit allows. */
void stall_report(struct skein_shard *shard, struct stall_budget *budget, const struct stall *stall,
                  uint64_t now_ns);

#endif
