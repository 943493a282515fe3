/* SPDX-License-Identifier: Apache-2.0 */
#include "app/flags.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "app/help.h"
#include "base/mem.h"
#include "config/program.h"
#include "node/process.h"

static void (*help_visitor)(const struct flags_command *command);

struct skein_config_schema
flags_schema(const struct flags_command *command)
{
    struct skein_config_schema schema = command->schema;
    schema.env_prefix = "SKEIN_";
    schema.options = command->rows;
    schema.option_count = command->row_count;
    return schema;
}

void
flags_print_problems(const char *name, const struct skein_config *config)
{
    char program[64];
    snprintf(program, sizeof program, "skein %s", name);
    config_print_problems(program, config);
}

static bool
is_api_url(const char *text)
{
    static const char *const schemes[] = {"http://", "https://", "quic://"};
    for (size_t i = 0; text && i < BASE_COUNT_OF(schemes); i++)
        if (strncasecmp(text, schemes[i], strlen(schemes[i])) == 0)
            return true;
    return false;
}

/* Some commands read --connect from a variable of their own, and from SKEIN_CONNECT if that is
 * unset. Metrics are not served on RESP ports, so that command takes only URLs of the API. */
static void
share_connect(struct skein_option *row)
{
    const char *shared = getenv("SKEIN_CONNECT");
    if (strcmp(row->name, "connect") != 0 || !row->env || !shared || !shared[0])
        return;
    bool is_api = strcmp(row->env, "api") == 0;
    bool is_metrics = strcmp(row->env, "metrics") == 0; /* skein msg does not talk to nodes */
    if (!is_api && !(is_metrics && is_api_url(shared)))
        return;
    const char *own = getenv(is_api ? "SKEIN_API" : "SKEIN_METRICS");
    if (!own || !own[0])
        row->env = NULL;
}

/* Options point into their configuration, so it lives as long as the process. */
static struct skein_config *
open_permanently(const struct skein_config_schema *schema)
{
    static struct kept {
        struct kept *next;
        struct skein_config *config;
        struct skein_option rows[];
    } *volatile all;
    struct kept *kept = mem_alloc(sizeof(*kept) + schema->option_count * sizeof(kept->rows[0]));
    struct skein_config_schema own = *schema;
    for (size_t i = 0; i < schema->option_count; i++) {
        kept->rows[i] = schema->options[i];
        share_connect(&kept->rows[i]);
    }
    own.options = kept->rows;
    kept->config = skein_config_open(&own);
    kept->next = all;
    all = kept;
    return kept->config;
}

bool
flags_wants_help(int argc, char **argv)
{
    return help_requested(argc, argv) != HELP_NONE;
}

static enum flags_outcome
usage(const struct flags_command *command, const char *what, const char *why)
{
    fprintf(stderr, "skein %s: %s: %s; see: skein %s --help\n", command->name, what, why,
            command->name);
    return FLAGS_USAGE;
}

static const struct skein_config *last_parsed;

bool
flags_was_given(const char *name)
{
    struct skein_config_entry entry;
    return last_parsed && skein_config_get(last_parsed, name, &entry) == 0 &&
           entry.source != SKEIN_CONFIG_DEFAULT;
}

enum flags_outcome
flags_parse(const struct flags_command *command, int argc, char **argv, void *options,
            char ***out_arguments, int *out_count)
{
    if (flags_wants_help(argc, argv)) {
        flags_print_help(command, argc, argv);
        return FLAGS_HELP;
    }
    struct skein_config_schema schema = flags_schema(command);
    struct skein_config *config = open_permanently(&schema);
    last_parsed = config;
    *out_arguments = argv;
    if (skein_config_load(config, argc, argv, options, out_count) < 0) {
        flags_print_problems(command->name, config);
        return FLAGS_USAGE;
    }
    if (*out_count > command->argument_max)
        return usage(command, argv[command->argument_max], "unexpected argument");
    if (*out_count < command->argument_min)
        return usage(command, "too few arguments", command->usage);
    return FLAGS_RUN;
}

int
flags_exit(enum flags_outcome outcome)
{
    skein_assert(outcome != FLAGS_RUN);
    return outcome == FLAGS_HELP ? 0 : FLAGS_EXIT_USAGE;
}

void
flags_divert_help(void (*visit)(const struct flags_command *command))
{
    help_visitor = visit;
}

void
flags_print_help(const struct flags_command *command, int argc, char **argv)
{
    if (help_visitor)
        help_visitor(command);
    else
        help_print_command(command, help_requested(argc, argv));
}
