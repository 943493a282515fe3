/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "app/flags.h"
#include "app/sim/cmd_sim.h"
#include "kv/sim/kinds.h"
#include "sim/small/small.h"

static bool
has_cluster_flags(const struct sim_flags *flags)
{
    return flags->nodes || flags->groups || flags->seconds || flags->clients ||
           flags->fault_steps || flags->history || flags->html || flags->faults || flags->plan ||
           flags->scenario || flags->shuffle || flags->shrink || flags->members ||
           flags->partitions || flags->quiesce || flags->store != KV_STORE_MEMORY;
}

/* Whether any flag conflicts with a hunt, which chooses seeds and clusters itself and has no trace,
 * log or JSON output. */
static bool
has_foreign_flags(const struct sim_flags *flags)
{
    return has_cluster_flags(flags) || flags->seed || flags->seeds || flags->trace || flags->json ||
           flags->log;
}

static bool
refuse(const char *flag, const char *why)
{
    fprintf(stderr, "skein sim: %s: %s\n", flag, why);
    return false;
}

const struct small_world *
cmd_sim_world(const struct sim_flags *flags)
{
    if (has_cluster_flags(flags) || flags->everything || flags->set) {
        (void)refuse("--world",
                     "a world takes only --seed, --seeds, --start, --jobs, --first, "
                     "--json, --trace, --log and --mutation; leave the other options out");
        return NULL;
    }
    for (const struct small_world *world = small_worlds; world->name; world++)
        if (strcmp(world->name, flags->world) == 0)
            return world;
    fprintf(stderr, "skein sim: --world %.64s: no such world; there are:", flags->world);
    for (const struct small_world *world = small_worlds; world->name; world++)
        fprintf(stderr, " %s", world->name);
    fprintf(stderr, "\n");
    return NULL;
}

/* Restricts a hunt to simulated clusters. It is used if there are settings, because those describe
 * a cluster and do not apply to the small worlds. */
static bool
keep_only_clusters(struct sim_kind *kinds)
{
    bool has_any = false;
    for (uint32_t i = 0; i < sim_kind_count; i++) {
        if (kinds[i].batch_count > 0)
            kinds[i].share = 0;
        has_any |= kinds[i].share > 0;
    }
    return has_any || refuse("--set", "none of these kinds takes settings; leave it out");
}

static int
refuse_marks_file(const char *path)
{
    fprintf(stderr, "skein sim: --marks: %s: %s; name a file that can be written\n", path,
            strerror(errno));
    return FLAGS_EXIT_OUTPUT;
}

static bool
are_usable(const struct sim_flags *flags)
{
    struct sim_settings settings = {0};
    char why[SIM_SETTINGS_WHY_BYTES];
    if (!flags->hunt && !flags->cpu_seconds)
        return refuse(flags->kinds ? "--kinds" : "--marks",
                      "this option is only for a hunt; add --hunt SECONDS");
    if (flags->world)
        return refuse("--world", "to hunt in one world, name it with --kinds");
    if (has_foreign_flags(flags))
        return refuse("--hunt", "a hunt takes only --cpu-seconds, --kinds, --everything, --set, "
                                "--start, --jobs, --first, --marks and --mutation; leave the other "
                                "options out");
    if (flags->everything && flags->kinds)
        return refuse("--everything", "in a hunt this means --kinds everything; leave it out, and "
                                      "add that kind to --kinds");
    if (!flags->set)
        return true;
    if (sim_settings_list(&settings, flags->set, why) < 0)
        return refuse("--set", why);
    if (strlen(flags->set) > SIM_HUNT_WORDS_BYTES_MAX / 2 || strchr(flags->set, ' '))
        return refuse("--set", "a hunt takes at most 128 bytes, without spaces");
    return true;
}

int
cmd_sim_hunt(const struct sim_flags *flags)
{
    struct sim_kind kinds[SIM_KINDS_MAX];
    char words[SIM_HUNT_WORDS_BYTES_MAX];
    if (!are_usable(flags))
        return FLAGS_EXIT_USAGE;
    if (!sim_kinds_select(flags->everything ? "everything" : flags->kinds, kinds)) {
        fprintf(stderr, "skein sim: --kinds %.128s: no such kind; the kinds are:", flags->kinds);
        for (uint32_t i = 0; i < sim_kind_count; i++)
            fprintf(stderr, " %s", sim_kinds[i].name);
        fprintf(stderr, "\n");
        return FLAGS_EXIT_USAGE;
    }
    if (flags->set && !keep_only_clusters(kinds))
        return FLAGS_EXIT_USAGE;
    FILE *pins = flags->marks ? fopen(flags->marks, "w") : NULL;
    if (flags->marks && !pins)
        return refuse_marks_file(flags->marks);
    snprintf(words, sizeof(words), "%s%s%s", flags->set ? flags->set : "",
             flags->mutation ? " --mutation " : "", flags->mutation ? flags->mutation : "");
    const struct sim_hunt_options options = {.command = "skein sim",
                                             .kinds = kinds,
                                             .kind_count = sim_kind_count,
                                             .last_words = words,
                                             .seconds = flags->hunt,
                                             .cpu_seconds = flags->cpu_seconds,
                                             .first_seed = flags->start,
                                             .job_count = (uint32_t)flags->jobs,
                                             .stops_at_failure = flags->first,
                                             .run = cmd_sim_trial,
                                             .marks = sim_sites_table(),
                                             .pins = pins};
    int rc = sim_hunt(&options);
    if (pins && fclose(pins) != 0 && rc == 0)
        return refuse_marks_file(flags->marks);
    if (rc >= 0)
        return rc;
    fprintf(stderr, "skein sim: no process could be started: %s\n", skein_error_text(rc));
    return SIM_CRASHED;
}
