/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_UPCOMING_H
#define REPLICA_UPCOMING_H

#include "base/bytes.h"

/*
 * What a machine on disk may ask during its `prepare`, in order to rehearse the commands
 * (table/cold.h). That may take long: for as long as pages keep arriving, the replica tells its
 * peers that it is busy.
 */

struct replica;
struct table;

enum upcoming_kind {
    UPCOMING_APPLY,
    UPCOMING_QUERY,
    UPCOMING_RESOLVE,
};

struct upcoming {
    enum upcoming_kind kind;
    const struct bytes *commands;
    size_t count;
    uint64_t index, time_ms, now_ms; /* as in struct replica_command */
    uint16_t edition;
};

/* upcoming_get - NULL unless a replica has called `prepare` for commands on this fiber. */
const struct upcoming *upcoming_get(void);

/* upcoming_rehearse - table_rehearse, for the driver's own work on a machine's cold table. */
void upcoming_rehearse(struct replica *replica, struct table *table,
                       void (*pass)(void *arg, struct table *view), void *arg);

#endif
