/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TEST_MACHINE_H
#define SKEIN_TEST_MACHINE_H

#include "skein/machine.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * The conformance suite for state machines. You supply random commands and queries. It runs two
 * instances of your machine without a cluster, and compares their answers.
 *
 *     struct skein_machine_check_options options = SKEIN_MACHINE_CHECK_OPTIONS_INIT;
 *     options.machine = &machine;
 *     options.command = random_command;
 *     options.query = random_query;
 *     rc = skein_machine_check(&options, why);
 *
 * It checks determinism; that queries change nothing; that a snapshot captures one instant and
 * replaces the whole state; that a failed load leaves the state empty; that timers end; and that a
 * durable machine reopens with exactly the state and position of its last `persist`. It closes
 * machines but does not crash them: use skein/sim.h or skein/test/rig.h for that.
 */

#define SKEIN_MACHINE_CHECK_BYTES_MAX 65536

struct skein_machine_check_options {
    const struct skein_machine_ops *machine;
    void *machine_config;                      /* shared by both instances */
    const struct skein_machine_extras *extras; /* may be NULL */
    const char *dir; /* for a durable machine: a directory to create; the caller removes it */
    /* Write up to SKEIN_MACHINE_CHECK_BYTES_MAX bytes that depend only on @random, and return their
     * count. The suite sees the state only through 64 such queries. Let the state grow well beyond
     * SKEIN_SINK_HELD_BYTES if it can in real use. */
    size_t (*command)(void *arg, uint64_t random, void *out);
    size_t (*query)(void *arg, uint64_t random, void *out);
    void *arg;
    uint64_t seed;
    uint32_t command_count; /* in each step; 0 means 500 */
    uint64_t reserved[8];
};

#define SKEIN_MACHINE_CHECK_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_machine_check - run the suite. **Runs on** a fiber with a large stack, and suspends.
 * **Returns** 0; -SKEIN_EINVALID, with the broken rule or the bad option in @out_why.
 */
int skein_machine_check(const struct skein_machine_check_options *options,
                        char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
