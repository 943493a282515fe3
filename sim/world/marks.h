/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_MARKS_H
#define SIM_MARKS_H

#include <stdio.h>

#include "sim/world/world.h"

/*
 * The bookkeeping of marks and fault points, for Skein's own (base/sometimes.h) and for those of a
 * user's program (skein/sim.h). A fault point counts as reached when it fires.
 */

#define SIM_MARKS_MAX 1024u

/* The marks that one run has reached, by their numbers. */
struct sim_mark_set {
    uint64_t words[SIM_MARKS_MAX / 64];
};

/* Marks in the order of their first mention, and the number of runs that have reached each. */
struct sim_mark_table {
    uint32_t count;
    uint64_t run_count;
    const char *names[SIM_MARKS_MAX];
    uint64_t reached_counts[SIM_MARKS_MAX];
};

static inline bool
sim_mark_set_has(const struct sim_mark_set *set, uint32_t number)
{
    return set->words[number / 64] >> number % 64 & 1;
}

static inline void
sim_mark_set_add(struct sim_mark_set *set, uint32_t number)
{
    set->words[number / 64] |= UINT64_C(1) << number % 64;
}

/* sim_mark_find - the number of @name, or table->count if the table lacks it. */
uint32_t sim_mark_find(const struct sim_mark_table *table, const char *name);
/* sim_mark_declare - the same, but it adds a new name, which must outlive the table. */
uint32_t sim_mark_declare(struct sim_mark_table *table, const char *name);
void sim_mark_count_run(struct sim_mark_table *table, const struct sim_mark_set *reached);
/* sim_mark_report - print the counts by name. **Returns** how many marks no run has reached. */
uint32_t sim_mark_report(const struct sim_mark_table *table, FILE *file);

/* The fault points of one run. */
struct sim_points {
    uint64_t seed;
    uint32_t armed_per_mille;  /* of the areas */
    uint32_t loaded_per_mille; /* of the points that stand for load */
    uint32_t strike_per_mille; /* of the marks and points are targets of faults */
    uint32_t pause_divisor;    /* shortens pauses; 0 means 1 */
    bool loses_pops;           /* arms the area "pop", whose points matter only together */
    uint64_t strikes_rest_until_ns;
    struct sim_point {
        bool is_drawn, is_armed, is_loaded, is_target;
        uint64_t reached_ns;
        uint32_t per_mille;
        uint64_t rest_ns_max, pause_ns_max;
        uint64_t resting_until_ns;
    } points[SIM_MARKS_MAX];
};

/* sim_point_fires - whether the point @number, whose name is @name, fires at this visit. */
bool sim_point_fires(struct sim_points *points, struct sim_world *world, uint32_t number,
                     const char *name);
/* sim_point_is_loaded - whether the point switches on a path for high load, and does so at every
 * visit of this run. */
bool sim_point_is_loaded(struct sim_points *points, uint32_t number, const char *name);
/* sim_mark_strikes - whether a fault is to follow the mark or point that has just been reached. */
bool sim_mark_strikes(struct sim_points *points, struct sim_world *world, uint32_t number,
                      const char *name);
/* sim_mark_strike_at - queue or move @event, the fault, to within a few round trips from now. */
void sim_mark_strike_at(struct sim_world *world, struct sim_event *event);
/* sim_point_pause - suspend the calling fiber at a point that has just fired. */
void sim_point_pause(struct sim_points *points, struct sim_world *world, uint32_t number);

#endif
