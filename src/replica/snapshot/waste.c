/* SPDX-License-Identifier: Apache-2.0 */
/* Decides when to persist only to shrink a table's file. The file shrinks only during a persist,
 * and an idle replica would never persist by itself, because deleting data adds little log and
 * ending a backup adds none. */
#include "replica/snapshot/waste.h"

#include "base/units.h"
#include "core/housekeeping.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "skein/fiber.h"
#include "table/size.h"

#define LOOK_NS (2 * SECOND_NS)

void
waste_run(void *arg)
{
    struct host *host = arg;
    struct account_entry wasted = {0};
    while (skein_sleep(housekeeping_deadline(LOOK_NS)) == 0 && !host->ending) {
        uint64_t stuck_bytes = 0;
        for (uint32_t i = 0; i < host->group_count; i++) {
            struct replica *replica = host->groups[i];
            struct table_size size;
            if (!replica->raft || replica->load || replica_is_halted(replica) ||
                !room_measure(replica, &size))
                continue;
            stuck_bytes += size.waste.stuck_bytes;
            if (size.waste.wants_persist)
                replica_want_checkpoint(replica);
        }
        account_post(host->options.account, ACCOUNT_WASTED, &wasted, stuck_bytes);
    }
    account_post(host->options.account, ACCOUNT_WASTED, &wasted, 0);
}
