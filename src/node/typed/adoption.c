/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A typed machine whose earlier editions were an untyped table. The callbacks here choose between
 * the two machines, by the invariants of replica/api/adapter_adoption.c.
 */
#include "node/typed/typed.h"

#include <stdio.h>

#include "base/hash/hash_slot.h"
#include "node/service.h"
#include "replica/api/table_machine.h"
#include "skein/table.h"
#include "table/api.h"

static bool
is_typed_row(const void *config, struct bytes key)
{
    const struct skein_typed_machine *machine = config;
    for (const struct skein_typed_table *const *at = machine->tables; at && *at; at++) {
        size_t count = strlen((*at)->name) + 1;
        if (key.count >= count && memcmp(key.data, (*at)->name, count) == 0)
            return true;
    }
    return false;
}

static bool
is_typed_request(const void *config, struct bytes request)
{
    return typed_is_timer(request.data, request.count) ||
           typed_find_handler(config, request, &(struct skein_bytes){0});
}

/* ---- the callbacks ---- */

static const struct adoption *
running_adoption(void)
{
    return adapter_running()->adapter->extras.adoption;
}

static bool
is_converted(void)
{
    return adapter_serving_edition(adapter_running()) >= running_adoption()->edition;
}

static bool
looks_typed(const struct skein_command *request)
{
    return is_typed_request(adapter_running()->adapter->config,
                            bytes_borrow(request->data, request->count));
}

static void
apply(void *table, const struct skein_command *command, struct skein_reply *out)
{
    if (skein_command_edition() < running_adoption()->edition)
        running_adoption()->ops.apply(table, command, out);
    else if (looks_typed(command) && is_converted())
        typed_apply(table, command, out);
    else
        ((struct skein_table *)table)->guard->is_unconverted = true;
}

/* A stale read can bring a typed query to a replica that is still untyped. */
static void
query(void *table, const struct skein_command *command, struct skein_reply *out)
{
    bool is_typed = looks_typed(command);
    if (!is_typed && adapter_is_untyped(adapter_running()))
        running_adoption()->ops.query(table, command, out);
    else if (is_typed && is_converted())
        typed_query(table, command, out);
    else
        ((struct skein_table *)table)->guard->is_unconverted = true;
}

static uint64_t
next_timer_ms(void *table)
{
    const struct skein_typed_machine *machine = adapter_running()->adapter->config;
    const struct skein_machine_extras *former = &running_adoption()->extras;
    if (adapter_is_untyped(adapter_running()))
        return former->next_timer_ms ? former->next_timer_ms(table) : UINT64_MAX;
    return machine->on_timer && is_converted() ? typed_next_timer_ms(table) : UINT64_MAX;
}

/* The table also offers the rows that earlier steps have written. */
static void
convert_row(void *arg, struct skein_bytes key, struct skein_bytes value)
{
    struct step *step = arg;
    const struct skein_machine_extras *former = &running_adoption()->extras;
    if (step->failure.code != 0 || is_typed_row(step->machine, bytes_borrow(key.data, key.count)))
        return;
    if (former->routing_key) {
        const void *routing = NULL;
        size_t count = former->routing_key(key.data, key.count, &routing);
        step->slot_end = hash_slot(routing ? routing : "", routing ? count : 0) + 1;
    }
    step->machine->untyped->convert(&step->user, step_copy(step, key.data, key.count), value);
    int rc = skein_table_remove(step->table, key.data, key.count);
    if (rc < 0)
        step_fail(step, rc, skein_error_text(rc));
}

static void
migrate(void *table, uint16_t edition, const struct skein_command *command,
        struct skein_reply *next)
{
    const struct adoption *adoption = running_adoption();
    const struct skein_typed_machine *machine = adapter_running()->adapter->config;
    if (edition < adoption->edition && adoption->extras.migrate)
        adoption->extras.migrate(table, edition, command, next);
    if (edition > adoption->edition && machine->migrate)
        typed_migrate(table, edition, command, next);
    if (edition != adoption->edition)
        return;
    /* No cursor may lead from untyped records to typed ones. */
    if (command->count == 0)
        adapter_feed_skip(adapter_running());
    struct step step;
    step_begin(&step, table, command->time_ms, true);
    /* The node deals with the table's errors. */
    (void)skein_table_migrate(table, command, next, convert_row, &step);
    step_end_migration(&step, "convert");
}

/* ---- the node ---- */

static const char *
objection(const struct skein_typed_machine *machine, const struct adoption *adoption)
{
    if (!table_machine_is(&adoption->ops, &adoption->extras) || !machine->untyped->convert)
        return "needs `convert`, and a `machine` that has only apply and query";
    if (machine->edition < adoption->edition)
        return "needs a lower edition than the typed machine, so raise that one's `edition`";
    if (!machine->routed_by != !adoption->key_of ||
        !machine->routed_by != !adoption->extras.routing_key)
        return "needs key_of and routing_key if the typed machine has `routed_by`, and neither "
               "otherwise; change the routing in another upgrade";
    return adapter_objection(&adoption->ops, &adoption->extras);
}

int
adoption_init(struct skein_typed_setup *setup, const struct skein_typed_machine *machine,
              char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct skein_untyped *untyped = machine->untyped;
    struct adoption *adoption = skein_arena_alloc(&setup->arena, sizeof(*adoption));
    *adoption = (struct adoption){.extras = adapter_extras(untyped->extras),
                                  .key_of = untyped->key_of,
                                  .is_typed_row = is_typed_row,
                                  .is_typed_request = is_typed_request};
    if (untyped->machine)
        adoption->ops = *untyped->machine;
    adoption->edition = (adoption->ops.edition > 1 ? adoption->ops.edition : 1) + 1;
    const char *why = objection(machine, adoption);
    if (why) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "the machine's `untyped` %s", why);
        return -SKEIN_EINVALID;
    }
    struct skein_machine_extras *extras = &setup->extras;
    setup->ops.apply = apply;
    setup->ops.query = query;
    extras->adoption = adoption;
    extras->migrate = migrate;
    if (machine->on_timer || adoption->extras.next_timer_ms)
        typed_set_timer(extras, next_timer_ms);
    /* A feed that exists goes on, and a new one begins with the typed edition. */
    if (adoption->extras.feed_edition) {
        extras->feed_edition = adoption->extras.feed_edition;
        extras->feed_bytes = extras->feed_bytes ? extras->feed_bytes : adoption->extras.feed_bytes;
    } else if (extras->feed_edition && extras->feed_edition < adoption->edition) {
        extras->feed_edition = adoption->edition;
    }
    return 0;
}

int
adoption_wait(struct skein_node *node, struct bytes routing_key, uint64_t deadline_ns)
{
    struct adoption *adoption = node->machine.adapter->extras.adoption;
    if (!adoption)
        return 0;
    const struct skein_partition_request request = {.key = routing_key.data,
                                                    .key_bytes = routing_key.count};
    int rc = skein_node_wait_understood(node, &request, adoption->edition, deadline_ns);
    /* Write the flag only once, so that the shards do not contend for its cache line. */
    if (rc == 0 && !adoption->has_begun)
        adoption->has_begun = true;
    return rc;
}

bool
skein_untyped_may_send(struct skein_node *node, const void *request, size_t count)
{
    OBJECT_CHECK(node);
    const struct adapter *adapter = node->machine.adapter;
    const struct adoption *adoption = adapter->extras.adoption;
    return adoption && !adoption->has_begun &&
           !is_typed_request(adapter->config, bytes_borrow(request, count));
}
