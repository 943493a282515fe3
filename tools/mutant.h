/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tools/mutants includes this in each file that it changes. MUTANT in the environment has the
 * numbers of the mutants that are on. MUTANT_HITS names a file with a 32-bit counter for each
 * mutant, which counts how often it would have changed something.
 */
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#define MUTANT_COUNT_MAX 65536

__attribute__((weak)) uint8_t mutant_chosen[MUTANT_COUNT_MAX];
__attribute__((weak)) uint32_t *mutant_hits;

__attribute__((constructor(101))) static void
mutant_init(void)
{
    const char *chosen = getenv("MUTANT"), *path = getenv("MUTANT_HITS");
    FILE *file = path && !mutant_hits ? fopen(path, "r+e") : NULL;
    for (char *end; chosen && *chosen; chosen = end > chosen ? end : NULL)
        mutant_chosen[strtoul(chosen, &end, 10) % MUTANT_COUNT_MAX] = 1;
    if (!file)
        return;
    int fd = fileno(file);
    mutant_hits =
        mmap(NULL, (size_t)lseek(fd, 0, SEEK_END), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    fclose(file);
}

static inline int
mutant_on(long number)
{
    if (mutant_hits)
        mutant_hits[number]++;
    return mutant_chosen[number];
}

/* Turns < into <=, >= into >, and so on. That matters only where both sides are equal. */
#define MUTANT_BOUND(number, left, op, right)                             \
    ({                                                                    \
        __auto_type left_ = (left) + 0;                                   \
        __auto_type right_ = (right) + 0;                                 \
        (left_ op right_) != (left_ == right_ && mutant_on(number) != 0); \
    })
