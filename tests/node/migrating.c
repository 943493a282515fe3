/* SPDX-License-Identifier: Apache-2.0 */
/* For migration_test.py: a service of $EDITION, whose migration goes on until a node is started
 * with $FINISH. Each node keeps printing the state. With $UNREADABLE, no digest can read it. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "skein/fiber.h"
#include "skein/machine.h"
#include "skein/node.h"
#include "skein/shard.h"
#include "skein/table.h"
#include "tests/support/node_calls.h"

struct state {
    uint32_t first_edition; /* of the first command */
    uint32_t step_count, may_finish, finish_count;
};

static struct state
get(void *table)
{
    struct state state = {0};
    (void)!skein_table_read(table, "k", 1, &state, sizeof state);
    return state;
}

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    struct state state = get(table);
    if (state.first_edition == 0)
        state.first_edition = skein_command_edition();
    state.may_finish |= command->count > 1;
    (void)!skein_table_write(table, "k", 1, &state, sizeof state);
    skein_reply_put(reply, &state, sizeof state);
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
}

static void
migrate(void *table, uint16_t edition, const struct skein_command *step, struct skein_reply *next)
{
    struct state state = get(table);
    if (state.first_edition == 0) /* another partition has the key */
        return;
    if (step->count ? memcmp(step->data, &state.step_count, 4) != 0 : state.step_count != 0)
        abort(); /* a step was skipped or repeated */
    state.step_count++;
    state.finish_count += state.may_finish;
    if (!state.may_finish)
        skein_reply_put(next, &state.step_count, 4);
    (void)!skein_table_write(table, "k", 1, &state, sizeof state);
}

static bool
refuse_value(const void *value, size_t count, struct skein_reply *out)
{
    return false;
}

static size_t
key_of(const void *data, size_t count, const void **out_key)
{
    *out_key = data;
    return 1;
}

static void
report(void *node)
{
    struct state state = {0};
    size_t count = getenv("FINISH") ? 2 : 1;
    while (skein_sleep(skein_deadline_in(50000000)) == 0)
        if (write_at_node(node, "k", 1, "k!", count, &state, sizeof state) == sizeof state)
            fprintf(stderr, "first=%u begun=%d finished=%u\n", state.first_edition,
                    state.step_count > 0, state.finish_count);
}

static int
start(void *scope, struct skein_node *node, const char *listen, char out_why[512])
{
    skein_scope_init(scope);
    return skein_spawn(scope, "report", report, node, SKEIN_STACK_LARGE);
}

static void
stop(void *scope, uint64_t deadline_ns)
{
    skein_scope_cancel(scope);
    skein_scope_join(scope);
}

int
main(int argc, char **argv)
{
    const char *edition = getenv("EDITION");
    const struct skein_machine_ops ops = {"migrating", .apply = apply, .query = query,
                                          .edition = edition && edition[0] == '1' ? 1 : 2};
    struct skein_scope scope;
    const struct skein_node_options options = {&ops, .arg = &scope, .start = start, .stop = stop,
                                               .key_of = key_of};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    extras.routing_key = key_of;
    extras.migrate = migrate;
    extras.digest_value = getenv("UNREADABLE") ? refuse_value : NULL;
    return skein_node_main_with(&options, &extras, argc, argv);
}
