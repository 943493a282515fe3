/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/runner/tail.h"

#include <inttypes.h>
#include <string.h>

#include "base/amount.h"

struct sim_tail *sim_tail;

void
sim_tail_add(struct sim_tail *tail, const char *line)
{
    static const char cut[] = "...";
    char *slot = tail->ring[tail->count++ % SIM_TAIL_COUNT];
    size_t bytes = strlen(line);
    bool is_cut = bytes >= SIM_TAIL_LINE_BYTES;
    if (is_cut)
        bytes = SIM_TAIL_LINE_BYTES - sizeof(cut);
    while (((uint8_t)line[bytes] & 0xc0) == 0x80) /* keep characters whole */
        bytes--;
    snprintf(slot, SIM_TAIL_LINE_BYTES, "%.*s%s", (int)bytes, line, is_cut ? cut : "");
}

void
sim_tail_print(const struct sim_tail *tail, FILE *file)
{
    if (!tail->has_application)
        return;
    fprintf(file, "  the story ends with:\n");
    for (uint64_t i = amount_less(tail->count, SIM_TAIL_COUNT); i < tail->count; i++)
        fprintf(file, "  %s\n", tail->ring[i % SIM_TAIL_COUNT]);
    fprintf(file,
            "  add --story to the replay for all its %" PRIu64
            " lines, or --key KEY for those about one key\n",
            tail->count);
}
