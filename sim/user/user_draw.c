/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>

#include "sim/draw/draw.h"
#include "sim/user/user.h"

void
user_draw(FILE *trace, const struct skein_sim_setup *setup, const struct skein_sim_options *options,
          const struct skein_sim_result *result, const char *verdict, FILE *page)
{
    char texts[SKEIN_SIM_NODES_MAX + 1][SIM_NAME_BYTES], figures[120];
    const char *names[SKEIN_SIM_NODES_MAX + 1];
    uint32_t count = (uint32_t)amount_min(options->node_count, SKEIN_SIM_NODES_MAX);
    struct skein_sim_setup expanded;
    char why[SKEIN_WHY_BYTES_MAX];
    if (setup && setup->cluster && user_setup_expand(setup, count, &expanded, why)) {
        setup = &expanded;
        while (count < SKEIN_SIM_NODES_MAX && setup->machines[count])
            count++;
    }
    for (uint32_t i = 0; i <= count; i++) {
        (void)user_setup_name(setup, count, i + 1, texts[i]);
        names[i] = texts[i];
    }
    snprintf(figures, sizeof(figures),
             "%" PRIu64 " simulated seconds, %" PRIu64 " faults, %" PRIu64 " crashes",
             (uint64_t)(result->simulated_ns / SECOND_NS), result->faults, result->crashes);
    const struct sim_draw_options drawn = {.seed = options->seed,
                                           .verdict = verdict,
                                           .figures = figures,
                                           .names = names,
                                           .name_count = count + 1};
    sim_draw_trace(trace, &drawn, page);
}
