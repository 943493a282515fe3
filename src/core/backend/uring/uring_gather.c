/* SPDX-License-Identifier: Apache-2.0 */
#include <sys/prctl.h>

#include "core/backend/uring/uring_internal.h"
#include "skein/backend.h"

/* A stream counts as busy if it received something in the last window of this length. */
#define WINDOW_NS UINT64_C(1000000)
/*
 * With at least this many busy streams, a sleep waits for half as many completions as there are
 * busy streams. With fewer, it waits for a quarter as many.
 */
#define MANY_STREAMS 48u
#define COMPLETION_COUNT_MAX 32u

void
gather_open(struct uring_gather *gather)
{
    *gather = (struct uring_gather){.gather_ns = SKEIN_GATHER_NS_DEFAULT, .window = 1};
    /* Minimize the timer slack, or the kernel would extend each sleep by up to 50 us. */
    int rc = prctl(PR_SET_TIMERSLACK, 1, 0, 0, 0);
    (void)rc;
}

static unsigned
completions_for(unsigned busy_count)
{
    unsigned count = busy_count / (busy_count < MANY_STREAMS ? 4 : 2);
    return count < COMPLETION_COUNT_MAX ? count : COMPLETION_COUNT_MAX;
}

void
gather_count(struct uring_gather *gather, uint64_t *window)
{
    if (*window == gather->window)
        return;
    *window = gather->window;
    gather->busy_count++;
}

unsigned
gather_wanted(struct uring_gather *gather, uint64_t now_ns)
{
    if (gather->gather_ns == SKEIN_GATHER_NEVER)
        return 0;
    uint64_t passed_ns = now_ns - gather->begun_ns;
    if (passed_ns >= WINDOW_NS) {
        gather->wanted = passed_ns < 2 * WINDOW_NS ? completions_for(gather->busy_count) : 0;
        gather->begun_ns = now_ns;
        gather->busy_count = 0;
        gather->window++;
    }
    return gather->wanted;
}
