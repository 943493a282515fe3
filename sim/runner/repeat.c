/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/runner/repeat.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

/* A repetition allocates blocks of this many sizes, to use up the heap's free blocks. */
#define SHIFT_COUNT 320

struct sim_recording *
sim_repeat_open(void)
{
    void *recording = mmap(NULL, sizeof(struct sim_recording), PROT_READ | PROT_WRITE,
                           MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (recording == MAP_FAILED)
        return NULL;
    madvise(recording, sizeof(struct sim_recording), MADV_DONTDUMP);
    return recording;
}

void
sim_repeat_close(struct sim_recording *recording)
{
    if (recording)
        munmap(recording, sizeof(*recording));
}

/* Makes later allocations get other addresses than in the first run, to reveal programs that depend
 * on addresses. Both forked runs would otherwise have the same addresses, whereas a replay from the
 * shell has different ones. */
static void
shift_addresses(void)
{
    static void *volatile kept[SHIFT_COUNT];
    for (size_t i = 0; i < SHIFT_COUNT; i++)
        kept[i] = malloc(8 + 16 * i);
    (void)kept[0];
    (void)mmap(NULL, (size_t)37 << 16, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
}

void
sim_repeat_enter(struct sim_recording *recording)
{
    sim_recording = recording;
    if (!recording->is_repeating)
        return;
    int null = open("/dev/null", O_WRONLY | O_CLOEXEC);
    if (null > STDERR_FILENO) {
        dup2(null, STDOUT_FILENO);
        dup2(null, STDERR_FILENO);
        close(null);
    }
    setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    shift_addresses();
}

void
sim_repeat_compare(const struct sim_recording *recording, struct sim_job *first,
                   const struct sim_job *again)
{
    const char *line = recording->difference;
    const char *outcome = again->status == 0 ? "passed" : "failed";
    if (line[0])
        snprintf(first->difference, sizeof(first->difference),
                 "the program is not deterministic: a repetition of the seed %s, and its event "
                 "%" PRIu64 " is the first that differs: %s",
                 outcome, recording->repeated_count + 1, line);
    else if (recording->repeated_count != recording->count || again->status != first->status)
        snprintf(first->difference, sizeof(first->difference),
                 "the program is not deterministic: a repetition of the seed %s after %" PRIu64
                 " of the same %" PRIu64 " events",
                 outcome, recording->repeated_count, recording->count);
}
