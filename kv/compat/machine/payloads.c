/* SPDX-License-Identifier: Apache-2.0 */
/* Release 0.2.0 refuses what Redis 7.4 adds to the RDB format, and 0.4.0 what Redis 8.6 adds. */
#include "kv/command/edition.h"
#include "kv/compat/machine/revisions.h"
#include "kv/machine/types/fields.h"
#include "kv/rdb/format.h"
#include "kv/rdb/import.h"

#define EARLY_VERSION_MAX 12

bool
kv_compat_payload_is_recent(struct kv_arg payload)
{
    if (payload.count < RDB_PAYLOAD_END_BYTES)
        return false;
    uint64_t version = wire_load(payload.data + payload.count - RDB_PAYLOAD_END_BYTES, 2);
    return version > EARLY_VERSION_MAX && version <= RDB_REDIS_VERSION_MAX;
}

bool
kv_compat_read_value(struct rdb_reader *reader, uint8_t type, struct keyspace *keys,
                     struct kv_arg key, uint64_t expiry_ms, bool last)
{
    if (rdb_has_expiring_fields(type))
        rdb_fail(reader, -SKEIN_EFORMAT,
                 "hash fields with an expiry are not supported; remove it with HPERSIST");
    else if (type == RDB_STREAM_4 || type == RDB_STREAM_5)
        rdb_fail(reader, -SKEIN_EFORMAT, "the type %u is unknown", type);
    else
        return rdb_read_value(reader, type, keys, key, expiry_ms, last);
    return false;
}

bool
kv_compat_payload_has_new_stream(struct kv_arg payload)
{
    return payload.count > 0 &&
           (payload.data[0] == RDB_STREAM_4 || payload.data[0] == RDB_STREAM_5);
}

bool
kv_compat_read_plain_stream(struct rdb_reader *reader, uint8_t type, struct keyspace *keys,
                            struct kv_arg key, uint64_t expiry_ms, bool last)
{
    reader->wants_plain_streams = true;
    return rdb_read_value(reader, type, keys, key, expiry_ms, last);
}

uint16_t
kv_import_edition(const struct kv_import *import)
{
    if (import->has_new_streams)
        return KV_EDITION_RETRIES;
    for (uint32_t i = 0; i < import->group_count; i++)
        if (kv_fields_next_expiry_ms(kv_machine_keys(import->machines[i])) != UINT64_MAX)
            return KV_EDITION_FIELDS;
    return KV_EDITION_TYPES;
}
