/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/world/story.h"

#include <stdarg.h>
#include <string.h>

#include "base/amount.h"

#define SHOWN_PATH_BYTES_MAX 130u

struct sim_crashes *sim_crashes;

const char *
sim_story_path(const char *path)
{
    return path + amount_less(strlen(path), SHOWN_PATH_BYTES_MAX);
}

void
sim_story_crash(struct sim_host *host, const char *how)
{
    host->world->ending = (struct sim_ending){host->number, how};
}

/* A replica recovers from the loss of such files, so they do not explain a service's mistake. */
static bool
is_about_a_replica(const char *text)
{
    static const char *const parts[] = {".wal",     ".skc",        "/backup-",
                                        "/history", "/partitions", "/identity"};
    for (size_t i = 0; i < BASE_COUNT_OF(parts); i++)
        if (strstr(text, parts[i]))
            return true;
    return false;
}

static void
add_loss(struct sim_world *world, const char *text, bool is_major)
{
    struct sim_ending *ending = &world->ending;
    if (!ending->how || world->is_closing)
        return;
    sim_trace_tell(&world->trace, ending->node, "lost", "%s", text);
    if (!sim_crashes || (sim_crashes->omits_replicas && is_about_a_replica(text)))
        return;
    sim_crashes->count += ending->loss_count == 0;
    struct sim_crash *crash = &sim_crashes->ring[(sim_crashes->count - 1) % SIM_CRASHES_KEPT];
    snprintf(crash->title, sizeof(crash->title), "at " SIM_TIME ", machine %.32s %s",
             SIM_TIME_OF(world->now_ns), sim_trace_name(&world->trace, ending->node), ending->how);
    if (ending->loss_count == 0)
        crash->major_count = 0;
    uint64_t at = is_major ? crash->major_count++ : ending->loss_count;
    if (at < SIM_LOSSES_KEPT) {
        memmove(crash->losses + at + 1, crash->losses + at,
                (SIM_LOSSES_KEPT - at - 1) * SIM_LOSS_BYTES);
        snprintf(crash->losses[at], SIM_LOSS_BYTES, "%s", text);
    }
    crash->loss_count = ++ending->loss_count;
}

void
sim_story_loss(struct sim_world *world, const char *format, ...)
{
    char text[SIM_LOSS_BYTES];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    add_loss(world, text, true);
}

void
sim_story_minor_loss(struct sim_world *world, const char *text)
{
    add_loss(world, text, false);
}

void
sim_crashes_print(const struct sim_crashes *crashes, FILE *file)
{
    for (uint64_t i = amount_less(crashes->count, SIM_CRASHES_KEPT); i < crashes->count; i++) {
        const struct sim_crash *crash = &crashes->ring[i % SIM_CRASHES_KEPT];
        fprintf(file, "  %s, which took away:\n", crash->title);
        for (uint64_t n = 0; n < amount_min(crash->loss_count, SIM_LOSSES_KEPT); n++)
            fprintf(file, "    %s\n", crash->losses[n]);
        if (crash->loss_count > SIM_LOSSES_KEPT)
            fprintf(file, "    %" PRIu64 " more changes, which the trace lists\n",
                    crash->loss_count - SIM_LOSSES_KEPT);
    }
}
