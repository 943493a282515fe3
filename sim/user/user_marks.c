/* SPDX-License-Identifier: Apache-2.0 */
/* The marks and fault points of a user's program. */
#include <string.h>

#include "sim/user/user.h"
#include "sim/world/marks.h"

#define ARMED_PER_MILLE 500

struct user_marks {
    struct skein_sim *sim;
    struct sim_mark_set reached;
    struct sim_points points;
};

static struct sim_mark_table table; /* of all runs of this process */
/* Other threads may run the same code for real meanwhile. */
static __thread struct user_marks *current;

void
user_marks_start(struct skein_sim *sim)
{
    current = mem_zalloc(sizeof *current);
    current->sim = sim;
    current->points.seed = sim->options.seed;
    current->points.armed_per_mille = sim->options.faults ? ARMED_PER_MILLE : 0;
}

void
user_marks_stop(void)
{
    sim_mark_count_run(&table, &current->reached);
    mem_free(current);
    current = NULL;
}

bool
skein_sim_visit(const char *name, bool is_fault_point)
{
    if (!current)
        return false;
    struct skein_sim *sim = current->sim;
    uint32_t number = sim_mark_declare(&table, name);
    if (is_fault_point &&
        (sim->calm || !sim_point_fires(&current->points, &sim->world, number, name)))
        return false;
    sim_mark_set_add(&current->reached, number);
    return true;
}

uint64_t
skein_sim_reached(const char *name)
{
    uint32_t number = sim_mark_find(&table, name);
    return number < table.count ? table.reached_counts[number] : 0;
}

uint32_t
skein_sim_report(FILE *file, const char *names, const char *names_end)
{
    for (const char *name = names; name != names_end; name += strlen(name) + 1)
        (void)sim_mark_declare(&table, name);
    return sim_mark_report(&table, file);
}
