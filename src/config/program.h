/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_PROGRAM_H
#define CONFIG_PROGRAM_H

#include "skein/config.h"

/* These print to standard error, and begin each line with the name of the @program. */
void config_print_problems(const char *program, const struct skein_config *config);
void config_print_unknown_variables(const char *program, const struct skein_config *config);

#endif
