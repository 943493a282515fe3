/* SPDX-License-Identifier: Apache-2.0 */
/* The program of web_test.py and paused_test.py. The commands "pause" and "dawdle" hold `apply` up.
 */
#include <signal.h>
#include <unistd.h>

#include "tests/node/web_service.h"

static void
apply_slowly(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    if (command->count == 5 && memcmp(command->data, "pause", 5) == 0)
        raise(SIGSTOP);
    if (command->count == 6 && memcmp(command->data, "dawdle", 6) == 0)
        sleep(2);
    apply(table, command, reply);
}

int
main(int argc, char **argv)
{
    static struct web_site site;
    struct skein_node_options options = web_options(&site);
    struct skein_machine_ops machine = *options.machine;
    machine.apply = apply_slowly;
    options.machine = &machine;
    return skein_node_main(&options, argc, argv);
}
