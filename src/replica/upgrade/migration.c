/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/upgrade/upgrade.h"

#include <inttypes.h>

#include "base/mem.h"
#include "replica/fence.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "replica/wire/entry.h"

static _Thread_local const bool *prolonged_is_paused;

void
migration_prolong(const bool *is_paused)
{
    prolonged_is_paused = is_paused;
}

bool
migration_is_prolonged(void)
{
    return prolonged_is_paused != NULL;
}

bool
migration_is_paused(void)
{
    return prolonged_is_paused && *prolonged_is_paused;
}

uint32_t
migration_pending_edition(const struct replica *replica)
{
    if (!replica->host->options.machine_ops->upgrade || replica->load)
        return 0;
    return fence_record_get(replica->sessions->table, FENCE_MIGRATION_KEY, NULL);
}

bool
migration_is_pending(const struct replica *replica)
{
    return migration_pending_edition(replica) != 0;
}

static void
store_cursor(struct table *table, uint32_t edition, const struct wire_writer *cursor)
{
    struct wire_writer record = {0};
    skein_assert(cursor->count <= FENCE_MAP_BYTES_MAX);
    wire_put_u32(&record, edition);
    wire_put_raw(&record, cursor->data, cursor->count);
    if (table->ops->put(table, FENCE_MIGRATION_KEY, FENCE_KEY_BYTES,
                        bytes_borrow(record.data, record.count)) < 0)
        mem_exhausted("out of memory while the state was migrated");
    wire_writer_deinit(&record);
}

void
migration_step(struct replica *replica, const struct raft_entry *entry, uint16_t before)
{
    const struct replica_upgrade_ops *ops = replica->host->options.machine_ops->upgrade;
    struct table *table = replica->sessions->table;
    struct replica_command step = {.index = entry->index, .time_ms = entry_time_ms(entry->data)};
    struct wire_writer next = {0};
    if (!ops)
        return;
    if (step.time_ms < replica->log_time_ms)
        step.time_ms = replica->log_time_ms;
    uint32_t pending = fence_record_get(table, FENCE_MIGRATION_KEY, &step.data);
    uint32_t edition = pending ? pending : before + 1u;
    for (; edition <= replica->edition.machine; edition++) {
        step.edition = (uint16_t)edition;
        ops->migrate(replica->machine, &step, &next);
        bytes_unref(&step.data);
        step.data = (struct bytes){0};
        if (persist_machine_failed(replica) || next.count > 0)
            break;
    }
    if (next.count > 0) {
        store_cursor(table, edition, &next);
        replica->next_edition_ns = 0;
        if (replica->raft)
            replica_signal(replica);
    } else if (pending && !replica_is_halted(replica)) {
        int rc = table->ops->remove(table, FENCE_MIGRATION_KEY, FENCE_KEY_BYTES);
        skein_assert(rc == 0);
        replica_log(replica, OBS_INFO, "the state is migrated",
                    "index=%" PRIu64 " edition=%u dir=%s", entry->index, replica->edition.machine,
                    replica->dir);
    }
    bytes_unref(&step.data);
    wire_writer_deinit(&next);
}
