/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_LMDB_FILES_H
#define SIM_LMDB_FILES_H

#include "sim/world/world.h"

/* sim_lmdb_attach - until sim_lmdb_detach, LMDB keeps its files on the disks of @world. */
struct sim_lmdb *sim_lmdb_attach(struct sim_world *world);
void sim_lmdb_detach(struct sim_lmdb *lmdb);

#endif
