/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_WHITE_BOX_H
#define REPLICA_WHITE_BOX_H

/* The inside of a replica. Only the simulator and the fuzz targets may include this header
 * (src/replica/INTERFACE): oracles must see what no caller can, and faults aim at single steps. */
#include "replica/fence.h"
#include "replica/peer/balance.h"
#include "replica/peer/rival.h"
#include "replica/reconfig/members.h"
#include "replica/request/forward.h"
#include "replica/request/request.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "replica/txn/coordinator.h"

#endif
