/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures malloc's usable free memory. The sum of the free blocks is misleading, because in an old
 * heap they may all be too small. glibc shows their sizes only through malloc_info, which prints a
 * line for each bin:
 *
 *   <size from="1041" to="1073" total="5301" count="5"/>
 */
#include "core/process/free_blocks.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/amount.h"

#ifdef __GLIBC__
#include <malloc.h>

struct tally {
    uint64_t request_bytes, usable_bytes;
    char line[160];
    size_t line_bytes;
};

static uint64_t
number_after(const char *line, const char *prefix)
{
    const char *at = strstr(line, prefix);
    return at ? strtoull(at + strlen(prefix), NULL, 10) : 0;
}

/*
 * Returns a lower bound on the bytes that one of malloc's bins can supply. The first estimate
 * assumes that up to @request_bytes of each block are wasted. The second counts only the largest
 * block, which can give more in the bin of unsorted blocks, where all sizes are mixed.
 */
static uint64_t
usable_in_bin(const char *line, uint64_t request_bytes)
{
    uint64_t remainder_bytes = number_after(line, " count=\"") * request_bytes;
    return amount_max(amount_less(number_after(line, " total=\""), remainder_bytes),
                      amount_less(number_after(line, " to=\""), request_bytes));
}

static ssize_t
on_text(void *arg, const char *text, size_t count)
{
    struct tally *tally = arg;
    for (size_t i = 0; i < count; i++) {
        if (text[i] == '\n') {
            tally->line[tally->line_bytes] = '\0';
            tally->line_bytes = 0;
            tally->usable_bytes += usable_in_bin(tally->line, tally->request_bytes);
        } else if (tally->line_bytes + 1 < sizeof tally->line) {
            tally->line[tally->line_bytes++] = text[i];
        }
    }
    return (ssize_t)count;
}
#endif

uint64_t
free_blocks_usable_bytes(uint64_t request_bytes)
{
#ifdef __GLIBC__
    struct tally tally = {.request_bytes = request_bytes};
    FILE *stream = fopencookie(&tally, "w", (cookie_io_functions_t){.write = on_text});
    if (!stream)
        return 0;
    (void)malloc_info(0, stream);
    fclose(stream);
    return tally.usable_bytes;
#else
    return 0;
#endif
}
