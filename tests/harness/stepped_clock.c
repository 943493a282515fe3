/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD under callgrind: time passes only as lockstep.py writes it into the file
 * $STEPPED_CLOCK. That file also orders callgrind to write out its counts. */
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

#include "base/units.h"

#define WALL_SECONDS 1800000000

static const volatile struct {
    uint64_t now_ns;
    uint64_t dump_count;
} * orders;

/* Only the thread of the node's one shard uses these. */
static uint64_t dump_count;
static unsigned wake_count;
static unsigned own_call_count; /* the system calls that the node would not make by itself */

static __attribute__((constructor)) void
map_orders(void)
{
    const char *path = getenv("STEPPED_CLOCK");
    int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    void *address = mmap(NULL, sizeof *orders, PROT_READ, MAP_SHARED, fd, 0);
    if (address == MAP_FAILED)
        abort();
    orders = address;
    close(fd);
}

int
clock_gettime(clockid_t clock, struct timespec *out)
{
    if (!orders || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID)
        return (int)syscall(SYS_clock_gettime, clock, out);
    uint64_t now_ns = orders->now_ns;
    out->tv_sec = (time_t)(now_ns / SECOND_NS) + (clock == CLOCK_REALTIME ? WALL_SECONDS : 0);
    out->tv_nsec = (long)(now_ns % SECOND_NS);
    return 0;
}

static void
dump_counts(void)
{
    char note[64];
    snprintf(note, sizeof note, "wakes=%u own_calls=%u", wake_count, own_call_count);
    CALLGRIND_DUMP_STATS_AT(note);
    dump_count = orders->dump_count;
    wake_count = own_call_count = 0;
}

/* Each step begins with SIGCONT, which interrupts the wait, so that it sees the new time. A wait
 * counts as a wake-up even if a helper thread was so quick that the shard did not fall asleep. */
int
epoll_wait(int fd, struct epoll_event *events, int capacity, int timeout_ms)
{
    uint64_t deadline_ns = orders->now_ns + (uint64_t)timeout_ms * MS_NS;
    int n;
    if (timeout_ms == 0)
        return epoll_pwait(fd, events, capacity, 0, NULL);
    for (;; own_call_count++) {
        if (dump_count != orders->dump_count)
            dump_counts();
        n = epoll_pwait(fd, events, capacity, -1, NULL);
        if (n >= 0 || errno != EINTR)
            break;
        if (timeout_ms > 0 && orders->now_ns >= deadline_ns) {
            n = 0;
            break;
        }
    }
    wake_count++;
    return n;
}
