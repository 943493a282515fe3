/* SPDX-License-Identifier: Apache-2.0 */
/* `skein-etcd sim`. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "etcd/sim/sim.h"

static void
prepare(struct skein_sim_options *options)
{
    *options = etcd_sim_options(options->seed);
}

static void
check(struct record *record, struct skein_sim_result *result)
{
    struct model_text why = {0};
    size_t done_count = 0;
    if (!record_check(record, &why)) {
        result->verdict = SKEIN_SIM_SAFETY;
        snprintf(result->why, sizeof(result->why), "%.*s", SKEIN_WHY_BYTES_MAX - 1, why.text);
        if (strlen(why.text) >= sizeof(result->why))
            printf("%s\n", why.text);
        return;
    }
    for (size_t i = 0; i < record->request_count; i++)
        done_count += record->requests[i].outcome == OUTCOME_DONE;
    snprintf(result->why, sizeof(result->why),
             "%zu of %zu requests answered, %" PRId64 " revisions", done_count,
             record->request_count, record->last_revision);
}

static int
run(const struct skein_sim_options *options, struct skein_sim_result *out_result)
{
    struct record *record = calloc(1, sizeof(*record));
    if (!record) {
        snprintf(out_result->why, sizeof(out_result->why), "there is no memory for the record");
        return -SKEIN_ENOMEM;
    }
    int rc = etcd_sim_run(options, record, out_result);
    if (rc == 0 && out_result->verdict == SKEIN_SIM_PASSED)
        check(record, out_result);
    free(record);
    return rc;
}

int
etcd_sim_main(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    program.command = "skein-etcd sim";
    program.options = etcd_sim_options(1);
    program.prepare = prepare;
    program.run = run;
    return skein_sim_main(&program, argc, argv);
}
