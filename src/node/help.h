/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_HELP_H
#define NODE_HELP_H

#include "config/help.h"

/* How the help of every node, the store's or a service's, arranges the rows of settings.c. */
extern const struct help_common node_help_common[];
extern const struct help_section node_help_sections[];

#endif
