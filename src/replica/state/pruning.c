/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/pruning.h"

#include "base/mem.h"
#include "replica/edition.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "table/table.h"

#define HEAD_BYTES (FENCE_NUMBER_BYTES + 1)

bool
pruning_is_offered(const struct replica *replica)
{
    return replica && replica->host->options.machine_ops->is_keyless &&
           replica->edition.log >= REPLICA_EDITION_SERVICES;
}

struct pruning
pruning_get(const struct replica *replica)
{
    struct bytes value;
    if (!pruning_is_offered(replica))
        return (struct pruning){PRUNING_NONE};
    struct table *table = replica->sessions->table;
    if (table->ops->get(table, FENCE_PRUNING_KEY, FENCE_KEY_BYTES, &value) < 0)
        return (struct pruning){PRUNING_NONE};
    struct pruning pruning = {value.data[FENCE_NUMBER_BYTES],
                              (uint32_t)wire_load(value.data, FENCE_NUMBER_BYTES)};
    if (pruning.state != PRUNING_DONE)
        pruning.rule = bytes_copy(value.data + HEAD_BYTES, value.count - HEAD_BYTES);
    bytes_unref(&value);
    return pruning;
}

/* An empty @value removes the record. */
static void
store(const struct replica *replica, const char *key, struct bytes value)
{
    struct table *table = replica->sessions->table;
    /* An older release could not load a checkpoint with such a record. */
    skein_assert(value.count == 0 || pruning_is_offered(replica));
    int rc = value.count > 0 ? table->ops->put(table, key, FENCE_KEY_BYTES, value)
                             : table->ops->remove(table, key, FENCE_KEY_BYTES);
    if (rc < 0 && rc != -SKEIN_ENOTFOUND)
        mem_exhausted("out of memory while a committed command was applied");
}

void
pruning_set(const struct replica *replica, struct pruning pruning)
{
    struct wire_writer record = {0};
    if (pruning.state != PRUNING_NONE) {
        wire_put_u32(&record, pruning.generation);
        wire_put_u8(&record, (uint8_t)pruning.state);
        wire_put_raw(&record, pruning.rule.data, pruning.rule.count);
    }
    store(replica, FENCE_PRUNING_KEY, bytes_borrow(record.data, record.count));
    wire_writer_deinit(&record);
}

bool
pruning_is_loading(const struct replica *replica)
{
    return pruning_is_offered(replica) &&
           fence_record_get(replica->sessions->table, FENCE_LOADING_KEY, NULL) != 0;
}

void
pruning_set_loading(const struct replica *replica, bool is_loading)
{
    const uint8_t one[FENCE_NUMBER_BYTES] = {1};
    store(replica, FENCE_LOADING_KEY, bytes_borrow(one, is_loading ? sizeof one : 0));
}

bool
pruning_holds_keyless(const struct replica *replica)
{
    struct pruning pruning = pruning_get(replica);
    bytes_unref(&pruning.rule);
    return pruning.state == PRUNING_FENCED || pruning.state == PRUNING_HOLDING ||
           pruning_is_loading(replica);
}
