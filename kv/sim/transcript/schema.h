/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SCHEMA_H
#define SIM_SCHEMA_H

#include "cluster/admin/operation.h"

/* sim_schema_misfit - **Returns** the name of a field, at any depth, that @object lacks or has with
 * another type than the management API's @schema says, or that the schema lacks; else NULL. */
const char *sim_schema_misfit(json_t *object, const char *schema, char out_name[ADMIN_NAME_MAX]);

#endif
