/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/draw.h"

#include <inttypes.h>

#include "kv/sim/link.h"

void
sim_draw_run(FILE *trace, const struct sim_run_options *options,
             const struct sim_run_result *result, FILE *page)
{
    char figures[200];
    snprintf(figures, sizeof(figures),
             "%" PRIu64 " simulated seconds, %" PRIu64 " crashes, %" PRIu64 " elections, %" PRIu64
             " operations checked",
             (uint64_t)(result->simulated_ns / SECOND_NS), result->crashes, result->elections,
             result->checked_ops);
    const struct sim_draw_options drawn = {
        .seed = options->seed,
        .verdict = result->verdict == SIM_PASSED ? "passed" : result->reason,
        .figures = figures,
        .is_message = sim_link_is_message};
    sim_draw_trace(trace, &drawn, page);
}
