/* SPDX-License-Identifier: Apache-2.0 */
/* For examples_test.sh: machines that hold memory while they crash, and lose some if $LEAK is set.
 */
#include <stdlib.h>

#include "skein/fiber.h"
#include "skein/sim.h"

static int
hold_memory(struct skein_sim *sim, uint32_t node, void *arg)
{
    void *volatile block = malloc(100);
    for (int i = 0; i < 10 && getenv("LEAK"); i++)
        block = malloc(100); /* NOLINT(clang-analyzer-unix.Malloc): the leak is the test */
    int rc = skein_sleep(SKEIN_NEVER);
    free(block);
    return rc;
}

static int
await_calm(struct skein_sim *sim, void *arg)
{
    while (!skein_sim_calm(sim))
        skein_sleep(skein_deadline_in(SKEIN_SECOND));
    return 0;
}

int
main(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    program.options.node_main = hold_memory;
    program.options.workload_main = await_calm;
    return skein_sim_main(&program, argc, argv);
}
