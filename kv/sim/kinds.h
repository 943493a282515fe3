/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_HUNT_KINDS_H
#define SIM_HUNT_KINDS_H

#include "sim/hunt/guide.h"

/* The kinds of runs of `skein sim --hunt`. A new setting of the store's simulation belongs in one
 * of them, or in their knobs. */
extern const struct sim_kind sim_kinds[];
extern const uint32_t sim_kind_count;

/* sim_kinds_select - copy them all, but with shares only for those in @list, which has commas; NULL
 * means all. False if it names none, or one that does not exist. */
bool sim_kinds_select(const char *list, struct sim_kind out_kinds[SIM_KINDS_MAX]);

#endif
