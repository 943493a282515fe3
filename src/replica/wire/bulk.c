/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/wire/bulk.h"

#include "raft/codec.h"
#include "replica/wire/envelope.h"

/* A committed entry above this size is sent as bulk data. Raft's congestion control cannot split an
 * entry, so on the slowest links such an entry would delay other messages for too long. */
#define ENTRY_BYTES_MAX (4u << 10)

bool
bulk_is_append(const struct raft_message *message)
{
    for (size_t i = 0; i < message->entry_count && message->entries[i].index <= message->commit;
         i++)
        if (message->entries[i].data.count > ENTRY_BYTES_MAX)
            return true;
    return false;
}

bool
bulk_is_message(struct bytes message)
{
    struct envelope_rafts items;
    struct raft_message first;
    struct bytes encoded;
    uint32_t group;
    if (message.count <= ENTRY_BYTES_MAX || message.data[0] != ENVELOPE_RAFT ||
        envelope_open_raft(&items, message) < 0 ||
        envelope_next_raft(&items, &group, &encoded) < 0 ||
        raft_decode_message(encoded, &first) < 0)
        return false;
    bool is_bulk = bulk_is_append(&first);
    raft_message_deinit(&first);
    return is_bulk;
}
