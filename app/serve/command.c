/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "app/serve/serve.h"
#include "core/process/limits.h"

const struct flags_command *
serve_command(void)
{
    static struct skein_option rows[KV_ROW_COUNT_MAX];
    static struct flags_command command = {
        .name = "serve",
        .usage = "--node N --peers LIST --data DIR [OPTION...]",
        .summary = "run one node of a cluster",
        .details =
            "On SIGTERM or SIGINT the node finishes the commands in flight, transfers\n"
            "leadership and exits with 0; a second signal ends it at once. A node that is\n"
            "removed from its cluster also exits with 0. After a failure it prints the cause\n"
            "and the fix, and exits with 1.",
        .rows = rows};
    if (command.row_count == 0) {
        command.schema = kv_settings_schema(rows);
        command.row_count = command.schema.option_count;
    }
    return &command;
}

int
serve_load(struct kv_settings *out_settings, int argc, char **argv)
{
    struct skein_config_schema schema = flags_schema(serve_command());
    memset(out_settings, 0, sizeof(*out_settings));
    out_settings->node.config = skein_config_open(&schema);
    int rc = skein_config_load(out_settings->node.config, argc, argv, out_settings, NULL);
    /* Nothing was parsed if the file is unusable. */
    if (out_settings->node.replica.command_bytes_max > 0)
        kv_settings_note_derived(out_settings, limits_memory());
    return rc;
}
