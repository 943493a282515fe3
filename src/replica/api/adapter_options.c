/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the callbacks and the extras that a user gives for a state machine. */
#include "base/options.h"
#include "replica/api/adapter.h"
#include "replica/api/table_machine.h"
#include "replica/feed/log.h"

struct skein_machine_extras
adapter_extras(const struct skein_machine_extras *extras)
{
    return extras ? *extras : (struct skein_machine_extras)SKEIN_MACHINE_EXTRAS_INIT;
}

const char *
adapter_objection(const struct skein_machine_ops *ops, const struct skein_machine_extras *extras)
{
    const char *fault = OPTIONS_FAULT(machine_ops, ops);
    if (!fault)
        fault = OPTIONS_FAULT(machine_extras, extras);
    if (fault)
        return fault;
    const struct skein_machine_extras whole = adapter_extras(extras);
    extras = &whole;
    if (!extras->next_timer_ms != !extras->timer_command)
        return "timers need both next_timer_ms and timer_command";
    if (extras->digest_value && (extras->digest || !table_machine_is(ops, extras)))
        return "digest_value is for a machine that is a table, and has no digest of its own";
    if (extras->merge_value && !extras->routing_key)
        return "merge_value is for a table with a routing_key";
    if ((extras->feed_rows || extras->feed_bytes) && !extras->feed_edition)
        return "a feed needs feed_edition, which is 1 in a new program";
    if (extras->feed_edition > 1 && ops && extras->feed_edition > ops->edition)
        return "feed_edition is above the machine's edition";
    if (extras->feed_bytes > FEED_LOG_BYTES_MAX)
        return "feed_bytes is at most 64 MiB";
    if (extras->outbox_edition > 1 && ops && extras->outbox_edition > ops->edition)
        return "outbox_edition is above the machine's edition";
    if (table_machine_is(ops, extras))
        return NULL;
    if (extras->outbox_edition)
        return "outbox_edition is for a machine that is a table, which has only apply and query";
    if (extras->schema)
        return "schema is for a machine that is a table, which has only apply and query";
    if (extras->feed_rows)
        return "feed_rows is for a machine that is a table; any other calls skein_feed_emit";
    if (extras->convert)
        return "convert is for a machine that is a table; any other has snapshot_load";
    if (extras->routing_key)
        return "routing_key is for a machine that is a table, which has only apply and query";
    bool is_always_durable = extras->open_durable && !extras->is_durable;
    if (!ops || !(ops->open || is_always_durable) || !ops->apply || !ops->query ||
        !ops->snapshot_save || !ops->snapshot_load || !ops->close)
        return "a machine needs all six callbacks, or only apply and query if it is a table";
    if ((extras->open_durable || extras->persist || extras->position || extras->throttle ||
         extras->is_full || extras->is_durable) &&
        !(extras->open_durable && extras->persist && extras->position))
        return "a durable machine needs open_durable, persist and position";
    return NULL;
}
