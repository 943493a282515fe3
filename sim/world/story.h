/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_STORY_H
#define SIM_STORY_H

#include "sim/world/world.h"

/* A run in words: its calls, and what each crash took away. Nothing here influences the run. */

#define SIM_CRASHES_KEPT 3u
#define SIM_LOSSES_KEPT 8u
#define SIM_LOSS_BYTES 512u

/* The last crashes that took something away, for the report of a failure. */
struct sim_crashes {
    uint64_t count;
    struct sim_crash {
        char title[96];
        uint64_t loss_count;
        uint64_t major_count; /* these come first */
        char losses[SIM_LOSSES_KEPT][SIM_LOSS_BYTES];
    } ring[SIM_CRASHES_KEPT];
    bool omits_replicas; /* leave out the files that Skein keeps for a replica */
};

/* Where this process keeps those of its latest run. It may be NULL. */
extern struct sim_crashes *sim_crashes;

void sim_crashes_print(const struct sim_crashes *crashes, FILE *file);

/* sim_story_crash - the losses that follow belong to this end of a process. @how is a constant,
 * such as "lost power". */
void sim_story_crash(struct sim_host *host, const char *how);
/* sim_story_loss - the format continues the words "it lost". */
void sim_story_loss(struct sim_world *world, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* sim_story_minor_loss - the same for a loss that destroys no data, such as that of a removal.
 * Correct programs have many of these, so the report lists them last. */
void sim_story_minor_loss(struct sim_world *world, const char *text);
/* sim_story_path - @path, or its end if it would crowd out the rest of a line. */
const char *sim_story_path(const char *path);

/* sim_story_begin - note who makes a call, and when. */
void sim_story_begin(struct sim_op *sop);
/* sim_story_op - record a call whose result is set. @event is the word for the trace's hash. */
void sim_story_op(const struct sim_op *sop, const char *event);
/* sim_story_cut - tell of a call that was changing the disk when its process ended. @loss is
 * such as "the effect of", or NULL if the call was carried out. */
void sim_story_cut(const struct sim_op *sop, const char *loss);

#endif
