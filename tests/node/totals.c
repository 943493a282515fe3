/* SPDX-License-Identifier: Apache-2.0 */
/* A service for inventory_test.py, whose timer gives each partition an entry of the same name. */
#include "skein/node.h"
#include "skein/table.h"

#define TOTAL "total"

static size_t
no_key(const void *bytes, size_t count, const void **out_key)
{
    *out_key = NULL;
    return 0;
}

static uint64_t
next_timer_ms(void *table)
{
    return skein_table_read(table, TOTAL, sizeof TOTAL - 1, NULL, 0) < 0 ? 0 : UINT64_MAX;
}

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    skein_table_write(table, TOTAL, sizeof TOTAL - 1, "1", 1);
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
}

static int
open_no_port(void *arg, struct skein_node *node, const char *listen, char *out_why)
{
    return 0;
}

int
main(int argc, char **argv)
{
    static const struct skein_machine_ops machine = {
        .name = "totals", .apply = apply, .query = query};
    const struct skein_node_options options = {
        .machine = &machine, .start = open_no_port, .key_of = no_key};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    extras.routing_key = no_key;
    extras.next_timer_ms = next_timer_ms;
    extras.timer_command = "tick";
    extras.timer_command_bytes = 4;
    return skein_node_main_with(&options, &extras, argc, argv);
}
