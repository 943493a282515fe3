/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_TAIL_H
#define SIM_TAIL_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

/* The end of an application's story (sim/user/user_story.c), for the report of a failure. */

#define SIM_TAIL_COUNT 20u
#define SIM_TAIL_LINE_BYTES 240u

struct sim_tail {
    uint64_t count;       /* of all lines, including those that the ring has lost */
    bool has_application; /* some line is about more than the start or the end of a process */
    char ring[SIM_TAIL_COUNT][SIM_TAIL_LINE_BYTES];
};

/* Where this process keeps that of its latest run. It may be NULL. */
extern struct sim_tail *sim_tail;

/* sim_tail_add - add @line, which is cut if it is too long. */
void sim_tail_add(struct sim_tail *tail, const char *line);
void sim_tail_print(const struct sim_tail *tail, FILE *file);

#endif
