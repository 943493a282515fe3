/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_API_H
#define REPLICA_API_H

#include "replica/replica.h"

struct skein_replica;

/* api_replica - what is behind a handle of skein/replica.h. */
struct replica *api_replica(const struct skein_replica *replica);

#endif
