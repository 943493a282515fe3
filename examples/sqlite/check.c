/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the conformance suite on the journal.
 *
 *   cc -o check check.c journal.c $(pkg-config --cflags --libs skein-test sqlite3)
 *   ./check NEW_DIR
 */
#include <stdio.h>

#include "journal.h"
#include "skein/runtime.h"
#include "skein/test/machine.h"

static size_t
random_line(void *arg, uint64_t random, void *out)
{
    return (size_t)snprintf(out, SKEIN_MACHINE_CHECK_BYTES_MAX, "%*u", (int)(random % 400),
                            (unsigned)random);
}

static size_t
random_query(void *arg, uint64_t random, void *out)
{
    if (random % 7 == 0)
        return 0;
    return (size_t)snprintf(out, SKEIN_MACHINE_CHECK_BYTES_MAX, "%u", (unsigned)(random % 3000));
}

static int
check(void *dir)
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_machine_check_options options = SKEIN_MACHINE_CHECK_OPTIONS_INIT;
    options.machine = &journal_machine;
    options.extras = &journal_extras;
    options.dir = dir;
    options.command = random_line;
    options.query = random_query;
    int rc = skein_machine_check(&options, why);
    puts(rc < 0 ? why : "passed");
    return rc < 0;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    options.shard_count = 1;
    options.pin = false;
    char why[SKEIN_WHY_BYTES_MAX] = "usage: check NEW_DIR";
    int result = 64;
    if (argc != 2 || skein_runtime_run(&options, check, argv[1], &result, why) < 0)
        fprintf(stderr, "%s\n", why);
    return result;
}
