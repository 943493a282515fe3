/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_PROGRAM_H
#define CONFIG_PROGRAM_H

#include "skein/config.h"

/* These print to standard error, and begin each line with the name of the @program. */
void config_print_problems(const char *program, const struct skein_config *config);
void config_print_unknown_variables(const char *program, const struct skein_config *config);

/* config_add_check - run @check after the schema's own, which cannot be given an argument. */
void config_add_check(struct skein_config *config,
                      void (*check)(void *arg, struct skein_config *config, void *settings),
                      void *arg);

/* ---- rows.c ---- */

/* What follows from a table of options alone, so that no option is listed a second time. */

/* option_fill_defaults - give each field of @settings that is all zeros the default of its row. */
void option_fill_defaults(const struct skein_option *rows, size_t count, void *settings);

/* option_copy_live - copy the fields of the `live` rows between two copies of the part of the
 * settings that has @bytes and begins at @offset. Rows outside that part are skipped. */
void option_copy_live(const struct skein_option *rows, size_t count, size_t offset, void *to,
                      const void *from, size_t bytes);

/* option_is_shadowed - whether the row at @index yields to another of its name. */
bool option_is_shadowed(const struct skein_config_schema *schema, size_t index);

/* ---- variables.c ---- */

/* config_find_unknown_variables - call @warn with a sentence for each variable of the environment
 * that has the schema's prefix and names no option. The sentence never has the value. */
void config_find_unknown_variables(const struct skein_config *config,
                                   void (*warn)(void *arg, const char *text), void *arg);

#endif
