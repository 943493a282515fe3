/* SPDX-License-Identifier: Apache-2.0 */
/* The marks and fault points of a user's program. */
#include <string.h>

#include "base/sometimes.h"
#include "core/sched/internal.h"
#include "sim/hunt/coverage.h"
#include "sim/user/user.h"
#include "sim/world/marks.h"

#define ARMED_PER_MILLE 500
#define STRIKE_PER_MILLE 200

struct user_marks {
    struct skein_sim *sim;
    struct sim_mark_set reached;
    struct sim_points points, library_points;
};

static struct sim_mark_table table; /* the marks of all runs of this process */
static struct sim_mark_table library_table;
static bool aims;
/* This is thread-local, because other threads may run the same code outside the simulation
 * meanwhile. */
static __thread struct user_marks *current;

void
user_marks_start(struct skein_sim *sim)
{
    current = mem_zalloc(sizeof *current);
    current->sim = sim;
    current->points.seed = sim->options.seed;
    current->points.armed_per_mille = sim->options.faults ? ARMED_PER_MILLE : 0;
    current->library_points.seed = sim->options.seed;
    sim->yields |= aims;
    if (!aims || !sim->options.faults)
        return;
    current->points.strike_per_mille = current->library_points.strike_per_mille = STRIKE_PER_MILLE;
    current->library_points.armed_per_mille = ARMED_PER_MILLE;
    current->library_points.loaded_per_mille = ARMED_PER_MILLE;
}

static void
on_reached(struct sim_points *points, uint32_t number, const char *name)
{
    struct skein_sim *sim = current->sim;
    const struct skein_shard *shard = skein_shard_current();
    sim_coverage_mark(name, sim->world.now_ns);
    if (!shard || sim->calm || !sim_mark_strikes(points, &sim->world, number, name))
        return;
    const struct sim_backend *backend = (const void *)shard->backend;
    if (backend->host->number <= sim->options.node_count)
        user_faults_strike(&sim->nodes[backend->host->number - 1]);
}

static bool
on_library_visit(struct sometimes_site *site)
{
    if (!current || !skein_shard_current())
        return false;
    struct sim_points *points = &current->library_points;
    struct sim_world *world = &current->sim->world;
    if (site->number == 0)
        site->number = sim_mark_declare(&library_table, site->name) + 1;
    uint32_t number = site->number - 1;
    if (site->kind != SOMETIMES_MARK &&
        (current->sim->calm || !(sim_point_is_loaded(points, number, site->name) ||
                                 sim_point_fires(points, world, number, site->name))))
        return false;
    on_reached(points, number, site->name);
    if (site->kind != SOMETIMES_PAUSE)
        return true;
    const struct sim_backend *backend = (const void *)skein_shard_current()->backend;
    if (backend->host->number <= current->sim->options.node_count)
        user_faults_note_delay(&current->sim->nodes[backend->host->number - 1]);
    sim_point_pause(points, world, number);
    return true;
}

void
user_marks_watch_library(bool aims_faults)
{
    aims = aims_faults;
    sometimes_hook = on_library_visit;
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
    on_reached(&current->points, number, name);
    return true;
}

uint64_t
skein_sim_reached(const char *name)
{
    uint32_t number = sim_mark_find(&table, name);
    return number < table.count ? table.reached_counts[number] : 0;
}

static void
declare_mark(void *marks, const char *name)
{
    (void)sim_mark_declare(marks, name);
}

uint32_t
skein_sim_report(FILE *file, const char *names, const char *names_end)
{
    for (const char *name = names; name != names_end; name += strlen(name) + 1)
        declare_mark(&table, name);
    sim_images_list_marks(declare_mark, &table);
    return sim_mark_report(&table, file);
}
