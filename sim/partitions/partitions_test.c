/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: skein/partition.h keeps its promises in situations that random faults hardly ever produce.
 * Each script (script.h) states its own.
 *
 *   sim_partitions_test [--log] [PREFIX [FIRST_SEED [COUNT]]]
 *
 * It runs the scripts whose names begin with PREFIX.
 */
#include <stdlib.h>

#include "sim/partitions/script.h"

int
main(int argc, char **argv)
{
    const struct script *const tables[] = {
        operator_scripts,     interface_scripts,   call_scripts,      directory_scripts,
        coordinator_scripts,  participant_scripts, planner_scripts,   split_scripts,
        transfer_scripts,     shortage_scripts,    admission_scripts, round_scripts,
        part_replica_scripts, controller_scripts,  mesh_scripts,      file_scripts,
        member_scripts,       store_scripts,       plan_rule_scripts,
#ifdef HAVE_TLS
        key_scripts,
#endif
    };
    bool shows_log = argc > 1 && strcmp(argv[1], "--log") == 0;
    argv += shows_log;
    argc -= shows_log;
    const char *prefix = argc > 1 ? argv[1] : "";
    uint64_t first = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    uint64_t count = argc > 3 ? strtoull(argv[3], NULL, 10) : 1;
    uint32_t run_count = 0, passed_count = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(tables); i++) {
        for (const struct script *script = tables[i]; script->name; script++) {
            if (strncmp(script->name, prefix, strlen(prefix)) != 0)
                continue;
            for (uint64_t seed = first; seed < first + count; seed++, run_count++)
                passed_count += script_perform(script, seed, shows_log);
        }
    }
    printf("%u of %u runs passed\n", passed_count, run_count);
    return run_count == 0 || passed_count < run_count;
}
