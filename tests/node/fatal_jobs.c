/* SPDX-License-Identifier: Apache-2.0 */
/* The service of job_queue/ with bugs, for fatal_test.py. A job's text selects one, unless the
 * file that FIXED names exists. */
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/node/job_queue/queue.h"

static const struct skein_machine_ops *sound;

static bool
meets(const struct skein_command *command, const char *bug)
{
    const char *fixed = getenv("FIXED");
    return memmem(command->data, command->count, bug, strlen(bug)) &&
           !(fixed && access(fixed, F_OK) == 0);
}

static __attribute__((noinline)) void
buggy_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    if (meets(command, "bug-abort"))
        abort();
    if (meets(command, "bug-exit"))
        exit(1);
    if (meets(command, "bug-kill"))
        raise(SIGKILL);
    sound->apply(machine, command, reply);
}

int
main(int argc, char **argv)
{
    struct service service;
    struct skein_node_options options = queue_service(&service);
    struct skein_machine_ops buggy = *(sound = options.machine);
    buggy.apply = buggy_apply;
    options.machine = &buggy;
    return skein_node_main(&options, argc, argv);
}
