/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the library must know of a typed machine whose earlier editions were an untyped table. The
 * conversion itself is in node/typed/adoption.c.
 *
 * Invariants:
 * - Below the first typed edition, every command has the effect that it has on the untyped program.
 * - From that edition on, no untyped request has any effect or gets an answer.
 * - Neither has a typed request, until the Raft group has converted all its rows.
 */
#include "replica/api/adapter.h"
#include "replica/upgrade/upgrade.h"

bool
adapter_is_untyped(const struct adapted *adapted)
{
    const struct adoption *adoption = adapted->adapter->extras.adoption;
    return adoption && adapter_edition(adapted) < adoption->edition;
}

const struct skein_machine_extras *
adapter_extras_in_force(const struct adapted *adapted)
{
    const struct skein_machine_extras *extras = &adapted->adapter->extras;
    const struct adoption *adoption = extras->adoption;
    return adapter_is_untyped(adapted) ? &adoption->extras : extras;
}

uint16_t
adapter_serving_edition(const struct adapted *adapted)
{
    const struct adoption *adoption = adapted->adapter->extras.adoption;
    uint16_t edition = adapter_edition(adapted);
    if (!adoption || edition < adoption->edition || !adapted->replica)
        return edition;
    uint32_t pending = migration_pending_edition(adapted->replica);
    return pending != 0 && pending <= adoption->edition ? adoption->edition - 1 : edition;
}

adapter_key_fn *
adapter_key_of(const struct adapter *adapter, const struct adapted *adapted, adapter_key_fn *own,
               struct bytes request)
{
    const struct adoption *adoption = adapter->extras.adoption;
    if (!adoption)
        return own;
    /* Even a command that looks typed must be confined as on the nodes of the untyped program. */
    if (adapted && adapter_is_untyped(adapted))
        return adoption->key_of;
    return adoption->is_typed_request(adapter->config, request) ? own : adoption->key_of;
}

adapter_key_fn *
adapter_routing_key(const struct adapter *adapter, struct bytes row_key)
{
    const struct adoption *adoption = adapter->extras.adoption;
    if (adapter->extras.outbox_edition && outbox_is_row(row_key))
        return outbox_routing_key;
    if (adoption && !adoption->is_typed_row(adapter->config, row_key))
        return adoption->extras.routing_key;
    return adapter->extras.routing_key;
}
