/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_OUTPUT_H
#define SIM_OUTPUT_H

#include <stdbool.h>
#include <stdio.h>

/* A program's own stdout and stderr. They pass the text on, and remember the last error. */

struct sim_output;

struct sim_stream {
    struct sim_output *output;
    FILE *own; /* NULL until the first turn, and after the program has closed it */
    FILE *real;
};

struct sim_output {
    bool is_quiet; /* the output is dropped instead of passed on */
    struct sim_stream out, error;
    char last_error[160]; /* the last line, for the report of a program that keeps failing */
    bool has_line_ended;
};

/* sim_output_enter, sim_output_leave - call these before and after each turn of the machine. */
void sim_output_enter(struct sim_output *output);
void sim_output_leave(struct sim_output *output);
void sim_output_flush(struct sim_output *output);
void sim_output_deinit(struct sim_output *output);

#endif
