/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_EXEC_GEO_H
#define KV_EXEC_GEO_H

#include "kv/machine/exec.h"
#include "kv/machine/types/geo.h"

/* What the geo commands share. A function that returns false has replied the error. */

/* kv_exec_point_args - a longitude and a latitude. */
bool kv_exec_point_args(struct kv_exec *exec, const struct kv_arg args[2],
                        struct geo_point *out_point);
bool kv_exec_unit_arg(struct kv_exec *exec, struct kv_arg arg, double *out_meters);
void kv_exec_point(struct kv_exec *exec, struct geo_point point);
void kv_exec_distance(struct kv_exec *exec, double distance);

#endif
