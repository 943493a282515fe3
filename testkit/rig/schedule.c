/* SPDX-License-Identifier: Apache-2.0 */
/* Rounds of faults from a seed. */
#include <string.h>

#include "base/options.h"
#include "base/prng.h"
#include "base/usage.h"
#include "testkit/rig/rig.h"
#include "testkit/system.h"

struct schedule {
    struct skein_rig *rig;
    const struct skein_fault_options *options;
    struct prng prng;
    uint32_t faults_left; /* before any repeats */
    const char *victims[RIG_SERVICE_COUNT_MAX];
    size_t victim_count;
};

static enum skein_fault
draw_fault(struct schedule *s)
{
    if (s->faults_left == 0)
        s->faults_left = s->options->faults;
    uint32_t rest = s->faults_left;
    for (uint64_t skip = prng_below(&s->prng, (uint64_t)__builtin_popcount(rest)); skip > 0; skip--)
        rest &= rest - 1;
    int fault = __builtin_ctz(rest);
    s->faults_left &= ~(1u << fault);
    return (enum skein_fault)fault;
}

static uint64_t
draw_ns(struct schedule *s)
{
    uint64_t mean_ns = s->options->hold_ns ? s->options->hold_ns : 500 * MS_NS;
    return mean_ns / 2 + prng_below(&s->prng, mean_ns);
}

static int
call(const struct schedule *s, skein_fault_fn *fn, struct skein_fault_round *round)
{
    return fn ? fn(s->options->arg, round) : 0;
}

/* For the result of a call on the rig. */
static int
noted(const struct schedule *s, struct skein_fault_round *round, int rc)
{
    return rc < 0 ? FAIL_WITH(rc, round->message, "%s", s->rig->why) : 0;
}

static int
inject(const struct schedule *s, struct skein_fault_round *round)
{
    int rc = skein_rig_check(s->rig);
    if (rc == 0 && round->fault != SKEIN_FAULT_KILL_ALL)
        return skein_fault_inject(s->rig, round->victim, round->fault);
    /* All are frozen first, so that none sees another one die. */
    for (size_t i = 0; rc == 0 && i < s->victim_count; i++)
        rc = skein_fault_inject(s->rig, s->victims[i], SKEIN_FAULT_PAUSE);
    for (size_t i = 0; rc == 0 && i < s->victim_count; i++)
        rc = skein_fault_inject(s->rig, s->victims[i], SKEIN_FAULT_KILL);
    return rc;
}

static int
run_round(struct schedule *s, struct skein_fault_round *round)
{
    uint64_t calm_ns = draw_ns(s), hold_ns = draw_ns(s);
    int rc = system_sleep(calm_ns);
    rc = rc < 0 ? rc : call(s, s->options->before, round);
    rc = rc < 0 ? rc : noted(s, round, inject(s, round));
    uint64_t end_ns = system_now_ns() + hold_ns;
    rc = rc < 0 ? rc : call(s, s->options->during, round);
    uint64_t now_ns = system_now_ns();
    rc = rc < 0 || now_ns >= end_ns ? rc : system_sleep(end_ns - now_ns);
    int healed = skein_fault_heal(s->rig, NULL);
    rc = rc < 0 ? rc : noted(s, round, healed);
    rc = rc < 0 ? rc : call(s, s->options->after, round);
    /* A service that died is the likelier cause of whatever else went wrong. */
    int checked = noted(s, round, skein_rig_check(s->rig));
    if (rc < 0 && !round->message[0])
        snprintf(round->message, sizeof(round->message), "%s", skein_error_text(rc));
    return rc < 0 ? rc : checked;
}

int
skein_fault_run(struct skein_rig *rig, const struct skein_fault_options *options,
                struct skein_report *report)
{
    OBJECT_CHECK(rig);
    OBJECT_CHECK_OR_NULL(report);
    OPTIONS_CHECK(fault_options, options, NULL);
    struct schedule s = {rig, options};
    prng_init(&s.prng, options->seed);
    for (; s.victim_count < RIG_SERVICE_COUNT_MAX; s.victim_count++) {
        size_t i = s.victim_count;
        if (!(s.victims[i] = options->victims ? options->victims[i] : skein_rig_name(rig, i)))
            break;
        if (!rig_find(rig, s.victims[i]))
            return -SKEIN_ENOTFOUND;
    }
    if (s.victim_count == 0 || options->faults == 0 || options->faults >> SKEIN_FAULT_COUNT)
        return FAIL_WITH(-SKEIN_EINVALID, rig->why, "a schedule needs faults and services");
    for (uint32_t i = 0; i < options->round_count; i++) {
        struct skein_fault_round round = {i + 1, draw_fault(&s)};
        round.victim = s.victims[prng_below(&s.prng, s.victim_count)];
        round.random = prng_next(&s.prng);
        uint64_t begun_ns = system_now_ns();
        int rc = run_round(&s, &round);
        char name[128];
        bool all = round.fault == SKEIN_FAULT_KILL_ALL;
        snprintf(name, sizeof(name), "round %u: %s%s%s", round.number,
                 skein_fault_name(round.fault), all ? "" : " ", all ? "" : round.victim);
        if (report)
            skein_report_add(report, &(struct skein_report_case){
                                         name, rc < 0 ? SKEIN_REPORT_FAILED : SKEIN_REPORT_PASSED,
                                         system_now_ns() - begun_ns, round.message});
        if (rc < 0)
            return FAIL_WITH(rc, rig->why, "%.90s: %.160s", name, round.message);
    }
    return 0;
}
