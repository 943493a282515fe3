/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_UPCOMING_H
#define REPLICA_UPCOMING_H

#include "base/bytes.h"

/*
 * Information that a state machine on disk may get during its `prepare`, for a dry run of the
 * commands (table/cold.h). A dry run may take long, so the replica tells its peers that it is busy
 * for as long as pages keep arriving.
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

/* upcoming_get - return the commands being prepared, or NULL unless a replica is calling `prepare`
 * for commands on this fiber. */
const struct upcoming *upcoming_get(void);

/* upcoming_dry_run - like table_dry_run, but for a dry run of the driver's own work on a state
 * machine's cold table. */
void upcoming_dry_run(struct replica *replica, struct table *table,
                      void (*pass)(void *arg, struct table *view), void *arg);

#endif
