/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_ROWS_H
#define CONFIG_ROWS_H

#include "skein/config.h"

/* What follows from a table of options alone, so that no option is listed a second time. */

/* option_fill_defaults - give each field of @settings that is all zeros the default of its row. */
void option_fill_defaults(const struct skein_option *rows, size_t count, void *settings);

/* option_copy_live - copy the fields of the `live` rows between two copies of the part of the
 * settings that has @bytes and begins at @offset. Rows outside that part are skipped. */
void option_copy_live(const struct skein_option *rows, size_t count, size_t offset, void *to,
                      const void *from, size_t bytes);

/* option_is_shadowed - whether the row at @index yields to another of its name. */
bool option_is_shadowed(const struct skein_config_schema *schema, size_t index);

#endif
