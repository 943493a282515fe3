/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <string.h>

#include "testkit/tests.h"

int
main(int argc, char **argv)
{
    static const struct {
        const char *name;
        int (*run)(void);
    } groups[] = {{"load", load_tests},
                  {"netem", netem_tests},
                  {"prop", prop_tests},
                  {"report", report_tests},
                  {"rig", rig_tests}};
    for (size_t i = 0; argc == 2 && i < sizeof(groups) / sizeof(groups[0]); i++)
        if (strcmp(argv[1], groups[i].name) == 0)
            return groups[i].run() != 0;
    fprintf(stderr, "usage: testkit_test load|netem|prop|report|rig\n");
    return 64;
}
