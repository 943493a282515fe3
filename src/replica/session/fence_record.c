/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/session/fence_record.h"

#include <string.h>

#include "base/wire.h"
#include "replica/fence.h"
#include "replica/pruning.h"
#include "table/table.h"

uint32_t
fence_record_get(struct table *table, const char *key, struct bytes *out_rest)
{
    struct bytes value;
    if (!table || table->ops->get(table, key, FENCE_KEY_BYTES, &value) < 0)
        return 0;
    uint32_t number = (uint32_t)wire_load(value.data, FENCE_NUMBER_BYTES);
    if (out_rest)
        *out_rest = bytes_copy(value.data + FENCE_NUMBER_BYTES, value.count - FENCE_NUMBER_BYTES);
    bytes_unref(&value);
    return number;
}

int
fence_record_child(struct table *table, enum fence_child state)
{
    const uint8_t number[FENCE_NUMBER_BYTES] = {(uint8_t)state};
    return table->ops->put(table, FENCE_CHILD_KEY, FENCE_KEY_BYTES,
                           bytes_borrow(number, sizeof number));
}

bool
fence_is_in(struct table *table)
{
    return fence_record_get(table, FENCE_GENERATION_KEY, NULL) > 0 ||
           fence_record_get(table, FENCE_CHILD_KEY, NULL) > 0 ||
           fence_record_get(table, FENCE_MAP_KEY, NULL) > 0;
}

bool
fence_is_cause(struct bytes key, struct bytes value)
{
    return key.count == FENCE_CAUSE_KEY_BYTES && value.count == FENCE_CAUSE_BYTES &&
           memcmp(key.data, FENCE_CAUSE_KEY, FENCE_KEY_BYTES) == 0;
}

bool
fence_owns(struct bytes key, struct bytes value)
{
    if (fence_is_cause(key, value))
        return true;
    if (key.count == FENCE_PIECE_KEY_BYTES)
        return memcmp(key.data, FENCE_PIECE_KEY, FENCE_KEY_BYTES) == 0;
    if (key.count != FENCE_KEY_BYTES || value.count < FENCE_NUMBER_BYTES)
        return false;
    if (memcmp(key.data, FENCE_MAP_KEY, FENCE_KEY_BYTES) == 0 ||
        memcmp(key.data, FENCE_MIGRATION_KEY, FENCE_KEY_BYTES) == 0)
        return value.count <= FENCE_NUMBER_BYTES + FENCE_MAP_BYTES_MAX;
    if (memcmp(key.data, FENCE_PRUNING_KEY, FENCE_KEY_BYTES) == 0)
        return value.count > FENCE_NUMBER_BYTES + PRUNING_RULE_BYTES &&
               value.data[FENCE_NUMBER_BYTES] <= PRUNING_DONE;
    return (memcmp(key.data, FENCE_GENERATION_KEY, FENCE_KEY_BYTES) == 0 ||
            memcmp(key.data, FENCE_LOADING_KEY, FENCE_KEY_BYTES) == 0 ||
            memcmp(key.data, FENCE_CHILD_KEY, FENCE_KEY_BYTES) == 0) &&
           value.count == FENCE_NUMBER_BYTES;
}
