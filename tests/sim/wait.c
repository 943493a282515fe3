/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the command line in $COMMAND on two machines, until the faults have ended. */
#include <stdlib.h>

#include "skein/core.h"
#include "skein/sim.h"

static int
wait_until_calm(struct skein_sim *sim, void *arg)
{
    while (!skein_sim_calm(sim))
        (void)skein_sleep(skein_deadline_in(1000000000));
    return 0;
}

int
main(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    struct skein_sim_setup setup = SKEIN_SIM_SETUP_INIT;
    setup.machines[0] = setup.machines[1] = getenv("COMMAND");
    program.options.workload_main = wait_until_calm;
    return skein_sim_main_with(&program, &setup, argc, argv);
}
