/* SPDX-License-Identifier: Apache-2.0 */
#include "app/flags.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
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
    node_print_problems(program, config);
}

/* Options point into their configuration, so it lives as long as the process. */
static struct skein_config *
open_permanently(const struct skein_config_schema *schema)
{
    static struct kept {
        struct kept *next;
        struct skein_config *config;
    } *volatile all;
    struct kept *kept = mem_alloc(sizeof(*kept));
    *kept = (struct kept){all, skein_config_open(schema)};
    all = kept;
    return kept->config;
}

bool
flags_wants_help(int argc, char **argv)
{
    return node_wants_help(argc, argv);
}

static enum flags_outcome
usage(const struct flags_command *command, const char *what, const char *why)
{
    fprintf(stderr, "skein %s: %s: %s; see: skein %s --help\n", command->name, what, why,
            command->name);
    return FLAGS_USAGE;
}

enum flags_outcome
flags_parse(const struct flags_command *command, int argc, char **argv, void *options,
            char ***out_arguments, int *out_count)
{
    if (flags_wants_help(argc, argv)) {
        flags_print_help(command);
        return FLAGS_HELP;
    }
    struct skein_config_schema schema = flags_schema(command);
    struct skein_config *config = open_permanently(&schema);
    *out_arguments = argv;
    if (skein_config_load(config, argc, argv, options, out_count) < 0) {
        flags_print_problems(command->name, config);
        return FLAGS_USAGE;
    }
    if (*out_count > command->argument_max)
        return usage(command, argv[command->argument_max], "an argument too many");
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
flags_print_help(const struct flags_command *command)
{
    if (help_visitor) {
        help_visitor(command);
        return;
    }
    struct skein_config_schema schema = flags_schema(command);
    printf("skein %s - %s\n\nusage: skein %s%s%s\n\n", command->name, command->summary,
           command->name, *command->usage ? " " : "", command->usage);
    skein_config_print_help(&schema, stdout);
    printf("  --help, -h\n      This text.\n");
    if (command->details)
        printf("\n%s\n", command->details);
}
