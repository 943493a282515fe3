/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FLAGS_H
#define APP_FLAGS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "skein/config.h"

/*
 * The commands of the program, on skein/config.h, with variables that begin with SKEIN_.
 *
 *     --tick-ms 50   --tick-ms=50   SKEIN_TICK_MS=50
 *
 * Each problem (an unknown flag, one given twice, an empty value, one out of range, an argument too
 * many) gets a line that names the flag or the variable and what it accepts. "--" ends the flags; a
 * single dash begins an argument ("skein set balance -5"), except in -h. An empty variable counts
 * as unset, and stray white space, a trailing comma and capital letters are forgiven.
 */

/* The names that the commands' tables use. */
#define flags_row skein_option
#define flags_parse_fn skein_option_parse_fn
#define flags_parse_number skein_option_number
#define flags_parse_bytes skein_option_bytes
#define flags_parse_text skein_option_text
#define flags_parse_switch skein_option_switch
#define flags_parse_address skein_option_address
#define FLAGS_FIELD(type, member) \
    .field_offset = offsetof(type, member), .field_bytes = sizeof(((type *)0)->member)

/* The row of --json, for the member `json` of the struct @type. */
/* clang-format off */
#define FLAGS_JSON_ROW(type, help) \
    {"json", NULL, NULL, help, flags_parse_switch, FLAGS_FIELD(type, json)}
/* clang-format on */

struct flags_command {
    const char *name;    /* "serve" */
    const char *usage;   /* "--node N --peers LIST --data DIR [OPTION...]" */
    const char *summary; /* one line */
    const char *details; /* paragraphs for --help; NULL: none */
    const struct flags_row *rows;
    size_t row_count;
    int argument_min, argument_max;
    /* For a command with a configuration file: all of its schema but the prefix and the rows. */
    struct skein_config_schema schema;
};

enum flags_outcome {
    FLAGS_RUN,   /* go on */
    FLAGS_HELP,  /* the help was printed: exit 0 */
    FLAGS_USAGE, /* a line on standard error says what is wrong: exit 64 */
};

/* sysexits.h's EX_USAGE */
#define FLAGS_EXIT_USAGE 64
/* EX_CANTCREAT: standard output, or a file that was asked for, cannot be written. It is no verdict
 * of the command's. */
#define FLAGS_EXIT_OUTPUT 73

/*
 * flags_parse - fill @options from the defaults, the environment and @argv (without the program's
 * and the command's name).
 * @out_arguments, @out_count: the arguments that are not flags, in order, pointing into @argv.
 */
enum flags_outcome flags_parse(const struct flags_command *command, int argc, char **argv,
                               void *options, char ***out_arguments,
                               int *out_count) SKEIN_MUST_CHECK;

/* flags_was_given - whether the last flags_parse found @name in the arguments or the environment.
 */
bool flags_was_given(const char *name);

/* flags_exit - the exit status of an outcome that is not FLAGS_RUN. */
int flags_exit(enum flags_outcome outcome);

/* flags_wants_help - whether @argv has --help or -h among its flags. */
bool flags_wants_help(int argc, char **argv);

/* flags_print_help - print the help that @argv asks for to standard output. */
void flags_print_help(const struct flags_command *command, int argc, char **argv);

/* flags_divert_help - hand commands to @visit instead of printing their help. Running each command
 * with --help then yields its table, for the manual and for shell completion. */
void flags_divert_help(void (*visit)(const struct flags_command *command));

/* flags_schema - the command's table as a schema. */
struct skein_config_schema flags_schema(const struct flags_command *command);

/* flags_print_problems - print each problem of @config as a line of "skein @name". */
void flags_print_problems(const char *name, const struct skein_config *config);

#endif
