/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_VARIABLES_H
#define CONFIG_VARIABLES_H

#include "skein/config.h"

/* config_find_unknown_variables - call @warn with a sentence for each variable of the environment
 * that has the schema's prefix and names no option. The sentence never has the value. */
void config_find_unknown_variables(const struct skein_config *config,
                                   void (*warn)(void *arg, const char *text), void *arg);

#endif
