/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: while each digest of a service ends its leader's term, the next leaders wait ever longer
 * before they begin it again, and they never give up. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/units.h"
#include "skein/fiber.h"
#include "skein/machine.h"
#include "skein/members.h"
#include "skein/node.h"
#include "skein/shard.h"
#include "skein/sim.h"

#define DIGEST_COUNT 7

static unsigned digest_counts[3];       /* by the node */
static uint64_t begun_ns[DIGEST_COUNT]; /* on node 1 */

/* The machine is only its node's number. */
static int
open_machine(void **out_machine, void *number)
{
    *out_machine = number;
    return 0;
}

static void
close_machine(void *number)
{
}

static void
ignore(void *number, const struct skein_command *command, struct skein_reply *reply)
{
}

static int
save(void *number, struct skein_sink *sink)
{
    return 0;
}

static int
load(void *number, struct skein_source *source)
{
    return 0;
}

static int
digest(void *machine, struct skein_sink *sink)
{
    static const uint8_t state[2 * SKEIN_SINK_HELD_BYTES];
    uint32_t number = *(const uint32_t *)machine;
    if (number == 1 && digest_counts[1] < DIGEST_COUNT)
        begun_ns[digest_counts[1]] = skein_now_ns();
    digest_counts[number]++;
    int rc = skein_sink_put(sink, state, sizeof state);
    return rc < 0 ? rc : skein_sleep(skein_deadline_in(SECOND_NS));
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    static const struct skein_machine_ops ops = {"slow", open_machine, ignore,       ignore,
                                                 save,   load,         close_machine};
    const struct skein_node_options options = {&ops, &number};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    struct skein_node *node;
    char why[SKEIN_WHY_BYTES_MAX], own[16];
    char *argv[] = {own,
                    (char[]){"--peers=1=10.0.0.1:7101,2=10.0.0.2:7101"},
                    (char[]){"--data=data"},
                    (char[]){"--allow-plaintext"},
                    (char[]){"--preset=testing"},
                    (char[]){"--verify-interval-ms=2000"}};
    snprintf(own, sizeof own, "--node=%u", number);
    extras.digest = digest;
    int rc = skein_node_open_with(&node, &options, &extras, sizeof argv / sizeof *argv, argv, why);
    if (rc < 0)
        return rc;
    static unsigned transfer_count;
    while (skein_sleep(skein_deadline_in(SECOND_NS / 10)) == 0)
        if (transfer_count < digest_counts[number])
            transfer_count += skein_members_transfer(skein_node_replica(node), 0, why) == 0;
    skein_node_close(node);
    return 0;
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (digest_counts[1] < DIGEST_COUNT)
        skein_sleep(skein_deadline_in(SECOND_NS));
    return 0;
}

static void
each_leader_waits_four_times_longer(void **state)
{
    static const unsigned pauses_s[DIGEST_COUNT - 1] = {5, 5, 20, 20, 80, 80};
    const struct skein_sim_options options = {.seed = 1,
                                              .node_count = 2,
                                              .node_main = node_main,
                                              .workload_main = workload_main,
                                              .faults_ns = 1,
                                              /* so that only the verifier takes digests */
                                              .allowed = SKEIN_SIM_ALLOW_DIVERGENCE};
    struct skein_sim_result result;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
    for (size_t i = 0; i + 1 < DIGEST_COUNT; i++)
        assert_in_range((begun_ns[i + 1] - begun_ns[i]) / SECOND_NS, pauses_s[i], pauses_s[i] + 3);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(each_leader_waits_four_times_longer)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
