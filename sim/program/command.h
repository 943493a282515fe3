/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_COMMAND_H
#define SIM_COMMAND_H

#include <stdbool.h>

#include "sim/program/array.h"

/* Words as a shell would split them, with quotes and backslashes, but without any expansion. */
struct sim_command {
    char *text;
    struct sim_array words; /* of char *, followed by a NULL that is not counted */
};

/* sim_command_init - **Returns** false if a quote is not closed. Deinitialize it in either case. */
bool sim_command_init(struct sim_command *command, const char *line);
void sim_command_deinit(struct sim_command *command);

/* sim_command_argv - the words after the leading assignments, such as LEVEL=debug. */
char **sim_command_argv(const struct sim_command *command);

#endif
