/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_DRAW_H
#define SIM_DRAW_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

/*
 * A run as a page: nodes as lines, coloured by their terms, messages as arrows, faults as marks,
 * and a list of what happened; one can scroll, zoom, filter and point at things. One file that
 * needs no network.
 *
 *   a run --trace--> sim_draw_trace --> draw_page.html with the run in it, as one line of JSON
 *
 * Of a run with very many messages the last DRAW_MESSAGES_MAX are drawn.
 */

#define DRAW_MESSAGES_MAX 120000

struct sim_draw_options {
    uint64_t seed;
    const char *verdict; /* "passed", or the failure */
    const char *figures; /* the summary, which follows the number of nodes */
    /* The machines that get a line. NULL means the nodes that report their Raft state. */
    const char *const *names;
    uint32_t name_count;
    bool (*is_message)(const char *event);    /* may be NULL */
    const char *(*name_fault)(uint32_t kind); /* for faults that are given as a bit; may be NULL */
};

/* sim_draw_trace - @trace: a run's trace, read from its beginning. @page: where the page goes; the
 * caller looks at ferror. */
void sim_draw_trace(FILE *trace, const struct sim_draw_options *options, FILE *page);

#endif
