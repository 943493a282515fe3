/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_DRAW_H
#define SIM_DRAW_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

/*
 * Draws a run as a web page. Nodes are lines, coloured by their terms, messages are arrows, and
 * faults are markers. The page also lists the events, and can be scrolled, zoomed and filtered. It
 * is one file that needs no network.
 *
 *   a run --trace--> sim_draw_trace --> draw_page.html with the run in it, as one line of JSON
 *
 * If a run has very many messages, only the last DRAW_MESSAGES_MAX are drawn.
 */

#define DRAW_MESSAGES_MAX 120000

struct sim_draw_options {
    uint64_t seed;
    const char *verdict; /* "passed", or the failure */
    /* The run's summary, which the page shows after the number of nodes. */
    const char *figures;
    /* The machines that get a line. NULL means the nodes that report their Raft state. */
    const char *const *names;
    uint32_t name_count;
    bool (*is_message)(const char *event); /* may be NULL */
};

/* sim_draw_trace - read a run's @trace from its beginning, and write the page to @page. The caller
 * checks ferror. */
void sim_draw_trace(FILE *trace, const struct sim_draw_options *options, FILE *page);

#endif
