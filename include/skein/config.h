/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_CONFIG_H
#define SKEIN_CONFIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Configuration from one table of options.
 *
 * Each row names an option, its default, its range and the field of your struct that it fills. The
 * flag (--tick-ms 50), the variable (APP_TICK_MS=50), the key in a TOML, YAML or JSON file
 * (tick-ms = 50), the help text and the manual all come from that row.
 *
 *     struct settings { const char *file; uint32_t workers; };
 *     static const struct skein_option options[] = {
 *         {"config", "FILE", NULL, "A configuration file.", skein_option_file,
 *          SKEIN_OPTION_FIELD(struct settings, file)},
 *         {"workers", "N", "4", "The number of workers.", skein_option_number,
 *          SKEIN_OPTION_FIELD(struct settings, workers), 1, 64, .live = true},
 *     };
 *     static const struct skein_config_schema schema = {
 *         .env_prefix = "APP_", .options = options, .option_count = 2,
 *         .settings_bytes = sizeof(struct settings)};
 *
 *     struct settings settings = {0};
 *     config = skein_config_load_or_exit(&schema, argc, argv, &settings, NULL);
 *
 * A flag overrides the environment, which overrides the file, the preset and the default, in that
 * order. A configuration is used by one thread at a time, and can be loaded before any shard
 * exists.
 *
 * A file's extension (.toml, .yaml, .yml, .json) gives its format; otherwise its contents do. It
 * has up to 4 MiB of UTF-8, with or without a byte order mark, and with LF or CRLF line ends. TOML
 * is version 1.0. YAML is version 1.2, with anchors and <<, as one document and without custom
 * tags. JSON may have comments. A duplicate key is an error.
 *
 * Keys may be in any case, with - or _, and top-level keys that begin with x- are ignored. Numbers
 * may be quoted, and durations take us, ms, s, m, h and d. Line feeds at the end of a value are
 * dropped. A null leaves the option unset, but is an error for a secret, because "requirepass: #x"
 * in YAML would otherwise turn the password off.
 */

struct skein_option;
struct skein_config;

/*
 * A parser checks @text and fills @field. It may keep @text, which lives as long as the settings.
 * **Returns** 0, or -SKEIN_EINVALID with what it accepts in @out_why ("a number from 1 to 9").
 */
typedef int skein_option_parse_fn(const struct skein_option *option, const char *text, void *field,
                                  char out_why[SKEIN_WHY_BYTES_MAX]);

struct skein_option {
    const char *name;     /* "tick-ms" */
    const char *value;    /* the value's name in the help, such as "N"; NULL for a switch */
    const char *fallback; /* the default, as it would be typed, or NULL */
    const char *help;
    skein_option_parse_fn *parse;
    size_t field_offset; /* into the settings */
    size_t field_bytes;  /* 4 or 8 for a number */
    uint64_t min, max;   /* of a number, in the option's own unit */
    /* multiplies a number when it is stored, such as 1000000 for ms to ns; 0 is 1 */
    uint64_t scale;
    bool required;     /* loading fails if the option has no value */
    const char *env;   /* the name from which the variable is derived, if not `name` */
    bool repeats;      /* may be given several times; the parser sees each value */
    bool secret;       /* the value is masked in listings, messages and logs */
    bool live;         /* may change at run time (skein_config_set, skein_config_reload) */
    const char *notes; /* further sentences for the manual, or NULL */
    bool yields;       /* the row is ignored if another row has its name */
    /* Without a value, something would be left unprotected. So an empty variable, a null in a file
     * and a variable that nearly has its name are errors, instead of leaving the option unset. */
    bool protects;
    uint64_t reserved[2];
};

/* Expands to the field_offset and field_bytes of a positional row initializer. */
#define SKEIN_OPTION_FIELD(type, member) offsetof(type, member), sizeof(((type *)0)->member)

/*
 * skein_option_number - parse a decimal number from `min` to `max` into a uint32_t or uint64_t. An
 * option whose name ends in a unit of time, as tick-ms does, also accepts durations such as 5s.
 */
int skein_option_number(const struct skein_option *option, const char *text, void *field,
                        char out_why[SKEIN_WHY_BYTES_MAX]);

/* skein_option_bytes - parse a size such as 4096, 64M, 64MB or 1.5GiB. Units are powers of 1024. */
int skein_option_bytes(const struct skein_option *option, const char *text, void *field,
                       char out_why[SKEIN_WHY_BYTES_MAX]);

/* skein_option_text - store a `const char *` of 1 to `max` bytes; a `max` of 0 means 4096. */
int skein_option_text(const struct skein_option *option, const char *text, void *field,
                      char out_why[SKEIN_WHY_BYTES_MAX]);

/* skein_option_switch - parse 1, 0, true, false, yes, no, on or off into a bool. */
int skein_option_switch(const struct skein_option *option, const char *text, void *field,
                        char out_why[SKEIN_WHY_BYTES_MAX]);

/*
 * skein_option_choice - parse one of the words that the row's `value` lists, as in "fast|safe", in
 * any case. It stores the word's position, from 0, in an enum or another integer.
 */
int skein_option_choice(const struct skein_option *option, const char *text, void *field,
                        char out_why[SKEIN_WHY_BYTES_MAX]);

/*
 * skein_option_fraction - parse a number such as 0.25, 25%, 1/4 or 1e-3 into a double or a float.
 * It must lie from `min` to `max`, and a `max` of 0 means 1. The locale does not matter.
 */
int skein_option_fraction(const struct skein_option *option, const char *text, void *field,
                          char out_why[SKEIN_WHY_BYTES_MAX]);

#define SKEIN_TEXT_LIST_COUNT_MAX 256
#define SKEIN_TEXT_LIST_BYTES_MAX 8192

/* The value of skein_option_list. A zeroed list is empty. */
struct skein_text_list {
    size_t count;
    const char *items[SKEIN_TEXT_LIST_COUNT_MAX + 1]; /* NULL follows the last one */

    /* Internal. */
    size_t used_bytes;
    char storage[SKEIN_TEXT_LIST_BYTES_MAX];
};

/*
 * skein_option_list - parse texts that are separated by commas or line breaks into a struct
 * skein_text_list. Spaces around an item, and empty items, are dropped. There must be `min` to
 * `max` items, and a `max` of 0 means SKEIN_TEXT_LIST_COUNT_MAX. If the option `repeats`, each
 * value is appended to the list, and `min` does not apply.
 */
int skein_option_list(const struct skein_option *option, const char *text, void *field,
                      char out_why[SKEIN_WHY_BYTES_MAX]);

/* skein_option_log_levels - parse levels such as "warn,http=debug" into a struct skein_log_levels.
 * Without a level for all modules, that is info. */
int skein_option_log_levels(const struct skein_option *option, const char *text, void *field,
                            char out_why[SKEIN_WHY_BYTES_MAX]);

/* skein_option_address - parse an address and port into a struct skein_addr. */
int skein_option_address(const struct skein_option *option, const char *text, void *field,
                         char out_why[SKEIN_WHY_BYTES_MAX]);

/* skein_option_file - like skein_option_text, and marks the option that names the file to load. */
int skein_option_file(const struct skein_option *option, const char *text, void *field,
                      char out_why[SKEIN_WHY_BYTES_MAX]);

/* skein_option_preset - like skein_option_text, and marks the option that names the preset. */
int skein_option_preset(const struct skein_option *option, const char *text, void *field,
                        char out_why[SKEIN_WHY_BYTES_MAX]);

/* An option's name and a value for it, as it would be typed. */
struct skein_setting {
    const char *name;
    const char *value;
};

/* A named set of defaults. */
struct skein_preset {
    const char *name;
    const struct skein_setting *settings;
    size_t setting_count;
};

struct skein_config_schema {
    const char *env_prefix; /* "APP_" makes APP_TICK_MS; NULL ignores the environment */
    const struct skein_option *options;
    size_t option_count;
    const struct skein_preset *presets;
    size_t preset_count;
    /* The size of the settings. Files and changes at run time are tried on scratch settings, which
     * are zeroed and then passed to `init`, if there is one. */
    size_t settings_bytes;
    void (*init)(void *settings);
    /* Checks relations between options, and calls skein_config_complain for each problem. It may
     * also derive fields from others. It may be NULL. */
    void (*check)(struct skein_config *config, void *settings);
    uint64_t reserved[8];
};

/* skein_config_open - create a configuration. @schema is copied, and its tables are borrowed. */
struct skein_config *skein_config_open(const struct skein_config_schema *schema);

/* skein_config_close - free a configuration, and the texts in its settings. @config may be NULL. */
void skein_config_close(struct skein_config *config);

/*
 * skein_config_load - fill @settings from flags, environment, file, preset and defaults. Call it
 * once. It looks for every problem, not only the first.
 * @argc, @argv: the command line without the program's name; its strings are borrowed. "--" ends
 * the flags.
 * @out_argument_count: receives the number of arguments that are not flags, which are moved to the
 * front of @argv. If it is NULL, such an argument is a problem.
 * **Returns** 0; -SKEIN_EINVALID if there are problems (skein_config_problem).
 */
int skein_config_load(struct skein_config *config, int argc, char **argv, void *settings,
                      int *out_argument_count) SKEIN_MUST_CHECK;

/*
 * skein_config_load_or_exit - open and load a configuration at the start of `main`, whose @argc and
 * @argv it takes as they are. For --help or -h it prints a usage line and skein_config_print_help,
 * and exits with 0. If there are problems, it prints them to standard error and exits with 64. A
 * variable that has the schema's prefix but names no option draws a warning.
 * @out_argument_count: as for skein_config_load; the arguments begin at @argv[1].
 * **Returns** the configuration. Close it only when the settings are no longer used.
 */
struct skein_config *skein_config_load_or_exit(const struct skein_config_schema *schema, int argc,
                                               char **argv, void *settings,
                                               int *out_argument_count);

/*
 * skein_config_problem - get a problem of the last load or reload, as one line with its location,
 * its cause and the fix. At most 100 are kept.
 * **Returns** the line, or NULL if @index is past the last problem.
 */
const char *skein_config_problem(const struct skein_config *config, size_t index);

/*
 * skein_config_complain - report a problem from a schema's `check`. Name options in the message as
 * flags ("--low must be below --high"): the problem gets the file and line of the first one that
 * was set in the file, and is dropped if one of them already has an invalid value.
 */
void skein_config_complain(struct skein_config *config, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* ---- inspecting ---- */

/* Where a value comes from. Up to SKEIN_CONFIG_RUNTIME, the lowest precedence is first. */
enum skein_config_source {
    SKEIN_CONFIG_UNSET,
    SKEIN_CONFIG_DEFAULT,
    SKEIN_CONFIG_PRESET,
    SKEIN_CONFIG_FILE,
    SKEIN_CONFIG_ENVIRONMENT,
    SKEIN_CONFIG_FLAG,
    SKEIN_CONFIG_RUNTIME,
    /* Only a node's configuration has these two. */
    SKEIN_CONFIG_CLUSTER, /* stored in the cluster; it beats all but SKEIN_CONFIG_RUNTIME */
    SKEIN_CONFIG_DERIVED  /* computed from other options, or from the machine's limits */
};

/* skein_config_source_name - get a source's name, such as "default", "file" or "runtime". */
const char *skein_config_source_name(enum skein_config_source source);

/* What stands in for the value of a secret. */
#define SKEIN_CONFIG_MASK "(hidden)"

/* An option and its value. The strings are valid until the configuration next changes. */
struct skein_config_entry {
    const struct skein_option *option;
    const char *value; /* as it was typed; SKEIN_CONFIG_MASK for a secret; NULL if unset */
    enum skein_config_source source;
    const char *file; /* with `line`, where a value from the file stands; otherwise NULL */
    uint32_t line;
    bool needs_restart; /* the reloaded file has another value, which cannot be applied */
    uint64_t reserved[2];
};

/* skein_config_at - get the option at @index in the table. **Returns** false past the last one. */
bool skein_config_at(const struct skein_config *config, size_t index,
                     struct skein_config_entry *out_entry);

/*
 * skein_config_get - get an option by name. Case does not matter, and "_" or "." may replace "-".
 * **Returns** 0; -SKEIN_ENOTFOUND.
 */
int skein_config_get(const struct skein_config *config, const char *name,
                     struct skein_config_entry *out_entry) SKEIN_MUST_CHECK;

/* ---- changing at run time ---- */

/*
 * skein_config_on_change - have @apply called after each change, with complete, checked settings in
 * which only `live` options differ. They are valid until the next change. @apply must not suspend.
 * It may read the configuration, and may call skein_config_set; it is then called again after it
 * has returned.
 */
void skein_config_on_change(struct skein_config *config,
                            void (*apply)(void *owner, const void *settings), void *owner);

/*
 * skein_config_set - change `live` options, either all of them or none, and log each change. A
 * value lasts until the process ends or a reload finds the option changed in the file or removed
 * from it; a NULL value removes the override at once. The strings are copied. It does not suspend.
 * **Returns** 0, or one of these with a line in @out_why: -SKEIN_ENOTFOUND for an unknown option;
 * -SKEIN_EREFUSED for an option that is not `live`; -SKEIN_EINVALID for a bad value or relation.
 */
int skein_config_set(struct skein_config *config, const struct skein_setting *changes, size_t count,
                     char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_config_reload - read the file again, and apply the `live` options that have changed in it.
 * It logs each change, and each option that needs a restart, but not the problems. The file must be
 * valid both with and without the values of skein_config_set. In a fiber it suspends, and needs a
 * stack of 256 KiB.
 *
 * It reads the environment again too, and leaves the struct of skein_config_load unchanged. It
 * refuses a file that has become empty, as a pipe has after its first use. Concurrent reloads take
 * turns.
 *
 * **Returns** the number of options changed; -SKEIN_ENOTFOUND if no file was given;
 * -SKEIN_EINVALID if there are problems (skein_config_problem), in which case nothing changes.
 */
int skein_config_reload(struct skein_config *config) SKEIN_MUST_CHECK;

/* ---- describing ---- */

/* skein_config_print_help - print each option with its variable, default and help, for --help. */
void skein_config_print_help(const struct skein_config_schema *schema, FILE *to);

/* skein_config_print_manual - print the options as roff, for a manual page's OPTIONS section. */
void skein_config_print_manual(const struct skein_config_schema *schema, FILE *to);

#ifdef __cplusplus
}
#endif

#endif
