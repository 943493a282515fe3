/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HELP_H
#define APP_HELP_H

#include "app/flags.h"
#include "config/help.h"

/* help_print_command - print the answer to -h or --help to standard output. */
void help_print_command(const struct flags_command *command, enum help_request request);

#endif
