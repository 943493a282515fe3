/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_UNSTABLE_METRICS_H
#define SKEIN_UNSTABLE_METRICS_H

#include "skein/metrics.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Calls on metrics for skein-etcd. Any release may change or remove them. */

/*
 * skein_metrics_alias - export this registry's series named @name a second time, as @alias, such as
 * the name that another program's dashboards read. The alias has their kind, help and labels, and
 * lasts as long as the registry. Both strings are borrowed permanently, and a call may be repeated.
 * **Returns** 0; -SKEIN_EINVALID if @alias is malformed, or only one name ends in _total.
 */
int skein_metrics_alias(struct skein_metrics *metrics, const char *name,
                        const char *alias) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
