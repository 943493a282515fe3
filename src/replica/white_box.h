/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_WHITE_BOX_H
#define REPLICA_WHITE_BOX_H

/* The inside of a replica. Only the simulator and the fuzz targets may include this header
 * (src/replica/INTERFACE): oracles must see what no caller can, and faults aim at single steps. */
#include "replica/apply/apply.h"
#include "replica/upgrade/edition_raise.h"
#include "replica/fence.h"
#include "peer/conn/link_tcp_internal.h"
#include "replica/peer/balance.h"
#include "replica/peer/status_msg.h"
#include "replica/peer/foreign_cluster.h"
#include "replica/reconfig/keys.h"
#include "replica/reconfig/member_change_groups.h"
#include "replica/reconfig/members.h"
#include "replica/reconfig/removal.h"
#include "replica/recovery/lost_quorum.h"
#include "replica/recovery/startup.h"
#include "replica/request/answer.h"
#include "replica/request/forward.h"
#include "replica/request/parking.h"
#include "replica/request/reads.h"
#include "replica/request/request.h"
#include "replica/request/timing.h"
#include "replica/request/wave.h"
#include "replica/send/outbox.h"
#include "replica/send/deferred_append.h"
#include "replica/session/sessions_internal.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/snapshot/persist.h"
#include "replica/snapshot/transfer.h"
#include "replica/state/replica.h"
#include "replica/txn/coordinator.h"

#endif
