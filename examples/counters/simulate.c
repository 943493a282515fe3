/* SPDX-License-Identifier: Apache-2.0 */
/* Three nodes of counters.c under faults. docs/library/simulator.md builds and runs this test. */
#include <stdlib.h>

#include "skein/sim_http.h"

static int
count_apples(struct skein_sim *sim, void *arg)
{
    char url[32], reply[32];
    struct skein_http_request request = {"POST", url};
    for (long seen = 0, sent = 1; seen == 0 || !skein_sim_calm(sim); sent++) {
        snprintf(url, sizeof url, "https://node%d:8000/apples", (int)(skein_random() % 3) + 1);
        if (skein_sim_fetch(&request, reply, sizeof reply) != 200)
            continue;
        long count = strtol(reply, NULL, 10);
        if (count <= seen || count > sent)
            skein_sim_fail(sim, "the count went from %ld to %ld", seen, count);
        seen = count;
    }
    return 0;
}

int
main(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    struct skein_sim_setup setup = SKEIN_SIM_SETUP_INIT;
    setup.cluster = "./counters.so --listen 127.0.0.1:8000 --preset testing";
    program.options.workload_main = count_apples;
    return skein_sim_main_with(&program, &setup, argc, argv);
}
